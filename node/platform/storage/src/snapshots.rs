//! Snapshots of a running node's metadata: takes them off the async threads, and knows whether one is needed.

use std::path::PathBuf;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::io::FileSystem;

use super::meta::MetaError;
use super::meta::redb::{MetaStore, SnapshotFolder};
use super::store::Store;

pub use crate::backup::bucket_snapshots::BucketSnapshots;

/// The interval for checking the newest snapshot for damage while nothing is committed.
const CHECK_EVERY: Duration = Duration::from_secs(24 * 3600);

/// Takes and keeps snapshots of one engine, one at a time. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Snapshots {
    meta: Arc<MetaStore>,
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    kept: usize,
    scope: TaskScope,
    last: Arc<Mutex<Option<LastSnapshot>>>,
    /// Held while a snapshot is written.
    turn: Arc<Mutex<()>>,
    bucket: Option<(Arc<BucketSnapshots>, Arc<Store>)>,
    /// The time of the last upload, and the commits of this process that it holds.
    published: Arc<Mutex<Option<(Timestamp, u64)>>>,
}

/// This process's knowledge of the newest snapshot.
#[derive(Clone, Copy, Debug)]
struct LastSnapshot {
    /// It holds at least this many commits of the process.
    commits: u64,
    /// The time in its file's name.
    named: Option<Timestamp>,
    /// The time it was written, or read and found intact.
    checked: Timestamp,
    /// The last time it was found to hold all commits.
    current: Timestamp,
}

impl Snapshots {
    /// Keeps `kept` snapshots in `dir`. The blocking work runs in `scope`.
    #[must_use]
    pub fn new(meta: Arc<MetaStore>, fs: Arc<dyn FileSystem>, dir: PathBuf, kept: usize, scope: TaskScope) -> Self {
        Self {
            meta,
            fs,
            dir,
            kept,
            scope,
            last: Arc::default(),
            turn: Arc::default(),
            bucket: None,
            published: Arc::default(),
        }
    }

    /// Lets [`Snapshots::publish`] copy snapshots to the bucket of `store`.
    #[must_use]
    pub fn with_bucket(self, bucket: BucketSnapshots, store: Arc<Store>) -> Self {
        Self { bucket: Some((Arc::new(bucket), store)), ..self }
    }

    /// The disk that holds the snapshots.
    #[must_use]
    pub fn file_system(&self) -> Arc<dyn FileSystem> {
        Arc::clone(&self.fs)
    }

    fn last(&self) -> MutexGuard<'_, Option<LastSnapshot>> {
        self.last.lock()
    }

    fn newest_name(&self) -> Option<Timestamp> {
        SnapshotFolder::read(&*self.fs, &self.dir).ok()?.newest_time()
    }

    /// See [`MetaStore::snapshot`].
    pub async fn take(&self, now: Timestamp) -> Result<(), MetaError> {
        let this = self.clone();
        let work = move || {
            let _turn = this.turn.lock();
            let commits = *this.meta.commits().borrow();
            let taken = this.meta.snapshot(&this.dir, now, this.kept);
            let last = LastSnapshot { commits, named: this.newest_name(), checked: now, current: now };
            *this.last() = taken.is_ok().then_some(last);
            taken
        };
        self.scope.run_blocking("snapshot", work).await.map_err(|lost| MetaError::Engine(lost.to_string()))?
    }

    /// Makes the next [`Snapshots::take_if_needed`] read the files, even if nothing was committed.
    pub fn distrust_newest(&self) {
        *self.last() = None;
    }

    /// Like [`Snapshots::take`], but reads no file if nothing was committed since a recent snapshot.
    pub async fn take_if_needed(&self, now: Timestamp) -> Result<(), MetaError> {
        let (named, commits) = (self.newest_name(), *self.meta.commits().borrow());
        if let Some(last) = &mut *self.last()
            && (last.commits, last.named) == (commits, named)
            && (last.checked..last.checked.plus(CHECK_EVERY)).contains(&now)
        {
            last.current = now;
            return Ok(());
        }
        self.take(now).await
    }

    /// Takes a snapshot if one is needed, and copies it to the bucket if there is one. Only a leader may.
    pub async fn publish(&self, now: Timestamp) -> Result<(), MetaError> {
        let Some((bucket, store)) = &self.bucket else { return self.take_if_needed(now).await };
        let commits = || *self.meta.commits().borrow();
        let has_changed = self.published.lock().is_none_or(|(_, published)| published != commits());
        // The snapshot must know its own batch, or it would count as older than the bucket.
        let owned = async {
            self.meta.confirm_leader().await?;
            store.confirm_ownership(has_changed).await.map_err(|error| MetaError::Unavailable(error.to_string()))
        };
        let (owned, included) = (owned.await, commits());
        self.take_if_needed(now).await.and(owned)?;
        bucket.upload(self.kept).await?;
        *self.published.lock() = Some((now, included));
        Ok(())
    }

    /// The last time that this process brought the bucket's snapshot up to date.
    #[must_use]
    pub fn published(&self) -> Option<Timestamp> {
        self.published.lock().map(|(at, _)| at)
    }

    /// Returns the time the newest snapshot was taken or last found up to date, or `None` if there is none.
    #[must_use]
    pub fn newest(&self) -> Option<Timestamp> {
        let named = self.newest_name()?;
        Some(self.last().filter(|last| last.named == Some(named)).map_or(named, |last| last.current))
    }
}
