//! Changes of artifacts by the administration API: adding, moving and removing a tag, and deleting with accessories.

use std::sync::Arc;

use auth::policy::{Permission, ProjectPermit, Resource, Verb};
use client::SourceTime;
use content::{ArtifactError, ManifestError, proven};
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use storage::meta::{DeletedManifest, DeletedTag, PublishManifest, StoredManifest};

use crate::Artifacts;
use crate::listing::{MAX_ACCESSORIES, parse};

const DELETE: Permission = Permission::new(Resource::Artifact, Verb::Delete);
const CREATE_TAG: Permission = Permission::new(Resource::Tag, Verb::Create);
const PUSH: Permission = Permission::new(Resource::Repository, Verb::Push);
const DELETE_TAG: Permission = Permission::new(Resource::Tag, Verb::Delete);

/// The maximum depth to which nested accessories are followed.
const MAX_DEPTH: usize = 4;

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
            done => done,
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
        let stored = self.content.pushed_manifest(name, &Reference::Digest(digest)).await?;
        self.publish_stored(
            permit,
            name,
            stored.ok_or(ArtifactError::UnknownArtifact)?,
            (vec![tag], how),
            None,
            request,
        )
        .await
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
    ) -> Result<(), ArtifactError> {
        let StoredManifest { digest, media_type, bytes } = stored;
        let parsed = parse(&bytes, &media_type)?;
        let act = self.audit.act(permit.actor(), request);
        let mut publish = PublishManifest::of(name, digest, &parsed, bytes, self.store.due(), act);
        if let Some(at) = source_pushed {
            publish.source_pushed =
                Some(self.content.time_of_copy((name, &digest), &parsed, SourceTime::Pushed(at)).await?);
        }
        let (sparse, quota) = (permit.project().settings.sparse, self.projects.quota_of(permit.name()));
        self.gates
            .publish_or_hold(PublishManifest {
                project: Some(permit.project().scope),
                tags,
                tags_are_new: how == TagWrite::Create,
                is_rollback: how == TagWrite::Rollback,
                sparse,
                quota,
                ..publish
            })
            .await?;
        Ok(())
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

    /// Deletes an artifact with its tags, its accessories and the untagged children of an index. A manifest that
    /// another index still needs keeps its accessories. A proxy cache evicts the artifact, and the next pull fetches it
    /// again.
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
        let root = match self.resolve(name, reference) {
            Err(ArtifactError::UnknownArtifact) => {
                let was_cached = self.registry.delete_cached(permit.actor(), name, Some(reference), request).await?;
                return if was_cached { Ok(()) } else { Err(ArtifactError::UnknownArtifact) };
            }
            found => found?,
        };
        if let Some(index) = self.store.meta().named_by(name, &root.digest)? {
            return Err(ArtifactError::Needed(index));
        }
        self.store.make_room();
        let mut doomed = vec![(root.digest, 0_usize)];
        while let Some((digest, depth)) = doomed.pop() {
            if !self.projects.keeps_name(permit.project().scope, permit.name())? {
                return Err(ArtifactError::UnknownArtifact);
            }
            if let Err(refusal) = self.registry.check_delete(permit.holder(), name, Some(&digest)) {
                if depth == 0 {
                    return Err(refusal.into());
                }
                continue;
            }
            let goes_along = if depth < MAX_DEPTH { self.goes_along(name, &digest).await? } else { Vec::new() };
            let act = self.audit.act(permit.actor(), request);
            let gone = self.store.meta().delete_manifest(name, &digest, self.store.due(), act.clone()).await;
            let gone = if depth > 0 { projects::or_skipped(gone, DeletedManifest::Absent) } else { gone };
            let gone = gone?;
            if matches!(gone, DeletedManifest::Done { .. }) {
                self.registry.forget_labels(name, &digest, &act).await;
            }
            match gone {
                DeletedManifest::Done { kept_by: None, .. } => {
                    let detached =
                        if depth < MAX_DEPTH { self.content.detach(name, &digest, &act).await? } else { Vec::new() };
                    doomed.extend(goes_along.into_iter().chain(detached).map(|digest| (digest, depth + 1)));
                }
                DeletedManifest::Done { kept_by: Some(_), .. } => {}
                DeletedManifest::Absent if depth > 0 => {}
                DeletedManifest::Absent => return Err(ArtifactError::UnknownArtifact),
                DeletedManifest::NotHome(site) => return Err(ArtifactError::NotHome(site)),
            }
        }
        Ok(())
    }

    /// Returns the manifests to delete with an artifact: its accessories and its untagged children.
    async fn goes_along(&self, name: &RepositoryName, digest: &Digest) -> Result<Vec<Digest>, ArtifactError> {
        let mut goes = self.about(name, digest, MAX_ACCESSORIES).await?;
        for child in self.content.parts_named(name, digest)?.1 {
            if self.store.meta().tags_of(name, &child, 1)?.is_empty() {
                goes.push(child);
            }
        }
        Ok(goes)
    }
}
