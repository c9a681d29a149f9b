//! Details of accounts that not every site may read, as records hold them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey, RecordKind};

/// What is known of an account and is no matter of every site. Whose it is, its key says.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Particulars {
    /// When the account was made: its name may have been another's before.
    pub created: Timestamp,
    /// Texts, each under its name: `email`. Those this version does not know are left as they are.
    pub texts: BTreeMap<String, String>,
}

layout!(Particulars {
    base: [created, texts];
});

impl KindValue for Particulars {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { texts: BTreeMap::new(), ..self }
    }
}

/// Whose [`Particulars`] are, as their key says.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ParticularsKey {
    /// The kind of the record that says the rest: a person's, a robot's, a group's, a role's.
    pub of: RecordKind,
    /// The key of that record.
    pub name: String,
}

impl ParticularsKey {
    /// The key of its record.
    #[must_use]
    pub fn to_key(&self) -> RecordKey {
        RecordKey::named(&format!("{}/{}", self.of, self.name))
    }

    /// Reads a key; `None` when it is none of particulars.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (of, name) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('/')?;
        let of = [RecordKind::USER, RecordKind::GROUP, RecordKind::ROBOT, RecordKind::ROLE]
            .into_iter()
            .find(|kind| kind.to_string() == of)?;
        Some(Self { of, name: name.to_owned() })
    }
}
