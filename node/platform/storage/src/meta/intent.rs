//! Intents, which are atomic write requests to a metadata engine, and their outcomes.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::record::{RecordId, ScopeId};
use protocol::{ContentRoot, Digest, Manifest, MediaType, RepositoryName, Tag, Timestamp};

use super::AuditContext;

/// Intent: a blob whose bytes are durable becomes part of a repository.
#[derive(Clone, Debug)]
pub struct LinkBlob {
    /// The target repository.
    pub repository: RepositoryName,
    /// The scope of the intended project. The name may pass to another project during the upload, and that one must get
    /// nothing. `None` accepts whichever has the name.
    pub project: Option<ScopeId>,
    /// The blob's digest.
    pub digest: Digest,
    /// Its length.
    pub size: u64,
    /// Its BLAKE3 root.
    pub root: ContentRoot,
    /// The time until which GC must keep it, referenced or not.
    pub lease: Timestamp,
    /// The project's quota in bytes. A blob that a manifest of the repository already references counts at once.
    pub quota: Option<u64>,
    /// The actor and time.
    pub act: AuditContext,
}

/// Intent: a blob of one repository becomes part of another.
#[derive(Clone, Debug)]
pub struct MountBlob {
    /// The source repository. The caller has proved the right to read it.
    pub from: RepositoryName,
    /// The scope of the project that `from` must be in; `None`: whichever has the name.
    pub from_project: Option<ScopeId>,
    /// The target repository.
    pub to: RepositoryName,
    /// The scope of the project that `to` must be in; `None`: whichever has the name.
    pub to_project: Option<ScopeId>,
    /// The blob's digest.
    pub digest: Digest,
    /// As in [`LinkBlob`].
    pub lease: Timestamp,
    /// As in [`LinkBlob`].
    pub quota: Option<u64>,
    /// The actor and time.
    pub act: AuditContext,
}

/// Intent: a manifest that one project holds becomes part of another of the same name.
#[derive(Clone, Debug)]
pub struct AdoptManifest {
    /// The repository name, in both projects.
    pub repository: RepositoryName,
    /// The manifest.
    pub digest: Digest,
    /// The scope of the project that holds it.
    pub from: ScopeId,
    /// The time until which unreferenced content is retained.
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// Content that must be present before a manifest is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Needed {
    /// The digest.
    pub digest: Digest,
    /// The length the descriptor claims.
    pub size: u64,
}

/// Intent: a manifest whose bytes are verified and durable becomes part of a repository, with its tags.
#[derive(Clone, Debug)]
pub struct PublishManifest {
    /// The target repository.
    pub repository: RepositoryName,
    /// As in [`LinkBlob`].
    pub project: Option<ScopeId>,
    /// The digest of `bytes`.
    pub digest: Digest,
    /// The exact bytes.
    pub bytes: Bytes,
    /// The BLAKE3 root of `bytes`.
    pub root: ContentRoot,
    /// The media type it is served under.
    pub media_type: MediaType,
    /// The tags to point at it.
    pub tags: Vec<Tag>,
    /// Whether these tags must not exist yet.
    pub tags_are_new: bool,
    /// Whether the tags go back, which withdraws their later versions.
    pub is_rollback: bool,
    /// Blobs that must be linked in this repository, and are pinned by it.
    pub blobs: Vec<Needed>,
    /// Blobs that may be absent (non-distributable layers). They are pinned whenever they arrive.
    pub optional_blobs: Vec<Digest>,
    /// Manifests it names as children. Each must be in this repository, unless `sparse`.
    pub children: Vec<Digest>,
    /// Whether absent blobs and children are allowed. They are still pinned, in case they arrive.
    pub sparse: bool,
    /// Its subject, which need not be present.
    pub subject: Option<Digest>,
    /// The artifact type for referrers listings.
    pub artifact_type: Option<MediaType>,
    /// The annotations for referrers listings.
    pub annotations: BTreeMap<String, String>,
    /// For a copy: when it was pushed or built at its source.
    pub source_pushed: Option<Timestamp>,
    /// The most bytes its project may use ([`super::MetaStore::project_bytes`]); `None`: no bound.
    pub quota: Option<u64>,
    /// The time until which newly unreferenced content is retained, such as a tag's previous target.
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

impl PublishManifest {
    /// Builds a non-sparse intent without tags for a manifest parsed from `bytes`.
    #[must_use]
    pub fn of(
        repository: &RepositoryName,
        digest: Digest,
        parsed: &Manifest,
        bytes: Bytes,
        due: Timestamp,
        act: AuditContext,
    ) -> Self {
        let (required, optional): (Vec<_>, Vec<_>) =
            parsed.blobs().partition(|blob| !blob.media_type.is_non_distributable());
        Self {
            repository: repository.clone(),
            project: None,
            digest,
            root: protocol::tree::root_of(&bytes),
            media_type: parsed.kind().media_type(),
            tags: Vec::new(),
            tags_are_new: false,
            is_rollback: false,
            blobs: required.iter().map(|blob| Needed { digest: blob.digest, size: blob.size }).collect(),
            optional_blobs: optional.iter().map(|blob| blob.digest).collect(),
            children: parsed.children().iter().map(|child| child.digest).collect(),
            sparse: false,
            subject: parsed.subject().map(|subject| subject.digest),
            artifact_type: parsed.artifact_type().cloned(),
            annotations: parsed.annotations().clone(),
            source_pushed: None,
            quota: None,
            bytes,
            due,
            act,
        }
    }
}

/// The outcome of [`super::MetaStore::publish_manifest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PublishOutcome {
    /// Written; `created` is false when the same manifest was there already.
    Done {
        /// Whether the repository did not hold it before.
        created: bool,
    },
    /// Content it needs is not in this repository. Nothing was written.
    Missing {
        /// Blobs not linked here, or quarantined.
        blobs: Vec<Digest>,
        /// Children not here.
        children: Vec<Digest>,
    },
    /// A descriptor claims another length than the content has. Nothing was written.
    WrongSize {
        /// The content.
        digest: Digest,
        /// The claimed length.
        claimed: u64,
        /// The actual length.
        actual: u64,
    },
    /// The project is not there. Nothing was written.
    NoProject,
    /// Only the named site may write the project's tags. Nothing was written.
    NotHome(String),
    /// It has more children than fit in a record ([`protocol::record::value::MAX_CHILDREN`]). Nothing was written.
    TooManyChildren,
    /// A tag that had to be new already exists. Nothing was written.
    TagExists(Tag),
    /// The project would use more than its quota. Nothing was written.
    OverQuota {
        /// Bytes it uses.
        used: u64,
        /// Bytes this would add: the content not yet published in the project.
        adds: u64,
        /// The quota.
        limit: u64,
    },
}

/// The outcome of [`super::MetaStore::delete_manifest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletedManifest {
    /// Deleted, with the tags that named it.
    Done {
        /// The tags that named it.
        tags: Vec<Tag>,
        /// A live manifest that references it. It is served as long as that one is alive.
        kept_by: Option<Digest>,
    },
    /// It was not there.
    Absent,
    /// It is tagged, and only the named site may write the project's tags. Nothing was written.
    NotHome(String),
}

/// An image that no retention rule keeps, as the run saw it.
#[derive(Clone, Debug)]
pub struct ExpiredImage {
    /// Its digest.
    pub digest: Digest,
    /// Its tags, by name.
    pub tags: Vec<String>,
}

/// Intent: images that no retention rule keeps are deleted, each with all that belongs to it.
#[derive(Clone, Debug)]
pub struct ExpireImages {
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of the project that must have the name.
    pub project: ScopeId,
    /// The images to delete.
    pub images: Vec<ExpiredImage>,
    /// The start time of the run. Images pushed or pulled later are kept.
    pub began: Timestamp,
    /// Whether referrers and cosign's attachments go too.
    pub with_attachments: bool,
    /// As in [`PublishManifest`].
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// The outcome of [`super::MetaStore::delete_tag`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletedTag {
    /// Deleted. It pointed to this digest.
    Done(Digest),
    /// It was not there.
    Absent,
    /// Only the named site may write the project's tags. Nothing was written.
    NotHome(String),
}

/// The outcome of [`super::MetaStore::unlink_blob`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnlinkedBlob {
    /// No longer part of the repository.
    Done,
    /// It was not part of it.
    Absent,
    /// A live manifest of the repository needs it. Nothing was written.
    Pinned {
        /// One such manifest.
        by: Digest,
    },
}

/// Intent: a user resolves the conflict of a tag.
#[derive(Clone, Debug)]
pub struct DecideTag {
    /// The repository.
    pub repository: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// The target of the chosen head.
    pub digest: Digest,
    /// As in [`PublishManifest`].
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// Intent: a user resolves a conflict on anything but a tag. The chosen head's value is rewritten in a record that
/// follows all heads.
#[derive(Clone, Debug)]
pub struct ChooseHead {
    /// The head.
    pub record: RecordId,
    /// As in [`PublishManifest`].
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// The outcome of [`super::MetaStore::choose_head`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChooseHeadOutcome {
    /// A record that repeats it is now the only head.
    Done,
    /// There is no such record, or it can't be read.
    Unknown,
    /// It is not a head of a conflict. Nothing was written.
    Settled,
    /// It is a version of this tag, which [`super::MetaStore::decide_tag`] resolves. Nothing was written.
    Tag(RepositoryName, Tag),
}

/// The outcome of [`super::MetaStore::decide_tag`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DecideTagOutcome {
    /// The tag now points to this digest.
    Done(Digest),
    /// The tag has no records.
    Unknown,
    /// There is no conflict. Nothing was written.
    Settled,
    /// No head has that digest. Nothing was written.
    NoHead,
    /// That manifest is not in the repository (any more). Nothing was written.
    ManifestGone(Digest),
    /// Only the named site may write the project's tags. Nothing was written.
    NotHome(String),
}

/// The outcome of [`super::MetaStore::ingest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ingested {
    /// Records that were newly stored or gained their value.
    pub taken: Vec<RecordId>,
    /// Records that were skipped because no grant of their author is known yet.
    pub strangers: Vec<RecordId>,
    /// Records that were skipped because a cut drops them.
    pub dropped: Vec<RecordId>,
}
