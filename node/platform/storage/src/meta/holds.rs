//! The rows of the delete hold ([`protocol::delete_hold`]).
//!
//! A stored manifest that stops being alive goes on hold, with the blobs that its repository had for it. A
//! hold retains the rows of these bytes but is not a link, so nothing in it is served, mounted or counted. The
//! transaction that makes the manifest alive again restores all of it and ends the hold.

use bytes::Bytes;
use protocol::delete_hold::RETENTION_ACTOR;
use protocol::record::ScopeId;
use protocol::{Digest, Manifest, MediaType, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use super::{ActorOrigin, AuditContext, Credential, PublishManifest};

/// A manifest on hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestHold {
    /// The scope of its project.
    pub project: ScopeId,
    /// Its repository.
    pub repository: RepositoryName,
    /// Its digest.
    pub digest: Digest,
    /// The media type that it was served with.
    pub media_type: MediaType,
    /// Its size with its blobs and children.
    pub size: u64,
    /// The time of its first push.
    pub pushed: Timestamp,
    /// The hold period counts from this time.
    pub start: Timestamp,
    /// Whether it was deleted directly at this site, and not through another one. On a lone node all deletes are.
    pub is_own: bool,
    /// Whether a retention rule deleted it.
    pub by_retention: bool,
}

/// The content that a hold retains.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct HoldParts {
    /// The manifest's bytes, which a transaction can't read from their file.
    pub(super) manifest: Vec<u8>,
    /// The blobs that its repository had for it.
    pub(super) blobs: Vec<Digest>,
}

/// The key of a hold.
pub(super) fn hold_key(project: &ScopeId, repository: &RepositoryName, digest: &Digest) -> Vec<u8> {
    [&project.0[..], repository.as_str().as_bytes(), b"\0", &digest.to_key()].concat()
}

/// The act under which a retention rule signs its delete.
pub(super) fn by_retention(act: &AuditContext) -> AuditContext {
    AuditContext { actor: format!("{RETENTION_ACTOR}{}", act.actor).into(), ..act.clone() }
}

impl AuditContext {
    /// Whether the request was made directly at this site, and not through another one.
    pub(super) fn is_local(&self) -> bool {
        match self.via.credential {
            Credential::Socket => true,
            Credential::None | Credential::Site => false,
            Credential::Password
            | Credential::Directory
            | Credential::KeptPassword
            | Credential::AccessKey
            | Credential::Workload
            | Credential::Provider
            | Credential::RobotSecret
            | Credential::Token
            | Credential::Session => self.via.address.is_some(),
        }
    }
}

impl ManifestHold {
    pub(super) fn key(&self) -> Vec<u8> {
        hold_key(&self.project, &self.repository, &self.digest)
    }

    /// Its sort key for [`super::MetaStore::holds`].
    pub(super) fn order(&self) -> Vec<u8> {
        [&self.start.0.to_be_bytes()[..], &self.key()].concat()
    }

    /// Whether retention rules must spare its referrers. A revocation may restore the manifest, but would not undo
    /// their deletion.
    pub(super) const fn keeps_referrers(&self) -> bool {
        !self.is_own && !self.by_retention
    }

    /// The digests that it keeps.
    pub(super) fn kept(&self, parts: &HoldParts) -> Vec<Digest> {
        parts.blobs.iter().copied().chain([self.digest]).collect()
    }

    /// The keys that the holds of its children would have.
    pub(super) fn children(&self, parts: &HoldParts) -> Vec<Vec<u8>> {
        let parsed = Manifest::parse(&parts.manifest, Some(&self.media_type)).ok();
        let children = parsed.iter().flat_map(Manifest::children);
        children.map(|child| hold_key(&self.project, &self.repository, &child.digest)).collect()
    }

    /// Returns the intent that restores it, or `None` if this version can't parse the manifest.
    pub(super) fn restoring(&self, parts: &HoldParts, due: Timestamp) -> Option<PublishManifest> {
        let bytes = Bytes::copy_from_slice(&parts.manifest);
        let parsed = Manifest::parse(&bytes, Some(&self.media_type)).ok()?;
        let act = AuditContext {
            actor: "portolan".into(),
            at: self.pushed,
            request: "hold".into(),
            via: ActorOrigin::default(),
        };
        let publish = PublishManifest::of(&self.repository, self.digest, &parsed, bytes, due, act);
        Some(PublishManifest { project: Some(self.project), sparse: true, ..publish })
    }
}
