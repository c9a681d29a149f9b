//! The state of an artifact's scan and SBOM, as lists of artifacts show it. An index merges its images.

use std::collections::{BTreeMap, HashSet};

use api_types::Time;
use api_types::content::{NativeReportSummary, SbomOverview, Scanner, VulnerabilitySummary};
use api_types::scanning::ScanPhase;
use artifacts::{Artifact, MADE_BY, SBOM_TYPES};
use auth::PrincipalKind;
use auth::policy::ProjectPermit;
use content::ArtifactError;
use gates::{ContentClass, SiteVerdict, why_unscannable};
use protocol::record::ScopeId;
use protocol::record::governed::{ScanGap, ScanVerdict, Severity};
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use scanners::ScanReport;
use storage::error::InternalError;
use storage::meta::Page;

use crate::Scanning;
use crate::engine::{ScanState, report_id};

/// The most images examined for one response. Further artifacts are shown as not scanned.
const MAX_IMAGES: usize = 4096;

/// The annotation by which an index of buildx marks a child as an attestation.
const REFERENCE_TYPE: &str = "vnd.docker.reference.type";
/// Harbor's status for an artifact without a report.
const NOT_SCANNED: &str = "Not Scanned";
/// The most reasons that are given for one artifact.
const MAX_GAPS: usize = 16;

/// The requested overviews.
#[derive(Clone, Copy, Debug)]
pub struct OverviewParts {
    /// Whether to include the vulnerability overview.
    pub scan: bool,
    /// Whether to include the SBOM overview.
    pub sbom: bool,
}

/// The overviews of an artifact. Each is absent if there never was such a scan.
#[derive(Clone, Debug, Default)]
pub struct ArtifactScans {
    /// The vulnerability overview.
    pub scan: Option<NativeReportSummary>,
    /// The SBOM overview.
    pub sbom: Option<SbomOverview>,
}

/// The scan state of one image.
pub(super) struct ImageScan {
    pub(super) digest: Digest,
    pub(super) verdict: Option<SiteVerdict>,
    /// The time of the latest scan behind the verdict.
    pub(super) scanned: Option<Timestamp>,
    state: Option<ScanState>,
    /// The reason for which it can't get a verdict.
    obstacle: Option<&'static str>,
    /// True for a platform that a proxy cache has not fetched. Nothing would scan it, so its index does not wait for it.
    is_uncached: bool,
}

/// The scan phase of one or more images, with start and end times.
#[derive(Clone, Copy)]
struct Progress {
    phase: ScanPhase,
    started: Timestamp,
    ended: Option<Timestamp>,
    /// True if one of the images has neither a scan nor a result.
    is_partial: bool,
}

impl Progress {
    /// Returns one image's progress: its scan at this site, unless that ended before the result was made.
    fn of(state: Option<&ScanState>, result: Option<Timestamp>) -> Option<Self> {
        let state = state.filter(|state| state.ended.zip(result).is_none_or(|(ended, result)| ended > result));
        let done = result.map(|at| (ScanPhase::Success, at, Some(at)));
        let (phase, started, ended) = state.map(|state| (state.phase, state.started, state.ended)).or(done)?;
        Some(Self { phase, started, ended, is_partial: false })
    }

    /// Merges the progress of all images of an artifact; `each` is in their order.
    fn of_all(images: &[ImageScan], each: &[Option<Self>]) -> Option<Self> {
        let is_partial = images.iter().zip(each).any(|(image, progress)| progress.is_none() && !image.is_uncached);
        each.iter().flatten().copied().reduce(Self::and).map(|all| Self { is_partial, ..all })
    }

    /// An index has succeeded only when all its images have.
    fn status(self) -> String {
        if self.is_partial && self.phase == ScanPhase::Success { NOT_SCANNED } else { self.phase.as_str() }.into()
    }

    /// Merges the progress of two images. One's success does not hide the other's failure.
    fn and(self, other: Self) -> Self {
        let phases = [ScanPhase::Running, ScanPhase::Pending, ScanPhase::Error, ScanPhase::Stopped];
        let phase = phases.into_iter().find(|phase| [self.phase, other.phase].contains(phase));
        let ended = self.ended.zip(other.ended).map(|(one, other)| one.max(other));
        Self { phase: phase.unwrap_or(ScanPhase::Success), started: self.started.min(other.started), ended, ..self }
    }

    fn times(self) -> (Time, Time, i64) {
        let seconds = self.ended.map_or(0, |ended| api_types::number(ended.since(self.started).as_secs()));
        (api_types::time(self.started), self.ended.map_or(Time::NEVER, api_types::time), seconds)
    }
}

pub(super) fn scanner_of(verdict: &ScanVerdict) -> Scanner {
    // A verdict does not name the vendor.
    let vendor = if verdict.scanner == "Trivy" { "Aqua Security" } else { "" };
    Scanner { name: verdict.scanner.clone(), vendor: vendor.into(), version: verdict.scanner_version.clone() }
}

/// Counts the findings by severity: all, and those with a fix. A finding shared by several images counts once. Omitted
/// findings can't be compared, so the highest count of any one image is used.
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

/// Returns the parts of an artifact that were not evaluated: the gaps of its verdicts, and the images without one.
pub(super) fn merged_gaps(images: &[ImageScan]) -> Vec<ScanGap> {
    let missing = images.iter().filter(|image| image.verdict.is_none() && !image.is_uncached).count();
    let missing = (missing > 0 && images.len() > 1)
        .then(|| format!("there is no verdict for {missing} of its {} platforms", images.len()));
    let obstacles = images.iter().filter_map(|image| image.obstacle.map(str::to_owned));
    let own = missing.into_iter().chain(obstacles).map(|reason| ScanGap { reason, is_total: true });
    let of_verdicts = images.iter().flat_map(|image| &image.verdict).flat_map(|one| one.verdict.gaps.iter().cloned());
    let mut seen = HashSet::new();
    own.chain(of_verdicts).filter(|gap| seen.insert(gap.reason.clone())).take(MAX_GAPS).collect()
}

fn scan_overview(artifact: &Digest, images: &[ImageScan], names_site: bool) -> Option<NativeReportSummary> {
    let progress =
        |image: &ImageScan| Progress::of(image.state.as_ref().filter(|state| state.wants.report), image.scanned);
    let each: Vec<_> = images.iter().map(progress).collect();
    let progress = Progress::of_all(images, &each)?;
    let complete = each.iter().flatten().filter(|one| one.phase == ScanPhase::Success).count();
    let not_judged: Vec<_> = merged_gaps(images).into_iter().map(|gap| gap.reason).collect();
    let evaluated: Vec<&SiteVerdict> = images.iter().filter_map(|image| image.verdict.as_ref()).collect();
    let counts = merged_counts(&evaluated.iter().map(|one| &*one.verdict).collect::<Vec<_>>());
    let word = |severity| ScanReport::harbor_severity(severity).to_owned();
    let worst = counts.keys().next_back().copied().or(not_judged.first().map(|_| Severity::Unknown));
    let oldest = evaluated.iter().min_by_key(|one| one.database);
    let (start_time, end_time, duration) = progress.times();
    Some(NativeReportSummary {
        report_id: report_id(artifact),
        scan_status: progress.status(),
        // Without a verdict there is no severity: "None" would mean clean.
        severity: oldest.map(|_| word(worst)).unwrap_or_default(),
        duration,
        summary: oldest.map(|_| VulnerabilitySummary {
            total: counts.values().map(|(all, _)| all).sum(),
            fixable: counts.values().map(|(_, with_fix)| with_fix).sum(),
            summary: counts.iter().map(|(severity, (all, _))| (word(Some(*severity)), *all)).collect(),
        }),
        start_time,
        end_time,
        complete_percent: api_types::number((complete * 100 / images.len()) as u64),
        scanner: oldest.map(|one| scanner_of(&one.verdict)),
        site: oldest.filter(|_| names_site).map(|one| one.site.clone()),
        database_time: oldest.map(|one| api_types::time(one.database)),
        not_judged,
    })
}

impl Scanning {
    /// Returns the overviews of artifacts that were listed under this permit, in their order.
    pub async fn scan_overviews(
        &self,
        permit: &ProjectPermit,
        artifacts: &[Artifact],
        parts: OverviewParts,
    ) -> Result<Vec<ArtifactScans>, ArtifactError> {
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

    /// Adds the scans to the status of a page of tags.
    pub async fn add_tag_scans(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        tags: &mut [api_types::inspect::RepositoryTag],
    ) -> Result<(), ArtifactError> {
        let mut looked = 0;
        for tag in tags {
            let Some(status) = tag.status.as_mut().filter(|_| looked < MAX_IMAGES) else { break };
            let (images, leaves) = self.image_scans(permit.project().scope, name, &tag.digest).await?;
            looked += leaves;
            let scan = scan_overview(&tag.digest, &images, permit.holder() != PrincipalKind::Anonymous);
            status.scan_overview = scan.map(|scan| [(crate::REPORT_TYPES[0].to_owned(), scan)].into());
        }
        Ok(())
    }

    /// Returns an artifact's images, and the number of manifests examined.
    pub(super) async fn image_scans(
        &self,
        scope: ScopeId,
        repository: &RepositoryName,
        artifact: &Digest,
    ) -> Result<(Vec<ImageScan>, usize), ArtifactError> {
        let (leaves, mut images) = (self.leaves(repository, artifact).await?, Vec::new());
        let index = if leaves.len() > 1 { self.gates.manifest_here(repository, artifact).await? } else { None };
        let children = index.iter().flat_map(|index| index.children());
        let attestations: HashSet<_> =
            children.filter(|child| child.annotations.contains_key(REFERENCE_TYPE)).map(|child| child.digest).collect();
        let is_cache = self.cache.proxied(repository).is_some();
        for digest in leaves.iter().copied() {
            base::workers::yield_now().await;
            // The state is read first: a scan that has succeeded has written its verdict.
            let state = self.scan_state(scope, repository, &digest);
            let verdict = self.gates.verdicts_of(scope, repository, &digest)?.into_iter().next();
            let scanned = self.last_scanned((scope, repository, &digest), verdict.as_ref())?;
            let (mut obstacle, mut is_uncached) = (None, false);
            if verdict.is_none() {
                // An index may also name attestations, which nobody scans.
                match self.gates.manifest_here(repository, &digest).await? {
                    Some(image) if ContentClass::of(&image) == ContentClass::Image => {
                        obstacle = why_unscannable(&image)
                    }
                    None if !attestations.contains(&digest) => is_uncached = is_cache,
                    Some(_) | None => continue,
                }
            }
            images.push(ImageScan { digest, verdict, scanned, state, obstacle, is_uncached });
        }
        Ok((images, leaves.len()))
    }

    async fn sbom_overview(
        &self,
        repository: &RepositoryName,
        artifact: &Digest,
        images: &[ImageScan],
    ) -> Result<Option<SbomOverview>, ArtifactError> {
        let (mut all, mut own) = (Vec::new(), None);
        for image in images {
            let sbom = self.sbom_of(repository, image).await?;
            all.push(Progress::of(image.state.as_ref().filter(|state| state.wants.sbom), sbom.map(|(_, at)| at)));
            if image.digest == *artifact {
                own = sbom.map(|(digest, _)| (digest, image.verdict.as_ref()));
            }
        }
        Ok(Progress::of_all(images, &all).map(|progress| {
            let (start_time, end_time, duration) = progress.times();
            SbomOverview {
                start_time,
                end_time,
                scan_status: progress.status(),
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
    ) -> Result<Option<(Digest, Timestamp)>, InternalError> {
        let (meta, name) = (self.store.meta(), self.gates.recorded_name(repository));
        let made = async |digest: Digest| {
            Ok::<_, InternalError>(meta.artifact(&name, &Reference::Digest(digest))?.map(|row| (digest, row.pushed)))
        };
        if let Some(digest) = image.verdict.as_ref().and_then(|one| one.verdict.sbom)
            && let Some(found) = made(digest).await?
        {
            return Ok(Some(found));
        }
        // An SBOM can be made without a verdict.
        for media_type in SBOM_TYPES {
            let Ok(media_type) = media_type.parse() else { continue };
            let listed = meta.referrers(&name, &image.digest, Some(&media_type), Page { after: None, limit: 16 })?;
            if let Some(ours) = listed.items.iter().find(|one| one.annotations.contains_key(MADE_BY)) {
                return made(ours.digest).await;
            }
        }
        Ok(None)
    }
}
