//! The node's kinds of jobs, and who may use them. A new kind is one file here and one line in `kinds`.

mod audit_purge;
mod delete_untagged;
mod direct;
mod gc;
mod gc_view;
mod import;
mod inherited;
mod prefetch;
mod scrub;
mod service;
mod snapshot;

use std::sync::Arc;

use ground::config::Config;
use ground::telemetry::Metrics;
use protocol::ProjectName;
use serde_json::{Value, json};
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::{MetaError, Operation};
use wire::jobs::{JobInfo, JobRequest, JobSchedule, JobScheduleRequest, JobTrigger};

use super::Registry;
use crate::auth::Actor;
use crate::directory::ProjectEntry;
use crate::jobs::{JobError, JobHandle, JobKindEntry, JobTiming, Jobs};
use crate::policy::AdminPermit;

pub use gc_view::GcOptions;
pub(super) use {direct::UpkeepOrder, gc::GcJob, prefetch::PREFETCH_LIMITS, scrub::ScrubJob};





impl Registry {
    

    

    

    /// The jobs of this site. Their parameters and logs name private things, so they are for administrators only.
    #[must_use]
    pub fn jobs(&self, _permit: &AdminPermit) -> &Arc<Jobs> {
        self.jobs
    }

    /// Starts a job.
    pub async fn start_job(
        &self,
        permit: &AdminPermit,
        job: JobRequest,
        request: &Arc<str>,
    ) -> Result<JobInfo, JobError> {
        let (jobs, act) = (self.jobs(permit), self.act(permit.actor(), request));
        UpkeepOrder::Run(&job.kind, &job.parameters).check(permit)?;
        if job.external {
            // The client does the work with its own requests, which are audited.
            return jobs.start(job, act).await;
        }
        jobs.check_names(&job.kind, &job.parameters)?;
        let job = jobs.start(job, act).await?;
        self.note_job(permit.actor(), request, &job, json!({ "action": "run", "parameters": job.parameters }));
        Ok(job)
    }

    /// Asks a job to stop. A job that has ended stays as it is.
    ///
    /// # Errors
    /// [`JobError::Unknown`].
    pub async fn stop_job(&self, permit: &AdminPermit, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        self.stop_job_as(permit.actor(), id, request).await
    }

    async fn stop_job_as(&self, actor: &Actor, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        let job = self.jobs.get(id)?;
        if !job.state.has_ended() && !job.stop_requested {
            self.note_job(actor, request, &job, json!({ "action": "stop" }));
        }
        self.jobs.stop(id, &actor.name).await
    }

    /// Starts a new job with the parameters of one that failed or was stopped.
    pub async fn retry_job(&self, permit: &AdminPermit, id: &str, request: &Arc<str>) -> Result<JobInfo, JobError> {
        let earlier = self.jobs(permit).get(id)?;
        UpkeepOrder::Run(&earlier.kind, &earlier.parameters).check(permit)?;
        let job = self.jobs(permit).retry(id, self.act(permit.actor(), request)).await?;
        self.note_job(permit.actor(), request, &job, json!({ "action": "retry", "parameters": job.parameters }));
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
                if when.never_matches(self.now()) {
                    return Err(JobError::Invalid("no date matches these cron fields".into()));
                }
                if when != JobTiming::Off || wanted.parameters.is_some() {
                    let parameters = wanted.parameters.as_ref().unwrap_or(&before.parameters);
                    UpkeepOrder::Schedule(kind, parameters).check(permit)?;
                    jobs.check_names(kind, parameters)?;
                }
                jobs.set_schedule(kind, when, wanted.parameters, None).await?;
            }
            None => jobs.reset_schedule(kind).await?,
        }
        let after = jobs.schedule(kind)?;
        let shown = |schedule: &JobSchedule| Some(json!({ "when": schedule.when, "parameters": schedule.parameters }));
        let told = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job_schedule/{kind}"));
        self.note(permit.actor(), request, AuditEvent { before: shown(&before), after: shown(&after), ..told });
        Ok(after)
    }
}
