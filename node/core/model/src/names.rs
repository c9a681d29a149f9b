//! Character rules for names that identify users to others: no invisible characters, and no letters confusable with
//! those of another script (Unicode UTS 39). Pure.

use unicode_security::general_security_profile::IdentifierType;
use unicode_security::{GeneralSecurityProfile, MixedScript, RestrictionLevel, RestrictionLevelDetection, skeleton};

/// Returns the first character that is invalid, invisible or a variant form of a letter. The caller checks ASCII.
pub(super) fn hidden(text: &str) -> Option<char> {
    text.chars().filter(|c| !c.is_ascii()).find(|c| match c.identifier_type() {
        None
        | Some(
            IdentifierType::Not_Character
            | IdentifierType::Deprecated
            | IdentifierType::Default_Ignorable
            | IdentifierType::Not_NFKC,
        ) => true,
        Some(
            IdentifierType::Not_XID
            | IdentifierType::Exclusion
            | IdentifierType::Obsolete
            | IdentifierType::Technical
            | IdentifierType::Uncommon_Use
            | IdentifierType::Limited_Use
            | IdentifierType::Inclusion
            | IdentifierType::Recommended,
        ) => {
            // Blanks that count as letters or symbols, and the joiners, which are invisible where they join nothing.
            c.is_whitespace() || matches!(c, '\u{200c}' | '\u{200d}' | '\u{2800}' | '\u{3164}' | '\u{ffa0}')
        }
    })
}

/// Returns the first letter whose script is mixed with the preceding ones only to deceive. Latin may be mixed with
/// Chinese, Japanese, Korean and most other scripts, but not with Greek or Cyrillic.
pub(super) fn foreign(text: &str) -> Option<char> {
    let letters: String = text.chars().filter(|c| !c.is_ascii() || c.is_ascii_alphanumeric()).collect();
    if letters.is_single_script() || letters.check_restriction_level(RestrictionLevel::ModeratelyRestrictive) {
        return None;
    }
    let ends = letters.char_indices().map(|(at, c)| (at + c.len_utf8(), c));
    ends.filter(|(end, _)| !letters[..*end].is_single_script()).map(|(_, c)| c).next()
}

/// Returns a name's skeleton, which is equal for confusable names.
pub(super) fn looks(text: &str) -> String {
    skeleton(&text.to_lowercase()).collect()
}

/// Formats a character, visible or not, for an error message.
pub(super) fn shown(c: char) -> String {
    format!("U+{:04X}", u32::from(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_seen_is_found_and_names_of_all_scripts_are_not() {
        for c in "\u{a0}\u{ad}\u{34f}\u{61c}\u{115f}\u{1680}\u{180e}\u{2003}\u{200b}\u{200d}\u{200e}\u{2028}\u{202e}\u{2060}\u{2066}\u{2800}\u{3000}\u{3164}\u{fe0f}\u{feff}\u{ffa0}\u{e0041}\u{e000}\u{85}".chars() {
            assert_eq!(hidden(&format!("ann{c}")), Some(c), "{}", shown(c));
        }
        for name in [
            "ann",
            "ann.o-neil_2@x.org",
            "josé",
            "Ωρίων",
            "андрей",
            "李明",
            "li明",
            "たなか太郎",
            "김철수",
            "محمد",
            "דוד",
            "नरेश",
        ] {
            assert_eq!((hidden(name), foreign(name)), (None, None), "{name}");
        }
    }

    #[test]
    fn letters_that_pass_for_others_are_found() {
        for (name, wrong) in [("аdmin", 'd'), ("admіn", 'і'), ("αnn", 'n'), ("аnn.1", 'n'), ("Ꭺnn", 'n')] {
            assert_eq!(foreign(name), Some(wrong), "{name}");
        }
        assert_eq!(looks("асе"), looks("ace"));
        assert_eq!(looks("jose\u{301}"), looks("josé"));
        assert_ne!(looks("andrej"), looks("андрей"));
    }
}
