//! The handle through which a job's work reports progress, writes the log and notices a stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use api_types::jobs::{JobInfo, JobLogLine, JobOutcome, JobProgress};
use base::workers::TaskScope;
use protocol::Timestamp;
use protocol::io::Clock;
use storage::meta::AuditContext;
use tokio::sync::watch;

use crate::{JobRules, StoredJob};

/// A log keeps this many of its newest lines.
pub(super) const LOG_LINES: usize = 200;

/// The longest line of a log, and the longest error, in bytes.
pub(super) const LINE_BYTES: usize = 512;

/// One job. Clones are the same job.
#[derive(Clone, Debug)]
pub struct JobHandle(pub(super) Arc<Shared>);

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) rules: JobRules,
    /// Whether the job is stored while it is unfinished.
    pub(super) is_durable: bool,
    /// Whether the log has lines that are not stored.
    pub(super) has_news: AtomicBool,
    /// Whether the work was told to stop. Work that ended without being told is complete.
    pub(super) was_cut_short: AtomicBool,
    /// Changes with each report of an external job.
    pub(super) reports: watch::Sender<Option<JobOutcome>>,
    pub(super) clock: Arc<dyn Clock>,
    job: watch::Sender<StoredJob>,
    /// See [`crate::Jobs::version`].
    version: Arc<AtomicU64>,
    scope: TaskScope,
}

impl JobHandle {
    pub(super) fn new(
        job: StoredJob,
        rules: JobRules,
        is_durable: bool,
        clock: Arc<dyn Clock>,
        version: Arc<AtomicU64>,
        scope: TaskScope,
    ) -> Self {
        let (job, reports) = (watch::Sender::new(job), watch::Sender::new(None));
        Self(Arc::new(Shared {
            rules,
            is_durable,
            has_news: false.into(),
            was_cut_short: false.into(),
            reports,
            clock,
            job,
            version,
            scope,
        }))
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&StoredJob) -> T) -> T {
        read(&self.0.job.borrow())
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut StoredJob)) {
        self.0.job.send_modify(change);
        self.raise_version();
    }

    pub(super) fn raise_version(&self) {
        self.0.version.fetch_add(1, Ordering::Release);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.read(|job| job.info.state.has_ended())
    }

    /// Returns when the condition holds or the node shuts down.
    pub(super) async fn wait_for(&self, condition: fn(&JobInfo) -> bool) {
        let mut changes = self.0.job.subscribe();
        tokio::select! {
            _ = changes.wait_for(|job| condition(&job.info)) => {}
            () = self.0.scope.stopping() => {}
        }
    }

    /// The job as clients see it.
    #[must_use]
    pub fn info(&self) -> JobInfo {
        self.read(|job| job.info.clone())
    }

    /// The job's creation time. Work that deletes by age counts from here, so that a later attempt does not delete
    /// more.
    #[must_use]
    pub fn created(&self) -> Timestamp {
        Timestamp(self.read(|job| job.info.created))
    }

    /// The audit context of the job's starter, with the current time.
    #[must_use]
    pub fn act(&self) -> AuditContext {
        AuditContext { at: self.0.clock.now(), ..self.read(|job| job.act.clone()) }
    }

    /// Whether it is known that no other site ordered the job, or set its schedule.
    #[must_use]
    pub fn is_direct(&self) -> bool {
        self.read(|job| job.is_direct)
    }

    /// Sets the progress. It is cheap: nothing is written.
    pub fn progress(&self, done: u64, total: Option<u64>, unit: &str) {
        self.change(|job| job.info.progress = Some(JobProgress { done, total, unit: one_line(unit) }));
    }

    /// Adds a line to the log.
    pub fn log(&self, text: impl AsRef<str>) {
        let line = JobLogLine { at: self.0.clock.now().0, text: one_line(text.as_ref()) };
        self.change(|StoredJob { log, .. }| {
            if log.lines.len() >= LOG_LINES {
                log.lines.remove(0);
                log.dropped += 1;
            }
            log.lines.push(line);
        });
        self.0.has_news.store(true, Ordering::Relaxed);
    }

    /// Whether the job was stopped or the node shuts down. After a `true`, the work counts as incomplete.
    #[must_use]
    pub fn should_stop(&self) -> bool {
        let stop = self.0.scope.is_stopping() || self.read(|job| job.info.stop_requested);
        self.0.was_cut_short.fetch_or(stop, Ordering::Relaxed);
        stop
    }

    /// Returns when [`JobHandle::should_stop`] becomes true.
    pub async fn stopping(&self) {
        self.wait_for(|job| job.stop_requested).await;
        self.0.was_cut_short.store(true, Ordering::Relaxed);
    }
}

/// The text as one line of bounded length.
pub(super) fn one_line(text: &str) -> String {
    text[..text.floor_char_boundary(LINE_BYTES)].replace(char::is_control, " ")
}
