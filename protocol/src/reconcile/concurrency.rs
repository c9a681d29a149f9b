//! Limits on concurrent exchanges, so that a site receives each record from one peer only.
//!
//! A new site finds eight neighbours within a second, and each has everything it lacks. Reconciling with all at once
//! would fetch everything eight times. So a site that may be about to receive takes part in one exchange and asks other
//! peers to retry later, when little will be left to transfer. A site that only sends can serve several.
//!
//! Exclusivity must be earned, or a silent or repetitive peer could cut the site off from all others. An exchange gets
//! it briefly at the start and extends it with each new record. After a long time it loses exclusivity anyway.
//!
//! An exchange with a leaf starts without exclusivity: a leaf rarely has news, and hundreds may return together.
//!
//! A deferred exchange is retried with the same peer, because no other neighbour may offer its records, as in a small
//! audience where some members withhold them. [`Meetings`] owns the active and the deferred exchanges.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::identity::NodeKey;

/// Most exchanges at the same time.
const MAX_ON: usize = 8;

/// Most exchanges with leaves, besides those.
const MAX_ON_WITH_LEAVES: usize = 32;

/// The initial period of exclusivity, before any record has arrived.
const FIRST: Duration = Duration::from_secs(10);

/// The extension for each record received. Twenty records a second keep an exchange exclusive.
const EACH: Duration = Duration::from_millis(50);

/// The furthest that exclusivity extends into the future.
const MOST: Duration = Duration::from_secs(30);

/// The longest total exclusivity. Otherwise a compromised peer could keep it, and the records it withholds would never
/// arrive from others.
const LONGEST: Duration = Duration::from_secs(10 * 60);

/// The most deferred exchanges. Further ones are left to the random choice of peers.
const MAX_PUT_OFF: usize = 64;

/// The most retries of a deferred exchange before it is left to chance. The delay doubles each time, so an initial five
/// to ten seconds covers more than a quarter of an hour.
const MAX_TRIES: u32 = 8;

/// The side that began an exchange. Both sides can begin one with each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExchangeInitiator {
    /// This site.
    Here,
    /// The peer.
    There,
}

/// The active and deferred exchanges of a site.
#[derive(Clone, Debug, Default)]
pub struct Meetings {
    on: BTreeMap<(NodeKey, ExchangeInitiator), On>,
    /// Deferred exchanges, with the retry time and count of each.
    put_off: BTreeMap<NodeKey, PutOff>,
    /// The connected peers that are leaves of this site.
    leaves: BTreeSet<NodeKey>,
    /// The leaves that wait for this site to have time.
    queued: BTreeSet<NodeKey>,
}

#[derive(Clone, Copy, Debug)]
struct On {
    since: Duration,
    /// The end of its exclusivity. `None` if this site only sends.
    until: Option<Duration>,
}

impl On {
    fn keeps_others_out(&self, now: Duration) -> bool {
        now < self.since + LONGEST && self.until.is_some_and(|until| now < until)
    }
}

#[derive(Clone, Copy, Debug)]
struct PutOff {
    at: Duration,
    tries: u32,
}

impl Meetings {
    /// Begins an exchange with a peer. Returns `false` and does nothing if it cannot begin now. [`Self::put_off`] then
    /// schedules a retry.
    pub fn begin(&mut self, peer: NodeKey, now: Duration) -> bool {
        self.add(peer, ExchangeInitiator::Here, now)
    }

    /// Accepts an exchange from a peer, or returns `false` if the peer should retry later. If both begin at once, the
    /// exchange of the lower key wins: the other side must end its own when this returns `true`.
    pub fn answer(&mut self, peer: NodeKey, me: NodeKey, now: Duration) -> bool {
        if peer < me && self.on.contains_key(&(peer, ExchangeInitiator::Here)) {
            self.over(peer, ExchangeInitiator::Here);
        }
        self.add(peer, ExchangeInitiator::There, now)
    }

    fn add(&mut self, peer: NodeKey, began: ExchangeInitiator, now: Duration) -> bool {
        let is_leaf = self.leaves.contains(&peer);
        let is_on = self.on.keys().any(|(other, _)| *other == peer);
        let fits = !is_on && self.has_time(is_leaf, now);
        if is_leaf && !is_on && !fits {
            self.queued.insert(peer);
        }
        if fits {
            self.queued.remove(&peer);
            self.on.insert((peer, began), On { since: now, until: (!is_leaf).then_some(now + FIRST) });
            // It is not due while active. A rejection defers it further.
            if let Some(put_off) = self.put_off.get_mut(&peer) {
                put_off.at = Duration::MAX;
            }
        }
        fits
    }

    fn has_time(&self, for_leaf: bool, now: Duration) -> bool {
        let alike = self.on.keys().filter(|(peer, _)| self.leaves.contains(peer) == for_leaf).count();
        alike < if for_leaf { MAX_ON_WITH_LEAVES } else { MAX_ON }
            && !self.on.values().any(|on| on.keeps_others_out(now))
    }

    /// Notes that a connected peer is a leaf of this site.
    pub fn add_leaf(&mut self, peer: NodeKey) {
        self.leaves.insert(peer);
    }

    /// Takes a leaf that found this site busy, if there is time for it now. Call [`Self::begin`] next.
    pub fn next_leaf(&mut self, now: Duration) -> Option<NodeKey> {
        if !self.queued.is_empty() && self.has_time(true, now) { self.queued.pop_first() } else { None }
    }

    /// Notes that records were sent to the peer and none was received.
    pub fn gave(&mut self, peer: NodeKey, began: ExchangeInitiator, now: Duration) {
        if let Some(on) = self.on.get_mut(&(peer, began))
            && on.until.is_some_and(|until| until <= now + FIRST)
        {
            on.until = None;
        }
    }

    /// Notes the number of new records received from the peer.
    pub fn received(&mut self, peer: NodeKey, records: usize, now: Duration) {
        for began in [ExchangeInitiator::Here, ExchangeInitiator::There] {
            if let Some(on) = self.on.get_mut(&(peer, began)) {
                let earned = EACH.saturating_mul(u32::try_from(records).unwrap_or(u32::MAX));
                on.until = Some((on.until.unwrap_or(now).max(now) + earned).min(now + MOST));
            }
        }
    }

    /// Ends an exchange, by agreement or on the caller's timeout. An exchange deferred during this one stays scheduled,
    /// since its trigger is newer than what this one covered.
    pub fn over(&mut self, peer: NodeKey, began: ExchangeInitiator) {
        self.on.remove(&(peer, began));
        if self.put_off.get(&peer).is_some_and(|put_off| put_off.at == Duration::MAX) {
            self.put_off.remove(&peer);
        }
    }

    /// Notes that the peer was too busy for this site's exchange. Call [`Self::put_off`] next.
    pub fn refused(&mut self, peer: NodeKey) {
        self.on.remove(&(peer, ExchangeInitiator::Here));
    }

    /// Defers an exchange because either side is busy or one is active. It is retried after about `wait`, with growing
    /// backoff. Randomize `wait` each time, or two sites deferred together collide again.
    pub fn put_off(&mut self, peer: NodeKey, wait: Duration, now: Duration) {
        let tries = self.put_off.get(&peer).map_or(0, |put_off| put_off.tries);
        if tries >= MAX_TRIES || self.put_off.len() >= MAX_PUT_OFF + self.leaves.len() && tries == 0 {
            self.put_off.remove(&peer);
            return;
        }
        let at = now + wait.saturating_mul(1 << tries);
        self.put_off.insert(peer, PutOff { at, tries: tries + 1 });
    }

    /// Schedules an exchange with a peer in about `wait`, unless one is already scheduled.
    pub fn want(&mut self, peer: NodeKey, wait: Duration, now: Duration) {
        if self.put_off.get(&peer).is_none_or(|put_off| put_off.at == Duration::MAX) {
            self.put_off(peer, wait, now);
        }
    }

    /// Returns a peer whose retry is due. Call [`Self::begin`] or [`Self::put_off`] next.
    #[must_use]
    pub fn due(&self, now: Duration) -> Option<NodeKey> {
        let due = self.put_off.iter().filter(|(_, put_off)| put_off.at <= now);
        due.min_by_key(|(_, put_off)| put_off.at).map(|(peer, _)| *peer)
    }

    /// Forgets a disconnected peer.
    pub fn down(&mut self, peer: &NodeKey) {
        self.on.retain(|(other, _), _| other != peer);
        self.leaves.remove(peer);
        self.queued.remove(peer);
        self.put_off.remove(peer);
    }

    /// Whether this exchange is active.
    #[must_use]
    pub fn is_on(&self, peer: NodeKey, began: ExchangeInitiator) -> bool {
        self.on.contains_key(&(peer, began))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::from_secs(100);

    fn key(number: u8) -> NodeKey {
        NodeKey([number; 32])
    }

    fn after(seconds: u64) -> Duration {
        START + Duration::from_secs(seconds)
    }

    #[test]
    fn who_may_receive_speaks_with_one_at_a_time() {
        let mut newcomer = Meetings::default();
        assert!(newcomer.begin(key(1), START));
        assert!(!newcomer.begin(key(2), START) && !newcomer.answer(key(3), key(9), START));
        for second in 0..60 {
            newcomer.received(key(1), 1000, after(second));
            newcomer.gave(key(1), ExchangeInitiator::Here, after(second));
            assert!(!newcomer.begin(key(2), after(second)), "it receives, whatever it gives");
        }
        newcomer.over(key(1), ExchangeInitiator::Here);
        assert!(newcomer.answer(key(3), key(9), after(60)));
    }

    #[test]
    fn who_only_gives_gives_to_several() {
        let mut giver = Meetings::default();
        for number in 1..=8 {
            assert!(giver.answer(key(number), key(9), START));
            giver.gave(key(number), ExchangeInitiator::There, START);
        }
        assert!(!giver.answer(key(10), key(9), START));
        giver.down(&key(1));
        assert!(giver.answer(key(10), key(9), START));
    }

    #[test]
    fn of_two_that_begin_at_once_one_stands() {
        let (low, high) = (key(1), key(2));
        let (mut left, mut right) = (Meetings::default(), Meetings::default());
        assert!(left.begin(high, START) && right.begin(low, START));
        assert!(!left.answer(high, low, START), "the lower key's own stands");
        assert!(right.answer(low, high, START));
        assert!(
            left.is_on(high, ExchangeInitiator::Here)
                && right.is_on(low, ExchangeInitiator::There)
                && !right.is_on(low, ExchangeInitiator::Here)
        );
    }

    #[test]
    fn who_says_nothing_or_drips_keeps_nobody_out() {
        let mut site = Meetings::default();
        assert!(site.begin(key(1), START));
        assert!(site.begin(key(2), after(10)), "the first never answered");
        let mut site = Meetings::default();
        assert!(site.begin(key(1), START));
        (0..40).for_each(|second| site.received(key(1), 1, after(second)));
        assert!(site.begin(key(2), after(40)), "a record a second earns nothing");
        let mut site = Meetings::default();
        assert!(site.answer(key(1), key(9), START));
        for second in 0..600 {
            site.received(key(1), 1000, after(second));
            assert!(!site.begin(key(2), after(second)), "it gives what is new");
        }
        site.received(key(1), 1000, after(600));
        assert!(site.begin(key(2), after(600)), "and not for ever to itself");
    }

    #[test]
    fn who_was_told_to_come_back_does_to_the_same_peer() {
        const WAIT: Duration = Duration::from_secs(5);
        let mut site = Meetings::default();
        assert!(site.begin(key(1), START) && !site.begin(key(2), START), "the first says nothing");
        site.put_off(key(2), WAIT, START);
        assert_eq!((site.due(after(4)), site.due(after(5))), (None, Some(key(2))));
        site.over(key(1), ExchangeInitiator::Here);
        assert!(site.begin(key(2), after(5)));
        assert_eq!(site.due(after(500)), None, "it is on");
        site.refused(key(2));
        site.put_off(key(2), WAIT, after(6));
        assert!(!site.is_on(key(2), ExchangeInitiator::Here));
        assert_eq!((site.due(after(15)), site.due(after(16))), (None, Some(key(2))), "it said: busy");
        assert!(site.answer(key(2), key(9), after(16)));
        site.over(key(2), ExchangeInitiator::There);
        assert_eq!(site.due(after(500)), None, "the peer came by itself");
    }

    #[test]
    fn one_that_is_wanted_while_another_is_on_does_not_end_it_and_follows_it() {
        let mut site = Meetings::default();
        assert!(site.begin(key(1), START) && !site.begin(key(1), after(1)));
        site.put_off(key(1), Duration::from_secs(5), after(1));
        assert!(site.is_on(key(1), ExchangeInitiator::Here));
        site.over(key(1), ExchangeInitiator::Here);
        assert_eq!((site.due(after(5)), site.due(after(6))), (None, Some(key(1))));
        site.want(key(1), Duration::from_secs(60), after(6));
        assert_eq!(site.due(after(6)), Some(key(1)), "it is due already");
        assert!(site.begin(key(1), after(6)));
        site.over(key(1), ExchangeInitiator::Here);
        assert_eq!(site.due(after(500)), None);
    }

    #[test]
    fn who_is_always_busy_is_left_to_chance() {
        let mut site = Meetings::default();
        let mut now = START;
        for _ in 0..MAX_TRIES {
            site.put_off(key(1), Duration::from_secs(5), now);
            now += Duration::from_secs(5 << MAX_TRIES);
            assert_eq!(site.due(now), Some(key(1)));
        }
        site.put_off(key(1), Duration::from_secs(5), now);
        assert_eq!(site.due(Duration::MAX), None);
        (0..=u8::MAX).for_each(|number| site.put_off(key(number), Duration::from_secs(5), now));
        assert_eq!(site.put_off.len(), MAX_PUT_OFF);
        site.down(&key(1));
        assert_eq!(site.put_off.len(), MAX_PUT_OFF - 1);
    }
}
