//! A shared archive of all records of a fleet. Sites hold indexes into it.
//!
//! [`Archive`] owns the signed records, and [`Shelf`] tracks those that one site holds. Thousands of sites with
//! thousands of records each fit in memory that way. Sites still exchange the records' bytes.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::broadcast::{EncodedRecord, Notice, NoticeLookup, ShortRecordId};
use protocol::identity::{NodeKey, NodeSecret};
use protocol::reconcile::overview::Roots;
use protocol::reconcile::{DayHashes, Item, Items, Root, Span};
use protocol::record::{
    HybridTime, Incarnation, Position, Record, RecordDraft, RecordId, RecordKey, RecordKind, ScopeId,
};
use protocol::site::{OmittedRecords, RecordIndex, ScopeSnapshot};
use protocol::trust::{Revocation, RevocationVerdict, Target};

/// A record that was written.
#[derive(Debug)]
pub struct Entry {
    record: Record,
    value: Option<Vec<u8>>,
    /// The metadata needed to forward it.
    pub notice: Notice,
    /// The node it revokes.
    pub revokes: Option<NodeKey>,
}

impl Entry {
    /// Its time and id.
    #[must_use]
    pub fn item(&self) -> Item {
        (self.record.time(), self.record.id())
    }

    /// Its wire form.
    #[must_use]
    pub fn sheet(&self) -> EncodedRecord {
        EncodedRecord { record: self.record.as_bytes().to_vec(), value: self.value.clone() }
    }

    /// Its bytes on the wire.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.notice.bytes as u64
    }
}

/// A request to write a record.
#[derive(Clone, Copy, Debug)]
pub struct Say {
    /// The scope of the record.
    pub scope: ScopeId,
    /// The kind of the record.
    pub kind: RecordKind,
    /// Bytes of its value, for kinds whose value nobody reads here.
    pub size: usize,
    /// The revoked node, for a revocation.
    pub revokes: Option<NodeKey>,
}

/// All records of a fleet, each stored once.
#[derive(Debug, Default)]
pub struct Archive {
    /// Whether urgent records are distinguished.
    urgent: bool,
    entries: Vec<Entry>,
    by_short: BTreeMap<ShortRecordId, u32>,
}

impl Archive {
    /// Creates an empty archive.
    #[must_use]
    pub fn new(urgent: bool) -> Self {
        Self { urgent, ..Self::default() }
    }

    /// Signs and stores a record, and returns its number.
    ///
    /// # Panics
    /// If it exceeds the size limit of a record, which is a mistake in the scenario.
    pub fn write(&mut self, author: &NodeSecret, time: HybridTime, say: Say) -> u32 {
        let number = self.entries.len();
        let value = match say.revokes {
            Some(node) => protocol::record::ValueLayout::to_bytes(&Revocation::new(
                Target::Node(node),
                RevocationVerdict::Retired { farewell: None },
            )),
            None => vec![0x5a; say.size],
        };
        let draft = RecordDraft {
            scope: say.scope,
            time,
            kind: say.kind,
            key: RecordKey::hash(blake3::hash(&number.to_le_bytes()).as_bytes()),
            value: Some(&value),
            position: Position { incarnation: Incarnation(1), seq: number as u64 + 1 },
            grant: RecordId([7; 32]),
            actor: "robot$ci",
            prev: vec![RecordId([9; 32])],
        };
        #[expect(clippy::expect_used, reason = "sizes are chosen by scenarios, within the limits")]
        let record = draft.sign(author).expect("a scenario writes within the limits");
        self.add(record, Some(value), say.revokes)
    }

    fn add(&mut self, record: Record, value: Option<Vec<u8>>, revokes: Option<NodeKey>) -> u32 {
        let number = u32::try_from(self.entries.len()).unwrap_or(u32::MAX);
        let size = record.as_bytes().len() + value.as_ref().map_or(0, Vec::len) + 6;
        let notice = Notice {
            id: record.id(),
            scope: record.scope(),
            bytes: u32::try_from(size).unwrap_or(u32::MAX),
            urgent: self.urgent && record.body().is_some_and(|body| body.kind.is_urgent()),
        };
        self.by_short.insert(ShortRecordId::of(&record.id()), number);
        self.entries.push(Entry { record, value, notice, revokes });
        number
    }

    /// Returns a record by number.
    #[must_use]
    pub fn get(&self, number: u32) -> &Entry {
        &self.entries[number as usize]
    }

    /// The number of a record.
    #[must_use]
    pub fn number(&self, short: &ShortRecordId) -> Option<u32> {
        self.by_short.get(short).copied()
    }

    /// The number of a record, by its whole id.
    #[must_use]
    pub fn number_of(&self, id: &RecordId) -> Option<u32> {
        self.number(&ShortRecordId::of(id))
    }

    /// The number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the archive is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// The records of one scope at a site.
#[derive(Clone, Debug, Default)]
struct Rack {
    /// By time and id.
    order: Vec<u32>,
    days: DayHashes,
    root: Option<Root>,
}

/// The records that one site holds.
#[derive(Clone, Debug, Default)]
pub struct Shelf {
    bits: Vec<u64>,
    racks: BTreeMap<ScopeId, Rack>,
    count: usize,
}

struct Ordered<'a> {
    order: &'a [u32],
    archive: &'a Archive,
}

impl Items for Ordered<'_> {
    fn count(&self) -> u64 {
        self.order.len() as u64
    }

    fn within(&self, span: &Span) -> Box<dyn DoubleEndedIterator<Item = Item> + '_> {
        use protocol::reconcile::Edge;
        let item = |number: &u32| self.archive.get(*number).item();
        let below = |edge: Edge| self.order.partition_point(|number| Edge::from(item(number)) < edge);
        Box::new(self.order[below(span.low())..below(span.high())].iter().map(item))
    }
}

impl Shelf {
    /// Inserts a record. Returns whether it was new.
    pub fn insert(&mut self, number: u32, archive: &Archive) -> bool {
        let (word, bit) = (number as usize / 64, 1 << (number % 64));
        if self.bits.len() <= word {
            self.bits.resize(word + 1, 0);
        }
        if self.bits[word] & bit != 0 {
            return false;
        }
        self.bits[word] |= bit;
        self.count += 1;
        let entry = archive.get(number);
        let rack = self.racks.entry(entry.notice.scope).or_default();
        let item = entry.item();
        let at = rack.order.partition_point(|other| archive.get(*other).item() < item);
        rack.order.insert(at, number);
        rack.days.added(&item);
        rack.root = None;
        true
    }

    /// Whether it is here.
    #[must_use]
    pub fn has(&self, number: u32) -> bool {
        self.bits.get(number as usize / 64).is_some_and(|word| word >> (number % 64) & 1 == 1)
    }

    /// The number of records held.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.count
    }

    /// Whether no record is held.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }
}

impl Rack {
    fn root(&mut self, archive: &Archive) -> Root {
        let Self { order, days, root } = self;
        *root.get_or_insert_with(|| days.root(&Ordered { order, archive }))
    }
}

/// The records of a site, as its machine reads them. No site of a fleet declines records, so none are omitted.
#[derive(Debug)]
pub struct On<'a> {
    /// The site's records.
    pub shelf: &'a mut Shelf,
    /// All records of the fleet.
    pub archive: &'a Archive,
}

impl RecordIndex for On<'_> {
    fn scopes(&self) -> Vec<ScopeId> {
        self.shelf.racks.keys().copied().collect()
    }

    fn roots(&mut self, _: &OmittedRecords, may: &dyn Fn(&ScopeId) -> bool) -> Roots {
        let allowed = self.shelf.racks.iter_mut().filter(|(scope, _)| may(scope));
        allowed.map(|(scope, rack)| (*scope, rack.root(self.archive))).collect()
    }

    fn snapshot(&mut self, _: &OmittedRecords, scope: &ScopeId) -> ScopeSnapshot {
        let mut empty = Rack::default();
        let rack = self.shelf.racks.get_mut(scope).unwrap_or(&mut empty);
        let items = rack.order.iter().map(|number| self.archive.get(*number).item()).collect();
        ScopeSnapshot { root: rack.root(self.archive), items: Arc::new(items), ahead: Vec::new(), is_whole: true }
    }
}

impl NoticeLookup for On<'_> {
    fn find(&self, short: &ShortRecordId) -> Option<Notice> {
        let number = self.archive.number(short)?;
        self.shelf.has(number).then(|| self.archive.get(number).notice)
    }
}
