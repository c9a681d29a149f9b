//! Vulnerabilities across images, and their export, on the wire. The names are Harbor's.

use serde::{Deserialize, Serialize};

use super::Time;
use crate::JsonSchema;

/// The findings in all images, counted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SecuritySummary {
    pub critical_cnt: i64,
    pub high_cnt: i64,
    pub medium_cnt: i64,
    pub low_cnt: i64,
    pub none_cnt: i64,
    pub unknown_cnt: i64,
    pub total_vuls: i64,
    pub fixable_cnt: i64,
    /// The artifacts that have a verdict. An index counts once.
    pub scanned_cnt: i64,
    pub total_artifact: i64,
    /// The findings that are counted, but that no search finds: their verdict or the index has no room for them.
    pub unlisted_cnt: i64,
    /// The scanned images of which a part could not be judged.
    #[serde(default)]
    pub not_judged_cnt: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dangerous_cves: Option<Vec<DangerousCve>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dangerous_artifacts: Option<Vec<DangerousArtifact>>,
}

/// One of the worst vulnerabilities.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DangerousCve {
    pub cve_id: String,
    pub severity: String,
    pub cvss_score_v3: f64,
    pub desc: String,
    pub package: String,
    pub version: String,
}

/// One of the images with the worst findings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DangerousArtifact {
    pub project_id: i64,
    pub repository_name: String,
    pub digest: String,
    pub critical_cnt: i64,
    pub high_cnt: i64,
    pub medium_cnt: i64,
}

/// One vulnerability in one package of one image.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct VulnerabilityItem {
    pub project_id: i64,
    pub repository_name: String,
    pub digest: String,
    /// With `with_tag`: the tags of the image, and of the indexes that name it.
    pub tags: Vec<String>,
    pub cve_id: String,
    /// `Critical`, `High`, `Medium`, `Low`, `Negligible` or `Unknown`.
    pub severity: String,
    /// `fixed` if a version fixes it, otherwise `affected`.
    pub status: String,
    /// 0 if no score is known.
    pub cvss_v3_score: f64,
    pub package: String,
    pub version: String,
    pub fixed_version: String,
    /// Empty if the image's full report can't be had in time.
    pub desc: String,
    pub links: Vec<String>,
    /// The time when it was first seen in this image.
    pub first_seen: Time,
}

/// The selection of findings to export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ScanDataExportRequest {
    pub job_name: Option<String>,
    /// The id of one project.
    pub projects: Option<Vec<i64>>,
    /// Ids of labels. An image must have all of them.
    pub labels: Option<Vec<i64>>,
    /// Patterns for repositories, without the project, separated by commas.
    pub repositories: Option<String>,
    /// Ids of vulnerabilities, separated by commas.
    #[serde(rename = "cveIds")]
    pub cve_ids: Option<String>,
    /// Patterns for tags, separated by commas.
    pub tags: Option<String>,
}

/// A new export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanDataExportJob {
    pub id: i64,
}

/// An export.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanDataExportExecution {
    pub id: i64,
    pub user_id: i64,
    pub user_name: String,
    pub status: String,
    pub status_text: String,
    pub trigger: String,
    pub start_time: Time,
    pub end_time: Time,
    /// Whether it can be downloaded.
    pub file_present: bool,
}

/// The caller's exports, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScanDataExportExecutionList {
    pub items: Vec<ScanDataExportExecution>,
}
