//! Listings of the caches, and evictions that users request. A listing does not count as a use, so it delays no
//! eviction.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag};
use storage::meta::StoredManifest;

use crate::index::images::Image;
use crate::{CacheError, ProxiedRepository, ProxyCache};

/// A manifest in a cache.
#[derive(Clone, Debug)]
pub struct Shown {
    /// The manifest.
    pub manifest: StoredManifest,
    /// Its artifact type, or the media type of its config.
    pub artifact_type: Option<MediaType>,
}

impl ProxyCache {
    /// Returns a repository's names, starting with the one it is listed under.
    fn names(&self, repository: &RepositoryName) -> Vec<RepositoryName> {
        let both = self.0.parts.model.read(|snapshot| snapshot.both_names(repository));
        both.map_or_else(|| vec![repository.clone()], Vec::from)
    }

    /// Returns the scope of the project that currently has a name.
    fn scope_of(&self, project: &ProjectName) -> Option<ScopeId> {
        self.0.parts.model.read(|snapshot| snapshot.project(project).map(|project| project.scope))
    }

    /// Returns a repository's images, the most recently cached first.
    pub fn images(&self, repository: &RepositoryName) -> Vec<Image> {
        let Some(scope) = self.scope_of(&repository.project()) else { return Vec::new() };
        let (mut images, mut seen) = (Vec::new(), BTreeSet::new());
        for name in self.names(repository) {
            let (first, mut after) = (images.len(), None);
            loop {
                let (some, next) = self.0.index().images((scope, &name), after);
                images.extend(some.into_iter().filter(|image| seen.insert(image.digest)));
                after = next;
                if after.is_none() {
                    break;
                }
                // The mutex is not fair: a pull that waits for it needs a moment to wake.
                std::thread::yield_now();
            }
            images[first..].sort_unstable_by_key(|image| std::cmp::Reverse((image.since, image.digest)));
        }
        images
    }

    /// The image of a repository that a reference names.
    pub fn image(&self, repository: &RepositoryName, reference: &Reference) -> Option<Image> {
        let scope = self.scope_of(&repository.project())?;
        self.names(repository).iter().find_map(|name| self.0.index().image((scope, name), reference))
    }

    /// Sums the bytes of a cached manifest and its cached parts. With thousands of parts, only the first ones count.
    pub fn total(&self, project: &ProjectName, digest: &Digest) -> u64 {
        self.scope_of(project).map_or(0, |scope| self.0.index().total(&scope, digest))
    }

    /// Returns a project's repositories that have cached content.
    pub fn repositories(&self, project: &ProjectName) -> BTreeSet<RepositoryName> {
        let all = self.scope_of(project).map(|scope| self.0.index().repositories(&scope)).unwrap_or_default();
        all.into_iter().filter_map(|name| self.names(&name).into_iter().next()).collect()
    }

    /// Cached manifests of a repository that name a blob or a manifest: at most `limit` under each of its names.
    pub fn naming(&self, proxied: &ProxiedRepository, part: &Digest, limit: usize) -> Vec<Digest> {
        let index = self.0.index();
        proxied.repositories().flat_map(|name| index.naming((proxied.scope, name), part, limit)).collect()
    }

    /// A tag of a cached manifest.
    pub fn tag_of(&self, proxied: &ProxiedRepository, digest: &Digest) -> Option<Tag> {
        let index = self.0.index();
        proxied.repositories().find_map(|name| index.tag_of((proxied.scope, name), digest))
    }

    /// Bytes of a project's cache.
    pub fn bytes(&self, project: &ScopeId) -> u64 {
        self.0.index().bytes(project)
    }

    /// A manifest that a repository has in its cache.
    ///
    /// # Errors
    /// [`CacheError::Here`].
    pub async fn shown(&self, repository: &RepositoryName, digest: &Digest) -> Result<Option<Shown>, CacheError> {
        let mut read = None;
        for name in self.names(repository) {
            read = read.or(self.0.read(&name, digest).await?);
        }
        Ok(read.map(|read| Shown { manifest: read.manifest.clone(), artifact_type: read.artifact_type.clone() }))
    }

    /// Evicts an image and the parts that no other image of the repository needs; without an image, the whole
    /// repository. Frees the space at once and returns the bytes freed, or `None` if it is not cached.
    ///
    /// # Errors
    /// [`CacheError::Here`]; some parts may be gone then, and a retry continues.
    pub async fn let_go(&self, repository: &RepositoryName, image: Option<&Digest>) -> Result<Option<u64>, CacheError> {
        let Some(scope) = self.scope_of(&repository.project()) else { return Ok(None) };
        let (inner, mut freed) = (Arc::clone(&self.0), 0);
        let mut had = false;
        for name in self.names(repository) {
            let going = inner.index().going((scope, &name), image);
            had |= !going.is_empty();
            for digest in going {
                let was_arriving = inner.is_arriving(&digest);
                freed += inner.parts.store.drop_cached((&name, scope), &digest).await?;
                if !was_arriving && !inner.is_arriving(&digest) {
                    inner.record(|index, _| index.left((scope, &name), &digest));
                }
            }
        }
        Ok(had.then_some(freed))
    }
}
