//! Exponential back-off. Pure: callers keep the number of failures, or the last delay.

use std::time::Duration;

/// Delays that grow from `first` to `max`.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    /// The first delay.
    pub first: Duration,
    /// The longest delay.
    pub max: Duration,
    /// The growth with each failure.
    pub factor: u32,
}

impl Backoff {
    /// Doubling delays, in seconds.
    #[must_use]
    pub const fn seconds(first: u64, max: u64) -> Self {
        Self::millis(first * 1000, max * 1000)
    }

    /// Doubling delays, in milliseconds.
    #[must_use]
    pub const fn millis(first: u64, max: u64) -> Self {
        Self { first: Duration::from_millis(first), max: Duration::from_millis(max), factor: 2 }
    }

    /// The delay after this many failures in a row, counted from 1.
    #[must_use]
    pub fn delay(self, failures: u32) -> Duration {
        self.first.saturating_mul(self.factor.saturating_pow(failures.saturating_sub(1))).min(self.max)
    }

    /// The delay that follows another; after zero, the first.
    #[must_use]
    pub fn after(self, last: Duration) -> Duration {
        last.saturating_mul(self.factor).max(self.first).min(self.max)
    }

    /// [`Self::delay`] times 0.5 to 1.5, by a random byte, so that many nodes do not retry at once.
    #[must_use]
    pub fn jittered(self, failures: u32, random: u8) -> Duration {
        self.delay(failures) * (128 + u32::from(random)) / 256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_to_the_maximum() {
        let (backoff, mut last) = (Backoff::seconds(2, 10), Duration::ZERO);
        for (failures, seconds) in [(1, 2), (2, 4), (3, 8), (4, 10), (u32::MAX, 10)] {
            last = backoff.after(last);
            assert_eq!([backoff.delay(failures), last], [Duration::from_secs(seconds); 2]);
        }
        assert_eq!([0, 128, 255].map(|random| backoff.jittered(3, random).as_secs()), [4, 8, 11]);
    }
}
