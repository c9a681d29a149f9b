//! Repair of damaged blobs from other sites, in the background.

use std::collections::BTreeMap;
use std::time::Duration;

use base::backoff::Backoff;
use base::workers::report;
use protocol::Digest;

use crate::Placement;

const BACKOFF: Backoff = Backoff::seconds(2, 600);

/// Repositories of a blob through which a repair is tried.
const REPOSITORIES: usize = 8;

impl Placement {
    /// Repairs damaged blobs from other sites, as long as it is polled.
    pub async fn repair_blobs(&self) {
        // The next attempt at each blob, and the pause after it.
        let mut due = BTreeMap::<Digest, (Duration, Duration)>::new();
        let mut signal = self.store.damage_signal();
        loop {
            signal.mark_unchanged();
            let damaged = report("the list of damaged blobs can't be read", self.store.damaged_blobs().await);
            let (damaged, now) = (damaged.unwrap_or_default(), self.clock.monotonic());
            due = damaged.into_iter().map(|it| (it, due.get(&it).copied().unwrap_or((now, BACKOFF.first)))).collect();
            let ready: Vec<_> = due.extract_if(.., |_, (at, _)| *at <= now).collect();
            for (digest, (_, pause)) in ready {
                if !self.repair_blob(&digest).await {
                    due.insert(digest, (self.clock.monotonic() + pause, BACKOFF.after(pause)));
                }
            }
            let wait = due.values().map(|(at, _)| at.saturating_sub(self.clock.monotonic())).min();
            tokio::select! {
                _ = signal.changed() => {}
                () = self.clock.sleep(wait.unwrap_or_default()), if wait.is_some() => {}
            }
        }
    }

    /// Returns whether a blob was repaired. A proxy cache and a metered site leave it to the next pull.
    async fn repair_blob(&self, digest: &Digest) -> bool {
        if self.site.member().is_none() || self.transfers.is_metered_here() {
            return false;
        }
        for repository in self.store.meta().blob_repositories(digest, REPOSITORIES).unwrap_or_default() {
            if matches!(self.transfers.wanted(&repository, digest).await, Ok(None)) {
                continue;
            }
            if let Some(pace) = self.background_pace(&repository).await
                && self.transfers.paced_blob(&repository, digest, pace).await.is_ok()
            {
                tracing::info!(%digest, "a damaged blob was repaired from another site");
                return true;
            }
        }
        false
    }
}
