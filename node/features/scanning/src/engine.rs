//! The inputs and outputs of a scan engine, and the scan state visible to other modules.

use std::sync::Arc;

use api_types::scanning::ScanPhase;
use protocol::Timestamp;
use scanners::{ScanReport, ScannerName};

/// The results requested from an engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScanWants {
    /// The vulnerabilities.
    pub report: bool,
    /// The list of packages.
    pub sbom: bool,
}

/// A list of an image's packages.
#[derive(Clone, Debug)]
pub struct SbomDocument {
    /// `application/vnd.cyclonedx+json` or `application/spdx+json`.
    pub media_type: &'static str,
    /// The document.
    pub bytes: Vec<u8>,
}

/// The results of an engine.
#[derive(Clone, Debug, Default)]
pub struct ScanOutput {
    /// The vulnerabilities.
    pub report: Option<ScanReport>,
    /// The list of packages.
    pub sbom: Option<SbomDocument>,
}

/// The error of a failed attempt. Members of the project can read the text.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ScanFailure(pub String);

/// A sink for the log lines of a scan. Members of the project can read them.
pub(crate) type ScanLog = Arc<dyn Fn(&str) + Send + Sync>;

/// A pending, running, failed or stopped scan at this site.
#[derive(Clone, Debug)]
pub struct ScanState {
    /// The current phase.
    pub phase: ScanPhase,
    /// The requested results.
    pub wants: ScanWants,
    /// The time it was requested.
    pub started: Timestamp,
    /// The time it ended.
    pub ended: Option<Timestamp>,
    /// The error of the last attempt.
    pub error: Option<String>,
    /// The time of the next attempt, after a failure.
    pub retry: Option<Timestamp>,
}

/// The Trivy that is installed at this site.
#[derive(Clone, Debug)]
pub struct BuiltInScanner {
    /// Its name and version.
    pub scanner: ScannerName,
    /// The build time of its database; `None`: it has none yet.
    pub database: Option<Timestamp>,
}

/// The id of an image's report, in the form of a UUID. It is the same at every site.
#[must_use]
pub fn report_id(image: &protocol::Digest) -> String {
    let hex = blake3::hash(image.to_string().as_bytes()).to_hex();
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32])
}
