//! Sites as placement sees them, and the selectors that choose them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::identity::NodeKey;
use crate::pattern::matches;

/// A site of the roster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedSite {
    /// Its key.
    pub key: NodeKey,
    /// Its name. Ranks follow from the name, so a rebuilt site gets the images of the one it replaces.
    pub name: String,
    /// The labels of its grant.
    pub labels: Arc<BTreeMap<String, String>>,
    /// Whether it has been away long enough that other sites stand in for it. This only ever adds copies, so sites need
    /// not agree on it.
    pub absent: bool,
    /// Whether it is the last choice for a copy: it is metered, and all sites run a version that ranks it so.
    pub ranks_last: bool,
}

impl PlacedSite {
    /// Its label `region`; sites without it share the region with the empty name.
    #[must_use]
    pub fn region(&self) -> &str {
        self.labels.get("region").map_or("", String::as_str)
    }
}

/// A condition on the name of a site, or on one of its labels.
#[derive(Clone, Debug)]
struct Term {
    label: Option<String>,
    pattern: String,
    is_negated: bool,
}

/// Conditions, all of which a site must meet.
#[derive(Clone, Debug)]
pub(super) struct SiteTerms(Vec<Term>);

impl SiteTerms {
    /// Reads `NAME`, `LABEL=VALUE` and `LABEL!=VALUE`, joined by `&`. Names and values may have wildcards.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let is_word = |word: &str| !word.is_empty() && !word.contains(|c: char| c.is_whitespace() || "=!,".contains(c));
        let term = |text: &str| {
            let (label, pattern) = text.split_once('=').map_or((None, text), |(label, value)| (Some(label), value));
            let is_negated = label.is_some_and(|label| label.ends_with('!'));
            let label = label.map(|label| label.strip_suffix('!').unwrap_or(label).trim());
            let pattern = pattern.trim();
            (label.is_none_or(is_word) && is_word(pattern)).then(|| Term {
                label: label.map(str::to_owned),
                pattern: pattern.to_owned(),
                is_negated,
            })
        };
        text.split('&').map(term).collect::<Option<_>>().map(Self)
    }

    pub(super) fn selects(&self, site: &PlacedSite) -> bool {
        self.selects_among(site, &BTreeMap::new())
    }

    /// The same, where a name in `nodes` means that machine, whatever it is called now.
    pub(super) fn selects_among(&self, site: &PlacedSite, nodes: &BTreeMap<String, NodeKey>) -> bool {
        self.0.iter().all(|Term { label, pattern, is_negated }| {
            if let Some(node) = nodes.get(pattern).filter(|_| label.is_none()) {
                return *node == site.key;
            }
            let value = label.as_ref().map_or(Some(&site.name), |label| site.labels.get(label));
            value.is_some_and(|value| matches(pattern, value)) != *is_negated
        })
    }
}
