//! The machine's clock, corrected while it is behind: a machine without a battery-backed clock starts in 1970, or at
//! the time it was switched off.
//!
//! Holds external time references, as marks that advance with the monotonic clock. It never runs behind the system
//! time, so nothing must be undone when that is fixed. A system clock that is ahead is not corrected, because anyone
//! who could turn a site's clock back could revive expired grants.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use protocol::Timestamp;
use protocol::io::{Clock, Sleep};

use crate::cost::Mutex;

/// A clock that corrects the system time forwards.
#[derive(Debug)]
pub struct CorrectedClock {
    system: Arc<dyn Clock>,
    known: Mutex<Known>,
}

/// The external time references.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// A time that has certainly passed.
    passed: Option<Mark>,
    /// The time that other sites report.
    heard: Option<Mark>,
}

/// A wall-clock time, paired with the monotonic time at which it applied.
#[derive(Clone, Copy, Debug)]
struct Mark(Timestamp, Duration);

impl Mark {
    fn at(self, monotonic: Duration) -> Timestamp {
        self.0.plus(monotonic.saturating_sub(self.1))
    }
}

impl CorrectedClock {
    /// Wraps the system clock, without any correction yet.
    #[must_use]
    pub fn new(system: Arc<dyn Clock>) -> Self {
        Self { system, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock()
    }

    /// Records that this time has passed, as proven by signed data.
    pub fn has_passed(&self, moment: Timestamp) {
        let (mark, now) = (Mark(moment, self.monotonic()), self.monotonic());
        let mut known = self.known();
        known.passed = Some(known.passed.filter(|passed| passed.at(now) >= moment).unwrap_or(mark));
    }

    /// Records the time that other sites report; `None` means that the system clock is right.
    pub fn is_told(&self, moment: Option<Timestamp>) {
        let mark = moment.map(|moment| Mark(moment, self.monotonic()));
        self.known().heard = mark;
    }

    /// Drops all corrections because other sites agree with the system clock. Any later signed time came from a clock
    /// that was ahead.
    pub fn is_right(&self) {
        *self.known() = Known::default();
    }

    /// The uncorrected system time.
    #[must_use]
    pub fn system(&self) -> Timestamp {
        self.system.now()
    }

    /// The known lag of the system clock.
    #[must_use]
    pub fn behind(&self) -> Duration {
        let system = self.system();
        self.put_right(system).since(system)
    }

    fn put_right(&self, system: Timestamp) -> Timestamp {
        let Known { passed, heard } = *self.known();
        [passed, heard].into_iter().flatten().map(|mark| mark.at(self.monotonic())).fold(system, Timestamp::max)
    }
}

impl Clock for CorrectedClock {
    fn now(&self) -> Timestamp {
        self.put_right(self.system())
    }

    fn monotonic(&self) -> Duration {
        self.system.monotonic()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        self.system.sleep(time)
    }
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::os::stepped::Stepped;

    const HOUR: Duration = Duration::from_secs(3600);

    #[test]
    fn a_clock_that_is_behind_is_put_right_and_goes_on() {
        let system = Stepped::default();
        let clock = CorrectedClock::new(Arc::new(system.clone()));
        let began = system.now();
        clock.has_passed(began.plus(HOUR));
        clock.has_passed(began.plus(HOUR / 2));
        assert_eq!((clock.now(), clock.behind()), (began.plus(HOUR), HOUR));
        system.step(HOUR);
        assert_eq!(clock.now(), began.plus(2 * HOUR), "it does not stand");
        clock.is_told(Some(began.plus(10 * HOUR)));
        assert_eq!(clock.now(), began.plus(10 * HOUR));
        // A reported time can be withdrawn, but a proven one cannot.
        clock.is_told(None);
        assert_eq!(clock.now(), began.plus(2 * HOUR));
    }

    #[test]
    fn nobody_turns_it_back() {
        let system = Stepped::default();
        let clock = CorrectedClock::new(Arc::new(system.clone()));
        clock.has_passed(Timestamp(5));
        clock.is_told(Some(Timestamp(6)));
        assert_eq!((clock.now(), clock.behind()), (system.now(), Duration::ZERO));
    }
}
