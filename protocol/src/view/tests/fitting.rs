//! The form in which a site writes tags and deletes, by its grant and the level of the mesh.

use super::*;
use crate::record::{FormatLevel, StoredRecord};
use crate::trust::{Grant, LevelStatement, MeshTrust};
use crate::view::ContentRefusal;

/// The trust of node 1, which may not delete, and its grant. `other` is the level of a second site, if there is one.
fn trust(other: Option<u32>) -> (MeshTrust, RecordId) {
    let (root, now) = (node(9), Timestamp(1));
    let admit = |n: usize| {
        let mut grant = Grant::of_first_site(node(n).key(), site(n), now);
        grant.rights.retain(|right| right.action != GrantAction::Delete);
        grant.by_root(&root, Incarnation(n as u64), now, Vec::new()).unwrap()
    };
    let mut acts = vec![admit(1)];
    if let Some(level) = other {
        let value = LevelStatement { serial: 1, reads: FormatLevel(level), wrote: FormatLevel::FIRST }.to_bytes();
        let statement = RecordDraft {
            scope: ScopeId::trust(&MeshId::of(&root.key())),
            time: HybridTime::at(now),
            kind: RecordKind::LEVEL,
            key: RecordKey::hash(&node(2).key().0),
            value: Some(&value),
            position: Position { incarnation: Incarnation(1), seq: 1 },
            grant: admit(2).record.id(),
            actor: "",
            prev: Vec::new(),
        };
        acts.extend([admit(2), StoredRecord { record: statement.sign(&node(2)).unwrap(), value: Some(value.into()) }]);
    }
    (MeshTrust::from_records(root.key(), &acts), acts[0].record.id())
}

#[test]
fn numbered_fields_are_written_only_where_they_are_needed_and_read() {
    let (mut world, made) = World::with_project(TagMode::Converge);
    world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Home(site(1)), 1))), &[made]);
    let (push, delete) = (TagValue::new(Some(digest(1)), 0, false), TagValue::new(None, 0, false));
    let release = TagValue::new(Some(digest(1)), 1, true);
    let guarded = TagValue { guarded: true, ..release.clone() }.to_bytes();
    world.write(1, &tag("released"), Some(&guarded), &[]);
    for (other, name, value, expected) in [
        (Some(2), "new", &push, Ok(None)),
        (None, "new", &release, Ok(None)),
        (Some(1), "new", &release, Ok(None)),
        (Some(2), "released", &release, Ok(Some(guarded))),
        (Some(2), "released", &push, Err(ContentRefusal::EpochOver)),
        (Some(1), "new", &delete, Err(ContentRefusal::WithdrawalHeldBack)),
        (Some(2), "new", &delete, Ok(Some(TagValue { withdrawn: true, ..delete.clone() }.to_bytes()))),
    ] {
        let (trust, grant) = trust(other);
        let fitted = world.view.fit(&world.set, &trust, node(1).key(), &grant, &tag(name), Some(&value.to_bytes()));
        assert_eq!(fitted, expected, "{value:?} beside level {other:?}");
    }
}
