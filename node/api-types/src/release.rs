//! Releases: moving a tag, taking it back, and the version that each site serves.

use std::collections::BTreeMap;

use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use crate::content::NativeReportSummary;
use crate::fingerprint::Fingerprint;
use crate::sites::SiteState;
use crate::{Ignored, JsonSchema, Time};

/// The repository of the program's own image.
pub const PROGRAM_REPOSITORY: &str = "system/portolan";
/// The tag that sites with `upgrade.keys` run. A site serves it once it has confirmed that version.
pub const PROGRAM_TAG: &str = "stable";

/// The upgrade of a node's own program.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeStatus {
    /// The confirmed version. During a trial it is the previous one.
    pub version: String,
    /// The image of that version, if it is known.
    #[schemars(with = "Option<String>")]
    pub image: Option<Digest>,
    /// The image that the tag names for this site.
    #[schemars(with = "Option<String>")]
    pub wanted: Option<Digest>,
    pub state: UpgradeState,
    /// The reason why the node does not run `wanted`.
    pub reason: Option<String>,
    /// The last output of a version that failed.
    pub last_lines: Vec<String>,
    /// Whether the image of the confirmed version is blocked.
    #[serde(default)]
    pub is_blocked: bool,
}

/// The progress of an upgrade. `refused` is an order to run an older version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum UpgradeState {
    Current,
    #[default]
    Waiting,
    Trial,
    Refused,
    Failed,
}

/// Moves a tag.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TagMoveReq {
    /// A tag or digest of the same repository.
    pub to: String,
    /// A selector: only these sites serve the version. It needs `release:create`.
    pub at: Option<String>,
    /// With `at`: a hold, which needs a system administrator, or a canary. By default, a system administrator who names
    /// the tag's own version orders a hold.
    pub hold: Option<bool>,
    pub dry_run: Option<bool>,
    /// That of the dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

/// Takes a tag back.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TagRollbackReq {
    /// A tag or digest to go back to, in place of the previous version.
    pub to: Option<String>,
    /// Ends the override with this selector instead. It needs `release:create`, and for a hold a system administrator.
    pub at: Option<String>,
    pub dry_run: Option<bool>,
    /// That of the dry run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

/// The result of a move or a rollback.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagChange {
    pub repository: String,
    pub tag: String,
    #[schemars(with = "Option<String>")]
    pub from: Option<Digest>,
    #[schemars(with = "Option<String>")]
    pub to: Option<Digest>,
    /// The other tags of these digests.
    pub versions: BTreeMap<String, Vec<String>>,
    /// The sites that follow the change.
    pub sites: Vec<String>,
    /// The sites that it is meant for, but that an override keeps at another version.
    pub unreached: Vec<String>,
    /// Whether the tag waits for a gate, and has not moved yet.
    pub pending: bool,
    /// Sentences on overrides that end or stay.
    pub notes: Vec<String>,
    /// The other canaries, which go on.
    #[serde(default)]
    pub canaries: Vec<RunningCanary>,
    #[serde(default)]
    pub fingerprint: Option<Fingerprint>,
}

/// A canary that a change leaves as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunningCanary {
    /// A tag of its version, or the digest.
    pub version: String,
    /// Its sites, in words.
    pub sites: String,
    /// Its selector, for a caller who may end it.
    pub at: Option<String>,
}

/// A tag at all sites of its project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagSites {
    pub repository: String,
    pub tag: String,
    /// The version for sites without an override.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// The version to which a rollback goes.
    #[schemars(with = "Option<String>")]
    pub previous: Option<Digest>,
    /// The other tags of the digests in this response.
    pub versions: BTreeMap<String, Vec<String>>,
    /// Empty unless the caller has `release:create`.
    pub overrides: Vec<TagOverrideInfo>,
    pub sites: Vec<TagSite>,
}

/// A tag at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagSite {
    pub site: String,
    /// Empty if the site has no label `region`.
    #[serde(default)]
    pub region: String,
    pub state: TagSiteState,
    pub site_state: SiteState,
    #[schemars(with = "Option<String>")]
    pub expected: Option<Digest>,
    /// Whether `expected` comes from an override.
    pub overridden: bool,
    pub override_id: Option<u32>,
    /// The result of a pull there; null if it fails, or if the site did not answer.
    #[schemars(with = "Option<String>")]
    pub served: Option<Digest>,
    /// For a site that did not answer: the result of a pull by its last report.
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    pub last_served: Option<Digest>,
    /// Whether `served` or `last_served` was withdrawn by a rollback.
    #[serde(default)]
    pub withdrawn: bool,
    /// Whether `served` can be pulled without the uplink.
    pub stored: bool,
    pub reason: Option<String>,
    /// In milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub last_contact: Option<Timestamp>,
    /// The versions of the repository that its machines report; null without reports, an answer, or `log:list`.
    #[schemars(with = "Option<Vec<String>>")]
    pub in_use: Option<Vec<Digest>>,
    /// Whether those reports have stopped.
    pub in_use_stale: bool,
    /// The time of the report that stands in for an answer of the site, in milliseconds since 1970.
    #[serde(default)]
    #[schemars(with = "Option<u64>")]
    pub as_of: Option<Timestamp>,
}

/// Whether a site serves the expected version. Only the program's own tag has `unmanaged` sites, which do not upgrade
/// themselves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TagSiteState {
    Failing,
    Offline,
    Unknown,
    Changing,
    Serving,
    Unmanaged,
}

/// Creates or changes a tag override. An absent field stays.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TagOverrideReq {
    pub name: Option<String>,
    /// Without the project.
    pub repository: Option<String>,
    pub tag: Option<String>,
    pub digest: Option<String>,
    /// A selector, such as `shop-1,region=north`.
    pub sites: Option<String>,
    /// Where overrides overlap, one with the site's exact name wins, and then the higher priority.
    pub priority: Option<u32>,
    /// Whether it stays when the whole tag is moved to its version, or back from it.
    pub hold: Option<bool>,
    pub id: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A tag override. Its fields are described in `TagOverrideReq`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagOverrideInfo {
    pub id: u32,
    pub name: String,
    pub repository: String,
    pub tag: String,
    pub digest: String,
    pub sites: String,
    pub priority: u32,
    pub hold: bool,
    pub creation_time: Time,
    pub update_time: Time,
}

/// The blocks, scans and reach of a tag's image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TagStatus {
    pub blocked: bool,
    /// The reason why a block or a gate refuses it.
    pub refusal: Option<String>,
    pub immutable: bool,
    /// The number of the tag's overrides.
    pub overrides: u64,
    pub scan_overview: Option<BTreeMap<String, NativeReportSummary>>,
    /// For administrators, if a replication policy sends the image.
    pub reach: Option<TagReach>,
}

/// The sites that have reported an image as stored, of those to which policies send it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TagReach {
    pub stored: u64,
    pub total: u64,
}

/// An artifact that was copied from another repository under one tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Promotion {
    #[schemars(with = "String")]
    pub digest: Digest,
    /// Whether the tag waits until the artifact passes the project's gates.
    pub pending: bool,
}
