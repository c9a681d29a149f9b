//! The parts of a node's status that describe its cluster, its bucket and its history of records.

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The nodes of a site that has several, and their database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The name of the node that answered: the leader, if there is one.
    pub node: String,
    /// The leader's name. Null during an election, and while the database is unavailable.
    pub leader: Option<String>,
    /// Whether the node that answered is a follower that can't reach the leader.
    pub cut_off: bool,
    /// Rises with each change of leader. Null without a leader.
    pub term: Option<u64>,
    /// A node leaves this list when it stops cleanly, or after an hour of silence.
    pub nodes: Vec<ClusterNode>,
    pub database: DatabaseStatus,
}

/// One node of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterNode {
    pub name: String,
    /// The address at which the other nodes reach it.
    pub address: String,
    pub version: String,
    pub state: ClusterNodeState,
    /// The log entries that it had not applied at its last heartbeat.
    pub lag: u64,
    /// The time since its last heartbeat.
    pub silent_seconds: u64,
    /// The fault of its disk, its clock, or its connection to the bucket or the leader; null if it reported none.
    pub fault: Option<String>,
}

/// The state of a node in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClusterNodeState {
    Leader,
    Follower,
    /// Its heartbeats have stopped.
    Offline,
    /// The database, which has the heartbeats, is unavailable.
    #[default]
    Unknown,
}

impl ClusterNodeState {
    /// All states.
    pub const ALL: [Self; 4] = [Self::Leader, Self::Follower, Self::Offline, Self::Unknown];

    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Offline => "offline",
            Self::Unknown => "unknown",
        }
    }
}

/// The database that holds a cluster's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseStatus {
    /// Its hosts and name, without credentials.
    pub address: String,
    /// The reason why the node can't follow the log; null if it can.
    pub failure: Option<String>,
    /// The size of the log since its last checkpoint.
    pub log_bytes: u64,
    /// The number of times that the database has lost committed entries that this node had applied.
    pub rewinds: u64,
    pub unsafe_settings: Vec<UnsafeSetting>,
}

/// A setting of the database, or of the connection to it, that puts data at risk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnsafeSetting {
    pub name: String,
    pub risk: String,
    pub fix: String,
}

/// The bucket that holds a site's blobs, as one node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BucketStatus {
    pub url: String,
    /// The reason why requests fail; null if they succeed, or none was made yet.
    pub failure: Option<String>,
    /// The time of the last successful request, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub last_success: Option<Timestamp>,
    /// Whether requests cross the network without TLS.
    pub plain_http: bool,
    /// The blobs and manifests in the bucket.
    pub objects: u64,
    /// The blobs that are only on this node's disk.
    pub local_only_blobs: u64,
    /// Whether the blobs were ordered back to the disk.
    pub leaving: bool,
    /// The size of the working copy on this node's disk.
    pub local_bytes: u64,
    /// The size above which blobs are evicted from the working copy.
    pub local_limit: u64,
}

impl BucketStatus {
    /// Whether the bucket answers; `None` before the first request.
    pub fn is_up(&self) -> Option<bool> {
        if self.failure.is_some() { Some(false) } else { self.last_success.map(|_| true) }
    }
}

/// The records of a site, and the cuts that remove the outdated ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryStatus {
    /// The value of `gc.history`.
    pub window_seconds: u64,
    /// The value of `gc.delete_hold`.
    pub delete_hold_seconds: u64,
    /// The records in effect.
    pub held: u64,
    /// The records that a cut has removed, and that a revocation can still restore.
    pub set_aside: u64,
    /// The records that are gone for good.
    pub erased: u64,
    /// The time of the newest cut, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub last_cut: Option<Timestamp>,
    /// Always empty: every site that can connect reads cuts.
    pub older_sites: Vec<String>,
    /// An authority that must be reached before more records are cut.
    pub awaited_authority: Option<String>,
    /// Whether this site declines records for their date or a record limit, and so gets no cuts of their projects.
    pub misses_cuts: bool,
    pub suspect_cut: Option<SuspectCut>,
}

/// A cut that removed live content although this site was in sync with its author: a sign of theft.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SuspectCut {
    /// Its author.
    pub site: String,
    /// The number of live tags and images that it removed.
    pub removed: u64,
}
