//! What the caches of other registries hold, beside what was pushed here: in the lists of repositories and artifacts, and
//! deleted like these. No state.
//!
//! Nothing of it is in the records, so its numbers are no counter's: they follow from names and digests.

use std::sync::Arc;

use protocol::{Digest, ProjectName, Reference, RepositoryName, Tag, Timestamp};

use super::artifacts::MAX_LOOKED;
use super::mirror::Image;
use super::{InternalFault, ManifestError, Registry, RepositoryQuery, ShelfError};
use crate::auth::Actor;
use crate::policy::VisibleRepositories;
use storage::meta::{
    ArtifactView, CountedPage, FindRepositories, ListingRange, MAX_ID, RepositoryKey, RepositoryView, StoredManifest,
    TagView,
};

/// Most images of one repository that are read for a list: those that came last.
const MAX_IMAGES: usize = 2000;

/// A number that fits where others have one of a counter.
fn number(of: &str) -> u32 {
    let hash = blake3::hash(of.as_bytes());
    let [a, b, c, d, ..] = *hash.as_bytes();
    (u32::from_be_bytes([a, b, c, d]) % MAX_ID) + 1
}

/// The numbers of a repository, from its images.
fn repository(name: &RepositoryName, images: &[Image]) -> RepositoryView {
    let listed = || images.iter().filter(|image| image.is_listed);
    RepositoryView {
        id: number(name.as_str()),
        name: name.clone(),
        created: images.iter().map(|image| image.since).min().unwrap_or(Timestamp(0)),
        updated: images.iter().map(|image| image.since).max().unwrap_or(Timestamp(0)),
        description: String::new(),
        artifacts: listed().count() as u64,
        manifests: images.len() as u64,
        tags: images.iter().map(|image| image.tags.len() as u64).sum(),
        pulls: listed().map(|image| u64::from(image.uses)).sum(),
        last_pull: images.iter().map(|image| image.used).max(),
    }
}

/// What was pushed before a project stood for others, and what is cached since.
fn both(own: RepositoryView, cached: &RepositoryView) -> RepositoryView {
    RepositoryView {
        updated: own.updated.max(cached.updated),
        artifacts: own.artifacts + cached.artifacts,
        manifests: own.manifests + cached.manifests,
        tags: own.tags + cached.tags,
        pulls: own.pulls + cached.pulls,
        last_pull: own.last_pull.max(cached.last_pull),
        ..own
    }
}

/// The tags of an image in a cache.
pub(super) fn tags(image: &Image) -> impl Iterator<Item = TagView> + '_ {
    image.tags.iter().map(|tag| TagView {
        id: number(&format!("{}:{tag}", image.digest)),
        name: tag.clone(),
        digest: image.digest,
        pushed: image.since,
        pulled: Some(image.used),
    })
}

impl Registry {
    fn stands_for_others(&self, project: &ProjectName) -> bool {
        self.directory.read(|book| book.stands_for_others(project))
    }

    /// Nobody puts something beside what another registry has.
    pub(super) fn is_own(&self, repository: &RepositoryName) -> Result<(), ShelfError> {
        if self.stands_for_others(&repository.project()) { Err(ShelfError::OfAnother) } else { Ok(()) }
    }

    /// The images a repository has in its cache, when it stands for one of another registry.
    pub(super) fn images(&self, name: &RepositoryName) -> Vec<Image> {
        if self.stands_for_others(&name.project()) { self.mirror.images(name) } else { Vec::new() }
    }

    /// A repository with what is cached of it.
    pub(super) fn with_cached(&self, name: &RepositoryName, own: Option<RepositoryView>) -> Option<RepositoryView> {
        if !self.stands_for_others(&name.project()) {
            return own;
        }
        let images = self.mirror.images(name);
        // One that only ever had cached content has a row as well, also when all of it has gone.
        let own = own.filter(|own| own.manifests > 0 || !images.is_empty());
        if images.is_empty() {
            return own;
        }
        let cached = repository(name, &images);
        Some(match own {
            Some(own) => both(own, &cached),
            None => cached,
        })
    }

    /// A page of the repositories of a project that stands for others; `None`: it does not.
    pub(super) async fn cached_repositories(
        &self,
        seen: &VisibleRepositories,
        project: &ProjectName,
        asked: &RepositoryQuery,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<RepositoryView>>, InternalFault> {
        if !self.stands_for_others(project) {
            return Ok(None);
        }
        let all = ListingRange { offset: 0, limit: MAX_LOOKED };
        let find = FindRepositories {
            projects: Some(Arc::new([project.clone()].into())),
            ..FindRepositories::containing(String::new(), all)
        };
        let own = self.store.meta().find_repositories(find).await?.items;
        let mut names = self.mirror.repositories(project);
        names.extend(own.iter().map(|view| view.name.clone()));
        let is_wanted = |name: &RepositoryName| {
            let text = name.as_str();
            seen.has(name)
                && text.contains(&asked.contains)
                && asked.wanted.as_ref().is_none_or(|wanted| wanted.wants(text))
        };
        let mut own: std::collections::BTreeMap<_, _> = own.into_iter().map(|view| (view.name.clone(), view)).collect();
        let mut views = Vec::new();
        for name in &names {
            if is_wanted(name) {
                views.extend(self.with_cached(name, own.remove(name)));
            }
            ground::workers::breathe().await;
        }
        views.sort_by(|a, b| {
            let order = match asked.by {
                RepositoryKey::Name => a.name.cmp(&b.name),
                RepositoryKey::Created => a.created.cmp(&b.created),
                RepositoryKey::Updated => a.updated.cmp(&b.updated),
            };
            if asked.descending { order.reverse() } else { order }
        });
        Ok(Some(page(views, slice)))
    }

    /// An image in a cache as an artifact; `None` when it has just gone.
    pub(super) async fn cached_view(
        &self,
        name: &RepositoryName,
        image: &Image,
    ) -> Result<Option<ArtifactView>, ShelfError> {
        let shown = self.mirror.shown(name, &image.digest).await.map_err(ManifestError::from)?;
        Ok(shown.map(|shown| ArtifactView {
            id: number(&image.digest.to_string()),
            digest: image.digest,
            media_type: shown.manifest.media_type,
            artifact_type: shown.artifact_type,
            subject: image.subject,
            size: image.size,
            total: image.total,
            pushed: image.since,
            pulled: Some(image.used),
        }))
    }

    /// The artifacts in a repository's cache, the one that came last first. `all`: also those that do not stand for themselves.
    pub(super) async fn cached_artifacts(
        &self,
        name: &RepositoryName,
        all: bool,
    ) -> Result<Vec<ArtifactView>, ShelfError> {
        let mut views = Vec::new();
        for image in self.images(name).iter().filter(|image| all || image.is_listed).take(MAX_IMAGES) {
            views.extend(self.cached_view(name, image).await?);
        }
        Ok(views)
    }

    /// What speaks about an artifact, as far as it is in the cache.
    pub(super) async fn cached_accessories(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        images: &[Image],
    ) -> Result<Vec<ArtifactView>, ShelfError> {
        let mut views = Vec::new();
        for image in images.iter().filter(|image| image.subject.as_ref() == Some(subject)).take(MAX_IMAGES) {
            views.extend(self.cached_view(name, image).await?);
        }
        Ok(views)
    }

    /// The artifact a reference names, pushed or cached.
    pub(super) async fn look_up(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<ArtifactView, ShelfError> {
        let why = match self.resolve(name, reference).await {
            Err(why @ ShelfError::UnknownArtifact) => why,
            found => return found,
        };
        let images = self.images(name);
        let Some(image) = named(&images, reference) else { return Err(why) };
        self.cached_view(name, image).await?.ok_or(why)
    }

    /// A manifest, pushed or cached.
    pub(super) async fn stored(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, ShelfError> {
        if let Some(own) = self.store.meta().manifest(name, reference).await.map_err(InternalFault::from)? {
            return Ok(Some(own));
        }
        let images = self.images(name);
        let Some(image) = named(&images, reference) else { return Ok(None) };
        let shown = self.mirror.shown(name, &image.digest).await.map_err(ManifestError::from)?;
        Ok(shown.map(|shown| shown.manifest))
    }

    /// Has a cache let go of an image, or of a whole repository; whether it had it. The next pull brings it again.
    pub(super) async fn delete_cached(
        &self,
        actor: &Actor,
        name: &RepositoryName,
        reference: Option<&Reference>,
        request: &Arc<str>,
    ) -> Result<bool, ManifestError> {
        let images = self.images(name);
        let image = match reference {
            Some(reference) => match named(&images, reference) {
                Some(image) => Some(image.digest),
                None => return Ok(false),
            },
            None => None,
        };
        let (mirror, repository) = (self.mirror.clone(), name.clone());
        let work = async move { mirror.let_go(&repository, image.as_ref()).await };
        // It goes on when the client hangs up meanwhile.
        let freed = self.scope.run("delete from a cache", work).await.map_err(InternalFault::from)?;
        let Some(freed) = freed? else { return Ok(false) };
        if let Some(image) = &image {
            // That a repository was deleted the store tells.
            self.note_uncached(actor, name, image, freed, request);
        }
        Ok(true)
    }
}

fn named<'a>(images: &'a [Image], reference: &Reference) -> Option<&'a Image> {
    let has = |image: &Image, tag: &Tag| image.tags.contains(tag);
    images.iter().find(|image| match reference {
        Reference::Digest(digest) => image.digest == *digest,
        Reference::Tag(tag) => has(image, tag),
    })
}

/// A part of what is in memory.
pub(super) fn page<T>(all: Vec<T>, slice: ListingRange) -> CountedPage<T> {
    let (total, offset) = (all.len() as u64, usize::try_from(slice.offset).unwrap_or(usize::MAX));
    CountedPage { items: all.into_iter().skip(offset).take(slice.limit).collect(), total }
}
