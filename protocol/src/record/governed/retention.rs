//! Record values for retention rules and immutability rules.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// The tags that a rule applies to. Patterns are [`crate::doublestar`]. An empty field is no restriction.
///
/// Its encoding is frozen: a new filter must be a numbered field of the rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagSelection {
    /// Patterns of repositories, without the project.
    pub repositories: BTreeSet<String>,
    /// Patterns of repositories that do not count.
    pub except_repositories: BTreeSet<String>,
    /// Patterns of tags.
    pub tags: BTreeSet<String>,
    /// Patterns of tags that do not count.
    pub except_tags: BTreeSet<String>,
    /// A range of semantic versions in which the tag must lie.
    pub versions: String,
}

impl TagSelection {
    /// A selection that includes both.
    fn union(self, other: Self) -> Self {
        let wider = |one: &BTreeSet<String>, other: &BTreeSet<String>| {
            if one.is_empty() || other.is_empty() { BTreeSet::new() } else { one | other }
        };
        Self {
            repositories: wider(&self.repositories, &other.repositories),
            except_repositories: &self.except_repositories & &other.except_repositories,
            tags: wider(&self.tags, &other.tags),
            except_tags: &self.except_tags & &other.except_tags,
            versions: if self.versions == other.versions { self.versions } else { String::new() },
        }
    }
}

/// The part of a repository's selected images that a rule keeps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeepLimit {
    /// All.
    #[default]
    All,
    /// This many, the last pushed first.
    Newest(u32),
    /// This many, the last pulled first.
    LastPulled(u32),
    /// Those pushed within this many seconds.
    PushedWithin(u64),
    /// Those pulled within this many seconds.
    PulledWithin(u64),
}

/// A rule that keeps images. In the repositories that a rule covers, a run deletes the images that no rule keeps. Its
/// id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionRule {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Its position in the list that a Harbor client sent, from 1. 0 sorts after those.
    pub position: u32,
    /// Whether runs ignore it.
    pub disabled: bool,
    /// Its repositories and tags.
    pub selection: TagSelection,
    /// Whether images without a tag are selected too.
    pub untagged: bool,
    /// Names of labels, all of which the image must have.
    pub labels: BTreeSet<String>,
    /// The part of the selected images to keep.
    pub limit: KeepLimit,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// Whether it has conflicting versions, or a field that this version can't read. No version sets it in a record.
    pub unclear: bool,
}

layout!(RetentionRule {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => position, level 2, optional;
    4 => disabled, level 2, critical;
    5 => selection, level 2, critical;
    6 => untagged, level 2, critical;
    7 => labels, level 2, critical;
    8 => limit, level 2, critical;
    9 => created, level 2, optional;
    10 => updated, level 2, optional;
    11 => unclear, level 2, critical;
});

impl KindValue for RetentionRule {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    /// Nothing in the project is deleted while two versions keep different images.
    fn stricter(earlier: Self, later: Self) -> Self {
        let effect = |it: &Self| (it.disabled, it.selection.clone(), it.untagged, it.labels.clone(), it.limit);
        Self { unclear: earlier.unclear || later.unclear || effect(&earlier) != effect(&later), ..later }
    }

    fn strictest(self) -> Self {
        Self { unclear: true, ..self }
    }
}

/// Makes tags immutable. Its id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImmutableRule {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// Whether it has no effect.
    pub disabled: bool,
    /// Its repositories and tags.
    pub selection: TagSelection,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(ImmutableRule {
    base: [];
    1 => id, level 2, optional;
    2 => name, level 2, optional;
    3 => disabled, level 2, optional;
    4 => selection, level 2, critical;
    5 => created, level 2, optional;
    6 => updated, level 2, optional;
});

impl KindValue for ImmutableRule {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    /// It protects the tags of both versions.
    fn stricter(earlier: Self, later: Self) -> Self {
        Self {
            disabled: earlier.disabled && later.disabled,
            selection: earlier.selection.union(later.selection),
            ..later
        }
    }

    /// It protects all tags of the project.
    fn strictest(self) -> Self {
        Self { disabled: false, selection: TagSelection::default(), ..self }
    }
}
