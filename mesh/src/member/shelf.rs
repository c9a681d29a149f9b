//! What this site holds of records, as the machines ask for it: times and ids, in memory, about 120 bytes a record.
//!
//! [`Shelf`] is owned by the actor. What is on it is durable in the node's store, from which it is filled at the start.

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

/// Records of a scope that go to a newcomer before the others; of a project that was changed more often the rest comes
/// in its turn.
const MAX_AHEAD: usize = 64;

/// The records of one scope.
#[derive(Debug, Default)]
struct Rack {
    /// Ascending.
    items: Arc<Vec<Item>>,
    /// The account of each item, by number.
    accounts: Vec<u32>,
    /// Each of those once.
    distinct: BTreeSet<u32>,
    /// The last copy that omitted something.
    reduced: Option<Reduced>,
    /// Not among them yet: records come one by one, and are looked at seldom.
    fresh: Vec<(Item, u32)>,
    days: DayHashes,
    root: Option<Root>,
    /// Those by which the others are judged, at most [`MAX_AHEAD`].
    ahead: Vec<Item>,
}

/// The first `end` items of a rack, without the unendorsed records of some accounts.
#[derive(Debug)]
struct Reduced {
    end: usize,
    without: Vec<u32>,
    inventory: ScopeSnapshot,
}

/// The shelf as one reconciliation sees it.
pub(super) struct Offered<'a> {
    shelf: &'a mut Shelf,
    omitted: &'a OmittedRecords,
    roster: &'a dyn Roster,
}

/// What is to be known of a record besides its scope and time: the other half of its id, its scope by number, its size.
#[derive(Clone, Copy, Debug)]
struct Place {
    rest: [u8; 16],
    scope: u32,
    account: u32,
    bytes: u32,
    urgent: bool,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Shelf {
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
    /// Puts the fresh ones among the others.
    fn settle(&mut self) {
        let Some(oldest) = self.fresh.iter().map(|(item, _)| *item).min() else { return };
        let items = Arc::make_mut(&mut self.items);
        // What is new is mostly newer than all there is, so little is sorted again.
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
    /// As [`Shelf::roots`].
    pub(super) fn roots(&mut self, may: impl Fn(&ScopeId) -> bool) -> Roots {
        let scopes: Vec<ScopeId> = self.shelf.scopes.iter().copied().filter(may).collect();
        let copies = scopes.into_iter().map(|scope| (scope, self.copy(&scope)));
        copies.filter(|(_, copy)| !copy.items.is_empty()).map(|(scope, copy)| (scope, copy.root)).collect()
    }

    /// As [`Shelf::copy`].
    pub(super) fn copy(&mut self, scope: &ScopeId) -> ScopeSnapshot {
        let whole = self.shelf.copy(scope);
        let Shelf { racks, accounts, account_numbers, .. } = &mut *self.shelf;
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

impl Shelf {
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
        Offered { shelf: self, omitted, roster }
    }

    /// Other records may be endorsed now.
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

    /// Takes a record in; whether it was new.
    pub(super) fn insert(&mut self, stored: &RecordInfo) -> bool {
        let Notice { id, scope, bytes, urgent } = stored.notice;
        let short = ShortRecordId::of(&id);
        let mut rest = [0; 16];
        rest.copy_from_slice(&id.0[16..]);
        if self.places.contains_key(&short) {
            // Nobody can write two ids that begin alike, but in 2^64 tries; then the second is left to others.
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

    /// How many records are here.
    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Whether a record is here.
    pub(super) fn has(&self, id: &RecordId) -> bool {
        self.find(&ShortRecordId::of(id)).is_some_and(|notice| notice.id == *id)
    }

    /// The scopes there are records of and which `may` allows, with their roots.
    pub(super) fn roots(&mut self, may: impl Fn(&ScopeId) -> bool) -> Roots {
        let allowed = self.racks.iter_mut().filter(|(scope, _)| may(scope));
        allowed.map(|(scope, rack)| (*scope, rack.copy().root)).collect()
    }

    /// A short hash of all that is here: two sites that hold the same records show the same.
    pub(super) fn fingerprint(&mut self) -> u64 {
        let mut hasher = blake3::Hasher::new();
        for (scope, root) in self.roots(|_| true) {
            hasher.update(&scope.0).update(&root.0);
        }
        let mut short = [0; 8];
        short.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
        u64::from_be_bytes(short)
    }

    /// The items of a scope; none of one nothing is held of.
    pub(super) fn copy(&mut self, scope: &ScopeId) -> ScopeSnapshot {
        match self.racks.get_mut(scope) {
            Some(rack) => rack.copy(),
            None => Rack::default().copy(),
        }
    }

    /// The scopes there are records of.
    pub(super) fn scopes(&self) -> &[ScopeId] {
        &self.scopes
    }
}

impl NoticeLookup for Shelf {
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

    fn empty() -> Shelf {
        Shelf::new(ScopeId([255; 32]))
    }

    fn stored(scope: u8, time: u64, n: u64) -> RecordInfo {
        let id = RecordId(*blake3::hash(&n.to_le_bytes()).as_bytes());
        let notice = Notice { id, scope: ScopeId([scope; 32]), bytes: 300, urgent: n.is_multiple_of(5) };
        RecordInfo { notice, time: HybridTime(time << 20), author: NodeKey([1; 32]), leads: n < 3, endorses: false }
    }

    #[test]
    fn records_are_found_by_half_of_their_id_and_roots_follow_what_is_held() {
        let mut shelf = empty();
        // Out of order, some twice, some after a look.
        for n in (0..500).chain(100..200) {
            let one = stored((n % 3) as u8, n * 7919 % 501, n);
            assert_eq!(shelf.insert(&one), !(100..200).contains(&n) || shelf.len() < 500);
            if n % 37 == 0 {
                shelf.roots(|_| true);
            }
        }
        assert_eq!((shelf.len(), shelf.scopes().len()), (500, 3));
        for n in 0..500 {
            let one = stored((n % 3) as u8, n * 7919 % 501, n);
            assert_eq!(shelf.find(&ShortRecordId::of(&one.notice.id)), Some(one.notice));
            assert!(shelf.has(&one.notice.id));
        }
        assert!(!shelf.has(&RecordId([9; 32])));
        for scope in 0..3 {
            let mut items: Vec<Item> = (0..500)
                .filter(|n| n % 3 == u64::from(scope))
                .map(|n| stored(scope, n * 7919 % 501, n))
                .map(|one| (one.time, one.notice.id))
                .collect();
            items.sort_unstable();
            let ScopeSnapshot { root, items: held, ahead } = shelf.copy(&ScopeId([scope; 32]));
            assert_eq!((*held).as_slice(), items.as_slice());
            assert_eq!(ahead.len(), 1, "of each scope one was said to lead");
            assert_eq!(root, DayHashes::of(&items).root(&items));
        }
        let roots = shelf.roots(|scope| scope.0[0] != 1);
        assert_eq!(roots.len(), 2, "only of what one may see");
        assert_eq!(shelf.copy(&ScopeId([7; 32])).items.count(), 0);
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
        let mut shelf = empty();
        shelf.insert(&stored(1, 5, 1));
        let ScopeSnapshot { root, items, .. } = shelf.copy(&ScopeId([1; 32]));
        shelf.insert(&stored(1, 4, 2));
        assert_eq!(items.len(), 1);
        let ScopeSnapshot { root: later, items: more, .. } = shelf.copy(&ScopeId([1; 32]));
        assert!(later != root && more.len() == 2);
    }
}
