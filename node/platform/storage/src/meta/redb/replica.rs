//! The store as one replica of a cluster.
//!
//! The leader appends the changed rows of each transaction to the cluster's log, and commits only then. Followers apply
//! the entries. Both commit without a sync, because the log is durable: after a crash the file is at an earlier position,
//! and catches up. All replicas at one position have the same rows.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use base::cost::Mutex;
use protocol::io::{Access, FileSystem};
use redb::{Durability, WriteTransaction};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::failure::Failure;
use super::shared::Shared;
use super::tables::{AUTHOR, Definition, FORMAT, FORMAT_SETTING, LOG, PEN};
use super::writing::{Ended, Writing};
use super::{MetaStore, backend, changes, opening, writer};
use crate::meta::{MetaError, MetaFuture, rows};

/// Size limit of an entry. Every node holds it in memory, and must download it within its timeout.
const MAX_ENTRY: usize = 256 << 20;

/// The last entry of a log that a replica has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Random id of the log.
    pub log: [u8; 16],
    /// Number of the entry; 0 for the rows that the log began with.
    pub seq: u64,
    /// Id of the entry, see [`LogPosition::next`]. A database that has lost entries gives their numbers to others.
    pub entry: [u8; 16],
}

/// The setting with the last positions of the latest terms, and their number.
pub(super) const TERM_ENDS: &[u8] = b"log.term_ends";
const TERMS_KEPT: usize = 64;

impl LogPosition {
    /// The next position. Its id is the random id of its term and its number; version 0.4 draws all of it at random.
    #[must_use]
    pub fn next(self, term: u64) -> Self {
        Self { seq: self.seq + 1, entry: (u128::from(term) << 64 | u128::from(self.seq + 1)).to_be_bytes(), ..self }
    }

    /// Whether this entry is in a history whose terms have these ends. `None` if it is too old to tell.
    pub(super) fn is_among(self, ends: &[Self]) -> Option<bool> {
        let is_found = ends.iter().any(|end| end.entry[..8] == self.entry[..8] && end.seq >= self.seq);
        let is_covered = ends.len() <= TERMS_KEPT || ends.first().is_some_and(|first| first.seq < self.seq);
        (is_found || is_covered && self.entry[8..] == self.seq.to_be_bytes()).then_some(is_found)
    }
}

/// A cluster's log, as the leader of one term writes it. Both methods block, and an error, with its cause, ends the term.
pub trait ClusterLog: Debug + Send + Sync {
    /// Appends an entry durably. After an error the entry may be in the log or not.
    fn append(&self, after: LogPosition, changes: &[u8]) -> Result<LogPosition, String>;

    /// Checks that this node still leads, and that the log ends at `position`.
    fn confirm(&self, position: LogPosition) -> Result<(), String>;
}

/// A replica's progress and role.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaState {
    /// The position that reads see. `None` until the store has joined a log.
    pub position: Option<LogPosition>,
    /// The term in which this node leads.
    pub term: Option<u64>,
}

/// The file that marks a replica as having all of its cluster's writes. Any other replica may be stale, so it can neither
/// start alone nor begin a new log.
#[derive(Debug)]
pub struct NewestMark {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
}

impl NewestMark {
    /// The advice for an operator whose directory lacks the mark.
    pub const ADVICE: &str = "Use the directory of the node that was stopped last. If the database is lost, stop all \
        nodes and create the empty file meta.newest in the data directory of the last leader";

    /// The mark of a data directory.
    #[must_use]
    pub fn at(fs: &Arc<dyn FileSystem>, data: &Path) -> Self {
        Self { fs: Arc::clone(fs), path: data.join("meta.newest") }
    }

    /// Whether the file exists.
    pub fn is_set(&self) -> Result<bool, MetaError> {
        Ok(self.fs.file_len(&self.path).map_err(|error| opening(&self.path, &error))?.is_some())
    }

    /// Creates the file, durably.
    pub fn set(&self) -> Result<(), MetaError> {
        self.sync(self.fs.open(&self.path, Access::Create).map(drop))
    }

    /// Removes the file, durably.
    pub fn clear(&self) -> Result<(), MetaError> {
        if self.is_set()? { self.sync(self.fs.remove_file(&self.path)) } else { Ok(()) }
    }

    fn sync(&self, changed: std::io::Result<()>) -> Result<(), MetaError> {
        changed
            .and_then(|()| self.fs.sync_dir(backend::parent(&self.path)))
            .map_err(|error| opening(&self.path, &error))
    }
}

/// The mode in which a store is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StartAs {
    Lone { is_newest: bool },
    Replica,
}

/// The replication state of a store.
#[derive(Debug)]
pub(super) struct Replica {
    in_cluster: bool,
    /// The log, while this node leads. Its lock is held around every write transaction.
    log: Mutex<Option<Box<dyn ClusterLog>>>,
    pub(super) state: watch::Sender<ReplicaState>,
    pub(super) resets: watch::Sender<u64>,
    /// The cause with which a follower refuses writes.
    refusal: Mutex<String>,
}

impl Replica {
    pub(super) fn new(start: StartAs, position: Option<LogPosition>) -> Self {
        Self {
            in_cluster: start == StartAs::Replica,
            log: Mutex::new(None),
            state: watch::Sender::new(ReplicaState { position, term: None }),
            resets: watch::Sender::new(0),
            refusal: Mutex::new("this node does not lead its site".into()),
        }
    }

    /// Waits until no write transaction is open, and keeps others from opening one.
    pub(super) fn turn(&self) -> MutexGuard<'_, Option<Box<dyn ClusterLog>>> {
        self.log.lock()
    }

    fn is_follower(&self) -> bool {
        self.in_cluster && self.state.borrow().term.is_none()
    }

    pub(super) fn check_writable(&self) -> Result<(), MetaError> {
        if self.is_follower() { Err(MetaError::Unavailable(self.refusal.lock().clone())) } else { Ok(()) }
    }

    fn end_term(&self, cause: String) -> MetaError {
        self.refusal.lock().clone_from(&cause);
        self.state.send_modify(|state| state.term = None);
        MetaError::Unavailable(cause)
    }
}

impl Writing<'_> {
    /// Returns the position from which an opening store follows its log, or else takes the store out of that log.
    pub(super) fn resume_log(&mut self, start: StartAs) -> Result<Option<LogPosition>, MetaError> {
        let Some(position) = self.tables.author.get(LOG)? else { return Ok(None) };
        let is_copy = !self.tables.author.has(PEN)?;
        if is_copy || start == (StartAs::Lone { is_newest: true }) {
            self.tables.author.remove(LOG)?;
            self.author_state = self.author.take_up(self.author_state.last);
            return Ok(None);
        }
        if start != StartAs::Replica {
            return Err(MetaError::Unavailable(format!(
                "cluster.database is not set, but this directory is one of a cluster's, and may lack writes that other \
                 nodes took. {}",
                NewestMark::ADVICE
            )));
        }
        let format = super::check_format(&self.tables.settings.raw(FORMAT_SETTING.as_bytes())?.unwrap_or_default())?;
        if format != FORMAT {
            return Err(MetaError::Unavailable(format!(
                "the cluster's metadata has format {format}, and this version writes {FORMAT}: go back to one node, \
                 and upgrade that"
            )));
        }
        Ok(Some(position))
    }
}

impl Shared {
    /// Appends a leader's transaction to the log, and commits it.
    pub(super) fn commit_through(
        &self,
        log: &dyn ClusterLog,
        mut transaction: WriteTransaction,
        mut ended: Ended,
    ) -> Result<(), Failure> {
        let deposed = |cause| Failure::Refused(self.replica.end_term(cause));
        let after = self.replica.state.borrow().position.unwrap_or_default();
        if !ended.changed {
            // "The tag points there already" is an answer too, and a deposed leader's may be wrong.
            transaction.abort()?;
            return log.confirm(after).map_err(deposed);
        }
        if ended.captured.len() > MAX_ENTRY {
            let why = format!("a cluster takes at most {} MiB of changed rows at once", MAX_ENTRY >> 20);
            return Err(Failure::Refused(MetaError::Engine(why)));
        }
        if !Arc::ptr_eq(&ended.trust, &self.trust()) {
            changes::push(&mut ended.captured, changes::TRUST, &[], &[]);
        }
        transaction.set_durability(Durability::None)?;
        let position = log.append(after, &ended.captured).map_err(deposed)?;
        self.commit_at(position, transaction, ended)?;
        self.reached(position);
        Ok(())
    }

    /// Commits a transaction together with its position.
    pub(super) fn commit_at(
        &self,
        position: LogPosition,
        transaction: WriteTransaction,
        ended: Ended,
    ) -> Result<(), Failure> {
        let row = rows::encode(&position).ok_or_else(|| Failure::Damaged("the position can't be written".into()))?;
        transaction.open_table(Definition::new(AUTHOR))?.insert(LOG, row.as_slice())?;
        self.commit(transaction, ended)
    }

    /// Announces a position. It comes last, since it releases the readers that wait for it.
    pub(super) fn reached(&self, position: LogPosition) {
        self.replica.state.send_modify(|state| state.position = Some(position));
    }

    /// Handles a replica's failed transaction. A failed engine reopens at its last sync, so the node must follow again.
    pub(super) fn fail_replica(&self, failure: Failure) -> MetaError {
        if !matches!(failure, Failure::Engine(_)) {
            return failure.into();
        }
        let error = self.replica.end_term(format!("this node can't write its metadata: {failure}"));
        self.replica.state.send_modify(|state| state.position = None);
        self.fail(&failure);
        if let Err(failure) = self.reload() {
            self.health.fail(format!("the metadata can't be read again: {failure}"));
        }
        error
    }

    fn reload(&self) -> Result<(), Failure> {
        let transaction = self.begin_write()?;
        let mut writing = Writing::begin(&transaction, &self.author, self.trust())?;
        writing.trust_again()?;
        self.put_trust(Arc::clone(&writing.trust));
        let position = writing.tables.author.get(LOG)?;
        self.replica.resets.send_modify(|resets| *resets += 1);
        self.replica.state.send_modify(|state| state.position = position);
        Ok(())
    }
}

impl MetaStore {
    /// Whether this node is one of a cluster.
    #[must_use]
    pub fn is_replica(&self) -> bool {
        self.shared.replica.in_cluster
    }

    /// Whether this node is one of a cluster, and does not lead it.
    #[must_use]
    pub fn is_follower(&self) -> bool {
        self.shared.replica.is_follower()
    }

    /// The replica's progress and role.
    #[must_use]
    pub fn replica_state(&self) -> watch::Receiver<ReplicaState> {
        self.shared.replica.state.subscribe()
    }

    /// A counter that advances when the rows were replaced or went back. State derived from them must then be rebuilt.
    #[must_use]
    pub fn resets(&self) -> watch::Receiver<u64> {
        self.shared.replica.resets.subscribe()
    }

    /// Whether the rows are known to include the entry at this position.
    pub fn includes(&self, position: LogPosition) -> Result<bool, MetaError> {
        self.read(|view| {
            let mut ends: Vec<LogPosition> = view.settings()?.get(TERM_ENDS)?.unwrap_or_default();
            ends.extend(view.author()?.get::<LogPosition>(LOG)?);
            Ok(position.is_among(&ends) == Some(true))
        })
    }

    /// Fails unless this node is alone, or the database confirms that it leads.
    pub fn confirm_leader(&self) -> MetaFuture<'_, ()> {
        self.write(|_| Ok(()))
    }

    /// Fails if this node's disk can't take a commit.
    pub fn check_disk(&self) -> Result<(), MetaError> {
        if let Some(why) = self.shared.health.read_only() {
            return Err(MetaError::ReadOnly(why.cause.clone()));
        }
        let is_full = self.fs.space(&self.dir).is_ok_and(|space| space.available < writer::room_for(1, 0));
        if is_full { Err(MetaError::Full) } else { Ok(()) }
    }

    /// Runs a write transaction on this thread, between those of the writer.
    pub(super) fn transact(&self, work: impl FnOnce(WriteTransaction) -> Result<(), Failure>) -> Result<(), MetaError> {
        let _turn = self.shared.replica.turn();
        self.check_disk()?;
        self.shared
            .guarded(|| self.shared.begin_write().and_then(work))
            .map_err(|failure| self.shared.fail_replica(failure))
    }

    /// Makes a follower that has applied the whole log the leader of `term`. Its first entry begins a new incarnation,
    /// and brings the rows up to this version. Blocks.
    pub fn promote(&self, term: u64, log: Box<dyn ClusterLog>) -> Result<(), MetaError> {
        let shared = &self.shared;
        self.transact(|transaction| {
            let mut writing = Writing::begin(&transaction, &shared.author, shared.trust())?;
            writing.tables.capture();
            writing.author_state = shared.author.take_up(writing.author_state.last);
            super::bring_up_to_date(&mut writing, &transaction, 0).map_err(Failure::Refused)?;
            let mut ends: Vec<LogPosition> = writing.tables.settings.get(TERM_ENDS)?.unwrap_or_default();
            ends.extend(shared.replica.state.borrow().position);
            writing.tables.settings.put(TERM_ENDS, &ends.split_off(ends.len().saturating_sub(TERMS_KEPT)))?;
            writing.images.everything = true;
            let ended = writing.end()?;
            shared.commit_through(&*log, transaction, ended)
        })?;
        *shared.replica.turn() = Some(log);
        shared.replica.state.send_modify(|state| state.term = Some(term));
        Ok(())
    }

    /// Makes the store refuse writes with this cause. Blocks until the running transaction has ended.
    pub fn demote(&self, cause: String) {
        self.shared.replica.end_term(cause);
        *self.shared.replica.turn() = None;
    }

    /// Applies the entries that lead from the position `after` to `last`, in one transaction. Blocks.
    pub fn apply(&self, after: LogPosition, entries: &[Vec<u8>], last: LogPosition) -> Result<(), MetaError> {
        let shared = &self.shared;
        self.transact(|mut transaction| {
            if *shared.replica.state.borrow() != (ReplicaState { position: Some(after), term: None }) {
                return Err(Failure::Refused(MetaError::Unavailable("the entries do not follow this node's".into())));
            }
            transaction.set_durability(Durability::None)?;
            let mut writing = Writing::begin(&transaction, &shared.author, shared.trust())?;
            let mut changes_trust = false;
            for entry in entries {
                changes_trust |= changes::apply(&mut writing.tables, entry)?;
            }
            if changes_trust {
                writing.trust_again()?;
            }
            let ended = writing.end()?;
            shared.commit_at(last, transaction, ended)?;
            shared.reached(last);
            Ok(())
        })
    }

    /// Makes a replica's commits durable in its own file, which frees the pages that they replaced. Blocks.
    pub fn sync_replica(&self) -> Result<(), MetaError> {
        self.transact(|transaction| Ok(transaction.commit()?))
    }
}
