//! Scans of images: who scans what and when, the engines, and what is kept of the results.

pub(super) mod adapter;
mod adapter_choice;
pub(super) mod adapter_client;
mod seam;

use protocol::record::ScopeId;
use protocol::record::governed::ScanVerdict;
use protocol::{Digest, RepositoryName};
use scanners::ScanReport;

use super::Registry;

pub use adapter::{AdapterAccess, REPORT_TYPES, is_same_type};
pub use adapter_choice::ScannerError;
pub use seam::{BuiltInScanner, SbomDocument, ScanFailure, ScanLog, ScanOutput, ScanState, ScanWants, report_id};

impl Registry {
    /// Asks for a scan of an image that has no verdict.
    pub fn request_scan(&self, _repository: &RepositoryName, _digest: &Digest) {}

    /// The scan of an image at this site, unless it has succeeded.
    #[must_use]
    pub fn scan_state(&self, _scope: ScopeId, _repository: &RepositoryName, _digest: &Digest) -> Option<ScanState> {
        None
    }

    /// The Trivy that is installed at this site.
    pub async fn built_in_scanner(&self) -> Option<BuiltInScanner> {
        None
    }

    /// The report behind a verdict, if it can be had.
    pub async fn full_report(
        &self,
        _scope: ScopeId,
        _repository: &RepositoryName,
        _verdict: &ScanVerdict,
    ) -> Option<ScanReport> {
        None
    }
}
