//! Parses the time of a theft: a duration, a date, or a Unix timestamp.

use api_types::utc;
use base::config::Period;
use protocol::Timestamp;
use site::LIKELY_SECONDS;

use crate::Session;
use crate::failure::{Code, Failure};
use crate::format::moment;

/// Reads `--since`, and warns of what it had to assume.
pub(super) fn read(session: &mut Session<'_>, text: Option<&str>) -> Result<Option<Timestamp>, Failure> {
    let Some(text) = text else { return Ok(None) };
    let (at, assumed) = parse(text.trim(), session.host.clock.now()).ok_or_else(|| {
        Failure::new(Code::Usage, format!("{text:?} is not a valid time"))
            .next("--since 2h, --since '3 days ago' or --since '2026-01-31 18:00+01:00'")
    })?;
    if let Some(assumed) = assumed {
        session.terminal.warn(&format!("--since {text} is read as {assumed}: {}", moment(at)));
    }
    Ok(Some(at))
}

fn parse(text: &str, now: Timestamp) -> Option<(Timestamp, Option<&'static str>)> {
    match text.parse::<u64>() {
        Ok(number) if LIKELY_SECONDS.contains(&number) => Some((Timestamp(number * 1000), Some("seconds since 1970"))),
        Ok(number) => Some((Timestamp(number), (number < LIKELY_SECONDS.start).then_some("milliseconds since 1970"))),
        Err(_) if text == "now" => Some((now, None)),
        Err(_) => date(text).or_else(|| Some((ago(text, now)?, None))),
    }
}

/// A day, then optionally a time with or without seconds, then optionally a zone.
fn date(text: &str) -> Option<(Timestamp, Option<&'static str>)> {
    let text = text.to_ascii_uppercase().replace("UTC", "Z");
    let (day, rest) = text.split_at_checked(10)?;
    let rest = rest.trim_start_matches('T').replace(' ', "");
    let midnight = if rest.starts_with(|c: char| c.is_ascii_digit()) { "" } else { "00:00" };
    let time = format!("{day}T{midnight}{rest}");
    match utc::parse(&time) {
        Some(at) => Some((at, None)),
        None => Some((utc::parse(&format!("{time}Z"))?, Some("UTC"))),
    }
}

/// The time that `90m`, `1d 12h` or `2 hours ago` means.
fn ago(text: &str, now: Timestamp) -> Option<Timestamp> {
    let Period(period) = text.strip_suffix("ago").unwrap_or(text).parse().ok()?;
    now.0.checked_sub(period.as_millis().try_into().ok()?).map(Timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_as_typed_and_assumptions_are_named() {
        let now = Timestamp(1_800_000_000_000);
        for (text, expected, assumed) in [
            ("now", "2027-01-15T08:00:00Z", None),
            ("90m", "2027-01-15T06:30:00Z", None),
            ("2 hours ago", "2027-01-15T06:00:00Z", None),
            ("1.5h", "2027-01-15T06:30:00Z", None),
            ("1d 12h", "2027-01-13T20:00:00Z", None),
            ("2027-01-10", "2027-01-10T00:00:00Z", Some("UTC")),
            ("2027-01-10 18:30", "2027-01-10T18:30:00Z", Some("UTC")),
            ("2027-01-10 18:30 UTC", "2027-01-10T18:30:00Z", None),
            ("2027-01-10 18:30+01:00", "2027-01-10T17:30:00Z", None),
            ("2027-01-10 18:30:05 -0500", "2027-01-10T23:30:05Z", None),
            ("2027-01-10T18:30:05.250Z", "2027-01-10T18:30:05Z", None),
            ("1800000000000", "2027-01-15T08:00:00Z", None),
            ("1800000000", "2027-01-15T08:00:00Z", Some("seconds since 1970")),
            ("2", "1970-01-01T00:00:00Z", Some("milliseconds since 1970")),
        ] {
            let read = parse(text, now).map(|(at, assumed)| (moment(at), assumed));
            assert_eq!(read, Some((expected.to_owned(), assumed)), "{text}");
        }
        for text in ["", "ago", "h", "2h30", "9999999999999999w", "2027-13-01", "2027-01-10 1", "東京東京"] {
            assert_eq!(parse(text, now), None, "{text}");
        }
    }
}
