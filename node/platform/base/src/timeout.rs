//! Timeouts on the node's clock.

use std::time::Duration;

use protocol::io::Clock;

/// Runs `work` for at most `limit`; `None` if it was not done by then.
pub async fn within<T>(clock: &dyn Clock, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        done = work => Some(done),
        () = clock.sleep(limit) => None,
    }
}
