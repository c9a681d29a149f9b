//! Exports of a project's findings as CSV. State: the recent requests, in memory.
//!
//! No file is kept. It is written when it is downloaded, from the findings and the owner's rights of that moment.

use std::collections::{HashMap, HashSet};
use std::sync::MutexGuard;
use std::time::Duration;

use api_types::findings::{ScanDataExportExecution, ScanDataExportRequest};
use auth::PrincipalKind;
use auth::policy::{Permission, ProjectPermit, Resource, Verb, Visibility, rights};
use base::workers::slots::Tenant;
use base::workers::yield_now;
use content::ArtifactError;
use model::USER_ADMIN;
use protocol::Timestamp;
use scanners::ScanReport;
use storage::error::InternalError;

use super::search::{ImageChoice, JudgedImage};
use crate::Scanning;

/// The permission to request an export.
pub const EXPORT_FINDINGS: Permission = Permission::new(Resource::ExportCve, Verb::Create);
/// The permission to download an export.
pub const READ_EXPORT: Permission = Permission::new(Resource::ExportCve, Verb::Read);

/// The most exports of one account and of all, and how long they are remembered.
const MAX_EACH: usize = 10;
const MAX_ALL: usize = 1000;
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// The most rows of a file.
const MAX_ROWS: usize = 100_000;
/// The most bytes of a criterion, and the most labels.
const MAX_CRITERION: usize = 1024;
const MAX_LABELS: usize = 64;
/// The most full reports that are read for the findings that verdicts omit.
const MAX_REPORTS: usize = 50;

/// Harbor's columns.
const COLUMNS: [&str; 10] = [
    "Repository",
    "Artifact Digest",
    "CVE",
    "Package",
    "Current Version",
    "Fixed in version",
    "Severity",
    "CWE Ids",
    "Additional Data",
    "Scanner",
];

/// The failure of an export.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The caller has none with this id.
    #[error("there is no such export")]
    Absent,
    /// The request is too large.
    #[error("repositories, tags and cveIds may have at most {MAX_CRITERION} bytes each, and labels {MAX_LABELS} ids")]
    Criteria,
    /// The file would be too large.
    #[error("an export has at most {MAX_ROWS} rows: choose fewer repositories, tags or vulnerabilities")]
    TooLarge,
    /// The findings can't be read.
    #[error(transparent)]
    Shelf(#[from] ArtifactError),
    /// The file can't be written.
    #[error(transparent)]
    Csv(#[from] csv::Error),
}

#[derive(Clone, Debug)]
pub(super) struct Export {
    owner: PrincipalKind,
    tenant: Tenant,
    project: u32,
    criteria: ScanDataExportRequest,
    made: Timestamp,
    shown: ScanDataExportExecution,
}

/// The parts of a criterion. Harbor's console puts braces around several.
fn listed(criterion: Option<&String>) -> Vec<&str> {
    let parts = criterion.map_or("", |text| text.trim_matches(['{', '}'])).split(',');
    parts.map(str::trim).filter(|part| !part.is_empty()).collect()
}

/// Escapes a cell so that spreadsheets show it as text, even if it looks like a formula. Package names come from
/// images.
fn cell(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']) || text.starts_with(['\t', '\r']);
    // If `;` separates cells, a formula could begin in the middle of ours.
    let text = text.replace([';', '\t', '\r', '\n'], " ");
    if is_formula { format!("'{text}") } else { text }
}

struct Sheet {
    writer: csv::Writer<Vec<u8>>,
    rows: usize,
}

impl Sheet {
    fn add(&mut self, image: &JudgedImage, finding: [&str; 6], score: u8, scanner: &str) -> Result<(), ExportError> {
        self.rows += 1;
        if self.rows > MAX_ROWS {
            return Err(ExportError::TooLarge);
        }
        let data = if score > 0 {
            format!(r#"{{"CVSS":{{"nvd":{{"V3Score":{}}}}}}}"#, f64::from(score) / 10.0)
        } else {
            String::new()
        };
        let digest = image.digest.to_string();
        let cells = [image.repository.as_str(), &digest].into_iter().chain(finding).chain([&*data, scanner]);
        Ok(self.writer.write_record(cells.map(cell))?)
    }
}

impl Scanning {
    fn exports(&self) -> MutexGuard<'_, Vec<Export>> {
        let mut exports = self.findings.exports.lock();
        exports.retain(|export| self.clock.now().since(export.made) < LIFETIME);
        exports
    }

    /// Records an export request and returns its id.
    ///
    /// # Errors
    /// [`ExportError::Criteria`].
    pub fn begin_export(&self, permit: &ProjectPermit, criteria: ScanDataExportRequest) -> Result<i64, ExportError> {
        let criteria = ScanDataExportRequest { job_name: None, projects: None, ..criteria };
        let texts = [&criteria.repositories, &criteria.tags, &criteria.cve_ids];
        if texts.into_iter().flatten().any(|text| text.len() > MAX_CRITERION)
            || criteria.labels.as_ref().is_some_and(|labels| labels.len() > MAX_LABELS)
        {
            return Err(ExportError::Criteria);
        }
        // A counter would reveal how many exports others have made.
        let mut random = [0; 4];
        self.entropy.fill(&mut random);
        let (id, owner, made) = (i64::from(u32::from_be_bytes(random) >> 1).max(1), permit.holder(), self.clock.now());
        let user_id = match owner {
            PrincipalKind::User(id) => id,
            PrincipalKind::Operator => USER_ADMIN,
            PrincipalKind::Robot(_) | PrincipalKind::Anonymous => 0,
        };
        let shown = ScanDataExportExecution {
            id,
            user_id: user_id.into(),
            user_name: permit.actor().name.to_string(),
            status: "Success".into(),
            status_text: String::new(),
            trigger: "MANUAL".into(),
            start_time: api_types::time(made),
            end_time: api_types::time(made),
            file_present: true,
        };
        let tenant = self.projects.tenant_of(owner, None);
        let mut exports = self.exports();
        exports.insert(0, Export { owner, tenant, project: permit.project().settings.id, criteria, made, shown });
        let mut own = 0;
        exports.retain(|export| {
            own += usize::from(export.owner == owner);
            export.owner != owner || own <= MAX_EACH
        });
        if exports.len() > MAX_ALL {
            // Evict from the tenant with the most exports, since one account can have many robots.
            let mut counts = HashMap::<Tenant, usize>::new();
            exports.iter().for_each(|export| *counts.entry(export.tenant).or_default() += 1);
            let oldest_of_most = (0..exports.len()).max_by_key(|at| counts.get(&exports[*at].tenant));
            exports.remove(oldest_of_most.unwrap_or(MAX_ALL));
        }
        Ok(id)
    }

    /// The caller's exports of projects in which they may still read exports, the newest first, each with its project's id.
    #[must_use]
    pub fn own_exports(&self, visibility: &Visibility) -> Vec<(u32, ScanDataExportExecution)> {
        let own: Vec<_> = self.exports().iter().filter(|export| export.owner == visibility.holder()).cloned().collect();
        self.model.read(|snapshot| {
            let may_read = |id| {
                snapshot.project_by_id(id).is_some_and(|project| visibility.has(snapshot, READ_EXPORT, &project.name))
            };
            own.into_iter()
                .filter(|export| may_read(export.project))
                .map(|export| (export.project, export.shown))
                .collect()
        })
    }

    /// Writes the file of one of the caller's exports.
    pub async fn export_file(&self, permit: &ProjectPermit, id: i64) -> Result<Vec<u8>, ExportError> {
        let is_it = |export: &&Export| {
            (export.shown.id, export.owner, export.project) == (id, permit.holder(), permit.project().settings.id)
        };
        let criteria = self.exports().iter().find(is_it).map(|export| export.criteria.clone());
        let criteria = criteria.filter(|_| permit.permission() == READ_EXPORT).ok_or(ExportError::Absent)?;
        let ids: HashSet<&str> = listed(criteria.cve_ids.as_ref()).into_iter().collect();
        let is_wanted = |id: &str| ids.is_empty() || ids.contains(id);
        let severity = |severity| ScanReport::harbor_severity(Some(severity));
        let mut sheet = Sheet { writer: csv::Writer::from_writer(Vec::new()), rows: 0 };
        sheet.writer.write_record(COLUMNS)?;

        let index = self.finding_index().await.map_err(|error| ArtifactError::from(InternalError::from(error)))?;
        let images =
            self.evaluated_images(&index, (&Self::exported_findings(permit), &ImageChoice::default()), None).await;
        let (mut incomplete, text) = (Vec::new(), |id| index.texts.get(id));
        for image in &images {
            if !self.meets(image, &criteria)? {
                continue;
            }
            let scanner = text(image.verdict.scanner);
            let mut written = HashSet::new();
            for row in image.verdict.rows.iter().filter(|row| is_wanted(text(row.id))) {
                let names = [row.id, row.package, row.version].map(text);
                let [id, package, version] = names;
                sheet.add(
                    image,
                    [id, package, version, text(row.fixed), severity(row.severity), ""],
                    row.score,
                    scanner,
                )?;
                written.extend((image.verdict.unlisted() > 0).then(|| names.map(String::from)));
            }
            if image.verdict.unlisted() > 0 {
                incomplete.push((image, scanner.to_owned(), written));
            }
            yield_now().await;
        }
        drop(index);

        let deadline = self.clock.monotonic() + super::REPORT_WAIT;
        for (at, (image, scanner, mut written)) in incomplete.into_iter().enumerate() {
            let report = if at < MAX_REPORTS { self.report_of(image, deadline).await } else { None };
            let Some(report) = report else {
                // A file that did not mention them would appear complete.
                let note = format!("{} more findings are not listed", image.verdict.unlisted());
                sheet.add(image, ["", &note, "", "", "", ""], 0, &scanner)?;
                continue;
            };
            for found in report.verdict_findings(Timestamp(0)).iter().filter(|found| is_wanted(&found.id)) {
                if written.insert([&found.id, &found.package, &found.version].map(String::clone)) {
                    let cells =
                        [&*found.id, &found.package, &found.version, &found.fixed, severity(found.severity), ""];
                    sheet.add(image, cells, found.score, &scanner)?;
                }
            }
        }
        sheet.writer.into_inner().map_err(|error| csv::Error::from(error.into_error()).into())
    }

    /// Whether an image is in a chosen repository, and it or an index above it has a chosen tag and all chosen labels.
    fn meets(&self, image: &JudgedImage, criteria: &ScanDataExportRequest) -> Result<bool, ArtifactError> {
        let (repositories, tags) = (listed(criteria.repositories.as_ref()), listed(criteria.tags.as_ref()));
        let is_met = |patterns: &[&str], text: &str| patterns.iter().any(|pattern| rights::matches(pattern, text));
        let labels = criteria.labels.as_deref().unwrap_or_default();
        let is_labelled = self.model.read(|snapshot| {
            image.place.parents.iter().chain([&image.digest]).any(|digest| {
                let has =
                    |id: &i64| snapshot.labels_on(&image.repository, digest).any(|label| i64::from(label.is.id) == *id);
                labels.iter().all(has)
            })
        });
        if !is_labelled || !(repositories.is_empty() || is_met(&repositories, image.repository.path())) {
            return Ok(false);
        }
        // `**` also matches untagged images.
        if tags.is_empty() || is_met(&tags, "") {
            return Ok(true);
        }
        Ok(self.tags_above(image)?.iter().any(|tag| is_met(&tags, tag.as_str())))
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn no_cell_is_a_formula() {
        let cases = [
            ("=1+1", "'=1+1"),
            (" @x", "' @x"),
            ("@types/node", "'@types/node"),
            ("a;=b", "a =b"),
            ("1.2-r3", "1.2-r3"),
        ];
        for (text, written) in cases {
            assert_eq!(cell(text), written);
        }
    }
}
