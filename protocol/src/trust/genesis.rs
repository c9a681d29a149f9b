//! The genesis of a mesh: records that the root signs without a store.
//!
//! The root key should be kept offline, so it keeps no record counter. Each of its records has an incarnation of its
//! own and needs only the key.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Grant, GrantRight, IdBlock, RightExtent};
use crate::Timestamp;
use crate::identity::{NodeKey, NodeSecret};
use crate::record::{
    GrantAction, HybridTime, Incarnation, MalformedRecord, MeshId, Position, RecordDraft, RecordId, RecordKey,
    RecordKind, ScopeId, StoredRecord, ValueLayout as _,
};

/// The days for which a grant is valid for handshakes. It is renewed when a third of them is left.
pub const GRANT_DAYS: u64 = 180;

/// The remaining days at which a grant is renewed: a third.
pub const RENEW_DAYS: u64 = GRANT_DAYS / 3;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// All actions that a grant can allow.
const ALL: [GrantAction; 8] = [
    GrantAction::Hold,
    GrantAction::Push,
    GrantAction::Tag,
    GrantAction::Delete,
    GrantAction::Observe,
    GrantAction::Scan,
    GrantAction::Administer,
    GrantAction::Issue,
];

impl Grant {
    /// The end of a term that begins now.
    #[must_use]
    pub const fn end_of_term(now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_add(GRANT_DAYS * DAY))
    }

    /// Builds the grant of a mesh's first site: every right everywhere, and all ids to distribute.
    #[must_use]
    pub fn of_first_site(node: NodeKey, site: String, now: Timestamp) -> Self {
        Self {
            node,
            site,
            labels: [].into(),
            rights: ALL.map(|action| GrantRight { action, over: RightExtent::Everything }).to_vec(),
            ids: IdBlock::ALL,
            not_before: now,
            not_after: Self::end_of_term(now),
            serial: 1,
            epoch: 0,
            any_rank: false,
        }
    }

    /// Builds the grant of an invited site, with the rights to hold, ingest and change the content of these projects.
    /// An authority may also administer and admit others.
    #[must_use]
    pub fn of_invited(
        node: NodeKey,
        site: String,
        labels: BTreeMap<String, String>,
        over: &[RightExtent],
        authority: bool,
        ids: IdBlock,
        now: Timestamp,
    ) -> Self {
        let mut rights: Vec<GrantRight> = Vec::new();
        for action in ALL {
            let is_content = !matches!(action, GrantAction::Administer | GrantAction::Issue);
            let over: &[RightExtent] = if authority { &[RightExtent::Everything] } else { over };
            if is_content || authority {
                rights.extend(over.iter().map(|over| GrantRight { action, over: over.clone() }));
            }
        }
        Self { labels, rights, ids, ..Self::of_first_site(node, site, now) }
    }

    /// Returns the grant renewed for another term. The rights stay, but the ids may be of another block.
    #[must_use]
    pub fn renewed(&self, ids: IdBlock, now: Timestamp) -> Self {
        Self { ids, not_after: Self::end_of_term(now), serial: self.serial.saturating_add(1), ..self.clone() }
    }

    /// Whether it has expired, or has at most `days` left.
    #[must_use]
    pub const fn ends_within(&self, days: u64, now: Timestamp) -> bool {
        self.not_after.0 <= now.0.saturating_add(days.saturating_mul(DAY))
    }

    /// Signs the grant as the root. `life` is a fresh random number, and `prev` the heads of the node's earlier grants.
    ///
    /// # Errors
    /// [`MalformedRecord`] if it exceeds a limit.
    pub fn by_root(
        &self,
        root: &NodeSecret,
        life: Incarnation,
        now: Timestamp,
        prev: Vec<RecordId>,
    ) -> Result<StoredRecord, MalformedRecord> {
        RootStatement::grant(self, prev).by_root(root, life, now)
    }
}

/// An unsigned statement of the root. It needs no store, so it can be signed on a machine that has only the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootStatement {
    /// The kind of the record.
    pub kind: RecordKind,
    /// The record key, which names the subject.
    pub key: RecordKey,
    /// The encoded value.
    pub value: Vec<u8>,
    /// The heads it follows.
    pub prev: Vec<RecordId>,
}

impl RootStatement {
    /// Builds the statement that admits a node.
    #[must_use]
    pub fn grant(grant: &Grant, prev: Vec<RecordId>) -> Self {
        Self { kind: RecordKind::GRANT, key: RecordKey::hash(&grant.node.0), value: grant.to_bytes(), prev }
    }

    /// Signs it as the root. `life` is a fresh random number.
    ///
    /// # Errors
    /// [`MalformedRecord`] when it exceeds a limit.
    pub fn by_root(
        self,
        root: &NodeSecret,
        life: Incarnation,
        now: Timestamp,
    ) -> Result<StoredRecord, MalformedRecord> {
        let Self { kind, key, value, prev } = self;
        let draft = RecordDraft {
            scope: ScopeId::trust(&MeshId::of(&root.key())),
            time: HybridTime::at(now),
            kind,
            key,
            value: Some(&value),
            position: Position { incarnation: life, seq: 1 },
            grant: RecordId::NONE,
            actor: "root",
            prev,
        };
        Ok(StoredRecord { record: draft.sign(root)?, value: Some(Arc::from(value)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trust::{Handshake, MeshTrust};

    #[test]
    fn the_first_site_may_do_everything_in_its_mesh_and_nothing_in_another() {
        let (root, node) = (NodeSecret::from_seed([1; 32]), NodeSecret::from_seed([2; 32]).key());
        let grant = Grant::of_first_site(node, "one".into(), Timestamp(1000));
        let held = grant.by_root(&root, Incarnation(7), Timestamp(1000), Vec::new()).unwrap();
        let id = held.record.id();
        let trust = MeshTrust::from_records(root.key(), [&held]);
        assert_eq!(trust.handshake(&node, Timestamp(2000), false), Handshake::Full(id));
        let later = Timestamp(1001 + GRANT_DAYS * 24 * 60 * 60 * 1000);
        assert_eq!(trust.handshake(&node, later, false), Handshake::RenewOnly);
        let scope = ScopeId::mesh_wide(&MeshId::of(&root.key()));
        assert!(ALL.iter().all(|action| trust.allows(&id, *action, &scope, None)));
        assert_eq!((trust.ids(&id), trust.ids(&id).own()), (IdBlock::ALL, IdBlock::LONE));
        let foreign = MeshTrust::from_records(NodeSecret::from_seed([3; 32]).key(), [&held]);
        assert_eq!(foreign.handshake(&node, Timestamp(2000), false), Handshake::Refused);
    }

    #[test]
    fn a_grant_is_renewed_with_a_third_left_and_the_newer_lasts() {
        let (root, node) = (NodeSecret::from_seed([1; 32]), NodeSecret::from_seed([2; 32]).key());
        let day = |n: u64| Timestamp(1000 + n * DAY);
        let first = Grant::of_first_site(node, "one".into(), day(0));
        assert!(!first.ends_within(RENEW_DAYS, day(119)) && first.ends_within(RENEW_DAYS, day(120)));
        let second = first.renewed(first.ids, day(120));
        assert!(second.serial == 2 && second.rights == first.rights && !second.ends_within(RENEW_DAYS, day(239)));
        let old = first.by_root(&root, Incarnation(7), day(0), Vec::new()).unwrap();
        let new = second.by_root(&root, Incarnation(8), day(120), vec![old.record.id()]).unwrap();
        let trust = MeshTrust::from_records(root.key(), [&new, &old]);
        assert_eq!(trust.lasting(&node), Some(new.record.id()));
        assert_eq!(trust.path(&new.record.id()), [new.record.id()]);
        assert_eq!(trust.path(&RecordId([9; 32])), []);
        assert_eq!(trust.handshake(&node, day(200), false), Handshake::Full(new.record.id()));
    }
}
