//! Concurrent work within one task, and locks by digest. [`Locks`] owns the locks that are held or waited for.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::Poll;

use base::cost::Mutex;
use protocol::Digest;
use tokio::sync::OwnedMutexGuard;

pub(super) type Work<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs `limit` of the futures at a time, in order. After an error no more start; running ones finish, so that their
/// bytes are not lost. Returns the first error.
pub(super) async fn side_by_side<E>(limit: usize, pieces: Vec<Work<'_, Result<(), E>>>) -> Result<(), E> {
    let (mut waiting, mut running, mut failure) = (pieces.into_iter(), Vec::new(), None);
    poll_fn(|cx| {
        if failure.is_none() {
            running.extend(waiting.by_ref().take(limit - running.len()));
        }
        let before = running.len();
        running.retain_mut(|piece: &mut Work<'_, Result<(), E>>| {
            let Poll::Ready(outcome) = piece.as_mut().poll(cx) else { return true };
            failure = failure.take().or(outcome.err());
            false
        });
        if before == 0 {
            return Poll::Ready(failure.take().map_or(Ok(()), Err));
        }
        if running.len() < before {
            // Yield to other tasks before the next futures start.
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    })
    .await
}

/// The kind of a locked item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Locked {
    /// A blob or a manifest in transfer.
    Content,
    /// The tag that lists the referrers of a manifest.
    ReferrersTag,
}

/// The upstream that is written (`None`: this registry), and the item locked there.
type Key = (Option<u32>, Locked, Digest);

#[derive(Debug, Default)]
pub(super) struct Locks(Mutex<BTreeMap<Key, Weak<tokio::sync::Mutex<()>>>>);

impl Locks {
    pub(super) async fn hold(&self, key: Key) -> OwnedMutexGuard<()> {
        let lock = {
            let mut all = self.0.lock();
            all.retain(|_, lock| lock.strong_count() > 0);
            let lock = all.get(&key).and_then(Weak::upgrade).unwrap_or_default();
            all.insert(key, Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}
