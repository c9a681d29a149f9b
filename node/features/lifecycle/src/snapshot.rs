//! The job `snapshot`: saves what changed in the metadata.

use ground::config::Config;
use protocol::Timestamp;
use serde::{Deserialize, Serialize};
use wire::jobs::JobTrigger;

use crate::jobs::{DefaultSchedule, JobHandle, JobKind, JobRules, JobStorage, JobWaitError};
use crate::policy::AdminPermit;
use crate::registry::{InternalFault, Registry};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SnapshotJob {}

impl JobKind for SnapshotJob {
    type Service = Registry;
    type Output = Timestamp;
    type Error = InternalFault;

    // Stored earlier, the job would be in its own snapshot, and every restore would run it again.
    const RULES: JobRules = JobRules { storage: JobStorage::AtEnd, while_read_only: true, ..JobRules::new("snapshot", "Copy the metadata") };

    async fn run(&self, registry: &Registry, job: &JobHandle) -> Result<Timestamp, InternalFault> {
        let (now, snapshots) = (registry.now(), &registry.snapshots);
        if job.info().trigger == JobTrigger::Manual {
            snapshots.take(now).await?;
        } else {
            snapshots.take_if_needed(now).await?;
        }
        Ok(now)
    }

    /// Storing a scheduled run would change the metadata, and so call for another snapshot.
    fn was_idle(_: &Timestamp) -> bool {
        true
    }

    async fn default_schedule(registry: &Registry, config: &Config) -> Option<DefaultSchedule> {
        let last_done = registry.snapshots.newest();
        Some(DefaultSchedule { every: config.storage.snapshot_every.0, last_done, ..DefaultSchedule::default() })
    }
}

impl Registry {
    /// Takes a snapshot now and returns its time.
    pub async fn snapshot(&self, permit: &AdminPermit) -> Result<Timestamp, JobWaitError<InternalFault>> {
        self.jobs.run(self, SnapshotJob {}, self.act(permit.actor(), &"snapshot".into())).await
    }
}
