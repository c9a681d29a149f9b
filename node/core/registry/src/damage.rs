//! Damaged blobs: a repeated download triggers a check, and a worker repairs damaged blobs from other sites.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use protocol::Digest;
use storage::recheck::Rechecks;
use wiring::Handles;

use crate::Registry;

/// A download of a blob within this time of the last by the same address counts as repeated.
const REPEATED_WITHIN: u64 = 60;

/// Recent downloads that are remembered.
const SLOTS: usize = 4096;

/// The longest time that a repeated download waits for the check.
const CHECK_WAIT: Duration = Duration::from_secs(1);

/// The rate of the check, in multiples of that of a scrub: the blob has just been read, and is mostly in memory.
const CHECK_SPEED: u64 = 8;

/// A blob is checked at most once in this time because of clients.
const CHECK_AGAIN: Duration = Duration::from_secs(3600);

/// Recent downloads, without a lock: each slot has a hash of client and blob in its upper half, then the second of the
/// download, and in the lowest bit whether the blob was checked.
#[derive(Debug)]
pub(super) struct DamageState {
    recent: Box<[AtomicU64]>,
    checks: Arc<Rechecks>,
}

impl DamageState {
    pub(super) fn new(node: &Handles) -> Self {
        let rate = node.config.scrub.rate.0.saturating_mul(CHECK_SPEED);
        let checks =
            Rechecks::new(Arc::clone(&node.store), Arc::clone(&node.clock), node.scope.clone(), rate, CHECK_AGAIN);
        Self { recent: (0..SLOTS).map(|_| AtomicU64::default()).collect(), checks }
    }
}

impl Registry {
    /// Records a client's download of a whole blob. Returns `true` for the first repetition, since a client retries
    /// when the digest did not match.
    #[must_use]
    pub fn is_repeated_download(&self, client: IpAddr, digest: &Digest) -> bool {
        let client = match client {
            IpAddr::V4(address) => u64::from(address.to_bits()),
            IpAddr::V6(address) => (address.to_bits() ^ address.to_bits() >> 64) as u64,
        };
        let blob = digest.hash().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let hash = (blob ^ client).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let (slot, second) =
            (&self.damage.recent[hash as usize % SLOTS], self.clock.monotonic().as_secs() & 0x7fff_ffff);
        let last = slot.load(Ordering::Relaxed);
        let is_repeated = last >> 32 == hash && second <= (last >> 1 & 0x7fff_ffff) + REPEATED_WITHIN;
        slot.store(hash << 32 | second << 1 | u64::from(is_repeated), Ordering::Relaxed);
        is_repeated && last & 1 == 0
    }

    /// Starts a check of a blob, and returns whether it was found damaged within a short wait.
    #[base::boxed]
    pub async fn is_found_damaged(&self, digest: Digest) -> bool {
        let checks = Arc::clone(&self.damage.checks);
        let check = self.scope.run("check of a blob", async move { checks.check(digest).await });
        self.clock.within(CHECK_WAIT, check).await.is_some_and(|is_damaged| is_damaged.ok().flatten() == Some(true))
    }
}
