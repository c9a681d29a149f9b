//! The audit log's handle for higher layers: write, query, verify and purge.
//!
//! Owns the log and its index. Lock order: `turn`, `log`, `index`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::io::{Clock, FileSystem};
use tokio::sync::watch;

use super::copies::AuditCopies;
use super::index::{AuditFilter, AuditIndex, AuditOrder, AuditPage, AuditWalk};
use super::log::{AuditLog, HEAD, Head, segments};
use super::parameters::PurgeParameters;
use super::purge::{PurgeReport, PurgeRules};
use super::sink::AuditSink;
use super::verify::{AuditChainReport, verify};
use super::{AuditEntry, AuditError, EventType, size_limit};
use crate::Store;
use crate::meta::{AuditContext, MetaStore};

/// The time a reader waits for a flush before it reads without the latest entries.
const FLUSH_PATIENCE: Duration = Duration::from_secs(2);

/// The number of changes that a purge keeps for one authority.
const MAX_UNDELIVERED: usize = 100_000;

// For each authority, the position up to which it has confirmed this site's changes.
crate::local_table!(CONFIRMED: u64 = "audit-confirmed.", JSON, Discard);

/// The dependencies of the handle.
#[derive(Debug)]
pub struct AuditParts {
    /// The log.
    pub log: AuditLog,
    /// The file system that holds the log.
    pub fs: Arc<dyn FileSystem>,
    /// Its directory.
    pub dir: PathBuf,
    /// Whether the index is synced.
    pub sync: bool,
    /// The source of events and the storage for settings.
    pub store: Arc<Store>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The scope for blocking disk work.
    pub scope: TaskScope,
}

/// The audit log. Each node has one.
#[derive(Debug)]
pub struct Audit {
    log: tokio::sync::Mutex<AuditLog>,
    index: tokio::sync::Mutex<AuditIndex>,
    /// Serializes purges and verifications.
    turn: tokio::sync::Mutex<()>,
    /// Whether the last attempt to write failed.
    failing: AtomicBool,
    /// The position of the last entry, for readers that must not wait for a purge.
    last: watch::Sender<u64>,
    sink: AuditSink,
    /// The changes of other sites.
    pub copies: AuditCopies,
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    store: Arc<Store>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
}

impl Audit {
    /// Creates the handle.
    #[must_use]
    pub fn new(parts: AuditParts) -> Arc<Self> {
        let AuditParts { log, fs, dir, sync, store, clock, scope } = parts;
        let index = AuditIndex::new(Arc::clone(&fs), dir.clone(), sync);
        let last = watch::Sender::new(log.head().seq);
        let (sink, log, index) = (log.sink().clone(), log.into(), index.into());
        Arc::new(Self {
            log,
            index,
            turn: tokio::sync::Mutex::default(),
            failing: AtomicBool::new(false),
            last,
            sink,
            copies: AuditCopies::new(store.meta().clone()),
            fs,
            dir,
            store,
            clock,
            scope,
        })
    }

    fn meta(&self) -> &MetaStore {
        self.store.meta()
    }

    /// The sink for entries that are not store events. Cheap to clone, never blocks.
    #[must_use]
    pub const fn sink(&self) -> &AuditSink {
        &self.sink
    }

    /// Whether nothing waits to be written.
    pub fn is_idle(&self) -> bool {
        let is_empty = self.sink.is_empty() && !self.sink.has_repeated(self.clock.now());
        is_empty && self.meta().outbox(1).is_ok_and(|waiting| waiting.is_empty())
    }

    /// Waits for a commit or an entry. Returns at once while anything waits to be written, or is being counted.
    pub async fn wait_for_events(&self) {
        let mut commits = self.meta().commits();
        if self.is_idle() && !self.sink.is_counting() {
            tokio::select! {
                _ = commits.changed() => {}
                () = self.sink.wait_for_entry() => {}
            }
        }
    }

    /// Flushes the pending counts of repeated entries. No more entries may follow.
    pub fn end_counting(&self) {
        self.sink.report_repeated(Timestamp(u64::MAX));
    }

    /// Writes pending entries and updates the index. Blocks on disk I/O, so call it only where blocking is allowed.
    pub async fn drain(&self) -> Result<u64, AuditError> {
        self.sink.report_repeated(self.clock.now());
        let mut log = self.log.lock().await;
        let moved = log.drain(self.meta()).await;
        self.failing.store(moved.is_err(), Ordering::Relaxed);
        let moved = moved?;
        let mut index = self.index.lock().await;
        if log.was_rewritten {
            index.discard()?;
            log.was_rewritten = false;
        }
        index.catch_up(log.head().seq)?;
        self.set_last(log.head().seq);
        Ok(moved)
    }

    /// Writes pending entries for a reader that must see them, and returns their number. A purge or a failing disk does
    /// not block the reader: it then sees only the entries already written.
    pub async fn flush(self: &Arc<Self>) -> u64 {
        // A drain that is under way has emptied the queues before its entries are in the index.
        if self.clock.within(FLUSH_PATIENCE, self.log.lock()).await.is_none() {
            return 0;
        }
        if self.is_failing() || (self.is_idle() && self.log.try_lock().is_ok()) {
            return 0;
        }
        let (this, runtime) = (Arc::clone(self), tokio::runtime::Handle::current());
        let drained = self.scope.run_blocking("audit flush", move || runtime.block_on(this.drain())).await;
        drained.ok().and_then(Result::ok).unwrap_or(0)
    }

    /// Whether the last attempt to write pending entries failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        self.failing.load(Ordering::Relaxed)
    }

    /// Returns a page of entries.
    ///
    /// # Errors
    /// [`AuditError`], also while the index is being built.
    pub async fn page(
        &self,
        filter: AuditFilter,
        order: AuditOrder,
        offset: u64,
        limit: usize,
    ) -> Result<AuditPage, AuditError> {
        let reader = self.index.lock().await.reader()?;
        self.scope.run_blocking("audit page", move || reader.page(&filter, order, offset, limit)).await?
    }

    /// Returns the matching entries beyond a position.
    pub async fn walk(
        &self,
        filter: AuditFilter,
        order: AuditOrder,
        from: u64,
        limit: usize,
    ) -> Result<AuditWalk, AuditError> {
        let reader = self.index.lock().await.reader()?;
        self.scope.run_blocking("audit walk", move || reader.walk(&filter, order, from, limit)).await?
    }

    /// Returns the next changes after a position, and the position up to which the log was read.
    pub async fn changes_after(&self, seq: u64) -> Result<(Vec<AuditEntry>, u64), AuditError> {
        // A purge moves entries, and a walk would pass over them.
        let (_turn, last) = (self.turn.lock().await, self.last());
        let filter = AuditFilter::default().only_changes();
        let AuditWalk { mut entries, stopped } = self.walk(filter, AuditOrder::OldestFirst, seq, 128).await?;
        let end = stopped.map_or_else(|| entries.last().map_or(last, |entry| entry.seq.max(last)), |(seq, _)| seq);
        // Pruning recurs by itself, and only frees this site's disk.
        entries.retain(|entry| entry.told.after.as_ref().is_none_or(|after| after.get("pruned_bytes").is_none()));
        Ok((entries, end))
    }

    /// The position up to which an authority has confirmed this site's changes.
    pub fn confirmed(&self, authority: NodeKey) -> Result<u64, AuditError> {
        Ok(CONFIRMED.get(self.meta(), &authority.to_string())?.filter(|seq| *seq <= self.last()).unwrap_or(0))
    }

    /// Stores that position.
    pub async fn confirm(&self, authority: NodeKey, seq: u64) -> Result<(), AuditError> {
        Ok(CONFIRMED.put(self.meta(), authority, &seq).await?)
    }

    /// The positions of the changes that one of the authorities lacks. Beyond the limit, the oldest ones count.
    pub async fn undelivered(self: &Arc<Self>, authorities: &[NodeKey]) -> Result<BTreeSet<u64>, AuditError> {
        let mut positions = BTreeSet::new();
        for authority in authorities {
            self.flush().await;
            let (mut after, last, mut count) = (self.confirmed(*authority)?, self.last(), 0);
            while after < last && count < MAX_UNDELIVERED {
                let (changes, end) = self.changes_after(after).await?;
                positions.extend(changes.iter().map(|entry| entry.seq));
                (after, count) = (end, count + changes.len());
            }
        }
        Ok(positions)
    }

    /// Returns a part of the export: the stored lines after a position.
    pub async fn lines(
        &self,
        after: u64,
        times: (Option<Timestamp>, Option<Timestamp>),
    ) -> Result<api_types::audit::AuditLines, AuditError> {
        let (fs, dir) = (Arc::clone(&self.fs), self.dir.clone());
        self.scope.run_blocking("audit export", move || super::export::part(&*fs, &dir, after, times)).await?
    }

    /// One entry by its position.
    ///
    /// # Errors
    /// As [`Audit::page`].
    pub async fn entry(&self, seq: u64) -> Result<Option<AuditEntry>, AuditError> {
        let reader = self.index.lock().await.reader()?;
        self.scope.run_blocking("audit entry", move || reader.get(seq)).await?
    }

    /// The entries that follow a position, in order.
    ///
    /// # Errors
    /// As [`Audit::page`].
    pub async fn after(&self, seq: u64, limit: usize) -> Result<Vec<AuditEntry>, AuditError> {
        if self.last() <= seq {
            return Ok(Vec::new());
        }
        let reader = self.index.lock().await.reader()?;
        self.scope.run_blocking("audit entries", move || reader.after(seq, limit)).await?
    }

    /// The position of the last entry that was written.
    #[must_use]
    pub fn last(&self) -> u64 {
        *self.last.borrow()
    }

    /// Subscribes to changes of [`Audit::last`].
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.last.subscribe()
    }

    fn set_last(&self, position: u64) {
        self.last.send_if_modified(|last| std::mem::replace(last, position) != position);
    }

    /// Verifies the whole log. A broken chain is reported in the result, not as an error.
    pub async fn verify(&self) -> Result<AuditChainReport, AuditError> {
        let _turn = self.turn.lock().await;
        let (anchor, files) = {
            let _log = self.log.lock().await;
            let anchor = anchor(self.meta())?;
            (anchor, segments(&*self.fs, &self.dir)?)
        };
        let (fs, dir) = (Arc::clone(&self.fs), self.dir.clone());
        self.scope.run_blocking("audit verify", move || verify(&*fs, &dir, &files, anchor)).await?
    }

    /// Removes old entries on behalf of `act`. `stop` is polled until the first entry is removed.
    pub async fn purge(
        self: &Arc<Self>,
        rules: PurgeRules,
        act: AuditContext,
        stop: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Result<PurgeReport, AuditError> {
        let (this, runtime) = (Arc::clone(self), tokio::runtime::Handle::current());
        self.scope.run_blocking("audit purge", move || runtime.block_on(this.purge_now(&rules, act, &stop))).await?
    }

    async fn purge_now(
        &self,
        rules: &PurgeRules,
        act: AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<PurgeReport, AuditError> {
        let _turn = self.turn.lock().await;
        let mut log = self.log.lock().await;
        let report = log.purge_unless(rules, act, self.meta(), stop).await?;
        self.set_last(log.head().seq);
        if let Err(error) = self.index.lock().await.catch_up(log.head().seq) {
            tracing::warn!(%error, "the index of the audit log could not be updated yet");
        }
        drop(log);
        if rules.includes_copies && !rules.dry_run {
            self.copies.remove(rules.before, &|copy| rules.types.contains(&copy.entry.told.event_type())).await?;
        }
        Ok(report)
    }

    /// Blocks purges while the guard is held.
    #[cfg(any(test, feature = "testing"))]
    pub async fn hold_purges(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// The purge that would shrink the log to about `most` bytes; `None` when the log is small enough.
    pub async fn purge_to_fit(&self, most: u64) -> Result<Option<PurgeParameters>, AuditError> {
        let (fs, dir, now) = (Arc::clone(&self.fs), self.dir.clone(), self.clock.now());
        self.scope.run_blocking("audit size", move || size_limit::purge(&*fs, &dir, most, now)).await?
    }

    /// Shrinks the log to `most` bytes. Anybody can cause pulls, log-ins and refusals, so the oldest of those go first,
    /// and changes only if that is not enough. The last hour stays, and so do the positions that `kept` protects.
    pub async fn shrink(
        self: &Arc<Self>,
        most: u64,
        kept: PurgeRules,
        act: AuditContext,
        stop: impl Fn() -> bool + Clone + Send + Sync + 'static,
    ) -> Result<PurgeReport, AuditError> {
        let now = self.clock.now();
        let before = Timestamp(now.0.saturating_sub(size_limit::HOUR));
        let routine = PurgeRules { before, types: EventType::all().collect(), spares_changes: true, ..kept };
        let mut report = PurgeReport::default();
        // One purge handles a limited number of files.
        loop {
            let (fs, dir, rules) = (Arc::clone(&self.fs), self.dir.clone(), routine.clone());
            let measure = move || size_limit::cutoff(&*fs, &dir, most, &rules);
            let Some(before) = self.scope.run_blocking("audit size", measure).await?? else { return Ok(report) };
            let round = self.purge(PurgeRules { before, ..routine.clone() }, act.clone(), stop.clone()).await?;
            report += round;
            if round.purged == 0 || routine.dry_run {
                break;
            }
        }
        if let Some(oldest) = self.purge_to_fit(most).await? {
            let all = PurgeRules { before: oldest.rules(now).before, spares_changes: false, ..routine };
            report += self.purge(all, act, stop).await?;
        }
        Ok(report)
    }
}

/// Reads the log's head as anchored in the metadata.
///
/// # Errors
/// [`AuditError::Meta`].
pub fn anchor(meta: &MetaStore) -> Result<Option<Head>, AuditError> {
    Ok(meta.setting(HEAD)?.map(|bytes| serde_json::from_slice(&bytes)).transpose()?)
}
