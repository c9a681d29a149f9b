//! Images in use: the named sets that clusters and hosts report to their site, and the sites at which an image runs.

use std::collections::BTreeMap;
use std::fmt;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The most entries of one report.
pub const MAX_IMAGES: usize = 5000;

/// The most bytes of an image's name.
pub const MAX_IMAGE_NAME: usize = 512;

/// A report, which replaces the set of its name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageSetReq {
    pub images: Vec<ReportedImage>,
    /// The platforms of the machines, such as `linux/amd64`. None means all platforms of each image.
    #[serde(default)]
    pub platforms: Vec<String>,
    /// Further names under which the machines reach this node, as `HOST[:PORT]`.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The registries for which the machines log in at this node. A private cache counts only for these.
    #[serde(default)]
    pub private_registries: Vec<String>,
    /// The time until the next report. The set is stale after three times as long. Null for a fixed list.
    pub interval_seconds: Option<u32>,
}

/// An image as a pod or a container names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReportedImage {
    /// Such as `nginx:1.27` or `registry.example.org/shop/till@sha256:…`.
    pub image: String,
    /// The manifest or index that runs under this name. The tag may have moved since.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
}

/// A set, and the state of its images at this site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageSet {
    pub name: String,
    /// The account that sent the last report.
    pub reporter: String,
    /// The time of the last report, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub reported: Timestamp,
    pub platforms: Vec<String>,
    pub figures: InUseFigures,
    /// The number of versions that have left the set and are still kept, for rollbacks.
    pub kept_for_rollback: u64,
    /// Those that can't be pulled come first. A list of sets has only the first 100 of these.
    pub images: Vec<ImageInUse>,
}

/// The sets of a site that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageSets {
    /// An image counts once, however many sets have it.
    pub figures: InUseFigures,
    pub sets: Vec<ImageSet>,
}

/// The state of one image of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageInUse {
    /// The name as it was reported.
    pub image: String,
    /// The repository that serves it here; null if there is none.
    pub repository: Option<String>,
    pub state: InUseState,
    /// Null if it can be pulled.
    pub reason: Option<String>,
    /// Names the clients that can't pull it although others can; otherwise null.
    pub warning: Option<String>,
}

/// The outcome of a pull without the uplink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum InUseState {
    /// It fails.
    Unavailable,
    /// It fails until the first attempt to fetch the image has ended.
    Fetching,
    /// It succeeds.
    Pullable,
}

/// The images in use, counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InUseFigures {
    pub total: u64,
    /// Those that can be pulled without the uplink.
    pub pullable: u64,
    /// Those of the others whose first download has not ended.
    pub fetching: u64,
    /// Whether reports have stopped, so that other images may be in use by now.
    pub stale: bool,
}

impl InUseFigures {
    /// The number of images that can't be pulled, and are not just being fetched.
    pub const fn unavailable(&self) -> u64 {
        self.total.saturating_sub(self.pullable).saturating_sub(self.fetching)
    }
}

impl fmt::Display for InUseFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let images = if self.total == 1 { "image" } else { "images" };
        let stale = if self.stale { ", by a stale report" } else { "" };
        write!(f, "{} of {} {images} in use can be pulled without the uplink{stale}", self.pullable, self.total)
    }
}

/// The figures that a site last sent to this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteInUse {
    /// They are also stale while the site is not online.
    pub figures: InUseFigures,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub as_of: Timestamp,
}

/// The sites at which images are in use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageUsage {
    /// The names of sites, by the digest of an index, of a platform's manifest or of a blocked layer.
    pub sites: BTreeMap<String, Vec<String>>,
    /// The number of sites that are known to have sets.
    pub reporting: u64,
    /// Sites that are offline or did not answer, or whose reports have stopped. Any image may be in use there.
    pub unknown: Vec<String>,
    /// Sites to which nothing reports its images.
    pub without_reports: Vec<String>,
}

/// The images in use that have critical findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CriticalImagesInUse {
    /// Those at the most sites first.
    pub images: Vec<CriticalImage>,
    /// The number of further ones.
    pub more: u64,
    /// The number of manifests in use that have no verdict, and so may have any finding.
    pub unscanned: u64,
    /// The number of sites whose images in use are known.
    pub known_sites: u64,
    /// The number of other sites: nothing reports their images, or the reports have stopped.
    pub unknown_sites: u64,
}

/// An image with critical findings, and the sites that use it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CriticalImage {
    /// With the project's name.
    pub repository: String,
    pub digest: String,
    /// Its tags, and those of the indexes that name it.
    pub tags: Vec<String>,
    /// The number of critical findings.
    pub critical: u64,
    /// The IDs of the first five.
    pub cves: Vec<String>,
    pub site_count: u64,
    /// The first five.
    pub sites: Vec<String>,
}
