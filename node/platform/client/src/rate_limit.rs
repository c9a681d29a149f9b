//! Rate limiting of requests or bytes. Pure; the caller owns the state.

use std::time::Duration;

/// The burst after an idle period: the allowance of this time, and at least one unit.
const BURST: Duration = Duration::from_secs(1);

/// A rate limit enforced by waiting. Each use delays its own caller and the following ones, in order.
#[derive(Clone, Copy, Debug)]
pub struct UpstreamThrottle {
    most: u64,
    period: Duration,
    // The monotonic time at which all use so far is paid for.
    paid: Duration,
}

impl UpstreamThrottle {
    /// No more than `most` in each `period`; zero means no limit.
    #[must_use]
    pub const fn new(most: u64, period: Duration) -> Self {
        Self { most, period, paid: Duration::ZERO }
    }

    fn cost(&self, count: u64) -> Duration {
        let nanos = (u128::from(count) * self.period.as_nanos()).checked_div(u128::from(self.most)).unwrap_or(0);
        Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    /// Takes `count` units, and returns the time to wait for them.
    pub fn take(&mut self, now: Duration, count: u64) -> Duration {
        if self.most == 0 {
            return Duration::ZERO;
        }
        let rested = now.saturating_sub(BURST.max(self.cost(1)));
        self.paid = self.paid.max(rested).saturating_add(self.cost(count));
        self.paid.saturating_sub(now)
    }

    /// As [`UpstreamThrottle::take`], but takes nothing if the wait would exceed `longest`.
    pub fn take_within(&mut self, now: Duration, count: u64, longest: Duration) -> Option<Duration> {
        let mut next = *self;
        let wait = next.take(now, count);
        (wait <= longest).then(|| {
            *self = next;
            wait
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn without_a_limit_nobody_waits() {
        assert_eq!(UpstreamThrottle::new(0, SECOND).take(Duration::ZERO, u64::MAX), Duration::ZERO);
    }

    #[test]
    fn a_slow_pace_lets_the_first_go_at_once_and_nobody_queues_for_ever() {
        // Six a minute.
        let (mut pace, now) = (UpstreamThrottle::new(6, SECOND * 60), SECOND * 1000);
        let waits: Vec<Option<u64>> =
            (0..5).map(|_| pace.take_within(now, 1, SECOND * 30).map(|wait| wait.as_secs())).collect();
        assert_eq!(waits, [Some(0), Some(10), Some(20), Some(30), None]);
        assert_eq!(pace.take_within(now + SECOND * 10, 1, SECOND * 30), Some(SECOND * 30), "who gave up took nothing");
    }

    proptest! {
        #[test]
        fn who_waits_as_told_keeps_the_pace(per_second in 1u64..100_000, takes in proptest::collection::vec((1u64..5_000, 0u64..2_000), 1..200)) {
            let (mut pace, mut now, mut taken) = (UpstreamThrottle::new(per_second, SECOND), Duration::from_secs(100), 0);
            let start = now;
            for (count, pause) in takes {
                now += pace.take(now, count);
                taken += count;
                let most = ((now - start) + BURST).as_secs_f64() * per_second as f64;
                prop_assert!(taken as f64 <= most * 1.001 + 1.0, "{taken} of {most}");
                now += Duration::from_millis(pause);
            }
        }
    }
}
