//! The cache's part in replication policies: it resolves their tags, and keeps their images from eviction.

use std::sync::Arc;

use model::{ProjectEntry, ProxySettings, cache_policy};
use protocol::placement::PlacedSite;
use protocol::record::RecordKind;
use protocol::record::governed::ObservedTag;
use protocol::record::value::Value;
use protocol::{Digest, Reference, Tag};
use storage::store::StoreError;

use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

impl ProxiedRepository {
    /// The same repository for downloads that an administrator ordered.
    pub fn prefetching(self) -> Self {
        Self { only_prefetched: false, ..self }
    }
}

impl ProxyCache {
    /// Asks the upstream for a tag, regardless of the project's freshness setting, and caches its manifest.
    pub async fn revalidate(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Digest, CacheError> {
        let plan = self.plan(proxied, tag).await?;
        let cached = plan.known.filter(|_| plan.is_here).map(|(digest, _)| digest);
        Ok(self.0.fetch(proxied, &Reference::Tag(tag.clone()), cached).await?.digest)
    }

    /// The newest version of a tag that this site or a trusted one has recorded.
    pub fn observed(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Option<ObservedTag>, CacheError> {
        self.0.observed(proxied, tag)
    }
}

impl Inner {
    pub(super) fn observed(&self, proxied: &ProxiedRepository, tag: &Tag) -> Result<Option<ObservedTag>, CacheError> {
        let mut heads = Vec::new();
        for repository in proxied.repositories() {
            let topic = Self::topic(proxied, repository, tag);
            heads.extend(self.parts.store.meta().heads(&topic).map_err(StoreError::from)?);
        }
        heads.retain(|head| {
            head.record.author() == self.parts.store.meta().author() || self.is_trusted(proxied, &head.record.author())
        });
        let all = heads.iter().filter_map(|head| match Value::read(RecordKind::UPSTREAM_TAG, head.value.as_deref()?) {
            Ok(Value::Observed(observed)) => Some(observed),
            _ => None,
        });
        Ok(all.max_by_key(|observed| observed.at))
    }

    /// A project's settings, with a pin for each image that a policy wants at this site. A disabled policy keeps its pins.
    pub(super) fn with_policy_pins(&self, project: &ProjectEntry) -> Option<Arc<ProxySettings>> {
        let (mut settings, meta) = (project.proxied.clone()?, self.parts.store.meta());
        let (rules, trust) = (self.parts.model.placement_rules(), meta.trust());
        let here = trust.grant(&meta.membership().grant).map(|grant| PlacedSite {
            key: grant.node,
            name: grant.site.clone(),
            labels: grant.labels.clone().into(),
            absent: false,
            ranks_last: false,
        });
        for rule in rules.of_project(project) {
            if here.as_ref().is_none_or(|here| rule.selects_site(here)) {
                let pins = cache_policy::images(rule.policy()).map(|(path, tag)| format!("{path}:{tag}"));
                Arc::make_mut(&mut settings).pins.extend(pins);
            }
        }
        Some(settings)
    }
}
