//! Store events, in commit order. The engines keep them in their outbox.

use protocol::record::{RecordKind, ScopeId};
use protocol::{Digest, ProjectName, RepositoryName, Tag};
use serde::{Deserialize, Serialize};

use super::AuditContext;

/// A committed change, waiting to be written to the audit log and published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Position: 1 or more; grows by one with each event, never reused.
    pub seq: u64,
    /// The actor, time and request id.
    pub act: AuditContext,
    /// The details.
    pub what: EventDetail,
    /// The scope of its project at the time; a recreated project has a different one. `None` if it has no project.
    pub scope: Option<ScopeId>,
}

impl EventDetail {
    /// The project it belongs to.
    #[must_use]
    pub fn project(&self) -> Option<ProjectName> {
        match self {
            Self::ProjectCreated { project, .. } => Some(project.clone()),
            Self::ManifestPushed { repository, .. }
            | Self::TagDeleted { repository, .. }
            | Self::ManifestDeleted { repository, .. }
            | Self::BlobUnlinked { repository, .. }
            | Self::BlobsPruned { repository, .. }
            | Self::TagDecided { repository, .. }
            | Self::RepositoryDescribed { repository }
            | Self::RepositoryDeleted { repository, .. } => Some(repository.project()),
            Self::Governed(governed) => governed.project.clone(),
            Self::BlobQuarantined { .. } | Self::ConflictSettled { .. } => None,
        }
    }
}

/// The details of an [`Event`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventDetail {
    /// A project was created.
    ProjectCreated {
        /// Its name.
        project: ProjectName,
        /// Whether anyone may pull.
        public: bool,
    },
    /// A manifest was pushed, possibly one that already existed.
    ManifestPushed {
        /// The repository.
        repository: RepositoryName,
        /// The manifest's digest.
        digest: Digest,
        /// The tags that now point to it.
        tags: Vec<Tag>,
    },
    /// A tag was removed.
    TagDeleted {
        /// The repository.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
        /// The digest that it pointed to.
        digest: Digest,
    },
    /// A manifest was removed, with the tags that named it.
    ManifestDeleted {
        /// The repository.
        repository: RepositoryName,
        /// The manifest's digest.
        digest: Digest,
        /// The tags.
        tags: Vec<Tag>,
    },
    /// A user removed a blob link.
    BlobUnlinked {
        /// The repository.
        repository: RepositoryName,
        /// The blob's digest.
        digest: Digest,
    },
    /// A scrub found damaged bytes.
    BlobQuarantined {
        /// The blob's digest.
        digest: Digest,
    },
    /// A user resolved a tag conflict, or restored a deleted tag.
    TagDecided {
        /// The repository.
        repository: RepositoryName,
        /// The tag.
        tag: Tag,
        /// The digest that it now points to.
        digest: Digest,
    },
    /// A user resolved a conflict on something other than a tag.
    ConflictSettled {
        /// The kind and name of the item, as in conflict listings.
        about: String,
        /// The record that was chosen.
        record: String,
    },
    /// A governed item was created, changed or removed.
    Governed(Box<GovernedChange>),
    /// A repository's description changed.
    RepositoryDescribed {
        /// The repository.
        repository: RepositoryName,
    },
    /// A repository was removed, with all that was in it.
    RepositoryDeleted {
        /// The repository.
        repository: RepositoryName,
        /// The number of manifests it held.
        manifests: u64,
        /// The number of tags it had.
        tags: u64,
    },
    /// This site dropped its copy of blobs of a manifest, which other sites keep.
    BlobsPruned {
        /// The repository.
        repository: RepositoryName,
        /// The manifest, which stays.
        manifest: Digest,
        /// The size of the blobs.
        bytes: u64,
        /// The replication policy that prunes.
        policy: String,
        /// The sites that promised to keep them.
        kept_at: Vec<String>,
    },
}

/// A change to a governed item. The store keeps it as given and does not interpret it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GovernedChange {
    /// The kind of item.
    pub kind: GovernedKind,
    /// The operation.
    pub operation: Operation,
    /// The item's name. For a member, the user's or group's name.
    pub name: String,
    /// The project it belongs to.
    pub project: Option<ProjectName>,
    /// The old value as JSON. Never contains a secret.
    pub before: Option<String>,
    /// The new value as JSON. Never contains a secret.
    pub after: Option<String>,
}

/// The kind of item in a [`GovernedChange`] event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GovernedKind {
    /// A project.
    Project,
    /// A repository.
    Repository,
    /// A user.
    User,
    /// A group of users.
    Group,
    /// A user's or group's role in a project.
    Member,
    /// A robot account.
    Robot,
    /// A role.
    Role,
    /// A project's storage quota.
    Quota,
    /// A label.
    Label,
    /// The configuration.
    Configuration,
    /// The audit log itself.
    Audit,
    /// A site of the mesh.
    Site,
    /// An upstream registry.
    Upstream,
    /// An item of any other governed kind.
    Item(RecordKind),
}

impl GovernedKind {
    /// Returns the kind under which changes to records of `kind` are reported. A new record kind needs no entry here.
    #[must_use]
    pub const fn of(kind: RecordKind) -> Self {
        match kind {
            RecordKind::USER | RecordKind::PARTICULARS => Self::User,
            RecordKind::GROUP => Self::Group,
            RecordKind::MEMBER => Self::Member,
            RecordKind::ROBOT | RecordKind::ROBOT_RIGHTS => Self::Robot,
            RecordKind::ROLE => Self::Role,
            RecordKind::QUOTA => Self::Quota,
            RecordKind::LABEL | RecordKind::LABELLED => Self::Label,
            RecordKind::CONFIGURATION => Self::Configuration,
            RecordKind::UPSTREAM => Self::Upstream,
            RecordKind::ISSUER_KEYS => Self::Item(RecordKind::WORKLOAD_TRUST),
            _ => Self::Item(kind),
        }
    }
}

/// An operation on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// It was created.
    Create,
    /// It was changed.
    Update,
    /// It was removed.
    Delete,
    /// It was read by a client.
    Pull,
    /// A user logged in.
    Login,
    /// A user logged out.
    Logout,
    /// It was found damaged and quarantined.
    Quarantine,
    /// Old parts of it were removed.
    Purge,
    /// Parts of it were never written, because the queue was full.
    Drop,
    /// It was found truncated or modified.
    Break,
}
