//! Fetches for responses that can also be built from records alone, such as a page of artifacts.
//!
//! They wait for a bounded time, not at all while the site is cut off, and hold neither a slot for lists nor one for
//! pulls.

use std::sync::Arc;
use std::time::Duration;

use base::workers::slot_pools::without_slot;
use protocol::{Digest, RepositoryName};

use crate::manifests::Outcome;
use crate::{FetchError, Transfers};

/// Manifests fetched at the same time for all lists. Lists take turns, manifest by manifest.
pub(super) const AT_ONCE: usize = 16;

/// Longest wait for the manifests of a page.
const PAGE_WAIT: Duration = Duration::from_secs(20);

/// Longest wait for a small blob.
const BLOB_WAIT: Duration = Duration::from_secs(8);

async fn ended(mut outcome: Outcome) {
    while outcome.changed().await.is_ok() {}
}

impl Transfers {
    /// Fetches the absent ones among these manifests, with their small blobs. One that failed last time is retried without
    /// waiting for it. Returns `false` if other sites could not be asked for all of them.
    ///
    /// # Errors
    /// [`FetchError::Unkept`] when the store can't be read.
    pub async fn manifests_for_page(&self, items: Vec<(RepositoryName, Digest)>) -> Result<bool, FetchError> {
        if self.0.parts.site.member().is_none() {
            return Ok(true);
        }
        let mut missing = Vec::new();
        for item in items.into_iter().filter(|(repository, _)| self.check_region(repository).is_ok()) {
            if self.is_absent(&item)? || self.0.manifests.running(&item).is_some() {
                missing.push(item);
            }
        }
        if missing.is_empty() {
            return Ok(true);
        }
        let work = async {
            let (mut started, mut retries) = (Vec::new(), Vec::new());
            for item in missing {
                match self.0.manifests.retry_at(&item) {
                    None => started.extend(self.start_in_turn(item, &self.0.page_slots).await),
                    Some(due) if due <= self.0.parts.clock.monotonic() => retries.push(item),
                    Some(_) => {}
                }
            }
            for item in retries {
                let Ok(slot) = Arc::clone(&self.0.page_slots).try_acquire_owned() else { break };
                self.start(item, slot);
            }
            for outcome in started {
                ended(outcome).await;
            }
        };
        Ok(self.wait_if_connected(PAGE_WAIT, Box::pin(work)).await)
    }

    /// Tries to fetch a missing blob of at most `most` bytes that a manifest of the repository names.
    #[base::boxed]
    pub async fn try_small_blob(&self, repository: &RepositoryName, digest: &Digest, most: u64) {
        let Ok(Some(wanted)) = self.missing(repository, digest).await else { return };
        if wanted.size.is_some_and(|size| size <= most) {
            let work = async {
                if let Err(why) = self.whole_blob(repository, digest).await {
                    tracing::debug!(%digest, %repository, %why, "a small blob could not be fetched");
                }
            };
            self.wait_if_connected(BLOB_WAIT, Box::pin(work)).await;
        }
    }

    /// Whether `work` ran to its end.
    async fn wait_if_connected(&self, longest: Duration, work: impl Future<Output = ()>) -> bool {
        let Some(member) = self.0.parts.site.member() else { return false };
        if !member.online().await.is_some_and(|picture| picture.sites.iter().any(|site| site.link.is_some())) {
            return false;
        }
        let bounded = async { self.0.parts.clock.within(longest, work).await.is_some() };
        without_slot(bounded).await.unwrap_or(false)
    }
}
