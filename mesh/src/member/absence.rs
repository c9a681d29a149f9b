//! The times and causes of lost peers, for the operator. Pure; owned by the actor, and bounded by the roster.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::identity::NodeKey;

use crate::endpoint::PeerAddress;
use crate::hello::HelloError;
use crate::link::{CloseCode, LinkEnd};

/// If a peer does not count as lost this long after its link ended, that end explains nothing.
const SETTLED: Duration = Duration::from_secs(60);

/// The maximum number of addresses recorded for a failed dial.
const MAX_NAMED: usize = 3;

/// The known reasons why this site has no link to a peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerAbsence {
    /// The time since its link ended or others reported it lost; `None` if this site did not witness that.
    pub lost: Option<Duration>,
    /// The cause of its link's end, unless that was routine.
    pub end: Option<LinkEnd>,
    /// The last dial that failed since.
    pub dial: Option<FailedDial>,
}

/// A dial that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedDial {
    /// The time since the dial.
    pub ago: Duration,
    /// The cause of the failure.
    pub error: HelloError,
    /// The first addresses that this site knows of the peer.
    pub addresses: Vec<PeerAddress>,
}

#[derive(Debug, Default)]
struct Entry {
    /// Whether it was lost at the last check; `None` if this site could not tell.
    was_lost: Option<bool>,
    since: Option<Duration>,
    end: Option<LinkEnd>,
    dial: Option<(Duration, HelloError, Vec<PeerAddress>)>,
}

/// The absence history of each peer.
#[derive(Debug, Default)]
pub(super) struct Absences(BTreeMap<NodeKey, Entry>);

impl Absences {
    pub(super) fn connected(&mut self, peer: &NodeKey) {
        self.0.remove(peer);
    }

    pub(super) fn link_ended(&mut self, peer: NodeKey, end: LinkEnd, at: Duration) {
        if !matches!(end, LinkEnd::Ours(_) | LinkEnd::Theirs(CloseCode::DONE)) {
            self.0.insert(peer, Entry { since: Some(at), end: Some(end), ..Entry::default() });
        }
    }

    pub(super) fn dial_failed(&mut self, peer: NodeKey, error: HelloError, mut at: Vec<PeerAddress>, now: Duration) {
        at.truncate(MAX_NAMED);
        self.0.entry(peer).or_default().dial = Some((now, error, at));
    }

    /// Records whether a peer counts as lost. A site without links receives no updates, so it cannot date what it
    /// learns later.
    pub(super) fn look(&mut self, peer: NodeKey, is_lost: bool, has_links: bool, now: Duration) {
        let entry = self.0.entry(peer).or_default();
        if is_lost {
            if entry.was_lost == Some(false) && entry.since.is_none() {
                (entry.since, entry.dial) = (Some(now), None);
            }
        } else if entry.was_lost == Some(true) || entry.since.is_some_and(|since| now >= since + SETTLED) {
            *entry = Entry::default();
        }
        entry.was_lost = (is_lost || has_links).then_some(is_lost);
    }

    pub(super) fn keep(&mut self, is_kept: impl Fn(&NodeKey) -> bool) {
        self.0.retain(|peer, _| is_kept(peer));
    }

    pub(super) fn of(&self, peer: &NodeKey, now: Duration) -> PeerAbsence {
        let Some(entry) = self.0.get(peer) else { return PeerAbsence::default() };
        let dial = |(at, error, addresses)| FailedDial { ago: now.saturating_sub(at), error, addresses };
        let lost = entry.since.map(|since| now.saturating_sub(since));
        PeerAbsence { lost, end: entry.end, dial: entry.dial.clone().map(dial) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeKey = NodeKey([1; 32]);

    /// Returns the time since the peer was lost at second 100, given one check per second from 0 on.
    fn lost_after(looks: &[(bool, bool)]) -> Option<u64> {
        let mut absences = Absences::default();
        for (second, (is_lost, has_links)) in (0..).zip(looks) {
            absences.look(PEER, *is_lost, *has_links, Duration::from_secs(second));
        }
        absences.of(&PEER, Duration::from_secs(100)).lost.map(|ago| ago.as_secs())
    }

    #[test]
    fn only_a_loss_that_was_witnessed_has_a_time() {
        assert_eq!(lost_after(&[(false, true), (true, true), (true, true)]), Some(99));
        assert_eq!(lost_after(&[(true, true), (true, true)]), None, "lost before this site started");
        assert_eq!(lost_after(&[(false, true), (false, false), (true, true)]), None, "lost while this site was alone");
        assert_eq!(lost_after(&[(false, true), (true, true), (false, true)]), None, "it is back");
    }

    #[test]
    fn the_end_of_a_link_is_kept_while_the_peer_is_lost() {
        let (mut absences, at) = (Absences::default(), Duration::from_secs);
        absences.link_ended(PEER, LinkEnd::Theirs(CloseCode::DONE), at(0));
        assert_eq!(absences.of(&PEER, at(0)), PeerAbsence::default());
        absences.link_ended(PEER, LinkEnd::Lost, at(1));
        absences.look(PEER, false, true, at(2));
        absences.dial_failed(PEER, HelloError::NotReached, Vec::new(), at(11));
        absences.look(PEER, true, true, at(12));
        absences.look(PEER, true, true, at(60));
        let dial = Some(FailedDial { ago: at(50), error: HelloError::NotReached, addresses: Vec::new() });
        assert_eq!(absences.of(&PEER, at(61)), PeerAbsence { lost: Some(at(60)), end: Some(LinkEnd::Lost), dial });
        absences.connected(&PEER);
        assert_eq!(absences.of(&PEER, at(62)), PeerAbsence::default());
    }
}
