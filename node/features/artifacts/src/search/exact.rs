//! Exact matches: they come first, and are looked up by name where the walk through a repository would miss them.

use api_types::search::{FoundArtifact, SearchMatches};
use content::{ArtifactError, MAX_LOOKED};
use protocol::{Reference, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::TaggedArtifact;

use super::terms::SearchTerm;
use super::{MAX_FOUND, Progress, Sought};
use crate::Artifacts;

/// The most repositories in which a search with a full list still looks for the exact tag.
const MAX_LOOKUPS: usize = 1000;

/// The lookups that a search with these terms may make.
pub(super) fn lookups(terms: &[SearchTerm]) -> usize {
    if terms.iter().filter_map(SearchTerm::tag).any(|tag| tag.parse::<Tag>().is_ok()) { MAX_LOOKUPS } else { 0 }
}

/// Puts the tags that meet a term first, and an exact one before those. The first tag names the artifact in the results.
pub(super) fn sort_tags(tags: &mut [Tag], terms: &[Sought<'_>]) {
    let wanted = Vec::from_iter(terms.iter().filter_map(|(term, _)| term.tag()));
    tags.sort_by_cached_key(|tag| {
        let tag = tag.as_str().to_lowercase();
        (!wanted.contains(&tag), !wanted.iter().any(|part| tag.contains(part)))
    });
}

/// Sorts the results: exact tags and digests first, then the repositories that a word names exactly.
pub(super) fn sort(found: &mut SearchMatches, terms: &[SearchTerm]) {
    let is_named = |name: &RepositoryName| {
        let is_end = |word: &str| name.as_str().strip_suffix(word).is_some_and(|it| it.is_empty() || it.ends_with('/'));
        terms.iter().any(|term| matches!(term, SearchTerm::Word(word) if is_end(word)))
    };
    let is_exact = |artifact: &FoundArtifact| {
        let tag = artifact.tags.first().map(|tag| tag.to_lowercase());
        let has_digest = |term: &SearchTerm| term.short_digest().is_some_and(|short| short.begins(&artifact.digest));
        terms.iter().any(|term| (tag.is_some() && term.tag() == tag) || has_digest(term))
    };
    found.repositories.sort_by_cached_key(|it| (!is_named(&it.name), it.name.to_string()));
    found.artifacts.sort_by_cached_key(|it| (!is_exact(it), !is_named(&it.repository), it.repository.to_string()));
}

impl Progress {
    /// Whether the list is full, and an exact match could still displace one of its artifacts.
    pub(super) const fn seeks_exact(&self) -> bool {
        let found = self.found.artifacts.len();
        self.lookups > 0 && found > MAX_FOUND && found <= 2 * MAX_FOUND
    }
}

impl Artifacts {
    /// Adds the artifacts that a term names: by a digest, which may be that of a platform or an accessory, and once the
    /// list is full, by a tag.
    pub(super) async fn search_exact(
        &self,
        name: &RepositoryName,
        terms: &[Sought<'_>],
        progress: &mut Progress,
    ) -> Result<(), ArtifactError> {
        let mut references = Vec::new();
        for short in terms.iter().filter_map(|(term, _)| term.short_digest()) {
            references.extend(self.digests_beginning(name, short)?.into_iter().map(Reference::Digest));
        }
        if progress.seeks_exact() {
            progress.lookups -= 1;
            references.extend(terms.iter().filter_map(|(term, _)| term.tag()?.parse().ok()).map(Reference::Tag));
        }
        for reference in references {
            if let Some(artifact) = self.tagged_artifact(name, &reference)?
                && !progress.found.artifacts.iter().any(|it| it.digest == artifact.digest && it.repository == *name)
            {
                let is_readable = self.projects.check_region(name).is_ok();
                self.search_artifact((name, is_readable), artifact, terms, &mut progress.found).await?;
            }
        }
        Ok(())
    }

    fn tagged_artifact(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<TaggedArtifact>, InternalError> {
        let meta = self.store.meta();
        let view = match reference {
            Reference::Tag(_) => meta.listed_artifact(name, reference)?,
            Reference::Digest(_) => meta.artifact(name, reference)?,
        };
        let Some(view) = view else {
            let cached = self.content.cached_image(name, reference);
            return Ok(cached.map(|it| TaggedArtifact { id: 0, digest: it.digest, pushed: it.since, tags: it.tags }));
        };
        let tags = meta.tags_of(name, &view.digest, MAX_LOOKED)?.into_iter().map(|tag| tag.name).collect();
        Ok(Some(TaggedArtifact { id: view.id, digest: view.digest, pushed: view.pushed, tags }))
    }
}
