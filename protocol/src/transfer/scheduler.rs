//! The receiver's side of a transfer: which range is requested from which source, and when.
//!
//! Each source gets as many bytes in flight as its measured rate needs, so fast sources carry more. Requests stay within
//! a window behind the first missing byte, which bounds the memory for reordering. Only one source, the parent, is asked
//! for bytes that have not reached it yet. Otherwise receivers would wait for each other.
//!
//! A receiver that is referred in mid-transfer keeps the sender until the named site has passed a [`ParentProbe`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use super::{ReceiverState, Referral};
use crate::identity::NodeKey;
use crate::tree::GROUP;

const PIECE: u64 = GROUP as u64;

/// Blobs up to this size are requested at once, and never striped. Only a thin source refers them.
pub const SMALL_BLOB: u64 = 1 << 20;

/// The bytes in flight from a source before its rate is known.
pub const FIRST_RANGE: u64 = 4 * PIECE;

const MAX_RANGE: u64 = 2 << 20;

/// Bytes in flight from one source: four round trips, which cover repeated losses, and a reserve for delays at either end.
const ROUND_TRIPS: f64 = 4.0;
const RESERVE_SECONDS: f64 = 0.3;
const MAX_RESERVE: f64 = (3 << 20) as f64;
const MAX_IN_FLIGHT: u64 = 48 << 20;

/// Bytes that may wait for an earlier range, beyond those in flight.
const REORDER: u64 = 4 << 20;

/// Most sources at once, not counting busy ones.
const MAX_SOURCES: usize = 5;

/// Most sites that are remembered as failed. Referrals are ignored beyond that.
const MAX_FAILED: usize = 256;

/// The rate that is assumed of a source that has sent nothing, in bytes per second.
const ASSUMED_RATE: f64 = 256e3;

/// The pause of a source after an answer without data, and after a range was taken from it.
const EMPTY_REST: Duration = Duration::from_millis(100);
const LATE_REST: Duration = Duration::from_secs(3);

/// The interval between polls of an idle source for its progress.
const IDLE_POLL: Duration = Duration::from_secs(1);

/// The time without data after which another parent is sought: if it withholds bytes, and if it is starved itself.
const UNANSWERED: Duration = Duration::from_secs(3);
const STARVED: Duration = Duration::from_secs(8);

/// The first and the longest time for which a receiver insists. It doubles whenever referrals lead nowhere.
const INSIST: Duration = Duration::from_secs(2);
const MAX_INSIST: Duration = Duration::from_secs(60);

/// The sender's pause when a probe begins. A fast site passes in it, and the sender then sends no byte twice.
const PROBE_REST: Duration = Duration::from_millis(250);

/// A probe fails once the sender has delivered this much beside it, and it has had this time for its slow start.
const PROBE_BEATEN: u64 = 3 * FIRST_RANGE;
const SLOW_START: Duration = Duration::from_millis(1200);

/// The time for which a receiver insists on the sender after a failed probe. It is limited, and only a transfer's first
/// referral is probed: a large swarm needs even its thin uploads.
const STAY: Duration = Duration::from_secs(8);

/// Bounds of the pause that a referral may ask for.
const RETRY: Range<Duration> = Duration::from_millis(100)..Duration::from_secs(10);

/// A request to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeRequest {
    /// Its number within the transfer.
    pub id: u64,
    /// The site to ask.
    pub source: NodeKey,
    /// The byte range. An empty range polls the source for its progress and whether it is busy.
    pub range: Range<u64>,
    /// The state of this receiver.
    pub state: ReceiverState,
}

/// The end of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeEnd {
    /// The source sent all of it, or all that it has so far.
    Served,
    /// The source is busy. The number is that of [`RangeScheduler::answered`].
    Referred(Referral, u64),
    /// The source is of no further use.
    Failed,
}

/// Bytes that were handed out and have not arrived.
#[derive(Debug)]
struct Gap {
    bytes: Range<u64>,
    request: Option<(u64, NodeKey)>,
}

#[derive(Debug)]
struct Pending {
    source: NodeKey,
    sent: Duration,
    parent: Option<NodeKey>,
    has_data: bool,
    is_poll: bool,
}

/// The test of a site that a sender has named: it repeats bytes that have arrived already, since it has no others while the
/// sender serves both. A third of the sender's rate passes, because both share this site's line.
#[derive(Debug)]
struct ParentProbe {
    sender: NodeKey,
    referral: Referral,
    /// Its request, once it is sent.
    request: Option<u64>,
    /// The time of its answer, and the first missing byte then.
    answered: Option<(Duration, u64)>,
}

#[derive(Debug, Default)]
struct Source {
    is_busy: bool,
    rests_until: Duration,
    /// The bytes that it had at its last answer, and the time of that.
    available: u64,
    answered: Option<Duration>,
    /// The shortest time from a request to its answer.
    round_trip: Option<Duration>,
    /// Bytes per second, as of the last piece.
    rate: f64,
    last_piece: Duration,
    in_flight: u64,
}

impl Source {
    fn round_trip(&self) -> f64 {
        self.round_trip.unwrap_or_default().as_secs_f64()
    }

    fn window(&self) -> u64 {
        let bytes = self.rate * ROUND_TRIPS * self.round_trip() + (self.rate * RESERVE_SECONDS).min(MAX_RESERVE);
        (bytes as u64).clamp(FIRST_RANGE, MAX_IN_FLIGHT)
    }

    fn range_len(&self) -> u64 {
        (self.window() / 3).next_multiple_of(PIECE).min(MAX_RANGE)
    }

    fn is_ready(&self, now: Duration) -> bool {
        !self.is_busy && self.rests_until <= now
    }

    /// Returns the seconds until it would have delivered `bytes` more.
    fn seconds_for(&self, bytes: u64) -> f64 {
        self.round_trip() + (self.in_flight + bytes) as f64 / if self.rate > 0.0 { self.rate } else { ASSUMED_RATE }
    }

    fn count(&mut self, bytes: u64, now: Duration) {
        let (memory, pause) = ((2.0 * self.round_trip()).max(0.25), now.saturating_sub(self.last_piece).as_secs_f64());
        self.rate = (self.rate * memory + bytes as f64) / (memory + pause);
        self.last_piece = now;
    }
}

/// The scheduler of one transfer's range requests.
#[derive(Debug)]
pub struct RangeScheduler {
    /// The bytes that were never requested.
    rest: Range<u64>,
    /// In ascending order.
    gaps: VecDeque<Gap>,
    pending: BTreeMap<u64, Pending>,
    sources: BTreeMap<NodeKey, Source>,
    parent: Option<NodeKey>,
    /// The time at which the parent was adopted.
    adopted: Duration,
    lost_parent: Option<NodeKey>,
    /// Parents that were lost since the prefix last grew.
    losses: u32,
    failed: BTreeSet<NodeKey>,
    cancelled: Vec<u64>,
    next_id: u64,
    /// The time at which the prefix last grew.
    advanced: Duration,
    insists_until: Duration,
    next_insist: Duration,
    probe: Option<ParentProbe>,
    was_referred: bool,
}

impl RangeScheduler {
    /// A transfer of these bytes, which begin at a group boundary.
    #[must_use]
    pub const fn new(bytes: Range<u64>, now: Duration) -> Self {
        Self {
            rest: bytes,
            gaps: VecDeque::new(),
            pending: BTreeMap::new(),
            sources: BTreeMap::new(),
            parent: None,
            adopted: now,
            lost_parent: None,
            losses: 0,
            failed: BTreeSet::new(),
            cancelled: Vec::new(),
            next_id: 0,
            advanced: now,
            insists_until: Duration::ZERO,
            next_insist: INSIST,
            probe: None,
            was_referred: false,
        }
    }

    /// The first byte that has not arrived.
    #[must_use]
    pub fn prefix(&self) -> u64 {
        self.gaps.front().map_or(self.rest.start, |gap| gap.bytes.start)
    }

    /// Whether any source is left, busy or not.
    #[must_use]
    pub fn has_sources(&self) -> bool {
        !self.sources.is_empty()
    }

    /// Whether a site is a source.
    #[must_use]
    pub fn has_source(&self, site: &NodeKey) -> bool {
        self.sources.contains_key(site)
    }

    /// Whether requested bytes are outstanding.
    #[must_use]
    pub fn awaits_data(&self) -> bool {
        self.gaps.iter().any(|gap| gap.request.is_some())
    }

    /// The time since the prefix last grew.
    #[must_use]
    pub const fn stalled_for(&self, now: Duration) -> Duration {
        now.saturating_sub(self.advanced)
    }

    /// Notes that the transfer has been waiting for its turn, which is no fault of its sources.
    pub fn queued(&mut self, now: Duration) {
        if !self.awaits_data() {
            self.advanced = now;
            self.sources.values_mut().for_each(|source| source.last_piece = now);
        }
    }

    /// Whether another source would be worth a dial: the present ones need over a second for the rest.
    #[must_use]
    pub fn wants_sources(&self) -> bool {
        let (left, rate) = (self.rest.end - self.prefix(), self.sources.values().map(|it| it.rate).sum::<f64>());
        self.sources.len() < MAX_SOURCES && left > SMALL_BLOB && left as f64 > rate
    }

    /// Adds a source, unless it has failed before. The first one is the parent. At the limit, the least useful source
    /// is evicted.
    pub fn add_source(&mut self, site: NodeKey, now: Duration) {
        if self.failed.contains(&site) || self.failed.len() >= MAX_FAILED || self.sources.contains_key(&site) {
            return;
        }
        if self.sources.is_empty() {
            self.parent = Some(site);
        }
        let others = self.sources.iter().filter(|(site, it)| self.parent != Some(**site) && it.available < u64::MAX);
        let use_of = |source: &Source| if now < source.last_piece + LATE_REST { source.rate } else { 0.0 };
        if others.clone().count() >= MAX_SOURCES
            && let Some((&least, _)) = others.min_by(|a, b| use_of(a.1).total_cmp(&use_of(b.1)))
        {
            self.cancel(least);
            self.sources.remove(&least);
        }
        self.sources.insert(site, Source { last_piece: now, ..Source::default() });
    }

    /// The range that [`Self::request`] would ask for now.
    #[must_use]
    pub fn wanted(&self, now: Duration) -> Option<Range<u64>> {
        self.choose(now).map(|(_, range)| range)
    }

    fn choose(&self, now: Duration) -> Option<(NodeKey, Range<u64>)> {
        let hole = self.gaps.iter().find(|gap| gap.request.is_none()).map(|gap| &gap.bytes);
        let window = REORDER + self.sources.values().filter(|it| !it.is_busy).map(Source::window).sum::<u64>();
        let bytes = hole.or((self.rest.start < self.prefix() + window).then_some(&self.rest))?;
        let ready = self.sources.iter().filter(|(_, source)| source.is_ready(now) && !bytes.is_empty());
        let holders = ready.clone().filter(|(_, source)| source.available > bytes.start);
        let has_room = |(_, source): &(&NodeKey, &Source)| source.in_flight < source.window();
        let sooner = |a: &(_, &Source), b: &(_, &Source)| a.1.seconds_for(PIECE).total_cmp(&b.1.seconds_for(PIECE));
        let (site, source) = match holders.clone().next() {
            Some(_) => holders.filter(has_room).min_by(sooner),
            None => ready.filter(has_room).find(|(site, _)| self.parent == Some(**site)),
        }?;
        let end = if self.parent == Some(*site) { bytes.end } else { bytes.end.min(source.available) };
        Some((*site, bytes.start..end.min(bytes.start + source.range_len())))
    }

    /// The next request for data, of at most `limit` bytes.
    pub fn request(&mut self, limit: u64, now: Duration) -> Option<RangeRequest> {
        let (source, range) = self.choose(now)?;
        let len = range.end - range.start;
        let len = if len <= limit { len } else { limit - limit % PIECE };
        (len > 0).then(|| self.assign(source, len, now))
    }

    /// Notes a request for the next `len` unrequested bytes. The search for a source makes the first such request.
    pub fn assign(&mut self, source: NodeKey, len: u64, now: Duration) -> RangeRequest {
        let at = self.gaps.iter().position(|gap| gap.request.is_none()).unwrap_or(self.gaps.len());
        let from = self.gaps.get_mut(at).map_or(&mut self.rest, |hole| &mut hole.bytes);
        let range = from.start..from.end.min(from.start.saturating_add(len));
        from.start = range.end;
        let request = self.send(source, range.clone(), now);
        self.gaps.insert(at, Gap { bytes: range, request: Some((request.id, source)) });
        self.gaps.retain(|gap| !gap.bytes.is_empty());
        request
    }

    fn send(&mut self, source: NodeKey, range: Range<u64>, now: Duration) -> RangeRequest {
        self.next_id += 1;
        let probed = self.probe.as_ref().filter(|it| it.sender == source).map(|it| it.referral.parent);
        let parent = self.parent.filter(|parent| *parent != source).or(probed);
        self.pending
            .insert(self.next_id, Pending { source, sent: now, parent, has_data: false, is_poll: range.is_empty() });
        let (progress, insists) = (self.prefix().min(range.start), now < self.insists_until || probed.is_some());
        let state =
            ReceiverState { progress, parent, lost_parent: self.lost_parent.filter(|_| parent.is_none()), insists };
        if let Some(source) = self.sources.get_mut(&source) {
            source.in_flight += range.end - range.start;
        }
        RangeRequest { id: self.next_id, source, range, state }
    }

    /// Takes late ranges away from their source, and returns the polls and the probe that are due. Call it after each event and several
    /// times a second.
    pub fn tick(&mut self, now: Duration) -> Vec<RangeRequest> {
        if self.prefix() >= self.rest.end {
            return Vec::new();
        }
        let probe = self.advance_probe(now);
        self.reassign_late(now);
        if now >= self.insists_until && self.stalled_for(now) > STARVED + UNANSWERED {
            self.insists_until = now + INSIST;
        }
        if self.sources.values().any(|source| source.is_busy)
            && let Some(parent) = self.stuck_parent(now)
        {
            self.cancel(parent);
            self.lose_parent(parent, now);
        }
        let is_due = |(site, source): &(&NodeKey, &Source)| {
            let is_stale = source.available < u64::MAX && source.answered.is_none_or(|at| now > at + IDLE_POLL);
            (source.is_busy || is_stale && self.parent != Some(**site))
                && source.rests_until <= now
                && self.pending.values().all(|it| it.source != **site)
        };
        let due: Vec<NodeKey> = self.sources.iter().filter(is_due).map(|(site, _)| *site).collect();
        let at = self.prefix();
        due.into_iter().map(|site| self.send(site, at..at, now)).chain(probe).collect()
    }

    /// Returns the probe's request if that is due, or ends a probe that is late.
    fn advance_probe(&mut self, now: Duration) -> Option<RangeRequest> {
        let (progress, probe) = (self.prefix(), self.probe.as_mut()?);
        if let Some(id) = probe.request {
            if probe.answered.is_some_and(|(at, prefix)| now > at + SLOW_START && progress > prefix + PROBE_BEATEN) {
                self.cancelled.push(id);
                (self.probe, self.insists_until) = (None, now + STAY);
            }
            return None;
        }
        self.next_id += 1;
        probe.request = Some(self.next_id);
        let state = ReceiverState { progress, insists: true, ..ReceiverState::default() };
        Some(RangeRequest { id: self.next_id, source: probe.referral.parent, range: 0..FIRST_RANGE, state })
    }

    /// Leaves a busy source for the site that it has named. `reported` is the parent that the request had told it of.
    fn follow(&mut self, busy: NodeKey, referral: Referral, reported: Option<NodeKey>, now: Duration) {
        let (Referral { parent, ahead, retry }, Some(source)) = (referral, self.sources.get_mut(&busy)) else { return };
        (source.is_busy, source.rests_until) = (true, now + retry.clamp(RETRY.start, RETRY.end));
        let is_changed = source.available == u64::MAX && reported.is_some_and(|old| old != parent);
        self.parent.take_if(|site| self.sources.get(site).is_none_or(|it| it.is_busy));
        if self.parent.is_none() || is_changed {
            self.add_source(parent, now);
            match self.sources.get_mut(&parent) {
                Some(source) => {
                    (self.parent, self.adopted, source.is_busy, source.rests_until) = (Some(parent), now, false, now)
                }
                None => self.lose_parent(parent, now),
            }
        }
        ahead.into_iter().for_each(|site| self.add_source(site, now));
    }

    /// The parent, if it has withheld bytes or has been starved itself for too long.
    fn stuck_parent(&self, now: Duration) -> Option<NodeKey> {
        let (site, parent) = self.sources.get_key_value(&self.parent?).filter(|(_, it)| it.available < u64::MAX)?;
        let is_starved = parent.available <= self.prefix() && parent.answered.is_some_and(|at| now < at + UNANSWERED);
        let waited = now.saturating_sub(self.advanced.max(self.adopted));
        (self.awaits_data() && waited > if is_starved { STARVED } else { UNANSWERED }).then_some(*site)
    }

    /// Asks the busy sources for another parent. If that has not helped before, they are to serve this receiver themselves.
    fn lose_parent(&mut self, parent: NodeKey, now: Duration) {
        (self.parent, self.lost_parent, self.losses) = (None, Some(parent), self.losses + 1);
        if self.losses > 1 && now >= self.insists_until {
            self.insists_until = now + self.next_insist;
            self.next_insist = (self.next_insist * 2).min(MAX_INSIST);
        }
        self.sources
            .values_mut()
            .filter(|source| source.is_busy)
            .for_each(|source| source.rests_until = now + EMPTY_REST);
    }

    /// Cancels the source of the first missing bytes if another one would bring them in less than half the time.
    fn reassign_late(&mut self, now: Duration) {
        let Some(Gap { bytes, request: Some((id, site)) }) = self.gaps.front() else { return };
        let (Some(source), Some(pending), site) = (self.sources.get(site), self.pending.get(id), *site) else { return };
        let left = bytes.end - bytes.start;
        let waited = now.saturating_sub(pending.sent.max(source.last_piece)).as_secs_f64();
        let expected = if source.rate > 0.0 { waited.max(left as f64 / source.rate) } else { waited };
        let has_them = |source: &Source| source.is_ready(now) && source.available > bytes.start;
        let others = self.sources.iter().filter(|(other, source)| **other != site && has_them(source));
        let best = others.map(|(_, other)| other.seconds_for(left)).min_by(f64::total_cmp);
        if best.is_some_and(|best| expected > 1.0 + 2.0 * (best + source.round_trip())) {
            self.cancel(site);
            // With its old rate, a dead source would get the range again after each rest.
            self.sources.entry(site).and_modify(|it| (it.rests_until, it.rate) = (now + LATE_REST, it.rate / 4.0));
            self.parent.take_if(|parent| *parent == site);
        }
    }

    fn cancel(&mut self, site: NodeKey) {
        let ids: Vec<u64> = self.pending.iter().filter(|(_, it)| it.source == site).map(|(id, _)| *id).collect();
        for id in ids {
            self.release(id);
            self.cancelled.push(id);
        }
    }

    /// Ends a request, and frees its missing bytes for others.
    fn release(&mut self, id: u64) -> Option<Pending> {
        let pending = self.pending.remove(&id)?;
        if let Some(gap) = self.gaps.iter_mut().find(|gap| gap.request == Some((id, pending.source))) {
            gap.request = None;
            self.sources.entry(pending.source).and_modify(|source| source.in_flight -= gap.bytes.end - gap.bytes.start);
        }
        Some(pending)
    }

    /// Takes the requests cancelled since the last call. Their data is no longer wanted.
    pub fn take_cancelled(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.cancelled)
    }

    /// Notes that a source has answered a request, and the bytes that it has: `u64::MAX` for the whole blob. It becomes the
    /// parent if it is well ahead of that.
    pub fn answered(&mut self, id: u64, available: u64, now: Duration) {
        let prefix = self.prefix();
        if let Some(probe) = self.probe.as_mut().filter(|it| it.request == Some(id)) {
            probe.answered.get_or_insert((now, prefix));
        }
        let Some(Pending { source: site, sent, is_poll, .. }) = self.pending.get(&id) else { return };
        let parent = self.parent.and_then(|site| self.sources.get(&site)).filter(|it| !it.is_busy);
        let is_ahead = parent.map_or(available > self.prefix(), |it| {
            available.saturating_sub(SMALL_BLOB) > it.available.max(self.prefix())
        });
        let Some(source) = self.sources.get_mut(site) else { return };
        let round_trip = now.saturating_sub(*sent);
        source.round_trip = Some(source.round_trip.map_or(round_trip, |known| known.min(round_trip)));
        (source.available, source.answered) =
            (if available < u64::MAX { available - available % PIECE } else { available }, Some(now));
        let is_back = source.is_busy && *is_poll;
        source.is_busy &= !is_poll;
        if is_ahead && !source.is_busy {
            let (site, rate) = (*site, source.rate);
            let is_slower = |other: &NodeKey| self.sources.get(other).is_some_and(|it| it.rate < rate / 2.0);
            // A thin parent would go on uploading, and hold the prefix back.
            if let Some(parent) = self.parent.filter(|parent| is_back && is_slower(parent)) {
                self.cancel(parent);
                self.sources.remove(&parent);
            }
            (self.parent, self.adopted) = (Some(site), now);
        }
    }

    /// Notes the next bytes of a request. Returns `false` if they are not wanted: it was cancelled, or is a probe.
    pub fn received(&mut self, id: u64, bytes: u64, now: Duration) -> bool {
        let Some(pending) = self.pending.get_mut(&id) else { return false };
        let Some(at) = self.gaps.iter().position(|gap| gap.request == Some((id, pending.source))) else { return false };
        let gap = &mut self.gaps[at].bytes;
        let bytes = bytes.min(gap.end - gap.start);
        gap.start += bytes;
        if gap.is_empty() {
            self.gaps.remove(at);
        }
        pending.has_data = true;
        if let Some(source) = self.sources.get_mut(&pending.source) {
            source.in_flight -= bytes;
            source.count(bytes, now);
        }
        if at == 0 {
            (self.advanced, self.lost_parent, self.losses) = (now, None, 0);
        }
        if now > self.insists_until + MAX_INSIST / 4 {
            self.next_insist = INSIST;
        }
        true
    }

    /// Notes the end of a request.
    pub fn ended(&mut self, id: u64, end: RangeEnd, now: Duration) {
        if let Some(ParentProbe { sender, referral, .. }) = self.probe.take_if(|it| it.request == Some(id)) {
            self.failed.extend((end == RangeEnd::Failed).then_some(referral.parent));
            return self.follow(sender, referral, None, now);
        }
        let Some(pending) = self.release(id) else { return };
        let has_sample = self.prefix() >= FIRST_RANGE;
        let Some(source) = self.sources.get_mut(&pending.source) else { return };
        match end {
            RangeEnd::Served if pending.is_poll || pending.has_data => {}
            RangeEnd::Served => {
                (source.rests_until, source.rate) = (source.rests_until.max(now + EMPTY_REST), source.rate / 2.0);
            }
            RangeEnd::Referred(referral, available) => {
                source.available = source.available.max(available);
                let is_first = !std::mem::replace(&mut self.was_referred, true);
                if is_first && has_sample && source.rate > 0.0 && self.parent == Some(pending.source) {
                    source.rests_until = now + PROBE_REST;
                    self.probe = Some(ParentProbe { sender: pending.source, referral, request: None, answered: None });
                } else if self.probe.as_ref().is_some_and(|it| it.sender == pending.source) {
                    source.rests_until = source.rests_until.max(now + EMPTY_REST);
                } else {
                    self.follow(pending.source, referral, pending.parent, now);
                }
            }
            RangeEnd::Failed => {
                self.cancel(pending.source);
                self.sources.remove(&pending.source);
                self.failed.insert(pending.source);
                // The named site may be the only source that is left.
                if let Some(probe) = self.probe.take_if(|it| it.sender == pending.source) {
                    self.cancelled.extend(probe.request);
                    self.add_source(probe.referral.parent, now);
                }
                if self.parent == Some(pending.source) {
                    self.lose_parent(pending.source, now);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SITES: [NodeKey; 3] = [NodeKey([1; 32]), NodeKey([2; 32]), NodeKey([3; 32])];

    fn referral(parent: NodeKey) -> RangeEnd {
        RangeEnd::Referred(Referral { parent, ahead: None, retry: Duration::from_secs(5) }, u64::MAX)
    }

    #[test]
    fn a_referral_that_leads_nowhere_makes_the_receiver_insist() {
        let ([origin, named, _], now) = (SITES, Duration::from_secs(1));
        let mut scheduler = RangeScheduler::new(0..64 << 20, now);
        scheduler.add_source(origin, now);
        let first = scheduler.request(u64::MAX, now).unwrap();
        scheduler.ended(first.id, referral(named), now);
        let second = scheduler.request(u64::MAX, now).unwrap();
        assert_eq!((second.source, &second.range, scheduler.tick(now)), (named, &first.range, vec![]));
        scheduler.ended(second.id, RangeEnd::Failed, now);
        let poll = scheduler.tick(now + EMPTY_REST).pop().unwrap();
        assert_eq!((poll.source, poll.state.lost_parent, poll.state.insists), (origin, Some(named), false));
        scheduler.ended(poll.id, referral(named), now + EMPTY_REST);
        let now = now + 2 * EMPTY_REST;
        let poll = scheduler.tick(now).pop().unwrap();
        scheduler.answered(poll.id, u64::MAX, now);
        scheduler.ended(poll.id, RangeEnd::Served, now);
        assert!(scheduler.request(u64::MAX, now).unwrap().state.insists);
    }

    #[test]
    fn a_referred_receiver_keeps_the_sender_until_the_parent_proves_faster() {
        let ([sender, parent, _], step) = (SITES, Duration::from_millis(100));
        // The parent's pieces in four steps, beside the sender's eight; and the site that serves in the end.
        for (pieces, expected) in [(Some(16), parent), (Some(6), parent), (Some(1), sender), (None, sender)] {
            let (mut scheduler, mut open) = (RangeScheduler::new(0..1 << 30, Duration::ZERO), Vec::new());
            scheduler.add_source(sender, Duration::ZERO);
            let mut last_served = BTreeMap::new();
            for number in 1..40 {
                let now = step * number;
                open.extend(scheduler.tick(now));
                let cancelled = scheduler.take_cancelled();
                open.retain(|request: &RangeRequest| !cancelled.contains(&request.id));
                open.extend(std::iter::from_fn(|| scheduler.request(u64::MAX, now)));
                let mut left = BTreeMap::from([(sender, Some(2)), (parent, pieces.map(|it| (it + number % 4) / 4))]);
                open.retain_mut(|RangeRequest { id, source, range, state }| {
                    let Some(left) = left.entry(*source).or_default() else { return true };
                    if *source == sender && number > 10 && !state.insists {
                        scheduler.ended(*id, referral(parent), now);
                        return false;
                    }
                    scheduler.answered(*id, if *source == sender { u64::MAX } else { 1 << 29 }, now);
                    while *left > 0 && !range.is_empty() {
                        scheduler.received(*id, PIECE, now);
                        (range.start, *left) = (range.start + PIECE, *left - 1);
                        last_served.insert(*source, number);
                    }
                    if range.is_empty() {
                        scheduler.ended(*id, RangeEnd::Served, now);
                    }
                    !range.is_empty()
                });
            }
            last_served.retain(|_, number| *number > 35);
            assert_eq!(Vec::from_iter(last_served.into_keys()), [expected], "{pieces:?}");
        }
    }

    #[test]
    fn a_request_reports_neither_itself_as_progress_nor_a_queue_as_a_stall() {
        let (mut scheduler, later) = (RangeScheduler::new(0..64 << 20, Duration::ZERO), 10 * STARVED);
        scheduler.add_source(SITES[0], Duration::ZERO);
        scheduler.queued(later);
        scheduler.tick(later);
        assert_eq!(scheduler.request(u64::MAX, later).unwrap().state, ReceiverState::default());
    }

    #[test]
    fn a_silent_source_loses_its_ranges_to_another() {
        let mut scheduler = RangeScheduler::new(0..PIECE, Duration::ZERO);
        SITES[..2].iter().for_each(|site| scheduler.add_source(*site, Duration::ZERO));
        let first = scheduler.request(u64::MAX, Duration::ZERO).unwrap();
        let (poll, later) = (scheduler.tick(Duration::ZERO).pop().unwrap(), Duration::from_secs(2));
        scheduler.answered(poll.id, u64::MAX, Duration::ZERO);
        scheduler.tick(later);
        assert_eq!(scheduler.take_cancelled(), [first.id]);
        let second = scheduler.request(u64::MAX, later).unwrap();
        assert!(second.source != first.source && second.range == first.range);
        assert!(!scheduler.received(first.id, PIECE, later) && scheduler.received(second.id, PIECE, later));
        assert_eq!(scheduler.prefix(), PIECE);
    }

    #[test]
    fn fast_sources_that_died_do_not_pass_a_range_between_them() {
        let (size, step, mut now) = (16 << 20, Duration::from_millis(100), Duration::ZERO);
        let (mut scheduler, mut open) = (RangeScheduler::new(0..size, now), Vec::<RangeRequest>::new());
        SITES.iter().for_each(|site| scheduler.add_source(*site, now));
        while scheduler.prefix() < size {
            now += step;
            assert!(scheduler.stalled_for(now) < Duration::from_secs(30), "stalled at {}", scheduler.prefix());
            open.extend(scheduler.tick(now));
            let cancelled = scheduler.take_cancelled();
            open.retain(|request| !cancelled.contains(&request.id));
            open.extend(std::iter::from_fn(|| scheduler.request(u64::MAX, now)));
            let fast = if now < Duration::from_secs(1) { 8 } else { 0 };
            for (site, pieces) in SITES.into_iter().zip([fast, fast, 1]) {
                for _ in 0..pieces {
                    let Some(at) = open.iter().position(|request| request.source == site) else { break };
                    let RangeRequest { id, range, .. } = &mut open[at];
                    scheduler.answered(*id, u64::MAX, now);
                    if !range.is_empty() && scheduler.received(*id, PIECE, now) {
                        range.start += PIECE;
                    }
                    if range.is_empty() {
                        scheduler.ended(open.remove(at).id, RangeEnd::Served, now);
                    }
                }
            }
        }
    }

    proptest! {
        #[test]
        fn each_byte_is_accepted_once_and_memory_is_bounded(
            size in 1_u64..24 << 20, steps in proptest::collection::vec((0_u8..12, any::<prop::sample::Index>()), 0..600)
        ) {
            let (mut scheduler, mut now) = (RangeScheduler::new(0..size, Duration::ZERO), Duration::ZERO);
            let (mut open, mut arrived) = (Vec::<RangeRequest>::new(), BTreeSet::new());
            SITES.iter().for_each(|site| scheduler.add_source(*site, now));
            for (step, which) in steps {
                now += Duration::from_millis(40);
                open.extend(scheduler.tick(now));
                open.extend(std::iter::from_fn(|| scheduler.request(3 * PIECE + 1, now)));
                if open.is_empty() {
                    continue;
                }
                let at = which.index(open.len());
                let RangeRequest { id, range, .. } = &mut open[at];
                scheduler.answered(*id, if step % 2 == 0 { u64::MAX } else { size / 2 }, now);
                if step > 1 && !range.is_empty() {
                    let len = PIECE.min(range.end - range.start);
                    prop_assert!(!scheduler.received(*id, len, now) || arrived.insert(range.start));
                    range.start += len;
                } else {
                    scheduler.ended(*id, if step == 0 { referral(*which.get(&SITES)) } else { RangeEnd::Served }, now);
                    open.swap_remove(at);
                }
                let prefix = scheduler.prefix();
                prop_assert_eq!(arrived.range(..prefix).count() as u64, prefix.div_ceil(PIECE));
                prop_assert!(!arrived.contains(&prefix) && arrived.range(prefix..).count() as u64 * PIECE <= 8 << 20);
            }
        }
    }
}
