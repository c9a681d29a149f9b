//! The trait and rules that define a kind of job.

use std::fmt::Display;
use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use api_types::jobs::{JobField, JobParameters};
use base::config::Config;
use base::workers::erased;
use protocol::Timestamp;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::{JobError, JobHandle, Jobs, Removes};

/// The largest parameters or reported result of a job, in bytes of JSON.
pub(super) const MAX_JSON: usize = 16 * 1024;

/// A kind of job. The value holds the parameters of one job; it must be a JSON object without secrets.
pub trait JobKind: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The service that does the work.
    type Service: Clone + Send + Sync + 'static;
    /// The result.
    type Output: Serialize + Send + 'static;
    /// The error of a failed attempt.
    type Error: Display + Send + 'static;

    /// Name and limits.
    const RULES: JobRules;

    /// Does the work. It must be safe to repeat, and should return soon after [`JobHandle::should_stop`] says so.
    fn run(
        &self,
        service: &Self::Service,
        job: &JobHandle,
    ) -> impl Future<Output = Result<Self::Output, Self::Error>> + Send;

    /// The parameters that a person can give. The console makes its form from them.
    fn fields() -> Vec<JobField>;

    /// The result in sentences, which the console and the command line show. See [`crate::words`].
    fn describe_result(&self, output: &Self::Output) -> String;

    /// Whether the job only saves, checks or tidies the node's storage. Such a job can be requested in read-only mode.
    fn is_maintenance(&self) -> bool {
        false
    }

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
    fn check_names(&self, _service: &Self::Service) -> Result<(), String> {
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
    fn default_schedule(
        _service: &Self::Service,
        _config: &Config,
    ) -> impl Future<Output = Option<DefaultSchedule>> + Send {
        ready(None)
    }

    /// A job that the node's condition calls for now, whatever the schedule says. Asked every 15 seconds.
    fn needed(_service: &Self::Service) -> impl Future<Output = Option<Self>> + Send {
        ready(None)
    }

    /// Whether this site starts the job when it is due or needed. A job that should happen once in the mesh answers with
    /// [`crate::is_executor`].
    fn runs_here(&self, _service: &Self::Service) -> impl Future<Output = bool> + Send {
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
    /// The data that it removes, which limits orders over the mesh.
    pub removes: Removes,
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
    /// Whether the node starts it by itself also in read-only mode.
    pub while_read_only: bool,
    /// Whether it deletes by age, so that its schedule waits for a certain clock and complete records.
    pub deletes: bool,
    /// Whether a client does the work and sends reports.
    pub external: bool,
}

impl JobRules {
    /// The usual rules.
    #[must_use]
    pub const fn new(name: &'static str, summary: &'static str, removes: Removes) -> Self {
        let storage = JobStorage::AtStart;
        Self {
            name,
            summary,
            removes,
            at_once: 1,
            queue: 64,
            keep: 50,
            attempts: 3,
            storage,
            runs_unstored: false,
            cancel_safe: false,
            while_read_only: false,
            deletes: false,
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

/// A registered [`JobKind`] with its service, without their types.
pub struct JobKindEntry {
    pub(super) rules: JobRules,
    pub(super) turns: Semaphore,
    pub(super) work: Box<dyn ErasedKind>,
}

impl std::fmt::Debug for JobKindEntry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.rules.name)
    }
}

impl JobKindEntry {
    /// Binds a kind to its service. The reference is weak, because the service holds the jobs.
    #[must_use]
    pub fn of<K: JobKind>(service: &Arc<K::Service>) -> Self {
        let work = Box::new(Bound::<K>(Arc::downgrade(service)));
        Self { rules: K::RULES, turns: Semaphore::new(K::RULES.at_once), work }
    }
}

/// The methods of a [`JobKind`], on parameters as JSON. They do nothing once the service is gone.
pub(super) trait ErasedKind: Send + Sync {
    fn fields(&self) -> Vec<JobField>;
    fn is_maintenance(&self, parameters: &JobParameters) -> Result<bool, JobError>;
    fn check(&self, parameters: &JobParameters) -> Result<(), JobError>;
    fn check_names(&self, parameters: &JobParameters) -> Result<(), JobError>;
    fn drive(&self, jobs: Arc<Jobs>, job: JobHandle) -> Boxed<'static, ()>;
    fn default_schedule<'a>(&'a self, config: &'a Config) -> Boxed<'a, Option<DefaultSchedule>>;
    fn needed(&self) -> Boxed<'_, Option<JobParameters>>;
    fn runs_here<'a>(&'a self, parameters: &'a JobParameters) -> Boxed<'a, bool>;
}

struct Bound<K: JobKind>(Weak<K::Service>);

impl<K: JobKind> ErasedKind for Bound<K> {
    fn fields(&self) -> Vec<JobField> {
        K::fields()
    }

    fn is_maintenance(&self, parameters: &JobParameters) -> Result<bool, JobError> {
        Ok(read::<K>(parameters)?.is_maintenance())
    }

    fn check(&self, parameters: &JobParameters) -> Result<(), JobError> {
        if Value::Object(parameters.clone()).to_string().len() > MAX_JSON {
            return Err(JobError::Invalid(format!("parameters may have at most {MAX_JSON} bytes")));
        }
        read::<K>(parameters)?.check().map_err(JobError::Invalid)
    }

    fn check_names(&self, parameters: &JobParameters) -> Result<(), JobError> {
        let service = self.0.upgrade().ok_or(JobError::ShuttingDown)?;
        read::<K>(parameters)?.check_names(&service).map_err(JobError::Invalid)
    }

    fn drive(&self, jobs: Arc<Jobs>, job: JobHandle) -> Boxed<'static, ()> {
        let service = self.0.upgrade();
        erased(async move {
            let Some(service) = service else { return };
            // Nobody waits: the outcome is in the job.
            let _ = jobs.drive::<K>(service, job, K::RULES.attempts).await;
        })
    }

    fn default_schedule<'a>(&'a self, config: &'a Config) -> Boxed<'a, Option<DefaultSchedule>> {
        erased(async move { K::default_schedule(&*self.0.upgrade()?, config).await })
    }

    fn needed(&self) -> Boxed<'_, Option<JobParameters>> {
        erased(async move { K::needed(&*self.0.upgrade()?).await.as_ref().map(parameters_of) })
    }

    fn runs_here<'a>(&'a self, parameters: &'a JobParameters) -> Boxed<'a, bool> {
        erased(async move {
            let Some(service) = self.0.upgrade() else { return false };
            // A job with unreadable parameters starts and fails, so that it is noticed.
            let Ok(kind) = read::<K>(parameters) else { return true };
            kind.runs_here(&service).await
        })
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
