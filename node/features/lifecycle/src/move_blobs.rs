//! The jobs `move-to-bucket` and `move-to-disk`.

use api_types::jobs::JobTrigger;
use jobs::words::{counted, if_any, sentences, size};
use jobs::{JobField, JobHandle, JobKind, JobRules, Removes};
use serde::{Deserialize, Serialize};
use storage::store::{BlobLocation, MoveReport, StoreError};

use crate::Lifecycle;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MoveJob<const TO_BUCKET: bool> {}

pub(super) type MoveToBucketJob = MoveJob<true>;
pub(super) type MoveToDiskJob = MoveJob<false>;

impl<const TO_BUCKET: bool> MoveJob<TO_BUCKET> {
    const TO: BlobLocation = if TO_BUCKET { BlobLocation::Bucket } else { BlobLocation::Disk };
}

impl<const TO_BUCKET: bool> JobKind for MoveJob<TO_BUCKET> {
    type Service = Lifecycle;
    type Output = MoveReport;
    type Error = StoreError;

    const RULES: JobRules = if TO_BUCKET {
        JobRules::new("move-to-bucket", "Move the blobs into the bucket", Removes::Copies)
    } else {
        JobRules::new("move-to-disk", "Move the blobs from the bucket back to the disk", Removes::Copies)
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<MoveReport, StoreError> {
        if job.info().trigger == JobTrigger::Manual {
            lifecycle.store.set_location(Self::TO).await?;
        }
        let progress = |done: u64, total: u64| {
            job.progress(done, Some(total.max(done)), "blobs");
            !job.should_stop()
        };
        let report = lifecycle.store.move_blobs(Self::TO, &progress).await?;
        job.log(format!(
            "blobs moved: {} ({}), damaged or missing: {}",
            report.blobs,
            size(report.bytes),
            report.damaged
        ));
        Ok(report)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, report: &MoveReport) -> String {
        let place = if TO_BUCKET { "into the bucket" } else { "to the disk" };
        sentences([
            Some(format!("Moved {} ({}) {place}.", counted(report.blobs, "blob"), size(report.bytes))),
            if_any(report.damaged, "blob", "Found {} damaged or missing."),
        ])
    }

    fn check_names(&self, lifecycle: &Lifecycle) -> Result<(), String> {
        lifecycle.store.check_move(Self::TO).map_err(|error| error.to_string())
    }

    /// Another attempt could turn a newer move around. [`JobKind::needed`] resumes the work.
    fn is_temporary(_: &StoreError) -> bool {
        false
    }

    /// Blobs that are in the wrong place move without an order.
    async fn needed(lifecycle: &Lifecycle) -> Option<Self> {
        let usage = lifecycle.store.bucket_usage().ok()??;
        let left = if TO_BUCKET { usage.only_on_disk } else { usage.objects };
        (usage.is_leaving != TO_BUCKET && left > 0 && !lifecycle.jobs.is_busy::<Self>()).then_some(Self {})
    }
}
