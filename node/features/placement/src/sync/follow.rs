//! The task that keeps the work queue current and starts jobs. State: the inputs of the last comparison, and the
//! repositories left to compare. On a node without policies it reads nothing from the store.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::workers::report;
use content::PlacementView;
use protocol::identity::NodeKey;
use protocol::{RepositoryName, Timestamp};
use site::roster::SiteRoster;
use site_state::fingerprint;
use storage::error::InternalError;

use super::changes::{Changes, Recheck};
use super::job::ReplicateJob;
use super::meter::PolicyMeter;
use super::status::Published;
use super::work_queue::{PolicyWork, Share};
use crate::Placement;

/// The shortest time between two rounds unless a caller waits, and the longest while any work is open.
const PAUSE: Duration = Duration::from_millis(100);
const TICK: Duration = Duration::from_secs(1);

/// The shortest time between two rounds while a caller waits.
const URGENT_PAUSE: Duration = Duration::from_millis(1);

/// The longest time between two rounds without open work. Only figures, such as a month's bytes, then change
/// without a signal.
const IDLE_TICK: Duration = Duration::from_secs(30);

/// The further pause for each site of the mesh after a round that started over, so that a wave of joins takes few.
const PAUSE_PER_SITE: Duration = Duration::from_micros(200);

/// The time a round spends on a pass before it checks for new records again.
const SLICE: Duration = Duration::from_millis(300);

/// The interval between passes that check every part of every wanted image.
const FULL_PASS: Duration = Duration::from_secs(300);

/// The interval between checks of the missing images, which a pull or an import may have fetched.
const MISSING_PASS: Duration = Duration::from_secs(5);

/// A periodic pass waits this many times as long as the last one took.
const REST: u32 = 10;

/// The minimum time between two retries triggered by a new link, and between two requests for one job.
const AGAIN: Duration = Duration::from_secs(2);

/// A walk over repositories, in slices.
#[derive(Debug, Default)]
struct Pass {
    queue: VecDeque<RepositoryName>,
    /// The position in the list of all repositories; `None` at its end.
    cursor: Option<Option<RepositoryName>>,
    /// For a pass over all repositories: the serial of its first comparison.
    first_serial: Option<u64>,
    /// Whether images that count as present are checked too.
    is_thorough: bool,
    began: Duration,
}

#[derive(Debug, Default)]
struct Follower {
    inputs: Option<(PlacementView, Arc<SiteRoster>)>,
    changes: Changes,
    pass: Option<Pass>,
    next_full_pass: Duration,
    /// The time of the last check of the missing images, and its duration.
    missing_pass: (Duration, Duration),
    last_scrub: Option<Timestamp>,
    extra_pause: Duration,
    /// The reachable sites, each with whether it had a link, and the time of that check.
    reachable: (BTreeSet<(NodeKey, bool)>, Duration),
    published: Published,
}

impl Placement {
    /// Keeps the present images in sync with the wanted ones, for as long as the node runs.
    pub async fn follow_placement(&self) {
        let (mut commits, mut follower) = (self.store.meta().commits(), Follower::default());
        let mut model = self.model.changes();
        let mut roster = self.site.records().updates();
        // One more round follows each signal, for the metrics, and for what follows a commit, such as the end of a scrub.
        let mut was_signalled = true;
        loop {
            commits.mark_unchanged();
            model.mark_unchanged();
            roster.mark_unchanged();
            let ticket = self.sync.asked.load(Ordering::Acquire);
            let is_asked = ticket > *self.sync.answered.borrow();
            let began = self.clock.monotonic();
            match report(
                "replication policies could not be evaluated; this is tried again",
                self.round(&mut follower, is_asked).await,
            ) {
                Some(true) => drop(self.sync.answered.send_replace(ticket)),
                Some(false) => {}
                None => {
                    was_signalled = true;
                    self.clock.sleep(MISSING_PASS).await;
                }
            }
            let has_policies = follower.inputs.is_some();
            if has_policies {
                self.start_jobs().await;
                self.pause_after_round(ticket, began, std::mem::take(&mut follower.extra_pause)).await;
            }
            self.publish_metrics(&mut follower.published);
            if follower.pass.is_none() && follower.changes.repositories.is_empty() {
                let is_idle = !was_signalled && !self.has_open_work();
                let until_pass = follower.next_full_pass.saturating_sub(self.clock.monotonic());
                let idle_pause = if has_policies { until_pass.clamp(TICK, IDLE_TICK) } else { IDLE_TICK };
                was_signalled = tokio::select! {
                    Ok(()) = commits.changed(), if has_policies => true,
                    Ok(()) = roster.changed(), if has_policies && is_idle => true,
                    Ok(()) = model.changed(), if !has_policies || is_idle => true,
                    () = self.sync.wake.notified() => true,
                    () = self.clock.sleep(if is_idle { idle_pause } else { TICK }) => false,
                };
            } else {
                was_signalled = true;
            }
        }
    }

    /// Lets changes gather for the next round. A caller after `ticket` ends the pause, since it would otherwise pay for
    /// one with each image that it asks about. The task still rests for as long as its round took, and for `extra`.
    async fn pause_after_round(&self, ticket: u64, began: Duration, extra: Duration) {
        let ended = self.clock.monotonic();
        let rested = ended + ended.saturating_sub(began).max(URGENT_PAUSE) + extra;
        let mut urgent = self.sync.urgent.subscribe();
        let shortened = async {
            let _ = urgent.wait_for(|urgent| *urgent > ticket).await;
            self.clock.sleep(rested.saturating_sub(self.clock.monotonic())).await;
        };
        self.clock.within(PAUSE + extra, shortened).await;
    }

    /// Whether time alone can give a policy work: a retry, a window, or the absence of a site that has a copy.
    fn has_open_work(&self) -> bool {
        let work_queue = self.work_queue();
        let is_open = |work: &PolicyWork| {
            work.jobs > 0 || work.policy().min_copies > 0 || work.shares.values().any(Share::is_open)
        };
        work_queue.is_stale && !work_queue.policies.is_empty() || work_queue.policies.values().any(is_open)
    }

    /// Returns whether the work queue reflects everything committed before the round.
    async fn round(&self, follower: &mut Follower, is_asked: bool) -> Result<bool, InternalError> {
        if is_asked {
            self.model.refresh()?;
        }
        let rules = self.model.placement_rules();
        if rules.is_empty() {
            // The first policy starts with a pass over all repositories.
            drop(self.store.meta().take_listing_changes());
            self.sync.pruned.lock().clear();
            if follower.inputs.is_some() {
                *follower = Follower { published: std::mem::take(&mut follower.published), ..Follower::default() };
                self.work_queue().policies.clear();
                self.sync.working_sets.lock().clear();
            }
            return Ok(true);
        }
        if follower.inputs.is_none() {
            follower.changes.place = self.store.meta().last_cursor()?;
        }
        if is_asked && rules.all().any(|(_, rule)| rule.depends_on_pulls()) {
            self.record_pulls().await?;
        }
        self.read_changes(&mut follower.changes).await?;
        self.model.refresh()?;
        let view = self.notice_inputs(follower).await?;
        let unjudged = std::mem::take(&mut self.work_queue().unjudged);
        for name in std::mem::take(&mut *self.sync.touched.lock()).into_iter().chain(unjudged) {
            follower.changes.repositories.entry(name).or_default();
        }
        for (name, recheck) in std::mem::take(&mut follower.changes.repositories) {
            self.compare(&view, &name, recheck).await;
            self.start_jobs().await;
        }
        self.plan_routine_pass(follower, is_asked);
        self.work_on_pass(follower, &view).await?;
        self.notice_links(follower).await;
        Ok(!self.work_queue().is_stale)
    }

    /// Starts over if policies, projects or sites have changed, or a scrub has ended.
    async fn notice_inputs(&self, follower: &mut Follower) -> Result<PlacementView, InternalError> {
        let roster = self.site.records().present();
        let view = self.content.placement_view().await;
        let scrub = self.jobs.last_ended("scrub");
        let is_same = follower.inputs.as_ref().is_some_and(|(before, known)| {
            before.rules().is_same(view.rules()) && known.has_rights_of(&roster) && before.sites() == view.sites()
        });
        if is_same && !follower.changes.everywhere && scrub == follower.last_scrub {
            follower.inputs = Some((view.clone(), roster));
            return Ok(view);
        }
        let has_edits = self.take_policies(&view).await?;
        let is_thorough =
            has_edits || scrub != follower.last_scrub || follower.pass.as_ref().is_some_and(|pass| pass.is_thorough);
        let sites: Vec<_> = view.sites().iter().map(|site| (&site.name, &*site.labels)).collect();
        let mut work_queue = self.work_queue();
        (work_queue.valid_from, work_queue.is_stale) = (work_queue.serial + 1, true);
        work_queue.roster_fingerprint = fingerprint(&sites);
        let (first_serial, began) = (Some(work_queue.valid_from), self.clock.monotonic());
        follower.pass = Some(Pass { cursor: Some(None), first_serial, is_thorough, began, ..Pass::default() });
        (follower.inputs, follower.last_scrub) = (Some((view.clone(), roster)), scrub);
        follower.changes.everywhere = false;
        self.sync.working_sets.lock().clear();
        follower.extra_pause = PAUSE_PER_SITE * u32::try_from(sites.len()).unwrap_or(0);
        Ok(view)
    }

    /// Loads the view's policies into the work queue. Returns whether any is new or changed.
    async fn take_policies(&self, view: &PlacementView) -> Result<bool, InternalError> {
        let (mut alive, mut has_edits) = (BTreeSet::new(), false);
        for (scope, rule) in view.rules().all() {
            let name = |scope| self.model.read(|snapshot| Some(snapshot.project_of(&scope)?.name.clone()));
            let (key, project) = ((scope, rule.policy().id), scope.and_then(name));
            if scope.is_some() && project.is_none() {
                continue;
            }
            alive.insert(key);
            if !self.work_queue().policies.contains_key(&key) {
                let meter = PolicyMeter::open(&self.store, key, rule.policy(), Arc::clone(&self.clock)).await?;
                let mut work_queue = self.work_queue();
                work_queue.policies.insert(key, PolicyWork::new(Arc::new(meter.at(&self.site))));
                (work_queue.is_stale, has_edits) = (true, true);
            }
            let mut work_queue = self.work_queue();
            let Some(work) = work_queue.policies.get_mut(&key) else { continue };
            work.project = project;
            let is_edited = work.meter.set_policy(rule.policy());
            work.refresh(self.clock.now());
            if is_edited {
                work.stopped_until = Timestamp(0);
                work.retry_now();
                (work_queue.valid_from, work_queue.is_stale, has_edits) = (work_queue.serial + 1, true, true);
            }
        }
        self.work_queue().policies.retain(|key, _| alive.contains(key));
        Ok(has_edits)
    }

    fn plan_routine_pass(&self, follower: &mut Follower, is_asked: bool) {
        let (now, (ended, took)) = (self.clock.monotonic(), follower.missing_pass);
        if follower.pass.is_some() {
            return;
        }
        let work_queue = self.work_queue();
        if now >= follower.next_full_pass {
            let first_serial = Some(work_queue.serial + 1);
            follower.changes.late.clear();
            follower.pass =
                Some(Pass { cursor: Some(None), first_serial, is_thorough: true, began: now, ..Pass::default() });
        } else if now >= ended + took * REST && (is_asked || now >= ended + MISSING_PASS) {
            let shares = work_queue.policies.values().flat_map(|work| &work.shares);
            let open = shares.filter(|(_, share)| share.is_open());
            let queue = open.map(|(name, _)| name).collect::<BTreeSet<_>>().into_iter().cloned().collect();
            follower.pass = Some(Pass { queue, began: now, ..Pass::default() });
        }
    }

    async fn work_on_pass(&self, follower: &mut Follower, view: &PlacementView) -> Result<(), InternalError> {
        let Some(pass) = &mut follower.pass else { return Ok(()) };
        let until = self.clock.monotonic() + SLICE;
        while self.clock.monotonic() < until {
            if let Some(name) = pass.queue.pop_front() {
                self.compare(view, &name, if pass.is_thorough { Recheck::All } else { Recheck::default() }).await;
            } else if let Some(after) = &pass.cursor {
                let page = self.covered_repositories(view, after.as_ref()).await?;
                pass.queue.extend(page.items.into_iter().map(|(_, name)| name));
                pass.cursor = page.next.map(Some);
            } else {
                self.end_pass(follower);
                break;
            }
        }
        Ok(())
    }

    fn end_pass(&self, follower: &mut Follower) {
        let Some(pass) = follower.pass.take() else { return };
        let now = self.clock.monotonic();
        let took = now.saturating_sub(pass.began);
        let Some(first_serial) = pass.first_serial else {
            follower.missing_pass = (now, took);
            return;
        };
        if pass.is_thorough {
            follower.next_full_pass = now + FULL_PASS.max(took * REST);
        }
        // Every covered repository has now been compared with the present policies and sites.
        let mut work_queue = self.work_queue();
        work_queue.is_stale = false;
        work_queue.policies.values_mut().for_each(|work| work.drop_shares_before(first_serial));
        if work_queue.policies.values().flat_map(|work| work.shares.values()).all(|share| share.missing.is_empty()) {
            self.sync.partial.lock().clear();
        }
    }

    /// Cancels the backoff after failures when a site comes back.
    async fn notice_links(&self, follower: &mut Follower) {
        let now = self.clock.monotonic();
        let Some(member) = self.site.member().filter(|_| now >= follower.reachable.1 + AGAIN) else { return };
        let sites = member.online().await.into_iter().flat_map(|picture| picture.sites);
        let there =
            sites.flat_map(|site| [site.fresh.then_some((site.key, false)), site.link.map(|_| (site.key, true))]);
        let there: BTreeSet<_> = there.flatten().collect();
        if !there.is_subset(&follower.reachable.0) {
            self.work_queue().policies.values_mut().for_each(PolicyWork::retry_now);
        }
        follower.reachable = (there, now);
    }

    /// Starts a job for each policy that has work and no job.
    async fn start_jobs(&self) {
        let (now, mut jobs) = (self.clock.monotonic(), Vec::new());
        {
            let mut work_queue = self.work_queue();
            work_queue.policies.values_mut().for_each(|work| work.refresh(self.clock.now()));
            let is_idle = |work: &PolicyWork| work.jobs == 0 && work.ordered.is_none_or(|at| now >= at + AGAIN);
            let ready = work_queue.policies.iter().filter(|(_, work)| is_idle(work) && work_queue.has_work(work, now));
            for key in ready.map(|(key, _)| *key).collect::<Vec<_>>() {
                if let Some(work) = work_queue.policies.get_mut(&key) {
                    work.ordered = Some(now);
                    jobs.push(ReplicateJob::of(work));
                }
            }
        }
        for job in jobs {
            self.jobs.start_needed(&job).await;
        }
    }
}
