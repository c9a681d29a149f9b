//! Counts the findings of many images, and lists the worst.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use api_types::findings::{DangerousArtifact, DangerousCve, SecuritySummary, VulnerabilityItem};
use api_types::number;
use content::ArtifactError;
use protocol::RepositoryName;
use protocol::record::governed::Severity;
use storage::meta::{FindRepositories, ListingRange, RepositoryKey};

use super::index::{FindingRow, Texts};
use super::search::{FindingScope, ImageChoice, JudgedImage, item};
use crate::Scanning;

/// The number of worst vulnerabilities and images listed, as in Harbor.
const WORST: usize = 5;

/// The optional parts of a summary.
#[derive(Clone, Copy, Debug)]
pub struct SummaryParts {
    /// The worst vulnerabilities.
    pub cves: bool,
    /// The images with the worst findings.
    pub artifacts: bool,
}

fn count(image: &JudgedImage, severity: Severity) -> i64 {
    image.verdict.counts[severity as usize].into()
}

fn worst_artifacts(images: &[JudgedImage]) -> Vec<DangerousArtifact> {
    let counts =
        |image: &JudgedImage| [Severity::Critical, Severity::High, Severity::Medium].map(|one| count(image, one));
    let mut worst: Vec<_> = images.iter().filter(|image| counts(image) != [0; 3]).collect();
    worst.sort_by_key(|image| Reverse(counts(image)));
    let show = |image: &JudgedImage| {
        let [critical_cnt, high_cnt, medium_cnt] = counts(image);
        let (repository_name, digest) = (image.repository.to_string(), image.digest.to_string());
        let project_id = image.project.settings.id.into();
        DangerousArtifact { project_id, repository_name, digest, critical_cnt, high_cnt, medium_cnt }
    };
    worst.into_iter().take(WORST).map(show).collect()
}

/// The worst vulnerabilities, each once.
fn worst_cves<'a>(images: &'a [JudgedImage], texts: &Texts) -> Vec<(&'a JudgedImage, VulnerabilityItem)> {
    let rank = |row: &FindingRow| (row.severity, row.score);
    let mut worst: Vec<(&JudgedImage, &FindingRow)> = Vec::new();
    for (image, row) in images.iter().flat_map(|image| image.verdict.rows.iter().map(move |row| (image, row))) {
        let is_milder = worst.get(WORST - 1).is_some_and(|(_, last)| rank(last) >= rank(row));
        if is_milder || worst.iter().any(|(_, known)| known.id == row.id && rank(known) >= rank(row)) {
            continue;
        }
        worst.retain(|(_, known)| known.id != row.id);
        worst.insert(worst.partition_point(|(_, known)| rank(known) >= rank(row)), (image, row));
        worst.truncate(WORST);
    }
    worst.into_iter().map(|(image, row)| (image, item(image, row, texts))).collect()
}

impl Scanning {
    /// Counts the findings of the chosen images.
    pub async fn security_summary(
        &self,
        scope: &FindingScope,
        choice: &ImageChoice<'_>,
        parts: SummaryParts,
    ) -> Result<SecuritySummary, ArtifactError> {
        let named = self.images_named_by(scope, choice).await?;
        let index = self.finding_index().await?;
        let images = self.evaluated_images(&index, (scope, choice), named.as_ref()).await;
        let mut cves = if parts.cves { worst_cves(&images, &index.texts) } else { Vec::new() };
        drop(index);
        self.describe_findings(&mut cves).await;
        let cve = |(_, item): (_, VulnerabilityItem)| {
            let VulnerabilityItem { cve_id, severity, cvss_v3_score, desc, package, version, .. } = item;
            DangerousCve { cve_id, severity, cvss_score_v3: cvss_v3_score, desc, package, version }
        };
        let mut scanned = HashSet::new();
        for image in &images {
            let listed = image.place.parents.iter().chain(image.place.stands_alone.then_some(&image.digest));
            scanned.extend(listed.map(|digest| (&image.repository, digest)));
        }
        let scanned = scanned.len() as u64;
        let total = if choice.references.is_empty() { self.count_artifacts(scope, choice).await? } else { 0 };
        let counts = Severity::ALL.map(|severity| images.iter().map(|image| count(image, severity)).sum::<i64>());
        let [unknown_cnt, none_cnt, low_cnt, medium_cnt, high_cnt, critical_cnt] = counts;
        Ok(SecuritySummary {
            critical_cnt,
            high_cnt,
            medium_cnt,
            low_cnt,
            none_cnt,
            unknown_cnt,
            total_vuls: counts.iter().sum(),
            fixable_cnt: images.iter().map(|image| i64::from(image.verdict.fixable)).sum(),
            scanned_cnt: number(scanned),
            total_artifact: number(total.max(scanned)),
            unlisted_cnt: number(images.iter().map(|image| image.verdict.unlisted()).sum()),
            not_judged_cnt: number(images.iter().filter(|image| image.verdict.has_gaps).count() as u64),
            dangerous_cves: parts.cves.then(|| cves.into_iter().map(cve).collect()),
            dangerous_artifacts: parts.artifacts.then(|| worst_artifacts(&images)),
        })
    }

    /// Counts the top-level artifacts in the chosen repositories, scanned or not.
    async fn count_artifacts(&self, scope: &FindingScope, choice: &ImageChoice<'_>) -> Result<u64, ArtifactError> {
        let projects = scope.projects.iter().filter(|one| choice.project.is_none_or(|id| id == one.settings.id));
        let projects: Vec<_> = projects.collect();
        let is_chosen = |name: &RepositoryName| choice.repository.as_ref().is_none_or(|test| test(name.as_str()));
        let (mut total, mut in_part) = (0, BTreeSet::new());
        for project in &projects {
            if choice.repository.is_none() && scope.repositories.has_all_of(&project.name) {
                total += self.store.meta().list_totals(Some(&project.name))?.artifacts;
            } else {
                in_part.insert(project.name.clone());
            }
        }
        let find = FindRepositories {
            projects: Some(Arc::new(in_part)),
            wanted: Some(Arc::new(scope.repositories.clone())),
            by: RepositoryKey::Name,
            ..FindRepositories::containing(String::new(), ListingRange { offset: 0, limit: 0 })
        };
        let read = |slice| {
            let find = FindRepositories { slice, ..find.clone() };
            async move { Ok(self.store.meta().find_repositories(find)?) }
        };
        let pushed = artifacts::survey(read, |view| is_chosen(&view.name)).await?;
        total += pushed.iter().map(|view| view.artifacts).sum::<u64>();
        for project in projects.into_iter().filter(|project| project.proxied.is_some()) {
            for name in self.cache.repositories(&project.name) {
                if scope.repositories.has(&name) && is_chosen(&name) {
                    total += self.artifacts.images(&name).iter().filter(|image| image.is_listed).count() as u64;
                }
                base::workers::yield_now().await;
            }
        }
        Ok(total)
    }
}
