//! The status of a node, and the parts that its maintenance jobs work on.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use protocol::Timestamp;
use protocol::seam::Clock;

use super::jobs::{GcJob, PREFETCH_LIMITS, ScrubJob, kinds};
use super::{InternalFault, Registry};
use crate::jobs::Jobs;
use crate::policy::AdminPermit;
use ground::telemetry::Metrics;
use ground::workers::TaskScope;
use ground::workers::places::WorkSlots;
use storage::audit::{Audit, AuditChainReport, AuditError, AuditSink};
use storage::room::Room;
use storage::snapshots::Snapshots;
use storage::store::StoreError;
use storage::{Store, room};

pub use storage::scrub::ScrubReport;
pub use storage::store::{Coming, GcMode, GcReport};
pub use wire::node::{DiskStatus, LastRun, NodeStatus as Status};

fn disk_status(room: room::RoomStatus) -> DiskStatus {
    let room::RoomStatus { total, available, refusing_uploads, ballast } = room;
    DiskStatus { total, available, refusing_uploads, ballast, coming: None }
}

/// The node's components that maintenance needs.
#[derive(Debug)]
pub struct UpkeepParts {
    /// The store.
    pub store: Arc<Store>,
    /// The audit log.
    pub audit: Arc<Audit>,
    /// The disk space monitor.
    pub room: Room,
    /// The metadata snapshots.
    pub snapshots: Snapshots,
    /// Most bytes a scrub reads in a second.
    pub scrub_rate: u64,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The task scope in which runs continue after the caller disconnects.
    pub scope: TaskScope,
    /// The data directory, for display.
    pub data: String,
}

/// Holds the node's jobs and reports its status.
#[derive(Debug)]
pub struct Upkeep {
    pub(super) parts: UpkeepParts,
    started: (Timestamp, Duration),
    listen: OnceLock<Vec<String>>,
    jobs: Arc<Jobs<Registry>>,
    /// Each tenant's slots for prefetch jobs.
    pub(super) prefetches: WorkSlots,
    pub(super) home_tags: super::home::HomeShares,
    /// The replication policies that fail or lag here.
    pub(super) replication: tokio::sync::watch::Sender<Vec<wire::replication_status::ReplicationTrouble>>,
    /// Set when the jobs are opened.
    /// Weak, because the metrics read their gauges from this value.
    pub(super) metrics: OnceLock<std::sync::Weak<Metrics>>,
}

impl Upkeep {
    /// Creates the maintenance state of a node that starts now.
    #[must_use]
    pub fn new(parts: UpkeepParts) -> Arc<Self> {
        let started = (parts.clock.now(), parts.clock.monotonic());
        let jobs = Jobs::new(kinds(), Arc::clone(&parts.store), Arc::clone(&parts.clock), parts.scope.clone());
        let prefetches = WorkSlots::new(PREFETCH_LIMITS);
        let home_tags = super::home::HomeShares::default();
        Arc::new(Self {
            parts,
            started,
            listen: OnceLock::new(),
            jobs,
            prefetches,
            home_tags,
            replication: Default::default(),
            metrics: OnceLock::new(),
        })
    }

    /// Records the addresses the node listens on. Only the first call has an effect.
    pub fn listens_on(&self, addresses: Vec<String>) {
        let _ = self.listen.set(addresses);
    }

    /// The jobs. The caller has checked a permit, or is the node itself.
    #[must_use]
    pub const fn jobs(&self) -> &Arc<Jobs<Registry>> {
        &self.jobs
    }

    /// The audit log. The caller has checked a permit, or is the node itself.
    #[must_use]
    pub const fn audit(&self) -> &Arc<Audit> {
        &self.parts.audit
    }

    /// Whether the disk is too full for uploads.
    pub fn is_refusing_uploads(&self) -> bool {
        self.parts.room.status().is_ok_and(|room| room.refusing_uploads.is_some())
    }

    /// Restores the ballast file when there is enough free space.
    pub fn restore_ballast(&self) {
        if let Err(error) = self.parts.room.restore_ballast() {
            tracing::debug!(%error, "the ballast file is not in place");
        }
    }

    /// Returns the node's status, without the governance data.
    pub async fn status(&self) -> Result<Status, StoreError> {
        let parts = &self.parts;
        let uptime = parts.clock.monotonic().saturating_sub(self.started.1);
        let coming = if parts.store.is_tight() { Some(parts.store.coming().await?) } else { None };
        Ok(Status {
            version: env!("CARGO_PKG_VERSION").into(),
            started: self.started.0,
            uptime_seconds: uptime.as_secs(),
            listen: self.listen.get().cloned().unwrap_or_default(),
            data: parts.data.clone(),
            read_only: parts.store.health().read_only().map(|fallen| fallen.cause.clone()),
            counts: parts.store.meta().counts().await?,
            disk: DiskStatus { coming, ..parts.room.status().map(disk_status).unwrap_or_default() },
            uploads: parts.store.uploads().count(),
            gc: self.jobs.latest::<GcJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            scrub: self.jobs.latest::<ScrubJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            damaged_blobs: Some(parts.store.damaged_blobs().await?.len() as u64),
            snapshot: parts.snapshots.newest(),
            out_of_mesh: None,
            other_sites: Vec::new(),
            contested_ids: Vec::new(),
            made_twice: Vec::new(),
            held: Default::default(),
            deleted_unseen: Vec::new(),
            unscanned: 0,
            scanning: wire::scanning::ScanningStatus::default(),
            replication: self.replication.borrow().clone(),
            copies: None,
            silent_proxy: None,
            outbound_proxy: None,
            catching_up: false,
            outage: Default::default(),
        })
    }
}

impl Registry {
    /// Returns the node's status.
    pub async fn status(&self, _permit: &AdminPermit) -> Result<Status, InternalFault> {
        let contested = self.directory.read(crate::directory::DirectorySnapshot::contested);
        let contested_ids = contested.iter().map(ToString::to_string).collect();
        let (shown, made_twice) = (self.mesh.shown().await, self.twins.waiting());
        let taken_out = crate::mesh::taken_out(&shown);
        let other_sites = if taken_out.is_none() { shown.notes } else { Vec::new() };
        let out_of_mesh = self.mesh.kept_out().or(taken_out);
        let (scanning, unscanned) = Box::pin(self.scanning_status()).await;
        let (held, deleted_unseen) = (self.store.on_hold().await?, self.deleted_unseen().await?);
        let (catching_up, outage, copies) = (self.mesh.is_catching_up(), self.outage_status(), self.copy_counts());
        let status = Status { held, deleted_unseen, catching_up, outage, copies, ..self.upkeep.status().await? };
        Ok(Status { out_of_mesh, other_sites, contested_ids, made_twice, unscanned, scanning, ..status })
    }

    /// The audit log.
    #[must_use]
    pub fn audit(&self, _permit: &AdminPermit) -> &Arc<Audit> {
        self.upkeep.audit()
    }

    /// The sink for audit entries of log-ins, rejections and pulls.
    #[must_use]
    pub fn audit_sink(&self) -> &AuditSink {
        self.upkeep.audit().sink()
    }

    /// Walks the whole audit log.
    ///
    /// # Errors
    /// [`AuditError`]; a broken chain is a finding.
    pub async fn verify_audit(&self, _permit: &AdminPermit) -> Result<AuditChainReport, AuditError> {
        self.upkeep.audit().verify().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::testing::healthy;

    #[test]
    fn others_hear_the_worst_first_and_no_name_of_what_is_kept_here() {
        let mut status = healthy();
        status.contested_ids = vec!["project 9: secret, plan".into()];
        status.made_twice = vec!["secret was made twice".into()];
        assert_eq!(status.ailment(), None);
        let failed = "blobs/sha256/ab/abcd: input/output error";
        status.gc = Some(LastRun { ended: Timestamp(0), outcome: Err(failed.into()) });
        assert_eq!(status.ailment().unwrap(), "the last garbage collection failed");
        status.scrub = Some(LastRun { ended: Timestamp(0), outcome: Err(failed.into()) });
        assert_eq!(status.ailment().unwrap(), "the last scrub failed");
        let found = ScrubReport { quarantined: 2, missing: 1, ..ScrubReport::default() };
        status.scrub = Some(LastRun { ended: Timestamp(0), outcome: Ok(found) });
        for (damaged, ailment) in [
            (Some(0), "the last garbage collection failed"),
            (Some(1), "the last checks found 1 blob damaged or missing"),
            (None, "the last checks found 3 blobs damaged or missing"),
        ] {
            status.damaged_blobs = damaged;
            assert_eq!(status.ailment().unwrap(), ailment);
        }
        status.disk.refusing_uploads = Some("97% used".into());
        assert_eq!(status.ailment().unwrap(), "refuses uploads: 97% used");
        status.read_only = Some("sync failed".into());
        assert_eq!(status.ailment().unwrap(), "read-only: sync failed");
    }
}
