//! The job `snapshot`: saves what changed in the metadata, on the disk and in the bucket.

use std::time::Duration;

use api_types::jobs::JobTrigger;
use auth::policy::AdminPermit;
use base::config::Config;
use jobs::{DefaultSchedule, JobField, JobHandle, JobKind, JobRules, JobStorage, JobWaitError, Removes};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use storage::error::InternalError;

use crate::Lifecycle;

/// The seconds that a snapshot waits for room on the disk.
const ROOM_WAIT: u32 = 15;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SnapshotJob {}

impl JobKind for SnapshotJob {
    type Service = Lifecycle;
    type Output = Timestamp;
    type Error = InternalError;

    // Stored earlier, the job would be in its own snapshot, and every restore would run it again.
    const RULES: JobRules = JobRules {
        storage: JobStorage::AtEnd,
        cancel_safe: true,
        while_read_only: true,
        ..JobRules::new("snapshot", "Copy the metadata", Removes::Copies)
    };

    async fn run(&self, lifecycle: &Lifecycle, job: &JobHandle) -> Result<Timestamp, InternalError> {
        let (now, snapshots) = (lifecycle.clock.now(), &lifecycle.snapshots);
        if job.info().trigger == JobTrigger::Manual {
            snapshots.distrust_newest();
        }
        let mut outcome = snapshots.publish(now).await;
        if outcome.is_err() && lifecycle.disk.request_for_snapshot() {
            for _ in (0..ROOM_WAIT).take_while(|_| lifecycle.disk.request_for_snapshot()) {
                lifecycle.clock.sleep(Duration::from_secs(1)).await;
            }
            outcome = snapshots.publish(now).await;
        }
        outcome?;
        Ok(now)
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, _: &Timestamp) -> String {
        "Saved a snapshot of the metadata.".into()
    }

    fn is_maintenance(&self) -> bool {
        true
    }

    /// Storing a scheduled run would change the metadata, and so call for another snapshot.
    fn was_idle(_: &Timestamp) -> bool {
        true
    }

    async fn default_schedule(lifecycle: &Lifecycle, config: &Config) -> Option<DefaultSchedule> {
        let snapshots = &lifecycle.snapshots;
        let last_done = if config.storage.bucket.is_some() { snapshots.published() } else { snapshots.newest() };
        Some(DefaultSchedule { every: config.storage.snapshot_every.0, last_done, ..DefaultSchedule::default() })
    }
}

impl Lifecycle {
    /// Takes a snapshot now and returns its time.
    pub async fn snapshot(&self, permit: &AdminPermit) -> Result<Timestamp, JobWaitError<InternalError>> {
        self.jobs.run(self, SnapshotJob {}, self.audit.act(permit.actor(), &"snapshot".into())).await
    }
}
