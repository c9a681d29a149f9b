//! The status of a node, and the parts that its maintenance jobs work on.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use protocol::Timestamp;
use protocol::record::governed::Metadata;
use protocol::seam::Clock;
use serde::{Deserialize, Serialize};

use super::jobs::{GcJob, ScrubJob, kinds};
use super::{Fault, Registry};
use crate::jobs::Jobs;
use crate::policy::AdminPermit;
use ground::telemetry::Metrics;
use ground::workers::Scope;
use storage::audit::{Audit, AuditError, AuditSink, Verified};
use storage::meta::Counts;
use storage::room::Room;
use storage::snapshots::Snapshots;
use storage::store::StoreError;
use storage::{Store, room};

pub use storage::scrub::ScrubReport;
pub use storage::store::{Coming, GcReport, Haste};

/// Room on the disk, as the node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    /// Size in bytes.
    pub total: u64,
    /// Bytes left.
    pub available: u64,
    /// Why uploads are refused at the moment, if they are.
    pub refusing_uploads: Option<String>,
    /// Whether the ballast file is in place.
    pub ballast: bool,
    /// Room that is on its way back; told while the disk is nearly full.
    #[serde(default)]
    pub coming: Option<Coming>,
}

impl From<room::RoomStatus> for DiskStatus {
    fn from(room: room::RoomStatus) -> Self {
        let room::RoomStatus { total, available, refusing_uploads, ballast } = room;
        Self { total, available, refusing_uploads, ballast, coming: None }
    }
}

/// The last run of something that runs now and then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRun<T> {
    /// When it ended.
    pub ended: Timestamp,
    /// What it did; the text of the error when it failed.
    pub outcome: Result<T, String>,
}

/// A node at a glance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// Version of the program.
    pub version: String,
    /// When it started.
    pub started: Timestamp,
    /// Seconds since then.
    pub uptime_seconds: u64,
    /// Addresses it listens on.
    pub listen: Vec<String>,
    /// The data directory.
    pub data: String,
    /// Why the store takes no writes; `None` when it does.
    pub read_only: Option<String>,
    /// How much there is.
    pub counts: Counts,
    /// Room on the disk.
    pub disk: DiskStatus,
    /// Open upload sessions.
    pub uploads: u64,
    /// The last garbage collection.
    pub gc: Option<LastRun<GcReport>>,
    /// The last scrub.
    pub scrub: Option<LastRun<ScrubReport>>,
    /// The last metadata snapshot.
    pub snapshot: Option<Timestamp>,
    /// Why the node takes no part in its mesh, though it should.
    #[serde(default)]
    pub out_of_mesh: Option<String>,
    /// Which other sites are away, or that this one is cut off.
    #[serde(default)]
    pub other_sites: Vec<String>,
    /// Ids that more than one project, person, group, robot or role have, and who: "user 9: ann, ben".
    #[serde(default)]
    pub contested_ids: Vec<String>,
    /// Projects that were made twice while sites were apart and wait for somebody's word, and how it is given.
    #[serde(default)]
    pub made_twice: Vec<String>,
    /// How many projects ask for their images to be scanned, which nothing here does.
    #[serde(default)]
    pub unscanned: u64,
    /// A proxy in front of the node that does not say whether clients come by HTTPS.
    #[serde(default)]
    pub silent_proxy: Option<std::net::IpAddr>,
}

impl Status {
    /// What is wrong with this node, in a word that every site may hear: it names nothing that is kept here.
    #[must_use]
    pub fn ailment(&self) -> Option<String> {
        if let Some(cause) = &self.read_only {
            return Some(format!("read-only: {cause}"));
        }
        if let Some(cause) = &self.disk.refusing_uploads {
            return Some(format!("refuses uploads: {cause}"));
        }
        match self.scrub.as_ref().map(|run| &run.outcome) {
            Some(Ok(scrub)) if scrub.quarantined + scrub.missing > 0 => {
                let lost = scrub.quarantined + scrub.missing;
                return Some(format!("the last scrub found {lost} blobs damaged or missing"));
            }
            Some(Err(_)) => return Some("the last scrub failed".into()),
            Some(Ok(_)) | None => {}
        }
        let failed = self.gc.as_ref().is_some_and(|run| run.outcome.is_err());
        failed.then(|| "the last garbage collection failed".into())
    }
}

/// What upkeep needs of the node.
#[derive(Debug)]
pub struct UpkeepParts {
    /// What is kept.
    pub store: Arc<Store>,
    /// What was done.
    pub audit: Arc<Audit>,
    /// Room on the disk.
    pub room: Room,
    /// Copies of the metadata.
    pub snapshots: Snapshots,
    /// Most bytes a scrub reads in a second.
    pub scrub_rate: u64,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Where runs go on when whoever asked hangs up.
    pub scope: Scope,
    /// The data directory, for people.
    pub data: String,
}

/// Holds the node's jobs and reports its status.
#[derive(Debug)]
pub struct Upkeep {
    pub(super) parts: UpkeepParts,
    started: (Timestamp, Duration),
    listen: OnceLock<Vec<String>>,
    jobs: Arc<Jobs<Registry>>,
    /// Set when the jobs are opened.
    pub(super) metrics: OnceLock<Arc<Metrics>>,
}

impl Upkeep {
    /// Upkeep of a node that starts now.
    #[must_use]
    pub fn new(parts: UpkeepParts) -> Arc<Self> {
        let started = (parts.clock.now(), parts.clock.monotonic());
        let jobs = Jobs::new(kinds(), Arc::clone(&parts.store), Arc::clone(&parts.clock), parts.scope.clone());
        Arc::new(Self { parts, started, listen: OnceLock::new(), jobs, metrics: OnceLock::new() })
    }

    /// Notes the addresses the node listens on; the first call counts.
    pub fn listens_on(&self, addresses: Vec<String>) {
        let _ = self.listen.set(addresses);
    }

    /// The jobs. The caller has checked a permit, or is the node itself.
    #[must_use]
    pub const fn jobs(&self) -> &Arc<Jobs<Registry>> {
        &self.jobs
    }

    /// The audit log. Who asks for it has shown a permit, or is the node.
    #[must_use]
    pub const fn audit(&self) -> &Arc<Audit> {
        &self.parts.audit
    }

    /// Takes the ballast's room again when there is room to spare.
    pub fn restore_ballast(&self) {
        if let Err(error) = self.parts.room.restore_ballast() {
            tracing::debug!(%error, "the ballast file is not in place");
        }
    }

    /// The node at a glance, but for what is governed.
    ///
    /// # Errors
    /// [`StoreError`].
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
            disk: DiskStatus { coming, ..parts.room.status().map(DiskStatus::from).unwrap_or_default() },
            uploads: parts.store.uploads().count(),
            gc: self.jobs.latest::<GcJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            scrub: self.jobs.latest::<ScrubJob>().map(|(ended, outcome)| LastRun { ended, outcome }),
            snapshot: parts.snapshots.newest(),
            out_of_mesh: None,
            other_sites: Vec::new(),
            contested_ids: Vec::new(),
            made_twice: Vec::new(),
            unscanned: 0,
            silent_proxy: None,
        })
    }
}

impl Registry {
    /// A node at a glance.
    ///
    /// # Errors
    /// [`Fault`].
    pub async fn status(&self, _permit: &AdminPermit) -> Result<Status, Fault> {
        let contested = self.directory.read(crate::directory::Book::contested);
        let contested_ids = contested.iter().map(ToString::to_string).collect();
        let (shown, made_twice) = (self.mesh.shown().await, self.twins.waiting());
        let taken_out = shown.taken_out();
        let other_sites = if taken_out.is_none() { shown.notes } else { Vec::new() };
        let out_of_mesh = self.mesh.kept_out().or(taken_out);
        let unscanned = self.directory.read(|book| {
            let asks = |set: &Metadata| set.get("auto_scan").is_some_and(|on| on == "true");
            book.projects().filter(|project| asks(&project.settings.metadata)).count() as u64
        });
        let status = self.upkeep.status().await?;
        Ok(Status { out_of_mesh, other_sites, contested_ids, made_twice, unscanned, ..status })
    }

    /// The audit log.
    #[must_use]
    pub fn audit(&self, _permit: &AdminPermit) -> &Arc<Audit> {
        self.upkeep.audit()
    }

    /// Where log-ins, refusals and pulls are noted.
    #[must_use]
    pub fn audit_sink(&self) -> &AuditSink {
        self.upkeep.audit().sink()
    }

    /// Walks the whole audit log.
    ///
    /// # Errors
    /// [`AuditError`]; a broken chain is a finding.
    pub async fn verify_audit(&self, _permit: &AdminPermit) -> Result<Verified, AuditError> {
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
        assert_eq!(status.ailment().unwrap(), "the last scrub found 3 blobs damaged or missing");
        status.disk.refusing_uploads = Some("97% used".into());
        assert_eq!(status.ailment().unwrap(), "refuses uploads: 97% used");
        status.read_only = Some("sync failed".into());
        assert_eq!(status.ailment().unwrap(), "read-only: sync failed");
    }
}
