//! Finds the images with critical findings among those in use.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};

use api_types::in_use::{CriticalImage, CriticalImagesInUse, ImageUsage};
use content::ArtifactError;
use protocol::Digest;
use protocol::record::governed::Severity;

use super::search::{FindingScope, ImageChoice};
use crate::Scanning;

/// The most images in a list, and the most vulnerabilities and sites that each names.
const MAX_IMAGES: usize = 20;
const NAMED: usize = 5;

impl Scanning {
    /// Joins the verdicts with the images in use.
    #[base::boxed]
    pub async fn critical_images_in_use(
        &self,
        scope: &FindingScope,
        usage: &ImageUsage,
        all_sites: u64,
    ) -> Result<CriticalImagesInUse, ArtifactError> {
        let (mut critical, mut scanned) = (Vec::new(), HashSet::new());
        if !usage.sites.is_empty() {
            let index = self.finding_index().await?;
            for image in self.evaluated_images(&index, (scope, &ImageChoice::default()), None).await {
                let Some(sites) = usage.sites.get(&image.digest.to_string()) else { continue };
                scanned.extend(image.place.parents.iter().chain([&image.digest]).copied());
                let rows = image.verdict.rows.iter().filter(|row| row.severity == Severity::Critical);
                let cves = BTreeSet::from_iter(rows.map(|row| index.texts.get(row.id)));
                let cves = Vec::from_iter(cves.into_iter().take(NAMED).map(str::to_owned));
                let count = u64::from(image.verdict.counts[Severity::Critical as usize]);
                critical.extend((count > 0).then_some((sites, count, cves, image)));
            }
        }
        critical.sort_by_key(|(sites, count, ..)| Reverse((sites.len(), *count)));
        let (more, mut images) = (critical.len().saturating_sub(MAX_IMAGES) as u64, Vec::new());
        for (sites, critical, cves, image) in critical.into_iter().take(MAX_IMAGES) {
            images.push(CriticalImage {
                repository: image.repository.to_string(),
                digest: image.digest.to_string(),
                tags: self.tags_above(&image)?.iter().take(NAMED).map(ToString::to_string).collect(),
                critical,
                cves,
                site_count: sites.len() as u64,
                sites: sites.iter().take(NAMED).cloned().collect(),
            });
        }
        let digests = usage.sites.keys().filter_map(|digest| digest.parse::<Digest>().ok());
        let unscanned = digests.filter(|it| !scanned.contains(it) && !self.gates.is_denied(it)).count() as u64;
        let unknown_sites = (usage.unknown.len() + usage.without_reports.len()) as u64;
        let known_sites = all_sites.saturating_sub(unknown_sites);
        Ok(CriticalImagesInUse { images, more, unscanned, known_sites, unknown_sites })
    }
}
