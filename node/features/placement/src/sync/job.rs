//! The job `replicate`: fetches the missing images of one policy. The node starts it whenever a policy has work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_types::jobs::JobTrigger;
use api_types::replication_status::ReplicationState as State;
use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use jobs::words::{counted, size};
use jobs::{JobField, JobHandle, JobInput, JobKind, JobRules, JobStorage, Removes};
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::PolicyKey;
use super::image::ImagePace;
use super::meter::PolicyMeter;
use super::work_queue::{Claim, Outcome, PolicyWork};
use crate::Placement;

/// The interval at which a job checks its windows and the other policies.
const TICK: Duration = Duration::from_millis(250);

/// The time a policy pauses at a site after its job was stopped.
const STOPPED: Duration = Duration::from_secs(3600);

/// The parameters of the job.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReplicateJob {
    policy: String,
    project: Option<String>,
    /// Two sites that were disconnected may have given one name to two policies.
    id: Option<u32>,
}

/// The result of a job.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Replicated {
    images: u64,
    bytes: u64,
}

impl ReplicateJob {
    pub(super) fn of(work: &PolicyWork) -> Self {
        let policy = work.policy();
        Self {
            policy: policy.name.clone(),
            project: work.project.as_ref().map(ToString::to_string),
            id: Some(policy.id),
        }
    }

    fn key(&self, placement: &Placement) -> Result<PolicyKey, String> {
        let is_meant = |key: &PolicyKey| self.id.is_none_or(|id| id == key.1);
        let named = placement.policies_named(Some(&self.policy), self.project.as_deref());
        let found = named.into_iter().find(|(key, project, _)| is_meant(key) && *project == self.project);
        found.map(|(key, ..)| key).ok_or_else(|| {
            format!("there is no policy {:?}; a policy of a project also needs the parameter project", self.policy)
        })
    }
}

impl JobKind for ReplicateJob {
    type Service = Placement;
    type Output = Replicated;
    type Error = String;

    // The node restarts it automatically, even after a crash.
    const RULES: JobRules = JobRules {
        at_once: 256,
        queue: 256,
        keep: 200,
        attempts: 1,
        storage: JobStorage::AtEnd,
        runs_unstored: true,
        while_read_only: true,
        ..JobRules::new("replicate", "Fetch the images that a replication policy wants at this site", Removes::Nothing)
    };

    async fn run(&self, placement: &Placement, job: &JobHandle) -> Result<Replicated, String> {
        let is_requested = job.info().trigger != JobTrigger::Condition;
        let key = match self.key(placement) {
            Ok(key) => key,
            Err(why) if is_requested => return Err(why),
            Err(_) => return Ok(Replicated::default()),
        };
        if is_requested {
            placement.catch_up().await;
            placement.start_policy(&key, placement.clock.now()).await;
        }
        let Some(mut run) = Run::begin(placement, key, job) else { return Ok(Replicated::default()) };
        run.work().await;
        if run.done.images > 0 {
            // A new image may have taken the place of an old one.
            placement.request_prune();
        }
        if run.meter.is_unsaved() {
            run.meter.save(&placement.store, 0).await.map_err(|error| error.to_string())?;
        }
        match run.failures.values().next() {
            Some(error) => {
                Err(format!("images that are tried again later: {}; the first is {error}", run.failures.len()))
            }
            None => Ok(run.done),
        }
    }

    fn fields() -> Vec<JobField> {
        vec![
            JobField::new("policy", JobInput::Text, "Policy", "The name of a replication policy.").required(),
            JobField::new("project", JobInput::Project, "Project", "The project of the policy, if it belongs to one."),
        ]
    }

    fn describe_result(&self, done: &Replicated) -> String {
        format!("Completed {} at this site, and fetched {}.", counted(done.images, "image"), size(done.bytes))
    }

    fn check_names(&self, placement: &Placement) -> Result<(), String> {
        self.key(placement).map(drop)
    }

    fn was_idle(done: &Replicated) -> bool {
        done.bytes == 0
    }
}

/// A running job.
struct Run<'a> {
    placement: &'a Placement,
    key: PolicyKey,
    job: &'a JobHandle,
    meter: Arc<PolicyMeter>,
    running: Vec<(Claim, Arc<ImagePace>)>,
    done: Replicated,
    /// The images that failed for the first time in this job. Retries that fetch nothing leave no job behind.
    failures: BTreeMap<(RepositoryName, Digest), String>,
    shown: (u64, u64),
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        let (now, at, mut work_queue) =
            (self.placement.clock.monotonic(), self.placement.clock.now(), self.placement.work_queue());
        for (claim, pace) in &self.running {
            pace.halt("its job has ended");
            work_queue.settle(&self.key, claim, Outcome::Paused, now, at);
        }
        if let Some(work) = work_queue.policies.get_mut(&self.key) {
            work.jobs = work.jobs.saturating_sub(1);
        }
        self.placement.sync.wake.notify_one();
    }
}

impl<'a> Run<'a> {
    fn begin(placement: &'a Placement, key: PolicyKey, job: &'a JobHandle) -> Option<Self> {
        let mut work_queue = placement.work_queue();
        let work = work_queue.policies.get_mut(&key)?;
        (work.jobs, work.ordered) = (work.jobs + 1, None);
        let (running, done, failures, shown) = Default::default();
        Some(Self { placement, key, job, meter: Arc::clone(&work.meter), running, done, failures, shown })
    }

    async fn work(&mut self) {
        let (tell, mut ended) = mpsc::channel(1);
        while self.steer(&tell) {
            tokio::select! {
                Some((pace, outcome)) = ended.recv() => self.settle(&pace, outcome),
                () = self.placement.clock.sleep(TICK) => {}
            }
        }
        self.done.bytes += self.running.iter().map(|(_, pace)| pace.bytes.load(Ordering::Relaxed)).sum::<u64>();
    }

    /// Starts, pauses and halts images. Returns whether the job continues.
    fn steer(&mut self, tell: &mpsc::Sender<(Arc<ImagePace>, Outcome)>) -> bool {
        let Self { placement, key, job, .. } = *self;
        let (now, must_stop, mut work_queue) = (placement.clock.monotonic(), job.should_stop(), placement.work_queue());
        let Some(work) = work_queue.policies.get_mut(&key) else {
            job.log("the policy was deleted");
            return false;
        };
        if must_stop {
            work.stopped_until = placement.clock.now().plus(STOPPED);
            return false;
        }
        work.refresh(placement.clock.now());
        let barrier = work.barrier.map(|(state, _)| state);
        let left = work.left() as u64;
        let is_outranked = work_queue.policies.get(&key).is_some_and(|work| work_queue.is_outranked(work));
        for (claim, pace) in &self.running {
            pace.rests.store(is_outranked && barrier.is_none(), Ordering::Relaxed);
            // Ranges already charged to the budget are not interrupted.
            if let Some(barrier) = barrier.filter(|barrier| *barrier != State::BudgetUsed) {
                pace.halt(barrier.words());
            } else if !work_queue.still_wants(&key, claim) {
                pace.halt("the image is no longer wanted here");
            }
        }
        // Images that failed before take at most one slot.
        while !is_outranked
            && let Some(claim) = work_queue.claim(&key, self.running.iter().all(|(claim, _)| !claim.is_retry), now)
        {
            let pace = ImagePace::new(placement.clone(), Arc::clone(&self.meter));
            self.running.push((claim.clone(), Arc::clone(&pace)));
            placement.scope.spawn("replication of an image", attempt(placement.clone(), claim, pace, tell.clone()));
        }
        let progress = (self.done.images, self.done.images + left);
        if std::mem::replace(&mut self.shown, progress) != progress {
            job.progress(progress.0, Some(progress.1), "images");
        }
        let awaits_turn =
            is_outranked && work_queue.policies.get(&key).is_some_and(|work| work_queue.has_work(work, now));
        let goes_on = !self.running.is_empty() || awaits_turn || work_queue.has_prospects(&key);
        if let Some(barrier) = barrier.filter(|_| !goes_on && left > 0) {
            job.log(format!("paused with {left} to go: {}", barrier.words()));
        }
        goes_on
    }

    /// Notifies webhooks of the result of an image's replication.
    fn record(&self, claim: &Claim, status: &str, message: &str) {
        let details = serde_json::json!({ "status": status, "message": message });
        let event = SiteEvent::of_image(RegistryEventType::Replication, (&claim.repository, claim.digest), details);
        self.placement.audit.log_event(SiteEvent { tags: claim.tag.iter().cloned().collect(), ..event }, None);
    }

    fn settle(&mut self, pace: &Arc<ImagePace>, outcome: Outcome) {
        let Some(at) = self.running.iter().position(|(_, running)| Arc::ptr_eq(running, pace)) else { return };
        let ((claim, _), bytes) = (self.running.swap_remove(at), pace.bytes.load(Ordering::Relaxed));
        let tag = claim.tag.as_ref().map(|tag| format!(":{tag}")).unwrap_or_default();
        let (image, item) =
            (format!("{}{tag}@{}", claim.repository, claim.digest), (claim.repository.clone(), claim.digest));
        self.done.bytes += bytes;
        match &outcome {
            Outcome::Whole => {
                self.failures.remove(&item);
                if bytes > 0 {
                    self.done.images += 1;
                    self.job.log(format!("{image}: complete, {} fetched", size(bytes)));
                    self.record(&claim, "Success", &format!("{} fetched", size(bytes)));
                }
            }
            Outcome::Failed(State::NoPlatform, warning) if !claim.is_retry => {
                self.job.log(format!("{image}: warning: {warning}"));
            }
            Outcome::Failed(_, error) if !claim.is_retry || bytes > 0 => {
                self.job.log(format!("{image}: {error}"));
                // The error may name other sites and policies, which project members must not see.
                self.record(&claim, "Error", "the image could not be fetched, and is tried again later");
                self.failures.insert(item, format!("{image}: {error}"));
            }
            Outcome::Paused | Outcome::DiskFull if bytes > 0 => {
                self.job.log(format!("{image}: paused after {}", size(bytes)))
            }
            Outcome::Failed(..) | Outcome::Paused | Outcome::DiskFull => {}
        }
        self.placement.work_queue().settle(
            &self.key,
            &claim,
            outcome,
            self.placement.clock.monotonic(),
            self.placement.clock.now(),
        );
    }
}

/// Always reports an outcome, even after a panic.
async fn attempt(
    placement: Placement,
    claim: Claim,
    pace: Arc<ImagePace>,
    tell: mpsc::Sender<(Arc<ImagePace>, Outcome)>,
) {
    let (scope, own) = (placement.scope.clone(), Arc::clone(&pace));
    let work = async move {
        tokio::select! {
            outcome = Box::pin(placement.fetch_image(&claim, content::Purpose::Placement, &own, true)) => outcome,
            () = placement.scope.stopping() => Outcome::Paused,
        }
    };
    let outcome = scope.run("replication of an image", work).await;
    drop(tell.send((pace, outcome.unwrap_or_else(|lost| Outcome::Failed(State::Failing, lost.to_string())))).await);
}

impl Placement {
    /// Makes the images pushed up to `at` due, and cancels the pauses after failures and after a stop.
    pub(super) async fn start_policy(&self, key: &PolicyKey, at: Timestamp) {
        let meter = {
            let mut work_queue = self.work_queue();
            let Some(work) = work_queue.policies.get_mut(key) else { return };
            work.meter.start(at);
            work.stopped_until = Timestamp(0);
            work.retry_now();
            work.refresh(self.clock.now());
            Arc::clone(&work.meter)
        };
        self.sync.wake.notify_one();
        if let Err(error) = meter.save(&self.store, 0).await {
            tracing::warn!(%error, "the start of a policy could not be stored: a restart ends this run");
        }
    }
}
