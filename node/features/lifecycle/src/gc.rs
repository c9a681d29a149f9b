//! The job `gc`: deletes untagged manifests if asked to, then frees the blobs that nothing needs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use api_types::deleted::HoldTotals;
use api_types::jobs::JobParameters;
use api_types::node::{LastRun, LeasedGarbage};
use auth::policy::AdminPermit;
use base::config::{Config, Period};
use jobs::words::{counted, if_any, sentences, size};
use jobs::{
    DefaultSchedule, JobError, JobField, JobHandle, JobInput, JobKind, JobRules, JobStorage, JobWaitError, Removes,
    parameters_of,
};
use protocol::{ProjectName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::error::InternalError;
use storage::meta::AuditContext;
use storage::store::{GcMode, GcReport};

use crate::Lifecycle;
use crate::untagged::{UntaggedFilter, UntaggedTally};

/// The parameters of the job.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct GcJob {
    /// Free deleted content without its grace period.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) now: bool,
    /// First delete manifests that have been untagged for this long.
    pub(super) untagged_after: Option<Period>,
    /// Delete them in this project only.
    pub(super) project: Option<ProjectName>,
    /// Only count.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) dry_run: bool,
    /// The worker count that a Harbor client requested and reads back. One worker does the work.
    pub(super) workers: Option<u8>,
}

/// Describes the deleted content that a collection leaves for later; `None` if there is none.
pub(super) fn kept_for_now(waiting: &LeasedGarbage, held: &HoldTotals) -> Option<String> {
    let until = waiting.until.map(|until| format!(" until {}", api_types::time(until))).unwrap_or_default();
    let leased = (waiting.blobs > 0).then(|| {
        format!(
            "{} unused blobs ({}) are kept{until}, because a push may still name them: `portolan gc --now` frees \
             deleted ones at once",
            waiting.blobs,
            size(waiting.bytes)
        )
    });
    let on_hold = (held.manifests > 0).then(|| {
        format!(
            "{} deleted manifests ({}) are in the recycle bin: `portolan recycle-bin empty` removes them",
            held.manifests,
            size(held.bytes)
        )
    });
    [leased, on_hold].into_iter().flatten().reduce(|one, other| format!("{one}; {other}"))
}

/// Whether a run deletes manifests, or frees deleted ones early.
fn deletes_images(parameters: &JobParameters) -> bool {
    let job = serde_json::from_value(parameters.clone().into()).ok();
    job.is_none_or(|job: GcJob| job.now || job.untagged_after.is_some())
}

impl GcJob {
    /// The last collection that changed anything. The schedule's idle runs soon follow it.
    #[must_use]
    pub fn last_with_effect(jobs: &jobs::Jobs) -> Option<LastRun<GcReport>> {
        jobs.list(Some(Self::RULES.name)).ok()?.into_iter().find_map(|job| {
            let report: GcReport = serde_json::from_value(job.result?).ok()?;
            let has_effect = job.parameters.get("dry_run") != Some(&true.into()) && !Self::was_idle(&report);
            Some(LastRun { ended: Timestamp(job.ended?), outcome: Ok(report) }).filter(|_| has_effect)
        })
    }
}

impl JobKind for GcJob {
    type Service = Lifecycle;
    type Output = GcReport;
    type Error = InternalError;

    const RULES: JobRules = JobRules {
        // A job that waits for its next attempt would hold up the runs on a full disk.
        attempts: 1,
        storage: JobStorage::AtStartIfRequested,
        runs_unstored: true,
        while_read_only: true,
        deletes: true,
        ..JobRules::new("gc", "Free the blobs that nothing needs", Removes::Images(deletes_images))
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<GcReport, InternalError> {
        if self.dry_run {
            let untagged =
                self.untagged_after.map(|age| UntaggedFilter { older_than: age.0, project: self.project.clone() });
            let report = lifecycle.count_garbage(untagged, &job.act(), &|| job.should_stop()).await?;
            let GcReport { untagged, freed, freed_bytes, .. } = report;
            job.log(format!(
                "dry run: {untagged} untagged manifests and {freed} blobs ({}) would go",
                size(freed_bytes)
            ));
            return Ok(GcReport { dry_run: true, ..report });
        }
        let untagged = match self.untagged_after {
            Some(age) => crate::delete_untagged::delete(lifecycle, job, age, self.project.clone()).await?,
            None => UntaggedTally::default(),
        };
        // After a restart the node no longer knows which blobs the running pushes rely on.
        let haste = match (self.now && job.info().attempts == 1, job.is_direct()) {
            (false, _) => GcMode::None,
            (true, true) => GcMode::Now,
            // The site that ordered it may be stolen.
            (true, false) => GcMode::NowExceptHolds,
        };
        let examined = AtomicU64::new(0);
        let before_each = || {
            job.progress(examined.fetch_add(1, Ordering::Relaxed) + 1, None, "candidates");
            job.should_stop()
        };
        let is_recovering = lifecycle.store.is_recovering();
        let mut report = lifecycle.store.collect_garbage(haste, before_each).await?;
        if is_recovering {
            job.log("nothing is collected until this site's records have returned from the others");
            report.held = lifecycle.store.on_hold()?;
        }
        let GcReport { freed, freed_bytes, unlinked, trash_removed, .. } = report;
        tracing::info!(freed, bytes = freed_bytes, unlinked, untagged = untagged.deleted, "gc");
        job.log(format!(
            "blobs moved to the trash: {freed} ({}), removed from the trash: {trash_removed}",
            size(freed_bytes)
        ));
        if report.released > 0 {
            job.log(format!("manifests removed from the recycle bin: {}", report.released));
        }
        if let Some(kept) = kept_for_now(&report.coming.waiting, &report.held) {
            job.log(kept);
        }
        lifecycle.artifacts.drop_ownerless_searches().await?;
        lifecycle.metrics.garbage_collected(freed, freed_bytes);
        Ok(untagged.added_to(report))
    }

    fn fields() -> Vec<JobField> {
        let now = JobField::new(
            "now",
            JobInput::Switch,
            "Free space at once",
            "Deleted content does not wait for its grace period.",
        );
        let age = JobField::new(
            "untagged_after",
            JobInput::Period,
            "Delete images that are untagged for",
            "Without a period, images without a tag stay.",
        );
        vec![
            now.with_warning("The content that this frees can't be restored."),
            age.with_warning("This deletes images without a tag, at all sites."),
            JobField::new("project", JobInput::Project, "Project", "Untagged images are deleted only in this project."),
            JobField::dry_run(),
        ]
    }

    fn describe_result(&self, report: &GcReport) -> String {
        let blobs = format!("{} ({})", counted(report.freed, "blob"), size(report.freed_bytes));
        if report.dry_run {
            return sentences([
                Some(format!("A run would move {blobs} to the trash.")),
                if_any(report.untagged, "untagged manifest", "It would delete {}."),
                self.now.then(|| "A dry run does not count the content that still has a grace period.".into()),
            ]);
        }
        let freed = if report.trash_bytes == 0 {
            "Freed no space.".into()
        } else {
            format!("Freed {}.", size(report.trash_bytes))
        };
        let left = |bytes: u64, place: &str| (bytes > 0).then(|| format!("{} {place}.", size(bytes)));
        sentences([
            if_any(report.untagged, "untagged manifest", "Deleted {}."),
            if_any(report.untagged_undecided, "untagged manifest", "Kept {} whose use is unknown."),
            if_any(report.released, "manifest", "Removed {} from the recycle bin."),
            (report.freed > 0).then(|| format!("Moved {blobs} to the trash.")),
            Some(freed),
            left(report.coming.trash.bytes, "are still in the trash"),
            left(report.held.bytes, "are still in the recycle bin"),
            left(report.coming.waiting.bytes, "wait for the end of their grace period"),
        ])
    }

    fn is_maintenance(&self) -> bool {
        self.dry_run || self.untagged_after.is_none()
    }

    fn check(&self) -> Result<(), String> {
        if self.project.is_some() && self.untagged_after.is_none() {
            return Err("project limits the deletion of untagged manifests: add untagged_after".into());
        }
        Ok(())
    }

    fn check_names(&self, lifecycle: &Lifecycle) -> Result<(), String> {
        crate::delete_untagged::check_project(lifecycle, self.project.as_ref())
    }

    fn was_idle(report: &GcReport) -> bool {
        let untagged = report.untagged + report.untagged_undecided;
        untagged + report.released + report.unlinked + report.freed + report.trash_removed == 0
    }

    async fn default_schedule(lifecycle: &Lifecycle, config: &Config) -> Option<DefaultSchedule> {
        let untagged_after = Some(config.gc.untagged_after).filter(|age| !age.0.is_zero());
        let parameters = parameters_of(&Self { untagged_after, ..Self::default() });
        Some(DefaultSchedule { every: config.gc.every.0, parameters, last_done: Some(lifecycle.clock.now()) })
    }

    /// On a nearly full disk, deleted content does not wait for the schedule.
    async fn needed(lifecycle: &Lifecycle) -> Option<Self> {
        if !lifecycle.store.is_tight() {
            return None;
        }
        let coming = lifecycle.store.coming().await.ok()?;
        let on_hold = lifecycle.store.meta().hold_totals(0).ok()?.manifests;
        let uploads = lifecycle.store.uploads().pushes(None).len() as u64;
        (coming.waiting.blobs + coming.trash.blobs + on_hold + uploads > 0).then(Self::default)
    }
}

impl Lifecycle {
    /// Collects garbage now and returns the report. A dry run is not a job: it changes nothing and waits for nothing.
    #[base::boxed]
    pub async fn collect_garbage(
        &self,
        permit: &AdminPermit,
        haste: GcMode,
        untagged: Option<UntaggedFilter>,
        request: &Arc<str>,
    ) -> Result<GcReport, JobWaitError<InternalError>> {
        let act = self.audit.act(permit.actor(), request);
        if haste == GcMode::Dry {
            return self
                .count_garbage(untagged, &act, &|| self.scope.is_stopping())
                .await
                .map_err(JobWaitError::Failed);
        }
        if untagged.is_some() && self.model.is_read_only() {
            let why =
                "the system is set read-only, so untagged manifests can't be deleted: turn read-only mode off first";
            return Err(JobError::Denied(why.into()).into());
        }
        let untagged_after = untagged.as_ref().map(|untagged| Period(untagged.older_than));
        let project = untagged.and_then(|untagged| untagged.project);
        let job = GcJob { now: haste == GcMode::Now, untagged_after, project, ..GcJob::default() };
        self.jobs.run(self, job, act).await
    }

    async fn count_garbage(
        &self,
        untagged: Option<UntaggedFilter>,
        act: &AuditContext,
        stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<GcReport, InternalError> {
        let untagged = match &untagged {
            Some(untagged) => self.delete_untagged(untagged, true, act, stop).await?,
            None => UntaggedTally::default(),
        };
        Ok(untagged.added_to(self.store.collect_garbage(GcMode::Dry, stop).await?))
    }
}
