//! The one place where tests wait: a bounded poll of a condition.
//!
//! A test never sleeps for a fixed time. It names the condition and a timeout.
#![expect(
    clippy::disallowed_methods,
    reason = "tests watch other processes from outside, so real time is the only clock there is"
)]

use std::time::{Duration, Instant};

/// The shortest pause between two polls: short against a daemon's start.
const MIN_PAUSE: Duration = Duration::from_millis(25);

/// The longest pause between two polls.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Polls `condition` until it gives a value, and panics with `what` when `limit` has passed without one.
pub fn until<T>(what: &str, limit: Duration, condition: impl FnMut() -> Option<T>) -> T {
    within(limit, condition).unwrap_or_else(|| panic!("waited {limit:?} in vain for {what}"))
}

/// Polls `condition` until it gives a value or `limit` has passed.
pub fn within<T>(limit: Duration, mut condition: impl FnMut() -> Option<T>) -> Option<T> {
    let begin = Instant::now();
    loop {
        let poll = Instant::now();
        if let Some(value) = condition() {
            return Some(value);
        }
        if begin.elapsed() >= limit {
            return None;
        }
        // A poll that starts a program would keep a core busy. Such polls become rarer as the wait goes on.
        // In virtual time, a poll's duration says nothing of its cost.
        let by_cost = if crate::simulator::installed().is_some() { MAX_PAUSE } else { poll.elapsed() * 20 };
        let pause = by_cost.min(begin.elapsed() / 4);
        std::thread::sleep(pause.clamp(MIN_PAUSE, MAX_PAUSE));
    }
}

/// Returns the time that `act` takes.
pub fn timed(act: impl FnOnce()) -> Duration {
    let begin = Instant::now();
    act();
    begin.elapsed()
}
