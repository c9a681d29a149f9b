//! Cold reads: one download of an object into the working copy, which any number of readers follow.
//!
//! A download writes metadata only to report a lost object, so followers run it too. It commits its file without the
//! digest's lock, which its readers may hold: the bytes are verified, and at worst the file outlasts its blob.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use bucket::{BucketError, ObjectReader};
use protocol::Digest;
use tokio::sync::{Semaphore, watch};

use super::{BucketBlobs, failure};
use crate::blobs::object::StoredObject;
use crate::blobs::{BlobStoreError, OpenBlob};
use crate::hasher::BlobHasher;
use crate::meta::AuditContext;
use crate::store::{Store, StoreError};

/// The most downloads that run at once, each in about a MiB of memory, and the most that run or wait.
const RUNNING: usize = 64;
const QUEUED: usize = 16_384;

/// The time for which readers are told that an object is lost, without another download.
const LOST_FOR: Duration = Duration::from_secs(60);

/// The time for which [`Store::load_and_keep`] protects a file from eviction.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The progress of a download from the bucket.
#[derive(Clone, Debug)]
pub enum ObjectProgress {
    /// The bucket has not answered.
    Waiting,
    /// The file has this many bytes, which are not verified.
    Arriving(OpenBlob, u64),
    /// The file is complete and matches its digest.
    Verified(OpenBlob),
    /// The file is in the working copy, with its tree.
    Stored(OpenBlob),
    /// The object is missing, or does not match its digest.
    Lost,
    /// The bucket or the disk failed.
    Failed(String),
}

/// A reader's view of a download from the bucket.
#[derive(Clone, Debug)]
pub struct ObjectDownload(pub watch::Receiver<ObjectProgress>);

impl ObjectDownload {
    /// Waits for a state that `is_enough` accepts, or for the end. Returns the file; `None` if the object is lost.
    pub async fn wait(&mut self, is_enough: fn(&ObjectProgress) -> bool) -> Result<Option<OpenBlob>, StoreError> {
        loop {
            let state = self.0.borrow_and_update().clone();
            let has_ended = !is_enough(&state) && self.0.changed().await.is_err();
            if !has_ended && !is_enough(&state) {
                continue;
            }
            return match state {
                ObjectProgress::Verified(blob) | ObjectProgress::Stored(blob) => Ok(Some(blob)),
                ObjectProgress::Arriving(blob, _) if !has_ended => Ok(Some(blob)),
                ObjectProgress::Lost => Ok(None),
                ObjectProgress::Failed(cause) => Err(failure(cause)),
                ObjectProgress::Waiting | ObjectProgress::Arriving(..) => Err(failure("this node is stopping")),
            };
        }
    }
}

/// The table of downloads.
#[derive(Debug)]
pub(super) struct Downloads {
    table: Mutex<HashMap<StoredObject, ObjectDownload>>,
    slots: Semaphore,
    total: AtomicU64,
}

impl Default for Downloads {
    fn default() -> Self {
        Self { table: Mutex::default(), slots: Semaphore::new(RUNNING), total: AtomicU64::new(0) }
    }
}

impl Downloads {
    pub(super) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }
}

impl BucketBlobs {
    /// Joins the download of an object, or starts it.
    fn join(self: &Arc<Self>, digest: Digest, object: StoredObject) -> Result<ObjectDownload, StoreError> {
        let mut table = self.downloads.table.lock();
        if let Some(download) = table.get(&object) {
            return Ok(download.clone());
        }
        if table.len() >= QUEUED {
            return Err(failure("too many downloads from the bucket are waiting; try again shortly"));
        }
        let (this, (progress, state)) = (Arc::clone(self), watch::channel(ObjectProgress::Waiting));
        table.insert(object, ObjectDownload(state.clone()));
        drop(table);
        self.options.scope.spawn("download from the bucket", async move {
            tokio::select! {
                () = Box::pin(this.run_download(digest, object, progress)) => {}
                () = this.options.scope.stopping() => {}
            }
        });
        Ok(ObjectDownload(state))
    }

    /// Runs a download. Dropping `progress` tells its readers that it has ended.
    async fn run_download(&self, digest: Digest, object: StoredObject, progress: watch::Sender<ObjectProgress>) {
        match self.download(&digest, &object, &progress).await {
            Ok(Some(blob)) => drop(progress.send_replace(ObjectProgress::Stored(blob))),
            Ok(None) => {
                let is_marked = self.mark_lost(digest, object).await;
                progress.send_replace(ObjectProgress::Lost);
                drop(progress);
                if is_marked {
                    self.note_lost(&digest).await;
                }
                self.clock.sleep(LOST_FOR).await;
            }
            Err(error) => {
                tracing::warn!(%digest, %error, "a blob could not be downloaded from the bucket");
                // Verified bytes are served even if the disk does not keep them.
                if !matches!(*progress.borrow(), ObjectProgress::Verified(_)) {
                    progress.send_replace(ObjectProgress::Failed(error.to_string()));
                }
            }
        }
        self.downloads.table.lock().remove(&object);
    }

    /// Copies an object into the working copy; `None` if it is lost.
    async fn download(
        &self,
        digest: &Digest,
        object: &StoredObject,
        progress: &watch::Sender<ObjectProgress>,
    ) -> Result<Option<OpenBlob>, StoreError> {
        let _slot = self.downloads.slots.acquire().await;
        // An earlier download may have ended since the reader looked.
        if let Some(blob) = self.engines.blobs.open(digest)?.filter(|blob| blob.size == object.size) {
            return Ok(Some(blob));
        }
        let mut room = self.reserve(object.size).await?;
        let root = self.engines.meta.held(digest)?.map(|row| row.root);
        let mut writer = self.engines.uploads.begin_unlisted(digest.algorithm())?.copy_of(*digest, object.size, root);
        let (reader, file) = tokio::join!(Box::pin(self.read(digest, object)), writer.share());
        let Some(mut reader) = reader? else { return Ok(None) };
        let (blob, mut written) = (OpenBlob { file: file?, size: object.size }, 0);
        progress.send_replace(ObjectProgress::Arriving(blob.clone(), 0));
        while let Some(bytes) = reader.next().await? {
            writer.append(bytes).await?;
            // Flushing would make the network wait for the disk.
            let length = blob.file.len().map_err(BlobStoreError::from)?;
            if length > std::mem::replace(&mut written, length) {
                room.shrink_to(object.size.saturating_sub(length));
                progress.send_replace(ObjectProgress::Arriving(blob.clone(), length));
            }
        }
        if !writer.agrees(digest).await? {
            let is_sound = self.verify(digest, object, u64::MAX).await?;
            return if is_sound { Err(failure("a blob was damaged on its way from the bucket")) } else { Ok(None) };
        }
        self.downloads.total.fetch_add(1, Ordering::Relaxed);
        progress.send_replace(ObjectProgress::Verified(blob.clone()));
        self.engines.blobs.commit(writer.finish(digest).await?, true).await?;
        self.track(*digest, object.size);
        Ok(Some(blob))
    }

    /// Opens an object; `None` if it is missing or has another length.
    async fn read(&self, digest: &Digest, object: &StoredObject) -> Result<Option<ObjectReader>, StoreError> {
        let opened = self.options.bucket.read(&object.key(digest), None).await;
        if matches!(opened, Err(BucketError::NotFound(_))) {
            return self.check_marker(object).await.map(|()| None);
        }
        Ok(Some(opened?).filter(|reader| reader.size() == object.size))
    }

    /// Reads an object at `rate` bytes a second, past the working copy. Returns whether it matches its digest.
    pub(crate) async fn verify(&self, digest: &Digest, object: &StoredObject, rate: u64) -> Result<bool, StoreError> {
        let Some(mut reader) = self.read(digest, object).await? else { return Ok(false) };
        let (mut hash, mut due) = (BlobHasher::new(digest.algorithm()), self.clock.monotonic());
        while let Some(bytes) = reader.next().await? {
            hash.update(&bytes);
            due += Duration::from_secs_f64(bytes.len() as f64 / rate as f64);
            if let Some(wait) = due.checked_sub(self.clock.monotonic()).filter(|wait| !wait.is_zero()) {
                self.clock.sleep(wait).await;
            }
        }
        Ok(hash.finish() == *digest)
    }

    /// Marks the blob of a lost object as damaged, so that a push or another site replaces it. Returns whether it did.
    pub(crate) async fn mark_lost(&self, digest: Digest, object: StoredObject) -> bool {
        let at = self.clock.now();
        let act = AuditContext { actor: "portolan".into(), at, request: "read".into(), via: Default::default() };
        // A follower can't write. The leader finds the damage when it gets the request.
        let marked = self.engines.meta.quarantine_object(digest, object, act).await.ok();
        if marked != Some(false) {
            tracing::error!(%digest, object = %object.key(&digest), "a blob's object is missing or damaged");
            self.damaged.record(digest);
        }
        marked == Some(true)
    }

    /// Lists a damaged blob in the quarantine, from which the next start learns of it.
    pub(crate) async fn note_lost(&self, digest: &Digest) {
        let _lock = self.locks.lock(digest).await;
        let row = self.engines.meta.held(digest).ok().flatten();
        if row.is_some_and(|row| row.quarantined.is_some())
            && let Err(error) = self.engines.blobs.quarantine(digest).await
        {
            tracing::warn!(%digest, %error, "a lost blob can't be noted: after a restart, the next scrub reports it");
        }
    }
}

impl Store {
    /// Joins or starts the download of a blob from the bucket; `None` if it has no object.
    pub fn download(&self, digest: &Digest) -> Result<Option<ObjectDownload>, StoreError> {
        self.object(digest)?.map(|(objects, object)| objects.join(*digest, object)).transpose()
    }

    /// Opens a blob, after downloading it from the bucket if the disk lacks it; `None` if neither has it.
    pub async fn load(&self, digest: &Digest) -> Result<Option<OpenBlob>, StoreError> {
        if let Some(blob) = self.open(digest)? {
            return Ok(Some(blob));
        }
        let Some(mut download) = self.download(digest)? else { return Ok(None) };
        Box::pin(download.wait(|_| false)).await
    }

    /// Like [`Store::load`], for a reader that will open the blob or its tree again soon.
    pub async fn load_and_keep(&self, digest: &Digest) -> Result<Option<OpenBlob>, StoreError> {
        let blob = self.load(digest).await?;
        self.touch(digest, KEPT_FOR);
        Ok(blob)
    }
}
