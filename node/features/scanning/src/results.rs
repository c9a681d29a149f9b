//! Storage of scan results: the verdict, if its findings changed, and the referrers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use audit::AuditTrail;
use gates::{SiteVerdict, verdict_topic};
use protocol::record::ScopeId;
use protocol::record::governed::ScanVerdict;
use protocol::record::value::Value;
use protocol::{Digest, Manifest, RepositoryName, Timestamp};
use scanners::{REPORT_MEDIA_TYPE, ScanReport, packages_digest, vuln_predicate};
use storage::local_table;
use storage::meta::{MetaError, StoredManifest};

use crate::engine::{SbomDocument, ScanFailure, ScanLog, ScanOutput};
use crate::evidence::{EvidenceKind, NewEvidence, PACKAGES};
use crate::settings::{Engine, ScanSettings};
use crate::{ScanTarget, Scanning, failure};

/// The most repositories searched for a verdict on the same image.
const TWINS: usize = 32;

/// An adapter's unchanged verdict is written again after this time, unless an epoch says that it still holds.
const RESTATED_AFTER: Duration = Duration::from_secs(24 * 3600);

/// A finished scan.
pub(super) struct ScanResult {
    pub(super) image: ScanTarget,
    pub(super) scan_settings: ScanSettings,
    pub(super) engine: Engine,
    /// The image's manifest. `None` only in a proxy cache, where it may have been evicted.
    pub(super) manifest: Option<(StoredManifest, Manifest)>,
    pub(super) output: ScanOutput,
    /// Trivy's own report.
    pub(super) original: Option<Vec<u8>>,
    /// Whether the scan was explicitly requested. Then missing referrers are stored, and the statement is renewed.
    pub(super) is_requested: bool,
    /// Whether this site will write an epoch that covers the verdict.
    pub(super) epoch_follows: bool,
    pub(super) log: ScanLog,
}

impl ScanTarget {
    /// The name of its SBOM in the scanner's folder.
    pub(super) fn sbom_name(&self) -> Digest {
        Digest::sha256(&[&self.scope.0, self.to_string().as_bytes()].concat())
    }
}

// The time of the last scan that confirmed an image's verdict.
local_table!(CONFIRMED: Timestamp = "scanned.", TIME, Assume(Timestamp(0)));

impl Scanning {
    /// The time of an image's latest scan that this site knows of. A scan with unchanged findings writes no verdict.
    pub(crate) fn last_scanned(
        &self,
        (scope, repository, digest): (ScopeId, &RepositoryName, &Digest),
        verdict: Option<&SiteVerdict>,
    ) -> Result<Option<Timestamp>, MetaError> {
        let Some(one) = verdict else { return Ok(None) };
        let confirmed =
            CONFIRMED.get(self.store.meta(), &self.scan_target(scope, repository, digest).sbom_name().to_string())?;
        Ok(Some(one.verdict.scanned.max(confirmed.unwrap_or_default())))
    }

    /// Stores the time of a requested scan that leaves the verdict as it is.
    async fn confirm_verdict(&self, result: &ScanResult) -> Result<(), ScanFailure> {
        if !result.is_requested {
            return Ok(());
        }
        CONFIRMED.put(self.store.meta(), result.image.sbom_name(), &self.clock.now()).await.map_err(failure)
    }

    /// Stores a result, even if the caller is dropped meanwhile. Returns whether the verdict now in force matches it.
    pub(super) async fn keep_result(&self, result: ScanResult) -> Result<bool, ScanFailure> {
        let this = self.clone();
        self.scope.run("keep a scan", async move { this.write_result(result).await }).await.map_err(failure)?
    }

    async fn write_result(&self, mut result: ScanResult) -> Result<bool, ScanFailure> {
        self.fetch_evidence(&result.image).await;
        let _writing = self.state.writing.lock().await;
        let ScanOutput { report, sbom } = std::mem::take(&mut result.output);
        let original = result.original.take();
        let (ScanResult { image, scan_settings, log, .. }, me) = (&result, self.store.meta().author());
        if !scan_settings.is_cache && !self.is_pushed(&image.repository, &image.digest).map_err(failure)? {
            return Ok(false);
        }
        let earlier = self.gates.verdicts_of(image.scope, &image.repository, &image.digest).map_err(failure)?;
        let counted = earlier.iter().find(|one| scan_settings.counts(&one.site));
        if let Some((newer, report)) = counted.zip(report.as_ref())
            && (newer.author != me && newer.verdict.scanner == report.scanner.name && newer.database > report.database)
        {
            log(&format!("the verdict of {} stays: its database is newer", newer.site));
            self.confirm_verdict(&result).await?;
            return Ok(false);
        }
        self.announce_scanner(scan_settings.scope, &result.engine).await?;
        let scanner = report
            .as_ref()
            .map_or_else(|| result.engine.name(), |it| format!("{} {}", it.scanner.name, it.scanner.version));
        let authors: BTreeSet<_> = earlier.iter().map(|one| one.author).chain([me]).collect();
        let mut named = counted.and_then(|one| one.verdict.sbom);
        if let Some(sbom) = sbom {
            named = self.keep_sbom(&result, &scanner, sbom, named, report.is_some()).await?;
            if let Some(new) = named.filter(|_| report.is_none()) {
                let is_kept = |kind, digest: &Digest| kind != EvidenceKind::Sbom || *digest == new;
                self.remove_evidence(image, &authors, is_kept).await.map_err(failure)?;
            }
        }
        let Some(report) = report.map(Arc::new) else { return Ok(false) };
        let (verdict, is_new) = self.write_verdict(&result, &scanner, &report, named, &earlier).await?;
        let has_statement = |all: Vec<(EvidenceKind, _)>| all.iter().any(|(kind, _)| *kind == EvidenceKind::Statement);
        let is_stated = !is_new && !result.is_requested && has_statement(self.evidence_of(image).map_err(failure)?);
        let mut statement = None;
        if scan_settings.publishes && !is_stated {
            let name = image.to_string();
            let signed = self.statement(image, move || vuln_predicate(&name, &report, original.as_deref())).await?;
            statement = self.try_to_store(&result, &scanner, "signed statement", signed).await;
        }
        let is_kept = |kind, digest: &Digest| match kind {
            EvidenceKind::Sbom => verdict.sbom.is_none_or(|kept| kept == *digest),
            EvidenceKind::Report => verdict.report == Some(*digest),
            // A statement of outdated findings must be removed, even if no new one could be stored.
            EvidenceKind::Statement => statement.map_or(!is_new, |kept| kept == *digest),
        };
        self.remove_evidence(image, &authors, is_kept).await.map_err(failure)?;
        Ok(true)
    }

    /// Tries to store a referrer. The verdict does not depend on it.
    async fn try_to_store(&self, result: &ScanResult, scanner: &str, what: &str, new: NewEvidence) -> Option<Digest> {
        let (subject, _) = result.manifest.as_ref().filter(|_| !result.scan_settings.is_cache)?;
        let added = self.add_evidence(&result.image, (subject, scanner), new).await;
        added.inspect_err(|cause| (result.log)(&format!("the {what} is not stored: {cause}"))).ok()
    }

    /// Stores an SBOM, unless one with the same packages exists. With a report, only the SBOM that the verdict names is
    /// trusted: it will be matched again, and anybody who may push can add referrers.
    async fn keep_sbom(
        &self,
        result: &ScanResult,
        scanner: &str,
        SbomDocument { media_type, bytes }: SbomDocument,
        named: Option<Digest>,
        has_report: bool,
    ) -> Result<Option<Digest>, ScanFailure> {
        let listed = self.scope.run_blocking("list packages", move || (packages_digest(&bytes).to_string(), bytes));
        let (packages, bytes) = listed.await.map_err(failure)?;
        let same = self.evidence_of(&result.image).map_err(failure)?.into_iter().find(|(_, one)| {
            one.annotations.get(PACKAGES) == Some(&packages) && (!has_report || named == Some(one.digest))
        });
        if let Some((_, same)) = same {
            return Ok(Some(same.digest));
        }
        let document = bytes::Bytes::from(bytes);
        let new = NewEvidence { media_type, document: document.clone(), annotations: [(PACKAGES, packages)].into() };
        let stored = self.try_to_store(result, scanner, "SBOM", new).await;
        if stored.is_none() && !has_report {
            return Err(failure("the SBOM can't be stored in the project; the log says why"));
        }
        if stored.is_none() && matches!(result.engine, Engine::Trivy(_)) {
            let kept = self.scan_setup()?.folder.keep_sbom(result.image.sbom_name(), document.into()).await;
            drop(kept.inspect_err(|cause| (result.log)(&format!("the SBOM is not kept at this site: {cause}"))));
        }
        Ok(stored)
    }

    /// Writes the verdict unless it is the one in force. Returns the one in force, and whether it is new.
    async fn write_verdict(
        &self,
        result: &ScanResult,
        scanner: &str,
        report: &Arc<ScanReport>,
        sbom: Option<Digest>,
        earlier: &[SiteVerdict],
    ) -> Result<(Arc<ScanVerdict>, bool), ScanFailure> {
        let (ScanResult { image, scan_settings, log, .. }, now) = (result, self.clock.now());
        let counted = earlier.iter().find(|one| scan_settings.counts(&one.site));
        let dates = match counted {
            Some(one) => Some(Arc::clone(&one.verdict)),
            None => self.verdict_elsewhere(result).map_err(failure)?,
        };
        let short = |text: &str| text[..text.floor_char_boundary(100)].replace(char::is_control, " ");
        let (name, scanner_version) = (short(&report.scanner.name), short(&report.scanner.version));
        let blank = ScanVerdict {
            scanner: name,
            scanner_version,
            database: report.database,
            scanned: now,
            sbom,
            gaps: report.gaps.clone(),
            ..ScanVerdict::default()
        };
        let found = Arc::clone(report);
        let evaluate = move || blank.with_findings(found.verdict_findings(now), dates.as_deref());
        let mut verdict = self.scope.run_blocking("sort findings", evaluate).await.map_err(failure)?;
        let unchanged = counted.filter(|one| {
            let old = &*one.verdict;
            let is_current = match (result.epoch_follows, &result.engine) {
                // An epoch covers only its author's verdicts.
                (true, _) => one.author == self.store.meta().author(),
                (false, Engine::Trivy(_)) => true,
                (false, Engine::Adapter(_)) => report.database.since(one.database) < RESTATED_AFTER,
            };
            let is_same = (&old.scanner, &old.findings, &old.omitted, &old.gaps, old.sbom)
                == (&verdict.scanner, &verdict.findings, &verdict.omitted, &verdict.gaps, sbom);
            earlier.len() == 1 && is_same && is_current
        });
        let has_report = match unchanged.and_then(|one| one.verdict.report) {
            Some(digest) => self.is_pushed(&image.repository, &digest).map_err(failure)?,
            None => false,
        };
        if unchanged.is_none() || (result.is_requested && !has_report) {
            let found = Arc::clone(report);
            let document = self.scope.run_blocking("write a report", move || serde_json::to_vec(&*found)).await;
            let document = document.map_err(failure)?.map_err(failure)?.into();
            let new = NewEvidence { media_type: REPORT_MEDIA_TYPE, document, annotations: BTreeMap::new() };
            verdict.report = self.try_to_store(result, scanner, "full report", new).await;
        }
        let count: u32 = verdict.counts().values().map(|(all, _)| all).sum();
        if let Some(one) = unchanged.filter(|_| verdict.report.is_none()) {
            log(&format!("findings: {count}, the same as before"));
            self.confirm_verdict(result).await?;
            if result.is_requested {
                let kind = api_types::webhooks::RegistryEventType::ScanningCompleted;
                self.log_scan(kind, image, AuditTrail::scan_details(&one.verdict), None);
            }
            return Ok((Arc::clone(&one.verdict), false));
        }
        self.except_from_epoch(image, &verdict).await?;
        let topic = verdict_topic(image.scope, &image.repository, &image.digest);
        self.record_scan(topic, Some(Value::Verdict(verdict.clone()))).await?;
        log(&format!("findings: {count}; the verdict is recorded"));
        Ok((Arc::new(verdict), true))
    }

    /// The verdict of the same image in another repository of the project, so that a copy does not restart the grace
    /// period.
    fn verdict_elsewhere(&self, result: &ScanResult) -> Result<Option<Arc<ScanVerdict>>, MetaError> {
        let ScanResult { image, scan_settings, manifest, .. } = result;
        let Some(config) = manifest.as_ref().and_then(|(_, manifest)| manifest.config()) else { return Ok(None) };
        let all = self.store.meta().blob_repositories(&config.digest, TWINS)?;
        for repository in all.iter().filter(|name| name.project() == image.repository.project()) {
            let found = self.gates.verdicts_of(image.scope, repository, &image.digest)?;
            if let Some(one) = found.into_iter().find(|one| scan_settings.counts(&one.site)) {
                return Ok(Some(one.verdict));
            }
        }
        Ok(None)
    }

    /// Deletes this site's verdict and referrers of an image that was deleted. Returns whether the image is gone.
    pub(super) async fn forget_if_deleted(
        &self,
        scan_settings: &ScanSettings,
        image: &ScanTarget,
    ) -> Result<bool, ScanFailure> {
        // Other sites may have an image in their caches that this one has evicted.
        if scan_settings.is_cache || self.is_pushed(&image.repository, &image.digest).map_err(failure)? {
            return Ok(false);
        }
        if self.scan_queue().forget(image) {
            self.scan_changed(image);
        }
        let (_writing, me) = (self.state.writing.lock().await, self.store.meta().author());
        if CONFIRMED.get(self.store.meta(), &image.sbom_name().to_string()).map_err(failure)?.is_some() {
            CONFIRMED.remove(self.store.meta(), image.sbom_name()).await.map_err(failure)?;
        }
        let verdicts = self.gates.verdicts_of(image.scope, &image.repository, &image.digest).map_err(failure)?;
        // A verdict may arrive before the record of its image, so only a delete counts. Each site cleans up after
        // itself, and after sites that no longer scan.
        let is_deleted =
            self.store.meta().deleted_manifest(&image.repository, &image.digest).map_err(failure)?.is_some();
        let is_ours = |one: &SiteVerdict| one.author == me || self.epoch_of(&image.scope, &one.author).is_none();
        let mut authors = BTreeSet::from([me]);
        if verdicts.iter().any(|one| one.author == me || (is_deleted && is_ours(one))) {
            self.record_scan(verdict_topic(image.scope, &image.repository, &image.digest), None).await?;
            authors.extend(verdicts.iter().map(|one| one.author));
        }
        self.remove_evidence(image, &authors, |_, _| false).await.map_err(failure)?;
        Ok(true)
    }
}
