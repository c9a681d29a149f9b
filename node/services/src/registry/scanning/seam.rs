//! What an engine is asked for and gives back, and what others may know of a scan.

use std::sync::Arc;

use protocol::Timestamp;
use scanners::{ScanReport, ScannerName};
use wire::scanning::ScanPhase;

/// What an engine is to produce.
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

/// What an engine produced.
#[derive(Clone, Debug, Default)]
pub struct ScanOutput {
    /// The vulnerabilities.
    pub report: Option<ScanReport>,
    /// The list of packages.
    pub sbom: Option<SbomDocument>,
}

/// Why an attempt failed. Members of the project read the text.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub struct ScanFailure(pub String);

/// Takes a line for the log of a scan. Members of the project read it.
pub type ScanLog = Arc<dyn Fn(&str) + Send + Sync>;

/// A scan at this site that waits, runs, failed or was stopped.
#[derive(Clone, Debug)]
pub struct ScanState {
    /// How far it is.
    pub phase: ScanPhase,
    /// What it is to produce.
    pub wants: ScanWants,
    /// When it was asked for.
    pub started: Timestamp,
    /// When it ended.
    pub ended: Option<Timestamp>,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// When the next attempt begins, after a failed one.
    pub retry: Option<Timestamp>,
}

/// The Trivy that is installed at this site.
#[derive(Clone, Debug)]
pub struct BuiltInScanner {
    /// Its name and version.
    pub scanner: ScannerName,
    /// When its database was made; `None`: it has none yet.
    pub database: Option<Timestamp>,
}

/// The id of an image's report, in the form of a UUID. It is the same at every site.
#[must_use]
pub fn report_id(image: &protocol::Digest) -> String {
    let hex = blake3::hash(image.to_string().as_bytes()).to_hex();
    format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32])
}
