//! Validation of user-supplied names and texts, with errors that give the reason and position.

use crate::ModelError;

/// Whether a character is invisible and changes how the text around it is displayed: a control character, a line or
/// paragraph separator, or a bidirectional control.
#[must_use]
pub fn is_hidden(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The rules for a text.
#[derive(Clone, Copy, Debug)]
pub struct TextRules {
    /// Its name in error messages: `a label's name`.
    pub what: &'static str,
    /// Whether it may be empty.
    pub may_be_empty: bool,
    /// The maximum length in bytes.
    pub most: usize,
    /// The predicate for allowed characters.
    pub good: fn(char) -> bool,
    /// The allowed characters in words, for error messages: `letters and digits`.
    pub has: &'static str,
}

/// Accepts any visible character.
pub(crate) fn visible(c: char) -> bool {
    !c.is_control()
}

impl TextRules {
    /// A name of visible characters.
    pub const fn name(what: &'static str, most: usize) -> Self {
        Self { what, may_be_empty: false, most, good: visible, has: "no control characters" }
    }

    /// Free text of any characters.
    pub const fn text(what: &'static str, most: usize) -> Self {
        Self { what, may_be_empty: true, most, good: |_| true, has: "any characters" }
    }

    /// Validates a text.
    ///
    /// # Errors
    /// [`ModelError::Invalid`] with the reason.
    pub fn check(&self, text: &str) -> Result<(), ModelError> {
        let Self { what, may_be_empty, most, good, has } = *self;
        let why = if text.is_empty() && !may_be_empty {
            format!("{what} is empty: it must have 1 to {most} characters")
        } else if text.len() > most {
            format!("{what} may have at most {most} bytes, but has {}", text.len())
        } else if let Some((at, bad)) = text.chars().enumerate().find(|(_, c)| !good(*c)) {
            let shown = if is_hidden(bad) { format!("U+{:04X}", u32::from(bad)) } else { format!("{bad:?}") };
            format!("{what} may contain {has}, but character {} is {shown}", at + 1)
        } else {
            return Ok(());
        };
        Err(ModelError::Invalid(why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_which_character_stands_where() {
        let name = TextRules::name("a label's name", 8);
        let small = TextRules { good: |c| c.is_ascii_lowercase(), has: "lower-case letters", ..name };
        let cases = [
            (name, "", "a label's name is empty: it must have 1 to 8 characters"),
            (name, "äöü äöü", "a label's name may have at most 8 bytes, but has 13"),
            (name, "ü\u{7}x", "a label's name may contain no control characters, but character 2 is U+0007"),
            (small, "ab$", "a label's name may contain lower-case letters, but character 3 is '$'"),
        ];
        for (wording, text, why) in cases {
            assert_eq!(wording.check(text).unwrap_err().to_string(), why);
        }
        assert!(name.check("Größe").is_ok() && TextRules::text("description", 8).check("").is_ok());
    }
}
