//! Token-bucket rate limiting. Pure; the caller owns the bucket.

use std::time::Duration;

/// A rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// The sustained rate.
    pub per_second: u32,
    /// The burst allowed after an idle period.
    pub burst: u32,
}

/// A token bucket. It counts in millionths of a token, so that it refills smoothly.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bucket {
    pace: RateLimit,
    left: u64,
    at: Duration,
}

const ONE: u64 = 1_000_000;

impl Bucket {
    /// Creates a full bucket at this monotonic time.
    pub(crate) fn new(pace: RateLimit, now: Duration) -> Self {
        Self { pace, left: Self::most(pace), at: now }
    }

    fn most(pace: RateLimit) -> u64 {
        u64::from(pace.burst.max(1)) * ONE
    }

    fn refill(&mut self, now: Duration) {
        let micros = u64::try_from(now.saturating_sub(self.at).as_micros()).unwrap_or(u64::MAX);
        let more = micros.saturating_mul(u64::from(self.pace.per_second));
        self.left = self.left.saturating_add(more).min(Self::most(self.pace));
        self.at = self.at.max(now);
    }

    /// Takes a token, or returns the time until one is available.
    pub(crate) fn take(&mut self, now: Duration) -> Result<(), Duration> {
        self.refill(now);
        if let Some(left) = self.left.checked_sub(ONE) {
            self.left = left;
            return Ok(());
        }
        Err(Duration::from_micros((ONE - self.left).div_ceil(u64::from(self.pace.per_second.max(1)))))
    }

    /// Whether less than half is left.
    pub(crate) fn is_low(&mut self, now: Duration) -> bool {
        self.refill(now);
        self.left < Self::most(self.pace) / 2
    }

    /// The remaining tokens. The fuller a bucket, the less is lost by evicting it.
    pub(crate) const fn left(&self) -> u64 {
        self.left
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn never_more_than_the_burst_and_the_rate(
            per_second in 1u32..1000, burst in 1u32..100, steps in proptest::collection::vec(0u64..50_000, 1..400)
        ) {
            let mut bucket = Bucket::new(RateLimit { per_second, burst }, Duration::ZERO);
            let (mut now, mut taken) = (Duration::ZERO, 0u64);
            for step in steps {
                now += Duration::from_micros(step);
                match bucket.take(now) {
                    Ok(()) => taken += 1,
                    Err(wait) => {
                        prop_assert!(!wait.is_zero());
                        prop_assert!(bucket.clone().take(now + wait).is_ok(), "the wait is enough");
                    }
                }
                let most = u64::from(burst) + now.as_micros() as u64 * u64::from(per_second) / ONE;
                prop_assert!(taken <= most, "{taken} of {most}");
            }
        }
    }
}
