//! The usage and health of each upstream. State: [`Uses`], counted since the node started.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use api_types::inspect::{UpstreamRateLimit, UpstreamUsage};
use base::cost::Mutex;
use client::Allowance;
use model::UpstreamEntry;

use crate::{ProxiedRepository, ProxyCache};

/// See [`crate::Totals`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CacheUse {
    pub(super) hits: u64,
    pub(super) misses: u64,
    pub(super) served: u64,
}

/// Counters by upstream id. A cache does not know which upstream sent an item, so a project counts for its first one.
#[derive(Debug, Default)]
pub(super) struct Uses(Mutex<BTreeMap<Option<u32>, CacheUse>>);

impl Uses {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Option<u32>, CacheUse>> {
        self.0.lock()
    }

    fn count(&self, proxied: &ProxiedRepository, count: impl FnOnce(&mut CacheUse)) {
        if !proxied.is_uncounted {
            count(self.all().entry(proxied.upstreams.first().map(|upstream| upstream.id)).or_default());
        }
    }

    /// Counts a request served from the cache, with a blob of `bytes` bytes or with a manifest.
    pub(super) fn hit(&self, proxied: &ProxiedRepository, bytes: u64) {
        self.count(proxied, |used| (used.hits, used.served) = (used.hits + 1, used.served.saturating_add(bytes)));
    }

    /// Counts a request that needs an upstream.
    pub(super) fn miss(&self, proxied: &ProxiedRepository) {
        self.count(proxied, |used| used.misses += 1);
    }

    /// Counts a blob that is served while it downloads.
    pub(super) fn served(&self, proxied: &ProxiedRepository, bytes: u64) {
        self.count(proxied, |used| used.served = used.served.saturating_add(bytes));
    }

    pub(super) fn total(&self) -> CacheUse {
        self.all().values().fold(CacheUse::default(), |all, one| CacheUse {
            hits: all.hits + one.hits,
            misses: all.misses + one.misses,
            served: all.served.saturating_add(one.served),
        })
    }
}

impl ProxyCache {
    /// The state and use of an upstream, without its projects.
    pub fn usage(&self, upstream: &UpstreamEntry) -> UpstreamUsage {
        let used = self.0.numbers.uses.all().get(&Some(upstream.id)).copied().unwrap_or_default();
        let (fetched_bytes, requests) = self.0.clients.totals(|id| id == upstream.id);
        let connections = self.0.clients.open(upstream).map_or(0, |client| client.standing().connections);
        let health = self.health(upstream);
        let limit =
            |Allowance { limit, remaining, window }| UpstreamRateLimit { limit, remaining, window_seconds: window };
        UpstreamUsage {
            id: upstream.id,
            name: upstream.name.clone(),
            healthy: health.is_healthy(),
            checked_seconds_ago: health.age.map(|age| age.as_secs()),
            problem: health.problem().map(ToString::to_string),
            paused_seconds: health.pause.map(|left| left.as_secs().max(1)),
            rate_limit: health.allowance.map(limit),
            connections,
            requests,
            hits: used.hits,
            misses: used.misses,
            served_bytes: used.served,
            fetched_bytes,
            saved_bytes: used.served.saturating_sub(fetched_bytes),
            projects: Vec::new(),
        }
    }
}
