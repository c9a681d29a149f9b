//! The measurements of this site's links, summed for each peer. Owns nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::link::LinkFigures;

/// The rate in bytes per second above which a blob link is listed by itself. A link that only carried a query stays
/// below it.
const TRANSFER: u64 = 16 * 1024;

/// One entry for each peer with a control link, and then for each other peer with which blobs are moving.
pub(super) fn by_peer(
    control: impl Iterator<Item = LinkFigures>,
    blob: impl Iterator<Item = LinkFigures>,
) -> Arc<[LinkFigures]> {
    let mut peers: BTreeMap<_, _> = control.map(|link| (link.peer, (true, link))).collect();
    for link in blob {
        let add = |(_, sum): &mut (bool, LinkFigures)| {
            sum.sent_per_second = sum.sent_per_second.saturating_add(link.sent_per_second);
            sum.received_per_second = sum.received_per_second.saturating_add(link.received_per_second);
        };
        peers.entry(link.peer).and_modify(add).or_insert((false, link));
    }
    let (neighbours, others): (Vec<_>, Vec<_>) = peers.into_values().partition(|(is_control, _)| *is_control);
    let is_busy = |(_, link): &(bool, LinkFigures)| link.sent_per_second.max(link.received_per_second) >= TRANSFER;
    neighbours.into_iter().chain(others.into_iter().filter(is_busy)).map(|(_, link)| link).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use protocol::identity::NodeKey;

    use super::*;
    use crate::link::LinkTransport;

    #[test]
    fn blobs_add_to_a_neighbours_rate_and_a_question_makes_no_link() {
        let link = |(peer, sent_per_second): (u8, u64)| LinkFigures {
            peer: NodeKey([peer; 32]),
            path: LinkTransport::Quic,
            round_trip: None,
            loss: None,
            sent_per_second,
            received_per_second: 0,
            age: Duration::ZERO,
        };
        let peers = by_peer([(3, 10)].map(link).into_iter(), [(1, TRANSFER), (2, 900), (3, 5)].map(link).into_iter());
        assert_eq!(*peers, [(3, 15), (1, TRANSFER)].map(link));
    }
}
