//! The task that follows the projects and their records, and decides what this site scans.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::live::ChangeTopic;
use base::backoff::Backoff;
use base::workers::report;
use base::workers::yield_now;
use model::ModelSnapshot;
use protocol::identity::NodeKey;
use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::{RepositoryName, Tag, Timestamp};
use scanners::DatabaseKind;

use crate::built_in::DATABASES;
use crate::engine::{ScanFailure, ScanWants};
use crate::rematch::RematchJob;
use crate::settings::{Engine, ScanObstacle, ScanSettings};
use crate::work_queue::Urgency;
use crate::{ScanTarget, Scanning, failure};

/// The minimum interval between two checks, and the maximum while a project asks for scans.
const PAUSE: Duration = Duration::from_millis(200);
const LOOK: Duration = Duration::from_secs(1);

/// The interval for rechecking whether this site can scan, if no change prompts it.
const REVIEW: Duration = Duration::from_secs(15);

/// The interval between sweeps over all images of a project, and the retry delay if the queue was full or the sweep
/// failed.
const SWEEP: Duration = Duration::from_secs(6 * 3600);
const SWEEP_AGAIN: Duration = Duration::from_secs(60);

/// The interval between sweeps of a proxy cache, where new content writes no record.
const CACHE_SWEEP: Duration = Duration::from_secs(30);

/// The first and the longest pause after a `rematch` that left work undone.
const REMATCH_PAUSES: Backoff = Backoff::seconds(60, 3600);

/// The projects for which this site scans automatically.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SiteStanding {
    pub(super) serving: BTreeSet<ScopeId>,
    /// The reason why it does not scan for one of the other projects.
    pub(super) obstacle: Option<ScanObstacle>,
}

/// The time and scan settings of a project's last sweep.
struct Swept {
    scan_settings: ScanSettings,
    due: Duration,
    cache_due: Duration,
}

/// The version of the model, and the dates of the databases.
type ReviewedState = (u64, [Option<Timestamp>; 2]);

#[derive(Default)]
struct Follower {
    /// The state at the last review, and when the next is due.
    reviewed: Option<(ReviewedState, Duration)>,
    duties: BTreeMap<ScopeId, ScanSettings>,
    /// The projects whose verdicts this site makes with Trivy.
    with_trivy: Vec<ScanSettings>,
    swept: BTreeMap<ScopeId, Swept>,
    /// The last record processed, in order of arrival.
    place: Option<u64>,
    /// The database settings at the last fetch. `None`: there may be newer databases.
    databases: Option<[Option<(RepositoryName, Tag)>; 2]>,
    /// The epochs that were behind the database when `rematch` was last started.
    behind: BTreeSet<(ScopeId, NodeKey)>,
    /// No `rematch` is started before this time, and the pause that led to it.
    rematch: (Duration, Duration),
}

impl Scanning {
    /// Finds and runs scans for as long as it is polled. Until a project asks for scans, it only reads the model.
    pub async fn follow_scans(&self) {
        tokio::join!(Box::pin(self.follow_projects()), Box::pin(self.work_off_scans()));
    }

    async fn follow_projects(&self) {
        let (mut seen, mut commits) = (Follower::default(), self.store.meta().commits());
        loop {
            commits.mark_unchanged();
            if report("the images that need a scan could not be found", self.look_for_scans(&mut seen).await).is_none()
            {
                self.clock.sleep(REVIEW).await;
                continue;
            }
            self.clock.sleep(PAUSE).await;
            tokio::select! {
                changed = commits.changed() => if changed.is_err() {
                    return;
                },
                () = self.clock.sleep(LOOK), if !seen.duties.is_empty() => {}
            }
        }
    }

    async fn look_for_scans(&self, seen: &mut Follower) -> Result<(), ScanFailure> {
        if self.model.is_read_only() {
            return Ok(());
        }
        self.model.refresh().map_err(failure)?;
        let made = DATABASES.map(|kind| self.database(kind).map(|database| database.made));
        let (version, now) = ((self.model.read(ModelSnapshot::last), made), self.clock.monotonic());
        if seen.reviewed.is_none_or(|(old, due)| old != version || (due <= now && !seen.duties.is_empty())) {
            self.review(seen).await;
            seen.reviewed = Some((version, now + REVIEW));
        }
        if seen.duties.is_empty() {
            (seen.place, seen.databases) = (None, None);
            return Ok(());
        }
        self.follow_records(seen).await?;
        self.start_rematch(seen).await;
        self.sweep_due(seen).await;
        Ok(())
    }

    /// Determines the projects for which this site can scan, and announces them to the other sites.
    async fn review(&self, seen: &mut Follower) {
        let mut standing = SiteStanding::default();
        seen.duties =
            self.scan_duties().into_iter().map(|scan_settings| (scan_settings.scope, scan_settings)).collect();
        seen.with_trivy.clear();
        for scan_settings in seen.duties.values() {
            let engine = self.scan_engine(scan_settings, scan_settings.wants).await;
            let is_trivy = matches!(engine, Ok(Engine::Trivy(_)));
            seen.with_trivy.extend(is_trivy.then(|| scan_settings.clone()));
            if !scan_settings.is_automatic() {
                continue;
            }
            let ready = match engine {
                Ok(_) if is_trivy && self.lacks_database(scan_settings.wants) => Err(ScanObstacle::NoDatabase),
                Ok(_) if self.epoch_of(&scan_settings.scope, &self.store.meta().author()).is_some() => Ok(()),
                Ok(engine) => {
                    let _writing = self.state.writing.lock().await;
                    self.announce_scanner(scan_settings.scope, &engine).await
                }
                Err(obstacle) => Err(obstacle),
            };
            match ready {
                Ok(()) => drop(standing.serving.insert(scan_settings.scope)),
                Err(obstacle) => drop(standing.obstacle.get_or_insert(obstacle)),
            }
        }
        seen.swept.retain(|scope, swept| {
            standing.serving.contains(scope) && seen.duties.get(scope) == Some(&swept.scan_settings)
        });
        self.state.laggards.lock().retain(|(scope, _), _| seen.duties.contains_key(scope));
        let mut old = self.state.standing.lock();
        match &standing.obstacle {
            Some(cause @ ScanObstacle::Unrecorded(_)) if old.obstacle != standing.obstacle => {
                tracing::warn!(%cause, "projects ask for scans, and this site does not scan");
            }
            Some(cause) if old.obstacle != standing.obstacle => tracing::info!(%cause, "this site does not scan"),
            Some(_) | None => {}
        }
        if *old != standing {
            *old = standing;
            self.audit.announce(ChangeTopic::Node);
        }
    }

    async fn follow_records(&self, seen: &mut Follower) -> Result<(), ScanFailure> {
        let place = match seen.place {
            Some(place) => place,
            // The sweeps cover earlier records.
            None => self.store.meta().last_cursor().map_err(failure)?,
        };
        let databases =
            DATABASES.map(|kind| self.database_setting(kind).map(|(name, tag)| (self.gates.recorded_name(&name), tag)));
        let mut feed = self.store.meta().feed(place);
        loop {
            seen.place = Some(feed.cursor());
            let Some(page) = feed.next_page().await.map_err(failure)? else { return Ok(()) };
            for (_, held) in &page {
                let tags =
                    held.record.body().filter(|body| matches!(body.kind, RecordKind::TAG | RecordKind::UPSTREAM_TAG));
                if tags.and_then(|body| body.key.as_tag()).is_some_and(|tag| databases.contains(&Some(tag))) {
                    seen.databases = None;
                }
                if let Some(scan_settings) = seen.duties.get(&held.record.scope())
                    && let Err(cause) = self.follow_record(scan_settings, held).await
                {
                    tracing::warn!(%cause, "a change was not considered for scans; the next sweep will");
                }
            }
        }
    }

    async fn follow_record(&self, scan_settings: &ScanSettings, held: &StoredRecord) -> Result<(), ScanFailure> {
        let Some(body) = held.record.body() else { return Ok(()) };
        let is_served = self.state.standing.lock().serving.contains(&scan_settings.scope);
        if body.kind == RecordKind::UPSTREAM_TAG && is_served {
            return self.consider_observed(scan_settings, held);
        }
        let key = matches!(body.kind, RecordKind::MANIFEST | RecordKind::VERDICT).then(|| body.key.as_manifest());
        let Some((repository, digest)) = key.flatten() else { return Ok(()) };
        let image = ScanTarget { scope: scan_settings.scope, repository, digest };
        let has_scanned = self.epoch_of(&scan_settings.scope, &self.store.meta().author()).is_some();
        if (has_scanned && self.forget_if_deleted(scan_settings, &image).await?) || !is_served {
            return Ok(());
        }
        self.consider_scan(scan_settings, &image, Urgency::Pushed).await?;
        // An image may have been waiting for another site's SBOM.
        if let Some(Ok(Value::Pushed(value))) = held.value.as_deref().map(|bytes| Value::read(body.kind, bytes))
            && let Some(digest) = value.subject.filter(|_| scan_settings.wants.sbom)
        {
            self.consider_scan(scan_settings, &ScanTarget { digest, ..image }, Urgency::Pushed).await?;
        }
        Ok(())
    }

    /// Starts the job `rematch` if there may be a newer database, or verdicts are behind the one that is here.
    async fn start_rematch(&self, seen: &mut Follower) {
        let (wanted, now) = (DATABASES.map(|kind| self.database_setting(kind)), self.clock.monotonic());
        if seen.with_trivy.is_empty() || wanted.iter().all(Option::is_none) {
            return;
        }
        let (me, mut behind) = (self.store.meta().author(), BTreeSet::new());
        if let Some(database) = self.database(DatabaseKind::Vulnerabilities) {
            for scan_settings in &seen.with_trivy {
                let own =
                    self.epoch_of(&scan_settings.scope, &me).filter(|epoch| epoch.database < database.made).map(|_| me);
                behind.extend(
                    self.silent_scanners(scan_settings, database.made)
                        .into_iter()
                        .chain(own)
                        .map(|node| (scan_settings.scope, node)),
                );
            }
        }
        let is_new = seen.databases.as_ref() != Some(&wanted) || !behind.is_subset(&seen.behind);
        let lacks = self.lacks_database(ScanWants { report: true, sbom: true });
        let is_undone = !behind.is_empty() || lacks || self.state.built_in.trouble().is_some();
        if is_new || !is_undone {
            seen.rematch = Default::default();
        }
        let jobs = &self.jobs;
        if jobs.is_busy::<RematchJob>() {
            seen.rematch.0 = now + seen.rematch.1;
        } else if is_new || (is_undone && seen.rematch.0 <= now) {
            jobs.start_needed(&RematchJob {}).await;
            let pause = REMATCH_PAUSES.after(seen.rematch.1);
            (seen.databases, seen.behind, seen.rematch) = (Some(wanted), behind, (now + pause, pause));
        }
    }

    async fn sweep_due(&self, seen: &mut Follower) {
        let serving = self.state.standing.lock().serving.clone();
        for scan_settings in serving.iter().filter_map(|scope| seen.duties.get(scope)) {
            let now = self.clock.monotonic();
            let fresh = || Swept { scan_settings: scan_settings.clone(), due: now, cache_due: now + CACHE_SWEEP };
            let swept = seen.swept.entry(scan_settings.scope).or_insert_with(fresh);
            if self.scan_queue().take_overflow(&scan_settings.scope) {
                swept.due = swept.due.min(now + SWEEP_AGAIN);
            }
            if swept.due <= now {
                let outcome = self.sweep(scan_settings).await;
                swept.due = now + if outcome.is_ok() { SWEEP } else { SWEEP_AGAIN };
                drop(
                    outcome.inspect_err(
                        |cause| tracing::warn!(%cause, "a project's images could not be listed for scans"),
                    ),
                );
            } else if scan_settings.is_cache && swept.cache_due <= now {
                swept.cache_due = now + CACHE_SWEEP;
                for image in self.cached_manifests(scan_settings.scope) {
                    yield_now().await;
                    // The next sweep reports failures.
                    let _ = self.consider_scan(scan_settings, &image, Urgency::Pushed).await;
                }
            }
        }
    }
}
