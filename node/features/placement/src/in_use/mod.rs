//! Images in use: the named sets that clusters and hosts report to their site.
//!
//! - `sets` stores the reports, and `names` maps their names to repositories.
//! - `review` compares a set with the disk and the gates, and `fetch` gets the parts that are missing.
//! - `sites` lists the sites at which images are in use.
//!
//! Eviction, pruning and retention all spare one list: the [`KeptVersion`]s of the sets.
//!
//! State: [`InUse`]. Each set is a local value, and no record is written. A file has a copy, for a site that loses its metadata.

mod fetch;
mod names;
mod overrides;
mod review;
mod sets;
mod sites;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::live::ChangeTopic;
use base::config::Config;
use base::cost::Mutex;
use base::workers::report;
use content::{KeepReason, Remover};
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::meta::MetaError;
use tokio::sync::Notify;
use wiring::Registrations;

use self::review::ReviewedSet;
use crate::Placement;

/// The interval between routine reviews.
const REVIEW: Duration = Duration::from_secs(30);

/// The shortest pause after a review. It is also several times as long as the review took.
const PAUSE: Duration = Duration::from_millis(500);

type Sets = BTreeMap<String, Arc<ReviewedSet>>;

/// A manifest or an index that a set protects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeptVersion {
    pub(crate) scope: ScopeId,
    /// Its repository.
    pub repository: RepositoryName,
    /// Its digest.
    pub digest: Digest,
    /// The time when it left the set; `None` while it is in use.
    pub left: Option<Timestamp>,
}

impl KeptVersion {
    pub(crate) fn reason(&self) -> KeepReason {
        self.left.map_or(KeepReason::InUse, |_| KeepReason::Rollback)
    }
}

#[derive(Debug)]
pub(crate) struct InUse {
    own_hosts: Vec<String>,
    /// `None` until the stored sets have been read.
    sets: Mutex<Option<Sets>>,
    /// Held from reading a set until its successor is in place.
    turn: tokio::sync::Mutex<()>,
    fetches: Mutex<fetch::FetchQueue>,
    /// The versions that tag overrides wait for. They share the queue.
    awaited: Mutex<BTreeSet<review::Target>>,
    /// The hash of the reports and versions in the copy.
    copied: Mutex<Option<Digest>>,
    review: Notify,
    fetch: Notify,
}

impl InUse {
    pub(crate) fn new(config: &Config) -> Self {
        let (sets, turn, fetches, awaited, copied, review, fetch) = Default::default();
        Self { own_hosts: names::own_hosts(config), sets, turn, fetches, awaited, copied, review, fetch }
    }

    /// The caller holds the turn.
    fn fill_queue(&self, sets: &Sets) {
        self.fetches.lock().replace(sets.values().flat_map(|set| &set.to_fetch).chain(&*self.awaited.lock()));
        self.fetch.notify_one();
    }

    /// The sets as of their last reviews.
    fn sets(&self) -> Sets {
        self.sets.lock().clone().unwrap_or_default()
    }
}

impl Placement {
    pub(crate) fn register_in_use(self: &Arc<Self>, node: &mut Registrations) {
        self.cache.await_images_in_use();
        node.worker("images in use", self, async |this| this.follow_sets().await);
        node.worker("downloads of images in use", self, async |this| {
            this.site.after_adoption(Box::pin(this.fetch_images_in_use())).await
        });
        node.worker("tag overrides", self, async |this| this.follow_overrides().await);
    }

    /// The versions in a project that this site's sets protect now.
    pub async fn kept_versions(&self, project: ScopeId) -> Result<Vec<KeptVersion>, MetaError> {
        Ok(self.all_kept_versions().await?.into_iter().filter(|it| it.scope == project).collect())
    }

    pub(crate) async fn all_kept_versions(&self) -> Result<Vec<KeptVersion>, MetaError> {
        let sets = self.loaded_sets().await?;
        if sets.values().any(|set| set.stored.is_damaged) {
            return Err(MetaError::Damaged(
                "a set of images in use can't be read: report it again, or delete it".into(),
            ));
        }
        let of_overrides = self.kept_for_overrides()?.into_iter().chain(self.kept_programs().unwrap_or_default());
        Ok(sets.values().flat_map(|set| &set.stored.kept).cloned().chain(of_overrides).collect())
    }

    /// Reviews the sets routinely, after downloads, and when projects, rights or gates change.
    async fn follow_sets(&self) {
        let mut model = self.model.changes();
        loop {
            let began = self.clock.monotonic();
            report("the images in use can't be read, so no cache is evicted", self.review_images_in_use().await);
            self.clock.sleep(PAUSE.max(self.clock.monotonic().saturating_sub(began) * 4).min(REVIEW)).await;
            tokio::select! {
                Ok(()) = model.changed() => {}
                () = self.in_use.review.notified() => {}
                () = self.clock.sleep(REVIEW) => {}
            }
        }
    }

    /// Puts new sets in force. The caller holds the turn.
    fn publish_sets(&self, sets: Sets) {
        let mut pins = BTreeMap::<ScopeId, BTreeSet<Digest>>::new();
        for version in
            sets.values().flat_map(|set| &set.stored.kept).filter(|it| Remover::Eviction.respects(it.reason()))
        {
            pins.entry(version.scope).or_default().insert(version.digest);
        }
        // The cache evicts nothing until it has its first pins.
        if sets.values().all(|set| !set.stored.is_damaged) {
            self.cache.set_images_in_use(pins);
        }
        self.in_use.fill_queue(&sets);
        let kept = |sets: &Sets| Vec::from_iter(sets.values().map(|set| set.stored.kept.clone()));
        if self.in_use.sets.lock().as_ref().is_some_and(|before| kept(before) != kept(&sets)) {
            self.store.early_snapshot.notify_one();
        }
        let (before, has_sets) = (self.in_use_figures(), !sets.is_empty());
        *self.in_use.sets.lock() = Some(sets);
        if before != self.in_use_figures() {
            self.audit.announce(ChangeTopic::Mesh);
        }
        if has_sets || before.is_some() {
            self.reports.signal_change();
        }
    }
}
