//! Lengths of time as messages show them. `Period` has the exact form that is read again.

use std::time::Duration;

/// A measured time, cut to its largest unit that leaves two or more: `4 s`, `90 min`.
#[must_use]
pub fn rounded_period(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..=1 if time.subsec_millis() > 0 => format!("{} ms", time.as_millis()),
        0..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        7200..=172_799 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// A setting in words, exactly, in days or a smaller unit: `90 days`.
#[must_use]
pub fn spell_period(seconds: u64) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let exact = units.into_iter().find(|(scale, _)| seconds > 0 && seconds.is_multiple_of(*scale));
    let (scale, name) = exact.unwrap_or((1, "second"));
    format!("{} {name}{}", seconds / scale, if seconds == scale { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_one_unit_and_no_fraction() {
        let times = [0, 250_000, 1_000_000, 1_500_000, 4_274_392, 5_400_000_000, 259_200_000_000];
        let shown = times.map(|micros| rounded_period(Duration::from_micros(micros)));
        assert_eq!(shown, ["0 s", "250 ms", "1 s", "1500 ms", "4 s", "90 min", "3 days"]);
    }
}
