//! Presence: the liveness and health of each site. This is soft state, never records.
//!
//! Each site periodically signs a [`PresenceStatus`] about itself. Statuses are flooded within a region and sent to
//! direct neighbours outside it. Further away, and to and from metered sites, summaries are sent instead: a site,
//! roughly when it was seen, and its problems. Summaries are unverified, so they are stored apart from signed or
//! first-hand evidence and marked with their sender. A site that is not seen is away. It is never declared dead: only
//! the time it was last seen is kept.
//!
//! - A site whose links ended and which is unreachable is reported at once ([`Presence::lost`]), and again when it is
//!   back, within the summary budget. A site that is reported lost refutes it by signing a new status.
//! - A hub reports a change of a leaf's problems at once too, and its neighbours pass that on.
//! - A site that returns from an outage first states its lag. The end of that lag is reported at once (`catching_up`).
//! - Within the same budget, the running sites are announced at once to a new neighbour, and a new site to all
//!   neighbours.
//! - A site receives less than [`PresencePlan::budget`] bytes a second, whatever the size of its region: the status
//!   period grows with the number of sites ([`Presence::period`]).
//! - Unchanged statuses are rare. After a loss, the sites that may have been cut off with it are checked (`losses`).
//! - State is bounded by the roster. Data about other sites waits briefly for their grants (`early`).
//!
//! All state lives in [`Presence`]. After a restart it is empty, and a new process life begins.

mod catching_up;
#[cfg(test)]
mod costs;
mod early;
#[cfg(test)]
pub(crate) mod group;
mod headcount;
#[cfg(test)]
mod hostile;
mod intervals;
mod known;
mod link;
mod liveness;
mod losses;
mod message;
mod receive;
#[cfg(test)]
mod scenario_tests;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Timestamp;
use crate::early::EarlyQueue;
use crate::identity::{NodeKey, NodeSecret};
use crate::overlay::Role;
use crate::rng::SeededRandom;
use crate::roster::Roster;
use intervals::Census;
use known::Known;
use link::Link;

pub use intervals::PresencePlan;
pub use known::{How, MAX_DEPTH, ReportedStatus, SiteSightings};
pub use liveness::Liveness;
pub use message::{Entry, Fault, Message};
pub use status::{Ills, PresenceCounts, PresenceFields, PresenceStatus, ProcessLife, TooLong};

/// Most bytes of a message.
pub const MAX_MESSAGE: usize = 64 * 1024;

/// Most statuses of a message.
pub const MAX_STATUSES: usize = 32;

/// Most entries of a summary.
pub const MAX_SUMMARY: usize = 256;

/// Most bytes of the version in a status.
pub const MAX_VERSION: usize = 32;

/// Most bytes of the last error in a status.
pub const MAX_ERROR: usize = 128;

/// The start of the list of a site's further problems, by their kinds. It ends the last error.
pub const OPEN_PROBLEMS: &str = "open problems: ";

/// Most addresses in a status.
pub const MAX_ADDRESSES: usize = 4;

/// Most bytes of an address in a status.
pub const MAX_ADDRESS: usize = 64;

/// Most neighbours at a time.
pub const MAX_LINKS: usize = crate::overlay::MAX_NEIGHBOURS;

/// The resolution of ages in a summary.
pub const UNIT: Duration = Duration::from_secs(600);

/// The tolerated clock lag of a site before its relayed statuses count as old.
pub const SKEW: Duration = Duration::from_secs(600);

/// The number of successively later lives of itself that a site must see to conclude that another machine uses its key.
/// One such life may be its own, from before its clock was set back.
pub const RIVALS: u32 = 2;

/// The time for which that conclusion holds after the last such life was seen.
pub const RIVALS_TIME: Duration = Duration::from_secs(3600);

/// The number of periods without proof after which a site is not fresh.
pub const FRESH_PERIODS: u32 = 3;

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PresenceEffect {
    /// Send these bytes to the neighbour.
    Send(NodeKey, Vec<u8>),
    /// The neighbour violated the protocol.
    Failed(NodeKey, Fault),
}

/// The state machine that tracks the presence of each site.
#[derive(Debug)]
pub struct Presence {
    secret: NodeSecret,
    me: NodeKey,
    plan: PresencePlan,
    draw: SeededRandom,
    life: Option<ProcessLife>,
    /// The number of later lives of this site that were seen, and the time of the last.
    rivals: (u32, Duration),
    seq: u64,
    /// Whether this site is reported as lost, which makes its next status due earlier.
    is_said_lost: bool,
    /// The fields last published, and the time by both clocks.
    told: Option<(PresenceFields, Duration, Timestamp)>,
    /// The time of the last signed status, and the percentage of the interval after which the next is due.
    signed: Option<(Duration, u32)>,
    /// The time at which to sign a status that shows this site to have outlived a loss.
    roll_call: Option<Duration>,
    /// The time of the last loss of a site that was no leaf.
    last_loss: Duration,
    /// Such losses that this site has witnessed, while they last.
    losses: BTreeMap<NodeKey, Duration>,
    /// The time at which this site last got a neighbour after having none, or lost its last hub.
    returned: Duration,
    /// The hub whose link ended last, while this site has no other.
    last_hub: Option<NodeKey>,
    /// See [`Self::take_reported_leaves`].
    reported_leaves: BTreeSet<NodeKey>,
    next_leaf_report: Duration,
    known: BTreeMap<NodeKey, Known>,
    early: EarlyQueue<NodeKey>,
    links: BTreeMap<NodeKey, Link>,
    census: Census,
    headcount: headcount::Headcount,
    /// The remaining requests for all statuses, and the earliest time of the next.
    wants: (u8, Duration),
    next_work: Duration,
    /// Skips signature checks, to test their effect and to count bytes in large groups.
    #[cfg(test)]
    pub(crate) believes_anyone: bool,
}

impl Presence {
    /// Creates an empty state. The seed must be random and used for nothing else: the number of the process life is
    /// drawn from it.
    #[must_use]
    pub fn new(secret: NodeSecret, plan: PresencePlan, seed: [u8; 32]) -> Self {
        let (me, draw) = (secret.key(), SeededRandom::new(seed));
        Self {
            secret,
            me,
            plan,
            draw,
            life: None,
            rivals: (0, Duration::ZERO),
            seq: 0,
            is_said_lost: false,
            told: None,
            signed: None,
            roll_call: None,
            last_loss: Duration::ZERO,
            losses: BTreeMap::new(),
            returned: Duration::ZERO,
            last_hub: None,
            reported_leaves: BTreeSet::new(),
            next_leaf_report: Duration::ZERO,
            known: BTreeMap::new(),
            early: EarlyQueue::default(),
            links: BTreeMap::new(),
            census: Census::default(),
            headcount: headcount::Headcount::default(),
            wants: (link::WANTS, Duration::ZERO),
            next_work: Duration::ZERO,
            #[cfg(test)]
            believes_anyone: false,
        }
    }

    /// Updates this site's status fields. Call it at any rate, and at least once a day to keep the wall clock current.
    /// Peers are updated at a [`Presence::tick`], as the period allows.
    ///
    /// # Errors
    /// [`TooLong`] if the fields do not fit. The previous fields are kept.
    pub fn publish(&mut self, fields: PresenceFields, now: Duration, wall: Timestamp) -> Result<(), TooLong> {
        if !fields.fit() {
            return Err(TooLong);
        }
        if self.life.is_none() {
            self.life = Some(ProcessLife { start: wall, number: self.draw.bits() });
        }
        self.told = Some((fields, now, wall));
        Ok(())
    }

    /// Adds a connected neighbour.
    pub fn up(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) {
        let (Some(here), Some(there)) = (roster.place(&self.me), roster.place(&peer)) else { return };
        if peer == self.me || self.links.len() >= MAX_LINKS {
            return;
        }
        if self.links.is_empty() {
            // Also after a sleep, since many statuses may have been missed.
            self.wants = (link::WANTS, now);
            self.return_from_outage(now);
        }
        let is_first_contact = !self.known.contains_key(&peer);
        let was_away = self.known.get(&peer).is_none_or(|about| about.is_cut_off || about.is_lost() && !about.is_leaf);
        let others_are = || self.known.iter().any(|(site, about)| about.is_cut_off && *site != peer);
        self.headcount.linked(&peer, was_away && others_are(), now);
        self.receives(peer, now);
        let mut link = Link::new(&here, &there, now, &self.plan, &mut self.draw);
        if self.known.get(&self.me).is_some_and(|me| me.status().is_some()) && link.takes_status_of_sender() {
            link.pending.insert(self.me);
        }
        self.links.insert(peer, link);
        if is_first_contact {
            self.introduce(peer, |_| true, now, roster);
        }
        for site in self.known.keys().copied().take(MAX_SUMMARY).collect::<Vec<_>>() {
            self.introduce(site, |to| *to == peer, now, roster);
        }
    }

    /// Removes a neighbour, but keeps the time it was last seen.
    pub fn down(&mut self, peer: &NodeKey) {
        // A leaf's link mostly breaks at its own end, which says nothing about the hub's other leaves.
        if self.links.remove(peer).is_some_and(|link| link.role == Some(Role::Hub)) {
            self.known.values_mut().for_each(|about| about.hubs.retain(|hub| hub != peer));
            let has_only_others = self.links.values().all(|link| link.role != Some(Role::Hub));
            self.last_hub = (has_only_others && !self.links.is_empty()).then_some(*peer);
        }
        self.set_own_leaf(*peer, false);
        self.known.entry(*peer).and_modify(|about| about.is_status_final = about.is_beyond);
        self.known.values_mut().for_each(|about| about.reporter_left(*peer));
        self.early.forget(peer);
    }

    /// Whether a site is unreachable, as detected locally or reported. A site that only sleeps is not seen and also
    /// counts as lost.
    #[must_use]
    pub fn is_lost(&self, site: &NodeKey) -> bool {
        !self.links.contains_key(site) && self.known.get(site).is_some_and(|about| about.is_lost() || about.is_cut_off)
    }

    /// Records direct contact with a neighbour.
    fn receives(&mut self, peer: NodeKey, now: Duration) {
        if self.known.entry(peer).or_default().spoke(now) {
            self.spread(peer, None);
        }
    }

    /// Queues the news that `site` was lost or recovered for all neighbours except the site itself and the reporter.
    fn spread(&mut self, site: NodeKey, by: Option<NodeKey>) {
        let is_leaf = self.known.get(&site).is_some_and(|about| about.is_leaf);
        if !self.is_lost(&site) {
            self.losses.remove(&site);
        }
        for (peer, link) in &mut self.links {
            if *peer != site && Some(*peer) != by {
                link.announce(site, is_leaf);
            }
        }
    }

    /// Runs the work that is due. Call it every second. More frequent calls are harmless and cost little.
    pub fn tick(&mut self, now: Duration, roster: &dyn Roster) -> Vec<PresenceEffect> {
        let mut effects = self.tick_headcount(now, roster);
        if now < self.next_work {
            return effects;
        }
        let Some(here) = roster.place(&self.me) else { return effects };
        if self.census.is_due(roster.count(), now) {
            self.census.go_on(roster, &here.region);
            self.forget_strangers(roster);
            let validity = self.validity();
            self.losses.retain(|_, since| now < *since + validity);
        }
        let ills = self.ills_of(&self.me);
        if self.sign_when_due(now, here.is_metered) {
            let has_caught_up = self.has_caught_up(&self.me, ills);
            for link in self.links.values_mut().filter(|link| link.takes_status_of_sender()) {
                link.queue_own(self.me, has_caught_up);
            }
        }
        self.want_when_due(now);
        let peers: Vec<NodeKey> = self.links.keys().copied().collect();
        for peer in peers {
            effects.extend(self.serve(peer, now, roster).map(|message| PresenceEffect::Send(peer, message.encode())));
        }
        let links = self.links.values().map(Link::next);
        self.next_work = links.chain([now + self.plan.batch]).min().unwrap_or(now);
        effects
    }

    /// Returns the latest status received from a site.
    #[must_use]
    pub fn status(&self, site: &NodeKey) -> Option<&PresenceStatus> {
        Some(&self.known.get(site)?.status()?.said)
    }

    /// Returns when a site was last seen, by kind of evidence. `None` if no sighting is known.
    #[must_use]
    pub fn seen(&self, site: &NodeKey, now: Duration) -> Option<SiteSightings> {
        let mut seen = self.known.get(site)?.seen(now);
        if self.links.contains_key(site) || *site == self.me {
            seen.first_hand = Some(Duration::ZERO);
        }
        seen.latest().map(|_| seen)
    }

    /// Whether there is recent proof that a site is online, and this site has not found it lost since. Unverified
    /// reports count neither way.
    #[must_use]
    pub fn is_fresh(&self, site: &NodeKey, now: Duration) -> bool {
        if !self.links.contains_key(site) && self.known.get(site).is_some_and(Known::is_lost_to_us) {
            return false;
        }
        let proven = self.seen(site, now).and_then(|seen| seen.proven());
        proven.is_some_and(|ago| ago <= self.validity()) && !self.is_overdue(site, now)
    }

    /// Whether another machine uses this site's key, because a copy of its disk was started.
    #[must_use]
    pub fn is_doubled(&self, now: Duration) -> bool {
        let (lives, last) = self.rivals;
        lives >= RIVALS && now.saturating_sub(last) < RIVALS_TIME
    }

    /// Returns all known sites, ascending.
    pub fn sites(&self) -> impl Iterator<Item = &NodeKey> {
        self.known.keys()
    }

    /// The time for which a proof counts if no loss is reported.
    fn validity(&self) -> Duration {
        self.census.idle_period(&self.plan) * FRESH_PERIODS
    }

    /// The time in which every site of this region can send a status.
    #[must_use]
    pub fn period(&self) -> Duration {
        self.plan.slow.max(self.census.floor(&self.plan))
    }

    /// The wall clock, extrapolated from the last published time.
    fn wall(&self, now: Duration) -> Option<Timestamp> {
        self.told.as_ref().map(|(_, at, wall)| wall.plus(now.saturating_sub(*at)))
    }

    /// Signs a status if one is due. Returns whether it did.
    fn sign_when_due(&mut self, now: Duration, is_metered: bool) -> bool {
        let (Some((fields, _, _)), Some(life), Some(wall)) = (&self.told, self.life, self.wall(now)) else {
            return false;
        };
        let own = self.known.get(&self.me).and_then(Known::status);
        let floor = self.census.floor(&self.plan);
        let is_error_new = own.is_some_and(|own| own.said.fields.last_error != fields.last_error);
        let quick = if is_metered && !is_error_new { self.plan.metered } else { self.plan.quick };
        // A hub holds back what its region has no budget for.
        let quick = if self.links.values().all(|link| link.role == Some(Role::Hub)) { quick } else { quick.max(floor) };
        let slow = if is_metered { self.plan.metered.max(floor) } else { self.census.idle_period(&self.plan) };
        let is_due = match (self.signed, own) {
            (Some((at, percent)), Some(own)) => {
                now >= at + (slow * percent / 100).max(floor)
                    || self.roll_call.is_some_and(|due| now >= due.max(at + floor))
                    // The first status precedes any reconciliation, so it states no lag.
                    || (self.seq == 1 && now >= at + quick)
                    || (now >= at + quick && (self.is_said_lost || fields.differs_noticeably(&own.said.fields)))
                    || own.said.life != life
            }
            (_, _) => true,
        };
        if is_due {
            self.seq += 1;
            self.is_said_lost = false;
            // A status right after a loss may overtake the news of it.
            self.roll_call =
                self.roll_call.filter(|_| now < self.last_loss + self.plan.quick).map(|_| now + self.plan.slow);
            let status = PresenceStatus { site: self.me, life, seq: self.seq, wall, fields: fields.clone() };
            let status = status.sign(&self.secret);
            self.census.holds(&status, own);
            let own = self.known.entry(self.me).or_default();
            own.signs(status, now, Duration::ZERO);
            own.spoke(now);
            // Jitter of 5 %, so that sites started together do not stay in step.
            self.signed = Some((now, 95 + u32::try_from(self.draw.below(11)).unwrap_or(0)));
        }
        is_due
    }

    /// Drops a few of the sites that left the roster.
    fn forget_strangers(&mut self, roster: &dyn Roster) {
        for site in self.census.walk(&self.known) {
            if roster.place(&site).is_none() {
                if let Some(status) = self.known.remove(&site).as_ref().and_then(Known::status) {
                    self.census.drops(status);
                }
                self.links.remove(&site);
            }
        }
    }
}
