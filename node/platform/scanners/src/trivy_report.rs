//! Trivy's JSON report, alone and inside cosign's vuln predicate.

use std::collections::BTreeMap;

use protocol::Timestamp;
use protocol::record::governed::Severity;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::gaps::{Distribution, LoggedFacts, Omissions, gaps};
use crate::report::{Cvss, ReportError, ReportedFinding, ScanReport, ScannerName, read_time, write_time};

/// The only version of the report that Trivy has written since 2021.
const SCHEMA: u32 = 2;
/// The most links that are kept of one finding. Some advisories have hundreds.
const MAX_LINKS: usize = 5;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Report {
    schema_version: u32,
    created_at: Option<String>,
    #[serde(default)]
    metadata: Metadata,
    results: Option<Vec<Target>>,
}

#[derive(Default, Deserialize)]
struct Metadata {
    #[serde(default, rename = "OS")]
    system: Distribution,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Target {
    class: Option<String>,
    vulnerabilities: Option<Vec<Item>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Item {
    #[serde(rename = "VulnerabilityID")]
    id: String,
    pkg_name: String,
    installed_version: String,
    fixed_version: String,
    severity: String,
    severity_source: String,
    title: String,
    description: String,
    #[serde(rename = "PrimaryURL")]
    primary_url: Option<String>,
    references: Vec<String>,
    #[serde(rename = "CweIDs")]
    cwe_ids: Vec<String>,
    #[serde(rename = "CVSS")]
    cvss: VendorRatings,
}

/// Ratings by vendor.
pub(crate) type VendorRatings = BTreeMap<String, VendorRating>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct VendorRating {
    v3_score: Option<f64>,
    v2_score: Option<f64>,
    v3_vector: String,
    v2_vector: String,
}

/// Returns the rating from the source of the severity, else that of the NVD, else any.
pub(crate) fn preferred_rating(ratings: &VendorRatings, source: &str) -> Cvss {
    let mut candidates = ratings.get(source).into_iter().chain(ratings.get("nvd")).chain(ratings.values());
    let chosen = candidates.find(|rating| rating.v3_score.or(rating.v2_score).is_some());
    chosen.map_or_else(Cvss::default, |rating| Cvss {
        score_v3: rating.v3_score,
        score_v2: rating.v2_score,
        vector_v3: rating.v3_vector.clone(),
        vector_v2: rating.v2_vector.clone(),
    })
}

impl Item {
    fn into_finding(self) -> ReportedFinding {
        let others = self.references.into_iter().filter(|link| Some(link) != self.primary_url.as_ref());
        ReportedFinding {
            links: self.primary_url.iter().cloned().chain(others).take(MAX_LINKS).collect(),
            cvss: preferred_rating(&self.cvss, &self.severity_source),
            severity: Severity::from_word(&self.severity).unwrap_or_default(),
            id: self.id,
            package: self.pkg_name,
            version: self.installed_version,
            fixed: self.fixed_version,
            title: self.title,
            description: self.description,
            cwe_ids: self.cwe_ids,
        }
    }
}

impl Report {
    fn into_neutral(
        self,
        (version, database): (&str, Timestamp),
        logged: &LoggedFacts,
        omitted: Omissions,
    ) -> Result<ScanReport, ReportError> {
        if self.schema_version != SCHEMA {
            return Err(ReportError(format!("it has schema version {}, not {SCHEMA}", self.schema_version)));
        }
        let of_system = self.results.iter().flatten().find(|target| target.class.as_deref() == Some("os-pkgs"));
        let found = of_system.map(|target| target.vulnerabilities.as_ref().map_or(0, Vec::len));
        let gaps = gaps((&self.metadata.system, found), logged, omitted);
        let items = self.results.into_iter().flatten().flat_map(|target| target.vulnerabilities).flatten();
        Ok(ScanReport {
            scanner: ScannerName::trivy(version),
            database,
            generated: read_time(&self.created_at.unwrap_or_default()),
            findings: items.map(Item::into_finding).collect(),
            gaps,
        })
    }
}

impl ScannerName {
    /// Trivy in this version.
    #[must_use]
    pub fn trivy(version: &str) -> Self {
        Self { name: "Trivy".into(), vendor: "Aqua Security".into(), version: version.into() }
    }
}

impl ScanReport {
    /// Reads what `trivy --format json` wrote in this version and with the database of this time.
    pub(crate) fn from_trivy(
        bytes: &[u8],
        made_with: (&str, Timestamp),
        logged: &LoggedFacts,
        omitted: Omissions,
    ) -> Result<Self, ReportError> {
        serde_json::from_slice::<Report>(bytes)?.into_neutral(made_with, logged, omitted)
    }

    /// The findings in the form of Trivy's report.
    fn to_trivy(&self, image: &str) -> Value {
        let item = |found: &ReportedFinding| {
            let severity = if found.severity == Severity::Negligible { Severity::Low } else { found.severity };
            json!({
                "VulnerabilityID": found.id,
                "PkgName": found.package,
                "InstalledVersion": found.version,
                "FixedVersion": found.fixed,
                "Severity": severity.as_str().to_ascii_uppercase(),
                "Title": found.title,
                "References": found.links,
                "CVSS": { "nvd": { "V3Score": found.cvss.score_v3, "V2Score": found.cvss.score_v2 } },
            })
        };
        let items: Vec<_> = self.findings.iter().map(item).collect();
        json!({ "SchemaVersion": SCHEMA, "ArtifactName": image, "Results": [{ "Target": image, "Vulnerabilities": items }] })
    }
}

/// Reads cosign's vuln predicate with a Trivy report inside, as `trivy --format cosign-vuln` writes it. Trivy leaves the
/// time of the database out; it is then 0.
#[must_use]
pub fn attested_findings(predicate: &Value) -> Option<ScanReport> {
    let scanner = predicate.get("scanner")?;
    let time = |value: &Value| read_time(value.as_str().unwrap_or_default());
    let report = Report::deserialize(scanner.get("result")?).ok()?;
    let made_with = (scanner["version"].as_str().unwrap_or_default(), time(&scanner["db"]["version"]));
    let report = report.into_neutral(made_with, &LoggedFacts::default(), Omissions::default()).ok()?;
    let finished = time(&predicate["metadata"]["scanFinishedOn"]);
    Some(ScanReport { generated: if finished.0 > 0 { finished } else { report.generated }, ..report })
}

/// Writes cosign's vuln predicate about an image. The result is Trivy's own report, or else the findings in its form.
#[must_use]
pub fn vuln_predicate(image: &str, report: &ScanReport, of_trivy: Option<&[u8]>) -> Value {
    let own = of_trivy.and_then(|bytes| serde_json::from_slice::<Value>(bytes).ok());
    let ScannerName { name, version, .. } = &report.scanner;
    let uri = if own.is_some() { "pkg:github/aquasecurity/trivy".into() } else { format!("pkg:generic/{name}") };
    let at = write_time(report.generated);
    json!({
        "invocation": { "parameters": null, "uri": "", "event_id": "", "builder.id": "" },
        "scanner": {
            "uri": format!("{uri}@{version}"),
            "version": version,
            "db": { "uri": "", "version": write_time(report.database) },
            "result": own.unwrap_or_else(|| report.to_trivy(image)),
        },
        "metadata": { "scanStartedOn": at, "scanFinishedOn": at },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_predicate_is_read_back_with_or_without_trivys_own_report() {
        let own = json!({ "SchemaVersion": 2, "CreatedAt": "2026-01-02T03:04:05Z", "Results": [{}, { "Vulnerabilities": [{
            "VulnerabilityID": "CVE-1", "PkgName": "zlib", "InstalledVersion": "1", "Severity": "CRITICAL",
            "SeveritySource": "redhat", "CVSS": { "nvd": { "V3Score": 5.0 }, "redhat": { "V3Score": 9.8 } },
        }] }] });
        let own = own.to_string();
        let made_with = ("0.70.0", Timestamp(86_400_000));
        let report =
            ScanReport::from_trivy(own.as_bytes(), made_with, &LoggedFacts::default(), Omissions::default()).unwrap();
        assert_eq!((report.severity(), report.findings[0].cvss.score_v3), (Some(Severity::Critical), Some(9.8)));
        for inside in [Some(own.as_bytes()), None] {
            assert_eq!(attested_findings(&vuln_predicate("a/b", &report, inside)).unwrap(), report);
        }
    }

    #[test]
    fn an_attested_scan_of_a_distribution_without_advisories_is_not_clean() {
        let metadata = json!({ "OS": { "Family": "fedora", "Name": "42" } });
        let report =
            attested_findings(&json!({ "scanner": { "result": { "SchemaVersion": 2, "Metadata": metadata } } }));
        let report = report.unwrap();
        assert_eq!((report.severity(), report.gaps[0].is_total), (Some(Severity::Unknown), true));
    }

    #[test]
    fn the_result_of_another_scanner_is_no_clean_report() {
        for result in
            [json!({ "matches": [{ "vulnerability": { "id": "CVE-1" } }] }), json!({ "SchemaVersion": 3 }), json!(null)]
        {
            assert_eq!(attested_findings(&json!({ "scanner": { "result": result } })), None);
        }
    }
}
