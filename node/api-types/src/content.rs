//! Repositories, artifacts and what hangs on them, on the wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Ignored, Time};
use crate::JsonSchema;

/// A repository.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Repository {
    pub id: i64,
    pub project_id: i64,
    pub name: String,
    pub description: String,
    pub artifact_count: i64,
    pub pull_count: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub creation_time: Option<Time>,
    pub update_time: Time,
}

/// A change to a repository. Only the description can be set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RepositoryReq {
    pub id: Option<Ignored>,
    pub project_id: Option<Ignored>,
    pub name: Option<Ignored>,
    pub description: Option<String>,
    pub artifact_count: Option<Ignored>,
    pub pull_count: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// A manifest and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Artifact {
    pub id: i64,
    #[serde(rename = "type")]
    pub kind: String,
    pub media_type: String,
    pub manifest_media_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    pub project_id: i64,
    pub repository_id: i64,
    pub repository_name: String,
    pub digest: String,
    pub size: i64,
    pub icon: String,
    pub push_time: Time,
    /// Portolan only, for a copy: when it was pushed or built at its source. Rules take its age from this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_push_time: Option<Time>,
    pub pull_time: Time,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extra_attrs: Option<BTreeMap<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
    pub references: Vec<Reference>,
    pub tags: Vec<Tag>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addition_links: Option<BTreeMap<String, AdditionLink>>,
    pub labels: Vec<Label>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scan_overview: Option<BTreeMap<String, NativeReportSummary>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sbom_overview: Option<SbomOverview>,
    pub accessories: Vec<Accessory>,
    pub inherited_accessories: Vec<Accessory>,
}

/// A tag.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Tag {
    pub id: i64,
    pub repository_id: i64,
    pub artifact_id: i64,
    pub name: String,
    pub push_time: Time,
    pub pull_time: Time,
    pub immutable: bool,
}

/// A tag to create. Only the name is used.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TagReq {
    pub id: Option<Ignored>,
    pub repository_id: Option<Ignored>,
    pub artifact_id: Option<Ignored>,
    pub name: Option<String>,
    pub push_time: Option<Ignored>,
    pub pull_time: Option<Ignored>,
    pub immutable: Option<Ignored>,
}

/// A manifest that refers to another, such as a signature.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Accessory {
    pub id: i64,
    pub artifact_id: i64,
    pub subject_artifact_id: i64,
    pub subject_artifact_digest: String,
    pub subject_artifact_repo: String,
    pub size: i64,
    pub digest: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub icon: String,
    pub creation_time: Time,
}

/// A child of an index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Reference {
    pub parent_id: i64,
    pub child_id: i64,
    pub child_digest: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub annotations: Option<BTreeMap<String, String>>,
    pub urls: Vec<String>,
}

/// The platform of an image in an index.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Platform {
    pub architecture: String,
    pub os: String,
    #[serde(rename = "os.version")]
    pub os_version: String,
    #[serde(rename = "os.features")]
    pub os_features: Vec<String>,
    pub variant: String,
}

/// A link to further data of an artifact.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AdditionLink {
    pub href: String,
    pub absolute: bool,
}

/// The summary of a scan.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NativeReportSummary {
    pub report_id: String,
    pub scan_status: String,
    pub severity: String,
    pub duration: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub summary: Option<VulnerabilitySummary>,
    pub start_time: Time,
    pub end_time: Time,
    pub complete_percent: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanner: Option<Scanner>,
    /// The site that scanned. Harbor has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The time of the vulnerability database for which the findings hold. Harbor has no such field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub database_time: Option<Time>,
    /// The reasons for which parts of the artifact could not be judged. Harbor has no such field.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_judged: Vec<String>,
}

/// The number of vulnerabilities by severity.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VulnerabilitySummary {
    pub total: i64,
    pub fixable: i64,
    pub summary: BTreeMap<String, i64>,
}

/// The summary of an artifact's software bill of materials.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SbomOverview {
    pub start_time: Time,
    pub end_time: Time,
    pub scan_status: String,
    pub sbom_digest: String,
    pub report_id: String,
    pub duration: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scanner: Option<Scanner>,
}

/// The scanner that produced a report.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Scanner {
    pub name: String,
    pub vendor: String,
    pub version: String,
}

/// A label.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Label {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub color: String,
    pub scope: String,
    pub project_id: i64,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A label to make, to change or to put on.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LabelReq {
    pub id: Option<i64>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub color: Option<String>,
    pub scope: Option<String>,
    pub project_id: Option<i64>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
    pub deleted: Option<Ignored>,
}
