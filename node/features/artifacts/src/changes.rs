//! Changes of artifacts by the administration API: adding, moving, removing and restoring a tag.

use std::sync::Arc;

use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use client::SourceTime;
use content::{ArtifactError, ManifestError, proven};
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use registry::PushedManifest;
use storage::meta::deletion::{Deletion, FoundDelete, RestoreDeletions, RestoreOutcome};
use storage::meta::{DeletedTag, PublishManifest, StoredManifest};

use crate::Artifacts;
use crate::listing::parse;

const CREATE_TAG: Permission = Permission::new(Resource::Tag, Verb::Create);
pub(super) const PUSH: Permission = Permission::new(Resource::Repository, Verb::Push);
const DELETE_TAG: Permission = Permission::new(Resource::Tag, Verb::Delete);

/// The intent with which a tag is set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagWrite {
    /// The tag must not exist.
    Create,
    /// As a push does.
    Move,
    /// The later versions are withdrawn.
    Rollback,
}

impl Artifacts {
    /// Creates a tag for an artifact: fetches its parts and republishes its manifest under the new tag.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::TagExists`, whatever the tag names; `ArtifactError::OfAnother`.
    pub async fn create_tag(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        tag: Tag,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, CREATE_TAG, name)?;
        self.is_own(name)?;
        let stored = self.content.pushed_manifest(name, reference).await?.ok_or(ArtifactError::UnknownArtifact)?;
        // Only one of two concurrent requests succeeds: the transaction that writes the tag checks whether it exists.
        match self.publish_stored(permit, name, stored, (vec![tag], TagWrite::Create), None, request).await {
            Err(ArtifactError::Manifest(ManifestError::TagExists(tag))) => Err(ArtifactError::TagExists(tag)),
            done => done.map(drop),
        }
    }

    /// Atomically points a tag at a manifest of the repository, as a push of that manifest under the tag would.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::OfAnother`; any error of a push.
    pub async fn set_tag(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        digest: Digest,
        (tag, how): (Tag, TagWrite),
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, PUSH, name)?;
        self.is_own(name)?;
        let Some(stored) = self.content.pushed_manifest(name, &Reference::Digest(digest)).await? else {
            let is_deleted = self.is_deleted(name, &digest)?;
            return Err(if is_deleted {
                ArtifactError::Deleted(name.clone(), digest)
            } else {
                ArtifactError::UnknownArtifact
            });
        };
        self.publish_stored(permit, name, stored, (vec![tag], how), None, request).await.map(drop)
    }

    /// Whether a manifest was deleted, and nothing keeps it alive.
    pub(super) fn is_deleted(&self, name: &RepositoryName, digest: &Digest) -> Result<bool, ArtifactError> {
        let is_listed = self.content.lists(name, &Reference::Digest(*digest))?;
        Ok(!is_listed && self.store.meta().deleted_manifest(name, digest)?.is_some())
    }

    /// Publishes a stored manifest of this or another repository in `name`, optionally requiring the tags to be new.
    /// `source_pushed`: for a copy, the time that determines its age.
    pub(super) async fn publish_stored(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        stored: StoredManifest,
        (tags, how): (Vec<Tag>, TagWrite),
        source_pushed: Option<Timestamp>,
        request: &Arc<str>,
    ) -> Result<PushedManifest, ArtifactError> {
        let StoredManifest { digest, media_type, bytes } = stored;
        let parsed = parse(&bytes, &media_type)?;
        let act = self.audit.act(permit.actor(), request);
        let mut publish = PublishManifest::of(name, digest, &parsed, bytes, self.store.due(), act);
        if let Some(at) = source_pushed {
            publish.source_pushed =
                Some(self.content.time_of_copy((name, &digest), &parsed, SourceTime::Pushed(at)).await?);
        }
        let (sparse, quota) = (permit.project().settings.sparse, self.projects.quota_of(permit.name()));
        let subject = publish.subject;
        let is_held = self
            .gates
            .publish_or_hold(PublishManifest {
                project: Some(permit.project().scope),
                tags: tags.clone(),
                tags_are_new: how == TagWrite::Create,
                is_rollback: how == TagWrite::Rollback,
                sparse,
                quota,
                ..publish
            })
            .await?;
        self.registry.owe_copies(name, digest, &tags).await?;
        Ok(PushedManifest { digest, subject, tags, is_held })
    }

    /// Undoes the delete of a tag whose image is there. The tag keeps its age, which a new one would not.
    ///
    /// # Errors
    /// `ArtifactError::UnknownTag` if it was not deleted; `ArtifactError::TagExists` if another image has had it since;
    /// `ArtifactError::Deleted`; `ArtifactError::NotHome`.
    pub async fn restore_tag(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        tag: Tag,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, CREATE_TAG, name)?;
        let digest = match self.store.meta().last_delete(name, &Reference::Tag(tag.clone()))? {
            FoundDelete::Found(past) => past.image,
            FoundDelete::TagTaken(_) => return Err(ArtifactError::TagExists(tag)),
            FoundDelete::Unknown | FoundDelete::NotDeleted => return Err(ArtifactError::UnknownTag),
        };
        if !self.content.lists(name, &Reference::Digest(digest))? {
            return Err(ArtifactError::Deleted(name.clone(), digest));
        }
        self.store.make_room();
        let restore = RestoreDeletions {
            repository: name.clone(),
            project: permit.project().scope,
            deletions: vec![Deletion { tags: vec![(tag.clone(), digest)], ..Deletion::default() }],
            due: self.store.due(),
            act: self.audit.act(permit.actor(), request),
        };
        match self.store.meta().restore(restore).await? {
            RestoreOutcome::Done { taken_tags, .. } if taken_tags.is_empty() => Ok(()),
            RestoreOutcome::Done { .. } => Err(ArtifactError::TagExists(tag)),
            RestoreOutcome::NoProject => Err(ArtifactError::UnknownTag),
            RestoreOutcome::NotHome(site) => Err(ArtifactError::NotHome(site)),
        }
    }

    /// Removes a tag of an artifact; the artifact stays.
    ///
    /// # Errors
    /// `ArtifactError::UnknownArtifact`; `ArtifactError::UnknownTag`, also for a tag of another artifact.
    pub async fn remove_tag(
        &self,
        permit: &ProjectPermit,
        name: &RepositoryName,
        reference: &Reference,
        tag: &Tag,
        request: &Arc<str>,
    ) -> Result<(), ArtifactError> {
        proven(permit, DELETE_TAG, name)?;
        let artifact = match self.resolve(name, reference) {
            Err(ArtifactError::UnknownArtifact) => {
                self.is_own(name)?;
                return Err(ArtifactError::UnknownArtifact);
            }
            found => found?,
        };
        let named = self.resolve(name, &Reference::Tag(tag.clone()));
        match named {
            Ok(named) if named.digest == artifact.digest => {}
            Ok(_) | Err(ArtifactError::UnknownArtifact) => return Err(ArtifactError::UnknownTag),
            Err(error) => return Err(error),
        }
        let act = self.audit.act(permit.actor(), request);
        self.store.make_room();
        match self.store.meta().delete_tag(name, tag, self.store.due(), act).await? {
            DeletedTag::Done(_) => Ok(()),
            DeletedTag::Absent => Err(ArtifactError::UnknownTag),
            DeletedTag::NotHome(site) => Err(ArtifactError::NotHome(site)),
        }
    }
}
