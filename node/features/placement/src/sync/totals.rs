//! The replication of each site, summed over its policies from the stored reports. State: the last result.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::fleet::SiteReplication;
use protocol::identity::NodeKey;
use site_state::{Reach, standing};

use super::sites::Round;
use crate::Placement;

/// A result is reused for this many times as long as it took.
const REST: u32 = 2;

/// The last result, and the time until which it is reused.
pub(super) type CachedTotals = (BTreeMap<NodeKey, SiteReplication>, Duration);

impl Placement {
    /// The replication of each site of the roster. No site is asked.
    pub(crate) async fn site_totals(&self) -> BTreeMap<NodeKey, SiteReplication> {
        let mut cached = self.sync.totals.lock().await;
        let began = self.clock.monotonic();
        if began >= cached.1 {
            let (totals, now) = (self.sum_reports().await, self.clock.monotonic());
            *cached = (totals, now + now.saturating_sub(began) * REST);
        }
        cached.0.clone()
    }

    async fn sum_reports(&self) -> BTreeMap<NodeKey, SiteReplication> {
        let view = self.content.placement_view().await;
        let survey = self.states().survey(&view).await;
        let mut policies = self.policies_named(None, None);
        policies.retain(|(_, _, rule)| !rule.policy().disabled);
        let faults = self.tag_faults(&survey, &|_| true, Reach::Here).await.ok();
        let round = Round { reach: Reach::Here, start: None, turn: None };
        let mut shares = BTreeMap::<NodeKey, Vec<SiteReplication>>::new();
        for (site, standing) in
            self.policy_standings(&survey, &policies, faults.as_ref(), round).await.into_iter().flatten()
        {
            shares.entry(site.key).or_default().push(standing.share);
        }
        let mut totals = BTreeMap::new();
        for site in view.sites() {
            let faults = faults.as_ref().and_then(|all| all.get(&site.key)).map_or(&[][..], Vec::as_slice);
            totals.insert(site.key, standing::of_site(&shares.remove(&site.key).unwrap_or_default(), faults));
        }
        totals
    }
}
