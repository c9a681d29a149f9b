//! The windows and calendar months of a policy or a site, in its time zone. Pure.

use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use protocol::Timestamp;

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

/// The time windows in which a policy or a site may transfer.
#[derive(Clone, Debug)]
pub struct Calendar {
    windows: Vec<Window>,
    zone: TimeZone,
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

impl Calendar {
    /// Always open.
    pub(crate) const fn open() -> Self {
        Self { windows: Vec::new(), zone: TimeZone::UTC }
    }

    /// Parses windows and their time zone.
    ///
    /// # Errors
    /// A message for the user that describes the invalid value.
    pub fn parse<'a>(windows: impl IntoIterator<Item = &'a str>, zone: &str) -> Result<Self, String> {
        let zone = match zone.trim() {
            "" => TimeZone::UTC,
            name => TimeZone::get(name).ok().filter(|zone| !zone.is_unknown()).ok_or_else(|| {
                format!("time_zone must be the IANA name of a zone, such as Europe/Berlin or UTC, not {name:?}")
            })?,
        };
        let window = |text: &str| {
            Window::parse(text).ok_or_else(|| {
                format!(
                    "a window must be days, two different times or both, such as 22:00-06:00, \
                     \"Mon-Fri 22:00-06:00\" or Sat,Sun, not {text:?}"
                )
            })
        };
        let windows = windows.into_iter().map(window).collect::<Result<_, _>>()?;
        Ok(Self { windows, zone })
    }

    /// Whether it has any window.
    #[must_use]
    pub const fn has_windows(&self) -> bool {
        !self.windows.is_empty()
    }

    /// Whether transfers are allowed at this time. Without windows they always are.
    #[must_use]
    pub fn is_open_at(&self, now: Timestamp) -> bool {
        !self.has_windows() || self.periods(now, 2).iter().any(|(opens, closes)| (*opens..*closes).contains(&now))
    }

    /// Returns the next time after `now` from which both are open; `None` if their windows do not overlap.
    #[must_use]
    pub fn next_opening(&self, other: &Self, now: Timestamp) -> Option<Timestamp> {
        let [own, others] = [self, other].map(|it| {
            if it.has_windows() { it.periods(now, DAYS_AHEAD) } else { vec![(Timestamp(0), Timestamp(u64::MAX))] }
        });
        let mut shared = own.iter().flat_map(|one| others.iter().map(move |it| (one.0.max(it.0), one.1.min(it.1))));
        shared.find(|(opens, closes)| opens < closes && *opens > now).map(|(opens, _)| opens)
    }

    /// Returns the closing time of the window open at `now`, or else of the next one; `None` if none ever closes.
    #[cfg(test)]
    fn next_closing(&self, now: Timestamp) -> Option<Timestamp> {
        let periods = self.periods(now, DAYS_AHEAD);
        // Windows that cover the whole week have become one period.
        periods.iter().map(|(_, closes)| *closes).find(|closes| *closes > now).filter(|_| periods.len() > 1)
    }

    /// The number of the calendar month, counted from the year 0.
    #[must_use]
    pub fn month(&self, now: Timestamp) -> i32 {
        self.local(now).map_or(0, |at| i32::from(at.year()) * 12 + i32::from(at.month()))
    }

    /// Returns the start of the next calendar month.
    #[must_use]
    pub fn next_month(&self, now: Timestamp) -> Option<Timestamp> {
        self.instant(self.local(now)?.date().last_of_month(), MINUTES_OF_DAY)
    }

    fn local(&self, at: Timestamp) -> Option<DateTime> {
        Some(self.zone.to_datetime(to_jiff(at)?))
    }

    /// Returns the zone's wall-clock time as if it were UTC, because cron is calculated in UTC.
    #[must_use]
    pub fn wall_clock(&self, at: Timestamp) -> Option<Timestamp> {
        from_jiff(TimeZone::UTC.to_timestamp(self.local(at)?).ok()?)
    }

    /// The inverse of `wall_clock`. A time that daylight saving repeats has two instants; a skipped time moves an hour
    /// later.
    #[must_use]
    pub fn instants(&self, wall_clock: Timestamp) -> Option<[Timestamp; 2]> {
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

    fn berlin(windows: &[&str]) -> Result<Calendar, String> {
        Calendar::parse(windows.iter().copied(), "europe/berlin")
    }

    #[test]
    fn a_window_belongs_to_the_day_on_which_it_opens() {
        let nights = berlin(&["Mon-Fri 22:00-06:00"]).unwrap();
        // 20 March 2026 is a Friday, and Berlin is an hour ahead.
        for (time, is_open) in [("20T20:59", false), ("20T21:00", true), ("21T04:59", true), ("21T05:00", false)] {
            assert_eq!(nights.is_open_at(at(&format!("2026-03-{time}"))), is_open, "{time}");
        }
        assert!(!nights.is_open_at(at("2026-03-23T02:00")), "the night from Sunday to Monday");
        for (other, opens) in [(None, Some("23T21:00")), (Some("Wed"), Some("25T00:00")), (Some("9:00-17:00"), None)] {
            let found = nights.next_opening(&Calendar::parse(other, "").unwrap(), at("2026-03-21T05:00"));
            assert_eq!(found, opens.map(|time| at(&format!("2026-03-{time}"))), "{other:?}");
        }
        let joined = berlin(&["mon - friday 22:00 - 6:00", "Sat, Sun"]).unwrap();
        assert_eq!(joined.next_closing(at("2026-03-20T21:00")), Some(at("2026-03-22T23:00")));
        assert_eq!(berlin(&["Fri-Thu"]).unwrap().next_closing(at("2026-03-20T21:00")), None);
    }

    #[test]
    fn windows_and_months_follow_daylight_saving() {
        let times = berlin(&["22:00-06:00"]).unwrap();
        assert_eq!(times.next_closing(at("2026-03-28T21:00")), Some(at("2026-03-29T04:00")));
        assert_eq!(times.next_closing(at("2026-10-24T20:00")), Some(at("2026-10-25T05:00")));
        assert_eq!(times.next_month(at("2026-03-02T00:00")), Some(at("2026-03-31T22:00")));
        assert_eq!(times.month(at("2026-03-31T22:00")), times.month(at("2026-03-31T21:59")) + 1);
    }

    #[test]
    fn what_can_not_be_read_is_named() {
        for bad in ["", "22-06", "22:00", "25:00-01:00", "10:60-11:00", "08:00-08:00", "Mo", "Mon-", "Mön 1:00-2:00"] {
            assert!(berlin(&[bad]).unwrap_err().contains(&format!("{bad:?}")), "{bad}");
        }
        assert!(Calendar::parse(None, "Mars/Olympus").unwrap_err().contains("IANA"));
    }
}
