//! The result of a scan, whichever scanner made it.

use api_types::utc;
use protocol::Timestamp;
use protocol::record::governed::{Finding, ScanGap, Severity};
use serde::{Deserialize, Serialize};

/// The media type of a [`ScanReport`] in JSON.
pub const REPORT_MEDIA_TYPE: &str = "application/vnd.portolan.scan-report.v1+json";

/// The most bytes of an id, a package's name or a version in a record.
const MAX_NAME: usize = 200;

/// The reason a report can't be read.
#[derive(Debug, thiserror::Error)]
#[error("the scanner's report can't be read: {0}")]
pub struct ReportError(pub(crate) String);

impl From<serde_json::Error> for ReportError {
    fn from(error: serde_json::Error) -> Self {
        Self(error.to_string())
    }
}

/// The scanner that made a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScannerName {
    /// Such as `Trivy`.
    pub name: String,
    /// Its vendor.
    pub vendor: String,
    /// Its version.
    pub version: String,
}

/// The CVSS ratings of a vulnerability.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cvss {
    /// The score by version 3, from 0 to 10.
    pub score_v3: Option<f64>,
    /// The score by version 2.
    pub score_v2: Option<f64>,
    /// The vector by version 3.
    pub vector_v3: String,
    /// The vector by version 2.
    pub vector_v2: String,
}

/// One vulnerability in one package, with its texts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ReportedFinding {
    /// Such as `CVE-2023-2650`.
    pub id: String,
    /// The name of the package.
    pub package: String,
    /// The installed version.
    pub version: String,
    /// The version that fixes it. Empty: there is none.
    pub fixed: String,
    /// Its severity.
    pub severity: Severity,
    /// One line about it.
    pub title: String,
    /// The advisory's text.
    pub description: String,
    /// Links to further information.
    pub links: Vec<String>,
    /// Its ratings.
    pub cvss: Cvss,
    /// Such as `CWE-79`.
    pub cwe_ids: Vec<String>,
}

/// A scanner's findings in one image. Its JSON is stored, so fields may be added but not renamed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanReport {
    /// The scanner.
    pub scanner: ScannerName,
    /// The build time of its vulnerability database; 0 if unknown.
    pub database: Timestamp,
    /// The time of the report; 0 if unknown.
    pub generated: Timestamp,
    /// The findings, in no order.
    pub findings: Vec<ReportedFinding>,
    /// The parts of the image that were not scanned.
    pub gaps: Vec<ScanGap>,
}

impl ScanReport {
    /// The worst severity; `None` only for a clean image. Without findings, a gap makes it unknown.
    #[must_use]
    pub fn severity(&self) -> Option<Severity> {
        self.findings.iter().map(|finding| finding.severity).chain(self.gaps.first().map(|_| Severity::Unknown)).max()
    }

    /// The findings as a verdict holds them, all first seen at this time.
    #[must_use]
    pub fn verdict_findings(&self, first_seen: Timestamp) -> Vec<Finding> {
        let short = |text: &str| text[..text.floor_char_boundary(MAX_NAME)].replace(char::is_control, " ");
        let finding = |found: &ReportedFinding| Finding {
            id: short(&found.id),
            package: short(&found.package),
            version: short(&found.version),
            fixed: short(&found.fixed),
            severity: found.severity,
            score: (found.cvss.score_v3.or(found.cvss.score_v2).unwrap_or(0.0).clamp(0.0, 10.0) * 10.0).round() as u8,
            first_seen,
        };
        self.findings.iter().map(finding).collect()
    }
}

impl From<&Finding> for ReportedFinding {
    /// Converts a verdict's finding, for when the full report is unavailable.
    fn from(finding: &Finding) -> Self {
        let Finding { id, package, version, fixed, severity, score, .. } = finding.clone();
        let cvss = Cvss { score_v3: (score > 0).then(|| f64::from(score) / 10.0), ..Cvss::default() };
        Self { id, package, version, fixed, severity, cvss, ..Self::default() }
    }
}

/// Reads a time of RFC 3339. Anything else, and anything before 1970, is 0.
#[must_use]
pub fn read_time(text: &str) -> Timestamp {
    utc::parse(text).unwrap_or_default()
}

/// Writes a time as RFC 3339.
#[must_use]
pub fn write_time(at: Timestamp) -> String {
    utc::to_civil(at).map(|at| format!("{at}Z")).unwrap_or_default()
}
