//! Patterns with stars only, as the records of gates, policies and grants hold them. Every released version evaluates
//! these alike, so the rest of the [`Doublestar`] syntax is expanded into them on input.

use crate::doublestar::Doublestar;

/// The characters of a project's name, and of one component of a repository's.
pub const NAME_ALPHABET: &str = "-.0123456789_abcdefghijklmnopqrstuvwxyz";
/// The characters of a tag.
pub const TAG_ALPHABET: &str = "-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz";

/// The most patterns that one may expand to.
const MAX_EXPANDED: usize = 128;

/// Expands [`Doublestar`] patterns into patterns for [`matches()`], in order and without duplicates. The result expands
/// to itself. Empty strings are dropped, and a string with nothing to expand is not validated.
///
/// # Errors
/// A message for the user about the invalid pattern.
pub fn expand(patterns: &[String], alphabet: &str) -> Result<Vec<String>, String> {
    let mut all = Vec::new();
    for pattern in patterns.iter().map(|pattern| pattern.trim()).filter(|pattern| !pattern.is_empty()) {
        let texts = expand_one(pattern, alphabet).map_err(|why| format!("the pattern {pattern:?}: {why}"))?;
        for text in texts {
            if !all.contains(&text) {
                all.push(text);
            }
        }
        if all.len() > 8 * MAX_EXPANDED {
            return Err("there are too many patterns: use * in place of lists".into());
        }
    }
    Ok(all)
}

fn expand_one(pattern: &str, alphabet: &str) -> Result<Vec<String>, String> {
    if !pattern.contains(['{', '}', '[', '?']) && !pattern.contains("**/") {
        return Ok(vec![pattern.to_owned()]);
    }
    let too_many = || format!("it stands for more than {MAX_EXPANDED} patterns: use * in place of a ? or a class");
    let mut texts = Doublestar::parse(pattern)?.with_stars_only(alphabet, MAX_EXPANDED).ok_or_else(too_many)?;
    texts.retain(|text| !text.is_empty());
    // An empty list would select everything.
    if texts.is_empty() { Err("no name matches it".into()) } else { Ok(texts) }
}

/// Whether a repository's path below its project matches a pattern. `*` matches any part of one component, `**` any
/// number of components. The cost is the path's length times the pattern's length from its first star to its last.
#[must_use]
pub fn matches(pattern: &str, path: &str) -> bool {
    let (Some(first), Some(last)) = (pattern.find('*'), pattern.rfind('*')) else { return pattern == path };
    let middle = path.strip_prefix(&pattern[..first]).and_then(|rest| rest.strip_suffix(&pattern[last + 1..]));
    middle.is_some_and(|middle| matches_stars(&pattern[first..=last], middle))
}

/// The length of a pattern from its first star to its last, by which the time of a match grows.
#[must_use]
pub fn wildcard_length(pattern: &str) -> usize {
    pattern.trim_matches(|c| c != '*').len()
}

fn matches_stars(pattern: &str, path: &str) -> bool {
    let (pattern, path) = (pattern.as_bytes(), path.as_bytes());
    // The prefixes of the path that the pattern matches so far.
    let mut ends = vec![false; path.len() + 1];
    ends[0] = true;
    let mut at = 0;
    while at < pattern.len() {
        let (deep, step) = match (pattern[at], pattern.get(at + 1)) {
            (b'*', Some(b'*')) => (Some(true), 2),
            (b'*', _) => (Some(false), 1),
            _ => (None, 1),
        };
        match deep {
            Some(deep) => {
                for end in 0..path.len() {
                    if ends[end] && (deep || path[end] != b'/') {
                        ends[end + 1] = true;
                    }
                }
            }
            None => {
                for end in (0..path.len()).rev() {
                    ends[end + 1] = ends[end] && path[end] == pattern[at];
                }
                ends[0] = false;
            }
        }
        at += step;
    }
    ends[path.len()]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn expanded(pattern: &str) -> Result<Vec<String>, String> {
        expand(&[pattern.to_owned()], NAME_ALPHABET)
    }

    #[test]
    fn the_full_syntax_expands_to_stars() {
        for (pattern, stars) in [
            ("web/**", "web/**"),
            ("**helm**", "**helm**"),
            ("**/web", "**/web web"),
            ("a/**/z", "a/**/z a/z"),
            ("library/{nginx, redis*}", "library/nginx library/redis*"),
            ("{a,a,}", "a"),
            ("v[1-3]*", "v1* v2* v3*"),
            ("[!-0-9_.a-x]", "y z"),
        ] {
            assert_eq!(expanded(pattern).unwrap().join(" "), stars);
        }
        assert_eq!(expand(&["1.?".to_owned()], TAG_ALPHABET).unwrap().len(), TAG_ALPHABET.len());
        for wrong in ["{a", "a}", "[a", "{}", "[A-Z]", "??", &"**/a/".repeat(8)] {
            assert!(expanded(wrong).is_err(), "{wrong}");
        }
    }

    proptest! {
        #[test]
        fn an_expansion_matches_what_its_pattern_matches(
            parts in prop::collection::vec(r"\*\*|\*|(a|b|\?|\[ab\]|\[!a\]|\{a,ab\}|a\*){1,2}", 1..4),
            names in prop::collection::vec("[abc]{1,2}(/[abc]{1,2}){0,2}", 30),
        ) {
            let pattern = parts.join("/");
            let Ok(stars) = expand(std::slice::from_ref(&pattern), "abc") else { return Ok(()) };
            prop_assert_eq!(expand(&stars, "abc").unwrap().len(), stars.len());
            let whole = Doublestar::parse(&pattern).unwrap();
            for name in names {
                prop_assert_eq!(stars.iter().any(|it| matches(it, &name)), whole.matches(&name), "{}", name);
            }
        }
    }

    #[test]
    fn patterns_stand_for_parts_of_one_component_or_for_many() {
        for (pattern, path) in [
            ("app", "app"),
            ("*", "app"),
            ("team/*", "team/app"),
            ("**", "a/b/c"),
            ("team/**", "team/a/b"),
            ("**/app", "a/b/app"),
            ("a*c", "abc"),
            ("a*c", "ac"),
        ] {
            assert!(matches(pattern, path), "{pattern} {path}");
        }
        for (pattern, path) in [
            ("ab*ba", "aba"),
            ("*", "a/b"),
            ("team/*", "team/a/b"),
            ("app", "apps"),
            ("", "a"),
            ("a*c", "a/c"),
            ("team/**", "teams/a"),
        ] {
            assert!(!matches(pattern, path), "{pattern} {path}");
        }
    }
}
