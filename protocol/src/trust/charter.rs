//! How a mesh begins: the root's own words, signed apart from any store. Holds no state.
//!
//! The root key is to be kept offline, so it writes no records in a row: each is the only one of a life of its own, and
//! needs nothing but the key.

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

/// How long a grant opens handshakes. It is renewed when a third of that is left.
pub const GRANT_DAYS: u64 = 180;

/// What is left of a grant when it is to be renewed: a third.
pub const RENEW_DAYS: u64 = GRANT_DAYS / 3;

const DAY: u64 = 24 * 60 * 60 * 1000;

/// All a grant can allow.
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
    /// What the first site of a mesh gets: every right everywhere, and all ids to share out.
    #[must_use]
    pub fn of_first_site(node: NodeKey, site: String, now: Timestamp) -> Self {
        Self {
            node,
            site,
            labels: [].into(),
            rights: ALL.map(|action| GrantRight { action, over: RightExtent::Everything }).to_vec(),
            ids: IdBlock::ALL,
            not_before: now,
            not_after: Timestamp(now.0.saturating_add(GRANT_DAYS * DAY)),
            serial: 1,
        }
    }

    /// What a site gets that is invited: what it takes to hold, take in and change content of these projects; of an
    /// authority, besides, to administer and to take others in.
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

    /// The same for another term. What it lets the node do stays; the ids may be of another block.
    #[must_use]
    pub fn renewed(&self, ids: IdBlock, now: Timestamp) -> Self {
        let not_after = Timestamp(now.0.saturating_add(GRANT_DAYS * DAY));
        Self { ids, not_after, serial: self.serial.saturating_add(1), ..self.clone() }
    }

    /// Whether it has lapsed, or has no more than so many days left.
    #[must_use]
    pub const fn ends_within(&self, days: u64, now: Timestamp) -> bool {
        self.not_after.0 <= now.0.saturating_add(days.saturating_mul(DAY))
    }

    /// Signs it as the root. `life` is a fresh random number; `prev` the heads of earlier grants of that node.
    ///
    /// # Errors
    /// [`MalformedRecord`] when it exceeds a limit.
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

/// Something for the root to say, before it is signed: it needs no store, so it can go to a machine that has the key and
/// nothing else.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RootStatement {
    /// What kind of act.
    pub kind: RecordKind,
    /// About whom.
    pub key: RecordKey,
    /// What is said.
    pub value: Vec<u8>,
    /// The heads it follows.
    pub prev: Vec<RecordId>,
}

impl RootStatement {
    /// That a node is let in.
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
        let trust = MeshTrust::evaluate(root.key(), [&held]);
        assert_eq!(trust.handshake(&node, Timestamp(2000), false), Handshake::Full(id));
        let later = Timestamp(1001 + GRANT_DAYS * 24 * 60 * 60 * 1000);
        assert_eq!(trust.handshake(&node, later, false), Handshake::RenewOnly);
        let scope = ScopeId::mesh_wide(&MeshId::of(&root.key()));
        assert!(ALL.iter().all(|action| trust.allows(&id, *action, &scope, None)));
        assert_eq!((trust.ids(&id), trust.ids(&id).own()), (IdBlock::ALL, IdBlock::LONE));
        let foreign = MeshTrust::evaluate(NodeSecret::from_seed([3; 32]).key(), [&held]);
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
        let trust = MeshTrust::evaluate(root.key(), [&new, &old]);
        assert_eq!(trust.lasting(&node), Some(new.record.id()));
        assert_eq!(trust.path(&new.record.id()), [new.record.id()]);
        assert_eq!(trust.path(&RecordId([9; 32])), []);
        assert_eq!(trust.handshake(&node, day(200), false), Handshake::Full(new.record.id()));
    }
}
