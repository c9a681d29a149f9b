//! Live updates for a page: its session, hints of changes, the history of metrics, and the configuration.

use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The caller, and the state of the site that answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CallerSession {
    /// Null for visitors and robots.
    pub user: Option<SessionUser>,
    /// The name of this site; null for visitors.
    pub site: Option<String>,
    /// Whether this site makes changes to accounts and projects itself; null for visitors.
    pub authority: Option<bool>,
    /// The version of Portolan; null for visitors.
    pub version: Option<String>,
    /// For how long this site has had no connection to any of the other sites; null if it has one, if there are no
    /// others, and for visitors.
    pub cut_off_seconds: Option<u64>,
    /// Whether changes are refused, by the mesh's setting or after a disk failure.
    pub read_only: bool,
    /// The node's time, in milliseconds since 1970.
    pub now: u64,
    pub may_create_project: bool,
    /// The value for `portolan mirror setup --ca-fingerprint`; null unless the node serves HTTPS with the mesh's own CA.
    pub ca_fingerprint: Option<String>,
}

/// The person behind a session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SessionUser {
    pub id: u32,
    pub name: String,
    /// Whether the person administers the system.
    pub admin: bool,
    /// Whether the person may read the state of the fleet, as an administrator or a fleet viewer.
    #[serde(default)]
    pub views_fleet: bool,
}

/// A kind of data that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeTopic {
    /// Anything may have changed: the given id is unknown or too old, or the caller's rights changed.
    All,
    /// Repositories, artifacts, tags and their labels.
    Images,
    /// Projects, users, groups, members, robots, roles, labels, quotas, upstreams and settings.
    Access,
    /// Sites, links, pending joins and conflicts.
    Mesh,
    /// Jobs, their logs and schedules.
    Jobs,
    /// The progress of replication policies at this site.
    Replication,
    /// The audit log.
    Audit,
    /// The node's status and series.
    Node,
    /// Whether the site is cut off or read-only, as the session reports it.
    Session,
}

/// Changes among the things that the caller may see. It is a hint to reload, and holds no data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeHints {
    /// Send this as `after` or `Last-Event-ID` within five minutes to get what changes from now on.
    pub id: String,
    pub topics: Vec<ChangeTopic>,
    /// The projects in which something changed.
    pub projects: Vec<String>,
}

/// The recent history of a node's figures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeSeries {
    /// The time when the first step begins, in milliseconds since 1970. The last step may be incomplete.
    pub start: u64,
    pub step_seconds: u64,
    pub series: SeriesPoints,
    pub totals: SeriesTotals,
    /// With `fleet`: the number of sites whose amounts are added up. Levels are always those of the answering node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites: Option<u64>,
    /// With `fleet`: the number of all sites at that moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub all_sites: Option<u64>,
}

/// One value for each step; null if the node was down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesPoints {
    /// Manifests that clients downloaded.
    pub pulls: Vec<Option<u64>>,
    /// Manifests that clients pushed.
    pub pushes: Vec<Option<u64>>,
    /// Answers with a status of 500 or above, without those to probes.
    pub errors: Vec<Option<u64>>,
    /// Bytes sent to registry clients.
    pub served_bytes: Vec<Option<u64>>,
    /// Bytes received from registry clients.
    pub received_bytes: Vec<Option<u64>>,
    /// Bytes downloaded from upstreams.
    pub upstream_bytes: Vec<Option<u64>>,
    /// Bytes of content downloaded from other sites.
    pub peer_bytes: Vec<Option<u64>>,
    /// Requests for upstream content that a cache answered.
    pub cache_hits: Vec<Option<u64>>,
    /// Requests that needed an upstream.
    pub cache_misses: Vec<Option<u64>>,
    /// Bytes of blobs served from caches without asking an upstream.
    pub cache_saved_bytes: Vec<Option<u64>>,
    /// Bytes of content on this node, at the end of the step.
    pub stored_bytes: Vec<Option<u64>>,
    /// Free bytes on the disk, at the end of the step.
    pub disk_available: Vec<Option<u64>>,
    /// The longest lag that a reachable site reported during the step.
    pub lag_seconds: Vec<Option<u64>>,
    /// The most sites that were offline during the step.
    pub sites_away: Vec<Option<u64>>,
    /// Bytes of content sent to other sites.
    #[serde(default)]
    pub peer_sent_bytes: Vec<Option<u64>>,
    /// Bytes that came from sites behind the same uplink, or that layer deltas saved.
    #[serde(default)]
    pub uplink_saved_bytes: Vec<Option<u64>>,
}

/// The sums of the amounts over the whole range.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SeriesTotals {
    pub pulls: u64,
    pub pushes: u64,
    pub errors: u64,
    pub served_bytes: u64,
    pub received_bytes: u64,
    pub upstream_bytes: u64,
    pub peer_bytes: u64,
    pub cache_hits: u64,
    pub cache_misses: u64,
    pub cache_saved_bytes: u64,
    #[serde(default)]
    pub peer_sent_bytes: u64,
    #[serde(default)]
    pub uplink_saved_bytes: u64,
}

/// The configuration in effect at a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeConfiguration {
    pub keys: Vec<ConfigurationKey>,
}

/// One key of the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConfigurationKey {
    /// The full name, such as `http.listen`.
    pub key: String,
    /// Empty if the key is unset. A secret is shown as `*****`.
    pub value: String,
    /// `default`, `mesh SELECTOR`, `file PATH:LINE`, `drop-in PATH:LINE`, `env NAME` or `flag NAME`.
    pub origin: String,
    pub description: String,
}
