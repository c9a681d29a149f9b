//! Test support for this module: a manual clock, and waits with timeouts.
#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::new_without_default,
    reason = "for tests only"
)]

use std::sync::Arc;
use std::time::Duration;

use protocol::Timestamp;
use protocol::io::{Clock, Sleep};
use tokio::sync::watch;

/// The initial wall-clock time of [`ManualClock`]: a day in November 2026.
pub const NOW: Timestamp = Timestamp(1_795_000_000_000);

/// A clock that stands still until it is moved. Clones are the same clock.
#[derive(Clone, Debug)]
pub struct ManualClock(Arc<watch::Sender<Duration>>);

impl ManualClock {
    pub fn new() -> Self {
        Self(Arc::new(watch::Sender::new(Duration::from_secs(1000))))
    }

    pub fn advance(&self, by: Duration) {
        self.0.send_modify(|time| *time += by);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        NOW.plus(*self.0.borrow())
    }

    fn monotonic(&self) -> Duration {
        *self.0.borrow()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        let (due, mut moved) = (self.monotonic().saturating_add(time), self.0.subscribe());
        Box::pin(async move {
            if moved.wait_for(|now| *now >= due).await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }
}

/// Awaits a future, or fails the test on a timeout: nothing here takes long unless it hangs.
pub async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), what).await.expect("it takes too long")
}

/// Waits until something holds.
pub async fn until(holds: impl Fn() -> bool) {
    base::os::until::until("what a test waits for", holds).await;
}
