//! Scenario tests on a group of sites.

use super::group::*;
use super::*;

/// Builds two well-connected regions of ten sites, with two links between them.
fn two_regions() -> Group {
    let places: Vec<(&str, bool)> = (0..20).map(|n| (if n < 10 { "north" } else { "south" }, false)).collect();
    let mut group = Group::new(&places);
    group.weave(&(0..10).collect::<Vec<_>>(), 4);
    group.weave(&(10..20).collect::<Vec<_>>(), 4);
    group.link(0, 10);
    group.link(5, 15);
    (0..20).for_each(|site| group.publish(site, fields(site as u64)));
    group
}

#[test]
fn all_of_a_region_know_each_others_status_although_messages_get_lost() {
    let mut group = two_regions();
    group.loss = 100;
    group.run(secs(3600));
    for site in 0..10 {
        for other in 0..10 {
            let status = group.sites[site].status(&group.keys[other]).unwrap();
            assert_eq!(status.fields, fields(other as u64));
            assert!(group.sites[site].is_fresh(&group.keys[other], group.now));
        }
    }
    assert!(group.faults.is_empty());
}

#[test]
fn each_version_is_sent_to_a_neighbour_once_at_most() {
    let mut group = two_regions();
    // Wait until the new sites have finished requesting all statuses, which causes repeats.
    group.run(secs(600));
    group.sent = Some(Vec::new());
    group.run(secs(3600));
    let mut said = BTreeSet::new();
    for (from, to, message) in group.sent.take().unwrap() {
        for status in &message.statuses {
            let is_own = status.said.site == group.keys[from];
            assert!((from < 10) == (to < 10) || is_own, "a status stays in its region, but for neighbours");
            let (life, seq) = status.said.order();
            assert!(said.insert((from, to, status.said.site, life, seq)), "said twice");
        }
    }
    assert!(said.len() > 20 * 10 * 5);
}

#[test]
fn beyond_the_region_is_known_by_hearsay_who_was_seen_and_what_ails_it() {
    let mut group = two_regions();
    let mut ill = fields(3);
    ill.last_error = "no space left".into();
    group.publish(3, ill);
    group.run(secs(3 * 3600));
    for site in 10..20 {
        assert_eq!(group.sites[site].status(&group.keys[3]), None);
        let seen = group.sites[site].seen(&group.keys[3], group.now).unwrap();
        let told = seen.reported.unwrap();
        assert!(told.ills.has(Ills::ERROR) && !told.ills.has(Ills::DISK), "{told:?}");
        assert!(told.ago < secs(7200), "{told:?}");
        assert_eq!((seen.first_hand, seen.signed), (None, None));
        assert!(!group.sites[site].is_fresh(&group.keys[3], group.now), "hearsay is no proof");
        let by = group.keys.iter().position(|key| *key == told.by).unwrap();
        assert!(group.links[site].contains(&by));
    }
}

#[test]
fn who_sleeps_is_away_and_its_last_seen_is_kept_while_all_repeat_what_they_know() {
    let mut group = two_regions();
    group.run(secs(2 * 3600));
    let asleep = group.now;
    group.sleep(4);
    group.run(secs(12 * 3600));
    let key = group.keys[4];
    for site in (0..20).filter(|site| *site != 4) {
        let (ago, _) = group.sites[site].seen(&key, group.now).unwrap().latest().unwrap();
        let since = group.now - asleep;
        assert!(ago + secs(60) >= since, "site {site} makes it younger: {ago:?} of {since:?}");
        // Rounding, once for each hop.
        assert!(ago <= since + secs(3 * 3600), "site {site}: {ago:?} of {since:?}");
        assert!(!group.sites[site].is_fresh(&key, group.now));
    }
    assert_eq!(group.sites[0].status(&key).unwrap().fields, fields(4), "its last words are kept");
    group.asleep[4] = false;
    group.link(4, 3);
    group.publish(4, fields(40_000));
    group.run(secs(900));
    assert_eq!(group.sites[8].status(&key).unwrap().fields.counts.blobs, 40_000);
    assert!(group.sites[8].is_fresh(&key, group.now));
}

#[test]
fn a_new_life_replaces_the_old_even_when_the_clock_was_set_back() {
    let mut group = two_regions();
    group.run(secs(900));
    let seq = group.sites[1].status(&group.keys[4]).unwrap().seq;
    group.sleep(4);
    group.sites[4] = Presence::new(secret(4), PresencePlan::default(), [200; 32]);
    group.asleep[4] = false;
    // A year ago, by the clock it woke up with.
    let wall = Timestamp(DAY.0 - 365 * 86_400_000);
    group.sites[4].publish(fields(9_999), group.now, wall).unwrap();
    group.link(4, 3);
    group.link(4, 8);
    group.run(secs(900));
    for site in 0..10 {
        let status = group.sites[site].status(&group.keys[4]).unwrap();
        assert_eq!(status.fields.counts.blobs, 9_999, "site {site}");
        assert!(status.life.start > DAY && status.seq <= seq + 3);
    }
    assert!(!group.sites[4].is_doubled(group.now), "it was alone all the time");
}

#[test]
fn a_site_notices_that_a_copy_of_its_machine_runs() {
    let group = Group::new(&[("north", false), ("north", false)]);
    let machine = |seed| Presence::new(secret(1), PresencePlan::default(), [seed; 32]);
    let (mut hub, mut machines) =
        (Presence::new(secret(0), PresencePlan::default(), [0; 32]), [machine(1), machine(2)]);
    let (of_hub, of_site) = (group.roster(0), group.roster(1));
    let mut now = Duration::ZERO;
    hub.publish(fields(0), now, DAY).unwrap();
    // Each new link of the one ends that of the other, which dials again.
    for turn in 0..8 {
        let machine = &mut machines[turn % 2];
        hub.up(group.keys[1], now, &of_hub);
        machine.up(group.keys[0], now, &of_site);
        for _ in 0..60 {
            now += secs(1);
            machine.publish(fields(turn as u64), now, DAY.plus(now)).unwrap();
            for effect in machine.tick(now, &of_site) {
                let PresenceEffect::Send(_, bytes) = effect else { panic!("{effect:?}") };
                for effect in hub.receive(group.keys[1], &bytes, now, &of_hub) {
                    let PresenceEffect::Send(_, bytes) = effect else { panic!("{effect:?}") };
                    assert_eq!(machine.receive(group.keys[0], &bytes, now, &of_site), []);
                }
            }
        }
        hub.down(&group.keys[1]);
        machine.down(&group.keys[0]);
    }
    assert!(machines.iter().all(|machine| machine.is_doubled(now)));
    assert!(machines.iter().all(|machine| !machine.is_doubled(now + RIVALS_TIME)), "the other was stopped");
}

#[test]
fn a_newcomer_asks_for_all_statuses_and_need_not_wait_for_a_period() {
    let mut group = two_regions();
    group.sleep(9);
    group.run(secs(900));
    group.asleep[9] = false;
    group.sites[9] = Presence::new(secret(9), PresencePlan::default(), [201; 32]);
    group.publish(9, fields(9));
    group.link(9, 2);
    group.run(secs(30));
    let known = (0..10).filter(|site| group.sites[9].status(&group.keys[*site]).is_some()).count();
    assert_eq!(known, 10);
}

#[test]
fn a_metered_site_gets_no_statuses_and_its_own_goes_out_all_the_same() {
    let places: Vec<(&str, bool)> = (0..10).map(|n| ("north", n == 0)).collect();
    let mut group = Group::new(&places);
    group.weave(&(1..10).collect::<Vec<_>>(), 3);
    group.link(0, 1);
    group.link(0, 5);
    (0..10).for_each(|site| group.publish(site, fields(site as u64)));
    group.sent = Some(Vec::new());
    group.run(secs(7200));
    assert!(group.sent.take().unwrap().iter().all(|(_, to, message)| *to != 0 || message.statuses.is_empty()));
    for site in 1..10 {
        assert!(group.sites[site].status(&group.keys[0]).is_some(), "{site}");
        assert!(group.sites[site].is_fresh(&group.keys[0], group.now));
        assert!(group.sites[0].seen(&group.keys[site], group.now).unwrap().latest().unwrap().0 < secs(3600));
    }
}

#[test]
fn a_lost_site_is_missed_by_all_within_half_a_minute_and_by_nobody_when_it_is_back() {
    let mut group = two_regions();
    group.run(secs(900));
    assert_eq!(group.who_miss(4), 0);
    group.lose(4);
    group.run(secs(30));
    assert_eq!(group.who_miss(4), 19, "in its region and beyond");
    // Repeated reports in the meantime do not bring it back.
    group.run(secs(3 * 3600));
    assert_eq!(group.who_miss(4), 19);
    group.asleep[4] = false;
    group.link(4, 3);
    group.publish(4, fields(4));
    group.run(secs(60));
    assert_eq!(group.who_miss(4), 0);
}

#[test]
fn neighbours_of_two_regions_soon_know_how_each_other_is_doing() {
    let mut group = two_regions();
    group.run(secs(15));
    for (site, other) in [(0, 10), (10, 0), (5, 15), (15, 5)] {
        assert_eq!(group.sites[site].status(&group.keys[other]).unwrap().fields, fields(other as u64));
    }
    assert_eq!(group.sites[1].status(&group.keys[10]), None);
}

#[test]
fn a_site_that_is_said_to_be_lost_and_is_not_says_so_itself() {
    let mut group = two_regions();
    group.run(secs(600));
    let (liar, site) = (2, 7);
    group.unlink(liar, site);
    group.sites[liar].lost(&group.keys[site], group.now);
    group.run(secs(10));
    assert!(group.who_miss(site) > 0, "it is believed at first");
    assert!((3..10).all(|other| group.sites[other].is_fresh(&group.keys[site], group.now)), "but asked all the same");
    group.run(secs(120));
    assert_eq!(group.who_miss(site), 0);
}

#[test]
fn forty_two_sites_in_two_regions_soon_agree_on_who_runs() {
    let places: Vec<(&str, bool)> = (0..42).map(|n| (if n < 21 { "north" } else { "south" }, false)).collect();
    let mut group = Group::new(&places);
    group.weave(&(0..21).collect::<Vec<_>>(), 4);
    group.weave(&(21..42).collect::<Vec<_>>(), 4);
    group.link(0, 21);
    group.link(10, 31);
    (0..42).for_each(|site| group.publish(site, fields(site as u64)));
    group.run(secs(60));
    for site in &group.sites {
        assert!(group.keys.iter().all(|key| site.seen(key, group.now).is_some() && !site.is_lost(key)));
    }
    assert_eq!(group.sites[0].seen(&group.keys[38], group.now).unwrap().proven(), None, "known only by reports");
    group.lose(38);
    group.run(secs(45));
    assert_eq!(group.who_miss(38), 41);
}

#[test]
fn a_newcomer_with_many_neighbours_still_asks_for_the_other_statuses() {
    let mut group = two_regions();
    group.sleep(9);
    group.run(secs(900));
    group.asleep[9] = false;
    group.sites[9] = Presence::new(secret(9), PresencePlan::default(), [201; 32]);
    group.publish(9, fields(9));
    (10..16).for_each(|far| group.link(9, far));
    group.run(secs(10));
    group.link(9, 2);
    group.run(secs(20));
    assert!((0..10).all(|site| group.sites[9].is_fresh(&group.keys[site], group.now)));
}

/// Two linked hubs, 0 and 1, in these regions. The other sites are leaves of 0.
fn two_hubs(regions: [&'static str; 2], leaves: usize, are_metered: bool) -> Group {
    let places: Vec<_> = (0..leaves + 2).map(|n| (regions[usize::from(n == 1)], n > 1 && are_metered)).collect();
    let mut group = Group::new(&places);
    group.sites.iter_mut().for_each(|site| site.believes_anyone = true);
    (0..leaves + 2).for_each(|site| group.publish(site, fields(site as u64)));
    attach(&mut group, 0, 1, [Role::Peer; 2]);
    (2..leaves + 2).for_each(|leaf| attach(&mut group, 0, leaf, [Role::Hub, Role::Leaf]));
    group.run(secs(60));
    group
}

fn attach(group: &mut Group, a: usize, b: usize, [role_of_a, role_of_b]: [Role; 2]) {
    group.link(a, b);
    group.sites[a].set_role(group.keys[b], role_of_b);
    group.sites[b].set_role(group.keys[a], role_of_a);
}

#[test]
fn leaves_are_lost_with_their_hub_and_back_with_it() {
    for (regions, are_metered) in [(["north"; 2], false), (["north"; 2], true), (["north", "south"], true)] {
        let mut group = two_hubs(regions, 80, are_metered);
        let lost = |group: &Group| group.keys[2..].iter().filter(|leaf| group.sites[1].is_lost(leaf)).count();
        assert_eq!((lost(&group), group.sites[1].take_reported_leaves(group.now).len()), (0, 80));
        group.unlink(0, 1);
        group.sites[1].lost(&group.keys[0], group.now);
        assert_eq!(lost(&group), 80, "{regions:?}");
        group.run(secs(5));
        attach(&mut group, 0, 1, [Role::Peer; 2]);
        group.run(secs(20));
        assert_eq!(lost(&group), 0, "{regions:?}");
    }
}

/// A chain of four sites in the north, but for 2. That is the hub of 3.
fn stray_leaf() -> Group {
    let mut group = Group::new(&["north", "north", "south", "north"].map(|region| (region, false)));
    (0..4).for_each(|site| group.publish(site, fields(site as u64)));
    (1..3).for_each(|site| attach(&mut group, site - 1, site, [Role::Peer; 2]));
    attach(&mut group, 2, 3, [Role::Hub, Role::Leaf]);
    group.run(secs(120));
    group
}

#[test]
fn leaf_is_online_while_a_reachable_hub_says_so() {
    fn fail(group: &mut Group) {
        group.publish(3, PresenceFields { last_error: "no space left".into(), ..fields(3) });
    }
    fn recover(group: &mut Group) {
        fail(group);
        group.run(secs(70));
        group.publish(3, fields(3));
    }
    fn restart(group: &mut Group) {
        group.lose(1);
        (group.sites[1], group.asleep[1]) = (Presence::new(secret(1), PresencePlan::default(), [201; 32]), false);
        group.publish(1, fields(1));
        [0, 2].into_iter().for_each(|other| attach(group, 1, other, [Role::Peer; 2]));
    }
    fn visit(group: &mut Group) {
        attach(group, 1, 3, [Role::Hub, Role::Leaf]);
        group.run(secs(30));
        group.unlink(1, 3);
    }
    fn fail_after_visit(group: &mut Group) {
        visit(group);
        fail(group);
    }
    let (well, ailing) = (Some(false), Some(true));
    for (name, event, seconds, expected) in [
        ("start", (|_| {}) as fn(&mut Group), 0, [well; 2]),
        ("idle", |_| {}, 5 * 3600, [well; 2]),
        ("restart", restart, 30, [well; 2]),
        ("error", fail, 30, [ailing; 2]),
        ("recovery", recover, 30, [well; 2]),
        ("ceased statuses", visit, 3600, [well; 2]),
        ("error after a status", fail_after_visit, 30, [well, ailing]),
        ("lost leaf", |group| group.lose(3), 30, [None; 2]),
        ("lost hub", |group| group.lose(2), 30, [None; 2]),
    ] {
        let mut group = stray_leaf();
        event(&mut group);
        group.run(secs(seconds));
        let has_error = [0, 1].map(|at| match group.sites[at].liveness(group.now)(&group.keys[3]) {
            Liveness::Online => well,
            Liveness::Reported(ills) => Some(ills.has(Ills::ERROR)),
            Liveness::Offline => None,
            Liveness::Unknown => panic!("{name}: unknown at {at}"),
        });
        assert_eq!(has_error, expected, "{name}");
    }
}

#[test]
fn silent_site_is_unknown_only_where_reports_are_awaited() {
    for (regions, expected) in [
        (["north", "north", "north", "south"], Liveness::Offline),
        (["north", "south", "south", "north"], Liveness::Unknown),
        (["north", "north", "south", "north"], Liveness::Unknown),
    ] {
        let mut group = Group::new(&regions.map(|region| (region, false)));
        (0..3).for_each(|site| group.publish(site, fields(site as u64)));
        (1..3).for_each(|site| group.link(site - 1, site));
        group.run(secs(60));
        assert_eq!(group.sites[0].liveness(group.now)(&group.keys[3]), expected, "{regions:?}");
        group.unlink(0, 1);
        assert_eq!(group.sites[0].liveness(group.now)(&group.keys[3]), Liveness::Offline, "{regions:?}");
    }
}

#[test]
fn leaf_that_changed_its_hub_is_not_lost() {
    let mut group = two_hubs(["north", "south"], 3, true);
    attach(&mut group, 1, 2, [Role::Hub, Role::Leaf]);
    group.run(secs(20));
    group.unlink(0, 2);
    group.sites[0].lost(&group.keys[2], group.now);
    group.run(secs(40));
    assert_eq!(group.who_miss(2), 0);
}

#[test]
fn site_lost_during_an_outage_is_not_fresh_after_it() {
    let mut group = two_hubs(["north"; 2], 30, false);
    group.unlink(0, 2);
    group.lose(3);
    group.run(secs(30));
    attach(&mut group, 0, 2, [Role::Hub, Role::Leaf]);
    group.run(secs(120));
    let stale: Vec<_> = (0..32).filter(|site| !group.sites[2].is_fresh(&group.keys[*site], group.now)).collect();
    assert_eq!(stale, [3]);
}

#[test]
fn linked_leaves_exchange_statuses_only_while_one_lacks_a_hub() {
    for (cut_off, expected) in [(&[][..], 11), (&[2], 11), (&[2, 3], 2)] {
        let mut group = two_hubs(["north"; 2], 10, false);
        attach(&mut group, 2, 3, [Role::Peer; 2]);
        group.run(secs(900));
        group.sent = Some(Vec::new());
        for leaf in cut_off {
            group.unlink(0, *leaf);
            group.sites[*leaf].lost(&group.keys[0], group.now);
            group.run(secs(10));
        }
        let fresh =
            |group: &Group| group.keys[1..].iter().filter(|site| group.sites[2].is_fresh(site, group.now)).count();
        for seconds in [90, 7200] {
            group.run(secs(seconds));
            assert_eq!(fresh(&group), expected, "{cut_off:?} after {seconds} s");
        }
        let between = group.sent.iter().flatten().filter(|(from, to, _)| (*from, *to) == (3, 2));
        let relayed = between.flat_map(|(_, _, message)| &message.statuses).any(|it| it.said.site == group.keys[5]);
        assert_eq!(relayed, cut_off.len() == 1, "{cut_off:?}");
    }
}

#[test]
fn roll_call_finds_the_sites_behind_a_lost_one() {
    let mut group = Group::new(&[("north", false); 20]);
    (0..20).for_each(|site| group.publish(site, fields(site as u64)));
    (1..20).for_each(|site| group.link(site - 1, site));
    group.run(secs(900));
    group.lose(10);
    let wait = group.sites[0].period() * (FRESH_PERIODS + 1);
    assert!(wait * 2 < group.sites[0].validity());
    group.run(wait);
    assert!((0..20).all(|site| group.sites[0].is_fresh(&group.keys[site], group.now) == (site < 10)));
}

#[test]
fn reports_expire_with_their_reporter() {
    let mut group = Group::new(&[("north", false), ("north", false), ("south", false)]);
    (0..3).for_each(|site| group.publish(site, fields(site as u64)));
    (1..3).for_each(|site| group.link(site - 1, site));
    group.run(secs(900));
    assert!(group.sites[0].seen(&group.keys[2], group.now).is_some());
    group.lose(1);
    group.run(secs(901));
    assert_eq!(group.sites[0].seen(&group.keys[2], group.now), None);
}

/// A chain of twelve sites in these two regions, with a metered one at each end.
fn chain(regions: [&'static str; 2]) -> Group {
    let mut group = Group::new(&Vec::from_iter((0..12).map(|site| (regions[site / 6], site % 11 == 0))));
    (0..12).for_each(|site| group.publish(site, fields(site as u64)));
    (1..12).for_each(|site| group.link(site - 1, site));
    group.run(secs(1800));
    group
}

fn break_link(group: &mut Group, a: usize, b: usize) {
    group.unlink(a, b);
    for (site, other) in [(a, b), (b, a)] {
        group.sites[site].lost(&group.keys[other], group.now);
    }
}

#[test]
fn cut_off_group_is_lost_within_a_minute_and_back_with_its_link() {
    for (regions, outage) in [
        (["north"; 2], 0),
        (["north"; 2], 7200),
        (["north", "south"], 0),
        (["north", "south"], 20),
        (["north", "south"], 7200),
    ] {
        let mut group = chain(regions);
        break_link(&mut group, 5, 6);
        for seconds in [60, outage] {
            group.run(secs(seconds));
            for (site, other) in (0..12).flat_map(|site| (0..12).map(move |other| (site, other))) {
                let (at, key) = (&group.sites[site], &group.keys[other]);
                let is_away = at.is_lost(key) || at.seen(key, group.now).is_none();
                assert_eq!(is_away, site / 6 != other / 6, "{regions:?}, {seconds} s: {other} at {site}");
            }
        }
        group.link(5, 6);
        group.run(secs(60));
        assert_eq!(Vec::from_iter((0..12).map(|site| group.who_miss(site))), [0; 12], "{regions:?}, {outage} s");
    }
}

#[test]
fn headcount_concludes_nothing_beside_a_silent_site() {
    let mut group = chain(["north"; 2]);
    group.asleep[2] = true;
    break_link(&mut group, 5, 6);
    group.run(secs(120));
    assert!(!group.sites[5].is_lost(&group.keys[1]) && group.faults.is_empty());
}

#[test]
fn the_end_of_a_lag_is_known_in_the_other_region_within_two_minutes() {
    // One site has a link to the other region, and one has none.
    for lagging in [0, 3] {
        let mut group = two_regions();
        let key = group.keys[lagging];
        let believers = |group: &Group| group.sites.iter().filter(|site| site.ills_of(&key).has(Ills::LAG)).count();
        group.publish(lagging, PresenceFields { lag: 7200, ..fields(lagging as u64) });
        group.run(secs(3 * 3600));
        assert_eq!(believers(&group), 20);
        group.publish(lagging, fields(lagging as u64));
        group.run(secs(120));
        assert_eq!(believers(&group), 0, "site {lagging}");
    }
}

#[test]
fn a_report_corrects_the_last_status_of_a_former_neighbour_in_another_region() {
    let mut group = Group::new(&[("north", false), ("south", false), ("south", false)]);
    group.publish(0, PresenceFields { lag: 7200, ..fields(0) });
    (1..3).for_each(|site| group.publish(site, fields(site as u64)));
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(one, other)| group.link(one, other));
    group.run(secs(30));
    assert!(group.sites[2].ills_of(&group.keys[0]).has(Ills::LAG));
    group.unlink(0, 2);
    group.publish(0, fields(0));
    group.run(secs(120));
    assert_eq!(group.sites[2].liveness(group.now)(&group.keys[0]), Liveness::Reported(Ills::default()));
}

#[test]
fn the_last_status_of_a_former_neighbour_in_another_region_is_not_taken_for_current() {
    let mut group = Group::new(&[("north", false), ("south", false), ("south", false)]);
    (0..3).for_each(|site| group.publish(site, fields(site as u64)));
    [(0, 1), (0, 2), (1, 2)].into_iter().for_each(|(one, other)| group.link(one, other));
    group.run(secs(30));
    group.unlink(0, 2);
    group.run(secs(30));
    assert_eq!(group.sites[2].liveness(group.now)(&group.keys[0]), Liveness::Reported(Ills::default()));
}

#[test]
fn the_report_of_a_former_neighbour_gives_way_to_one_from_as_far() {
    let mut group = Group::new(&[("north", false), ("north", false), ("north", false), ("south", false)]);
    group.publish(0, PresenceFields { lag: 7200, ..fields(0) });
    (1..4).for_each(|site| group.publish(site, fields(site as u64)));
    [(0, 1), (0, 2), (1, 3)].into_iter().for_each(|(one, other)| group.link(one, other));
    group.run(secs(3600));
    assert!(group.sites[3].ills_of(&group.keys[0]).has(Ills::LAG));
    group.link(2, 3);
    group.unlink(1, 3);
    group.publish(0, fields(0));
    group.run(secs(120));
    assert!(!group.sites[3].ills_of(&group.keys[0]).has(Ills::LAG));
}
