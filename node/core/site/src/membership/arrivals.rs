//! The local arrival times of records, to ten minutes. A stolen machine can backdate its records to before the theft,
//! but can't make them arrive earlier. Owns the marks, which are stored in the node's settings.

use std::time::Duration;

use base::workers::report;
use protocol::Timestamp;
use storage::meta::MetaError;
use storage::meta::local_table::Unreadable;

use super::{MeshError, Site};

/// The setting that keeps the marks.
const ARRIVALS: &str = "mesh.arrivals";

/// The interval between marks, if anything arrived.
pub(super) const EVERY: Duration = Duration::from_secs(10 * 60);

/// Most marks. Beyond that they are thinned out, so that the gaps between them grow in proportion to their age.
const MOST: usize = 1024;

/// Ascending pairs of a time and the store's sequence number up to which all records had arrived by then.
pub(super) type Marks = Vec<(Timestamp, u64)>;

/// The arrival bounds for one moment: records up to the first sequence number arrived before it, and those past the
/// second after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    before: u64,
    after: u64,
}

impl Seen {
    /// No information about arrivals.
    pub(super) const UNKNOWN: Self = Self { before: 0, after: u64::MAX };

    fn from(marks: &Marks, moment: Timestamp) -> Self {
        let next = marks.partition_point(|(at, _)| *at <= moment);
        let before = next.checked_sub(1).and_then(|last| marks.get(last)).map_or(0, |(_, place)| *place);
        Self { before, after: marks.get(next).map_or(u64::MAX, |(_, place)| *place) }
    }

    /// Whether the record with this sequence number arrived before the moment; `None` if unknown.
    pub(super) const fn had_arrived(self, place: u64) -> Option<bool> {
        if place <= self.before {
            Some(true)
        } else if place > self.after {
            Some(false)
        } else {
            None
        }
    }
}

/// The sequence number up to which all records had arrived by a moment.
pub(super) fn reached_by(marks: &Marks, moment: Timestamp) -> u64 {
    Seen::from(marks, moment).before
}

/// Adds a mark, and returns whether anything had arrived since the last. `quiet` is a time at which nothing had yet.
pub(super) fn mark(marks: &mut Marks, quiet: Option<Timestamp>, now: Timestamp, place: u64) -> bool {
    let last = marks.last().copied();
    // A clock that is behind the last mark is ignored.
    if last.is_some_and(|(at, last)| last >= place || at >= now) {
        return false;
    }
    if let (Some((at, last)), Some(quiet)) = (last, quiet)
        && at < quiet
    {
        marks.push((quiet, last));
    }
    marks.push((now, place));
    if marks.len() > MOST {
        let gap_for_age = |three: &[(Timestamp, u64)]| match three {
            [(before, _), _, (after, _)] => {
                (after.since(*before).as_millis() << 20) / (now.since(*after).as_millis() + 1)
            }
            _ => u128::MAX,
        };
        if let Some((before, _)) = marks.windows(3).enumerate().min_by_key(|(_, three)| gap_for_age(three)) {
            marks.remove(before + 1);
        }
    }
    true
}

impl Site {
    /// Records arrival times, for as long as it is polled.
    pub async fn mark_arrivals(&self) {
        let mut quiet = None;
        loop {
            report("the arrival times of records could not be saved", self.mark_arrival(&mut quiet).await);
            self.clock.sleep(EVERY).await;
        }
    }

    /// Adds a mark if anything has arrived; otherwise updates `quiet`.
    pub async fn mark_arrival(&self, quiet: &mut Option<Timestamp>) -> Result<(), MetaError> {
        let Some(picture) = (match self.member.get() {
            Some(member) => member.online().await,
            None => None,
        }) else {
            return Ok(());
        };
        // A site that is cut off can't tell which records were already written and are merely late.
        if picture.agreed.is_none_or(|ago| ago > 2 * EVERY) {
            *quiet = None;
            return Ok(());
        }
        let (mut marks, now) = (self.arrivals()?, self.clock.now());
        if mark(&mut marks, *quiet, now, picture.place) {
            let bytes = postcard::to_allocvec(&marks).unwrap_or_default();
            self.store.meta().put_setting(ARRIVALS, bytes).await?;
        }
        *quiet = Some(now);
        Ok(())
    }

    /// Drops marks from the future, which a wrong clock made. Called once the clock is right.
    pub(super) async fn forget_later_arrivals(&self) -> Result<(), MetaError> {
        let (mut marks, now) = (self.arrivals()?, self.clock.now());
        if marks.last().is_some_and(|(at, _)| *at > now) {
            marks.retain(|(at, _)| *at <= now);
            self.store.meta().put_setting(ARRIVALS, postcard::to_allocvec(&marks).unwrap_or_default()).await?;
        }
        Ok(())
    }

    fn arrivals(&self) -> Result<Marks, MetaError> {
        // Without marks, no record counts as having arrived in time.
        Ok(self.store.meta().setting_as(ARRIVALS, Unreadable::Discard)?.unwrap_or_default())
    }

    /// The sequence number up to which all records are known to have arrived by that moment.
    pub fn arrived_by(&self, moment: Timestamp) -> Result<u64, MetaError> {
        Ok(reached_by(&self.arrivals()?, moment))
    }

    /// Returns the arrival bounds for a moment.
    pub(super) fn seen_at(&self, moment: Timestamp) -> Result<Seen, MeshError> {
        Ok(Seen::from(&self.arrivals()?, moment))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_arrived_is_told_by_the_marks_around_a_moment() {
        let mut marks = Marks::new();
        assert_eq!(Seen::from(&marks, Timestamp(5)).had_arrived(7), None, "nothing is known");
        for (at, place) in [(10, 100), (20, 100), (30, 300)] {
            assert_eq!(mark(&mut marks, None, Timestamp(at), place), at != 20);
        }
        let seen = Seen::from(&marks, Timestamp(25));
        assert_eq!([100, 101, 300, 301].map(|place| seen.had_arrived(place)), [Some(true), None, None, Some(false)]);
        assert_eq!(Seen::from(&marks, Timestamp(30)).had_arrived(999), None, "since the last mark");
        assert_eq!(Seen::from(&marks, Timestamp(9)).had_arrived(100), None, "before the first");
        // For a long time nothing came.
        assert!(mark(&mut marks, Some(Timestamp(900)), Timestamp(910), 400));
        assert_eq!(Seen::from(&marks, Timestamp(500)).had_arrived(301), Some(false));
    }

    #[test]
    fn marks_are_bounded_and_the_latest_are_the_closest() {
        let mut marks = Marks::new();
        (1..10_000).for_each(|n| assert!(mark(&mut marks, None, Timestamp(n), n)));
        assert!(marks.len() <= MOST && marks.is_sorted());
        assert!(marks[marks.len() - 100..].windows(2).all(|two| two[1].0.0 - two[0].0.0 == 1));
        // 30 days of marks, and all of them.
        for age in [4320, 9999] {
            let known = Seen::from(&marks, Timestamp(10_000 - age)).before;
            assert!(known > 0 && 10_000 - age - known <= age / 50, "{age}: {known}");
        }
        let before = marks.clone();
        assert!(!mark(&mut marks, None, Timestamp(50), 200_000), "the clock is behind");
        assert_eq!(marks, before);
    }
}
