//! The progress of the sites with the replication policies.

use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;
use crate::fleet::{SiteReplicationState, StandingCounts};

/// The progress of replication policies at the sites that they select.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationStatus {
    /// By project and name.
    pub policies: Vec<PolicyStatus>,
}

/// One policy at all its sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyStatus {
    pub id: u32,
    pub name: String,
    /// Null for a policy of the whole mesh.
    pub project: Option<String>,
    /// The most bytes that each site fetches for it in a month; null without a budget.
    pub monthly_bytes: Option<u64>,
    #[serde(default)]
    pub summary: StandingCounts,
    /// By name, without the sites that residency excludes.
    pub sites: Vec<PolicyAtSite>,
}

/// One policy at one site. If the site did not answer, the figures are the last known ones, or zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PolicyAtSite {
    pub site: String,
    /// Empty if the site has no label `region`.
    pub region: String,
    pub state: ReplicationState,
    /// The verdict by which the site is counted, also while it is offline. A node of 0.6.0 gives none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standing: Option<SiteReplicationState>,
    /// Whether it serves a withdrawn version of one of the policy's tags.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
    /// The time when the wait ends, in milliseconds since 1970: the window opens, the schedule starts, the month
    /// begins, or the next attempt is made.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
    /// Whether the figures follow from the same policies, sites and images that the answering site knows.
    pub current: bool,
    /// For a site that did not answer: the time of its last report, in milliseconds since 1970. `held` is from that
    /// report, and images that were pushed later count as missing. Null if there is no report.
    #[schemars(with = "Option<u64>")]
    pub as_of: Option<Timestamp>,
    /// Images that belong at the site.
    pub wanted: u64,
    /// Those of them that are complete there.
    pub held: u64,
    pub pending_bytes: u64,
    /// For how long the oldest missing image has been missing, counted at most from the start of the node.
    pub lag_seconds: u64,
    /// Seconds until all is there at the present speed; null unless bytes are moving.
    pub eta_seconds: Option<u64>,
    /// Bytes that the site fetched for the policy in this calendar month.
    pub month_bytes: u64,
    /// Bytes that deltas saved it in this calendar month.
    pub month_saved_bytes: u64,
    /// The newest error of an image that is still missing, or else a refusal.
    pub last_error: Option<String>,
    /// The first few missing images: those with errors, then the oldest.
    pub lagging: Vec<LaggingImage>,
}

/// A site's activity for a policy, or the cause of its wait.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReplicationState {
    /// It holds every wanted image.
    Complete,
    /// It is fetching images.
    Copying,
    /// A policy with a higher priority goes first.
    Queued,
    /// Another site of its region fetches the images first.
    WaitingForRegion,
    WaitingForWindow,
    WaitingForSchedule,
    /// The month's budget is used up.
    BudgetUsed,
    /// The images would leave too little room for pushes.
    DiskFull,
    /// No reachable site has the missing images.
    NoSource,
    /// Fetching fails for another reason.
    Failing,
    /// All that exists is there, but an index has no image for a platform of the policy.
    NoPlatform,
    /// All is there, but a gate or a block refuses the newest image of a repository.
    Refused,
    /// An administrator stopped the job.
    Stopped,
    Disabled,
    /// The site's version can't read the policy.
    Unreadable,
    /// The site has not yet received or evaluated the latest policies or images.
    CatchingUp,
    /// The site is offline.
    Away,
    /// Only a node of 0.6.0 gives it, for a site that ended its request without an answer.
    OldVersion,
    /// The site is metered, and was not asked.
    NotAsked,
    /// The site did not answer in time.
    #[default]
    #[serde(other)]
    Silent,
}

impl ReplicationState {
    /// Whether the images will not arrive by waiting for their turn.
    pub const fn is_failure(self) -> bool {
        matches!(
            self,
            Self::DiskFull | Self::NoSource | Self::Failing | Self::NoPlatform | Self::Unreadable | Self::OldVersion
        )
    }

    /// The state in a few words.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Complete => "complete",
            Self::Copying => "copying",
            Self::Queued => "queued behind a higher priority",
            Self::WaitingForRegion => "waiting for a site of its region",
            Self::WaitingForWindow => "waiting for its window",
            Self::WaitingForSchedule => "waiting for its schedule",
            Self::BudgetUsed => "budget used up",
            Self::DiskFull => "disk full",
            Self::NoSource => "no reachable site has the images",
            Self::Failing => "failing",
            Self::NoPlatform => "an image lacks a platform",
            Self::Refused => "stored, but refused",
            Self::Stopped => "stopped",
            Self::Disabled => "disabled",
            Self::Unreadable => "can't read the policy",
            Self::CatchingUp => "catching up",
            Self::Away => "offline",
            Self::OldVersion => "needs an upgrade",
            Self::NotAsked => "metered, not asked",
            Self::Silent => "no answer",
        }
    }
}

/// An image that a site wants and lacks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LaggingImage {
    /// With the project's name.
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    /// One of its tags.
    pub tag: Option<String>,
    #[schemars(with = "String")]
    pub digest: Digest,
    pub pending_bytes: u64,
    pub lag_seconds: u64,
    /// The reason why the last attempt failed.
    pub error: Option<String>,
}

/// A policy at this site that needs an administrator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationTrouble {
    pub policy: String,
    /// Null for a policy of the whole mesh.
    pub project: Option<String>,
    pub state: ReplicationState,
    /// Images that are missing.
    pub missing: u64,
    /// Since when the oldest of them is missing, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
    pub last_error: Option<String>,
}
