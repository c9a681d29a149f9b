//! The address book: peer addresses that worked, that peers announced, or that this site was given. Pure; owned by the
//! actor.
//!
//! No entry is trusted: the node at an address must prove its key, so a wrong entry only costs a dial.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::identity::NodeKey;

use crate::endpoint::{MAX_TRIED, PeerAddress};

/// The maximum number of peers with stored addresses.
const MAX_PEERS: usize = 4096;

/// The maximum number of addresses per peer.
const MAX_EACH: usize = MAX_TRIED;

#[derive(Clone, Debug, Default)]
struct Entry {
    /// The best first.
    addresses: Vec<PeerAddress>,
    /// The address it announced on this LAN.
    near: Option<PeerAddress>,
    used: Duration,
}

/// The known addresses of each peer.
#[derive(Clone, Debug, Default)]
pub(super) struct AddressBook {
    entries: BTreeMap<NodeKey, Entry>,
    changed: bool,
}

impl AddressBook {
    /// Creates the book from stored addresses.
    pub(super) fn new(kept: Vec<(NodeKey, Vec<PeerAddress>)>) -> Self {
        let mut address_book = Self::default();
        for (peer, addresses) in kept {
            address_book.told(peer, &addresses, Duration::ZERO);
        }
        address_book.changed = false;
        address_book
    }

    /// Records a successful connection to the peer at this address.
    pub(super) fn worked(&mut self, peer: NodeKey, address: PeerAddress, now: Duration) {
        let entry = self.entry(peer, now);
        // The LAN address was tried first; drop it if another was faster.
        entry.near = entry.near.filter(|near| *near == address);
        if entry.addresses.first() != Some(&address) {
            entry.addresses.retain(|other| *other != address);
            entry.addresses.insert(0, address);
            entry.addresses.truncate(MAX_EACH);
            self.changed = true;
        }
    }

    /// Adds reported addresses, to be tried after the known ones.
    pub(super) fn told(&mut self, peer: NodeKey, addresses: &[PeerAddress], now: Duration) {
        if addresses.is_empty() {
            return;
        }
        let entry = self.entry(peer, now);
        let new: Vec<PeerAddress> = addresses.iter().filter(|at| !entry.addresses.contains(at)).copied().collect();
        // Evict from the end, but never the address that worked.
        entry.addresses.truncate(MAX_EACH.saturating_sub(new.len()).max(1));
        let has_new = !new.is_empty();
        entry.addresses.extend(new);
        entry.addresses.truncate(MAX_EACH);
        self.changed |= has_new;
    }

    /// Adds the addresses of a peer's name, to be tried right after the one that worked. Returns whether any is new.
    pub(super) fn resolved(&mut self, peer: NodeKey, addresses: &[PeerAddress], now: Duration) -> bool {
        let known = &mut self.entry(peer, now).addresses;
        let before = std::mem::take(known);
        for address in before.iter().take(1).chain(addresses).chain(&before) {
            if known.len() < MAX_EACH && !known.contains(address) {
                known.push(*address);
            }
        }
        let has_new = known.iter().any(|address| !before.contains(address));
        self.changed |= has_new;
        has_new
    }

    /// Records the peer's LAN address, which is tried first until the peer is reached elsewhere.
    pub(super) fn near(&mut self, peer: NodeKey, address: PeerAddress, now: Duration) {
        self.entry(peer, now).near = Some(address);
    }

    fn entry(&mut self, peer: NodeKey, now: Duration) -> &mut Entry {
        if !self.entries.contains_key(&peer) && self.entries.len() >= MAX_PEERS {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.used).map(|(peer, _)| *peer);
            oldest.and_then(|oldest| self.entries.remove(&oldest));
        }
        let entry = self.entries.entry(peer).or_default();
        entry.used = now;
        entry
    }

    /// Returns the addresses to try, best first.
    pub(super) fn of(&self, peer: &NodeKey) -> Vec<PeerAddress> {
        let Some(entry) = self.entries.get(peer) else { return Vec::new() };
        let others = entry.addresses.iter().copied().filter(|address| Some(*address) != entry.near);
        entry.near.into_iter().chain(others).take(MAX_EACH).collect()
    }

    /// Returns all entries if any changed since the last call.
    pub(super) fn take_changes(&mut self) -> Option<Vec<(NodeKey, Vec<PeerAddress>)>> {
        std::mem::take(&mut self.changed).then(|| self.all())
    }

    /// Returns all entries.
    pub(super) fn all(&self) -> Vec<(NodeKey, Vec<PeerAddress>)> {
        self.entries.iter().map(|(peer, entry)| (*peer, entry.addresses.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> PeerAddress {
        PeerAddress::Quic(([10, 0, 0, 1], port).into())
    }

    #[test]
    fn what_worked_comes_first_and_all_is_bounded() {
        let (peer, mut address_book) = (NodeKey([1; 32]), AddressBook::default());
        address_book.told(peer, &[at(1), at(2)], Duration::ZERO);
        address_book.worked(peer, at(3), Duration::ZERO);
        address_book.worked(peer, at(2), Duration::ZERO);
        assert_eq!(address_book.of(&peer), [at(2), at(3), at(1)]);
        assert!(address_book.take_changes().is_some() && address_book.take_changes().is_none());
        for port in 10..100 {
            address_book.told(peer, &[at(port)], Duration::ZERO);
        }
        let known = address_book.of(&peer);
        assert!(known.len() == MAX_EACH && known[0] == at(2) && known.contains(&at(99)));
        address_book.told(peer, &[at(200), at(201), at(202)], Duration::ZERO);
        assert!([2, 200, 201, 202].iter().all(|port| address_book.of(&peer).contains(&at(*port))), "all that is new");
        for n in 0..MAX_PEERS as u64 + 10 {
            let mut key = [9; 32];
            key[..8].copy_from_slice(&n.to_le_bytes());
            address_book.told(NodeKey(key), &[at(1)], Duration::from_secs(n + 1));
        }
        assert_eq!(address_book.all().len(), MAX_PEERS);
        assert!(address_book.of(&peer).is_empty(), "the one that was of use longest ago went");
        assert_eq!(AddressBook::new(address_book.all()).all(), address_book.all());
    }

    #[test]
    fn resolved_addresses_precede_stale_ones_and_are_new_once() {
        let (peer, mut address_book) = (NodeKey([1; 32]), AddressBook::default());
        address_book.told(peer, &[at(1), at(2)], Duration::ZERO);
        let many: Vec<_> = (10..30).map(at).collect();
        assert_eq!([(); 2].map(|()| address_book.resolved(peer, &many, Duration::ZERO)), [true, false]);
        assert_eq!(address_book.of(&peer)[..3], [at(1), at(10), at(11)]);
    }

    #[test]
    fn on_the_same_lan_a_peer_is_tried_there_first() {
        let (peer, mut address_book) = (NodeKey([1; 32]), AddressBook::default());
        address_book.worked(peer, at(1), Duration::ZERO);
        address_book.near(peer, at(2), Duration::ZERO);
        assert_eq!(address_book.of(&peer), [at(2), at(1)]);
        address_book.worked(peer, at(2), Duration::ZERO);
        assert_eq!(address_book.of(&peer), [at(2), at(1)]);
        address_book.near(peer, at(3), Duration::ZERO);
        address_book.worked(peer, at(1), Duration::ZERO);
        assert_eq!(address_book.of(&peer), [at(1), at(2)], "nobody answered there");
    }

    #[test]
    fn addresses_are_read_as_they_are_written() {
        for text in ["quic:10.0.0.1:7420", "tcp:[::1]:443"] {
            assert_eq!(text.parse::<PeerAddress>().unwrap().to_string(), text);
        }
        for text in ["", "10.0.0.1:7420", "udp:10.0.0.1:1", "quic:name:7420", "quic:10.0.0.1"] {
            assert!(text.parse::<PeerAddress>().is_err(), "{text}");
        }
    }
}
