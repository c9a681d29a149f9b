//! Catching up after a join, a loss of the metadata, or the gain of a project. Until then the site does not know a
//! project's members, tags and gates, so any answer to a client could be wrong.
//!
//! A site has caught up on a project once it has reconciled with a site that has, or with all that hold the project.
//! After a join or a loss it also lacks the accounts, and serves nothing until it has caught up on some project.
//!
//! State: two settings. Data of earlier versions has none, and counts as caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::{TaskScope, report};
use futures::{StreamExt, stream};
use mesh::member::SitePresence;
use model::ProjectSet;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use protocol::trust::RightExtent;
use storage::meta::local_table::Unreadable;
use storage::meta::{MetaError, MetaStore};
use storage::store::StoreError;
use storage::store::recovery::Recovery;

use super::Site;
use super::leaving::has_left;
use crate::accounts::At;
use crate::roster::SiteRoster;
use crate::rpc::{Callers, Message, PeerProtocol, Route};

const SETTING: &str = "mesh.catching_up";
const PROJECTS: &str = "mesh.caught_up";

/// The version of the caller's rights, and the time since it reconciled with the other site.
type Question = ((u64, usize), Duration);

/// The reply has the projects on which that reconciliation has brought the caller up to date; `None`: ask again.
pub(super) const CAUGHT_UP: PeerProtocol<Question, Option<ProjectSet>> = PeerProtocol {
    head: "caught-up/1",
    callers: Callers::Members,
    request: Message::canonical(64),
    reply: Message::canonical(512 << 10),
    route: Route::Routine,
    timeout: Duration::from_secs(20),
};

/// The neighbours that are asked at once.
const AT_ONCE: usize = 32;

/// The interval between checks.
const CHECK: Backoff = Backoff::millis(10, 200);

/// The same while the site serves other projects, which may be for months.
const LATER_CHECK: Backoff = Backoff::millis(10, 1000);

/// The longest wait for password verifiers, which follow the records. Some may be at sites that are offline.
const VERIFIERS: Duration = Duration::from_secs(3);

/// The longest time for which a client's request waits for the end.
const REQUEST_WAITS: Duration = Duration::from_secs(4);

/// The interval between checks for returned records.
const RECOVERY_CHECK: Backoff = Backoff::millis(50, 5000);

/// Sets whether the site must reconcile before it serves clients, from its next start on.
pub async fn set_catching_up(meta: &MetaStore, is_catching_up: bool) -> Result<(), MetaError> {
    let projects = if is_catching_up { ProjectSet::default() } else { ProjectSet::all() };
    let flag = meta.put_setting(SETTING, Vec::from_iter(is_catching_up.then_some(1)));
    tokio::try_join!(flag, meta.put_setting(PROJECTS, protocol::canonical::encode(&projects))).map(drop)
}

fn is_complete(roster: &SiteRoster, projects: &ProjectSet) -> bool {
    roster.carried(&roster.me()).map_or(!projects.0.is_empty(), |own| own.0.is_subset(&projects.0))
}

/// Whether the last reconciliation with a neighbour was about the projects that both carry now.
fn is_in_step(roster: &SiteRoster, site: &SitePresence) -> bool {
    site.agreed_rights == Some([roster.me(), site.key].map(|it| roster.rights_version(&it)))
}

/// Adds to the projects on which other sites have caught up those whose other holders were all heard.
fn with_all_heard(roster: &SiteRoster, projects: ProjectSet, is_heard: impl Fn(&NodeKey) -> bool) -> ProjectSet {
    let me = roster.me();
    let unheard = Vec::from_iter(roster.keys().iter().filter(|it| **it != me && !is_heard(it)));
    let mut found = if unheard.is_empty() { ProjectSet::all() } else { projects };
    for (scope, name) in &roster.names {
        if !found.covers(scope, name) && !unheard.iter().any(|site| roster.may_hold(site, scope)) {
            found.0.insert(RightExtent::Scope(*scope));
        }
    }
    found
}

/// The answers of neighbours under this site's present rights.
#[derive(Default)]
struct Answers {
    rights: (u64, usize),
    /// The time of each site's last answer.
    heard: BTreeMap<NodeKey, Duration>,
    projects: ProjectSet,
}

impl Site {
    /// Adopts the files whose records return after a loss of the metadata. It is pending until a site that holds all
    /// projects has reconciled, or else the last site. That one may be behind too, so each authority gets a turn later.
    pub async fn follow_recovery(&self, scope: &TaskScope) {
        let (mut reconciled, mut pause) = (BTreeSet::new(), RECOVERY_CHECK.first);
        while let Some(recovery) = self.store.recovery().ok().flatten() {
            self.clock.sleep(if recovery.is_pending { pause } else { 12 * RECOVERY_CHECK.max }).await;
            pause = RECOVERY_CHECK.after(pause);
            let (roster, mut now) = (self.records.present(), reconciled.clone());
            if !is_complete(&roster, &self.records.caught_up().0) {
                continue;
            }
            if let Some(member) = self.member()
                && let Some(picture) = member.picture().await
            {
                now.extend(
                    picture
                        .sites
                        .iter()
                        .filter(|site| site.agreed.is_some() && (recovery.is_pending || roster.administers(&site.key)))
                        .map(|site| site.key),
                );
            }
            let is_over = now.iter().any(|site| roster.holds_all(site))
                || !self.is_catching_up()
                    && roster.keys().iter().all(|site| *site == roster.me() || now.contains(site))
                || has_left(self.store.meta()).unwrap_or(false);
            let ends = is_over && recovery.is_pending;
            if (ends || now != reconciled)
                && let Some(files) = report("files can't be adopted", self.store.adopt_files(scope).await)
            {
                tracing::info!(files, "adopted the files whose records have returned");
                if ends {
                    report(
                        "the recovery can't be stored",
                        self.store.set_recovery(Recovery { at: self.clock.now(), is_pending: false, ..recovery }).await,
                    );
                }
                reconciled = now;
            }
        }
    }

    /// Starts a worker that fetches content, once a healed site has adopted the files that it still has.
    pub async fn after_adoption<T>(&self, work: impl Future<Output = T>) -> T {
        while self.is_catching_up() && self.store.is_recovering() {
            self.clock.sleep(CHECK.max).await;
        }
        work.await
    }

    /// Whether the site has joined a mesh and has not received its records yet.
    #[must_use]
    pub fn is_catching_up(&self) -> bool {
        self.catching_up.load(Ordering::Relaxed)
    }

    /// Waits briefly for the end of a catch-up while the site has a link, and returns whether it has ended. Few clients
    /// retry a 503, and a script that has seen its tag in the API pulls at once.
    pub async fn await_catch_up(&self, is_behind: &(dyn Fn() -> bool + Sync)) -> bool {
        let (Some(member), end) = (self.member(), self.clock.monotonic() + REQUEST_WAITS) else { return false };
        let is_linked = member.picture().await.is_some_and(|it| it.sites.iter().any(|site| site.link.is_some()));
        while is_linked && is_behind() && self.clock.monotonic() < end {
            self.clock.sleep(CHECK.max / 4).await;
        }
        !is_behind()
    }

    /// Reads the state. `has_joined`: this is the first start after a join.
    pub async fn open_catch_up(&self, has_joined: bool) -> Result<(), MetaError> {
        let meta = self.store.meta();
        if has_joined {
            set_catching_up(meta, true).await?;
        }
        let is_set = meta.setting(SETTING)?.is_some_and(|value| value == [1]);
        let projects = match meta.setting_as(PROJECTS, Unreadable::Assume(ProjectSet::default))? {
            _ if has_left(meta)? => ProjectSet::all(),
            _ if is_set => ProjectSet::default(),
            stored => stored.unwrap_or_else(ProjectSet::all),
        };
        self.records.change_caught_up(None, |it| *it = projects);
        self.catching_up.store(is_set && !has_left(meta)?, Ordering::Relaxed);
        Ok(())
    }

    /// The projects on which a bundle from this site lets its receiver catch up; `None` if this site is behind on none.
    #[must_use]
    pub fn caught_up_for_bundle(&self, receiver: Option<&NodeKey>) -> Option<ProjectSet> {
        let roster = self.records.refreshed();
        let (projects, _) = self.records.caught_up();
        let is_behind = !is_complete(&roster, &projects);
        is_behind.then(|| receiver.map(|site| roster.shared_with(site, &projects)).unwrap_or_default())
    }

    /// Records that a bundle has brought all records of another site. `stated` is that site's answer from
    /// [`Self::caught_up_for_bundle`].
    pub async fn catch_up_by_bundle(&self, exporter: &NodeKey, stated: Option<&ProjectSet>) -> Result<(), MetaError> {
        let roster = self.records.refreshed();
        let found =
            stated.map_or_else(ProjectSet::all, |it| with_all_heard(&roster, it.clone(), |site| site == exporter));
        let shared = roster.shared_with(exporter, &found);
        if stated.is_some() && shared.0.is_empty() {
            return Ok(());
        }
        if !shared.0.is_subset(&self.records.caught_up().0.0) {
            self.records.change_caught_up(Some(self.clock.monotonic()), |it| it.0.extend(shared.0));
        }
        self.save_catch_up().await
    }

    /// Stores the projects, and lets the site serve them even if that fails.
    async fn save_catch_up(&self) -> Result<(), MetaError> {
        let (meta, (projects, _)) = (self.store.meta(), self.records.caught_up());
        let stored = meta.setting_as(PROJECTS, Unreadable::Assume(ProjectSet::default))?;
        if !self.is_catching_up() && stored.unwrap_or_else(ProjectSet::all) == projects {
            return Ok(());
        }
        let projects = meta.put_setting(PROJECTS, protocol::canonical::encode(&projects));
        let saved = tokio::try_join!(projects, meta.put_setting(SETTING, Vec::new()));
        self.catching_up.store(false, Ordering::Relaxed);
        saved.map(drop)
    }

    pub(super) async fn report_caught_up(&self, peer: NodeKey, (rights, ago): Question) -> Option<ProjectSet> {
        let (picture, roster) = (self.member()?.online().await?, self.records.present());
        picture
            .sites
            .iter()
            .find(|it| it.key == peer && is_in_step(&roster, it) && roster.rights_version(&peer) == rights)?;
        let (projects, since) = self.records.caught_up();
        let was_behind = since.is_some_and(|at| self.clock.monotonic().saturating_sub(at) < ago);
        Some(if was_behind { ProjectSet::default() } else { roster.shared_with(&peer, &projects) })
    }

    async fn ask_caught_up(&self, roster: &SiteRoster, site: SitePresence) -> Option<(NodeKey, ProjectSet)> {
        let question = (roster.rights_version(&roster.me()), site.agreed?);
        let projects = self.call(&CAUGHT_UP, site.key, &question).await.ok()??;
        Some((site.key, roster.shared_with(&site.key, &projects)))
    }

    /// Asks the neighbours that have reconciled since their last answer. Returns the projects whose records are here.
    async fn find_caught_up(&self, answers: &mut Answers) -> Option<ProjectSet> {
        let (mut sites, roster) = (self.member()?.online().await?.sites, self.records.present());
        let (me, now) = (roster.me(), self.clock.monotonic());
        if answers.rights != roster.rights_version(&me) {
            *answers = Answers { rights: roster.rights_version(&me), ..Answers::default() };
        }
        let has_full_source = sites.iter().any(|site| site.link.is_some() && roster.holds_all(&site.key));
        sites.retain(|site| {
            let is_new = |ago| answers.heard.get(&site.key).is_none_or(|at| *at + ago < now);
            site.agreed.is_some_and(is_new) && is_in_step(&roster, site)
        });
        let mut replies = stream::iter(sites).map(|site| self.ask_caught_up(&roster, site)).buffer_unordered(AT_ONCE);
        while let Some(reply) = replies.next().await {
            let Some((site, projects)) = reply else { continue };
            answers.heard.insert(site, now);
            answers.projects.0.extend(projects.0);
            if is_complete(&roster, &answers.projects) {
                break;
            }
        }
        // A healed site adopts only the files whose records are here, so it waits for the best source in reach.
        let is_choosy = has_full_source && self.store.is_recovering();
        if self.is_catching_up() && !answers.heard.keys().any(|site| !is_choosy || roster.holds_all(site)) {
            return None;
        }
        let found = with_all_heard(&roster, answers.projects.clone(), |site| answers.heard.contains_key(site));
        Some(roster.shared_with(&me, &found))
    }

    /// Ends the catch-up of each project. Before a healed site serves more projects it calls `restore` with them, and
    /// with whether they are all.
    pub async fn follow_catch_up<F: Future<Output = Result<(), StoreError>>>(
        &self,
        restore: impl Fn(ProjectSet, bool) -> F,
    ) {
        let (mut answers, mut restored) = (Answers::default(), ProjectSet::default());
        let (model, mut pause, mut deadline) = (self.records.model(), CHECK.first, None);
        loop {
            let (roster, (before, _)) = (self.records.present(), self.records.caught_up());
            let (me, mut next) = (roster.me(), before.clone());
            if !is_complete(&roster, &before) {
                next.0.extend(self.find_caught_up(&mut answers).await.unwrap_or_default().0);
            }
            let is_last = is_complete(&roster, &next);
            let prepare = async {
                model.refresh()?;
                let Some(recovery) = self.store.recovery()? else { return Ok(()) };
                restore(next.clone(), is_last).await?;
                if is_last && next != before && recovery.is_pending && !recovery.is_restore {
                    self.store.set_recovery(Recovery { at: self.clock.now(), is_pending: false, ..recovery }).await?;
                }
                Ok::<_, StoreError>(())
            };
            if next != restored && report("the images of this site can't be restored", prepare.await).is_none() {
                self.clock.sleep(RECOVERY_CHECK.max).await;
                continue;
            }
            restored = next.clone();
            if next != before && self.records.present().rights_version(&me) == roster.rights_version(&me) {
                self.records.change_caught_up(Some(self.clock.monotonic()), |it| it.0.extend(next.0.clone()));
            }
            let now = self.clock.monotonic();
            let is_ready = !self.is_catching_up()
                || !restored.0.is_empty()
                    && (model.lacking(&At(&roster, me)).await.is_ok_and(|it| it.is_empty())
                        || now >= *deadline.get_or_insert(now + VERIFIERS));
            let is_saved = is_ready && report("the catch-up can't be stored", self.save_catch_up().await).is_some();
            pause = tokio::select! {
                () = self.records.projects_changed.notified() => CHECK.first,
                () = self.clock.sleep(pause), if !(is_last && is_saved) => {
                    if is_ready { LATER_CHECK } else { CHECK }.after(pause)
                }
            };
        }
    }
}
