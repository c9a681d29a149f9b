//! Tags that differ by site, as records hold them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::identity::NodeKey;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};
use crate::{Digest, Timestamp};

/// Makes some sites serve another version of a tag. Its id is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagOverride {
    /// Its id.
    pub id: u32,
    /// Its name.
    pub name: String,
    /// The repository, without the project.
    pub repository: String,
    /// The tag.
    pub tag: String,
    /// The version to serve.
    pub digest: Option<Digest>,
    /// Selectors, separated by commas.
    pub sites: String,
    /// The machines that the exact names in `sites` stand for. A name without an entry means any site of that name.
    #[serde(skip)]
    pub nodes: BTreeMap<String, NodeKey>,
    /// See [`crate::placement::override_at`].
    pub priority: u32,
    /// Whether it stays when the whole tag is moved to its version, or back from it.
    pub hold: bool,
    /// Whether it gives way to every hold, because no system administrator has ordered it.
    #[serde(skip)]
    pub yields: bool,
    /// When it was created.
    pub created: Timestamp,
    /// When it was last changed.
    pub updated: Timestamp,
}

layout!(TagOverride {
    base: [];
    1 => id, level 4, optional;
    2 => name, level 4, optional;
    3 => repository, level 4, critical;
    4 => tag, level 4, critical;
    5 => digest, level 4, critical;
    6 => sites, level 4, critical;
    7 => priority, level 4, critical;
    8 => hold, level 4, optional;
    9 => created, level 4, optional;
    10 => updated, level 4, optional;
    11 => nodes, level 2, optional;
    12 => yields, level 2, optional;
});

impl KindValue for TagOverride {
    const SINCE: FormatLevel = FormatLevel::RULE_SELECTION;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        Self { hold: earlier.hold || later.hold, ..later }
    }

    fn strictest(self) -> Self {
        self
    }
}
