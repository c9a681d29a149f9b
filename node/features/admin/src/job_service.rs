//! The jobs of all kinds as Harbor's job service shows them. It names no parameters and no logs, which can be private.

use std::sync::Arc;

use api_types::job_service::{JobQueue, JobWorker, QueueAction, ScheduleTask, WorkerPool};
use api_types::jobs::{JobInfo, JobState};
use auth::policy::SystemPermit;
use jobs::kind::JobKind as _;
use jobs::{JobError, JobRules, JobTiming, SCHEDULER};
use lifecycle::GcJob;
use protocol::Timestamp;
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use crate::Admin;

/// Harbor's name of a kind of job.
fn job_type(kind: &str) -> String {
    match kind {
        "gc" => "GARBAGE_COLLECTION".into(),
        "audit-purge" => "PURGE_AUDIT_LOG".into(),
        other => other.replace('-', "_").to_uppercase(),
    }
}

impl Admin {
    /// This site as a pool of workers.
    #[must_use]
    pub fn worker_pool(&self, _permit: &SystemPermit) -> WorkerPool {
        let (jobs, site) = (&self.jobs, self.site.name());
        WorkerPool {
            pid: std::process::id(),
            worker_pool_id: site.clone(),
            start_at: api_types::time(jobs.started()),
            heartbeat_at: api_types::time(self.clock.now()),
            concurrency: jobs.kinds().map(|rules| rules.at_once as u64).sum(),
            host: site,
        }
    }

    fn jobs_in(&self, state: JobState, kind: Option<&str>) -> Vec<JobInfo> {
        let mut jobs = self.jobs.list(kind).unwrap_or_default();
        jobs.retain(|job| job.state == state);
        jobs
    }

    /// One worker for each running job.
    #[must_use]
    pub fn job_workers(&self, _permit: &SystemPermit) -> Vec<JobWorker> {
        let worker = |job: JobInfo| JobWorker {
            id: job.id.clone(),
            pool_id: self.site.name(),
            job_name: job_type(&job.kind),
            job_id: job.id,
            start_at: api_types::time(Timestamp(job.created)),
            check_in: job.progress.map(|progress| progress.to_string()).unwrap_or_default(),
        };
        self.jobs_in(JobState::Running, None).into_iter().map(worker).collect()
    }

    /// The kinds whose work the node does itself.
    fn queued_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.jobs.kinds().filter(|rules| !rules.external).map(|JobRules { name, .. }| name)
    }

    /// The queue of each kind.
    #[must_use]
    pub fn job_queues(&self, _permit: &SystemPermit) -> Vec<JobQueue> {
        let queue = |kind| {
            let waiting = self.jobs_in(JobState::Waiting, Some(kind));
            let oldest = waiting.iter().map(|job| Timestamp(job.created)).min();
            JobQueue {
                job_type: job_type(kind),
                count: waiting.len() as u64,
                latency: oldest.map_or(0, |created| self.clock.now().since(created).as_secs()),
                paused: self.jobs.is_paused(kind),
            }
        };
        self.queued_kinds().map(queue).collect()
    }

    /// Resolves a client's queue name: all queues, or one by its name here or in Harbor.
    fn queues_named(&self, name: &str) -> Result<Vec<&'static str>, JobError> {
        let is_meant = |kind: &&str| ["all", kind, &job_type(kind)].iter().any(|word| word.eq_ignore_ascii_case(name));
        let meant: Vec<_> = self.queued_kinds().chain([SCHEDULER]).filter(is_meant).collect();
        if meant.is_empty() {
            let names = self.queued_kinds().collect::<Vec<_>>().join(", ");
            return Err(JobError::Unknown(format!("no such queue; name all, {SCHEDULER}, or one of {names}")));
        }
        Ok(meant)
    }

    /// Stops the waiting jobs of a queue, or pauses or resumes it.
    pub async fn steer_queue(
        &self,
        permit: &SystemPermit,
        name: &str,
        action: QueueAction,
        request: &Arc<str>,
    ) -> Result<(), JobError> {
        let (jobs, queues) = (&self.jobs, self.queues_named(name)?);
        let resource = format!("job_queue/{}", if let [one] = queues[..] { one } else { "all" });
        match action {
            QueueAction::Pause | QueueAction::Resume => jobs.set_paused(queues, action == QueueAction::Pause).await?,
            QueueAction::Stop if queues == [SCHEDULER] => {
                return Err(JobError::Invalid("no jobs wait in the scheduler: pause it instead".into()));
            }
            QueueAction::Stop => {
                for job in self.jobs_in(JobState::Waiting, None).iter().filter(|job| queues.contains(&&*job.kind)) {
                    // It may have ended and left the history meanwhile.
                    let _ = jobs.stop(&job.id, &permit.actor().name).await;
                }
            }
        }
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, resource);
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(json!({ "action": action })), ..event });
        Ok(())
    }

    /// Asks one job to stop, or with `all` every running one.
    ///
    /// # Errors
    /// `JobError::Unknown`.
    pub async fn stop_running(&self, permit: &SystemPermit, id: &str, request: &Arc<str>) -> Result<(), JobError> {
        let meant = if id == "all" { self.jobs_in(JobState::Running, None) } else { vec![self.jobs.get(id)?] };
        for job in meant {
            // It may have ended and left the history meanwhile.
            let _ = self.stop_job_as(permit.actor(), &job.id, request).await;
        }
        Ok(())
    }

    /// The schedules that are on.
    #[must_use]
    pub fn schedule_tasks(&self, _permit: &SystemPermit) -> Vec<ScheduleTask> {
        let task = |(kind, id)| {
            let (schedule, _) = self.jobs.schedule_in_force(kind)?;
            (schedule.when != JobTiming::Off).then(|| ScheduleTask {
                id,
                vendor_type: job_type(kind),
                vendor_id: -1,
                cron: schedule.as_harbor().1,
                update_time: api_types::time(schedule.updated),
            })
        };
        self.queued_kinds().zip(1..).filter_map(task).collect()
    }

    /// Whether the schedule of a kind starts no jobs; with `all`, whether none does.
    ///
    /// # Errors
    /// `JobError::Unknown`.
    pub fn is_schedule_paused(&self, _permit: &SystemPermit, name: &str) -> Result<bool, JobError> {
        let (jobs, queues) = (&self.jobs, self.queues_named(name)?);
        Ok(jobs.is_paused(SCHEDULER) || queues.iter().all(|queue| jobs.is_paused(queue)))
    }

    /// Asks a garbage collection to stop.
    ///
    /// # Errors
    /// `JobError::Unknown`.
    pub async fn stop_gc(&self, permit: &SystemPermit, number: u64, request: &Arc<str>) -> Result<(), JobError> {
        self.stop_job_as(permit.actor(), &GcJob::RULES.id(number), request).await.map(drop)
    }
}
