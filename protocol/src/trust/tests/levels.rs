//! Tests of the level of the mesh, and of the sites that can raise it or hold it back.

use super::*;
use crate::record::FieldTag;
use crate::record::value::Rules;

const NEWEST: FormatLevel = FormatLevel::CURRENT;
const FLOOR: u32 = FormatLevel::FLOOR.0;

/// The level of a later version.
const NEXT: FormatLevel = FormatLevel(NEWEST.0 + 1);

impl Mesh {
    fn state(&mut self, node: u8, reads: u32, wrote: u32) {
        let serial = self.position(node).seq + 1;
        self.act(
            node,
            RecordKind::LEVEL,
            &LevelStatement { serial, reads: FormatLevel(reads), wrote: FormatLevel(wrote) },
        );
    }

    fn record_join(&mut self, by: u8, newcomer: u8) {
        let value = LevelStatement::at_join(NEWEST).to_bytes();
        let draft = RecordDraft {
            scope: Self::trust_scope(),
            time: HybridTime::at(NOW),
            kind: RecordKind::LEVEL,
            key: RecordKey::hash(&LevelStatement::join_key(&key(newcomer), &key(by)).0),
            value: Some(&value),
            position: Position { incarnation: Incarnation(100 + u64::from(newcomer)), seq: 1 },
            grant: self.grants[&by],
            actor: "",
            prev: Vec::new(),
        };
        let held = StoredRecord { record: draft.sign(&secret(by)).unwrap(), value: Some(Arc::from(value)) };
        let extended = self.trust().extended(std::slice::from_ref(&held), &|_| None);
        self.held.push(held);
        assert_eq!(extended, Some(self.trust()));
    }

    /// Returns the level of the mesh and the level required to join, as node 1 sees them.
    fn levels(&self) -> (u32, u32) {
        let trust = self.trust();
        (trust.levels(key(1)).level().0, trust.levels(key(1)).required().0)
    }

    fn due(&self, node: u8) -> Vec<RecordKind> {
        self.trust().levels(key(node)).due(&self.grants[&node]).into_iter().map(|(kind, _)| kind).collect()
    }
}

/// The survey of node 1, if it ran the next version.
fn after_upgrade(trust: &MeshTrust) -> LevelSurvey<'_> {
    let mut survey = trust.levels(key(1));
    survey.limit = NEXT;
    survey
}

#[test]
fn a_site_below_the_floor_is_named_and_holds_nothing_back() {
    let mut mesh = Mesh::new();
    assert_eq!(mesh.due(3), [RecordKind::LEVEL]);
    mesh.state(2, NEWEST.0, 1);
    mesh.state(3, FLOOR - 1, 1);
    assert_eq!(mesh.trust().levels(key(1)).held_back_by(), ["site-3", "site-4"]);
    assert_eq!(mesh.levels(), (FLOOR, FLOOR));
    mesh.state(3, NEWEST.0, 1);
    mesh.revoke(1, 4, RETIRED);
    assert_eq!((mesh.trust().levels(key(1)).held_back_by(), mesh.due(4)), (vec![], vec![]));
    mesh.state(3, NEXT.0, 1);
    assert_eq!(mesh.trust().levels(key(1)).held_back_by(), ["site-1"]);
}

#[test]
fn an_authority_pins_the_floor_once() {
    let mut mesh = Mesh::new();
    (1..=3).for_each(|node| mesh.state(node, NEWEST.0, 1));
    mesh.act(2, RecordKind::RULES, &Rules { version: 2 });
    let pin = Rules { version: FLOOR };
    assert_eq!(mesh.trust().levels(key(1)).due(&mesh.grants[&1]), [(RecordKind::RULES, pin.to_bytes())]);
    assert_eq!(mesh.due(3), []);
    mesh.act(1, RecordKind::RULES, &pin);
    assert_eq!([mesh.due(1), mesh.due(2)], [[], []]);
}

#[test]
fn the_next_level_waits_for_the_last_site_and_for_the_end_of_a_trial() {
    let mut mesh = Mesh::new();
    let (grant, kind) = (mesh.grants[&1], RecordKind::PROJECT);
    (1..=3).for_each(|node| mesh.state(node, NEXT.0, 1));
    mesh.state(4, NEWEST.0, 1);
    let held_back = LevelRefusal::HeldBack { kind, needed: NEXT, sites: vec!["site-4".into()] };
    assert_eq!(after_upgrade(&mesh.trust()).check_level(&grant, kind, NEXT), Err(held_back));

    mesh.state(4, NEXT.0, 1);
    let trust = mesh.trust();
    let on_trial = after_upgrade(&trust).up_to(NEWEST);
    assert_eq!(on_trial.check_level(&grant, kind, NEXT), Err(LevelRefusal::OnTrial(kind)));
    let due = after_upgrade(&trust).check_level(&grant, kind, NEXT).unwrap();
    assert_eq!(due.last(), Some(&(RecordKind::RULES, Rules { version: NEXT.0 }.to_bytes())));
}

#[test]
fn no_site_can_lower_a_pinned_level() {
    let mut mesh = Mesh::new();
    (1..=4).for_each(|node| mesh.state(node, NEXT.0, 1));
    mesh.act(1, RecordKind::RULES, &Rules { version: NEXT.0 });
    let before = mesh.trust();
    mesh.state(3, 0, 0);
    assert_eq!(after_upgrade(&mesh.trust()).level(), NEXT);
    assert!(mesh.trust().changed_since(&before).is_empty());
    assert_eq!(MeshTrust::from_records(key(0), mesh.held.iter().rev()), mesh.trust());
}

#[test]
fn only_an_authority_in_good_standing_pins_and_none_stops_another_site_from_starting() {
    let mut mesh = Mesh::new();
    mesh.admit(1, 5, vec![over(GrantAction::Issue, "app")]);
    for node in [3, 5] {
        mesh.state(node, 99, 99);
        mesh.act(node, RecordKind::RULES, &Rules { version: 99 });
    }
    assert_eq!((mesh.levels(), mesh.due(1)), ((FLOOR, FLOOR), vec![RecordKind::LEVEL, RecordKind::RULES]));
    let seen = mesh.position(2);
    mesh.act(2, RecordKind::RULES, &Rules { version: 99 });
    assert_eq!(mesh.levels(), (99, NEWEST.0));
    assert_eq!(mesh.trust().levels(key(4)).check_start(), Ok(()));
    mesh.state(4, 99, 1);
    assert_eq!(mesh.trust().levels(key(4)).check_start(), Err(LevelRefusal::TooOld(FormatLevel(99))));
    suspend(&mut mesh, 1, 2, seen);
    assert_eq!((mesh.levels(), mesh.trust().levels(key(4)).check_start()), ((FLOOR, FLOOR), Ok(())));
}

#[test]
fn a_pin_that_was_received_falls_when_its_author_is_suspended_or_compromised() {
    for is_suspended in [true, false] {
        let mut mesh = Mesh::new();
        mesh.act(2, RecordKind::RULES, &Rules { version: NEXT.0 });
        assert_eq!(mesh.levels(), (NEXT.0, NEWEST.0));
        if is_suspended {
            let seen = mesh.position(2);
            suspend(&mut mesh, 1, 2, seen);
        } else {
            mesh.revoke(0, 2, Mesh::compromise(1, &[], &[]));
        }
        assert_eq!(mesh.levels(), (FLOOR, FLOOR));
    }
}

#[test]
fn a_grant_with_an_unknown_critical_field_opens_no_handshake_and_voids_no_record() {
    let mut mesh = Mesh::new();
    let newer = mesh.act(1, RecordKind::GRANT, &(grant(5, everything()), FieldTag::critical(900), vec![1_u8]));
    mesh.grants.insert(5, newer);
    mesh.admit(5, 6, site());
    for node in [5, 6] {
        let record = mesh.tag(node, scope(1));
        assert_eq!(mesh.evaluate(&record), Ok(()));
        assert_eq!(mesh.trust().handshake(&key(node), NOW, false), Handshake::RenewOnly);
        assert!(mesh.trust().is_unreadable(&mesh.grants[&node]));
    }
    assert!(!mesh.trust().is_unreadable(&mesh.grants[&3]));
}

#[test]
fn the_level_recorded_at_a_join_counts_until_the_site_states_its_own() {
    let mut mesh = Mesh::new();
    let older = |mesh: &Mesh| mesh.trust().levels(key(1)).held_back_by();
    mesh.record_join(2, 3);
    assert_eq!(older(&mesh), ["site-2", "site-4"], "it is no statement about its author");
    mesh.record_join(3, 4);
    assert_eq!(older(&mesh), ["site-2", "site-4"], "only an authority records a join");
    assert_eq!(mesh.due(3), [RecordKind::LEVEL]);
    mesh.state(3, 1, 1);
    assert_eq!(older(&mesh), ["site-2", "site-3", "site-4"]);
}
