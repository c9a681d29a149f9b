//! The cache's part in keeping the images that are in use at this site: none of them is evicted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag};

use crate::Inner;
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

    /// Whether the upstream has deleted a tag, and nothing keeps it.
    pub fn is_tag_deleted(&self, proxied: &ProxiedRepository, tag: &Tag) -> bool {
        self.0.is_tag_deleted(proxied, tag)
    }

    /// The images that their upstream has deleted, and that a set, a pin or a policy keeps.
    #[must_use]
    pub fn kept_after_deletion(&self) -> Vec<String> {
        let deleted = self.0.index().deleted_tags();
        let is_kept = |(name, tag): &(RepositoryName, Tag)| {
            self.proxied(name).is_some_and(|it| !it.settings.local_on_not_found && self.0.outlives_deletion(&it, tag))
        };
        deleted.into_iter().filter(is_kept).map(|(name, tag)| format!("{name}:{tag}")).collect()
    }
}

impl Inner {
    pub(super) fn is_tag_deleted(&self, proxied: &ProxiedRepository, tag: &Tag) -> bool {
        let is_deleted = self.index().is_tag_deleted(proxied.whose(), tag);
        is_deleted && !self.outlives_deletion(proxied, tag)
    }

    /// Whether a tag has a reason to be served after its upstream has deleted it.
    pub(super) fn outlives_deletion(&self, proxied: &ProxiedRepository, tag: &Tag) -> bool {
        let project = self.parts.model.read(|snapshot| snapshot.project_of(&proxied.scope).cloned());
        let settings =
            project.and_then(|project| self.with_policy_pins(&project)).unwrap_or_else(|| proxied.settings.clone());
        settings.local_on_not_found || self.index().keeps_tag(proxied.whose(), tag, crate::eviction::pinned(&settings))
    }
}
