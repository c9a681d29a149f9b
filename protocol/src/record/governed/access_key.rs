//! Record values for users' access keys.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey, ScopeId};

/// The access limit of a key. Each level includes the earlier ones, and none exceeds the user's rights.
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
    /// Create keys. Only a log-in at a provider issues such a key, in place of the password that the user lacks.
    Session,
}

/// A secret that replaces a user's password. It is never edited, only created and deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKey {
    /// Its name among the user's keys.
    pub name: String,
    /// The creation time of the user's account, since its id may have belonged to another account before.
    pub owner_created: Timestamp,
    /// The SHA-256 of the key.
    pub secret: [u8; 32],
    /// The access limit.
    pub access: KeyAccess,
    /// The projects it is limited to, or empty for all. Scope ids do not reveal project names.
    pub projects: BTreeSet<ScopeId>,
    /// The expiry time.
    pub expires: Timestamp,
    /// The creation time.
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

    /// Two versions exist only if a site issued an id twice.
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
    /// The id of the user.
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

    /// Parses a record key. Returns `None` unless it is the canonical form of an id.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (user, number) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('/')?;
        Some(Self { user: user.parse().ok()?, number: number.parse().ok()? }).filter(|id| id.to_key() == *key)
    }
}
