//! Escaping of untrusted text for terminals. Control characters, line breaks and direction overrides are shown as code
//! points.

use std::borrow::Cow;

use model::is_hidden;
use unicode_width::UnicodeWidthChar;

/// The marker at the end of a truncated text.
const CUT: char = '…';
/// The maximum number of characters per column of a cell, as combining marks have no width.
const MARKS: usize = 8;

/// Escapes a text as one line.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    if text.contains(is_hidden) { Cow::Owned(escaped(text, |_| false)) } else { Cow::Borrowed(text) }
}

/// Escapes a text and indents its later lines by two spaces, so that none can pass for our own output.
#[must_use]
pub fn lines(text: &str) -> String {
    escaped(text.trim_end(), |c| c == '\n').replace('\n', "\n  ")
}

/// Escapes a text, keeping its line breaks.
#[must_use]
pub fn page(text: &str) -> Cow<'_, str> {
    let is_bad = |c: char| c != '\n' && is_hidden(c);
    if text.contains(is_bad) { Cow::Owned(escaped(text, |c| c == '\n')) } else { Cow::Borrowed(text) }
}

/// Escapes control characters in JSON, TOML or PEM as `\uXXXX`. JSON and TOML strings keep their meaning.
#[must_use]
pub fn data(text: &str) -> Cow<'_, str> {
    let is_bad = |c: char| !matches!(c, '\n' | '\t') && is_hidden(c);
    if !text.contains(is_bad) {
        return Cow::Borrowed(text);
    }
    text.chars().map(|c| if is_bad(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() }).collect()
}

fn escaped(text: &str, keep: impl Fn(char) -> bool) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_hidden(c) && !keep(c) { out.extend(c.escape_default()) } else { out.push(c) }
    }
    out
}

/// Returns the display width of a text without control characters.
#[must_use]
pub fn width(text: &str) -> usize {
    text.chars().filter_map(UnicodeWidthChar::width).sum()
}

/// Escapes a text as one line, truncated to `most` columns.
#[must_use]
pub fn cell(text: &str, most: usize) -> Cow<'_, str> {
    let shown = line(text);
    let (mut columns, mut cut) = (0, 0);
    for (count, (at, c)) in shown.char_indices().enumerate() {
        columns += c.width().unwrap_or_default();
        if columns > most || count >= most.saturating_mul(MARKS) {
            return Cow::Owned(format!("{}{CUT}", &shown[..cut]));
        }
        // Leave space for the truncation marker.
        if columns < most {
            cut = at + c.len_utf8();
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_steers_a_terminal_is_shown_by_its_number() {
        let bad = "a\u{1b}[31m\u{9b}\u{202e}\u{2028}\r\nb\tc";
        assert_eq!(line(bad), "a\\u{1b}[31m\\u{9b}\\u{202e}\\u{2028}\\r\\nb\\tc");
        assert_eq!(lines("a\nb\u{7}\n"), "a\n  b\\u{7}");
        assert_eq!(page("a\nb\u{7}\n"), "a\nb\\u{7}\n");
        for good in ["Größe 東京 👩‍👩‍👧 naïve", "שלום", ""] {
            assert_eq!(line(good), good);
        }
    }

    #[test]
    fn a_long_text_is_cut_where_its_columns_end() {
        assert_eq!(cell("abcdef", 6), "abcdef");
        assert_eq!(cell("abcdefg", 6), "abcde…");
        assert_eq!(cell("東京都庁", 6), "東京…", "wide characters take two columns");
        assert_eq!(cell("e\u{301}e\u{301}e\u{301}", 2), "e\u{301}…", "marks take none, and stay with their letter");
        let pile = format!("a{}", "\u{301}".repeat(10_000));
        assert!(cell(&pile, 6).chars().count() < 60);
    }

    proptest! {
        #[test]
        fn json_means_the_same_without_anything_hidden(text in "[a\\\\\"\\n\u{1b}\u{7f}\u{9b}\u{202e}\u{2066}é]*") {
            let json = serde_json::to_string(&text).unwrap();
            let shown = data(&json);
            prop_assert!(!shown.contains(is_hidden), "{shown:?}");
            prop_assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), text);
        }

        #[test]
        fn nothing_hidden_and_nothing_too_wide_is_left(text in any::<String>(), most in 1_usize..40) {
            let shown = cell(&text, most);
            prop_assert!(!shown.contains(is_hidden) && width(&shown) <= most, "{shown:?}");
        }
    }
}
