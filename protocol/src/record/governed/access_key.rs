//! People's access keys, as records hold them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey, ScopeId};

/// What an access key can do at most. Each level includes those before it, and none exceeds the rights of the person.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyAccess {
    /// Pull.
    #[default]
    Pull,
    /// Push.
    Push,
    /// Delete with a registry client.
    Delete,
    /// Use the administration API.
    Api,
    /// Create keys. Only a log-in at a provider gives such a key, in place of the password that the person lacks.
    Session,
}

/// A secret that stands in for a person's password. It never changes: it is created, and it is deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    /// Its name among the keys of the person.
    pub name: String,
    /// When the person's account was created: its id may have been another's before.
    pub owner_created: Timestamp,
    /// The SHA-256 of the key.
    pub secret: [u8; 32],
    /// What it can do.
    pub access: KeyAccess,
    /// The projects to which it is limited; empty for all. Scopes tell no site the name of a project.
    pub projects: BTreeSet<ScopeId>,
    /// When it ends.
    pub expires: Timestamp,
    /// When it was created.
    pub created: Timestamp,
}

layout!(AccessKey {
    base: [];
    1 => name, level 2, optional;
    2 => owner_created, level 2, critical;
    3 => secret, level 2, critical;
    4 => access, level 2, critical;
    5 => projects, level 2, critical;
    6 => expires, level 2, critical;
    7 => created, level 2, optional;
});

impl KindValue for AccessKey {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = false;

    /// Two versions exist only if a site gave out an id twice.
    fn stricter(earlier: Self, later: Self) -> Self {
        if earlier == later { later } else { later.strictest() }
    }

    fn strictest(self) -> Self {
        Self { expires: Timestamp::default(), ..self }
    }
}

/// Names an [`AccessKey`]: the key of its record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AccessKeyId {
    /// The id of the person.
    pub user: u32,
    /// The id of the access key.
    pub number: u32,
}

impl AccessKeyId {
    /// The key of its record.
    #[must_use]
    pub fn to_key(self) -> RecordKey {
        RecordKey::named(&format!("{}/{}", self.user, self.number))
    }

    /// Reads the key of a record; `None` if it is not the one spelling of an id.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (user, number) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('/')?;
        Some(Self { user: user.parse().ok()?, number: number.parse().ok()? }).filter(|id| id.to_key() == *key)
    }
}
