//! Labels, and labels on manifests, as records hold them.

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey};
use crate::{Digest, RepositoryName, Timestamp};

/// A label. Its id is its key, for its name may change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Free text.
    pub description: String,
    /// `#RRGGBB`, or nothing.
    pub color: String,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
}

layout!(Label {
    base: [id, name, description, color, created, updated];
});

impl KindValue for Label {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: it gives no access.
    fn strictest(self) -> Self {
        self
    }
}

/// That a manifest has a label; which ones is its key. Without the label there is no value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelAssignment {
    /// When it was put on.
    pub at: Timestamp,
}

layout!(LabelAssignment {
    base: [at];
});

impl KindValue for LabelAssignment {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    /// Unchanged: it gives no access.
    fn strictest(self) -> Self {
        self
    }
}

/// What a [`LabelAssignment`] is about, as its key says. Each label has a key of its own: sites that put on different
/// ones do not contradict each other.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabelAssignmentKey {
    /// Where the manifest is.
    pub repository: RepositoryName,
    /// The manifest.
    pub digest: Digest,
    /// The label, by id.
    pub label: u32,
}

impl LabelAssignmentKey {
    /// The key of its record.
    #[must_use]
    pub fn to_key(&self) -> RecordKey {
        RecordKey::named(&format!("{}@{}\0{}", self.repository, self.digest, self.label))
    }

    /// Reads a key; `None` when it is none of a label on a manifest.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (what, label) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('\0')?;
        let (repository, digest) = what.split_once('@')?;
        let this =
            Self { repository: repository.parse().ok()?, digest: digest.parse().ok()?, label: label.parse().ok()? };
        // Neither "07" nor a short name is a second key of the same.
        (this.to_key() == *key).then_some(this)
    }
}
