//! The vulnerability report and the SBOM of one artifact.

use std::collections::HashMap;

use artifacts::{HARBOR_SBOM, MAX_DOCUMENT, SBOM_TYPES};
use auth::policy::ProjectPermit;
use bytes::Bytes;
use content::{ArtifactError, proven};
use protocol::{Digest, Manifest, Reference, RepositoryName};
use scanners::{ReportedFinding, ScanReport, ScannerName};
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::overview::{merged_counts, merged_gaps, scanner_of};
use super::search::READ_FINDINGS;
use crate::Scanning;

/// The most full reports that are read for an index. Its other images are shown from their verdicts.
const MAX_REPORTS: usize = 16;
/// The most findings in one response.
const MAX_FINDINGS: usize = 20_000;

/// The digest and size of the document, if a manifest is an SBOM.
fn sbom_layer(manifest: &Manifest) -> Option<(Digest, u64)> {
    let [layer] = manifest.layers() else { return None };
    let is_harbors = manifest.config().is_some_and(|config| config.media_type.as_str() == HARBOR_SBOM);
    (is_harbors || SBOM_TYPES.contains(&layer.media_type.as_str())).then_some((layer.digest, layer.size))
}

impl Scanning {
    /// Returns Harbor's report for an image, or for all images of an index; `None` if none has a verdict. Findings that
    /// only an unavailable full report lists are counted in `unlisted`.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    #[base::boxed]
    pub async fn vulnerability_report(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Value>, ArtifactError> {
        proven(permit, READ_FINDINGS, name)?;
        let (scope, artifact) = (permit.project().scope, self.artifacts.look_up(name, reference).await?.digest);
        let (images, _) = self.image_scans(scope, name, &artifact).await?;
        let evaluated: Vec<_> =
            images.iter().filter_map(|image| Some((image.digest, &*image.verdict.as_ref()?.verdict))).collect();
        let Some((_, first)) = evaluated.first() else { return Ok(None) };
        let api_types::content::Scanner { name: scanner, vendor, version } = scanner_of(first);
        let mut merged = ScanReport {
            scanner: ScannerName { name: scanner, vendor, version },
            generated: images.iter().filter_map(|image| image.scanned).max().unwrap_or_default(),
            gaps: merged_gaps(&images),
            ..ScanReport::default()
        };
        let (mut places, mut found_in) = (HashMap::new(), Vec::<Vec<String>>::new());
        let deadline = self.clock.monotonic() + super::REPORT_WAIT;
        for (at, (digest, verdict)) in evaluated.iter().enumerate() {
            let full = if at < MAX_REPORTS { self.report_until((scope, name), verdict, deadline).await } else { None };
            let mut findings = match full {
                Some(full) => {
                    merged.scanner = full.scanner;
                    full.findings
                }
                None => verdict.findings.iter().map(ReportedFinding::from).collect(),
            };
            findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
            let digest = digest.to_string();
            for finding in findings {
                let key = (finding.id.clone(), finding.package.clone(), finding.version.clone());
                match places.get(&key).and_then(|place: &usize| found_in.get_mut(*place)) {
                    Some(images) if images.len() >= MAX_REPORTS || images.contains(&digest) => {}
                    Some(images) => images.push(digest.clone()),
                    None if merged.findings.len() < MAX_FINDINGS => {
                        places.insert(key, merged.findings.len());
                        merged.findings.push(finding);
                        found_in.push(vec![digest.clone()]);
                    }
                    None => {}
                }
            }
            base::workers::yield_now().await;
        }
        let mut report = merged.to_harbor(&artifact);
        for (item, images) in report["vulnerabilities"].as_array_mut().into_iter().flatten().zip(found_in) {
            item["artifact_digests"] = json!(images);
        }
        let counts = merged_counts(&evaluated.iter().map(|(_, verdict)| *verdict).collect::<Vec<_>>());
        let unlisted =
            counts.values().map(|(all, _)| all).sum::<i64>() - api_types::number(merged.findings.len() as u64);
        if unlisted > 0 {
            report["unlisted"] = json!(unlisted);
        }
        Ok(Some(report))
    }

    /// The document of an SBOM, named by its own manifest or by its image; `None` if there is none that can be shown.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`.
    pub async fn sbom_document(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<Bytes>, ArtifactError> {
        let parsed =
            |stored: storage::meta::StoredManifest| Manifest::parse(&stored.bytes, Some(&stored.media_type)).ok();
        let stored = self.artifacts.manifest_for_addition(permit, name, reference).await?;
        let (named, recorded) = (stored.digest, self.gates.recorded_name(name));
        let mut layer = parsed(stored).as_ref().and_then(sbom_layer).filter(|_| !self.gates.is_denied(&named));
        if layer.is_none() {
            let (images, _) = self.image_scans(permit.project().scope, name, &named).await?;
            let Some(image) = images.iter().find(|image| image.digest == named) else { return Ok(None) };
            let Some((sbom, _)) = self.sbom_of(name, image).await? else { return Ok(None) };
            let stored = self
                .content
                .pushed_manifest(&recorded, &Reference::Digest(sbom))
                .await?
                .filter(|_| !self.gates.is_denied(&sbom));
            layer = stored.and_then(parsed).as_ref().and_then(sbom_layer);
        }
        let Some((digest, size)) =
            layer.filter(|(digest, size)| *size <= MAX_DOCUMENT && !self.gates.is_denied(digest))
        else {
            return Ok(None);
        };
        self.transfers.try_small_blob(&recorded, &digest, size).await;
        let row = self.store.meta().blob(&recorded, &digest)?;
        if row.is_none_or(|row| row.quarantined.is_some()) || self.content.check_patterns(name, &digest).is_err() {
            return Ok(None);
        }
        let bytes = self.store.read_whole(&digest, size, &self.scope).await?;
        Ok(bytes.filter(|bytes| serde_json::from_slice::<IgnoredAny>(bytes).is_ok()))
    }
}
