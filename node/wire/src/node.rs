//! One node: its status, and the reports of garbage collection, scrub, snapshots and audit verification.

use std::net::IpAddr;

use protocol::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::deleted::HoldTotals;

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    pub version: String,
    /// When the node started, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub started: Timestamp,
    pub uptime_seconds: u64,
    /// The addresses that it listens on.
    pub listen: Vec<String>,
    /// The data directory.
    pub data: String,
    /// Why the store refuses writes; null if it accepts them.
    pub read_only: Option<String>,
    pub counts: ContentCounts,
    pub disk: DiskStatus,
    /// Open upload sessions.
    pub uploads: u64,
    pub gc: Option<LastRun<GcReport>>,
    pub scrub: Option<LastRun<ScrubReport>>,
    /// The time of the last metadata snapshot, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub snapshot: Option<Timestamp>,
    /// Why the node is not taking part in its mesh, although it should.
    pub out_of_mesh: Option<String>,
    /// Notes on which sites are away, or that this site is cut off.
    pub other_sites: Vec<String>,
    /// IDs shared by several projects, users, groups, robots or roles, such as `user 9: ann, ben`.
    pub contested_ids: Vec<String>,
    /// Projects that were created at two disconnected sites and need a decision, each with advice.
    pub made_twice: Vec<String>,
    /// Deleted content that this site holds.
    #[serde(default)]
    pub held: HoldTotals,
    /// Projects that were deleted with pushes that the deleting site had not seen.
    #[serde(default)]
    pub deleted_unseen: Vec<String>,
    /// The number of projects that set `auto_scan`. This node scans no images.
    pub unscanned: u64,
    /// A reverse proxy that does not report whether clients use HTTPS.
    pub silent_proxy: Option<IpAddr>,
}

impl NodeStatus {
    /// The node's most serious problem. It names no content, so every site may see it.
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
                let blobs = if lost == 1 { "blob" } else { "blobs" };
                return Some(format!("the last scrub found {lost} {blobs} damaged or missing"));
            }
            Some(Err(_)) => return Some("the last scrub failed".into()),
            Some(Ok(_)) | None => {}
        }
        let failed = self.gc.as_ref().is_some_and(|run| run.outcome.is_err());
        failed.then(|| "the last garbage collection failed".into())
    }
}

/// The amount of content on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContentCounts {
    pub projects: u64,
    /// Repositories with at least one push.
    pub repositories: u64,
    /// Manifests, counted once for each repository, including those stored only at other sites.
    pub manifests: u64,
    pub tags: u64,
    /// Distinct blobs and manifests.
    pub blobs: u64,
    /// Their total size.
    pub bytes: u64,
    /// Candidates for garbage collection.
    pub candidates: u64,
    /// Events not yet written to the audit log.
    pub outbox: u64,
}

/// The disk of the data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskStatus {
    /// In bytes.
    pub total: u64,
    /// In bytes.
    pub available: u64,
    /// Why uploads are refused; null if they are accepted.
    pub refusing_uploads: Option<String>,
    /// Whether the ballast file is in place.
    pub ballast: bool,
    /// Reported only while the disk is nearly full.
    pub coming: Option<ReclaimableSpace>,
}

/// The last run of a periodic task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Last{T}")]
pub struct LastRun<T> {
    /// When it ended, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub ended: Timestamp,
    /// The report, or the error message.
    pub outcome: Result<T, String>,
}

/// The result of a garbage collection or of its dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GcReport {
    /// Candidates examined.
    pub examined: u64,
    /// Links removed from blobs that other repositories still use.
    pub unlinked: u64,
    /// Blobs moved to the trash.
    pub freed: u64,
    pub freed_bytes: u64,
    /// Candidates that wait for a lease to end.
    pub leased: u64,
    /// Files permanently removed from the trash.
    pub trash_removed: u64,
    pub trash_bytes: u64,
    /// Untagged manifests deleted.
    #[serde(default)]
    pub untagged: u64,
    /// Deleted manifests whose holds ended.
    #[serde(default)]
    pub released: u64,
    /// Deleted content that is still on hold.
    #[serde(default)]
    pub held: HoldTotals,
    #[serde(default)]
    pub coming: ReclaimableSpace,
}

/// Disk space that will be freed later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReclaimableSpace {
    pub waiting: LeasedGarbage,
    pub trash: TrashContents,
}

/// Unused blobs that are kept until their leases end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeasedGarbage {
    /// Distinct blobs and manifests.
    pub blobs: u64,
    pub bytes: u64,
    /// When the last lease ends, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
    /// Whether counting stopped at its limit.
    pub more: bool,
}

/// The blobs in the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrashContents {
    pub blobs: u64,
    pub bytes: u64,
    /// When the last blob is removed, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
}

/// The result of a scrub.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScrubReport {
    /// Blobs read.
    pub blobs: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Damaged blobs, now in quarantine.
    pub quarantined: u64,
    /// Blobs whose files are missing. The next push uploads them again.
    pub missing: u64,
    /// Files that the metadata does not know, now in the trash.
    pub orphans: u64,
    /// Whether all blobs were read. If not, the next run continues from there.
    pub complete: bool,
}

/// A new snapshot of the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotReport {
    /// When it was taken, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub snapshot: Timestamp,
}

/// The result of checking the audit log against its hash chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditVerification {
    pub files: u64,
    pub entries: u64,
    /// Entries removed by purges.
    pub purged: u64,
    pub head: AuditHead,
    pub begins_after: Option<AuditCut>,
    /// Bytes at the end that a crash left incomplete. The next start removes them.
    pub unfinished: u64,
    /// Null if the log is intact.
    pub broken: Option<AuditBreak>,
}

/// The last entry of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditHead {
    /// Its position; 0 for an empty log.
    pub seq: u64,
    /// Its chain value, in hex.
    pub chain: String,
}

/// The last entry that a purge removed from the start of the audit log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditCut {
    pub seq: u64,
    pub chain: String,
    /// The account that started the purge.
    pub by: String,
}

/// The first place where the audit log does not match its hash chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditBreak {
    pub file: String,
    /// The line, counted from 1; 0 for the whole file.
    pub line: u64,
    /// The position expected there.
    pub seq: u64,
    pub why: String,
}
