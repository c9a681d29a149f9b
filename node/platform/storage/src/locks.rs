//! Per-digest locks. Memory use is proportional to the number of digests currently locked.

use std::collections::HashMap;
use std::sync::Arc;

use base::cost::Mutex;
use protocol::Digest;
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

type Locks = Arc<Mutex<HashMap<Digest, Arc<AsyncMutex<()>>>>>;

/// Excludes commit and removal of one digest from each other. Held across disk work, so it is an async lock.
#[derive(Clone, Debug, Default)]
pub struct DigestLocks(Locks);

/// A lock held until dropped. It also represents a waiter, without a guard, so that a cancelled wait leaks no entry.
#[derive(Debug)]
pub struct DigestLock {
    locks: Locks,
    digest: Digest,
    lock: Option<Arc<AsyncMutex<()>>>,
    guard: Option<OwnedMutexGuard<()>>,
}

impl DigestLocks {
    /// Waits for the digest's lock.
    pub async fn lock(&self, digest: &Digest) -> DigestLock {
        let lock = {
            let mut locks = self.0.lock();
            Arc::clone(locks.entry(*digest).or_default())
        };
        let mut held =
            DigestLock { locks: Arc::clone(&self.0), digest: *digest, lock: Some(Arc::clone(&lock)), guard: None };
        held.guard = Some(lock.lock_owned().await);
        held
    }

    /// Takes the digest's lock if it is free.
    #[must_use]
    pub fn try_lock(&self, digest: &Digest) -> Option<DigestLock> {
        let mut locks = self.0.lock();
        let guard = Arc::clone(locks.entry(*digest).or_default()).try_lock_owned().ok()?;
        Some(DigestLock { locks: Arc::clone(&self.0), digest: *digest, lock: None, guard: Some(guard) })
    }
}

impl Drop for DigestLock {
    fn drop(&mut self) {
        let mut locks = self.locks.lock();
        self.guard = None;
        self.lock = None;
        // Only the map's reference is left, so there is no holder or waiter. Clones are made only under the map's
        // mutex.
        if locks.get(&self.digest).is_some_and(|lock| Arc::strong_count(lock) == 1) {
            locks.remove(&self.digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_digest_one_holder_and_nothing_left_behind() {
        let locks = DigestLocks::default();
        let digest = Digest::sha256(b"x");
        let first = locks.lock(&digest).await;
        let other = locks.lock(&Digest::sha256(b"y")).await;
        let mut second = Box::pin(locks.lock(&digest));
        assert!(futures_ready(&mut second).is_none(), "the lock is taken");
        drop(first);
        drop(second.await);
        drop(other);
        assert!(locks.0.lock().is_empty());
    }

    fn futures_ready<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        match std::pin::Pin::new(future).poll(&mut context) {
            std::task::Poll::Ready(value) => Some(value),
            std::task::Poll::Pending => None,
        }
    }
}
