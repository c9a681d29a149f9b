//! The life of a job: admitted, queued, attempted, retried, ended. Each unfinished job has one task.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use api_types::jobs::{JobInfo, JobLog, JobParameters, JobRequest, JobState, JobTrigger};
use base::backoff::Backoff;
use base::workers::slots::WorkSlot;
use protocol::Timestamp;
use serde_json::Value;
use storage::meta::AuditContext;
use tokio::sync::SemaphorePermit;

use crate::handle::one_line;
use crate::kind::read;
use crate::{
    JobError, JobHandle, JobKind, JobKindEntry, JobRules, JobStorage, JobWaitError, Jobs, KindState, StoredJob,
    parameters_of,
};

const BACKOFF: Backoff = Backoff::seconds(30, 3600);

/// A job that was running during this many crashes may be their cause, and is not started again.
pub(super) const MAX_CRASHES: u32 = 5;

type Waited<K> = Result<<K as JobKind>::Output, JobWaitError<<K as JobKind>::Error>>;

/// The outcome of an attempt, without the types of its kind.
enum Attempt {
    Done { result: Value, text: Option<String>, was_idle: bool },
    Failed { error: String, is_temporary: bool },
}

impl KindState {
    pub(super) fn unfinished(&self) -> impl Iterator<Item = &JobHandle> {
        self.jobs.values().filter(|job| !job.has_ended())
    }
}

impl Jobs {
    /// Starts a job and returns without waiting for it.
    ///
    /// # Errors
    /// [`JobError`]; there is no job then.
    pub async fn start(self: &Arc<Self>, request: JobRequest, act: AuditContext) -> Result<JobInfo, JobError> {
        self.start_by(request, JobTrigger::Manual, act).await
    }

    /// Like [`Jobs::start`], for a kind that has schedules or conditions of its own.
    ///
    /// # Errors
    /// [`JobError`]; there is no job then.
    pub async fn start_by(
        self: &Arc<Self>,
        request: JobRequest,
        trigger: JobTrigger,
        act: AuditContext,
    ) -> Result<JobInfo, JobError> {
        let this = Arc::clone(self);
        let start = async move {
            let kind = this.kind(&request.kind)?;
            kind.rules.expect_external(request.external)?;
            kind.work.check(&request.parameters)?;
            let job = this.admit(kind.rules, request.parameters, trigger, act)?;
            let info = job.info();
            if let Err(error) = this.save().await
                && !kind.rules.runs_unstored
            {
                this.state().remove(kind.rules.name, info.number);
                job.raise_version();
                return Err(error.into());
            }
            this.spawn(kind, job);
            Ok(info)
        };
        self.scope.run("start a job", start).await?
    }

    /// Runs a job and returns its result. The job goes on if the caller goes away. It is not retried: the caller gets the error.
    pub async fn run<K: JobKind>(self: &Arc<Self>, service: &K::Service, kind: K, act: AuditContext) -> Waited<K> {
        self.run_in_slot(service, kind, act, None).await
    }

    /// Like [`Jobs::run`]. The job holds `slot` until it ends, also when the caller goes away.
    pub async fn run_in_slot<K: JobKind>(
        self: &Arc<Self>,
        service: &K::Service,
        kind: K,
        act: AuditContext,
        slot: Option<WorkSlot>,
    ) -> Waited<K> {
        self.refuse_paused(K::RULES.name)?;
        let job = self.admit(K::RULES, parameters_of(&kind), JobTrigger::Manual, act)?;
        let (this, service) = (Arc::clone(self), Arc::new(service.clone()));
        let run = async move {
            let outcome = this.drive::<K>(service, job.clone(), 1).await;
            drop(slot);
            if job.info().state == JobState::Stopped { Err(cut_short(&job).into()) } else { outcome }
        };
        self.scope.run(K::RULES.name, run).await.map_err(JobError::from)?
    }

    /// Asks a job to stop. A job that has ended stays as it is.
    ///
    /// # Errors
    /// [`JobError::Unknown`].
    pub async fn stop(&self, id: &str, by: &str) -> Result<JobInfo, JobError> {
        let job = self.job(id)?;
        {
            let mut state = self.state();
            if !job.has_ended() && !job.info().stop_requested {
                job.log(format!("stop requested by {by}"));
                job.change(|job| job.info.stop_requested = true);
                state.stage(&job);
            }
        }
        self.save_if_possible().await;
        Ok(job.info())
    }

    /// Starts a new job with the parameters of one that failed or was stopped.
    pub async fn retry(self: &Arc<Self>, id: &str, act: AuditContext) -> Result<JobInfo, JobError> {
        let JobInfo { id, kind, parameters, state, .. } = self.get(id)?;
        if !matches!(state, JobState::Failed | JobState::Stopped) {
            let state = state.as_str();
            return Err(JobError::Conflict(format!(
                "only a failed or stopped job can be retried; the state of {id} is {state}"
            )));
        }
        self.start(JobRequest { kind, parameters, external: false }, act).await
    }

    pub(super) fn handle(&self, job: StoredJob, rules: JobRules, is_durable: bool) -> JobHandle {
        JobHandle::new(job, rules, is_durable, Arc::clone(&self.clock), Arc::clone(&self.version), self.scope.clone())
    }

    /// Numbers a new job and adds it to the list.
    pub(super) fn admit(
        &self,
        rules: JobRules,
        parameters: JobParameters,
        trigger: JobTrigger,
        act: AuditContext,
    ) -> Result<JobHandle, JobError> {
        let mut state = self.state();
        let of_kind = state.of(rules.name);
        if of_kind.unfinished().count() >= rules.queue {
            return Err(JobError::Busy(rules.name));
        }
        let is_direct =
            act.via.forwarded_by.is_none() && (trigger != JobTrigger::Schedule || of_kind.timer.is_direct());
        let number = of_kind.jobs.last_key_value().map_or(1, |(last, _)| last + 1);
        let (id, kind, started_by) = (rules.id(number), rules.name.to_owned(), act.actor.to_string());
        let created = self.clock.now().0;
        let info = JobInfo { id, kind, number, parameters, trigger, started_by, created, ..JobInfo::default() };
        let is_durable = match rules.storage {
            JobStorage::AtStart => true,
            JobStorage::AtStartIfRequested => trigger == JobTrigger::Manual,
            JobStorage::AtEnd => false,
        };
        let job = self.handle(
            StoredJob { info, act, log: JobLog::default(), failures: 0, crashes: 0, is_direct },
            rules,
            is_durable,
        );
        of_kind.jobs.insert(number, job.clone());
        job.raise_version();
        state.stage(&job);
        Ok(job)
    }

    pub(super) fn spawn(self: &Arc<Self>, kind: &JobKindEntry, job: JobHandle) {
        self.scope.spawn_untraced(kind.rules.name, kind.work.drive(Arc::clone(self), job));
    }

    /// Resumes a job that an earlier process left unfinished.
    pub(super) fn resume(self: &Arc<Self>, kind: &JobKindEntry, job: JobHandle) {
        if job.info().state == JobState::Running {
            job.log("interrupted: the node went down");
            job.change(|job| (job.crashes, job.info.state) = (job.crashes + 1, JobState::Waiting));
        }
        if job.read(|job| job.crashes) < MAX_CRASHES {
            self.spawn(kind, job);
        } else {
            job.change(|job| job.info.error = Some(format!("the node went down {MAX_CRASHES} times during this job")));
            self.end(&job, JobState::Failed);
        }
    }

    /// Runs a job until it ends or the node shuts down.
    pub(super) async fn drive<K: JobKind>(&self, service: Arc<K::Service>, job: JobHandle, attempts: u32) -> Waited<K> {
        self.save_if_possible().await;
        loop {
            let turn = self.begin_attempt(&job).await;
            let (outcome, _turn) = match turn {
                Ok(turn) => {
                    let work = self.scope.run(K::RULES.name, Box::pin(attempt::<K>(Arc::clone(&service), job.clone())));
                    (work.await.unwrap_or_else(|lost| Err(JobError::from(lost).into())), Some(turn))
                }
                Err(error) => (Err(error.into()), None),
            };
            let attempt = match &outcome {
                Ok(output) => Attempt::Done {
                    result: serde_json::to_value(output).unwrap_or_default(),
                    text: read::<K>(&job.info().parameters).ok().map(|kind| kind.describe_result(output)),
                    was_idle: K::was_idle(output),
                },
                Err(JobWaitError::Failed(error)) => {
                    Attempt::Failed { error: error.to_string(), is_temporary: K::is_temporary(error) }
                }
                Err(JobWaitError::Job(error)) => Attempt::Failed { error: error.to_string(), is_temporary: false },
            };
            let tries_again = self.end_attempt(&job, attempt, attempts);
            self.save_if_possible().await;
            if !tries_again {
                return outcome;
            }
        }
    }

    /// Waits for the end of the back-off and for the job's turn.
    async fn begin_attempt(&self, job: &JobHandle) -> Result<SemaphorePermit<'_>, JobError> {
        let kind = self.kind(job.0.rules.name)?;
        let turn = async {
            if let Some(at) = job.info().retry_at {
                self.clock.sleep(Timestamp(at).since(self.clock.now()).min(BACKOFF.max)).await;
            }
            self.turn(kind, job).await
        };
        let turn = tokio::select! {
            biased;
            () = job.stopping() => return Err(cut_short(job)),
            Some(turn) = turn => turn,
        };
        job.change(|StoredJob { info, .. }| {
            (info.state, info.retry_at, info.progress) = (JobState::Running, None, None);
            info.attempts += 1;
        });
        job.log(format!("attempt {} started", job.info().attempts));
        self.state().stage(job);
        self.save_if_possible().await;
        Ok(turn)
    }

    /// Records the outcome of an attempt. Returns whether another one follows.
    fn end_attempt(&self, job: &JobHandle, attempt: Attempt, attempts: u32) -> bool {
        let (info, now, kind) = (job.info(), self.clock.now(), job.0.rules.name);
        let was_cut_short = job.0.was_cut_short.load(Ordering::Relaxed);
        match attempt {
            _ if was_cut_short && !info.stop_requested => self.postpone(job, None, "paused: the node shuts down"),
            Attempt::Done { result, text, was_idle } => {
                self.state().of(kind).latest = Some((now, Ok(result.clone())));
                if was_idle && !was_cut_short && !job.0.is_durable && info.trigger != JobTrigger::Manual {
                    self.state().of(kind).jobs.remove(&info.number);
                    job.raise_version();
                    return false;
                }
                job.change(|StoredJob { info, .. }| {
                    info.result = Some(result);
                    info.result_text = text;
                    info.error = None;
                });
                self.end(job, if was_cut_short { JobState::Stopped } else { JobState::Succeeded });
            }
            Attempt::Failed { .. } if was_cut_short => self.end(job, JobState::Stopped),
            Attempt::Failed { error, is_temporary } => {
                tracing::warn!(job = info.id, error, "an attempt of a job failed");
                job.log(format!("error: {error}"));
                job.change(|job| (job.failures, job.info.error) = (job.failures + 1, Some(one_line(&error))));
                self.state().of(kind).latest = Some((now, Err(error)));
                let failures = job.read(|job| job.failures);
                if is_temporary && failures < attempts {
                    let pause = BACKOFF.delay(failures);
                    self.postpone(job, Some(now.plus(pause).0), &format!("next attempt in {} s", pause.as_secs()));
                    return true;
                }
                self.end(job, JobState::Failed);
            }
        }
        false
    }

    fn postpone(&self, job: &JobHandle, until: Option<u64>, why: &str) {
        job.log(why);
        job.change(|StoredJob { info, .. }| (info.state, info.retry_at) = (JobState::Waiting, until.or(info.retry_at)));
        self.state().stage(job);
    }

    fn end(&self, job: &JobHandle, how: JobState) {
        tracing::info!(job = job.info().id, state = how.as_str(), "a job ended");
        let (mut state, now) = (self.state(), self.clock.now().0);
        job.log(how.as_str());
        job.change(|StoredJob { info, .. }| (info.state, info.ended, info.retry_at) = (how, Some(now), None));
        state.stage(job);
        state.prune(&job.0.rules);
    }
}

async fn attempt<K: JobKind>(service: Arc<K::Service>, job: JobHandle) -> Waited<K> {
    let kind = read::<K>(&job.info().parameters)?;
    tokio::select! {
        outcome = Box::pin(kind.run(&service, &job)) => outcome.map_err(JobWaitError::Failed),
        () = job.stopping(), if K::RULES.cancel_safe => Err(cut_short(&job).into()),
    }
}

/// The error for a waiting caller whose job has no result.
fn cut_short(job: &JobHandle) -> JobError {
    if job.info().stop_requested {
        JobError::Conflict("an administrator stopped the job".into())
    } else {
        JobError::ShuttingDown
    }
}
