//! Fills a cache from a file or a bundle. Such images are not evicted until another takes their tags, or they are deleted.

use protocol::descriptor::Descriptor;
use protocol::manifest::Manifest;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use storage::meta::StoredManifest;
use storage::store::StoreError;

use crate::signatures::{subject_of, tags_about};
use crate::{CacheError, ProxiedRepository, ProxyCache};

/// The filled part of the index. Unlike the index's file, the metadata has snapshots, and reaches a site's other nodes.
pub(super) const SETTING: &str = "cache.filled";

impl ProxyCache {
    /// Adds the filled images that the index's file lacks. Call it before the first use.
    pub async fn restore_fills(&self) -> Result<(), StoreError> {
        let parts = &self.0.parts;
        if let Some(saved) = parts.store.meta().setting(SETTING)? {
            let merged = std::mem::take(&mut *self.0.index()).merged_bytes(parts.decode_index(&saved));
            *self.0.index() = parts.decode_index(&merged);
            *self.0.saved_fills.lock().await = saved;
        }
        Ok(())
    }

    /// Caches a manifest whose blobs are in the repository. Each tag has the time of its answer, and yields to a later
    /// one. Returns the missing blobs instead, if there are any. [`ProxyCache::save`] makes it durable.
    pub async fn fill(
        &self,
        proxied: &ProxiedRepository,
        stored: &StoredManifest,
        parsed: &Manifest,
        tags: &[(Tag, Timestamp)],
    ) -> Result<Vec<Digest>, CacheError> {
        proxied.check_included()?;
        let (inner, mut missing, StoredManifest { digest, media_type, bytes }) = (&self.0, Vec::new(), stored);
        let now = inner.parts.clock.now();
        let is_current = |at| now.since(at).as_secs() == 0;
        let _no_eviction = inner.evicting.lock().await;
        for blob in parsed.blobs() {
            let mut is_here = false;
            for name in proxied.repositories() {
                let row = inner.parts.store.meta().blob(name, &blob.digest).map_err(StoreError::from)?;
                if row.is_some_and(|row| row.quarantined.is_none() && row.size == blob.size) {
                    inner.record(|index, now| index.blob((proxied.scope, name), blob.digest, blob.size, now));
                    is_here = true;
                }
            }
            missing.extend((!is_here && !blob.media_type.is_non_distributable()).then_some(blob.digest));
        }
        if !missing.is_empty() {
            return Ok(missing);
        }
        inner.try_cache(proxied, digest, bytes, media_type).await?;
        let mut replaced = Vec::new();
        for (tag, at) in tags {
            let last = inner.index().last_answer(proxied.whose(), tag);
            if last.is_none_or(|last| last.at < *at || last.at == *at && last.digest != *digest) {
                replaced.extend(last.map(|last| last.digest));
                inner.set_tag(proxied, tag, *digest, inner.parts.clock.now().min(*at)).await;
                inner.index().last_answer(proxied.whose(), tag).ok_or(crate::index::Crowded)?;
                // Version 0.4 finds a tag only by its record. A record can't have a bundle's earlier time.
                if is_current(*at) {
                    inner.observe(proxied, tag, *digest).await;
                }
            }
        }
        let subject = parsed.subject().map(|it| it.digest);
        if let Some(subject) = subject {
            let mut listed = inner.last_referrers(proxied, &subject).await.unwrap_or_default();
            listed.retain(|it| it.digest != *digest);
            let (artifact_type, annotations) = (parsed.artifact_type().cloned(), parsed.annotations().clone());
            listed.push(Descriptor {
                media_type: media_type.clone(),
                digest: *digest,
                size: bytes.len() as u64,
                artifact_type,
                annotations,
            });
            inner.remember_referrers(proxied, &subject, &listed).await;
        }
        inner.record(|index, _| {
            // The file has all the signatures that this site will see.
            for tag in tags_about(digest) {
                if index.last_answer(proxied.whose(), &tag).is_none() {
                    index.tag_deleted(proxied.whose(), &tag);
                }
            }
            // An attachment stays as long as its image.
            if subject.is_none() && tags.iter().all(|(tag, _)| subject_of(tag).is_none()) {
                index.set_filled(&proxied.scope, *digest, &replaced);
            }
        });
        inner.absent.lock().clear();
        Ok(missing)
    }

    /// Caches the manifest of another platform, which comes with its configuration and without its layers.
    pub async fn fill_sibling(
        &self,
        proxied: &ProxiedRepository,
        stored: &StoredManifest,
        parsed: &Manifest,
    ) -> Result<(), CacheError> {
        if let Some(config) = parsed.config() {
            self.index_stored(proxied, &config.digest, Some(config.size)).await?;
        }
        self.0.try_cache(proxied, &stored.digest, &stored.bytes, &stored.media_type).await
    }

    /// Writes the index, and gives new content its long leases.
    pub async fn save(&self) -> Result<(), CacheError> {
        self.0.parts.store.early_snapshot.notify_one();
        if self.0.renew_leases().await {
            Ok(())
        } else {
            Err(CacheError::Here("the cache's index can't be saved".into()))
        }
    }

    /// One filled image of each cache that has any.
    #[must_use]
    pub fn first_filled(&self) -> Vec<(RepositoryName, Digest)> {
        self.0.index().first_filled()
    }

    /// The cached manifests of a repository, with their parts.
    #[must_use]
    pub fn manifests(&self, proxied: &ProxiedRepository) -> Vec<(Digest, Vec<Digest>)> {
        self.0.index().manifests(proxied.whose())
    }

    /// The served tags of a cached manifest, with the times of their last answers.
    #[must_use]
    pub fn tags_of(&self, proxied: &ProxiedRepository, digest: &Digest) -> Vec<(Tag, Timestamp)> {
        let mut tags = self.0.index().answers_for(proxied.whose(), digest);
        tags.retain(|(tag, _)| !self.0.is_tag_deleted(proxied, tag));
        tags
    }
}
