//! Record values for project memberships.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey};

/// A user or group that is a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Entity {
    /// A user, by id.
    User(u32),
    /// A group, by id.
    Group(u32),
}

/// A user's or group's role in a project, or in some of its repositories. A removal has no value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id of this membership.
    pub id: u32,
    /// The role ids. The member may do only what **all** of them allow. There is one unless versions conflict.
    pub roles: BTreeSet<u32>,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
}

layout!(Member {
    base: [id, roles, created, updated];
});

impl KindValue for Member {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, mut later: Self) -> Self {
        later.roles.extend(earlier.roles);
        later
    }

    /// No role has the id 0, so it allows nothing. An empty set would give way to the roles of a conflicting version.
    fn strictest(self) -> Self {
        Self { roles: [0].into(), ..self }
    }
}

/// The key of a membership: the member, and the repositories it is limited to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberKey {
    /// The member.
    pub entity: Entity,
    /// A pattern over the repositories of the project; `None`: all of it, and the project itself.
    pub repositories: Option<String>,
}

impl MemberKey {
    /// The key of its record.
    #[must_use]
    pub fn to_key(&self) -> RecordKey {
        let (kind, id) = match self.entity {
            Entity::User(id) => ('u', id),
            Entity::Group(id) => ('g', id),
        };
        let pattern = self.repositories.as_deref().map_or_else(String::new, |pattern| format!("\0{pattern}"));
        RecordKey::named(&format!("{kind}{id}{pattern}"))
    }

    /// Parses a record key. Returns `None` if it is not that of a membership.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let text = std::str::from_utf8(key.as_bytes()).ok()?;
        let (who, repositories) = match text.split_once('\0') {
            Some((who, pattern)) => (who, Some(pattern.to_owned())),
            None => (text, None),
        };
        let id = |text: &str| text.parse().ok();
        let entity = match who.split_at_checked(1)? {
            ("u", rest) => Entity::User(id(rest)?),
            ("g", rest) => Entity::Group(id(rest)?),
            _ => return None,
        };
        let this = Self { entity, repositories };
        // Reject non-canonical forms such as "u01".
        (this.to_key() == *key).then_some(this)
    }
}
