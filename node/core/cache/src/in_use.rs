//! The cache's part in keeping the images that are in use at this site: none of them is evicted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use protocol::record::ScopeId;
use protocol::{Digest, Tag};

use crate::{CacheError, ProxiedRepository, ProxyCache};

impl ProxyCache {
    /// Suspends eviction until the first call of [`ProxyCache::set_images_in_use`].
    pub fn await_images_in_use(&self) {
        self.0.awaits_in_use.store(true, Ordering::SeqCst);
    }

    /// Replaces the manifests that stay with their parts and signatures, by project.
    pub fn set_images_in_use(&self, mut images: BTreeMap<ScopeId, BTreeSet<Digest>>) {
        self.0.parts.model.read(|snapshot| {
            images.retain(|scope, _| snapshot.project_of(scope).is_some_and(|project| project.proxied.is_some()));
        });
        if self.0.index().set_in_use(images) {
            self.0.has_new_pins.store(true, Ordering::SeqCst);
        }
        self.0.awaits_in_use.store(false, Ordering::SeqCst);
    }

    /// Adds one such manifest, until they are replaced.
    pub fn add_image_in_use(&self, proxied: &ProxiedRepository, image: Digest) {
        if self.0.index().add_in_use(proxied.scope, image) {
            self.0.has_new_pins.store(true, Ordering::SeqCst);
        }
    }

    /// Enters a stored manifest, or a blob of this size, if a crash has left it out of the index. Its lease would
    /// otherwise end, since nobody pulls an image that keeps running.
    pub async fn index_stored(
        &self,
        proxied: &ProxiedRepository,
        digest: &Digest,
        blob_size: Option<u64>,
    ) -> Result<(), CacheError> {
        if proxied.repositories().any(|name| self.0.index().lists((proxied.scope, name), digest)) {
            return Ok(());
        }
        match blob_size {
            Some(size) => self.0.record(|index, now| index.blob(proxied.whose(), *digest, size, now)),
            None => drop(self.0.local(proxied, digest).await?),
        }
        Ok(())
    }

    /// Whether the upstream has deleted a tag, and the project follows such deletes.
    pub fn is_tag_deleted(&self, proxied: &ProxiedRepository, tag: &Tag) -> bool {
        !proxied.settings.local_on_not_found && self.0.index().is_tag_deleted(proxied.whose(), tag)
    }
}
