//! The bytes of content that a site exchanges with other sites and upstreams.

use protocol::Timestamp;
use protocol::transfer::TransferClass;
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The bytes of manifests and blobs that a site has received and sent since its node started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteTraffic {
    /// Ordered by peer. Peers beyond the first 256 are counted together as `(others)`.
    pub counts: Vec<TrafficCount>,
    /// Bytes received from sites behind the same uplink.
    pub saved_on_uplink: u64,
    /// Bytes of layers that were rebuilt from earlier versions, less those of their recipes.
    #[serde(default)]
    pub saved_by_deltas: u64,
    /// Bytes sent as a relay between other sites, with protocol overhead. They are not part of `counts`.
    pub relayed: u64,
}

/// The bytes of one peer, direction, link and class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficCount {
    /// The name of the site or upstream.
    pub peer: String,
    pub direction: TrafficDirection,
    pub link: TrafficLink,
    pub class: TrafficClass,
    /// Without protocol overhead.
    pub bytes: u64,
}

/// The direction of bytes, seen from the site that answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrafficDirection {
    Received,
    Sent,
}

impl TrafficDirection {
    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Sent => "sent",
        }
    }
}

/// The kind of link over which bytes move, the cheapest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrafficLink {
    /// To a site with the same label `uplink`.
    Lan,
    /// To another site with the same label `region`, or none.
    Region,
    /// To a site of another region.
    Remote,
    /// To a site, through a circuit at a third one.
    Relay,
    /// To an upstream registry.
    Upstream,
}

impl TrafficLink {
    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Lan => "lan",
            Self::Region => "region",
            Self::Remote => "remote",
            Self::Relay => "relay",
            Self::Upstream => "upstream",
        }
    }
}

/// The urgency of bytes: a client waits for a `pull`, and `replication` yields to other traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrafficClass {
    Pull,
    Replication,
}

impl TrafficClass {
    /// Its name in the API and in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pull => "pull",
            Self::Replication => "replication",
        }
    }
}

impl From<TransferClass> for TrafficClass {
    fn from(class: TransferClass) -> Self {
        match class {
            TransferClass::Pull => Self::Pull,
            TransferClass::Replication => Self::Replication,
        }
    }
}

/// The sources of an image's recent downloads at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageDownloads {
    /// The largest first.
    pub sources: Vec<DownloadSource>,
    /// Bytes that came from sites behind the same uplink.
    pub saved_on_uplink: u64,
    /// Bytes of layers that were rebuilt from earlier versions, less those of their recipes.
    #[serde(default)]
    pub saved_by_deltas: u64,
    /// The layers that came without a delta.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub whole_layers: Vec<WholeLayer>,
    /// Earlier downloads may be forgotten. In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
}

/// A layer that came without a delta.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WholeLayer {
    pub digest: String,
    pub size: u64,
    pub reason: String,
}

/// The bytes of an image that came from one source, over one link and in one class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DownloadSource {
    /// The name of the site or upstream.
    pub source: String,
    pub link: TrafficLink,
    /// Null if it is not known.
    pub class: Option<TrafficClass>,
    pub bytes: u64,
}
