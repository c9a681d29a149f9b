//! Users and groups, as records hold them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{OutsideAccount, OutsideGroup};
use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// A person's account. Its name is its key. How a password is checked is said by no record, only what names it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Its id.
    pub id: u32,
    /// Raised by each change that ends what was logged in before: a new password, a lesser right, a lock.
    pub generation: u64,
    /// Whether the person administers the system.
    pub administrator: bool,
    /// Whether the person is shut out for now.
    pub disabled: bool,
    /// Where to reach the person.
    pub email: String,
    /// What the person is called.
    pub real_name: String,
    /// Free text.
    pub comment: String,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
    /// [`commitment`] to how the password is checked, so that no site can give another one in its place. `None` in
    /// records of earlier versions: their passwords are good where they were set. For a person from a source, `None`
    /// means that no password is kept.
    #[serde(skip)]
    pub verifier: Option<[u8; 32]>,
    /// The identity source that the person comes from; `None` for a local account.
    #[serde(skip)]
    pub outside: Option<OutsideAccount>,
    /// Whether its pulls do not count as a use of the image. Older sites count them, and so keep more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_pulls: bool,
}

layout!(User {
    base: [id, generation, administrator, disabled, email, real_name, comment, created, updated] then verifier;
    1 => outside, level 2, critical;
    2 => ignore_pulls, level 2, optional;
});

impl KindValue for User {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = true;
    const EDITED: bool = true;

    fn stricter(earlier: Self, later: Self) -> Self {
        let (verifier, outside) = match (&earlier.outside, later.outside.clone()) {
            (Some(one), Some(other)) if one.is_same_person(&other) => {
                (earlier.verifier.and(later.verifier), Some(OutsideAccount::stricter(one, other)))
            }
            (_, outside) => (later.verifier, outside),
        };
        Self {
            verifier,
            outside,
            administrator: earlier.administrator && later.administrator,
            disabled: earlier.disabled || later.disabled,
            ignore_pulls: earlier.ignore_pulls && later.ignore_pulls,
            generation: earlier.generation.max(later.generation),
            ..later
        }
    }

    fn strictest(self) -> Self {
        Self { administrator: false, disabled: true, ..self }
    }
}

/// What a record says of how a password is checked. That has a random salt of 128 bits in it, so who knows this alone can
/// try no passwords.
#[must_use]
pub fn commitment(verifier: &[u8]) -> [u8; 32] {
    blake3::derive_key("portolan password verifier 1", verifier)
}

impl User {
    /// Whether this is how the password is checked, as far as the record says.
    #[must_use]
    pub fn is_checked_by(&self, verifier: &[u8]) -> bool {
        self.verifier.map_or(self.outside.is_none(), |said| said == commitment(verifier))
    }
}

/// Several persons. Its name is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its id.
    pub id: u32,
    /// Where its members are known: 1 LDAP, 2 HTTP, 3 OIDC, as Harbor counts them.
    pub origin: u8,
    /// What its source calls it: a distinguished name, or the value of a claim.
    pub dn: String,
    /// Ids of local users that belong to it.
    pub members: BTreeSet<u32>,
    /// When it was made.
    pub created: Timestamp,
    /// When it was changed last.
    pub updated: Timestamp,
    /// The group of an identity source whose members belong to it too.
    #[serde(skip)]
    pub outside: Option<OutsideGroup>,
}

layout!(Group {
    base: [id, origin, dn, members, created, updated];
    1 => outside, level 2, optional;
});

impl KindValue for Group {
    const SINCE: FormatLevel = FormatLevel::FIRST;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = false;
    const EDITED: bool = true;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { dn: String::new(), members: BTreeSet::new(), outside: None, ..self }
    }
}
