//! The combined effect of a node's revocations on its records.
//!
//! A record must pass every revocation that is not replaced. A revocation replaces another scope by scope, once its own
//! lists for that scope have arrived, so a correction never leaves a scope unprotected.

use super::standing::{Ending, Extent, reaches};
use super::{MeshTrust, Target, VoidReason};
use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::{Record, RecordId, ScopeId};

impl Ending {
    /// Whether it ends all grants of its node.
    pub(super) const fn is_total(&self) -> bool {
        matches!(self.target, Target::Node(_)) && self.below.is_none()
    }

    /// Whether the lists for the scope have arrived. `None` unless this is a compromise that reaches the scope.
    fn has_lists(&self, scope: &ScopeId) -> Option<bool> {
        let Extent::Endorsed(_, scopes) = &self.extent else { return None };
        let unnamed = self.terms.as_ref().is_some_and(|terms| terms.reaches(scope)).then_some(true);
        scopes.get(scope).map(|evaluated| evaluated.complete).or(unnamed)
    }

    fn endorses(&self, scope: &ScopeId, id: &RecordId) -> bool {
        let Extent::Endorsed(_, scopes) = &self.extent else { return false };
        scopes.get(scope).is_some_and(|evaluated| evaluated.endorsed.contains(id))
    }

    fn replaces(&self, id: &RecordId, other: &Self) -> bool {
        self.level <= other.level && self.terms.as_ref().is_some_and(|terms| terms.replaces.contains(id))
    }

    fn voids(&self, id: RecordId, record: &Record) -> Option<VoidReason> {
        if let Extent::UpTo(last) = &self.extent {
            return (!reaches(last, record.body()?.position)).then_some(VoidReason::Revoked(id));
        }
        // Nothing is void until the lists arrive.
        let scope = record.scope();
        (self.has_lists(&scope)? && !self.endorses(&scope, &record.id())).then_some(VoidReason::NotEndorsed(id))
    }
}

impl MeshTrust {
    pub(super) fn endings(&self, node: &NodeKey) -> impl Iterator<Item = (&RecordId, &Ending)> + use<'_> {
        self.nodes.get(node).into_iter().flat_map(|standing| &standing.endings).map(|(id, ending)| (id, &**ending))
    }

    /// The revocations of the grant that a record was written under.
    fn endings_over(&self, record: &Record) -> impl Iterator<Item = (&RecordId, &Ending)> + use<'_> {
        let grant = record.body().map_or(RecordId::NONE, |body| body.grant);
        self.endings(&record.author()).filter(move |(_, ending)| self.ends(ending, &grant))
    }

    /// The reason for which a revocation voids the record.
    pub(super) fn voided(&self, record: &Record) -> Option<VoidReason> {
        self.endings_over(record).find_map(|(id, ending)| {
            let reason = ending.voids(*id, record)?;
            let replaces =
                |later: &Ending| later.replaces(id, ending) && later.has_lists(&record.scope()) == Some(true);
            (!self.endings_over(record).any(|(_, later)| replaces(later))).then_some(reason)
        })
    }

    /// Whether the revocations of its author keep the record. `None` if none has decided on it.
    pub fn ruling(&self, record: &Record) -> Option<bool> {
        if self.voided(record).is_some() {
            return Some(false);
        }
        self.endings_over(record).any(|(_, ending)| ending.has_lists(&record.scope()) == Some(true)).then_some(true)
    }

    pub(super) fn is_replaced(&self, node: &NodeKey, id: &RecordId, ending: &Ending) -> bool {
        self.endings(node).any(|(_, later)| later.replaces(id, ending))
    }

    fn verdicts_in_force(&self, node: NodeKey) -> impl Iterator<Item = &Ending> {
        let verdicts = self.endings(&node).filter(|(_, ending)| ending.compromise().is_some());
        verdicts.filter(move |(id, ending)| !self.is_replaced(&node, id, ending)).map(|(_, ending)| ending)
    }

    /// The time of the theft according to the revocations in force: the earliest, or without terms the one stated last.
    #[must_use]
    pub fn compromised_since(&self, node: &NodeKey) -> Option<Timestamp> {
        let since = |ending: &Ending| ending.compromise().map(|verdict| verdict.since);
        if self.verdicts_in_force(*node).any(|ending| ending.terms.is_some()) {
            return self.verdicts_in_force(*node).filter_map(since).min();
        }
        self.verdicts_in_force(*node).max_by_key(|ending| ending.written).and_then(since)
    }

    /// Whether the node is not declared compromised, or a revocation of it reaches the scope and no lists are missing.
    pub(super) fn is_evaluated_for(&self, node: NodeKey, scope: &ScopeId) -> bool {
        let verdicts: Vec<Option<bool>> = self.verdicts_in_force(node).map(|ending| ending.has_lists(scope)).collect();
        verdicts.is_empty() || (verdicts.contains(&Some(true)) && !verdicts.contains(&Some(false)))
    }

    /// Whether a list that counts for a revocation of the node names this record.
    #[must_use]
    pub fn is_endorsed(&self, node: &NodeKey, scope: &ScopeId, id: &RecordId) -> bool {
        self.endings(node).any(|(_, ending)| ending.endorses(scope, id))
    }
}
