//! Brings rows and objects together again: after a loss, or after joining a mesh.

use std::collections::HashSet;

use protocol::Digest;

use super::PAGE;
use super::ownership::Occasion;
use super::succession::{CLAIM_WAIT, Standing};
use crate::blobs::Listed;
use crate::blobs::object::{FOLDER, StoredObject};
use crate::meta::MetaStore;
use crate::store::{Store, StoreError};

impl Store {
    /// Lists up to `limit` blobs that have a file or an object, in digest order, and whether more follow.
    pub async fn list_stored(&self, after: Option<Digest>, limit: usize) -> Result<(Vec<Listed>, bool), StoreError> {
        let (mut page, more_files) = self.engines.blobs.list(after, limit).await?;
        let objects = self.meta().objects(after, limit)?;
        page.extend(objects.items.iter().map(|(digest, object)| Listed { digest: *digest, size: object.size }));
        page.sort_unstable();
        page.dedup_by_key(|listed| listed.digest);
        let more = more_files || objects.more || page.len() > limit;
        page.truncate(limit);
        Ok((page, more))
    }

    /// Corrects the rows of objects from a listing of the bucket, for a rebuild of a store that nobody else uses.
    /// Returns the number of this site's objects that had no row.
    pub async fn find_objects(&self, replaces_owner: bool) -> Result<u64, StoreError> {
        self.check_bucket().await?;
        let Some(objects) = &self.objects else { return Ok(0) };
        let (meta, site, mut listing) = (self.meta(), objects.site(), objects.options.bucket.list(FOLDER));
        objects.check_place().await?;
        let (mut confirmed, mut unknown) = (HashSet::new(), Vec::new());
        while let Some(listed) = listing.next().await? {
            let Some((digest, object)) = StoredObject::parse(&listed.name, listed.size) else { continue };
            if meta.object(&digest)? == Some(object) {
                confirmed.insert(object.random);
            } else if object.site == site {
                unknown.push((digest, object));
            }
        }
        let mut stored = meta.walk_objects();
        while let Some(mut page) = stored.next_page().await? {
            page.retain(|(_, object)| !confirmed.contains(&object.random));
            meta.remove_objects(page).await?;
        }
        let mut adopted = 0;
        for batch in unknown.chunks(PAGE) {
            adopted += meta.adopt_objects(batch.to_vec()).await?;
        }
        let occasion = if replaces_owner { Occasion::Rebuild } else { Occasion::Healing };
        // A damaged copy of a running site must not take its bucket.
        while let Err(error) = objects.check_owner(occasion).await {
            let now = objects.clock.monotonic();
            if !matches!(objects.succession.lock().standing, Standing::Claiming(since) if now < since + 4 * CLAIM_WAIT)
            {
                return Err(error);
            }
            tracing::info!(%error, "the rebuild waits for its claim on the bucket");
            objects.clock.sleep(super::PROBE_AGAIN).await;
        }
        Ok(adopted)
    }

    /// Takes over the objects of the metadata that this node had before it joined a mesh.
    pub async fn inherit_objects(&self, earlier: &MetaStore) -> Result<(), StoreError> {
        let (mut used, mut unused) = (earlier.walk_objects(), earlier.walk_unused_objects());
        while let Some(page) = used.next_page().await? {
            self.meta().adopt_objects(page).await?;
        }
        while let Some(page) = unused.next_page().await? {
            self.meta().add_unused(page).await?;
        }
        self.check_bucket().await
    }

    /// Replaces a blob's lost object from its file, which the caller has verified.
    pub(crate) async fn repair_object(&self, digest: &Digest) -> Result<(), StoreError> {
        let _lock = self.locks.lock(digest).await;
        self.upload_file(digest).await
    }
}
