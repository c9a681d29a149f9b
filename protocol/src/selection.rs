//! Parsed selectors for the repositories and tags of retention and immutability rules.

use std::collections::BTreeSet;

use crate::Digest;
use crate::doublestar::Doublestar;
use crate::placement::{VersionRange, resembles_release};
use crate::record::governed::TagSelection;
use crate::reference::Tag;

/// The suffixes of the tags by which cosign attaches something to an image. The list of referrers has none.
pub const ATTACHMENT_SUFFIXES: [&str; 4] = [".sig", ".att", ".sbom", ""];

/// The manifest to which a tag attaches something: by cosign's convention, or as the referrers' fallback tag.
#[must_use]
pub fn attachment_subject(tag: &str) -> Option<Digest> {
    let rest = tag.strip_prefix("sha256-")?;
    format!("sha256:{}", ATTACHMENT_SUFFIXES.iter().find_map(|suffix| rest.strip_suffix(suffix))?).parse().ok()
}

/// Patterns that include, and patterns that exclude.
#[derive(Clone, Debug, Default)]
struct Patterns {
    included: Vec<Doublestar>,
    excluded: Vec<Doublestar>,
}

impl Patterns {
    fn parse(what: &str, included: &BTreeSet<String>, excluded: &BTreeSet<String>) -> Result<Self, String> {
        let one = |text: &String| Doublestar::parse(text).map_err(|why| format!("the {what} pattern {text:?}: {why}"));
        let all = |texts: &BTreeSet<String>| texts.iter().map(one).collect::<Result<Vec<_>, _>>();
        Ok(Self { included: all(included)?, excluded: all(excluded)? })
    }

    fn select(&self, name: &str) -> bool {
        let any = |patterns: &[Doublestar]| patterns.iter().any(|pattern| pattern.matches(name));
        (self.included.is_empty() || any(&self.included)) && !any(&self.excluded)
    }
}

/// A parsed [`TagSelection`]. The default selects everything.
#[derive(Clone, Debug, Default)]
pub struct TagSelector {
    repositories: Patterns,
    tags: Patterns,
    versions: Option<VersionRange>,
}

impl TagSelector {
    /// Parses a selection.
    ///
    /// # Errors
    /// A message for the user that describes the problem.
    pub fn parse(selection: &TagSelection) -> Result<Self, String> {
        let TagSelection { repositories, except_repositories, tags, except_tags, versions } = selection;
        let wrong = || crate::placement::PolicySyntaxError::Versions(versions.clone()).to_string();
        Ok(Self {
            repositories: Patterns::parse("repository", repositories, except_repositories)?,
            tags: Patterns::parse("tag", tags, except_tags)?,
            versions: (!versions.is_empty()).then(|| VersionRange::parse(versions).ok_or_else(wrong)).transpose()?,
        })
    }

    /// The number of patterns after brace expansion.
    #[must_use]
    pub fn patterns(&self) -> usize {
        self.all().map(Doublestar::choices).sum()
    }

    /// The total length of the expanded patterns.
    #[must_use]
    pub fn expanded_length(&self) -> usize {
        self.all().map(Doublestar::expanded_length).sum()
    }

    fn all(&self) -> impl Iterator<Item = &Doublestar> {
        [&self.repositories, &self.tags].into_iter().flat_map(|it| it.included.iter().chain(&it.excluded))
    }

    /// Whether it is about a repository, named without its project.
    #[must_use]
    pub fn covers_repository(&self, path: &str) -> bool {
        self.repositories.select(path)
    }

    /// Whether it selects a tag of such a repository.
    #[must_use]
    pub fn selects_tag(&self, tag: &str) -> bool {
        self.tags.select(tag) && self.versions.as_ref().is_none_or(|range| range.contains(tag))
    }

    /// Whether its range of versions leaves out a tag that looks like a release and does not count as one.
    #[must_use]
    pub fn overlooks_tag(&self, tag: &str) -> bool {
        self.tags.select(tag) && !self.selects_tag(tag) && resembles_release(tag)
    }
}

/// The endings of cosign's tags: signature, attestation, SBOM.
pub const SUFFIXES: [&str; 3] = [SIGNATURE, ".att", ".sbom"];

/// The ending of a signature's tag.
pub const SIGNATURE: &str = ".sig";

/// The beginning of an attachment's tag.
pub const PREFIX: &str = "sha256-";

/// Returns the subject digest encoded in an attachment tag.
pub fn subject_of(tag: &Tag) -> Option<Digest> {
    let rest = tag.as_str().strip_prefix(PREFIX)?;
    let hex = SUFFIXES.iter().find_map(|suffix| rest.strip_suffix(suffix))?;
    format!("sha256:{hex}").parse().ok()
}
