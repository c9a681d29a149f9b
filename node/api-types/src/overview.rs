//! The state of the mesh: problems, links, and what a site lacks.

pub mod acknowledgements;
pub mod history;
pub mod rules;
pub mod storage_rules;

use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

use self::acknowledgements::{Acknowledgement, ClosedSite};

/// The problems that need an administrator's attention, as this site sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshProblems {
    /// The open ones first, then by severity.
    pub problems: Vec<MeshProblem>,
    /// The number of less serious problems that were left out.
    pub more: u64,
    /// One for each kind, in the same order.
    #[serde(default)]
    pub groups: Vec<ProblemGroup>,
    #[serde(default)]
    pub closed_sites: Vec<ClosedSite>,
    /// The most urgent of each kind of thing that expires, whether or not it is a problem yet.
    #[serde(default)]
    pub expiries: Vec<Expiry>,
}

/// Something that stops working at a date.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Expiry {
    pub kind: ExpiryKind,
    /// The thing, in words.
    pub what: String,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub ends: Timestamp,
    /// The effect of the expiry.
    pub effect: String,
    /// Whether it is normally renewed without a person.
    pub renews_itself: bool,
    /// Set once somebody has to act.
    pub severity: Option<ProblemSeverity>,
    pub advice: String,
    pub command: Option<String>,
}

macro_rules! expiry_kinds {
    ($($kind:ident = $title:literal,)+) => {
        /// The kinds of things that expire.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum ExpiryKind {
            $($kind,)+
            /// A kind of a newer version.
            #[serde(other)]
            Other,
        }

        impl ExpiryKind {
            /// Every kind.
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// The name of its check in `doctor`.
            pub const fn title(self) -> &'static str {
                match self { $(Self::$kind => $title,)+ Self::Other => "expiry" }
            }
        }
    };
}

expiry_kinds! {
    Admission = "grant",
    OtherAdmission = "other grants",
    HttpsCertificate = "certificate",
    Intermediate = "CA certificate",
    MeshCa = "mesh CA",
    FormerCa = "former CA",
    Robot = "robots",
    AccessKey = "access keys",
    EnrolmentKey = "enrolment keys",
    Exception = "exceptions",
}

/// All problems of one kind, with those that were left out of the list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProblemGroup {
    pub kind: ProblemKind,
    /// The highest among the open problems, or among all if none is open.
    pub severity: ProblemSeverity,
    /// A short heading.
    pub title: String,
    pub count: u64,
    /// The number of them that are acknowledged.
    pub acknowledged: u64,
    /// By name.
    pub sites: Vec<String>,
}

/// Totals of the content that this site knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshSummary {
    /// Without signatures, reports, the platforms of an index, and proxy caches.
    pub images: u64,
    /// Whether counting stopped at its limit.
    pub more_images: bool,
}

/// The outcome of a back-up of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupOutcome {
    /// Null if it succeeded.
    pub error: Option<String>,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshProblem {
    /// The same for as long as the problem lasts, such as `site_away@shop-7`.
    #[serde(default)]
    pub id: String,
    /// Set while it is acknowledged, or its site is closed.
    pub acknowledged: Option<Acknowledgement>,
    pub kind: ProblemKind,
    pub severity: ProblemSeverity,
    /// The site where it is wrong; null if it concerns several sites or the whole mesh.
    pub site: Option<String>,
    /// The project, upstream, job or machine that it concerns, if any.
    pub subject: Option<String>,
    /// The time when it began, in milliseconds since 1970; null if that is not known.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// The problem, in one sentence.
    pub summary: String,
    /// The cause, as far as it is known.
    pub cause: Option<String>,
    /// The next step.
    pub advice: String,
    /// A command that helps.
    pub command: Option<String>,
    /// Only in the history: the public key of the site's node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
}

/// The severity of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemSeverity {
    /// Something does not work.
    Error,
    /// Something works badly, or will stop working.
    Warning,
    /// Something waits for a decision.
    Notice,
}

impl ProblemSeverity {
    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

macro_rules! problem_kinds {
    ($($(#[$doc:meta])* $kind:ident = $name:literal, $title:literal, local: $is_local:literal;)+) => {
        /// The kind of a problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
        pub enum ProblemKind {
            $($(#[$doc])* #[serde(rename = $name)] $kind,)+
        }

        impl ProblemKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind,)+];

            /// Its name in the API and in metrics.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)+ }
            }

            /// The heading of its group.
            pub const fn title(self) -> &'static str {
                match self { $(Self::$kind => $title,)+ }
            }

            /// Whether only the affected site sees such a problem.
            pub const fn is_local(self) -> bool {
                match self { $(Self::$kind => $is_local,)+ }
            }
        }
    };
}

problem_kinds! {
    /// This node does not take part in its mesh, or was removed from it.
    OutOfMesh = "out_of_mesh", "Not part of the mesh", local: true;
    /// This site reaches no other site.
    CutOff = "cut_off", "Cut off from the mesh", local: true;
    /// A site's store refuses writes.
    ReadOnly = "read_only", "Read-only storage", local: false;
    /// A site's disk is full or nearly full.
    Disk = "disk", "Low disk space", local: false;
    /// This site's database is unavailable, or has lost changes.
    Database = "database", "Database", local: true;
    /// This site's bucket is unavailable, or lacks blobs.
    Bucket = "bucket", "Bucket", local: true;
    /// This site has no leader, or one of its nodes is offline, degraded or behind.
    Cluster = "cluster", "Nodes of the site", local: true;
    /// A cut removed live images, or an absent authority delays cuts.
    History = "history", "History of records", local: true;
    /// A site can't be reached.
    SiteAway = "site_away", "Sites offline", local: false;
    /// No report on some sites has arrived yet.
    SiteUnknown = "site_unknown", "Sites in an unknown state", local: false;
    /// A site can be reached, but is not in sync.
    SiteLagging = "site_lagging", "Sites out of sync", local: false;
    /// A site reports a problem of its own.
    Ailment = "ailment", "Problems reported by sites", local: false;
    /// A site's clock is wrong.
    Clock = "clock", "Wrong clocks", local: false;
    /// A site's grant has expired, or was not renewed in time.
    Grant = "grant", "Expiring admissions", local: false;
    /// An authority's grant ends soon, and only the root key can renew it.
    RootKeyNeeded = "root_key_needed", "Root key needed soon", local: false;
    /// A robot or an access key expires soon, or has just expired.
    CredentialExpiry = "credential_expiry", "Expiring robots, keys and exceptions", local: false;
    /// A site is at or near a limit on its records.
    RecordLimit = "record_limit", "Record limits", local: false;
    /// A site's monthly allowance of bytes is low or used up.
    Allowance = "allowance", "Monthly allowances", local: false;
    /// This site refuses sites because it has its maximum of leaves, or was refused for that cause.
    HubFull = "hub_full", "Full hubs", local: true;
    /// A site was disconnected for breaking the protocol.
    Blamed = "blamed", "Protocol violations", local: false;
    /// This site's HTTPS certificate is missing, is refused by clients, ends soon or can't be renewed.
    Certificate = "certificate", "HTTPS certificate", local: true;
    /// Blobs are damaged or missing.
    Damage = "damage", "Damaged or lost data", local: true;
    /// Images have no copy, or only one.
    Copies = "copies", "Too few copies", local: false;
    /// This site stores bytes that a policy confines to other regions.
    Residency = "residency", "Images outside their regions", local: true;
    /// The last run of a job failed.
    JobFailed = "job_failed", "Failed jobs", local: true;
    /// A background worker keeps failing.
    Worker = "worker", "Failing workers", local: true;
    /// This node's last back-up failed.
    Backup = "backup", "Failed back-up", local: true;
    /// An LDAP directory or an OIDC provider can't be used.
    Directory = "directory", "Identity sources unavailable", local: true;
    /// The vulnerability database is out of date.
    ScannerDatabase = "scanner_database", "Outdated vulnerability database", local: true;
    /// A webhook's events are not delivered.
    WebhookBacklog = "webhook_backlog", "Undelivered webhook events", local: true;
    /// A replication policy fails or lags at this site.
    Replication = "replication", "Replication behind", local: true;
    /// This site serves earlier versions of tags, because it can't fetch the newest.
    StaleTags = "stale_tags", "Stale tags", local: true;
    /// A site can't serve a tag that it is meant to serve, or serves a withdrawn version of it.
    UnservedTags = "unserved_tags", "Tags not served as meant", local: false;
    /// Images that are in use at a site can't be pulled there without the uplink.
    ImagesInUse = "images_in_use", "Images in use that need the uplink", local: false;
    /// The reports of a site's images in use have stopped.
    StaleImageSet = "stale_image_set", "Stale reports of images in use", local: false;
    /// An upstream registry fails.
    UpstreamUnhealthy = "upstream_unhealthy", "Failing upstreams", local: true;
    /// An upstream registry limits this site's requests.
    UpstreamLimited = "upstream_limited", "Upstream rate limits", local: true;
    /// Sites made conflicting changes.
    Conflicts = "conflicts", "Conflicts", local: false;
    /// A project was created at two disconnected sites.
    Twins = "twins", "Duplicate projects", local: false;
    /// Several items share an ID.
    DuplicateId = "duplicate_id", "Duplicate IDs", local: false;
    /// A project was deleted with pushes that the deleting site had not seen.
    UnseenPushes = "unseen_pushes", "Pushes to deleted projects", local: false;
    /// Machines wait for approval.
    PendingJoins = "pending_joins", "Machines waiting for approval", local: true;
    /// The mesh has no active authority or only one, or an authority is suspended.
    Authorities = "authorities", "Authorities", local: false;
    /// This site can't run the version that it should upgrade to, or has gone back from it.
    Upgrade = "upgrade", "Failed upgrades", local: true;
    /// Sites run an old version: they are refused, or hold the level of the mesh back.
    OldVersion = "old_version", "Sites to upgrade", local: false;
    /// A setting of this site or of its database puts data at risk.
    UnsafeSetting = "unsafe_setting", "Unsafe settings", local: true;
    /// The root key is still on this machine.
    RootKey = "root_key", "Root key not exported", local: true;
}

/// The connections between sites.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MeshLinks {
    /// Each pair of connected sites once.
    pub links: Vec<MeshLink>,
    /// Sites that have not reported their links: they are away, metered, can't be dialled, or were
    /// not asked yet. Their links to other sites are listed if those report them.
    pub silent: Vec<String>,
}

/// The connections between two sites, as `from` measured them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MeshLink {
    pub from: String,
    pub to: String,
    pub path: LinkPath,
    /// Null if it is not known.
    pub round_trip_micros: Option<u64>,
    /// The share of recent packets that were lost, from 0 to 1; null over TCP.
    pub loss: Option<f64>,
    /// Bytes per second from `from` to `to`, over the last few seconds, blobs included.
    pub sent_per_second: u64,
    /// Bytes per second from `to` to `from`.
    pub received_per_second: u64,
    /// The time when the sites connected, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// The time when the figures were taken, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub measured: Timestamp,
}

/// The transport of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LinkPath {
    Quic,
    Tcp,
    Relay,
}

/// The newest tagged images that a site lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingImages {
    pub site: String,
    /// Whether the site answered. If not, the list follows from what this site knows.
    pub reachable: bool,
    /// The newest first.
    pub images: Vec<MissingImage>,
    /// The number of tags that were checked.
    pub checked: u64,
    /// Whether there are more tags than were checked.
    pub more: bool,
}

/// A tagged image that a site lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MissingImage {
    /// With the project's name.
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    pub tag: String,
    #[schemars(with = "String")]
    pub digest: Digest,
    /// In bytes, with its layers.
    pub size: u64,
    /// The time when the tag was pushed, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub pushed: Timestamp,
    pub state: MissingState,
    /// The reason why the site lacks it, in one sentence.
    pub reason: String,
}

/// The reason why a site lacks an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MissingState {
    /// Nobody has pulled it there. The first pull fetches it.
    NotPulled,
    /// Some of its layers are there.
    Partly,
    /// The site has not received the push.
    NotReceived,
    /// The site was not invited for the project.
    NotForSite,
    /// The site can't be asked, and may or may not have it.
    Unknown,
}

/// The projects that a site receives.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteProjects {
    /// Whether it receives every project, also future ones.
    pub all: bool,
    /// Otherwise: the existing projects that it receives, by name.
    pub projects: Vec<String>,
}
