//! This site's part in ending history ([`protocol::cut`]): it keeps its running time, carries out the cuts that count,
//! and writes cuts if it is an authority. State: one `HistoryClock`, saved in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::{TaskScope, report};
use protocol::Timestamp;
use protocol::cut::{CUTS_PER_WINDOW, CutAges, WINDOW};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::trust::MeshTrust;
use serde::{Deserialize, Serialize};
use storage::meta::redb::{HistoryCounts, HistoryStep, OldRecords};
use storage::meta::{AuditContext, MetaError};

use super::Site;
use super::arrivals::{EVERY, Marks, mark, reached_by};
use super::leaving::has_left;

/// The shortest interval of any of this work.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The longest interval between meetings with other authorities.
const MEETINGS: Duration = Duration::from_secs(3600);

/// The most running time that an idle node loses when it stops.
const IDLE_SAVES: Duration = Duration::from_secs(6 * 3600);

/// The retry delay after a failure of the store.
const RETRY: Duration = Duration::from_secs(30);

/// The size of a site's history, and the obstacles to the next cut.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HistoryStatus {
    /// Records in the set.
    pub held: u64,
    /// Records that are set aside.
    pub aside: u64,
    /// Records that were erased here.
    pub erased: u64,
    /// The date of the latest cut.
    pub last_cut: Option<Timestamp>,
    /// The authority whose silence keeps records from ageing.
    pub awaited: Option<String>,
    /// Whether this site declines records, and so gets no cuts of their scopes.
    pub misses_cuts: bool,
    /// The author of [`storage::meta::redb::SuspectCuts`], and the live tags and manifests that they removed.
    pub suspect: Option<(String, u64)>,
}

/// The site's running time, and the events that are dated by it.
#[derive(Debug, Default, Serialize, Deserialize)]
struct HistoryClock {
    running: Duration,
    window: Option<Duration>,
    /// The store's stamps by running time.
    marks: Marks,
    ages: CutAges,
    awaited: Option<NodeKey>,
    /// The running time at which all scopes were last examined.
    planned: Duration,
    /// For each authority, the first and the last date of a period without a long break in contact.
    contacts: BTreeMap<NodeKey, (Timestamp, Timestamp)>,
}

impl HistoryClock {
    /// The store's stamp at a running time.
    fn stamp_at(&self, running: Option<Duration>) -> u64 {
        running.map_or(0, |running| reached_by(&self.marks, Timestamp(0).plus(running)))
    }

    fn note_contact(&mut self, authority: NodeKey, now: Timestamp, window: Duration) {
        let ongoing = self.contacts.get(&authority).filter(|(_, last)| now.since(*last) < window / 2);
        let first = ongoing.map_or(now, |(first, _)| *first);
        self.contacts.insert(authority, (first, now));
    }

    /// Whether this site can't have missed a delete. One that has just returned still gets old cuts.
    fn in_touch(&self, now: Timestamp, window: Duration) -> bool {
        let lasts =
            |(first, last): &(Timestamp, Timestamp)| last.since(*first) >= window && now.since(*last) < window / 2;
        self.contacts.values().any(lasts)
    }
}

struct HistoryWorker<'a> {
    site: &'a Site,
    scope: &'a TaskScope,
    window: Duration,
    clock: Mutex<HistoryClock>,
    /// The running time and the monotonic time at the start.
    started: (Duration, Duration),
}

impl Site {
    /// Ends the history that is older than `window`, for as long as it is polled.
    pub async fn end_history(&self, window: Duration, scope: &TaskScope) {
        let saved = loop {
            match report("the clock of the history can't be read", self.history_clock()) {
                Some(clock) => break clock,
                None => self.clock.sleep(RETRY).await,
            }
        };
        let started = (saved.running, self.clock.monotonic());
        let worker = HistoryWorker { site: self, scope, window, clock: Mutex::new(saved), started };
        tokio::join!(worker.keep_time(), worker.meet_authorities(), worker.write_cuts(), worker.carry_out());
    }

    /// Keeps records from being set aside or restored, until the guard is dropped.
    pub async fn pause_history(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.moving_records.lock().await
    }

    /// An unreadable clock starts again, which makes all records young.
    fn history_clock(&self) -> Result<HistoryClock, MetaError> {
        let bytes = self.store.meta().history_clock()?;
        Ok(bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default())
    }

    /// The window, if any cut has been written.
    pub(super) fn window_of_cuts(&self) -> Result<Option<Duration>, MetaError> {
        let window = self.history_clock()?.window.unwrap_or(WINDOW);
        Ok(self.store.meta().history_counts()?.last_cut.map(|_| window))
    }

    /// The size of the history, and the obstacles to the next cut. Costs no scan.
    pub fn history_status(&self) -> Result<HistoryStatus, MetaError> {
        let (meta, trust) = (self.store.meta(), self.records.trust());
        let HistoryCounts { held, aside, erased, last_cut, suspect, .. } = meta.history_counts()?;
        let awaited = self.history_clock()?.awaited.filter(|node| trust.lasting(node).is_some());
        Ok(HistoryStatus {
            held,
            aside,
            erased,
            last_cut,
            awaited: awaited.map(|node| self.name_of(&node)),
            misses_cuts: self.member().is_some_and(|member| member.misses_cuts()),
            suspect: suspect.map(|cuts| (self.name_of(&cuts.author), cuts.removed)),
        })
    }
}

impl HistoryWorker<'_> {
    fn running(&self) -> Duration {
        self.started.0 + self.site.clock.monotonic().saturating_sub(self.started.1)
    }

    /// The interval between cuts, up to `longest`.
    fn interval(&self, longest: Duration) -> Duration {
        (self.window / CUTS_PER_WINDOW).clamp(MIN_PAUSE, longest)
    }

    /// The records that a cut may rely on now, and the authority that has held them back for long. `None` if this site
    /// writes no cuts.
    fn horizon(&self, trust: &MeshTrust) -> Option<(OldRecords, Option<NodeKey>)> {
        let (meta, running, mut clock) = (self.site.store.meta(), self.running(), self.clock.lock());
        clock.ages.observe(trust, running);
        let horizon = clock.ages.horizon(trust, meta.author(), &meta.membership().grant, running, self.window).ok()?;
        let awaited = horizon.waits_for.filter(|(_, silence)| *silence > 5 * self.interval(Duration::MAX));
        let old = OldRecords { through: clock.stamp_at(horizon.until), except: horizon.restarted };
        Some((old, awaited.map(|(node, _)| node)))
    }

    async fn keep_time(&self) {
        let mut saved_through = None;
        loop {
            self.site.clock.sleep(self.interval(EVERY)).await;
            if report("the clock of the history can't be stored", self.tick(&mut saved_through).await).is_none() {
                self.site.clock.sleep(RETRY).await;
            }
        }
    }

    /// Advances the clock, and saves it while anything is still ageing.
    async fn tick(&self, saved_through: &mut Option<u64>) -> Result<(), MetaError> {
        let (meta, trust) = (self.site.store.meta(), self.site.records.trust());
        self.note_contacts(&trust).await;
        let stamp = meta.history_counts()?.stamp;
        let (running, awaited) = (self.running(), self.horizon(&trust).and_then(|(_, awaited)| awaited));
        let (bytes, through) = {
            let mut clock = self.clock.lock();
            let has_news = mark(&mut clock.marks, None, Timestamp(0).plus(running), stamp) || clock.awaited != awaited;
            let is_ageing = *saved_through != Some(stamp) || awaited.is_some();
            let is_due = is_ageing && running >= clock.running + self.interval(IDLE_SAVES);
            if !has_news && !is_due {
                return Ok(());
            }
            (clock.running, clock.window, clock.awaited) = (running, Some(self.window), awaited);
            (protocol::canonical::encode(&*clock), clock.stamp_at(running.checked_sub(self.window)))
        };
        meta.age_history(bytes, through).await?;
        *saved_through = Some(through);
        Ok(())
    }

    async fn note_contacts(&self, trust: &MeshTrust) {
        let Some(member) = self.site.member() else { return };
        let picture = member.online().await.filter(|mesh| mesh.agreed.is_some_and(|ago| ago < 2 * EVERY));
        let (me, now) = (self.site.store.meta().author(), self.site.clock.now());
        let authorities: BTreeSet<NodeKey> = trust.revokers().filter(|node| *node != me).collect();
        for site in picture.into_iter().flat_map(|mesh| mesh.sites) {
            if authorities.contains(&site.key) && (site.fresh || site.link.is_some()) {
                self.clock.lock().note_contact(site.key, now, self.window);
            }
        }
    }

    async fn meet_authorities(&self) {
        let meta = self.site.store.meta();
        loop {
            self.site.clock.sleep(self.interval(MEETINGS)).await;
            let trust = meta.trust();
            let Some(member) = self.site.member().filter(|_| self.horizon(&trust).is_some()) else { continue };
            let others: Vec<NodeKey> = trust.revokers().filter(|node| *node != meta.author()).collect();
            for authority in others {
                let began = self.running();
                if member.has_trust_of(authority).await {
                    self.clock.lock().ages.met(authority, began);
                }
            }
        }
    }

    async fn write_cuts(&self) {
        let mut done = OldRecords::default();
        loop {
            self.site.clock.sleep(self.interval(EVERY)).await;
            let (running, planned) = (self.running(), self.clock.lock().planned);
            let Some((old, _)) = self.horizon(&self.site.records.trust()) else { continue };
            if old == done || old.through == 0 || running < planned + self.interval(Duration::MAX) {
                continue;
            }
            match report("old history can't be cut now; the node will try again", Box::pin(self.cut_all()).await) {
                Some(0) => (self.clock.lock().planned, done) = (running, old),
                // A backlog may take several rounds.
                Some(_) => self.clock.lock().planned = running,
                None => self.site.clock.sleep(RETRY).await,
            }
        }
    }

    /// Returns the number of records that were cut.
    async fn cut_all(&self) -> Result<usize, MetaError> {
        let meta = self.site.store.meta();
        let mesh = *meta.trust().mesh();
        let mut scopes = vec![ScopeId::trust(&mesh), ScopeId::mesh_wide(&mesh), ScopeId::personal(&mesh)];
        scopes.extend(meta.scopes()?.into_iter().map(|(_, scope)| scope));
        let mut records = 0;
        for scope in scopes {
            records += loop {
                match self.cut(scope).await? {
                    Some(records) => break records,
                    None => self.site.clock.sleep(MIN_PAUSE).await,
                }
            };
        }
        Ok(records)
    }

    /// Cuts one scope. Returns `None` if that has to be tried again.
    async fn cut(&self, scope: ScopeId) -> Result<Option<usize>, MetaError> {
        let (site, trust) = (self.site, self.site.records.trust());
        let Some((old, _)) = self.horizon(&trust) else { return Ok(Some(0)) };
        let (store, tasks, now) = (Arc::clone(&site.store), self.scope.clone(), site.clock.now());
        let plan = move || store.meta().plan_cuts((scope, trust), &old, now, &|| tasks.is_stopping());
        let plan =
            self.scope.run_blocking("plan cuts", plan).await.map_err(|lost| MetaError::Engine(lost.to_string()))?;
        let Some(plan) = plan? else { return Ok(None) };
        // A record after the site's departure would be void.
        if site.is_leaving() || has_left(site.store.meta())? {
            return Ok(Some(0));
        }
        let written = site.store.meta().write_cuts(plan, site.store.due(), &site.own_context("history")).await?;
        if let Some(records @ 1..) = written {
            tracing::info!(records, "overwritten and deleted versions were cut from the history");
        }
        Ok(written)
    }

    async fn carry_out(&self) {
        let (clock, mut commits) = (&self.site.clock, self.site.store.meta().commits());
        loop {
            commits.mark_unchanged();
            let began = clock.monotonic();
            match report("old history can't be removed now; the node will try again", self.step().await) {
                // Pushes have the writer to themselves in between.
                Some(true) => clock.sleep(clock.monotonic().saturating_sub(began) / 4).await,
                Some(false) => {
                    if commits.changed().await.is_err() {
                        return;
                    }
                    clock.sleep(self.interval(Duration::from_secs(1))).await;
                }
                None => self.site.clock.sleep(RETRY).await,
            }
        }
    }

    /// Returns whether there was any work.
    async fn step(&self) -> Result<bool, MetaError> {
        let site = self.site;
        let _moving = site.moving_records.lock().await;
        let in_touch = self.clock.lock().in_touch(site.clock.now(), self.window);
        let act = AuditContext { actor: HistoryStep::ACTOR.into(), ..site.own_context("history") };
        let step = HistoryStep { in_touch, due: site.store.due(), act };
        let Some(moved) = site.store.meta().step_history(step).await? else { return Ok(false) };
        if let Some(member) = site.member().filter(|_| !moved.is_empty()) {
            member.refresh(moved).await;
        }
        Ok(true)
    }
}
