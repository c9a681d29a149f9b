//! The settings of a proxy project, stored in its metadata. Decision logic only.
//!
//! The keys are Harbor's where Harbor has one. A project's own administrators can't set its upstreams, because everyone
//! who may pull from the project then uses this site's upstream credentials.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use base::config::{ByteSize, Period};
use protocol::Tag;
use protocol::pattern::{NAME_ALPHABET, expand};
use protocol::record::governed::Metadata;
use protocol::record::value::ProjectSettings;

use crate::ModelError;
use crate::expression::Expression;
use crate::snapshot::ModelSnapshot;
use crate::users::check_pattern;

/// The ids of a project's upstreams, comma-separated, in the order in which they are tried. It is set separately, and
/// is not a key that clients set.
pub const UPSTREAMS: &str = "proxy_upstreams";
/// Patterns of the repositories to proxy; all if unset.
const ALLOW: &str = "proxy_cache_filter_pattern";
/// The syntax of these patterns: `doublestar`, or `regex` for one regular expression that the whole name matches.
const ALLOW_KIND: &str = "proxy_cache_filter_kind";
/// Patterns of repositories to exclude from the allowed ones, always in doublestar syntax.
const DENY: &str = "proxy_cache_deny_pattern";
/// The revalidation policy: see [`Freshness`].
const FRESHNESS: &str = "proxy_cache_freshness";
/// Patterns of immutable tags, which are not revalidated once cached.
const IMMUTABLE: &str = "proxy_cache_immutable_tags";
/// The platforms of an index to prefetch, such as `linux/amd64`.
const PLATFORMS: &str = "proxy_cache_platforms";
/// Patterns of `repository:tag` that are never evicted, whatever their size.
const PINS: &str = "proxy_cache_pins";
/// The project's cache quota in bytes.
const BYTES: &str = "proxy_cache_bytes";
/// Most kilobits a second from the upstreams, or -1.
const SPEED: &str = "proxy_speed_kb";
/// Most connections at once for one artifact, or -1.
const CONNECTIONS: &str = "max_upstream_conn";
/// Whether cached content is served after the upstream has deleted it.
const LOCAL_ON_NOT_FOUND: &str = "proxy_cache_local_on_not_found";
/// Whether referrers are also requested from the upstream.
const REFERRERS: &str = "proxy_referrer_api";

/// The keys that apply only to proxy projects.
pub const OF_PROXIES: [&str; 8] = [ALLOW, ALLOW_KIND, DENY, FRESHNESS, IMMUTABLE, PLATFORMS, PINS, BYTES];

const REGEX: &str = "regex";

/// Most upstreams of a project.
const MAX_UPSTREAMS: usize = 8;
/// The most patterns or platforms under one key.
const MAX_WORDS: usize = 64;

/// The policy for revalidating a cached tag with its upstream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Freshness {
    /// At every pull.
    #[default]
    UpstreamFirst,
    /// At a pull after this time. The client does not wait for the response.
    Ttl(Duration),
    /// Never automatically. Only cache misses go upstream.
    LocalFirst,
    /// Never, and uncached tags are not found: only explicitly fetched content is served by tag.
    Pinned,
}

impl FromStr for Freshness {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "upstream-first" => Ok(Self::UpstreamFirst),
            "local-first" => Ok(Self::LocalFirst),
            "pinned" => Ok(Self::Pinned),
            _ => {
                let period = text.strip_prefix("ttl=").and_then(|text| text.parse::<Period>().ok());
                let period = period.filter(|period| !period.0.is_zero());
                period.map(|period| Self::Ttl(period.0)).ok_or_else(|| {
                    "freshness must be upstream-first, ttl=TIME (ttl=10m), local-first or pinned".to_owned()
                })
            }
        }
    }
}

impl fmt::Display for Freshness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UpstreamFirst => f.write_str("upstream-first"),
            Self::Ttl(time) => write!(f, "ttl={}", Period(*time)),
            Self::LocalFirst => f.write_str("local-first"),
            Self::Pinned => f.write_str("pinned"),
        }
    }
}

/// The settings of a proxy project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxySettings {
    /// The ids of the upstreams, in the order in which they are tried.
    pub upstreams: Vec<u32>,
    /// The revalidation policy.
    pub freshness: Freshness,
    /// Patterns of the repositories to proxy; all if empty.
    pub allow: Vec<String>,
    /// The regular expression used instead of these patterns.
    pub expression: Option<Expression>,
    /// Patterns of the repositories to exclude.
    pub deny: Vec<String>,
    /// Patterns of immutable tags.
    pub immutable: Vec<String>,
    /// The platforms to prefetch; all if empty.
    pub platforms: Vec<String>,
    /// Patterns of `repository:tag` that are never evicted.
    pub pins: Vec<String>,
    /// The cache quota in bytes.
    pub bytes: Option<u64>,
    /// Most bytes a second from upstreams.
    pub speed: Option<u64>,
    /// Most connections at once for one artifact.
    pub connections: Option<u32>,
    /// Whether cached content is served after the upstream has deleted its tag.
    pub local_on_not_found: bool,
    /// Whether referrers are requested from the upstream.
    pub referrers: bool,
}

/// Splits a comma-separated list.
fn words(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// A list of patterns of repositories, expanded.
fn repository_patterns(text: &str) -> Result<Vec<String>, String> {
    // The commas of the list and those within braces mean the same.
    let listed = if text.contains('{') { vec![format!("{{{text}}}")] } else { words(text) };
    let patterns = expand(&listed, NAME_ALPHABET)?;
    if patterns.len() > MAX_WORDS {
        return Err(format!("at most {MAX_WORDS} patterns are allowed, with braces, classes and ? expanded"));
    }
    patterns.iter().try_for_each(|pattern| check_pattern(pattern)).map_err(|error| error.to_string())?;
    Ok(patterns)
}

/// Whether a filter is stored as it was typed, because it may be a regular expression: `app[0-9]` is valid in both syntaxes.
fn may_be_expression(text: &str) -> bool {
    words(text).iter().any(|pattern| check_pattern(pattern).is_err()) && Expression::read(text.trim()).is_ok()
}

/// The patterns of a stored filter of the kind `doublestar`.
fn filter_patterns(text: &str) -> Vec<String> {
    // Stored star patterns keep their meaning. One that can't be read matches no name.
    let is_typed = text.contains(['{', '[', '?']);
    if is_typed { repository_patterns(text).unwrap_or_else(|_| vec![text.to_owned()]) } else { words(text) }
}

impl ProxySettings {
    /// Parses a project's proxy settings; `None` if it is not a proxy project.
    #[must_use]
    pub fn of(settings: &ProjectSettings) -> Option<Self> {
        let upstreams = Self::upstreams_of(settings);
        if upstreams.is_empty() {
            return None;
        }
        let text = |name: &str| settings.metadata.get(name).map(String::as_str);
        // It was validated when it was set. One that another build accepted and this one can't parse matches nothing.
        let expression = expression(&settings.metadata).unwrap_or_else(|_| Expression::read("[^ -~]").ok());
        let list = |name: &str| text(name).map(words).unwrap_or_default();
        let number = |name: &str| text(name).and_then(|text| text.parse::<u64>().ok());
        Some(Self {
            upstreams,
            freshness: text(FRESHNESS).and_then(|text| text.parse().ok()).unwrap_or_default(),
            allow: text(ALLOW).filter(|_| expression.is_none()).map(filter_patterns).unwrap_or_default(),
            expression,
            deny: list(DENY),
            immutable: list(IMMUTABLE),
            platforms: list(PLATFORMS),
            pins: list(PINS),
            bytes: text(BYTES).and_then(|text| text.parse::<ByteSize>().ok()).map(|size| size.0),
            speed: number(SPEED).filter(|speed| *speed > 0).map(|kilobits| kilobits.saturating_mul(1000) / 8),
            connections: number(CONNECTIONS).and_then(|most| u32::try_from(most).ok()),
            local_on_not_found: text(LOCAL_ON_NOT_FOUND) == Some("true"),
            referrers: text(REFERRERS) != Some("false"),
        })
    }

    /// The ids of a project's upstreams, in order.
    #[must_use]
    pub fn upstreams_of(settings: &ProjectSettings) -> Vec<u32> {
        settings.metadata.get(UPSTREAMS).map(|text| ids(text)).unwrap_or_default()
    }

    /// Normalizes `value` for one of [`OF_PROXIES`] to its stored form.
    ///
    /// # Errors
    /// [`ModelError::Invalid`].
    pub fn normal(name: &str, value: &str) -> Result<String, ModelError> {
        let refused = |why: String| ModelError::Invalid(format!("{name}: {why}"));
        let list = words(value);
        if list.len() > MAX_WORDS {
            return Err(refused(format!("at most {MAX_WORDS} entries are allowed")));
        }
        match name {
            FRESHNESS => value.parse::<Freshness>().map(|kept| kept.to_string()).map_err(refused),
            BYTES => match value.parse::<ByteSize>() {
                Ok(size) if size.0 > 0 => Ok(size.to_string()),
                Ok(_) => Err(refused("the cache size of a proxy project must be above 0".into())),
                Err(error) => Err(refused(error.to_string())),
            },
            ALLOW_KIND if matches!(value, "doublestar" | REGEX) => Ok(value.to_owned()),
            ALLOW_KIND => Err(refused("the pattern syntax must be doublestar or regex".into())),
            // The project's other settings decide which syntax applies: see `check`.
            ALLOW if may_be_expression(value) => Ok(value.trim().to_owned()),
            ALLOW => repository_patterns(value).map(|patterns| patterns.join(",")).map_err(|why| {
                let other = Expression::read(value.trim()).err();
                refused(other.map_or_else(|| why.clone(), |other| format!("as doublestar: {why}; as regex: {other}")))
            }),
            DENY => repository_patterns(value).map(|patterns| patterns.join(",")).map_err(refused),
            IMMUTABLE => {
                // Apart from its stars, the pattern may contain only tag characters.
                let good = |word: &&String| word.replace('*', "x").parse::<Tag>().is_ok();
                match list.iter().find(|word| !good(word)) {
                    Some(bad) => Err(refused(format!("{bad:?} is not a valid tag pattern"))),
                    None => Ok(list.join(",")),
                }
            }
            PINS => {
                let good = |word: &&String| {
                    let parts = word.rsplit_once(':').filter(|(_, tag)| tag.replace('*', "x").parse::<Tag>().is_ok());
                    parts.is_some_and(|(repository, _)| check_pattern(repository).is_ok())
                };
                match list.iter().find(|word| !good(word)) {
                    Some(bad) => Err(refused(format!("{bad:?} is not a valid REPOSITORY:TAG pattern"))),
                    None => Ok(list.join(",")),
                }
            }
            PLATFORMS => {
                let part =
                    |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'.');
                let good = |word: &&String| (2..=3).contains(&word.split('/').count()) && word.split('/').all(part);
                match list.iter().find(|word| !good(word)) {
                    Some(bad) => Err(refused(format!("{bad:?} is not a platform: write OS/ARCHITECTURE[/VARIANT]"))),
                    None => Ok(list.join(",")),
                }
            }
            _ => Err(ModelError::Invalid(format!("{name} is not a project setting"))),
        }
    }
}

/// Formats a project's upstream ids for storage.
#[must_use]
pub fn kept_upstreams(ids: &[u32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

fn ids(text: &str) -> Vec<u32> {
    text.split(',').filter_map(|id| id.parse().ok()).collect()
}

/// Removes the proxy-only settings from a project that stops being a proxy.
pub(super) fn forget(metadata: &mut Metadata) {
    metadata.retain(|name, _| !OF_PROXIES.contains(&name.as_str()));
}

/// The regular expression of a project that has one.
fn expression(metadata: &Metadata) -> Result<Option<Expression>, String> {
    let text = metadata.get(ALLOW).filter(|text| !text.is_empty());
    match text.filter(|_| metadata.get(ALLOW_KIND).is_some_and(|kind| kind == REGEX)) {
        Some(text) => Expression::read(text).map(Some),
        None => Ok(None),
    }
}

/// Validates the filter in the syntax that the project declares.
fn check_filter(metadata: &Metadata) -> Result<(), ModelError> {
    let refused = |why: String| ModelError::Invalid(format!("{ALLOW}: {why}"));
    let text = metadata.get(ALLOW).map_or("", String::as_str);
    if expression(metadata).map_err(refused)?.is_none() {
        filter_patterns(text).iter().try_for_each(|pattern| check_pattern(pattern))
    } else if text.contains(',') && !may_be_expression(text) {
        Err(refused(format!("a list of patterns is no regular expression: set {ALLOW_KIND} to doublestar")))
    } else {
        Ok(())
    }
}

/// Validates a project's proxy settings against the existing upstreams. Those it had `before` may have been deleted
/// since.
pub(super) fn check(
    snapshot: &ModelSnapshot,
    before: Option<&Metadata>,
    metadata: &Metadata,
) -> Result<(), ModelError> {
    let invalid = |text: String| Err(ModelError::Invalid(text));
    let Some(text) = metadata.get(UPSTREAMS) else {
        return match OF_PROXIES.iter().find(|name| metadata.contains_key(**name)) {
            Some(name) => invalid(format!("{name} applies only to proxy projects")),
            None => Ok(()),
        };
    };
    check_filter(metadata)?;
    if before.and_then(|before| before.get(UPSTREAMS)) == Some(text) {
        return Ok(());
    }
    let ids = ids(text);
    let distinct: std::collections::BTreeSet<_> = ids.iter().collect();
    if ids.is_empty() || ids.len() > MAX_UPSTREAMS || distinct.len() < ids.len() || kept_upstreams(&ids) != *text {
        return invalid(format!("a proxy project needs 1 to {MAX_UPSTREAMS} registries, without duplicates"));
    }
    match ids.iter().find(|id| snapshot.upstreams().get(**id).is_none()) {
        Some(id) => invalid(format!("there is no registry {id} to use as an upstream")),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;

    use super::*;

    #[test]
    fn what_is_set_is_kept_in_one_spelling_and_read_back() {
        let mut settings = ProjectSettings::new(Timestamp(1), false, false);
        assert_eq!(ProxySettings::of(&settings), None);
        settings.metadata.insert(UPSTREAMS.into(), "3,1".into());
        for (name, value, kept) in [
            (FRESHNESS, "ttl=600s", "ttl=10m"),
            (ALLOW, "library/{nginx,redis}, **/web", "library/nginx,library/redis,**/web,web"),
            (ALLOW, "app[12]", "app[12]"),
            (DENY, "app[12]", "app1,app2"),
            (ALLOW, "library/**, bitnami/*", "library/**,bitnami/*"),
            (DENY, "library/evil", "library/evil"),
            (IMMUTABLE, "v*.*.*", "v*.*.*"),
            (PLATFORMS, "linux/amd64, linux/arm/v7", "linux/amd64,linux/arm/v7"),
            (PINS, "library/nginx:1.*, **:stable", "library/nginx:1.*,**:stable"),
            (BYTES, "1024MiB", "1GiB"),
        ] {
            let normal = ProxySettings::normal(name, value).unwrap();
            assert_eq!(normal, kept);
            assert_eq!(ProxySettings::normal(name, &normal).unwrap(), kept);
            settings.metadata.insert(name.into(), normal);
        }
        settings.metadata.insert(SPEED.into(), "80".into());
        settings.metadata.insert(CONNECTIONS.into(), "-1".into());
        let proxied = ProxySettings::of(&settings).unwrap();
        assert_eq!((proxied.upstreams, proxied.freshness), (vec![3, 1], Freshness::Ttl(Duration::from_secs(600))));
        assert_eq!((proxied.allow.len(), proxied.platforms.len(), proxied.bytes), (2, 2, Some(1 << 30)));
        assert_eq!((proxied.speed, proxied.connections, proxied.referrers), (Some(10_000), None, true));
    }

    #[test]
    fn a_filter_is_read_as_the_project_says() {
        let set = |kind: &str, pattern: &str| {
            let entries = [(UPSTREAMS, "1"), (ALLOW_KIND, kind), (ALLOW, pattern)];
            entries.map(|(name, value)| (name.to_owned(), value.to_owned())).into_iter().collect::<Metadata>()
        };
        for (kind, pattern, is_good) in [
            (REGEX, "^library/(nginx|redis)$", true),
            (REGEX, "library/**", false),
            (REGEX, "", true),
            (REGEX, "library/nginx,library/redis", false),
            (REGEX, "a{1,2}", true),
            ("doublestar", "app[12]", true),
            ("doublestar", "library/**,bitnami/*", true),
            ("doublestar", "^library/(nginx|redis)$", false),
        ] {
            assert_eq!(check_filter(&set(kind, pattern)).is_ok(), is_good, "{kind} {pattern}");
        }
        let mut settings = ProjectSettings::new(Timestamp(1), false, false);
        settings.metadata = set(REGEX, "library/(nginx|redis)");
        let proxied = ProxySettings::of(&settings).unwrap();
        assert!(proxied.allow.is_empty() && proxied.expression.unwrap().matches("library/redis"));
        settings.metadata = set("doublestar", "app[12]");
        assert_eq!(ProxySettings::of(&settings).unwrap().allow, ["app1", "app2"]);
        settings.metadata = set(REGEX, "(");
        assert!(
            !ProxySettings::of(&settings).unwrap().expression.unwrap().matches("("),
            "what can't be read takes nothing"
        );
    }

    #[test]
    fn what_can_not_be_meant_is_refused() {
        for (name, value) in [
            (FRESHNESS, "sometimes"),
            (FRESHNESS, "ttl=0s"),
            (ALLOW, "Library/[ab"),
            (ALLOW_KIND, "glob"),
            (DENY, "Library/[ab]"),
            (IMMUTABLE, "-x"),
            (PLATFORMS, "linux"),
            (PINS, "library/nginx"),
            (BYTES, "0B"),
            (UPSTREAMS, "1"),
        ] {
            assert!(matches!(ProxySettings::normal(name, value), Err(ModelError::Invalid(_))), "{name}={value}");
        }
    }
}
