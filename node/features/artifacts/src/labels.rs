//! Puts labels on artifacts and takes them off. The labels themselves are a governed kind.

use std::sync::Arc;

use auth::policy::{Permission, ProjectPermit, Resource, Verb, recheck_permit};
use content::{ArtifactError, proven};
use model::ModelTransaction;
use protocol::{Reference, RepositoryName};

use crate::Artifacts;

const PUT_ON: Permission = Permission::new(Resource::ArtifactLabel, Verb::Create);
const TAKE_OFF: Permission = Permission::new(Resource::ArtifactLabel, Verb::Delete);

impl Artifacts {
    /// Adds a label to an artifact.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::Directory` if the label does not exist, or the artifact already
    /// has it.
    pub async fn add_label(
        &self,
        permit: &ProjectPermit,
        (repository, reference): (&RepositoryName, &Reference),
        label: u32,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, PUT_ON, repository)?;
        let digest = self.resolve(repository, reference)?.digest;
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            draft.put_label_on(repository, &digest, label)
        };
        Ok(self.model.change(&act, decide).await?)
    }

    /// Removes a label from an artifact.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::Directory` if the artifact does not have it.
    pub async fn remove_label(
        &self,
        permit: &ProjectPermit,
        (repository, reference): (&RepositoryName, &Reference),
        label: u32,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, TAKE_OFF, repository)?;
        let digest = self.resolve(repository, reference)?.digest;
        let act = self.audit.act(permit.actor(), request);
        let decide = |draft: &mut ModelTransaction<'_>| {
            recheck_permit(draft.snapshot, permit)?;
            draft.take_label_off(repository, &digest, label)
        };
        Ok(self.model.change(&act, decide).await?)
    }
}
