//! Asks sites which parts of images they store. No report stands in for these answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::workers::slot_pools::without_slot;
use mesh::exchange::{MAX_ASKED, have};
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use site::rpc::{CallError, CallFuture, FanOut, Route};
use storage::meta::MetaError;

use crate::ReportStore;

/// The timeout for one site, including the time to reach it.
pub const PARTS_TIMEOUT: Duration = Duration::from_secs(8);

/// The limits of a round of such requests.
pub const PARTS_ROUND: FanOut = FanOut { concurrency: 256, round: Duration::from_secs(10) };

/// The parts that a site is asked for, by project. Sites that get the same one share it.
pub type PartQuery = Arc<BTreeMap<ScopeId, Vec<Digest>>>;

impl ReportStore {
    /// Asks this site and the reachable ones among `sites`, until `query` returns `None`. Returns a flag
    /// for each part of a site's query, in its order. A site that is offline, silent or not asked has none.
    #[base::boxed]
    pub async fn live_parts(
        &self,
        sites: Vec<NodeKey>,
        query: &mut (dyn FnMut(&NodeKey) -> Option<PartQuery> + Send),
    ) -> Result<BTreeMap<NodeKey, Vec<bool>>, MetaError> {
        let (me, mut responses) = (self.store.meta().author(), BTreeMap::new());
        if let Some(query) = sites.contains(&me).then(|| query(&me)).flatten() {
            let flags: &mut Vec<_> = responses.entry(me).or_default();
            for (scope, parts) in &*query {
                flags.extend(self.site.has(scope, parts).await?);
            }
        }
        let mut sites = self.reachable(sites).await;
        let mut queries = BTreeMap::from_iter(sites.iter().map_while(|site| Some((*site, query(site)?))));
        sites.truncate(queries.len());
        self.requests.inc_by(sites.len() as u64);
        let survey = PARTS_ROUND.call_many(&*self.clock, sites, |site| {
            let query = queries.remove(&site).unwrap_or_default();
            let call = async move {
                let mut flags = Vec::new();
                for (scope, parts) in &*query {
                    flags.extend(self.parts_at(site, *scope, parts).await?);
                }
                Ok(flags)
            };
            Box::pin(async move { self.clock.within(PARTS_TIMEOUT, call).await.unwrap_or(Err(CallError::TimedOut)) })
        });
        // If too many lists are waiting already, the other sites count as silent.
        let others = without_slot(survey).await.unwrap_or_default();
        responses.extend(others.into_iter().filter_map(|(site, flags)| Some((site, flags.ok()?))));
        Ok(responses)
    }

    /// Returns for each part whether a site has it.
    pub fn parts_at<'a>(&'a self, peer: NodeKey, scope: ScopeId, parts: &'a [Digest]) -> CallFuture<'a, Vec<bool>> {
        let call = Box::pin(async move {
            let (link, mut had) = (self.site.link_to(peer.into(), Route::Routine).await?, Vec::new());
            for few in parts.chunks(MAX_ASKED) {
                had.extend(have(&link, &scope, few).await.map_err(|_| CallError::Dropped)?);
            }
            Ok(had)
        });
        Box::pin(async move { self.clock.within(PARTS_TIMEOUT, call).await.unwrap_or(Err(CallError::TimedOut)) })
    }
}
