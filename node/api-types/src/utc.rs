//! Converts between timestamps, the calendar in UTC, and the text of RFC 3339.
//!
//! The conversions use civil times, because `jiff::Timestamp` ends a day before `9999-12-31`, which often stands for "never".

use std::time::Duration;

use jiff::SignedDuration;
use jiff::civil::DateTime;
use jiff::fmt::temporal::Pieces;
use protocol::Timestamp;

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// The date and time of a timestamp; `None` after the year 9999.
pub fn to_civil(at: Timestamp) -> Option<DateTime> {
    EPOCH.checked_add(Duration::from_millis(at.0)).ok()
}

/// The timestamp of a date and time; `None` before 1970.
pub fn from_civil(at: DateTime) -> Option<Timestamp> {
    u64::try_from(at.duration_since(EPOCH).as_millis()).ok().map(Timestamp)
}

/// Parses a time with its offset into milliseconds since 1970, which are negative for an earlier time.
pub fn parse_millis(text: &str) -> Option<i64> {
    let pieces = Pieces::parse(text).ok()?;
    let local = DateTime::from_parts(pieces.date(), pieces.time()?);
    let offset = SignedDuration::from_secs(pieces.to_numeric_offset()?.seconds().into());
    i64::try_from((local.duration_since(EPOCH) - offset).as_millis()).ok()
}

/// Parses a time with its offset; `None` before 1970.
pub fn parse(text: &str) -> Option<Timestamp> {
    u64::try_from(parse_millis(text)?).ok().map(Timestamp)
}

/// Like [`parse`], but also accepts a day, which begins at midnight UTC.
pub fn parse_day_or_time(text: &str) -> Option<Timestamp> {
    parse(text).or_else(|| parse(&format!("{text}T00:00:00Z")))
}

/// Formats a time in whole seconds: `2026-11-23T10:00:00Z`. A time after the year 9999 is shown as its number.
pub fn format(at: Timestamp) -> String {
    to_civil(at).map_or_else(|| at.to_string(), |civil| format!("{civil:.0}Z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_other_programs_write_them() {
        for (text, millis) in [
            ("2027-01-15T08:00:00Z", Some(1_800_000_000_000)),
            ("2027-01-15t08:00:00z", Some(1_800_000_000_000)),
            ("2027-01-15 09:30:00+01:30", Some(1_800_000_000_000)),
            ("2027-01-15T08:00:00.123456789-00:00", Some(1_800_000_000_123)),
            ("9999-12-31T23:59:59Z", Some(253_402_300_799_000)),
            ("0001-01-01T00:00:00.000Z", Some(-62_135_596_800_000)),
            ("2027-01-15T08:00:00", None),
            ("2027-01-15", None),
            ("2027-02-30T08:00:00Z", None),
        ] {
            assert_eq!(parse_millis(text), millis, "{text}");
        }
        assert_eq!(parse("1969-12-31T23:59:59Z"), None);
        assert_eq!(parse_day_or_time("1970-01-02"), Some(Timestamp(86_400_000)));
    }

    #[test]
    fn times_are_written_up_to_the_end_of_the_calendar() {
        assert_eq!(format(Timestamp(1_800_000_000_999)), "2027-01-15T08:00:00Z");
        assert_eq!(format(Timestamp(253_402_300_799_000)), "9999-12-31T23:59:59Z");
        assert_eq!(format(Timestamp(253_402_300_800_000)), "253402300800.000");
        assert_eq!(crate::time(Timestamp(1_800_000_000_000)).to_string(), "2027-01-15T08:00:00.000Z");
    }
}
