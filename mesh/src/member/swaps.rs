//! Detection of two machines under one key, as after starting a copy of a data directory. They take turns displacing
//! each other's link at a neighbour. Holds the addresses of the displaced links.
//!
//! One machine that switches between two networks looks the same for a while. A detection is therefore not a violation;
//! it only explains one.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use protocol::identity::NodeKey;

/// The time for which a detection explains a peer's violations.
const EXPLAINS: Duration = Duration::from_secs(15 * 60);

#[derive(Clone, Copy, Debug)]
struct Swapped {
    /// The address of the last displaced link.
    before: SocketAddr,
    /// The time a link came from that address again while the other was in use.
    back: Option<Duration>,
}

/// The displaced links, with at most one entry per peer.
#[derive(Clone, Debug, Default)]
pub(super) struct Swaps(BTreeMap<NodeKey, Swapped>);

impl Swaps {
    /// Records that a peer's new inbound link displaced its active inbound link.
    pub(super) fn swapped(&mut self, peer: NodeKey, old: SocketAddr, new: SocketAddr, now: Duration) {
        if old == new {
            return;
        }
        let swapped = self.0.entry(peer).or_insert(Swapped { before: old, back: None });
        if swapped.before == new {
            swapped.back = Some(now);
        }
        swapped.before = old;
    }

    /// Whether two machines seem to run under this key.
    pub(super) fn are_two(&self, peer: &NodeKey, now: Duration) -> bool {
        let back = self.0.get(peer).and_then(|swapped| swapped.back);
        back.is_some_and(|back| now.saturating_sub(back) < EXPLAINS)
    }

    /// Removes the peers for which `is_there` is false.
    pub(super) fn keep(&mut self, is_there: impl Fn(&NodeKey) -> bool) {
        self.0.retain(|peer, _| is_there(peer));
    }
}

#[cfg(test)]
mod tests {
    use protocol::identity::NodeSecret;

    use super::*;

    #[test]
    fn two_machines_are_told_from_one_that_moves_or_starts_again() {
        let [one, two]: [SocketAddr; 2] = ["10.0.0.1:7420", "10.0.0.2:7420"].map(|at| at.parse().unwrap());
        let (peer, minute) = (NodeSecret::from_seed([1; 32]).key(), Duration::from_secs(60));
        let mut swaps = Swaps::default();
        swaps.swapped(peer, one, one, minute);
        swaps.swapped(peer, one, two, minute);
        assert!(!swaps.are_two(&peer, minute), "it moved");
        swaps.swapped(peer, two, one, 2 * minute);
        assert!(swaps.are_two(&peer, 3 * minute));
        assert!(!swaps.are_two(&peer, 20 * minute), "it was long ago");
        swaps.swapped(peer, one, two, 21 * minute);
        assert!(swaps.are_two(&peer, 21 * minute));
        swaps.keep(|_| false);
        assert!(!swaps.are_two(&peer, 21 * minute));
    }
}
