//! Writing of revocations and receipts, as a node does it.

use super::{CutRule, Ledger, Say, WriteError};
use crate::Timestamp;
use crate::record::{RecordId, RecordKey, RecordKind, ScopeId};
use crate::trust::{Revocation, VerdictDraft, VerdictOrder};

impl Ledger {
    /// Writes the endorsement lists of a revocation, and returns the revocations to sign.
    /// `list` is a fresh random number. `arrived` returns the time a record reached this site.
    pub fn prepare_verdict(
        &mut self,
        order: VerdictOrder,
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
        let Some(mut plan) = draft.plan(list) else { return Ok(Vec::new()) };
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
