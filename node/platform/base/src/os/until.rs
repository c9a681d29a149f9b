//! Polling in tests, for conditions without a notification.

use std::time::Duration;

/// The timeout, far longer than any expected wait, so that only a condition that never holds fails.
const PATIENCE: Duration = Duration::from_secs(20);

/// Polls `condition` every few milliseconds until it holds; panics on timeout.
pub async fn until(what: &str, condition: impl Fn() -> bool) {
    let mut looks = tokio::time::interval(Duration::from_millis(5));
    let seen = tokio::time::timeout(PATIENCE, async {
        while !condition() {
            looks.tick().await;
        }
    });
    assert!(seen.await.is_ok(), "never came: {what}");
}
