//! [`IdleMesh`]: a scenario that the benchmark also runs on real nodes, to check the simulation's byte counts.

use std::time::Duration;

use protocol::Digest;

use super::genesis::{Charter, Safeguards, SiteNumber};
use super::leaves::{DELAYS, place};
use super::network::Access;
use super::scenarios::{Finding, Size, UPLINK, finding, say};
use super::world::Fleet;

/// The kind of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An authority that can be dialled.
    Hub,
    /// A site behind a shop's router.
    Shop,
    /// A site on a mobile network.
    Mobile,
    /// The same with the label `metered`.
    Metered,
    /// A metered site that has lost its way to the hubs.
    Stranded,
}

impl Role {
    /// Each role with its name and its limit in MB a month.
    pub const BARS: [(Self, &str, Option<f64>); 5] = [
        (Self::Metered, "metered", Some(30.0)),
        (Self::Stranded, "metered, hubs unreachable", Some(60.0)),
        (Self::Shop, "ordinary, behind a router", Some(300.0)),
        (Self::Mobile, "ordinary, mobile", Some(300.0)),
        (Self::Hub, "hub", None),
    ];
}

/// A mesh of one region with one image, in which nobody pushes or pulls.
#[derive(Debug)]
pub struct IdleMesh {
    /// The sites, with the hubs first and the stranded one last.
    pub roles: Vec<Role>,
    /// The time over which bytes are counted.
    pub window: Duration,
}

impl IdleMesh {
    /// The time from the push until the last site is stranded.
    pub const LINKED: Duration = Duration::from_secs(15);

    /// The time from then until the window begins.
    pub const SETTLED: Duration = Duration::from_secs(120);

    /// A mesh of `count` linked sites and a stranded one.
    #[must_use]
    pub fn of(count: usize) -> Self {
        let hubs = std::iter::repeat_n(Role::Hub, if count > 3 { 2 } else { 1 });
        let linked = hubs.chain([Role::Metered, Role::Shop, Role::Mobile].into_iter().cycle()).take(count);
        Self { roles: linked.chain([Role::Stranded]).collect(), window: Duration::from_secs(600) }
    }

    /// The indices of the sites with a role.
    pub fn sites(&self, role: Role) -> impl Iterator<Item = usize> {
        (0..self.roles.len()).filter(move |at| self.roles[*at] == role)
    }

    /// Returns the MB a month of each site.
    #[must_use]
    pub fn simulate(&self, seed: u64) -> Vec<f64> {
        let role = |site: SiteNumber| self.roles[site as usize];
        let is_metered = |role: Role| matches!(role, Role::Metered | Role::Stranded);
        let mut charter =
            Charter::new(self.roles.iter().map(|it| place(0, *it == Role::Hub, is_metered(*it))).collect());
        let library = charter.project("library", None);
        charter.set_access(|site| match role(site) {
            Role::Hub => Access::Open,
            Role::Shop => Access::Router,
            Role::Mobile | Role::Metered | Role::Stranded => Access::Mobile,
        });
        let mut fleet = Fleet::new(charter, DELAYS, UPLINK, Safeguards::default(), seed);
        fleet.run(Duration::from_secs(10));
        fleet.write(0, say(library));
        fleet.hold(0, library, Digest::sha256(b"app"));
        fleet.run(Self::LINKED);
        fleet.part(|site| u8::from(role(site) == Role::Stranded));
        fleet.run(Self::SETTLED);
        fleet.count_anew();
        fleet.run(self.window);
        fleet.traffic.iter().map(|traffic| megabytes_a_month(traffic.out + traffic.come, self.window)).collect()
    }
}

/// Projects the bytes of a window to 30 days.
#[must_use]
pub fn megabytes_a_month(bytes: u64, window: Duration) -> f64 {
    bytes as f64 / window.as_secs_f64() * 86_400.0 * 30.0 / 1e6
}

/// The meshes of the benchmark, over a longer time than real nodes are watched.
pub(super) fn idle_leaves(size: Size, _: Safeguards, seed: u64) -> Vec<Finding> {
    let window = Duration::from_secs(if size == Size::Long { 86_400 } else { 1200 });
    let mut findings = Vec::new();
    for count in [3, 40] {
        let mesh = IdleMesh { window, ..IdleMesh::of(count) };
        let costs = mesh.simulate(seed);
        for (role, name, bar) in Role::BARS {
            let most = mesh.sites(role).map(|at| costs[at]).reduce(f64::max);
            findings.extend(most.map(|most| finding(format!("mesh of {count}: {name}"), most, "MB a month", bar)));
        }
    }
    findings
}
