//! One node: its status, and the reports of garbage collection, scrub, snapshots and audit verification.

use std::fmt;
use std::net::IpAddr;

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;
use crate::copies::CopyCounts;
use crate::deleted::HoldTotals;
use crate::https::CertificateStatus;
use crate::images::OutageStatus;
use crate::in_use::ImageSets;
use crate::overview::{ProblemKind, ProblemSeverity, rules};
use crate::replication_status::ReplicationTrouble;
use crate::scanning::ScanningStatus;
use crate::storage::{BucketStatus, ClusterStatus, HistoryStatus};
use crate::uplink::{AllowanceState, UplinkUsage};

// How the ailments begin that a site tells others. Other versions read them, so they stay as they are.
pub(crate) const READ_ONLY: &str = "read-only: ";
pub(crate) const REFUSES_UPLOADS: &str = "refuses uploads: ";
/// The start of a report on replication.
pub const REPLICATION: &str = "replication lags: ";
pub(crate) const LAST_RUN: &str = "the last ";
pub(crate) const WORKER: &str = "a worker keeps failing: ";
pub(crate) const CERTIFICATE: &str = "its HTTPS certificate ";
pub(crate) const NO_BUCKET: &str = "can't use its bucket";

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    pub version: String,
    /// The time when the node started, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub started: Timestamp,
    pub uptime_seconds: u64,
    /// The addresses that it listens on.
    pub listen: Vec<String>,
    /// The URL for clients; with the machine's name if the configuration gives none.
    #[serde(default)]
    pub client_url: Option<String>,
    /// Null without TLS.
    #[serde(default)]
    pub https: Option<CertificateStatus>,
    /// The data directory.
    pub data: String,
    /// The reason why the store refuses writes; null if it accepts them.
    pub read_only: Option<String>,
    pub counts: ContentCounts,
    pub disk: DiskStatus,
    /// Open upload sessions.
    pub uploads: u64,
    pub gc: Option<LastRun<GcReport>>,
    /// The last collection that changed anything, as far as the list of jobs goes back.
    #[serde(default)]
    pub gc_with_effect: Option<LastRun<GcReport>>,
    pub scrub: Option<LastRun<ScrubReport>>,
    /// Blobs that were found damaged or missing, and have not been replaced.
    #[serde(default)]
    pub damaged_blobs: Option<u64>,
    /// The time of the last metadata snapshot, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub snapshot: Option<Timestamp>,
    /// Null from sites of version 0.6.
    #[serde(default)]
    pub backup: Option<BackupStatus>,
    /// The reason why the node is not taking part in its mesh, although it should.
    pub out_of_mesh: Option<String>,
    /// Notes on which sites are away, or that this site is cut off.
    pub other_sites: Vec<String>,
    /// IDs shared by several projects, users, groups, robots or roles, such as `user 9: ann, ben`.
    pub contested_ids: Vec<String>,
    /// Projects that were created at two disconnected sites and need a decision, each with advice.
    pub made_twice: Vec<String>,
    /// The content of this site's recycle bin.
    #[serde(default)]
    pub held: HoldTotals,
    /// Projects that were deleted with pushes that the deleting site had not seen.
    #[serde(default)]
    pub deleted_unseen: Vec<String>,
    /// The number of projects that ask for scans while no site is known to scan for them.
    pub unscanned: u64,
    #[serde(default)]
    pub scanning: ScanningStatus,
    /// Replication policies that fail or lag at this site.
    #[serde(default)]
    pub replication: Vec<ReplicationTrouble>,
    /// The images of the mesh by their number of copies. Null except at an authority with other sites, and until its first
    /// count.
    #[serde(default)]
    pub copies: Option<CopyCounts>,
    /// A reverse proxy that does not report whether clients use HTTPS.
    pub silent_proxy: Option<IpAddr>,
    /// The HTTP proxy for the node's outbound connections, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outbound_proxy: Option<OutboundProxyStatus>,
    /// Whether the site has joined a mesh and has not received its records yet. It answers registry clients with 503.
    #[serde(default)]
    pub catching_up: bool,
    /// Whether its metadata has gone back to a snapshot or a back-up, and may lack records of other sites.
    #[serde(default)]
    pub recovering: bool,
    /// The days of a large jump of the clock that nobody has confirmed.
    #[serde(default)]
    pub clock_jump_days: Option<u64>,
    #[serde(default)]
    pub outage: OutageStatus,
    /// Null if nothing reports its images to this site.
    #[serde(default)]
    pub in_use: Option<ImageSets>,
    /// Null without `cluster.database`.
    #[serde(default)]
    pub cluster: Option<ClusterStatus>,
    /// Null without `storage.bucket`.
    #[serde(default)]
    pub bucket: Option<BucketStatus>,
    /// The size of the history, and its cuts.
    #[serde(default)]
    pub history: Option<HistoryStatus>,
    /// Null from followers.
    #[serde(default)]
    pub uplink: Option<UplinkUsage>,
    /// The background workers.
    #[serde(default)]
    pub workers: Vec<WorkerStatus>,
    /// Null without `upgrade.keys`.
    #[serde(default)]
    pub upgrade: Option<crate::release::UpgradeStatus>,
}

/// A background worker of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerStatus {
    /// Its name, which may change between versions.
    pub name: String,
    /// The end of its last round without an error. Null before the first, and for a worker that has no rounds.
    #[schemars(with = "Option<u64>")]
    pub last_success: Option<Timestamp>,
    /// Its last error or panic.
    pub last_error: Option<String>,
    #[schemars(with = "Option<u64>")]
    pub last_error_time: Option<Timestamp>,
    /// Its panics, after each of which it was restarted.
    pub panics: u64,
    /// Whether it keeps failing.
    pub failing: bool,
}

/// The HTTP proxies of a node, without their logins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutboundProxyStatus {
    /// The proxy for HTTPS and for TCP links to other sites.
    pub https: Option<String>,
    /// The proxy for plain HTTP.
    pub http: Option<String>,
    /// Hosts that are reached directly.
    pub direct: Vec<String>,
    /// Proxy variables that the node can't use, each with the reason.
    pub ignored: Vec<String>,
}

impl NodeStatus {
    /// Everything that makes the node degraded, the most serious first.
    pub fn faults(&self) -> Vec<NodeFault<'_>> {
        let mut faults = Vec::new();
        faults.extend(self.read_only.as_deref().map(NodeFault::ReadOnly));
        faults.extend(self.disk.refusing_uploads.as_deref().map(NodeFault::RefusesUploads));
        faults.extend(self.cluster.as_ref().and_then(|cluster| match cluster.database.failure {
            Some(_) => Some(NodeFault::NoDatabase),
            None if cluster.cut_off => Some(NodeFault::CutOff),
            None => cluster.leader.is_none().then_some(NodeFault::NoLeader),
        }));
        faults.extend(self.bucket.iter().filter(|bucket| bucket.failure.is_some()).map(|_| NodeFault::NoBucket));
        faults.extend(self.out_of_mesh.as_deref().map(NodeFault::OutOfMesh));
        faults.extend(self.catching_up.then_some(NodeFault::CatchingUp));
        faults.extend((self.recovering && !self.catching_up).then_some(NodeFault::Recovering));
        faults.extend(self.clock_jump_days.map(NodeFault::ClockJump));
        faults.extend(self.contested_ids.iter().map(|ids| NodeFault::DuplicateId(ids)));
        faults.extend(self.made_twice.iter().map(|advice| NodeFault::MadeTwice(advice)));
        // A store that takes no writes fails most workers, and is the one thing to mend.
        let is_stored = self.read_only.is_none() && !faults.contains(&NodeFault::NoDatabase);
        let scrub = self.scrub.as_ref().map(|run| (run.ended, run.outcome.as_ref()));
        let found = scrub.and_then(|(_, outcome)| outcome.ok()).map(ScrubReport::out_of_service);
        faults.extend(self.damaged_blobs.or(found).filter(|count| *count > 0).map(NodeFault::Damage));
        faults.extend(self.workers.iter().filter(|worker| worker.failing && is_stored).map(NodeFault::Worker));
        faults.extend(scrub.and_then(|(ended, outcome)| Some(NodeFault::ScrubFailed(ended, outcome.err()?))));
        faults
            .extend(self.gc.as_ref().and_then(|run| Some(NodeFault::GcFailed(run.ended, run.outcome.as_ref().err()?))));
        faults.extend(self.replication.iter().map(NodeFault::Replication));
        faults
    }

    /// The problem of its certificate, for other sites. The text has no dates, so it seldom has to be sent again.
    fn certificate_problem(&self, now: Timestamp) -> Option<String> {
        // A new site needs a moment to get its first one.
        let https = self.https.as_ref().filter(|https| https.validity.is_some() || self.uptime_seconds > 60)?;
        let is_refused = rules::certificate(https, now)?.severity == ProblemSeverity::Error;
        Some(format!("{CERTIFICATE}{}", if is_refused { "is refused by clients" } else { "was not renewed" }))
    }

    /// The node's most serious problem, with its kind. It names no content, so every site may see it.
    pub fn problem(&self, now: Timestamp) -> Option<(ProblemKind, String)> {
        use ProblemKind as Kind;
        let allowance = self.uplink.as_ref().and_then(|uplink| uplink.state).and_then(AllowanceState::problem);
        let fault = self.faults().into_iter().find_map(|fault| match fault {
            // These may last for weeks, and must not hide a bill.
            NodeFault::ScrubFailed(..) | NodeFault::GcFailed(..) | NodeFault::Replication(_) if allowance.is_some() => {
                None
            }
            NodeFault::ReadOnly(cause) => Some((Kind::ReadOnly, format!("{READ_ONLY}{cause}"))),
            NodeFault::RefusesUploads(cause) => Some((Kind::Disk, format!("{REFUSES_UPLOADS}{cause}"))),
            NodeFault::Damage(count) => {
                Some((Kind::Damage, format!("{LAST_RUN}checks found {} damaged or missing", blobs(count))))
            }
            NodeFault::ScrubFailed(..) => Some((Kind::JobFailed, format!("{LAST_RUN}scrub failed"))),
            NodeFault::GcFailed(..) => Some((Kind::JobFailed, format!("{LAST_RUN}garbage collection failed"))),
            NodeFault::Replication(trouble) => {
                Some((Kind::Replication, format!("{REPLICATION}{}", trouble.state.words())))
            }
            NodeFault::Worker(worker) => Some((Kind::Worker, format!("{WORKER}{}", worker.name))),
            NodeFault::NoBucket => Some((Kind::Bucket, NO_BUCKET.into())),
            NodeFault::NoDatabase
            | NodeFault::NoLeader
            | NodeFault::CutOff
            | NodeFault::OutOfMesh(_)
            | NodeFault::CatchingUp
            | NodeFault::Recovering
            | NodeFault::ClockJump(_)
            | NodeFault::DuplicateId(_)
            | NodeFault::MadeTwice(_) => None,
        });
        fault
            .or_else(|| Some((Kind::Allowance, allowance?.to_owned())))
            .or_else(|| Some((Kind::Certificate, self.certificate_problem(now)?)))
    }
}

/// One reason why a node is degraded, with its cause. The times are when a run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeFault<'a> {
    ReadOnly(&'a str),
    RefusesUploads(&'a str),
    NoDatabase,
    NoLeader,
    CutOff,
    NoBucket,
    OutOfMesh(&'a str),
    CatchingUp,
    Recovering,
    ClockJump(u64),
    DuplicateId(&'a str),
    MadeTwice(&'a str),
    /// The number of blobs that are damaged or missing.
    Damage(u64),
    Worker(&'a WorkerStatus),
    ScrubFailed(Timestamp, &'a str),
    GcFailed(Timestamp, &'a str),
    Replication(&'a ReplicationTrouble),
}

impl fmt::Display for NodeFault<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadOnly(cause) => write!(f, "refuses writes: {cause}"),
            Self::RefusesUploads(cause) => write!(f, "refuses uploads: {cause}"),
            Self::NoDatabase => f.write_str("can't use its database"),
            Self::NoLeader => f.write_str("has no leader"),
            Self::CutOff => f.write_str("can't reach its leader"),
            Self::NoBucket => f.write_str(NO_BUCKET),
            Self::OutOfMesh(cause) => write!(f, "is not taking part in its mesh: {cause}"),
            Self::CatchingUp => f.write_str("has not received its mesh's records yet, and answers clients with 503"),
            Self::Recovering => f.write_str("runs on older metadata, and has not caught up with its mesh"),
            Self::ClockJump(days) => {
                write!(f, "has a clock that jumped {days} days: set it, or run `portolan job run confirm-clock`")
            }
            Self::DuplicateId(ids) => {
                write!(f, "duplicate ID, to be resolved by the site that owns its ID range: {ids}")
            }
            Self::MadeTwice(advice) => f.write_str(advice),
            Self::Damage(count) => write!(f, "has {} damaged or missing, and not yet replaced", blobs(*count)),
            Self::Worker(WorkerStatus { name, last_error, .. }) => {
                write!(f, "{WORKER}{name} ({})", last_error.as_deref().unwrap_or_default())
            }
            Self::ScrubFailed(_, error) => write!(f, "the last scrub failed: {error}"),
            Self::GcFailed(_, error) => write!(f, "the last garbage collection failed: {error}"),
            Self::Replication(ReplicationTrouble { policy, missing, state, .. }) => {
                let images = if *missing == 1 { "image" } else { "images" };
                write!(f, "lacks {missing} {images} of the policy {policy}: {}", state.words())
            }
        }
    }
}

fn blobs(count: u64) -> String {
    format!("{count} {}", if count == 1 { "blob" } else { "blobs" })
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
    /// The reason why uploads are refused; null if they are accepted.
    pub refusing_uploads: Option<String>,
    /// Whether the ballast file is in place.
    pub ballast: bool,
    /// Reported only while the disk is nearly full.
    pub coming: Option<ReclaimableSpace>,
    /// Null until the first count has ended.
    pub content: Option<ContentUsage>,
}

/// The bytes of the stored blobs, by their reason to stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContentUsage {
    /// The time when the count began, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub counted: Timestamp,
    /// The largest first. A blob counts once, for the first of its reasons.
    pub shares: Vec<ContentShare>,
}

/// The bytes of one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContentShare {
    /// `policy`, `pending_tag`, `tag_override`, `in_use`, `fallback`, `unchecked`, `pushed_here`, `recent_pull`, `rollback`, `cache`,
    /// `spare` or `unreferenced`.
    pub reason: String,
    pub bytes: u64,
}

/// The last back-ups of a node, by its job or by the command. Times are milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupStatus {
    /// Whether `backup.to` is set, which the job `backup` needs.
    pub has_destination: bool,
    /// The end of the last complete back-up.
    pub succeeded: Option<u64>,
    /// The end of the last back-up, if it failed.
    pub failed: Option<u64>,
    /// The reason why it failed.
    pub error: Option<String>,
}

/// The last run of a periodic task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Last{T}")]
pub struct LastRun<T> {
    /// The time when it ended, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub ended: Timestamp,
    /// The report, or the error message.
    pub outcome: Result<T, String>,
}

/// The result of a garbage collection or of its dry run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct GcReport {
    /// Set in the result of a job that only counted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dry_run: bool,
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
    /// Untagged manifests that are old enough, and that stay for a reason such as a rule, a pull or a rollback.
    #[serde(default)]
    pub untagged_kept: u64,
    /// Those that stay because it is unknown whether they are needed, as while a site does not answer.
    #[serde(default)]
    pub untagged_undecided: u64,
    /// Manifests that left the recycle bin.
    #[serde(default)]
    pub released: u64,
    /// The content that stays in the recycle bin.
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
    /// The time when the last lease ends, in milliseconds since 1970.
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
    /// The time when the last blob is removed, in milliseconds since 1970.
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
    /// Blobs that were found damaged or missing earlier, and have not been replaced.
    #[serde(default)]
    pub still_damaged: u64,
    /// Files that the metadata does not know, now in the trash.
    pub orphans: u64,
    /// Whether all blobs were read. If not, the next run continues from there.
    pub complete: bool,
}

impl ScrubReport {
    /// The blobs that could not be served when the scrub passed them.
    #[must_use]
    pub const fn out_of_service(&self) -> u64 {
        self.quarantined + self.missing + self.still_damaged
    }
}

/// A new snapshot of the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotReport {
    /// The time when it was taken, in milliseconds since 1970.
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
