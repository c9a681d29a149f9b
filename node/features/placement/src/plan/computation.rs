//! A plan in progress, which pauses when its time is over, and its way from a request to the job that finishes it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use api_types::jobs::JobRequest;
use api_types::placement::PolicyPlan;
use base::cost::Mutex;
use content::ArtifactError;
use futures::future::BoxFuture;
use jobs::{JobError, JobKind as _, parameters_of};
use storage::meta::AuditContext;
use tokio::sync::{mpsc, watch};

use super::PlanJob;
use crate::Placement;

/// The time for which a paused plan waits for its job. A job that gets its turn later begins anew, with current images.
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// A message from the walk.
pub(super) enum Report {
    /// The number of images so far.
    Progress(u64),
    /// The figures at the end of the time. The walk then waits for a new limit.
    Paused(Box<PolicyPlan>),
}

/// The walk's ends of the channels.
pub(super) struct Control {
    /// The time that the walk may take, from its start.
    pub(super) limit: watch::Receiver<Duration>,
    pub(super) reports: mpsc::Sender<Report>,
}

/// A plan in progress. It advances only in [`Self::run`].
pub(super) struct Computation {
    walk: BoxFuture<'static, Result<PolicyPlan, ArtifactError>>,
    limit: watch::Sender<Duration>,
    reports: mpsc::Receiver<Report>,
}

impl Computation {
    pub(super) fn new(placement: &Placement, job: &PlanJob) -> Self {
        let (limit, limit_receiver) = watch::channel(Duration::ZERO);
        let (report_sender, reports) = mpsc::channel(1);
        let control = Control { limit: limit_receiver, reports: report_sender };
        let placement = placement.clone();
        let job = job.clone();
        Self { walk: Box::pin(async move { job.compute(&placement, control).await }), limit, reports }
    }

    /// The plan, which is truncated at `limit` after its start. Only a truncated one may be run again, and it goes on
    /// where it has paused. `progress` gets the number of images so far.
    pub(super) async fn run(
        &mut self,
        limit: Duration,
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<PolicyPlan, ArtifactError> {
        self.limit.send_replace(limit);
        loop {
            tokio::select! {
                biased;
                Some(report) = self.reports.recv() => match report {
                    Report::Progress(images) => progress(images),
                    Report::Paused(plan) => return Ok(*plan),
                },
                plan = &mut self.walk => return plan,
            }
        }
    }
}

/// A paused plan, until its job takes it.
type Slot = Mutex<Option<Computation>>;

/// The paused plans, by the ids of their jobs. A plan holds the service, so a task owns it, and the service does not.
#[derive(Debug, Default)]
pub(crate) struct PausedPlans(tokio::sync::Mutex<Vec<(String, Weak<Slot>)>>);

impl Placement {
    /// Starts the job that finishes a paused plan, and returns its id. If no job starts, the caller gets the plan back.
    pub(super) async fn continue_in_job(
        &self,
        job: &PlanJob,
        computation: Computation,
        act: AuditContext,
    ) -> Result<String, (Computation, JobError)> {
        let request = JobRequest { kind: PlanJob::RULES.name.into(), parameters: parameters_of(job), external: false };
        // The job may run before its id is known here, so the lock makes it wait.
        let mut paused = self.paused_plans.0.lock().await;
        let id = match self.jobs.start(request, act).await {
            Ok(started) => started.id,
            Err(error) => return Err((computation, error)),
        };
        let slot = Arc::new(Mutex::new(Some(computation)));
        paused.retain(|(_, slot)| slot.strong_count() > 0);
        paused.push((id.clone(), Arc::downgrade(&slot)));
        let expiry = self.clock.sleep(MAX_PAUSE);
        let scope = self.scope.clone();
        self.scope.spawn("keep a plan for its job", async move {
            tokio::select! {
                () = expiry => {}
                () = scope.stopping() => {}
            }
            drop(slot);
        });
        Ok(id)
    }

    /// Takes the plan that a request has begun for a job.
    pub(super) async fn take_paused_plan(&self, job: &str) -> Option<Computation> {
        let paused = self.paused_plans.0.lock().await;
        let slot = paused.iter().find(|(id, _)| id == job)?.1.upgrade()?;
        slot.lock().take()
    }
}
