//! Tests of the place of cuts in a run.

use super::test_harness::*;
use super::*;
use crate::cut::CUT_TIME;

/// The items of a site on a day, at six records a push. Half of them stay for 65 days, the others for 35, and one in a
/// thousand for ever.
fn site_on(day: u64, pushes: u64) -> Site {
    let daily = 6 * pushes;
    let stays = |n: &u64| n.is_multiple_of(1000) || n / daily + 35 + 30 * (n % 2) >= day;
    let records = (1..day * daily).filter(stays).map(|n| item((n * 86_400_000 / daily) << 16, n));
    let mut items: Vec<Item> = records.chain((0..day * daily.div_ceil(6000)).map(|n| item(CUT_TIME.0, n))).collect();
    items.sort_unstable();
    Site::of(items)
}

/// The most bytes of messages that a site sends after 400 days away, whichever side begins.
fn returning(pushes: u64) -> usize {
    let sent = [0, 1].map(|ship| {
        let mut sites = [site_on(695, pushes), site_on(1095, pushes)];
        sites.swap(0, ship);
        let mut traffic = meet_once(&mut sites);
        assert!(sites[0].items_of(&SCOPE) == sites[1].items_of(&SCOPE), "one run is enough");
        assert!(traffic.records[1 - ship].is_sorted_by_key(|(time, _)| *time == CUT_TIME), "cuts come last");
        traffic.senders.dedup();
        assert_eq!(traffic.senders, [1 - ship, ship], "the ship sends once it has the cuts");
        traffic.bytes_of[ship]
    });
    sent[0].max(sent[1])
}

#[test]
fn the_side_that_lacks_cuts_sends_second() {
    assert!(returning(50) < 100_000);
}

#[test]
#[ignore = "1.5 million records a side"]
fn a_site_that_returns_after_400_days_sends_under_a_megabyte() {
    let bytes = returning(5000);
    println!("{bytes} bytes");
    assert!(bytes < 1_000_000);
}

#[test]
fn a_run_that_leaves_records_out_sends_no_cuts() {
    for turns in 1..8 {
        let mut sites = [site_on(10, 50), site_on(11, 51)];
        let pace = ReconcileSizes { turns, branch: 4, ..ReconcileSizes::default() };
        let traffic = meet(&mut sites, pair(&[SCOPE], &[SCOPE], [pace; 2], 1));
        let has_cuts = traffic.records[1].iter().any(|(time, _)| *time == CUT_TIME);
        assert_eq!(has_cuts, sites[0].items_of(&SCOPE) == sites[1].items_of(&SCOPE), "{turns} turns");
    }
}
