//! The result of a download that a pull would need, found by the `HEAD` requests of a real pull. Nothing is cached or
//! recorded, and no pull limit is spent. The responses count as evidence of the upstreams' health.

use protocol::{Digest, Reference};

use crate::manifests::Intent;
use crate::route::{Request, is_outage};
use crate::{CacheError, PATIENCE, ProxiedRepository, ProxyCache, freshness};

impl ProxyCache {
    /// Fails as the pull of a manifest that is not cached would. It succeeds if the result is open.
    #[base::boxed]
    pub async fn rehearse_manifest(
        &self,
        proxied: &ProxiedRepository,
        reference: &Reference,
    ) -> Result<(), CacheError> {
        let inner = &self.0;
        proxied.check_included()?;
        let knows_digest = match reference {
            Reference::Tag(tag) => {
                let (known, _) = inner.known(proxied, tag).await?;
                if freshness::plan(proxied.settings.freshness, known) == freshness::Plan::Nothing {
                    return Err(CacheError::Pinned);
                }
                inner.last(proxied, tag)?.is_some()
            }
            Reference::Digest(digest) => inner.check_prefetched(proxied, digest).map(|()| true)?,
        };
        if let Some(why) = inner.known_absent(&proxied.key(reference)) {
            return Err(why);
        }
        // Any site may supply a known digest, and only a trusted one resolves a tag.
        let sites = if knows_digest { inner.online_sites(proxied).await } else { inner.fetchers(proxied).await };
        let direct = async { inner.describe(proxied, reference, Intent::Rehearsal).await.map(drop) };
        self.rehearse(proxied, Box::pin(direct), !sites.is_empty()).await
    }

    /// The same for a blob.
    #[base::boxed]
    pub async fn rehearse_blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<(), CacheError> {
        if !self.0.online_sites(proxied).await.is_empty() {
            return Ok(());
        }
        let direct = async {
            let size = self.size_there(proxied, digest).await?;
            size.map(drop).ok_or_else(|| CacheError::Absent(proxied.names()))
        };
        self.rehearse(proxied, Box::pin(direct), false).await
    }

    /// Other sites are not asked, because they would download. So the result is open wherever a pull would turn to them.
    async fn rehearse(
        &self,
        proxied: &ProxiedRepository,
        direct: Request<'_, Result<(), CacheError>>,
        has_sites: bool,
    ) -> Result<(), CacheError> {
        let inner = &self.0;
        if has_sites && inner.prefers_sites(proxied) {
            return Ok(());
        }
        let routed = inner.route(proxied, direct, Box::pin(async { None }));
        match inner.parts.clock.within(2 * PATIENCE, routed).await {
            Some(Err(CacheError::Upstream(error))) if has_sites && is_outage(&error) => Ok(()),
            outcome => outcome.unwrap_or(Ok(())),
        }
    }
}
