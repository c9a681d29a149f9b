//! Sizes and periods as people write them: `64MiB`, `24h`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A number of bytes: a number with `B`, `KiB`, `MiB`, `GiB` or `TiB`. Read as other programs write it, too: `64Mi`, `64MB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// A length of time: numbers with units, the largest first: `30d`, `1h30m`, `2 weeks`. A month has 30 days.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Period(pub Duration);

/// An error in a size or a period.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    /// No number, no unit, or another unit.
    #[error("write a number and one of {0}, for example {1}")]
    Form(&'static str, &'static str),
    /// More than two digits after the point.
    #[error("write at most two digits after the point: three mean thousands in some countries")]
    Decimals,
    /// The number is too large.
    #[error("the number is too large")]
    TooLarge,
}

/// The accepted units, in any case: the same with and without the B, and powers of 1000.
const READ: [(&str, u64); 19] = [
    ("b", 1),
    ("k", 1000),
    ("kb", 1000),
    ("ki", 1 << 10),
    ("kib", 1 << 10),
    ("m", 1_000_000),
    ("mb", 1_000_000),
    ("mi", 1 << 20),
    ("mib", 1 << 20),
    ("g", 1_000_000_000),
    ("gb", 1_000_000_000),
    ("gi", 1 << 30),
    ("gib", 1 << 30),
    ("t", 1_000_000_000_000),
    ("tb", 1_000_000_000_000),
    ("ti", 1 << 40),
    ("tib", 1 << 40),
    ("pi", 1 << 50),
    ("pib", 1 << 50),
];
const PERIODS: [(&str, u64); 5] = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];

const DAY: u64 = 86_400_000;
/// The accepted units of time in milliseconds, each with its spellings.
const READ_PERIODS: [(u64, &[&str]); 8] = [
    (365 * DAY, &["y", "year", "years"]),
    (30 * DAY, &["mo", "month", "months"]),
    (7 * DAY, &["w", "week", "weeks"]),
    (DAY, &["d", "day", "days"]),
    (3_600_000, &["h", "hour", "hours"]),
    (60_000, &["m", "min", "mins", "minute", "minutes"]),
    (1000, &["s", "sec", "second", "seconds"]),
    (1, &["ms"]),
];

const SIZE_FORM: UnitError = UnitError::Form("B, KiB, MiB, GiB, TiB", "64MiB or 1.5GiB");
const PERIOD_FORM: UnitError = UnitError::Form("ms, s, m, h, d, w, mo, y", "24h or 1h30m");

/// The first number of a text, its unit, and the rest.
fn split(text: &str) -> (&str, &str, &str) {
    let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (unit, rest) = rest.split_at(rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len()));
    (number, unit.trim(), rest)
}

/// A decimal number times `scale`, rounded down; `form` if it is not a number.
fn scaled(number: &str, scale: u64, form: UnitError) -> Result<u64, UnitError> {
    let (whole, decimals) = number.split_once('.').unwrap_or((number, "0"));
    let divisor = match decimals.len() {
        _ if whole.is_empty() || decimals.is_empty() || decimals.contains('.') => return Err(form),
        1 => 10,
        2 => 100,
        _ => return Err(UnitError::Decimals),
    };
    let product = format!("{whole}{decimals}").parse::<u128>().ok().and_then(|digits| digits.checked_mul(scale.into()));
    product.and_then(|product| u64::try_from(product / divisor).ok()).ok_or(UnitError::TooLarge)
}

fn show(value: u64, units: &[(&str, u64)]) -> String {
    units
        .iter()
        .find(|(_, scale)| value != 0 && value.is_multiple_of(*scale))
        .or(units.last())
        .map_or_else(|| value.to_string(), |(name, scale)| format!("{}{name}", value / scale))
}

impl FromStr for ByteSize {
    type Err = UnitError;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let (number, unit, rest) = split(s.trim());
        let known = READ.iter().find(|(name, _)| rest.is_empty() && name.eq_ignore_ascii_case(unit));
        scaled(number, known.ok_or(SIZE_FORM)?.1, SIZE_FORM).map(Self)
    }
}

impl FromStr for Period {
    type Err = UnitError;

    fn from_str(s: &str) -> Result<Self, Self::Err> {
        let (mut text, mut total, mut previous) = (s.trim(), 0_u64, u64::MAX);
        loop {
            let (number, unit, rest) = split(text);
            let known = READ_PERIODS.iter().find(|(scale, names)| *scale < previous && names.contains(&unit));
            let scale = known.ok_or(PERIOD_FORM)?.0;
            total = total.checked_add(scaled(number, scale, PERIOD_FORM)?).ok_or(UnitError::TooLarge)?;
            if rest.is_empty() {
                return Ok(Self(Duration::from_millis(total)));
            }
            (text, previous) = (rest, scale);
        }
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&crate::typed_size::show_size(self.0))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&show(u64::try_from(self.0.as_millis()).unwrap_or(u64::MAX), &PERIODS))
    }
}

macro_rules! as_text {
    ($name:ident, $describe:literal, $pattern:literal) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
            }
        }
        impl JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }
            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string", "description": $describe, "pattern": $pattern })
            }
        }
    };
}

as_text!(ByteSize, "A number of bytes, for example 64MiB", "^[0-9]+([.][0-9]{1,2})? ?([KkMmGgTtPp][Ii]?[Bb]?|[Bb])$");
as_text!(Period, "A length of time, for example 24h", "^([0-9]+([.][0-9]{1,2})? ?[a-z]+ ?)+$");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_can_be_read_again() {
        for text in ["0B", "1B", "64MiB", "3TiB", "1500KiB", "20GB"] {
            assert_eq!(text.parse::<ByteSize>().unwrap().to_string(), text);
        }
        for text in ["0ms", "15s", "90s", "24h", "30d", "1500ms"] {
            let period: Period = text.parse().unwrap();
            assert_eq!(period.to_string().parse::<Period>().unwrap(), period);
        }
    }

    #[test]
    fn sizes_are_read_as_other_programs_write_them() {
        for (text, size) in [
            ("64Mi", 64 << 20),
            ("64mib", 64 << 20),
            ("64M", 64_000_000),
            ("2 GB", 2_000_000_000),
            ("7b", 7),
            ("1.5GiB", 3 << 29),
        ] {
            assert_eq!(text.parse::<ByteSize>(), Ok(ByteSize(size)), "{text}");
        }
    }

    #[test]
    fn periods_are_read_as_other_programs_write_them() {
        for (text, same) in [("1h30m", "90m"), ("1.5h", "90m"), ("2w", "14d"), ("1 day 12h ", "36h"), ("1h0m0s", "1h")]
        {
            assert_eq!(text.parse::<Period>().unwrap().to_string(), same, "{text}");
        }
        for bad in ["", "h", "1h30", "30m1h", "1h1h", "3M", "-1h", "1..h", "0 3 * * *", "1東", "99999999999999y"] {
            assert!(bad.parse::<Period>().is_err(), "{bad}");
        }
    }

    #[test]
    fn other_texts_are_refused_with_an_example() {
        for bad in ["", "64", "MiB", "-1MiB", "1.500GiB", "1,5GiB", "1.GiB", "1G1M", "64xb", "99999999999TiB"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad}");
        }
        assert!("5".parse::<Period>().unwrap_err().to_string().contains("24h"));
    }
}
