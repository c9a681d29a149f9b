//! Incremental updates of trust: detects records that change nothing, and applies others one by one. A full evaluation
//! is needed only for verdicts, their lists, suspensions, and acts that these or an authority's rights depend on.

use super::RevocationVerdict::Retired;
use super::standing::{Extent, upto};
use super::{Departure, Revocation, Target, renewal};
use super::{Grant, MeshTrust};
use crate::identity::NodeKey;
use crate::record::value::Value;
use crate::record::{GrantAction, Record, RecordKind, ScopeId, StoredRecord};
use crate::record::{KindValue, RecordId};

/// The effect of a record on trust.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrustImpact {
    /// It has no effect.
    None,
    /// It changes nothing now, but later evaluations have to read it.
    Later,
    /// It may change trust: call [`MeshTrust::extended`].
    Now,
}

impl Grant {
    /// Whether it claims the right to admit others.
    #[must_use]
    pub fn admits(&self) -> bool {
        self.rights.iter().any(|right| right.action == GrantAction::Issue)
    }
}

impl MeshTrust {
    /// Whether the node ever had the right to admit others by a chain of grants from the root. It may have lost it.
    #[must_use]
    pub fn may_admit(&self, node: &NodeKey) -> bool {
        self.issuers.contains(node)
    }

    /// Returns the effect of a record on trust.
    #[must_use]
    pub fn bearing(&self, record: &Record, value: Option<&[u8]>) -> TrustImpact {
        let Some(kind) = record.body().map(|body| body.kind) else { return TrustImpact::None };
        if kind != RecordKind::ENDORSEMENT && record.scope() != ScopeId::trust(&self.mesh) {
            return TrustImpact::None;
        }
        let author = record.author();
        let is_received = self.may_admit(&author) || self.named_authors.contains(&author);
        let read = || Value::read(kind, value?).ok();
        let changes = match kind {
            RecordKind::GRANT
            | RecordKind::REVOCATION
            | RecordKind::RULES
            | RecordKind::RECEIPT
            | RecordKind::RENEWAL
            | RecordKind::SEALED_CA => self.may_admit(&author),
            RecordKind::SUSPENSION => is_received || self.named_records.contains_key(&record.id()),
            RecordKind::FAREWELL => self.named_records.contains_key(&record.id()),
            RecordKind::LEVEL => match read() {
                Some(Value::Level(new)) if new.newcomer(record).is_some() => self.may_admit(&author),
                Some(Value::Level(new)) => self.statements.get(&author) < Some(&new),
                _ => false,
            },
            // A revocation reads all earlier lists, so the lists that precede it cost only one evaluation.
            RecordKind::ENDORSEMENT => {
                is_received && matches!(read(), Some(Value::Endorsement(list)) if self.is_compromised(&list.node))
            }
            _ => return TrustImpact::None,
        };
        if changes { TrustImpact::Now } else { TrustImpact::Later }
    }

    /// Returns the result of [`MeshTrust::from_records`] with these records added, or `None` if a full evaluation is
    /// needed. `stored` finds any record of the set.
    #[must_use]
    pub fn extended(
        &self,
        records: &[StoredRecord],
        stored: &dyn Fn(&RecordId) -> Option<StoredRecord>,
    ) -> Option<Self> {
        let mut trust = self.clone();
        for StoredRecord { record, value } in records {
            if self.bearing(record, value.as_deref()) == TrustImpact::Now {
                trust.apply(record, value.as_deref()?, stored)?;
            }
        }
        Some(trust)
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "a full evaluation is right for any kind")]
    pub(super) fn apply(
        &mut self,
        record: &Record,
        value: &[u8],
        stored: &dyn Fn(&RecordId) -> Option<StoredRecord>,
    ) -> Option<()> {
        let (value, _) = Value::decode(record.body()?.kind, value).ok().filter(|(_, unknown)| unknown.is_empty())?;
        match value {
            Value::Level(statement) => {
                let node = statement.newcomer(record).unwrap_or_else(|| record.author());
                self.change_site(&node, |trust| trust.record_statement(record, statement));
            }
            Value::Renewal(renewal) => {
                self.change_site(&renewal::subject(record)?, |trust| trust.count_renewal(record, renewal))
            }
            Value::Receipt(receipt) if !receipt.seen.keys().any(|node| self.is_suspended(node)) => {
                self.record_receipt(record, &receipt)
            }
            Value::Rules(rules) => self.count_pin(record, &rules),
            Value::SealedCa(_) => self.count_sealed_ca(record),
            Value::Grant(grant) if !grant.admits() && !self.named_records.contains_key(&record.id()) => {
                let level = self.level_of_plain_act(record, &grant.node)?;
                self.known.insert(grant.node, ());
                self.change_site(&grant.node, |trust| trust.count_grant(record, &grant, level, false));
            }
            Value::Revocation(
                ref removal @ Revocation { target: Target::Node(node), verdict: Retired { farewell }, .. },
            ) => {
                let (level, scope) = (self.level_of_plain_act(record, &node)?, record.scope());
                let departure = farewell.and_then(|id| {
                    self.named_records.insert(id, ());
                    let StoredRecord { record, value } = stored(&id)?;
                    let is_own =
                        (record.author(), record.scope(), record.body()?.kind) == (node, scope, RecordKind::FAREWELL);
                    Departure::from_bytes(&value?).ok().filter(|_| is_own)
                });
                let extent = departure.map_or(Extent::Everything, |departure| Extent::UpTo(upto(&departure.last)));
                self.named_nodes.insert(node, ());
                self.record_act(record);
                self.change_site(&node, |trust| trust.count_revocation(record, removal, &node, level, extent));
            }
            _ => return None,
        }
        Some(())
    }

    /// The level of a valid act about a node on which no other act depends.
    fn level_of_plain_act(&self, record: &Record, node: &NodeKey) -> Option<u32> {
        let (level, issuer) = (self.grants.get(&record.body()?.grant)?.level, self.nodes.get(&record.author())?);
        let counts = level < super::MAX_LEVEL
            && !self.is_compromised(&record.author())
            && issuer.suspended.is_empty()
            && self.weigh(record, Some(GrantAction::Issue), None).is_ok();
        let has_dependents = self.may_admit(node)
            || self.named_nodes.contains_key(node)
            || self.named_authors.contains(node)
            || self.grants_of(node).any(|id| self.named_records.contains_key(&id));
        (counts && !has_dependents).then_some(level)
    }

    /// Makes a change that affects one node, and updates what is derived from its entry.
    fn change_site(&mut self, node: &NodeKey, change: impl FnOnce(&mut Self)) {
        self.count_levels(node, -1);
        change(self);
        self.apply_renewals(node);
        self.count_levels(node, 1);
    }
}
