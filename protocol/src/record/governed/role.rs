//! Record values for custom roles.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// A named set of permissions. Its name is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CustomRole {
    /// Its id, beyond those of the built-in roles.
    pub id: u32,
    /// "resource:action".
    pub permissions: BTreeSet<String>,
    /// Free text.
    pub description: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(CustomRole {
    base: [id, permissions, description, created, updated];
});

impl KindValue for CustomRole {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, mut later: Self) -> Self {
        later.permissions.retain(|permission| earlier.permissions.contains(permission));
        later
    }

    fn strictest(self) -> Self {
        Self { permissions: BTreeSet::new(), ..self }
    }
}
