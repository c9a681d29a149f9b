//! Stored cuts: which of them count, and what they say about a record.
//!
//! A cut's value lies apart from its header, so that a scan of all records does not read the names.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Timestamp;
use protocol::cut::{self, Counting, Cut, RecordName};
use protocol::identity::NodeKey;
use protocol::record::{Record, RecordId, ScopeId, StoredRecord};
use protocol::trust::MeshTrust;
use redb::ReadableTable;

use super::steps::Queued;
use super::{QUEUE, Review};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::records::read_id;
use crate::meta::redb::set::next;
use crate::meta::redb::tables::{Rows, Tables, join};
use crate::meta::redb::writing::Writing;
use crate::meta::rows;

/// Most decoded cuts that one lookup keeps, of about 100 KB each.
const CACHED: usize = 64;

/// The effect of the counting cuts on one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::meta::redb) enum Fate {
    Stays,
    Anchor,
    /// Dropped by this cut, which has counted since this stamp.
    Dropped {
        by: RecordId,
        since: u64,
    },
}

impl Fate {
    pub(in crate::meta::redb) const fn is_dropped(self) -> bool {
        matches!(self, Self::Dropped { .. })
    }
}

/// Looks records up in the counting cuts. A record that is newer than all names costs one lookup.
#[derive(Debug, Default)]
pub(in crate::meta::redb) struct CutNames(BTreeMap<RecordId, Cut>);

impl CutNames {
    pub(in crate::meta::redb) fn fate<T: ReadableTable<&'static [u8], &'static [u8]>>(
        &mut self,
        tables: &Tables<T>,
        record: &Record,
    ) -> Result<Fate, Failure> {
        let (scope, name, mut fate) = (record.scope(), RecordName::of(record), Fate::Stays);
        if !cut::can_end(record) {
            return Ok(fate);
        }
        let near = tables.cut_days.page(&day(&scope, name.day()), None, usize::MAX, |id, row| {
            let (first, last): (Timestamp, Timestamp) = rows::decode(row)?;
            Ok(Some(read_id(id)?).filter(|_| (first..=last).contains(&name.time)))
        })?;
        for by in near.items {
            let Some(since) = tables.cuts.counts_since(&scope, &by)? else { continue };
            if self.0.len() > CACHED {
                self.0.pop_last();
            }
            let cut = match self.0.entry(by) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(free) => free.insert(tables.cut(&by)?),
            };
            if cut.drop.has(&name) {
                return Ok(Fate::Dropped { by, since });
            }
            if cut.anchors.has(&name) {
                fate = Fate::Anchor;
            }
        }
        Ok(fate)
    }
}

fn day(scope: &ScopeId, day: u32) -> Vec<u8> {
    join(&[&scope.0, &day.to_be_bytes()])
}

fn key(scope: &ScopeId, cut: &RecordId) -> Vec<u8> {
    join(&[&scope.0, &cut.0])
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    /// From the table of cuts: the stamp since which a cut has counted, if it does.
    pub(super) fn counts_since(&self, scope: &ScopeId, cut: &RecordId) -> Result<Option<u64>, Failure> {
        Ok(self.get::<Option<u64>>(&key(scope, cut))?.flatten())
    }

    /// From the table of the values of cuts: completes a record if it is a cut.
    pub(in crate::meta::redb) fn with_names(&self, mut held: StoredRecord) -> Result<StoredRecord, Failure> {
        if cut::is_cut(&held.record) {
            let id = held.record.id();
            held.value = self.raw(&id.0)?.map(|value| Arc::from(&*value));
            if held.value.is_some() && held.record.check_value(held.value.as_deref()).is_err() {
                return Err(self.damaged(&id.0, "it has another value"));
            }
        }
        Ok(held)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    pub(super) fn cut(&self, id: &RecordId) -> Result<Cut, Failure> {
        let held = self.cut_values.with_names(self.library().promised_id(id)?)?;
        Cut::of(&held).ok_or_else(|| self.cut_values.damaged(&id.0, "the cut can't be read"))
    }

    fn cuts_of(&self, scope: &ScopeId) -> Result<Vec<Record>, Failure> {
        let ids = self.cuts.page(&scope.0, None, usize::MAX, |id, _| read_id(id).map(Some))?;
        ids.items.iter().map(|id| Ok(self.library().promised_id(id)?.record)).collect()
    }

    pub(super) fn counting(&self, trust: &MeshTrust, scope: &ScopeId) -> Result<Counting, Failure> {
        Ok(cut::counting(trust, &self.cuts_of(scope)?))
    }
}

impl Writing<'_> {
    /// Stores a cut. It counts at once if it can, and so do the cuts that waited for it.
    pub(in crate::meta::redb) fn keep_cut(&mut self, held: &StoredRecord) -> Result<(), Failure> {
        let (record, scope) = (&held.record, held.record.scope());
        self.keep(record, None)?;
        let Some(value) = &held.value else { return Ok(()) };
        self.tables.cut_values.put_raw(&record.id().0, value)?;
        if Cut::of(held).is_none() {
            return Ok(());
        }
        self.tables.cuts.put(&key(&scope, &record.id()), &None::<u64>)?;
        self.change_history(|state| state.authors.extend([record.author()]))?;
        let mut open = vec![record.clone()];
        while let Some(cut) = open.pop() {
            let is_waiting = self.tables.cuts.get::<Option<u64>>(&key(&scope, &cut.id()))? == Some(None);
            let mut counts = is_waiting && self.trust.is_valid_cut(&cut);
            for prev in cut.body().into_iter().flat_map(|body| &body.prev) {
                counts &= self.tables.cuts.counts_since(&scope, prev)?.is_some();
            }
            if counts {
                self.begin_counting(scope, cut.id())?;
                open.extend(self.tables.followers_of(&cut.id())?);
            }
        }
        Ok(())
    }

    /// Decides again which cuts count, after the rights of these authors changed.
    pub(in crate::meta::redb) fn recount_cuts(&mut self, authors: &BTreeSet<NodeKey>) -> Result<(), Failure> {
        if authors.is_empty() || self.tables.history.state()?.authors.is_disjoint(authors) {
            return Ok(());
        }
        let mut scopes = BTreeSet::new();
        self.tables.cuts.scan(&[], None, |key, _| {
            scopes.extend(key.first_chunk().copied().map(ScopeId));
            Ok(true)
        })?;
        for scope in scopes {
            let all = self.tables.cuts_of(&scope)?;
            let mut others: BTreeMap<RecordId, NodeKey> = all.iter().map(|cut| (cut.id(), cut.author())).collect();
            for id in cut::counting(&self.trust, &all).cuts {
                others.remove(&id);
                if self.tables.cuts.counts_since(&scope, &id)?.is_none() {
                    self.begin_counting(scope, id)?;
                }
            }
            for (id, author) in others {
                if self.tables.cuts.counts_since(&scope, &id)?.is_some() {
                    self.tables.cuts.put(&key(&scope, &id), &None::<u64>)?;
                    self.change_history(|state| {
                        state.review = Some(Review::Aside(u64::MAX));
                        state.suspect.take_if(|(suspect, _)| suspect.author == author);
                    })?;
                }
            }
        }
        Ok(())
    }

    fn begin_counting(&mut self, scope: ScopeId, id: RecordId) -> Result<(), Failure> {
        let (cut, since) = (self.tables.cut(&id)?, next(&mut self.totals.numbers));
        let mut days: BTreeMap<u32, (Timestamp, Timestamp)> = BTreeMap::new();
        for name in cut.drop.iter().chain(cut.anchors.iter()) {
            let (first, last) = days.entry(name.day()).or_insert((name.time, name.time));
            (*first, *last) = (name.time.min(*first), name.time.max(*last));
        }
        for (number, span) in days {
            self.tables.cut_days.put(&join(&[&day(&scope, number), &id.0]), &span)?;
        }
        self.tables.cuts.put(&key(&scope, &id), &Some(since))?;
        self.tables.history.put(&join(&[QUEUE, &since.to_be_bytes()]), &Queued { scope, cut: id, done: 0 })?;
        self.change_history(|state| state.last_cut = Some(cut.written))
    }
}
