//! Harbor's API for jobs of the kind `gc`. Harbor's permissions for it apply to no other kind.

use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobRequest};
use auth::policy::SystemPermit;
use base::config::Period;
use jobs::{JobError, JobKind as _, JobTiming, StoredSchedule, parameters_of};
use protocol::Timestamp;
use serde_json::{Value, json};
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use crate::Lifecycle;
use crate::gc::GcJob;

const KIND: &str = GcJob::RULES.name;

/// Harbor's grace period for newly pushed content.
const UNTAGGED_AFTER: Period = Period(Duration::from_secs(2 * 3600));

/// The parameters of a garbage collection in Harbor.
#[derive(Clone, Copy, Debug, Default)]
pub struct GcOptions {
    /// Whether untagged manifests are deleted first.
    pub delete_untagged: bool,
    /// Whether it only counts.
    pub dry_run: bool,
    /// The number of workers that the client named.
    pub workers: Option<u8>,
}

impl Lifecycle {
    /// The parameters for a client's options. The age and the project of the schedule stay, because Harbor can't name them.
    fn gc_parameters(&self, GcOptions { delete_untagged, dry_run, workers }: GcOptions) -> JobParameters {
        let scheduled = self.jobs.schedule(KIND).map(|schedule| schedule.parameters).unwrap_or_default();
        let scheduled: GcJob = serde_json::from_value(Value::Object(scheduled)).unwrap_or_default();
        parameters_of(&GcJob {
            now: false,
            untagged_after: delete_untagged.then(|| scheduled.untagged_after.unwrap_or(UNTAGGED_AFTER)),
            project: scheduled.project.filter(|_| delete_untagged),
            dry_run,
            workers,
        })
    }

    /// Starts a garbage collection without waiting for it.
    pub async fn begin_gc(
        &self,
        permit: &SystemPermit,
        options: GcOptions,
        request: &Arc<str>,
    ) -> Result<JobInfo, JobError> {
        let job = JobRequest { kind: KIND.into(), parameters: self.gc_parameters(options), external: false };
        let job = self.jobs.start(job, self.audit.act(permit.actor(), request)).await?;
        self.audit.log_job(permit.actor(), request, &job, json!({ "action": "run", "parameters": job.parameters }));
        Ok(job)
    }

    /// Describes the deleted content that a collection starting now would not free.
    pub async fn gc_delay(&self, _permit: &SystemPermit) -> Option<String> {
        crate::gc::kept_for_now(&self.store.coming().await.ok()?.waiting, &self.store.on_hold().ok()?)
    }

    /// The garbage collections, the newest first.
    #[must_use]
    pub fn gc_runs(&self, _permit: &SystemPermit) -> Vec<JobInfo> {
        self.jobs.list(Some(KIND)).unwrap_or_default()
    }

    /// One garbage collection and its log.
    ///
    /// # Errors
    /// `JobError::Unknown`.
    pub fn gc_run(&self, _permit: &SystemPermit, number: u64) -> Result<(JobInfo, JobLog), JobError> {
        let (jobs, id) = (&self.jobs, GcJob::RULES.id(number));
        Ok((jobs.get(&id)?, jobs.log(&id)?))
    }

    /// The schedule that is in force, and its next time. `None`: it is off.
    #[must_use]
    pub fn gc_schedule(&self, _permit: &SystemPermit) -> Option<(StoredSchedule, Option<Timestamp>)> {
        self.jobs.schedule_in_force(KIND).filter(|(schedule, _)| schedule.when != JobTiming::Off)
    }

    /// Sets the schedule. `label` is Harbor's type, such as `Daily`.
    pub async fn set_gc_schedule(
        &self,
        permit: &SystemPermit,
        (label, when): (String, JobTiming),
        options: GcOptions,
        request: &Arc<str>,
    ) -> Result<(), JobError> {
        if when.never_matches(self.clock.now()) {
            return Err(JobError::Invalid("no date matches these cron fields".into()));
        }
        let jobs = &self.jobs;
        let parameters = (when != JobTiming::Off).then(|| self.gc_parameters(options));
        let shown = || jobs.schedule(KIND).ok().map(|it| json!({ "when": it.when, "parameters": it.parameters }));
        let before = shown();
        jobs.set_schedule(KIND, when, parameters, Some(label), permit.actor().via).await?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, format!("job_schedule/{KIND}"));
        self.audit.record(permit.actor(), request, AuditEvent { before, after: shown(), ..event });
        Ok(())
    }
}
