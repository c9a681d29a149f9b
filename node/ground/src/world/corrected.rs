//! The clock of the machine, put right as long as it is behind: a box without a battery clock begins in 1970, or when it was
//! switched off.
//!
//! Owns what is known of the time from elsewhere, as marks that go on with the monotonic clock. It never goes behind the
//! system's own time, so nothing is to be undone when that is set right; and a system clock that is ahead stays as it is:
//! who could turn a site's clock back could have lapsed grants hold again.

use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use crate::cost::Mutex;
use protocol::Timestamp;
use protocol::seam::{Clock, Sleep};

/// See the module.
#[derive(Debug)]
pub struct CorrectedClock {
    system: Arc<dyn Clock>,
    known: Mutex<Known>,
}

/// What is known of the time from elsewhere.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// What has passed for certain.
    passed: Option<Mark>,
    /// What other sites say.
    heard: Option<Mark>,
}

/// It was this moment at that time of the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Mark(Timestamp, Duration);

impl Mark {
    fn at(self, monotonic: Duration) -> Timestamp {
        self.0.plus(monotonic.saturating_sub(self.1))
    }
}

impl CorrectedClock {
    /// The system's clock, as it is.
    #[must_use]
    pub fn new(system: Arc<dyn Clock>) -> Self {
        Self { system, known: Mutex::default() }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// This moment has passed: something signed says so.
    pub fn has_passed(&self, moment: Timestamp) {
        let (mark, now) = (Mark(moment, self.monotonic()), self.monotonic());
        let mut known = self.known();
        known.passed = Some(known.passed.filter(|passed| passed.at(now) >= moment).unwrap_or(mark));
    }

    /// Other sites say that it is this moment; `None`: that the system's clock is right.
    pub fn is_told(&self, moment: Option<Timestamp>) {
        let mark = moment.map(|moment| Mark(moment, self.monotonic()));
        self.known().heard = mark;
    }

    /// Other sites agree with the system's clock: what was signed later was signed by a clock that was ahead.
    pub fn is_right(&self) {
        *self.known() = Known::default();
    }

    /// What the system's clock says.
    #[must_use]
    pub fn system(&self) -> Timestamp {
        self.system.now()
    }

    /// How far the system's clock is behind, as far as is known.
    #[must_use]
    pub fn behind(&self) -> Duration {
        let system = self.system();
        self.put_right(system).since(system)
    }

    fn put_right(&self, system: Timestamp) -> Timestamp {
        let (known, now) = (*self.known(), self.monotonic());
        [known.passed, known.heard].into_iter().flatten().map(|mark| mark.at(now)).fold(system, Timestamp::max)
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
    use crate::world::stepped::Stepped;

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
        // What was heard can be taken back, what was proven can't.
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
