//! Renewals: the term and the labels of a site that is no authority, apart from its grant.
//!
//! A site goes on writing under its grant, so no record depends on a renewal, and cuts can take the superseded ones.
//! Renewals add up in any order: the longest term counts, and the last edit of each label.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::standing::raise;
use super::{Grant, MeshTrust};
use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::layout::layout;
use crate::record::{FormatLevel, GrantAction, HybridTime, KindValue, Record, RecordId, StoredRecord, ValueLayout};
use crate::record_rate::{DEFAULT_LIMIT, LIMIT_LABEL};

/// The most removed labels that a renewal repeats, beside those that a grant of its site has.
const MAX_REMOVED: usize = 32;

/// A renewal. The key of its record is the site's. It repeats all renewals that it follows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renewal {
    /// The end of the site's validity for handshakes, unless its grant lasts longer.
    pub not_after: Timestamp,
    /// The edited labels, each with the number of its last edit. An empty value removes a label.
    pub labels: BTreeMap<String, (u64, String)>,
    /// The greatest record limit that the site has had, if that label was edited.
    pub record_limit: u64,
}

layout!(Renewal {
    base: [];
    1 => not_after, level 5, critical;
    2 => labels, level 5, critical;
    3 => record_limit, level 5, critical;
});

impl KindValue for Renewal {
    const SINCE: FormatLevel = FormatLevel::RENEWALS;
    const TRIMMABLE: bool = false;
    const DELETE_WINS: bool = false;
    const EDITED: bool = false;

    fn stricter(_: Self, later: Self) -> Self {
        later
    }

    fn strictest(self) -> Self {
        Self { not_after: Timestamp(0), ..self }
    }
}

/// The renewal with the longest term, and the newest of those.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Term {
    not_after: Timestamp,
    pub(super) written: HybridTime,
    id: RecordId,
    /// The grant of its author.
    issuer: RecordId,
}

/// The sum of a site's valid renewals.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Renewed {
    pub(super) term: Term,
    /// Sorted by name. Of two edits with one number, that of the later record counts.
    labels: Vec<(String, (u64, HybridTime, String))>,
    record_limit: u64,
}

/// The site that a renewal is about.
pub(super) fn subject(record: &Record) -> Option<NodeKey> {
    record.body()?.key.as_bytes().try_into().ok().map(NodeKey)
}

impl MeshTrust {
    /// Whether an authority with this grant renews and labels a node by renewals, and not by new grants.
    #[must_use]
    pub fn uses_renewals(&self, own: &RecordId, node: &NodeKey) -> bool {
        !self.is_authority(node) && (self.acts_at_any_rank(own) || self.renewals.contains_key(node))
    }

    fn is_authority(&self, node: &NodeKey) -> bool {
        self.may_admit(node) && self.sound_grants(node).filter_map(|id| self.grant(&id)).any(Grant::admits)
    }

    /// The records that prove a grant and its term to a peer: the chain of its renewal, if it has one, and then its own.
    #[must_use]
    pub fn proof(&self, grant: &RecordId) -> Vec<RecordId> {
        let renewed = self.grants.get(grant).filter(|counted| counted.issued.is_some());
        let term = renewed.and_then(|counted| self.renewals.get(&counted.grant.node)).map(|renewed| renewed.term);
        let renewal =
            term.filter(|term| term.not_after.0 > 0).map(|term| [self.path(&term.issuer), vec![term.id]].concat());
        [renewal.unwrap_or_default(), self.path(grant)].concat()
    }

    /// Whether this state has a record of a [`MeshTrust::proof`], or a renewal that lasts as long.
    #[must_use]
    pub fn includes(&self, held: &StoredRecord) -> bool {
        let known = subject(&held.record).and_then(|node| self.renewals.get(&node));
        let is_covered = |renewed: &Renewed| {
            let value = held.value.as_deref().and_then(|value| Renewal::from_bytes(value).ok());
            value.is_some_and(|renewal| renewal.not_after <= renewed.term.not_after)
        };
        self.grants.contains_key(&held.record.id()) || is_renewal(&held.record) && known.is_some_and(is_covered)
    }

    /// Whether a site's term, or one of its labels, rests on this record. No honest cut takes it.
    #[must_use]
    pub fn rests_on(&self, record: &Record) -> bool {
        let renewed = subject(record).and_then(|node| self.renewals.get(&node));
        renewed
            .is_some_and(|it| it.term.id == record.id() || it.labels.iter().any(|(_, (_, at, _))| *at == record.time()))
    }

    /// The greatest record limit that a node has had; `None` if it has no grant.
    pub(crate) fn record_limit(&self, node: &NodeKey) -> Option<u64> {
        let grants = self.grants_of(node).filter_map(|id| self.grant(&id));
        let limit = grants.map(|grant| crate::record_rate::limit_of(&grant.labels).unwrap_or(DEFAULT_LIMIT)).max()?;
        Some(limit.max(self.renewals.get(node).map_or(0, |renewed| renewed.record_limit)))
    }

    /// Completes a new renewal with all that is known of its site. Its own edits come last.
    pub(crate) fn completed(&self, node: &NodeKey, mut renewal: Renewal) -> Renewal {
        if let Some((_, limit)) = renewal.labels.get(LIMIT_LABEL) {
            renewal.record_limit = limit.parse().unwrap_or(DEFAULT_LIMIT).max(self.record_limit(node).unwrap_or(0));
        }
        let Some(known) = self.renewals.get(node) else { return renewal };
        let next = known.labels.iter().map(|(_, (number, ..))| number.saturating_add(1)).max().unwrap_or(0);
        renewal.labels.values_mut().for_each(|(number, _)| *number = next);
        let granted: Vec<_> = self.grants_of(node).filter_map(|id| Some(self.grants.get(&id)?.as_issued())).collect();
        let (mut earlier, mut removed) = (known.labels.clone(), 0);
        earlier.sort_by_key(|(_, (number, ..))| std::cmp::Reverse(*number));
        for (name, (number, _, value)) in earlier {
            let is_spent = value.is_empty() && granted.iter().all(|grant| !grant.labels.contains_key(&name));
            removed += usize::from(is_spent);
            if !is_spent || removed <= MAX_REMOVED {
                renewal.labels.entry(name).or_insert((number, value));
            }
        }
        renewal.not_after = renewal.not_after.max(known.term.not_after);
        renewal.record_limit = renewal.record_limit.max(known.record_limit);
        renewal
    }

    /// Adds a renewal, if it is valid. [`MeshTrust::apply_renewals`] follows.
    pub(super) fn count_renewal(&mut self, record: &Record, renewal: Renewal) {
        let valid = record.body().filter(|_| self.weigh(record, Some(GrantAction::Issue), None).is_ok());
        let Some((body, node)) = valid.zip(subject(record)) else { return };
        // Honest authorities repeat the term, so a thief's must not be endless.
        let (written, not_after) = (record.time(), renewal.not_after.min(Grant::end_of_term(record.time().moment())));
        let term = Term { not_after, written, id: record.id(), issuer: body.grant };
        let sum = self.renewals.get_or_insert(node, Renewed { term, labels: Vec::new(), record_limit: 0 });
        (sum.term, sum.record_limit) = (term.max(sum.term), renewal.record_limit.max(sum.record_limit));
        sum.labels.extend(renewal.labels.into_iter().map(|(name, (number, value))| (name, (number, written, value))));
        sum.labels.sort_by(|(name, edit), (other, its_edit)| (name, its_edit).cmp(&(other, edit)));
        sum.labels.dedup_by(|(name, _), (other, _)| name == other);
        sum.labels.shrink_to_fit();
        raise(self.renewed_by.entry(record.author()).or_default(), [body.position]);
    }

    /// Gives a node's current grant the term and the labels of its renewals. Its other grants are as issued.
    pub(super) fn apply_renewals(&mut self, node: &NodeKey) {
        let Some(renewed) = self.renewals.get(node).cloned() else { return };
        let grants: Vec<RecordId> = self.grants_of(node).collect();
        for id in &grants {
            if let Some(counted) = self.grants.get_mut(id) {
                (counted.grant, counted.issued) = (counted.as_issued(), None);
            }
        }
        // A removed site keeps its labels for its replacement.
        let last = || grants.into_iter().max_by_key(|id| self.grant(id).map(|it| (it.epoch, it.not_after, it.serial)));
        let current = self.current(node).or_else(last).filter(|_| !self.is_authority(node));
        let counted = current.and_then(|id| self.grants.get_mut(&id));
        let Some(counted) = counted.filter(|it| !it.is_unreadable && !it.grant.admits()) else { return };
        counted.issued = Some(counted.grant.to_bytes().into());
        let grant = Arc::make_mut(&mut counted.grant);
        grant.not_after = grant.not_after.max(renewed.term.not_after);
        grant.labels.extend(renewed.labels.into_iter().map(|(name, (.., value))| (name, value)));
        grant.labels.retain(|_, value| !value.is_empty());
    }
}

/// Whether a record is of the kind `renewal`.
#[must_use]
pub fn is_renewal(record: &Record) -> bool {
    record.body().is_some_and(|body| body.kind == crate::record::RecordKind::RENEWAL)
}
