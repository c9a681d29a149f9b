//! The open database, shared by readers and the writer.
//!
//! Owns the database handle and its recovery after a failed write, when redb also refuses reads from the disk. If the
//! disk was full, the database is reopened on the same file and continues, since nothing unsynced was relied on. After
//! any other failure the store is read-only. So that pulls continue, the database is then reopened on [`Frozen`], which
//! passes no write to the disk.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLockReadGuard};

use base::cost::{CostUnit, RwLock, spend};
use protocol::io::File;
use protocol::trust::MeshTrust;
use redb::{Builder, Database, ReadTransaction, WriteTransaction};
use tokio::sync::watch;

use super::backend::{End, Fate, Frozen, OnDisk};
use super::failure::{Failure, is_damage};
use super::journal::Journal;
use super::replica::{Replica, StartAs};
use super::row_cache::RowCache;
use super::tables::View;
use super::tag_index::TagIndex;
use super::writing::{Ended, SyncMode};
use crate::health::Health;
use crate::meta::{Author, MetaError};

/// The database and the parameters for reopening it.
#[derive(Debug)]
pub(super) struct Shared {
    open: RwLock<Open>,
    file: Arc<dyn File>,
    sync: bool,
    cache: usize,
    pub(super) rows: RowCache,
    pub(super) health: Health,
    pub(super) author: Author,
    /// The trust state according to the committed trust records.
    trust: RwLock<Arc<MeshTrust>>,
    /// Committed image changes that have not been consumed yet.
    pub(super) images: base::cost::Mutex<crate::meta::ImageChanges>,
    pub(super) listings: base::cost::Mutex<crate::meta::ImageChanges>,
    /// Counts commits that changed something.
    pub(super) commits: watch::Sender<u64>,
    /// The highest mode among the commits that are only in memory.
    pub(super) deferred: base::cost::Mutex<Option<SyncMode>>,
    /// See [`crate::meta::MetaStore::generation`].
    pub(super) generation: AtomicU64,
    pub(super) tag_index: TagIndex,
    pub(super) replica: Replica,
    /// `None` until the node begins to journal.
    pub(super) journal: base::cost::Mutex<Option<Journal>>,
}

#[derive(Debug)]
struct Open {
    database: Database,
    fate: Fate,
}

impl Open {
    fn on_disk(file: Arc<dyn File>, sync: bool, cache: usize) -> Result<Self, redb::DatabaseError> {
        let backend = OnDisk::new(file, sync);
        let fate = backend.fate();
        Ok(Self { database: Builder::new().set_cache_size(cache).create_with_backend(backend)?, fate })
    }

    fn frozen(file: Arc<dyn File>, cache: usize) -> Result<Self, redb::DatabaseError> {
        let database = Builder::new().set_cache_size(cache).create_with_backend(Frozen::new(file)?)?;
        Ok(Self { database, fate: Fate::default() })
    }
}

impl Shared {
    /// Opens the database in `file` and shares it. Its next event comes after `last_event`.
    pub(super) fn open(
        file: Arc<dyn File>,
        sync: bool,
        cache: usize,
        health: Health,
        author: Author,
        last_event: u64,
        start: StartAs,
    ) -> Result<Self, MetaError> {
        let mut open = Open::on_disk(Arc::clone(&file), sync, cache).map_err(Failure::from)?;
        let (trust, position) = super::prepare(&open.database, &author, last_event, start)?;
        match super::compact::if_mostly_free(&mut open.database, file.len().unwrap_or_default()) {
            Err(_) if open.fate.end() == Some(End::NoRoom) => {
                tracing::warn!("the disk is too full to compact the metadata");
                open = Open::on_disk(Arc::clone(&file), sync, cache).map_err(Failure::from)?;
            }
            outcome => outcome?,
        }
        let commits = watch::Sender::new(0);
        Ok(Self {
            open: RwLock::new(open),
            images: Default::default(),
            listings: Default::default(),
            file,
            sync,
            cache,
            rows: RowCache::new(cache),
            health,
            author,
            trust: RwLock::new(trust),
            commits,
            deferred: Default::default(),
            generation: AtomicU64::new(0),
            tag_index: TagIndex::default(),
            replica: Replica::new(start, position),
            journal: Default::default(),
        })
    }

    pub(super) fn has_deferred_records(&self) -> bool {
        *self.deferred.lock() == Some(SyncMode::DeferredRecords)
    }

    /// Returns the committed trust state.
    pub(super) fn trust(&self) -> Arc<MeshTrust> {
        Arc::clone(&self.trust.read())
    }

    /// Publishes the trust state after trust records were committed.
    pub(super) fn put_trust(&self, trust: Arc<MeshTrust>) {
        *self.trust.write() = trust;
    }

    fn opened(&self) -> RwLockReadGuard<'_, Open> {
        self.open.read()
    }

    /// The last committed state.
    pub(super) fn view(&self) -> Result<View, Failure> {
        Ok(View(self.begin_read()?))
    }

    /// Runs a read or a commit. The engine panics on some damaged pages, and the store must not go on as healthy.
    pub(super) fn guarded<T>(&self, work: impl FnOnce() -> Result<T, Failure>) -> Result<T, Failure> {
        let panicked = |_| Err(redb::StorageError::Corrupted("the engine panicked".into()).into());
        catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(panicked).inspect_err(|failure| {
            if matches!(failure, Failure::Engine(error) if is_damage(error)) {
                self.health.fail(format!("the metadata is damaged: {failure}"));
            }
        })
    }

    /// Length of the database file.
    pub(super) fn file_len(&self) -> std::io::Result<u64> {
        self.file.len()
    }

    /// A read transaction over the last committed state.
    pub(super) fn begin_read(&self) -> Result<ReadTransaction, Failure> {
        use redb::ReadableDatabase;
        spend(CostUnit::StoreRead, 1);
        Ok(self.opened().database.begin_read()?)
    }

    /// Begins a write transaction with two-phase commit and quick repair.
    pub(super) fn begin_write(&self) -> Result<WriteTransaction, Failure> {
        begin_write(&self.opened().database)
    }

    /// Commits a transaction, and updates the state in memory.
    pub(super) fn commit(&self, transaction: WriteTransaction, ended: Ended) -> Result<(), Failure> {
        let tags = self.tag_index.keys_among(&ended.changed_keys);
        let committing = self.rows.begin_commit(ended.changed_keys);
        transaction.commit()?;
        drop(committing);
        self.tag_index.add(tags);
        self.put_trust(ended.trust);
        self.images.lock().merge(ended.images);
        self.listings.lock().merge(ended.listings);
        self.commits.send_modify(|commits| *commits += 1);
        self.generation.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Handles an engine failure, once all write transactions are gone. Returns `true` if the disk was only full and
    /// the store continues. Otherwise the store becomes read-only.
    pub(super) fn fail(&self, failure: &Failure) -> bool {
        // Readers wait a few milliseconds for this instead of hitting the failed engine.
        let mut open = self.open.write();
        let goes_on = self.guarded(|| Ok(self.open_again(&mut open, failure))).unwrap_or(false);
        self.rows.clear();
        self.tag_index.add(None);
        self.generation.fetch_add(1, Ordering::SeqCst);
        goes_on
    }

    fn open_again(&self, open: &mut Open, failure: &Failure) -> bool {
        // Reopening loses deferred records, and only a new start makes their readers forget them.
        if failure.is_full() && open.fate.end() == Some(End::NoRoom) && !self.has_deferred_records() {
            match Open::on_disk(Arc::clone(&self.file), self.sync, self.cache) {
                Ok(again) => {
                    tracing::warn!("a commit failed because the disk is full: the metadata was reopened without it");
                    *open = again;
                    return true;
                }
                Err(error) => tracing::error!(%error, "metadata can't be opened again on a full disk"),
            }
        }
        self.health.fail(format!("the metadata engine failed: {failure}"));
        match Open::frozen(Arc::clone(&self.file), self.cache) {
            Ok(frozen) => *open = frozen,
            Err(error) => tracing::error!(%error, "metadata can't be read until the store is reopened"),
        }
        false
    }
}

/// See [`Shared::begin_write`].
pub(super) fn begin_write(database: &Database) -> Result<WriteTransaction, Failure> {
    let mut transaction = database.begin_write()?;
    transaction.set_two_phase_commit(true);
    transaction.set_quick_repair(true);
    Ok(transaction)
}
