//! How fast something is used: so many requests, so many bytes in a time. Pure; whoever paces owns the state.

use std::time::Duration;

/// What may go at once after a rest: what comes in this time, and one at least.
const BURST: Duration = Duration::from_secs(1);

/// A pace that is kept by waiting: whatever is taken is paid for by who takes it and by those who come next, in this order.
#[derive(Clone, Copy, Debug)]
pub struct UpstreamThrottle {
    most: u64,
    period: Duration,
    // Monotonic time at which all that was taken is paid for.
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

    /// Takes so many, and says how long to wait for it.
    pub fn take(&mut self, now: Duration, count: u64) -> Duration {
        if self.most == 0 {
            return Duration::ZERO;
        }
        let rested = now.saturating_sub(BURST.max(self.cost(1)));
        self.paid = self.paid.max(rested).saturating_add(self.cost(count));
        self.paid.saturating_sub(now)
    }

    /// As [`UpstreamThrottle::take`], unless one would have to wait longer than this: then nothing is taken.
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
