//! Status intervals that keep a region of any size within its budget.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use super::known::Known;
use super::status::PresenceStatus;
use crate::canonical;
use crate::identity::NodeKey;
use crate::roster::Roster;
use crate::signed::SignedStatement;

/// The number of sites per step of each of the two walks, so that no call scans the whole roster.
const STRIDE: usize = 32;

/// The interval between steps after the first complete walk.
const AGAIN: Duration = Duration::from_secs(60);

/// The factor by which a region in which nothing changes stays below its status budget.
const IDLE_SHARE: u32 = 10;

/// Times and budgets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PresencePlan {
    /// The interval between statuses after a significant change.
    pub quick: Duration,
    /// The interval between statuses without one.
    pub slow: Duration,
    /// Both intervals, for a metered site.
    pub metered: Duration,
    /// The interval over which statuses are batched before they are relayed.
    pub batch: Duration,
    /// The interval between summaries to a neighbour.
    pub summary: Duration,
    /// The limit on status traffic to an ordinary site, in average bytes a second.
    pub status_budget: u32,
    /// The limit on summary traffic to an ordinary site, in average bytes a second.
    pub summary_budget: u32,
    /// The limit on traffic to a metered site, in average bytes a second.
    pub metered_budget: u32,
    /// The number of neighbours that share a site's summary budget.
    pub links: u32,
    /// The number of neighbours that share a metered site's budget.
    pub metered_links: u32,
    /// The number of copies of a status that a site receives, each from another neighbour: most of its links in the
    /// region.
    pub copies: u32,
}

impl PresencePlan {
    /// The limit on all traffic to an ordinary site, in average bytes a second.
    #[must_use]
    pub const fn budget(&self) -> u32 {
        self.status_budget + self.summary_budget
    }
}

impl Default for PresencePlan {
    fn default() -> Self {
        Self {
            quick: Duration::from_secs(60),
            slow: Duration::from_secs(300),
            metered: Duration::from_secs(600),
            batch: Duration::from_secs(5),
            summary: Duration::from_secs(600),
            status_budget: 70,
            summary_budget: 30,
            metered_budget: 8,
            links: 8,
            metered_links: 4,
            copies: 5,
        }
    }
}

/// An estimate of the number of sites that flood statuses in the region, and of the size of a status.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// The position of the roster walk, and the number of flooding sites of the region found so far.
    at: usize,
    met: usize,
    /// The result of the last complete walk, or an extrapolation during the first.
    speakers: usize,
    is_whole: bool,
    /// The same two counts with the metered sites.
    met_members: usize,
    members: usize,
    /// The size of the roster when the walk last started over.
    count: usize,
    /// Bytes and number of the statuses held.
    bytes: usize,
    held: usize,
    /// The time of the next step. Steps are slower after one complete walk.
    next: Duration,
    /// The position of the walk over the known sites.
    walked: Option<NodeKey>,
}

impl Census {
    /// Whether the next step is due.
    pub(super) fn is_due(&mut self, count: usize, now: Duration) -> bool {
        // A site that has just joined knew only a few others at its first walk.
        if count > self.count + self.count / 4 {
            (self.count, self.is_whole, self.next) = (count, false, now);
            (self.at, self.met, self.met_members) = (0, 0, 0);
        }
        let is_due = now >= self.next;
        if is_due {
            self.next = now + if self.is_whole { AGAIN } else { Duration::ZERO };
        }
        is_due
    }

    /// Examines the next sites of the roster.
    pub(super) fn go_on(&mut self, roster: &dyn Roster, region: &str) {
        let count = roster.count();
        for _ in 0..STRIDE.min(count) {
            let place = roster.nth(self.at).and_then(|site| roster.place(&site));
            let place = place.filter(|place| *place.region == *region);
            self.met_members += usize::from(place.is_some());
            self.met += usize::from(place.is_some_and(|place| !place.is_metered));
            self.at += 1;
            if self.at >= count {
                (self.speakers, self.members, self.is_whole) = (self.met, self.met_members, true);
                (self.at, self.met, self.met_members) = (0, 0, 0);
                return;
            }
        }
        if !self.is_whole {
            // The order of a roster has nothing to do with regions.
            self.speakers = (self.met * count).div_ceil(self.at.max(1));
            self.members = (self.met_members * count).div_ceil(self.at.max(1));
        }
    }

    /// Sites of the region whose statuses are flooded.
    pub(super) const fn speakers(&self) -> usize {
        self.speakers
    }

    /// Accounts for a stored status that replaces `old`.
    pub(super) fn holds(
        &mut self,
        status: &SignedStatement<PresenceStatus>,
        old: Option<&SignedStatement<PresenceStatus>>,
    ) {
        if let Some(old) = old {
            self.drops(old);
        }
        self.bytes += canonical::encode(status).len();
        self.held += 1;
    }

    pub(super) fn drops(&mut self, status: &SignedStatement<PresenceStatus>) {
        self.bytes = self.bytes.saturating_sub(canonical::encode(status).len());
        self.held = self.held.saturating_sub(1);
    }

    /// The number of stored statuses.
    pub(super) const fn held(&self) -> usize {
        self.held
    }

    /// Returns the shortest status interval that keeps the region within the budget.
    pub(super) fn floor(&self, plan: &PresencePlan) -> Duration {
        self.round(self.speakers, plan)
    }

    /// The longest interval between unchanged statuses. Losses are reported, so these are only a safety net.
    pub(super) fn idle_period(&self, plan: &PresencePlan) -> Duration {
        plan.slow.max(self.round(self.members, plan) * IDLE_SHARE)
    }

    /// The time that one status of each of so many sites takes within the budget.
    fn round(&self, sites: usize, plan: &PresencePlan) -> Duration {
        let mean = self.bytes.div_ceil(self.held.max(1)) as u64;
        let round = sites.saturating_sub(1) as u64 * mean * u64::from(plan.copies);
        Duration::from_millis(round.saturating_mul(1000) / u64::from(plan.status_budget.max(1)))
    }

    /// Returns the next known sites, wrapping around.
    pub(super) fn walk(&mut self, known: &BTreeMap<NodeKey, Known>) -> Vec<NodeKey> {
        let from = self.walked.map_or(Bound::Unbounded, Bound::Excluded);
        let sites: Vec<NodeKey> = known.range((from, Bound::Unbounded)).map(|(site, _)| *site).take(STRIDE).collect();
        self.walked = if sites.len() < STRIDE { None } else { sites.last().copied() };
        sites
    }
}
