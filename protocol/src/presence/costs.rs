//! Measurement of the presence traffic that a site receives, in small and large groups. Each site has at most six
//! unmetered neighbours in its region.

use super::group::*;

/// Returns the bytes per second that a site received: mean and maximum, for ordinary and for metered sites.
fn measure(count: usize, metered_each: usize, rounds: u64) -> ([f64; 2], [f64; 2]) {
    let is_metered = |n: usize| metered_each > 0 && n % metered_each == 1;
    let places: Vec<(&str, bool)> = (0..count).map(|n| ("r", is_metered(n))).collect();
    let mut group = Group::new(&places);
    group.step = secs(if count > 100 { 10 } else { 1 });
    for site in &mut group.sites {
        // Skip signature checks, which do not affect the byte counts.
        site.believes_anyone = true;
    }
    let ordinary: Vec<usize> = (0..count).filter(|n| !is_metered(*n)).collect();
    group.weave(&ordinary, 6);
    for metered in (0..count).filter(|n| is_metered(*n)) {
        for k in 0..3 {
            group.link(metered, ordinary[(metered * 7 + k * 13) % ordinary.len()]);
        }
    }
    // No site requests all statuses. That cost occurs once per process life.
    group.sites.iter_mut().for_each(|site| site.wants.0 = 0);
    (0..count).for_each(|site| group.publish(site, fields(site as u64)));
    // Every site publishes once, at the start.
    group.run(secs(600));
    let first = group.received.clone();
    let period = group.sites[0].period().as_secs_f64();
    group.received.fill(0);
    let from = group.now;
    for round in 0..rounds {
        // The worst case: every status changes significantly all the time.
        (0..count).for_each(|site| group.publish(site, fields(site as u64 + 1000 * (round + 1))));
        group.run(secs(60));
    }
    let time = (group.now - from).as_secs_f64();
    // A run too short for a second round counts only summaries, so add the first round.
    let rate = |n: usize| {
        let first = if time < period { first[n] as f64 / (period * 0.95) } else { 0.0 };
        group.received[n] as f64 / time + first
    };
    let of = |metered: bool| {
        let rates: Vec<f64> = (0..count).filter(|n| is_metered(*n) == metered).map(rate).collect();
        [rates.iter().sum::<f64>() / rates.len().max(1) as f64, rates.iter().copied().fold(0.0, f64::max)]
    };
    let known = ordinary.iter().filter(|n| group.sites[0].status(&group.keys[**n]).is_some()).count();
    assert!(known * 100 >= ordinary.len() * 99, "{known} of {}", ordinary.len());
    assert!(group.faults.is_empty());
    println!("{count} sites, period {:?}: {:.1?} {:.1?}", group.sites[0].period(), of(false), of(true));
    (of(false), of(true))
}

#[test]
fn fifty_sites_stay_within_the_budget() {
    let (ordinary, metered) = measure(50, 5, 180);
    assert!(ordinary[0] > 10.0 && ordinary[0] <= 100.0 && ordinary[1] <= 100.0, "{ordinary:?}");
    assert!(metered[0] > 0.1 && metered[1] <= 8.0, "{metered:?}");
}

#[test]
#[ignore = "slow: tests/long slow"]
fn four_hundred_sites_stay_within_the_budget() {
    check_budget(400);
}

#[test]
#[ignore = "the full size: tests/long counts"]
fn a_thousand_sites_stay_within_the_budget() {
    check_budget(1000);
}

fn check_budget(sites: usize) {
    let (ordinary, metered) = measure(sites, 10, 40);
    assert!(ordinary[0] > 10.0 && ordinary[0] <= 100.0 && ordinary[1] <= 100.0, "{ordinary:?}");
    assert!(metered[0] > 0.1 && metered[1] <= 8.0, "{metered:?}");
}

#[test]
fn a_hundred_sites_that_come_and_go_all_the_time_stay_within_the_budget() {
    let mut group = Group::new(&[("r", false); 100]);
    group.sites.iter_mut().for_each(|site| site.believes_anyone = true);
    group.weave(&(0..100).collect::<Vec<_>>(), 6);
    group.sites.iter_mut().for_each(|site| site.wants.0 = 0);
    (0..100).for_each(|site| group.publish(site, fields(site as u64)));
    group.run(secs(600));
    group.received.fill(0);
    for minute in 0..60 {
        for site in (0..100).filter(|site| site % 10 == minute % 10) {
            // No site is away: its next status marks it as present again.
            let neighbours = group.links[site].clone();
            for other in &neighbours {
                group.unlink(site, *other);
                group.sites[*other].lost(&group.keys[site], group.now);
            }
            neighbours.into_iter().for_each(|other| group.link(site, other));
        }
        group.run(secs(60));
    }
    let most = group.received.iter().max().unwrap() / 3600;
    assert!((1..=100).contains(&most), "{most} bytes a second");
}
