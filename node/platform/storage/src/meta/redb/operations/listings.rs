//! Listings of repositories, artifacts and tags.

use std::sync::Arc;

use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use crate::meta::redb::tables::View;
use crate::meta::{
    ArtifactOrder, ArtifactView, AuditContext, CountedPage, Counts, DeletedRepository, DeletedTo, FindRepositories,
    ListTotals, Listing, ListingRange, ManifestPulls, MetaError, MetaFuture, MetaStore, Page, RepositoryKey,
    RepositoryOrder, RepositoryView, TagKey, TagView, TaggedArtifact,
};

impl MetaStore {
    /// Lists by name the repositories to which a blob, a mount or a manifest was pushed. They remain after that content
    /// is gone.
    pub fn repositories(&self, page: Page) -> Result<Listing<RepositoryName>, MetaError> {
        self.read(|view| view.repository_page(&page))
    }

    /// A repository.
    pub fn repository(&self, name: &RepositoryName) -> Result<Option<RepositoryView>, MetaError> {
        self.read(|view| view.repository(name))
    }

    /// Looks up a repository by its numeric id.
    pub fn repository_by_id(&self, id: u32) -> Result<Option<RepositoryView>, MetaError> {
        self.read(|view| view.repository_by_id(id))
    }

    /// Sets a repository's description and emits an event. Returns `false` if it does not exist.
    pub fn describe_repository<'a>(
        &'a self,
        name: &'a RepositoryName,
        description: String,
        act: AuditContext,
    ) -> MetaFuture<'a, bool> {
        let name = name.clone();
        self.write(move |writing| writing.describe_repository(&name, &description, &act))
    }

    /// Performs one step of deleting a repository, in one transaction. `step` is the cursor and the maximum number of
    /// tags and manifests. See [`crate::meta::delete_in_steps`].
    ///
    /// The steps delete all tags and manifests by records, as [`MetaStore::delete_manifest`] does, and then remove the
    /// repository and its description. Links stay until their leases end. The repository stays if content remains in
    /// it: held by another project of the same name, or pushed meanwhile. The first step emits an event that
    /// describes the repository at that time.
    pub fn delete_repository<'a>(
        &'a self,
        name: &'a RepositoryName,
        (from, most): (&'a DeletedTo, usize),
        due: Timestamp,
        act: AuditContext,
    ) -> MetaFuture<'a, DeletedRepository> {
        let (name, from) = (name.clone(), from.clone());
        self.write(move |writing| writing.delete_repository(&name, (&from, most), due, &act))
    }

    /// Lists the repositories of one project or of all. Cost is proportional to offset plus page size, not to the
    /// total.
    pub fn shown_repositories(
        &self,
        project: Option<&ProjectName>,
        order: RepositoryOrder,
        slice: ListingRange,
    ) -> Result<CountedPage<RepositoryView>, MetaError> {
        let (by, descending) = match order {
            RepositoryOrder::Name => (RepositoryKey::Name, false),
            RepositoryOrder::Newest => (RepositoryKey::Created, true),
        };
        let (projects, all) =
            (project.map(|it| Arc::new([it.clone()].into())), FindRepositories::containing(String::new(), slice));
        self.find_repositories(FindRepositories { projects, by, descending, ..all })
    }

    /// Searches repositories. Reads each searched project up to the end of the page, or all its names to count the
    /// matches of a filter.
    pub fn find_repositories(&self, find: FindRepositories) -> Result<CountedPage<RepositoryView>, MetaError> {
        self.read(|view| view.find_repositories(&find))
    }

    /// Lists the artifacts of a repository, or returns `None` if it does not exist. Cost is proportional to offset plus
    /// page size.
    pub fn artifacts(
        &self,
        repository: &RepositoryName,
        order: ArtifactOrder,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<ArtifactView>>, MetaError> {
        self.read(|view| view.artifacts(repository, order, slice))
    }

    /// The artifact that a reference names, if [`ArtifactOrder::Listed`] has it.
    pub fn listed_artifact(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<ArtifactView>, MetaError> {
        self.read(|view| view.listed_artifact(repository, reference, false))
    }

    /// The same for [`ArtifactOrder::Newest`].
    pub fn top_level_artifact(
        &self,
        repository: &RepositoryName,
        digest: Digest,
    ) -> Result<Option<ArtifactView>, MetaError> {
        self.read(|view| view.listed_artifact(repository, &Reference::Digest(digest), true))
    }

    /// Lists the artifacts of [`ArtifactOrder::Listed`] across a project, newest first. Memory is proportional to offset
    /// plus page size.
    pub fn project_artifacts(
        &self,
        project: &ProjectName,
        slice: ListingRange,
    ) -> Result<CountedPage<(RepositoryName, ArtifactView)>, MetaError> {
        self.read(|view| view.project_artifacts(project, slice))
    }

    /// Lists the artifacts of [`ArtifactOrder::Listed`], newest first, after one with this push time and id. The page
    /// ends once it has `rows` artifacts or tags. Each artifact comes with at most `most_tags`.
    pub fn tagged_artifacts(
        &self,
        repository: &RepositoryName,
        after: Option<(Timestamp, u32)>,
        (rows, most_tags): (usize, usize),
    ) -> Result<Listing<TaggedArtifact>, MetaError> {
        self.read(|view| view.tagged_artifacts(repository, after, (rows, most_tags)))
    }

    /// The next batch of a scan over the artifacts of [`ArtifactOrder::Listed`], or over `all` manifests. Each comes with
    /// at most `most_tags`. The batch ends after `rows` artifacts, or once it has more tags than that limit.
    pub fn artifact_batch(
        &self,
        repository: &RepositoryName,
        all: bool,
        after: Option<&ArtifactView>,
        (rows, most_tags): (usize, usize),
    ) -> Result<Listing<(ArtifactView, Vec<Tag>)>, MetaError> {
        self.read(|view| view.artifact_batch(repository, all, after, (rows, most_tags)))
    }

    /// The next batch of a scan over the tags of a repository, by name.
    pub fn tag_batch(
        &self,
        repository: &RepositoryName,
        after: Option<&Tag>,
        rows: usize,
    ) -> Result<Listing<TagView>, MetaError> {
        self.read(|view| view.tag_batch(repository, after, rows))
    }

    /// The totals of a project, or of all. Costs no scan.
    pub fn list_totals(&self, project: Option<&ProjectName>) -> Result<ListTotals, MetaError> {
        self.read(|view| view.list_totals(project))
    }

    /// The artifact a reference names in a repository, stored or remote.
    pub fn artifact(
        &self,
        repository: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<ArtifactView>, MetaError> {
        self.read(|view| view.artifact(repository, reference))
    }

    /// The tags that name a manifest, by name, at most `limit`.
    pub fn tags_of(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
        limit: usize,
    ) -> Result<Vec<TagView>, MetaError> {
        self.read(|view| view.tags_naming(repository, digest, limit))
    }

    /// Lists the tags of a repository by name, or returns `None` if it does not exist. Cost is proportional to offset
    /// plus page size.
    pub fn shown_tags(
        &self,
        repository: &RepositoryName,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<TagView>>, MetaError> {
        self.ordered_tags(repository, (TagKey::Name, false), slice)
    }

    /// The same by any key, descending or not.
    pub fn ordered_tags(
        &self,
        repository: &RepositoryName,
        order: (TagKey, bool),
        slice: ListingRange,
    ) -> Result<Option<CountedPage<TagView>>, MetaError> {
        self.read(|view| view.ordered_tags(repository, order, slice))
    }

    /// Records pulls, skipping those of deleted content. Pull times never decrease.
    ///
    /// A manifest's first pull in each hour of the clock is synced, because retention and pruning rely on it. Its other
    /// pulls wait for [`MetaStore::sync_deferred`].
    pub fn record_pulls(&self, pulls: Vec<ManifestPulls>) -> MetaFuture<'_, ()> {
        // The rows of each pull may be in separate pages.
        Box::pin(self.queue.write(pulls.len() * 4096, move |writing| writing.record_pulls(&pulls)))
    }

    /// Counts for status and metrics. Costs no scan.
    pub fn counts(&self) -> Result<Counts, MetaError> {
        self.read(View::counts)
    }
}
