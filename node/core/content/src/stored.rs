//! Reads of stored content for display and evaluation. They do not count as pulls.


use crate::registry::describe;
use crate::registry::errors::ShelfError;
use storage::store::SmallBlobRead;
use crate::registry::mirror::shelf::images::Image;
use protocol::ProjectName;
use protocol::roster::Roster as _;
use crate::policy::Permit;
use crate::policy::PullRight;
use crate::registry::Registry;
use crate::registry::manifests::ManifestError;
use crate::registry::mirror::ProxiedRepository;
use crate::registry::mirror::manifests::MirroredManifest;
use protocol::Digest;
use protocol::Reference;
use protocol::RepositoryName;
use storage::error::InternalFault;
use storage::meta::StoredManifest;
/// Longest config that is read to be shown, in bytes.
pub(super) const MAX_CONFIG: u64 = 256 * 1024;

impl Registry {
pub(in crate::registry) fn place_for_look(&self, permit: &Permit<PullRight>) -> Option<ProxiedRepository> {
        let mut place = self.proxied_for(permit)?;
        place.is_look = true;
        Some(place)
    }

/// The manifest that a pull would get.
    pub async fn manifest_for_look(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<StoredManifest, ManifestError> {
        let served = self.read_manifest_in(permit, self.place_for_look(permit), reference, false).await?;
        let MirroredManifest::Here(stored) = served.found else { return Err(ManifestError::Unknown) };
        Ok(stored)
    }

/// The names under which the content of a repository may be stored.
    pub(in crate::registry) fn names_of(&self, name: &RepositoryName) -> Vec<RepositoryName> {
        self.mirror.place(name).map_or_else(|| vec![name.clone()], |place| place.repositories().cloned().collect())
    }

pub(in crate::registry) async fn is_stored(
        &self,
        names: &[RepositoryName],
        blob: &Digest,
    ) -> Result<bool, InternalFault> {
        for name in names {
            if self.store.meta().blob(name, blob).await?.is_some_and(|row| row.quarantined.is_none()) {
                return Ok(true);
            }
        }
        Ok(false)
    }

/// Returns the permit's repository if it is in a proxy project. Upstream requests are charged to the holder's
    /// tenant.
    pub(super) fn proxied_for(&self, permit: &Permit<PullRight>) -> Option<ProxiedRepository> {
        let mut place = self.mirror.place(permit.repository())?;
        place.party = self.party_of(permit.holder(), permit.actor().via.address);
        Some(place)
    }

/// Returns a value just read by the permit's name, unless that name has passed to another project. The store learns
    /// of that before the directory, which issues the permits.
    pub(super) async fn if_permitted<T>(
        &self,
        permit: &Permit<PullRight>,
        read: T,
    ) -> Result<Option<T>, InternalFault> {
        let Some(project) = permit.project() else { return Ok(Some(read)) };
        Ok(self.keeps_name(project, &permit.repository().project()).await?.then_some(read))
    }

/// Looks up a cached image by reference.
    fn cached_image(&self, name: &RepositoryName, reference: &Reference) -> Option<Image> {
        if self.stands_for_others(&name.project()) { self.mirror.image(name, reference) } else { None }
    }

fn stands_for_others(&self, project: &ProjectName) -> bool {
        self.directory.read(|book| book.stands_for_others(project))
    }

/// Reads a config of this repository, unless it is quarantined or the project's patterns exclude it.
    pub(super) async fn config(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<bytes::Bytes>, ShelfError> {
        let row = self.store.meta().blob(name, digest).await.map_err(InternalFault::from)?;
        let row = row.filter(|_| self.check_region(name).is_ok());
        if row.is_none_or(|row| row.quarantined.is_some()) || self.check_patterns(name, digest).await.is_err() {
            return Ok(None);
        }
        let read =
            self.store.read_small(digest, describe::MAX_CONFIG, &self.scope).await.map_err(InternalFault::from)?;
        Ok(match read {
            SmallBlobRead::Whole(bytes) => Some(bytes),
            SmallBlobRead::TooLarge | SmallBlobRead::Damaged | SmallBlobRead::Absent => None,
        })
    }
}

