//! This site's external addresses, as peers observe them through a NAT. Pure; owned by the actor.
//!
//! A peer could lie to make others dial an address of its choice. An address therefore counts only if several peers
//! report it, and only while they are connected.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use protocol::identity::NodeKey;

use crate::endpoint::PeerAddress;
use crate::guard::{Guard, Guards};

/// The number of peers that must report an address.
pub(super) const SEVERAL: usize = 2;

/// The maximum number of accepted addresses: one within the region and one outside.
const MAX_SEEN: usize = 2;

/// The address that each connected peer reports.
#[derive(Debug, Default)]
pub(super) struct ObservedAddresses {
    said: BTreeMap<NodeKey, SocketAddr>,
    guards: Guards,
}

impl ObservedAddresses {
    pub(super) fn new(guards: Guards) -> Self {
        Self { said: BTreeMap::new(), guards }
    }

    /// Records the address at which a connected peer sees this site.
    pub(super) fn received(&mut self, by: NodeKey, at: SocketAddr) {
        if at.port() != 0 && !at.ip().is_unspecified() && !at.ip().is_multicast() {
            self.said.insert(by, at);
        }
    }

    /// Removes the report of a disconnected peer.
    pub(super) fn forget(&mut self, peer: &NodeKey) {
        self.said.remove(peer);
    }

    /// Returns the confirmed addresses of this site, most reported first.
    pub(super) fn seen(&self) -> Vec<PeerAddress> {
        let mut counts: BTreeMap<SocketAddr, usize> = BTreeMap::new();
        self.said.values().for_each(|at| *counts.entry(*at).or_default() += 1);
        let least = if self.guards.has(Guard::Several) { SEVERAL } else { 1 };
        let mut seen: Vec<_> = counts.into_iter().filter(|(_, count)| *count >= least).collect();
        seen.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        seen.into_iter().take(MAX_SEEN).map(|(at, _)| PeerAddress::Quic(at)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> SocketAddr {
        SocketAddr::from(([203, 0, 113, 7], port))
    }

    fn peer(n: u8) -> NodeKey {
        NodeKey([n; 32])
    }

    #[test]
    fn one_liar_is_not_believed_and_several_are_as_long_as_they_are_there() {
        let mut mirror = ObservedAddresses::default();
        mirror.received(peer(1), at(666));
        assert!(mirror.seen().is_empty());
        for n in 2..5 {
            mirror.received(peer(n), at(7420));
        }
        assert_eq!(mirror.seen(), [PeerAddress::Quic(at(7420))]);
        (2..4).for_each(|n| mirror.forget(&peer(n)));
        assert!(mirror.seen().is_empty());
        let mut without = ObservedAddresses::new(Guards::without(&[Guard::Several]));
        without.received(peer(1), at(666));
        assert_eq!(without.seen(), [PeerAddress::Quic(at(666))]);
    }

    #[test]
    fn behind_a_nat_with_a_port_for_each_peer_there_is_no_address() {
        let mut mirror = ObservedAddresses::default();
        (1..50).for_each(|n| mirror.received(peer(n), at(u16::from(n))));
        assert!(mirror.seen().is_empty());
    }

    #[test]
    fn few_are_told_and_what_most_say_comes_first() {
        let mut mirror = ObservedAddresses::default();
        for (n, port) in [(1, 1), (2, 1), (3, 2), (4, 2), (5, 2), (6, 3), (7, 3), (8, 0), (9, 0)] {
            mirror.received(peer(n), at(port));
        }
        assert_eq!(mirror.seen(), [PeerAddress::Quic(at(2)), PeerAddress::Quic(at(1))]);
    }
}
