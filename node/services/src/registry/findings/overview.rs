//! The state of an artifact's scan and SBOM, as lists of artifacts show it. An index merges its images. No state.

use std::collections::{BTreeMap, HashSet};

use protocol::record::ScopeId;
use protocol::record::governed::{ScanVerdict, Severity};
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use scanners::ScanReport;
use storage::meta::Page;
use wire::Time;
use wire::content::{NativeReportSummary, SbomOverview, Scanner, VulnerabilitySummary};
use wire::scanning::ScanPhase;

use crate::auth::PrincipalKind;
use crate::policy::ProjectPermit;
use crate::registry::scanning::adapter::SBOM_TYPES;
use crate::registry::scanning::{ScanState, report_id};
use crate::registry::security::content::ContentClass;
use crate::registry::security::verdicts::SiteVerdict;
use crate::registry::{Artifact, InternalFault, Registry, ShelfError};

/// The most images that are looked at for one answer. Further artifacts are shown as not scanned.
const MAX_IMAGES: usize = 4096;
/// The annotation of an SBOM that a site made.
const MADE_BY: &str = "dev.portolan.scanner";

/// Which overviews are wanted.
#[derive(Clone, Copy, Debug)]
pub struct OverviewParts {
    /// That of the vulnerabilities.
    pub scan: bool,
    /// That of the SBOM.
    pub sbom: bool,
}

/// The overviews of an artifact. Each is absent if there never was such a scan.
#[derive(Clone, Debug, Default)]
pub struct ArtifactScans {
    /// That of the vulnerabilities.
    pub scan: Option<NativeReportSummary>,
    /// That of the SBOM.
    pub sbom: Option<SbomOverview>,
}

/// What is known of one image.
pub(super) struct ImageScan {
    pub(super) digest: Digest,
    pub(super) verdict: Option<SiteVerdict>,
    state: Option<ScanState>,
}

/// How far one image or several are, and since and until when.
#[derive(Clone, Copy)]
struct Progress {
    phase: ScanPhase,
    started: Timestamp,
    ended: Option<Timestamp>,
}

impl Progress {
    /// Of one image: its scan at this site, unless that ended before the result was made.
    fn of(state: Option<&ScanState>, result: Option<Timestamp>) -> Option<Self> {
        let state = state.filter(|state| state.ended.zip(result).is_none_or(|(ended, result)| ended > result));
        let done = result.map(|at| Self { phase: ScanPhase::Success, started: at, ended: Some(at) });
        state.map(|state| Self { phase: state.phase, started: state.started, ended: state.ended }).or(done)
    }

    /// Of two images. A failure is not hidden by the other's success.
    fn and(self, other: Self) -> Self {
        let phases = [ScanPhase::Running, ScanPhase::Pending, ScanPhase::Error, ScanPhase::Stopped];
        let phase = phases.into_iter().find(|phase| [self.phase, other.phase].contains(phase));
        let ended = self.ended.zip(other.ended).map(|(one, other)| one.max(other));
        Self { phase: phase.unwrap_or(ScanPhase::Success), started: self.started.min(other.started), ended }
    }

    fn times(self) -> (Time, Time, i64) {
        let seconds = self.ended.map_or(0, |ended| wire::number(ended.since(self.started).as_secs()));
        (wire::time(self.started), self.ended.map_or(Time::NEVER, wire::time), seconds)
    }
}

pub(super) fn scanner_of(verdict: &ScanVerdict) -> Scanner {
    // A verdict does not name the vendor.
    let vendor = if verdict.scanner == "Trivy" { "Aqua Security" } else { "" };
    Scanner { name: verdict.scanner.clone(), vendor: vendor.into(), version: verdict.scanner_version.clone() }
}

/// The findings by severity: all, and those with a fix. What several images share counts once. Omitted findings can't be
/// compared, so the most that one image has are counted.
pub(super) fn merged_counts(verdicts: &[&ScanVerdict]) -> BTreeMap<Severity, (i64, i64)> {
    let (mut seen, mut groups, mut omitted) = (HashSet::new(), BTreeMap::<_, i64>::new(), BTreeMap::<_, u32>::new());
    for verdict in verdicts {
        for found in verdict.findings.iter().filter(|found| seen.insert((&found.id, &found.package, &found.version))) {
            *groups.entry((found.severity, !found.fixed.is_empty())).or_default() += 1;
        }
        for group in &verdict.omitted {
            let most = omitted.entry((group.severity, group.fixable)).or_default();
            *most = group.count.max(*most);
        }
    }
    let mut counts = BTreeMap::<_, (i64, i64)>::new();
    for ((severity, fixable), count) in groups.into_iter().chain(omitted.into_iter().map(|(key, n)| (key, n.into()))) {
        let (all, with_fix) = counts.entry(severity).or_default();
        (*all, *with_fix) = (*all + count, *with_fix + if fixable { count } else { 0 });
    }
    counts
}

fn scan_overview(artifact: &Digest, images: &[ImageScan], names_site: bool) -> Option<NativeReportSummary> {
    let progress = |image: &ImageScan| {
        let state = image.state.as_ref().filter(|state| state.wants.report);
        Progress::of(state, image.verdict.as_ref().map(|one| one.verdict.scanned))
    };
    let progress = images.iter().filter_map(progress).reduce(Progress::and)?;
    let judged: Vec<&SiteVerdict> = images.iter().filter_map(|image| image.verdict.as_ref()).collect();
    let counts = merged_counts(&judged.iter().map(|one| &*one.verdict).collect::<Vec<_>>());
    let word = |severity| ScanReport::harbor_severity(severity).to_owned();
    let oldest = judged.iter().min_by_key(|one| one.database);
    let (start_time, end_time, duration) = progress.times();
    Some(NativeReportSummary {
        report_id: report_id(artifact),
        scan_status: progress.phase.as_str().into(),
        // Without a verdict there is no severity: "None" would mean clean.
        severity: oldest.map(|_| word(counts.keys().next_back().copied())).unwrap_or_default(),
        duration,
        summary: oldest.map(|_| VulnerabilitySummary {
            total: counts.values().map(|(all, _)| all).sum(),
            fixable: counts.values().map(|(_, with_fix)| with_fix).sum(),
            summary: counts.iter().map(|(severity, (all, _))| (word(Some(*severity)), *all)).collect(),
        }),
        start_time,
        end_time,
        complete_percent: wire::number((judged.len() * 100 / images.len()) as u64),
        scanner: oldest.map(|one| scanner_of(&one.verdict)),
        site: oldest.filter(|_| names_site).map(|one| one.site.clone()),
        database_time: oldest.map(|one| wire::time(one.database)),
    })
}

impl Registry {
    /// The overviews of artifacts that the permit has shown, in their order.
    ///
    /// # Errors
    /// [`ShelfError`].
    pub async fn scan_overviews(
        &self,
        permit: &ProjectPermit,
        artifacts: &[Artifact],
        parts: OverviewParts,
    ) -> Result<Vec<ArtifactScans>, ShelfError> {
        let (scope, names_site) = (permit.project().scope, permit.holder() != PrincipalKind::Anonymous);
        let (mut all, mut looked) = (vec![ArtifactScans::default(); artifacts.len()], 0);
        for (Artifact { view, repository, .. }, scans) in artifacts.iter().zip(&mut all) {
            if !(parts.scan || parts.sbom) || looked >= MAX_IMAGES {
                break;
            }
            let (images, leaves) = self.image_scans(scope, &repository.name, &view.digest).await?;
            looked += leaves;
            if parts.scan {
                scans.scan = scan_overview(&view.digest, &images, names_site);
            }
            if parts.sbom {
                scans.sbom = self.sbom_overview(&repository.name, &view.digest, &images).await?;
            }
        }
        Ok(all)
    }

    /// The images that an artifact stands for, and the number of manifests that were looked at.
    pub(super) async fn image_scans(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        artifact: &Digest,
    ) -> Result<(Vec<ImageScan>, usize), ShelfError> {
        let (leaves, mut images) = (self.leaves(repository, artifact).await?, Vec::new());
        for digest in leaves.iter().copied() {
            let verdicts = self.verdicts_of(scope, repository, &digest).await.map_err(InternalFault::from)?;
            let state = self.scan_state(scope, &self.recorded_name(repository), &digest);
            let scan = ImageScan { digest, verdict: verdicts.into_iter().next(), state };
            // An index may also name attestations, which nobody scans.
            let manifest = if scan.verdict.is_none() { self.manifest_here(repository, &digest).await? } else { None };
            if manifest.is_none_or(|manifest| ContentClass::of(&manifest) == ContentClass::Image) {
                images.push(scan);
            }
            ground::workers::breathe().await;
        }
        Ok((images, leaves.len()))
    }

    async fn sbom_overview(
        &self,
        repository: &RepositoryName,
        artifact: &Digest,
        images: &[ImageScan],
    ) -> Result<Option<SbomOverview>, ShelfError> {
        let (mut all, mut own) = (Vec::new(), None);
        for image in images {
            let sbom = self.sbom_of(repository, image).await?;
            all.extend(Progress::of(image.state.as_ref().filter(|state| state.wants.sbom), sbom.map(|(_, at)| at)));
            if image.digest == *artifact {
                own = sbom.map(|(digest, _)| (digest, image.verdict.as_ref()));
            }
        }
        Ok(all.into_iter().reduce(Progress::and).map(|progress| {
            let (start_time, end_time, duration) = progress.times();
            SbomOverview {
                start_time,
                end_time,
                scan_status: progress.phase.as_str().into(),
                sbom_digest: own.map(|(digest, _)| digest.to_string()).unwrap_or_default(),
                report_id: report_id(artifact),
                duration,
                scanner: own.and_then(|(_, verdict)| Some(scanner_of(&verdict?.verdict))),
            }
        }))
    }

    /// The manifest of the SBOM that a site made of an image, and when it was made.
    pub(super) async fn sbom_of(
        &self,
        repository: &RepositoryName,
        image: &ImageScan,
    ) -> Result<Option<(Digest, Timestamp)>, InternalFault> {
        let (meta, name) = (self.store.meta(), self.recorded_name(repository));
        let made = async |digest: Digest| {
            Ok::<_, InternalFault>(
                meta.artifact(&name, &Reference::Digest(digest)).await?.map(|row| (digest, row.pushed)),
            )
        };
        if let Some(digest) = image.verdict.as_ref().and_then(|one| one.verdict.sbom)
            && let Some(found) = made(digest).await?
        {
            return Ok(Some(found));
        }
        // An SBOM can be made without a verdict.
        for media_type in SBOM_TYPES {
            let Ok(media_type) = media_type.parse() else { continue };
            let listed =
                meta.referrers(&name, &image.digest, Some(&media_type), Page { after: None, limit: 16 }).await?;
            if let Some(ours) = listed.items.iter().find(|one| one.annotations.contains_key(MADE_BY)) {
                return made(ours.digest).await;
            }
        }
        Ok(None)
    }
}
