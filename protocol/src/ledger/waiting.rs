//! Received records that are not in the set yet, because their time is not due or their author is unknown. They are
//! durable like the set and bounded. A reconciliation lists them at its start so that both sides skip them.

use std::collections::BTreeMap;

use super::Bytes;
use crate::Timestamp;
use crate::identity::NodeKey;
use crate::record::{Record, RecordId};

/// The most waiting records. Further ones are dropped and received again later.
pub const MAX_WAITING: usize = 10_000;

/// The most records that wait for their author's grant, so that unknown authors cannot crowd out records that are only
/// a little early.
pub const MAX_STRANGERS: usize = MAX_WAITING / 2;

/// The condition that a record waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Why {
    /// The time at which it is due.
    Time(Timestamp),
    /// A grant for this node.
    Author(NodeKey),
}

/// The records that wait.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    records: BTreeMap<RecordId, (Record, Option<Bytes>, Why)>,
    /// The number of records that wait for a grant.
    strangers: usize,
}

impl Waiting {
    /// Inserts a record or updates its reason to wait. Returns `false` if the limit is reached.
    pub(super) fn put(&mut self, record: Record, value: Option<Bytes>, why: Why) -> bool {
        let id = record.id();
        let before = self.remove(&id);
        let is_stranger = matches!(why, Why::Author(_));
        let has_room = self.records.len() < MAX_WAITING && !(is_stranger && self.strangers >= MAX_STRANGERS);
        if has_room {
            self.strangers += usize::from(is_stranger);
            self.records.insert(id, (record, value, why));
        } else if let Some((record, value, before)) = before {
            // It was already waiting: keep it with its previous reason.
            self.strangers += usize::from(matches!(before, Why::Author(_)));
            self.records.insert(id, (record, value, before));
        }
        has_room
    }

    pub(super) fn remove(&mut self, id: &RecordId) -> Option<(Record, Option<Bytes>, Why)> {
        let removed = self.records.remove(id);
        self.strangers -= usize::from(matches!(removed, Some((_, _, Why::Author(_)))));
        removed
    }

    /// Removes and returns the records that are due or whose author is known.
    pub(super) fn due(&mut self, now: Timestamp, is_known: impl Fn(&NodeKey) -> bool) -> Vec<(Record, Option<Bytes>)> {
        let ready = |(_, _, why): &(Record, Option<Bytes>, Why)| match why {
            Why::Time(moment) => *moment <= now,
            Why::Author(author) => is_known(author),
        };
        let ids: Vec<RecordId> = self.records.iter().filter(|(_, entry)| ready(entry)).map(|(id, _)| *id).collect();
        ids.iter().filter_map(|id| self.remove(id)).map(|(record, value, _)| (record, value)).collect()
    }

    /// Whether a record waits.
    #[must_use]
    pub fn contains(&self, id: &RecordId) -> bool {
        self.records.contains_key(id)
    }

    /// Returns the waiting records in id order, with their reasons.
    pub fn iter(&self) -> impl Iterator<Item = (&Record, Why)> {
        self.records.values().map(|(record, _, why)| (record, *why))
    }

    /// The number of waiting records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether no record is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Returns the earliest time at which a record is due.
    #[must_use]
    pub fn next(&self) -> Option<Timestamp> {
        let moments = self.records.values().filter_map(|(_, _, why)| match why {
            Why::Time(moment) => Some(*moment),
            Why::Author(_) => None,
        });
        moments.min()
    }
}
