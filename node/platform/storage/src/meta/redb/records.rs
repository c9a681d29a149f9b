//! The table layout of records and their view.
//!
//! Records and authors get numbers that are never reused, so that the many keys that reference them are short.

use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::{
    FormatLevel, HybridTime, Incarnation, Position, Record, RecordId, RecordKey, RecordKind, ScopeId, StoredRecord,
};
use protocol::trust::VoidReason;
use protocol::view::{Rank, Topic, TopicView, VersionState};
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::failure::Failure;
use super::tables;
use super::tables::{Rows, Tables, View};
use crate::meta::rows;

/// The size of a header's length prefix.
const LENGTH: usize = 4;
/// The flag after a header whose value is stored.
const VALUE: u8 = 1;
/// The flag after a header whose value is absent or gone.
const BARE: u8 = 0;

/// Encodes the row of a record.
pub(super) fn stored(record: &Record, value: Option<&[u8]>) -> Vec<u8> {
    let header = record.as_bytes();
    // A header has a few KiB at most.
    let len = u32::try_from(header.len()).unwrap_or(u32::MAX).to_be_bytes();
    tables::join(&[&len, header, &[if value.is_some() { VALUE } else { BARE }], value.unwrap_or_default()])
}

/// Decodes a row written by [`stored`], and checks that the value matches the header.
pub(super) fn read_stored(row: &[u8]) -> Result<StoredRecord, &'static str> {
    let (len, rest) = row.split_first_chunk::<LENGTH>().ok_or("the row is cut short")?;
    let len = usize::try_from(u32::from_be_bytes(*len)).map_err(|_| "the header is too long")?;
    let (header, rest) = rest.split_at_checked(len).ok_or("the header is cut short")?;
    let record = Record::stored(header.to_vec()).ok_or("the header can't be read")?;
    let value = match rest.split_first() {
        Some((&VALUE, value)) => Some(value),
        Some((&BARE, [])) => None,
        Some(_) | None => return Err("the value can't be read"),
    };
    if value.is_some() {
        record.check_value(value).map_err(|_| "it has another value")?;
    }
    Ok(StoredRecord { record, value: value.map(std::sync::Arc::from) })
}

/// The row of a record id, whether the record is stored or only referenced. Written once, and again when the record
/// arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NumberRow {
    /// Its number.
    pub(super) number: u64,
    /// Its position, once it is stored and this version can read it.
    pub(super) place: Option<Place>,
}

/// A version's position within its topic. Topic and author are numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) topic: u64,
    pub(super) author: u64,
    pub(super) position: Position,
}

/// The row of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VersionRow {
    /// The time according to its author.
    pub(super) time: HybridTime,
    /// Its state in the view, once it is in it.
    pub(super) seen: Option<Seen>,
}

/// A [`VersionState`] without the record's id and time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Seen {
    void: Option<VoidReason>,
    epoch: u32,
    deletes: bool,
    head: bool,
    circular: bool,
}

impl VersionRow {
    pub(super) const fn of(standing: &VersionState) -> Self {
        let VersionState { void, rank, deletes, head, circular } = *standing;
        Self { time: rank.time, seen: Some(Seen { void, epoch: rank.epoch, deletes, head, circular }) }
    }

    /// Returns the state of the version with this id.
    pub(super) fn standing(&self, id: RecordId) -> Option<VersionState> {
        let Seen { void, epoch, deletes, head, circular } = self.seen?;
        Some(VersionState { void, rank: Rank { epoch, time: self.time, id }, deletes, head, circular })
    }
}

/// The key prefix of one record kind in a scope.
pub(super) fn of_kind(scope: &ScopeId, kind: RecordKind) -> Vec<u8> {
    tables::join(&[&scope.0, &kind.0.to_be_bytes()])
}

/// The key prefix of the topics of a repository's manifests. The digest follows.
pub(super) fn manifests_of(scope: &ScopeId, name: &RepositoryName) -> Vec<u8> {
    tables::join(&[&of_kind(scope, RecordKind::MANIFEST), name.as_str().as_bytes(), b"\0"])
}

/// The key of a topic.
pub(super) fn topic(topic: &Topic) -> Vec<u8> {
    tables::join(&[&of_kind(&topic.scope, topic.kind), topic.key.as_bytes()])
}

/// Reads what [`topic`] wrote.
pub(super) fn read_topic(bytes: &[u8]) -> Option<Topic> {
    let (scope, rest) = bytes.split_first_chunk::<32>()?;
    let (kind, rest) = rest.split_first_chunk::<2>()?;
    let key = RecordKey::from_bytes(rest.to_vec())?;
    Some(Topic { scope: ScopeId(*scope), kind: RecordKind(u16::from_be_bytes(*kind)), key })
}

impl View {
    /// See [`crate::meta::MetaStore::topics_of_kind`].
    pub(super) fn topics_of_kind(
        &self,
        kind: RecordKind,
        after: Option<&Topic>,
        limit: usize,
    ) -> Result<Vec<Topic>, Failure> {
        let (topics, mut found) = (self.topics()?, Vec::new());
        let mut seek = Some(after.map(topic).unwrap_or_default());
        while let Some(after) = seek.take() {
            topics.scan(&[], Some(&after), |key, _| {
                let next = read_topic(key).ok_or_else(|| topics.damaged(key, "the topic can't be read"))?;
                if next.kind == kind {
                    found.push(next);
                } else {
                    // Skips to the wanted kind, or to the end of the scope, and never back.
                    let target = if next.kind.0 < kind.0 { kind } else { RecordKind(u16::MAX) };
                    seek = Some(of_kind(&next.scope, target).max(key.to_vec()));
                }
                Ok(seek.is_none() && found.len() < limit)
            })?;
        }
        Ok(found)
    }
}

/// The tags of a topic's rows. The rows are adjacent, so that a new version touches one page.
const VIEW: u8 = 0;
/// See [`VIEW`].
const VERSION: u8 = 1;
/// See [`VIEW`].
const HEAD: u8 = 2;

/// The key of a topic's view.
pub(super) fn view(topic: u64) -> Vec<u8> {
    tables::join(&[&topic.to_be_bytes(), &[VIEW]])
}

/// The key prefix of a topic's versions.
fn versions(topic: u64) -> Vec<u8> {
    tables::join(&[&topic.to_be_bytes(), &[VERSION]])
}

/// The key prefix of a topic's heads, either the deletes or the others.
fn heads(topic: u64, deletes: bool) -> Vec<u8> {
    tables::join(&[&topic.to_be_bytes(), &[HEAD, u8::from(deletes)]])
}

/// The key of a head. The greatest sorts first.
pub(super) fn head(topic: u64, deletes: bool, rank: &Rank) -> Vec<u8> {
    let (epoch, time) = (u32::MAX - rank.epoch, u64::MAX - rank.time.0);
    tables::join(&[&heads(topic, deletes), &epoch.to_be_bytes(), &time.to_be_bytes(), &rank.id.0.map(|byte| !byte)])
}

/// Decodes the part of a head's key after the prefix.
fn read_head(rest: &[u8]) -> Option<Rank> {
    let (epoch, rest) = rest.split_first_chunk::<4>()?;
    let (time, id) = rest.split_first_chunk::<8>()?;
    let id: [u8; 32] = id.try_into().ok()?;
    let (epoch, time) = (u32::MAX - u32::from_be_bytes(*epoch), HybridTime(u64::MAX - u64::from_be_bytes(*time)));
    Some(Rank { epoch, time, id: RecordId(id.map(|byte| !byte)) })
}

/// The key prefix of a topic's versions from one incarnation of an author.
pub(super) fn line(topic: u64, author: u64, incarnation: Incarnation) -> Vec<u8> {
    tables::join(&[&versions(topic), &author.to_be_bytes(), &incarnation.0.to_be_bytes()])
}

/// The key of a version, by topic, author and position.
pub(super) fn version(place: &Place, number: u64) -> Vec<u8> {
    let line = line(place.topic, place.author, place.position.incarnation);
    tables::join(&[&line, &place.position.seq.to_be_bytes(), &number.to_be_bytes()])
}

/// The key of a record under one of its predecessors.
pub(super) fn follower(prev: u64, number: u64) -> Vec<u8> {
    tables::join(&[&prev.to_be_bytes(), &number.to_be_bytes()])
}

/// The key of a record by author and position.
pub(super) fn place(author: u64, position: Position, number: u64) -> Vec<u8> {
    tables::join(&[&places(author, position), &number.to_be_bytes()])
}

/// The key prefix of an author's records at one position.
pub(super) fn places(author: u64, position: Position) -> Vec<u8> {
    let Position { incarnation, seq } = position;
    tables::join(&[&author.to_be_bytes(), &incarnation.0.to_be_bytes(), &seq.to_be_bytes()])
}

pub(super) fn read_id(bytes: &[u8]) -> Result<RecordId, String> {
    bytes.try_into().map(RecordId).map_err(|_| "the record's id can't be read".into())
}

/// Reads a number at the end of a key.
pub(super) fn read_number(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.try_into().ok()?))
}

/// The key of a record by scope and time.
pub(super) fn moment(scope: &ScopeId, time: HybridTime, id: &RecordId) -> Vec<u8> {
    tables::join(&[&scope.0, &time.0.to_be_bytes(), &id.0])
}

/// Reads the id from a key written by [`moment`].
pub(super) fn read_moment(key: &[u8]) -> Option<RecordId> {
    Some(RecordId(key.get(40..)?.try_into().ok()?))
}

/// The tables by which a record is found.
#[derive(Debug)]
pub(super) struct Library<'a, T> {
    pub(super) numbers: &'a Rows<T>,
    pub(super) records: &'a Rows<T>,
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Library<'_, T> {
    fn at(&self, number: u64) -> Result<Option<StoredRecord>, Failure> {
        let key = number.to_be_bytes();
        self.records.with(&key, read_stored)?.transpose().map_err(|why| self.records.damaged(&key, why))
    }

    /// Reads by number a record that must exist, because another row references it.
    pub(super) fn promised(&self, number: u64) -> Result<StoredRecord, Failure> {
        self.at(number)?.ok_or_else(|| self.records.damaged(&number.to_be_bytes(), "the record is gone"))
    }

    /// Reads a record by id.
    pub(super) fn get(&self, id: &RecordId) -> Result<Option<StoredRecord>, Failure> {
        let Some(NumberRow { number, .. }) = self.numbers.get(&id.0)? else { return Ok(None) };
        let held = self.at(number)?;
        if held.as_ref().is_some_and(|held| held.record.id() != *id) {
            return Err(self.records.damaged(&number.to_be_bytes(), "it is another record"));
        }
        Ok(held)
    }

    /// Reads by id a record that must exist, because another row references it.
    pub(super) fn promised_id(&self, id: &RecordId) -> Result<StoredRecord, Failure> {
        self.get(id)?.ok_or_else(|| self.numbers.damaged(&id.0, "the record is gone"))
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Rows<T> {
    /// Reads a topic's versions with their times from the table of per-topic state.
    pub(super) fn versions_of(&self, topic: u64) -> Result<Vec<(VersionRow, u64)>, Failure> {
        let page = self.page(&versions(topic), None, usize::MAX, |rest, row| {
            let number = rest.get(24..).and_then(read_number).ok_or("the version can't be read")?;
            Ok(Some((rows::decode::<VersionRow>(row)?, number)))
        })?;
        Ok(page.items)
    }

    /// The heads of a topic, greatest first, the deletes or the others, from the same table.
    pub(super) fn heads_of(&self, topic: u64, deletes: bool, limit: usize) -> Result<Vec<Rank>, Failure> {
        let page = self.page(&heads(topic, deletes), None, limit, |rest, _| {
            read_head(rest).map(Some).ok_or_else(|| "the head can't be read".into())
        })?;
        Ok(page.items)
    }

    /// Reads a row that is a number.
    pub(super) fn number(&self, key: &[u8]) -> Result<Option<u64>, Failure> {
        let Some(number) = self.with(key, read_number)? else { return Ok(None) };
        number.map(Some).ok_or_else(|| self.damaged(key, "the number can't be read"))
    }

    /// Reads a topic's view from the table of per-topic state.
    pub(super) fn view_of(&self, topic: u64) -> Result<Option<TopicView>, Failure> {
        self.get(&view(topic))
    }

    /// Returns the numbers at the end of the keys with this prefix.
    pub(super) fn numbers_behind(&self, prefix: &[u8]) -> Result<Vec<u64>, Failure> {
        let page = self.page(prefix, None, usize::MAX, |rest, _| {
            read_number(rest).map(Some).ok_or_else(|| "the number can't be read".into())
        })?;
        Ok(page.items)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    /// Returns the tables for record lookups.
    pub(super) const fn library(&self) -> Library<'_, T> {
        Library { numbers: &self.numbers, records: &self.records }
    }

    /// Returns the numbers of all records without effect: in a format that could not be read, not in the view, or void.
    pub(super) fn idle(&self) -> Result<Vec<u64>, Failure> {
        let unread = self.numbers.page(&[], None, usize::MAX, |_, row| {
            let row: NumberRow = rows::decode(row)?;
            Ok(Some(row.number).filter(|_| row.place.is_none()))
        })?;
        let mut idle = Vec::new();
        for number in unread.items {
            // The others are only referenced by stored records.
            if self.records.has(&number.to_be_bytes())? {
                idle.push(number);
            }
        }
        let versions = self.kept.page(&[], None, usize::MAX, |key, row| {
            if key.get(size_of::<u64>()) != Some(&VERSION) {
                return Ok(None);
            }
            let row: VersionRow = rows::decode(row)?;
            let counts = row.seen.is_some_and(|seen| seen.void.is_none());
            let number = key.last_chunk().copied().map(u64::from_be_bytes).ok_or("the version can't be read")?;
            Ok(Some(number).filter(|_| !counts))
        })?;
        idle.extend(versions.items);
        Ok(idle)
    }

    /// The records whose kind or fields need more than the first level. A damaged row is left to the read that needs it.
    pub(super) fn above_first_level(&self) -> Result<Vec<(RecordId, Topic)>, Failure> {
        let page = self.records.page(&[], None, usize::MAX, |_, row| {
            let Ok(StoredRecord { record, value }) = read_stored(row) else { return Ok(None) };
            // Cuts too, which have no place in the view.
            let topic =
                record.body().map(|body| Topic { scope: record.scope(), kind: body.kind, key: body.key.clone() });
            let topic = topic.filter(|topic| topic.kind.level_of(value.as_deref()) > FormatLevel::FIRST);
            Ok(topic.map(|topic| (record.id(), topic)))
        })?;
        Ok(page.items)
    }

    /// Returns an author's number, if any of its records is stored.
    pub(super) fn author_number(&self, author: &NodeKey) -> Result<Option<u64>, Failure> {
        self.authors.number(&author.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heads_sort_the_greatest_first_and_read_back() {
        let rank = |epoch, time, id| Rank { epoch, time: HybridTime(time), id: RecordId([id; 32]) };
        let falling = [rank(2, 1, 1), rank(1, 9, 0), rank(1, 8, 255), rank(1, 8, 7), rank(0, u64::MAX, 255)];
        let keys: Vec<_> = falling.iter().map(|rank| head(7, false, rank)).collect();
        assert!(keys.is_sorted());
        let prefix = heads(7, false);
        let read: Vec<_> = keys.iter().map(|key| read_head(key.strip_prefix(&*prefix).unwrap()).unwrap()).collect();
        assert_eq!(read, falling);
        assert!(head(7, true, &falling[0]) > keys[4], "deletes stand behind the others");
    }

    #[test]
    fn topics_read_back() {
        let scope = ScopeId([3; 32]);
        for topic in [Topic::project(scope), Topic::tag(scope, &"p/a".parse().unwrap(), &"t".parse().unwrap())] {
            assert_eq!(read_topic(&self::topic(&topic)), Some(topic));
        }
    }
}
