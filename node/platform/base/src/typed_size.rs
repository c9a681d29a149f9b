//! Sizes and rates as users type them.

use crate::config::ByteSize;

/// A number of bytes: `1500`, `10G`, `1.5 GB`, `512KiB`.
#[must_use]
pub fn read_size(text: &str) -> Option<u64> {
    text.trim().parse().ok().or_else(|| text.parse().ok().map(|ByteSize(size)| size))
}

/// Bytes per second: a size with or without `/s`, or bits as in `20Mbit/s`, `20Mb/s` and `20Mbps`.
#[must_use]
pub fn read_rate(text: &str) -> Option<u64> {
    let (text, lower) = (text.trim(), text.trim().to_ascii_lowercase());
    let per_second = lower.strip_suffix("/s").or_else(|| lower.strip_suffix("ps"));
    let amount = text.get(..per_second.unwrap_or(&lower).len())?.trim_end();
    let has_capital_prefix = amount.chars().any(|c| c.is_ascii_uppercase());
    let bits = match amount.to_ascii_lowercase().strip_suffix("bit") {
        Some(number) => Some(number.to_owned()),
        // `Mb/s` and `mbps` are bits; `mb/s`, typed without capitals, is a size.
        None if lower.ends_with("ps") || (per_second.is_some() && has_capital_prefix) => {
            amount.strip_suffix('b').map(str::to_owned)
        }
        None => None,
    };
    bits.map_or_else(|| read_size(amount), |bits| read_size(&bits).map(|bits| bits.div_ceil(8)))
}

/// A size in the unit in which it was probably typed.
#[must_use]
pub fn show_size(bytes: u64) -> String {
    let decimal = [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1000)];
    let binary = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    let exact = decimal.into_iter().chain(binary).filter(|(_, scale)| bytes > 0 && bytes.is_multiple_of(*scale));
    let (unit, scale) = exact.max_by_key(|(_, scale): &(&str, u64)| *scale).unwrap_or(("B", 1));
    format!("{}{unit}", bytes / scale)
}

/// A number of bytes: `1.2 GiB`.
#[must_use]
pub fn rounded_size(count: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let mut tenths = u128::from(count) * 10 / 1024;
    let mut unit = 0;
    while tenths >= 10_240 && unit + 1 < UNITS.len() {
        tenths /= 1024;
        unit += 1;
    }
    format!("{}.{} {}", tenths / 10, tenths % 10, UNITS[unit])
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn rates_are_read_in_bytes_and_in_bits() {
        for typed in ["2500000", "2.5MB", "2.5 MB/s", "2.5mb/s", "2.5MBps", "20Mbit/s", "20 mbit", "20Mbps", "20Mb/s"] {
            assert_eq!(read_rate(typed), Some(2_500_000), "{typed}");
        }
        assert!(["", "fast", "10MB/h", "-1", "1.500MB", "é/s"].iter().all(|bad| read_rate(bad).is_none()));
        assert_eq!([50_000_000_000, 10 << 20, 1001].map(show_size), ["50GB", "10MiB", "1001B"]);
    }
}
