//! A running execution: its concurrent tasks, its bandwidth, and its pauses after errors.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_types::replication::ReplicationStatus;
use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use base::backoff::Backoff;
use base::cost::Mutex;
use base::workers::slots::Tenant;
use client::{UpstreamClient, UpstreamThrottle};
use jobs::JobHandle;
use model::UpstreamEntry;
use model::replication_selection::RuleSelection;
use protocol::RepositoryName;
use protocol::record::governed::{ReplicationRule, RuleTrigger};
use serde_json::json;
use tokio::sync::Semaphore;

use crate::Replication;
use crate::concurrency::{Work, side_by_side};
use crate::error::TransferError;
use crate::job::{Replicated, ReplicationJob};
use crate::ledger::{StoredTask, Tally};
use crate::transfer::Transfer;

/// Repositories, and blobs, that one execution copies at the same time.
const TASKS_AT_ONCE: usize = 4;
pub(super) const BLOBS_AT_ONCE: usize = 6;

/// The most attempts at one step. The pauses double from one second.
const TRIES: u32 = 7;
const BACKOFF: Backoff = Backoff::seconds(1, 16);

pub(super) struct Run<'a> {
    pub(super) replication: &'a Replication,
    pub(super) job: &'a JobHandle,
    pub(super) order: ReplicationJob,
    pub(super) rule: ReplicationRule,
    pub(super) upstream: UpstreamEntry,
    pub(super) selection: RuleSelection,
    pub(super) blob_turns: Semaphore,
    /// The size of a chunk for `in_chunks`. It changes when the registry refuses one.
    pub(super) chunk: Mutex<u64>,
    /// The repositories that its tasks write.
    pub(super) destinations: BTreeSet<String>,
    number: u64,
    throttle: Mutex<UpstreamThrottle>,
    /// Locked while it is stored, so that an older count never follows a newer one.
    tally: tokio::sync::Mutex<Tally>,
    is_waiting: AtomicBool,
    /// The reason that all remaining work fails at once.
    given_up: Mutex<Option<String>>,
}

impl<'a> Run<'a> {
    pub(super) async fn open(
        replication: &'a Replication,
        job: &'a JobHandle,
        order: ReplicationJob,
    ) -> Result<Self, TransferError> {
        let (rule, upstream) = replication.runnable_rule(order.rule, order.dry_run).map_err(TransferError::lasting)?;
        let (number, selection) = (job.info().number, RuleSelection::of(&rule).map_err(TransferError::Lasting)?);
        replication.prune_ledger().await?;
        let rate = u64::try_from(rule.speed).unwrap_or(0) * 1024;
        Ok(Self {
            tally: replication.tally(number)?.into(),
            throttle: UpstreamThrottle::new(rate, Duration::from_secs(1)).into(),
            blob_turns: Semaphore::new(BLOBS_AT_ONCE),
            chunk: crate::blobs::CHUNK.into(),
            destinations: BTreeSet::new(),
            is_waiting: true.into(),
            given_up: Mutex::default(),
            replication,
            job,
            order,
            rule,
            upstream,
            selection,
            number,
        })
    }

    pub(super) async fn execute(mut self) -> Result<Replicated, TransferError> {
        let tasks = self.tasks().await?;
        self.destinations = tasks.iter().map(|task| task.destination.clone()).collect();
        let (this, mut work) = (&self, Vec::<Work<'_, Result<(), TransferError>>>::new());
        for task in tasks {
            if !task.status.has_ended() {
                work.push(Box::pin(async move { this.do_task(task).await }));
            }
        }
        side_by_side(TASKS_AT_ONCE, work).await?;
        let Tally { total, failed, bytes, first_error, .. } = self.tally.lock().await.clone();
        if failed > 0 {
            return Err(TransferError::Lasting(format!("{failed} of {total} tasks failed; the first: {first_error}")));
        }
        Ok(Replicated { repositories: total, bytes })
    }

    /// The stored tasks, or new ones.
    async fn tasks(&self) -> Result<Vec<StoredTask>, TransferError> {
        if self.tally.lock().await.is_planned {
            return Ok(self.replication.stored_tasks(self.number)?);
        }
        let mut tries = 0;
        let tasks = loop {
            match self.plan().await {
                Ok(tasks) => break tasks,
                Err(error) => self.pause_after(error, &mut tries).await?,
            }
        };
        let mut tally = self.tally.lock().await;
        (tally.is_planned, tally.total) = (true, tasks.len() as u64);
        let mut rows = vec![tally.row(self.number)];
        rows.extend(tasks.iter().map(|task| task.row(self.number)));
        self.replication.store.meta().put_locals(rows).await?;
        self.job.log(format!("rule {}: repositories to compare: {}", self.rule.name, tasks.len()));
        Ok(tasks)
    }

    /// Fails only if the task can't be stored.
    async fn do_task(&self, mut task: StoredTask) -> Result<(), TransferError> {
        let now = self.replication.clock.now();
        let verb = if task.started.is_some() { "going on after a restart" } else { "started" };
        task.record(now, &format!("{verb}: {} -> {}", task.source, task.destination));
        (task.status, task.started) = (ReplicationStatus::InProgress, task.started.or(Some(now)));
        self.save_task(&task).await?;
        let task = Mutex::new(task);
        let outcome = match Transfer::open(self, &task) {
            Ok(transfer) => transfer.all().await,
            Err(error) => Err(error),
        };
        let (mut task, now) = (task.into_inner(), self.replication.clock.now());
        let mut tally = self.tally.lock().await;
        if let Err(error) = outcome {
            (task.status, task.error) = (ReplicationStatus::Failed, error.to_string());
            task.record(now, &format!("failed: {error}"));
            tally.failed += 1;
            if tally.first_error.is_empty() {
                tally.first_error = format!("{}: {error}", task.source);
            }
        } else {
            task.status = ReplicationStatus::Succeed;
            task.record(now, &format!("done; bytes of blobs: {}", task.bytes));
            tally.succeeded += 1;
        }
        task.ended = Some(now);
        self.record_end(&task);
        tally.bytes += task.bytes;
        self.job.progress(tally.succeeded + tally.failed, Some(tally.total), "repositories");
        Ok(self.replication.store.meta().put_locals(vec![task.row(self.number), tally.row(self.number)]).await?)
    }

    /// Notifies webhooks of a task that failed or copied blobs. The project's members read this, so it names nothing
    /// external.
    fn record_end(&self, task: &StoredTask) {
        let has_failed = task.status == ReplicationStatus::Failed;
        let (own, way) = if self.rule.pulls { (&task.destination, "from") } else { (&task.source, "to") };
        let Ok(own) = own.parse::<RepositoryName>() else { return };
        if self.order.dry_run || !(has_failed || task.bytes > 0) {
            return;
        }
        let (status, verb) = if has_failed { ("Error", "was not copied") } else { ("Success", "was copied") };
        let message = format!("{own} {verb} {way} an outside registry: see the execution {}", self.number);
        let details = json!({ "status": status, "message": message, "name": own.path(), "outgoing": !self.rule.pulls });
        let kind = RegistryEventType::Replication;
        let event = SiteEvent { kind, project: own.project(), image: None, tags: Vec::new(), details };
        self.replication.audit.log_event(event, None);
    }

    pub(super) async fn save_task(&self, task: &StoredTask) -> Result<(), TransferError> {
        Ok(self.replication.store.meta().put_locals(vec![task.row(self.number)]).await?)
    }

    /// Returns the upstream's client with its current login. Fails once the rule no longer matches this execution.
    pub(super) async fn client(&self) -> Result<UpstreamClient, TransferError> {
        if let Some(why) = self.given_up.lock().clone() {
            return Err(TransferError::Lasting(why));
        }
        let now = self.replication.runnable_rule(self.rule.id, self.order.dry_run);
        let (rule, upstream) = now.map_err(TransferError::lasting)?;
        let was = &self.rule;
        let is_same = (rule.upstream, rule.pulls, &rule.namespace, rule.replaced, &upstream.url)
            == (was.upstream, was.pulls, &was.namespace, was.replaced, &self.upstream.url)
            && rule.selects_like(was);
        if !is_same || (was.overrides && !rule.overrides) || (was.deletes && !rule.deletes) {
            return Err(TransferError::lasting("the rule or its upstream was changed during this execution"));
        }
        Ok(self.replication.cache.client(&upstream, Tenant::Operator).await?)
    }

    /// Waits before the next try, or returns the error. After events it waits for as long as the other registry is down.
    pub(super) async fn pause_after(&self, error: TransferError, tries: &mut u32) -> Result<(), TransferError> {
        let keeps_waiting = error.is_outage() && self.order.trigger == RuleTrigger::EventBased;
        *tries = if keeps_waiting { (*tries + 1).min(TRIES - 2) } else { *tries + 1 };
        if !error.is_passing() || *tries >= TRIES {
            if error.is_outage() {
                *self.given_up.lock() = Some(error.to_string());
            }
            return Err(error);
        }
        let usual = BACKOFF.delay(*tries);
        self.is_waiting.store(true, Ordering::Relaxed);
        self.show_waiting(format!("waiting: {error}")).await?;
        self.replication
            .clock
            .sleep(error.retry_after().map_or(usual, |asked| asked.max(Duration::from_secs(1))))
            .await;
        Ok(())
    }

    /// Records a success, which clears the waiting status.
    pub(super) async fn goes_on(&self) -> Result<(), TransferError> {
        if self.is_waiting.swap(false, Ordering::Relaxed) { self.show_waiting(String::new()).await } else { Ok(()) }
    }

    async fn show_waiting(&self, text: String) -> Result<(), TransferError> {
        let mut tally = self.tally.lock().await;
        if tally.waits == text {
            return Ok(());
        }
        if !text.is_empty() {
            self.job.log(&text);
        }
        tally.waits = text;
        Ok(self.replication.store.meta().put_locals(vec![tally.row(self.number)]).await?)
    }

    /// Waits until the rule's speed limit allows `bytes`.
    pub(super) async fn keep_speed(&self, bytes: u64) {
        let pause = self.throttle.lock().take(self.replication.clock.monotonic(), bytes);
        if !pause.is_zero() {
            self.replication.clock.sleep(pause).await;
        }
    }
}
