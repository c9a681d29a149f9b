//! The status of a node.

use std::sync::Arc;

use api_types::node::{DiskStatus, LastRun, NodeStatus as Status, WorkerStatus};
use auth::policy::{AdminPermit, FleetPermit};
use base::workers::WorkerHealth;
use lifecycle::{GcJob, ScrubJob};
use storage::audit::Audit;
use storage::disk_space;
use storage::error::InternalError;
use storage::store::StoreError;

use crate::Admin;

fn disk_status(room: disk_space::DiskUsage) -> DiskStatus {
    let disk_space::DiskUsage { total, available, refusing_uploads, ballast } = room;
    DiskStatus { total, available, refusing_uploads, ballast, coming: None, content: None }
}

fn worker_status(WorkerHealth { name, last_success, last_error, panics, is_failing }: WorkerHealth) -> WorkerStatus {
    let (last_error_time, last_error) = last_error.unzip();
    WorkerStatus { name: name.into(), last_success, last_error, last_error_time, panics, failing: is_failing }
}

impl Admin {
    /// Records the addresses the node listens on. Only the first call has an effect.
    pub fn listens_on(&self, addresses: Vec<String>, client_url: String) {
        let _ = self.listen.set((addresses, client_url));
    }

    /// Records the URL for clients after the restart that is about to follow.
    pub fn moves_to(&self, client_url: String) {
        if self.listen.get().is_none_or(|(_, present)| *present != client_url) {
            let _ = self.next_url.set(client_url);
        }
    }

    /// The URL for clients after the coming restart, if it is another one.
    #[must_use]
    pub fn next_url(&self) -> Option<&str> {
        self.next_url.get().map(String::as_str)
    }

    /// Returns the node's status, without the governance data.
    pub async fn local_status(&self) -> Result<Status, StoreError> {
        let coming = if self.store.is_tight() { Some(self.store.coming().await?) } else { None };
        let status = self.quick_status().await?;
        let history = Some(self.history_status()?);
        let backup = Some(self.backup_status()?);
        Ok(Status { disk: DiskStatus { coming, ..status.disk }, history, backup, ..status })
    }

    /// The same without the history, the back-ups and the space that will be freed. Only the first call waits for the disk.
    pub async fn quick_status(&self) -> Result<Status, StoreError> {
        let uptime = self.clock.monotonic().saturating_sub(self.started.1);
        Ok(Status {
            version: env!("CARGO_PKG_VERSION").into(),
            started: self.started.0,
            uptime_seconds: uptime.as_secs(),
            listen: self.listen.get().map(|(all, _)| all.clone()).unwrap_or_default(),
            client_url: self.listen.get().map(|(_, url)| url.clone()),
            https: self.site.https_status(),
            data: self.data.clone(),
            read_only: self.store.health().read_only().map(|fallen| fallen.cause.clone()),
            counts: self.store.meta().counts()?,
            disk: self.disk.status().map(disk_status).unwrap_or_default(),
            uploads: self.store.uploads().count(),
            gc: self.jobs.latest::<GcJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            gc_with_effect: GcJob::last_with_effect(&self.jobs),
            scrub: self.jobs.latest::<ScrubJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            damaged_blobs: Some(self.store.damaged_blobs().await?.len() as u64),
            snapshot: self.snapshots.newest(),
            backup: None,
            out_of_mesh: None,
            other_sites: Vec::new(),
            contested_ids: Vec::new(),
            made_twice: Vec::new(),
            held: Default::default(),
            deleted_unseen: Vec::new(),
            unscanned: 0,
            scanning: api_types::scanning::ScanningStatus::default(),
            replication: self.placement.replication_troubles(),
            copies: None,
            silent_proxy: None,
            outbound_proxy: None,
            catching_up: false,
            recovering: self.site.records().present().keys().len() > 1 && self.store.is_recovering(),
            clock_jump_days: if let Err(site::MeshError::ClockJump(days)) = self.site.check_clock() {
                Some(days)
            } else {
                None
            },
            in_use: None,
            outage: Default::default(),
            cluster: self.cluster_status(),
            bucket: self.bucket_status()?,
            history: None,
            uplink: self.site.uplink_usage(),
            upgrade: self.placement.upgrade_status(),
            workers: self.supervisor.health().into_iter().map(worker_status).collect(),
        })
    }

    /// Returns the node's status.
    pub async fn status(&self, _permit: &FleetPermit) -> Result<Status, InternalError> {
        // Only the leader takes part in the mesh, scans and replicates.
        if self.store.meta().is_follower() {
            return Ok(self.local_status().await?);
        }
        let contested = self.model.read(model::ModelSnapshot::contested);
        let contested_ids = contested.iter().map(ToString::to_string).collect();
        let (shown, made_twice) = (self.site.shown().await, self.duplicates.waiting());
        let taken_out = site::taken_out(&shown);
        let mut other_sites = if taken_out.is_none() { shown.notes } else { Vec::new() };
        other_sites.extend(self.store.recovery()?.filter(|it| !it.is_restore).map(|recovery| {
            let state = if recovery.is_pending {
                "it collects no garbage until its records have returned"
            } else {
                "`portolan rebuild-index` finds pushes that are not back, for 30 days. Repeat any `keep` or `import --cache` that is missing"
            };
            format!(
                "this site lost its metadata, and rebuilt it at {:.19}Z: {state}",
                api_types::time(recovery.at).to_string()
            )
        }));
        let out_of_mesh = self.site.kept_out().or(taken_out);
        let (scanning, unscanned) = self.scanning.scanning_status().await;
        let (held, deleted_unseen) = (self.store.on_hold()?, self.lifecycle.deleted_unseen()?);
        let (catching_up, outage, copies) =
            (self.site.is_catching_up(), self.registry.outage_status(), self.placement.copy_counts());
        self.placement.review_images_in_use().await?;
        let in_use = self.placement.images_in_use().await?;
        let mut status =
            Status { held, deleted_unseen, catching_up, outage, in_use, copies, ..self.local_status().await? };
        status.disk.content = self.placement.content_usage().await;
        Ok(Status { out_of_mesh, other_sites, contested_ids, made_twice, unscanned, scanning, ..status })
    }

    /// The audit log.
    #[must_use]
    pub fn audit(&self, _permit: &AdminPermit) -> &Arc<Audit> {
        self.audit.log()
    }
}

#[cfg(test)]
mod tests {

    use protocol::Timestamp;

    use storage::scrub::ScrubReport;

    use super::*;
    use crate::testing::healthy;

    #[test]
    fn others_hear_the_worst_first_and_no_name_of_what_is_kept_here() {
        let mut status = healthy();
        status.contested_ids = vec!["project 9: secret, plan".into()];
        status.made_twice = vec!["secret was made twice".into()];
        assert_eq!(status.problem(Timestamp(0)), None);
        let failed = "blobs/sha256/ab/abcd: input/output error";
        status.gc = Some(LastRun { ended: Timestamp(0), outcome: Err(failed.into()) });
        assert_eq!(status.problem(Timestamp(0)).unwrap().1, "the last garbage collection failed");
        status.scrub = Some(LastRun { ended: Timestamp(0), outcome: Err(failed.into()) });
        assert_eq!(status.problem(Timestamp(0)).unwrap().1, "the last scrub failed");
        let found = ScrubReport { quarantined: 2, missing: 1, ..ScrubReport::default() };
        status.scrub = Some(LastRun { ended: Timestamp(0), outcome: Ok(found) });
        for (damaged, problem) in [
            (Some(0), "the last garbage collection failed"),
            (Some(1), "the last checks found 1 blob damaged or missing"),
            (None, "the last checks found 3 blobs damaged or missing"),
        ] {
            status.damaged_blobs = damaged;
            assert_eq!(status.problem(Timestamp(0)).unwrap().1, problem);
        }
        status.bucket = Some(api_types::storage::BucketStatus { failure: Some(failed.into()), ..Default::default() });
        assert_eq!(status.problem(Timestamp(0)).unwrap().1, "can't use its bucket");
        status.disk.refusing_uploads = Some("97% used".into());
        assert_eq!(status.problem(Timestamp(0)).unwrap().1, "refuses uploads: 97% used");
        status.read_only = Some("sync failed".into());
        assert_eq!(status.problem(Timestamp(0)).unwrap().1, "read-only: sync failed");
    }
}
