//! Checks of single blobs on suspicion, between scrubs: one at a time, at a bounded rate, and each blob seldom.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use protocol::Digest;
use protocol::io::Clock;

use super::scrub::Scrub;
use super::store::Store;

/// Most blobs that are checked within one interval.
const MAX_CHECKS: usize = 1024;

/// Rate-limited checks of suspect blobs.
#[derive(Debug)]
pub struct Rechecks {
    store: Arc<Store>,
    clock: Arc<dyn Clock>,
    scope: TaskScope,
    rate: u64,
    interval: Duration,
    /// The time at which each check was accepted.
    accepted: Mutex<BTreeMap<Digest, Duration>>,
    turn: tokio::sync::Mutex<()>,
}

impl Rechecks {
    /// `rate` is in bytes a second. A blob is read at most once in `interval`.
    #[must_use]
    pub fn new(store: Arc<Store>, clock: Arc<dyn Clock>, scope: TaskScope, rate: u64, interval: Duration) -> Arc<Self> {
        Arc::new(Self { store, clock, scope, rate, interval, accepted: Mutex::default(), turn: Default::default() })
    }

    fn accepts(&self, digest: Digest) -> bool {
        let (mut accepted, now) = (self.accepted.lock(), self.clock.monotonic());
        accepted.retain(|_, at| now < *at + self.interval);
        accepted.len() < MAX_CHECKS && !accepted.contains_key(&digest) && accepted.insert(digest, now).is_none()
    }

    /// Checks a blob, and sets it aside if it is damaged. Returns whether it was; `None` if it was not checked.
    pub async fn check(&self, digest: Digest) -> Option<bool> {
        if !self.accepts(digest) {
            return None;
        }
        let _turn = self.turn.lock().await;
        let scrub = Scrub::new(Arc::clone(&self.store), Arc::clone(&self.clock), self.scope.clone(), self.rate);
        let found =
            scrub.check(&digest).await.inspect_err(|error| tracing::error!(%digest, %error, "a blob can't be checked"));
        let is_damaged = found.ok().map(|found| found.quarantined + found.missing > 0)?;
        if is_damaged {
            // The copy that replaces it has not been checked.
            self.accepted.lock().remove(&digest);
        }
        Some(is_damaged)
    }
}
