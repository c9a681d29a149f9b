//! The times of a policy in its time zone: windows, the schedule and calendar months. Pure.

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jobs::JobTiming;
use protocol::Timestamp;
use protocol::record::governed::{PlacementMode, PlacementPolicy};

const DAY_NAMES: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];
const EVERY_DAY: u8 = 0x7f;
const MINUTES_OF_DAY: u16 = 24 * 60;

/// Days that are searched for an opening. A weekly window can fall into the hour that daylight saving skips.
const DAYS_AHEAD: usize = 16;

/// One window. It belongs to the day on which it opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Window {
    /// One bit for each day, from Monday.
    days: u8,
    /// Minutes after midnight. The end may lie in the next day.
    opens: u16,
    closes: u16,
}

/// The time windows in which a policy may transfer.
#[derive(Clone, Debug)]
pub(crate) struct Windows {
    windows: Vec<Window>,
    zone: TimeZone,
    schedule: JobTiming,
}

fn day(word: &str) -> Option<usize> {
    DAY_NAMES.iter().position(|name| word.len() >= 3 && name.starts_with(word))
}

/// Reads `mon-fri`, `sat,sun` or `fri-mon`.
fn days(text: &str) -> Option<u8> {
    let mut bits = 0;
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last) = (day(first.trim())?, day(last.trim())?);
        bits |= (0..=(last + 7 - first) % 7).fold(0, |bits, step| bits | 1 << ((first + step) % 7));
    }
    Some(bits)
}

/// Reads `6:00`, `22:30` or `24:00`.
fn minutes(text: &str) -> Option<u16> {
    let (hour, minute) = text.trim().split_once(':').filter(|(_, minute)| minute.len() == 2)?;
    let (hour, minute) = (u16::from(hour.parse::<u8>().ok()?), u16::from(minute.parse::<u8>().ok()?));
    Some(hour * 60 + minute).filter(|sum| minute < 60 && *sum <= MINUTES_OF_DAY)
}

impl Window {
    fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_lowercase().replace('\u{2013}', "-");
        let (named, times) = text.split_at(text.find(|c: char| c.is_ascii_digit()).unwrap_or(text.len()));
        let days = if named.is_empty() && !times.is_empty() { EVERY_DAY } else { days(named)? };
        if times.is_empty() {
            return Some(Self { days, opens: 0, closes: MINUTES_OF_DAY });
        }
        let (opens, closes) = times.split_once('-')?;
        let (opens, closes) = (minutes(opens).filter(|opens| *opens < MINUTES_OF_DAY)?, minutes(closes)?);
        (opens != closes).then_some(Self {
            days,
            opens,
            closes: closes + if closes < opens { MINUTES_OF_DAY } else { 0 },
        })
    }
}

fn to_jiff(at: Timestamp) -> Option<jiff::Timestamp> {
    jiff::Timestamp::from_millisecond(at.0.try_into().ok()?).ok()
}

fn from_jiff(at: jiff::Timestamp) -> Option<Timestamp> {
    at.as_millisecond().try_into().ok().map(Timestamp)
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
    /// Parses the windows, time zone and schedule of a policy.
    ///
    /// # Errors
    /// A message for the user that describes the invalid value.
    pub(crate) fn parse(policy: &PlacementPolicy) -> Result<Self, String> {
        let zone = match policy.time_zone.trim() {
            "" => TimeZone::UTC,
            name => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
                format!("time_zone must be the IANA name of a zone, such as Europe/Berlin or UTC, not {name:?}")
            })?,
        };
        let window = |text: &String| {
            Window::parse(text).ok_or_else(|| {
                format!(
                    "a window must be days, two different times or both, such as 22:00-06:00, \
                     \"Mon-Fri 22:00-06:00\" or Sat,Sun, not {text:?}"
                )
            })
        };
        let windows = policy.windows.iter().map(window).collect::<Result<_, _>>()?;
        Ok(Self { windows, zone, schedule: parse_schedule(policy)? })
    }

    /// Whether transfers are allowed at this time. Without windows they always are.
    #[must_use]
    pub(crate) fn is_open_at(&self, now: Timestamp) -> bool {
        self.windows.is_empty() || self.periods(now, 2).iter().any(|(opens, closes)| (*opens..*closes).contains(&now))
    }

    /// Returns the time the next window opens after `now`.
    #[must_use]
    pub(crate) fn next_opening(&self, now: Timestamp) -> Option<Timestamp> {
        self.periods(now, DAYS_AHEAD).into_iter().map(|(opens, _)| opens).find(|opens| *opens > now)
    }

    /// Returns the closing time of the window open at `now`, or else of the next one; `None` if none ever closes.
    #[cfg(test)]
    fn next_closing(&self, now: Timestamp) -> Option<Timestamp> {
        let periods = self.periods(now, DAYS_AHEAD);
        // Windows that cover the whole week have become one period.
        periods.iter().map(|(_, closes)| *closes).find(|closes| *closes > now).filter(|_| periods.len() > 1)
    }

    /// The first time of the schedule after `now`.
    #[must_use]
    pub(crate) fn next_start(&self, now: Timestamp) -> Option<Timestamp> {
        let next = self.schedule.cron_after(self.wall_clock(now)?)?;
        self.instants(next)?.into_iter().filter(|at| *at > now).min()
    }

    /// The last time of the schedule up to `now`.
    #[must_use]
    pub(crate) fn last_start(&self, now: Timestamp) -> Option<Timestamp> {
        let last = self.schedule.cron_up_to(self.wall_clock(now)?)?;
        self.instants(last)?.into_iter().filter(|at| *at <= now).max()
    }

    /// The number of the calendar month, counted from the year 0.
    #[must_use]
    pub(crate) fn month(&self, now: Timestamp) -> i32 {
        self.local(now).map_or(0, |at| i32::from(at.year()) * 12 + i32::from(at.month()))
    }

    /// Returns the start of the next calendar month.
    #[must_use]
    pub(crate) fn next_month(&self, now: Timestamp) -> Option<Timestamp> {
        self.instant(self.local(now)?.date().last_of_month(), MINUTES_OF_DAY)
    }

    fn local(&self, at: Timestamp) -> Option<DateTime> {
        Some(self.zone.to_datetime(to_jiff(at)?))
    }

    /// Returns the zone's wall-clock time as if it were UTC, because cron is calculated in UTC.
    fn wall_clock(&self, at: Timestamp) -> Option<Timestamp> {
        from_jiff(TimeZone::UTC.to_timestamp(self.local(at)?).ok()?)
    }

    /// The inverse of `wall_clock`. A time that daylight saving repeats has two instants; a skipped time moves an hour
    /// later.
    fn instants(&self, wall_clock: Timestamp) -> Option<[Timestamp; 2]> {
        let local = TimeZone::UTC.to_datetime(to_jiff(wall_clock)?);
        let (first, later) = (self.zone.to_timestamp(local), self.zone.to_ambiguous_timestamp(local).later());
        Some([from_jiff(first.ok()?)?, from_jiff(later.ok()?)?])
    }

    fn instant(&self, date: Date, minutes: u16) -> Option<Timestamp> {
        let date = if minutes >= MINUTES_OF_DAY { date.tomorrow().ok()? } else { date };
        let (hour, minute) = ((minutes / 60 % 24).try_into().ok()?, (minutes % 60).try_into().ok()?);
        from_jiff(self.zone.to_timestamp(date.at(hour, minute, 0, 0)).ok()?)
    }

    /// Returns the open periods of `days` days from yesterday on, in order. Adjacent periods are merged.
    fn periods(&self, now: Timestamp, days: usize) -> Vec<(Timestamp, Timestamp)> {
        let yesterday = self.local(now).and_then(|now| now.date().yesterday().ok());
        let mut periods = Vec::new();
        for date in std::iter::successors(yesterday, |date| date.tomorrow().ok()).take(days) {
            let bit = 1_u8 << date.weekday().to_monday_zero_offset();
            let of_day = self.windows.iter().filter(|window| window.days & bit != 0);
            periods.extend(of_day.filter_map(|it| self.instant(date, it.opens).zip(self.instant(date, it.closes))));
        }
        periods.retain(|(opens, closes)| opens < closes);
        periods.sort_unstable();
        periods.dedup_by(|later, earlier| {
            let touches = later.0 <= earlier.1;
            if touches {
                earlier.1 = earlier.1.max(later.1);
            }
            touches
        });
        periods
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn at(text: &str) -> Timestamp {
        from_jiff(format!("{text}:00Z").parse().unwrap()).unwrap()
    }

    fn berlin(windows: &[&str], schedule: &str) -> Result<Windows, String> {
        Windows::parse(&PlacementPolicy {
            windows: windows.iter().map(|text| (*text).into()).collect(),
            schedule: schedule.into(),
            time_zone: "europe/berlin".into(),
            ..PlacementPolicy::default()
        })
    }

    #[test]
    fn a_window_belongs_to_the_day_on_which_it_opens() {
        let nights = berlin(&["Mon-Fri 22:00-06:00"], "").unwrap();
        // 20 March 2026 is a Friday, and Berlin is an hour ahead.
        for (time, is_open) in [("20T20:59", false), ("20T21:00", true), ("21T04:59", true), ("21T05:00", false)] {
            assert_eq!(nights.is_open_at(at(&format!("2026-03-{time}"))), is_open, "{time}");
        }
        assert!(!nights.is_open_at(at("2026-03-23T02:00")), "the night from Sunday to Monday");
        assert_eq!(nights.next_opening(at("2026-03-21T05:00")), Some(at("2026-03-23T21:00")));
        let joined = berlin(&["mon - friday 22:00 - 6:00", "Sat, Sun"], "").unwrap();
        assert_eq!(joined.next_closing(at("2026-03-20T21:00")), Some(at("2026-03-22T23:00")));
        assert_eq!(berlin(&["Fri-Thu"], "").unwrap().next_closing(at("2026-03-20T21:00")), None);
    }

    #[test]
    fn windows_schedules_and_months_follow_daylight_saving() {
        let times = berlin(&["22:00-06:00"], "30 2 * * *").unwrap();
        assert_eq!(times.next_closing(at("2026-03-28T21:00")), Some(at("2026-03-29T04:00")));
        assert_eq!(times.next_closing(at("2026-10-24T20:00")), Some(at("2026-10-25T05:00")));
        assert_eq!(times.next_start(at("2026-03-28T12:00")), Some(at("2026-03-29T01:30")), "02:30 is skipped");
        assert_eq!(times.last_start(at("2026-07-01T00:30")), Some(at("2026-07-01T00:30")));
        assert_eq!(times.last_start(at("2026-07-01T00:29")), Some(at("2026-06-30T00:30")));
        assert_eq!(times.next_month(at("2026-03-02T00:00")), Some(at("2026-03-31T22:00")));
        assert_eq!(times.month(at("2026-03-31T22:00")), times.month(at("2026-03-31T21:59")) + 1);
    }

    #[test]
    fn what_can_not_be_read_is_named() {
        for bad in ["", "22-06", "22:00", "25:00-01:00", "10:60-11:00", "08:00-08:00", "Mo", "Mon-", "Mön 1:00-2:00"] {
            assert!(berlin(&[bad], "").unwrap_err().contains(&format!("{bad:?}")), "{bad}");
        }
        assert!(berlin(&[], "nightly").unwrap_err().contains("five fields"));
        assert!(berlin(&[], "0 0 31 2 *").unwrap_err().contains("no date"));
        let lost = PlacementPolicy { time_zone: "Mars/Olympus".into(), ..PlacementPolicy::default() };
        assert!(Windows::parse(&lost).unwrap_err().contains("IANA"));
    }
}
