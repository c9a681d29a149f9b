//! The mesh's port to this node's records, implemented over the store. Owns the current roster.
//!
//! Records from other sites are in the metadata and in the model before the mesh learns that they are stored. So
//! once a peer reports that an account is disabled, it is disabled here.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::report;
use mesh::ports::{IntakeOutcome, PortFuture, RecordInfo, RecordStore, SavedPeers};
use model::{Model, ProjectSet};
use protocol::broadcast::EncodedRecord;
use protocol::io::Clock;
use protocol::record::{RecordId, StoredRecord};
use protocol::roster::Roster;
use protocol::trust::{MeshTrust, RightExtent};
use storage::Store;
use storage::meta::{Ingested, MetaError, MetaFuture};
use tokio::sync::{Notify, watch};

use crate::roster::SiteRoster;

/// The setting that stores the peers to try after a restart.
const MEMORY: &str = "mesh.memory";

/// The interval between checks for grants that begin or lapse with time alone.
const LOOK: Duration = Duration::from_secs(600);

/// This node's records and roster, as the mesh uses them.
#[derive(Debug)]
pub struct SiteRecords {
    store: Arc<Store>,
    model: Arc<Model>,
    clock: Arc<dyn Clock>,
    roster: Mutex<Arc<SiteRoster>>,
    /// The time of its last update. Locked during one, so that no older roster replaces a newer.
    updated: Mutex<protocol::Timestamp>,
    /// The names of the projects that were taken from this site. The flag spares pulls the lock while there are none.
    withdrawn: (AtomicBool, Mutex<BTreeSet<String>>),
    /// The projects on which this site has caught up, and the time at which it last added any.
    caught_up: Mutex<(ProjectSet, Option<Duration>)>,
    /// Signals a change of those, or of the roster.
    pub(crate) projects_changed: Notify,
    /// Also signals changes of the roster, which changes with time alone when a grant lapses.
    changes: watch::Sender<u64>,
}

fn io(error: MetaError) -> std::io::Error {
    std::io::Error::other(error)
}

impl SiteRecords {
    /// The records of a store.
    pub fn open(store: Arc<Store>, model: Arc<Model>, clock: Arc<dyn Clock>) -> Result<Arc<Self>, MetaError> {
        let (trust, me) = (store.meta().trust(), store.meta().author());
        let scopes = store.meta().scopes()?;
        let roster = Mutex::new(Arc::new(SiteRoster::new(me, trust, &scopes, clock.now())));
        let this = Self {
            updated: Mutex::new(clock.now()),
            store,
            model,
            clock,
            roster,
            withdrawn: Default::default(),
            caught_up: Mutex::new((ProjectSet::all(), None)),
            projects_changed: Notify::new(),
            changes: watch::Sender::new(0),
        };
        this.follow_withdrawals(&this.present());
        Ok(Arc::new(this))
    }

    fn follow_withdrawals(&self, roster: &SiteRoster) {
        let (names, gone) = roster.withdrawn_here();
        let (caught_up, _) = &mut *self.caught_up.lock();
        if let Some(carried) = roster.carried(&roster.me()) {
            *caught_up = caught_up.intersection(&carried, &roster.names);
        }
        // A project that is leaving still gets its records.
        let leaving =
            roster.names.iter().filter(|(scope, name)| names.contains(name.as_str()) && !gone.contains(scope));
        let leaving = leaving.map(|(scope, _)| RightExtent::Scope(*scope));
        self.model.set_caught_up(&ProjectSet(leaving.chain(caught_up.0.clone()).collect()));
        self.withdrawn.0.store(!names.is_empty(), Ordering::Relaxed);
        *self.withdrawn.1.lock() = names;
        self.model.hide_projects(&gone);
        self.projects_changed.notify_one();
    }

    pub(crate) fn caught_up(&self) -> (ProjectSet, Option<Duration>) {
        self.caught_up.lock().clone()
    }

    /// Changes the projects on which this site has caught up. Those that it does not carry are left out.
    pub(crate) fn change_caught_up(&self, at: Option<Duration>, change: impl FnOnce(&mut ProjectSet)) {
        let (roster, mut state) = (self.roster.lock(), self.caught_up.lock());
        change(&mut state.0);
        state.1 = at;
        drop(state);
        self.follow_withdrawals(&roster);
    }

    /// Whether a project was taken from this site.
    #[must_use]
    pub fn is_withdrawn(&self, project: &str) -> bool {
        self.withdrawn.0.load(Ordering::Relaxed) && self.withdrawn.1.lock().contains(project)
    }

    pub(crate) fn model(&self) -> &Arc<Model> {
        &self.model
    }

    /// The roster as of now.
    #[must_use]
    pub fn present(&self) -> Arc<SiteRoster> {
        Arc::clone(&self.roster.lock())
    }

    /// Subscribes to a signal that follows each commit and each change of the roster, once the model and the roster
    /// show it.
    #[must_use]
    pub fn updates(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// The roster after all that has been committed; [`SiteRecords::present`] follows a moment later.
    pub fn refreshed(&self) -> Arc<SiteRoster> {
        self.renew(false);
        self.present()
    }

    /// Follows the store for as long as it is polled: rebuilds the roster when trust or the projects change, then
    /// signals the commit. Grants begin and lapse with time, so it also checks periodically.
    pub async fn follow(&self) {
        let mut commits = self.store.meta().commits();
        let mut look = self.clock.sleep(LOOK);
        loop {
            tokio::select! {
                changed = commits.changed() => if changed.is_err() {
                    return;
                },
                () = &mut look => {
                    look = self.clock.sleep(LOOK);
                    self.renew(true);
                }
            }
            // A site's revocation or a resolved conflict changes accounts without any record about them.
            report("account changes can't be read", self.model.refresh());
            self.renew(false);
            self.changes.send_modify(|changes| *changes += 1);
        }
    }

    /// Waits for the store, and updates the model and the roster.
    async fn follow_ingest<'a>(&self, ingest: impl Fn() -> MetaFuture<'a, Ingested>) -> std::io::Result<IntakeOutcome> {
        let mut taken = ingest().await;
        // Other sites' deletes must commit on a full disk. Freed earlier, the ballast would feed the program that fills it.
        if matches!(taken, Err(MetaError::Full)) {
            self.store.make_room();
            taken = ingest().await;
        }
        let taken = taken.map_err(io)?;
        self.model.refresh().map_err(io)?;
        self.renew(false);
        Ok(IntakeOutcome { taken: taken.taken, strangers: taken.strangers, dropped: taken.dropped })
    }

    fn renew(&self, by_time: bool) {
        let mut updated = self.updated.lock();
        let (meta, known) = (self.store.meta(), self.present());
        if !by_time && meta.scope_count().is_ok_and(|count| known.is_of(&meta.trust(), count)) {
            return;
        }
        let (trust, scopes) = match meta.scopes() {
            Ok(scopes) => (meta.trust(), scopes),
            Err(error) => return tracing::warn!(%error, "the projects of the mesh can't be read"),
        };
        let now = self.clock.now();
        let has_moved = std::mem::replace(&mut *updated, now).0.abs_diff(now.0) > LOOK.as_secs() * 1000;
        let roster = if by_time || has_moved {
            SiteRoster::new(meta.author(), trust, &scopes, now)
        } else {
            known.updated(trust, &scopes, now)
        };
        if by_time && roster.has_sites_of(&known) {
            return;
        }
        let mut present = self.roster.lock();
        self.follow_withdrawals(&roster);
        *present = Arc::new(roster);
    }

    /// The mesh's trust state.
    #[must_use]
    pub fn trust(&self) -> Arc<MeshTrust> {
        self.store.meta().trust()
    }
}

impl RecordStore for SiteRecords {
    fn roster(&self) -> Arc<dyn Roster + Send + Sync> {
        self.present()
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    fn kept(&self, after: u64, limit: usize) -> PortFuture<'_, (Vec<RecordInfo>, u64)> {
        Box::pin(async move {
            let (held, last) = self.store.meta().kept(after, limit).map_err(io)?;
            Ok((held.iter().map(RecordInfo::of).collect(), last))
        })
    }

    fn sheets(&self, records: Vec<RecordId>) -> PortFuture<'_, Vec<EncodedRecord>> {
        Box::pin(async move {
            let held = self.store.meta().records_to_send(records).map_err(io)?;
            Ok(held.iter().map(EncodedRecord::of).collect())
        })
    }

    fn ingest(&self, received: Vec<StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        Box::pin(self.follow_ingest(move || self.store.meta().ingest(received.clone(), self.store.due())))
    }

    fn ingest_deferred(&self, received: Vec<StoredRecord>) -> PortFuture<'_, IntakeOutcome> {
        Box::pin(self.follow_ingest(move || self.store.meta().ingest_deferred(received.clone(), self.store.due())))
    }

    fn sync(&self) -> std::pin::Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async move {
            if let Err(error) = self.store.meta().sync_records().await {
                tracing::debug!(%error, "records of other sites could not be synced");
            }
        })
    }

    fn remember(&self, memory: SavedPeers) -> PortFuture<'_, ()> {
        Box::pin(async move {
            if !crate::saved_peers::is_worth_saving(&self.recall().await?, &memory) {
                return Ok(());
            }
            let bytes = postcard::to_allocvec(&memory).map_err(std::io::Error::other)?;
            self.store.meta().put_setting(MEMORY, bytes).await.map_err(io)
        })
    }

    fn recall(&self) -> PortFuture<'_, SavedPeers> {
        Box::pin(async move {
            let bytes = self.store.meta().setting(MEMORY).map_err(io)?;
            // Another version's format is ignored: this is only a cache.
            Ok(bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default())
        })
    }
}
