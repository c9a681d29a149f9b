//! The worker that dequeues scans and runs them.

use std::sync::Arc;
use std::time::Duration;

use api_types::webhooks::RegistryEventType;
use audit::SiteEvent;
use gates::{ContentClass, why_unscannable};
use protocol::Reference;
use scanners::{CYCLONEDX_MEDIA_TYPE, DatabaseKind, TrivyError};
use serde_json::{Value, json};

use crate::content::platforms_of;
use crate::engine::{SbomDocument, ScanFailure, ScanLog, ScanOutput, ScanWants};
use crate::results::ScanResult;
use crate::settings::{Engine, ScanObstacle, ScanSettings};
use crate::work_queue::{Moment, Queued, ScanOrder, TakenScan, Urgency};
use crate::{ScanTarget, Scanning, failure};

/// The longest and the shortest wait for a scan to become due.
const IDLE: Duration = Duration::from_secs(3600);
const TICK: Duration = Duration::from_millis(200);

/// The platforms that are scanned for another site's proxy cache, unless the project names some.
const USUAL_PLATFORMS: [&str; 2] = ["linux/amd64", "linux/arm64"];

impl Scanning {
    fn moment(&self) -> Moment {
        (self.clock.now(), self.clock.monotonic())
    }

    pub(super) fn queue_scan(&self, image: &ScanTarget, order: ScanOrder, delay: Duration) -> Queued {
        let queued = self.scan_queue().queue(image, order, delay, self.moment());
        if queued == Queued::New {
            self.audit.announce_image(image.scope, image.repository.clone());
        }
        if queued == Queued::New || order.is_requested {
            self.state.queued.notify_one();
        }
        queued
    }

    /// Notifies waiters and the console that a scan's state has changed.
    pub(super) fn scan_changed(&self, image: &ScanTarget) {
        self.audit.announce_image(image.scope, image.repository.clone());
        self.state.ended.send_replace(());
    }

    /// Starts each scan when it is due and a slot is free.
    pub(super) async fn work_off_scans(&self) {
        let Ok(setup) = self.scan_setup() else { return };
        loop {
            let wait = self.scan_queue().next_due().map_or(IDLE, |due| due.saturating_sub(self.clock.monotonic()));
            if !wait.is_zero() || self.model.is_read_only() {
                self.clock.within(wait.clamp(TICK, IDLE), self.state.queued.notified()).await;
                continue;
            }
            let Ok(turn) = Arc::clone(&setup.turns).acquire_owned().await else { return };
            let Some(scan) = self.scan_queue().take(self.clock.monotonic()) else { continue };
            let this = self.clone();
            self.scope.spawn("scan", async move {
                this.run_scan(scan).await;
                drop(turn);
            });
        }
    }

    async fn run_scan(&self, scan: TakenScan) {
        self.scan_changed(&scan.image);
        let (this, image) = (self.clone(), scan.image.clone());
        let log: ScanLog = Arc::new(move |line| this.scan_queue().record(&image, line, this.clock.now()));
        let (this, image, order, stop, lines) =
            (self.clone(), scan.image.clone(), scan.order, Arc::clone(&scan.stop), Arc::clone(&log));
        // In a task of its own, so that a panic ends the scan as failed.
        let work = self.scope.run("scan", async move {
            tokio::select! {
                outcome = Box::pin(this.scan_if_needed(&image, order, &lines)) => outcome,
                () = stop.notified() => Ok(false),
                () = this.scope.stopping() => Ok(false),
            }
        });
        let outcome = work.await.unwrap_or_else(|lost| Err(failure(lost)));
        if let Err(cause) = &outcome {
            tracing::warn!(image = %scan.image, %cause, "a scan failed");
            log(&format!("failed: {cause}"));
            self.log_scan(RegistryEventType::ScanningFailed, &scan.image, json!({ "message": cause.0 }), None);
        }
        self.scan_queue().finish(&scan, outcome, self.moment());
        self.scan_changed(&scan.image);
        self.state.queued.notify_one();
    }

    /// Records the webhook event for the end of a scan that writes no verdict.
    pub(super) fn log_scan(&self, kind: RegistryEventType, image: &ScanTarget, details: Value, by: Option<&str>) {
        self.audit.log_event(SiteEvent::of_image(kind, (&image.repository, image.digest), details), by);
    }

    /// Returns whether there was anything to do.
    async fn scan_if_needed(
        &self,
        image: &ScanTarget,
        mut order: ScanOrder,
        log: &ScanLog,
    ) -> Result<bool, ScanFailure> {
        let Some(scan_settings) = self.scan_settings(&image.scope) else { return Ok(false) };
        if !order.is_requested {
            if scan_settings.wants.sbom {
                self.fetch_evidence(image).await;
            }
            match self.missing_of(&scan_settings, image).map_err(failure)? {
                Some(wants) => order.wants = wants,
                None => return Ok(false),
            }
        }
        let engine = self.scan_engine(&scan_settings, order.wants).await?;
        let Some(result) = self.scan_now(image, scan_settings, engine, order, log).await? else { return Ok(false) };
        self.keep_result(result).await?;
        Ok(true)
    }

    /// Scans an image from its layers. `None`: it is gone, or is no image.
    pub(super) async fn scan_now(
        &self,
        image: &ScanTarget,
        scan_settings: ScanSettings,
        engine: Engine,
        order: ScanOrder,
        log: &ScanLog,
    ) -> Result<Option<ScanResult>, ScanFailure> {
        let Some(manifest) = self.manifest_for_scan(&image.repository, &Reference::Digest(image.digest)).await? else {
            return Ok(None);
        };
        match ContentClass::of(&manifest.1) {
            ContentClass::Image => {}
            ContentClass::Index => {
                self.queue_cached_platforms(image, &manifest.0.bytes, order.wants);
                return Ok(None);
            }
            ContentClass::Evidence | ContentClass::Artifact => return Ok(None),
        }
        let (time, mut wants) = (self.scan_setup()?.config.timeout.0, order.wants);
        let (output, original) = match &engine {
            Engine::Adapter(adapter) => {
                log(&format!("scanning with {} at {}", adapter.name, self.site.name()));
                let scan = self.scan_with_adapter(adapter, &image.repository, &image.digest, wants, log);
                let mut output = self.within(time, Box::pin(scan)).await?;
                if let Some(report) = &mut output.report {
                    // An adapter may omit the date of its database, and must not date it in the future.
                    report.database = Some(report.database)
                        .filter(|made| made.0 > 0)
                        .map_or(self.clock.now(), |made| made.min(self.clock.now()));
                    if report.scanner.name.is_empty() {
                        report.scanner.name.clone_from(&adapter.name);
                    }
                }
                (output, None)
            }
            Engine::Trivy(trivy) => {
                if let Some(why) = why_unscannable(&manifest.1) {
                    return Err(failure(format!("the image can't be scanned: {why}")));
                }
                log(&format!("scanning with Trivy {} at {}", trivy.version, self.site.name()));
                // A verdict names the SBOM that it was made from, so a new SBOM is matched too.
                let verdicts =
                    self.gates.verdicts_of(image.scope, &image.repository, &image.digest).map_err(failure)?;
                wants.report |= !verdicts.is_empty() && self.database(DatabaseKind::Vulnerabilities).is_some();
                if self.lacks_database(wants) {
                    // The error is for administrators: `status` shows it.
                    let _ = self.fetch_databases(trivy, &|_| {}).await;
                }
                if self.lacks_database(wants) {
                    return Err(ScanObstacle::NoDatabase.into());
                }
                let layout = self.lay_out(image, &manifest).await?;
                let (run, java_index) = (self.trivy_run(log)?, self.database(DatabaseKind::JavaIndex));
                let database = self.database(DatabaseKind::Vulnerabilities).filter(|_| wants.report);
                let scan = async {
                    let named = (layout, image.to_string());
                    let scanned = trivy.scan_image(named, database.as_deref(), java_index.as_deref(), run).await;
                    let (bytes, matched) = scanned.map_err(failure)?;
                    let (report, original) = matched.map(|it| (it.report, it.original)).unzip();
                    let sbom = Some(SbomDocument { media_type: CYCLONEDX_MEDIA_TYPE, bytes });
                    Ok((ScanOutput { report, sbom }, original))
                };
                self.within(time, Box::pin(scan)).await?
            }
        };
        if wants.report && output.report.is_none() {
            return Err(failure("the scanner gave no report"));
        }
        let (ScanOrder { is_requested, epoch_follows, .. }, manifest) = (order, Some(manifest));
        let (image, log) = (image.clone(), Arc::clone(log));
        Ok(Some(ScanResult {
            image,
            scan_settings,
            engine,
            manifest,
            output,
            original,
            is_requested,
            epoch_follows,
            log,
        }))
    }

    async fn within<T>(
        &self,
        time: Duration,
        work: impl Future<Output = Result<T, ScanFailure>>,
    ) -> Result<T, ScanFailure> {
        self.clock.within(time, work).await.ok_or_else(|| failure(TrivyError::TooSlow(time)))?
    }

    /// Queues the platforms of an index that another site has pulled through a proxy cache. That site does not report
    /// which it pulled.
    fn queue_cached_platforms(&self, index: &ScanTarget, bytes: &[u8], wants: ScanWants) {
        let Some(proxied) = self.cache.proxied(&index.repository) else { return };
        let named: Vec<_> = proxied.settings.platforms.iter().map(String::as_str).collect();
        let wanted = if named.is_empty() { &USUAL_PLATFORMS[..] } else { &named };
        for (digest, platform) in platforms_of(bytes) {
            let platform = platform.unwrap_or_default();
            if wanted
                .iter()
                .any(|it| platform.strip_prefix(it).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
            {
                let order = ScanOrder::automatic(wants, Urgency::Pushed);
                self.queue_scan(&ScanTarget { digest, ..index.clone() }, order, Duration::ZERO);
            }
        }
    }
}
