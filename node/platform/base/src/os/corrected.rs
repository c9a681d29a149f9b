//! The machine's clock, corrected while it is behind: a machine without a battery-backed clock starts in 1970, or at
//! the time it was switched off.
//!
//! Holds external time references, as marks that advance with the monotonic clock. It never runs behind the system
//! time, so nothing must be undone when that is fixed. A system clock that is ahead is not corrected, because anyone
//! who could turn a site's clock back could revive expired grants.
//!
//! The *trusted time* is the last confirmed time, plus the running time since. A clock beyond it has jumped, or the
//! machine was off: only peers, an operator or further running time tell the two apart.

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use protocol::Timestamp;
use protocol::io::{Clock, Sleep};
use protocol::record::{HybridTime, TOLERATED_AHEAD};

use crate::cost::Mutex;

/// The start of the year of this version. An earlier clock is not set.
const EARLIEST: Timestamp = Timestamp(1_767_225_600_000);
/// A jump is accepted after this fraction of its length in running time.
const PROBATION: u32 = 30;

/// The part of a clock that is kept across restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavedTime {
    /// The trusted time.
    pub trusted: Timestamp,
    /// The running time since an unconfirmed jump.
    pub probation: Duration,
}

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
    trusted: Option<Mark>,
    probation: Duration,
    /// The system time at the last [`CorrectedClock::tick`].
    last: Option<Mark>,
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
        let now = Some(Mark(self.system(), self.monotonic()));
        if self.is_set() {
            *self.known() = Known { trusted: now, last: now, ..Known::default() };
        }
    }

    /// Whether the system time is possible at all.
    #[must_use]
    pub fn is_set(&self) -> bool {
        self.system() >= EARLIEST
    }

    /// Continues from the time that an earlier process saved.
    pub fn resume(&self, saved: Option<SavedTime>) {
        self.has_passed(EARLIEST);
        let mut known = self.known();
        known.trusted = saved.map(|saved| Mark(saved.trusted, self.monotonic()));
        known.probation = saved.map(|saved| saved.probation).unwrap_or_default();
    }

    /// The length of the unconfirmed jump.
    #[must_use]
    pub fn jump(&self) -> Duration {
        let trusted = self.known().trusted;
        trusted.map(|mark| self.now().since(mark.at(self.monotonic()))).unwrap_or_default()
    }

    /// Accepts a jump that has lasted, and a clock that was set back while the node ran. Returns the state to save.
    pub fn tick(&self) -> Option<SavedTime> {
        let (system, now, jump, monotonic) = (self.system(), self.now(), self.jump(), self.monotonic());
        let mut known = self.known();
        let last = known.last.replace(Mark(system, monotonic)).unwrap_or(Mark(system, monotonic));
        known.probation += monotonic.saturating_sub(last.1);
        let is_first = known.trusted.is_none() && (self.is_set() || known.heard.is_some());
        let is_accepted = known.probation >= jump / PROBATION;
        if self.is_set() && last.at(monotonic).since(system) > TOLERATED_AHEAD {
            known.trusted = known.trusted.map(|mark| Mark(mark.at(monotonic).min(system), monotonic));
        } else if is_first || is_accepted && !jump.is_zero() {
            known.trusted = Some(Mark(now, monotonic));
        }
        if is_accepted {
            known.probation = Duration::ZERO;
        }
        known.trusted.map(|mark| SavedTime { trusted: mark.at(monotonic), probation: known.probation })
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
        let Known { passed, heard, trusted, .. } = *self.known();
        // The trusted time may come from a clock that was a little fast.
        let floor = trusted.map(|Mark(time, at)| Mark(HybridTime::at(time).due(), at));
        [passed, heard, floor].into_iter().flatten().map(|mark| mark.at(self.monotonic())).fold(system, Timestamp::max)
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
    fn jump_is_trusted_after_a_thirtieth_of_its_length_across_restarts() {
        let system = Stepped::default();
        system.step(EARLIEST.since(system.now()));
        let mut saved = Some(SavedTime { trusted: system.now(), probation: Duration::ZERO });
        system.step(90 * HOUR);
        for jump in [90, 90, 0] {
            let clock = CorrectedClock::new(Arc::new(system.clone()));
            clock.resume(saved);
            clock.tick();
            system.step(HOUR);
            saved = clock.tick();
            assert_eq!(clock.jump(), jump * HOUR);
        }
        let unset = CorrectedClock::new(Arc::new(Stepped::default()));
        unset.resume(saved);
        unset.is_right();
        assert_eq!((unset.tick(), system.now().since(unset.now())), (saved, TOLERATED_AHEAD));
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
