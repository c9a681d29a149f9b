//! Replication policies between sites: their fields, plans, explanations and history.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::fingerprint::Fingerprint;
use crate::{Ignored, JsonSchema, Time};

/// A number of bytes, or a text with a unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "a number of bytes, or a text such as \"50GB\"")]
pub enum TypedAmount {
    Number(u64),
    Text(String),
}

/// Creates or changes a replication policy. An absent field stays. An empty list or a zero is no restriction.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyReq {
    pub name: Option<String>,
    pub description: Option<String>,
    /// Whether it fetches and prunes nothing. Its `allowed_regions` still apply.
    pub disabled: Option<bool>,
    /// For a mesh-wide policy: patterns of projects. Every site and account can read them.
    pub projects: Option<Vec<String>>,
    /// Patterns of repositories, without the project.
    pub repositories: Option<Vec<String>>,
    /// Patterns of tags.
    pub tags: Option<Vec<String>>,
    /// Patterns of tags that do not count.
    pub except_tags: Option<Vec<String>>,
    /// A range of semantic versions, such as `>=1.2 <2`.
    pub versions: Option<String>,
    /// Whether images without a tag are selected too.
    pub untagged: Option<bool>,
    /// Names of labels, all of which an image must have.
    pub labels: Option<Vec<String>>,
    /// Patterns of media types or artifact types.
    pub media_types: Option<Vec<String>>,
    /// The platforms that are fetched of an index, such as `linux/arm64`.
    pub platforms: Option<Vec<String>>,
    /// The greatest age of the push, such as `30d`.
    pub pushed_within: Option<String>,
    /// The greatest age of the last pull of the repository at the site.
    pub pulled_within: Option<String>,
    /// The number of selected images that count in each repository, the last pushed first.
    pub newest: Option<u32>,
    /// Selectors, one of which a site must meet, such as `hq` or `region=eu&tier!=test`.
    pub sites: Option<Vec<String>>,
    /// The number of selected sites in each region that hold an image.
    pub min_copies: Option<u32>,
    /// The only regions in which the bytes of its repositories may be.
    pub allowed_regions: Option<Vec<String>>,
    /// `eager` (the default), `on-pull` or `scheduled`.
    pub mode: Option<String>,
    /// A cron expression, for the mode `scheduled`.
    pub schedule: Option<String>,
    /// The times at which bytes may move, such as `Mon-Fri 22:00-06:00`.
    pub windows: Option<Vec<String>>,
    /// The time zone of windows and schedule. Default: UTC.
    pub time_zone: Option<String>,
    /// From 0 to 1000. Higher numbers are fetched first.
    pub priority: Option<i32>,
    /// The most bytes per second that a site fetches for it, or a text such as `5MB/s` or `20Mbit/s`.
    pub rate: Option<TypedAmount>,
    /// The most bytes that a site fetches for it in a calendar month, or a text such as `50GB`.
    pub monthly_bytes: Option<TypedAmount>,
    /// Whether its sites drop the images of its repositories that no policy wants there.
    pub prune: Option<bool>,
    /// `g` for the whole mesh, `p` for the project `project_id`.
    pub scope: Option<String>,
    pub project_id: Option<i64>,
    /// That of the plan.
    pub fingerprint: Option<Fingerprint>,
    pub id: Option<Ignored>,
    pub selects: Option<Ignored>,
    pub places: Option<Ignored>,
    pub moves: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A replication policy. Its fields are described in `PolicyReq`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyInfo {
    pub id: u32,
    pub name: String,
    pub description: String,
    /// Its images, in one line.
    pub selects: String,
    /// Its sites, in one line.
    pub places: String,
    /// Its mode and limits, in one line.
    pub moves: String,
    pub disabled: bool,
    pub projects: BTreeSet<String>,
    pub repositories: BTreeSet<String>,
    pub tags: BTreeSet<String>,
    pub except_tags: BTreeSet<String>,
    pub versions: String,
    pub untagged: bool,
    pub labels: BTreeSet<String>,
    pub media_types: BTreeSet<String>,
    pub platforms: BTreeSet<String>,
    pub pushed_within: String,
    pub pulled_within: String,
    pub newest: u32,
    pub sites: BTreeSet<String>,
    pub min_copies: u32,
    pub allowed_regions: BTreeSet<String>,
    pub mode: String,
    pub schedule: String,
    pub windows: BTreeSet<String>,
    pub time_zone: String,
    pub priority: i32,
    pub rate: u64,
    pub monthly_bytes: u64,
    pub prune: bool,
    pub scope: String,
    pub project_id: u32,
    pub creation_time: Time,
    pub update_time: Time,
}

/// Asks for a plan. With neither `id` nor `policy` it is that of all saved policies.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyPlanReq {
    /// A saved policy.
    pub id: Option<u32>,
    /// A dry run: the body that would create a policy or, with `id`, change that one. Nothing is saved.
    pub policy: Option<PolicyReq>,
    /// Whether other sites are not asked what they hold. Their `missing_bytes` are then null.
    pub offline: bool,
    /// A job that has succeeded, whose plan is returned. The other fields are then ignored.
    pub job: Option<String>,
}

/// The placement that policies call for, and the transfers that it needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyPlan {
    /// The names of the policies.
    pub policies: Vec<String>,
    /// The repositories in which they select an image.
    pub repositories: u64,
    /// The images that they place at one site or more.
    pub images: u64,
    /// The bytes of one copy of those images. A shared layer counts once.
    pub bytes: u64,
    /// The sum of `missing_bytes` of the sites that answered.
    pub missing_bytes: u64,
    /// The sites that get or drop something, by name.
    pub sites: Vec<PlannedSite>,
    /// The first 100 images.
    pub sample: Vec<PlannedImage>,
    /// Whether the request's time ran out, so that the figures cover only a part.
    pub truncated: bool,
    /// The job that computes the whole plan, after a request with `background`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job: Option<String>,
    /// Warnings about probable mistakes, in sentences.
    pub warnings: Vec<String>,
    /// Covers the policy, and the images that sites would prune. Only an authority gives one, for a whole plan of one policy.
    #[serde(default)]
    pub fingerprint: Option<Fingerprint>,
}

/// One site in a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedSite {
    pub site: String,
    pub region: String,
    /// The images that belong there.
    pub images: u64,
    /// Their bytes. A shared layer counts once.
    pub bytes: u64,
    /// The number of them that it does not hold whole; null if it was not asked or did not answer.
    pub missing_images: Option<u64>,
    /// The bytes that it has to fetch, as whole layers.
    pub missing_bytes: Option<u64>,
    /// The share of its policies' bytes that deltas saved in the month of its last report; null if they saved none.
    pub saved_percent: Option<u64>,
    /// The images of which it holds layers that it would drop.
    pub pruned_images: Option<u64>,
    /// The bytes that this would free.
    pub pruned_bytes: Option<u64>,
    /// Whether these are upper bounds, because a policy places only what is pulled at the site.
    pub depends_on_pulls: bool,
}

/// One image in a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedImage {
    pub repository: String,
    pub digest: String,
    /// Its first tags.
    pub tags: Vec<String>,
    /// With its signatures and other accessories.
    pub bytes: u64,
    /// At how many sites it belongs.
    pub copies: u64,
    /// The first 10 of them.
    pub sites: Vec<String>,
}

/// The part of an image that a site holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum HeldState {
    /// All that the policies want there; where none does, all platforms.
    Whole,
    Partly,
    /// No layer.
    Lacks,
    /// The site did not answer, or residency keeps its answer from this site.
    #[default]
    Away,
}

/// One page of the matrix of images and sites.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementMatrix {
    /// The columns, by name.
    pub sites: Vec<MatrixSite>,
    /// The number of sites that the selector matches, of which `sites` are those from `site_offset` on.
    pub total_sites: u64,
    /// The images that a policy selects, by repository and then the last pushed first.
    pub images: Vec<MatrixImage>,
    /// The value of `after` for the next page; null after the last.
    pub next: Option<String>,
}

/// A column of the matrix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixSite {
    pub site: String,
    pub region: String,
    pub labels: BTreeMap<String, String>,
}

/// A row of the matrix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixImage {
    pub repository: String,
    pub digest: String,
    /// Its first tags.
    pub tags: Vec<String>,
    pub bytes: u64,
    /// One for each of `sites`.
    pub cells: Vec<MatrixCell>,
}

/// One image at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MatrixCell {
    /// The policies that want it there.
    pub wanted_by: Vec<String>,
    /// Whether they want it only after a pull there.
    pub depends_on_pulls: bool,
    /// Whether its bytes may not be there, by residency or by the site's grant.
    pub forbidden: bool,
    pub held: HeldState,
    /// Set if the site did not answer, and its last report on a policy covers the image.
    pub last_known: Option<LastKnownCopy>,
    /// The reason why a gate or a block refuses its pull.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// An image at a site that does not answer, by the site's last report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LastKnownCopy {
    /// False also if the image was pushed after the report.
    pub held: bool,
    /// The time of the report, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub as_of: protocol::Timestamp,
}

/// The reason why an image is at some sites and not at others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhyHeld {
    pub repository: String,
    pub digest: String,
    pub tags: Vec<String>,
    /// The only regions in which its bytes may be; null for any.
    pub allowed_regions: Option<BTreeSet<String>>,
    pub sites: Vec<WhyHeldAt>,
}

/// The same for one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WhyHeldAt {
    pub site: String,
    pub region: String,
    /// Whether a policy assigns the image to the site.
    pub wanted: bool,
    pub held: HeldState,
    /// Set if the site did not answer, and its last report on a policy covers the image.
    #[serde(default)]
    pub last_known: Option<LastKnownCopy>,
    /// Whether a client pushed the image there.
    pub pushed_here: bool,
    /// The decision of each policy of the repository, those that want the image first.
    pub reasons: Vec<PlacementReason>,
}

/// The decision of one policy on one image at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementReason {
    pub policy: String,
    pub wanted: bool,
    /// With `min_copies`: the place of the site among the selected sites of its region, from 1.
    pub rank: Option<u64>,
    /// In words.
    pub reason: String,
}

/// One version of a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyVersion {
    /// Its number among the versions that had this name, from 1.
    pub version: u64,
    /// The id of the policy.
    pub id: u32,
    pub time: Time,
    /// The account that wrote it.
    pub actor: String,
    /// The site that wrote it.
    pub site: String,
    /// `created`, `changed` or `deleted`.
    pub action: String,
    /// Whether no later version replaces it.
    pub current: bool,
    /// The fields that differ from the version before.
    pub changes: Vec<PolicyFieldChange>,
    /// The policy; null for a deletion. To roll back, send it as an update, or create it if the policy is deleted.
    pub policy: Option<PolicyInfo>,
}

/// A field before and after a change, in words. An empty text is the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyFieldChange {
    pub field: String,
    pub before: String,
    pub after: String,
}
