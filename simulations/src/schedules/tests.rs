//! A sample of the schedules, the planted defects, and cases that the schedules do not reach.

use std::time::Duration;

use protocol::cut::{Cut, NameList, RecordName};
use protocol::ledger::Ledger;
use protocol::record::value::TagMode;
use protocol::record::{RecordId, RecordLookup as _, ScopeId};
use protocol::trust::{Suspension, VerdictDraft, VerdictOrder};
use protocol::{Digest, RepositoryName, Timestamp};

use super::site::{Site, grant, manifest, secret};
use super::{Counts, CutRule, DAY, Defect, Profile, START, ScheduleRun, years};

const NOW: Timestamp = Timestamp(START);

fn seeds(profile: Profile, count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(move |n| 3 * n + profile as u64)
}

/// Runs schedules that must pass. Returns their counts, and the total.
fn sample(seeds: impl Iterator<Item = u64>) -> (Vec<Counts>, Counts) {
    let mut total = Counts::new();
    let each = seeds.map(|seed| {
        let run = ScheduleRun::of(seed, None);
        assert_eq!(run.fault, None, "cargo sim schedules --from {seed} --seeds 1 --log");
        run.add_to(&mut total);
        run.counts
    });
    (each.collect(), total)
}

#[test]
fn schedules_combine_cuts_holds_restores_and_clocks_without_loss() {
    let (each, total) = sample(seeds(Profile::Thefts, 50).chain(seeds(Profile::Combined, 100)));
    let together = ["rollbacks with a hold and a cut", "clock jumps with a hold and a cut", "holds that expired"];
    let combined = each.iter().filter(|counts| together.iter().all(|event| counts.get(event) > Some(&0))).count();
    assert!(combined >= 3, "only {combined} schedules have all of {together:?}");
    for event in [
        "anchors",
        "bundles",
        "corrections",
        "cuts of deleted projects",
        "cuts that merge concurrent ones",
        "deleted manifests that a tag or index kept",
        "dropped records that were offered again",
        "forged cuts",
        "guarded tags",
        "records that revocations brought back",
        "rollbacks",
        "deliveries that a wrong clock cut short",
        "versions checked to be there",
        "withdrawals",
    ] {
        assert!(total[event] >= 10, "too rare: {event}\n{total:#?}");
    }
    assert!(total["checks that meet a limit"] * 5 < total["checks without a difference"], "{total:#?}");
}

#[test]
fn corrected_revocations_lose_and_revive_nothing() {
    let (_, total) = sample(seeds(Profile::Corrections, 300));
    for event in [
        "revocations, repeated",
        "revocations, corrected to a later time",
        "revocations, corrected to another time",
        "revocations, unaware of another",
        "revocations over a week late",
        "writes refused",
        "projects restored",
        "images back from a hold",
        "holds that expired",
    ] {
        assert!(total[event] >= 30, "too rare: {event}\n{total:#?}");
    }
    assert!(total["versions that may end either way"] * 10 < total["versions checked to be there"], "{total:#?}");
}

#[test]
fn each_planted_defect_is_found() {
    for (defect, profile, expected) in [
        (Defect::ShortHold, Profile::Combined, "dropped bytes"),
        (Defect::TrustsClockJumps, Profile::Combined, "dropped bytes"),
        (Defect::CorrectsNothing, Profile::Corrections, "lost: the write"),
        (Defect::RepeatsAsOfNow, Profile::Corrections, "revived"),
        (Defect::DeletesBlindly, Profile::Corrections, "revived"),
        (Defect::DeletesBlindly, Profile::Combined, "revived"),
    ] {
        let mut faults = seeds(profile, 300).filter_map(|seed| ScheduleRun::of(seed, Some(defect)).fault);
        assert!(faults.any(|fault| fault.contains(expected)), "{defect:?} goes unnoticed");
    }
}

#[test]
fn a_seed_repeats_exactly() {
    (0..3).for_each(|seed| assert_eq!(ScheduleRun::of(seed, None).log, ScheduleRun::of(seed, None).log));
}

/// Each search starts at a seed that is known to fail. It goes on from there if the schedules have changed.
#[test]
fn each_rule_is_needed() {
    for (rule, first) in [
        (CutRule::Kinds, 66),
        (CutRule::Names, 4),
        (CutRule::Remember, 4),
        (CutRule::Chain, 132),
        (CutRule::Anchors, 6),
        (CutRule::DeleteWins, 0),
        (CutRule::Age, 9),
        (CutRule::Restart, 831),
        (CutRule::Authorities, 2625),
        (CutRule::Patience, 22),
        (CutRule::Running, 504),
        (CutRule::Last, 115),
        (CutRule::Aside, 87),
        (CutRule::Endorse, 132),
        (CutRule::Final, 274),
    ] {
        // Only the lack of patience may show as a mere waste of space.
        let is_found = |fault: String| match rule == CutRule::Patience {
            true => fault.contains("is left"),
            false => fault.contains("lacks") || fault.contains("wrongly shows"),
        };
        let seed = (first..first + 30_000)
            .step_by(3)
            .find(|seed| ScheduleRun::of(*seed, Some(Defect::Without(rule))).fault.is_some_and(is_found));
        println!("{rule:?} is found by seed {seed:?}");
        assert_eq!(seed.map(|seed| ScheduleRun::of(seed, None).fault), Some(None), "{rule:?}");
    }
}

#[test]
fn only_the_names_grow_after_the_first_year() {
    let [first, _, third] = years(1).unwrap()[..] else { panic!("three years") };
    assert_eq!((third.images, third.held), (30, first.held));
    assert!(third.aside < 6 * 80, "{third:?}");
    assert!(third.cut_bytes < 14 * third.dropped, "{third:?}");
}

fn lone() -> (Ledger, ScopeId, RepositoryName) {
    let mut site = Site::authority(0).unwrap();
    let scope = site.create_project(0, TagMode::Converge, START).unwrap();
    (site.sim.ledger, scope, "team/app".parse().unwrap())
}

fn copy(from: &Ledger, to: &mut Ledger) {
    for held in from.set().iter().cloned() {
        to.take(held.record, held.value, NOW);
    }
    to.wake(NOW);
}

/// Writes the cuts that are due on a day, and returns the number of their names.
fn cut_on(day: u64, ledger: &mut Ledger, scope: ScopeId) -> usize {
    ledger.run_until(Duration::from_millis(day * DAY));
    let cuts = ledger.plan_cuts(scope, &ledger.horizon().unwrap(), NOW);
    cuts.iter().map(|cut| ledger.write_cut(scope, cut, NOW).map(|_| cut.len()).unwrap()).sum()
}

fn forge(ledger: &mut Ledger, scope: ScopeId, drop: &[RecordId], anchors: &[RecordId]) -> RecordId {
    let names = |ids: &[RecordId]| {
        ids.iter().map(|id| RecordName::of(&ledger.set().get(id).unwrap().record)).collect::<NameList>()
    };
    let cut = Cut { written: NOW, drop: names(drop), anchors: names(anchors) };
    ledger.write_cut(scope, &cut, NOW).unwrap()
}

#[test]
fn a_deleted_child_stays_as_long_as_its_index_can_be_restored() {
    let (mut ledger, scope, repository) = lone();
    let [child, inner, outer] = [0, 1, 2].map(|n| Digest::sha256(&[n]));
    for (digest, children) in [(child, vec![]), (inner, vec![child]), (outer, vec![inner])] {
        ledger.push(scope, &repository, &digest, &manifest(children).unwrap(), "ci", NOW).unwrap();
    }
    for (deleted, day) in [(child, 0), (inner, 100), (outer, 134)] {
        ledger.delete_manifest(scope, &repository, &deleted, "ci", NOW).unwrap();
        assert_eq!(cut_on(day, &mut ledger, scope), 0);
    }
    assert_eq!(cut_on(135, &mut ledger, scope), 6);
}

#[test]
fn a_deleted_project_goes_whole_after_a_window_and_stays_let_go() {
    let (mut ledger, scope, repository) = lone();
    ledger.push(scope, &repository, &Digest::sha256(b""), &manifest(Vec::new()).unwrap(), "ci", NOW).unwrap();
    assert_eq!(cut_on(100, &mut ledger, scope), 0);
    ledger.close_project(scope, "admin", NOW).unwrap();
    assert_eq!([134, 135].map(|day| cut_on(day, &mut ledger, scope)), [0, 1]);
    assert!(ledger.view().is_let_go(ledger.set(), &scope));
}

#[test]
fn a_site_restates_its_hidden_push_but_nothing_that_a_cut_has_covered() {
    let (mut ledger, scope, repository) = lone();
    let tag = |ledger: &mut Ledger, n| {
        ledger.tag(scope, &repository, &"v".parse().unwrap(), Some(Digest::sha256(&[n])), "ci", NOW).unwrap()
    };
    let first = tag(&mut ledger, 0);
    let mut twin = ledger.clone();
    let (second, third, hidden) = (tag(&mut ledger, 1), tag(&mut ledger, 2), tag(&mut twin, 3));
    for (has_twin, drop, anchors, copies) in
        [(true, vec![first], vec![], 1), (true, vec![], vec![hidden], 0), (false, vec![second], vec![], 0)]
    {
        let mut ledger = ledger.clone();
        if has_twin {
            copy(&twin, &mut ledger);
        }
        forge(&mut ledger, scope, &drop, &anchors);
        assert_eq!(ledger.view().rewrite_hidden(ledger.set(), &secret(0), &[third]).len(), copies);
    }
}

#[test]
fn only_cuts_of_authorities_count_and_a_suspension_voids_none() {
    let (mut hub, scope, _) = lone();
    let mut shop = Site::new(2, hub.grant(&grant(2, false), "admin", NOW).unwrap()).sim.ledger;
    let mut peer = Site::authority(1).unwrap().sim.ledger;
    let [_, cut] = [&mut shop, &mut peer].map(|ledger| {
        copy(&hub, ledger);
        let cut = forge(ledger, scope, &[], &[]);
        copy(ledger, &mut hub);
        cut
    });
    hub.suspend(&Suspension { node: peer.key(), lifted: false, last: Vec::new() }, "admin", NOW).unwrap();
    assert_eq!(Vec::from_iter(hub.counting_cuts()), [cut]);
    assert!(!hub.trust().may_cut(&peer.key(), &hub.trust().lasting(&peer.key()).unwrap()));

    let order = VerdictOrder { node: peer.key(), by: hub.key(), grant: None, since: Some(NOW), now: NOW };
    let mut draft = VerdictDraft::new(hub.trust(), order);
    draft.see(&hub.set().get(&cut).unwrap(), None);
    assert_eq!(draft.kept().count(), 0, "the time of a cut does not show that it came before a theft");
}
