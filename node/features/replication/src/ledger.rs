//! The tasks of executions, with their logs, as local values. A restarted execution resumes from them.

use std::collections::BTreeMap;

use api_types::replication::ReplicationStatus;
use jobs::JobKind;
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::LocalRow;
use storage::meta::MetaError;

use crate::Replication;
use crate::job::ReplicationJob;

// An execution without a tally is planned again.
local_table!(TALLIES: Tally = "outside.tally.", JSON, Discard);
local_table!(TASKS: StoredTask = "outside.task.", JSON, Fail);

local_table!(pub(super) UPLOADS: StoredUpload = "outside.upload.", JSON, Discard);
const UPLOAD_KEPT: std::time::Duration = std::time::Duration::from_secs(7 * 24 * 3600);

/// The most tasks of one execution, and of all ended executions together. Older executions keep only their counts.
pub(super) const MAX_TASKS: usize = 100_000;

/// The number of newest lines that a log keeps, and the most characters of each.
const LOG_LINES: usize = 200;
const LINE_LENGTH: usize = 600;

/// A tag that was set or deleted here, or a manifest that was deleted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) repository: String,
    /// The tag or the digest.
    pub(super) reference: String,
    /// The origin of a manifest's delete. For a tag, its history provides that.
    pub(super) origin: Option<String>,
}

/// The work on one repository.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredTask {
    pub(super) id: u64,
    pub(super) source: String,
    pub(super) destination: String,
    /// The remaining changes from events; `None`: the whole repository is compared.
    pub(super) changes: Option<Vec<Change>>,
    pub(super) only_deletes: bool,
    /// The reason that the task fails without copying anything, if the plan has found one.
    pub(super) refusal: Option<String>,
    pub(super) status: ReplicationStatus,
    pub(super) started: Option<Timestamp>,
    pub(super) ended: Option<Timestamp>,
    pub(super) error: String,
    pub(super) bytes: u64,
    pub(super) log: Vec<(Timestamp, String)>,
    pub(super) dropped: u64,
}

impl StoredTask {
    pub(super) fn record(&mut self, at: Timestamp, text: &str) {
        if self.log.len() >= LOG_LINES {
            self.log.remove(0);
            self.dropped += 1;
        }
        self.log.push((at, text.chars().take(LINE_LENGTH).map(|c| if c.is_control() { ' ' } else { c }).collect()));
    }

    pub(super) fn row(&self, execution: u64) -> LocalRow {
        TASKS.row(task_name(execution, self.id), self)
    }
}

/// The counts of an execution. It exists once the tasks are planned, or the execution has had to wait.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Tally {
    pub(super) is_planned: bool,
    pub(super) total: u64,
    pub(super) succeeded: u64,
    pub(super) failed: u64,
    pub(super) bytes: u64,
    /// The reason it is waiting.
    pub(super) waits: String,
    pub(super) first_error: String,
    are_tasks_dropped: bool,
}

impl Tally {
    pub(super) fn row(&self, execution: u64) -> LocalRow {
        TALLIES.row(execution, self)
    }
}

/// An upload to another registry that can be continued.
#[derive(Serialize, Deserialize)]
pub(super) struct StoredUpload {
    pub(super) repository: String,
    pub(super) address: String,
    pub(super) at: Timestamp,
}

fn task_name(execution: u64, id: u64) -> String {
    format!("{execution}.{id:07}")
}

impl Replication {
    pub(super) fn tallies(&self) -> Result<BTreeMap<u64, Tally>, MetaError> {
        let rows = TALLIES.list(self.store.meta(), "")?;
        Ok(rows.into_iter().filter_map(|(number, tally)| Some((number.parse().ok()?, tally))).collect())
    }

    pub(super) fn tally(&self, execution: u64) -> Result<Tally, MetaError> {
        Ok(TALLIES.get(self.store.meta(), &execution.to_string())?.unwrap_or_default())
    }

    pub(super) fn stored_tasks(&self, execution: u64) -> Result<Vec<StoredTask>, MetaError> {
        Ok(TASKS.list(self.store.meta(), &format!("{execution}."))?.into_iter().map(|(_, task)| task).collect())
    }

    pub(super) fn stored_task(&self, execution: u64, id: u64) -> Result<Option<StoredTask>, MetaError> {
        TASKS.get(self.store.meta(), &task_name(execution, id))
    }

    /// Removes the data of forgotten jobs, the tasks beyond [`MAX_TASKS`], and the entries of abandoned uploads.
    pub(super) async fn prune_ledger(&self) -> Result<(), MetaError> {
        let (mut rows, mut kept) = (Vec::<LocalRow>::new(), 0);
        for (execution, mut tally) in self.tallies()?.into_iter().rev() {
            let job = self.jobs.get(&ReplicationJob::RULES.id(execution)).ok();
            kept += tally.total;
            let is_surplus = kept > MAX_TASKS as u64 && !tally.are_tasks_dropped;
            if job.as_ref().is_some_and(|job| !job.state.has_ended() || !is_surplus) {
                continue;
            }
            rows.extend((1..=tally.total).map(|id| TASKS.removal(task_name(execution, id))));
            tally.are_tasks_dropped = true;
            let (name, value) = tally.row(execution);
            rows.push((name, value.filter(|_| job.is_some())));
        }
        for name in UPLOADS.keys(self.store.meta(), "")? {
            let upload = UPLOADS.get(self.store.meta(), &name)?;
            if upload.is_none_or(|upload| self.clock.now().since(upload.at) > UPLOAD_KEPT) {
                rows.push(UPLOADS.removal(name));
            }
        }
        if rows.is_empty() { Ok(()) } else { self.store.meta().put_locals(rows).await }
    }
}
