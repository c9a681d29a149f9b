//! The sender's side of a transfer: the number of receivers it serves for each blob, and referrals for the others.
//!
//! A sender serves all receivers at first, which measures its upload capacity. It then keeps only as many receivers of
//! each blob as fill that capacity. The others are referred to receivers that have no follower yet, so equal links form
//! one chain and a fast upload forms many. A receiver that gets less than a slot's rate is given further sources, or
//! takes the slot of one with a much slower upload. So fast uploads move to the front.
//!
//! Referrals begin with a trial. The sender first holds the surplus requests back for a moment: if the remaining receivers
//! don't speed up, its line is not the bottleneck. Then it refers them: if all together don't speed up, and their measured
//! uploads are below half of their share of the sender's, sharing is not worth their uploads. In both cases it serves all again.
//! So it does if most of the named sites fail the receivers' probes. While no client waits, the hold is longer, and keeps the
//! same receivers for all blobs.
//!
//! An origin whose upload is filled by one receiver of each blob sends no byte twice: it also refers requests for small
//! blobs and for last ranges, and keeps a free slot from a receiver that is behind another.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::{ReceiverState, Referral, SMALL_BLOB, TransferClass};
use crate::Digest;
use crate::identity::NodeKey;
use crate::record::ScopeId;
use crate::rng::SeededRandom;
use crate::tree::GROUP;

/// Most slots of one blob, and the factor by which their number changes at most in one step.
const MAX_SLOTS: usize = 64;
const MAX_STEP: usize = 8;

/// Most blobs and receivers that are tracked. Requests beyond that are served.
const MAX_BLOBS: usize = 256;
const MAX_RECEIVERS: usize = 16 * 1024;

/// The shortest period over which the upload is measured. It is at least four round trips; at first, half of both.
const PERIOD: Duration = Duration::from_millis(400);

/// The share of the capacity from which the upload counts as full, and its upper bound while referred receivers are slow.
const FULL: f64 = 0.8;
const BRIMFUL: f64 = 0.97;

/// The same share for an origin's single slot. A second one would halve the rate of the first, and send all bytes twice.
const FULL_ALONE: f64 = 0.55;

/// Full periods after which fewer slots are tried. The number doubles whenever slots have to be added.
const SHRINK_AFTER: u32 = 2;
const MAX_SHRINK_AFTER: u32 = 32;

/// The age at which the capacity is measured again.
const CAPACITY_LASTS: Duration = Duration::from_secs(600);

/// The silence after which a receiver loses its slot, is not given new followers, and is forgotten.
const SLOT_LASTS: Duration = Duration::from_secs(3);
const RECENT: Duration = Duration::from_secs(12);
const FORGOTTEN: Duration = Duration::from_secs(120);

/// Bounds of the time until a referred receiver asks again. It grows with the time since its last slot.
const FIRST_RETRY: Duration = Duration::from_millis(500);
const LONGEST_RETRY: Duration = Duration::from_secs(5);

/// The bytes by which one site is well ahead of another.
const LAG: u64 = 2 << 20;

/// Polls after which a receiver counts as slow, and periods after which a backlog shows the capacity.
const SLOW_POLLS: u32 = 2;
const BACKLOG_PERIODS: u32 = 3;

/// The seconds that a receiver must have fallen behind before a poll counts as slow. A short dip at the head of a chain
/// slows all receivers, and further sources would only take the upload that the chain needs.
const ARREARS: f64 = 1.0;

/// The number of periods with spare capacity after which slots are added. The best of them counts.
const IDLE_PERIODS: u32 = 3;

/// Such periods after which added slots count as useless. Referred receivers take some seconds to come back.
const FUTILE_PERIODS: u32 = 10;

/// The factor by which referrals must speed receivers up.
const MIN_GAIN: f64 = 1.25;

/// The factor that ends a hold early. Receivers that are still speeding up differ by less.
const CLEAR_GAIN: f64 = 2.0;

/// Receivers below this part of the average rate are untypical, and tell nothing about the lines of the others.
const TYPICAL: f64 = 0.6;

/// The periods of a trial in which all receivers together show their gain.
const SWARM_TRIAL: Range<u32> = 10..40;

/// The periods that show whether the remaining receivers gain.
const SLOT_TRIAL: u32 = 2;

/// The longest hold. It is shorter than the silence after which receivers doubt a link.
const MAX_HOLD: Duration = Duration::from_millis(1500);

/// The same while no client waits. The ranges that a shop has requested of several layers take over a second to arrive, and
/// the upload stays full until then.
const MAX_REPLICATION_HOLD: Duration = Duration::from_millis(2500);

/// The pause of referrals after a failed trial. It doubles up to the life of a measurement.
const FIRST_PAUSE: Duration = Duration::from_secs(60);

/// Sites that are drawn in the search for a further source.
const DRAWS: usize = 8;

/// The parts of a range request that affect slots.
#[derive(Clone, Copy, Debug)]
pub struct SlotRequest {
    /// The site that asks.
    pub peer: NodeKey,
    /// The blob, and the scope under which it is requested. Receivers of other scopes must not learn of each other.
    pub blob: (ScopeId, Digest),
    /// Its size.
    pub size: u64,
    /// The urgency of the site's transfer.
    pub class: TransferClass,
    /// The state of the site's transfer.
    pub state: ReceiverState,
    /// The length of the range; 0 for a poll, which takes no slot.
    pub length: u64,
    /// Whether the range reaches the end of the blob.
    pub is_last: bool,
    /// The site's [`UploadSlots::upload`]; 0 if it serves nothing on.
    pub upload: u64,
    /// The bytes that this site has; `u64::MAX` for the whole blob.
    pub available: u64,
    /// The round trip to the site.
    pub round_trip: Duration,
}

/// The decision on a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    /// It is served.
    Serve,
    /// It is decided again after this time.
    Hold(Duration),
    /// The receiver is referred to another.
    Refer(Referral),
}

#[derive(Debug, Default)]
struct Receiver {
    progress: u64,
    /// The highest `progress` so far: a held request reports an earlier one.
    furthest: u64,
    /// The offset up to which this sender has served it, at least.
    granted: u64,
    seen: Duration,
    /// The time of its first request, or of the last one that was served.
    served: Duration,
    upload: u64,
    /// The site that it follows, by its own report or by the last referral.
    parent: Option<NodeKey>,
    /// Its distance from this sender, roughly; 0 if its bytes do not come through this sender.
    depth: u32,
    /// The time until which it gets no followers, because it has failed one.
    blocked_until: Duration,
    /// Consecutive polls at which it was slower than a slot.
    slow_polls: u32,
    /// The seconds by which it has fallen behind the rate of a slot.
    arrears: f64,
}

/// The receivers of one blob.
#[derive(Debug, Default)]
struct Swarm {
    receivers: BTreeMap<NodeKey, Receiver>,
    /// The receivers with a slot: the time of the last request, and whether it insisted.
    slots: BTreeMap<NodeKey, (Duration, bool)>,
    /// The keys of `receivers`, to draw from.
    keys: Vec<NodeKey>,
}

impl Swarm {
    fn descends_from(&self, site: NodeKey, ancestor: NodeKey) -> bool {
        let line = std::iter::successors(Some(site), |site| self.receivers.get(site)?.parent);
        line.take(self.receivers.len() + 1).any(|site| site == ancestor)
    }

    /// Whether another receiver was served further than this one, and can pass that on.
    fn is_ahead_of(&self, receiver: &Receiver, now: Duration) -> bool {
        let reached = receiver.granted.max(receiver.progress);
        self.receivers.values().any(|it| it.granted > reached && it.upload > 0 && now >= it.blocked_until)
    }

    /// The receiver with the fewest followers, and nearest to this sender, among those that are about as far as `peer`.
    fn parent_for(&self, peer: NodeKey, progress: u64, now: Duration) -> Option<(NodeKey, u32)> {
        let recent = || self.receivers.iter().filter(|(_, it)| now < it.seen + RECENT && now >= it.blocked_until);
        let mut followers = BTreeMap::<NodeKey, usize>::new();
        recent().filter_map(|(_, it)| it.parent).for_each(|parent| *followers.entry(parent).or_default() += 1);
        let is_fit = |it: &Receiver| it.upload > 0 && it.depth > 0 && it.progress + 2 * LAG >= progress;
        let fit = recent().filter(|(_, it)| is_fit(it));
        let mut fit: Vec<_> = fit.map(|(site, it)| (followers.get(site).copied(), it.depth, *site)).collect();
        fit.sort_unstable();
        fit.into_iter().find(|(.., site)| !self.descends_from(*site, peer)).map(|(_, depth, site)| (site, depth))
    }

    /// Refers a receiver to its parent, or to a new one; `None` if no site is fit for that.
    fn refer(
        &self,
        peer: NodeKey,
        receiver: &mut Receiver,
        now: Duration,
        random: &mut SeededRandom,
    ) -> Option<Referral> {
        let kept = receiver.parent.filter(|site| !self.descends_from(*site, peer));
        let known = kept.and_then(|site| self.receivers.get(&site));
        // A stall slows all receivers behind it. Only the first needs another source.
        let polls = if known.is_some_and(|parent| parent.slow_polls > 0) { 3 * SLOW_POLLS } else { SLOW_POLLS };
        let is_lagging = receiver.slow_polls > 0 && receiver.slow_polls.is_multiple_of(polls);
        let ahead = is_lagging.then(|| self.draw_ahead(receiver.progress, random)).flatten();
        let kept = kept.map(|site| (site, known.map(|parent| parent.depth)));
        let (site, depth) =
            kept.or_else(|| self.parent_for(peer, receiver.progress, now).map(|(site, depth)| (site, Some(depth))))?;
        (receiver.parent, receiver.depth) = (Some(site), depth.map_or(0, |depth| depth.saturating_add(1)));
        let retry = (now.saturating_sub(receiver.served) / 4).clamp(FIRST_RETRY, LONGEST_RETRY);
        Some(Referral { parent: site, ahead, retry })
    }

    /// Whether a slow receiver may have the slot of one whose upload is less than half of its own. `takes` frees it.
    fn displace(&mut self, receiver: &Receiver, takes: bool) -> bool {
        let holders = self.slots.keys().filter_map(|site| Some((self.receivers.get(site)?.upload, *site)));
        let thinnest =
            holders.min().filter(|(upload, _)| receiver.slow_polls >= SLOW_POLLS && *upload < receiver.upload / 2);
        if let Some((_, site)) = thinnest.filter(|_| takes) {
            self.slots.remove(&site);
        }
        thinnest.is_some()
    }

    /// A random receiver that is well ahead of `progress`.
    fn draw_ahead(&self, progress: u64, random: &mut SeededRandom) -> Option<NodeKey> {
        let is_ahead =
            |site: &NodeKey| self.receivers.get(site).is_some_and(|it| it.upload > 0 && it.progress > progress + LAG);
        std::iter::repeat_with(|| random.one(&self.keys).copied()).take(DRAWS).flatten().find(is_ahead)
    }
}

/// One measurement of the upload.
#[derive(Debug, Default)]
struct Period {
    start: Duration,
    sent_before: u64,
    longest_round_trip: Duration,
    /// The most slots that one blob had in use.
    most_slots: usize,
    has_referred: bool,
    /// Whether a receiver was served that is well behind this site.
    has_backlog: bool,
}

/// The effect of referrals since they began.
#[derive(Debug, Default)]
struct Trial {
    start: Duration,
    periods: u32,
    /// Whether requests are referred, and no longer held.
    refers: bool,
    /// The receivers that were served before it.
    receivers: usize,
    /// The receivers that are served during a hold of replication.
    kept: BTreeSet<NodeKey>,
    /// The bytes by which all receivers have advanced.
    progress: u64,
    /// The transfers that have probed a named site, and those of them that have then insisted on this sender.
    probes: BTreeSet<(Digest, NodeKey)>,
    failed_probes: BTreeSet<(Digest, NodeKey)>,
    /// The periods in which a receiver got well over its earlier share.
    faster_periods: u32,
    /// The periods in which a few receivers did not fill the upload, and the highest rate of one receiver in those.
    idle_periods: u32,
    fastest: f64,
}

impl Trial {
    /// Whether a receiver is served during the hold: it is among the first `limit` that have won a slot of any blob.
    fn keeps(&mut self, peer: NodeKey, wins_slot: bool, limit: usize) -> bool {
        if wins_slot && self.kept.len() < limit {
            self.kept.insert(peer);
        }
        self.kept.contains(&peer)
    }
}

/// The upload slots of a sender, for all blobs.
#[derive(Debug)]
pub struct UploadSlots {
    swarms: BTreeMap<(ScopeId, Digest), Swarm>,
    receivers: usize,
    /// Slots of each blob; `None` while the capacity is measured.
    limit: Option<usize>,
    /// The highest rate of the upload in bytes per second, and the time of its first measurement.
    capacity: f64,
    measured: Duration,
    period: Period,
    /// The rate of the last periods, smoothed.
    rate: f64,
    /// Whether a blob was requested while it arrived here.
    forwards: bool,
    /// Consecutive periods in which the upload was full, and in which it was not although receivers were referred.
    full_periods: u32,
    idle_periods: u32,
    /// Whether each reduction of the slots since the measurement has left the upload full.
    is_descending: bool,
    shrink_after: u32,
    /// The rate before slots were last added.
    rate_before: f64,
    /// The highest rate of the idle periods.
    idle_rate: f64,
    /// The last time that a slow receiver was referred.
    slow_referred: Option<Duration>,
    /// Consecutive periods with a backlog.
    backlog_periods: u32,
    trial: Option<Trial>,
    /// The time until which a client counts as waiting, because a pull has made a request.
    urgent_until: Duration,
    /// After a failed trial, all receivers are served until this time, or until they are this many.
    paused_until: (Duration, usize),
    pause: Duration,
    swept: Duration,
    random: SeededRandom,
}

impl UploadSlots {
    /// A sender that has served nothing.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            swarms: BTreeMap::new(),
            receivers: 0,
            limit: None,
            capacity: 0.0,
            measured: Duration::ZERO,
            period: Period::default(),
            rate: 0.0,
            forwards: false,
            full_periods: 0,
            idle_periods: 0,
            is_descending: false,
            shrink_after: SHRINK_AFTER,
            rate_before: 0.0,
            idle_rate: 0.0,
            slow_referred: None,
            backlog_periods: 0,
            trial: None,
            urgent_until: Duration::ZERO,
            paused_until: (Duration::ZERO, 0),
            pause: FIRST_PAUSE,
            swept: Duration::ZERO,
            random: SeededRandom::new(seed),
        }
    }

    /// The rate at which this site can serve others, in bytes per second; `u64::MAX` until receivers have had to wait
    /// for it.
    #[must_use]
    pub fn upload(&self) -> u64 {
        if self.backlog_periods >= BACKLOG_PERIODS { (self.capacity as u64).max(1) } else { u64::MAX }
    }

    /// The slots of each blob, unless the capacity is still being measured, and the capacity in bytes per second.
    #[must_use]
    pub const fn estimate(&self) -> (Option<usize>, u64) {
        (self.limit, self.capacity as u64)
    }

    /// Decides on a request. `sent` gives the bytes that this site has delivered to all receivers
    /// so far, and the most to one of them since its last call. It is called at most once.
    pub fn admit(&mut self, request: &SlotRequest, now: Duration, sent: impl FnOnce() -> (u64, u64)) -> Admission {
        self.sweep(now);
        let SlotRequest { peer, blob, upload, state: ReceiverState { progress, parent, lost_parent, insists }, .. } =
            *request;
        let progress = progress.min(request.size);
        let is_tracked = self.swarms.get(&blob).is_some_and(|swarm| swarm.receivers.contains_key(&peer));
        let has_room =
            self.receivers < MAX_RECEIVERS && (self.swarms.len() < MAX_BLOBS || self.swarms.contains_key(&blob));
        if request.size <= GROUP as u64 || !(is_tracked || has_room) {
            return Admission::Serve;
        }
        self.forwards |= request.available < u64::MAX;
        if request.class == TransferClass::Pull {
            self.urgent_until = now + RECENT;
        }
        self.measure(now, sent);
        let (is_thin, is_holding) = (self.is_thin_origin(), self.is_holding(now));
        // Only a backlog shows the capacity: without one, a receiver is as fast as the blob arrives here.
        let has_backlog = request.available > progress + LAG;
        let limit = self.limit.unwrap_or(if has_backlog || now < self.paused_until.0 { MAX_SLOTS } else { 1 });
        let swarm = self.swarms.entry(blob).or_default();
        let mut receiver = swarm.receivers.remove(&peer).unwrap_or_else(|| {
            swarm.keys.push(peer);
            self.receivers += 1;
            Receiver { progress, furthest: progress, seen: now, served: now, ..Receiver::default() }
        });
        let elapsed = now.saturating_sub(receiver.seen);
        if let Some(trial) = &mut self.trial {
            trial.progress = trial.progress.saturating_add(progress.saturating_sub(receiver.furthest));
            if insists && parent.is_some() && now < trial.start + RECENT {
                // No gain can show while receivers probe.
                trial.periods = 0;
                trial.probes.insert((blob.1, peer));
            } else if insists && parent.is_none() && trial.probes.contains(&(blob.1, peer)) {
                trial.failed_probes.insert((blob.1, peer));
            }
        }
        receiver.furthest = receiver.furthest.max(progress);
        if receiver.parent.is_some() && elapsed >= FIRST_RETRY {
            let expected = self.capacity / limit as f64 * elapsed.as_secs_f64();
            let missed = FULL - progress.saturating_sub(receiver.progress) as f64 / expected.max(1.0);
            // Several blobs share a thin upload, so a receiver that keeps up with the slot is not slow at any rate.
            let is_near = |site| swarm.receivers.get(site).is_some_and(|it| it.progress <= progress + LAG / 2);
            let missed = if is_thin && swarm.slots.keys().any(is_near) { missed.min(0.0) } else { missed };
            receiver.arrears = (receiver.arrears + missed * elapsed.as_secs_f64()).clamp(0.0, 2.0 * ARREARS);
            receiver.slow_polls = if missed > 0.0 && receiver.arrears > ARREARS { receiver.slow_polls + 1 } else { 0 };
        }
        // A request that was sent before the last referral arrived does not undo that.
        receiver.parent = parent.or(receiver.parent.filter(|site| elapsed < FIRST_RETRY && lost_parent != Some(*site)));
        (receiver.progress, receiver.seen, receiver.upload) = (progress, now, upload);
        if let Some(lost) = lost_parent.and_then(|site| swarm.receivers.get_mut(&site)) {
            lost.blocked_until = now + FORGOTTEN / 2;
        }
        swarm.slots.retain(|site, (last, _)| now < *last + SLOT_LASTS && lost_parent != Some(*site));
        let has_slot = swarm.slots.remove(&peer).is_some_and(|(_, insisted)| !insisted);
        // Receivers that insist get extra slots and displace nobody.
        let taken = swarm.slots.values().filter(|(_, insisted)| !(has_slot && *insisted)).count();
        let is_fed = receiver.parent.is_some() && receiver.slow_polls < SLOW_POLLS;
        let is_repeat =
            is_thin && (self.rate >= FULL_ALONE * self.capacity || is_fed) && swarm.is_ahead_of(&receiver, now);
        let is_short = request.is_last || request.size <= SMALL_BLOB;
        let is_full = (taken >= limit && !is_short || is_repeat) && !insists;
        let is_full = is_full && (has_slot || !swarm.displace(&receiver, request.length > 0));
        let may_hold = is_holding && receiver.granted > 0 && receiver.parent.is_none();
        // The slots of several layers go to different receivers. Most lines would then stay busy, and the trial show nothing.
        let holds_by_site = may_hold && now >= self.urgent_until && !insists && !is_short;
        let trial = self.trial.as_mut().filter(|_| holds_by_site);
        let is_full = trial.map_or(is_full, |trial| !trial.keeps(peer, !is_full && request.length > 0, limit));
        if is_full && may_hold {
            swarm.receivers.insert(peer, receiver);
            return Admission::Hold(PERIOD / 8);
        }
        let referral = is_full.then(|| swarm.refer(peer, &mut receiver, now, &mut self.random)).flatten();
        if referral.is_none() && request.length > 0 {
            // One that probes its parent keeps its place in the chain.
            if !insists || parent.is_none() {
                (receiver.parent, receiver.depth) = (None, 1);
            }
            (receiver.served, receiver.slow_polls) = (now, 0);
            receiver.granted =
                if request.is_last { request.size } else { receiver.granted.max(progress + request.length) };
            swarm.slots.extend((!request.is_last).then_some((peer, (now, insists && taken >= limit))));
            self.period.longest_round_trip = self.period.longest_round_trip.max(request.round_trip);
            // Two seconds of a thin upload are a backlog too.
            let backlog = ((2.0 * self.capacity) as u64).clamp(LAG / 4, LAG);
            self.period.has_backlog |= request.available > progress + backlog;
        }
        self.period.has_referred |= referral.is_some();
        if referral.is_some() && receiver.slow_polls >= SLOW_POLLS {
            self.slow_referred = Some(now);
        }
        self.period.most_slots = self.period.most_slots.max(swarm.slots.len());
        swarm.receivers.insert(peer, receiver);
        referral.map_or(Admission::Serve, Admission::Refer)
    }

    fn is_holding(&self, now: Duration) -> bool {
        let longest = if now < self.urgent_until { MAX_HOLD } else { MAX_REPLICATION_HOLD };
        self.trial.as_ref().is_some_and(|trial| !trial.refers && now < trial.start + longest)
    }

    /// Whether this site saves its upload for new bytes. One that forwards does not: a large swarm needs all of its upload.
    fn is_thin_origin(&self) -> bool {
        self.limit == Some(1) && !self.forwards
    }

    fn sweep(&mut self, now: Duration) {
        if now < self.swept + RECENT {
            return;
        }
        self.swept = now;
        self.swarms.retain(|_, swarm| {
            swarm.receivers.retain(|_, receiver| now < receiver.seen + FORGOTTEN);
            swarm.keys.retain(|site| swarm.receivers.contains_key(site));
            !swarm.receivers.is_empty()
        });
        self.receivers = self.swarms.values().map(|swarm| swarm.receivers.len()).sum();
        if self.swarms.is_empty() || now > self.measured + CAPACITY_LASTS {
            (self.limit, self.capacity, self.measured, self.backlog_periods) = (None, 0.0, now, 0);
            (self.forwards, self.trial) = (false, None);
        }
    }

    /// Ends the referrals if they prove no faster. The rates are those of the last period: of all receivers, and of the
    /// fastest.
    fn judge_trial(&mut self, rate: f64, fastest: f64, now: Duration) {
        let Some(trial) = &mut self.trial else { return };
        let (is_full, share) = (rate >= FULL * self.capacity, self.capacity / trial.receivers as f64);
        trial.periods += 1;
        // A full upload proves nothing: the held receivers still get the ranges that they had requested.
        trial.faster_periods += u32::from(fastest >= CLEAR_GAIN * share);
        trial.refers |= trial.faster_periods >= SLOT_TRIAL;
        // A dip slows all receivers alike.
        if !is_full && rate <= TYPICAL * trial.receivers as f64 * fastest {
            (trial.idle_periods, trial.fastest) = (trial.idle_periods + 1, trial.fastest.max(fastest));
        }
        let is_idle = trial.idle_periods == SLOT_TRIAL && (TYPICAL..MIN_GAIN).contains(&(trial.fastest / share));
        let elapsed = now.saturating_sub(trial.start).as_secs_f64();
        let has_gained = trial.progress as f64 > MIN_GAIN * self.capacity * elapsed;
        let uploads = self.swarms.values().flat_map(|swarm| swarm.receivers.values()).map(|it| it.upload);
        let is_thin = uploads.filter(|it| (1..u64::MAX).contains(it)).max().is_some_and(|it| (it as f64) < share / 2.0);
        let is_due = trial.periods >= SWARM_TRIAL.start;
        let is_declined = 2 * trial.failed_probes.len() > trial.probes.len().max(trial.receivers / 2);
        if is_idle && now < trial.start + 2 * MAX_HOLD || is_declined || is_due && is_thin && !has_gained {
            self.paused_until = (now + self.pause, 2 * trial.receivers);
            (self.limit, self.trial, self.pause) = (None, None, CAPACITY_LASTS.min(2 * self.pause));
        } else if is_due && has_gained || trial.periods >= SWARM_TRIAL.end {
            (self.trial, self.pause) = (None, FIRST_PAUSE);
        }
    }

    /// Ends the period if it is over, and adapts the number of slots to its rate.
    fn measure(&mut self, now: Duration, sent: impl FnOnce() -> (u64, u64)) {
        // Most bytes are sent in vain until the capacity is known, so those periods are shorter.
        let round_trips = if self.limit.is_some() { 4 } else { 2 };
        let shortest = if self.limit.is_some() && !self.is_holding(now) { PERIOD } else { PERIOD / 2 };
        let (length, elapsed) =
            (shortest.max(round_trips * self.period.longest_round_trip), now.saturating_sub(self.period.start));
        if elapsed < length {
            return;
        }
        let (sent, most) = sent();
        let ended = std::mem::replace(&mut self.period, Period { start: now, sent_before: sent, ..Period::default() });
        let rate = sent.saturating_sub(ended.sent_before) as f64 / elapsed.as_secs_f64();
        if elapsed > length + SLOT_LASTS {
            self.rate = rate;
            return;
        }
        self.rate = self.rate.midpoint(rate);
        let has_levelled = rate * FULL < self.capacity;
        self.capacity = self.capacity.max(rate);
        if self.backlog_periods < BACKLOG_PERIODS {
            self.backlog_periods = if ended.has_backlog { self.backlog_periods + 1 } else { 0 };
        }
        // While referred receivers are slow, a fifth of a slot is worth another.
        let slots = self.limit.filter(|_| self.slow_referred.is_some_and(|at| now < at + LONGEST_RETRY)).unwrap_or(1);
        let full = if self.is_thin_origin() { FULL_ALONE } else { (1.0 - (1.0 - FULL) / slots as f64).min(BRIMFUL) };
        self.judge_trial(rate, most as f64 / elapsed.as_secs_f64(), now);
        let served = BTreeSet::from_iter(self.swarms.values().flat_map(|swarm| swarm.slots.keys())).len();
        let is_paused = now < self.paused_until.0 && served < self.paused_until.1;
        match self.limit {
            None if has_levelled && ended.most_slots > 1 && !is_paused => {
                self.trial = Some(Trial { start: now, receivers: served, ..Trial::default() });
                (self.limit, self.is_descending) = (Some(ended.most_slots.div_ceil(MAX_STEP)), true);
                (self.full_periods, self.idle_periods, self.shrink_after) = (0, 0, SHRINK_AFTER / 2);
            }
            Some(limit) if rate >= full * self.capacity => {
                (self.full_periods, self.idle_periods, self.rate_before) = (self.full_periods + 1, 0, 0.0);
                if self.full_periods >= if self.is_descending { SHRINK_AFTER } else { self.shrink_after }
                    && ended.most_slots >= limit
                {
                    let fewer = if self.is_descending { limit / 2 } else { limit - limit.div_ceil(MAX_STEP) };
                    (self.limit, self.full_periods) = (Some(fewer.max(1)), 0);
                }
            }
            // One or two such periods may be a dip, or a receiver that is still speeding up.
            Some(limit) if ended.has_referred && ended.most_slots >= limit => {
                (self.full_periods, self.idle_periods) = (0, self.idle_periods + 1);
                let rate = if self.idle_periods > 1 { rate.max(self.idle_rate) } else { rate };
                self.idle_rate = rate;
                let has_gained = rate >= self.rate_before * (1.0 + 0.3 / limit as f64);
                if !has_gained && self.idle_periods >= FUTILE_PERIODS {
                    // More slots did not help, so the capacity was overestimated or has shrunk.
                    (self.capacity, self.is_descending) = (rate.max(self.rate_before), true);
                    self.rate_before = 0.0;
                } else if has_gained && self.idle_periods >= IDLE_PERIODS {
                    let enough = (limit as f64 * self.capacity / rate.max(1.0)).round() as usize;
                    self.limit = Some(enough.clamp(limit + limit.div_ceil(MAX_STEP), limit * MAX_STEP).min(MAX_SLOTS));
                    (self.idle_periods, self.is_descending, self.rate_before) = (0, false, rate);
                    self.shrink_after = (2 * self.shrink_after).min(MAX_SHRINK_AFTER);
                }
            }
            None | Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs eight receivers for ten seconds and returns the parent of each. `rate` gives the sender's rate for a number
    /// of served receivers.
    fn parents(rate: impl Fn(u64) -> u64, upload: u64) -> BTreeMap<NodeKey, Option<NodeKey>> {
        let (mut slots, mut sent, blob) = (UploadSlots::new([0; 32]), 0, Digest::sha256(b"layer"));
        let (mut parents, mut each) = (BTreeMap::<NodeKey, Option<NodeKey>>::new(), 0);
        for step in 0..100 {
            let mut served = 0;
            for peer in (0..8).map(|number| NodeKey([number; 32])) {
                let (size, round_trip) = (1 << 30, Duration::from_millis(20));
                let parent = parents.get(&peer).copied().flatten();
                let state = ReceiverState { progress: step * 100_000, parent, ..ReceiverState::default() };
                let request = SlotRequest {
                    peer,
                    blob: (ScopeId([0; 32]), blob),
                    size,
                    class: TransferClass::Pull,
                    state,
                    length: 1,
                    is_last: false,
                    upload,
                    available: u64::MAX,
                    round_trip,
                };
                match slots.admit(&request, Duration::from_millis(100 * step), || (sent, std::mem::take(&mut each))) {
                    Admission::Hold(_) => {}
                    Admission::Serve => {
                        served += 1;
                        parents.insert(peer, None);
                    }
                    Admission::Refer(referral) => parents.extend([(peer, Some(referral.parent))]),
                }
            }
            (sent, each) = (sent + rate(served) / 10, each + rate(served) / 10 / served.max(1));
        }
        parents
    }

    /// Six shops with lines of 1 MB/s replicate four layers from a sender with `upload` bytes per second. Each layer has
    /// another shop in the lead. Returns the time of the first referral within 15 seconds.
    fn first_referral(upload: u64) -> Option<Duration> {
        const RANGE: u64 = 125_000;
        const STEPS_PER_SECOND: u64 = 20;
        let mut slots = UploadSlots::new([0; 32]);
        let mut requested = [[0_u64; 4]; 6];
        let mut received = [[0_u64; 4]; 6];
        let mut unmeasured = [0_u64; 6];
        let mut sent = 0;
        for step in 0..15 * STEPS_PER_SECOND {
            let now = Duration::from_millis(step * 1000 / STEPS_PER_SECOND);
            for (shop, layer) in (0..6).flat_map(|shop| (0..4).map(move |layer| (shop, layer))) {
                if requested[shop][layer] >= received[shop][layer] + 2 * RANGE {
                    continue;
                }
                let lead = if shop == layer { 4 * RANGE } else { 0 };
                let request = SlotRequest {
                    peer: NodeKey([shop as u8; 32]),
                    blob: (ScopeId([0; 32]), Digest::sha256(&[layer as u8])),
                    size: 1 << 30,
                    class: TransferClass::Replication,
                    state: ReceiverState { progress: lead + received[shop][layer], ..ReceiverState::default() },
                    length: RANGE,
                    is_last: false,
                    upload: u64::MAX,
                    available: u64::MAX,
                    round_trip: Duration::from_millis(30),
                };
                let measure = || (sent, std::mem::take(&mut unmeasured).into_iter().max().unwrap_or(0));
                match slots.admit(&request, now, measure) {
                    Admission::Serve => requested[shop][layer] += RANGE,
                    Admission::Hold(_) => {}
                    Admission::Refer(_) => return Some(now),
                }
            }
            let busy: Vec<usize> = (0..6).filter(|shop| requested[*shop] != received[*shop]).collect();
            let share = (upload / busy.len().max(1) as u64).min(1_000_000) / STEPS_PER_SECOND;
            for shop in busy {
                let open: Vec<usize> =
                    (0..4).filter(|layer| requested[shop][*layer] > received[shop][*layer]).collect();
                let each = share / open.len() as u64;
                for layer in open {
                    let bytes = each.min(requested[shop][layer] - received[shop][layer]);
                    received[shop][layer] += bytes;
                    unmeasured[shop] += bytes;
                    sent += bytes;
                }
            }
        }
        None
    }

    #[test]
    fn an_idle_hub_refers_no_shop_that_replicates_several_layers() {
        assert_eq!(first_referral(60_000_000), None);
    }

    #[test]
    fn a_full_upload_refers_shops_that_replicate_several_layers() {
        for upload in [1_000_000, 2_500_000] {
            assert!(first_referral(upload).is_some(), "{upload}");
        }
    }

    #[test]
    fn a_full_upload_feeds_one_chain() {
        let mut parents: Vec<_> = parents(|_| 1_000_000, u64::MAX).into_values().collect();
        parents.sort_unstable();
        parents.dedup();
        assert_eq!(parents.len(), 8, "one receiver has no parent, and no two have the same");
    }

    #[test]
    fn a_wide_upload_serves_all() {
        let parents = parents(|served| served * 1_000_000, u64::MAX);
        assert_eq!(parents.values().flatten().count(), 0, "{parents:?}");
    }

    #[test]
    fn nobody_is_referred_to_a_site_that_does_not_forward() {
        assert_eq!(parents(|_| 1_000_000, 0).values().flatten().count(), 0);
    }

    #[test]
    fn a_referral_names_only_receivers_of_the_same_scope() {
        let (mut slots, blob) = (UploadSlots::new([0; 32]), Digest::sha256(b"shared layer"));
        let mut ask = |site: u8, scope: u8, progress: u64| {
            let request = SlotRequest {
                peer: NodeKey([site; 32]),
                blob: (ScopeId([scope; 32]), blob),
                size: 1 << 30,
                class: TransferClass::Pull,
                state: ReceiverState { progress, ..ReceiverState::default() },
                length: 1,
                is_last: false,
                upload: 1,
                // Without a backlog there is one slot.
                available: 0,
                round_trip: Duration::ZERO,
            };
            if let Admission::Refer(referral) = slots.admit(&request, Duration::ZERO, || (0, 0)) {
                Some(referral.parent)
            } else {
                None
            }
        };
        assert_eq!([ask(1, 1, 0), ask(2, 2, 0), ask(3, 3, u64::MAX)], [None; 3]);
        assert_eq!([ask(4, 1, 0), ask(5, 2, 0)], [Some(NodeKey([1; 32])), Some(NodeKey([2; 32]))]);
    }
}
