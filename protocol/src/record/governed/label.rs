//! Record values for labels and their assignment to manifests.

use serde::{Deserialize, Serialize};

use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey};
use crate::{Digest, RepositoryName, Timestamp};

/// A label. Its id is its key, because its name may change.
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
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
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

/// The assignment of a label to a manifest. The key names both. A removal has no value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelAssignment {
    /// The time of the assignment.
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

/// The key of a [`LabelAssignment`]. Each label has its own key, so sites that assign different labels do not conflict.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LabelAssignmentKey {
    /// The repository of the manifest.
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

    /// Parses a record key. Returns `None` if it is not that of a label assignment.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (what, label) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('\0')?;
        let (repository, digest) = what.split_once('@')?;
        let this =
            Self { repository: repository.parse().ok()?, digest: digest.parse().ok()?, label: label.parse().ok()? };
        // Reject non-canonical forms, such as "07" or a short name.
        (this.to_key() == *key).then_some(this)
    }
}
