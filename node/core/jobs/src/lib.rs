//! Jobs: long work with progress, a log, a schedule, stop and retry.
//!
//! A kind of job is a type that implements [`JobKind`], and a feature registers it. [`Jobs`] owns all jobs and
//! schedules of a site. They are held in memory and stored as local values named `jobs.…`, never as records.
//!
//! A job runs at least once: after a crash an unfinished job starts again, so every kind must be safe to repeat. A crash loses
//! the progress and the last seconds of the log.

mod executor;
mod external;
mod handle;
pub mod kind;
mod metrics;
mod pause;
mod removal;
mod runner;
mod scheduler;
mod stored;
#[cfg(test)]
mod tests;
pub mod timing;
pub mod words;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobTrigger};
use base::cost::Mutex;
use base::workers::{LostTask, TaskScope};
use model::{Model, ProjectEntry};
use protocol::io::Clock;
use protocol::{ProjectName, Timestamp};
use serde::de::DeserializeOwned;
use serde_json::Value;
use storage::Store;
use storage::meta::MetaError;

pub use api_types::jobs::{JobField, JobInput};
pub use executor::is_executor;
pub use handle::JobHandle;
pub use kind::{DefaultSchedule, JobKind, JobKindEntry, JobRules, JobStorage, parameters_of};
pub use pause::SCHEDULER;
pub use removal::Removes;
pub use stored::{JobRows, StoredJob, StoredSchedule, stored_rows};
pub use timing::{JobTiming, with_seconds};

/// The reason that a request about jobs was rejected.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// No such job or kind.
    #[error("{0}")]
    Unknown(String),
    /// Wrong parameters, or a wrong schedule.
    #[error("{0}")]
    Invalid(String),
    /// The job may not be requested in this way.
    #[error("{0}")]
    Denied(String),
    /// The job's state does not allow it.
    #[error("{0}")]
    Conflict(String),
    /// The queue of this kind is full.
    #[error("too many {0} jobs are waiting: try again later")]
    Busy(&'static str),
    /// The node shut down while the caller waited for the job.
    #[error("the node is shutting down: try again after its restart")]
    ShuttingDown,
    /// The job or schedule could not be stored.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// The task panicked.
    #[error(transparent)]
    Lost(#[from] LostTask),
}

/// The reason that a caller who waited for a job got no result.
#[derive(Debug, thiserror::Error)]
pub enum JobWaitError<E> {
    /// The work failed.
    #[error(transparent)]
    Failed(E),
    /// The job did not run to its end.
    #[error(transparent)]
    Job(#[from] JobError),
}

/// The jobs of a site.
#[derive(Debug)]
pub struct Jobs {
    /// Set by [`Jobs::open`], sorted by name.
    kinds: OnceLock<Vec<JobKindEntry>>,
    /// Locked before any job's own state.
    state: Mutex<State>,
    /// Keeps writes to the store in order.
    writing: tokio::sync::Mutex<()>,
    /// The kinds whose queues are paused, and perhaps [`SCHEDULER`].
    paused: tokio::sync::watch::Sender<BTreeSet<String>>,
    /// Notified when a schedule has changed.
    rescheduled: tokio::sync::Notify,
    started: Timestamp,
    /// Shared with every job.
    version: Arc<AtomicU64>,
    store: Arc<Store>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
}

#[derive(Debug, Default)]
struct State {
    kinds: BTreeMap<&'static str, KindState>,
    /// Rows that the store does not have yet; `None` removes a row.
    unsaved: BTreeMap<String, Option<Vec<u8>>>,
    /// The monotonic time of the last check of conditions.
    checked: Duration,
    /// Whether the mesh is set read-only.
    is_read_only: bool,
    holds_deletions: bool,
}

#[derive(Debug, Default)]
struct KindState {
    jobs: BTreeMap<u64, JobHandle>,
    timer: scheduler::Timer,
    /// See [`Jobs::spared_age`].
    spared_age: Option<Duration>,
    /// The last attempt that ended in this process, idle ones included.
    latest: Option<(Timestamp, Result<Value, String>)>,
}

impl State {
    fn of(&mut self, kind: &'static str) -> &mut KindState {
        self.kinds.entry(kind).or_default()
    }
}

impl Jobs {
    /// Creates an empty instance; [`Jobs::open`] loads the stored jobs and schedules. Jobs run in `scope`.
    #[must_use]
    pub fn new(store: Arc<Store>, clock: Arc<dyn Clock>, scope: TaskScope) -> Arc<Self> {
        let state = Mutex::new(State { checked: clock.monotonic(), ..State::default() });
        Arc::new(Self {
            kinds: OnceLock::new(),
            state,
            writing: tokio::sync::Mutex::default(),
            paused: tokio::sync::watch::Sender::default(),
            rescheduled: tokio::sync::Notify::new(),
            started: clock.now(),
            version: Arc::default(),
            store,
            clock,
            scope,
        })
    }

    /// A number that grows when a job comes, goes, makes progress or writes to its log.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn entries(&self) -> &[JobKindEntry] {
        self.kinds.get().map_or(&[], Vec::as_slice)
    }

    fn kind(&self, name: &str) -> Result<&JobKindEntry, JobError> {
        self.entries().iter().find(|kind| kind.rules.name == name).ok_or_else(|| {
            let names: Vec<_> = self.entries().iter().map(|kind| kind.rules.name).collect();
            JobError::Unknown(format!("no such kind of job; the kinds are {}", names.join(", ")))
        })
    }

    fn job(&self, id: &str) -> Result<JobHandle, JobError> {
        let find =
            |(kind, number): (&str, &str)| self.state().kinds.get(kind)?.jobs.get(&number.parse().ok()?).cloned();
        id.rsplit_once('-').and_then(find).ok_or_else(|| JobError::Unknown("job not found".into()))
    }

    /// Refuses parameters with a mistyped name. It is a separate step, because Harbor's routes accept unknown words.
    ///
    /// # Errors
    /// [`JobError::Unknown`], [`JobError::Invalid`].
    pub fn check_names(&self, kind: &str, parameters: &JobParameters) -> Result<(), JobError> {
        let kind = self.kind(kind)?;
        kind.rules.expect_external(false)?;
        kind.work.check(parameters)?;
        kind.work.check_names(parameters)
    }

    /// Whether such a job can be requested in read-only mode.
    ///
    /// # Errors
    /// [`JobError::Unknown`], [`JobError::Invalid`].
    pub fn is_maintenance(&self, kind: &str, parameters: &JobParameters) -> Result<bool, JobError> {
        let kind = self.kind(kind)?;
        Ok(!kind.rules.external && kind.work.is_maintenance(parameters)?)
    }

    /// All jobs, or those of one kind, the newest first.
    ///
    /// # Errors
    /// [`JobError::Unknown`].
    pub fn list(&self, kind: Option<&str>) -> Result<Vec<JobInfo>, JobError> {
        if let Some(kind) = kind {
            return Ok(self.state().of(self.kind(kind)?.rules.name).jobs.values().rev().map(JobHandle::info).collect());
        }
        let state = self.state();
        let mut all: Vec<_> = state.kinds.values().flat_map(|kind| kind.jobs.values()).map(JobHandle::info).collect();
        all.sort_by_key(|job| std::cmp::Reverse((job.created, job.number)));
        Ok(all)
    }

    /// One job.
    ///
    /// # Errors
    /// [`JobError::Unknown`].
    pub fn get(&self, id: &str) -> Result<JobInfo, JobError> {
        Ok(self.job(id)?.info())
    }

    /// The log of a job.
    ///
    /// # Errors
    /// [`JobError::Unknown`].
    pub fn log(&self, id: &str) -> Result<JobLog, JobError> {
        Ok(self.job(id)?.read(|job| job.log.clone()))
    }

    /// Returns the end time of the last attempt of a kind in this process.
    #[must_use]
    pub fn last_ended(&self, kind: &str) -> Option<Timestamp> {
        self.state().kinds.get(kind)?.latest.as_ref().map(|(ended, _)| *ended)
    }

    /// Returns the project that a job names. A project that took the name after the job or its schedule was set does
    /// not count.
    pub fn project_of(&self, job: &JobHandle, model: &Model, name: &ProjectName) -> Option<Arc<ProjectEntry>> {
        let info = job.info();
        let schedule = self.stored_schedule(&info.kind).filter(|_| info.trigger == JobTrigger::Schedule);
        let given = schedule.map_or(job.created(), |schedule| schedule.updated);
        model.read(|snapshot| snapshot.project(name).filter(|project| project.settings.created <= given).cloned())
    }

    /// Returns the end time and outcome of a kind's last attempt in this process. Runs that had nothing to do count
    /// too.
    #[must_use]
    pub fn latest<K: JobKind<Output: DeserializeOwned>>(&self) -> Option<(Timestamp, Result<K::Output, String>)> {
        let (ended, outcome) = self.state().of(K::RULES.name).latest.clone()?;
        Some((ended, outcome.and_then(|result| serde_json::from_value(result).map_err(|error| error.to_string()))))
    }
}
