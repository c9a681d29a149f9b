//! The timing of scheduled jobs: never, at an interval, or by cron fields in UTC.

use std::time::Duration;

use api_types::utc;
use base::config::Period;
use croner::Cron;
use croner::parser::{CronParser, Seconds, Year};
use protocol::Timestamp;
use protocol::io::Clock;
use serde::{Deserialize, Serialize};

use crate::JobError;

/// Overdue jobs wait this long after the start of the node, which then serves clients and has found the other sites.
const SOON: Duration = Duration::from_secs(60);

/// The longest cron text. One that names every value of every field has 530 characters.
const MAX_CRON: usize = 1024;

const CRON_FORM: &str = "five fields of cron (minute hour day month weekday), such as \"30 2 * * MON-FRI\", or six with \
    seconds first";

const MONTHS: [&str; 12] = ["JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC"];
const WEEKDAYS: [&str; 7] = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"];

/// The timing of a schedule's jobs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum JobTiming {
    /// Never.
    Off,
    /// This long after the previous one ended.
    Every(Duration),
    /// At the times of this cron text, which is kept as it was written.
    Cron(String),
}

/// The start time of the next job. Intervals use the monotonic clock, so setting the time does not affect them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Due {
    #[default]
    Never,
    Monotonic(Duration),
    At(Timestamp),
}

impl Due {
    pub(super) fn has_come(self, clock: &dyn Clock) -> bool {
        match self {
            Self::Never => false,
            Self::Monotonic(at) => at <= clock.monotonic(),
            Self::At(at) => at <= clock.now(),
        }
    }

    pub(super) fn time(self, clock: &dyn Clock) -> Option<Timestamp> {
        match self {
            Self::Never => None,
            Self::Monotonic(at) => Some(clock.now().plus(at.saturating_sub(clock.monotonic()))),
            Self::At(at) => Some(at),
        }
    }
}

impl JobTiming {
    /// Reads a cron text.
    ///
    /// # Errors
    /// [`JobError::Invalid`].
    pub fn cron(text: &str) -> Result<Self, JobError> {
        parse_cron(text).map(|_| Self::Cron(text.into())).ok_or_else(|| JobError::Invalid(cron_fault(text)))
    }

    /// The next start, counted from now.
    pub(super) fn next(&self, clock: &dyn Clock) -> Due {
        match self {
            Self::Off => Due::Never,
            Self::Every(period) => Due::Monotonic(clock.monotonic().saturating_add(*period)),
            Self::Cron(text) => next_match(text, clock.now()).map_or(Due::Never, Due::At),
        }
    }

    /// The first time after `last` that a cron text matches.
    #[must_use]
    pub fn first_match_after(&self, last: Timestamp) -> Option<Timestamp> {
        if let Self::Cron(text) = self { next_match(text, last) } else { None }
    }

    /// Whether this is a cron text that matches no time after `now`, such as 31 February.
    #[must_use]
    pub fn never_matches(&self, now: Timestamp) -> bool {
        matches!(self, Self::Cron(text) if next_match(text, now).is_none())
    }

    /// The first time of a cron text after `at`.
    #[must_use]
    pub fn cron_after(&self, at: Timestamp) -> Option<Timestamp> {
        let Self::Cron(text) = self else { return None };
        next_match(text, at)
    }

    /// The last time of a cron text up to `at`.
    #[must_use]
    pub fn cron_up_to(&self, at: Timestamp) -> Option<Timestamp> {
        let Self::Cron(text) = self else { return None };
        let at = utc::to_civil(whole_seconds(at))?;
        utc::from_civil(parse_cron(text)?.find_previous_occurrence(&at, true).ok()?)
    }

    /// Brings `due` forward if the clock was set back after it was calculated.
    pub(super) fn corrected(&self, due: Due, clock: &dyn Clock) -> Due {
        if let Due::At(planned) = due
            && let Due::At(next) = self.next(clock)
        {
            return Due::At(planned.min(next));
        }
        due
    }

    /// The first start in a new process. All starts that were missed since `last` become one.
    pub(super) fn first(&self, last: Option<Timestamp>, clock: &dyn Clock) -> Due {
        let after = |wait| Due::Monotonic(clock.monotonic().saturating_add(wait));
        match self {
            Self::Off => Due::Never,
            Self::Every(period) => {
                let left = last.map_or(Duration::ZERO, |last| period.saturating_sub(clock.now().since(last)));
                after(left.max(SOON.min(*period)))
            }
            Self::Cron(text) => match next_match(text, last.unwrap_or_default().min(clock.now())) {
                Some(missed) if missed <= clock.now() => after(SOON),
                next => next.map_or(Due::Never, Due::At),
            },
        }
    }
}

impl TryFrom<String> for JobTiming {
    type Error = JobError;

    fn try_from(text: String) -> Result<Self, JobError> {
        match text.parse() {
            _ if text == "off" => Ok(Self::Off),
            Ok(Period(period)) if period >= Duration::from_secs(1) => Ok(Self::Every(period)),
            Ok(_) => Err(JobError::Invalid("the shortest interval is 1s".into())),
            Err(_) => Self::cron(&text)
                .map_err(|_| JobError::Invalid(format!("a schedule is off, an interval such as 12h, or {CRON_FORM}"))),
        }
    }
}

impl From<JobTiming> for String {
    fn from(timing: JobTiming) -> Self {
        match timing {
            JobTiming::Off => "off".into(),
            JobTiming::Every(period) => Period(period).to_string(),
            JobTiming::Cron(text) => text,
        }
    }
}

/// A cron text of five fields as one of six, which Harbor's clients expect. Any other text stays.
#[must_use]
pub fn with_seconds(cron: &str) -> String {
    if cron.split_ascii_whitespace().count() == 5 { format!("0 {cron}") } else { cron.to_owned() }
}

/// Numbers, names of months and weekdays, lists, ranges and steps; `?` means `*`. The library's extensions are refused.
fn parse_cron(text: &str) -> Option<Cron> {
    if text.len() > MAX_CRON {
        return None;
    }
    let text = with_seconds(text).replace('?', "*").to_ascii_uppercase();
    let fields: Vec<_> = text.split_ascii_whitespace().collect();
    let names: [&[&str]; 6] = [&[], &[], &[], &[], &MONTHS, &WEEKDAYS];
    let is_known = |(field, names): (&&str, &[&str])| {
        let is_number = |value: &str| value.bytes().all(|byte| byte.is_ascii_digit() || byte == b'*');
        field.split([',', '-', '/']).all(|value| is_number(value) || names.contains(&value))
    };
    if !fields.iter().zip(names).all(is_known) {
        return None;
    }
    // As in classic cron: day and weekday are alternatives only when neither starts with a star.
    let both = fields.get(3)?.starts_with('*') || fields.get(5)?.starts_with('*');
    let parser = CronParser::builder().seconds(Seconds::Required).year(Year::Disallowed);
    parser.sloppy_ranges(true).dom_and_dow(both).build().parse(&text).ok()
}

/// Names the first field that is refused by itself, or else the form of a cron text.
fn cron_fault(text: &str) -> String {
    const NAMES: [&str; 6] = ["second", "minute", "hour", "day", "month", "weekday"];
    let text = with_seconds(text);
    let fields: Vec<_> = text.split_ascii_whitespace().collect();
    let is_bad = |at: &usize| {
        let mut alone = ["*"; 6];
        alone[*at] = fields[*at];
        parse_cron(&alone.join(" ")).is_none()
    };
    match (0..6).filter(|_| fields.len() == 6 && text.len() <= MAX_CRON).find(is_bad) {
        Some(at) => format!("not valid cron: the {} can't be {:?}", NAMES[at], fields[at]),
        None => format!("not {CRON_FORM}"),
    }
}

fn next_match(text: &str, after: Timestamp) -> Option<Timestamp> {
    let after = utc::to_civil(whole_seconds(after))?;
    utc::from_civil(parse_cron(text)?.find_next_occurrence(&after, false).ok()?)
}

const fn whole_seconds(at: Timestamp) -> Timestamp {
    Timestamp(at.as_secs() * 1000)
}

#[cfg(test)]
mod tests {

    use base::os::stepped::Stepped;
    use proptest::prelude::*;

    use super::*;

    const DAY: u64 = 86_400;

    #[test]
    fn a_cron_text_gives_its_next_time() {
        // Wednesday, 18 March 2026, 10:30:15 UTC.
        let now = 1_773_829_815;
        let midnight = |days: u64| Some((now / DAY + days) * DAY);
        for (text, next) in [
            ("0 0 * * * *", Some(now - 15 + 1800)),
            ("0 0 0 * * *", midnight(1)),
            ("0 0 0 * * 0", midnight(4)),
            ("0 0 0 ? * 7", midnight(4)),
            ("*/20 * * * * *", Some(now + 5)),
            ("7/10 ? ? ? ? ?", Some(now + 2)),
            ("*/99 * * * * *", Some(now + 45)),
            (" 16\t30 10 18 03 * ", Some(now + 1)),
            ("15 30 10 18 3 *", Some(now + 365 * DAY)),
            ("0 0 0 1 * 5", midnight(2)),
            ("0 0 0 */2 * 5", midnight(9)),
            ("0 0 * * *", midnight(1)),
            ("0 0 * * sun", midnight(4)),
            ("0 0 0 * * MON-FRI", midnight(1)),
            ("0 0 0 ? * Sat-Sun", midnight(3)),
            ("0 0 0 * * SUN-TUE", midnight(4)),
            ("0 0 0 1 JAN,APR *", midnight(14)),
            ("0 0 0 29 2 *", midnight(713)),
            ("0 0 0 31 2 *", None),
        ] {
            assert_eq!(String::from(JobTiming::try_from(text.to_owned()).unwrap()), text);
            assert_eq!(next_match(text, Timestamp(now * 1000)).map(Timestamp::as_secs), next, "{text}");
        }
        for bad in [
            "",
            "0s",
            "5",
            "* * * *",
            "* * * * * * *",
            "0 0 0 * MON *",
            "0 0 0 * JAN1 *",
            "0 0 0 L * *",
            "0 0 0 * * FRI#2",
            "60 * * * * *",
            "* * * 0 * *",
            "* * * * * 8",
            "5-1 * * * * *",
            "*/0 * * * * *",
            "+1 * * * * *",
        ] {
            assert!(JobTiming::try_from(bad.to_owned()).is_err(), "{bad}");
        }
        assert_eq!(cron_fault("0 25 * * *"), "not valid cron: the hour can't be \"25\"");
    }

    #[test]
    fn a_schedule_goes_on_over_a_restart() {
        // 22:13:20 UTC.
        let clock = Stepped::default();
        for (text, age, wait) in [
            ("30d", None, 60),
            ("30d", Some(29 * DAY), DAY),
            ("30d", Some(400 * DAY), 60),
            ("5s", None, 5),
            ("0 0 0 * * *", Some(3600), 6400),
            ("0 0 0 * * *", Some(4 * DAY), 60),
        ] {
            let last = age.map(|age| Timestamp(clock.now().0 - age * 1000));
            let due = JobTiming::try_from(text.to_owned()).unwrap().first(last, &clock);
            assert_eq!(due.time(&clock).unwrap().since(clock.now()).as_secs(), wait, "{text} {age:?}");
        }
        for due in [JobTiming::Off.first(None, &clock), JobTiming::Off.next(&clock)] {
            assert_eq!((due, due.has_come(&clock)), (Due::Never, false));
        }
        assert!(!Due::At(Timestamp(clock.now().0 + 1)).has_come(&clock), "not a millisecond early");
    }

    #[test]
    fn a_clock_that_was_ahead_does_not_stall_a_cron_schedule() {
        let (clock, daily) = (Stepped::default(), JobTiming::cron("0 0 0 * * *").unwrap());
        let ahead = clock.now().plus(Duration::from_secs(400 * DAY));
        assert_eq!(daily.first(Some(ahead), &clock), daily.next(&clock));
        assert_eq!(daily.corrected(Due::At(ahead), &clock), daily.next(&clock));
        assert!(daily.corrected(Due::At(clock.now()), &clock).has_come(&clock));
    }

    proptest! {
        #[test]
        fn no_text_causes_a_panic(text in "(([-*/,0-9?a]|SUN|DEC){1,3} ){5,7}", after in 0..1_u64 << 45) {
            prop_assert!(next_match(&text, Timestamp(after)).is_none_or(|next| next.0 > after));
        }
    }
}
