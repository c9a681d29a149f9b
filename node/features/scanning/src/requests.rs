//! User requests about scans: start, stop, state and log, and the scanning status of this site.

use std::collections::BTreeSet;
use std::time::Duration;

use api_types::jobs::JobLogLine;
use api_types::scanning::{ImageScan, ScanPhase, ScanType, ScanningStatus, VerdictKey, VerdictSummary};
use api_types::{Time, time};
use auth::PrincipalKind;
use auth::policy::{AccessTarget, Permission, ProjectPermit, Resource, Verb, rights};
use content::{ArtifactError, proven};
use gates::SiteVerdict;
use jobs::JobError;
use protocol::{Digest, Reference, RepositoryName, Timestamp};
use storage::error::InternalError;

use crate::content::platforms_of;
use crate::engine::{ScanWants, report_id};
use crate::evidence::EvidenceKind;
use crate::settings::ScanObstacle;
use crate::work_queue::{Queued, ScanOrder, Urgency};
use crate::{ScanTarget, Scanning};

/// The most manifests visited below one index.
const MAX_MANIFESTS: usize = 2048;

/// The reason for rejecting a scan request.
#[derive(Debug, thiserror::Error)]
pub enum ScanRefusal {
    /// The artifact is not an image that a scanner can read.
    #[error("this artifact is no container image and names none, so it can't be scanned")]
    NoImage,
    /// Nothing to stop.
    #[error("no scan of this artifact waits or runs at this site")]
    NotRunning,
    /// The scan queue is full.
    #[error("too many scans are waiting: try again later")]
    Full,
    /// An SBOM alone was asked for in a proxy cache.
    #[error("a proxy cache takes no referrers, so it can't hold an SBOM")]
    SbomInCache,
    /// This site can't scan.
    #[error(transparent)]
    Obstacle(#[from] ScanObstacle),
    /// The artifact can't be read.
    #[error(transparent)]
    Shelf(#[from] ArtifactError),
    /// A job error.
    #[error(transparent)]
    Job(#[from] JobError),
}

/// The message that non-members get in place of a scanner's error.
const FAILED: &str = "the scan failed; members of the project can read why";

/// The site of a verdict, for callers who have logged in.
fn site_shown<'a>(one: &'a SiteVerdict, permit: &ProjectPermit) -> Option<&'a str> {
    Some(one.site.as_str()).filter(|_| permit.holder() != PrincipalKind::Anonymous)
}

fn summary(one: &SiteVerdict, permit: &ProjectPermit) -> VerdictSummary {
    let (verdict, counts) = (&one.verdict, one.verdict.counts());
    VerdictSummary {
        site: site_shown(one, permit).unwrap_or_default().to_owned(),
        scanner: format!("{} {}", verdict.scanner, verdict.scanner_version),
        changed: time(verdict.scanned),
        database: time(one.database),
        findings: counts.iter().map(|(severity, (all, _))| (severity.as_str().to_owned(), *all)).collect(),
        fixable: counts.values().fold(0, |sum, (_, fixable)| sum.saturating_add(*fixable)),
        sbom: verdict.sbom.map(|digest| digest.to_string()),
        not_judged: verdict.gap_reasons().collect(),
    }
}

impl Scanning {
    /// The permission to start or stop a scan of a type.
    #[must_use]
    pub const fn scan_permission(kind: ScanType, verb: Verb) -> Permission {
        Permission::new(if matches!(kind, ScanType::Sbom) { Resource::Sbom } else { Resource::Scan }, verb)
    }

    /// The images that a reference means, each with its platform. Of a cached index, those that are in the cache.
    async fn images_meant(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<(ScanTarget, Option<String>)>, ArtifactError> {
        let pushed = self.store.meta().artifact(name, reference)?;
        let is_meant = |digest: &Digest, tags: &[protocol::Tag]| match reference {
            Reference::Digest(wanted) => wanted == digest,
            Reference::Tag(wanted) => tags.contains(wanted),
        };
        let cached = || {
            self.artifacts
                .images(name)
                .into_iter()
                .find(|image| is_meant(&image.digest, &image.tags))
                .map(|image| image.digest)
        };
        let first = pushed.map(|view| view.digest).or_else(cached).ok_or(ArtifactError::UnknownArtifact)?;
        let (mut found, mut seen, mut level) = (Vec::new(), BTreeSet::from([first]), vec![(first, None)]);
        while !level.is_empty() {
            let digests: Vec<_> = level.iter().map(|(digest, _)| *digest).collect();
            self.content.fetch_for_page(name, &digests).await?;
            for (digest, platform) in std::mem::take(&mut level) {
                base::workers::yield_now().await;
                let image = self.scan_target(permit.project().scope, name, &digest);
                if self.seems_an_image(&image).await? {
                    found.push((image, platform));
                    continue;
                }
                let mut stored = self.store.meta().manifest(name, &Reference::Digest(digest))?;
                if stored.is_none() && self.cache.proxied(name).is_some() {
                    stored = self.cache.shown(name, &digest).await.ok().flatten().map(|shown| shown.manifest);
                }
                let children = stored.map(|stored| platforms_of(&stored.bytes)).unwrap_or_default();
                level.extend(
                    children.into_iter().filter(|(child, _)| seen.len() < MAX_MANIFESTS && seen.insert(*child)),
                );
            }
        }
        Ok(found)
    }

    /// Scans an image, or each image of an index, without waiting for it.
    pub async fn begin_scan(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        kind: ScanType,
    ) -> Result<(), ScanRefusal> {
        proven(permit, Self::scan_permission(kind, Verb::Create), name)?;
        let images = self.images_meant(permit, name, reference).await?;
        let scan_settings = self.scan_settings(&permit.project().scope).ok_or(ArtifactError::UnknownRepository)?;
        let wants = ScanWants { report: kind == ScanType::Vulnerability, sbom: kind == ScanType::Sbom };
        if images.is_empty() {
            return Err(ScanRefusal::NoImage);
        }
        if wants.sbom && scan_settings.is_cache {
            return Err(ScanRefusal::SbomInCache);
        }
        self.scan_engine(&scan_settings, wants).await?;
        let order = ScanOrder { wants, urgency: Urgency::Awaited, is_requested: true, epoch_follows: false };
        let is_full = |(image, _): &(ScanTarget, _)| self.queue_scan(image, order, Duration::ZERO) == Queued::Full;
        if images.iter().any(is_full) { Err(ScanRefusal::Full) } else { Ok(()) }
    }

    pub(super) fn stop_one_scan(&self, image: &ScanTarget, by: &str) -> bool {
        let stopped = self.scan_queue().stop(image, self.clock.now());
        if stopped {
            self.scan_queue().record(image, &format!("stopped by {by}"), self.clock.now());
            self.log_scan(
                api_types::webhooks::RegistryEventType::ScanningStopped,
                image,
                serde_json::json!({}),
                Some(by),
            );
            self.scan_changed(image);
        }
        stopped
    }

    /// Stops the scans of an artifact at this site. A scan that has ended already is no error.
    pub async fn stop_scan(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        kind: ScanType,
    ) -> Result<(), ScanRefusal> {
        proven(permit, Self::scan_permission(kind, Verb::Stop), name)?;
        let mut is_over = false;
        for (image, _) in self.images_meant(permit, name, reference).await? {
            let state = self.scan_queue().state(&image).cloned();
            is_over |= match state {
                // The right to stop SBOMs is no right to keep an image from getting its verdict.
                Some(state) if kind == ScanType::Sbom && state.wants.report => state.phase == ScanPhase::Success,
                Some(_) => {
                    self.stop_one_scan(&image, &permit.actor().name);
                    true
                }
                None => self.has_result(&image, kind)?,
            };
        }
        if is_over { Ok(()) } else { Err(ScanRefusal::NotRunning) }
    }

    /// Returns true if some site's scan of this type has left its result.
    fn has_result(&self, image: &ScanTarget, kind: ScanType) -> Result<bool, ArtifactError> {
        if kind == ScanType::Sbom {
            let all = self.evidence_of(image)?;
            return Ok(all.iter().any(|(kind, _)| *kind == EvidenceKind::Sbom));
        }
        let verdicts = self.gates.verdicts_of(image.scope, &image.repository, &image.digest);
        Ok(!verdicts?.is_empty())
    }

    /// The scan and the verdict of each image of an artifact.
    pub async fn scans_of_artifact(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Vec<ImageScan>, ArtifactError> {
        proven(permit, Permission::new(Resource::Scan, Verb::Read), name)?;
        let (mut scans, is_member) = (Vec::new(), self.reads_scan_details(permit, name));
        for (image, platform) in self.images_meant(permit, name, reference).await? {
            // The state is read first: a scan that has succeeded has written its verdict.
            let state = self.scan_queue().state(&image).cloned();
            let verdicts = self.gates.verdicts_of(image.scope, name, &image.digest)?;
            let (verdict, state) = (verdicts.first(), state.as_ref());
            let scanned = self.last_scanned((image.scope, name, &image.digest), verdict)?;
            let shown = |at: Option<Timestamp>| at.map_or(Time::NEVER, time);
            scans.push(ImageScan {
                digest: image.digest.to_string(),
                platform,
                status: state.map(|state| state.phase).or(verdict.map(|_| ScanPhase::Success)),
                report_id: report_id(&image.digest),
                start_time: shown(state.map(|state| state.started).or(scanned)),
                end_time: shown(state.map_or(scanned, |state| state.ended)),
                error: state
                    .and_then(|state| state.error.as_deref())
                    .map(|why| if is_member { why } else { FAILED }.into()),
                retry_time: shown(state.and_then(|state| state.retry)),
                verdict: verdict.map(|one| summary(one, permit)),
            });
        }
        Ok(scans)
    }

    /// Whether the caller may read logs and errors of scans, which name accounts and the scanner's hosts. That a project is
    /// public is not enough.
    fn reads_scan_details(&self, permit: &ProjectPermit, name: &RepositoryName) -> bool {
        let (read, on) = (Permission::new(Resource::Scan, Verb::Read), AccessTarget::Repository(name));
        self.model.read(|snapshot| rights::own(snapshot, permit.holder(), read, on).is_some())
    }

    /// The log of the latest scan with this report. `None`: the artifact has no such report.
    pub async fn scan_log(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        report: &str,
    ) -> Result<Option<Vec<JobLogLine>>, ArtifactError> {
        proven(permit, Permission::new(Resource::Scan, Verb::Read), name)?;
        let mut images = self.images_meant(permit, name, reference).await?.into_iter().map(|(image, _)| image);
        let Some(image) = images.find(|image| report_id(&image.digest) == report) else { return Ok(None) };
        let is_member = self.reads_scan_details(permit, name);
        let log = self.scan_queue().log(&image).filter(|_| is_member);
        if log.is_some() {
            return Ok(log);
        }
        let verdicts = self.gates.verdicts_of(image.scope, name, &image.digest)?;
        let line = |one: &SiteVerdict| JobLogLine {
            at: one.verdict.scanned.0,
            text: site_shown(one, permit)
                .filter(|_| is_member)
                .map_or("scanned; members of the project can read the log".into(), |site| {
                    format!("scanned at {site}; only the site that scans has the log, and not after a restart")
                }),
        };
        Ok(verdicts.first().map(|one| vec![line(one)]))
    }

    /// The public key of this site's signed verdicts.
    pub async fn verdict_key(&self) -> Result<VerdictKey, InternalError> {
        Ok(VerdictKey { site: self.site.name(), public_key: self.statement_key().await?.public_pem() })
    }

    /// Scanning at this site, and the number of projects that ask for scans which no site is known to make.
    pub async fn scanning_status(&self) -> (ScanningStatus, u64) {
        let (mut status, mut unscanned, mut others) = (ScanningStatus::default(), 0, BTreeSet::new());
        let duties = self.scan_duties();
        if duties.is_empty() && self.scan_queue().states().next().is_none() {
            return (status, 0);
        }
        if let Some(built_in) = self.built_in_scanner().await {
            status.scanner = Some(format!("{} {}", built_in.scanner.name, built_in.scanner.version));
            status.database = built_in.database.map(|made| made.0);
        }
        let (serving, obstacle) = {
            let standing = self.state.standing.lock();
            (standing.serving.clone(), standing.obstacle.clone())
        };
        for scan_settings in duties.iter().filter(|scan_settings| scan_settings.is_automatic()) {
            let sites = self.other_scanners(scan_settings);
            status.projects += 1;
            unscanned += u64::from(sites.is_empty() && !serving.contains(&scan_settings.scope));
            others.extend(sites.into_values());
        }
        status.other_sites = others.into_iter().collect();
        let trouble = self.state.built_in.trouble();
        status.obstacle = match (obstacle, trouble) {
            (Some(cause @ (ScanObstacle::NoScanner | ScanObstacle::NoDatabase)), Some(more)) => {
                Some(format!("{cause} ({more})"))
            }
            (Some(cause), _) => Some(cause.to_string()),
            (None, trouble) => {
                trouble.filter(|_| status.scanner.is_some()).map(|it| format!("its database is not renewed ({it})"))
            }
        };
        let mut latest = None;
        for (image, state) in self.scan_queue().states() {
            status.waiting += u64::from(state.phase == ScanPhase::Pending);
            status.running += u64::from(state.phase == ScanPhase::Running);
            status.failed += u64::from(state.phase == ScanPhase::Error);
            if let Some(cause) =
                state.error.as_ref().filter(|_| state.phase == ScanPhase::Error && state.ended > latest)
            {
                (latest, status.last_failure) = (state.ended, Some(format!("{image}: {cause}")));
            }
        }
        (status, unscanned)
    }
}
