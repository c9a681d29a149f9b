//! The job `rematch`: fetches a newer vulnerability database, and matches the SBOMs of this site's verdicts against it.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::config::Config;
use base::workers::yield_now;
use gates::{SiteVerdict, epoch_topic};
use jobs::words::{if_any, sentences};
use jobs::{DefaultSchedule, JobField, JobHandle, JobKind, JobRules, JobStorage, Removes};
use protocol::identity::NodeKey;
use protocol::{Digest, Reference};
use scanners::{CYCLONEDX_MEDIA_TYPE, DatabaseKind, Trivy, TrivyDatabase, TrivyResult};
use serde::{Deserialize, Serialize};

use crate::engine::{ScanFailure, ScanLog, ScanOutput, ScanWants};
use crate::results::ScanResult;
use crate::settings::{Engine, ScanSettings};
use crate::work_queue::{ScanOrder, Urgency};
use crate::{ScanTarget, Scanning, failure};

const REPORT: ScanWants = ScanWants { report: true, sbom: false };

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RematchJob {}

/// The result of a run.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RematchReport {
    /// Whether a new database was unpacked.
    new_database: bool,
    /// Images whose SBOM was matched.
    matched: u64,
    /// Images whose layers were read, because their SBOM was unavailable.
    scanned: u64,
    /// Of both, those whose verdict was another site's.
    taken_over: u64,
    failed: u64,
}

impl JobKind for RematchJob {
    type Service = Scanning;
    type Output = RematchReport;
    type Error = ScanFailure;

    // It needs no second attempt and no record of its start: it is started again while work is left.
    const RULES: JobRules = JobRules {
        queue: 4,
        attempts: 1,
        cancel_safe: true,
        storage: JobStorage::AtStartIfRequested,
        ..JobRules::new("rematch", "Fetch a newer vulnerability database and match the SBOMs again", Removes::Copies)
    };

    async fn run(&self, scanning: &Scanning, job: &JobHandle) -> Result<RematchReport, ScanFailure> {
        scanning.rematch(job).await
    }

    fn fields() -> Vec<JobField> {
        Vec::new()
    }

    fn describe_result(&self, report: &RematchReport) -> String {
        let database = if report.new_database {
            "Fetched a new vulnerability database."
        } else {
            "Fetched no new vulnerability database."
        };
        sentences([
            Some(database.into()),
            if_any(report.matched, "image", "Matched the packages of {} again."),
            if_any(report.scanned, "image", "Scanned the layers of {} again."),
            if_any(report.failed, "image", "{} could not be checked."),
        ])
    }

    fn was_idle(report: &RematchReport) -> bool {
        *report == RematchReport::default()
    }

    async fn default_schedule(scanning: &Scanning, config: &Config) -> Option<DefaultSchedule> {
        // A site that scans looks for a database when it starts.
        Some(DefaultSchedule {
            every: config.scan.database_every.0,
            last_done: Some(scanning.clock.now()),
            ..DefaultSchedule::default()
        })
    }
}

/// One run.
struct Rematch<'a> {
    scanning: &'a Scanning,
    job: &'a JobHandle,
    trivy: Arc<Trivy>,
    database: Arc<TrivyDatabase>,
    report: RematchReport,
    /// The SBOMs in the scanner's folder for which no verdict has been seen yet.
    unused: BTreeSet<Digest>,
}

impl Scanning {
    async fn rematch(&self, job: &JobHandle) -> Result<RematchReport, ScanFailure> {
        let (mut duties, mut found) = (Vec::new(), None);
        for scan_settings in self.scan_duties() {
            if let Ok(Engine::Trivy(trivy)) = self.scan_engine(&scan_settings, ScanWants::default()).await {
                duties.push(scan_settings);
                found = Some(trivy);
            }
        }
        let Some(trivy) = found.filter(|_| !self.model.is_read_only()) else {
            job.log("this site scans for no project with Trivy");
            return Ok(RematchReport::default());
        };
        let source = || self.database(DatabaseKind::Vulnerabilities).map(|database| database.source);
        let (before, mut outcome) = (source(), self.fetch_databases(&trivy, &|line| job.log(line)).await);
        let report = RematchReport { new_database: source() != before, ..RematchReport::default() };
        let Some(database) = self.database(DatabaseKind::Vulnerabilities) else { return outcome.map(|()| report) };
        let folder = &self.scan_setup()?.folder;
        let unused = {
            let _writing = self.state.writing.lock().await;
            folder.kept_sboms().await
        };
        let (mut run, mut is_complete) = (Rematch { scanning: self, job, trivy, database, report, unused }, true);
        for scan_settings in &duties {
            let of_project = run.project(scan_settings).await.inspect_err(|cause| job.log(&cause.0));
            is_complete &= of_project.is_ok();
            outcome = outcome.and(of_project);
        }
        for name in run.unused.into_iter().filter(|_| is_complete) {
            folder.forget_sbom(name).await;
        }
        let RematchReport { matched, scanned, taken_over, failed, .. } = run.report;
        job.log(format!("matched: {matched}, scanned anew: {scanned}, taken over: {taken_over}, failed: {failed}"));
        outcome.map(|()| run.report)
    }
}

impl Rematch<'_> {
    async fn project(&mut self, scan_settings: &ScanSettings) -> Result<(), ScanFailure> {
        let (scanning, made) = (self.scanning, self.database.made);
        let (me, silent) = (scanning.store.meta().author(), scanning.silent_scanners(scan_settings, made));
        let (mut confirmed, mut unfinished) = (BTreeSet::new(), BTreeSet::<NodeKey>::new());
        for image in scanning.images_with_verdicts(scan_settings.scope).await.map_err(failure)? {
            yield_now().await;
            if scanning.forget_if_deleted(scan_settings, &image).await? {
                continue;
            }
            self.unused.remove(&image.sbom_name());
            let verdicts =
                scanning.gates.verdicts_of(image.scope, &image.repository, &image.digest).map_err(failure)?;
            let is_orphan = |one: &&SiteVerdict| {
                silent.contains(&one.author) || scanning.epoch_of(&scan_settings.scope, &one.author).is_none()
            };
            let old = verdicts.iter().find(|one| one.author == me).or(verdicts.first().filter(is_orphan));
            let Some(old) = old.filter(|one| one.database < made) else { continue };
            if scanning.projects.check_region(&image.repository).is_err() {
                // A site in an allowed region has to renew this verdict.
                unfinished.insert(old.author);
                continue;
            }
            match self.image(scan_settings, &image, old).await {
                Ok(is_confirmed) => {
                    self.report.taken_over += u64::from(is_confirmed && old.author != me);
                    confirmed.extend(is_confirmed.then_some(image));
                }
                Err(cause) => {
                    self.job.log(format!("{image}: {cause}"));
                    self.report.failed += 1;
                    unfinished.insert(old.author);
                }
            }
            self.job.progress(self.report.matched + self.report.scanned + self.report.failed, None, "images");
        }
        if scanning.epoch_of(&scan_settings.scope, &me).is_some() {
            let scanner = Engine::Trivy(Arc::clone(&self.trivy)).name();
            scanning.state_epoch(scan_settings.scope, (scanner, made), &confirmed).await?;
        }
        for node in silent {
            // With work left, the wait for it begins again. Otherwise it has no turn until it announces itself anew.
            scanning.state.laggards.lock().remove(&(scan_settings.scope, node));
            if !unfinished.contains(&node)
                && scanning.epoch_of(&scan_settings.scope, &node).is_some_and(|epoch| epoch.database < made)
            {
                scanning.record_scan(epoch_topic(scan_settings.scope, &node), None).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the verdict in force holds for the database now.
    async fn image(
        &mut self,
        scan_settings: &ScanSettings,
        image: &ScanTarget,
        old: &SiteVerdict,
    ) -> Result<bool, ScanFailure> {
        let (scanning, engine) = (self.scanning, Engine::Trivy(Arc::clone(&self.trivy)));
        let (setup, log) = (scanning.scan_setup()?, Arc::new(|_: &str| {}) as ScanLog);
        let _turn = setup.turns.acquire().await.map_err(failure)?;
        let sbom = match old.verdict.sbom {
            _ if old.verdict.scanner != engine.name() || !scan_settings.counts(&old.site) => None,
            Some(referrer) => scanning.read_evidence(&image.repository, referrer, CYCLONEDX_MEDIA_TYPE).await,
            None => setup.folder.kept_sbom(image.sbom_name()).await,
        };
        let Some(sbom) = sbom else {
            let order = ScanOrder { epoch_follows: true, ..ScanOrder::automatic(REPORT, Urgency::Background) };
            let result = scanning.scan_now(image, scan_settings.clone(), engine, order, &log).await?;
            let is_confirmed = scanning.keep_result(result.ok_or_else(|| failure("the image can't be had"))?).await?;
            self.report.scanned += 1;
            return Ok(is_confirmed);
        };
        let TrivyResult { report, original } =
            self.trivy.match_sbom(sbom, &self.database, scanning.trivy_run(&log)?).await.map_err(failure)?;
        let mut manifest = None;
        if !scan_settings.is_cache {
            manifest = scanning.manifest_for_scan(&image.repository, &Reference::Digest(image.digest)).await?;
        }
        let (output, original) = (ScanOutput { report: Some(report), sbom: None }, Some(original));
        let (image, scan_settings) = (image.clone(), scan_settings.clone());
        let result = ScanResult {
            image,
            scan_settings,
            engine,
            manifest,
            output,
            original,
            is_requested: false,
            epoch_follows: true,
            log,
        };
        let is_confirmed = scanning.keep_result(result).await?;
        self.report.matched += 1;
        Ok(is_confirmed)
    }
}
