//! Copies new events into the queues of the webhooks that this site sends. State: the cursor, which is stored in the same
//! transaction as the queued events, so a crash neither loses nor repeats one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::workers::report;
use model::{ModelSnapshot, StoredItem};
use protocol::Timestamp;
use protocol::io::Clock;
use protocol::record::StoredRecord;
use protocol::record::governed::Webhook;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use storage::local_table;
use storage::meta::MetaError;

use crate::queue::{DELIVERIES, FINISHED, HEADS, QueueHead, QueuedEvent, WebhookQueue, max_pending};
use crate::reader::{EventBatch, EventCursor, FoundEvent};
use crate::{ALLOWED_NETWORKS, EACH_SITE, Webhooks};

// It exists only while this site has a queue. If it is unreadable, the latest events are sent again.
local_table!(pub(super) CURSOR: EventCursor = "webhook-cursor", JSON, Assume(UNREADABLE));
const UNREADABLE: EventCursor = EventCursor { records: u64::MAX, audit: u64::MAX };

/// The shortest pause between two rounds with webhooks, without any, and after a failure.
const BUSY: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(1);
const FAILED: Duration = Duration::from_secs(5);

/// The interval for storing a cursor that has only passed irrelevant events.
const SAVE_EVERY: Duration = Duration::from_secs(30);

/// The distance searched back for a new webhook's own record, and for the audit entries since.
const LOOK_BACK: u64 = 4096;

/// The most that a record may predate its webhook. A site that joins late must not send a project's history.
const CLOCK_SLACK: Duration = Duration::from_secs(600);

/// Another site's event of this age is part of a backlog, whose older records may follow within the same time again.
const SETTLE: Duration = Duration::from_secs(2);

/// A backlog is sorted once it has this many events, or after this many waits.
const BACKLOG: (usize, u32) = (2000, 15);

type Hooks = BTreeMap<(ScopeId, u32), Webhook>;

struct Collector<'a> {
    webhooks: &'a Webhooks,
    /// The clock of the queues: for the age of events and the pauses after failures.
    clock: Arc<dyn Clock>,
    /// The model version and site name for which `hooks` is valid.
    basis: Option<(u64, String)>,
    /// The webhooks that this site sends.
    hooks: Hooks,
    allowed_networks: Option<String>,
    cursor: Option<EventCursor>,
    /// The stored cursor, and when it was stored.
    saved: (Option<EventCursor>, Duration),
}

/// Whether the setting `notification_enable` lets webhooks work.
pub(super) fn are_enabled(snapshot: &ModelSnapshot) -> bool {
    snapshot.configured_flag("notification_enable") != Some(false)
}

impl Webhooks {
    /// Queues and delivers the events of webhooks, for as long as the node runs.
    pub async fn follow_webhooks(&self) {
        let _ = self.state.url.subscribe().wait_for(Option::is_some).await.is_ok();
        self.follow_webhooks_by(Arc::clone(&self.clock)).await;
    }

    /// Like `follow_webhooks`, with another clock for the age of events and the pauses after failures.
    pub async fn follow_webhooks_by(&self, clock: Arc<dyn Clock>) {
        let (basis, hooks, allowed_networks, cursor, saved) = Default::default();
        let mut collector = Collector { webhooks: self, clock, basis, hooks, allowed_networks, cursor, saved };
        while report("the queues of webhooks can't be read; this is tried again", collector.load()).is_none() {
            self.clock.sleep(FAILED).await;
        }
        let mut commits = self.store.meta().commits();
        let mut model = self.model.changes();
        let mut entries = self.audit.log().changes();
        loop {
            match report("events could not be queued for webhooks; this is tried again", collector.round().await) {
                Some(true) => base::workers::yield_now().await,
                Some(false) => {
                    let has_webhooks = collector.cursor.is_some();
                    self.clock.sleep(if has_webhooks { BUSY } else { IDLE }).await;
                    // A page of the log could not be read, and no signal tells when it can.
                    if collector.cursor.as_ref().is_some_and(|cursor| cursor.audit < self.audit.log().last()) {
                        continue;
                    }
                    tokio::select! {
                        _ = commits.changed() => {}
                        _ = model.changed() => {}
                        _ = entries.changed(), if has_webhooks => {}
                        () = self.clock.sleep(SAVE_EVERY), if has_webhooks => {}
                    }
                }
                None => {
                    self.clock.sleep(FAILED).await;
                }
            }
        }
    }

    /// Whether this site sends a webhook's events, or its own share of them.
    pub(super) fn sends(&self, hook: &Webhook) -> bool {
        match hook.site.as_str() {
            "" => hook.origin == self.store.meta().author().to_string(),
            site => site == EACH_SITE || site == self.site.name(),
        }
    }

    /// Reads the next events. Sites send missed records newest first, so such a backlog is read to its end; otherwise a
    /// receiver would deploy the oldest push last.
    async fn read_backlog(&self, cursor: EventCursor) -> Result<EventBatch, MetaError> {
        let (mut batch, mut seen, mut waits) = (self.read_events(cursor).await?, 0, 0);
        while batch.events.len() < BACKLOG.0 && batch.events.iter().any(|found| !found.is_own) {
            if batch.more {
                base::workers::yield_now().await;
            } else {
                let now = self.clock.now();
                let has_late = batch.events.iter().skip(seen).any(|found| {
                    !found.is_own && found.event.time.timestamp().is_some_and(|time| now.since(time) >= SETTLE)
                });
                if !has_late || waits == BACKLOG.1 {
                    break;
                }
                (seen, waits) = (batch.events.len(), waits + 1);
                self.clock.sleep(SETTLE).await;
            }
            let next = self.read_events(batch.cursor).await?;
            (batch.cursor, batch.more) = (next.cursor, next.more);
            batch.events.extend(next.events);
        }
        Ok(batch)
    }

    /// Returns the sequence number of a webhook's latest record if that is recent, and else of the last record.
    async fn place_of_webhook(&self, (scope, id): (ScopeId, u32)) -> Result<u64, MetaError> {
        let key = RecordKey::named(&id.to_string());
        let is_own = |StoredRecord { record, .. }: &StoredRecord| {
            record.scope() == scope && record.body().is_some_and(|it| it.kind == RecordKind::WEBHOOK && it.key == key)
        };
        self.store.meta().recent_cursor(LOOK_BACK, &is_own).await
    }
}

impl Collector<'_> {
    /// Restores the queues that existed when the node stopped.
    fn load(&mut self) -> Result<(), MetaError> {
        let (webhooks, mut queues) = (self.webhooks, Vec::new());
        self.saved.0 = CURSOR.get(webhooks.store.meta(), "")?;
        // A restored back-up may have a shorter audit log than the cursor knows.
        let last = webhooks.audit.log().last();
        self.cursor = self.saved.0.map(|cursor| EventCursor { audit: cursor.audit.min(last), ..cursor });
        if self.saved.0 == Some(UNREADABLE) {
            let records = webhooks.store.meta().last_cursor()?.saturating_sub(LOOK_BACK);
            self.cursor = Some(EventCursor { records, audit: last.saturating_sub(LOOK_BACK) });
        }
        for (_, head) in HEADS.list(webhooks.store.meta(), "")? {
            queues.push(self.restore(head)?);
        }
        // The senders outlive a panic of this worker.
        queues.retain(|queue| !webhooks.state.queues.lock().contains_key(&(queue.head().scope, queue.head().id)));
        queues.into_iter().for_each(|queue| self.start(queue));
        Ok(())
    }

    fn restore(&self, head: QueueHead) -> Result<WebhookQueue, MetaError> {
        let queue = WebhookQueue::new(head);
        queue.finished.store(FINISHED.get(self.webhooks.store.meta(), &queue.name)?.unwrap_or(0), Ordering::Release);
        Ok(queue)
    }

    fn start(&self, queue: WebhookQueue) {
        let (head, queue) = (queue.head(), Arc::new(queue));
        self.webhooks.state.queues.lock().insert((head.scope, head.id), Arc::clone(&queue));
        self.webhooks.start_sender(queue, Arc::clone(&self.clock));
    }

    /// Returns whether there is more to read at once.
    async fn round(&mut self) -> Result<bool, MetaError> {
        let Some(cursor) = self.cursor else { return self.follow_directory().await.map(|()| self.cursor.is_some()) };
        let batch = self.webhooks.read_backlog(cursor).await?;
        // This follows the read, so that every webhook older than these events has its queue.
        self.follow_directory().await?;
        if self.cursor.is_none() {
            return Ok(false);
        }
        let (heads, mut rows) = self.distribute(&batch.in_written_order());
        let now = self.webhooks.clock.monotonic();
        let is_due = Some(batch.cursor) != self.saved.0 && now.saturating_sub(self.saved.1) >= SAVE_EVERY;
        if !heads.is_empty() || is_due {
            rows.extend(heads.iter().map(|(queue, head)| HEADS.row(&queue.name, head)));
            rows.push(CURSOR.row("", &batch.cursor));
            self.webhooks.store.meta().put_locals(rows).await?;
            self.saved = (Some(batch.cursor), now);
            heads.into_iter().for_each(|(queue, head)| queue.set_head(head));
        }
        self.cursor = Some(batch.cursor);
        Ok(batch.more)
    }

    /// The new heads of the queues that these events change, and the rows of the new deliveries.
    fn distribute(
        &self,
        events: &[&FoundEvent],
    ) -> (Vec<(Arc<WebhookQueue>, QueueHead)>, Vec<storage::meta::LocalRow>) {
        let (mut heads, mut rows) = (BTreeMap::new(), Vec::new());
        if events.is_empty() || !self.webhooks.model.read(are_enabled) {
            return (Vec::new(), rows);
        }
        let most = max_pending(self.webhooks.state.queues.lock().values().map(|queue| queue.pending()).sum());
        for found in events {
            let problem = crate::problems::problem_of(&found.event).map(|problem| problem.kind);
            let of_project = (found.scope, 0)..=(found.scope, u32::MAX);
            for (key, hook) in if problem.is_some() { self.hooks.range(..) } else { self.hooks.range(of_project) } {
                let Some(queue) = self.webhooks.state.queues.lock().get(key).cloned() else { continue };
                if !wants(hook, &queue.head(), found) || problem.is_some_and(|kind| !self.webhooks.reports(hook, kind))
                {
                    continue;
                }
                let (_, head) = heads.entry(*key).or_insert_with(|| (Arc::clone(&queue), queue.head()));
                if head.last.saturating_sub(queue.finished()) >= most {
                    head.dropped += 1;
                    if head.dropped.is_power_of_two() {
                        tracing::warn!(webhook = hook.name, dropped = head.dropped, "a webhook's queue is full");
                    }
                    continue;
                }
                head.last += 1;
                let (attempts, refusals, log, next_attempt, delivered) = Default::default();
                let (event, queued) = (found.event.clone(), self.clock.now());
                let delivery = QueuedEvent { event, queued, attempts, refusals, log, next_attempt, delivered };
                rows.push(DELIVERIES.row(queue.delivery_key(head.last), &delivery));
            }
        }
        (heads.into_values().collect(), rows)
    }

    /// Opens and erases queues when the model has changed.
    async fn follow_directory(&mut self) -> Result<(), MetaError> {
        let webhooks = self.webhooks;
        let basis = Some((webhooks.model.read(ModelSnapshot::last), webhooks.site.name()));
        if basis == self.basis {
            return Ok(());
        }
        let (mut all, allowed_networks): (Hooks, _) = webhooks.model.read(|snapshot| {
            let of = |scope| Webhook::all(snapshot, Some(scope)).into_iter().map(move |hook| ((scope, hook.id), hook));
            (
                snapshot.projects().flat_map(|project| of(project.scope)).collect(),
                snapshot.configured_text(ALLOWED_NETWORKS),
            )
        });
        let queues = webhooks.state.queues.lock().clone();
        for (key, queue) in queues {
            // A site that no longer sends a webhook still delivers what it has queued.
            if all.get(&key).is_some_and(|hook| queue.is_of(hook) && (webhooks.sends(hook) || queue.pending() > 0)) {
                let is_edited = self.hooks.get(&key).is_some_and(|known| Some(known) != all.get(&key));
                if is_edited || (self.basis.is_some() && allowed_networks != self.allowed_networks) {
                    queue.retry.notify_one();
                }
                queue.wake.notify_one();
            } else {
                webhooks.erase_queue(&queue).await?;
                webhooks.state.queues.lock().remove(&key);
            }
        }
        all.retain(|_, hook| webhooks.sends(hook));
        self.open_queues(&all).await?;
        if self.cursor.is_some() && webhooks.state.queues.lock().is_empty() {
            CURSOR.remove(webhooks.store.meta(), "").await?;
            (self.cursor, self.saved.0) = (None, None);
        }
        (self.basis, self.hooks, self.allowed_networks) = (basis, all, allowed_networks);
        Ok(())
    }

    async fn open_queues(&mut self, hooks: &Hooks) -> Result<(), MetaError> {
        let (webhooks, mut queues) = (self.webhooks, Vec::new());
        for (&(scope, id), hook) in hooks {
            if !webhooks.state.queues.lock().contains_key(&(scope, id)) {
                let since = (webhooks.place_of_webhook((scope, id)).await?, hook.updated);
                let head = QueueHead { scope, id, created: hook.created, since, last: 0, dropped: 0 };
                // A queue whose head was unreadable still has its deliveries.
                let kept = DELIVERIES.keys(webhooks.store.meta(), &format!("{}.", WebhookQueue::new(head).name))?;
                let last = kept.last().and_then(|number| number.parse().ok()).unwrap_or(0);
                queues.push(self.restore(QueueHead { last, ..head })?);
            }
        }
        let Some(records) = queues.iter().map(|queue| queue.head().since.0).min() else { return Ok(()) };
        let audit = webhooks.audit.log().last().saturating_sub(LOOK_BACK);
        let cursor = self.cursor.unwrap_or(EventCursor { records, audit });
        let heads = queues.iter().map(|queue| HEADS.row(&queue.name, &queue.head()));
        webhooks.store.meta().put_locals(heads.chain([CURSOR.row("", &cursor)]).collect()).await?;
        (self.cursor, self.saved.0) = (Some(cursor), Some(cursor));
        queues.into_iter().for_each(|queue| self.start(queue));
        Ok(())
    }
}

fn wants(hook: &Webhook, head: &QueueHead, found: &FoundEvent) -> bool {
    let time = found.event.time.timestamp().unwrap_or(Timestamp(0));
    let is_new = match found.record {
        Some(place) => place > head.since.0 && time.plus(CLOCK_SLACK) >= hook.created,
        None => time >= head.since.1,
    };
    is_new
        && !hook.disabled
        && hook.event_types.contains(found.event.kind.name())
        && (found.is_own || hook.site != EACH_SITE)
}
