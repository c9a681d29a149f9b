//! A search with a term `tag:`. The store's index names the repositories, and the artifacts if they are few.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use auth::policy::{LIST_ARTIFACTS, Visibility};
use base::workers::yield_now;
use content::{ArtifactError, MAX_LOOKED};
use protocol::{Reference, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{ArtifactView, TaggedArtifact};

use super::terms::{SearchTerm, SearchTerms};
use super::{AT_ONCE, Progress, open_terms, sought};
use crate::Artifacts;
use crate::repositories::LIST_REPOSITORIES;

impl Artifacts {
    /// Searches all but the proxy projects. Returns `false` if the search has no such term, or no index covers it.
    pub(super) async fn search_by_tag(
        &self,
        visibility: &Visibility,
        search: &SearchTerms,
        progress: &mut Progress,
    ) -> Result<bool, ArtifactError> {
        let parts = search.terms.iter().filter_map(|term| if let SearchTerm::Tag(it) = term { Some(it) } else { None });
        let (meta, Some(part)) = (self.store.meta(), parts.max_by_key(|part| part.len())) else { return Ok(false) };
        let (only, terms) = (search.project.as_ref(), Vec::from_iter(search.terms.iter().map(sought)));
        let visible = self
            .model
            .read(|snapshot| [LIST_REPOSITORIES, LIST_ARTIFACTS].map(|it| visibility.repositories(snapshot, it, only)));
        // The index lacks the tags of upstreams.
        let is_of_cache = only.is_some_and(|project| self.content.is_proxy_project(project));
        if visible[1].is_nothing() || is_of_cache || !meta.refresh_tag_index()? {
            return Ok(false);
        }
        let is_searched = |name: &RepositoryName| {
            only.is_none_or(|only| only.as_str() == name.project_str()) && visible.iter().all(|it| it.has(name))
        };
        let mut after = None;
        while let Some((name, tags)) = meta.next_with_tag((part, AT_ONCE), after.as_ref(), &is_searched) {
            let goes_on = progress.goes_on(self.clock.monotonic());
            if !goes_on && !progress.seeks_exact() {
                break;
            }
            let may_be_exact = tags.len() >= AT_ONCE || tags.iter().any(|tag| tag.as_str().eq_ignore_ascii_case(part));
            if !goes_on && !may_be_exact {
                progress.lookups -= 1;
            } else if !self.content.is_proxy_project(&name.project())
                && let Some(view) = meta.repository(&name)?
            {
                let open = open_terms(&terms, &view);
                if goes_on && tags.len() < AT_ONCE {
                    self.search_artifacts(&name, self.tagged_as(&name, tags)?, &open, progress).await?;
                } else if goes_on {
                    self.search_repository(&name, &open, progress).await?;
                }
                self.search_exact(&name, &open, progress).await?;
            }
            after = Some(name);
            yield_now().await;
        }
        Ok(true)
    }

    /// The listed artifacts that have one of these tags, newest first.
    fn tagged_as(&self, name: &RepositoryName, tags: BTreeSet<Tag>) -> Result<Vec<TaggedArtifact>, InternalError> {
        let (meta, mut found) = (self.store.meta(), BTreeMap::new());
        for tag in tags {
            if let Some(ArtifactView { id, digest, pushed, .. }) = meta.listed_artifact(name, &Reference::Tag(tag))?
                && !found.contains_key(&Reverse((pushed, id)))
            {
                let tags = meta.tags_of(name, &digest, MAX_LOOKED)?.into_iter().map(|tag| tag.name).collect();
                found.insert(Reverse((pushed, id)), TaggedArtifact { id, digest, pushed, tags });
            }
        }
        Ok(found.into_values().collect())
    }
}
