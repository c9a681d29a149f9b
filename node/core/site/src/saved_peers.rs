//! The rule for when to save the peers that a site tries after a restart. The overlay reshuffles them all the time.

use std::collections::BTreeMap;

use mesh::ports::SavedPeers;

/// Whether `now` has an address that `saved` lacks, or most of its past and present neighbours are new.
pub(super) fn is_worth_saving(saved: &SavedPeers, now: &SavedPeers) -> bool {
    let known: BTreeMap<_, _> = saved.addresses.iter().map(|(peer, at)| (peer, at)).collect();
    let is_known = |peer, address| known.get(peer).is_some_and(|at| at.contains(address));
    let met = || now.passive.iter().filter(|peer| peer.met);
    now.addresses.iter().any(|(peer, at)| at.iter().any(|address| !is_known(peer, address)))
        || 2 * met().filter(|peer| saved.passive.contains(peer)).count() < met().count()
}

#[cfg(test)]
mod tests {
    use mesh::endpoint::PeerAddress;
    use protocol::identity::NodeKey;
    use protocol::overlay::RememberedPeer;

    use super::*;

    /// Peers below 10 were neighbours; the ports are those of one peer.
    fn peers(keys: &[u8], ports: &[u16]) -> SavedPeers {
        let passive = keys.iter().map(|key| RememberedPeer { key: NodeKey([*key; 32]), met: *key < 10 }).collect();
        let at = ports.iter().map(|port| PeerAddress::Quic(([10, 0, 0, 1], *port).into())).collect();
        SavedPeers { passive, addresses: vec![(NodeKey([1; 32]), at)] }
    }

    #[test]
    fn a_new_address_is_saved_and_a_shuffle_is_not() {
        let saved = peers(&[1, 2, 3, 11], &[1, 2]);
        for (what, now, expected) in [
            ("another order", peers(&[3, 11, 2, 1], &[2, 1]), false),
            ("a shuffle", peers(&[1, 2, 3, 12, 13, 14, 15], &[1, 2]), false),
            ("one new neighbour", peers(&[1, 2, 4], &[1, 2]), false),
            ("cut off", peers(&[], &[1]), false),
            ("mostly new neighbours", peers(&[1, 4, 5], &[1, 2]), true),
            ("a new address", peers(&[1, 2, 3, 11], &[1, 3]), true),
        ] {
            assert_eq!(is_worth_saving(&saved, &now), expected, "{what}");
        }
        assert!(is_worth_saving(&SavedPeers::default(), &peers(&[], &[1])));
    }
}
