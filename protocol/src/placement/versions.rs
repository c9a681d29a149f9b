//! Ranges of semantic versions as people write them, and tags read as versions. No state.

use semver::{Version, VersionReq};

/// Alternatives, one of which a version must meet.
#[derive(Clone, Debug)]
pub(crate) struct VersionRange(Vec<VersionReq>);

impl VersionRange {
    /// Reads the forms of npm and Helm: `>=1.2 <2`, `>=1.2, <2`, `^1.2`, `~1.2`, `1.x`, `1.2 - 1.4`, and alternatives
    /// joined by `||`. A version without an operator means itself.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.split("||").map(parse_alternative).collect::<Option<_>>().map(Self)
    }

    pub(crate) fn contains(&self, tag: &str) -> bool {
        version_of(tag).is_some_and(|version| self.0.iter().any(|range| range.matches(&version)))
    }
}

fn parse_alternative(text: &str) -> Option<VersionReq> {
    let text = text.split_once(" - ").map_or_else(|| text.to_owned(), |(from, to)| format!(">={from} <={to}"));
    let (mut comparators, mut operator) = (Vec::new(), String::new());
    for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
        let version = word.trim_start_matches(['<', '>', '=', '^', '~']);
        operator.push_str(word.strip_suffix(version)?);
        if version.is_empty() {
            continue;
        }
        let version = version.trim_start_matches(['v', 'V']);
        let is_exact = operator.is_empty() && !matches!(version, "*" | "x" | "X");
        comparators.push(format!("{}{version}", if is_exact { "=" } else { &operator }));
        operator.clear();
    }
    operator.is_empty().then(|| VersionReq::parse(&comparators.join(", ")).ok())?
}

/// `v1.2` is 1.2.0. Tags can't hold `+`, so Helm writes `_` for it. A lone number is a build number, not a version.
fn version_of(tag: &str) -> Option<Version> {
    let bare = tag.strip_prefix(['v', 'V']);
    let text = bare.unwrap_or(tag);
    let (numbers, suffix) = text.split_at(text.find(['-', '_']).unwrap_or(text.len()));
    let missing = match numbers.matches('.').count() {
        0 => bare.and(Some(".0.0"))?,
        1 => ".0",
        _ => "",
    };
    Version::parse(&format!("{numbers}{missing}{}", suffix.replacen('_', "+", 1))).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_mean_what_they_mean_to_npm_and_helm() {
        for (range, inside, outside) in [
            (">=1.2 <2", "v1.10.0 1.2 1.2.0_7", "2.0.0 1.1.9 1.3.0-rc1 latest 1"),
            (">= 1.2, < 2", "1.2.0", "2.0"),
            ("1.x || ^3.1", "1.0.0 v1 3.9.9", "2.0.0 3.0.0 4.0.0"),
            ("v1.2.3", "1.2.3", "1.2.4"),
            ("1.2", "1.2.9", "1.3.0"),
            ("~1.2", "1.2.9", "1.3.0"),
            ("1.2 - 1.4", "1.2.0 1.4.7", "1.5.0"),
            (">=2.0.0-rc.1", "2.0.0-rc.2 2.1.0", "2.0.0-beta"),
            ("*", "0.0.1", "main 20261226"),
        ] {
            let parsed = VersionRange::parse(range).unwrap();
            assert!(inside.split(' ').all(|tag| parsed.contains(tag)), "{range}: {inside}");
            assert!(!outside.split(' ').any(|tag| parsed.contains(tag)), "{range}: {outside}");
        }
        for bad in ["", "new", ">=", "1.2 ||", "=>1", "1.2.3.4"] {
            assert!(VersionRange::parse(bad).is_none(), "{bad}");
        }
    }
}
