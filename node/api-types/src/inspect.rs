//! The parts of an image and their origins, and the usage of upstreams and projects.

use std::collections::BTreeMap;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::traffic::{TrafficClass, TrafficLink};
use crate::JsonSchema;

/// A manifest with its configuration and layers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageContents {
    #[schemars(with = "String")]
    pub digest: Digest,
    pub media_type: String,
    /// The manifest, as JSON text.
    pub manifest: String,
    /// Null for an index.
    pub config: Option<ImageConfig>,
    /// In the manifest's order. Empty for an index.
    pub layers: Vec<ImageLayer>,
    /// The manifest that this one refers to.
    #[schemars(with = "Option<String>")]
    pub subject: Option<Digest>,
}

/// The configuration blob of a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageConfig {
    #[schemars(with = "String")]
    pub digest: Digest,
    pub media_type: String,
    pub size: u64,
    /// Its JSON text. Null if it is not JSON, is larger than 1 MiB, or can't be fetched at the moment.
    pub text: Option<String>,
}

/// A layer of a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageLayer {
    #[schemars(with = "String")]
    pub digest: Digest,
    pub media_type: String,
    pub size: u64,
    pub annotations: BTreeMap<String, String>,
    /// Whether this site stores it for this repository.
    pub here: bool,
    /// Whether another manifest that the caller may pull has it too, as far as this site knows.
    pub shared: bool,
    /// Its way to this site, if that is known.
    pub origin: Option<ContentOrigin>,
}

/// The origin of content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContentOrigin {
    pub kind: OriginKind,
    /// The name of the site or upstream. Null for a push, while no source has answered, and if the caller may not see it.
    pub name: Option<String>,
    /// The reason why this source was chosen, in one sentence.
    pub reason: String,
}

/// The kinds of source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OriginKind {
    /// Another site of the mesh.
    Site,
    /// An upstream registry.
    Upstream,
    /// A client pushed it to this site.
    Push,
}

/// A tag with the artifact it points to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RepositoryTag {
    pub name: String,
    #[schemars(with = "String")]
    pub digest: Digest,
    /// The size of the artifact.
    pub size: u64,
    /// The time when the tag was pushed or cached, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub push_time: Timestamp,
    /// The time when it was last pulled at this site, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub pull_time: Option<Timestamp>,
    /// The type of the artifact, as in the list of artifacts: `IMAGE`, `CHART` and so on. Empty while its manifest is out of reach.
    #[serde(rename = "type")]
    pub kind: String,
    /// The media type of its manifest.
    pub media_type: String,
    /// With `with_status`, for callers who may read artifacts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<crate::release::TagStatus>,
}

/// The recent downloads of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransferList {
    /// Newest first. Content that was already on the disk has no entry, except for the last check of a cached tag.
    pub transfers: Vec<Transfer>,
    /// Whether `limit` cut the list.
    pub more: bool,
    /// The list is kept in memory and is complete from this time on, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
}

/// One download of a manifest or a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Transfer {
    /// The time when it began, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub at: Timestamp,
    pub repository: String,
    /// Null while no upstream has said which manifest a tag names.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    pub kind: TransferKind,
    /// The image that it belongs to, as `repository:tag`, or `repository@digest` if it has no tag.
    pub image: Option<String>,
    /// The size of the content; 0 while that is not known.
    pub size: u64,
    /// The bytes that an earlier download had left on the disk.
    pub resumed_at: u64,
    /// Bytes of layers that were rebuilt from earlier versions, less those of their recipes.
    #[serde(default)]
    pub saved_by_deltas: u64,
    /// The reason why a layer came whole, or from some point on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub no_delta: Option<String>,
    /// Its duration so far.
    pub millis: u64,
    pub outcome: TransferOutcome,
    /// The reason why it failed.
    pub error: Option<String>,
    pub origin: ContentOrigin,
    /// The sources that were considered, in order.
    pub tried: Vec<TriedSource>,
}

/// The kind of content in a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferKind {
    Manifest,
    Blob,
}

/// The outcome of a download.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TransferOutcome {
    Done,
    Failed,
    Running,
}

/// A source that was considered for a download.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TriedSource {
    /// The name of the site or upstream.
    pub source: String,
    /// The reason for its rank.
    pub why: String,
    /// Its answer, or the reason it was not asked.
    pub outcome: String,
    /// The bytes that it sent.
    #[serde(default)]
    pub bytes: u64,
    /// The link of its last bytes; null if it sent none.
    pub link: Option<TrafficLink>,
    /// The class of its last bytes; null if that is not known.
    pub class: Option<TrafficClass>,
}

/// The state of an upstream at this node, and its use since the node started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpstreamUsage {
    pub id: u32,
    pub name: String,
    /// By the latest request, test or probe; false while its pull limit is used up. Null if nothing is known.
    pub healthy: Option<bool>,
    /// The age of that evidence.
    pub checked_seconds_ago: Option<u64>,
    /// The reason why its last request failed.
    pub problem: Option<String>,
    /// For how much longer it is skipped after failures.
    pub paused_seconds: Option<u64>,
    /// The limit that it last reported.
    pub rate_limit: Option<UpstreamRateLimit>,
    /// Connections that are open.
    pub connections: u64,
    /// Requests sent to it.
    pub requests: u64,
    /// Requests answered from the cache. A project with several upstreams counts for its first one.
    pub hits: u64,
    /// Requests that needed an upstream, including checks of a tag.
    pub misses: u64,
    /// Bytes of blobs given to clients.
    pub served_bytes: u64,
    /// Bytes downloaded from it.
    pub fetched_bytes: u64,
    /// The bytes that clients got beyond those downloaded.
    #[serde(default)]
    pub saved_bytes: u64,
    /// The projects that use it and that the caller may see.
    pub projects: Vec<String>,
}

/// A limit on pulls that an upstream reports.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpstreamRateLimit {
    pub limit: u64,
    pub remaining: u64,
    pub window_seconds: Option<u64>,
}

/// The usage of a node's disk, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskUsage {
    /// Largest first. Content that two projects share counts for both.
    pub projects: Vec<ProjectDiskUsage>,
    /// All blobs, each counted once.
    pub blobs: u64,
    /// The part of `blobs` that is kept only so that deleted images can be restored.
    pub held: u64,
    /// Whether counting `held` stopped at its limit.
    pub held_more: bool,
    /// Collected blobs that are not yet removed.
    pub trash: u64,
    /// Unfinished uploads and downloads.
    pub uploads: u64,
    pub metadata: u64,
    pub snapshots: u64,
    pub audit: u64,
    /// The size of the file system.
    pub total: u64,
    /// Its free space.
    pub available: u64,
}

/// The room that one project takes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectDiskUsage {
    pub name: String,
    /// Whether it is a proxy cache.
    pub proxy: bool,
    /// Its bytes on this disk.
    pub stored: u64,
    /// Its storage limit.
    pub quota: Option<u64>,
    /// The bytes that count against that limit, including content at other sites.
    pub quota_used: u64,
}

/// The manifest that a tag shall point to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TagTargetReq {
    /// A manifest of the tag's repository.
    #[schemars(with = "String")]
    pub digest: Digest,
}
