//! The location of an image and its way here: the sites that hold it, prefetching, and the plan for a pull.

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;
use crate::placement::LastKnownCopy;

/// The sites that hold an image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageHolders {
    /// The digest of the image. A node always sets it.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// Sites that hold the complete image.
    pub complete: Vec<String>,
    /// Sites of the project that lack all or part of the image.
    pub incomplete: Vec<String>,
    /// Sites of the project that did not answer.
    pub silent: Vec<String>,
    /// The number of the complete sites, and of the silent ones whose last report has the image.
    #[serde(default)]
    pub stored: u64,
    /// Details for each site.
    pub sites: Vec<ImageHolder>,
}

/// The state of an image at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageHolder {
    pub site: String,
    /// `whole`, `partly`, `lacks` or `away`. Administrators also see sites that do not receive the project, as `lacks`.
    pub state: String,
    /// For a site that is away: seconds since it was last seen.
    pub seen: Option<u64>,
    /// For a site that is away: its last report, if that names the image.
    #[serde(default)]
    pub last_known: Option<LastKnownCopy>,
    /// The reason why the site does not have the complete image.
    pub reason: Option<String>,
}

/// The result of prefetching an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PrefetchReport {
    pub manifests: u64,
    /// Blobs downloaded.
    pub blobs: u64,
    /// Bytes downloaded.
    pub bytes: u64,
    /// Blobs that were already present.
    pub here: u64,
    /// The number of the project's platforms for which the index has no image.
    #[serde(default)]
    pub missing_platforms: u64,
}

/// The node's plan for answering a pull of a tag.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullExplanation {
    pub image: String,
    /// The project's upstreams, in the order in which they are tried.
    pub upstreams: Vec<PullUpstream>,
    /// The digest that an upstream last reported for the tag.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// The age of that report.
    pub asked_seconds_ago: Option<u64>,
    /// Whether that manifest is cached. Always true in a project without upstreams.
    pub is_here: bool,
    /// Whether a client that starts empty can pull the tag's newest version from this site's disk.
    #[serde(default)]
    pub is_whole: bool,
    /// The earlier version that is served while the newest can't be fetched.
    #[schemars(with = "Option<String>")]
    #[serde(default)]
    pub fallback: Option<Digest>,
    /// The result with the uplink, as far as this site knows without fetching.
    pub online: Option<PullPrediction>,
    /// The result without the uplink.
    pub offline: Option<PullPrediction>,
    /// The same for each platform of the index that is served then, also for those that nobody pulls here.
    #[serde(default)]
    pub platforms: Vec<PlatformPrediction>,
    /// The node's next step, in words.
    pub then: String,
    /// Since when this site is cut off, and which sites of the project are offline. Sites are named only after a log-in.
    pub outage: Option<String>,
    /// The sources of the image's recent downloads at this site. Null unless the caller is an administrator.
    pub downloads: Option<super::traffic::ImageDownloads>,
}

/// The result of a pull by one platform.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlatformPrediction {
    pub platform: String,
    /// The result without the uplink.
    pub offline: PullPrediction,
}

/// An upstream that a pull could use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullUpstream {
    pub name: String,
    /// Whether it is skipped for a while after failures.
    pub left_alone: bool,
}

/// Tags and images that an outage affects at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutageStatus {
    /// The number of tags whose last pull got an earlier version.
    pub stale_tags: u64,
    /// The first few of them.
    pub stale: Vec<StaleTag>,
    /// The number of images that were pulled here and still lack layers.
    pub incomplete_images: u64,
    /// The first few of them.
    pub incomplete: Vec<IncompleteImage>,
}

/// A tag that is served at an earlier version, because the newest can't be fetched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StaleTag {
    /// `PROJECT/REPOSITORY:TAG`.
    pub image: String,
    #[schemars(with = "String")]
    pub served: Digest,
    #[schemars(with = "String")]
    pub newest: Digest,
    /// The first such pull since the node started, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
}

/// An image whose remaining layers the site fetches in the background.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IncompleteImage {
    /// `PROJECT/REPOSITORY@DIGEST`.
    pub image: String,
    /// The time of the pull, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub since: Timestamp,
    /// The obstacle of the last attempt; null before there was one.
    pub obstacle: Option<String>,
}

/// The result of a pull by the platforms in use at a site, or by all while none is known: a digest, or else a cause.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullPrediction {
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// `absent`, `excluded`, `catching_up`, `blocked`, `refused`, `no_platform`, or `not_stored`, which a pull with the uplink may mend.
    /// With the uplink also `upstream_limited`, `upstream_refuses` or `upstream_failing`.
    pub cause: Option<String>,
    /// The cause in words.
    pub reason: Option<String>,
}
