//! The right to delete what other sites pushed, and its stored form in invitations.

use protocol::identity::NodeKey;
use protocol::record::{GrantAction, ScopeId};
use protocol::trust::Grant;
use serde::de::DeserializeOwned;

use super::Site;

impl Site {
    /// Whether a node may delete what other sites pushed to its projects.
    #[must_use]
    pub fn may_delete(&self, node: &NodeKey) -> bool {
        let trust = self.records.trust();
        let anywhere = ScopeId::trust(trust.mesh());
        trust.lasting(node).is_none_or(|grant| trust.allows(&grant, GrantAction::Delete, &anywhere, None))
    }

    /// Whether this site may delete only what it pushed itself.
    #[must_use]
    pub fn deletes_only_its_own(&self) -> bool {
        !self.may_delete(&self.store.meta().author())
    }
}

/// A newcomer's grant, without the right to delete unless it was invited with it.
pub(super) fn limited(mut grant: Grant, may_delete: bool) -> Grant {
    if !may_delete {
        grant.rights.retain(|right| right.action != GrantAction::Delete);
    }
    grant
}

/// Reads stored invitations or enrolments, and the `may_delete` of each, which follow them as a list. Version 0.2 stored
/// no list, and all its invitations give the right.
pub(super) fn read_with_flags<T: DeserializeOwned>(bytes: &[u8]) -> Option<(T, impl Iterator<Item = bool>)> {
    let (stored, rest) = postcard::take_from_bytes(bytes).ok()?;
    let flags: Vec<bool> = if rest.is_empty() { Vec::new() } else { postcard::from_bytes(rest).ok()? };
    Some((stored, flags.into_iter().chain(std::iter::repeat(true))))
}

#[cfg(test)]
mod tests {
    use protocol::Timestamp;

    use super::*;

    #[test]
    fn the_right_comes_by_invitation_and_a_renewal_changes_nothing() {
        let full = Grant::of_first_site(NodeKey([1; 32]), "shop".into(), Timestamp(1));
        for may_delete in [false, true] {
            let grant = limited(full.clone(), may_delete).renewed(full.ids, Timestamp(2));
            assert_eq!(grant.rights.iter().any(|right| right.action == GrantAction::Delete), may_delete);
        }
    }

    #[test]
    fn invitations_stored_without_flags_give_the_right() {
        for (bytes, expected) in [(&[1, 7][..], true), (&[1, 7, 1, 0], false), (&[1, 7, 1, 1], true)] {
            let (stored, mut flags) = read_with_flags::<Vec<u8>>(bytes).unwrap();
            assert_eq!((stored, flags.next()), (vec![7], Some(expected)));
        }
    }
}
