//! Deletes of manifests and blobs by registry clients.

use std::sync::Arc;

use auth::Actor;
use auth::policy::{DeleteRight, Permit};
use content::{ArtifactError, BlobError, ManifestError};
use protocol::{Digest, Reference, RepositoryName, Tag};
use storage::meta::{AuditContext, DeletedManifest, MetaStore, UnlinkedBlob};

use crate::Registry;

/// The result of a durable manifest delete.
#[derive(Clone, Debug)]
pub struct Deleted {
    /// The tags that were deleted with it.
    pub tags: Vec<Tag>,
    /// A live manifest that references it. It is served for as long as that one is.
    pub kept_by: Option<Digest>,
}

impl Registry {
    /// Deletes a manifest with its tags and labels.
    ///
    /// # Errors
    /// `ManifestError::Unknown`.
    #[base::boxed]
    pub async fn delete_manifest(
        &self,
        permit: &Permit<DeleteRight>,
        digest: &Digest,
        request: &Arc<str>,
    ) -> Result<Deleted, ManifestError> {
        let act = self.audit.act(permit.actor(), request);
        self.store.make_room();
        let outcome = self.delete_manifest_in(self.store.meta(), permit, digest, act).await?;
        match outcome {
            DeletedManifest::Done { tags, kept_by } => {
                self.refresh_labels();
                Ok(Deleted { tags, kept_by })
            }
            DeletedManifest::Absent => {
                let reference = Reference::Digest(*digest);
                if self.delete_cached(permit.actor(), permit.repository(), Some(&reference), request).await? {
                    return Ok(Deleted { tags: Vec::new(), kept_by: None });
                }
                Err(ManifestError::Unknown)
            }
            DeletedManifest::NotHome(site) => Err(ManifestError::NotHome(site)),
        }
    }

    /// The decision on the delete of a manifest, in the store or in its rehearsal.
    pub(crate) async fn delete_manifest_in(
        &self,
        meta: &MetaStore,
        permit: &Permit<DeleteRight>,
        digest: &Digest,
        act: AuditContext,
    ) -> Result<DeletedManifest, ManifestError> {
        self.check_delete(permit.holder(), permit.repository(), Some(digest))?;
        Ok(meta.delete_manifest(permit.repository(), digest, self.store.due(), act).await?)
    }

    /// Refuses to remove a manifest that an index names, because pulls of the index need it.
    pub fn check_not_in_index(&self, name: &RepositoryName, digest: &Digest) -> Result<(), ArtifactError> {
        self.store.meta().named_by(name, digest)?.map_or(Ok(()), |index| Err(ArtifactError::Needed(index)))
    }

    /// Removes a blob from the repository. Its bytes are deleted once nothing else references them.
    pub async fn delete_blob(
        &self,
        permit: &Permit<DeleteRight>,
        digest: &Digest,
        request: &Arc<str>,
    ) -> Result<(), BlobError> {
        let act = self.audit.act(permit.actor(), request);
        self.store.make_room();
        let due = self.store.due();
        let outcome = self.store.meta().unlink_blob(permit.repository(), digest, due, act).await?;
        match outcome {
            UnlinkedBlob::Done => Ok(()),
            UnlinkedBlob::Absent => Err(BlobError::Unknown),
            UnlinkedBlob::Pinned { by } => Err(BlobError::Pinned { by }),
        }
    }

    /// Evicts an image or a whole repository. Returns whether it was cached. The next pull fetches it again.
    pub async fn delete_cached(
        &self,
        actor: &Actor,
        name: &RepositoryName,
        reference: Option<&Reference>,
        request: &Arc<str>,
    ) -> Result<bool, ManifestError> {
        let images = match reference {
            Some(reference) => match self.content.cached_image(name, reference) {
                Some(image) => vec![image],
                None => return Ok(false),
            },
            None => self.cache.images(name).into_iter().filter(|image| image.is_listed).collect(),
        };
        let image = reference.and(images.first()).map(|image| image.digest);
        let (mirror, repository) = (self.cache.clone(), name.clone());
        let work = async move { mirror.let_go(&repository, image.as_ref()).await };
        // The eviction continues if the client disconnects.
        let Some(freed) = self.scope.run("delete from a cache", work).await?? else { return Ok(false) };
        // The store itself logs the deletion of a repository.
        for image in &images {
            self.audit.log_eviction(actor, name, (&image.digest, &image.tags), reference.and(Some(freed)), request);
        }
        Ok(true)
    }

    /// Updates the model after the store has removed or restored labels with their manifests, so that the caller sees it.
    pub fn refresh_labels(&self) {
        if let Err(error) = self.model.refresh() {
            tracing::warn!(%error, "the changed labels of a manifest can't be read yet");
        }
    }
}
