//! Immutable tag checks for responses, and to reject a push early. The store does the enforcing.

use model::{ModelSnapshot, StoredItem as _};
use protocol::record::governed::ImmutableRule;
use protocol::view::ImmutableTags;
use protocol::{ProjectName, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::{MetaError, PublishManifest};

use crate::Projects;

/// The immutability rules of a project. A proxy cache has none: its tags follow the upstream.
pub fn immutable_in(snapshot: &ModelSnapshot, project: &ProjectName) -> ImmutableTags {
    let project = snapshot.project(project).filter(|project| project.proxied.is_none());
    ImmutableTags::new(project.map(|project| ImmutableRule::all(snapshot, Some(project.scope))).unwrap_or_default())
}

impl Projects {
    /// The immutability rules of a repository's project.
    #[must_use]
    pub fn immutable_tags(&self, repository: &RepositoryName) -> ImmutableTags {
        self.model.read(|snapshot| immutable_in(snapshot, &repository.project()))
    }

    /// Refuses a push that would move an immutable tag, before its tags wait for a gate or go to their home site.
    pub fn refuse_second_digest(&self, publish: &PublishManifest) -> Result<(), InternalError> {
        let (name, rules) = (&publish.repository, self.immutable_tags(&publish.repository));
        for tag in publish.tags.iter().filter(|_| !rules.is_empty() && !publish.tags_are_new) {
            if let Some(old) = self.store.meta().artifact(name, &Reference::Tag(tag.clone()))? {
                rules.check((name, tag), old.digest, Some(publish.digest)).map_err(MetaError::Immutable)?;
            }
        }
        Ok(())
    }
}
