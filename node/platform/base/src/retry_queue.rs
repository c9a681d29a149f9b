//! A queue of work that is tried until it succeeds. [`work_off`] is the loop that runs the attempts.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protocol::io::Clock;
use tokio::sync::Notify;

use crate::backoff::Backoff;
use crate::cost::Mutex;

/// The attempts of one queue that run at once.
const AT_ONCE: usize = 4;

/// One item, with the state of its attempts.
#[derive(Debug, Default)]
pub struct Retry<V> {
    /// The caller's data.
    pub value: V,
    /// The time of the next attempt.
    pub due: Duration,
    /// Whether an attempt is in progress.
    pub is_running: bool,
    /// The outcome of the last attempt.
    pub outcome: Option<Result<(), String>>,
    attempts: u32,
}

impl<V> Retry<V> {
    /// An item before its first attempt.
    pub const fn new(value: V, due: Duration) -> Self {
        Self { value, due, is_running: false, outcome: None, attempts: 0 }
    }

    /// Ends an attempt, and delays the next. Returns whether it succeeded, or failed in a new way.
    pub fn settle(&mut self, outcome: Result<(), String>, backoff: Backoff, now: Duration) -> bool {
        let is_news = outcome.is_ok() || self.outcome.as_ref() != Some(&outcome);
        self.attempts = self.attempts.saturating_add(1);
        (self.due, self.is_running, self.outcome) = (now + backoff.delay(self.attempts), false, Some(outcome));
        is_news
    }
}

/// The items by key. The caller adds, bounds and removes them.
pub type RetryQueue<K, V = ()> = BTreeMap<K, Retry<V>>;

/// Starts the due item with the fewest attempts, among those that `may_start`.
pub fn start_next<K, V>(
    queue: &mut RetryQueue<K, V>,
    now: Duration,
    may_start: impl Fn(&K) -> bool,
) -> Option<(&K, &V)> {
    let due = queue.iter_mut().filter(|(key, it)| !it.is_running && it.due <= now && may_start(key));
    let (key, item) = due.min_by_key(|(_, it)| (it.attempts, it.due))?;
    item.is_running = true;
    Some((key, &item.value))
}

/// A [`RetryQueue`] with its rule for choosing the next item.
pub trait Backlog {
    /// The key of an item.
    type Key;
    /// The data of an item.
    type Value;
    /// The input of one attempt.
    type Work;

    /// The items.
    fn items(&mut self) -> &mut RetryQueue<Self::Key, Self::Value>;

    /// Starts a due item, by [`start_next`].
    fn take(&mut self, now: Duration) -> Option<Self::Work>;
}

/// Runs attempts as their items become due, and never returns. An attempt has to settle or remove its item, and a caller
/// that adds an item or brings it forward has to notify `wake`.
pub async fn work_off<Q: Backlog, F: Future<Output = ()>>(
    queue: &Mutex<Q>,
    wake: &Notify,
    clock: &dyn Clock,
    attempt: impl Fn(Q::Work) -> F,
) {
    // A panic has dropped the attempts of the previous run.
    queue.lock().items().values_mut().for_each(|item| item.is_running = false);
    let take = |now| queue.lock().take(now);
    let mut running = FuturesUnordered::new();
    loop {
        let now = clock.monotonic();
        while running.len() < AT_ONCE
            && let Some(work) = take(now)
        {
            running.push(attempt(work));
        }
        // An item that is due and was not taken waits for the end of another attempt.
        let next_due = queue.lock().items().values().map(|item| item.due).filter(|due| *due > now).min();
        let pause = next_due.map(|due| due - now);
        tokio::select! {
            Some(()) = running.next() => {}
            () = wake.notified() => {}
            () = clock.sleep(pause.unwrap_or_default()), if pause.is_some() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::RealClock;

    impl Backlog for RetryQueue<usize> {
        type Key = usize;
        type Value = ();
        type Work = usize;

        fn items(&mut self) -> &mut Self {
            self
        }

        fn take(&mut self, now: Duration) -> Option<usize> {
            start_next(self, now, |_| true).map(|(key, ())| *key)
        }
    }

    #[tokio::test]
    async fn every_item_is_tried_again_when_it_is_due_and_only_a_few_at_once() {
        let clock = RealClock::new();
        let wake = Notify::new();
        let emptied = Notify::new();
        let queue: Mutex<RetryQueue<usize>> = Mutex::default();
        let finish = |key: usize| {
            let mut items = queue.lock();
            assert!(items.values().filter(|item| item.is_running).count() <= AT_ONCE);
            let item = items.get_mut(&key).unwrap();
            assert!(item.due <= clock.monotonic());
            if item.outcome.is_none() {
                item.settle(Err("offline".into()), Backoff::seconds(1, 1), Duration::ZERO);
            } else if items.remove(&key).is_some() && items.is_empty() {
                emptied.notify_one();
            }
        };
        let finish = &finish;
        let attempt = |key| async move {
            tokio::task::yield_now().await;
            finish(key);
        };
        let fill = async {
            tokio::task::yield_now().await;
            queue.lock().extend((0..3 * AT_ONCE).map(|key| (key, Retry::default())));
            wake.notify_one();
            clock.sleep(Duration::from_secs(60)).await;
        };
        tokio::select! {
            () = work_off(&queue, &wake, &clock, attempt) => {}
            () = fill => {}
            () = emptied.notified() => {}
        }
        assert!(queue.lock().is_empty());
    }
}
