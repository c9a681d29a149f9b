//! The times of a policy in its time zone: its calendar and its schedule. Pure.

use jobs::JobTiming;
use protocol::Timestamp;
use protocol::record::governed::{PlacementMode, PlacementPolicy};
use site::Calendar;

/// The times at which a policy may transfer.
#[derive(Clone, Debug)]
pub(crate) struct Windows {
    pub(super) calendar: Calendar,
    schedule: JobTiming,
}

fn parse_schedule(policy: &PlacementPolicy) -> Result<JobTiming, String> {
    let text = policy.schedule.trim();
    if text == super::MANUAL {
        return Ok(JobTiming::Off);
    }
    if text.is_empty() {
        let is_needed = policy.mode == PlacementMode::Scheduled;
        return if is_needed { Err("the mode scheduled needs a schedule".to_owned()) } else { Ok(JobTiming::Off) };
    }
    let schedule = JobTiming::cron(text).map_err(|why| format!("the schedule {text:?} is {why}"))?;
    if schedule.never_matches(policy.updated) {
        return Err(format!("no date matches the schedule {text:?}"));
    }
    Ok(schedule)
}

impl Windows {
    /// Parses the windows, time zone and schedule of a policy. The error is a message for the user.
    pub(crate) fn parse(policy: &PlacementPolicy) -> Result<Self, String> {
        let calendar = Calendar::parse(policy.windows.iter().map(String::as_str), &policy.time_zone)?;
        Ok(Self { calendar, schedule: parse_schedule(policy)? })
    }

    /// The first time of the schedule after `now`.
    #[must_use]
    pub(crate) fn next_start(&self, now: Timestamp) -> Option<Timestamp> {
        let next = self.schedule.cron_after(self.calendar.wall_clock(now)?)?;
        self.calendar.instants(next)?.into_iter().filter(|at| *at > now).min()
    }

    /// The last time of the schedule up to `now`.
    #[must_use]
    pub(crate) fn last_start(&self, now: Timestamp) -> Option<Timestamp> {
        let last = self.schedule.cron_up_to(self.calendar.wall_clock(now)?)?;
        self.calendar.instants(last)?.into_iter().filter(|at| *at <= now).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedules_are_checked_and_follow_daylight_saving() {
        let at = |text: &str| {
            Timestamp(format!("{text}:00Z").parse::<jiff::Timestamp>().unwrap().as_millisecond().unsigned_abs())
        };
        let policy = PlacementPolicy { time_zone: "europe/berlin".into(), ..PlacementPolicy::default() };
        let berlin = |text: &str| Windows::parse(&PlacementPolicy { schedule: text.into(), ..policy.clone() });
        let times = berlin("30 2 * * *").unwrap();
        assert_eq!(times.next_start(at("2026-03-28T12:00")), Some(at("2026-03-29T01:30")), "02:30 is skipped");
        assert_eq!(times.last_start(at("2026-07-01T00:30")), Some(at("2026-07-01T00:30")));
        assert_eq!(times.last_start(at("2026-07-01T00:29")), Some(at("2026-06-30T00:30")));
        assert!(berlin("nightly").unwrap_err().contains("five fields"));
        assert!(berlin("0 0 31 2 *").unwrap_err().contains("no date"));
    }
}
