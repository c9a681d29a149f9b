//! The errors that the layers above the content share.

use api_types::security::{PullObjection, PullOutcome};
use auth::policy::{Permission, ProjectPermit};
use cache::CacheError;
use model::ModelError;
use protocol::{Digest, RepositoryName};
use storage::error::InternalError;

use crate::manifests::ManifestError;

/// Most tags one push may set.
pub const MAX_TAGS: usize = 100;

/// The reasons why an image is not served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}. To pull it, {}", self.reason(), .objections[0].advice)]
pub struct PullRefusal {
    /// The manifest or blob.
    pub digest: Digest,
    /// At least one.
    pub objections: Vec<PullObjection>,
}

impl PullRefusal {
    /// The manifest or blob that was refused.
    #[must_use]
    pub const fn digest(&self) -> &Digest {
        &self.digest
    }

    /// The first reason, in a sentence.
    #[must_use]
    pub fn reason(&self) -> String {
        self.objections.first().map(sentence).unwrap_or_default()
    }

    /// All reasons.
    #[must_use]
    pub fn objections(&self) -> &[PullObjection] {
        &self.objections
    }
}

/// The most tags that wait in one project.
pub const MAX_HELD_TAGS: usize = 1000;

/// A failure to list or delete tags.
#[derive(Debug, thiserror::Error)]
pub enum TagError {
    /// Nothing was ever pushed to the repository.
    #[error("nothing was ever pushed to this repository")]
    UnknownRepository,
    /// No such tag.
    #[error("this repository has no such tag")]
    Unknown,
    /// The project's tags are written at another site.
    #[error("tags of this project can only be written at {0}: delete the tag there")]
    NotHome(String),
    /// The tags are at an upstream, which is unavailable.
    #[error(transparent)]
    Upstream(#[from] CacheError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

/// Most bytes of a repository's description.
pub const MAX_DESCRIPTION: usize = 64 * 1024;

/// A failure to show, describe, copy or delete a repository or an artifact.
#[derive(Debug, thiserror::Error)]
pub enum ArtifactError {
    /// There is no such repository.
    #[error("there is no such repository")]
    UnknownRepository,
    /// The repository has no such artifact.
    #[error("this repository has no such artifact")]
    UnknownArtifact,
    /// The artifact was deleted.
    #[error("that image is deleted. An administrator can bring it back: portolan recycle-bin restore {0}@{1}")]
    Deleted(RepositoryName, Digest),
    /// The artifact has no such tag.
    #[error("this artifact has no such tag")]
    UnknownTag,
    /// The tag already exists.
    #[error("the tag {0} already exists")]
    TagExists(protocol::Tag),
    /// The artifact is an accessory of another, and can't stand alone.
    #[error("this artifact is an accessory of another artifact: copy that artifact instead")]
    Accessory,
    /// An index needs it.
    #[error("the index {0} names this artifact: delete that first")]
    Needed(Digest),
    /// The project is a proxy cache, and read-only.
    #[error(
        "this project is a proxy cache of other registries: you can't push, copy or tag in it. Use a regular project"
    )]
    OfAnother,
    /// The artifact has no such addition.
    #[error("an artifact of the type {0} has no such addition")]
    NoAddition(String),
    /// A file of the artifact can't be shown.
    #[error("this addition of the artifact can't be shown: {0}")]
    Unreadable(&'static str),
    /// The description is too long.
    #[error("a description may have at most {MAX_DESCRIPTION} bytes, this one has {found}")]
    TooLong {
        /// Its length.
        found: usize,
    },
    /// More items than one request may scan.
    #[error("the request would search more than {most} {what}: narrow it down")]
    TooMany {
        /// The kind of item.
        what: &'static str,
        /// The limit.
        most: usize,
    },
    /// The project's tags are written at another site.
    #[error("tags of this project can only be written at {0}: use that site")]
    NotHome(String),
    /// A manifest was rejected.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// A label error.
    #[error(transparent)]
    Directory(#[from] ModelError),
    /// The permit is for another operation: a bug in the node.
    #[error("the permit does not cover {0} here")]
    Unproven(Permission),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

storage::wraps_internal!(ArtifactError);

/// Checks that a permit covers an operation.
pub fn proven(
    permit: &ProjectPermit,
    permission: Permission,
    repository: &RepositoryName,
) -> Result<(), ArtifactError> {
    if permit.covers(permission, repository) { Ok(()) } else { Err(ArtifactError::Unproven(permission)) }
}

/// One sentence for a client, with the gate and its objection.
pub fn sentence(objection: &PullObjection) -> String {
    let outcome = if objection.outcome == PullOutcome::Refused { "blocked by" } else { "warning from" };
    match (objection.gate.as_str(), objection.floor) {
        ("", _) => objection.message.clone(),
        (gate, true) => format!("{outcome} the mesh-wide gate {gate}: {}", objection.message),
        (gate, false) => format!("{outcome} the gate {gate}: {}", objection.message),
    }
}
