//! Writing of revocations and receipts, as a node does it.

use super::{CutRule, Ledger, Say, WriteError};
use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::{FormatLevel, RecordId, RecordKey, RecordKind, ScopeId};
use crate::trust::{Revocation, VerdictDraft, VerdictOrder};

impl Ledger {
    /// Does what `mesh revoke` does, and returns the ids of the revocations. See [`Ledger::prepare_verdict`].
    pub fn declare_compromised(
        &mut self,
        node: NodeKey,
        since: Option<Timestamp>,
        level: FormatLevel,
        list: u64,
        arrived: impl Fn(&RecordId) -> Option<Timestamp>,
        now: Timestamp,
    ) -> Result<Vec<RecordId>, WriteError> {
        let order = VerdictOrder { node, by: self.key(), grant: Some(self.identity.grant), since, now };
        let revocations = self.prepare_verdict(order, level, list, arrived)?;
        revocations.iter().map(|revocation| self.revoke(revocation, "admin", now)).collect()
    }

    /// Writes the endorsement lists of a revocation for a mesh of this level, and returns the revocations to sign.
    /// `list` is a fresh random number. `arrived` returns the time a record reached this site.
    pub fn prepare_verdict(
        &mut self,
        order: VerdictOrder,
        level: FormatLevel,
        list: u64,
        arrived: impl Fn(&RecordId) -> Option<Timestamp>,
    ) -> Result<Vec<Revocation>, WriteError> {
        let mut draft = VerdictDraft::new(&self.trust, order);
        let since = draft.since();
        for held in self.set.iter().chain(self.set.aside().filter(|_| self.follows(CutRule::Endorse))) {
            if self.is_final(&held.record.id()) && self.follows(CutRule::Final) {
                draft.see_final(&held.record);
            } else {
                draft.see(held, arrived(&held.record.id()).map(|at| at < since));
            }
        }
        let Some(mut plan) = draft.plan(level, list) else { return Ok(Vec::new()) };
        while let Some((scope, list)) = plan.next_list() {
            plan.wrote_list(scope, self.endorse(scope, &list, "admin", order.now)?);
        }
        Ok(plan.revocations())
    }

    /// Confirms the acts of authorities of equal rank, if any are new.
    pub fn confirm_acts(&mut self, now: Timestamp) -> Result<Option<RecordId>, WriteError> {
        let Some(receipt) = self.trust.receipt_due(&self.key(), &self.identity.grant, now) else { return Ok(None) };
        let (scope, kind, key) = (ScopeId::trust(self.mesh()), RecordKind::RECEIPT, RecordKey::hash(&self.key().0));
        self.write(Say::value(scope, kind, key, &receipt, "portolan"), now).map(Some)
    }
}
