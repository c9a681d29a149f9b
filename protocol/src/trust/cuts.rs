//! Queries on trust for [`crate::cut`].

use std::collections::BTreeSet;

use super::MeshTrust;
use crate::cut::{CUT_TIME, is_cut};
use crate::identity::NodeKey;
use crate::record::{GrantAction, Record, RecordId, RecordKey, ScopeId};

impl MeshTrust {
    /// Whether a node may write new cuts under this grant.
    #[must_use]
    pub fn may_cut(&self, node: &NodeKey, grant: &RecordId) -> bool {
        let is_authority = self.sound_grants(node).any(|sound| sound == *grant) && self.issues_everywhere(grant);
        *node == self.root || (is_authority && !self.is_suspended(node))
    }

    /// The grants that admit others, also those that have ended.
    pub fn grants_of_authorities(&self) -> impl Iterator<Item = RecordId> {
        let grants = self.issuers.iter().flat_map(|node| self.grants_of(node));
        grants.filter(|id| self.grant(id).is_some_and(super::Grant::admits))
    }

    /// The sites that may revoke others. A suspended one is among them, because the root may lift the suspension.
    pub fn revokers(&self) -> impl Iterator<Item = NodeKey> {
        let scope = ScopeId::trust(&self.mesh);
        let issues = move |grant| self.allows(&grant, GrantAction::Issue, &scope, None);
        self.issuers.iter().copied().filter(move |node| self.sound_grants(node).any(issues))
    }

    /// Whether a record is a cut by an authority over everything, and not void. A suspension voids only cuts of renewals.
    #[must_use]
    pub fn is_valid_cut(&self, record: &Record) -> bool {
        is_cut(record)
            && record.time() == CUT_TIME
            && record.body().is_some_and(|body| body.key == RecordKey::single() && self.issues_everywhere(&body.grant))
            && self.weigh(record, Some(GrantAction::Issue), None).is_ok()
    }

    /// The revocations and suspensions of a node, and of those from whom its grants descend.
    pub(crate) fn revocations_over(&self, node: &NodeKey) -> BTreeSet<RecordId> {
        let mut found = BTreeSet::new();
        for grant in self.grants_of(node) {
            for standing in self.chain(&grant).filter_map(|counted| self.nodes.get(&counted.grant.node)) {
                found.extend(standing.endings.keys().chain(standing.suspended.keys()));
            }
        }
        found
    }
}
