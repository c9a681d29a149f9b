//! Hybrid time: close to the wall clock, and never behind an observed time (Kulkarni et al., "Logical Physical Clocks",
//! 2014).
//!
//! [`HybridClock`] is the state of one node. It issues only times below a bound that is already durable. So a node that
//! loses its unsynced state, or starts without a clock of its own, never issues a time twice.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The lead over the wall clock up to which a site accepts a record at once. The hybrid clock then runs ahead by as
/// much, but the next record is again checked against the wall clock, so sites cannot push each other further.
pub const TOLERATED_AHEAD: Duration = Duration::from_secs(10 * 60);

/// The lead over the wall clock up to which a record waits outside the set. Beyond it, the author is asked to write the
/// record again.
pub const MOST_AHEAD: Duration = Duration::from_secs(24 * 60 * 60);

/// The margin by which the durable bound is raised beyond the requested time. This much time costs one durable write.
const RESERVE: Duration = Duration::from_secs(60);

/// Bits of the counter.
const COUNTER_BITS: u32 = 16;

/// Milliseconds since 1970 in the upper 48 bits, a counter in the lower 16.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct HybridTime(pub u64);

impl HybridTime {
    /// The first hybrid time of a timestamp. It saturates in the year 10889.
    #[must_use]
    pub const fn at(moment: Timestamp) -> Self {
        let most = u64::MAX >> COUNTER_BITS;
        Self(if moment.0 > most { u64::MAX } else { moment.0 << COUNTER_BITS })
    }

    /// The wall-clock part.
    #[must_use]
    pub const fn moment(self) -> Timestamp {
        Timestamp(self.0 >> COUNTER_BITS)
    }

    /// The earliest wall-clock time at which a site accepts a record of this time, or an honest site writes one.
    #[must_use]
    pub const fn due(self) -> Timestamp {
        Timestamp(self.moment().0.saturating_sub(TOLERATED_AHEAD.as_secs() * 1000))
    }

    /// The day it falls in, counted from 1970.
    #[must_use]
    pub const fn day(self) -> u32 {
        // 48 bits of milliseconds are less than 2^22 days.
        (self.moment().0 / 86_400_000) as u32
    }

    const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// The handling of a record based on its time alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeliness {
    /// It is at most [`TOLERATED_AHEAD`] ahead.
    Due,
    /// It waits, durably and outside the set, until this moment.
    WaitsUntil(Timestamp),
    /// It is too far ahead and is dropped. Its author is asked to write it again.
    TooFarAhead,
}

impl Timeliness {
    /// Classifies a time against this site's wall clock.
    #[must_use]
    pub fn of(time: HybridTime, now: Timestamp) -> Self {
        if time.due() <= now {
            Self::Due
        } else if time.moment() <= now.plus(MOST_AHEAD) {
            Self::WaitsUntil(time.due())
        } else {
            Self::TooFarAhead
        }
    }
}

/// The clock of one author.
#[derive(Clone, Copy, Debug)]
pub struct HybridClock {
    last: HybridTime,
    bound: HybridTime,
}

/// A request to raise the durable bound first: persist field `0`, pass it to [`HybridClock::raise`], and retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaiseBound(pub HybridTime);

impl HybridClock {
    /// Resumes a clock from its durable bound. No time at or above the bound was ever issued.
    #[must_use]
    pub const fn resume(bound: HybridTime) -> Self {
        Self { last: bound, bound }
    }

    /// Returns a time greater than any issued or observed.
    ///
    /// # Errors
    /// [`RaiseBound`] if it would not be below the durable bound.
    pub fn next(&mut self, now: Timestamp) -> Result<HybridTime, RaiseBound> {
        let time = HybridTime::at(now).max(self.last.next());
        if time >= self.bound {
            return Err(RaiseBound(HybridTime::at(time.moment().plus(RESERVE)).max(time.next())));
        }
        self.last = time;
        Ok(time)
    }

    /// Notes that a new bound is durable. Never lowers the bound.
    pub fn raise(&mut self, bound: HybridTime) {
        self.bound = self.bound.max(bound);
    }

    /// Observes the time of a stored record, so that later writes sort after it. A wrong clock elsewhere moves this one
    /// by at most [`TOLERATED_AHEAD`].
    pub fn observe(&mut self, time: HybridTime) {
        self.last = self.last.max(time);
    }

    /// The greatest time issued or observed.
    #[must_use]
    pub const fn last(&self) -> HybridTime {
        self.last
    }
}

impl fmt::Debug for HybridTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.moment(), self.0 & ((1 << COUNTER_BITS) - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(clock: &mut HybridClock, now: u64) -> HybridTime {
        loop {
            match clock.next(Timestamp(now)) {
                Ok(time) => return time,
                Err(RaiseBound(bound)) => clock.raise(bound),
            }
        }
    }

    #[test]
    fn it_follows_the_wall_clock_and_never_goes_back() {
        let mut clock = HybridClock::resume(HybridTime::default());
        assert_eq!(next(&mut clock, 1000), HybridTime::at(Timestamp(1000)));
        let again = next(&mut clock, 1000);
        assert_eq!((again.moment(), again.0 & 0xffff), (Timestamp(1000), 1));
        assert!(next(&mut clock, 500) > again, "the wall clock was set back");
        clock.observe(HybridTime::at(Timestamp(9000)));
        assert!(next(&mut clock, 2000) > HybridTime::at(Timestamp(9000)));
        assert_eq!(next(&mut clock, 20_000).moment(), Timestamp(20_000));
    }

    #[test]
    fn nothing_is_given_out_at_or_above_the_durable_bound() {
        let mut clock = HybridClock::resume(HybridTime::default());
        let RaiseBound(bound) = clock.next(Timestamp(1000)).unwrap_err();
        // The bound was not made durable: the node crashes and comes back with the old one.
        assert!(clock.next(Timestamp(1000)).is_err());
        clock.raise(bound);
        let given = clock.next(Timestamp(1000)).unwrap();
        assert!(given < bound);
        let mut resumed = HybridClock::resume(bound);
        assert!(next(&mut resumed, 0) > given, "also without a wall clock");
    }

    #[test]
    fn a_record_ahead_of_time_waits_or_is_sent_back() {
        let now = Timestamp(1_000_000);
        let ahead = |ms| Timeliness::of(HybridTime::at(Timestamp(now.0 + ms)), now);
        assert_eq!(ahead(600_000), Timeliness::Due);
        assert_eq!(ahead(600_001), Timeliness::WaitsUntil(Timestamp(now.0 + 1)));
        assert_eq!(ahead(86_400_000), Timeliness::WaitsUntil(Timestamp(now.0 + 85_800_000)));
        assert_eq!(ahead(86_400_001), Timeliness::TooFarAhead);
        assert_eq!(Timeliness::of(HybridTime(u64::MAX), now), Timeliness::TooFarAhead);
        assert_eq!(HybridTime::at(Timestamp(u64::MAX)), HybridTime(u64::MAX));
    }

    #[test]
    fn a_site_that_always_writes_further_ahead_moves_another_by_the_tolerance_only() {
        let mut clock = HybridClock::resume(HybridTime::default());
        let mut lead = Duration::ZERO;
        for now in (1..100).map(|second| second * 1000) {
            let further = HybridTime::at(next(&mut clock, now).moment().plus(Duration::from_secs(61)));
            if Timeliness::of(further, Timestamp(now)) == Timeliness::Due {
                clock.observe(further);
            }
            lead = lead.max(next(&mut clock, now).moment().since(Timestamp(now)));
        }
        assert_eq!(lead, TOLERATED_AHEAD);
    }

    #[test]
    fn days_are_counted_from_1970() {
        assert_eq!(HybridTime::at(Timestamp(86_399_999)).day(), 0);
        assert_eq!(HybridTime::at(Timestamp(86_400_000)).day(), 1);
    }
}
