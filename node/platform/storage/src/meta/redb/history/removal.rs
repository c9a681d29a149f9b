//! Moves one record out of the set, and back. The callers update the view.

use protocol::record::{Record, RecordId, StoredRecord};
use protocol::trust::is_renewal;
use protocol::view::VersionState;
use redb::ReadableTable;

use super::{Fate, LAST, Mark};
use crate::meta::redb::failure::Failure;
use crate::meta::redb::records::{self, NumberRow, Place, VersionRow};
use crate::meta::redb::set::next;
use crate::meta::redb::tables::{Rows, Tables, join};
use crate::meta::redb::writing::Writing;

/// A set-aside record. Its key is the stamp of its removal.
#[derive(Debug)]
pub(super) struct AsideRow {
    /// The stamp since which a cut has dropped it without a break.
    pub(super) since: u64,
    pub(super) arrival: u64,
    pub(super) held: StoredRecord,
}

impl AsideRow {
    pub(super) fn encode(&self) -> Vec<u8> {
        let record = records::stored(&self.held.record, self.held.value.as_deref());
        join(&[&self.since.to_be_bytes(), &self.arrival.to_be_bytes(), &record])
    }

    fn decode(row: &[u8]) -> Result<Self, &'static str> {
        let (since, rest) = row.split_first_chunk().ok_or("the row is cut short")?;
        let (arrival, rest) = rest.split_first_chunk().ok_or("the row is cut short")?;
        let held = records::read_stored(rest)?;
        Ok(Self { since: u64::from_be_bytes(*since), arrival: u64::from_be_bytes(*arrival), held })
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    /// From the table of set-aside records: those after a stamp, in the order of their removal.
    pub(super) fn aside_after(&self, stamp: u64, limit: usize) -> Result<Vec<(u64, AsideRow)>, Failure> {
        let page = self.page(&[], Some(&stamp.to_be_bytes()), limit, |key, row| {
            Ok(Some((records::read_number(key).ok_or("the stamp can't be read")?, AsideRow::decode(row)?)))
        })?;
        Ok(page.items)
    }

    /// From the same table: the last one below a stamp.
    pub(super) fn aside_below(&self, stamp: u64) -> Result<Option<(u64, AsideRow)>, Failure> {
        let Some(key) = self.last_below(&[], &stamp.to_be_bytes())? else { return Ok(None) };
        let row = AsideRow::decode(&self.raw(&key)?.unwrap_or_default()).map_err(|why| self.damaged(&key, why))?;
        Ok(records::read_number(&key).map(|stamp| (stamp, row)))
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// The number and place of a record in the set.
    pub(super) fn place_of(&self, id: &RecordId) -> Result<(u64, Place), Failure> {
        let NumberRow { number, place } = self.numbers.promised(&id.0)?;
        Ok((number, place.ok_or_else(|| self.numbers.damaged(&id.0, "the record has no place"))?))
    }

    pub(super) fn followers_of(&self, id: &RecordId) -> Result<Vec<Record>, Failure> {
        let Some(NumberRow { number, .. }) = self.numbers.get(&id.0)? else { return Ok(Vec::new()) };
        let followers = self.followers.numbers_behind(&number.to_be_bytes())?;
        followers.into_iter().map(|number| Ok(self.library().promised(number)?.record)).collect()
    }

    /// The records in the set that one follows directly: those it names, and its author's previous version.
    pub(super) fn predecessors_of(&self, record: &Record) -> Result<Vec<StoredRecord>, Failure> {
        let (_, place) = self.place_of(&record.id())?;
        let (line, mut found) = (records::line(place.topic, place.author, place.position.incarnation), Vec::new());
        if let Some(below) = self.kept.last_below(&line, &place.position.seq.to_be_bytes())? {
            let position = join(&[&line, below.get(..size_of::<u64>()).unwrap_or_default()]);
            for number in self.kept.numbers_behind(&position)? {
                found.push(self.library().promised(number)?);
            }
        }
        for prev in record.body().into_iter().flat_map(|body| &body.prev) {
            if found.iter().all(|held| held.record.id() != *prev) {
                found.extend(self.library().get(prev)?);
            }
        }
        Ok(found)
    }
}

impl Writing<'_> {
    /// Reverses [`Writing::keep`] for a record that the cut `by` drops, and sets it aside. Returns its last state.
    pub(super) fn set_aside(&mut self, held: &StoredRecord, by: RecordId) -> Result<Option<VersionState>, Failure> {
        let (record, id) = (&held.record, held.record.id());
        let (number, place) = self.tables.place_of(&id)?;
        let version = records::version(&place, number);
        let state = self.tables.kept.promised::<VersionRow>(&version)?.standing(id);
        self.tables.kept.remove(&version)?;
        if is_renewal(record) {
            self.tables.acts.remove(&id.0)?;
        }
        self.tables.records.remove(&number.to_be_bytes())?;
        self.tables.moments.remove(&records::moment(&record.scope(), record.time(), &id))?;
        self.tables.places.remove(&records::place(place.author, place.position, number))?;
        if let Some(body) = record.body() {
            self.tables.awaiting_grant.remove(&join(&[&body.grant.0, &id.0]))?;
        }
        if !self.forget_unfollowed(&id, number)? {
            self.tables.numbers.put(&id.0, &NumberRow { number, place: None })?;
            self.change_mark(&id, |mark| *mark = Mark { dropped_by: Some(by), is_anchor: false, ..*mark })?;
        }
        for prev in record.body().into_iter().flat_map(|body| &body.prev) {
            let Some(NumberRow { number: before, .. }) = self.tables.numbers.get(&prev.0)? else { continue };
            self.tables.followers.remove(&records::follower(before, number))?;
            if self.tables.records.has(&before.to_be_bytes())? {
                self.change_mark(prev, |mark| mark.was_followed = true)?;
            } else {
                self.forget_unfollowed(prev, before)?;
            }
        }
        let last = join(&[LAST, &record.author().0, &place.position.incarnation.0.to_be_bytes()]);
        if self.tables.history.get::<u64>(&last)? < Some(place.position.seq) {
            self.tables.history.put(&last, &place.position.seq)?;
        }
        let (arrival, since) = (self.take_arrival(number)?, next(&mut self.totals.numbers));
        self.tables.aside.put_raw(&since.to_be_bytes(), &AsideRow { since, arrival, held: held.clone() }.encode())?;
        Ok(state)
    }

    /// Removes the last rows of an absent record unless one in the set follows it. Returns whether it did.
    fn forget_unfollowed(&mut self, id: &RecordId, number: u64) -> Result<bool, Failure> {
        if self.tables.followers.any(&number.to_be_bytes())? {
            return Ok(false);
        }
        self.tables.numbers.remove(&id.0)?;
        self.tables.cut_marks.remove(&id.0).map(|_| true)
    }

    /// Puts a set-aside record back at its place of arrival, so that it causes no event and keeps its age.
    pub(super) fn restore(&mut self, row: &AsideRow, fate: Fate) -> Result<(), Failure> {
        let id = row.held.record.id();
        // A peer may have sent it again meanwhile.
        if self.tables.library().get(&id)?.is_none_or(|known| known.value.is_none()) {
            self.keep(&row.held.record, row.held.value.as_deref())?;
        }
        if is_renewal(&row.held.record) {
            self.tables.acts.mark(&id.0)?;
        }
        let (number, _) = self.tables.place_of(&id)?;
        let arrival = self.take_arrival(number)?.min(row.arrival);
        self.put_arrival(number, arrival)?;
        self.mark_fate(&id, fate).map(drop)
    }
}
