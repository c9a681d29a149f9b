//! Sites with a wrong clock, a restored disk or a copied key.

use protocol::ledger::{MAX_STRANGERS, MAX_WAITING, Reception, WriteError};
use protocol::record::{GrantAction, RecordId, RecordLookup, StoredRecord};
use protocol::trust::VoidReason;

use super::islands::{Clock, DAY, Forged, Islands, START, YEAR, image, key, named, tag_topic, view_of, voids};

const TEN_YEARS: i64 = (10 * YEAR) as i64;

fn time_of(islands: &Islands, at: &str, id: &RecordId) -> u64 {
    islands.at(at).set().get(id).expect("it is there").record.time().moment().0
}

#[test]
fn a_clock_ten_years_ahead_moves_nobody_elses_and_what_it_dated_is_written_again() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    islands.site_mut("box").clock = Clock::Off(TEN_YEARS);
    let early = [islands.tag("box", scope, "v1", "a"), islands.tag("box", scope, "v1", "b")];
    let own = islands.tag("paris", scope, "v2", "of paris");
    let mut refused = islands.sync("paris", "box");
    refused.sort_unstable();
    let mut expected = early.to_vec();
    expected.sort_unstable();
    assert_eq!(refused, expected, "its author is told");
    assert!(early.iter().all(|id| islands.at("paris").set().get(id).is_none()));
    assert_eq!(named(islands.at("box"), scope, "v2"), Some(image("of paris")));
    let later = islands.tag("paris", scope, "v3", "later");
    assert!(time_of(&islands, "paris", &later) < START + DAY);
    // The clock is corrected, and the box restarts twice.
    let mut again = islands.set_clock("box");
    assert_eq!(again.len(), 2);
    islands.crash("box");
    islands.crash("box");
    again.push(islands.tag("box", scope, "v4", "after the restart"));
    assert!(again.iter().all(|id| time_of(&islands, "box", id) < START + DAY), "no time of the wrong clock is left");
    assert_eq!(islands.sync("paris", "box"), []);
    again.extend([own, later]);
    islands.story().in_every_order(&again, |ledger| {
        assert_eq!(named(ledger, scope, "v1"), Some(image("b")));
        assert_eq!(named(ledger, scope, "v4"), Some(image("after the restart")));
        assert!(!view_of(ledger, scope, "v1").is_conflict() && voids(ledger).is_empty());
    });
}

#[test]
fn a_write_that_was_refused_under_a_wrong_clock_leaves_no_time_behind() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    islands.site_mut("box").clock = Clock::Off(TEN_YEARS);
    let grant = super::islands::grant(key("friend"), "friend", &[]);
    let refused = islands.act("box", |ledger, now| ledger.grant(&grant, "x", now));
    assert_eq!(refused, Err(WriteError::Void(VoidReason::NoRight)));
    assert_eq!(islands.set_clock("box"), []);
    islands.tag("box", scope, "v1", "a");
    assert_eq!(islands.sync("box", "paris"), []);
    islands.crash("box");
    islands.tag("box", scope, "v1", "b");
    assert_eq!(islands.sync("box", "paris"), []);
    assert_eq!(named(islands.at("paris"), scope, "v1"), Some(image("b")));
}

#[test]
fn two_clocks_ten_years_ahead_that_believed_each_other_are_put_right_one_after_the_other() {
    let (mut islands, scope) = Islands::with_project(&["box", "twin", "paris"]);
    for name in ["box", "twin"] {
        islands.site_mut(name).clock = Clock::Off(TEN_YEARS);
    }
    islands.tag("box", scope, "v1", "box");
    islands.sync("box", "twin");
    islands.tag("twin", scope, "v1", "twin");
    islands.tag("twin", scope, "v2", "twin");
    islands.sync("box", "twin");
    assert_eq!(named(islands.at("box"), scope, "v1"), Some(image("twin")));
    assert_eq!(islands.set_clock("box").len(), 1);
    islands.crash("box");
    assert_eq!(islands.sync("box", "twin").len(), 3, "what its twin still holds");
    assert_eq!(islands.set_clock("twin").len(), 2);
    islands.crash("twin");
    islands.tag("box", scope, "v3", "box");
    islands.tag("twin", scope, "v3", "twin");
    assert_eq!(islands.sync("box", "twin"), []);
    islands.sync_all();
    islands.all_agree();
    // The twin had seen the box's record. Nothing is lost, whether or not that is still visible.
    islands.story().in_every_order(&[], |ledger| {
        assert_eq!(named(ledger, scope, "v1"), Some(image("twin")));
        assert_eq!(named(ledger, scope, "v2"), Some(image("twin")));
        assert_eq!((view_of(ledger, scope, "v3").heads, voids(ledger).len()), (2, 0));
    });
}

#[test]
fn a_clock_ten_years_behind_writes_after_what_it_has_seen_and_takes_nothing_new_until_it_is_put_right() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    let seen = islands.tag("paris", scope, "v1", "seen");
    islands.sync("paris", "box");
    islands.site_mut("box").clock = Clock::Off(-TEN_YEARS);
    islands.crash("box");
    let on_top = islands.tag("box", scope, "v1", "on top");
    assert!(time_of(&islands, "box", &on_top) >= time_of(&islands, "box", &seen));
    let unseen = islands.tag("paris", scope, "v2", "unseen");
    let refused = islands.sync("box", "paris");
    assert_eq!((refused, islands.at("box").waiting().len()), (vec![unseen], 0));
    assert_eq!(named(islands.at("paris"), scope, "v1"), Some(image("on top")), "time never beats what it follows");
    assert_eq!(islands.set_clock("box"), []);
    islands.sync("box", "paris");
    let later = islands.tag("box", scope, "v2", "later");
    islands.sync("box", "paris");
    islands.story().in_every_order(&[seen, on_top, unseen, later], |ledger| {
        assert_eq!(named(ledger, scope, "v1"), Some(image("on top")));
        assert_eq!(named(ledger, scope, "v2"), Some(image("later")));
        assert!(voids(ledger).is_empty());
    });
}

#[test]
fn a_box_without_a_clock_goes_on_from_what_it_holds_and_catches_up_when_it_learns_the_time() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    let seen = islands.tag("paris", scope, "v1", "seen");
    islands.sync("paris", "box");
    // It boots with its clock at 1970.
    islands.pass(30 * DAY);
    islands.site_mut("box").clock = Clock::Booted(islands.now);
    islands.crash("box");
    let first = islands.tag("box", scope, "v1", "first");
    islands.crash("box");
    let second = islands.tag("box", scope, "v2", "second");
    assert!(time_of(&islands, "box", &second) >= time_of(&islands, "box", &first));
    assert!(time_of(&islands, "box", &first) >= time_of(&islands, "box", &seen));
    let news = islands.tag("paris", scope, "v2", "news");
    assert_eq!(islands.sync("box", "paris"), [news], "what it can't date it does not keep");
    let conflict = view_of(islands.at("paris"), scope, "v2");
    assert_eq!((conflict.heads, conflict.live), (2, Some(news)));
    islands.set_clock("box");
    assert_eq!(islands.sync("box", "paris"), []);
    islands.agree(&["box", "paris"]);
    islands.story().in_every_order(&[seen, first, second, news], |ledger| {
        assert_eq!(named(ledger, scope, "v1"), Some(image("first")));
        assert_eq!(view_of(ledger, scope, "v2"), conflict);
    });
}

#[test]
fn a_new_box_without_a_clock_joins_once_it_knows_the_time() {
    let (mut islands, scope) = Islands::with_project(&["paris"]);
    islands.tag("paris", scope, "v1", "a");
    islands.sync_all();
    let grant = islands.grant("north", "box", &[GrantAction::Tag]);
    islands.found("box", grant);
    islands.site_mut("box").clock = Clock::Booted(islands.now);
    let refused = islands.sync("north", "box");
    assert_eq!((refused.len(), islands.at("box").set().len()), (islands.at("north").set().len(), 0));
    let tag = "v2".parse().unwrap();
    let digest = Some(image("b"));
    let write =
        islands.act("box", |ledger, now| ledger.tag(scope, &super::islands::repository(), &tag, digest, "x", now));
    assert_eq!(write, Err(WriteError::NoProject));
    islands.set_clock("box");
    assert_eq!(islands.sync("north", "box"), []);
    islands.tag("box", scope, "v2", "b");
    assert_eq!(islands.sync("north", "box"), []);
    assert_eq!(named(islands.at("north"), scope, "v2"), Some(image("b")));
    islands.story().in_every_order(&[], |ledger| assert!(voids(ledger).is_empty()));
}

#[test]
fn a_disk_rolled_back_that_hears_of_itself_begins_anew_before_it_writes() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    let kept = islands.tag("box", scope, "v1", "kept");
    let snapshot = islands.snapshot("box");
    let lost = islands.tag("box", scope, "v1", "lost");
    let other = islands.tag("box", scope, "v2", "lost");
    islands.sync("box", "paris");
    islands.put("box", snapshot);
    islands.crash("box");
    let life = islands.at("box").next().incarnation;
    islands.sync("box", "paris");
    assert!(islands.at("box").must_begin());
    let after = islands.tag("box", scope, "v1", "after");
    assert_ne!(islands.at("box").next().incarnation, life);
    islands.sync("box", "paris");
    islands.story().in_every_order(&[kept, lost, other, after], |ledger| {
        assert!(!ledger.is_flagged(&key("box")));
        assert_eq!(
            (named(ledger, scope, "v1"), named(ledger, scope, "v2")),
            (Some(image("after")), Some(image("lost")))
        );
        assert!(!view_of(ledger, scope, "v1").is_conflict());
    });
}

#[test]
fn a_disk_rolled_back_that_writes_before_it_hears_of_itself_is_flagged_and_loses_nothing() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    let snapshot = islands.snapshot("box");
    let lost = islands.tag("box", scope, "v1", "lost");
    let other = islands.tag("box", scope, "v2", "lost");
    islands.sync("box", "paris");
    islands.put("box", snapshot);
    islands.crash("box");
    let fork = islands.tag("box", scope, "v1", "fork");
    islands.sync("box", "paris");
    assert!(islands.at("paris").is_flagged(&key("box")) && islands.at("box").must_begin());
    assert_eq!(islands.handshake("paris", "box"), protocol::trust::Handshake::RenewOnly);
    islands.story().in_every_order(&[lost, other, fork], |ledger| {
        assert!(ledger.is_flagged(&key("box")));
        assert_eq!((view_of(ledger, scope, "v1").heads, voids(ledger).len()), (2, 0), "both are there to choose from");
        assert_eq!(named(ledger, scope, "v2"), Some(image("lost")));
    });
    let settled = islands.tag("box", scope, "v1", "settled");
    islands.sync("box", "paris");
    islands.story().in_every_order(&[lost, other, fork, settled], |ledger| {
        assert!(!ledger.is_flagged(&key("box")));
        assert_eq!(named(ledger, scope, "v1"), Some(image("settled")));
        assert_eq!(view_of(ledger, scope, "v1").heads, 1);
    });
}

#[test]
fn two_boxes_under_one_key_are_flagged_and_both_are_heard() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris", "oslo"]);
    let copy = islands.snapshot("box");
    islands.put("copy", copy);
    let first = [islands.tag("box", scope, "v1", "box"), islands.tag("box", scope, "v2", "box")];
    let second = [islands.tag("copy", scope, "v1", "copy"), islands.tag("copy", scope, "v3", "copy")];
    islands.sync("box", "paris");
    islands.sync("copy", "oslo");
    assert!(!islands.at("paris").is_flagged(&key("box")) && !islands.at("oslo").is_flagged(&key("box")));
    islands.sync("paris", "oslo");
    assert!(islands.at("paris").is_flagged(&key("box")) && islands.at("oslo").is_flagged(&key("box")));
    let matter: Vec<RecordId> = first.into_iter().chain(second).collect();
    islands.story().in_every_order(&matter, |ledger| {
        assert!(ledger.is_flagged(&key("box")));
        assert_eq!((view_of(ledger, scope, "v1").heads, voids(ledger).len()), (2, 0));
        assert_eq!((named(ledger, scope, "v2"), named(ledger, scope, "v3")), (Some(image("box")), Some(image("copy"))));
    });
    // Both boxes find out, and each starts a new incarnation.
    islands.sync("paris", "box");
    islands.sync("paris", "copy");
    let third = [islands.tag("box", scope, "v4", "box"), islands.tag("copy", scope, "v5", "copy")];
    islands.sync("paris", "box");
    islands.sync("paris", "copy");
    let matter: Vec<RecordId> = matter.into_iter().chain(third).collect();
    islands.story().in_every_order(&matter, |ledger| {
        assert!(!ledger.is_flagged(&key("box")));
        assert_eq!((named(ledger, scope, "v4"), named(ledger, scope, "v5")), (Some(image("box")), Some(image("copy"))));
    });
}

#[test]
fn a_healthy_site_goes_on_in_its_life_however_often_it_restarts() {
    let (mut islands, scope) = Islands::with_project(&["box"]);
    let life = islands.at("box").next().incarnation;
    for n in 0..20 {
        islands.tag("box", scope, &format!("v{n}"), "a");
        islands.crash("box");
        assert!(!islands.at("box").must_begin(), "after {n} records");
    }
    assert_eq!(islands.at("box").next().incarnation, life);
}

#[test]
fn a_record_of_the_near_future_waits_durably_and_one_beyond_a_day_is_written_again() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    let own = islands.tag("paris", scope, "v1", "of paris");
    islands.site_mut("box").clock = Clock::Off(12 * 3_600_000);
    let near = islands.tag("box", scope, "v1", "near");
    assert_eq!(islands.sync("box", "paris"), []);
    assert_eq!(named(islands.at("paris"), scope, "v1"), Some(image("of paris")));
    islands.crash("paris");
    assert_eq!(islands.at("paris").waiting().len(), 1);
    islands.pass(11 * 3_600_000);
    assert_eq!(named(islands.at("paris"), scope, "v1"), Some(image("of paris")), "not yet");
    let meanwhile = islands.tag("paris", scope, "v2", "meanwhile");
    assert!(time_of(&islands, "paris", &meanwhile) < START + 12 * 3_600_000, "what waits moves no clock");
    islands.pass(3_600_000);
    assert_eq!(view_of(islands.at("paris"), scope, "v1").live, Some(near));
    // Two days ahead is too much.
    islands.site_mut("box").clock = Clock::Off(2 * DAY as i64);
    let far = islands.tag("box", scope, "v3", "far");
    let held: StoredRecord = islands.at("box").set().get(&far).unwrap();
    let now = islands.now_at("paris");
    assert_eq!(islands.site_mut("paris").ledger.take(held.record, held.value, now), Reception::TooFarAhead);
    let again = islands.set_clock("box");
    assert_eq!(again.len(), 1);
    assert_eq!(islands.sync("box", "paris"), []);
    islands.story().in_every_order(&[own, near, meanwhile, again[0]], |ledger| {
        assert!(ledger.set().get(&far).is_none());
        assert_eq!((named(ledger, scope, "v1"), named(ledger, scope, "v3")), (Some(image("near")), Some(image("far"))));
        assert_eq!(view_of(ledger, scope, "v1").heads, 2);
    });
}

#[test]
fn after_a_quick_restart_what_a_site_writes_is_of_now() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    islands.tag("box", scope, "v1", "before");
    islands.blink("box");
    let after = islands.tag("box", scope, "v1", "after");
    islands.sync("box", "paris");
    assert_eq!(view_of(islands.at("paris"), scope, "v1").live, Some(after));
    islands.story().in_every_order(&[after], |ledger| assert!(voids(ledger).is_empty()));
}

#[test]
fn an_island_founded_under_a_wrong_clock_keeps_its_records_when_the_clocks_are_put_right() {
    let (mut islands, scope) = Islands::with_project(&[]);
    islands.site_mut("north").clock = Clock::Off(TEN_YEARS);
    let grant = islands.grant("north", "box", &[GrantAction::Tag]);
    islands.found("box", grant);
    islands.site_mut("box").clock = Clock::Off(TEN_YEARS);
    islands.sync("north", "box");
    islands.tag("box", scope, "v1", "acknowledged");
    let again = islands.set_clock("north");
    islands.set_clock("box");
    islands.sync("north", "box");
    islands.renew("box", again[0]);
    islands.sync("north", "box");
    assert_eq!(named(islands.at("box"), scope, "v1"), Some(image("acknowledged")));
}

#[test]
fn strangers_fill_their_half_of_the_waiting_room_and_keep_nobody_out() {
    let (mut islands, scope) = Islands::with_project(&["box", "paris"]);
    islands.found("stranger", RecordId::NONE);
    let knock = |islands: &mut Islands, n: u64| {
        let (topic, at) = (tag_topic(scope, "v1"), islands.now);
        let held = islands.forged("stranger", Forged { topic, value: None, at, place: (1, n + 1), prev: Vec::new() });
        let now = islands.now_at("paris");
        islands.site_mut("paris").ledger.take(held.record, held.value, now)
    };
    for n in 0..MAX_STRANGERS as u64 {
        assert!(matches!(knock(&mut islands, n), Reception::Waits(_)));
    }
    assert_eq!(knock(&mut islands, MAX_WAITING as u64), Reception::NoRoom);
    // A record with the current time is accepted as usual. One slightly in the future waits.
    let own = islands.tag("box", scope, "v1", "of now");
    islands.site_mut("box").clock = Clock::Off(11 * 60_000);
    let early = islands.tag("box", scope, "v1", "early");
    islands.sync("box", "paris");
    assert_eq!(view_of(islands.at("paris"), scope, "v1").live, Some(own));
    assert!(islands.at("paris").waiting().contains(&early));
    islands.pass(60_000);
    islands.sync("box", "paris");
    assert_eq!(view_of(islands.at("paris"), scope, "v1").live, Some(early));
    assert_eq!(islands.at("paris").waiting().len(), MAX_STRANGERS);
}
