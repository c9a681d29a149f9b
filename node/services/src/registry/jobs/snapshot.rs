//! The job `snapshot`: a consistent copy of the metadata.

use ground::config::Config;
use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::jobs::{DefaultSchedule, JobHandle, JobKind, JobRules, JobStorage, JobWaitError};
use crate::policy::AdminPermit;
use crate::registry::{InternalFault, Registry};

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SnapshotJob {}

impl JobKind for SnapshotJob {
    type Host = Registry;
    type Output = Timestamp;
    type Error = InternalFault;

    // Stored earlier, the job would be in its own snapshot, and every restore would run it again.
    const RULES: JobRules = JobRules { storage: JobStorage::AtEnd, ..JobRules::new("snapshot", "Copy the metadata") };

    async fn run(&self, registry: &Registry, _job: &JobHandle) -> Result<Timestamp, InternalFault> {
        let now = registry.now();
        registry.upkeep.parts.snapshots.take(now).await?;
        Ok(now)
    }

    async fn default_schedule(registry: &Registry, config: &Config) -> Option<DefaultSchedule> {
        let last_done = registry.upkeep.parts.snapshots.newest();
        Some(DefaultSchedule { every: config.storage.snapshot_every.0, last_done, ..DefaultSchedule::default() })
    }
}

impl Registry {
    /// Takes a snapshot now and returns its time.
    ///
    /// # Errors
    /// [`JobWaitError`].
    pub async fn snapshot(&self, permit: &AdminPermit) -> Result<Timestamp, JobWaitError<InternalFault>> {
        self.jobs(permit).run(self, SnapshotJob {}, self.act(permit.actor(), &"snapshot".into())).await
    }
}
