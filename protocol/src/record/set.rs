//! A site's record set, as the state machines read it.
//!
//! [`RecordLookup`] is the interface of a store, which the node implements on its database. [`RecordSet`] is the
//! in-memory one, for simulations and for computing a view from scratch. A record leaves a set only by a cut
//! ([`crate::cut`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{HybridTime, MalformedRecord, Position, Record, RecordId, RecordKey, RecordKind, ScopeId};
use crate::Timestamp;
use crate::cut::{RecordName, can_end};
use crate::identity::NodeKey;

/// A stored record with its value.
#[derive(Clone, Debug)]
pub struct StoredRecord {
    /// The header.
    pub record: Record,
    /// The value; `None` for a delete, and when this site dropped it.
    pub value: Option<Arc<[u8]>>,
}

/// A set of records. A missing record is not an error, since it may still arrive.
pub trait RecordLookup {
    /// One record.
    fn get(&self, id: &RecordId) -> Option<StoredRecord>;

    /// All versions of a key, in any order.
    fn versions(&self, scope: &ScopeId, kind: RecordKind, key: &RecordKey) -> Vec<RecordId>;

    /// The records that name this one as a predecessor. It need not be stored itself.
    fn followers(&self, id: &RecordId) -> Vec<RecordId>;

    /// The keys of a kind in a scope that have versions, ascending.
    fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Vec<RecordKey>;

    /// The scopes and keys an author ever wrote to.
    fn written_by(&self, author: &NodeKey) -> Vec<(ScopeId, RecordKind, RecordKey)>;

    /// The records an author wrote at a position: one, or more if it wrote conflicting ones.
    fn at(&self, author: &NodeKey, position: Position) -> Vec<RecordId>;

    /// Whether a cut that counts makes this record an anchor.
    fn is_anchor(&self, _record: &Record) -> bool {
        false
    }

    /// Whether a cut that counts drops this absent predecessor.
    fn is_dropped(&self, _scope: &ScopeId, _id: &RecordId) -> bool {
        false
    }

    /// Whether a record that is set aside names this one as a predecessor.
    fn is_followed_aside(&self, _id: &RecordId) -> bool {
        false
    }
}

/// A set in memory.
#[derive(Clone, Debug, Default)]
pub struct RecordSet {
    records: BTreeMap<RecordId, StoredRecord>,
    keys: BTreeMap<(ScopeId, RecordKind, RecordKey), BTreeSet<RecordId>>,
    followers: BTreeMap<RecordId, BTreeSet<RecordId>>,
    times: BTreeMap<ScopeId, BTreeSet<(HybridTime, RecordId)>>,
    authors: BTreeMap<(NodeKey, Position), BTreeSet<RecordId>>,
    /// The names in the cuts that count.
    pub(crate) dropped: BTreeSet<(ScopeId, [u8; 8], Timestamp)>,
    pub(crate) anchors: BTreeSet<(ScopeId, RecordName)>,
    /// Dropped records that are not erased yet.
    pub(crate) aside: BTreeMap<RecordId, StoredRecord>,
}

/// Removes an entry from an index, which keeps no empty sets.
fn unlist<K: Ord, V: Ord>(index: &mut BTreeMap<K, BTreeSet<V>>, key: &K, entry: &V) {
    if index.get_mut(key).is_some_and(|entries| entries.remove(entry) && entries.is_empty()) {
        index.remove(key);
    }
}

impl RecordSet {
    /// Inserts a record. Returns `false` if it was already stored, and then restores a missing value.
    ///
    /// # Errors
    /// [`MalformedRecord::Value`] if the given value does not match the record.
    pub fn insert(&mut self, record: Record, value: Option<Arc<[u8]>>) -> Result<bool, MalformedRecord> {
        if value.is_some() || record.value().is_none() {
            record.check_value(value.as_deref())?;
        }
        let id = record.id();
        if let Some(held) = self.records.get_mut(&id) {
            if held.value.is_none() {
                held.value = value;
            }
            return Ok(false);
        }
        self.times.entry(record.scope()).or_default().insert((record.time(), id));
        if let Some(body) = record.body() {
            self.keys.entry((record.scope(), body.kind, body.key.clone())).or_default().insert(id);
            self.authors.entry((record.author(), body.position)).or_default().insert(id);
            for prev in &body.prev {
                self.followers.entry(*prev).or_default().insert(id);
            }
        }
        self.records.insert(id, StoredRecord { record, value });
        Ok(true)
    }

    /// Treats a record as an anchor.
    pub fn anchor(&mut self, record: &Record) {
        self.anchors.insert((record.scope(), RecordName::of(record)));
    }

    /// Removes a record and returns it.
    pub fn remove(&mut self, id: &RecordId) -> Option<StoredRecord> {
        let held = self.records.remove(id)?;
        let record = &held.record;
        unlist(&mut self.times, &record.scope(), &(record.time(), *id));
        if let Some(body) = record.body() {
            unlist(&mut self.keys, &(record.scope(), body.kind, body.key.clone()), id);
            unlist(&mut self.authors, &(record.author(), body.position), id);
            body.prev.iter().for_each(|prev| unlist(&mut self.followers, prev, id));
        }
        Some(held)
    }

    /// The records that are set aside.
    pub fn aside(&self) -> impl Iterator<Item = &StoredRecord> {
        self.aside.values()
    }

    /// Drops a value to save space. The header stays.
    pub fn drop_value(&mut self, id: &RecordId) {
        if let Some(held) = self.records.get_mut(id) {
            held.value = None;
        }
    }

    /// Every record, by id.
    pub fn iter(&self) -> impl Iterator<Item = &StoredRecord> {
        self.records.values()
    }

    /// The number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// The scopes that have records.
    pub fn scopes(&self) -> impl Iterator<Item = ScopeId> {
        self.times.keys().copied()
    }

    /// Returns the highest stored position in an author's incarnation.
    #[must_use]
    pub fn last_of(&self, author: &NodeKey, incarnation: super::Incarnation) -> Option<Position> {
        let place = |seq| (*author, Position { incarnation, seq });
        self.authors.range(place(0)..=place(u64::MAX)).next_back().map(|((_, position), _)| *position)
    }

    /// The records of a scope, oldest first, by time and id.
    pub fn in_scope(&self, scope: &ScopeId) -> impl DoubleEndedIterator<Item = (HybridTime, RecordId)> {
        self.times.get(scope).into_iter().flatten().copied()
    }
}

impl RecordLookup for RecordSet {
    fn get(&self, id: &RecordId) -> Option<StoredRecord> {
        self.records.get(id).cloned()
    }

    fn versions(&self, scope: &ScopeId, kind: RecordKind, key: &RecordKey) -> Vec<RecordId> {
        self.keys.get(&(*scope, kind, key.clone())).into_iter().flatten().copied().collect()
    }

    fn followers(&self, id: &RecordId) -> Vec<RecordId> {
        self.followers.get(id).into_iter().flatten().copied().collect()
    }

    fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Vec<RecordKey> {
        let from = (*scope, kind, RecordKey::single());
        let of_kind = |(key, _): &(&(ScopeId, RecordKind, RecordKey), _)| key.0 == *scope && key.1 == kind;
        self.keys.range(from..).take_while(of_kind).map(|(key, _)| key.2.clone()).collect()
    }

    fn written_by(&self, author: &NodeKey) -> Vec<(ScopeId, RecordKind, RecordKey)> {
        let first = (*author, Position { incarnation: super::Incarnation(0), seq: 0 });
        let own = self.authors.range(first..).take_while(|(key, _)| key.0 == *author).flat_map(|(_, ids)| ids);
        let keys: BTreeSet<_> = own
            .filter_map(|id| {
                let record = &self.records.get(id)?.record;
                let body = record.body()?;
                Some((record.scope(), body.kind, body.key.clone()))
            })
            .collect();
        keys.into_iter().collect()
    }

    fn at(&self, author: &NodeKey, position: Position) -> Vec<RecordId> {
        self.authors.get(&(*author, position)).into_iter().flatten().copied().collect()
    }

    fn is_anchor(&self, record: &Record) -> bool {
        can_end(record) && self.anchors.contains(&(record.scope(), RecordName::of(record)))
    }

    fn is_dropped(&self, scope: &ScopeId, id: &RecordId) -> bool {
        let at = |time| (*scope, RecordName::new(HybridTime(0), id).id, Timestamp(time));
        self.dropped.range(at(0)..=at(u64::MAX)).next().is_some()
    }

    fn is_followed_aside(&self, id: &RecordId) -> bool {
        self.aside().filter_map(|held| held.record.body()).any(|body| body.prev.contains(id))
    }
}
