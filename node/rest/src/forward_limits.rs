//! Limits on the requests that wait for other sites. A site that stalls delays only the requests for that site.

use std::collections::HashMap;

use base::cost::Mutex;
use base::workers::slots::{Tenant, WorkLimits, WorkQueueFull, WorkSlot, WorkSlots};
use protocol::identity::NodeKey;

/// For one destination.
const EACH_SITE: WorkLimits = WorkLimits { slots: 16, slots_each: 4, waiting: 512, waiting_each: 128 };

/// For all destinations that are reached over an authority: fewer than a link has streams.
const OVER_AUTHORITY: WorkLimits = WorkLimits { slots: 48, slots_each: 16, waiting: 512, waiting_each: 128 };

/// For the requests that one site has forwarded to this one. A client that disconnects frees its slot at the sender,
/// while the work continues here. None may wait, because it would hold one of the link's exchanges.
const FROM_SITE: WorkLimits = WorkLimits { waiting: 0, waiting_each: 0, ..OVER_AUTHORITY };

/// For queries to all sites about an image: half of the exchanges that a peer serves on a link, so that blobs keep the
/// rest.
const ALL_SITES: WorkLimits = WorkLimits { slots: 8, slots_each: 4, waiting: 512, waiting_each: 128 };

/// Has at most one entry for each admitted site, and one for "any authority".
#[derive(Debug)]
pub(super) struct ForwardLimits {
    by_site: Mutex<HashMap<Option<NodeKey>, WorkSlots>>,
    over_authority: WorkSlots,
    by_sender: Mutex<HashMap<NodeKey, WorkSlots>>,
    pub(super) all_sites: WorkSlots,
}

impl ForwardLimits {
    pub(super) fn new() -> Self {
        Self {
            by_site: Mutex::default(),
            by_sender: Mutex::default(),
            over_authority: WorkSlots::new(OVER_AUTHORITY),
            all_sites: WorkSlots::new(ALL_SITES),
        }
    }

    /// The slots for requests that `sender` forwards to this site.
    pub(super) fn incoming(&self, sender: NodeKey) -> WorkSlots {
        let mut by_sender = self.by_sender.lock();
        by_sender.entry(sender).or_insert_with(|| WorkSlots::new(FROM_SITE)).clone()
    }

    /// Waits until `tenant` may send one more request to `site`, or to any authority.
    pub(super) async fn take(
        &self,
        tenant: Tenant,
        site: Option<NodeKey>,
        over_authority: bool,
    ) -> Result<Vec<WorkSlot>, WorkQueueFull> {
        let places = {
            let mut by_site = self.by_site.lock();
            by_site.entry(site).or_insert_with(|| WorkSlots::new(EACH_SITE)).clone()
        };
        let mut taken = vec![places.take(tenant).await?];
        if over_authority {
            taken.push(self.over_authority.take(tenant).await?);
        }
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use super::*;

    #[tokio::test]
    async fn one_account_cannot_fill_a_link_with_forwarded_requests() {
        let (limits, mut running) = (ForwardLimits::new(), Vec::new());
        let places = |site| limits.incoming(NodeKey([site; 32]));
        for _ in 0..100 {
            running.extend(places(1).take(Tenant::User(1)).await.ok());
        }
        assert_eq!(running.len(), FROM_SITE.slots_each);
        assert!(places(1).take(Tenant::User(2)).await.is_ok());
        assert!(places(2).take(Tenant::User(1)).await.is_ok());
    }

    #[test]
    fn a_site_that_stalls_leaves_room_for_the_others() {
        for over_authority in [false, true] {
            let limits = ForwardLimits::new();
            let take = |user, site| {
                let taking = std::pin::pin!(limits.take(Tenant::User(user), Some(NodeKey([site; 32])), over_authority));
                if let Poll::Ready(taken) = taking.poll(&mut Context::from_waker(Waker::noop())) {
                    taken.ok()
                } else {
                    None
                }
            };
            let stalled: Vec<_> = (0..200).filter_map(|request| take(request % 10, 1)).collect();
            assert_eq!(stalled.len(), EACH_SITE.slots);
            assert!(take(0, 2).is_some() && take(11, 2).is_some());
        }
    }
}
