//! A sample of the schedules, and the planted defects.

use super::{MishapCounts, MishapDefect, MishapRun};

const SEEDS: u64 = 300;

#[test]
fn sites_agree_lose_nothing_and_revive_nothing() {
    let mut total = MishapCounts::new();
    for seed in 0..SEEDS {
        let run = MishapRun::of(seed, None);
        assert_eq!(run.violation, None, "cargo sim mishaps --from {seed} --seeds 1 --log");
        run.add_to(&mut total);
    }
    for event in [
        "verdict, repeated",
        "verdict, corrected to a later time",
        "verdict, corrected to another time",
        "verdict, unaware of another",
        "verdict over a week late",
        "verdict at level 1",
        "verdict at level 2",
        "upgrade",
        "views compared across versions",
        "delete refused",
        "project restored",
        "image back from its hold",
        "hold ended after thirty days",
    ] {
        assert!(total.get(event).is_some_and(|count| *count >= SEEDS / 10), "too rare: {event}\n{total:#?}");
    }
    assert!(total["version that may end either way"] * 10 < total["version checked to be there"], "{total:#?}");
}

#[test]
fn each_planted_defect_breaks_its_invariant() {
    for (defect, expected) in [
        (MishapDefect::IgnoresLevel, "views differ"),
        (MishapDefect::ShortHold, "dropped bytes"),
        (MishapDefect::TrustsClockJumps, "dropped bytes"),
        (MishapDefect::CorrectsNothing, "lost: the write"),
        (MishapDefect::RepeatsAsOfNow, "back from the dead"),
        (MishapDefect::DeletesBlindly, "back from the dead"),
    ] {
        let mut violations = (0..SEEDS).filter_map(|seed| MishapRun::of(seed, Some(defect)).violation);
        assert!(violations.any(|violation| violation.to_string().contains(expected)), "{defect:?} goes unnoticed");
    }
}

#[test]
fn a_seed_repeats_exactly() {
    assert_eq!(MishapRun::of(7, None), MishapRun::of(7, None));
}
