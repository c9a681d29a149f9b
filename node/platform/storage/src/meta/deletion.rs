//! A delete as one act: the list of what it takes, and the intents that carry it out and undo it.
//!
//! The records of a delete are its only durable form ([`protocol::deletion`]), so every site reads the same list.

use std::collections::BTreeSet;

use protocol::record::value::Value;
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::view::ImmutableTags;
use protocol::{Digest, MediaType, RepositoryName, Tag, Timestamp};

use super::AuditContext;
use super::holds::ManifestHold;

/// The manifests, tags and labels that go in one delete, or come back in its restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Deletion {
    /// Each comes before its own parts.
    pub manifests: Vec<TakenManifest>,
    /// Each with its target.
    pub tags: Vec<(Tag, Digest)>,
    /// The id of each label, after the manifest that has it.
    pub labels: Vec<(Digest, u32)>,
}

impl Deletion {
    /// Whether the manifest is among those that go.
    #[must_use]
    pub fn has(&self, digest: &Digest) -> bool {
        self.manifests.iter().any(|manifest| manifest.digest == *digest)
    }
}

/// A manifest in a [`Deletion`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TakenManifest {
    /// Its digest.
    pub digest: Digest,
    /// The reason why it goes.
    pub role: PartRole,
    /// The artifact type of a referrer, if this site has read the manifest.
    pub artifact_type: Option<MediaType>,
}

/// The relation of a manifest to the one with which it goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartRole {
    /// The delete named it.
    Image,
    /// An index names it.
    Platform,
    /// It names its subject.
    Referrer,
    /// A tag such as `sha256-….sig` attaches it.
    Attachment,
}

/// An image to delete with its referrers, its attachments, and the untagged children that no other index names.
#[derive(Clone, Debug)]
pub struct DeleteImage {
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of the project that must have the name.
    pub project: ScopeId,
    /// The image.
    pub digest: Digest,
    /// The parts that stay, with their own parts.
    pub spared: BTreeSet<Digest>,
    /// A part with such a tag stays too.
    pub immutable: ImmutableTags,
}

/// The last delete of an image or a tag, as far as it is still in effect.
#[derive(Clone, Debug)]
pub struct PastDelete {
    /// The image, or the target of the tag.
    pub image: Digest,
    /// The record that deleted the image, if the image is still deleted.
    pub record: Option<StoredRecord>,
    /// All that a restore would bring back.
    pub deletion: Deletion,
    /// The tags that it took, and that have been set to another image since.
    pub taken_tags: Vec<Tag>,
}

/// The result of a search for the last delete.
#[derive(Clone, Debug)]
pub enum FoundDelete {
    /// The delete.
    Found(PastDelete),
    /// The records know nothing of that name.
    Unknown,
    /// It exists, and its version follows no delete.
    NotDeleted,
    /// The tag was deleted, and is another image's now. This is the image that it named before.
    TagTaken(Digest),
}

/// Intent: deletes are undone, all in one transaction. Whatever is back already is skipped.
#[derive(Clone, Debug)]
pub struct RestoreDeletions {
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of the project that must have the name.
    pub project: ScopeId,
    /// The deletes.
    pub deletions: Vec<Deletion>,
    /// As in [`super::PublishManifest`].
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// The outcome of [`super::MetaStore::restore`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RestoreOutcome {
    /// Done.
    Done {
        /// All that came back.
        restored: Deletion,
        /// The tags that another image got meanwhile.
        taken_tags: Vec<Tag>,
        /// The number of labels that stay off, because only an authority sets labels.
        labels_left: usize,
    },
    /// The project is not there. Nothing was written.
    NoProject,
    /// Only the named site may write the project's tags. Nothing was written.
    NotHome(String),
}

/// The manifest that a record restores; `None` for any other record.
#[must_use]
pub fn restored_by(stored: &StoredRecord) -> Option<(RepositoryName, Digest)> {
    let body = stored.record.body().filter(|body| body.kind == RecordKind::MANIFEST)?;
    let Ok(Value::Pushed(value)) = Value::read(body.kind, stored.value.as_deref()?) else { return None };
    value.restored.and_then(|_| body.key.as_manifest())
}

/// An image in the recycle bin.
#[derive(Clone, Debug)]
pub struct BinnedImage {
    /// Its hold.
    pub hold: ManifestHold,
    /// Its delete; `None` if it is void, went with its project, or its history was removed.
    pub delete: Option<PastDelete>,
}

/// A tag that was deleted without its image.
#[derive(Clone, Debug)]
pub struct BinnedTag {
    /// The repository.
    pub repository: RepositoryName,
    /// The tag.
    pub tag: Tag,
    /// Its last target.
    pub digest: Digest,
    /// The record that deleted it.
    pub record: StoredRecord,
}
