//! Renewals, and the acts of an authority on a site of its own rank.

use super::*;
use crate::record_rate::{DEFAULT_LIMIT, LIMIT_LABEL};

const fn day(number: u64) -> Timestamp {
    Timestamp(NOW.0 + number * 86_400_000)
}

impl Mesh {
    /// Writes a renewal as an authority that knows `trust`.
    pub(super) fn renew(
        &mut self,
        trust: &MeshTrust,
        by: u8,
        node: u8,
        days: u64,
        labels: &[(&str, &str)],
    ) -> RecordId {
        let labels = labels.iter().map(|(name, value)| ((*name).into(), (0, (*value).into()))).collect();
        self.subject = RecordKey::hash(&key(node).0);
        let id = self.say(by, &trust.completed(&key(node), Renewal { not_after: day(days), labels, record_limit: 0 }));
        self.subject = RecordKey::single();
        id
    }

    fn terms(&self, node: u8) -> Grant {
        self.trust().grant(&self.grants[&node]).unwrap().clone()
    }
}

#[test]
fn concurrent_labels_merge_by_key_and_the_last_renewal_stands_for_all() {
    let mut mesh = Mesh::new();
    let pushed = mesh.tag(3, scope(7));
    let first = mesh.renew(&mesh.trust(), 1, 3, 100, &[("tier", "van"), (LIMIT_LABEL, "5")]);
    let apart = mesh.trust();
    let [one, other] =
        [(1, ("wave", "1")), (2, ("tier", ""))].map(|(by, label)| mesh.renew(&apart, by, 3, 0, &[label]));
    let labels = [("wave", "1"), (LIMIT_LABEL, "5")].map(|(name, value)| (name.into(), value.into())).into();
    let expected = Grant { labels, not_after: day(100), ..grant(3, site()) };
    assert_eq!(mesh.terms(3), expected);
    mesh.renew(&mesh.trust(), 2, 3, 0, &[]);
    mesh.held.retain(|held| ![first, one, other].contains(&held.record.id()));
    assert_eq!((mesh.terms(3), mesh.evaluate(&pushed)), (expected.clone(), Ok(())));
    assert_eq!(mesh.trust().record_limit(&key(3)), Some(DEFAULT_LIMIT));

    let proof = mesh.trust().proof(&mesh.grants[&3]);
    mesh.held.retain(|held| proof.contains(&held.record.id()));
    assert_eq!(mesh.terms(3), expected);
}

#[test]
fn a_renewal_admits_only_an_ordinary_member_for_one_term() {
    type Change = fn(&mut Mesh) -> RecordId;
    let table: [(&str, u8, u8, Change, bool); 6] = [
        ("by another authority", 2, 3, |_| RecordId::NONE, true),
        ("by a shop", 4, 3, |_| RecordId::NONE, false),
        ("by an issuer for some projects", 5, 3, |mesh| mesh.admit(0, 5, vec![over(GrantAction::Issue, "app")]), false),
        ("by a suspended authority", 2, 3, |mesh| suspend(mesh, 1, 2, mesh.position(2)), false),
        ("of an authority", 2, 1, |_| RecordId::NONE, false),
        ("of a removed site", 2, 3, |mesh| mesh.revoke(1, 3, RETIRED), false),
    ];
    for (name, by, node, change, admits) in table {
        let mut mesh = Mesh::new();
        change(&mut mesh);
        mesh.renew(&mesh.trust(), by, node, 9000, &[]);
        let is_in = |on| matches!(mesh.trust().handshake(&key(node), day(on), false), Handshake::Full(_));
        assert_eq!([is_in(GRANT_DAYS), is_in(GRANT_DAYS + 1)], [admits, false], "{name}");
    }
}

#[test]
fn renewals_are_confirmed_once_a_month_and_then_outlast_a_suspension() {
    let mut mesh = Mesh::new();
    let due = |mesh: &Mesh, on| mesh.trust().receipt_due(&key(2), &mesh.grants[&2], day(on));
    mesh.say(2, &due(&mesh, 0).unwrap());
    mesh.renew(&mesh.trust(), 1, 3, 100, &[]);
    assert_eq!(due(&mesh, 29), None);
    mesh.say(2, &due(&mesh, 31).unwrap());
    mesh.say(2, &Suspension { node: key(1), lifted: false, last: Vec::new() });
    assert_eq!(mesh.terms(3).not_after, day(100));
}

#[test]
fn any_authority_removes_a_site_that_is_none() {
    let mut mesh = Mesh::new();
    [5, 6].into_iter().for_each(|node| _ = mesh.admit(1, node, everything()));
    assert!(mesh.trust().outranks(&mesh.grants[&6], &key(3)));
    for (node, any_rank, is_removed) in [(3, false, false), (3, true, true), (5, true, false), (2, true, false)] {
        let before = mesh.trust();
        mesh.say(6, &Revocation { any_rank, ..Revocation::new(Target::Node(key(node)), RETIRED) });
        assert_eq!(mesh.trust().lasting(&key(node)).is_none(), is_removed, "{node} {any_rank}");
        assert!(!any_rank || before.outranks(&mesh.grants[&6], &key(node)) == is_removed);
    }
    // A grant from nearer the root does not bring it back.
    mesh.admit(2, 3, site());
    assert_eq!(mesh.trust().lasting(&key(3)), None);
}

#[test]
fn a_grant_a_renewal_and_a_removal_need_no_evaluation_and_change_one_site() {
    let mut mesh = Mesh::new();
    let acts: [fn(&mut Mesh) -> RecordId; 3] =
        [|it| it.admit(2, 5, site()), |it| it.renew(&it.trust(), 1, 5, 9, &[]), |it| it.revoke(1, 5, RETIRED)];
    for act in acts {
        let (before, known) = (mesh.trust(), mesh.held.len());
        act(&mut mesh);
        assert_eq!(before.extended(&mesh.held[known..], &|_| None).unwrap().differences(&before), [key(5)].into());
    }
}

#[test]
fn only_the_root_and_the_first_site_put_a_ca_in_escrow() {
    let mut mesh = Mesh::new();
    mesh.admit(1, 5, everything());
    let later = mesh.say(0, &Grant { ids: IdBlock { first: 2000, count: 1 }, ..grant(6, everything()) });
    mesh.grants.insert(6, later);
    mesh.subject = RecordKey::hash(&key(0).0);
    let escrow = SealedCa { recipient: key(0), ca: [0; 32], until: NOW, former_until: None, sealed: Vec::new() };
    let [root, first, ..] = [0, 1, 3, 5, 6].map(|by| mesh.say(by, &escrow));
    assert_eq!(BTreeSet::from_iter(mesh.trust().ca_escrows()), [root, first].into());
}
