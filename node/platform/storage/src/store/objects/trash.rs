//! The trash of the bucket. An object goes there by a change of its row, and is later deleted in a batch.

use std::time::Duration;

use protocol::Digest;

use super::BucketBlobs;
use super::ownership::Occasion;
use crate::blobs::Trash;
use crate::blobs::object::{UnusedObject, UnusedState};
use crate::store::StoreError;

/// Objects deleted with one request.
const BATCH: usize = 1000;

/// The time after which an upload that was not committed counts as abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(24 * 3600);

impl BucketBlobs {
    /// Moves a blob's object to the trash, and deletes its file. The caller holds the digest's lock.
    pub(in crate::store) async fn trash(&self, digest: &Digest) -> Result<bool, StoreError> {
        let was_there = self.engines.meta.release_object(*digest, UnusedState::Trashed(self.clock.now())).await?;
        self.discard(digest).await.map(|_| was_there)
    }

    /// Adds the objects in the trash to `trash`.
    pub(in crate::store) async fn count_trash(&self, trash: &mut Trash) -> Result<(), StoreError> {
        let mut objects = self.engines.meta.walk_unused_objects();
        while let Some(unused) = objects.next().await? {
            unused.trashed().into_iter().for_each(|at| trash.add(at, unused.object.size));
        }

        Ok(())
    }

    /// Deletes abandoned uploads, and trash that is older than `ttl`; `None`: all trash. Returns number and bytes.
    pub(in crate::store) async fn empty_trash(
        &self,
        ttl: Option<Duration>,
        stop: &(dyn Fn() -> bool + Send + Sync),
    ) -> Result<(u64, u64), StoreError> {
        let (meta, now) = (&self.engines.meta, self.clock.now());
        let is_leaving = meta.is_leaving_bucket()?;
        let is_due = |unused: &UnusedObject| match unused.state {
            UnusedState::Uploading(at) => is_leaving || at.plus(ABANDONED_AFTER) <= now,
            UnusedState::Trashed(at) => ttl.is_none_or(|ttl| at.plus(ttl) <= now),
            UnusedState::Deleting => true,
        };
        let (mut objects, mut due, mut deleted) = (meta.walk_unused_objects(), Vec::new(), (0, 0));
        let mut is_at_end = false;
        while !is_at_end && !stop() {
            let page = objects.next_page().await?;
            is_at_end = page.is_none();
            due.extend(page.into_iter().flatten().filter(is_due));
            while due.len() >= BATCH || (is_at_end && !due.is_empty()) {
                if !self.await_succession(stop).await? {
                    return Ok(deleted);
                }
                let rest = due.split_off(due.len().min(BATCH));
                let batch = meta.begin_deleting(std::mem::replace(&mut due, rest)).await?;
                self.delete(&batch).await?;
                deleted.0 += batch.len() as u64;
                deleted.1 += batch.iter().map(|unused| unused.object.size).sum::<u64>();
            }
        }
        Ok(deleted)
    }

    async fn delete(&self, batch: &[UnusedObject]) -> Result<(), StoreError> {
        let keys: Vec<_> = batch.iter().map(|unused| unused.object.key(&unused.digest)).collect();
        self.check_owner(Occasion::Batch).await?;
        self.options.bucket.delete(&keys).await?;
        let gone = batch.iter().map(|unused| (unused.digest, unused.object)).collect();
        Ok(self.engines.meta.remove_objects(gone).await?)
    }
}
