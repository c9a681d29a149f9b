//! The fleet scenarios. Each runs as `cargo sim fleet NAME`, in two sizes.
//!
//! A scenario builds a fleet, exercises it, and reports [`Finding`]s: a measurement and its limit. The small size runs
//! with the tests, and the large one with `--long`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use protocol::broadcast::ShortRecordId;
use protocol::identity::NodeKey;
use protocol::overlay::{AUDIENCE_VISIT, Role};
use protocol::record::{RecordKind, ScopeId};
use protocol::roster::SitePlacement;
use protocol::{Digest, Timestamp};

use super::archive::Say;
use super::capture::Harm;
use super::genesis::{Charter, Safeguards, SiteNumber};
use super::leaves;
use super::network::Delays;
use super::watch::Watch;
use super::world::{Class, Fleet};
use crate::rng::Rng;

/// A measurement and its limit.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The name of the measurement.
    pub what: String,
    /// The measured value.
    pub figure: f64,
    /// Its unit.
    pub unit: &'static str,
    /// The upper limit. `None` if the value is only informational.
    pub most: Option<f64>,
}

impl Finding {
    /// Whether the value is within its limit.
    #[must_use]
    pub fn is_met(&self) -> bool {
        self.most.is_none_or(|most| self.figure <= most)
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { what, figure, unit, most } = self;
        write!(f, "| {what} | {figure:.3} {unit} | ")?;
        match most {
            Some(most) => write!(f, "≤ {most} | {} |", if self.is_met() { "met" } else { "NOT MET" }),
            None => write!(f, "| |"),
        }
    }
}

/// The size of a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// Runs with the tests.
    Small,
    /// Runs on its own.
    Long,
}

/// The function that runs a scenario.
pub type Scenario = fn(Size, Safeguards, u64) -> Vec<Finding>;

/// All scenarios.
pub const ALL: [(&str, &str, Scenario); 16] = [
    ("reach", "a record reaches all sites", reach),
    ("reach-far", "a record reaches all of many far sites", reach_far),
    ("revocation", "a revocation reaches all sites under load and among captured ones", revocation),
    ("idle", "what a mesh at rest says", idle),
    ("newcomer", "a newcomer takes all records", newcomer),
    ("partition", "two sites after three days apart", partition),
    ("private", "what is private is said to nobody without the right", private),
    ("churn", "half of the sites come and go", churn),
    ("captured", "sites in other hands withhold, flood, babble", captured),
    ("liars", "sites in other hands claim to hold every image", super::liars::liars),
    ("hour", "an hour of a busy mesh", hour),
    ("one-hub", "one hub serves many leaves, and restarts", leaves::one_hub),
    ("many-hubs", "leaves spread over hubs, of which one dies", leaves::many_hubs),
    ("outages", "leaves lose their line, and return", leaves::outages),
    ("private-leaves", "private projects reach their leaves and no other site", leaves::private),
    ("idle-leaves", "the monthly traffic of idle leaves", super::idle::idle_leaves),
];

const TAG: usize = 40;

/// The default uplink rate in bytes per second: 20 Mbit/s.
pub(super) const UPLINK: u64 = 2_500_000;

pub(super) fn finding(
    what: impl Into<String>,
    figure: f64,
    unit: &'static str,
    most: impl Into<Option<f64>>,
) -> Finding {
    Finding { what: what.into(), figure, unit, most: most.into() }
}

pub(super) fn say(scope: ScopeId) -> Say {
    Say { scope, kind: RecordKind::TAG, size: TAG, revokes: None }
}

/// Places sites in regions of about `in_region`, three to an uplink. The first is the authority, and one in `metered`
/// is metered.
pub(super) fn places(count: u32, in_region: u32, metered: Option<u32>) -> Vec<SitePlacement> {
    let place = |number: u32| SitePlacement {
        region: Arc::from(format!("region-{}", number / in_region)),
        uplink: (number % in_region >= in_region / 2).then(|| Arc::from(format!("uplink-{}", number / 3))),
        is_authority: number.is_multiple_of(250),
        is_metered: metered.is_some_and(|every| number % every == every - 1),
    };
    (0..count).map(place).collect()
}

fn sorted(fleet: &Fleet, among: impl Fn(u32) -> bool) -> Vec<Duration> {
    let all = fleet.reach.iter().filter(|(record, _)| among(**record));
    let mut took: Vec<Duration> = all.flat_map(|(_, reach)| reach.took.iter().copied()).collect();
    took.sort_unstable();
    took
}

fn at(sorted: &[Duration], share: f64) -> f64 {
    let last = sorted.len().saturating_sub(1);
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        clippy::cast_precision_loss,
        reason = "an index"
    )]
    let index = (last as f64 * share).round() as usize;
    sorted.get(index).map_or(f64::INFINITY, Duration::as_secs_f64)
}

/// Writes records at random sites that are up and honest, one per `every`.
fn write_some(fleet: &mut Fleet, scope: ScopeId, count: u32, every: Duration, rng: &mut Rng) -> Vec<u32> {
    let mut written = Vec::new();
    for _ in 0..count {
        let able: Vec<SiteNumber> = fleet
            .sites
            .iter()
            .filter(|site| site.up && !site.captured && fleet.charter.may(site.number, &scope))
            .map(|site| site.number)
            .collect();
        let site = able[rng.index(able.len())];
        written.push(fleet.write(site, say(scope)));
        fleet.run(every);
    }
    written
}

/// Counts the missing site-record pairs among sites that are up, honest and may hold the records.
pub(super) fn missing(fleet: &Fleet, records: &[u32]) -> f64 {
    missing_except_at(fleet, records, &[])
}

/// Like [`missing`], without the `exempt` sites.
fn missing_except_at(fleet: &Fleet, records: &[u32], exempt: &[SiteNumber]) -> f64 {
    let mut missing = 0_u32;
    for record in records {
        let scope = fleet.archive.get(*record).notice.scope;
        let lacks = |number: SiteNumber| {
            let site = &fleet.sites[number as usize];
            let is_counted = site.up && !site.captured && !exempt.contains(&number);
            is_counted && fleet.charter.may(number, &scope) && !site.shelf.has(*record)
        };
        missing += u32::try_from((0..).take(fleet.sites.len()).filter(|site| lacks(*site)).count()).unwrap_or(u32::MAX);
    }
    f64::from(missing)
}

/// The honest metered sites whose only hub is captured. It can withhold their records in both directions
/// (`docs/concepts/threat-model.md`).
fn behind_captured_hubs(fleet: &Fleet) -> Vec<SiteNumber> {
    let metered = fleet.sites.iter().filter(|site| !site.captured && fleet.charter.place(site.number).is_metered);
    let affected = metered.filter(|site| fleet.captor.harm.keys().any(|key| site.machine.role(key) == Some(Role::Hub)));
    affected.map(|site| site.number).collect()
}

/// Like [`missing`], without the sites [`behind_captured_hubs`] and the records that only they have.
fn undelivered(fleet: &Fleet, records: &[u32]) -> f64 {
    let exempt = behind_captured_hubs(fleet);
    let senders = || fleet.sites.iter().filter(|site| !site.captured && !exempt.contains(&site.number));
    let deliverable = records.iter().copied().filter(|record| senders().any(|site| site.shelf.has(*record)));
    missing_except_at(fleet, &deliverable.collect::<Vec<_>>(), &exempt)
}

/// Counts the running sites that are unreachable from the first through neighbours.
fn cut_off(fleet: &Fleet) -> f64 {
    let up = |number: &SiteNumber| fleet.sites[*number as usize].up && !fleet.sites[*number as usize].captured;
    let numbers: Vec<SiteNumber> = (0..).take(fleet.sites.len()).filter(up).collect();
    let Some(first) = numbers.first() else { return 0.0 };
    let (mut seen, mut open) = (BTreeSet::from([*first]), vec![*first]);
    while let Some(number) = open.pop() {
        for peer in fleet.sites[number as usize].machine.neighbours() {
            let Some(peer) = fleet.charter.number(&peer) else { continue };
            if up(&peer) && seen.insert(peer) {
                open.push(peer);
            }
        }
    }
    f64::from(u32::try_from(numbers.len() - seen.len()).unwrap_or(u32::MAX))
}

fn spread(
    name: &str,
    count: u32,
    delay: u64,
    records: u32,
    most: f64,
    safeguards: Safeguards,
    seed: u64,
) -> Vec<Finding> {
    let mut charter = Charter::new(places(count, 50, None));
    let scope = charter.project("everyone", None);
    let mut rng = Rng::from_seed(seed);
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(delay)), UPLINK, safeguards, seed);
    fleet.run(Duration::from_secs(90));
    // Warm up: the first records find every link eager.
    write_some(&mut fleet, scope, 40, Duration::from_millis(500), &mut rng);
    fleet.run(Duration::from_secs(30));
    fleet.reach.clear();
    fleet.count_anew();
    let written = write_some(&mut fleet, scope, records, Duration::from_millis(310), &mut rng);
    fleet.run(Duration::from_secs(10));
    let took = sorted(&fleet, |_| true);
    let (copies, first) = fleet.pushed;
    #[expect(clippy::cast_precision_loss, reason = "a ratio of counts")]
    let duplicates = copies.saturating_sub(first) as f64 / first.max(1) as f64;
    vec![
        finding(format!("{name}: p50"), at(&took, 0.5), "s", None),
        finding(format!("{name}: p99"), at(&took, 0.99), "s", most),
        finding(format!("{name}: the last"), at(&took, 1.0), "s", None),
        finding(format!("{name}: sites that lack a record in the end"), missing(&fleet, &written), "", 0.0),
        finding(format!("{name}: copies a site receives in vain, for each record"), duplicates, "", 4.0),
        finding(format!("{name}: sites cut off"), cut_off(&fleet), "", 0.0),
    ]
}

fn reach(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, records) = if size == Size::Long { (1000, 200) } else { (200, 60) };
    spread(&format!("{count} sites, 50 ms"), count, 50, records, 1.0, safeguards, seed)
}

fn reach_far(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, records) = if size == Size::Long { (5000, 100) } else { (300, 40) };
    spread(&format!("{count} sites, 150 ms"), count, 150, records, 3.0, safeguards, seed)
}

pub(super) fn capture(fleet: &mut Fleet, sites: impl Iterator<Item = SiteNumber>, harm: impl Fn(SiteNumber) -> Harm) {
    for site in sites {
        fleet.sites[site as usize].captured = true;
        let key: NodeKey = fleet.charter.key(site);
        fleet.captor.harm.insert(key, harm(site));
    }
}

fn revocation(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let count = if size == Size::Long { 1000 } else { 150 };
    let mut charter = Charter::new(places(count, 50, None));
    let scope = charter.project("everyone", None);
    let trust = charter.trust();
    let mut rng = Rng::from_seed(seed);
    // Uplinks of 256 kbit/s, which the background load saturates.
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(50)), 32_000, safeguards, seed);
    // One site in twenty floods its neighbours or withholds.
    capture(&mut fleet, (0..count).filter(|number| number % 20 == 7), |number| {
        if number % 40 == 7 { Harm::Flood } else { Harm::Withhold }
    });
    fleet.run(Duration::from_secs(90));
    let mut slowest = 0.0_f64;
    let mut lack = 0.0;
    let mut linked = 0;
    for n in 0..5 {
        // Background load of forty records a second.
        write_some(&mut fleet, scope, 200, Duration::from_millis(25), &mut rng);
        let victim = 7 + 20 * n;
        let node = fleet.charter.key(victim);
        let revoke = Say { scope: trust, kind: RecordKind::REVOCATION, size: 0, revokes: Some(node) };
        let record = fleet.write(0, revoke);
        write_some(&mut fleet, scope, 200, Duration::from_millis(25), &mut rng);
        let took = sorted(&fleet, |number| number == record);
        slowest = slowest.max(at(&took, 1.0));
        lack += missing(&fleet, &[record]);
        linked += fleet.sites.iter().filter(|site| !site.captured && site.connected.contains_key(&node)).count();
    }
    #[expect(clippy::cast_precision_loss, reason = "a count of sites")]
    let linked = linked as f64;
    vec![
        finding(format!("revocation under load, {count} sites, one in 20 captured: the last site"), slowest, "s", 2.0),
        finding("sites that lack it five seconds later", lack, "", 0.0),
        finding("sites still connected to the revoked", linked, "", 0.0),
    ]
}

fn idle(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (hours, tags) = if size == Size::Long { (6, 10_000) } else { (1, 2_000) };
    let mut charter = Charter::new(places(50, 10, Some(10)));
    let scopes: Vec<ScopeId> = (0..20).map(|n| charter.project(&format!("project-{n}"), None)).collect();
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(30)), UPLINK, safeguards, seed);
    for (n, scope) in (0..tags).zip(scopes.iter().cycle()) {
        fleet.seed(1, Timestamp(1_799_000_000_000 + n * 60_000), say(*scope), 0..50);
    }
    for site in 0..50 {
        for (n, scope) in scopes.iter().enumerate() {
            for image in 0..20_u32 {
                let image = Digest::sha256(format!("image {image} of {n}").as_bytes());
                if (site + u32::from(image.hash()[0])) % 3 > 0 {
                    fleet.hold(site, *scope, image);
                }
            }
        }
    }
    fleet.run(Duration::from_secs(900));
    fleet.count_anew();
    fleet.run(Duration::from_secs(3600 * hours));
    #[expect(clippy::cast_precision_loss, reason = "bytes of an hour")]
    let rate = |is_wanted: fn(&SitePlacement) -> bool| {
        let all = fleet.traffic.iter().zip(&fleet.sites);
        let of = all.filter(|(_, site)| is_wanted(fleet.charter.place(site.number)));
        of.map(|(traffic, _)| (traffic.out + traffic.come) as f64 / (3600 * hours) as f64).fold(0.0, f64::max)
    };
    let mut findings = vec![
        // All sites can be dialled, and bytes on a LAN count too. `idle-leaves` has the limits for leaves.
        finding("a site at rest in a mesh of 50, both ways", rate(|it| !it.is_authority) * 8.0 / 1000.0, "kbit/s", 4.0),
        finding("the only authority, which all others dial", rate(|it| it.is_authority) * 8.0 / 1000.0, "kbit/s", 4.0),
        finding("a metered one, both ways, in 30 days", rate(|it| it.is_metered) * 86_400.0 * 30.0 / 1e6, "MB", 100.0),
    ];
    for (class, bytes) in &fleet.spent {
        #[expect(clippy::cast_precision_loss, reason = "bytes of an hour")]
        let share = *bytes as f64 * 2.0 * 8.0 / (50 * 3600 * hours) as f64 / 1000.0;
        findings.push(finding(format!("of which {class:?}, a site on average"), share, "kbit/s", None));
    }
    findings
}

fn newcomer(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let count: u64 = if size == Size::Long { 1_000_000 } else { 20_000 };
    let mut charter = Charter::new(places(8, 8, None));
    let scope = charter.project("everyone", None);
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(50)), 12_500_000, safeguards, seed);
    let mut total = 0;
    for n in 0..count {
        let record = fleet.seed(1, Timestamp(1_780_000_000_000 + n * 19_000), say(scope), 0..7);
        total += fleet.archive.get(record).bytes();
    }
    while fleet.sites[7].shelf.len() < fleet.archive.len() && fleet.now() < Duration::from_secs(3600) {
        fleet.run(Duration::from_secs(1));
    }
    let taken = fleet.traffic[7];
    #[expect(clippy::cast_precision_loss, reason = "a ratio of bytes")]
    let ratio = (taken.come + taken.out) as f64 / total as f64;
    #[expect(clippy::cast_precision_loss, reason = "mebibytes")]
    let flying = fleet.in_flight.1 as f64 / 1_048_576.0;
    vec![
        finding(
            format!("newcomer among 7 sites, {count} records: bytes both ways / bytes of the records"),
            ratio,
            "",
            1.1,
        ),
        finding("it lacks in the end", missing(&fleet, &[0]), "", 0.0),
        finding("records on their way at one time, at most", flying, "MiB", 4.0),
        finding("time over 100 Mbit/s and 50 ms", fleet.now().as_secs_f64(), "s", None),
    ]
}

fn partition(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, differ): (u64, u64) = if size == Size::Long { (100_000, 1000) } else { (20_000, 200) };
    let mut charter = Charter::new(places(2, 2, None));
    let scopes: Vec<ScopeId> = (0..10).map(|n| charter.project(&format!("project-{n}"), None)).collect();
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(50)), UPLINK, safeguards, seed);
    // A year of records, and three days in which each site wrote its own.
    let day = 86_400_000;
    for (n, scope) in (0..count - differ).zip(scopes.iter().cycle()) {
        fleet.seed(0, Timestamp(1_780_000_000_000 + n * 362 * day / count), say(*scope), 0..2);
    }
    let mut rng = Rng::from_seed(seed);
    for (n, scope) in (0..differ).zip(scopes.iter().cycle()) {
        let site = u32::try_from(n % 2).unwrap_or(0);
        let time = 1_780_000_000_000 + 362 * day + n * 3 * day / differ + rng.below(1000);
        fleet.seed(site, Timestamp(time), say(*scope), site..=site);
    }
    // Round trips count until the sites agree: the periodic checks after that find no difference.
    let end = Duration::from_secs(20);
    while fleet.sites.iter().any(|site| site.shelf.len() < fleet.archive.len()) && fleet.now() < end {
        fleet.run(Duration::from_millis(10));
    }
    let flights = fleet.flights.values().map(|(_, flights)| *flights).max().unwrap_or(0);
    fleet.run(end.saturating_sub(fleet.now()));
    let all: Vec<u32> = (0..u32::try_from(count).unwrap_or(0)).collect();
    #[expect(clippy::cast_precision_loss, reason = "kilobytes")]
    let beyond = fleet.spent.get(&Class::Reconcile).copied().unwrap_or(0) as f64 / 1000.0;
    vec![
        finding(format!("{count} records, {differ} differ, 10 projects: beyond the records"), beyond, "KB", 200.0),
        finding("round trips until both know what differs", f64::from(flights) / 2.0, "", 5.0),
        finding("records missing on either side", missing(&fleet, &all), "", 0.0),
    ]
}

/// Builds a watched fleet in which most projects are restricted to a few sites.
fn secretive(count: u32, projects: u32, safeguards: Safeguards, seed: u64) -> (Fleet, Vec<ScopeId>, Rng) {
    let mut charter = Charter::new(places(count, 20, Some(25)));
    let mut rng = Rng::from_seed(seed).fork("private");
    let mut scopes = vec![charter.project("everyone", None)];
    for n in 0..projects {
        let members: BTreeSet<SiteNumber> =
            (0..2 + n % 9).map(|_| u32::try_from(rng.below(count.into())).unwrap_or(0)).collect();
        scopes.push(charter.project(&format!("confidential-{n}"), Some(members)));
    }
    let watch = Watch::over(&charter);
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(30)), UPLINK, safeguards, seed);
    fleet.watch = Some(watch);
    (fleet, scopes, rng)
}

fn private(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, projects) = if size == Size::Long { (1000, 200) } else { (60, 12) };
    let (mut fleet, scopes, mut rng) = secretive(count, projects, safeguards, seed);
    capture(&mut fleet, (0..count).filter(|number| number % 15 == 4), |_| Harm::Pry);
    let mut all = Vec::new();
    fleet.run(Duration::from_secs(60));
    for (n, scope) in scopes.iter().enumerate() {
        all.extend(write_some(&mut fleet, *scope, 3, Duration::from_millis(200), &mut rng));
        for site in 0..count {
            // Every second entitled site holds an image of the project.
            if fleet.charter.may(site, scope) && site % 2 == 0 {
                fleet.hold(site, *scope, Digest::sha256(&[&scope.0[..], &site.to_le_bytes()].concat()));
            }
        }
        if n % 4 == 0 {
            // The attackers already know the ids to request.
            let records = all.iter().map(|record| fleet.archive.get(*record).notice.id);
            fleet.captor.coveted = (scopes[1..].to_vec(), records.map(|id| ShortRecordId::of(&id)).collect());
        }
    }
    fleet.part(|site| u8::from(site % 3 == 0));
    for scope in &scopes {
        all.extend(write_some(&mut fleet, *scope, 1, Duration::from_millis(200), &mut rng));
    }
    fleet.run(Duration::from_secs(60));
    fleet.part(|_| 0);
    let healed = fleet.now();
    fleet.run(Duration::from_secs(1200));
    // Among hundreds of rings, captured members cut a few in two. The halves meet only on a randomly drawn visit.
    // Prying stops for that wait, since it is slow to simulate.
    fleet.captor.harm.values_mut().for_each(|harm| *harm = Harm::Withhold);
    while size == Size::Long && undelivered(&fleet, &all) > 0.0 && fleet.now() < healed + 24 * AUDIENCE_VISIT {
        fleet.run(Duration::from_secs(60));
    }
    let waited = fleet.now().saturating_sub(healed);
    // A site that searches for an image finds a holder among the sites that it may query.
    let mut unknown = 0.0;
    for scope in &scopes[1..] {
        let members: Vec<SiteNumber> = (0..count)
            .filter(|site| fleet.charter.may(*site, scope) && !fleet.sites[*site as usize].captured)
            .collect();
        for holder in members.iter().filter(|site| **site % 2 == 0) {
            let image = Digest::sha256(&[&scope.0[..], &holder.to_le_bytes()].concat());
            for site in members.iter().filter(|site| *site != holder) {
                // Sites learn the holdings of their own region. Images farther away are found through neighbours'
                // filters.
                if fleet.charter.place(*site).region == fleet.charter.place(*holder).region
                    && !fleet.charter.place(*site).is_metered
                    && !fleet.charter.place(*holder).is_metered
                {
                    let now = fleet.now();
                    let found = fleet.sites[*site as usize].candidates(*scope, image, &fleet.charter, now);
                    unknown += f64::from(u8::from(!found.contains(&fleet.charter.key(*holder))));
                }
            }
        }
    }
    let watch = fleet.watch.take().unwrap_or_default();
    let breaches = f64::from(u32::try_from(watch.breaches.len()).unwrap_or(u32::MAX));
    let exempt = u32::try_from(behind_captured_hubs(&fleet).len()).unwrap_or(u32::MAX);
    #[expect(clippy::cast_precision_loss, reason = "mebibytes")]
    let looked = watch.bytes as f64 / 1_048_576.0;
    vec![
        finding(
            format!("{count} sites, {projects} private projects: messages that say what they must not"),
            breaches,
            "",
            0.0,
        ),
        finding("looked at", looked, "MiB", None),
        finding("records missing at a site with the right", undelivered(&fleet, &all), "", 0.0),
        finding("counted after the partition", waited.as_secs_f64(), "s", None),
        finding("metered sites behind a captured hub, not counted", f64::from(exempt), "", None),
        finding("images of the own region that a site does not know of", unknown, "", None),
    ]
}

fn churn(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, rounds) = if size == Size::Long { (1000, 20) } else { (120, 8) };
    let mut charter = Charter::new(places(count, 40, None));
    let scope = charter.project("everyone", None);
    let mut rng = Rng::from_seed(seed);
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(50)), UPLINK, safeguards, seed);
    fleet.run(Duration::from_secs(60));
    let mut all = Vec::new();
    let mut worst = 0.0_f64;
    for _ in 0..rounds {
        // Half of the sites are stopped at some time of each round, and come back in the next.
        let mut order: Vec<SiteNumber> = (1..count).collect();
        rng.shuffle(&mut order);
        for site in order.iter().take(count as usize / 2) {
            if fleet.sites[*site as usize].up {
                fleet.stop(*site);
            } else {
                fleet.start(*site);
            }
            fleet.run(Duration::from_secs(60) / count);
        }
        all.extend(write_some(&mut fleet, scope, 5, Duration::from_secs(1), &mut rng));
        // Neighbours notice a silent site within forty seconds, and find another.
        fleet.run(Duration::from_secs(60));
        worst = worst.max(cut_off(&fleet));
    }
    for site in 0..count {
        fleet.start(site);
    }
    fleet.run(Duration::from_secs(300));
    vec![
        finding(
            format!("{count} sites, half of them come and go: sites cut off after a minute, at most"),
            worst,
            "",
            0.0,
        ),
        finding("sites cut off in the end", cut_off(&fleet), "", 0.0),
        finding("records missing five minutes after all are back", missing(&fleet, &all), "", 0.0),
    ]
}

fn captured(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let count = if size == Size::Long { 1000 } else { 150 };
    let mut charter = Charter::new(places(count, 50, None));
    let scope = charter.project("everyone", None);
    let mut rng = Rng::from_seed(seed);
    let mut fleet = Fleet::new(charter, Delays::all(Duration::from_millis(50)), UPLINK, safeguards, seed);
    capture(&mut fleet, (0..count).filter(|number| number % 10 == 3), |number| match number / 10 % 3 {
        0 => Harm::Withhold,
        1 => Harm::Flood,
        _ => Harm::Babble,
    });
    fleet.run(Duration::from_secs(120));
    write_some(&mut fleet, scope, 40, Duration::from_millis(500), &mut rng);
    fleet.reach.clear();
    let written = write_some(&mut fleet, scope, 100, Duration::from_millis(310), &mut rng);
    fleet.run(Duration::from_secs(60));
    let took = sorted(&fleet, |_| true);
    let harm: BTreeMap<NodeKey, Harm> = fleet.captor.harm.clone();
    let innocent = fleet.sites.iter().filter(|site| !site.captured);
    let wrongly: u32 = innocent
        .flat_map(|site| &site.blamed)
        .filter(|(key, _)| !harm.contains_key(*key))
        .map(|(_, times)| times)
        .sum();
    let babblers = harm.iter().filter(|(_, harm)| **harm == Harm::Babble).map(|(key, _)| *key);
    let accused: BTreeSet<NodeKey> =
        fleet.sites.iter().filter(|site| !site.captured).flat_map(|site| site.blamed.keys().copied()).collect();
    let unnoticed = babblers.filter(|key| !accused.contains(key)).count();
    vec![
        finding(format!("{count} sites, one in ten captured: p99"), at(&took, 0.99), "s", 1.5),
        finding("the last honest site", at(&took, 1.0), "s", None),
        finding("honest sites that lack a record in the end", missing(&fleet, &written), "", 0.0),
        finding("honest sites blamed", f64::from(wrongly), "", 0.0),
        finding(
            "sites that sent nonsense and were not found out",
            f64::from(u32::try_from(unnoticed).unwrap_or(0)),
            "",
            0.0,
        ),
        finding("honest sites cut off from the others", cut_off(&fleet), "", 0.0),
    ]
}

fn hour(size: Size, safeguards: Safeguards, seed: u64) -> Vec<Finding> {
    let (count, minutes) = if size == Size::Long { (1000, 60) } else { (100, 10) };
    let mut charter = Charter::new(places(count, 50, Some(20)));
    let scope = charter.project("everyone", None);
    let mut rng = Rng::from_seed(seed);
    let mut fleet = Fleet::new(
        charter,
        Delays { lan: Duration::from_millis(1), near: Duration::from_millis(10), far: Duration::from_millis(60) },
        UPLINK,
        safeguards,
        seed,
    );
    let mut all = Vec::new();
    for minute in 0..minutes {
        // One site stops, one restarts, and ten records are written.
        let site = 1 + u32::try_from(rng.below(u64::from(count) - 1)).unwrap_or(0);
        fleet.stop(site);
        if minute % 3 == 2 {
            for site in 0..count {
                fleet.start(site);
            }
        }
        all.extend(write_some(&mut fleet, scope, 10, Duration::from_secs(6), &mut rng));
    }
    for site in 0..count {
        fleet.start(site);
    }
    fleet.run(Duration::from_secs(300));
    let took = sorted(&fleet, |_| true);
    vec![
        finding(
            format!("{count} sites, {minutes} minutes, one in 20 metered, one gone each minute: p50"),
            at(&took, 0.5),
            "s",
            None,
        ),
        finding("records missing five minutes later", missing(&fleet, &all), "", 0.0),
        finding("sites cut off", cut_off(&fleet), "", 0.0),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keeps_its_bars(wanted: &str) {
        let (name, _, scenario) = ALL.iter().find(|(name, ..)| *name == wanted).unwrap();
        for finding in scenario(Size::Small, Safeguards::default(), 1) {
            assert!(finding.is_met(), "{name}: {finding}");
        }
    }

    /// Asserts that a limit is exceeded without a safeguard, which shows that the check can fail.
    fn needs(scenario: Scenario, safeguards: Safeguards, bar: &str) {
        let findings = scenario(Size::Small, safeguards, 1);
        let finding = findings.iter().find(|finding| finding.what.contains(bar)).unwrap();
        assert!(!finding.is_met(), "the bar is kept all the same: {finding}");
    }

    macro_rules! bars {
        ($($test:ident => $name:literal;)*) => {$(
            #[test]
            fn $test() {
                keeps_its_bars($name);
            }
        )*

            #[test]
            fn every_scenario_is_tested() {
                let tested = [$($name),*];
                assert!(ALL.iter().all(|(name, ..)| tested.contains(name)));
            }
        };
    }

    bars! {
        a_record_reaches_all => "reach";
        a_record_reaches_all_that_are_far => "reach-far";
        a_revocation_overtakes => "revocation";
        a_mesh_at_rest_is_quiet => "idle";
        a_newcomer_gets_all => "newcomer";
        who_was_apart_agrees_again => "partition";
        private_stays_private => "private";
        half_of_the_sites_come_and_go => "churn";
        the_captured_do_little_harm => "captured";
        claims_are_found_out => "liars";
        an_hour_passes => "hour";
        one_hub_serves_all_leaves => "one-hub";
        leaves_outlive_a_hub => "many-hubs";
        leaves_return_with_their_line => "outages";
        private_projects_reach_their_leaves => "private-leaves";
        idle_leaves_are_cheap => "idle-leaves";
    }

    #[test]
    fn without_rights_private_things_are_said() {
        needs(private, Safeguards { rights: false, ..Safeguards::default() }, "must not");
    }

    #[test]
    fn without_links_among_members_private_records_stay_where_they_are() {
        needs(private, Safeguards { audiences: false, ..Safeguards::default() }, "missing");
    }

    #[test]
    fn without_meetings_who_was_away_lacks_records() {
        needs(churn, Safeguards { meet: false, ..Safeguards::default() }, "missing");
    }

    /// The first peer withholds. The member with the record, asked to retry, must reconcile with the same peer.
    /// About one seed in three has that case, and each change of the overlay moves it.
    #[test]
    fn who_was_told_to_come_back_meets_the_same_site() {
        let passes = |safeguards, seed| private(Size::Small, safeguards, seed).iter().all(Finding::is_met);
        let without = Safeguards { come_back: false, ..Safeguards::default() };
        let seed = (3..30).find(|seed| !passes(without, *seed)).expect("no seed needs the retry");
        assert!(passes(Safeguards::default(), seed), "seed {seed}");
    }

    #[test]
    fn without_pruning_every_link_brings_a_copy() {
        needs(reach, Safeguards { prune: false, ..Safeguards::default() }, "in vain");
    }

    #[test]
    fn without_standing_liars_are_asked_again_and_again() {
        needs(super::super::liars::liars, Safeguards { standing: false, ..Safeguards::default() }, "from then on");
    }

    #[test]
    fn without_urgency_a_revocation_waits_in_line() {
        needs(revocation, Safeguards { urgent: false, ..Safeguards::default() }, "the last site");
    }
}
