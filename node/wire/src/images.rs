//! Where an image is and how it gets here: the sites that hold it, prefetching, and the plan for a pull.

use protocol::Digest;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
    /// Why the site does not have the complete image.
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
}

/// How the node would answer a pull of a tag.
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
    /// The node's next step, in words.
    pub then: String,
}

/// An upstream that a pull could use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PullUpstream {
    pub name: String,
    /// Whether it is skipped for a while after failures.
    pub left_alone: bool,
}
