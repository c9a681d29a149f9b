//! The in-memory index of this site's records for the state machines: times and IDs, about 75 bytes per record.
//!
//! The actor owns the [`IndexedRecords`]. Every indexed record is durable in the node's store, from which the index is loaded at
//! startup.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use protocol::broadcast::{Notice, NoticeLookup, ShortRecordId};
use protocol::reconcile::overview::Roots;
use protocol::reconcile::{DayHashes, Item, Root};
use protocol::record::{HybridTime, RecordId, ScopeId};
use protocol::roster::Roster;
use protocol::site::{AuthorAccount, OmittedRecords, ScopeSnapshot};

use super::cuts::holds_cuts_back;
use super::rack::{Details, Rack, Reduced};
use super::usage;
use crate::ports::RecordInfo;

/// The view of the index for one reconciliation.
pub(super) struct Offered<'a> {
    index: &'a mut IndexedRecords,
    omitted: &'a OmittedRecords,
    roster: &'a dyn Roster,
}

/// A pointer into a rack: the first bytes of an id, the number of its scope, and its time. Records may share one.
type Pointer = ([u8; 4], u32, HybridTime);

const fn prefix(short: &ShortRecordId) -> [u8; 4] {
    let [a, b, c, d, ..] = short.0;
    [a, b, c, d]
}

/// The items of one time whose ids begin with these bytes.
fn beginning_with(time: HybridTime, bytes: &[u8]) -> RangeInclusive<Item> {
    let filled = |byte| {
        let mut id = [byte; 32];
        id[..bytes.len()].copy_from_slice(bytes);
        (time, RecordId(id))
    };
    filled(0)..=filled(u8::MAX)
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
    pointers: BTreeSet<Pointer>,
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
        let mut without: Vec<u32> = numbers.filter(|number| rack.accounts.contains(number)).collect();
        without.sort_unstable();
        if end == whole.items.len() && without.is_empty() {
            return whole;
        }
        if let Some(known) = rack.reduced.as_ref().filter(|known| known.end == end && known.without == without) {
            return known.inventory.clone();
        }
        let stays = |(item, details): &(&Item, &Details)| {
            without.binary_search(&details.account).is_err()
                || self.roster.is_endorsed(&accounts[details.account as usize].author, scope, &item.1)
        };
        let items: Vec<Item> =
            whole.items[..end].iter().zip(&rack.details).filter(stays).map(|(item, _)| *item).collect();
        let is_whole = end == whole.items.len()
            && !without.iter().any(|number| holds_cuts_back(&accounts[*number as usize], self.roster));
        let inventory =
            ScopeSnapshot { root: DayHashes::of(&items).root(&items), items: Arc::new(items), is_whole, ..whole };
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
            pointers: BTreeSet::new(),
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
        let (.., details) = self.locate(&ShortRecordId::of(id))?;
        Some((*self.accounts.get(details.account as usize)?, details.bytes()))
    }

    /// A record's scope by number, its item and its details.
    fn locate(&self, short: &ShortRecordId) -> Option<(u32, Item, Details)> {
        let mut pointers =
            self.pointers.range((prefix(short), 0, HybridTime(0))..=(prefix(short), u32::MAX, HybridTime(u64::MAX)));
        pointers.find_map(|&(_, scope, time)| {
            let (item, details) =
                self.racks.get(self.scopes.get(scope as usize)?)?.find(beginning_with(time, &short.0))?;
            Some((scope, item, details))
        })
    }

    /// Removes records. Returns the account and size of each that was indexed.
    pub(super) fn remove(&mut self, ids: &[RecordId]) -> Vec<(AuthorAccount, u32)> {
        let (mut gone, mut freed) = (BTreeMap::<u32, BTreeSet<Item>>::new(), Vec::new());
        for id in ids {
            if let Some((scope, item, details)) = self.locate(&ShortRecordId::of(id))
                && item.1 == *id
                && gone.entry(scope).or_default().insert(item)
            {
                freed.push((self.accounts[details.account as usize], details.bytes()));
            }
        }
        for (scope, items) in gone {
            let Some(rack) = self.racks.get_mut(&self.scopes[scope as usize]) else { continue };
            rack.remove(&items);
            for (time, id) in items {
                let prefix = prefix(&ShortRecordId::of(&id));
                if rack.find(beginning_with(time, &prefix)).is_none() {
                    self.pointers.remove(&(prefix, scope, time));
                }
            }
        }
        freed
    }

    pub(super) fn trust_root(&mut self) -> Root {
        let scope = self.trust_scope;
        self.copy(&scope).root
    }

    /// Adds a record. Returns whether it was new.
    pub(super) fn insert(&mut self, stored: &RecordInfo) -> bool {
        let Notice { id, scope, bytes, urgent } = stored.notice;
        let short = ShortRecordId::of(&id);
        if self.locate(&short).is_some() {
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
        self.pointers.insert((prefix(&short), number, stored.time));
        self.racks.entry(scope).or_default().insert(
            (stored.time, id),
            Details::new(account, bytes, urgent),
            stored.leads,
        );
        true
    }

    /// The number of records.
    pub(super) fn len(&self) -> usize {
        self.racks.values().map(Rack::len).sum()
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
        let (scope, (_, id), details) = self.locate(short)?;
        Some(Notice { id, scope: *self.scopes.get(scope as usize)?, bytes: details.bytes(), urgent: details.urgent })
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
            let ScopeSnapshot { root, items: held, ahead, .. } = index.copy(&ScopeId([scope; 32]));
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
    fn after_removals_it_equals_an_index_of_the_rest() {
        let mut all: Vec<RecordInfo> = (0..900).map(|n| stored((n % 2) as u8, n * 7919 % 101, n)).collect();
        // Two records that share a pointer, of which one goes.
        all[1] = all[0];
        all[1].notice.id.0[5] ^= 1;
        let gone: Vec<RecordId> = all.iter().step_by(3).map(|one| one.notice.id).collect();
        let (mut index, mut rest) = (empty(), empty());
        for one in &all {
            assert!(index.insert(one) && (gone.contains(&one.notice.id) || rest.insert(one)));
        }
        assert_ne!(index.fingerprint(), rest.fingerprint());
        assert_eq!((index.remove(&gone).len(), index.remove(&gone).len()), (300, 0));
        assert_eq!((index.fingerprint(), index.len(), index.pointers.len()), (rest.fingerprint(), 600, 600));
        for short in all.iter().map(|one| ShortRecordId::of(&one.notice.id)) {
            assert_eq!(index.find(&short), rest.find(&short));
        }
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
