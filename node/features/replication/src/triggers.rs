//! Starts the executions of scheduled and event-based rules. State, stored for each rule: its last scheduled start, its
//! read cursor in the records, and the changes not yet copied.
//!
//! A rule has one such execution at a time. Changes made meanwhile go into the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::jobs::JobState;
use base::backoff::Backoff;
use base::workers::report;
use jobs::{JobKind, JobTiming};
use model::StoredItem;
use model::replication_selection::RuleSelection;
use protocol::Timestamp;
use protocol::record::governed::{ReplicationRule, RuleTrigger};
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::{ActorOrigin, AuditContext, MetaError};

use crate::Replication;
use crate::events::{News, Watcher};
use crate::executions::ExecutionError;
use crate::job::ReplicationJob;
use crate::ledger::Change;

// A rule without its row follows the records again from its own.
local_table!(STATES: TriggerState = "outside.trigger.", JSON, Discard);

/// Changes after which an execution starts, and pages of records that one rule reads in one round.
const BATCH: usize = 1000;
const PAGES: usize = 32;

/// The most that the cursor may run ahead of the stored one. Those records are read again after a restart.
const UNSAVED_PLACES: u64 = 1000;

/// A change that failed is tried again after pauses that double, until it is too old or too many others wait.
const BACKOFF: Backoff = Backoff::seconds(10, 3600);
const GIVE_UP: Duration = Duration::from_secs(3 * 24 * 3600);
const MAX_FAILED: usize = 10_000;

pub(super) type TriggerStates = BTreeMap<u64, TriggerState>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TriggerState {
    /// The time the schedule last started an execution.
    scheduled: Option<Timestamp>,
    /// The last record that was read, in the order of arrival.
    place: Option<u64>,
    /// The changes of the present execution, and its number once it is known.
    batch: Vec<Change>,
    execution: Option<u64>,
    failed: Vec<FailedChange>,
    /// The position up to which the records were read without a match.
    #[serde(skip)]
    read: u64,
    /// The next scheduled start, and the time it was counted from.
    #[serde(skip)]
    due: Option<(Timestamp, Option<Timestamp>)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct FailedChange {
    change: Change,
    since: Timestamp,
    due: Timestamp,
}

impl Replication {
    /// Starts the executions that schedules and records require. Returns whether another round is needed
    /// although the model stays the same.
    pub(crate) async fn start_due_replication(&self) -> bool {
        let mut rules = self.model.read(|snapshot| ReplicationRule::all(snapshot, None));
        rules.retain(|rule| !rule.disabled && rule.trigger != RuleTrigger::Manual);
        // The rules of other sites count too, because a site's name is no part of the model.
        let has_rules = !rules.is_empty();
        rules.retain(|rule| rule.site == self.site.name());
        let outcome = self.follow_rules(&rules).await;
        report("replication rules could not be followed; this is tried again", outcome).is_none() || has_rules
    }

    async fn follow_rules(&self, rules: &[ReplicationRule]) -> Result<(), MetaError> {
        let mut states = self.state.triggers.lock().await;
        if states.is_none() {
            let rows = STATES.list(self.store.meta(), "")?;
            *states = Some(rows.into_iter().filter_map(|(id, state)| Some((id.parse().ok()?, state))).collect());
        }
        let states = states.get_or_insert_default();
        let ids: BTreeSet<u64> = rules.iter().map(|rule| rule.id.into()).collect();
        let gone: Vec<_> = states.keys().filter(|id| !ids.contains(id)).map(|id| STATES.removal(id)).collect();
        if !gone.is_empty() {
            self.store.meta().put_locals(gone).await?;
            states.retain(|id, _| ids.contains(id));
        }
        if rules.is_empty() || self.site.background_barrier().is_some() {
            return Ok(());
        }
        let busy = self.unfinished_executions();
        for rule in rules {
            if busy.iter().any(|job| job.rule == rule.id && (job.trigger == rule.trigger || rule.single_active)) {
                continue;
            }
            let state = states.entry(rule.id.into()).or_default();
            let outcome = match rule.trigger {
                RuleTrigger::Manual => Ok(()),
                RuleTrigger::Scheduled => self.follow_schedule(rule, state).await,
                RuleTrigger::EventBased => self.follow_events(rule, state).await,
            };
            if let Err(why) = outcome {
                tracing::debug!(rule = rule.id, %why, "a replication rule could not start; this is tried again");
            }
        }
        Ok(())
    }

    async fn save_trigger(&self, rule: u32, state: &mut TriggerState, next: TriggerState) -> Result<(), MetaError> {
        STATES.put(self.store.meta(), rule, &next).await?;
        *state = next;
        Ok(())
    }

    async fn start_triggered(&self, rule: &ReplicationRule) -> Result<u64, ExecutionError> {
        let (actor, request) = ("portolan".into(), "replication".into());
        let act = AuditContext { actor, at: self.clock.now(), request, via: ActorOrigin::default() };
        self.start_rule(ReplicationJob { rule: rule.id, trigger: rule.trigger, dry_run: false }, act).await
    }

    /// Starts a scheduled execution when due. Missed starts are merged into one.
    async fn follow_schedule(&self, rule: &ReplicationRule, state: &mut TriggerState) -> Result<(), ExecutionError> {
        let now = self.clock.now();
        let from = state.scheduled.filter(|last| *last <= now).unwrap_or_default().max(rule.updated);
        if state.due.is_none_or(|(counted_from, _)| counted_from != from) {
            state.due = Some((from, JobTiming::Cron(rule.cron.clone()).first_match_after(from)));
        }
        let is_due = state.due.and_then(|(_, due)| due).is_some_and(|due| due <= now);
        if is_due {
            self.start_triggered(rule).await?;
            state.scheduled = Some(now);
        }
        if is_due || state.place.is_some() {
            let next = TriggerState { scheduled: state.scheduled, ..TriggerState::default() };
            self.save_trigger(rule.id, state, next).await?;
        }
        Ok(())
    }

    async fn follow_events(&self, rule: &ReplicationRule, state: &mut TriggerState) -> Result<(), ExecutionError> {
        if state.place.is_none() {
            let next = TriggerState { place: Some(self.place_of_rule(rule.id).await?), ..TriggerState::default() };
            self.save_trigger(rule.id, state, next).await?;
        }
        if let Some(execution) = state.execution {
            let next = self.after_execution(execution, state.clone())?;
            self.save_trigger(rule.id, state, next).await?;
        }
        if state.batch.is_empty() {
            let (mut news, place) = self.read_news(rule, state.place.unwrap_or_default().max(state.read)).await?;
            let now = self.clock.now();
            let due = state.failed.iter().filter(|it| it.due <= now || news.evaluated.contains(&it.change.repository));
            let due: Vec<Change> = due.map(|failed| failed.change.clone()).collect();
            news.changes.extend(due);
            if !news.changes.is_empty() || place > state.place.unwrap_or_default() + UNSAVED_PLACES {
                let next =
                    TriggerState { place: Some(place), batch: news.changes.into_iter().collect(), ..state.clone() };
                self.save_trigger(rule.id, state, next).await?;
            }
            state.read = place;
        }
        if !state.batch.is_empty() {
            // After a crash between these two steps the batch runs twice, which changes nothing.
            state.execution = Some(self.start_triggered(rule).await?);
            let next = state.clone();
            self.save_trigger(rule.id, state, next).await?;
        }
        Ok(())
    }

    async fn read_news(&self, rule: &ReplicationRule, place: u64) -> Result<(News, u64), ExecutionError> {
        let (mut news, mut watcher, mut feed) = (News::default(), None, self.store.meta().feed(place));
        for _ in 0..PAGES {
            let Some(records) = feed.next_page().await? else { break };
            // The model must know the labels and projects of these records.
            self.model.refresh()?;
            if watcher.is_none() {
                let selection = RuleSelection::of(rule).map_err(ExecutionError::Refused)?;
                let upstream = self
                    .model
                    .read(|snapshot| snapshot.upstreams().get(rule.upstream).map(|it| registry::of_upstream(it)));
                watcher = Some(Watcher { replication: self, rule, selection, upstream });
            }
            if let Some(watcher) = &watcher {
                for (_, held) in &records {
                    watcher.read(held, &mut news)?;
                }
            }
            if news.changes.len() >= BATCH {
                break;
            }
        }
        Ok((news, feed.cursor()))
    }

    /// Records the work that an ended execution left undone. One that an administrator stopped is not repeated.
    fn after_execution(&self, execution: u64, mut state: TriggerState) -> Result<TriggerState, MetaError> {
        let batch: BTreeSet<Change> = std::mem::take(&mut state.batch).into_iter().collect();
        let job = self.jobs.get(&ReplicationJob::RULES.id(execution)).ok();
        let tasks = match self.stored_tasks(execution) {
            // The whole batch of a failed job is then tried again.
            Err(MetaError::Damaged(_)) => Vec::new(),
            tasks => tasks?,
        };
        let left: BTreeSet<Change> = match job.map(|job| job.state) {
            Some(JobState::Succeeded | JobState::Stopped) => BTreeSet::new(),
            Some(JobState::Failed) if !tasks.is_empty() => {
                tasks.into_iter().filter_map(|task| task.changes).flatten().collect()
            }
            Some(JobState::Failed | JobState::Waiting | JobState::Running) | None => batch.clone(),
        };
        let now = self.clock.now();
        let (tried, mut failed): (Vec<_>, Vec<_>) = state.failed.into_iter().partition(|it| batch.contains(&it.change));
        let since: BTreeMap<Change, Timestamp> = tried.into_iter().map(|it| (it.change, it.since)).collect();
        for change in left {
            let since = since.get(&change).copied().unwrap_or(now);
            if now.since(since) < GIVE_UP && failed.len() < MAX_FAILED {
                failed.push(FailedChange { change, since, due: now.plus(BACKOFF.after(now.since(since) / 2)) });
            } else {
                tracing::warn!(execution, "a change is no longer tried; run its replication rule by hand");
            }
        }
        Ok(TriggerState { execution: None, failed, ..state })
    }

    /// The changes that the present execution of an event-based rule copies.
    pub(super) fn batch_of(&self, rule: u32) -> Result<Vec<Change>, MetaError> {
        Ok(STATES.get(self.store.meta(), &rule.to_string())?.unwrap_or_default().batch)
    }
}
