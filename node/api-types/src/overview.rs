//! The state of the mesh: problems, links, and what a site lacks.

pub mod rules;

use protocol::{Digest, RepositoryName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The problems that need an administrator's attention, as this site sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshProblems {
    /// The most serious first.
    pub problems: Vec<MeshProblem>,
    /// The number of less serious problems that were left out.
    pub more: u64,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshProblem {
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

/// The kind of a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemKind {
    /// This node does not take part in its mesh, or was removed from it.
    OutOfMesh,
    /// This site reaches no other site.
    CutOff,
    /// A site's store refuses writes.
    ReadOnly,
    /// A site's disk is full or nearly full.
    Disk,
    /// A site can't be reached.
    SiteAway,
    /// A site can be reached, but is not in sync.
    SiteLagging,
    /// A site reports a problem of its own.
    Ailment,
    /// A site's clock is wrong.
    Clock,
    /// A site's grant has expired, or was not renewed in time.
    Grant,
    /// A site is at or near a limit on its records.
    RecordLimit,
    /// A site was disconnected for breaking the protocol.
    Blamed,
    /// This site's HTTPS certificate is missing, ends soon or can't be renewed.
    Certificate,
    /// Blobs are damaged or missing.
    Damage,
    /// Images have no copy, or only one.
    Copies,
    /// The last run of a job failed.
    JobFailed,
    /// A replication policy fails or lags at this site.
    Replication,
    /// This site serves earlier versions of tags, because it can't fetch the newest.
    StaleTags,
    /// An upstream registry fails.
    UpstreamUnhealthy,
    /// An upstream registry limits this site's requests.
    UpstreamLimited,
    /// Sites made conflicting changes.
    Conflicts,
    /// A project was created at two disconnected sites.
    Twins,
    /// Several items share an ID.
    DuplicateId,
    /// A project was deleted with pushes that the deleting site had not seen.
    UnseenPushes,
    /// Machines wait for approval.
    PendingJoins,
    /// The mesh has no active authority or only one, or an authority is suspended.
    Authorities,
    /// Sites with an old version hold the level of the mesh back.
    OldVersion,
    /// The root key is still on this machine.
    RootKey,
}

/// The connections between sites.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MeshLinks {
    /// Each pair of connected sites once.
    pub links: Vec<MeshLink>,
    /// Sites that have not reported their links: they are away, metered, of an older version, can't be dialled, or were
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
