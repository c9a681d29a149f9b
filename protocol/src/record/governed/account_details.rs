//! Record values for account details that not every site may read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue, RecordKey, RecordKind};

/// Account details that only some sites receive. The key names the account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountDetails {
    /// The creation time of the account, since its name may have belonged to another account before.
    pub created: Timestamp,
    /// Text fields by name, such as `email`. Unknown fields are preserved.
    pub texts: BTreeMap<String, String>,
}

layout!(AccountDetails {
    base: [created, texts];
});

impl KindValue for AccountDetails {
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

/// The key of [`AccountDetails`], which names the account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccountDetailsKey {
    /// The kind of the main record: user, robot, group or role.
    pub of: RecordKind,
    /// The key of that record.
    pub name: String,
}

impl AccountDetailsKey {
    /// The key of its record.
    #[must_use]
    pub fn to_key(&self) -> RecordKey {
        RecordKey::named(&format!("{}/{}", self.of, self.name))
    }

    /// Parses a record key. Returns `None` if it is not that of account details.
    #[must_use]
    pub fn read(key: &RecordKey) -> Option<Self> {
        let (of, name) = std::str::from_utf8(key.as_bytes()).ok()?.split_once('/')?;
        let of = [RecordKind::USER, RecordKind::GROUP, RecordKind::ROBOT, RecordKind::ROLE]
            .into_iter()
            .find(|kind| kind.to_string() == of)?;
        Some(Self { of, name: name.to_owned() })
    }
}
