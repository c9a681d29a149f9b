//! The back-off of reconciliation while the store fails, as on a full disk: each run would fetch all missing records in vain.
//! Each peer is delayed by itself, because it also gets this site's records by reconciliation.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::identity::NodeKey;

/// The delay after the first failure.
const FIRST: Duration = Duration::from_secs(10);

/// The longest delay.
const LONGEST: Duration = Duration::from_secs(30 * 60);

/// The failures since the last success.
#[derive(Clone, Debug, Default)]
pub(super) struct StoreBackoff {
    since: Option<Duration>,
    delay: Duration,
    /// The time from which a failure doubles the delay again.
    round: Duration,
    until: BTreeMap<NodeKey, Duration>,
}

impl StoreBackoff {
    /// Notes that a peer's records could not be stored.
    pub(super) fn failed(&mut self, peer: NodeKey, now: Duration) {
        self.since.get_or_insert(now);
        if now >= self.round {
            self.delay = (self.delay * 2).clamp(FIRST, LONGEST);
            self.round = now + self.delay;
        }
        // Batches in flight fail too, and do not extend the delay.
        self.until.retain(|_, until| *until > now);
        self.until.entry(peer).or_insert(now + self.delay);
    }

    /// Whether reconciliation with this peer has to wait.
    pub(super) fn delays(&self, peer: &NodeKey, now: Duration) -> bool {
        self.until.get(peer).is_some_and(|until| now < *until)
    }

    /// The time of the first failure.
    pub(super) const fn since(&self) -> Option<Duration> {
        self.since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_with_each_failure() {
        let (mut backoff, mut now, mut tries) = (StoreBackoff::default(), Duration::ZERO, [0; 2]);
        let peers = [NodeKey([1; 32]), NodeKey([2; 32])];
        while now < Duration::from_secs(24 * 3600) {
            for (peer, tries) in peers.iter().zip(&mut tries) {
                if !backoff.delays(peer, now) {
                    *tries += 1;
                    // Three batches of one reconciliation.
                    (0..3).for_each(|_| backoff.failed(*peer, now));
                }
            }
            now += Duration::from_secs(1);
        }
        assert!(tries.iter().all(|tries| (50..60).contains(tries)), "{tries:?} in a day");
        assert_eq!(backoff.since(), Some(Duration::ZERO));
    }
}
