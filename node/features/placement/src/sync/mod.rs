//! Fetches the images that replication policies want at this site, and reports the progress of every site.
//!
//! One task watches records, policies and the roster (`follow`), and compares wanted with present images for each
//! changed repository (`compare`). The result goes into the `work_queue`. While a policy has work, a
//! `job` claims images from the queue and fetches them (`image`), within the policy's `windows` and its rate and
//! budget (`meter`). `status` has this site's progress, and `reported` puts that into its report. `sites` shows
//! the progress of all sites, `shortfall` updates their old reports, and `totals` sums it up. `cached` adapts all this to proxy caches.
//!
//! Only the month's bytes and the manual `starts` are stored. Everything else is recomputed after a
//! restart.

pub(crate) mod cached;
mod changes;
mod compare;
mod deployments;
mod follow;
mod image;
pub(crate) mod job;
mod meter;
mod pulled;
mod reported;
mod shortfall;
pub(crate) mod sites;
mod starts;
mod status;
mod totals;
pub(crate) mod windows;
mod work_queue;
mod working_set;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::report;
use protocol::{Digest, RepositoryName, Timestamp};
use site_state::PolicyKey;
use storage::error::InternalError;
use tokio::sync::{Notify, watch};

use crate::Placement;

/// The schedule of a policy that only starts manually.
pub const MANUAL: &str = "manual";

/// A key that no policy has: their ids begin at 1.
const NO_POLICY: PolicyKey = (None, 0);

/// The time a caller waits for the comparison to cover the latest changes.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The images that fill any first page of the matrix or of rollouts, and show that there are more.
const NEWEST: usize = crate::matrix::MAX_ROWS + 1;

#[derive(Debug, Default)]
pub(super) struct SyncState {
    work_queue: Mutex<work_queue::WorkQueue>,
    /// The bytes received so far of each unfinished blob.
    partial: Mutex<BTreeMap<Digest, u64>>,
    /// Repositories that were pulled, or checked at their upstream, since the last comparison.
    touched: Mutex<BTreeSet<RepositoryName>>,
    /// Manifests that may have lost layers since then.
    pruned: Mutex<BTreeMap<RepositoryName, Vec<Digest>>>,
    working_sets: Mutex<BTreeMap<RepositoryName, working_set::WorkingSet>>,
    deployments: Mutex<deployments::WantedDeployments>,
    tag_checks: Mutex<BTreeMap<cached::CachedTag, cached::TagCheck>>,
    totals: tokio::sync::Mutex<totals::CachedTotals>,
    wake: Notify,
    /// The numbers of catch-up requests made and completed.
    asked: AtomicU64,
    answered: watch::Sender<u64>,
    /// The number of the last request that ends the pause between two rounds.
    urgent: watch::Sender<u64>,
    /// Held while a start is stored.
    starting: tokio::sync::Mutex<()>,
    /// Held while pull counts are stored: they are then neither in the registry's log nor in the store.
    storing_pulls: tokio::sync::Mutex<()>,
}

impl Placement {
    fn work_queue(&self) -> MutexGuard<'_, work_queue::WorkQueue> {
        self.sync.work_queue.lock()
    }

    /// Schedules a check of the images that these manifests are part of, also if they count as stored.
    pub(crate) fn recheck(&self, name: RepositoryName, manifests: Vec<Digest>) {
        self.sync.pruned.lock().entry(name).or_default().extend(manifests);
        self.sync.wake.notify_one();
    }

    /// Waits until the work queue reflects everything committed before this call. Returns `false` on timeout.
    pub(crate) async fn catch_up(&self) -> bool {
        let ticket = self.next_ticket();
        self.sync.urgent.send_modify(|urgent| *urgent = ticket.max(*urgent));
        self.await_round(ticket).await
    }

    /// As [`Self::catch_up`], but the pause between rounds stays, so that many callers share a round.
    pub(crate) async fn catch_up_routinely(&self) -> bool {
        self.await_round(self.next_ticket()).await
    }

    fn next_ticket(&self) -> u64 {
        self.sync.asked.fetch_add(1, Ordering::AcqRel) + 1
    }

    async fn await_round(&self, ticket: u64) -> bool {
        let mut answered = self.sync.answered.subscribe();
        self.sync.wake.notify_one();
        matches!(self.clock.within(CATCH_UP, answered.wait_for(|done| *done >= ticket)).await, Some(Ok(_)))
    }

    /// The repositories of which policies send images, the one with the newest such image first.
    pub(crate) fn repositories_by_release(&self) -> Vec<RepositoryName> {
        let (work_queue, mut seen) = (self.work_queue(), BTreeSet::new());
        let shares = work_queue.policies.values().flat_map(|work| &work.shares);
        let all: BTreeSet<_> = shares.filter_map(|(name, share)| Some((share.last_release?, name))).collect();
        all.into_iter().rev().map(|(_, name)| name).filter(|name| seen.insert(*name)).cloned().collect()
    }

    /// The time of the newest image of a repository that policies send.
    pub(crate) fn last_release(&self, name: &RepositoryName) -> Option<Timestamp> {
        self.work_queue().policies.values().filter_map(|work| work.shares.get(name)?.last_release).max()
    }

    /// The images of a repository that can be on a first page, as of its last comparison. `None`: any of them.
    pub(crate) fn newest_selected(&self, name: &RepositoryName) -> Option<Vec<Digest>> {
        let (work_queue, mut all) = (self.work_queue(), BTreeSet::<Digest>::new());
        for share in work_queue.policies.values().filter_map(|work| work.shares.get(name)) {
            all.extend(share.newest.as_ref()?);
        }
        (!all.is_empty()).then(|| Vec::from_iter(all))
    }

    /// Stores the pull counts. Call it periodically, and before the store closes.
    pub async fn save_pull_counts(&self) {
        report("pull counts could not be stored yet", self.record_pulls().await);
    }

    /// Stores the pull counts, and schedules a new comparison of the pulled repositories. On return this holds for all
    /// earlier pulls, also those that a concurrent call has taken. Status, pruning and retention rely on that.
    pub async fn record_pulls(&self) -> Result<(), InternalError> {
        let _storing = self.sync.storing_pulls.lock().await;
        let repositories = self.registry.flush_pull_counts().await?;
        if !repositories.is_empty() && self.model.placement_rules().all().any(|(_, rule)| rule.depends_on_pulls()) {
            self.sync.touched.lock().extend(repositories);
            self.sync.wake.notify_one();
        }
        Ok(())
    }
}
