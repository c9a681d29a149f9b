//! Vulnerability scanners: Trivy as a child process, and the formats of reports.
//!
//! Trivy opens real files, so this crate uses the real disk and not `protocol::io`. Nothing that it stores is
//! guaranteed to be durable.

mod database;
mod folder;
mod gaps;
mod harbor;
mod layout;
mod process;
mod report;
mod sbom;
mod trivy;
mod trivy_report;
mod zstd;

pub use database::{DatabaseKind, TrivyDatabase};
pub use folder::{ScannerFolder, WorkFolder};
pub use harbor::HARBOR_REPORT_MEDIA_TYPE;
pub use layout::ImageLayout;
pub use process::{ProcessBounds, TrivyError};
pub use report::{
    Cvss, REPORT_MEDIA_TYPE, ReportError, ReportedFinding, ScanReport, ScannerName, read_time, write_time,
};
pub use sbom::{CYCLONEDX_MEDIA_TYPE, packages_digest};
pub use trivy::{MAX_DOCUMENT, Trivy, TrivyResult, TrivyRun};
pub use trivy_report::{attested_findings, vuln_predicate};
