//! The form in which a site writes tags and deletes, by its grant and its company.

use super::*;
use crate::trust::{Grant, MeshTrust};
use crate::view::ContentRefusal;

/// The trust of node 1, which may not delete, and its grant.
fn trust(has_others: bool) -> (MeshTrust, RecordId) {
    let (root, now) = (node(9), Timestamp(1));
    let admit = |n: usize| {
        let mut grant = Grant::of_first_site(node(n).key(), site(n), now);
        grant.rights.retain(|right| right.action != GrantAction::Delete);
        grant.by_root(&root, Incarnation(n as u64), now, Vec::new()).unwrap()
    };
    let mut acts = vec![admit(1)];
    acts.extend(has_others.then(|| admit(2)));
    (MeshTrust::from_records(root.key(), &acts), acts[0].record.id())
}

#[test]
fn numbered_fields_are_written_only_where_they_are_needed() {
    let (mut world, made) = World::with_project(TagMode::Converge);
    world.write(0, &Topic::project(scope()), Some(&project(open(TagMode::Home(site(1)), 1))), &[made]);
    let (push, delete) = (TagValue::new(Some(digest(1)), 0, false), TagValue::new(None, 0, false));
    let release = TagValue::new(Some(digest(1)), 1, true);
    let guarded = TagValue { guarded: true, ..release.clone() }.to_bytes();
    world.write(1, &tag("released"), Some(&guarded), &[]);
    for (has_others, name, value, expected) in [
        (true, "new", &push, Ok(None)),
        (false, "new", &release, Ok(None)),
        (true, "released", &release, Ok(Some(guarded))),
        (true, "released", &push, Err(ContentRefusal::EpochOver)),
        (true, "new", &delete, Ok(Some(TagValue { withdrawn: true, ..delete.clone() }.to_bytes()))),
    ] {
        let (trust, grant) = trust(has_others);
        let fitted = world.view.fit(&world.set, &trust, node(1).key(), &grant, &tag(name), Some(&value.to_bytes()));
        assert_eq!(fitted, expected, "{value:?}, others: {has_others}");
    }
}
