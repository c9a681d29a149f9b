//! Exposes the records and stored view of one write transaction to the protocol's state machines.
//!
//! Holds the first failure, and caches the last topic looked up. The state machines are infallible, so a failed read
//! looks absent, and callers must check [`Set::end`] before relying on the result.

use std::cell::RefCell;
use std::collections::BTreeSet;

use protocol::ProjectName;
use protocol::identity::NodeKey;
use protocol::record::{Position, Record, RecordId, RecordKey, RecordKind, RecordLookup, ScopeId, StoredRecord};
use protocol::view::{AuthorLine, ProjectFacts, Rank, Topic, TopicView, VersionState, ViewStore};
use redb::ReadableTable;

use super::failure::Failure;
use super::records::{NumberRow, VersionRow};
use super::tables::{Rows, Tables, Writable};
use super::{records, tables};

/// The record set and stored view of one write transaction.
#[derive(Debug)]
pub(super) struct Set<'a, 't>(RefCell<Open<'a, 't>>);

#[derive(Debug)]
struct Open<'a, 't> {
    tables: &'a mut Tables<Writable<'t>>,
    numbers: &'a mut u64,
    /// The last topic looked up, and its number. One insert looks it up a dozen times.
    last: Option<(Topic, u64)>,
    failure: Option<Failure>,
}

impl Tables<Writable<'_>> {
    /// Returns the number of a record, allocating one if needed.
    pub(super) fn number(&mut self, id: &RecordId, numbers: &mut u64) -> Result<NumberRow, Failure> {
        if let Some(row) = self.numbers.get(&id.0)? {
            return Ok(row);
        }
        let row = NumberRow { number: next(numbers), place: None };
        self.numbers.put(&id.0, &row)?;
        Ok(row)
    }

    /// Returns the number of a topic, allocating one if needed.
    pub(super) fn topic(&mut self, topic: &Topic, numbers: &mut u64) -> Result<u64, Failure> {
        numbered(&mut self.topics, &records::topic(topic), numbers)
    }

    /// Returns the number of an author, allocating one if needed.
    pub(super) fn author(&mut self, author: &NodeKey, numbers: &mut u64) -> Result<u64, Failure> {
        numbered(&mut self.authors, &author.0, numbers)
    }
}

impl<T: ReadableTable<&'static [u8], &'static [u8]>> Tables<T> {
    fn ids(&self, numbers: &[u64]) -> Result<Vec<RecordId>, Failure> {
        numbers.iter().map(|number| Ok(self.library().promised(*number)?.record.id())).collect()
    }

    fn behind(&self, table: &Rows<T>, prefix: &[u8]) -> Result<Vec<RecordId>, Failure> {
        self.ids(&table.numbers_behind(prefix)?)
    }

    pub(super) fn version_ids(&self, topic: u64) -> Result<Vec<RecordId>, Failure> {
        self.ids(&self.kept.versions_of(topic)?.iter().map(|(_, number)| *number).collect::<Vec<_>>())
    }

    pub(super) fn written_at(&self, author: &NodeKey, position: Position) -> Result<Vec<RecordId>, Failure> {
        let Some(author) = self.author_number(author)? else { return Ok(Vec::new()) };
        self.behind(&self.places, &records::places(author, position))
    }

    pub(super) fn topics_of(&self, author: &NodeKey) -> Result<Vec<(ScopeId, RecordKind, RecordKey)>, Failure> {
        let Some(author) = self.author_number(author)? else { return Ok(Vec::new()) };
        let mut topics = BTreeSet::new();
        self.places.scan(&author.to_be_bytes(), None, |rest, _| {
            let number = rest.get(16..).and_then(records::read_number);
            let number = number.ok_or_else(|| self.places.damaged(rest, "the place can't be read"))?;
            let record = self.library().promised(number)?.record;
            topics.extend(record.body().map(|body| (record.scope(), body.kind, body.key.clone())));
            Ok(true)
        })?;
        Ok(topics.into_iter().collect())
    }

    /// The keys of a kind in a scope, ascending.
    pub(super) fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Result<Vec<RecordKey>, Failure> {
        let page = self.topics.page(&records::of_kind(scope, kind), None, usize::MAX, |key, _| {
            RecordKey::from_bytes(key.to_vec()).map(Some).ok_or_else(|| "the topic can't be read".into())
        })?;
        Ok(page.items)
    }

    /// Lists the topics of a kind in a scope whose key starts with `prefix`, ascending, with their views.
    fn views(&self, scope: &ScopeId, kind: RecordKind, prefix: &[u8]) -> Result<Vec<(RecordKey, TopicView)>, Failure> {
        let prefix = tables::join(&[&records::of_kind(scope, kind), prefix]);
        let page = self.topics.page(&prefix, None, usize::MAX, |rest, number| {
            let key = records::read_topic(&tables::join(&[&prefix, rest])).ok_or("the topic can't be read")?.key;
            Ok(Some((key, records::read_number(number).ok_or("its number can't be read")?)))
        })?;
        let mut views = Vec::new();
        for (key, number) in page.items {
            // A topic has a number before its first record is in the view.
            views.extend(self.kept.view_of(number)?.map(|view| (key, view)));
        }
        Ok(views)
    }
}

fn numbered(table: &mut Rows<Writable<'_>>, key: &[u8], numbers: &mut u64) -> Result<u64, Failure> {
    if let Some(number) = table.number(key)? {
        return Ok(number);
    }
    let number = next(numbers);
    table.put_raw(key, &number.to_be_bytes())?;
    Ok(number)
}

/// Allocates the next number.
pub(super) const fn next(numbers: &mut u64) -> u64 {
    *numbers += 1;
    *numbers
}

impl<'a, 't> Set<'a, 't> {
    /// Creates the set over these tables. `numbers` is the allocation counter.
    pub(super) const fn new(tables: &'a mut Tables<Writable<'t>>, numbers: &'a mut u64) -> Self {
        Self(RefCell::new(Open { tables, numbers, last: None, failure: None }))
    }

    /// Returns the first read or write failure, if any.
    pub(super) fn end(self) -> Result<(), Failure> {
        self.0.into_inner().failure.map_or(Ok(()), Err)
    }

    fn with<V: Default>(&self, work: impl FnOnce(&mut Open<'a, 't>) -> Result<V, Failure>) -> V {
        let open = &mut *self.0.borrow_mut();
        work(open).unwrap_or_else(|failure| {
            open.failure.get_or_insert(failure);
            V::default()
        })
    }
}

impl Open<'_, '_> {
    fn number(&mut self, topic: &Topic) -> Result<Option<u64>, Failure> {
        if let Some((_, number)) = self.last.as_ref().filter(|(last, _)| last == topic) {
            return Ok(Some(*number));
        }
        let number = self.tables.topics.number(&records::topic(topic))?;
        self.last = number.map(|number| (topic.clone(), number));
        Ok(number)
    }

    /// Like [`Open::number`], but allocates a number if needed.
    fn made(&mut self, topic: &Topic) -> Result<u64, Failure> {
        match self.number(topic)? {
            Some(number) => Ok(number),
            None => self.tables.topic(topic, self.numbers),
        }
    }

    /// Returns the key prefix of a line, or `None` if there is no such line.
    fn line(&mut self, line: &AuthorLine) -> Result<Option<Vec<u8>>, Failure> {
        let (Some(topic), Some(author)) = (self.number(&line.topic)?, self.tables.author_number(&line.author)?) else {
            return Ok(None);
        };
        Ok(Some(records::line(topic, author, line.incarnation)))
    }

    /// The key of a version; `None` when it is not here.
    fn version(&self, id: &RecordId) -> Result<Option<Vec<u8>>, Failure> {
        let row: Option<NumberRow> = self.tables.numbers.get(&id.0)?;
        Ok(row.and_then(|row| Some(records::version(&row.place?, row.number))))
    }
}

impl RecordLookup for Set<'_, '_> {
    fn get(&self, id: &RecordId) -> Option<StoredRecord> {
        self.with(|open| open.tables.library().get(id))
    }

    fn versions(&self, scope: &ScopeId, kind: RecordKind, key: &RecordKey) -> Vec<RecordId> {
        let topic = Topic { scope: *scope, kind, key: key.clone() };
        self.with(|open| {
            let Some(number) = open.number(&topic)? else { return Ok(Vec::new()) };
            open.tables.version_ids(number)
        })
    }

    fn followers(&self, id: &RecordId) -> Vec<RecordId> {
        self.with(|open| {
            let Some(NumberRow { number, .. }) = open.tables.numbers.get(&id.0)? else { return Ok(Vec::new()) };
            open.tables.behind(&open.tables.followers, &number.to_be_bytes())
        })
    }

    fn keys(&self, scope: &ScopeId, kind: RecordKind) -> Vec<RecordKey> {
        self.with(|open| open.tables.keys(scope, kind))
    }

    fn written_by(&self, author: &NodeKey) -> Vec<(ScopeId, RecordKind, RecordKey)> {
        self.with(|open| open.tables.topics_of(author))
    }

    fn at(&self, author: &NodeKey, position: Position) -> Vec<RecordId> {
        self.with(|open| open.tables.written_at(author, position))
    }

    fn is_anchor(&self, record: &Record) -> bool {
        self.with(|open| open.tables.mark_of(&record.id())).is_anchor
    }

    fn is_dropped(&self, scope: &ScopeId, id: &RecordId) -> bool {
        self.with(|open| open.tables.is_dropped(scope, id))
    }

    fn is_followed_aside(&self, id: &RecordId) -> bool {
        self.with(|open| open.tables.mark_of(id)).was_followed
    }
}

impl ViewStore for &Set<'_, '_> {
    fn topic(&self, topic: &Topic) -> Option<TopicView> {
        self.with(|open| match open.number(topic)? {
            Some(number) => open.tables.kept.view_of(number),
            None => Ok(None),
        })
    }

    fn put_topic(&mut self, topic: &Topic, view: TopicView) {
        self.with(|open| {
            let number = open.made(topic)?;
            open.tables.index_conflict(topic, view.is_conflict().then_some(number))?;
            open.tables.kept.put(&records::view(number), &view)
        });
    }

    fn remove_topic(&mut self, topic: &Topic) {
        self.with(|open| {
            let Some(number) = open.number(topic)? else { return Ok(()) };
            open.last = None;
            open.tables.kept.remove(&records::view(number))?;
            open.tables.index_conflict(topic, None)?;
            open.tables.topics.remove(&records::topic(topic)).map(drop)
        });
    }

    fn topics(&self, scope: &ScopeId, kind: RecordKind, prefix: &[u8]) -> Vec<(RecordKey, TopicView)> {
        self.with(|open| open.tables.views(scope, kind, prefix))
    }

    fn version(&self, id: &RecordId) -> Option<VersionState> {
        self.with(|open| {
            let Some(key) = open.version(id)? else { return Ok(None) };
            Ok(open.tables.kept.promised::<VersionRow>(&key)?.standing(*id))
        })
    }

    fn put_version(&mut self, id: &RecordId, standing: VersionState) {
        self.with(|open| match open.version(id)? {
            Some(key) => open.tables.kept.put(&key, &VersionRow::of(&standing)),
            None => Err(open.tables.numbers.damaged(&id.0, "the record has no place")),
        });
    }

    fn heads(&self, topic: &Topic, deletes: bool, most: usize) -> Vec<Rank> {
        self.with(|open| match open.number(topic)? {
            Some(number) => open.tables.kept.heads_of(number, deletes, most),
            None => Ok(Vec::new()),
        })
    }

    fn put_head(&mut self, topic: &Topic, deletes: bool, rank: Rank, is_head: bool) {
        self.with(|open| {
            let key = records::head(open.made(topic)?, deletes, &rank);
            if is_head { open.tables.kept.mark(&key) } else { open.tables.kept.remove(&key).map(drop) }
        });
    }

    fn place_below(&self, line: &AuthorLine, seq: u64) -> Option<u64> {
        self.with(|open| {
            let Some(line) = open.line(line)? else { return Ok(None) };
            let below = open.tables.kept.last_below(&line, &seq.to_be_bytes())?;
            Ok(below.and_then(|place| records::read_number(place.get(..8)?)))
        })
    }

    fn is_followed(&self, line: &AuthorLine, seq: u64) -> bool {
        // No record has the maximum number, so this key sorts after all at that position.
        let after = tables::join(&[&seq.to_be_bytes(), &[u8::MAX; 8]]);
        self.with(|open| match open.line(line)? {
            Some(line) => open.tables.kept.any_after(&line, &after),
            None => Ok(false),
        })
    }

    /// Does nothing: a record is indexed by position as soon as it is stored. If it is not in the view yet, a lookup
    /// recomputes the whole topic, including it.
    fn put_place(&mut self, _: &AuthorLine, _: u64) {}

    fn project(&self, scope: &ScopeId) -> Option<ProjectFacts> {
        self.with(|open| open.tables.facts.get(&scope.0))
    }

    fn put_project(&mut self, scope: &ScopeId, facts: ProjectFacts) {
        self.with(|open| {
            if let Some(name) = &facts.name {
                open.tables.names.mark(&tables::named(name, scope))?;
            }
            open.tables.facts.put(&scope.0, &facts)
        });
    }

    fn named(&self, name: &ProjectName) -> Vec<ScopeId> {
        self.with(|open| Ok(open.tables.names.page(&tables::names(name), None, usize::MAX, tables::read_named)?.items))
    }
}
