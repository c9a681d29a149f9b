//! Bundles: files that carry records and images to sites without a connection.

use serde::{Deserialize, Serialize};

use crate::{JsonSchema, Time};

/// The content of a bundle to export. At least one of `site`, `policies` and `images` is needed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct BundleExportReq {
    /// The receiver. It gets the records it lacks and, unless `policies` or `images` are given, the images that
    /// policies want there.
    pub site: Option<String>,
    /// Names of replication policies, as `NAME` or `PROJECT/NAME`.
    pub policies: Vec<String>,
    /// `PROJECT/REPOSITORY`, optionally with `:TAG` or `@DIGEST`. Repositories and tags may have wildcards.
    pub images: Vec<String>,
    /// Assume that the receiver has nothing.
    pub full: bool,
}

/// Confirms that an exported bundle was stored completely, so that later bundles leave its content out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BundleWrittenReq {
    /// The SHA-256 digest of the bundle's `portolan/statement.json`.
    pub id: String,
}

/// A bundle, and what an export or import has to say about it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BundleReport {
    /// The SHA-256 digest of its statement.
    pub id: String,
    /// The site that exported it.
    pub exporter: String,
    /// The site that it is for; none if any site of the mesh may import it.
    pub receiver: Option<String>,
    /// Its number among the bundles of this exporter for this receiver.
    pub sequence: u64,
    pub created: Time,
    /// The length of the file.
    pub bytes: u64,
    /// Bytes of layers that are rebuilt from earlier versions, less those of their recipes.
    #[serde(default)]
    pub saved_by_deltas: u64,
    /// Images of which it holds at least a part.
    pub images: u64,
    pub contents: BundleCounts,
    /// For an import: what this site did not have before.
    pub new: Option<BundleCounts>,
    /// Requested items that were left out, each with the reason.
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

/// Records, manifests and blobs, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BundleCounts {
    pub records: u64,
    pub manifests: u64,
    pub blobs: u64,
}
