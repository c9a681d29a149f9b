//! Moves the blobs of a running node into the bucket, or back to the disk. The rows say what is left to do, so a move
//! resumes after any interruption. A copy is verified before the other one may go.

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::Digest;
use serde::Serialize;

use super::{BucketBlobs, failure};
use crate::blobs::object::UnusedState;
use crate::meta::{AuditContext, Listing, Pager};
use crate::store::{Damage, Store, StoreError};

/// Blobs moved at once.
const AT_ONCE: usize = 8;

/// The place where a node keeps its blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlobLocation {
    /// The bucket.
    Bucket,
    /// The data directory.
    Disk,
}

/// The result of a move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct MoveReport {
    /// Blobs moved.
    pub blobs: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Blobs that were found damaged or missing.
    pub damaged: u64,
}

/// The result for one blob.
enum Moved {
    Bytes(u64),
    Damaged,
    Nothing,
}

impl Store {
    fn mover(&self, to: BlobLocation) -> Result<&BucketBlobs, StoreError> {
        let objects = self.objects.as_deref().ok_or_else(|| failure("this node has no bucket: set storage.bucket"))?;
        if to == BlobLocation::Disk && objects.options.is_shared {
            return Err(failure(
                "the nodes of a site share their blobs through the bucket: unset cluster.database first",
            ));
        }
        Ok(objects)
    }

    /// Checks that the configuration allows a move.
    pub fn check_move(&self, to: BlobLocation) -> Result<(), StoreError> {
        self.mover(to).map(drop)
    }

    /// Sets where new blobs go. A move in the other direction ends.
    pub async fn set_location(&self, to: BlobLocation) -> Result<(), StoreError> {
        let objects = self.mover(to)?;
        if to == BlobLocation::Disk && self.is_working_copy() {
            let (needed, room) = (self.bytes_in_bucket().await?, objects.room());
            if needed > room {
                return Err(failure(format!(
                    "the disk is too small: the blobs have {needed} bytes, and it has room for {room}"
                )));
            }
        }
        self.meta().set_leaving_bucket(to == BlobLocation::Disk).await?;
        *objects.only_on_disk.lock() = None;
        Ok(())
    }

    async fn bytes_in_bucket(&self) -> Result<u64, StoreError> {
        let (mut objects, mut bytes) = (self.meta().walk_objects(), 0);
        while let Some((_, object)) = objects.next().await? {
            bytes += object.size;
        }
        Ok(bytes)
    }

    /// Moves all blobs to the location that is set. `progress` gets the blobs done and their total, and returns whether
    /// to go on.
    pub async fn move_blobs(
        &self,
        to: BlobLocation,
        progress: &(dyn Fn(u64, u64) -> bool + Send + Sync),
    ) -> Result<MoveReport, StoreError> {
        let (objects, meta, is_leaving) = (self.mover(to)?, self.meta(), to == BlobLocation::Disk);
        self.make_room();
        let total = if is_leaving { meta.object_count()? } else { objects.count_only_on_disk().await? };
        let (mut report, mut running, mut outcome) = (MoveReport::default(), FuturesUnordered::new(), Ok(()));
        let mut blobs = Pager::new(|last, limit| self.page_to_move(to, last.copied(), limit));
        let mut goes_on = true;
        // Moves that have begun run to their end, since they hold locks for writes that are under way.
        loop {
            goes_on &= progress(report.blobs + report.damaged, total);
            if meta.is_leaving_bucket()? != is_leaving {
                outcome = Err(failure("a move in the other direction has begun"));
            }
            while goes_on && outcome.is_ok() && running.len() < AT_ONCE {
                let Some(digest) = blobs.next().await? else { break };
                running.push(Box::pin(self.move_blob(objects, digest, to)));
            }
            match running.next().await {
                Some(Ok(Moved::Bytes(size))) => (report.blobs, report.bytes) = (report.blobs + 1, report.bytes + size),
                Some(Ok(Moved::Damaged)) => report.damaged += 1,
                Some(Ok(Moved::Nothing)) => {}
                Some(Err(error)) => outcome = Err(error),
                None => break,
            }
        }
        objects.count_only_on_disk().await?;
        outcome?;
        if is_leaving && goes_on {
            objects.empty_trash(None, &|| false).await?;
            if meta.object_count()? > 0 {
                return Err(failure("blobs were restored from the bucket's trash during the move: run it again"));
            }
        }
        Ok(report)
    }

    fn page_to_move(
        &self,
        to: BlobLocation,
        after: Option<Digest>,
        limit: usize,
    ) -> Result<Listing<Digest>, crate::meta::MetaError> {
        let digests = match to {
            BlobLocation::Bucket => self.meta().all_held(after, limit)?.items.iter().map(|it| it.0).collect(),
            BlobLocation::Disk => self.meta().objects(after, limit)?.items.iter().map(|it| it.0).collect(),
        };
        Ok(Listing::up_to(limit, digests))
    }

    async fn move_blob(&self, objects: &BucketBlobs, digest: Digest, to: BlobLocation) -> Result<Moved, StoreError> {
        match to {
            BlobLocation::Bucket => self.move_to_bucket(objects, &digest).await,
            BlobLocation::Disk => self.move_to_disk(objects, &digest).await,
        }
    }

    async fn move_to_bucket(&self, objects: &BucketBlobs, digest: &Digest) -> Result<Moved, StoreError> {
        let lock = self.locks.lock(digest).await;
        let (row, object) = (self.meta().held(digest)?, self.meta().object(digest)?);
        let Some(row) = row.filter(|row| row.quarantined.is_none() && object.is_none()) else {
            return Ok(Moved::Nothing);
        };
        // One failed read is no reason to quarantine a blob.
        if objects.sound_file(digest).await?.is_some() || objects.sound_file(digest).await?.is_some() {
            self.upload_file(digest).await?;
            objects.only_on_disk.lock().iter_mut().for_each(|count| *count = count.saturating_sub(1));
            return Ok(Moved::Bytes(row.size));
        }
        drop(lock);
        let act =
            AuditContext { actor: "portolan".into(), at: self.now(), request: "move".into(), via: Default::default() };
        let is_damaged = self.quarantine(digest, &row, Damage::Content, act).await?;
        Ok(if is_damaged { Moved::Damaged } else { Moved::Nothing })
    }

    async fn move_to_disk(&self, objects: &BucketBlobs, digest: &Digest) -> Result<Moved, StoreError> {
        let _lock = self.locks.lock(digest).await;
        let Some(object) = self.meta().object(digest)? else { return Ok(Moved::Nothing) };
        if objects.sound_file(digest).await?.is_none() {
            objects.discard(digest).await?;
            if self.load(digest).await?.is_none() {
                // Whatever is left of the object stays in the bucket, for inspection.
                self.meta().remove_objects(vec![(*digest, object)]).await?;
                return Ok(Moved::Damaged);
            }
            if self.engines.blobs.open_afresh(digest)?.is_none() {
                return Err(failure(format!("{digest} could not be stored on the disk: see the node's log")));
            }
        }
        // A reader's download may have renamed the file, and not yet synced its directory.
        if let Some(mut download) = self.download(digest)? {
            download.wait(|_| false).await?;
        }
        objects.working_copy.forget(digest);
        self.meta().release_object(*digest, UnusedState::Deleting).await?;
        Ok(Moved::Bytes(object.size))
    }
}
