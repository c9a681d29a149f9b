//! Harbor's vulnerability report, which its API shows and its scanner adapters send.

use protocol::record::governed::{ScanGap, Severity};
use protocol::{Digest, Timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::report::{Cvss, ReportError, ReportedFinding, ScanReport, ScannerName, read_time, write_time};
use crate::trivy_report::{VendorRatings, preferred_rating};

/// The media type of the report.
pub const HARBOR_REPORT_MEDIA_TYPE: &str = "application/vnd.security.vulnerability.report; version=1.1";

/// The gap of a report without findings. The format can't tell a clean image from one that the scanner does not understand.
const UNKNOWN_COVERAGE: &str = "the adapter found nothing, but does not say which packages it checked";

// Adapters written in Go send `null` for what is empty.
#[derive(Deserialize)]
struct Report {
    generated_at: Option<String>,
    scanner: ScannerName,
    vulnerabilities: Option<Vec<Item>>,
}

#[derive(Deserialize)]
struct Item {
    id: String,
    package: Option<String>,
    version: Option<String>,
    fix_version: Option<String>,
    severity: Option<String>,
    description: Option<String>,
    links: Option<Vec<String>>,
    preferred_cvss: Option<Rating>,
    cwe_ids: Option<Vec<String>>,
    vendor_attributes: Option<Value>,
}

#[derive(Deserialize)]
struct Rating {
    score_v3: Option<f64>,
    score_v2: Option<f64>,
    vector_v3: Option<String>,
    vector_v2: Option<String>,
}

impl Item {
    fn into_finding(self) -> ReportedFinding {
        let preferred = self.preferred_cvss.filter(|rating| rating.score_v3.or(rating.score_v2).is_some());
        let cvss = preferred.map(|rating| Cvss {
            score_v3: rating.score_v3,
            score_v2: rating.score_v2,
            vector_v3: rating.vector_v3.unwrap_or_default(),
            vector_v2: rating.vector_v2.unwrap_or_default(),
        });
        // Trivy's adapter puts the ratings here.
        let of_vendors = || VendorRatings::deserialize(self.vendor_attributes.as_ref()?.get("CVSS")?).ok();
        ReportedFinding {
            cvss: cvss.unwrap_or_else(|| preferred_rating(&of_vendors().unwrap_or_default(), "")),
            id: self.id,
            package: self.package.unwrap_or_default(),
            version: self.version.unwrap_or_default(),
            fixed: self.fix_version.unwrap_or_default(),
            severity: self.severity.as_deref().and_then(Severity::from_word).unwrap_or_default(),
            title: String::new(),
            description: self.description.unwrap_or_default(),
            links: self.links.unwrap_or_default(),
            cwe_ids: self.cwe_ids.unwrap_or_default(),
        }
    }
}

impl ScanReport {
    /// Harbor's word for a severity, or for no finding at all.
    #[must_use]
    pub fn harbor_severity(severity: Option<Severity>) -> &'static str {
        severity.map_or("None", |it| ["Unknown", "Negligible", "Low", "Medium", "High", "Critical"][it as usize])
    }

    /// Reads Harbor's report, version 1.0 or 1.1. It does not say how old the database is.
    pub fn from_harbor(bytes: &[u8]) -> Result<Self, ReportError> {
        let Report { generated_at, scanner, vulnerabilities } = serde_json::from_slice(bytes)?;
        let findings: Vec<_> = vulnerabilities.into_iter().flatten().map(Item::into_finding).collect();
        // A total gap would make gates refuse every clean image.
        let gap = findings.is_empty().then(|| ScanGap { reason: UNKNOWN_COVERAGE.to_owned(), is_total: false });
        Ok(Self {
            scanner,
            database: Timestamp(0),
            generated: read_time(&generated_at.unwrap_or_default()),
            findings,
            gaps: Vec::from_iter(gap),
        })
    }

    /// Writes Harbor's report, version 1.1, about an image.
    #[must_use]
    pub fn to_harbor(&self, image: &Digest) -> Value {
        let item = |found: &ReportedFinding| {
            let Cvss { score_v3, score_v2, vector_v3, vector_v2 } = &found.cvss;
            // Harbor's console reads the score from here.
            let of_vendors =
                score_v3.map(|score| json!({ "CVSS": { "nvd": { "V3Score": score, "V3Vector": vector_v3 } } }));
            json!({
                "id": found.id,
                "package": found.package,
                "version": found.version,
                "fix_version": found.fixed,
                "severity": Self::harbor_severity(Some(found.severity)),
                "description": if found.description.is_empty() { &found.title } else { &found.description },
                "links": found.links,
                "artifact_digests": [image.to_string()],
                "preferred_cvss": found.cvss.score_v3.or(*score_v2).map(|_| json!({
                    "score_v3": score_v3, "score_v2": score_v2, "vector_v3": vector_v3, "vector_v2": vector_v2,
                })),
                "cwe_ids": found.cwe_ids,
                "vendor_attributes": of_vendors,
            })
        };
        let mut report = json!({
            "generated_at": write_time(self.generated),
            "scanner": self.scanner,
            "severity": Self::harbor_severity(self.severity()),
            "vulnerabilities": self.findings.iter().map(item).collect::<Vec<_>>(),
        });
        if !self.gaps.is_empty() {
            report["not_judged"] = self.gaps.iter().map(|gap| gap.reason.as_str()).collect();
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adapters_report_is_read_and_written_back() {
        let sent = json!({
            "generated_at": "2026-01-02T03:04:05Z",
            "scanner": { "name": "Trivy", "vendor": "Aqua Security", "version": "v0.70.0" },
            "vulnerabilities": [{
                "id": "CVE-1", "package": "zlib", "version": "1", "fix_version": "2", "severity": "High", "links": null,
                "preferred_cvss": { "score_v3": null }, "vendor_attributes": { "CVSS": { "nvd": { "V3Score": 7.5 } } },
            }],
        });
        let report = ScanReport::from_harbor(sent.to_string().as_bytes()).unwrap();
        let found = &report.verdict_findings(Timestamp(1))[0];
        assert_eq!((found.severity, found.score, found.fixed.as_str()), (Severity::High, 75, "2"));
        let written = report.to_harbor(&format!("sha256:{}", "0".repeat(64)).parse().unwrap());
        assert_eq!(written["severity"], "High");
        assert_eq!(ScanReport::from_harbor(written.to_string().as_bytes()).unwrap(), report);
    }

    #[test]
    fn an_adapters_empty_report_is_not_clean() {
        for nothing in [json!(null), json!([])] {
            let scanner = json!({ "name": "Trivy", "vendor": "Aqua Security", "version": "v0.70.0" });
            let sent = json!({ "scanner": scanner, "vulnerabilities": nothing });
            let report = ScanReport::from_harbor(sent.to_string().as_bytes()).unwrap();
            assert_eq!(report.severity(), Some(Severity::Unknown));
            assert_eq!(report.gaps, [ScanGap { reason: UNKNOWN_COVERAGE.to_owned(), is_total: false }]);
        }
    }

    #[test]
    fn other_json_is_no_clean_report() {
        assert!(ScanReport::from_harbor(br#"{"error": {"message": "down"}}"#).is_err());
    }
}
