//! Jobs and schedules in the store: JSON in the local values `jobs.KIND.run.NUMBER` and `jobs.KIND.schedule`.
//!
//! A change is made in memory first. A row that the store refuses, as on a full disk, is written with a later change.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use api_types::jobs::{JobInfo, JobLog, JobParameters};
use base::config::Config;
use protocol::Timestamp;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::{AuditContext, MetaError, MetaStore};

use crate::kind::JobKindEntry;
use crate::{JobHandle, JobRules, JobTiming, Jobs, State};

// Runs, schedules and pauses, which are decoded by their keys.
local_table!(pub(super) ROWS: Vec<u8> = "jobs.", RAW, Fail);

/// With this many unsaved rows, removals are left to the next start of the node.
const MAX_UNSAVED: usize = 4096;

/// The rows of this module, by their names after `jobs.`.
pub type JobRows = BTreeMap<String, Vec<u8>>;

/// A job as it is stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredJob {
    /// The state that clients see.
    pub info: JobInfo,
    /// The audit context of its starter.
    pub act: AuditContext,
    /// Its log.
    pub log: JobLog,
    /// The number of failed attempts.
    pub failures: u32,
    /// The number of attempts that a crash of the node interrupted.
    pub crashes: u32,
    /// See [`JobHandle::is_direct`]. Versions up to 0.5 did not store it.
    #[serde(default)]
    pub is_direct: bool,
}

impl StoredJob {
    /// The name and bytes of its row.
    #[must_use]
    pub fn row(&self) -> (String, Vec<u8>) {
        (run_key(&self.info.kind, self.info.number), serde_json::to_vec(self).unwrap_or_default())
    }
}

/// A schedule that an administrator set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredSchedule {
    /// The timing of its jobs.
    pub when: JobTiming,
    /// Their parameters; `None`: those of the default schedule.
    pub parameters: Option<JobParameters>,
    /// The type that a Harbor client chose, such as `Daily`.
    pub label: Option<String>,
    /// The time at which it was switched on.
    pub created: Timestamp,
    /// The time at which it was last set.
    pub updated: Timestamp,
    /// Whether another site set it, or its parameters.
    #[serde(default)]
    pub is_forwarded: bool,
}

impl StoredSchedule {
    /// The type and cron text that Harbor's API shows for it.
    #[must_use]
    pub fn as_harbor(&self) -> (String, String) {
        let cron = match &self.when {
            JobTiming::Off => return ("None".into(), String::new()),
            JobTiming::Every(period) => format!("@every {}s", period.as_secs()),
            JobTiming::Cron(text) => text.clone(),
        };
        (self.label.clone().unwrap_or_else(|| "Custom".into()), cron)
    }

    /// The name and bytes of its row.
    #[must_use]
    pub fn row(&self, kind: &str) -> (String, Vec<u8>) {
        (schedule_key(kind), serde_json::to_vec(self).unwrap_or_default())
    }
}

fn run_key(kind: &str, number: u64) -> String {
    format!("{kind}.run.{number}")
}

pub(super) fn schedule_key(kind: &str) -> String {
    format!("{kind}.schedule")
}

/// All rows of this module in a store.
pub fn stored_rows(meta: &MetaStore) -> Result<JobRows, MetaError> {
    Ok(ROWS.list(meta, "")?.into_iter().collect())
}

pub(super) fn decode<T: DeserializeOwned>((row, bytes): (&String, &Vec<u8>)) -> Option<T> {
    serde_json::from_slice(bytes)
        .inspect_err(|error| tracing::warn!(row, %error, "skipped an unreadable job or schedule"))
        .ok()
}

impl State {
    /// Marks a job for the next write, if it is to be stored in its current state.
    pub(super) fn stage(&mut self, job: &JobHandle) {
        if job.0.is_durable || job.has_ended() {
            job.0.has_news.store(false, Ordering::Relaxed);
            let (key, bytes) = job.read(StoredJob::row);
            self.unsaved.insert(key, Some(bytes));
        }
    }

    /// Removes a job from memory and, with the next write, from the store.
    pub(super) fn remove(&mut self, kind: &'static str, number: u64) {
        self.of(kind).jobs.remove(&number);
        if self.unsaved.len() < MAX_UNSAVED {
            self.unsaved.insert(run_key(kind, number), None);
        } else {
            self.unsaved.remove(&run_key(kind, number));
        }
    }

    /// Removes ended jobs beyond those a kind keeps: the oldest of the project, or else the account, that has the most.
    /// The highest number stays, so that it is not used again.
    pub(super) fn prune(&mut self, rules: &JobRules) {
        let summary = |job: &StoredJob| {
            // The node starts the scheduled jobs of all projects under one name.
            let project = job.info.parameters.get("scope").and_then(|scope| scope.as_str());
            let owner = project.filter(|_| job.info.started_by == "portolan").unwrap_or(&job.info.started_by);
            Some((job.info.ended?, job.info.number, owner.to_owned()))
        };
        let mut ended: Vec<_> = self.of(rules.name).jobs.values().filter_map(|job| job.read(summary)).collect();
        let surplus = ended.len().saturating_sub(rules.keep);
        ended.pop();
        ended.sort_unstable();
        let mut counts = BTreeMap::<String, usize>::new();
        let mut ranked = Vec::new();
        for (at, number, account) in ended.into_iter().rev() {
            let newer = counts.entry(account).or_default();
            ranked.push((Reverse(*newer), at, number));
            *newer += 1;
        }
        ranked.sort_unstable();
        for (_, _, number) in ranked.into_iter().take(surplus) {
            self.remove(rules.name, number);
        }
    }
}

impl Jobs {
    /// Reads the stored jobs and schedules, and starts the unfinished jobs again. `inherited` are rows to add, in one
    /// transaction. Rows of kinds that this version does not know are left alone.
    ///
    /// # Errors
    /// [`MetaError`] when the store can't be read. A store that takes no writes is no error.
    pub async fn open(
        self: &Arc<Self>,
        mut kinds: Vec<JobKindEntry>,
        config: &Config,
        own_config: &Config,
        mut inherited: JobRows,
    ) -> Result<(), MetaError> {
        kinds.sort_by_key(|kind| kind.rules.name);
        drop(self.kinds.set(kinds));
        let mut rows = stored_rows(self.store.meta())?;
        inherited.retain(|key, _| !rows.contains_key(key));
        rows.extend(inherited.clone());
        self.open_pauses(&rows);
        self.state().unsaved.extend(inherited.into_iter().map(|(key, bytes)| (key, Some(bytes))));
        let mut unfinished = Vec::new();
        for kind in self.entries() {
            let default = kind.work.default_schedule(config).await.unwrap_or_default();
            let own = kind.work.default_schedule(own_config).await.unwrap_or_default();
            let (mut state, name) = (self.state(), kind.rules.name);
            let (of_kind, runs) = (state.of(name), format!("{name}.run."));
            for job in rows.iter().filter(|(key, _)| key.starts_with(&runs)).filter_map(decode::<StoredJob>) {
                of_kind.jobs.insert(job.info.number, self.handle(job, kind.rules, true));
            }
            let set = rows.get_key_value(&schedule_key(name)).and_then(decode);
            of_kind.open_timer(default, own.every, set, &*self.clock);
            of_kind.spared_age = kind.rules.removes.spared_age(own_config);
            unfinished.extend(of_kind.unfinished().map(|job| (kind, job.clone())));
            state.prune(&kind.rules);
        }
        for (kind, job) in unfinished {
            self.resume(kind, job);
        }
        self.save_if_possible().await;
        Ok(())
    }

    /// Writes all unsaved rows in one transaction.
    pub(super) async fn save(&self) -> Result<(), MetaError> {
        let _turn = self.writing.lock().await;
        let rows = self.state().unsaved.clone();
        if !rows.is_empty() {
            let named = rows.iter().map(|(key, bytes)| (ROWS.name(key), bytes.clone())).collect();
            self.store.make_room();
            self.store.meta().put_locals(named).await?;
            self.state().unsaved.retain(|key, bytes| rows.get(key) != Some(bytes));
        }
        Ok(())
    }

    pub(super) async fn save_if_possible(&self) {
        if let Err(error) = self.save().await {
            tracing::debug!(%error, "the state of jobs will be stored later");
        }
    }
}
