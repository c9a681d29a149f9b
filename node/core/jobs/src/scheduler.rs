//! Starts the jobs that are due by their schedule or needed by the node's condition. Each kind has one schedule.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_types::jobs::{JobParameters, JobSchedule, JobState, JobTrigger};
use protocol::Timestamp;
use protocol::io::Clock;
use storage::meta::{ActorOrigin, AuditContext};

use crate::stored::{ROWS, schedule_key};
use crate::timing::Due;
use crate::{
    DefaultSchedule, JobError, JobHandle, JobKind, JobKindEntry, JobTiming, Jobs, KindState, StoredSchedule,
    parameters_of,
};

/// The interval at which conditions are checked and the logs of running jobs are stored.
const CHECK_PERIOD: Duration = Duration::from_secs(15);

/// The longest time between two ticks, within which a jump of the clock makes a schedule due.
const MAX_TICK: Duration = Duration::from_secs(5);

/// The schedule of one kind.
#[derive(Debug, Default)]
pub(super) struct Timer {
    default: DefaultSchedule,
    /// The default interval without the keys that the mesh sets for this site.
    own_interval: Duration,
    set: Option<StoredSchedule>,
    due: Due,
}

impl Timer {
    /// Whether the schedule in force was chosen at this site.
    pub(super) fn is_direct(&self) -> bool {
        self.set.as_ref().map_or(self.default.every == self.own_interval, |set| !set.is_forwarded)
    }

    fn timing(&self) -> JobTiming {
        match &self.set {
            Some(set) => set.when.clone(),
            None if self.default.every.is_zero() => JobTiming::Off,
            None => JobTiming::Every(self.default.every),
        }
    }

    fn parameters(&self) -> JobParameters {
        self.set.as_ref().and_then(|set| set.parameters.as_ref()).unwrap_or(&self.default.parameters).clone()
    }

    fn restart(&mut self, clock: &dyn Clock) {
        self.due = self.timing().next(clock);
    }
}

impl KindState {
    pub(super) fn open_timer(
        &mut self,
        default: DefaultSchedule,
        own_interval: Duration,
        set: Option<StoredSchedule>,
        clock: &dyn Clock,
    ) {
        // A time in the future was read from a wrong clock.
        let is_past = |at: &Timestamp| *at <= clock.now();
        let scheduled = self.jobs.values().map(JobHandle::info).rfind(|job| job.trigger == JobTrigger::Schedule);
        // A default schedule knows when the work was last complete, but not that a run was stopped on purpose.
        let scheduled = scheduled.filter(|job| set.is_some() || job.state == JobState::Stopped);
        let ended = scheduled.map(|job| Timestamp(job.ended.unwrap_or(job.created)));
        let known = set.as_ref().map_or(default.last_done, |set| Some(set.updated));
        let last = ended.into_iter().chain(known).filter(is_past).max().or(known);
        self.timer = Timer { default, own_interval, set, due: Due::Never };
        self.timer.due = self.timer.timing().first(last, clock);
    }

    fn is_busy_with(&self, trigger: JobTrigger) -> bool {
        self.unfinished().any(|job| job.read(|job| job.info.trigger) == trigger)
    }

    /// The parameters of the scheduled job, if its time has come and the previous one has ended.
    fn take_due(&mut self, clock: &dyn Clock) -> Option<JobParameters> {
        if self.is_busy_with(JobTrigger::Schedule) {
            // An interval counts from the end of the previous job, and cron times during that job are skipped.
            self.timer.restart(clock);
            return None;
        }
        self.timer.due = self.timer.timing().corrected(self.timer.due, clock);
        self.timer.due.has_come(clock).then(|| {
            self.timer.restart(clock);
            self.timer.parameters()
        })
    }
}

impl Jobs {
    /// Starts what is due or needed. Between calls, wait with [`Jobs::wait_for_due`].
    pub async fn tick(self: &Arc<Self>) {
        if self.scope.is_stopping() {
            return;
        }
        // Runs that are missed during a pause become one run after it.
        for kind in
            self.entries().iter().filter(|kind| !self.is_paused(crate::SCHEDULER) && self.may_start_own(&kind.rules))
        {
            let due = self.state().of(kind.rules.name).take_due(&*self.clock);
            if let Some(parameters) = due {
                self.start_own(kind, parameters, JobTrigger::Schedule).await;
            }
        }
        let now = self.clock.monotonic();
        if now < self.state().checked + CHECK_PERIOD {
            return;
        }
        self.state().checked = now;
        for kind in self.entries() {
            self.stage_logs(kind.rules.name);
            let is_busy = self.state().of(kind.rules.name).is_busy_with(JobTrigger::Condition);
            if !is_busy && let Some(parameters) = kind.work.needed().await {
                self.start_own(kind, parameters, JobTrigger::Condition).await;
            }
        }
        self.save_if_possible().await;
    }

    /// Waits until the next tick is needed within `lead`, or a schedule has changed.
    pub async fn wait_for_due(&self, lead: Duration) {
        let pause = self.time_to_next_tick().saturating_sub(lead);
        if !pause.is_zero() {
            self.clock.within(pause, self.rescheduled.notified()).await;
        }
    }

    fn time_to_next_tick(&self) -> Duration {
        let state = self.state();
        let now = self.clock.now();
        let check = (state.checked + CHECK_PERIOD).saturating_sub(self.clock.monotonic());
        let schedules = state.kinds.values().filter_map(|kind| {
            let due = kind.timer.due.time(&*self.clock)?;
            // Ticks restart the timer while its job runs, so that an interval counts from the job's end.
            Some(if kind.is_busy_with(JobTrigger::Schedule) { Duration::ZERO } else { due.since(now) })
        });
        schedules.fold(check.min(MAX_TICK), Duration::min)
    }

    /// Whether a job of a kind waits or runs.
    #[must_use]
    pub fn is_busy<K: JobKind>(&self) -> bool {
        self.state().of(K::RULES.name).unfinished().next().is_some()
    }

    /// Starts a job that the node's condition calls for, without waiting for the next check.
    pub async fn start_needed<K: JobKind>(self: &Arc<Self>, job: &K) {
        if let Ok(kind) = self.kind(K::RULES.name) {
            self.start_own(kind, parameters_of(job), JobTrigger::Condition).await;
        }
    }

    fn stage_logs(&self, kind: &'static str) {
        let mut state = self.state();
        let jobs: Vec<_> = state.of(kind).unfinished().cloned().collect();
        for job in jobs.iter().filter(|job| job.0.has_news.load(Ordering::Relaxed)) {
            state.stage(job);
        }
    }

    async fn start_own(self: &Arc<Self>, kind: &JobKindEntry, parameters: JobParameters, trigger: JobTrigger) {
        // A paused queue must not fill up with one job that is called for again and again.
        let is_same = |job: &JobHandle| job.read(|job| job.info.parameters == parameters);
        let is_repeat = self.is_paused(kind.rules.name) && self.state().of(kind.rules.name).unfinished().any(is_same);
        if is_repeat || !self.may_start_own(&kind.rules) || !kind.work.runs_here(&parameters).await {
            return;
        }
        let act = AuditContext {
            actor: "portolan".into(),
            at: self.clock.now(),
            request: kind.rules.name.into(),
            via: ActorOrigin::default(),
        };
        match self.admit(kind.rules, parameters, trigger, act) {
            Ok(job) => self.spawn(kind, job),
            Err(error) => tracing::warn!(%error, "a job that was due was skipped"),
        }
    }

    /// The schedules of all kinds that the node can start.
    #[must_use]
    pub fn schedules(&self) -> Vec<JobSchedule> {
        self.entries().iter().filter_map(|kind| self.schedule(kind.rules.name).ok()).collect()
    }

    /// The schedule of one kind.
    ///
    /// # Errors
    /// [`JobError::Unknown`]; [`JobError::Invalid`] for an external kind.
    pub fn schedule(&self, kind: &str) -> Result<JobSchedule, JobError> {
        let JobKindEntry { rules, work, .. } = self.kind(kind)?;
        rules.expect_external(false)?;
        let mut state = self.state();
        let KindState { jobs, timer, latest, .. } = state.of(rules.name);
        let last_kept = jobs.values().filter_map(|job| job.read(|job| job.info.ended)).max();
        Ok(JobSchedule {
            kind: rules.name.into(),
            summary: rules.summary.into(),
            when: timer.timing().into(),
            parameters: timer.parameters(),
            is_default: timer.set.is_none(),
            next_run: timer
                .due
                .time(&*self.clock)
                .filter(|_| !self.is_paused(crate::SCHEDULER))
                .map(|Timestamp(at)| at),
            last_run: latest.as_ref().map(|(ended, _)| ended.0).or(last_kept),
            paused: self.is_paused(rules.name),
            fields: Some(work.fields()),
        })
    }

    /// The schedule that an administrator set for a kind.
    #[must_use]
    pub fn stored_schedule(&self, kind: &str) -> Option<StoredSchedule> {
        self.state().kinds.get(kind)?.timer.set.clone()
    }

    /// The schedule of a kind with its parameters, and its next time. A default schedule dates from the start of the node.
    #[must_use]
    pub fn schedule_in_force(&self, kind: &str) -> Option<(StoredSchedule, Option<Timestamp>)> {
        let state = self.state();
        let timer = &state.kinds.get(kind)?.timer;
        let (created, updated) = (self.started, self.started);
        let default = || StoredSchedule {
            when: timer.timing(),
            parameters: None,
            label: None,
            created,
            updated,
            is_forwarded: false,
        };
        let schedule =
            StoredSchedule { parameters: Some(timer.parameters()), ..timer.set.clone().unwrap_or_else(default) };
        Some((schedule, timer.due.time(&*self.clock)))
    }

    /// Sets the schedule of a kind. Without `parameters` the current ones stay.
    ///
    /// # Errors
    /// [`JobError`]; nothing is changed then.
    pub async fn set_schedule(
        self: &Arc<Self>,
        kind: &str,
        when: JobTiming,
        parameters: Option<JobParameters>,
        label: Option<String>,
        via: ActorOrigin,
    ) -> Result<(), JobError> {
        let current = self.schedule(kind)?.parameters;
        if when != JobTiming::Off || parameters.is_some() {
            let (kind, parameters) = (self.kind(kind)?, parameters.as_ref().unwrap_or(&current));
            kind.work.check(parameters)?;
            if via.forwarded_by.is_some() {
                kind.rules.removes.check_forwarded_schedule(parameters)?;
            }
        }
        let (before, updated) = (self.stored_schedule(kind), self.clock.now());
        let created = before.as_ref().filter(|set| set.when != JobTiming::Off).map_or(updated, |set| set.created);
        let inherited = before.filter(|set| parameters.is_none() && set.parameters.is_some());
        let is_forwarded = via.forwarded_by.is_some() || inherited.as_ref().is_some_and(|set| set.is_forwarded);
        let parameters = parameters.or(inherited.and_then(|set| set.parameters));
        let set = StoredSchedule { when, parameters, label, created, updated, is_forwarded };
        self.replace_schedule(kind, Some(set)).await
    }

    /// Changes the interval of a kind's default schedule. It counts from the last run.
    pub fn set_default_interval(&self, kind: &str, every: Duration) {
        let mut state = self.state();
        let Some(KindState { timer, latest, .. }) = state.kinds.get_mut(kind) else { return };
        if std::mem::replace(&mut timer.default.every, every) != every && timer.set.is_none() {
            let last = latest.as_ref().map(|(ended, _)| *ended).or(timer.default.last_done);
            timer.due = timer.timing().first(last, &*self.clock);
            self.rescheduled.notify_one();
        }
    }

    /// Returns to the default schedule of a kind.
    ///
    /// # Errors
    /// [`JobError`]; nothing is changed then.
    pub async fn reset_schedule(self: &Arc<Self>, kind: &str) -> Result<(), JobError> {
        self.replace_schedule(kind, None).await
    }

    async fn replace_schedule(self: &Arc<Self>, kind: &str, set: Option<StoredSchedule>) -> Result<(), JobError> {
        let (this, kind) = (Arc::clone(self), self.kind(kind)?.rules.name);
        if model::is_dry_run() {
            return Ok(());
        }
        let replace = async move {
            // An inherited schedule may still be unsaved, and must not be written over this one.
            this.save().await?;
            let _turn = this.writing.lock().await;
            let row = (ROWS.name(schedule_key(kind)), set.as_ref().map(|set| set.row(kind).1));
            this.store.make_room();
            this.store.meta().put_locals(vec![row]).await?;
            let mut state = this.state();
            let timer = &mut state.of(kind).timer;
            timer.set = set;
            timer.restart(&*this.clock);
            this.rescheduled.notify_one();
            Ok(())
        };
        self.scope.run("set a schedule", replace).await?
    }
}
