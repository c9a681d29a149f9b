//! This site's own state, for its reports and its answers to other sites.

use std::collections::{BTreeMap, BTreeSet};

use api_types::in_use::InUseFigures;
use content::ArtifactError;
use futures::future::BoxFuture;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use site_state::{KeptDigest, LocalState, LocalTags, LocalUse, PolicyKey, PolicyReport, ServedTag};
use storage::meta::MetaError;

use crate::{KeptVersion, Placement};

impl LocalState for Placement {
    fn version(&self) -> String {
        self.confirmed_version()
    }

    fn await_comparison(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.catch_up())
    }

    fn await_routine_comparison(&self) -> BoxFuture<'_, bool> {
        Box::pin(self.catch_up_routinely())
    }

    fn bases(&self, sites: &[NodeKey]) -> BTreeMap<(NodeKey, PolicyKey), u64> {
        self.policy_bases(sites)
    }

    fn progress(&self, key: &PolicyKey, is_shown: &dyn Fn(&ScopeId) -> bool) -> Option<PolicyReport> {
        self.policy_report(key, is_shown)
    }

    fn progress_for(&self, authority: &NodeKey) -> Vec<(u64, PolicyKey, PolicyReport)> {
        self.policy_reports(authority)
    }

    fn start_policies<'a>(&'a self, policies: &'a [(PolicyKey, Timestamp)], at: Timestamp) -> BoxFuture<'a, ()> {
        Box::pin(self.start_once_known(policies, at))
    }

    fn served_tag<'a>(
        &'a self,
        name: &'a RepositoryName,
        tag: &'a Tag,
    ) -> BoxFuture<'a, Result<ServedTag, ArtifactError>> {
        Box::pin(self.served_tag_here(name, tag))
    }

    fn served_tags(&self) -> BoxFuture<'_, LocalTags> {
        Box::pin(self.served_tags_here())
    }

    fn used_images<'a>(&'a self, blocked: &'a BTreeSet<Digest>) -> BoxFuture<'a, Result<LocalUse, MetaError>> {
        Box::pin(self.use_here(blocked))
    }

    fn set_figures(&self) -> Option<InUseFigures> {
        self.in_use_figures()
    }

    fn kept_digests(&self) -> BoxFuture<'_, Result<Vec<KeptDigest>, MetaError>> {
        let kept = |KeptVersion { scope, repository, digest, .. }| KeptDigest {
            scope,
            digest,
            is_cached: self.cache.proxied(&repository).is_some(),
        };
        Box::pin(async move { Ok(self.all_kept_versions().await?.into_iter().map(kept).collect()) })
    }
}
