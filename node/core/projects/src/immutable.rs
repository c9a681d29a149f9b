//! Immutable tag checks for responses, and to reject a push early. The store does the enforcing.

use protocol::record::governed::ImmutableRule;
use protocol::view::ImmutableTags;
use protocol::{ProjectName, Reference, RepositoryName};
use storage::meta::{MetaError, PublishManifest};

use super::{InternalFault, Registry};
use crate::directory::{DirectorySnapshot, StoredItem as _};

/// The immutability rules of a project. A proxy cache has none: its tags follow the upstream.
pub(super) fn immutable_in(book: &DirectorySnapshot, project: &ProjectName) -> ImmutableTags {
    let project = book.project(project).filter(|project| project.proxied.is_none());
    ImmutableTags::new(project.map(|project| ImmutableRule::all(book, Some(project.scope))).unwrap_or_default())
}

impl Registry {
    /// The immutability rules of a repository's project.
    #[must_use]
    pub fn immutable_tags(&self, repository: &RepositoryName) -> ImmutableTags {
        self.directory.read(|book| immutable_in(book, &repository.project()))
    }

    /// Refuses a push that would move an immutable tag, before its tags wait for a gate or go to their home site.
    pub(super) async fn refuse_second_digest(&self, publish: &PublishManifest) -> Result<(), InternalFault> {
        let (name, rules) = (&publish.repository, self.immutable_tags(&publish.repository));
        for tag in publish.tags.iter().filter(|_| !rules.is_empty() && !publish.tags_are_new) {
            if let Some(old) = self.store.meta().artifact(name, &Reference::Tag(tag.clone())).await? {
                rules.check((name, tag), old.digest, Some(publish.digest)).map_err(MetaError::from)?;
            }
        }
        Ok(())
    }
}
