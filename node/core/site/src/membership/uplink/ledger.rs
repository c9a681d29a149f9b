//! The bytes of the last few calendar months, and their verdict against an allowance. Pure.

use std::time::Duration;

use api_types::uplink::{AllowanceState, UplinkClassUsage, UplinkUsage};
use metering::{Counter, Counts, on_uplink};
use protocol::Timestamp;
use serde::{Deserialize, Serialize};

/// The months kept. A wrong clock counts into another month, and leaves the right one as it was.
const MAX_MONTHS: usize = 4;

/// The shortest count that is projected.
const MIN_PROJECTED: Duration = Duration::from_secs(600);

const DAY: u64 = 86_400_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MonthCount {
    start: Timestamp,
    end: Timestamp,
    since: Timestamp,
    is_lost: bool,
    counts: Counts,
}

/// The months in the order of their last use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct UplinkLedger {
    months: Vec<MonthCount>,
    /// Whether the ledger replaces an unreadable one, and has not seen a month begin since.
    is_lost: bool,
}

impl UplinkLedger {
    /// The ledger in place of one that can't be read.
    pub(super) const fn lost() -> Self {
        Self { months: Vec::new(), is_lost: true }
    }

    /// Adds bytes, and returns their month.
    pub(super) fn add(&mut self, counts: &Counts, now: Timestamp) -> MonthCount {
        let known = self.months.iter().position(|month| (month.start..month.end).contains(&now));
        let mut month = match known {
            Some(at) => self.months.remove(at),
            None => self.new_month(now),
        };
        month.counts.iter_mut().zip(counts).for_each(|(sum, more)| *sum = sum.saturating_add(*more));
        self.months.push(month);
        self.months.drain(..self.months.len().saturating_sub(MAX_MONTHS));
        month
    }

    fn new_month(&mut self, now: Timestamp) -> MonthCount {
        let date = api_types::utc::to_civil(now);
        let day = date.map_or(1, |date| date.day().unsigned_abs());
        let days = date.map_or(30, |date| date.days_in_month().unsigned_abs());
        let start = Timestamp((now.0 / DAY - u64::from(day - 1)) * DAY);
        let follows = self.months.iter().any(|month| month.end == start);
        self.is_lost &= !follows;
        MonthCount {
            start,
            end: Timestamp(start.0.saturating_add(u64::from(days) * DAY)),
            since: if follows { start } else { now },
            is_lost: self.is_lost,
            counts: Counts::default(),
        }
    }
}

/// `bytes` times `part / whole`.
fn share(bytes: u64, part: Duration, whole: Duration) -> u64 {
    u64::try_from(u128::from(bytes) * part.as_millis() / whole.as_millis().max(1)).unwrap_or(u64::MAX)
}

impl MonthCount {
    /// The figures, for a site with this value of the allowance's label.
    pub(super) fn usage(&self, label: Option<&str>, now: Timestamp) -> UplinkUsage {
        let (elapsed, span) = (now.since(self.since), self.end.since(self.since));
        let project = |bytes| (elapsed >= MIN_PROJECTED).then(|| share(bytes, span, elapsed));
        let allowance = label.and_then(super::parse_allowance);
        let allowance =
            allowance.map(|all| if self.is_lost { share(all, span, self.end.since(self.start)) } else { all });
        // Whole days, so that the verdict does not flap.
        let days = Duration::from_millis((now.0.saturating_sub(self.since.0) / DAY + 1) * DAY);
        let bytes = on_uplink(&self.counts);
        let state = label.map(|_| match allowance {
            Some(all) if bytes >= all => AllowanceState::UsedUp,
            Some(all) if bytes >= share(all, days, span).max(all / 2).min(all - all / 5) => AllowanceState::Low,
            Some(_) if !self.is_lost => AllowanceState::Enough,
            Some(_) | None => AllowanceState::Unknown,
        });
        let class =
            |(class, bytes): (&str, u64)| UplinkClassUsage { class: class.into(), bytes, projected: project(bytes) };
        UplinkUsage {
            since: self.since,
            until: self.end,
            count_lost: self.is_lost,
            bytes,
            projected: project(bytes),
            classes: self.classes().map(class).into(),
            allowance,
            state,
        }
    }

    fn classes(&self) -> [(&'static str, u64); 7] {
        let of = |counter: Counter| self.counts[counter as usize];
        // Content is counted when it is queued, which may be before it leaves.
        let pull = of(Counter::Pull).min(of(Counter::Sites));
        let replication = of(Counter::Replication).min(of(Counter::Sites) - pull);
        [
            ("mesh", of(Counter::Sites) - pull - replication),
            ("pull", pull),
            ("replication", replication),
            ("servers", of(Counter::Servers)),
            ("clients", of(Counter::Clients)),
            ("dns", of(Counter::Dns)),
            ("lan", of(Counter::Lan)),
        ]
    }
}

#[cfg(test)]
mod tests {
    use AllowanceState::{Enough, Low, Unknown, UsedUp};

    use super::*;

    /// So many days after the start of April 2026, which has 30.
    fn day(days: u64) -> Timestamp {
        Timestamp((20_544 + days) * DAY)
    }

    fn sites(bytes: u64) -> Counts {
        [bytes, 0, 0, 0, 0, 0, 0]
    }

    #[test]
    fn classes_add_up_without_the_lan_and_are_projected_from_the_start_of_the_count() {
        let mut ledger = UplinkLedger::default();
        let month = ledger.add(&[100, 60, 30, 5, 3, 2, 9000], day(10));
        assert_eq!(month.usage(None, day(10)).projected, None);
        let usage = month.usage(None, day(15));
        assert_eq!((usage.bytes, usage.projected, usage.until, usage.state), (110, Some(440), day(30), None));
        assert_eq!(usage.classes.iter().map(|it| it.bytes).collect::<Vec<_>>(), [10, 60, 30, 5, 3, 2, 9000]);
        let may = ledger.add(&sites(7), day(31)).usage(None, day(31));
        assert_eq!((may.bytes, may.projected, may.since, may.until), (7, Some(7 * 31), day(30), day(61)));
    }

    #[test]
    fn the_allowance_warns_before_it_is_used_up() {
        for (label, bytes, today, expected) in [
            ("1kB", 499, 0, Enough),
            ("1kB", 500, 5, Low),
            ("1kB", 600, 20, Enough),
            ("1kB", 800, 29, Low),
            ("1kB", 1000, 29, UsedUp),
            ("lots", 1, 1, Unknown),
            ("0B", 1, 1, Unknown),
        ] {
            let usage = UplinkLedger::default().add(&sites(bytes), day(0)).usage(Some(label), day(today));
            assert_eq!(usage.state, Some(expected), "{bytes} of {label} on day {today}");
        }
    }

    #[test]
    fn a_wrong_clock_does_not_erase_the_month() {
        let mut ledger = UplinkLedger::default();
        ledger.add(&sites(500), day(3));
        for wrong in [Timestamp(0), day(35), day(400), day(800), Timestamp(u64::MAX)] {
            ledger.add(&sites(1), wrong);
            assert_eq!(ledger.add(&sites(0), day(4)).counts, sites(500));
        }
        assert_eq!(ledger.months.len(), MAX_MONTHS);
    }

    #[test]
    fn a_lost_count_leaves_the_share_of_the_remaining_days() {
        let mut ledger = UplinkLedger::lost();
        ledger.add(&sites(0), Timestamp(0));
        for (bytes, today, allowance, state) in
            [(0, 20, 1000, Unknown), (1000, 21, 1000, UsedUp), (0, 30, 3000, Enough)]
        {
            let usage = ledger.add(&sites(bytes), day(today)).usage(Some("3kB"), day(today));
            assert_eq!((usage.allowance, usage.state), (Some(allowance), Some(state)));
        }
    }
}
