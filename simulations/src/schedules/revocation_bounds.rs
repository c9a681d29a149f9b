//! The least and the most that the revocations of one site must keep.
//!
//! The expectation follows from the times given and from the records that each authority had received. It reads no
//! list.

use protocol::Timestamp;
use protocol::record::{Record, RecordId};
use protocol::trust::VerdictOrder;

use super::site::Site;
use super::{Ids, Step};

struct Bounds {
    id: RecordId,
    since: Timestamp,
    /// The earlier revocations that its authority had.
    knew: Ids,
    /// The records that it has to keep.
    must_keep: Ids,
    /// The records that it may keep.
    may_keep: Ids,
}

/// The revocations on the stolen site, in the order of their writing.
#[derive(Default)]
pub(super) struct RevocationBounds(Vec<Bounds>);

impl RevocationBounds {
    /// Notes the revocation that a site wrote for an order, and returns its kind.
    pub(super) fn add(&mut self, site: &Site, order: VerdictOrder, id: Option<RecordId>) -> Step<&'static str> {
        let known: Vec<&Bounds> = self.0.iter().filter(|bounds| site.has(&bounds.id)).collect();
        if order.since.is_none() && !known.is_empty() {
            // It must change nothing.
            return Ok("revocations, repeated");
        }
        let since = order.since.unwrap_or(order.now);
        let is_later = known.iter().all(|bounds| bounds.since < since);
        let kind = match (known.is_empty(), is_later) {
            (true, _) if self.0.is_empty() => "revocations, first",
            (true, _) => "revocations, unaware of another",
            (false, true) => "revocations, corrected to a later time",
            (false, false) => "revocations, corrected to another time",
        };

        let records = site.ledger.set().iter().map(|held| &held.record);
        let of_thief = records.filter(|record| record.author() == order.node).map(Record::id);
        let may_keep: Ids = of_thief.filter(|id| site.arrived.get(id).is_some_and(|at| *at < since.0)).collect();
        let mut must_keep = may_keep.clone();
        if !is_later {
            must_keep.retain(|id| known.iter().all(|bounds| bounds.must_keep.contains(id)));
        }
        let knew = known.iter().map(|bounds| bounds.id).collect();
        self.0.push(Bounds { id: id.ok_or("no revocation was written")?, since, knew, must_keep, may_keep });
        Ok(kind)
    }

    /// Whether a record of the stolen site must count once all revocations have spread. `None`: either is right.
    pub(super) fn expects(&self, id: &RecordId) -> Option<bool> {
        let is_replaced = |bounds: &Bounds| self.0.iter().any(|later| later.knew.contains(&bounds.id));
        let in_force = || self.0.iter().filter(|bounds| !is_replaced(bounds));
        if in_force().any(|bounds| !bounds.may_keep.contains(id)) {
            return Some(false);
        }
        in_force().all(|bounds| bounds.must_keep.contains(id)).then_some(true)
    }
}
