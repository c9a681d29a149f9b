//! The values of projects, tags and manifests, and [`Value`], which holds a value of any kind.

use serde::{Deserialize, Serialize};

use super::governed::Metadata;
use super::layout::layout;
pub use super::list::Value;
use super::{FormatLevel, KindValue, RecordId};
use crate::deletion::DeletionMark;
use crate::tag_line::TagLine;
use crate::{ContentRoot, Digest, MediaType, ProjectName, RepositoryName, Timestamp};

/// The most children that a manifest record lists. A push of a larger index is rejected with an error that names this
/// limit.
pub const MAX_CHILDREN: usize = 1024;

/// The sites that may write a project's tags.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TagMode {
    /// Every site with the permission. Concurrent writes are resolved by time and shown as conflicts.
    Converge,
    /// The nodes of this site alone.
    Home(String),
}

/// A project's settings, or its deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectValue {
    /// Its name, which the scope id binds.
    pub name: ProjectName,
    /// The nonce that proves the binding of the name to the scope id.
    pub nonce: [u8; 16],
    /// Open or closed.
    pub life: ProjectLife,
}

layout!(ProjectValue {
    base: [name, nonce, life];
});

impl KindValue for ProjectValue {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(earlier: Self, mut later: Self) -> Self {
        if let (ProjectLife::Open(earlier), ProjectLife::Open(later)) = (earlier.life, &mut later.life) {
            later.public &= earlier.public;
        }
        later
    }

    fn strictest(mut self) -> Self {
        if let ProjectLife::Open(settings) = &mut self.life {
            (settings.public, settings.sparse) = (false, false);
        }
        self
    }

    fn deletes(&self) -> bool {
        matches!(self.life, ProjectLife::Closed { .. })
    }
}

/// The lifecycle state of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProjectLife {
    /// The project exists.
    Open(ProjectSettings),
    /// It was deleted; its scope stays closed unless someone reopens it naming this record.
    Closed {
        /// Live tags and manifests the deleter saw.
        seen: u64,
        /// [`crate::view::fingerprint`] of them.
        fingerprint: [u8; 32],
    },
}

/// Settings of an open project. Part of the frozen base: a new setting is a numbered field of [`ProjectValue`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectSettings {
    /// Whether anyone may pull.
    pub public: bool,
    /// Whether a manifest may name content that is not here.
    pub sparse: bool,
    /// The creation time.
    pub created: Timestamp,
    /// The sites that may write tags.
    pub mode: TagMode,
    /// Counts changes of `mode`, from 0.
    pub epoch: u32,
    /// The closing record this one undoes.
    pub reopens: Option<RecordId>,
    /// Its id.
    pub id: u32,
    /// The name of the user who owns it.
    pub owner: String,
    /// The time of the last change.
    pub updated: Timestamp,
    /// Further settings.
    pub metadata: Metadata,
}

impl ProjectSettings {
    /// Returns the settings of a new project, whose tags every site may write.
    #[must_use]
    pub fn new(created: Timestamp, public: bool, sparse: bool) -> Self {
        Self {
            public,
            sparse,
            created,
            mode: TagMode::Converge,
            epoch: 0,
            reopens: None,
            id: 0,
            owner: String::new(),
            updated: created,
            metadata: Metadata::new(),
        }
    }
}

/// A version of a tag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagValue {
    /// The target of the tag. `None` is a delete.
    pub digest: Option<Digest>,
    /// The epoch of the project's tag mode under which it was written.
    pub epoch: u32,
    /// Whether that was the mode `home`.
    pub home: bool,
    /// Whether versions of earlier epochs cannot supersede it.
    pub guarded: bool,
    /// For a delete: it needs no right to delete, and counts only if its author wrote what it removes.
    pub withdrawn: bool,
    /// The tag's recent versions. No view reads it.
    pub line: TagLine,
    /// For a delete: that of the image, if the tag went with one. No view reads it.
    pub deletion: Option<DeletionMark>,
    /// For a restore: when the deleted version was pushed. No view reads it.
    pub restored: Option<Timestamp>,
}

layout!(TagValue {
    base: [digest, epoch, home];
    1 => guarded, level 2, optional;
    2 => withdrawn, level 2, optional;
    3 => line, level 2, optional;
    4 => deletion, level 2, optional;
    5 => restored, level 2, optional;
});

impl TagValue {
    /// A version that every level reads.
    #[must_use]
    pub fn new(digest: Option<Digest>, epoch: u32, home: bool) -> Self {
        Self {
            digest,
            epoch,
            home,
            guarded: false,
            withdrawn: false,
            line: TagLine::default(),
            deletion: None,
            restored: None,
        }
    }

    /// The time that gives the age of this version, whose record has the time `written`.
    #[must_use]
    pub fn pushed(&self, written: Timestamp) -> Timestamp {
        self.restored.map_or(written, |pushed| pushed.min(written))
    }
}

impl KindValue for TagValue {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Treats the tag as deleted. The manifest stays alive through its own record.
    fn strictest(self) -> Self {
        Self { digest: None, ..self }
    }

    fn deletes(&self) -> bool {
        self.digest.is_none()
    }
}

/// A version of a manifest. A delete has no value, unless it is a withdrawal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestValue {
    /// The media type under which it is served.
    pub media_type: MediaType,
    /// Its length in bytes.
    pub size: u64,
    /// The content root of its bytes, as its author claims.
    pub root: ContentRoot,
    /// Manifests it names, at most [`MAX_CHILDREN`].
    pub children: Vec<Digest>,
    /// The manifest it refers to.
    pub subject: Option<Digest>,
    /// Blobs, with the roots the author claims. As many as fit; the others travel by digest alone.
    pub blobs: Vec<BlobClaim>,
    /// Without children and blobs: a delete that counts only if its author wrote what it removes.
    pub withdrawn: bool,
    /// For a copy: when it was pushed or built at its source. No view reads it, so older sites may ignore it.
    /// A restore sets it too, so read it by [`ManifestValue::copied`].
    pub source_pushed: Option<Timestamp>,
    /// For a restore: the times of the deleted version. No view reads it.
    pub restored: Option<RestoredTimes>,
}

/// The times that a restored manifest had before its delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTimes {
    /// Its last push.
    pub pushed: Timestamp,
    /// The time from its source, if it was a copy.
    pub copied: Option<Timestamp>,
}

impl ManifestValue {
    /// The time of the push that this version stands for. Its record has the time `written`.
    #[must_use]
    pub fn pushed(&self, written: Timestamp) -> Timestamp {
        self.restored.map_or(written, |times| times.pushed.min(written))
    }

    /// For a copy: when it was pushed or built at its source.
    #[must_use]
    pub fn copied(&self) -> Option<Timestamp> {
        self.restored.map_or(self.source_pushed, |times| times.copied)
    }

    /// The version that restores this one, whose record has the time `written`. A site of 0.6.0 takes it for a copy of
    /// that age, so that its retention does not count the image as the newest.
    #[must_use]
    pub fn restoring(self, written: Timestamp) -> Self {
        let times = RestoredTimes { pushed: self.pushed(written), copied: self.copied() };
        Self { source_pushed: times.copied.or(Some(times.pushed)), restored: Some(times), ..self }
    }
}

layout!(ManifestValue {
    base: [media_type, size, root, children, subject, blobs];
    1 => withdrawn, level 2, optional;
    2 => source_pushed, level 2, optional;
    3 => restored, level 2, optional;
});

impl KindValue for ManifestValue {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: the record keeps content alive. Access is decided by the project.
    fn strictest(self) -> Self {
        self
    }

    fn deletes(&self) -> bool {
        self.withdrawn && self.children.is_empty() && self.blobs.is_empty()
    }
}

/// A manifest author's claim about a blob.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobClaim {
    /// Its digest.
    pub digest: Digest,
    /// Its length in bytes.
    pub size: u64,
    /// Its content root, if the author has it.
    pub root: Option<ContentRoot>,
}

/// A ban on pulling some content, or the lifting of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Denial {
    /// Whether it is denied.
    pub denied: bool,
    /// The reason given.
    pub reason: String,
}

layout!(Denial {
    base: [denied, reason];
});

impl KindValue for Denial {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        if earlier.denied && !later.denied { earlier } else { later }
    }

    fn strictest(self) -> Self {
        Self { denied: true, ..self }
    }
}

/// An authority pins the level of the mesh, which then no longer falls below it. The key of its record is the author's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    /// The number of the [`FormatLevel`].
    pub version: u32,
}

layout!(Rules {
    base: [version];
});

impl KindValue for Rules {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: it gives no access.
    fn strictest(self) -> Self {
        self
    }
}

/// A policy: no version interprets one yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The least rules version that knows how to read `body`.
    pub rules: u32,
    /// The repositories it is about.
    pub repository: Option<RepositoryName>,
    /// The encoded policy.
    pub body: Vec<u8>,
}

layout!(Policy {
    base: [rules, repository, body];
});

impl KindValue for Policy {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// A policy that this version must not interpret.
    fn strictest(self) -> Self {
        Self { rules: u32::MAX, ..self }
    }
}
