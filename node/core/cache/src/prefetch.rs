//! Prefetching: fetches a whole image for its project's platforms, with its referrers.

use std::collections::BTreeSet;

use api_types::images::PrefetchReport as Prefetched;
use jobs::JobHandle;
use protocol::{Digest, Manifest, Reference};
use storage::meta::StoredManifest;
use storage::store::StoreError;

use crate::blobs::{CachedBlob, failed};
use crate::manifests::CachedManifest;
use crate::platforms::select_children;
use crate::{CacheError, ProxiedRepository, ProxyCache};

/// The most manifests of one image: an index, its children and their referrers.
const MOST: usize = 1000;

impl ProxyCache {
    /// Fetches a whole image, regardless of the project's freshness setting.
    ///
    /// # Errors
    /// [`CacheError`]; content fetched so far stays cached.
    pub async fn prefetch(
        &self,
        proxied: &ProxiedRepository,
        reference: &Reference,
        job: &JobHandle,
    ) -> Result<Prefetched, CacheError> {
        proxied.check_included()?;
        let proxied = &ProxiedRepository { only_prefetched: false, ..proxied.clone() };
        let mut fetched = Prefetched::default();
        let first = match reference {
            Reference::Digest(digest) => *digest,
            Reference::Tag(_) => self.0.fetch(proxied, reference, None).await?.digest,
        };
        let (mut seen, mut waiting) = (BTreeSet::from([first]), vec![first]);
        while let Some(digest) = waiting.pop() {
            let served = self.manifest(proxied, &Reference::Digest(digest), false).await?;
            let CachedManifest::Here(StoredManifest { bytes, media_type, .. }) = served.found else { continue };
            let Some(manifest) = self.0.parse(bytes.clone(), media_type).await else { continue };
            if !self.0.index().has(&proxied.scope, &digest) {
                return Err(CacheError::Here(format!("the cache has no room for the manifest {digest}")));
            }
            fetched.manifests += 1;
            job.log(format!("manifest {digest}"));
            self.fetch_blobs(proxied, &manifest, &mut fetched, job).await?;
            let referrers = self.referrers(proxied, &digest).await.unwrap_or_default();
            let platforms = BTreeSet::from_iter(proxied.settings.platforms.iter().cloned());
            let mut children: Vec<_> = manifest.children().iter().map(|child| child.digest).collect();
            if manifest.kind().is_index() && !platforms.is_empty() {
                let wanted = platforms.len();
                let chosen =
                    self.0.parts.scope.run_blocking("choose platforms", move || select_children(&bytes, &platforms));
                let chosen = chosen.await?.unwrap_or_default();
                if digest == first {
                    fetched.missing_platforms = (wanted - chosen.matched.len()) as u64;
                }
                children = chosen.placed;
            }
            let more = children.into_iter().chain(referrers.iter().map(|one| one.digest));
            for next in more {
                if seen.len() < MOST && seen.insert(next) {
                    waiting.push(next);
                }
            }
        }
        Ok(fetched)
    }

    /// Fetches a manifest's blobs three at a time, so that one waits for the uplink while another is written.
    async fn fetch_blobs(
        &self,
        proxied: &ProxiedRepository,
        of: &Manifest,
        fetched: &mut Prefetched,
        job: &JobHandle,
    ) -> Result<(), CacheError> {
        let blobs: Vec<Digest> = of.blobs().map(|blob| blob.digest).collect();
        for some in blobs.chunks(3) {
            job.progress(fetched.blobs + fetched.here, None, "blobs");
            let one = |at: usize| async move {
                match some.get(at) {
                    Some(digest) => self.fetch_blob(proxied, digest).await,
                    None => Ok(Prefetched::default()),
                }
            };
            let (a, b, c) = tokio::join!(one(0), one(1), one(2));
            for came in [a?, b?, c?] {
                fetched.blobs += came.blobs;
                fetched.bytes += came.bytes;
                fetched.here += came.here;
            }
        }
        Ok(())
    }

    /// Fetches a blob to its end, unless it is cached.
    pub async fn fetch_blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<Prefetched, CacheError> {
        let row = self.0.parts.store.meta().blob(&proxied.repository, digest).await;
        let row = row.map_err(|error| CacheError::from(StoreError::from(error)))?;
        let here = Prefetched { here: 1, ..Prefetched::default() };
        if let Some(row) = row.filter(|row| row.quarantined.is_none()) {
            self.hit(proxied, digest, row.size);
            return Ok(here);
        }
        match self.blob(proxied, digest).await? {
            CachedBlob::Linked => Ok(here),
            CachedBlob::Downloading(follower) => {
                let blob = follower.whole().await.map_err(|error| failed(error, proxied))?;
                Ok(Prefetched { blobs: 1, bytes: blob.size, ..Prefetched::default() })
            }
        }
    }
}
