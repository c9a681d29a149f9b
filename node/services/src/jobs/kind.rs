//! The trait and rules that define a kind of job.

use std::fmt::Display;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ground::config::Config;
use protocol::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;
use wire::jobs::JobParameters;

use super::{JobError, JobHandle, Jobs};

/// The largest parameters or reported result of a job, in bytes of JSON.
pub(super) const MAX_JSON: usize = 16 * 1024;

/// A kind of job. The value holds the parameters of one job; it must be a JSON object without secrets.
pub trait JobKind: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The value through which the job reaches the rest of the node.
    type Host: Clone + Send + Sync + 'static;
    /// The result.
    type Output: Serialize + Send + 'static;
    /// The error of a failed attempt.
    type Error: Display + Send + 'static;

    /// Name and limits.
    const RULES: JobRules;

    /// Does the work. It must be safe to repeat, and should return soon after [`JobHandle::should_stop`] says so.
    fn run(&self, host: &Self::Host, job: &JobHandle)
    -> impl Future<Output = Result<Self::Output, Self::Error>> + Send;

    /// Checks parameters that a client sent.
    ///
    /// # Errors
    /// A description of the problem.
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    /// Checks that the things which the parameters name exist now. See [`Jobs::check_names`].
    ///
    /// # Errors
    /// The unknown name.
    fn check_names(&self, _host: &Self::Host) -> Result<(), String> {
        Ok(())
    }

    /// Whether another attempt could succeed after this error.
    fn is_temporary(_error: &Self::Error) -> bool {
        true
    }

    /// Whether the run found nothing to do. Such a run is forgotten, unless it was requested or is already stored.
    fn was_idle(_output: &Self::Output) -> bool {
        false
    }

    /// The schedule that applies until an administrator sets one.
    fn default_schedule(_host: &Self::Host, _config: &Config) -> impl Future<Output = Option<DefaultSchedule>> + Send {
        ready(None)
    }

    /// A job that the node's condition calls for now, whatever the schedule says. Asked every 15 seconds.
    fn needed(_host: &Self::Host) -> impl Future<Output = Option<Self>> + Send {
        ready(None)
    }

    /// Whether this site starts the job when it is due or needed. A job that should happen once in the mesh answers with
    /// [`super::is_executor`].
    fn runs_here(&self, _host: &Self::Host) -> impl Future<Output = bool> + Send {
        ready(true)
    }
}

/// The point from which a job is stored. Only a stored job starts again after a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobStorage {
    /// Before it starts.
    AtStart,
    /// A requested job before it starts, any other when it ends. For kinds that often find nothing to do.
    AtStartIfRequested,
    /// At its end.
    AtEnd,
}

/// The name and limits of a kind.
#[derive(Clone, Copy, Debug)]
pub struct JobRules {
    /// Lower-case words with hyphens. It is part of stored names, so it never changes.
    pub name: &'static str,
    /// One line for users.
    pub summary: &'static str,
    /// The most jobs that run at the same time.
    pub at_once: usize,
    /// The most jobs that may be running or waiting.
    pub queue: usize,
    /// The number of ended jobs that are kept.
    pub keep: usize,
    /// The number of failed attempts after which a job has failed.
    pub attempts: u32,
    /// The point from which a job is stored.
    pub storage: JobStorage,
    /// Whether a requested job also starts when it can't be stored, as on a full disk.
    pub runs_unstored: bool,
    /// Whether the work is stopped by dropping its future. Otherwise it has to ask [`JobHandle::should_stop`].
    pub cancel_safe: bool,
    /// Whether a client does the work and sends reports.
    pub external: bool,
}

impl JobRules {
    /// The usual rules.
    #[must_use]
    pub const fn new(name: &'static str, summary: &'static str) -> Self {
        let storage = JobStorage::AtStart;
        Self {
            name,
            summary,
            at_once: 1,
            queue: 64,
            keep: 50,
            attempts: 3,
            storage,
            runs_unstored: false,
            cancel_safe: false,
            external: false,
        }
    }

    /// The id of the job with this number.
    #[must_use]
    pub fn id(&self, number: u64) -> String {
        format!("{}-{number}", self.name)
    }
}

/// A schedule from the configuration.
#[derive(Clone, Debug, Default)]
pub struct DefaultSchedule {
    /// The interval; zero means off.
    pub every: Duration,
    /// The parameters of its jobs.
    pub parameters: JobParameters,
    /// The time at which the work was last done; `None` makes it due.
    pub last_done: Option<Timestamp>,
}

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A [`JobKind`] without its types, for the list of kinds.
#[derive(Debug)]
pub struct JobKindEntry<H> {
    pub(super) rules: JobRules,
    pub(super) turns: Semaphore,
    pub(super) check: fn(&JobParameters) -> Result<(), JobError>,
    pub(super) check_names: fn(&H, &JobParameters) -> Result<(), JobError>,
    pub(super) drive: fn(Arc<Jobs<H>>, H, JobHandle) -> Boxed<'static, ()>,
    pub(super) default_schedule: for<'a> fn(&'a H, &'a Config) -> Boxed<'a, Option<DefaultSchedule>>,
    pub(super) needed: fn(&H) -> Boxed<'_, Option<JobParameters>>,
    pub(super) runs_here: for<'a> fn(&'a H, &'a JobParameters) -> Boxed<'a, bool>,
}

impl<H: Clone + Send + Sync + 'static> JobKindEntry<H> {
    /// The entry of a kind.
    #[must_use]
    pub fn of<K: JobKind<Host = H>>() -> Self {
        Self {
            rules: K::RULES,
            turns: Semaphore::new(K::RULES.at_once),
            check: |parameters| {
                if Value::Object(parameters.clone()).to_string().len() > MAX_JSON {
                    return Err(JobError::Invalid(format!("parameters may have at most {MAX_JSON} bytes")));
                }
                read::<K>(parameters)?.check().map_err(JobError::Invalid)
            },
            check_names: |host, parameters| read::<K>(parameters)?.check_names(host).map_err(JobError::Invalid),
            drive: |jobs, host, job| {
                Box::pin(async move {
                    // Nobody waits: the outcome is in the job.
                    let _ = jobs.drive::<K>(host, job, K::RULES.attempts).await;
                })
            },
            default_schedule: |host, config| Box::pin(K::default_schedule(host, config)),
            needed: |host| Box::pin(async move { K::needed(host).await.as_ref().map(parameters_of) }),
            runs_here: |host, parameters| {
                Box::pin(async move {
                    // A job with unreadable parameters starts and fails, so that it is noticed.
                    let Ok(kind) = read::<K>(parameters) else { return true };
                    kind.runs_here(host).await
                })
            },
        }
    }
}

pub(super) fn read<K: JobKind>(parameters: &JobParameters) -> Result<K, JobError> {
    serde_json::from_value(Value::Object(parameters.clone()))
        .map_err(|error| JobError::Invalid(format!("parameters of {}: {error}", K::RULES.name)))
}

/// The parameters of a job as they are stored and shown.
#[must_use]
pub fn parameters_of(kind: &impl JobKind) -> JobParameters {
    let Ok(Value::Object(mut parameters)) = serde_json::to_value(kind) else { return JobParameters::new() };
    parameters.retain(|_, value| !value.is_null());
    parameters
}
