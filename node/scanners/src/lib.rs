//! Vulnerability scanners: Trivy as a child process, and the formats of reports.

mod harbor;
mod report;
mod trivy_report;

pub use harbor::HARBOR_REPORT_MEDIA_TYPE;
pub use report::{
    Cvss, REPORT_MEDIA_TYPE, ReportError, ReportedFinding, ScanReport, ScannerName, read_time, write_time,
};
pub use trivy_report::{attested_findings, vuln_predicate};
