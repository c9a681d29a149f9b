//! Record values for users and groups.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{ExternalAccount, ExternalGroup};
use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// A user account. Its name is its key. No record holds the password verifier, only a commitment to it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// Its id.
    pub id: u32,
    /// A counter that increases with each change that invalidates existing log-ins: a new password, reduced rights, a
    /// lock.
    pub generation: u64,
    /// Whether the user administers the system.
    pub administrator: bool,
    /// Whether the user is locked out.
    pub disabled: bool,
    /// The user's email address.
    pub email: String,
    /// The user's real name.
    pub real_name: String,
    /// Free text.
    pub comment: String,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// The [`commitment`] to the password verifier, so that no site can substitute another. `None` in records of
    /// earlier versions, whose passwords are valid where they were set. For an external user, `None` means that no
    /// password is stored.
    #[serde(skip)]
    pub verifier: Option<[u8; 32]>,
    /// The user's identity source. `None` for a local account.
    #[serde(skip)]
    pub outside: Option<ExternalAccount>,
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
        let (verifier, external) = match (&earlier.outside, later.outside.clone()) {
            (Some(one), Some(other)) if one.is_same_user(&other) => {
                (earlier.verifier.and(later.verifier), Some(ExternalAccount::stricter(one, other)))
            }
            (_, external) => (later.verifier, external),
        };
        Self {
            verifier,
            outside: external,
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

/// Returns the commitment to a password verifier that a record holds. The verifier contains a random 128-bit salt, so
/// the commitment alone allows no password guessing.
#[must_use]
pub fn commitment(verifier: &[u8]) -> [u8; 32] {
    blake3::derive_key("portolan password verifier 1", verifier)
}

impl User {
    /// Whether the record accepts this password verifier.
    #[must_use]
    pub fn is_checked_by(&self, verifier: &[u8]) -> bool {
        self.verifier.map_or(self.outside.is_none(), |said| said == commitment(verifier))
    }
}

/// A group of users. Its name is its key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Group {
    /// Its id.
    pub id: u32,
    /// The source of its members, by Harbor's numbers: 1 LDAP, 2 HTTP, 3 OIDC.
    pub origin: u8,
    /// Its name at the source: a distinguished name, or the value of a claim.
    pub dn: String,
    /// Ids of local users that belong to it.
    pub members: BTreeSet<u32>,
    /// The creation time.
    pub created: Timestamp,
    /// The time of the last change.
    pub updated: Timestamp,
    /// The group of an identity source whose members belong to it too.
    #[serde(skip)]
    pub outside: Option<ExternalGroup>,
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
