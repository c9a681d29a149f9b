//! Human-readable formatting of numbers, times and tables.

pub use base::typed_size::rounded_size as bytes;
use std::fmt::Write;
use std::time::Duration;

use protocol::Timestamp;

use super::plain::{cell, width};
use super::screen;

/// The maximum width of a cell, enough for an image with its digest. `--output json` has the full value.
const WIDEST: usize = 120;
/// The maximum width of the last cell in a row, which displaces no other.
const LAST: usize = 2000;

/// Rows under headings, columns as wide as they must be, two spaces between them.
#[must_use]
pub fn table(headings: &[&str], rows: &[Vec<String>]) -> String {
    let headings: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    aligned(&[std::slice::from_ref(&headings), rows].concat(), true)
}

/// Formats rows without headings. Cells are escaped by [`plain`](super::plain).
#[must_use]
pub fn columns(rows: &[Vec<String>]) -> String {
    aligned(rows, false)
}

fn aligned(rows: &[Vec<String>], has_headings: bool) -> String {
    let count = rows.iter().map(Vec::len).max().unwrap_or_default();
    let most = |column: usize| if column + 1 == count { LAST } else { WIDEST };
    let shown = |row: &Vec<String>| -> Vec<_> {
        row.iter().enumerate().map(|(column, text)| cell(text, most(column)).into_owned()).collect()
    };
    let rows: Vec<Vec<String>> = rows.iter().map(shown).collect();
    if let Some(limit) = screen::current_width() {
        return screen::fit(&rows, has_headings, limit);
    }
    let widest = |column: usize| rows.iter().filter_map(|row| row.get(column)).map(|cell| width(cell)).max();
    let widths: Vec<usize> = (0..count).map(|column| widest(column).unwrap_or_default()).collect();
    let mut out = String::new();
    for row in &rows {
        let mut line = String::new();
        for (cell, whole) in row.iter().zip(&widths) {
            let _ = write!(line, "{cell}{:1$}  ", "", whole.saturating_sub(width(cell)));
        }
        out.push_str(line.trim_end());
        out.push('\n');
    }
    out
}

/// A number with its noun: `1 repository`, `2 repositories`.
#[must_use]
pub fn count(n: u64, one: &str, many: &str) -> String {
    format!("{n} {}", if n == 1 { one } else { many })
}

/// A length of time in its largest unit: `3h`.
#[must_use]
pub fn period(time: Duration) -> String {
    let seconds = time.as_secs();
    match seconds {
        0..=119 => format!("{seconds}s"),
        120..=7199 => format!("{}m", seconds / 60),
        7200..=172_799 => format!("{}h", seconds / 3600),
        _ => format!("{}d", seconds / 86_400),
    }
}

/// Formats a past time relative to now: `3h ago`.
#[must_use]
pub fn ago(now: Timestamp, then: Timestamp) -> String {
    format!("{} ago", period(now.since(then)))
}

/// The day of a moment in milliseconds since 1970: `2026-11-23`.
#[must_use]
pub fn day_of(ms: u64) -> String {
    moment(Timestamp(ms)).chars().take(10).collect()
}

/// A moment: `2026-11-23T10:00:00Z`; the bare number when it is beyond any calendar.
#[must_use]
pub fn moment(at: Timestamp) -> String {
    api_types::utc::format(at)
}

/// Adds `--site` to the commands that end lines of a site's answer. Pasted as they are, they would act on the wrong site.
pub(crate) fn commands_at(text: &str, site: Option<&str>) -> String {
    let Some(site) = site else { return text.into() };
    let is_plain = !site.starts_with('-') && site.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let flag = format!(" --site {}", if is_plain { site } else { "NAME" });
    // Membership is changed at an authority, and punctuation marks a sentence that goes on.
    let is_local = |command: &str| {
        !command.starts_with("mesh ") && !command.contains("--site") && !command.contains([',', ';', '('])
    };
    let line = |line: &str| {
        let command = line.rsplit_once(": portolan ").or_else(|| line.rsplit_once("  portolan "));
        format!("{line}{}\n", if command.is_some_and(|(_, command)| is_local(command)) { &flag } else { "" })
    };
    text.lines().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_lines_end_without_spaces() {
        let rows = [vec!["a".into(), "yes".into()], vec!["longer".into(), String::new()]];
        assert_eq!(table(&["NAME", "PUBLIC"], &rows), "NAME    PUBLIC\na       yes\nlonger\n");
        assert_eq!(columns(&[]), "");
        let rows = [vec!["東京".into(), "x".into()], vec!["e\u{301}".into(), "x".into()]];
        assert_eq!(columns(&rows), "東京  x\ne\u{301}     x\n", "as many columns as a terminal takes");
        let rows = [vec!["x".repeat(255), "a".into()], vec!["y".into(), "b\nc".into()]];
        let shown = columns(&rows);
        assert!(shown.lines().count() == 2 && shown.lines().all(|line| line.chars().count() < 130), "{shown}");
    }

    #[test]
    fn bytes_are_cut_to_one_digit() {
        let cases = [(0, "0 B"), (1023, "1023 B"), (1024, "1.0 KiB"), (1536, "1.5 KiB"), (5 << 30, "5.0 GiB")];
        for (count, text) in cases {
            assert_eq!(bytes(count), text);
        }
        assert_eq!(bytes(u64::MAX), "16383.9 PiB");
    }

    #[test]
    fn times_are_told_in_their_largest_unit() {
        assert_eq!(ago(Timestamp(7_200_000), Timestamp(0)), "2h ago");
        assert_eq!(ago(Timestamp(0), Timestamp(5000)), "0s ago");
        assert_eq!(period(Duration::from_secs(3 * 86_400)), "3d");
        assert_eq!(moment(Timestamp(1_700_000_000_123)), "2023-11-14T22:13:20Z");
        assert_eq!(moment(Timestamp(u64::MAX)), Timestamp(u64::MAX).to_string());
    }

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 2].map(|n| count(n, "tag", "tags")), ["0 tags", "1 tag", "2 tags"]);
    }

    #[test]
    fn suggested_commands_name_the_site_that_answered() {
        for (line, site, added) in [
            ("at once: portolan gc --now", Some("shop-1"), " --site shop-1"),
            ("at once: portolan gc --now", None, ""),
            ("command  portolan job log gc-3", Some("a;b"), " --site NAME"),
            ("command  portolan gc --site other", Some("shop"), ""),
            ("command  portolan mesh invite NAME", Some("shop"), ""),
            ("fix: portolan gc, or a larger disk", Some("shop"), ""),
            ("data  /var/lib/portolan", Some("shop"), ""),
        ] {
            assert_eq!(commands_at(&format!("{line}\n"), site), format!("{line}{added}\n"));
        }
    }
}
