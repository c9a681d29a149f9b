//! A queue of work that is tried until it succeeds. Pure: callers pass the monotonic time, and run the attempts.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::backoff::Backoff;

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
