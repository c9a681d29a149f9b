//! Incremental updates of trust: detects records that change nothing, and applies others one by one. A full evaluation
//! is needed only for revocations, their lists, suspensions, pins, and grants that these or an authority's rights
//! depend on.

use super::{Grant, MeshTrust};
use crate::identity::NodeKey;
use crate::record::value::Value;
use crate::record::{GrantAction, Record, RecordKind, ScopeId, StoredRecord};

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
    pub(super) fn admits(&self) -> bool {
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
            RecordKind::GRANT | RecordKind::REVOCATION | RecordKind::RULES | RecordKind::RECEIPT => {
                self.may_admit(&author)
            }
            RecordKind::SUSPENSION => is_received || self.named_records.contains(&record.id()),
            RecordKind::FAREWELL => self.named_records.contains(&record.id()),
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
    /// needed.
    #[must_use]
    pub fn extended(&self, records: &[StoredRecord]) -> Option<Self> {
        let mut trust = self.clone();
        for StoredRecord { record, value } in records {
            if self.bearing(record, value.as_deref()) == TrustImpact::Now {
                trust.apply(record, value.as_deref()?)?;
            }
        }
        Some(trust)
    }

    fn apply(&mut self, record: &Record, value: &[u8]) -> Option<()> {
        let (value, _) = Value::decode(record.body()?.kind, value).ok().filter(|(_, unknown)| unknown.is_empty())?;
        if let Value::Level(statement) = value {
            if let Some(node) = statement.newcomer(record) {
                self.join_levels.insert((node, record.author(), statement.reads));
            } else {
                let latest = self.statements.entry(record.author()).or_insert(statement);
                *latest = statement.max(*latest);
            }
            return Some(());
        }
        if let Value::Receipt(receipt) = &value {
            let limits_a_suspension = receipt.seen.keys().any(|node| self.is_suspended(node));
            return (!limits_a_suspension).then(|| self.record_receipt(record.author(), receipt));
        }
        let Value::Grant(grant) = &value else { return None };
        let level = self.grants.get(&record.body()?.grant)?.level;
        let issuer = self.nodes.get(&record.author())?;
        let counts = level < super::MAX_LEVEL
            && issuer.endings.is_empty()
            && issuer.suspended.is_empty()
            && self.weigh(record, Some(GrantAction::Issue), None).is_ok();
        let affects_other_acts = grant.admits()
            || self.may_admit(&grant.node)
            || self.named_nodes.contains(&grant.node)
            || self.named_authors.contains(&grant.node)
            || self.named_records.contains(&record.id())
            || self.nodes.get(&grant.node).is_some_and(|standing| standing.level > level + 1);
        (counts && !affects_other_acts).then(|| {
            self.known.insert(grant.node);
            self.count_grant(record, grant, level, false);
        })
    }
}
