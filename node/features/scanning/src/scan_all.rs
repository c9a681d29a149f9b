//! The job `scan-all`: rescans every image from its layers. Harbor's scan-all permissions apply to this job kind only.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use api_types::jobs::{JobInfo, JobParameters, JobRequest, JobState, JobTrigger};
use api_types::scanning::{ScanAllMetrics, ScanPhase};
use auth::policy::SystemPermit;
use jobs::words::{counted, if_any, sentences};
use jobs::{JobError, JobField, JobHandle, JobInput, JobKind, JobRules, JobTiming, Removes, StoredSchedule};
use protocol::{ProjectName, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::json;
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use crate::engine::{ScanFailure, ScanWants};
use crate::requests::ScanRefusal;
use crate::settings::{Engine, ScanObstacle, ScanSettings};
use crate::walk::ManifestWalk;
use crate::work_queue::{Queued, ScanOrder, Urgency};
use crate::{ScanTarget, Scanning, failure};

const KIND: &str = "scan-all";

const REPORT: ScanWants = ScanWants { report: true, sbom: false };

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScanAllJob {
    project: Option<ProjectName>,
}

/// The images of a run, counted by scan outcome.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ScanTally {
    images: u64,
    succeeded: u64,
    failed: u64,
    stopped: u64,
}

impl JobKind for ScanAllJob {
    type Service = Scanning;
    type Output = ScanTally;
    type Error = ScanFailure;

    const RULES: JobRules =
        JobRules { queue: 8, attempts: 1, ..JobRules::new(KIND, "Scan all images again", Removes::Copies) };

    async fn run(&self, scanning: &Scanning, job: &JobHandle) -> Result<ScanTally, ScanFailure> {
        let (mut work, mut tally) = (Vec::new(), ScanTally::default());
        // The images are counted first and listed again while they are scanned, so that memory does not grow with them.
        for (scan_settings, engine) in scanning.scannable_projects(self.project.as_ref()).await? {
            let (mut manifests, mut counted) = (ManifestWalk::new(scanning, scan_settings.scope), 0);
            while scanning.next_image(&mut manifests, job).await?.is_some() {
                counted += 1;
                job.progress(0, Some(tally.images + counted), "images");
            }
            tally.images += counted;
            work.push((scan_settings, engine, counted));
        }
        for (scan_settings, engine, counted) in work {
            let (began, is_adapter) = (scanning.clock.now(), matches!(engine, Engine::Adapter(_)));
            let order = ScanOrder {
                wants: ScanWants { report: true, ..scan_settings.wants },
                urgency: Urgency::Background,
                is_requested: true,
                epoch_follows: is_adapter,
            };
            let manifests = ManifestWalk::new(scanning, scan_settings.scope);
            let scanned = scanning.scan_in_turn((manifests, counted), order, job, &mut tally).await?;
            // Trivy's epochs are written by `rematch`.
            if is_adapter {
                scanning.state_adapter_epoch(&scanned, began).await?;
            }
        }
        job.log(format!("images: {}, scanned: {}, failed: {}", tally.images, tally.succeeded, tally.failed));
        Ok(tally)
    }

    fn fields() -> Vec<JobField> {
        vec![JobField::new(
            "project",
            JobInput::Project,
            "Project",
            "Without one, the images of all projects are scanned.",
        )]
    }

    fn describe_result(&self, tally: &ScanTally) -> String {
        sentences([
            Some(format!("Scanned {} of {}.", tally.succeeded, counted(tally.images, "image"))),
            if_any(tally.failed, "scan", "{} failed."),
            if_any(tally.stopped, "scan", "Stopped {}."),
        ])
    }

    fn check_names(&self, scanning: &Scanning) -> Result<(), String> {
        let unknown =
            self.project.as_ref().filter(|name| scanning.model.read(|snapshot| snapshot.project(name).is_none()));
        unknown.map_or(Ok(()), |name| Err(format!("there is no project {name}")))
    }
}

impl Scanning {
    /// The projects for which this site can scan. If there is none, the reason for one of the others.
    async fn scannable_projects(
        &self,
        only: Option<&ProjectName>,
    ) -> Result<Vec<(ScanSettings, Engine)>, ScanObstacle> {
        let duties: Vec<_> = self.model.read(|snapshot| {
            let chosen = snapshot.projects().filter(|project| only.is_none_or(|name| *name == project.name));
            chosen.map(|project| ScanSettings::of(snapshot, project)).collect()
        });
        let (mut able, mut obstacle) = (Vec::new(), None);
        for scan_settings in duties {
            match self.scan_engine(&scan_settings, REPORT).await {
                Ok(engine) => able.push((scan_settings, engine)),
                Err(cause) => obstacle = Some(cause),
            }
        }
        obstacle.filter(|_| able.is_empty()).map_or(Ok(able), Err)
    }

    /// The next image that this site may scan; `None` at the end, and once the job has to stop.
    async fn next_image(
        &self,
        manifests: &mut ManifestWalk<'_>,
        job: &JobHandle,
    ) -> Result<Option<ScanTarget>, ScanFailure> {
        while !job.should_stop()
            && let Some(image) = manifests.next().await.map_err(failure)?
        {
            if self.projects.check_region(&image.repository).is_ok()
                && self.seems_an_image(&image).await.map_err(failure)?
            {
                return Ok(Some(image));
            }
        }
        Ok(None)
    }

    /// Scans images a few at a time, so that other scans can interleave. `tally` includes `counted` images for the walk,
    /// and is corrected by pushes and deletes since. Returns those that were scanned, if an epoch follows.
    async fn scan_in_turn(
        &self,
        (mut manifests, mut counted): (ManifestWalk<'_>, u64),
        order: ScanOrder,
        job: &JobHandle,
        tally: &mut ScanTally,
    ) -> Result<BTreeSet<ScanTarget>, ScanFailure> {
        let (at_once, mut ended) = (self.scan_setup()?.config.at_once as usize, self.state.ended.subscribe());
        let (mut open, mut scanned) = (VecDeque::new(), BTreeSet::new());
        loop {
            *self.state.tally.lock() = Some((job.info().number, *tally));
            job.progress(tally.succeeded + tally.failed + tally.stopped, Some(tally.images), "images");
            if job.should_stop() {
                for image in &open {
                    tally.stopped += u64::from(self.stop_one_scan(image, KIND));
                }
                return Ok(scanned);
            }
            while open.len() < at_once
                && let Some(image) = self.next_image(&mut manifests, job).await?
            {
                tally.images += u64::from(counted == 0);
                counted = counted.saturating_sub(1);
                if self.queue_scan(&image, order, Duration::ZERO) == Queued::Full {
                    return Err(failure(ScanRefusal::Full));
                }
                open.push_back(image);
            }
            let Some(image) = open.pop_front() else {
                if !job.should_stop() {
                    tally.images -= counted;
                }
                return Ok(scanned);
            };
            ended.mark_unchanged();
            let state = self.scan_queue().state(&image).map(|state| (state.phase, state.error.clone()));
            match state {
                Some((ScanPhase::Pending | ScanPhase::Running, _)) => {
                    open.push_front(image);
                    tokio::select! {
                        _ = ended.changed() => {}
                        () = job.stopping() => {}
                    }
                }
                Some((ScanPhase::Success, _)) => {
                    tally.succeeded += 1;
                    scanned.extend(order.epoch_follows.then_some(image));
                }
                Some((ScanPhase::Error, cause)) => {
                    tally.failed += 1;
                    job.log(format!("{image}: {}", cause.unwrap_or_default()));
                }
                Some((ScanPhase::Stopped, _)) => tally.stopped += 1,
                // It was deleted, or is no image after all.
                None => tally.images -= 1,
            }
        }
    }

    /// States that an adapter's unchanged verdicts still held when a run began.
    async fn state_adapter_epoch(&self, scanned: &BTreeSet<ScanTarget>, began: Timestamp) -> Result<(), ScanFailure> {
        let Some(image) = scanned.first() else { return Ok(()) };
        let verdicts = self.gates.verdicts_of(image.scope, &image.repository, &image.digest).map_err(failure)?;
        let Some(one) = verdicts.first() else { return Ok(()) };
        self.state_epoch(image.scope, (one.verdict.scanner.clone(), began), scanned).await
    }

    fn scan_all_jobs(&self) -> Vec<JobInfo> {
        self.jobs.list(Some(KIND)).unwrap_or_default()
    }

    fn record_scan_all(&self, permit: &SystemPermit, request: &Arc<str>, details: serde_json::Value) {
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "scan_all");
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(details), ..event });
    }

    /// Starts a scan of all images without waiting for it.
    pub async fn begin_scan_all(&self, permit: &SystemPermit, request: &Arc<str>) -> Result<(), ScanRefusal> {
        self.scannable_projects(None).await?;
        if self.scan_all_jobs().iter().any(|job| !job.state.has_ended()) {
            return Err(JobError::Conflict("a scan of all images is still running".into()).into());
        }
        let job = JobRequest { kind: KIND.into(), parameters: JobParameters::new(), external: false };
        self.jobs.start(job, self.audit.act(permit.actor(), request)).await?;
        self.record_scan_all(permit, request, json!({ "action": "run" }));
        Ok(())
    }

    /// Stops the scans of all images. Returns whether there was one.
    pub async fn stop_scan_all(&self, permit: &SystemPermit, request: &Arc<str>) -> bool {
        let mut stopped = false;
        for job in self.scan_all_jobs().iter().filter(|job| !job.state.has_ended()) {
            stopped |= self.jobs.stop(&job.id, &permit.actor().name).await.is_ok();
        }
        if stopped {
            self.record_scan_all(permit, request, json!({ "action": "stop" }));
        }
        stopped
    }

    /// The progress of the latest scan of all images, or of the latest that was scheduled.
    #[must_use]
    pub fn scan_all_metrics(&self, _permit: &SystemPermit, only_scheduled: bool) -> ScanAllMetrics {
        let latest =
            self.scan_all_jobs().into_iter().find(|job| !only_scheduled || job.trigger == JobTrigger::Schedule);
        let Some(job) = latest else { return ScanAllMetrics::default() };
        let running = self.state.tally.lock().filter(|(number, _)| *number == job.number).map(|(_, tally)| tally);
        let result = job.result.and_then(|result| serde_json::from_value(result).ok());
        let ScanTally { images, succeeded, failed, stopped } = result.or(running).unwrap_or_default();
        let (rest, ongoing) = (images.saturating_sub(succeeded + failed + stopped), !job.state.has_ended());
        let of_rest = match job.state {
            JobState::Waiting | JobState::Running => ScanPhase::Pending,
            JobState::Failed => ScanPhase::Error,
            JobState::Succeeded | JobState::Stopped => ScanPhase::Stopped,
        };
        let mut metrics = BTreeMap::new();
        let counts = [
            (ScanPhase::Success, succeeded),
            (ScanPhase::Error, failed),
            (ScanPhase::Stopped, stopped),
            (of_rest, rest),
        ];
        for (phase, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
            *metrics.entry(phase.as_str().to_owned()).or_default() += count;
        }
        let trigger = if job.trigger == JobTrigger::Schedule { "Schedule" } else { "Manual" };
        ScanAllMetrics {
            total: images,
            completed: if ongoing { images - rest } else { images },
            metrics,
            ongoing,
            trigger: Some(trigger.into()),
        }
    }

    /// The schedule of scans of all images, and its next time. `None`: there is none, or it is off.
    #[must_use]
    pub fn scan_all_schedule(&self, _permit: &SystemPermit) -> Option<(StoredSchedule, Option<Timestamp>)> {
        let jobs = &self.jobs;
        let schedule = jobs.stored_schedule(KIND).filter(|schedule| schedule.when != JobTiming::Off)?;
        Some((schedule, jobs.schedule(KIND).ok()?.next_run.map(Timestamp)))
    }

    /// Sets the schedule of scans of all images. `label` is Harbor's type, such as `Daily`.
    pub async fn schedule_scan_all(
        &self,
        permit: &SystemPermit,
        label: String,
        when: JobTiming,
        request: &Arc<str>,
    ) -> Result<(), JobError> {
        let details = json!({ "type": label, "when": String::from(when.clone()) });
        let before = self
            .jobs
            .stored_schedule(KIND)
            .map(|old| json!({ "type": old.as_harbor().0, "when": String::from(old.when) }));
        self.jobs.set_schedule(KIND, when, None, Some(label), permit.actor().via).await?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "scan_all");
        self.audit.record(permit.actor(), request, AuditEvent { before, after: Some(details), ..event });
        Ok(())
    }
}
