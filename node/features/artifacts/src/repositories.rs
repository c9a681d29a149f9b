//! Listing, searching and describing repositories.
//!
//! An operation on one repository needs a [`ProjectPermit`]; for lists, a [`Visibility`] decides which are visible.

use std::collections::HashSet;
use std::sync::Arc;

use auth::policy::{PULL, Permission, ProjectPermit, Resource, Verb, Visibility, VisibleRepositories};
use base::workers::yield_now;
use content::{ArtifactError, MAX_DESCRIPTION, MAX_LOOKED, proven};
use model::ProjectEntry;
use protocol::{Digest, ProjectName, RepositoryName};
use storage::error::InternalError;
use storage::meta::{
    CountedPage, DeletedRepository, FindRepositories, ListingRange, ProjectTotals, RepositoryFilter, RepositoryKey,
    RepositoryView, delete_in_steps,
};

use crate::Artifacts;

/// Repositories that a survey reads at once. With the longest descriptions they take 32 MiB.
pub(super) const SURVEYED_AT_ONCE: usize = 512;

/// Bytes of each description that a survey keeps, to sort by.
const DESCRIPTION_START: usize = 256;

/// Tags and manifests of a repository deleted in one step, so that other writes can interleave.
const STEP: usize = 200;

/// Most items in one page of an offset-based listing.
pub(super) const MAX_PAGE: usize = 100;

/// The permission to list repositories.
pub const LIST_REPOSITORIES: Permission = Permission::new(Resource::Repository, Verb::List);
const READ: Permission = Permission::new(Resource::Repository, Verb::Read);
const UPDATE: Permission = Permission::new(Resource::Repository, Verb::Update);
const DELETE: Permission = Permission::new(Resource::Repository, Verb::Delete);

/// The filters, order and paging of a repository list.
#[derive(Clone, Debug)]
pub struct RepositoryQuery {
    /// A substring of the name.
    pub contains: String,
    /// A further filter on the name.
    pub wanted: Option<Arc<dyn RepositoryFilter>>,
    /// A blob that the repositories must have.
    pub blob: Option<Digest>,
    /// The sort key.
    pub by: RepositoryKey,
    /// Whether to sort in descending order.
    pub descending: bool,
    /// The page number, from 1.
    pub page: u64,
    /// The page size.
    pub size: usize,
    /// Whether the total is needed.
    pub counted: bool,
}

/// A name filter combined with the caller's visibility.
#[derive(Debug)]
struct SeenAndWanted {
    seen: VisibleRepositories,
    wanted: Option<Arc<dyn RepositoryFilter>>,
}

impl RepositoryFilter for SeenAndWanted {
    fn wants(&self, repository: &str) -> bool {
        self.wanted.as_ref().is_none_or(|wanted| wanted.wants(repository)) && self.seen.wants(repository)
    }

    fn only(&self) -> Option<&str> {
        self.wanted.as_ref()?.only()
    }
}

/// Repositories that have a blob.
#[derive(Debug)]
struct Holding {
    holders: HashSet<RepositoryName>,
    wanted: Option<Arc<dyn RepositoryFilter>>,
}

impl RepositoryFilter for Holding {
    fn wants(&self, repository: &str) -> bool {
        repository.parse().is_ok_and(|name| self.holders.contains(&name))
            && self.wanted.as_ref().is_none_or(|wanted| wanted.wants(repository))
    }
}

impl RepositoryQuery {
    /// The first page of the repositories whose name contains a text, by name and without their total.
    #[must_use]
    pub const fn containing(contains: String, size: usize) -> Self {
        let by = RepositoryKey::Name;
        Self { contains, wanted: None, blob: None, by, descending: false, page: 1, size, counted: false }
    }
}

/// Converts a page number, from 1, to a range of a listing.
pub(super) fn part(page: u64, size: usize) -> ListingRange {
    let limit = size.clamp(1, MAX_PAGE);
    ListingRange { offset: page.saturating_sub(1).saturating_mul(limit as u64), limit }
}

/// Truncates a description.
pub(super) fn start_of(description: &str) -> String {
    description[..description.floor_char_boundary(DESCRIPTION_START)].to_owned()
}

/// Returns all repositories that `read` finds and `is_wanted` accepts, with truncated descriptions.
pub async fn survey<F: Future<Output = Result<CountedPage<RepositoryView>, InternalError>>>(
    read: impl Fn(ListingRange) -> F,
    is_wanted: impl Fn(&RepositoryView) -> bool,
) -> Result<Vec<RepositoryView>, ArtifactError> {
    let (mut found, mut names) = (Vec::new(), HashSet::new());
    for offset in (0..MAX_LOOKED as u64).step_by(SURVEYED_AT_ONCE) {
        let CountedPage { items, total } = read(ListingRange { offset, limit: SURVEYED_AT_ONCE }).await?;
        if total > MAX_LOOKED as u64 {
            return Err(ArtifactError::TooMany { what: "repositories", most: MAX_LOOKED });
        }
        // A repository that is created meanwhile shifts others into the next range.
        for view in items.into_iter().filter(|view| is_wanted(view) && names.insert(view.name.clone())) {
            found.push(RepositoryView { description: start_of(&view.description), ..view });
        }
        if total <= offset + SURVEYED_AT_ONCE as u64 {
            break;
        }
        yield_now().await;
    }
    Ok(found)
}

impl Artifacts {
    /// A repository.
    ///
    /// # Errors
    /// `ArtifactError::UnknownRepository`.
    pub fn repository(&self, permit: &ProjectPermit, name: &RepositoryName) -> Result<RepositoryView, ArtifactError> {
        proven(permit, READ, name)?;
        self.repository_view(name)
    }

    pub(super) fn repository_view(&self, name: &RepositoryName) -> Result<RepositoryView, ArtifactError> {
        let found = self.store.meta().repository(name)?;
        self.with_cached(name, found).ok_or(ArtifactError::UnknownRepository)
    }

    /// Returns a page of the visible repositories, of one project or of all.
    pub async fn repositories(
        &self,
        visibility: &Visibility,
        project: Option<&ProjectName>,
        asked: RepositoryQuery,
    ) -> Result<CountedPage<RepositoryView>, InternalError> {
        let slice = part(asked.page, asked.size);
        self.some_repositories(visibility, project, asked, slice).await
    }

    /// Like [`Artifacts::repositories`], but returns all pages, for filters on more than names. Descriptions are
    /// truncated, so pass the repositories that are shown to [`Artifacts::with_whole_descriptions`].
    ///
    /// # Errors
    /// `ArtifactError::TooMany`.
    pub async fn survey_repositories(
        &self,
        visibility: &Visibility,
        project: Option<&ProjectName>,
        asked: RepositoryQuery,
        is_wanted: impl Fn(&RepositoryView) -> bool,
    ) -> Result<Vec<RepositoryView>, ArtifactError> {
        survey(|slice| self.some_repositories(visibility, project, asked.clone(), slice), is_wanted).await
    }

    /// Completes the descriptions of repositories from [`Artifacts::survey_repositories`].
    pub fn with_whole_descriptions(
        &self,
        mut views: Vec<RepositoryView>,
    ) -> Result<Vec<RepositoryView>, InternalError> {
        for view in views.iter_mut().filter(|view| !view.description.is_empty()) {
            if let Some(whole) = self.store.meta().repository(&view.name)?.filter(|whole| whole.id == view.id) {
                view.description = whole.description;
            }
        }
        Ok(views)
    }

    pub(super) async fn some_repositories(
        &self,
        visibility: &Visibility,
        project: Option<&ProjectName>,
        asked: RepositoryQuery,
        slice: ListingRange,
    ) -> Result<CountedPage<RepositoryView>, InternalError> {
        let seen = self.model.read(|snapshot| visibility.repositories(snapshot, LIST_REPOSITORIES, project));
        let (projects, is_parted) = match &seen {
            VisibleRepositories::Nothing => return Ok(CountedPage { items: Vec::new(), total: 0 }),
            VisibleRepositories::Parts(parts) => (Some(Arc::new(parts.projects())), parts.is_parted()),
            VisibleRepositories::Everything => (None, false),
        };
        let mut asked = asked;
        if let Some(blob) = &asked.blob {
            // A limit would count hidden repositories too, and so reveal them.
            let holders = self.store.meta().blob_repositories(blob, usize::MAX)?;
            // Harbor mounts from the first one named, and does not notice when the mount is declined.
            let pulled = self.model.read(|snapshot| visibility.repositories(snapshot, PULL, project));
            let holders = holders.into_iter().filter(|holder| pulled.has(holder)).collect();
            asked.wanted = Some(Arc::new(Holding { holders, wanted: asked.wanted }));
        }
        if let Some(project) = project
            && let Some(shown) = self.cached_repositories(&seen, project, &asked, slice).await?
        {
            return Ok(shown);
        }
        // If whole projects are visible, their names alone decide.
        let wanted: Option<Arc<dyn RepositoryFilter>> = match (is_parted, asked.wanted) {
            (false, wanted) => wanted,
            (true, wanted) => Some(Arc::new(SeenAndWanted { seen, wanted })),
        };
        let RepositoryQuery { contains, by, descending, counted, .. } = asked;
        let find = FindRepositories { contains, projects, wanted, by, descending, slice, counted };
        Ok(self.store.meta().find_repositories(find)?)
    }

    /// Counts a project's repositories. For a caller who sees only some of them, counts those.
    pub async fn count_repositories(
        &self,
        visibility: &Visibility,
        project: &ProjectEntry,
    ) -> Result<u64, InternalError> {
        if self.model.read(|snapshot| visibility.sees_whole(snapshot, project)) {
            return Ok(self.store.meta().project_totals(&project.name)?.repositories);
        }
        let asked = RepositoryQuery { counted: true, ..RepositoryQuery::containing(String::new(), 1) };
        Ok(self.repositories(visibility, Some(&project.name), asked).await?.total)
    }

    /// Returns a project's totals.
    pub fn project_totals(&self, permit: &ProjectPermit) -> Result<ProjectTotals, InternalError> {
        Ok(self.store.meta().project_totals(permit.name())?)
    }

    /// Sets a repository's description.
    ///
    /// # Errors
    /// `ArtifactError::UnknownRepository`, `ArtifactError::TooLong`.
    pub async fn describe_repository(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        description: &str,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, UPDATE, name)?;
        let description = crate::description::escaped(description);
        if description.len() > MAX_DESCRIPTION {
            return Err(ArtifactError::TooLong { found: description.len() });
        }
        let act = self.audit.act(permit.actor(), request);
        let there = self.store.meta().describe_repository(name, description, act).await?;
        if there { Ok(()) } else { Err(ArtifactError::UnknownRepository) }
    }

    /// Deletes a repository with all its content.
    ///
    /// # Errors
    /// `ArtifactError::UnknownRepository`, `ArtifactError::NotHome`; those of [`Artifacts::delete_artifact`] for cached
    /// content.
    pub async fn delete_repository(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, DELETE, name)?;
        self.registry.check_delete(permit.holder(), name, None)?;
        let act = self.audit.act(permit.actor(), request);
        self.store.make_room();
        let was_cached = self.registry.delete_cached(permit.actor(), name, None, request).await?;
        let (this, gone, by) = (self.clone(), name.clone(), act);
        let work = async move {
            let deleted = delete_in_steps(this.store.meta(), &gone, STEP, this.store.due(), &by).await;
            this.registry.refresh_labels();
            deleted
        };
        // This continues if the client disconnects.
        match self.scope.run("delete a repository", work).await?? {
            DeletedRepository::Done | DeletedRepository::More(_) => Ok(()),
            DeletedRepository::Absent if was_cached => Ok(()),
            DeletedRepository::Absent => Err(ArtifactError::UnknownRepository),
            DeletedRepository::NotHome(site) => Err(ArtifactError::NotHome(site)),
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn pages_begin_at_one_and_are_bounded() {
        assert_eq!(part(1, 10), ListingRange { offset: 0, limit: 10 });
        assert_eq!(part(0, 10), ListingRange { offset: 0, limit: 10 });
        assert_eq!(part(500, 1000), ListingRange { offset: 49_900, limit: 100 });
        assert_eq!(part(u64::MAX, 0), ListingRange { offset: u64::MAX - 1, limit: 1 });
    }
}
