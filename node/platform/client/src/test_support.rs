//! Test support for this module: a manual clock, and waits with timeouts.

use std::sync::Arc;
use std::time::Duration;

use protocol::Timestamp;
use protocol::seam::{Clock, Sleep};
use tokio::sync::watch;

/// The initial wall-clock time of [`Hand`]: a day in November 2026.
pub(crate) const NOW: Timestamp = Timestamp(1_795_000_000_000);

/// A clock that stands still until it is moved. Clones are the same clock.
#[derive(Clone, Debug)]
pub(crate) struct Hand(Arc<watch::Sender<Duration>>);

impl Hand {
    pub(crate) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(Duration::from_secs(1000))))
    }

    pub(crate) fn advance(&self, by: Duration) {
        self.0.send_modify(|time| *time += by);
    }
}

impl Clock for Hand {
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
pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(30), what).await.expect("it takes too long")
}

/// Waits until something holds.
pub(crate) async fn until(holds: impl Fn() -> bool) {
    ground::world::until::until("what a test waits for", holds).await;
}
