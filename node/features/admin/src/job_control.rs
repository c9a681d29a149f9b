//! The administrator's control of jobs and schedules, with its audit entries.

use std::sync::Arc;

use api_types::jobs::{JobInfo, JobRequest, JobSchedule, JobScheduleRequest};
use auth::Actor;
use auth::policy::AdminPermit;
use base::config::Config;
use jobs::{JobError, JobKindEntry, JobTiming, Jobs};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::{MetaError, Operation};

use crate::{Admin, inherited_jobs};

impl Admin {
    /// Loads the stored jobs and schedules and resumes unfinished jobs. Call it once, before the node serves requests.
    pub async fn open_jobs(&self, kinds: Vec<JobKindEntry>, config: &Config) -> Result<(), MetaError> {
        let earlier = self.migration.as_ref().and_then(|migration| migration.earlier_store());
        let inherited = inherited_jobs::rows(self.store.meta(), earlier)?;
        self.jobs.open(kinds, config, &self.config.own, inherited).await
    }

    /// The jobs of this site. Their parameters and logs name private things, so they are for administrators only.
    #[must_use]
    pub fn jobs(&self, _permit: &AdminPermit) -> &Arc<Jobs> {
        &self.jobs
    }

    /// Starts a job.
    pub async fn start_job(
        &self,
        permit: &AdminPermit,
        job: JobRequest,
        request: &Arc<str>,
    ) -> Result<JobInfo, JobError> {
        let (jobs, act) = (self.jobs(permit), self.audit.act(permit.actor(), request));
        if job.external {
            // The client does the work with its own requests, which are audited.
            return jobs.start(job, act).await;
        }
        jobs.check_names(&job.kind, &job.parameters)?;
        let job = jobs.start(job, act).await?;
        self.audit.log_job(permit.actor(), request, &job, json!({ "action": "run", "parameters": job.parameters }));
        Ok(job)
    }

    /// Asks a job to stop. A job that has ended stays as it is.
    ///
    /// # Errors
    /// `JobError::Unknown`.
    pub async fn stop_job(&self, permit: &AdminPermit, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        self.stop_job_as(permit.actor(), id, request).await
    }

    pub(crate) async fn stop_job_as(&self, actor: &Actor, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        let job = self.jobs.get(id)?;
        if !job.state.has_ended() && !job.stop_requested {
            self.audit.log_job(actor, request, &job, json!({ "action": "stop" }));
        }
        self.jobs.stop(id, &actor.name).await
    }

    /// Starts a new job with the parameters of one that failed or was stopped.
    pub async fn retry_job(&self, permit: &AdminPermit, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        let job = self.jobs(permit).retry(id, self.audit.act(permit.actor(), request)).await?;
        self.audit.log_job(permit.actor(), request, &job, json!({ "action": "retry", "parameters": job.parameters }));
        Ok(job)
    }

    /// Sets the schedule of a kind, or with `None` returns to its default. The audit log gets the change.
    pub async fn schedule_job(
        &self,
        permit: &AdminPermit,
        kind: &str,
        wanted: Option<JobScheduleRequest>,
        request: &Arc<str>,
    ) -> Result<JobSchedule, JobError> {
        let jobs = self.jobs(permit);
        let before = jobs.schedule(kind)?;
        match wanted {
            Some(wanted) => {
                let when = JobTiming::try_from(wanted.when)?;
                if when.never_matches(self.clock.now()) {
                    return Err(JobError::Invalid("no date matches these cron fields".into()));
                }
                if when != JobTiming::Off || wanted.parameters.is_some() {
                    let parameters = wanted.parameters.as_ref().unwrap_or(&before.parameters);
                    jobs.check_names(kind, parameters)?;
                }
                jobs.set_schedule(kind, when, wanted.parameters, None, permit.actor().via).await?;
            }
            None => jobs.reset_schedule(kind).await?,
        }
        let after = jobs.schedule(kind)?;
        let shown = |schedule: &JobSchedule| Some(json!({ "when": schedule.when, "parameters": schedule.parameters }));
        let told = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job_schedule/{kind}"));
        self.audit.record(permit.actor(), request, AuditEvent { before: shown(&before), after: shown(&after), ..told });
        Ok(after)
    }
}
