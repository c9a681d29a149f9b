//! Reads of stored content for display and evaluation. They do not count as pulls.

use auth::policy::{Permit, PullRight};
use cache::{CachedManifest, Image, ProxiedRepository};
use protocol::{Digest, ProjectName, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::StoredManifest;
use storage::store::SmallBlobRead;

use crate::Content;
use crate::errors::ArtifactError;
use crate::manifests::ManifestError;

/// Longest config that is read to be shown, in bytes.
pub const MAX_CONFIG: u64 = 256 * 1024;

impl Content {
    /// The proxied repository of a permit, for reads that do not count as a use of the cache.
    pub fn proxied_uncounted(&self, permit: &Permit<PullRight>) -> Option<ProxiedRepository> {
        let mut proxied = self.proxied_for(permit)?;
        proxied.is_uncounted = true;
        Some(proxied)
    }

    /// The manifest that a pull would get.
    pub async fn manifest_uncounted(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<StoredManifest, ManifestError> {
        let served = self.read_manifest(permit, self.proxied_uncounted(permit), reference, false).await?;
        let CachedManifest::Here(stored) = served.found else { return Err(ManifestError::Unknown) };
        Ok(stored)
    }

    /// The names under which the content of a repository may be stored.
    pub fn names_of(&self, name: &RepositoryName) -> Vec<RepositoryName> {
        self.cache.proxied(name).map_or_else(|| vec![name.clone()], |proxied| proxied.repositories().cloned().collect())
    }

    /// Whether an undamaged blob is on this disk under one of these names.
    pub fn is_stored(&self, names: &[RepositoryName], blob: &Digest) -> Result<bool, InternalError> {
        for name in names {
            if self.store.meta().blob(name, blob)?.is_some_and(|row| row.quarantined.is_none()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Looks up a cached image by reference.
    pub fn cached_image(&self, name: &RepositoryName, reference: &Reference) -> Option<Image> {
        if self.is_proxy_project(&name.project()) { self.cache.image(name, reference) } else { None }
    }

    /// Whether a project is a proxy cache.
    pub fn is_proxy_project(&self, project: &ProjectName) -> bool {
        self.model.read(|snapshot| snapshot.is_proxy_project(project))
    }

    /// Reads a config of this repository, unless it is quarantined or the project's patterns exclude it.
    pub async fn config(&self, name: &RepositoryName, digest: &Digest) -> Result<Option<bytes::Bytes>, ArtifactError> {
        let row = self.store.meta().blob(name, digest)?;
        let row = row.filter(|_| self.projects.check_region(name).is_ok());
        if row.is_none_or(|row| row.quarantined.is_some()) || self.check_patterns(name, digest).is_err() {
            return Ok(None);
        }
        let read = self.store.read_small(digest, MAX_CONFIG, &self.scope).await?;
        Ok(match read {
            SmallBlobRead::Whole(bytes) => Some(bytes),
            SmallBlobRead::TooLarge | SmallBlobRead::Damaged | SmallBlobRead::Absent => None,
        })
    }
}
