//! Periods and dates in the fields of governed kinds, as people type them and as answers show them. No state.

use std::time::Duration;

use ground::config::Period;
use protocol::Timestamp;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::invalid;
use crate::directory::DirectoryError;

/// The longest period: ten years.
const LONGEST: u64 = 3660 * 86_400;

/// Reads a period such as `14d` as seconds. Nothing and `0` are no time.
///
/// # Errors
/// [`DirectoryError::Invalid`], naming `field`.
pub fn read_period(field: &str, text: &str) -> Result<u64, DirectoryError> {
    let period = match text.trim() {
        "" | "0" => Some(0),
        text => text
            .to_ascii_lowercase()
            .parse::<Period>()
            .ok()
            .filter(|it| it.0.subsec_millis() == 0)
            .map(|it| it.0.as_secs()),
    };
    period.filter(|seconds| *seconds <= LONGEST).ok_or_else(|| {
        invalid(format!("{field} must be a number with s, m, h or d, such as 14d, of ten years at most, not {text:?}"))
    })
}

/// A period in its largest unit.
#[must_use]
pub fn show_period(seconds: u64) -> String {
    if seconds == 0 { "0".to_owned() } else { Period(Duration::from_secs(seconds)).to_string() }
}

/// Reads a day, which begins at midnight UTC, or a time of RFC 3339.
///
/// # Errors
/// [`DirectoryError::Invalid`], naming `field`.
pub fn read_date(field: &str, text: &str) -> Result<Timestamp, DirectoryError> {
    let whole = text.trim().to_ascii_uppercase().replacen(' ', "T", 1);
    let whole = if whole.len() == 10 { format!("{whole}T00:00:00Z") } else { whole };
    let seconds = OffsetDateTime::parse(&whole, &Rfc3339).ok().and_then(|at| u64::try_from(at.unix_timestamp()).ok());
    seconds.map(|seconds| Timestamp(seconds * 1000)).ok_or_else(|| {
        invalid(format!(
            "{field} must be a day such as 2027-02-01, or a time such as 2027-02-01T18:00:00Z, not {text:?}"
        ))
    })
}

/// The reverse of [`read_date`].
#[must_use]
pub fn show_date(at: Timestamp) -> String {
    let text: String = wire::time(at).to_string().chars().take(19).collect();
    text.strip_suffix("T00:00:00").map_or_else(|| format!("{text}Z"), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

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
