//! Backoff for peers that failed. [`Away`] holds only local observations, which are never shared.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{MAX_AWAY, MAX_BACKOFF, PROBE_EVERY, TURNED_AWAY};
use crate::identity::NodeKey;
use crate::liveness::PROBE_TIMEOUT;
use crate::rng::SeededRandom;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// The way in which a peer failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Did {
    /// Could not be reached, did not answer, or left.
    Silent,
    /// Answered, but the handshake failed. Each retry costs another one.
    Rejected,
    /// Was a hub that this site did not need, or a metered site that did not need this one.
    Surplus,
    /// Had no slot.
    Refused,
    /// Had no slot for an audience link.
    RefusedAudience,
    /// Violated the protocol.
    Fault,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    did: Did,
    times: u32,
    at: Duration,
    until: Duration,
    /// The end of the shorter back-off for a site that lacks a hub.
    probe_at: Duration,
}

/// The failed peers and the end of each backoff.
#[derive(Debug, Default)]
pub(super) struct Away {
    peers: BTreeMap<NodeKey, Entry>,
    /// The retry delay for a silent peer while this site has no neighbour, since its own uplink may have been down.
    pub(super) alone: Option<Duration>,
    /// Whether this site has all the neighbours that it chooses itself, so that a refusal is no hardship.
    pub(super) is_well_linked: bool,
}

impl Away {
    /// Records a failure. Returns the number of consecutive failures.
    pub(super) fn failed(&mut self, peer: NodeKey, did: Did, now: Duration, draw: &mut SeededRandom) -> u32 {
        let earlier = self.peers.get(&peer).filter(|entry| did != Did::Rejected || entry.did == did);
        let times = earlier.map_or(0, |entry| entry.times).saturating_add(1);
        let first = Duration::from_secs(match did {
            Did::Silent | Did::Rejected => 5,
            Did::RefusedAudience => 20,
            Did::Refused | Did::Surplus | Did::Fault => MAX_BACKOFF.as_secs(),
        });
        let usual = first.saturating_mul(1 << (times - 1).min(8)).min(MAX_BACKOFF);
        let wait = match did {
            // An earlier request would be rejected outright, and each one costs both sites a handshake.
            Did::Refused if self.is_well_linked => TURNED_AWAY * 6_u32.pow(times.min(2)) + draw.up_to(TURNED_AWAY * 6),
            Did::Refused => TURNED_AWAY + draw.up_to(TURNED_AWAY / 2),
            Did::Surplus => draw.about(DAY),
            Did::Silent | Did::Rejected | Did::RefusedAudience | Did::Fault => draw.about(usual),
        };
        let soon = Duration::from_secs(1 << times.min(8)).min(PROBE_EVERY.saturating_sub(PROBE_TIMEOUT));
        let probe_at = now + if did == Did::Silent { soon.saturating_sub(draw.up_to(soon / 4)) } else { wait };
        if self.peers.len() >= MAX_AWAY && !self.peers.contains_key(&peer) {
            // Evict the entry whose backoff ends soonest.
            let soonest = self.peers.iter().min_by_key(|(_, entry)| entry.until).map(|(peer, _)| *peer);
            soonest.map(|peer| self.peers.remove(&peer));
        }
        self.peers.insert(peer, Entry { did, times, at: now, until: now + wait, probe_at });
        times
    }

    /// Clears the backoff of a silent peer that has connected.
    pub(super) fn came(&mut self, peer: &NodeKey) {
        if self.peers.get(peer).is_some_and(|entry| matches!(entry.did, Did::Silent | Did::Rejected)) {
            self.peers.remove(peer);
        }
    }

    /// Clears the backoff of a peer that became a neighbour.
    pub(super) fn accepted(&mut self, peer: &NodeKey) {
        self.peers.remove(peer);
    }

    /// Ends the back-offs of one kind.
    pub(super) fn forget(&mut self, did: Did) {
        self.peers.retain(|_, entry| entry.did != did);
    }

    /// The number of consecutive failures.
    pub(super) fn failures(&self, peer: &NodeKey) -> u32 {
        self.peers.get(peer).map_or(0, |entry| entry.times)
    }

    /// Whether it may be tried as a hub.
    pub(super) fn may_probe(&self, peer: &NodeKey, now: Duration) -> bool {
        self.peers.get(peer).is_none_or(|entry| entry.probe_at <= now) || self.may_try(peer, now)
    }

    /// Whether it may be asked for a slot.
    pub(super) fn may_try(&self, peer: &NodeKey, now: Duration) -> bool {
        self.peers.get(peer).is_none_or(|entry| {
            let soon =
                self.alone.filter(|_| matches!(entry.did, Did::Silent | Did::Rejected)).map(|wait| entry.at + wait);
            soon.map_or(entry.until, |soon| soon.min(entry.until)) <= now
        })
    }

    /// Whether the peer may be asked for an audience link. A refused ordinary slot does not count.
    pub(super) fn may_try_for_audience(&self, peer: &NodeKey, now: Duration) -> bool {
        self.peers.get(peer).is_none_or(|entry| entry.until <= now || matches!(entry.did, Did::Refused | Did::Surplus))
    }

    /// Whether the peer violated the protocol recently.
    pub(super) fn is_shut_out(&self, peer: &NodeKey, now: Duration) -> bool {
        self.peers.get(peer).is_some_and(|entry| entry.did == Did::Fault && entry.until > now)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.peers.len()
    }
}

/// The dial rate limit: immediate after a change, and slower the longer no dial succeeds.
#[derive(Debug)]
pub(super) struct DialRate {
    credit: u32,
    at: Duration,
    failures: u32,
}

impl DialRate {
    const BURST: u32 = 12;

    pub(super) const fn new() -> Self {
        Self { credit: Self::BURST, at: Duration::ZERO, failures: 0 }
    }

    pub(super) fn is_ready(&mut self, now: Duration) -> bool {
        let interval = Duration::from_secs(2 << (self.failures / 8).min(5));
        let earned = now.saturating_sub(self.at).as_secs() / interval.as_secs();
        if earned > 0 {
            self.credit = Self::BURST.min(self.credit.saturating_add(u32::try_from(earned).unwrap_or(Self::BURST)));
            self.at = now;
        }
        self.credit > 0
    }

    pub(super) const fn dialled(&mut self) {
        self.credit = self.credit.saturating_sub(1);
    }

    pub(super) const fn failed(&mut self) {
        self.failures = self.failures.saturating_add(1);
    }

    pub(super) const fn succeeded(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_without_neighbours_does_not_wait_long_for_those_that_were_silent() {
        let (mut away, mut draw, mut now) = (Away::default(), SeededRandom::new([1; 32]), Duration::ZERO);
        let (silent, full) = (NodeKey([1; 32]), NodeKey([2; 32]));
        for _ in 0..20 {
            away.failed(silent, Did::Silent, now, &mut draw);
            now += MAX_BACKOFF * 2;
        }
        away.failed(silent, Did::Silent, now, &mut draw);
        away.failed(full, Did::Refused, now, &mut draw);
        let later = now + Duration::from_secs(61);
        assert!(!away.may_try(&silent, later));
        away.alone = Some(Duration::from_secs(60));
        assert!(away.may_try(&silent, later) && !away.may_try(&silent, now + Duration::from_secs(59)));
        assert!(!away.may_try(&full, later), "it was there and had no place");
    }
}
