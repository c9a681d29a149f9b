//! Detection of local address changes, so that affected links close at once instead of timing out. [`Routes`] holds the
//! last source address used for each peer.
//!
//! The socket needs no change: if it listens on all addresses, the next dial uses the new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::{Inner, socket};
use crate::link::CloseCode;

/// The interval between route checks.
pub const LOOK_EVERY: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
struct Routes(BTreeMap<IpAddr, IpAddr>);

impl Routes {
    /// Returns the peers whose source address has changed. `way` gives the current source address.
    fn changed(&mut self, peers: &BTreeSet<IpAddr>, way: impl Fn(IpAddr) -> Option<IpAddr>) -> Vec<IpAddr> {
        self.0.retain(|peer, _| peers.contains(peer));
        let mut changed = Vec::new();
        for peer in peers {
            // Having no route is not a change: the old one may come back.
            let Some(now) = way(*peer) else { continue };
            if self.0.insert(*peer, now).is_some_and(|before| before != now) {
                changed.push(*peer);
            }
        }
        changed
    }
}

impl Inner {
    pub(super) async fn watch_routes(self: Arc<Self>) {
        let mut routes = Routes::default();
        loop {
            self.setting.clock.sleep(LOOK_EVERY).await;
            let links: Vec<_> = self.peers().values().flatten().cloned().collect();
            let peers = links.iter().filter_map(|link| Some(link.remote()?.ip())).collect();
            let changed = routes.changed(&peers, socket::way_to);
            for link in links.iter().filter(|link| link.remote().is_some_and(|at| changed.contains(&at.ip()))) {
                link.close(CloseCode::DONE);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_spoken_with_from_another_address_is_named_once() {
        let ip = |last: u8| IpAddr::from([10, 0, 0, last]);
        let (mut routes, peers) = (Routes::default(), BTreeSet::from([ip(1), ip(2)]));
        assert!(routes.changed(&peers, |_| Some(ip(9))).is_empty(), "the first look");
        assert!(routes.changed(&peers, |_| None).is_empty(), "a cable that is out may be put back");
        assert!(routes.changed(&peers, |_| Some(ip(9))).is_empty());
        let way = |peer| Some(if peer == ip(1) { ip(8) } else { ip(9) });
        assert_eq!(routes.changed(&peers, way), [ip(1)]);
        assert!(routes.changed(&peers, way).is_empty());
        assert!(routes.changed(&BTreeSet::new(), way).is_empty() && routes.0.is_empty(), "nothing is kept of who left");
    }
}
