//! Patterns over repositories, tags and other names. No state.

/// Whether a repository's path below its project meets a pattern: `*` stands for any part of one component, `**` for any
/// number of them. Takes the path's length times that of the pattern from its first star to its last.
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
    // Which prefixes of the path the pattern so far can stand for.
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
    use super::*;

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
