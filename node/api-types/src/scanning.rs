//! Scans: requests, their progress, and a site's scanner.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{JsonSchema, Time};

/// The product of a scan.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum ScanType {
    #[default]
    Vulnerability,
    Sbom,
}

/// A request to start or stop a scan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ScanRequest {
    /// Absent: `vulnerability`.
    pub scan_type: Option<ScanType>,
}

/// The phase of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum ScanPhase {
    Pending,
    Running,
    Success,
    Error,
    Stopped,
}

impl ScanPhase {
    /// The phase as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        ["Pending", "Running", "Success", "Error", "Stopped"][self as usize]
    }

    /// Whether the scan neither waits nor runs.
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::Running)
    }
}

/// The scan of one image.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImageScan {
    pub digest: String,
    /// Such as `linux/amd64`, for an image of an index.
    pub platform: Option<String>,
    /// Null: it has no verdict, and this site is not scanning it.
    pub status: Option<ScanPhase>,
    /// Names the log of the scan.
    pub report_id: String,
    pub start_time: Time,
    pub end_time: Time,
    /// The reason why the last attempt failed.
    pub error: Option<String>,
    /// The time when the next attempt begins, after a failed one.
    pub retry_time: Time,
    /// The verdict that holds now. It may be older than the scan.
    pub verdict: Option<VerdictSummary>,
}

/// A verdict without its findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VerdictSummary {
    /// The site that scanned.
    pub site: String,
    /// The scanner's name and version.
    pub scanner: String,
    /// The time when the findings last changed.
    pub changed: Time,
    /// The time of the newest vulnerability database for which it holds.
    pub database: Time,
    /// The numbers of findings by severity, in lower case.
    pub findings: BTreeMap<String, u32>,
    /// The number of findings that have a fix.
    pub fixable: u32,
    /// The digest of the referrer with the SBOM.
    pub sbom: Option<String>,
    /// The reasons for which parts of the image could not be judged. With any, the image is not known to be clean.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub not_judged: Vec<String>,
}

/// The progress of a scan of all images.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScanAllMetrics {
    pub total: u64,
    pub completed: u64,
    /// The numbers of images by the status of their scans.
    pub metrics: BTreeMap<String, u64>,
    pub ongoing: bool,
    /// `Manual` or `Schedule`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trigger: Option<String>,
}

/// Scanning at one site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ScanningStatus {
    /// The number of projects that ask for scans.
    pub projects: u64,
    /// The name and version of the built-in scanner; null if it is not installed.
    pub scanner: Option<String>,
    /// The time when its vulnerability database was made, in milliseconds since 1970.
    pub database: Option<u64>,
    /// The reason why this site can't scan with it, with advice.
    pub obstacle: Option<String>,
    /// The other sites that scan.
    pub other_sites: Vec<String>,
    pub waiting: u64,
    pub running: u64,
    /// Images whose last scan failed.
    pub failed: u64,
    /// One of them, with the reason.
    pub last_failure: Option<String>,
}

/// The key with which a site signs the verdicts that it publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VerdictKey {
    pub site: String,
    /// In PEM.
    pub public_key: String,
}
