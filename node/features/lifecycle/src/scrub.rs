//! The job `scrub`: reads every blob and compares it with its digest. An interrupted scrub resumes near where it
//! stopped.

use std::sync::Arc;
use std::time::Duration;

use auth::policy::AdminPermit;
use base::config::Config;
use base::workers::TaskScope;
use jobs::words::{counted, if_any, sentences, size};
use jobs::{DefaultSchedule, JobField, JobHandle, JobKind, JobRules, JobWaitError, Removes};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use storage::scrub::{Scrub, ScrubReport};
use tokio::sync::watch;

use crate::Lifecycle;

/// The setting with the time at which a scrub was last complete.
const SCRUBBED: &str = "scrub.ended";

/// The job has no parameters.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubJob {}

impl JobKind for ScrubJob {
    type Service = Lifecycle;
    type Output = ScrubReport;
    type Error = InternalError;

    const RULES: JobRules = JobRules {
        runs_unstored: true,
        while_read_only: true,
        ..JobRules::new("scrub", "Check every blob against its digest", Removes::Nothing)
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<ScrubReport, InternalError> {
        let Lifecycle { store, clock, metrics, scrub_rate, .. } = lifecycle;
        let total = store.meta().counts()?.blobs;
        // A scrub ends early when its scope stops, so it gets its own.
        let (scope, (progress, mut read)) = (TaskScope::new(), watch::channel(0));
        let scrub = Scrub::new(Arc::clone(store), Arc::clone(clock), scope.clone(), *scrub_rate);
        let mut scrub = Box::pin(scrub.with_progress(progress).run());
        let report = loop {
            job.progress(*read.borrow_and_update(), Some(total), "blobs");
            tokio::select! {
                report = &mut scrub => break report?,
                Ok(()) = read.changed() => {}
                () = job.stopping(), if !scope.is_stopping() => {
                    scope.stop(Duration::ZERO).await;
                }
            }
        };
        let ScrubReport { blobs, bytes, quarantined, missing, still_damaged, complete, .. } = report;
        job.progress(blobs, (!complete).then_some(total), "blobs");
        job.log(format!("blobs read: {blobs} ({}), damaged: {quarantined}, missing: {missing}", size(bytes)));
        if still_damaged > 0 {
            job.log(format!("found damaged or missing earlier, and not yet replaced: {still_damaged}"));
        }
        metrics.scrubbed(blobs, bytes, quarantined);
        if complete && let Err(error) = store.meta().put_setting(SCRUBBED, clock.now().0.to_be_bytes().into()).await {
            job.log(format!("the next scrub may come early, because the time of this one was not stored: {error}"));
        }
        Ok(report)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, report: &ScrubReport) -> String {
        let is_sound = report.quarantined + report.missing == 0;
        sentences([
            Some(format!("Checked {} ({}).", counted(report.blobs, "blob"), size(report.bytes))),
            is_sound.then(|| "Found no new damage.".into()),
            if_any(report.quarantined, "damaged blob", "Moved {} into quarantine."),
            if_any(report.missing, "blob", "Found no file for {}."),
            if_any(
                report.still_damaged,
                "blob",
                "Nothing has replaced {} that an earlier check found damaged or missing.",
            ),
            if_any(report.orphans, "unknown file", "Moved {} to the trash."),
            (!report.complete).then(|| "The next run goes on where this one stopped.".into()),
        ])
    }

    fn is_maintenance(&self) -> bool {
        true
    }

    async fn default_schedule(lifecycle: &Lifecycle, config: &Config) -> Option<DefaultSchedule> {
        let stored = lifecycle.store.meta().setting(SCRUBBED).ok().flatten();
        let last_done = stored.and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes).map(Timestamp);
        Some(DefaultSchedule { every: config.scrub.every.0, last_done, ..DefaultSchedule::default() })
    }
}

impl Lifecycle {
    /// Scrubs now and returns the findings.
    pub async fn scrub(&self, permit: &AdminPermit) -> Result<ScrubReport, JobWaitError<InternalError>> {
        self.jobs.run(self, ScrubJob {}, self.audit.act(permit.actor(), &"scrub".into())).await
    }
}
