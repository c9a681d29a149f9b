//! The fleet at a glance: the rollout of an image, and the list of sites.

use protocol::Timestamp;
use serde::{Deserialize, Serialize};

use super::in_use::SiteInUse;
use super::overview::acknowledgements::Acknowledgement;
use super::sites::{SiteOverview, SiteState};
use crate::JsonSchema;

/// The progress of one image across the sites. The six numbers of sites add up to `total`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// With the project's name.
    pub repository: String,
    /// The tag for which the sites are counted; for a digest, one of its tags.
    pub tag: Option<String>,
    /// The image's first tags.
    #[serde(default)]
    pub tags: Vec<String>,
    pub digest: String,
    /// The size for the platforms that the sites get; null if it is unknown.
    pub bytes: Option<u64>,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub pushed: Timestamp,
    /// The replication policies that send it to sites. Empty unless the caller is an administrator.
    pub policies: Vec<String>,
    /// Whether policies or a selector chose the sites. Otherwise all sites of the project are counted.
    pub targeted: bool,
    pub total: u64,
    pub stored: u64,
    pub copying: u64,
    pub waiting: u64,
    pub failing: u64,
    pub offline: u64,
    pub unknown: u64,
    /// Those of the sites that serve a withdrawn version under a tag of the image. None of them counts as stored.
    #[serde(default)]
    pub withdrawn: u64,
    /// By state, the most serious first.
    pub sites: Vec<RolloutSite>,
    /// The same numbers for each region, by name.
    #[serde(default)]
    pub regions: Vec<RegionRollout>,
    /// The number of regions in which one of the sites stores the image. A site without the label `region` is in none.
    #[serde(default)]
    pub stored_regions: u64,
}

/// The sites of a rollout in one region. The six numbers add up to `total`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegionRollout {
    /// Empty for the sites without the label `region`.
    pub region: String,
    pub total: u64,
    pub stored: u64,
    pub copying: u64,
    pub waiting: u64,
    pub failing: u64,
    pub offline: u64,
    pub unknown: u64,
    /// Those of the sites that serve a withdrawn version under a tag of the image.
    #[serde(default)]
    pub withdrawn: u64,
}

/// An image at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RolloutSite {
    pub site: String,
    /// Empty if the site has no label `region`.
    #[serde(default)]
    pub region: String,
    pub state: RolloutState,
    pub site_state: SiteState,
    /// The version that a tag override gives this site. The state is about that version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub override_digest: Option<String>,
    /// Whether it serves a withdrawn version under a tag of the image.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
    /// Null if the image is stored.
    pub reason: Option<String>,
    /// In milliseconds since 1970; null if there was none.
    #[schemars(with = "Option<u64>")]
    pub last_contact: Option<Timestamp>,
    /// Null if it is unknown. With `as_of`, an estimate.
    pub missing_bytes: Option<u64>,
    /// The rate of a download, in the site's last report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_per_second: Option<u64>,
    /// The end of the wait, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub until: Option<Timestamp>,
    /// The time of the report that stands in for an answer of the site, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub as_of: Option<Timestamp>,
}

/// The state of an image at a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    Failing,
    Offline,
    Unknown,
    Waiting,
    Copying,
    Stored,
}

/// The newest images that replication policies send to sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecentRollouts {
    /// The newest first. Each lists only the first five sites that do not store the image.
    pub rollouts: Vec<Rollout>,
    /// The running canaries and holds, the newest first.
    #[serde(default)]
    pub overrides: Vec<OverrideRollout>,
    /// The number of older ones that are left out.
    #[serde(default)]
    pub more_overrides: u64,
}

/// A canary or a hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OverrideRollout {
    /// The selector of its sites.
    pub at: String,
    pub hold: bool,
    /// The other tags of its version.
    pub version_tags: Vec<String>,
    /// Its version at its sites, with the first five that do not serve it. `pushed` is the time of the override.
    pub rollout: Rollout,
}

/// The sites that match a request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteList {
    /// The number of sites before the filters.
    pub total: u64,
    /// The replication of those sites.
    #[serde(default)]
    pub replication: StandingCounts,
    pub sites: Vec<ListedSite>,
}

/// Sites by their standing. Those with the standing `none` are not counted, and the four numbers add up to `total`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandingCounts {
    /// The most serious standing.
    pub state: SiteReplicationState,
    pub total: u64,
    pub complete: u64,
    pub behind: u64,
    pub failing: u64,
    pub unknown: u64,
}

/// A site with its state, version and replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ListedSite {
    #[serde(flatten)]
    pub overview: SiteOverview,
    pub state: SiteState,
    /// The last known version of Portolan.
    pub version: Option<String>,
    pub replication: SiteReplication,
    /// Null if no figures have arrived. Only authorities receive those of other sites.
    #[serde(default)]
    pub in_use: Option<SiteInUse>,
    /// Null before the site's first report, and at a site that is no authority.
    #[serde(default)]
    pub report: Option<LastSiteReport>,
    /// Only if the request asks for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<SiteCondition>,
}

/// The verdict on a site as a whole: on its contact, its problems and its replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteCondition {
    pub mark: SiteMark,
    /// The titles of its problems, without those that its state or its figure of images in use tells.
    pub troubles: Vec<String>,
    /// Set while the site is expected to be offline.
    pub closed: Option<Acknowledgement>,
}

/// The most serious thing that holds for a site. `closed` is offline as expected. A removed site is `unknown`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SiteMark {
    Error,
    Offline,
    Warning,
    Behind,
    Unknown,
    Copying,
    Closed,
    Good,
}

/// The last report that a site sent.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastSiteReport {
    /// The time when it arrived, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub as_of: Timestamp,
    /// Whether a newer one should have arrived by now.
    pub overdue: bool,
    /// Whether it leaves out images in use or tags.
    pub truncated: bool,
    /// The sites whose leaf it is.
    pub hubs: Vec<String>,
    /// In bytes; null right after the site has started.
    pub disk_used: Option<u64>,
    pub disk_total: Option<u64>,
    /// The last error that needs an operator; empty if there is none.
    pub last_error: String,
}

impl From<SiteOverview> for ListedSite {
    fn from(overview: SiteOverview) -> Self {
        let version = overview.status.as_ref().map(|status| status.version.clone());
        let (replication, in_use, report) = Default::default();
        Self { state: overview.state(), version, replication, in_use, report, condition: None, overview }
    }
}

impl ListedSite {
    /// The used and the total bytes of its disk: by its own status while that arrives, else by its report.
    pub fn disk(&self) -> Option<(u64, u64)> {
        let stated = self.overview.status.as_ref().map(|it| (it.disk_used, it.disk_total));
        let reported = self.report.as_ref().and_then(|it| it.disk_used.zip(it.disk_total));
        stated.filter(|_| self.overview.fresh && self.overview.hearsay.is_none()).or(reported).or(stated)
    }
}

/// The sums of a site's enabled replication policies. In `wanted`, an image counts once for each policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteReplication {
    pub state: SiteReplicationState,
    pub wanted: u64,
    /// Wanted images that the site has not reported as stored; null if the number is unknown.
    pub missing_images: Option<u64>,
    pub missing_bytes: Option<u64>,
    /// Whether it was downloading for a policy, by its last report.
    #[serde(default)]
    pub copying: bool,
    /// Whether it serves a withdrawn version of a tag.
    #[serde(default)]
    pub withdrawn: bool,
    /// The time of the oldest report used, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub as_of: Option<Timestamp>,
}

/// The standing of a site with a policy, or the most serious among all its policies and tags. `behind` includes a site that
/// has not learned of a moved tag. `none` means that no enabled policy selects it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SiteReplicationState {
    Failing,
    Behind,
    #[default]
    Unknown,
    Complete,
    None,
}

/// A change of the projects that a site carries. Each is a name, a prefix with `*`, or `*` for all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteProjectsReq {
    pub site: String,
    /// Replaces the list, before `add` and `remove` apply.
    pub projects: Option<Vec<String>>,
    pub add: Option<Vec<String>>,
    pub remove: Option<Vec<String>>,
}

/// The projects that a site carries.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CarriedProjects {
    pub site: String,
    pub projects: Vec<String>,
    /// Projects that were taken from it, until it has stopped serving them and handed over their last copies.
    pub leaving_projects: Vec<String>,
}

/// A new name for a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RenameSiteReq {
    pub site: String,
    pub name: String,
    /// Rename the site although rules or settings depend on its name.
    pub force: Option<bool>,
}
