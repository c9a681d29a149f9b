//! Downloads that no client reads.

use client::UpstreamError;
use protocol::{Digest, Reference};
use storage::store::StoreError;

use crate::blobs::{CachedBlob, failed};
use crate::{CacheError, ProxiedRepository, ProxyCache};

impl ProxyCache {
    /// Whether the source of an image lacks one of its manifests: the image came from a file, or the upstream's last answer
    /// was 404. For another platform 403 counts too, which a gate answers, and so does a pull limit that is half used: the
    /// rest is for clients.
    #[must_use]
    pub fn source_lacks(
        &self,
        proxied: &ProxiedRepository,
        image: &Digest,
        manifest: &Digest,
        is_sibling: bool,
    ) -> bool {
        let is_filled = self.0.index().is_filled(&proxied.scope, image);
        if is_filled || is_sibling && self.is_short_of_pulls(proxied) {
            return true;
        }
        match self.0.absent.lock().get(&proxied.key(&Reference::Digest(*manifest))) {
            Some((_, CacheError::Absent(_))) => true,
            Some((_, CacheError::Upstream(UpstreamError::Denied { status: 403, .. }))) if is_sibling => true,
            Some(_) | None => false,
        }
    }

    fn is_short_of_pulls(&self, proxied: &ProxiedRepository) -> bool {
        let mut own = self.standings().into_iter().filter(|(it, _)| proxied.settings.upstreams.contains(&it.id));
        own.any(|(_, statistics)| statistics.allowance.is_some_and(|it| it.remaining < it.limit / 2))
    }

    /// Fetches a blob to its end, and returns its size; `None` if it was cached.
    pub async fn fetch_blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<Option<u64>, CacheError> {
        let row = self.0.parts.store.meta().blob(&proxied.repository, digest);
        let row = row.map_err(|error| CacheError::from(StoreError::from(error)))?;
        if let Some(row) = row.filter(|row| row.quarantined.is_none()) {
            self.hit(proxied, digest, row.size);
            return Ok(None);
        }
        match self.blob(proxied, digest).await? {
            CachedBlob::Linked => Ok(None),
            CachedBlob::Downloading(follower) => {
                let blob = follower.whole().await.map_err(|error| failed(error, proxied))?;
                Ok(Some(blob.size))
            }
        }
    }
}
