//! Record values for users and groups from an external identity source.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::Timestamp;
use crate::record::layout::layout;
use crate::record::{FormatLevel, KindValue};

/// An identity source, by the id of its record. Ids are never reused, so a new source inherits no users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SourceId {
    /// An LDAP directory.
    Ldap(u32),
    /// An `OpenID` Connect provider.
    Oidc(u32),
}

/// A hash that stands for one group of one source. Sites compare these, and don't learn the names of unmapped groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ExternalGroupKey(pub [u8; 16]);

impl ExternalGroupKey {
    /// The key of the group that a source calls `name`, in its normal spelling.
    #[must_use]
    pub fn of(source: SourceId, name: &str) -> Self {
        let hash = blake3::derive_key("portolan outside group 1", &crate::canonical::encode(&(source, name)));
        Self(hash.first_chunk().copied().unwrap_or_default())
    }
}

/// The group of a source whose members belong to a group of Portolan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalGroup {
    /// The source.
    pub source: SourceId,
    /// The group there.
    pub key: ExternalGroupKey,
}

/// The reason a source rejects a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceRefusal {
    /// The source no longer has the user, or its filter excludes them.
    Gone,
    /// The account is disabled there.
    Disabled,
    /// The account is locked there.
    Locked,
    /// The account has expired there.
    Expired,
    /// The source ended the user's session.
    SessionEnded,
}

/// The link between an account and a user at a source, with the state that the source last reported.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExternalAccount {
    /// The source.
    pub source: SourceId,
    /// The user's stable id at the source. Empty after a link by name, until the source confirms a user called `login`.
    pub subject: String,
    /// The user's log-in name at the source. It can differ from the account name.
    pub login: String,
    /// The user's groups at the source.
    pub groups: BTreeSet<ExternalGroupKey>,
    /// Whether the source makes the account an administrator, or did until it rejected the user.
    pub administrator: bool,
    /// The reason the source rejects the user. `None` if it accepts them.
    pub refused: Option<SourceRefusal>,
    /// A hash of the time at which the stored password was set, according to the source. 0 if the source does not
    /// report it.
    pub password_mark: u64,
}

impl ExternalAccount {
    /// Whether both refer to the same user at the same source.
    #[must_use]
    pub fn is_same_user(&self, other: &Self) -> bool {
        self.source == other.source && self.subject == other.subject
    }

    /// Merges two concurrent versions for one user into the stricter one.
    #[must_use]
    pub(super) fn stricter(earlier: &Self, later: Self) -> Self {
        Self {
            groups: earlier.groups.intersection(&later.groups).copied().collect(),
            administrator: earlier.administrator || later.administrator,
            refused: later.refused.or(earlier.refused),
            ..later
        }
    }
}

/// The times at which a source last confirmed a user. The account name is its key. It is separate from the account, so
/// that renewals by two authorities never conflict with each other or with an administrator's change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PersonConfirmation {
    /// The creation time of the account, since its name may have belonged to another account before.
    pub created: Timestamp,
    /// The last time the source confirmed that the user exists and is active.
    pub person: Timestamp,
    /// The last time the source accepted the user's password.
    pub password: Timestamp,
    /// Under the key `ldap/ID`: the accounts that this directory confirmed at the time `person`.
    pub users: IdRuns,
}

/// Ascending ids, as runs: the ids that are skipped, and then the ids that are included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRuns(Vec<(u32, u32)>);

impl IdRuns {
    /// The most runs, which fit into a value.
    const MAX: usize = 6000;

    /// The runs of these ids. Those beyond the limit are left out.
    #[must_use]
    pub fn of(ids: &BTreeSet<u32>) -> Self {
        let (mut runs, mut next) = (Vec::<(u32, u32)>::new(), 0);
        for id in ids {
            match runs.last_mut().filter(|_| *id == next) {
                Some((_, length)) => *length += 1,
                None => runs.push((id - next, 1)),
            }
            next = id.saturating_add(1);
        }
        runs.truncate(Self::MAX);
        Self(runs)
    }

    /// Whether an id is included.
    #[must_use]
    pub fn contains(&self, mut id: u32) -> bool {
        for (skipped, length) in &self.0 {
            match id.checked_sub(*skipped) {
                Some(offset) if offset >= *length => id = offset - length,
                offset => return offset.is_some(),
            }
        }
        false
    }
}

layout!(PersonConfirmation {
    base: [];
    1 => created, level 2, critical;
    2 => person, level 2, critical;
    3 => password, level 2, critical;
    4 => users, level 5, critical;
});

impl KindValue for PersonConfirmation {
    const SINCE: FormatLevel = FormatLevel::NUMBERED_FIELDS;
    const TRIMMABLE: bool = true;
    const DELETE_WINS: bool = true;
    const EDITED: bool = false;

    fn stricter(earlier: Self, later: Self) -> Self {
        if earlier.created != later.created || earlier.users != later.users {
            return later;
        }
        Self { person: earlier.person.max(later.person), password: earlier.password.max(later.password), ..later }
    }

    fn strictest(self) -> Self {
        Self { created: self.created, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::super::User;
    use super::*;

    fn ada(groups: &[&str], refused: Option<SourceRefusal>, verifier: Option<[u8; 32]>) -> User {
        let source = SourceId::Ldap(1);
        let external = ExternalAccount {
            source,
            subject: "id".into(),
            login: "ada".into(),
            groups: groups.iter().map(|name| ExternalGroupKey::of(source, name)).collect(),
            administrator: false,
            refused,
            password_mark: 0,
        };
        User { outside: Some(external), verifier, ..User::default() }
    }

    #[test]
    fn a_refusal_and_a_lost_group_win_a_conflict_in_either_order() {
        let gone = Some(SourceRefusal::Gone);
        let (one, other) = (ada(&["a", "b"], None, Some([1; 32])), ada(&["b", "c"], gone, None));
        assert_eq!(User::stricter(one.clone(), other.clone()), ada(&["b"], gone, None));
        assert_eq!(User::stricter(other, one), ada(&["b"], gone, None));
    }

    #[test]
    fn no_verifier_fits_an_outside_account_that_names_none() {
        assert!(!ada(&[], None, None).is_checked_by(b"left from a local account"));
    }

    #[test]
    fn groups_of_one_name_differ_by_source() {
        let keys = [SourceId::Ldap(1), SourceId::Ldap(2), SourceId::Oidc(1)].map(|at| ExternalGroupKey::of(at, "devs"));
        assert_eq!(BTreeSet::from(keys).len(), 3);
    }
}
