//! The delete of an artifact with its parts, its preview, and the names under which people see what a delete takes.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::deleted::{DeletedItems, DeletionPreview};
use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use content::{ArtifactError, is_signature_type, proven};
use protocol::record::ScopeId;
use protocol::selection::{SIGNATURE, attachment_subject};
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::DeletedManifest;
use storage::meta::deletion::{DeleteImage, Deletion, PartRole};

use crate::Artifacts;

const DELETE: Permission = Permission::new(Resource::Artifact, Verb::Delete);

/// The most entries in each list of [`DeletedItems`].
pub const MAX_NAMED: usize = 1000;

impl Artifacts {
    /// Deletes an artifact with its tags, labels, accessories and the untagged children of an index, in one transaction.
    /// A manifest that another index still needs stays, with its accessories. A proxy cache evicts the artifact, and the
    /// next pull fetches it again.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::Needed` for the child of an index; `ArtifactError::NotHome`.
    pub async fn delete_artifact(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, DELETE, name)?;
        let digest = match self.resolve(name, reference) {
            Err(ArtifactError::UnknownArtifact) => {
                let was_cached = self.registry.delete_cached(permit.actor(), name, Some(reference), request).await?;
                return if was_cached { Ok(()) } else { Err(ArtifactError::UnknownArtifact) };
            }
            found => found?.digest,
        };
        let delete = self.delete_of(permit, name, digest)?;
        self.store.make_room();
        let act = self.audit.act(permit.actor(), request);
        let outcome = self.store.meta().delete_image(delete, self.store.due(), act).await?;
        self.registry.refresh_labels();
        match outcome {
            DeletedManifest::Done { .. } => Ok(()),
            DeletedManifest::Absent => Err(ArtifactError::UnknownArtifact),
            DeletedManifest::NotHome(site) => Err(ArtifactError::NotHome(site)),
        }
    }

    /// Names all that [`Artifacts::delete_artifact`] would take now.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`, also for a cached one; `ArtifactError::Needed`.
    pub fn preview_delete(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<DeletionPreview, ArtifactError> {
        proven(permit, DELETE, name)?;
        let digest = self.resolve(name, reference)?.digest;
        let delete = self.delete_of(permit, name, digest)?;
        let deletion = self.store.meta().plan_delete(&delete)?.ok_or(ArtifactError::UnknownArtifact)?;
        Ok(DeletionPreview { digest, takes: self.name_items(delete.project, &deletion) })
    }

    /// The intent that deletes an image. It spares the parts that a tag override needs, unless the caller may end that.
    fn delete_of(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        digest: Digest,
    ) -> Result<DeleteImage, ArtifactError> {
        self.registry.check_not_in_index(name, &digest)?;
        let check = |digest: Option<&Digest>| self.registry.check_delete(permit.holder(), name, digest);
        check(Some(&digest))?;
        let mut delete = DeleteImage {
            repository: name.clone(),
            project: permit.project().scope,
            digest,
            spared: BTreeSet::new(),
            immutable: self.projects.immutable_tags(name),
        };
        if check(None).is_err() {
            let parts = self.store.meta().plan_delete(&delete)?.unwrap_or_default().manifests;
            delete.spared = parts.iter().map(|part| part.digest).filter(|part| check(Some(part)).is_err()).collect();
        }
        Ok(delete)
    }

    /// Sorts the content of a delete or a restore into the kinds that people know.
    pub fn name_items(&self, project: ScopeId, deletion: &Deletion) -> DeletedItems {
        let attaching = deletion.tags.iter().filter(|(tag, _)| attachment_subject(tag.as_str()).is_some());
        let signatures = attaching.filter(|(tag, _)| tag.as_str().ends_with(SIGNATURE));
        let signatures = BTreeSet::from_iter(signatures.map(|(_, digest)| *digest));
        let mut items = DeletedItems::default();
        let mut attachments = BTreeSet::new();
        for part in &deletion.manifests {
            let is_signature =
                signatures.contains(&part.digest) || part.artifact_type.as_ref().is_some_and(is_signature_type);
            match part.role {
                PartRole::Image => {}
                PartRole::Platform => items.platforms.push(part.digest),
                PartRole::Referrer | PartRole::Attachment => {
                    attachments.insert(part.digest);
                    if is_signature { &mut items.signatures } else { &mut items.referrers }.push(part.digest);
                }
            }
        }
        // The tag that attaches a listed signature would only name it a second time.
        let tags = deletion.tags.iter();
        let tags =
            tags.filter(|(tag, digest)| attachment_subject(tag.as_str()).is_none() || !attachments.contains(digest));
        items.tags = tags.map(|(tag, _)| tag.to_string()).collect();
        items.labels = self.model.read(|snapshot| {
            let labels = deletion.labels.iter().filter_map(|(_, id)| snapshot.label(project, *id));
            labels.map(|label| label.is.name.clone()).collect()
        });
        items.more = [sort_and_cut(&mut items.tags), sort_and_cut(&mut items.labels)].contains(&true);
        for digests in [&mut items.platforms, &mut items.signatures, &mut items.referrers] {
            items.more |= sort_and_cut(digests);
        }
        items
    }
}

/// Returns whether the list was too long.
fn sort_and_cut<T: Ord>(list: &mut Vec<T>) -> bool {
    list.sort_unstable();
    list.dedup();
    let is_long = list.len() > MAX_NAMED;
    list.truncate(MAX_NAMED);
    is_long
}
