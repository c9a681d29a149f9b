//! Text from outside as a terminal may show it: what would steer the terminal, break a line or turn the direction of writing
//! is shown by its number.

use std::borrow::Cow;

use unicode_width::UnicodeWidthChar;

use services::directory::is_hidden;

/// What stands at the end of a text that was cut.
const CUT: char = '…';
/// Most characters for each column of a cell: marks that stand on one another take no width.
const MARKS: usize = 8;

/// A text in one line.
#[must_use]
pub fn line(text: &str) -> Cow<'_, str> {
    if text.contains(is_hidden) { Cow::Owned(escaped(text, |_| false)) } else { Cow::Borrowed(text) }
}

/// A text whose lines are kept, each after the first behind two spaces: so none can be taken for one of ours.
#[must_use]
pub fn lines(text: &str) -> String {
    escaped(text.trim_end(), |c| c == '\n').replace('\n', "\n  ")
}

/// A text with its lines as they are.
#[must_use]
pub fn page(text: &str) -> Cow<'_, str> {
    let is_bad = |c: char| c != '\n' && is_hidden(c);
    if text.contains(is_bad) { Cow::Owned(escaped(text, |c| c == '\n')) } else { Cow::Borrowed(text) }
}

/// JSON, TOML or PEM with what steers a terminal written as `\uXXXX`. In a string of the first two that means the same.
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

/// How many columns of a terminal a text takes that has nothing hidden in it.
#[must_use]
pub fn width(text: &str) -> usize {
    text.chars().filter_map(UnicodeWidthChar::width).sum()
}

/// A text in one line and at most so many columns.
#[must_use]
pub fn cell(text: &str, most: usize) -> Cow<'_, str> {
    let shown = line(text);
    let (mut columns, mut cut) = (0, 0);
    for (count, (at, c)) in shown.char_indices().enumerate() {
        columns += c.width().unwrap_or_default();
        if columns > most || count >= most.saturating_mul(MARKS) {
            return Cow::Owned(format!("{}{CUT}", &shown[..cut]));
        }
        // The end that is shown has to have room for the sign that something is missing.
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
