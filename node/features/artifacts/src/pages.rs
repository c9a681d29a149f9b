//! Pages of artifacts and tags in an order that the store keeps. They cost as much as the page, however long the list.
//!
//! `None` means that the store can't answer alone, as for a proxy cache: the caller then sorts a survey.

use std::sync::Arc;

use auth::policy::{LIST_ARTIFACTS, ProjectPermit, Visibility};
use content::{ArtifactError, MAX_LOOKED, proven};
use protocol::{Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::{ArtifactOrder, CountedPage, ListingRange, RepositoryView, TagKey, TagView};

use crate::repositories::part;
use crate::{Artifacts, Candidate, LIST_TAGS, cached};

impl Artifacts {
    /// Returns a page of a repository's top-level artifacts by push time. An unknown repository has none.
    pub async fn artifacts(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        oldest_first: bool,
        (page, size): (u64, usize),
    ) -> Result<CountedPage<Candidate>, ArtifactError> {
        proven(permit, LIST_ARTIFACTS, name)?;
        let repository = match self.repository_view(name) {
            Err(ArtifactError::UnknownRepository) => return Ok(CountedPage { items: Vec::new(), total: 0 }),
            found => Arc::new(found?),
        };
        let mut cached = self.cached_artifacts(name, false).await?;
        let slice = if cached.is_empty() { part(page, size) } else { ListingRange { offset: 0, limit: MAX_LOOKED } };
        let shown = self.store.meta().artifacts(name, ArtifactOrder::Listed { oldest_first }, slice);
        let CountedPage { items, total } = match shown? {
            Some(shown) if cached.is_empty() => shown,
            // The project had these artifacts before it became a proxy.
            shown => {
                cached.extend(shown.into_iter().flat_map(|shown| shown.items));
                if oldest_first {
                    cached.sort_by_key(|view| view.pushed);
                }
                cached::page(cached, part(page, size))
            }
        };
        let candidate = |view| Candidate { view, repository: Arc::clone(&repository), tags: Vec::new(), types: None };
        Ok(CountedPage { items: items.into_iter().map(candidate).collect(), total })
    }

    /// Returns a page of a project's top-level artifacts, newest first, to a caller who may list all of them.
    pub fn project_artifacts(
        &self,
        permit: &ProjectPermit,
        visibility: &Visibility,
        (page, size): (u64, usize),
    ) -> Result<Option<CountedPage<Candidate>>, InternalError> {
        let (meta, project, slice) = (self.store.meta(), permit.name(), part(page, size));
        let sees_all = self.model.read(|snapshot| visibility.has(snapshot, LIST_ARTIFACTS, project));
        if !sees_all || self.content.is_proxy_project(project) || slice.offset >= MAX_LOOKED as u64 {
            return Ok(None);
        }
        let (found, mut items) = (meta.project_artifacts(project, slice)?, Vec::new());
        for (name, view) in found.items {
            let repository = meta.repository(&name)?.map(Arc::new);
            items.extend(repository.map(|repository| Candidate { view, repository, tags: Vec::new(), types: None }));
        }
        Ok(Some(CountedPage { items, total: found.total }))
    }

    /// Returns a page of a repository's tags by a key, descending or not.
    pub fn tag_page(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        order: (TagKey, bool),
        (page, size): (u64, usize),
    ) -> Result<Option<CountedPage<TagView>>, ArtifactError> {
        proven(permit, LIST_TAGS, name)?;
        if self.content.is_proxy_project(permit.name()) {
            return Ok(None);
        }
        Ok(self.store.meta().ordered_tags(name, order, part(page, size))?)
    }

    /// The top-level artifact that a reference names, with its tags.
    pub(super) fn candidate(
        &self,
        repository: Arc<RepositoryView>,
        reference: &Reference,
    ) -> Result<Option<Candidate>, InternalError> {
        let (meta, name) = (self.store.meta(), &repository.name);
        let Some(view) = meta.listed_artifact(name, reference)? else { return Ok(None) };
        let mut tags = Vec::from_iter(meta.tags_of(name, &view.digest, MAX_LOOKED)?.into_iter().map(|tag| tag.name));
        if let Reference::Tag(tag) = reference
            && !tags.contains(tag)
        {
            tags.push(tag.clone());
        }
        Ok(Some(Candidate { view, repository, tags, types: None }))
    }
}
