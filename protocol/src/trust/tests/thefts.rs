//! Tests of stolen sites and authorities, with revocations built as a node builds them. A record arrives at the time
//! that equals its index in the mesh.

use super::*;

impl Mesh {
    pub(super) fn time(&self) -> u64 {
        self.held.len() as u64
    }

    pub(super) fn reads(&mut self, node: u8, level: u32) {
        self.say(node, &LevelStatement { serial: self.time(), reads: FormatLevel(level), wrote: FormatLevel::FIRST });
    }

    fn draft<'a>(&self, trust: &'a MeshTrust, signer: u8, by: u8, node: u8, since: Option<u64>) -> VerdictDraft<'a> {
        let (grant, since) = ((signer > 0).then(|| self.grants[&signer]), since.map(Timestamp));
        let mut draft = VerdictDraft::new(
            trust,
            VerdictOrder { node: key(node), by: key(by), grant, since, now: Timestamp(self.time()) },
        );
        let since = draft.since().0;
        (0..).zip(&self.held).for_each(|(arrived, held)| draft.see(held, Some(arrived < since)));
        draft
    }

    /// `by` writes the lists and `signer` the verdict. Returns the outcome that the draft predicted.
    pub(super) fn declare(&mut self, signer: u8, by: u8, node: u8, since: Option<u64>) -> MeshTrust {
        let trust = self.trust();
        let draft = self.draft(&trust, signer, by, node, since);
        if let Some(mut plan) = draft.plan(self.time()) {
            while let Some((scope, list)) = plan.next_list() {
                plan.wrote_list(scope, self.write(by, scope, RecordKind::ENDORSEMENT, &list, Vec::new()).id());
            }
            for revocation in plan.revocations() {
                assert_eq!(RecordKind::REVOCATION.level_of(Some(&revocation.to_bytes())), VerdictTerms::LEVEL);
                self.say(signer, &revocation);
            }
        }
        draft.outcome()
    }

    pub(super) fn is_in(&self, node: u8) -> bool {
        self.trust().handshake(&key(node), NOW, false) != Handshake::Refused
    }
}

pub(super) fn valid(trust: &MeshTrust, records: &[Record]) -> usize {
    records.iter().filter(|record| trust.evaluate(record, None, None).is_ok()).count()
}

/// A mesh in which site 3 wrote three tags, and the time of the first.
pub(super) fn three_tags() -> (Mesh, [Record; 3], u64) {
    let mut mesh = Mesh::new();
    let start = mesh.time();
    let tags = [(); 3].map(|()| mesh.tag(3, scope(7)));
    (mesh, tags, start)
}

#[test]
fn verdicts_can_be_repeated_and_corrected_and_do_what_their_preview_says() {
    // Each step: the signer, how many tags precede the time given, and how many tags are valid afterwards.
    for steps in [
        &[(1, None, 3), (1, Some(1), 1), (1, None, 1), (1, Some(1), 1)][..],
        &[(1, Some(0), 0), (1, Some(2), 2), (1, None, 2), (1, Some(1), 1)],
        &[(1, Some(1), 1), (2, None, 1), (2, Some(2), 2), (1, Some(0), 0)],
        &[(1, Some(1), 1), (0, None, 1), (1, Some(3), 1), (0, Some(2), 2)],
    ] {
        let (mut mesh, tags, start) = three_tags();
        for step @ &(signer, since, expected) in steps {
            let predicted = mesh.declare(signer, signer.max(1), 3, since.map(|tags: u64| start + tags));
            assert_eq!([valid(&mesh.trust(), &tags), valid(&predicted, &tags)], [expected; 2], "{step:?} of {steps:?}");
            assert!(!mesh.is_in(3) && valid(&mesh.trust(), &tags[expected..]) == 0);
        }
    }
}

#[test]
fn of_two_verdicts_made_apart_the_stricter_holds_until_one_replaces_both() {
    let (mut mesh, tags, start) = three_tags();
    let shared = mesh.held.len();
    mesh.declare(1, 1, 3, Some(start + 1));
    let unseen = mesh.held.split_off(shared);
    mesh.declare(2, 2, 3, None);
    mesh.held.extend(unseen);
    assert_eq!(valid(&mesh.trust(), &tags), 1);
    mesh.declare(2, 2, 3, Some(start + 2));
    assert_eq!(valid(&mesh.trust(), &tags), 2);
}

#[test]
fn a_verdict_holds_until_the_lists_of_its_correction_arrive_and_no_other_list_changes_it() {
    let (mut mesh, tags, start) = three_tags();
    mesh.declare(1, 1, 3, Some(start + 1));
    let number = mesh.time();
    mesh.declare(1, 1, 3, Some(start + 2));
    let late = mesh.held.remove(number as usize);
    assert_eq!((valid(&mesh.trust(), &tags), mesh.trust().is_evaluated(&scope(7))), (1, false));
    mesh.held.push(late);
    mesh.endorse(1, 3, scope(7), number, &[&tags[2]]);
    assert_eq!((valid(&mesh.trust(), &tags), mesh.trust().is_evaluated(&scope(7))), (2, true));
}

#[test]
fn a_verdict_reaches_projects_that_the_site_had_not_written_to() {
    let (mut mesh, tags, _) = three_tags();
    mesh.tag(4, scope(8));
    mesh.declare(1, 1, 3, None);
    let later = [mesh.tag(3, scope(8)), mesh.tag(3, scope(9))];
    assert_eq!((valid(&mesh.trust(), &tags), valid(&mesh.trust(), &later)), (3, 0));
}

#[test]
fn a_large_verdict_is_split_without_gaps() {
    let mut mesh = Mesh::new();
    let numbered = |n: u32| ScopeId(*blake3::hash(&n.to_le_bytes()).as_bytes());
    let good: Vec<Record> = (0..2000).map(|n| mesh.tag(3, numbered(n.min(450)))).collect();
    mesh.declare(1, 1, 3, None);
    let bad: Vec<Record> = (400..500).map(|n| mesh.tag(3, numbered(n))).collect();
    assert_eq!((valid(&mesh.trust(), &good), valid(&mesh.trust(), &bad)), (2000, 0));
}

#[test]
fn the_root_ends_what_a_stolen_first_site_admitted_and_undoes_its_verdicts() {
    // The lists come from an authority beside the first site (2) or below it (5).
    for by in [2, 5] {
        let mut mesh = Mesh::new();
        mesh.admit(1, 5, everything());
        let honest = [mesh.tag(3, scope(7)), mesh.tag(5, scope(7))];
        mesh.revoke(1, 4, RETIRED);
        let theft = mesh.time();
        mesh.admit(1, 6, everything());
        let evil = mesh.tag(6, scope(7));
        mesh.revoke(1, 3, RevocationVerdict::Narrowed { last: Vec::new() });
        mesh.declare(1, 1, 5, Some(0));
        assert_eq!(valid(&mesh.trust(), &honest), 0);
        let predicted = mesh.declare(0, by, 1, Some(theft));
        assert_eq!([1, 3, 4, 5, 6].map(|node| mesh.is_in(node)), [false, true, false, true, false], "{by}");
        for trust in [mesh.trust(), predicted] {
            assert!(valid(&trust, &honest) == 2 && trust.evaluate(&evil, None, None).is_err());
        }
    }
}

#[test]
fn the_authority_with_the_lists_may_connect_before_they_have_arrived() {
    let mut mesh = Mesh::new();
    mesh.admit(1, 5, everything());
    let theft = mesh.time();
    mesh.revoke(1, 5, RETIRED);
    mesh.declare(0, 5, 1, Some(theft));
    mesh.held.retain(|held| held.record.author() != key(5));
    assert!(mesh.is_in(5));
}

#[test]
fn a_suspension_takes_back_nothing_that_its_author_has_confirmed() {
    let mut mesh = Mesh::new();
    let tags = [mesh.tag(3, scope(7)), mesh.tag(4, scope(7))];
    mesh.revoke(1, 4, RETIRED);
    let due = |mesh: &Mesh, node| mesh.trust().receipt_due(&key(node), &mesh.grants[&node], NOW);
    mesh.say(2, &due(&mesh, 2).unwrap());
    assert_eq!([1, 2, 3].map(|node| due(&mesh, node)), [None, None, None]);
    mesh.say(2, &Suspension { node: key(1), lifted: false, last: Vec::new() });
    mesh.admit(1, 5, site());
    assert_eq!([3, 4, 5].map(|node| mesh.is_in(node)), [true, false, false]);
    assert_eq!((valid(&mesh.trust(), &tags), due(&mesh, 2)), (2, None));
}

#[test]
fn the_suspensions_of_a_stolen_authority_end_with_it_even_if_endorsed() {
    for is_dated in [false, true] {
        let mut mesh = Mesh::new();
        let (tag, theft) = (mesh.tag(3, scope(7)), mesh.time());
        mesh.say(2, &Suspension { node: key(1), lifted: false, last: Vec::new() });
        mesh.declare(0, 1, 2, is_dated.then_some(theft));
        assert_eq!((mesh.is_in(2), mesh.trust().is_suspended(&key(1)), mesh.evaluate(&tag)), (false, false, Ok(())));
    }
}

#[test]
fn records_of_ordinary_sites_and_their_grants_cost_no_evaluation() {
    let mut mesh = Mesh::new();
    mesh.declare(1, 1, 4, None);
    let (trust, start) = (mesh.trust(), mesh.held.len());
    for node in [3, 4] {
        mesh.admit(node, 6, everything());
        mesh.revoke(node, 1, RETIRED);
        mesh.endorse(node, 4, scope(7), 1, &[]);
        mesh.tag(node, Mesh::trust_scope());
        mesh.say(node, &Departure { last: Vec::new() });
        mesh.say(node, &Suspension { node: key(1), lifted: false, last: Vec::new() });
        mesh.say(node, &ActsReceipt { seen: [(key(1), vec![mesh.position(1)])].into() });
    }
    assert!(
        mesh.held[start..].iter().all(|held| trust.bearing(&held.record, held.value.as_deref()) != TrustImpact::Now)
    );
    assert_eq!(mesh.trust(), trust);
    for node in [3, 5] {
        mesh.admit(1, node, site());
        mesh.reads(node, 2);
    }
    assert_eq!(trust.extended(&mesh.held[start..], &|_| None), Some(mesh.trust()));
}
