//! Periods and dates in the fields of governed kinds, as users type them and as responses show them.

use std::time::Duration;

use base::config::Period;
use model::ModelError;
use protocol::Timestamp;

use crate::invalid;

/// The longest period: ten years.
const LONGEST: u64 = 3660 * DAY;

const DAY: u64 = 86_400;

/// Parses a period such as `14d` or `2 weeks` into seconds. A month has 30 days. An empty text and `0` mean zero.
///
/// # Errors
/// `ModelError::Invalid`, naming `field`.
pub fn read_period(field: &str, text: &str) -> Result<u64, ModelError> {
    let period = match text.to_ascii_lowercase().parse() {
        Ok(Period(period)) => (period.subsec_millis() == 0).then_some(period.as_secs()),
        Err(_) => matches!(text.trim(), "" | "0").then_some(0),
    };
    period.filter(|seconds| *seconds <= LONGEST).ok_or_else(|| {
        invalid(format!(
            "{field} must be a number with s, min, h, d, w, mo or y, such as 14d or 1h30m, of ten years at most, not {text:?}"
        ))
    })
}

/// Parses a period after which something is deleted. `3m` is rejected, because a user who means months would keep only
/// minutes.
///
/// # Errors
/// `ModelError::Invalid`, naming `field`.
pub fn read_retention_period(field: &str, text: &str) -> Result<u64, ModelError> {
    let (seconds, lower) = (read_period(field, text)?, text.to_ascii_lowercase());
    let has_unit = |unit: &str| lower.split(|c: char| !c.is_ascii_alphabetic()).any(|word| word == unit);
    if seconds > 0 && has_unit("m") && !has_unit("h") {
        let number = lower.split('m').next().unwrap_or_default().trim();
        let choices = format!("write {number}mo for months, or {number}min for minutes");
        return Err(invalid(format!("{field} {text:?} is ambiguous in a rule that deletes: {choices}")));
    }
    Ok(seconds)
}

/// The reverse of [`read_retention_period`].
#[must_use]
pub fn show_retention_period(seconds: u64) -> String {
    show_period(seconds).replace('m', "min")
}

/// A period in its largest unit.
#[must_use]
pub fn show_period(seconds: u64) -> String {
    if seconds == 0 { "0".to_owned() } else { Period(Duration::from_secs(seconds)).to_string() }
}

/// Reads a day, which begins at midnight UTC, or a time of RFC 3339.
///
/// # Errors
/// `ModelError::Invalid`, naming `field`.
pub fn read_date(field: &str, text: &str) -> Result<Timestamp, ModelError> {
    let at = api_types::utc::parse_day_or_time(text.trim());
    at.map(|at| Timestamp(at.as_secs() * 1000)).ok_or_else(|| {
        invalid(format!(
            "{field} must be a day such as 2027-02-01, or a time such as 2027-02-01T18:00:00Z, not {text:?}"
        ))
    })
}

/// The reverse of [`read_date`].
#[must_use]
pub fn show_date(at: Timestamp) -> String {
    let text: String = api_types::time(at).to_string().chars().take(19).collect();
    text.strip_suffix("T00:00:00").map_or_else(|| format!("{text}Z"), str::to_owned)
}

#[cfg(test)]
mod tests {

    use base::typed_period::spell_period;

    use super::*;

    #[test]
    fn a_period_that_deletes_is_never_ambiguous() {
        for (typed, shown, spelled) in [
            ("3mo", "90d", "90 days"),
            ("6 Months", "180d", "180 days"),
            ("2w", "14d", "14 days"),
            ("1y", "365d", "365 days"),
            ("1 day", "1d", "1 day"),
            ("36h", "36h", "36 hours"),
            ("1h30m", "90min", "90 minutes"),
            ("3min", "3min", "3 minutes"),
            ("180s", "3min", "3 minutes"),
        ] {
            let seconds = read_retention_period("pushed_within", typed).unwrap();
            assert_eq!((show_retention_period(seconds).as_str(), spell_period(seconds).as_str()), (shown, spelled));
        }
        for typed in ["3m", "3M", " 3 m ", "1y3m"] {
            assert!(read_retention_period("pushed_within", typed).unwrap_err().to_string().contains("3mo for months"));
        }
        assert!(
            ["3ms", "mo", "11y", "1.500w", "99999999999999999w"].iter().all(|bad| read_period("grace", bad).is_err())
        );
    }

    #[test]
    fn what_is_typed_has_one_spelling() {
        for (typed, shown) in [("", "0"), ("0s", "0"), ("48H", "2d"), (" 90 m", "90m")] {
            assert_eq!(show_period(read_period("grace", typed).unwrap()), shown);
        }
        for (typed, shown) in [("2027-02-01", "2027-02-01"), ("2027-02-01 01:30:00+01:00", "2027-02-01T00:30:00Z")] {
            assert_eq!(show_date(read_date("until", typed).unwrap()), shown);
        }
        assert!(["14", "5ms", "-1d", "9999d"].iter().all(|bad| read_period("grace", bad).is_err()));
        assert!(["", "01.02.2027", "2027-02-30", "1960-01-01"].iter().all(|bad| read_date("until", bad).is_err()));
    }
}
