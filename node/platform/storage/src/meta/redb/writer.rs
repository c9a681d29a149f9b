//! The writer thread, which takes intents from a bounded queue and commits many per transaction.
//!
//! Owns the queue and the transactions of intents. An intent is atomic, and its caller gets the result only after the
//! transaction is durable. A crash loses only unacknowledged intents, and those that chose a deferred [`SyncMode`].

use std::path::PathBuf;
use std::sync::Arc;

use base::workers::TaskScope;
use protocol::io::FileSystem;
use redb::WriteTransaction;
use tokio::sync::{mpsc, oneshot};

use super::failure::Failure;
use super::replica::ClusterLog;
use super::shared::Shared;
use super::writing::{Ended, SyncMode, Writing};
use crate::meta::MetaError;

/// Maximum intents per transaction. Measured throughput does not grow beyond this, and the first of a group waits for
/// the last.
const GROUP: usize = 512;

/// Most bytes of rows in one transaction, so that a burst of large manifests does not pile up dirty pages.
const GROUP_BYTES: usize = 16 * 1024 * 1024;

/// The queue's capacity: one group being committed and one more. A later caller would wait for more than two syncs and
/// should retry instead.
const QUEUE: usize = 2 * GROUP;

/// The disk space a transaction needs for copied pages: the tables' inner pages once, and some for each intent.
const ROOM: u64 = 4 * 1024 * 1024;
/// See [`ROOM`].
const ROOM_EACH: u64 = 64 * 1024;

/// The disk space a full group needs. With less, space should be freed: groups are split, and only intents that still
/// don't fit are refused.
pub const COMMIT_ROOM: u64 = room_for(GROUP, GROUP_BYTES);

/// With less disk space, records are synced at once: a later sync might fail.
const ROOM_TO_DEFER: u64 = 2 * COMMIT_ROOM;

/// Returns the disk space needed by this many intents with this many bytes of rows.
pub(super) const fn room_for(intents: usize, bytes: usize) -> u64 {
    ROOM + ROOM_EACH * intents as u64 + 2 * bytes as u64
}

/// A queued intent.
trait Job: Send {
    /// The bytes of rows that it writes.
    fn weight(&self) -> usize;
    /// Applies the intent in a transaction. If that is not committed, it is applied again in another.
    fn apply(&mut self, tables: &mut Writing<'_>) -> Result<(), Failure>;
    /// Whether its writes are discarded.
    fn is_rehearsal(&self) -> bool;
    /// Sends the outcome to the caller.
    fn settle(self: Box<Self>, outcome: Result<(), MetaError>);
}

struct Waiting<T, W> {
    work: W,
    weight: usize,
    is_rehearsal: bool,
    answer: Option<T>,
    reply: oneshot::Sender<Result<T, MetaError>>,
}

impl<T: Send, W: Fn(&mut Writing<'_>) -> Result<T, Failure> + Send> Job for Waiting<T, W> {
    fn weight(&self) -> usize {
        self.weight
    }

    fn apply(&mut self, tables: &mut Writing<'_>) -> Result<(), Failure> {
        self.answer = Some((self.work)(tables)?);
        Ok(())
    }

    fn is_rehearsal(&self) -> bool {
        self.is_rehearsal
    }

    fn settle(self: Box<Self>, outcome: Result<(), MetaError>) {
        let Self { answer, reply, .. } = *self;
        // The caller may be gone. The intent is applied regardless.
        let _ = reply.send(outcome.and_then(|()| answer.ok_or_else(ended)));
    }
}

fn ended() -> MetaError {
    MetaError::Engine("the metadata writer has ended".into())
}

/// A handle to the writer's queue. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    sender: mpsc::Sender<Box<dyn Job>>,
    rehearses: bool,
}

impl Queue {
    /// The same queue for intents that are applied and never committed.
    pub(super) fn rehearsal(&self) -> Self {
        Self { sender: self.sender.clone(), rehearses: true }
    }

    /// Submits an intent and waits until it is durable. `work` may run more than once; only the last run counts.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        weight: usize,
        work: impl Fn(&mut Writing<'_>) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, MetaError> {
        let (reply, answer) = oneshot::channel();
        let job = Waiting { work, weight, is_rehearsal: self.rehearses, answer: None, reply };
        self.sender.try_send(Box::new(job)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => MetaError::Busy,
            mpsc::error::TrySendError::Closed(_) => ended(),
        })?;
        answer.await.unwrap_or_else(|_| Err(ended()))
    }
}

/// The state of the writer thread.
pub(super) struct Writer {
    shared: Arc<Shared>,
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    queue: mpsc::Receiver<Box<dyn Job>>,
    scope: TaskScope,
}

/// Starts the writer. It ends when every [`Queue`] is dropped, or when the scope stops and the queue is drained.
pub(super) fn start(
    shared: Arc<Shared>,
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    scope: TaskScope,
) -> std::io::Result<Queue> {
    let (sender, queue) = mpsc::channel(QUEUE);
    // A runtime of its own, without drivers, only to wait for two things at once on this thread.
    let waits = tokio::runtime::Builder::new_current_thread().build()?;
    let mut writer = Writer { shared, fs, path, queue, scope: scope.clone() };
    scope.thread("metadata writer", move || {
        while let Some(first) = waits.block_on(writer.next()) {
            let group = writer.group(first);
            writer.carry_out(group);
        }
    })?;
    Ok(Queue { sender, rehearses: false })
}

impl Writer {
    /// The next intent; `None` at the end.
    async fn next(&mut self) -> Option<Box<dyn Job>> {
        if self.scope.is_stopping() {
            self.queue.close();
        }
        tokio::select! {
            biased;
            job = self.queue.recv() => job,
            () = self.scope.stopping() => {
                self.queue.close();
                self.queue.recv().await
            }
        }
    }

    /// Collects the queued intents, up to the limits of a group.
    fn group(&mut self, first: Box<dyn Job>) -> Vec<Box<dyn Job>> {
        let mut bytes = first.weight();
        let mut group = vec![first];
        while group.len() < GROUP && bytes < GROUP_BYTES {
            let Ok(job) = self.queue.try_recv() else { break };
            bytes += job.weight();
            group.push(job);
        }
        group
    }

    /// Applies a group, splitting it in halves if the disk lacks space for all of it. On a full disk, deletes thus
    /// still succeed one by one.
    fn carry_out(&self, mut group: Vec<Box<dyn Job>>) {
        if group.len() > 1 && !self.has_room(&group) {
            let rest = group.split_off(group.len() / 2);
            self.carry_out(group);
            return self.carry_out(rest);
        }
        let outcome = self.attempt(&mut group);
        for job in group {
            job.settle(outcome.clone());
        }
    }

    fn attempt(&self, group: &mut Vec<Box<dyn Job>>) -> Result<(), MetaError> {
        if let Some(why) = self.shared.health.read_only() {
            return Err(MetaError::ReadOnly(why.cause.clone()));
        }
        // Checked before the turn too, which a follower holds for long while it installs a checkpoint.
        self.shared.replica.check_writable()?;
        if !self.has_room(group) {
            return Err(MetaError::Full);
        }
        let log = self.shared.replica.turn();
        self.shared.replica.check_writable()?;
        self.shared.guarded(|| self.commit(group, log.as_deref())).map_err(|failure| {
            if log.is_some() {
                return self.shared.fail_replica(failure);
            }
            let full = failure.is_full();
            if self.shared.fail(&failure) || full {
                return MetaError::Full;
            }
            MetaError::ReadOnly(failure.to_string())
        })
    }

    /// Whether the disk has space for a group. Checked up front, because the engine must be reopened after it hits a
    /// full disk. Returns `true` if the free space is unknown.
    fn has_room(&self, group: &[Box<dyn Job>]) -> bool {
        self.has_space(room_for(group.len(), group.iter().map(|job| job.weight()).sum()))
    }

    fn has_space(&self, needed: u64) -> bool {
        self.fs.space(super::backend::parent(&self.path)).map_or(true, |space| space.available >= needed)
    }

    /// Applies the group in one transaction and commits it. An intent that is refused or hits a damaged row fails
    /// alone: the transaction is aborted, with that intent's writes, and the others are applied again. A rehearsal
    /// leaves its group in the same way.
    fn commit(&self, group: &mut Vec<Box<dyn Job>>, log: Option<&dyn ClusterLog>) -> Result<(), Failure> {
        while !group.is_empty() {
            let transaction = self.shared.begin_write()?;
            let mut writing = Writing::begin(&transaction, &self.shared.author, self.shared.trust())?;
            if log.is_some() {
                writing.tables.capture();
            }
            let (mut bad, mut sync) = (None, SyncMode::Deferred);
            for (at, job) in group.iter_mut().enumerate() {
                match job.apply(&mut writing) {
                    Ok(()) if job.is_rehearsal() => {
                        bad = Some((at, Ok(())));
                        break;
                    }
                    Ok(()) => sync = sync.max(std::mem::take(&mut writing.sync)),
                    Err(failure @ (Failure::Damaged(_) | Failure::Refused(_))) => {
                        bad = Some((at, Err(failure)));
                        break;
                    }
                    Err(failure) => return Err(failure),
                }
            }
            let Some((at, outcome)) = bad else {
                let mut ended = writing.end()?;
                if let Some(log) = log {
                    return self.shared.commit_through(log, transaction, ended);
                }
                let journaled = std::mem::take(&mut ended.journaled);
                self.commit_alone(transaction, ended, sync)?;
                self.shared.journal_commit(journaled);
                return Ok(());
            };
            drop(writing);
            transaction.abort()?;
            if let Err(Failure::Damaged(what)) = &outcome {
                tracing::error!(%what, "metadata is damaged");
            }
            group.remove(at).settle(outcome.map_err(MetaError::from));
        }
        Ok(())
    }

    /// Commits at a node without a cluster.
    fn commit_alone(&self, mut transaction: WriteTransaction, ended: Ended, sync: SyncMode) -> Result<(), Failure> {
        let is_owed = sync == SyncMode::Always || sync == SyncMode::IfChanged && self.shared.has_deferred_records();
        if !ended.changed && !is_owed {
            // Nothing to make durable, so no sync to wait for.
            return Ok(transaction.abort()?);
        }
        if sync == SyncMode::Deferred || sync == SyncMode::DeferredRecords && self.has_space(ROOM_TO_DEFER) {
            transaction.set_durability(redb::Durability::None)?;
            // Before the commit, so that whoever reads a row knows that it is unsynced.
            let earlier = *self.shared.deferred.lock();
            *self.shared.deferred.lock() = earlier.max(Some(sync));
            return self.shared.commit(transaction, ended);
        }
        self.shared.commit(transaction, ended)?;
        *self.shared.deferred.lock() = None;
        Ok(())
    }
}
