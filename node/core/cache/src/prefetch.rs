//! Downloads that no client reads.

use protocol::Digest;
use storage::store::StoreError;

use crate::blobs::{CachedBlob, failed};
use crate::{CacheError, ProxiedRepository, ProxyCache};

impl ProxyCache {
    /// Fetches a blob to its end, and returns its size; `None` if it was cached.
    pub async fn fetch_blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<Option<u64>, CacheError> {
        let row = self.0.parts.store.meta().blob(&proxied.repository, digest).await;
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
