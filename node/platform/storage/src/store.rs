//! The facade over the engines: the only verified write path for blobs and for manifests, and garbage collection.
//!
//! Order of durability: staged bytes are synced before they are renamed, the rename is synced before a row points at
//! it, and a row is removed before its file. The digest's lock serializes commit and collection, so the later one sees
//! the result of the earlier. With a bucket, the upload of the object comes first (`objects`).

use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::io::Clock;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Timestamp};

use self::reported_blobs::Told;
use super::blobs::{BlobStore, BlobStoreError, OpenBlob, StagedBlob, Trash};
use super::disk_space::DiskSpace;
use super::health::Health;
use super::locks::DigestLocks;
use super::meta::{AuditContext, BlobRow, LinkBlob, MetaError, MetaStore, PublishManifest, PublishOutcome};
use super::uploads::{StagingError, Uploads};

pub use self::objects::{BlobLocation, BucketUsage, MoveReport, ObjectDownload, ObjectProgress, OpenBucketBlobs};
pub use super::verify::SmallBlobRead;
pub use api_types::node::{GcReport, ReclaimableSpace as Coming, TrashContents as InTrash};

/// Candidates examined to report waiting content, which takes a few milliseconds.
const LOOKED_AT: usize = 4096;

/// Delays between retries of a write that found the queue full. Together they outlast a full queue.
const BUSY_WAITS: [Duration; 4] =
    [Duration::from_millis(50), Duration::from_millis(150), Duration::from_millis(300), Duration::from_millis(500)];

/// An error from the store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The metadata engine.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The blob engine.
    #[error(transparent)]
    Blobs(#[from] BlobStoreError),
    /// The staging area.
    #[error(transparent)]
    Uploads(#[from] StagingError),
}

/// Grace periods before GC.
#[derive(Clone, Copy, Debug)]
pub struct Leases {
    /// A pushed or mounted blob waits this long for a manifest.
    pub blob: Duration,
    /// A blob reported to exist stays at least this long.
    pub exists: Duration,
    /// Removed bytes stay in the trash this long.
    pub trash: Duration,
    /// In a mesh, the bytes of a deleted or void manifest stay this long.
    pub hold: Duration,
}

/// The engines a store is made of.
#[derive(Clone, Debug)]
pub struct Backends {
    /// The metadata engine.
    pub meta: Arc<MetaStore>,
    /// The blob engine.
    pub blobs: Arc<dyn BlobStore>,
    /// The upload staging area.
    pub uploads: Uploads,
    /// Shared by all of them.
    pub health: Health,
    /// The ballast, for when deletes and GC lack the space to commit.
    pub room: DiskSpace,
}

/// The kind of damage found in a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// Its bytes are not there, or not as many as its row says.
    Length,
    /// The length is right, but the bytes differ or can't be read.
    Content,
}

/// The mode of a garbage collection run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GcMode {
    /// It only reports.
    Dry,
    /// Deleted content keeps its grace period, unless the disk is nearly full.
    None,
    /// Content deleted at this site is freed now.
    Now,
    /// The same, but holds end only as in an ordinary run.
    NowExceptHolds,
}

/// Everything a node keeps.
#[derive(Debug)]
pub struct Store {
    /// Notified after a change that no other site could give back, which should not wait for the hourly snapshot.
    pub early_snapshot: tokio::sync::Notify,
    engines: Backends,
    locks: DigestLocks,
    leases: Leases,
    clock: Arc<dyn Clock>,
    told: Told,
    hold_watch: Mutex<holds::HoldWatch>,
    quota_credits: Mutex<pending::QuotaCredits>,
    /// See [`Store::spare`].
    spared: Mutex<SparedBlobs>,
    damaged: Arc<damaged::DamagedBlobs>,
    objects: Option<Arc<objects::BucketBlobs>>,
}

/// Blobs that are kept without a row, because rows for them are still to come.
#[derive(Clone, Debug)]
pub enum SparedBlobs {
    /// None.
    Nothing,
    /// All there are.
    All,
    /// Those that have a row there.
    RowsOf(Arc<MetaStore>),
}

/// Whether the metadata certainly wrote nothing. After a disk or engine failure the write may appear after a restart,
/// so its bytes must stay.
fn nothing_written<T>(outcome: &Result<T, MetaError>, written: impl FnOnce(&T) -> bool) -> bool {
    match outcome {
        Ok(answer) => !written(answer),
        Err(
            MetaError::Full
            | MetaError::Busy
            | MetaError::Level(_)
            | MetaError::Content(_)
            | MetaError::Immutable(_)
            | MetaError::Overridden(_)
            | MetaError::OverQuota { .. },
        ) => true,
        Err(MetaError::ReadOnly(_) | MetaError::Unavailable(_) | MetaError::Damaged(_) | MetaError::Engine(_)) => false,
    }
}

impl Store {
    /// A store over `engines`.
    #[must_use]
    pub fn new(engines: Backends, leases: Leases, clock: Arc<dyn Clock>) -> Self {
        let (told, hold_watch) = (Told::new(clock.now()), Mutex::new(holds::HoldWatch::new(&*clock)));
        Self {
            engines,
            locks: DigestLocks::default(),
            leases,
            clock,
            told,
            hold_watch,
            quota_credits: Mutex::default(),
            spared: Mutex::new(SparedBlobs::Nothing),
            damaged: Default::default(),
            objects: None,
            early_snapshot: Default::default(),
        }
    }

    /// Protects these blobs until the next call. The next scrub after that removes any that are unneeded.
    pub fn spare(&self, spared: SparedBlobs) {
        *self.spared.lock() = spared;
    }

    fn is_spared(&self, digest: &Digest) -> bool {
        let spared = self.spared.lock().clone();
        match spared {
            SparedBlobs::Nothing => false,
            SparedBlobs::All => true,
            // Keep the blob if the lookup fails.
            SparedBlobs::RowsOf(meta) => meta.held(digest).map_or(true, |row| row.is_some()),
        }
    }

    /// Removes bytes no row points at, unless they are spared; whether it did. The caller holds the digest's lock.
    async fn remove(&self, digest: &Digest) -> Result<bool, StoreError> {
        if self.is_spared(digest) { Ok(false) } else { self.trash(digest).await }
    }

    /// Moves a blob's object, or else its file, to the trash. Returns whether it had either.
    async fn trash(&self, digest: &Digest) -> Result<bool, StoreError> {
        match self.object(digest)? {
            Some((objects, _)) => objects.trash(digest).await,
            None => Ok(self.engines.blobs.remove(digest).await?),
        }
    }

    /// The metadata engine.
    #[must_use]
    pub fn meta(&self) -> &MetaStore {
        &self.engines.meta
    }

    /// The bytes, for scrub and rebuild.
    #[must_use]
    pub fn blobs(&self) -> &dyn BlobStore {
        &*self.engines.blobs
    }

    /// The upload staging area.
    #[must_use]
    pub const fn uploads(&self) -> &Uploads {
        &self.engines.uploads
    }

    /// Whether the store may be written to.
    #[must_use]
    pub const fn health(&self) -> &Health {
        &self.engines.health
    }

    /// Wall-clock time, as the store sees it.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Ensures that a delete can commit on a full disk, by freeing the ballast if space is very low.
    pub fn make_room(&self) {
        if let Err(error) = self.engines.room.release_when_low() {
            tracing::warn!(%error, "the ballast file could not be deleted to free space");
        }
    }

    /// Whether a download fits on the disk. If not, room is made in the background. A bucket's working copy makes its own.
    pub fn request_room(&self, bytes: u64) -> bool {
        self.is_working_copy() || self.engines.room.request(bytes)
    }

    /// Notes that a download waits for the room that it has requested. Deleted content gives way to no other.
    pub fn await_room(&self, bytes: u64) {
        self.engines.room.await_room(bytes);
    }

    /// Bytes that caches must evict so that uploads are not refused soon.
    #[must_use]
    pub fn short_of_room(&self) -> u64 {
        if self.is_working_copy() { 0 } else { self.engines.room.short_by() }
    }

    /// Opens the file of a blob; `None` when this disk has none. [`Store::load`] also looks in the bucket.
    ///
    /// # Errors
    /// [`StoreError::Blobs`] when the disk fails.
    pub fn open(&self, digest: &Digest) -> Result<Option<OpenBlob>, StoreError> {
        self.touch(digest, Duration::ZERO);
        Ok(self.engines.blobs.open(digest)?)
    }

    /// Opens the tree over a blob; `None` when there is none.
    ///
    /// # Errors
    /// [`StoreError::Blobs`] when the disk fails.
    pub fn open_tree(&self, digest: &Digest) -> Result<Option<OpenBlob>, StoreError> {
        Ok(self.engines.blobs.open_tree(digest)?)
    }

    /// Mends the tree of a blob that has just matched its digest.
    pub(crate) async fn patch_tree(&self, digest: &Digest, patches: Vec<(u64, Vec<u8>)>) -> Result<(), StoreError> {
        let _lock = self.locks.lock(digest).await;
        Ok(self.engines.blobs.patch_tree(*digest, patches).await?)
    }

    /// Reads and verifies a blob of at most `most` bytes, whether or not it has a row.
    ///
    /// # Errors
    /// [`StoreError::Blobs`] when it can't be opened, or the task was lost. Unreadable bytes are
    /// [`SmallBlobRead::Damaged`].
    pub async fn read_small(&self, digest: &Digest, most: u64, scope: &TaskScope) -> Result<SmallBlobRead, StoreError> {
        if self.object(digest)?.is_some_and(|(_, object)| object.size > most) {
            return Ok(SmallBlobRead::TooLarge);
        }
        let Some(blob) = self.load(digest).await? else { return Ok(SmallBlobRead::Absent) };
        Ok(SmallBlobRead::read(blob, digest, most, scope).await.map_err(BlobStoreError::from)?)
    }

    /// Looks up a blob for a pusher who will rely on it; see [`MetaStore::hold_blob`].
    ///
    /// # Errors
    /// [`StoreError::Meta`].
    pub async fn hold(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<BlobRow>, StoreError> {
        let until = self.clock.now().plus(self.leases.exists);
        // Record this before the lookup, so that a later delete sees it.
        self.told.record(repository, digest, until, self.clock.now());
        let row = self.meta().hold_blob(repository, digest, until, until.plus(self.leases.exists)).await?;
        if row.is_none() {
            self.told.forget(repository, digest);
        }
        Ok(row)
    }

    /// An estimate of the bytes that a tight disk gets back: the recycle bin, unused blobs and the trash.
    pub async fn reclaimable(&self) -> Result<u64, StoreError> {
        let Coming { waiting, trash } = self.coming().await?;
        Ok(self.on_hold()?.bytes + waiting.bytes + trash.bytes)
    }

    /// Returns the disk space that is about to be freed.
    pub async fn coming(&self) -> Result<Coming, StoreError> {
        let waiting = self.meta().waiting(self.clock.now(), LOOKED_AT)?;
        let mut trash = self.engines.blobs.in_trash().await?;
        if let Some(objects) = &self.objects {
            objects.count_trash(&mut trash).await?;
        }
        let Trash { files, bytes, newest } = trash;
        let until = newest.map(|newest| newest.plus(self.leases.trash));
        Ok(Coming { waiting, trash: InTrash { blobs: files, bytes, until } })
    }

    /// Whether uploads are refused for lack of space, or are about to be, and only deleting content helps.
    #[must_use]
    pub fn is_tight(&self) -> bool {
        !self.is_working_copy() && self.engines.room.is_tight()
    }

    /// The time at which a blob pushed now may be collected, unless a manifest references it by then.
    #[must_use]
    pub fn lease_end(&self) -> Timestamp {
        self.clock.now().plus(self.leases.blob)
    }

    /// Whether the lease of a blob pushed at `pushed` has expired.
    #[must_use]
    pub fn is_past_lease(&self, pushed: Timestamp, now: Timestamp) -> bool {
        pushed.plus(self.leases.blob) <= now
    }

    /// The time at which content that loses its last holder now may be collected.
    #[must_use]
    pub fn due(&self) -> Timestamp {
        self.clock.now().plus(self.leases.exists)
    }

    /// Commits staged bytes as a blob of `repository`. Returns `false` if its project is absent or not the intended
    /// one. When it returns `true`, the blob survives a power cut: [`StagedBlob`] proves that its bytes are synced,
    /// [`BlobStore::commit`] renames the file and syncs its directory, and then [`MetaStore::link_blob`] commits the
    /// link in a synced transaction. With `storage.sync = off` nothing is synced.
    ///
    /// Expected refusals are checked before the bytes leave their session, which then stays for a retry. If the
    /// metadata still refuses, the session ends and the bytes are removed.
    ///
    /// # Errors
    /// [`StoreError`]; nothing is promised then, and no row points at missing bytes.
    pub async fn commit_blob(
        &self,
        staged: StagedBlob,
        (repository, project): (&RepositoryName, Option<ScopeId>),
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        self.commit_within(staged, (repository, project), None, act).await
    }

    /// Commits a blob within a project's quota: see [`LinkBlob::quota`].
    ///
    /// # Errors
    /// As [`Store::commit_blob`].
    #[base::boxed]
    pub async fn commit_within(
        &self,
        staged: StagedBlob,
        (repository, project): (&RepositoryName, Option<ScopeId>),
        quota: Option<u64>,
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        self.commit(staged, (repository, project), (self.lease_end(), quota), act).await
    }

    /// Commits a blob that this site fetched itself. No client was promised that it outlives its references.
    ///
    /// # Errors
    /// As [`Store::commit_blob`].
    #[base::boxed]
    pub async fn commit_fetched(
        &self,
        staged: StagedBlob,
        (repository, project): (&RepositoryName, Option<ScopeId>),
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let lease = self.lease_of_fetched(repository, staged.digest())?;
        self.commit(staged, (repository, project), (lease, None), act).await
    }

    /// Returns the lease of a fetched blob. An unpinned one gets time for a cache to claim it ([`Store::keep_cached`]).
    /// A pinned one gets none, like a pushed blob after its manifest: not even a full disk could end it.
    fn lease_of_fetched(&self, repository: &RepositoryName, digest: &Digest) -> Result<Timestamp, StoreError> {
        let is_named = self.meta().pinned_by(repository, digest)?.is_some();
        Ok(if is_named { self.now() } else { self.lease_end() })
    }

    /// Whether a blob arrived within `period`, which counts up to `gc.exists_lease`.
    pub fn arrived_within(&self, digest: &Digest, period: Duration) -> Result<bool, MetaError> {
        let period = period.min(self.leases.exists);
        Ok(self.meta().held(digest)?.is_some_and(|row| self.now().since(row.committed) < period))
    }

    async fn commit(
        &self,
        staged: StagedBlob,
        (repository, project): (&RepositoryName, Option<ScopeId>),
        (lease, quota): (Timestamp, Option<u64>),
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let (digest, size, root) = (*staged.digest(), staged.size(), staged.root());
        let _lock = self.locks.lock(&digest).await;
        self.engines.uploads.admit()?;
        let named = self.meta().scope(&repository.project())?;
        if named.is_none() || project.is_some() && project != named {
            return Ok(false);
        }
        self.place(staged).await?;
        let link = LinkBlob { repository: repository.clone(), project, digest, size, root, lease, quota, act };
        let linked = self.link(link).await;
        // In the trash, refused bytes would count for no quota.
        let is_refused = matches!(linked, Err(MetaError::OverQuota { .. }));
        if is_refused && self.meta().held(&digest)?.is_none() {
            self.discard(&digest).await?;
        } else if nothing_written(&linked, |linked| *linked) {
            self.leave_none(&digest).await;
        }
        Ok(linked?)
    }

    /// Links a blob, retrying while the write queue is full, since the client's upload is already complete.
    async fn link(&self, link: LinkBlob) -> Result<bool, MetaError> {
        for wait in BUSY_WAITS {
            match self.meta().link_blob(link.clone()).await {
                Err(MetaError::Busy) => self.clock.sleep(wait).await,
                outcome => return outcome,
            }
        }
        self.meta().link_blob(link).await
    }

    /// Removes bytes for which no row was written, unless they have another holder. The caller holds the digest's lock.
    async fn leave_none(&self, digest: &Digest) {
        let gone = async {
            if self.meta().held(digest)?.is_none() {
                self.remove(digest).await?;
            }
            Ok::<(), StoreError>(())
        };
        if let Err(error) = gone.await {
            tracing::warn!(%digest, %error, "an unreferenced blob file stays until the next scrub");
        }
    }

    /// Commits staged bytes to the bucket and the disk. An existing copy is kept only if it has a row and is not
    /// quarantined. The caller holds the digest's lock.
    async fn place(&self, mut staged: StagedBlob) -> Result<(), StoreError> {
        self.check_ownership().await?;
        let vouched = self.meta().held(staged.digest())?.is_some_and(|row| row.quarantined.is_none());
        let Some(objects) = &self.objects else { return Ok(self.engines.blobs.commit(staged, !vouched).await?) };
        let (digest, size, file) = (*staged.digest(), staged.size(), staged.open().map_err(BlobStoreError::from)?);
        objects.upload_rest(digest, OpenBlob { file, size }, !vouched, staged.early.take()).await?;
        self.engines.blobs.commit(staged, !vouched).await?;
        objects.track(digest, size);
        Ok(())
    }

    /// Publishes a manifest: its bytes first, then everything that follows from it in one transaction.
    ///
    /// # Errors
    /// [`StoreError`]; then nothing is promised.
    #[base::boxed]
    pub async fn publish(&self, publish: PublishManifest) -> Result<PublishOutcome, StoreError> {
        let staged = self.engines.uploads.stage(publish.bytes.clone(), &publish.digest).await?;
        let digest = publish.digest;
        let _lock = self.locks.lock(&digest).await;
        self.place(staged).await?;
        let (repository, blobs) = (publish.repository.clone(), publish.blobs.clone());
        let published = self.meta().publish_manifest(publish).await;
        if matches!(published, Ok(PublishOutcome::Done { .. })) {
            blobs.iter().for_each(|blob| self.told.forget(&repository, &blob.digest));
        }
        if nothing_written(&published, |published| matches!(published, PublishOutcome::Done { .. })) {
            self.leave_none(&digest).await;
        }
        Ok(published?)
    }

    /// Stores a manifest that another site published. Returns `false` if it is not alive. See
    /// [`MetaStore::receive_manifest`].
    #[base::boxed]
    pub async fn receive(&self, publish: PublishManifest) -> Result<bool, StoreError> {
        let staged = self.engines.uploads.stage(publish.bytes.clone(), &publish.digest).await?;
        let digest = publish.digest;
        let _lock = self.locks.lock(&digest).await;
        self.place(staged).await?;
        let received = self.meta().receive_manifest(publish).await;
        if nothing_written(&received, |received| *received) {
            self.leave_none(&digest).await;
        }
        Ok(received?)
    }

    /// Links stored bytes into another repository. Returns `false` if they or the intended project are gone. The caller
    /// must have established that they belong there.
    pub async fn link_held(
        &self,
        (repository, project): (&RepositoryName, Option<ScopeId>),
        digest: &Digest,
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(digest).await;
        let row = self.meta().held(digest)?.filter(|row| row.quarantined.is_none());
        let Some(BlobRow { size, root, .. }) = row else { return Ok(false) };
        let (lease, repository) = (self.lease_of_fetched(repository, digest)?, repository.clone());
        Ok(self.link(LinkBlob { repository, project, digest: *digest, size, root, lease, act, quota: None }).await?)
    }

    /// Links stored bytes, for a rebuild or a migration; `false` when they are not there or the project is not. Their
    /// digest was checked, and their name was listed, so it survives a power cut.
    pub async fn adopt(&self, link: LinkBlob) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(&link.digest).await;
        if self.stored_size(&link.digest)?.is_none() {
            return Ok(false);
        }
        self.upload_file(&link.digest).await?;
        Ok(self.meta().link_blob(link).await?)
    }

    /// Removes bytes no row points at; returns whether there were any.
    pub(crate) async fn remove_orphan(&self, digest: &Digest) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(digest).await;
        if self.meta().held(digest)?.is_some() || self.recovery()?.is_some() {
            return Ok(false);
        }
        self.remove(digest).await
    }
}

mod cached;
mod collection;
#[cfg(test)]
mod collection_tests;
mod damaged;
mod holds;
mod objects;
mod pending;
pub mod recovery;
mod reported_blobs;
mod second_chance;
#[cfg(test)]
mod tests;
