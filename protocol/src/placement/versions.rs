//! Version ranges, and the parsing of tags as versions.

use std::cmp::Ordering;

use semver::{Version, VersionReq};

/// Alternatives, one of which a version must meet.
#[derive(Clone, Debug)]
pub(crate) struct VersionRange(Vec<Alternative>);

/// Comparisons, all of which a version must meet.
#[derive(Clone, Debug)]
struct Alternative {
    /// Comparisons with a full release version: the passing outcomes and its numbers. Only these use a fourth number.
    bounds: Vec<(&'static [Ordering], [u64; 4])>,
    others: VersionReq,
}

/// A tag read as a version.
struct ParsedVersion {
    numbers: [u64; 4],
    /// The first three numbers, with the suffix.
    semantic: Version,
}

impl VersionRange {
    /// Reads the forms of npm and Helm: `>=1.2 <2`, `>=1.2, <2`, `^1.2`, `~1.2`, `1.x`, `1.2 - 1.4`, and alternatives
    /// joined by `||`. A version without an operator means itself.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.split("||").map(Alternative::parse).collect::<Option<_>>().map(Self)
    }

    pub(crate) fn contains(&self, tag: &str) -> bool {
        version_of(tag).is_some_and(|version| self.0.iter().any(|alternative| alternative.contains(&version)))
    }
}

impl Alternative {
    fn parse(text: &str) -> Option<Self> {
        let text = text.split_once(" - ").map_or_else(|| text.to_owned(), |(from, to)| format!(">={from} <={to}"));
        let (mut bounds, mut others, mut operator) = (Vec::new(), Vec::new(), String::new());
        for word in text.split([' ', ',']).filter(|word| !word.is_empty()) {
            let version = word.trim_start_matches(['<', '>', '=', '^', '~']);
            operator.push_str(word.strip_suffix(version)?);
            if version.is_empty() {
                continue;
            }
            let version = version.trim_start_matches(['v', 'V']);
            if operator.is_empty() && !matches!(version, "*" | "x" | "X") {
                operator.push('=');
            }
            match outcomes(&operator).zip(numbers_of(version).filter(|(_, given)| *given >= 3)) {
                Some((outcomes, (numbers, _))) => bounds.push((outcomes, numbers)),
                None => others.push(format!("{operator}{}", without_leading_zeros(version))),
            }
            operator.clear();
        }
        let is_only_bounds = others.is_empty() && !bounds.is_empty();
        let others = if is_only_bounds { VersionReq::STAR } else { VersionReq::parse(&others.join(", ")).ok()? };
        operator.is_empty().then_some(Self { bounds, others })
    }

    fn contains(&self, version: &ParsedVersion) -> bool {
        let own = (version.numbers, version.semantic.pre.is_empty());
        self.others.matches(&version.semantic)
            && self.bounds.iter().all(|(outcomes, release)| outcomes.contains(&own.cmp(&(*release, true))))
    }
}

fn outcomes(operator: &str) -> Option<&'static [Ordering]> {
    use Ordering::{Equal, Greater, Less};
    Some(match operator {
        "<" => &[Less],
        "<=" => &[Less, Equal],
        "=" => &[Equal],
        ">=" => &[Greater, Equal],
        ">" => &[Greater],
        _ => return None,
    })
}

/// Parses up to four dot-separated numbers, padded with zeros. Also returns how many were given.
fn numbers_of(text: &str) -> Option<([u64; 4], usize)> {
    let (mut numbers, mut given) = ([0; 4], 0);
    for part in text.split('.') {
        *numbers.get_mut(given)? = part.parse().ok().filter(|_| !part.starts_with('+'))?;
        given += 1;
    }
    Some((numbers, given))
}

/// Semantic versions forbid `01`, also in a suffix.
fn without_leading_zeros(version: &str) -> String {
    let plain = |part: &str| numbers_of(part).map_or_else(|| part.to_owned(), |([number, ..], _)| number.to_string());
    let dotted = |text: &str| text.split('.').map(plain).collect::<Vec<_>>().join(".");
    version.splitn(2, '-').map(dotted).collect::<Vec<_>>().join("-")
}

/// `v1.2` is 1.2.0, `2026.01.0` is 2026.1.0, and `1.2.3.4` lies between 1.2.3 and 1.2.4. Tags can't hold `+`, so Helm
/// writes `_` for it. A lone number is a build number, not a version.
fn version_of(tag: &str) -> Option<ParsedVersion> {
    let bare = tag.strip_prefix(['v', 'V']);
    let text = bare.unwrap_or(tag);
    let (numbers, suffix) = text.split_at(text.find(['-', '_']).unwrap_or(text.len()));
    let (numbers, _) = numbers_of(numbers).filter(|(_, given)| *given > 1 || bare.is_some())?;
    let [major, minor, patch, _] = numbers;
    let semantic = if suffix.is_empty() {
        Version::new(major, minor, patch)
    } else {
        let whole = format!("{major}.{minor}.{patch}{}", suffix.replacen('_', "+", 1));
        Version::parse(&without_leading_zeros(&whole)).ok()?
    };
    Some(ParsedVersion { numbers, semantic })
}

/// Whether a tag looks like a release although the range `*` does not contain it: `1.2.3-alpine`, `app-1.2`,
/// `20260115`.
pub(crate) fn resembles_release(tag: &str) -> bool {
    let is_dotted = |three: &[u8]| matches!(three, [b'0'..=b'9', b'.', b'0'..=b'9']);
    let is_numeric = tag.bytes().all(|byte| byte.is_ascii_digit() || b"-_".contains(&byte));
    (is_numeric || tag.as_bytes().windows(3).any(is_dotted))
        && version_of(tag).is_none_or(|version| !version.semantic.pre.is_empty())
}

/// The rank of a tag: versions come after other tags, and numbers within a tag count by their value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TagRank<'a> {
    release: Option<([u64; 4], bool)>,
    runs: Vec<(usize, &'a [u8])>,
}

pub(super) fn highest_tag(tags: &[String]) -> Option<TagRank<'_>> {
    fn rank(tag: &str) -> TagRank<'_> {
        let runs = tag.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit());
        TagRank {
            release: version_of(tag).map(|version| (version.numbers, version.semantic.pre.is_empty())),
            runs: runs.map(|run| (run.iter().filter(|byte| byte.is_ascii_digit()).count(), run)).collect(),
        }
    }
    tags.iter().map(String::as_str).map(rank).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_mean_what_they_mean_to_npm_and_helm() {
        for (range, inside, external) in [
            (">=1.2 <2", "v1.10.0 1.2 1.2.0_7", "2.0.0 1.1.9 1.3.0-rc1 latest 1"),
            (">= 1.2, < 2", "1.2.0", "2.0"),
            ("1.x || ^3.1", "1.0.0 v1 3.9.9", "2.0.0 3.0.0 4.0.0"),
            ("v1.2.3", "1.2.3", "1.2.4"),
            ("1.2", "1.2.9", "1.3.0"),
            ("~1.2", "1.2.9", "1.3.0"),
            ("1.2 - 1.4", "1.2.0 1.4.7", "1.5.0"),
            (">=2.0.0-rc.1", "2.0.0-rc.2 2.1.0", "2.0.0-beta"),
            (">=2.0.0-rc.1 <2.0.0", "2.0.0-rc.2 2.0.0-rc.02", "2.0.0"),
            ("*", "0.0.1 2026.01.0 24.04 1.2.3.4", "main 20261226 1.2.3.4.5 1..2 1.2."),
            (">=2026.01 <2026.03.00", "2026.01.0 2026.02.09 2026.2.1", "2025.12.1 2026.03.0"),
            ("^2026.01.0", "2026.01.0 2026.11.0.3", "2027.01.0"),
            (">1.2.3 <=1.2.4.10", "1.2.3.1 1.2.4 1.2.4.9 1.2.4.10", "1.2.3 1.2.3.0 1.2.4.11 1.2.4.1-rc1"),
            ("1.2.3.4", "1.2.3.4 v1.02.3.4", "1.2.3 1.2.3.5"),
        ] {
            let parsed = VersionRange::parse(range).unwrap();
            assert!(inside.split(' ').all(|tag| parsed.contains(tag)), "{range}: {inside}");
            assert!(!external.split(' ').any(|tag| parsed.contains(tag)), "{range}: {external}");
        }
        for bad in ["", "new", ">=", "1.2 ||", "=>1", "1.2.3.4.5", "^1.2.3.4", "1.2.3 >="] {
            assert!(VersionRange::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn some_tags_only_resemble_releases() {
        assert!("1.2.3-alpine app-1.2 1.2.3.4.5 20260115 2026-01-15 1.2b".split(' ').all(resembles_release));
        assert!(!"1.2.3 v1 2026.01.0 latest build-7 9fceb02".split(' ').any(resembles_release));
    }

    #[test]
    fn tags_rank_by_their_numbers() {
        let tags: Vec<_> =
            "build-9 build-10 1.9.0 1.10.0-rc9 1.10.0-rc10 v1.10.0 1.10.0.1".split(' ').map(str::to_owned).collect();
        assert!(tags.windows(2).all(|pair| highest_tag(&pair[..1]) < highest_tag(&pair[1..])));
    }
}
