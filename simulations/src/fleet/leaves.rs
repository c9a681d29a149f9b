//! Scenarios with leaves: sites on mobile networks, which nobody can dial. Every second one is metered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use protocol::record::{RecordKind, ScopeId};
use protocol::roster::SitePlacement;

use super::archive::Say;
use super::genesis::{Charter, Safeguards, SiteNumber};
use super::idle::megabytes_a_month;
use super::network::{Access, Delays};
use super::scenarios::{Finding, Size, UPLINK, finding, missing, say};
use super::watch::Watch;
use super::world::Fleet;
use crate::rng::Rng;

pub(super) const DELAYS: Delays = Delays::all(Duration::from_millis(40));

const MINUTE: Duration = Duration::from_secs(60);

pub(super) fn place(region: u32, is_authority: bool, is_metered: bool) -> SitePlacement {
    SitePlacement { region: Arc::from(format!("region-{region}")), uplink: None, is_authority, is_metered }
}

/// The hubs come first, two to a region, and the first of each two is an authority.
fn charter(hubs: u32, leaves: u32) -> (Charter, ScopeId) {
    let site = |at: u32| place(at / 2 % hubs.div_ceil(2), at < hubs && at.is_multiple_of(2), at >= hubs && at % 2 == 1);
    let mut charter = Charter::new((0..hubs + leaves).map(site).collect());
    charter.set_access(|site| if site < hubs { Access::Open } else { Access::Mobile });
    let scope = charter.project("everyone", None);
    (charter, scope)
}

/// Runs until a condition holds, and returns the seconds that it took: infinity after ten minutes.
fn time_until(fleet: &mut Fleet, holds: impl Fn(&Fleet) -> bool) -> f64 {
    let begin = fleet.now();
    while !holds(fleet) {
        if fleet.now() > begin + 10 * MINUTE {
            return f64::INFINITY;
        }
        fleet.run(Duration::from_millis(100));
    }
    (fleet.now() - begin).as_secs_f64()
}

/// Writes a record, and returns the seconds until every running site with the right has it.
fn spread(fleet: &mut Fleet, author: SiteNumber, say: Say) -> f64 {
    let record = fleet.write(author, say);
    time_until(fleet, |fleet| missing(fleet, &[record]) == 0.0)
}

/// 500 leaves at one hub.
#[must_use]
pub fn one_hub(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    crowd(1, if size == Size::Long { 500 } else { 40 }, safeguards, seed)
}

/// 5,000 leaves at sixteen hubs.
#[must_use]
pub fn many_hubs(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (hubs, leaves) = if size == Size::Long { (16, 5000) } else { (4, 80) };
    crowd(hubs, leaves, safeguards, seed)
}

fn crowd(hubs: u32, leaves: u32, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (charter, scope) = charter(hubs, leaves);
    let block = || Say { kind: RecordKind::DENIAL, ..say(scope) };
    let mut fleet = Fleet::new(charter, DELAYS, UPLINK, safeguards, seed);
    let start = spread(&mut fleet, 0, say(scope));
    let mut findings = vec![finding(format!("{leaves} leaves at {hubs} start: all have a record"), start, "s", 90.0)];
    fleet.run(2 * MINUTE);
    for (name, author) in [("a hub", 0), ("a metered leaf", hubs | 1)] {
        findings.push(finding(format!("a block by {name} reaches all"), spread(&mut fleet, author, block()), "s", 5.0));
    }
    fleet.stop(0);
    fleet.start(0);
    findings.push(finding("a hub restarts: all have a new record", spread(&mut fleet, 0, say(scope)), "s", 90.0));
    if hubs > 1 {
        fleet.run(MINUTE);
        let dead = (0..hubs).max_by_key(|hub| fleet.sites[*hub as usize].connected.len()).unwrap_or(0);
        fleet.stop(dead);
        let back = spread(&mut fleet, dead ^ 1, say(scope));
        findings.push(finding("the busiest hub dies: all have a new record", back, "s", 90.0));
    }
    findings
}

/// All leaves lose their line, for times from seconds to a day.
pub(super) fn outages(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (mut back, mut noticed, mut cost) = (0.0_f64, 0.0_f64, 0.0_f64);
    for hubs in [1, 2, 8] {
        let (charter, scope) = charter(hubs, 6);
        let leaves = hubs..hubs + 6;
        let mut fleet = Fleet::new(charter, DELAYS, UPLINK, safeguards, seed);
        for seconds in [10, 45, 100, 420, if size == Size::Long { 86_400 } else { 1800 }] {
            fleet.run(2 * MINUTE);
            let (outage, begin) = (Duration::from_secs(seconds), fleet.now());
            fleet.part(|site| u8::from(leaves.contains(&site)));
            fleet.count_anew();
            if outage > 2 * MINUTE {
                let is_lost = |it: &Fleet, leaf| it.sites[0].machine.presence.is_lost(&it.charter.key(leaf));
                noticed = noticed.max(time_until(&mut fleet, |it| leaves.clone().all(|leaf| is_lost(it, leaf))));
            }
            fleet.run((begin + outage).saturating_sub(fleet.now()));
            for leaf in leaves.clone().filter(|leaf| outage > 10 * MINUTE && fleet.charter.place(*leaf).is_metered) {
                cost = cost.max(megabytes_a_month(fleet.traffic[leaf as usize].out, outage));
            }
            fleet.part(|_| 0);
            back = back.max(spread(&mut fleet, 0, say(scope)));
        }
    }
    vec![
        finding("the line returns: all have a new record", back, "s", 30.0),
        // An alert follows 20 s later.
        finding("an authority knows that the leaves are lost", noticed, "s", 100.0),
        finding("a metered leaf without a line", cost, "MB a month", 60.0),
    ]
}

/// Each leaf has a private project, which only one of the hubs may hold.
pub(super) fn private(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (hubs, leaves, projects) = if size == Size::Long { (4, 500, 40) } else { (2, 30, 5) };
    let ((mut charter, _), mut rng) = (charter(hubs, leaves), Rng::from_seed(seed));
    let mut writes = Vec::new();
    for project in 0..projects {
        let (hub, own) = (project % hubs, Vec::from_iter((hubs + project..hubs + leaves).step_by(projects as usize)));
        let members: BTreeSet<SiteNumber> = own.iter().copied().chain([hub]).collect();
        let scope = charter.project(&format!("confidential-{project}"), Some(members));
        writes.extend([(hub, scope), (own[rng.index(own.len())], scope)]);
    }
    let watch = Watch::over(&charter);
    let mut fleet = Fleet::new(charter, DELAYS, UPLINK, safeguards, seed);
    fleet.watch = Some(watch);
    fleet.run(5 * MINUTE);
    let records: Vec<u32> = writes.into_iter().map(|(author, scope)| fleet.write(author, say(scope))).collect();
    let took = time_until(&mut fleet, |fleet| missing(fleet, &records) == 0.0);
    fleet.run(5 * MINUTE);
    let leaks = fleet.watch.take().unwrap_or_default().breaches.len();
    vec![
        finding(format!("{leaves} leaves, {projects} private projects: all members have a record"), took, "s", 5.0),
        finding("messages that leak", leaks as f64, "", 0.0),
    ]
}
