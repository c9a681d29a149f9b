//! Vulnerability scanners: Trivy as a child process, and the formats of reports.
