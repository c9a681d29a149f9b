//! The least and the most that the revocations of one site must keep, where level 1 allows no exact prediction.
//!
//! The expectation follows from the times given and from the records that each authority had received. It reads no
//! list.

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::record::{FormatLevel, Record, RecordId, ScopeId};
use protocol::trust::VerdictOrder;

use super::Step;
use super::site::Site;

struct Bounds {
    id: RecordId,
    by: u8,
    /// The earliest and the latest time it can mean. They differ for a repeat of several revocations.
    since: (Timestamp, Timestamp),
    is_level_1: bool,
    /// Whether it narrows the grant, which level 1 can't undo.
    narrows: bool,
    /// The earlier revocations that its authority had.
    knew: BTreeSet<RecordId>,
    /// The scopes that its authority had.
    scopes: BTreeSet<ScopeId>,
    /// The records that it has to keep.
    must_keep: BTreeSet<RecordId>,
    /// The records that it may keep.
    may_keep: BTreeSet<RecordId>,
    /// Records at its authority that were written after all of those.
    tail: BTreeSet<RecordId>,
}

/// The revocations on the stolen site, in the order of their writing.
#[derive(Default)]
pub(super) struct RevocationBounds(Vec<Bounds>);

impl RevocationBounds {
    /// Notes the revocation that a site wrote for an order, and returns its kinds.
    pub(super) fn add(
        &mut self,
        site: &Site,
        order: VerdictOrder,
        id: Option<RecordId>,
        level: FormatLevel,
        narrows: bool,
    ) -> Step<[&'static str; 2]> {
        let VerdictOrder { node, since: given, now, .. } = order;
        let known: Vec<&Bounds> = self.0.iter().filter(|bounds| site.has(&bounds.id)).collect();
        let is_level_1 = level == FormatLevel::FIRST;
        let before = known.iter().map(|bounds| bounds.since).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        let since = given.map(|time| (time, time)).or(before).unwrap_or((now, now));
        let is_later = before.is_none_or(|(_, latest)| latest < since.0);
        let kind = match (before, given) {
            (None, _) if self.0.is_empty() => "revocations, first",
            (None, _) => "revocations, unaware of another",
            (Some(_), None) => "revocations, repeated",
            (Some(_), Some(_)) if is_later => "revocations, corrected to a later time",
            (Some(_), Some(_)) => "revocations, corrected to another time",
        };
        let kinds = [kind, if is_level_1 { "revocations at level 1" } else { "revocations at level 2" }];
        if given.is_none() && known.iter().any(|bounds| !bounds.is_level_1) {
            // It must change nothing.
            return Ok(kinds);
        }

        let records = || site.ledger.set().iter().map(|held| &held.record).filter(|record| record.author() == node);
        let arrived_before = |time: Timestamp| -> BTreeSet<RecordId> {
            records().map(Record::id).filter(|id| site.arrived.get(id).is_some_and(|at| *at < time.0)).collect()
        };
        let (mut must_keep, mut may_keep) = (arrived_before(since.0), arrived_before(since.1));
        if !is_later {
            must_keep.retain(|id| known.iter().all(|bounds| bounds.must_keep.contains(id)));
        }
        if given.is_none() && before.is_some() {
            may_keep.extend(self.0.iter().flat_map(|bounds| &bounds.may_keep));
        }
        let last = records().filter(|record| may_keep.contains(&record.id())).map(Record::time).max();
        let bounds = Bounds {
            id: id.ok_or("no revocation was written")?,
            by: site.name,
            since,
            is_level_1,
            narrows,
            knew: known.iter().map(|bounds| bounds.id).collect(),
            scopes: site.ledger.set().scopes().collect(),
            must_keep,
            may_keep,
            tail: records().filter(|record| Some(record.time()) > last).map(Record::id).collect(),
        };
        self.0.push(bounds);
        Ok(kinds)
    }

    /// Whether a record of the stolen site must count once all revocations have spread. `None`: either is right.
    pub(super) fn expects(&self, id: &RecordId, scope: &ScopeId) -> Option<bool> {
        let all = || self.0.iter();
        let successors = |bounds: RecordId| all().filter(move |later| later.knew.contains(&bounds));
        let in_force = || all().filter(|bounds| successors(bounds.id).all(|later| later.is_level_1));
        // The lists of level 1 add up.
        let listed = all().any(|bounds| bounds.is_level_1 && bounds.must_keep.contains(id));
        let keeps = |bounds: &Bounds| bounds.must_keep.contains(id) || (bounds.is_level_1 && !bounds.narrows && listed);
        let voids = |bounds: &Bounds| match bounds.is_level_1 {
            true => bounds.scopes.contains(scope) && all().all(|any| !any.may_keep.contains(id)),
            false => !bounds.may_keep.contains(id),
        };
        let is_cut_off = self.0.last().is_some_and(|last| last.tail.contains(id) && all().all(|any| any.by == last.by));
        if is_cut_off || in_force().any(voids) { Some(false) } else { in_force().all(keeps).then_some(true) }
    }
}
