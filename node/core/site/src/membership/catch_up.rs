//! The time from a join, or a loss of the metadata, to the first reconciliation. The site does not know yet which projects, accounts and gates exist, so
//! any answer to a registry client could be wrong.
//!
//! State: a setting, written at the first start after a join. Data of earlier versions has none, and counts as caught up.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::{TaskScope, report};
use model::Model;
use protocol::roster::Roster as _;
use storage::meta::{MetaError, MetaStore};
use storage::store::recovery::Recovery;

use super::Site;
use super::leaving::has_left;
use crate::accounts::At;

const SETTING: &str = "mesh.catching_up";

/// The interval between checks.
const CHECK: Backoff = Backoff::millis(10, 200);

/// The longest wait for password verifiers, which follow the records. Some may be at sites that are offline.
const VERIFIERS: Duration = Duration::from_secs(3);

/// The longest time for which a client's request waits for the end.
const REQUEST_WAITS: Duration = Duration::from_secs(4);

/// The interval between checks for returned records.
const RECOVERY_CHECK: Backoff = Backoff::millis(50, 5000);

/// Sets whether the site must reconcile before it serves clients, from its next start on.
pub async fn set_catching_up(meta: &MetaStore, is_catching_up: bool) -> Result<(), MetaError> {
    meta.put_setting(SETTING, Vec::from_iter(is_catching_up.then_some(1))).await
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

    /// Waits briefly for the end of the catch-up while the site has a link, and returns whether it has ended. Few clients
    /// retry a 503, and a script that has seen its tag in the API pulls at once.
    pub async fn await_catch_up(&self) -> bool {
        let (Some(member), end) = (self.member(), self.clock.monotonic() + REQUEST_WAITS) else { return false };
        let is_linked = member.picture().await.is_some_and(|it| it.sites.iter().any(|site| site.link.is_some()));
        while is_linked && self.is_catching_up() && self.clock.monotonic() < end {
            self.clock.sleep(CHECK.max / 4).await;
        }
        !self.is_catching_up()
    }

    /// Reads the state. `has_joined`: this is the first start after a join.
    pub async fn open_catch_up(&self, has_joined: bool) -> Result<(), MetaError> {
        let meta = self.store.meta();
        if has_joined {
            set_catching_up(meta, true).await?;
        }
        let is_set = meta.setting(SETTING)?.is_some_and(|value| value == [1]);
        self.catching_up.store(is_set && !has_left(meta)?, Ordering::Relaxed);
        Ok(())
    }

    /// Records that the catch-up has ended.
    pub async fn end_catch_up(&self) -> Result<(), MetaError> {
        if self.is_catching_up() {
            let stored = set_catching_up(self.store.meta(), false).await;
            self.catching_up.store(false, Ordering::Relaxed);
            stored?;
        }
        Ok(())
    }

    /// Ends the catch-up after the first reconciliation with a site that already has the mesh's records.
    pub async fn follow_catch_up(&self, model: &Arc<Model>) {
        let (mut pause, mut counts_from, mut deadline) = (CHECK.first, Duration::ZERO, None);
        while self.is_catching_up() {
            self.clock.sleep(pause).await;
            pause = CHECK.after(pause);
            let Some(member) = self.member() else { continue };
            let (Some(picture), now) = (member.picture().await, self.clock.monotonic()) else { continue };
            if picture.agreed.is_none_or(|ago| now.saturating_sub(ago) < counts_from) || model.refresh().is_err() {
                continue;
            }
            // Two newcomers on one network agree with each other while both know nothing.
            let roster = self.records.present();
            let has_authority = picture.sites.iter().any(|site| site.link.is_some() && roster.administers(&site.key));
            if !has_authority && model.read(|snapshot| snapshot.projects().next().is_none()) {
                counts_from = now;
                continue;
            }
            // Its own layers would count as absent until they are adopted.
            let is_adopting = picture.sites.iter().any(|site| site.link.is_some() && roster.holds_all(&site.key));
            // Nor may a project be served with the rights of a snapshot, while some site knows better.
            let agreed = Vec::from_iter(picture.sites.iter().filter(|site| site.agreed.is_some()).map(|site| site.key));
            let lacks_project = model.read(|snapshot| {
                snapshot.projects().any(|project| {
                    let holds = |site: &protocol::identity::NodeKey| {
                        *site != roster.me() && roster.would_hold(site, Some(&project.scope), &project.name)
                    };
                    !agreed.iter().any(holds) && roster.keys().iter().any(holds)
                })
            });
            if (is_adopting || lacks_project)
                && self.store.recovery().is_ok_and(|it| it.is_some_and(|it| it.is_pending))
            {
                continue;
            }
            let has_verifiers = model.lacking(&At(&roster, roster.me())).await.is_ok_and(|it| it.is_empty());
            if (has_verifiers || now >= *deadline.get_or_insert(now + VERIFIERS))
                && let Err(error) = self.end_catch_up().await
            {
                tracing::warn!(%error, "this site has caught up, and will wait for its mesh again after a restart");
            }
        }
    }
}
