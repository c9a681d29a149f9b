//! Surveys: scans of artifacts and tags, for a filter or an order that the store has no index for.
//!
//! A survey hands its items to the caller in batches, so its memory does not grow with the list.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use auth::policy::{LIST_ARTIFACTS, ProjectPermit, Visibility};
use base::workers::yield_now;
use content::{ArtifactError, MAX_LOOKED, ManifestError, manifests_unavailable, proven};
use protocol::{Reference, RepositoryName, Tag};
use storage::meta::{
    ArtifactOrder, ArtifactView, FindRepositories, ListingRange, ManifestLocation, Pager, RepositoryKey,
    RepositoryView, TagView,
};

use crate::{Artifacts, LIST_TAGS, cached};

/// The most items of a survey that reads only rows. One that needs manifests takes [`MAX_LOOKED`].
const MAX_SURVEYED: usize = 1_000_000;

const NO_ITEMS: ListingRange = ListingRange { offset: 0, limit: 0 };

/// The receiver of a survey's batches. An error ends the survey.
pub type SurveySink<'a, T> = &'a mut (dyn FnMut(Vec<T>) -> Result<(), ArtifactError> + Send);

/// A list query: the artifacts to scan and the fields to load for each.
#[derive(Clone, Copy, Debug, Default)]
pub struct SearchedFields {
    /// Whether to include every manifest, or only top-level artifacts.
    pub all: bool,
    /// Whether to load tags.
    pub tags: bool,
    /// Whether to load types, which requires reading the manifests.
    pub types: bool,
    /// Whether to load artifact types, which are known for stored manifests.
    pub artifact_types: bool,
}

impl SearchedFields {
    const fn needs_manifests(self) -> bool {
        self.types || self.artifact_types
    }
}

/// An artifact to be matched against a filter.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Its stored row.
    pub view: ArtifactView,
    /// Its repository.
    pub repository: Arc<RepositoryView>,
    /// Its tags, if requested.
    pub tags: Vec<Tag>,
    /// Its media type and kind, if requested.
    pub types: Option<(String, String)>,
}

const fn check_count(what: &'static str, count: u64, most: usize) -> Result<(), ArtifactError> {
    if count > most as u64 { Err(ArtifactError::TooMany { what, most }) } else { Ok(()) }
}

impl Artifacts {
    /// Surveys the artifacts of a repository. If the filter accepts `only` one, the others may be left out.
    ///
    /// # Errors
    /// `ArtifactError::TooMany`.
    pub async fn survey(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        (fields, only): (SearchedFields, Option<Reference>),
        sink: SurveySink<'_, Candidate>,
    ) -> Result<(), ArtifactError> {
        proven(permit, LIST_ARTIFACTS, name)?;
        let repository = match self.repository_view(name) {
            Err(ArtifactError::UnknownRepository) => return Ok(()),
            found => found?,
        };
        let needs_all = fields.all || fields.needs_manifests() || self.content.is_proxy_project(permit.name());
        match only.filter(|_| !needs_all) {
            Some(only) => sink(Vec::from_iter(self.candidate(Arc::new(repository), &only)?)),
            None => self.survey_all(vec![repository], fields, sink).await,
        }
    }

    /// Surveys the visible artifacts of a project.
    ///
    /// # Errors
    /// `ArtifactError::TooMany`.
    pub async fn survey_project(
        &self,
        permit: &ProjectPermit,
        visibility: &Visibility,
        fields: SearchedFields,
        sink: SurveySink<'_, Candidate>,
    ) -> Result<(), ArtifactError> {
        let seen = self.model.read(|snapshot| visibility.repositories(snapshot, LIST_ARTIFACTS, Some(permit.name())));
        if seen.is_nothing() {
            return Ok(());
        }
        let find = FindRepositories {
            projects: Some(Arc::new([permit.name().clone()].into())),
            wanted: Some(Arc::new(seen)),
            by: RepositoryKey::Name,
            ..FindRepositories::containing(String::new(), NO_ITEMS)
        };
        let read = |slice| {
            let find = FindRepositories { slice, ..find.clone() };
            async move { Ok(self.store.meta().find_repositories(find)?) }
        };
        let repositories = crate::repositories::survey(read, |_| true).await?;
        self.survey_all(repositories, fields, sink).await
    }

    /// Surveys the pushed and the cached tags of a repository.
    ///
    /// # Errors
    /// `ArtifactError::UnknownRepository`, `ArtifactError::TooMany`.
    pub async fn survey_tags(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        sink: SurveySink<'_, TagView>,
    ) -> Result<(), ArtifactError> {
        proven(permit, LIST_TAGS, name)?;
        check_count("tags", self.repository_view(name)?.tags, MAX_SURVEYED)?;
        let mut cached: BTreeMap<_, _> =
            self.images(name).iter().flat_map(cached::tags).map(|tag| (tag.name.clone(), tag)).collect();
        let mut tags =
            Pager::<TagView>::new(|last, limit| self.store.meta().tag_batch(name, last.map(|it| &it.name), limit));
        while let Some(page) = tags.next_page().await? {
            // A pull prefers what was pushed before the project became a cache.
            for pushed in &page {
                cached.remove(&pushed.name);
            }
            sink(page)?;
        }
        sink(cached.into_values().collect())
    }

    async fn survey_all(
        &self,
        repositories: Vec<RepositoryView>,
        fields: SearchedFields,
        sink: SurveySink<'_, Candidate>,
    ) -> Result<(), ArtifactError> {
        let order = if fields.all { ArtifactOrder::Digest } else { ArtifactOrder::Listed { oldest_first: false } };
        let (most, mut count) = (if fields.needs_manifests() { MAX_LOOKED } else { MAX_SURVEYED }, 0);
        for RepositoryView { name, .. } in &repositories {
            let pushed = self.store.meta().artifacts(name, order, NO_ITEMS)?;
            let cached = self.images(name).iter().filter(|image| fields.all || image.is_listed).count();
            count += pushed.map_or(0, |page| page.total) + cached.min(cached::MAX_IMAGES) as u64;
            check_count("artifacts", count, most)?;
            yield_now().await;
        }
        if fields.needs_manifests() {
            for repository in &repositories {
                self.fetch_remote_manifests(&repository.name).await?;
            }
        }
        for repository in repositories {
            self.survey_one(Arc::new(repository), fields, sink).await?;
        }
        Ok(())
    }

    async fn survey_one(
        &self,
        repository: Arc<RepositoryView>,
        fields: SearchedFields,
        sink: SurveySink<'_, Candidate>,
    ) -> Result<(), ArtifactError> {
        let (name, most_tags) = (&repository.name, if fields.tags { MAX_LOOKED + 1 } else { 0 });
        let mut cached_tags: HashMap<_, _> = self.images(name).into_iter().map(|it| (it.digest, it.tags)).collect();
        let mut pushed = Pager::<(_, _)>::new(|last, limit| {
            self.store.meta().artifact_batch(name, fields.all, last.map(|it| &it.0), (limit, most_tags))
        });
        let cached = self.cached_artifacts(name, fields.all).await?;
        let mut cached = Some(Vec::from_iter(cached.into_iter().map(|view| (view, Vec::new()))));
        while let Some(page) = pushed.next_page().await?.or_else(|| cached.take()) {
            let mut candidates = Vec::with_capacity(page.len());
            for (view, mut tags) in page {
                check_count("tags of one artifact", tags.len() as u64, MAX_LOOKED)?;
                tags.extend(cached_tags.remove(&view.digest).unwrap_or_default());
                let mut types = None;
                if fields.types {
                    types = Some(self.types(name, &view).await?);
                    yield_now().await;
                }
                candidates.push(Candidate { view, repository: Arc::clone(&repository), tags, types });
            }
            sink(candidates)?;
        }
        Ok(())
    }

    /// Fetches all remote manifests of a repository, for a search by type: records do not have it.
    async fn fetch_remote_manifests(&self, name: &RepositoryName) -> Result<(), ManifestError> {
        let mut remote = self.store.meta().walk_manifests(name, ManifestLocation::Remote);
        while let Some(page) = remote.next_page().await? {
            if !self.content.fetch_for_page(name, &page).await? {
                return Err(manifests_unavailable());
            }
        }
        Ok(())
    }
}
