//! The runs of retention at this site, as Harbor's executions, tasks and logs. An execution is a job; a task is its part for
//! one repository. State: the tasks and logs of each project's latest runs, in local values named `retention.…`.

use std::fmt::Write as _;
use std::sync::Arc;

use api_types::fingerprint::Fingerprint;
use api_types::jobs::{JobInfo, JobRequest, JobState, JobTrigger};
use api_types::retention::{RetentionExecution, RetentionTask, RetentionVerdict};
use auth::policy::{ProjectPermit, Resource, Verb, check_may_delete};
use jobs::{JobError, JobKind as _, parameters_of};
use model::{ModelError, ProjectEntry};
use protocol::{RepositoryName, Timestamp};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::local_table;
use storage::meta::{MetaError, Operation};

use super::confirmation::Deletions;
use super::evaluation::RetentionSurvey;
use super::job::RetentionJob;
use super::{RetentionError, permitted};
use crate::Lifecycle;

/// The number of runs per project whose tasks and logs are kept.
const KEPT_REPORTS: usize = 10;

/// The most bytes of the logs of one run: about 15,000 images.
const MAX_LOGS: usize = 2 << 20;

// The report of each run: its number of tasks, the tasks, and the log of each.
local_table!(INDEX: u64 = "retention.run.", JSON, Assume(0));
local_table!(TASKS: Vec<RetentionTask> = "retention.tasks.", JSON, Fail);
local_table!(LOGS: Vec<u8> = "retention.log.", RAW, Fail);

fn log_name(run: u64, task: u64) -> String {
    format!("{run}.{task}")
}

/// The tasks and logs of a run in progress.
#[derive(Debug)]
pub(super) struct RunReport {
    run: u64,
    is_dry: bool,
    tasks: Vec<(RetentionTask, String)>,
    room: usize,
}

impl RunReport {
    pub(super) const fn new(run: u64, is_dry: bool) -> Self {
        Self { run, is_dry, tasks: Vec::new(), room: MAX_LOGS }
    }

    /// Adds the task for a repository. Its log names the deleted images first.
    pub(super) fn add(
        &mut self,
        name: &RepositoryName,
        (began, ended): (Timestamp, Timestamp),
        verdicts: &[RetentionVerdict],
        succeeded: bool,
    ) {
        let (kept, deleted): (Vec<_>, Vec<_>) = verdicts.iter().partition(|verdict| verdict.kept);
        let (mut log, gone) = (String::new(), if self.is_dry { "would delete" } else { "deleted" });
        for (at, verdict) in deleted.iter().chain(&kept).enumerate() {
            if log.len() >= self.room {
                let _ =
                    writeln!(log, "{} more images are not listed: the log of this run is full", verdicts.len() - at);
                break;
            }
            let tags = if verdict.tags.is_empty() { "(untagged)".to_owned() } else { verdict.tags.join(", ") };
            let _ = writeln!(
                log,
                "{} {tags} {}: {}",
                if verdict.kept { "kept" } else { gone },
                verdict.digest,
                verdict.reason
            );
        }
        self.room = self.room.saturating_sub(log.len());
        let task = RetentionTask {
            id: self.tasks.len() as u64 + 1,
            execution_id: self.run,
            repository: name.path().to_owned(),
            job_id: RetentionJob::RULES.id(self.run),
            status: if succeeded { "Success" } else { "Error" }.to_owned(),
            // Harbor's code for every final state.
            status_code: 3,
            start_time: api_types::time(began),
            end_time: api_types::time(ended),
            total: verdicts.len() as u64,
            retained: kept.len() as u64,
        };
        self.tasks.push((task, log));
    }
}

fn execution(project: &ProjectEntry, job: JobInfo) -> RetentionExecution {
    let status = match job.state {
        JobState::Waiting | JobState::Running => "Running",
        JobState::Succeeded => "Success",
        JobState::Failed => "Error",
        JobState::Stopped => "Stopped",
    };
    RetentionExecution {
        id: job.number,
        policy_id: project.settings.id,
        start_time: api_types::time(Timestamp(job.created)),
        end_time: job.ended.map(|at| api_types::time(Timestamp(at))),
        status: status.to_owned(),
        trigger: if job.trigger == JobTrigger::Manual { "MANUAL" } else { "SCHEDULE" }.to_owned(),
        dry_run: job.parameters.get("dry_run") == Some(&json!(true)),
        operator: job.started_by,
        totals: job.result.and_then(|result| serde_json::from_value(result).ok()),
        error: job.error,
    }
}

impl Lifecycle {
    /// The jobs of a project, the newest first.
    fn retention_jobs(&self, project: &ProjectEntry) -> Vec<JobInfo> {
        let mut jobs = self.jobs.list(Some(RetentionJob::RULES.name)).unwrap_or_default();
        let name = json!(project.name);
        jobs.retain(|job| job.parameters.get("project") == Some(&name) && job.created >= project.settings.created.0);
        let scope = json!(project.scope.to_string());
        jobs.retain(|job| job.parameters.get("scope").is_none_or(|it| *it == scope));
        jobs
    }

    fn retention_job(&self, project: &ProjectEntry, run: u64) -> Result<JobInfo, ModelError> {
        self.retention_jobs(project).into_iter().find(|job| job.number == run).ok_or(ModelError::Absent("execution"))
    }

    pub(super) fn is_retention_busy(&self, project: &ProjectEntry) -> bool {
        self.retention_jobs(project).iter().any(|job| !job.state.has_ended())
    }

    /// Stores the report of a run. Removes those of the project's older runs, and of jobs that are no longer kept.
    pub(super) async fn keep_report(&self, project: &ProjectEntry, report: RunReport) -> Result<(), MetaError> {
        let (meta, run, mut rows) = (self.store.meta(), report.run, Vec::new());
        let older: Vec<_> = self.retention_jobs(project).iter().skip(KEPT_REPORTS).map(|job| job.number).collect();
        for (number, count) in INDEX.list(meta, "")? {
            let Ok(number) = number.parse::<u64>() else {
                continue;
            };
            if number == run || older.contains(&number) || self.jobs.get(&RetentionJob::RULES.id(number)).is_err() {
                let logs = (1..=count).map(|task| LOGS.removal(log_name(number, task)));
                rows.extend(logs.chain([TASKS.removal(number), INDEX.removal(number)]));
            }
        }
        let tasks: Vec<_> = report.tasks.iter().map(|(task, _)| task.clone()).collect();
        rows.extend([INDEX.row(run, &(tasks.len() as u64)), TASKS.row(run, &tasks)]);
        rows.extend(report.tasks.into_iter().map(|(task, log)| LOGS.row(log_name(run, task.id), &log.into_bytes())));
        self.store.make_room();
        meta.put_locals(rows).await
    }

    /// Starts a run and returns its id.
    ///
    /// # Errors
    /// `JobError::Conflict` while another run of the project is in progress, and at a site that can't delete its
    /// images.
    #[base::boxed]
    pub async fn start_retention(
        &self,
        permit: &ProjectPermit,
        dry_run: bool,
        confirmed: Option<Fingerprint>,
        request: &Arc<str>,
    ) -> Result<u64, RetentionError> {
        let project = permitted(permit, Resource::TagRetention, Verb::Update)?;
        if !dry_run {
            self.model.read(|snapshot| check_may_delete(snapshot, permit))?;
        }
        let busy = || "retention is running in this project: wait for its end, or stop it".to_owned();
        let obstacle = self.retention_obstacle(project).filter(|_| !dry_run);
        if let Some(why) = obstacle.or_else(|| self.is_retention_busy(project).then(busy)) {
            return Err(JobError::Conflict(why).into());
        }
        if let Some(confirmed) = &confirmed {
            let survey = RetentionSurvey::new(self, Arc::clone(permit.project()), self.clock.now());
            Deletions::confirm(survey, confirmed).await?;
        }
        let mut run = RetentionJob::of(project, dry_run);
        run.fingerprint = confirmed;
        let (kind, parameters) = (RetentionJob::RULES.name.to_owned(), parameters_of(&run));
        let (wanted, act) = (JobRequest { kind, parameters, external: false }, self.audit.act(permit.actor(), request));
        let job = self.jobs.start(wanted, act).await?;
        self.record_retention(permit, request, &job, "run");
        Ok(job.number)
    }

    /// Asks a run to stop. What it has deleted stays deleted.
    ///
    /// # Errors
    /// `ModelError::Absent`, also for a run of another project.
    pub async fn stop_retention(
        &self,
        permit: &ProjectPermit,
        run: u64,
        request: &Arc<str>,
    ) -> Result<(), RetentionError> {
        let job = self.retention_job(permitted(permit, Resource::TagRetention, Verb::Update)?, run)?;
        if !job.state.has_ended() {
            self.record_retention(permit, request, &job, "stop");
        }
        Ok(self.jobs.stop(&job.id, &permit.actor().name).await.map(drop)?)
    }

    fn record_retention(&self, permit: &ProjectPermit, request: &Arc<str>, job: &JobInfo, action: &str) {
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job/{}", job.id));
        let after = Some(json!({ "action": action, "parameters": job.parameters }));
        self.audit.record(permit.actor(), request, AuditEvent { after, ..event });
    }

    /// The runs of a project at this site, the newest first.
    ///
    /// # Errors
    /// [`ModelError`] for another permit.
    pub fn retention_executions(&self, permit: &ProjectPermit) -> Result<Vec<RetentionExecution>, ModelError> {
        let project = permitted(permit, Resource::TagRetention, Verb::List)?;
        Ok(self.retention_jobs(project).into_iter().map(|job| execution(project, job)).collect())
    }

    /// The tasks of a run; none before its end.
    ///
    /// # Errors
    /// `ModelError::Absent`, also for a run of another project.
    pub fn retention_tasks(&self, permit: &ProjectPermit, run: u64) -> Result<Vec<RetentionTask>, RetentionError> {
        self.retention_job(permitted(permit, Resource::TagRetention, Verb::List)?, run)?;
        Ok(TASKS.get(self.store.meta(), &run.to_string())?.unwrap_or_default())
    }

    /// The log of a task: a line for each image.
    ///
    /// # Errors
    /// `ModelError::Absent`, also for a run of another project.
    pub fn retention_log(&self, permit: &ProjectPermit, run: u64, task: u64) -> Result<Vec<u8>, RetentionError> {
        self.retention_job(permitted(permit, Resource::TagRetention, Verb::Read)?, run)?;
        Ok(LOGS.get(self.store.meta(), &log_name(run, task))?.ok_or(ModelError::Absent("task"))?)
    }
}
