//! The in-memory index of this site's records for the state machines: times and IDs, about 120 bytes per record.
//!
//! The actor owns the [`IndexedRecords`]. Every indexed record is durable in the node's store, from which the index is loaded at
//! startup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::broadcast::{Notice, NoticeLookup, ShortRecordId};
use protocol::reconcile::overview::Roots;
use protocol::reconcile::{DayHashes, Item, Root};
use protocol::record::{HybridTime, RecordId, ScopeId};
use protocol::roster::Roster;
use protocol::site::{AuthorAccount, OmittedRecords, ScopeSnapshot};

use super::usage;
use crate::ports::RecordInfo;

/// The maximum number of a scope's records that are sent to a newcomer first. If a project changed more often, the rest
/// follow in normal order.
const MAX_AHEAD: usize = 64;

/// The records of one scope.
#[derive(Debug, Default)]
struct Rack {
    /// The items in ascending order.
    items: Arc<Vec<Item>>,
    /// The account of each item, by number.
    accounts: Vec<u32>,
    /// The distinct accounts.
    distinct: BTreeSet<u32>,
    /// The last copy that omitted something.
    reduced: Option<Reduced>,
    /// Items not merged yet, because records arrive one by one and are seldom read.
    fresh: Vec<(Item, u32)>,
    days: DayHashes,
    root: Option<Root>,
    /// The records needed to evaluate the others, at most [`MAX_AHEAD`].
    ahead: Vec<Item>,
}

/// The first `end` items of a rack, without the unendorsed records of some accounts.
#[derive(Debug)]
struct Reduced {
    end: usize,
    without: Vec<u32>,
    inventory: ScopeSnapshot,
}

/// The view of the index for one reconciliation.
pub(super) struct Offered<'a> {
    index: &'a mut IndexedRecords,
    omitted: &'a OmittedRecords,
    roster: &'a dyn Roster,
}

/// A record's details besides its time: the second half of its ID, its scope by number, and its size.
#[derive(Clone, Copy, Debug)]
struct Place {
    rest: [u8; 16],
    scope: u32,
    account: u32,
    bytes: u32,
    urgent: bool,
}

/// The index of all records stored at this site.
#[derive(Debug)]
pub(super) struct IndexedRecords {
    trust_scope: ScopeId,
    newest: HybridTime,
    accounts: Vec<AuthorAccount>,
    account_numbers: BTreeMap<AuthorAccount, u32>,
    racks: BTreeMap<ScopeId, Rack>,
    scopes: Vec<ScopeId>,
    numbers: BTreeMap<ScopeId, u32>,
    places: BTreeMap<ShortRecordId, Place>,
}

impl Rack {
    /// Merges the fresh items into the sorted ones.
    fn settle(&mut self) {
        let Some(oldest) = self.fresh.iter().map(|(item, _)| *item).min() else { return };
        let items = Arc::make_mut(&mut self.items);
        // New items are usually the newest, so only a short tail is sorted again.
        let start = items.partition_point(|item| *item < oldest);
        let mut tail: Vec<(Item, u32)> = items.drain(start..).zip(self.accounts.drain(start..)).collect();
        tail.extend(std::mem::take(&mut self.fresh));
        tail.sort();
        items.extend(tail.iter().map(|(item, _)| *item));
        self.accounts.extend(tail.iter().map(|(_, account)| *account));
    }

    fn copy(&mut self) -> ScopeSnapshot {
        self.settle();
        let Self { items, days, root, ahead, .. } = self;
        let root = *root.get_or_insert_with(|| days.root(&**items));
        ScopeSnapshot { root, items: Arc::clone(items), ahead: ahead.clone() }
    }
}

impl Offered<'_> {
    /// As [`IndexedRecords::roots`].
    pub(super) fn roots(&mut self, may: impl Fn(&ScopeId) -> bool) -> Roots {
        let scopes: Vec<ScopeId> = self.index.scopes.iter().copied().filter(may).collect();
        let copies = scopes.into_iter().map(|scope| (scope, self.copy(&scope)));
        copies.filter(|(_, copy)| !copy.items.is_empty()).map(|(scope, copy)| (scope, copy.root)).collect()
    }

    /// As [`IndexedRecords::copy`].
    pub(super) fn copy(&mut self, scope: &ScopeId) -> ScopeSnapshot {
        let whole = self.index.copy(scope);
        let IndexedRecords { racks, accounts, account_numbers, .. } = &mut *self.index;
        let Some(rack) = racks.get_mut(scope) else { return whole };
        let end = whole.items.partition_point(|(time, _)| self.omitted.after.is_none_or(|after| *time <= after));
        let numbers = self.omitted.accounts.iter().filter_map(|account| account_numbers.get(account).copied());
        let mut without: Vec<u32> = numbers.filter(|number| rack.distinct.contains(number)).collect();
        without.sort_unstable();
        if end == whole.items.len() && without.is_empty() {
            return whole;
        }
        if let Some(known) = rack.reduced.as_ref().filter(|known| known.end == end && known.without == without) {
            return known.inventory.clone();
        }
        let stays = |(item, number): &(&Item, &u32)| {
            without.binary_search(number).is_err()
                || self.roster.is_endorsed(&accounts[**number as usize].author, scope, &item.1)
        };
        let items: Vec<Item> =
            whole.items[..end].iter().zip(&rack.accounts).filter(stays).map(|(item, _)| *item).collect();
        let inventory = ScopeSnapshot { root: DayHashes::of(&items).root(&items), items: Arc::new(items), ..whole };
        rack.reduced = Some(Reduced { end, without, inventory: inventory.clone() });
        inventory
    }
}

impl IndexedRecords {
    pub(super) const fn new(trust_scope: ScopeId) -> Self {
        Self {
            trust_scope,
            newest: HybridTime(0),
            accounts: Vec::new(),
            account_numbers: BTreeMap::new(),
            racks: BTreeMap::new(),
            scopes: Vec::new(),
            numbers: BTreeMap::new(),
            places: BTreeMap::new(),
        }
    }

    pub(super) fn without<'a>(&'a mut self, omitted: &'a OmittedRecords, roster: &'a dyn Roster) -> Offered<'a> {
        Offered { index: self, omitted, roster }
    }

    /// Drops the reduced copies, because other records may be endorsed now.
    pub(super) fn roster_changed(&mut self) {
        self.racks.values_mut().for_each(|rack| rack.reduced = None);
    }

    /// The greatest time of any record.
    pub(super) const fn newest(&self) -> HybridTime {
        self.newest
    }

    /// The account of a record, and its size in bytes.
    pub(super) fn account_of(&self, id: &RecordId) -> Option<(AuthorAccount, u32)> {
        let place = self.places.get(&ShortRecordId::of(id))?;
        Some((*self.accounts.get(place.account as usize)?, place.bytes))
    }

    /// Adds a record. Returns whether it was new.
    pub(super) fn insert(&mut self, stored: &RecordInfo) -> bool {
        let Notice { id, scope, bytes, urgent } = stored.notice;
        let short = ShortRecordId::of(&id);
        let mut rest = [0; 16];
        rest.copy_from_slice(&id.0[16..]);
        if self.places.contains_key(&short) {
            // Two IDs with the same prefix take 2^64 attempts to produce; the second is then left to other sites.
            return false;
        }
        let number = *self.numbers.entry(scope).or_insert_with(|| {
            self.scopes.push(scope);
            u32::try_from(self.scopes.len() - 1).unwrap_or(u32::MAX)
        });
        let account =
            *self.account_numbers.entry(usage::account(stored, &self.trust_scope)).or_insert_with_key(|new| {
                self.accounts.push(*new);
                u32::try_from(self.accounts.len() - 1).unwrap_or(u32::MAX)
            });
        self.newest = self.newest.max(stored.time);
        self.places.insert(short, Place { rest, scope: number, account, bytes, urgent });
        let rack = self.racks.entry(scope).or_default();
        let item = (stored.time, id);
        rack.days.added(&item);
        rack.fresh.push((item, account));
        rack.distinct.insert(account);
        if stored.leads && rack.ahead.len() < MAX_AHEAD {
            rack.ahead.push(item);
        }
        (rack.root, rack.reduced) = (None, None);
        true
    }

    /// The number of records.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether the record is indexed.
    pub(super) fn has(&self, id: &RecordId) -> bool {
        self.find(&ShortRecordId::of(id)).is_some_and(|notice| notice.id == *id)
    }

    /// Returns the roots of the scopes that have records and that `may` allows.
    pub(super) fn roots(&mut self, may: impl Fn(&ScopeId) -> bool) -> Roots {
        let allowed = self.racks.iter_mut().filter(|(scope, _)| may(scope));
        allowed.map(|(scope, rack)| (*scope, rack.copy().root)).collect()
    }

    /// Returns a short hash of all records, which is equal at two sites that hold the same records.
    pub(super) fn fingerprint(&mut self) -> u64 {
        let mut hasher = blake3::Hasher::new();
        for (scope, root) in self.roots(|_| true) {
            hasher.update(&scope.0).update(&root.0);
        }
        let mut short = [0; 8];
        short.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
        u64::from_be_bytes(short)
    }

    /// Returns the items of a scope; empty for an unknown scope.
    pub(super) fn copy(&mut self, scope: &ScopeId) -> ScopeSnapshot {
        match self.racks.get_mut(scope) {
            Some(rack) => rack.copy(),
            None => Rack::default().copy(),
        }
    }

    /// The scopes that have records.
    pub(super) fn scopes(&self) -> &[ScopeId] {
        &self.scopes
    }
}

impl NoticeLookup for IndexedRecords {
    fn find(&self, short: &ShortRecordId) -> Option<Notice> {
        let Place { rest, scope, bytes, urgent, .. } = *self.places.get(short)?;
        let scope = *self.scopes.get(scope as usize)?;
        let mut id = [0; 32];
        id[..16].copy_from_slice(&short.0);
        id[16..].copy_from_slice(&rest);
        Some(Notice { id: RecordId(id), scope, bytes, urgent })
    }
}

#[cfg(test)]
mod tests {
    use protocol::identity::NodeKey;
    use protocol::reconcile::Items;

    use super::*;

    fn empty() -> IndexedRecords {
        IndexedRecords::new(ScopeId([255; 32]))
    }

    fn stored(scope: u8, time: u64, n: u64) -> RecordInfo {
        let id = RecordId(*blake3::hash(&n.to_le_bytes()).as_bytes());
        let notice = Notice { id, scope: ScopeId([scope; 32]), bytes: 300, urgent: n.is_multiple_of(5) };
        RecordInfo { notice, time: HybridTime(time << 20), author: NodeKey([1; 32]), leads: n < 3, endorses: false }
    }

    #[test]
    fn records_are_found_by_half_of_their_id_and_roots_follow_what_is_held() {
        let mut index = empty();
        // Out of order, some twice, some after a read.
        for n in (0..500).chain(100..200) {
            let one = stored((n % 3) as u8, n * 7919 % 501, n);
            assert_eq!(index.insert(&one), !(100..200).contains(&n) || index.len() < 500);
            if n % 37 == 0 {
                index.roots(|_| true);
            }
        }
        assert_eq!((index.len(), index.scopes().len()), (500, 3));
        for n in 0..500 {
            let one = stored((n % 3) as u8, n * 7919 % 501, n);
            assert_eq!(index.find(&ShortRecordId::of(&one.notice.id)), Some(one.notice));
            assert!(index.has(&one.notice.id));
        }
        assert!(!index.has(&RecordId([9; 32])));
        for scope in 0..3 {
            let mut items: Vec<Item> = (0..500)
                .filter(|n| n % 3 == u64::from(scope))
                .map(|n| stored(scope, n * 7919 % 501, n))
                .map(|one| (one.time, one.notice.id))
                .collect();
            items.sort_unstable();
            let ScopeSnapshot { root, items: held, ahead } = index.copy(&ScopeId([scope; 32]));
            assert_eq!((*held).as_slice(), items.as_slice());
            assert_eq!(ahead.len(), 1, "of each scope one was said to lead");
            assert_eq!(root, DayHashes::of(&items).root(&items));
        }
        let roots = index.roots(|scope| scope.0[0] != 1);
        assert_eq!(roots.len(), 2, "only of what one may see");
        assert_eq!(index.copy(&ScopeId([7; 32])).items.count(), 0);
    }

    #[test]
    fn the_fingerprint_is_that_of_the_records_in_any_order() {
        let (mut one, mut other) = (empty(), empty());
        for n in 0..20 {
            one.insert(&stored((n % 3) as u8, n, n));
            other.insert(&stored(((19 - n) % 3) as u8, 19 - n, 19 - n));
        }
        assert_eq!(one.fingerprint(), other.fingerprint());
        other.insert(&stored(1, 7, 99));
        assert_ne!(one.fingerprint(), other.fingerprint());
    }

    #[test]
    fn a_copy_stays_as_it_was() {
        let mut index = empty();
        index.insert(&stored(1, 5, 1));
        let ScopeSnapshot { root, items, .. } = index.copy(&ScopeId([1; 32]));
        index.insert(&stored(1, 4, 2));
        assert_eq!(items.len(), 1);
        let ScopeSnapshot { root: later, items: more, .. } = index.copy(&ScopeId([1; 32]));
        assert!(later != root && more.len() == 2);
    }
}
