//! The embedded metadata engine: one redb file.
//!
//! Owns the file exclusively, and the thread that writes to it. Writes go through the `writer`, many per synced
//! transaction; reads see the last committed state on the calling thread. A crash loses only unacknowledged writes, and
//! reopening takes milliseconds at any file size (quick repair).
//!
//! After a failed write or sync the store is read-only until the node restarts ([`crate::Health`]): writes are refused,
//! and reads continue on the committed state. A write that finds the disk full fails only its group.

pub(crate) mod audit_files;
mod author_reads;
pub(crate) mod backend;
mod changes;
mod checkpoint;
mod claims;
mod compact;
mod conflict_index;
mod copy;
mod delete_repository;
mod deleted_rows;
mod deletion;
mod derived;
mod entries;
mod expire;
mod failure;
#[cfg(any(test, feature = "testing"))]
mod fill;
#[cfg(test)]
mod fill_tests;
mod history;
mod holds;
mod image_reads;
mod ingest;
mod intents;
mod journal;
#[cfg(test)]
mod kept_tests;
mod list_index;
#[cfg(test)]
mod list_index_tests;
mod listing;
mod lists;
#[cfg(any(test, feature = "testing"))]
pub(super) mod memory_disk;
mod operations;
mod packing;
mod past_deletes;
mod progress;
mod prune;
mod publish;
mod pull_reads;
mod reads;
mod recent_rows;
mod records;
mod referring;
mod remote;
mod replica;
#[cfg(test)]
pub(crate) mod replica_tests;
mod restore;
mod row_cache;
mod set;
mod shared;
mod snapshot;
mod tables;
mod tag_index;
mod tag_lines;
#[cfg(any(test, feature = "testing"))]
pub(super) mod testing;
#[cfg(test)]
mod tests;
mod untagged;
mod upgrade;
mod writer;
mod writing;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::io::{Access, FileSystem};
use protocol::record::FormatLevel;
use protocol::trust::MeshTrust;

use self::failure::Failure;
use self::replica::StartAs;
use self::shared::Shared;
use self::tables::{FORMAT, FORMAT_SETTING, OLDEST_FORMAT, PROGRAM_SETTING, View};
use self::writer::Queue;
use super::{Author, MetaError, MetaFuture};
use crate::Health;
use crate::recovery_requests::RecoveryRequests;

pub use checkpoint::Checkpoint;
pub(crate) use copy::{CopiedBlob, CopiedTables, forget_bucket, mark_as_restored};
pub use copy::{MetadataCopy, mark_as_copy};
pub use history::{CutPlan, HistoryCounts, HistoryStep, OldRecords, SuspectCuts};
pub use progress::{FileState, Progress};
pub use replica::{ClusterLog, LogPosition, NewestMark, ReplicaState};
pub use snapshot::{MetadataSnapshot, SnapshotFolder};
pub use writer::COMMIT_ROOM;
#[cfg(any(test, feature = "testing"))]
pub use {fill::Fill, history::HistoryFill};

/// Page cache size while a database is created. It is nearly empty then.
const NEW_CACHE: usize = 1024 * 1024;

/// Options for opening the engine.
#[derive(Clone, Debug)]
pub struct OpenMetaStore {
    /// The disk.
    pub fs: Arc<dyn FileSystem>,
    /// The database file, created with its tables if absent. Its directory must exist.
    pub path: PathBuf,
    /// Bytes of pages kept in memory. The rows of pulls may take as much again.
    pub cache: usize,
    /// Whether commits survive a power cut. Off for tests and throw-away nodes alone.
    pub sync: bool,
    /// Marked failed when a write fails. Writes are refused once it has failed for any reason.
    pub health: Health,
    /// The author of the records.
    pub author: Author,
    /// The scope that owns the writer. When it stops, the writer finishes the queue and accepts no more, so stop it
    /// after the scope of the tasks that write.
    pub scope: TaskScope,
}

/// The metadata of a node, in one redb file. Cheap to clone.
///
/// A lookup by project or repository name sees only the project that currently has the name. Content retained for a
/// deleted, contested or void project is not listed, counted, served, linked or changed.
#[derive(Clone, Debug)]
pub struct MetaStore {
    shared: Arc<Shared>,
    queue: Queue,
    fs: Arc<dyn FileSystem>,
    /// The directory of the file.
    dir: Arc<Path>,
    sync: bool,
    #[cfg(any(test, feature = "testing"))]
    faults: testing::Faults,
}

impl MetaStore {
    /// Opens the database, creating it if absent, and starts its writer. Blocks on the disk.
    ///
    /// # Errors
    /// [`MetaError::Full`] when the disk is full, [`MetaError::Damaged`] when it can't be read, [`MetaError::Engine`]
    /// when the disk fails or a newer program wrote it.
    pub fn open(options: OpenMetaStore) -> Result<Self, MetaError> {
        Self::open_after(options, 0)
    }

    /// The same store for explanations: a write is decided as usual and returns its outcome, and nothing of it is kept.
    #[must_use]
    pub fn rehearsal(&self) -> Self {
        Self { queue: self.queue.rehearsal(), ..self.clone() }
    }

    /// Like [`MetaStore::open`], as if [`MetaStore::raise_events`] were called before any other intent: new events get
    /// positions after `last_event`. If the database does not know that event, it is an older copy, and its author
    /// begins a new incarnation.
    ///
    /// # Errors
    /// As [`MetaStore::open`].
    pub fn open_after(options: OpenMetaStore, last_event: u64) -> Result<Self, MetaError> {
        let mark = NewestMark::at(&options.fs, backend::parent(&options.path));
        let meta = Self::open_as(options, last_event, StartAs::Lone { is_newest: mark.is_set()? })?;
        mark.clear()?;
        Ok(meta)
    }

    /// Like [`MetaStore::open_after`], for a node of a cluster. It refuses writes until [`MetaStore::promote`].
    ///
    /// # Errors
    /// As [`MetaStore::open`].
    pub fn open_replica(options: OpenMetaStore, last_event: u64) -> Result<Self, MetaError> {
        Self::open_as(options, last_event, StartAs::Replica)
    }

    fn open_as(options: OpenMetaStore, last_event: u64, start: StartAs) -> Result<Self, MetaError> {
        let OpenMetaStore { fs, path, cache, sync, health, author, scope } = options;
        if fs.file_len(&path).map_err(|error| opening(&path, &error))?.is_none() {
            make(&*fs, &path, sync, &author)?;
        }
        let file = backend::open_file(&*fs, &path, sync).map_err(|error| opening(&path, &error))?;
        let shared = Arc::new(Shared::open(file, sync, cache, health, author, last_event, start)?);
        let queue = writer::start(Arc::clone(&shared), Arc::clone(&fs), path.clone(), scope)
            .map_err(|error| opening(&path, &error))?;
        Ok(Self {
            shared,
            queue,
            fs,
            dir: backend::parent(&path).into(),
            sync,
            #[cfg(any(test, feature = "testing"))]
            faults: testing::Faults::default(),
        })
    }

    /// Creates a database that holds only the proof of its author's grant. The directory must exist and the file must
    /// not. Blocks on the disk.
    ///
    /// # Errors
    /// As [`MetaStore::open`]. A crash leaves no partial database.
    pub fn make(fs: &dyn FileSystem, path: &Path, sync: bool, author: &Author) -> Result<(), MetaError> {
        make(fs, path, sync, author)
    }

    /// The operator's requests in the directory of the file.
    #[must_use]
    pub fn requests(&self) -> RecoveryRequests {
        RecoveryRequests::at(&self.fs, &self.dir)
    }

    /// Runs a read immediately on this thread.
    fn read<T>(&self, read: impl FnOnce(&View) -> Result<T, Failure>) -> Result<T, MetaError> {
        self.shared.guarded(|| read(&self.shared.view()?)).map_err(MetaError::from)
    }

    /// Makes the row of a blob unreadable, for tests of higher layers.
    #[cfg(test)]
    pub(crate) async fn damage_held(&self, digest: &protocol::Digest) {
        let key = digest.to_key();
        self.write(move |writing| writing.tables.held.put_raw(&key, b"\x09")).await.unwrap();
    }

    /// Queues a write whose rows are small.
    fn write<T: Send + 'static>(
        &self,
        work: impl Fn(&mut writing::Writing<'_>) -> Result<T, Failure> + Send + 'static,
    ) -> MetaFuture<'_, T> {
        Box::pin(self.queue.write(0, work))
    }
}

fn opening(path: &Path, error: &std::io::Error) -> MetaError {
    if error.kind() == std::io::ErrorKind::StorageFull {
        return MetaError::Full;
    }
    MetaError::Engine(format!("{}: {error}", path.display()))
}

/// Creates the database under a temporary name and renames it when complete, because the engine does not recognize a
/// partly created file as a database.
fn make(fs: &dyn FileSystem, path: &Path, sync: bool, author: &Author) -> Result<(), MetaError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let new = PathBuf::from(name);
    let failed = |error: std::io::Error| opening(&new, &error);
    if fs.file_len(&new).map_err(failed)?.is_some() {
        fs.remove_file(&new).map_err(failed)?;
    }
    let file = fs.open(&new, Access::CreateNew).map_err(failed)?;
    let database = redb::Builder::new()
        .set_cache_size(NEW_CACHE)
        .create_with_backend(backend::OnDisk::new(file, sync))
        .map_err(Failure::from)?;
    prepare(&database, author, 0, StartAs::Lone { is_newest: false })?;
    // Closing also syncs.
    database.close().map_err(Failure::from)?;
    fs.rename_no_replace(&new, path).map_err(failed)?;
    if sync {
        fs.sync_dir(backend::parent(path)).map_err(failed)?;
    }
    Ok(())
}

/// Makes a database ready for use. Returns the trust state, and its position if it goes on following a log.
fn prepare(
    database: &redb::Database,
    author: &Author,
    last_event: u64,
    start: StartAs,
) -> Result<(Arc<MeshTrust>, Option<LogPosition>), MetaError> {
    let transaction = shared::begin_write(database)?;
    let nobody = Arc::new(MeshTrust::from_records(author.membership().root, std::iter::empty()));
    let mut writing = writing::Writing::begin(&transaction, author, nobody)?;
    if let Some(position) = writing.resume_log(start)? {
        // Only the log changes these rows: a leader brings them up to date.
        check_author(&mut writing)?;
        writing.trust_again()?;
        writing.trust.levels(author.key()).check_start()?;
        return Ok((Arc::clone(&writing.trust), Some(position)));
    }
    bring_up_to_date(&mut writing, &transaction, last_event)?;
    let ended = writing.end()?;
    let done = if ended.changed {
        transaction.commit().map_err(Failure::from)
    } else {
        transaction.abort().map_err(Failure::from)
    };
    done?;
    Ok((ended.trust, None))
}

/// Checks format and author, and writes the rows that this version expects. Events continue after `last_event`.
fn bring_up_to_date(
    writing: &mut writing::Writing<'_>,
    transaction: &redb::WriteTransaction,
    last_event: u64,
) -> Result<(), MetaError> {
    let author = writing.author;
    let found = writing.tables.settings.raw(FORMAT_SETTING.as_bytes()).map_err(MetaError::from)?;
    let format = found.as_deref().map(check_format).transpose()?;
    if format != Some(FORMAT) {
        writing.tables.settings.put_raw(FORMAT_SETTING.as_bytes(), FORMAT.to_string().as_bytes())?;
    }
    check_author(writing)?;
    writing.trust_again()?;
    writing.trust.levels(author.key()).check_start()?;
    if format.is_some_and(|format| format < FORMAT) {
        writing.index_late_arrivals()?;
        writing.tables.index_all_conflicts()?;
    }
    if format == Some(OLDEST_FORMAT) {
        writing.upgrade(transaction)?;
    }
    writing.ensure_remote_index()?;
    if format != Some(FORMAT) || !writing.tables.repository_times.any(&[])? {
        writing.rebuild_list_index()?;
    }
    // Store the proof of this node's grant before it writes under that grant.
    let membership = author.membership();
    if !membership.chain.is_empty() {
        writing.ingest(&membership.chain, Timestamp(0))?;
    }
    let program = format!("{} level {}", env!("CARGO_PKG_VERSION"), FormatLevel::CURRENT);
    let program = program.as_bytes();
    if writing.tables.settings.raw(PROGRAM_SETTING.as_bytes())?.as_deref() != Some(program) {
        writing.read_again()?;
        writing.tables.settings.put_raw(PROGRAM_SETTING.as_bytes(), program)?;
    }
    if last_event >= writing.totals.next_event.max(1) {
        writing.author_state = writing.author.take_up(writing.author_state.last);
    }
    writing.raise_events(last_event.saturating_add(1));
    Ok(())
}

/// Rejects metadata that another node wrote, since this node can't continue its records.
fn check_author(writing: &mut writing::Writing<'_>) -> Result<(), MetaError> {
    let key = writing.author.key();
    match writing.tables.author.get::<NodeKey>(tables::KEY)? {
        Some(known) if known == key => Ok(()),
        Some(known) => Err(MetaError::Engine(format!(
            "the metadata was written by the node with the key {known}, and this one has {key}: the key (in \
             identity/) and the metadata must come from the same node"
        ))),
        None => Ok(writing.tables.author.put(tables::KEY, &key)?),
    }
}

/// Parses the format version. Rejects one that is newer, or older than the oldest supported.
fn check_format(found: &[u8]) -> Result<u32, MetaError> {
    let format: Option<u32> = tables::text(found).and_then(|text| text.parse().ok());
    match format {
        Some(known @ OLDEST_FORMAT..=FORMAT) => Ok(known),
        Some(newer) if newer > FORMAT => Err(MetaError::Engine(format!(
            "the metadata has format {newer}, this program knows up to {FORMAT}: use a newer Portolan"
        ))),
        Some(older @ 1..OLDEST_FORMAT) => Err(MetaError::Engine(format!(
            "the metadata has format {older}, which no released version wrote: this program does not read it. \
             `portolan rebuild-index` starts from the blobs"
        ))),
        Some(_) | None => Err(MetaError::Damaged(format!("format {} is invalid", found.escape_ascii()))),
    }
}
