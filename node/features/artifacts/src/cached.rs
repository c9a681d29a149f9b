//! Proxy cache content in the lists of repositories and artifacts, shown and deleted like pushed content.
//!
//! It has no records, so its ids derive from names and digests instead of a counter.

use auth::policy::VisibleRepositories;
use base::workers::yield_now;
use cache::Image;
use content::{ArtifactError, MAX_LOOKED, ManifestError};
use protocol::{Digest, ProjectName, Reference, RepositoryName, Timestamp};
use storage::error::InternalError;
use storage::meta::{
    ArtifactView, CountedPage, ListingRange, MAX_ID, RepositoryKey, RepositoryView, StoredManifest, TagView,
};

use crate::Artifacts;
use crate::repositories::RepositoryQuery;

/// The most images of one repository that are read for a list, taking the newest.
pub(super) const MAX_IMAGES: usize = 2000;

/// Derives an id from a text, in the range of counter-assigned ids.
fn number(of: &str) -> u32 {
    let hash = blake3::hash(of.as_bytes());
    let [a, b, c, d, ..] = *hash.as_bytes();
    (u32::from_be_bytes([a, b, c, d]) % MAX_ID) + 1
}

/// Computes a repository's statistics from its images.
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

/// Merges the content pushed before a project became a proxy with the content cached since.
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

impl Artifacts {
    /// Rejects writes to a repository of a proxy project.
    pub(super) fn is_own(&self, repository: &RepositoryName) -> Result<(), ArtifactError> {
        if self.content.is_proxy_project(&repository.project()) { Err(ArtifactError::OfAnother) } else { Ok(()) }
    }

    /// Returns a repository's cached images; none unless it is in a proxy project.
    pub fn images(&self, name: &RepositoryName) -> Vec<Image> {
        if self.content.is_proxy_project(&name.project()) { self.cache.images(name) } else { Vec::new() }
    }

    /// Returns a repository's view, including its cached content.
    pub(super) fn with_cached(&self, name: &RepositoryName, own: Option<RepositoryView>) -> Option<RepositoryView> {
        if !self.content.is_proxy_project(&name.project()) {
            return own;
        }
        let images = self.cache.images(name);
        // A repository that only ever had cached content has a row too, even after all of it was evicted.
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

    /// Returns a page of a proxy project's repositories. `None`: it is not a proxy project.
    pub(super) async fn cached_repositories(
        &self,
        seen: &VisibleRepositories,
        project: &ProjectName,
        asked: &RepositoryQuery,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<RepositoryView>>, InternalError> {
        if !self.content.is_proxy_project(project) {
            return Ok(None);
        }
        let mut names = self.cache.repositories(project);
        names.extend(self.stored_repositories(project).await?);
        let is_wanted = |name: &RepositoryName| {
            let text = name.as_str();
            seen.has(name)
                && text.contains(&asked.contains)
                && asked.wanted.as_ref().is_none_or(|wanted| wanted.wants(text))
        };
        let has_images = |name: &RepositoryName| !self.cache.images(name).is_empty();
        let read = |name: RepositoryName| async move {
            let own = self.store.meta().repository(&name)?;
            Ok(self.with_cached(&name, own))
        };
        let names = Vec::from_iter(names);
        Ok(Some(repository_page(names, (is_wanted, has_images), read, (asked.by, asked.descending), slice).await?))
    }

    /// The names of a project's repositories in the store, without their rows.
    async fn stored_repositories(&self, project: &ProjectName) -> Result<Vec<RepositoryName>, InternalError> {
        Ok(self.store.meta().walk_repositories(Some(project)).collect(MAX_LOOKED).await?)
    }

    /// Returns a cached image as an artifact; `None` if it was just evicted.
    pub(super) async fn cached_view(
        &self,
        name: &RepositoryName,
        image: &Image,
    ) -> Result<Option<ArtifactView>, ArtifactError> {
        yield_now().await;
        let shown = self.cache.shown(name, &image.digest).await.map_err(ManifestError::from)?;
        Ok(shown.map(|shown| ArtifactView {
            id: number(&image.digest.to_string()),
            digest: image.digest,
            media_type: shown.manifest.media_type,
            artifact_type: shown.artifact_type,
            subject: image.subject,
            size: image.size,
            total: self.cache.total(&name.project(), &image.digest),
            pushed: image.since,
            pulled: Some(image.used),
        }))
    }

    /// Returns a repository's cached artifacts, newest first. `all` includes those that are not top-level.
    pub(super) async fn cached_artifacts(
        &self,
        name: &RepositoryName,
        all: bool,
    ) -> Result<Vec<ArtifactView>, ArtifactError> {
        let mut views = Vec::new();
        for image in self.images(name).iter().filter(|image| all || image.is_listed).take(MAX_IMAGES) {
            views.extend(self.cached_view(name, image).await?);
        }
        Ok(views)
    }

    /// Returns an artifact's cached accessories.
    pub(super) async fn cached_accessories(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        images: &[Image],
    ) -> Result<Vec<ArtifactView>, ArtifactError> {
        let mut views = Vec::new();
        for image in images.iter().filter(|image| image.subject.as_ref() == Some(subject)).take(MAX_IMAGES) {
            views.extend(self.cached_view(name, image).await?);
        }
        self.without_attestation_types(name, views).await
    }

    /// Looks up a pushed or cached artifact by reference.
    pub async fn look_up(&self, name: &RepositoryName, reference: &Reference) -> Result<ArtifactView, ArtifactError> {
        let why = match self.resolve(name, reference) {
            Err(why @ ArtifactError::UnknownArtifact) => why,
            found => return found,
        };
        let Some(image) = self.content.cached_image(name, reference) else { return Err(why) };
        self.cached_view(name, &image).await?.ok_or(why)
    }

    /// A manifest, pushed or cached. `None` outside its regions, where a site may still have it from before the policy.
    pub(super) async fn stored(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, ArtifactError> {
        if self.projects.check_region(name).is_err() {
            return Ok(None);
        }
        if let Some(own) = self.store.meta().manifest(name, reference)? {
            return Ok(Some(own));
        }
        let Some(image) = self.content.cached_image(name, reference) else { return Ok(None) };
        let shown = self.cache.shown(name, &image.digest).await.map_err(ManifestError::from)?;
        Ok(shown.map(|shown| shown.manifest))
    }
}

/// Returns a page of the wanted repositories among the sorted `names`. A row can have a long description, so only the
/// page's rows are kept. Other rows are read only for their time, or to learn whether a repository without cached
/// images is listed.
async fn repository_page<F: Future<Output = Result<Option<RepositoryView>, InternalError>>>(
    names: Vec<RepositoryName>,
    (is_wanted, has_images): (impl Fn(&RepositoryName) -> bool, impl Fn(&RepositoryName) -> bool),
    read: impl Fn(RepositoryName) -> F,
    (by, descending): (RepositoryKey, bool),
    slice: ListingRange,
) -> Result<CountedPage<RepositoryView>, InternalError> {
    let mut found = Vec::new();
    for name in names {
        yield_now().await;
        if !is_wanted(&name) {
            continue;
        }
        let time = match by {
            RepositoryKey::Name if has_images(&name) => Some(Timestamp(0)),
            RepositoryKey::Name => read(name.clone()).await?.map(|_| Timestamp(0)),
            RepositoryKey::Created => read(name.clone()).await?.map(|view| view.created),
            RepositoryKey::Updated => read(name.clone()).await?.map(|view| view.updated),
        };
        found.extend(time.map(|time| (time, name)));
    }
    found.sort_by(|a, b| {
        let order = if by == RepositoryKey::Name { a.1.cmp(&b.1) } else { a.0.cmp(&b.0) };
        if descending { order.reverse() } else { order }
    });
    let (CountedPage { items: shown, total }, mut items) = (page(found, slice), Vec::new());
    for (_, name) in shown {
        items.extend(read(name).await?);
        yield_now().await;
    }
    Ok(CountedPage { items, total })
}

/// Returns a page of an in-memory list.
pub(super) fn page<T>(all: Vec<T>, slice: ListingRange) -> CountedPage<T> {
    let (total, offset) = (all.len() as u64, usize::try_from(slice.offset).unwrap_or(usize::MAX));
    CountedPage { items: all.into_iter().skip(offset).take(slice.limit).collect(), total }
}

#[cfg(test)]
mod tests {

    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_page_of_repositories_reads_rows_one_by_one_and_by_name_only_its_own() {
        let name = |n: u64| -> RepositoryName { format!("hub/r{n:03}").parse().unwrap() };
        // The first is hidden. The next two have no cached images, and only the second of these has pushed ones.
        let (is_wanted, has_images) = (|it: &RepositoryName| *it != name(0), |it: &RepositoryName| *it > name(2));
        for (order, first, rows) in [
            ((RepositoryKey::Name, false), 3, 2 + 1),
            ((RepositoryKey::Name, true), 598, 2 + 1),
            ((RepositoryKey::Created, true), 3, 599 + 1),
        ] {
            let reads = Cell::new(0);
            let read = |it: RepositoryName| {
                reads.set(reads.get() + 1);
                let created = Timestamp(1000 - it.as_str()[5..].parse::<u64>().unwrap());
                let view = RepositoryView { created, description: "whole".into(), ..repository(&it, &[]) };
                std::future::ready(Ok((it != name(1)).then_some(view)))
            };
            let (names, slice) = ((0..600).map(name).collect(), ListingRange { offset: 1, limit: 1 });
            let page = repository_page(names, (is_wanted, has_images), read, order, slice).await.unwrap();
            let shown: Vec<_> = page.items.iter().map(|view| (view.name.clone(), view.description.as_str())).collect();
            assert_eq!((shown, page.total, reads.get()), (vec![(name(first), "whole")], 598, rows), "{order:?}");
        }
    }
}
