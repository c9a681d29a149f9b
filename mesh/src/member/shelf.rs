//! What this site holds of records, as the machines ask for it: times and ids, in memory, about 100 bytes a record.
//!
//! [`Shelf`] is owned by the actor. What is on it is durable in the node's store, from which it is filled at the start.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::broadcast::{Notice, NoticeLookup, ShortRecordId};
use protocol::reconcile::overview::Roots;
use protocol::reconcile::{DayHashes, Item, Root};
use protocol::record::{RecordId, ScopeId};

use crate::ports::RecordInfo;

/// Records of a scope that go to a newcomer before the others; of a project that was changed more often the rest comes
/// in its turn.
const MAX_AHEAD: usize = 64;

/// The records of one scope.
#[derive(Debug, Default)]
struct Rack {
    /// Ascending.
    items: Arc<Vec<Item>>,
    /// Not among them yet: records come one by one, and are looked at seldom.
    fresh: Vec<Item>,
    days: DayHashes,
    root: Option<Root>,
    /// Those by which the others are judged, at most [`MAX_AHEAD`].
    ahead: Vec<Item>,
}

/// What is to be known of a record besides its scope and time: the other half of its id, its scope by number, its size.
#[derive(Clone, Copy, Debug)]
struct Place {
    rest: [u8; 16],
    scope: u32,
    bytes: u32,
    urgent: bool,
}

/// What is held of a scope, as it was when it was asked for.
#[derive(Clone, Debug)]
pub(super) struct Inventory {
    pub(super) root: Root,
    pub(super) items: Arc<Vec<Item>>,
    /// See [`protocol::reconcile::Scopes::ahead`].
    pub(super) ahead: Vec<Item>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Shelf {
    racks: BTreeMap<ScopeId, Rack>,
    scopes: Vec<ScopeId>,
    numbers: BTreeMap<ScopeId, u32>,
    places: BTreeMap<ShortRecordId, Place>,
}

impl Rack {
    /// Puts the fresh ones among the others.
    fn settle(&mut self) {
        if self.fresh.is_empty() {
            return;
        }
        self.fresh.sort_unstable();
        let items = Arc::make_mut(&mut self.items);
        // What is new is mostly newer than all there is.
        let is_after = items.last().is_none_or(|last| self.fresh.first().is_some_and(|first| first > last));
        items.append(&mut self.fresh);
        if !is_after {
            items.sort();
        }
    }

    fn copy(&mut self) -> Inventory {
        self.settle();
        let Self { items, days, root, ahead, .. } = self;
        let root = *root.get_or_insert_with(|| days.root(&**items));
        Inventory { root, items: Arc::clone(items), ahead: ahead.clone() }
    }
}

impl Shelf {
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
        self.places.insert(short, Place { rest, scope: number, bytes, urgent });
        let rack = self.racks.entry(scope).or_default();
        let item = (stored.time, id);
        rack.days.added(&item);
        rack.fresh.push(item);
        if stored.leads && rack.ahead.len() < MAX_AHEAD {
            rack.ahead.push(item);
        }
        rack.root = None;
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
    pub(super) fn copy(&mut self, scope: &ScopeId) -> Inventory {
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
        let Place { rest, scope, bytes, urgent } = *self.places.get(short)?;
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
    use protocol::record::HybridTime;

    use super::*;

    fn stored(scope: u8, time: u64, n: u64) -> RecordInfo {
        let id = RecordId(*blake3::hash(&n.to_le_bytes()).as_bytes());
        let notice = Notice { id, scope: ScopeId([scope; 32]), bytes: 300, urgent: n.is_multiple_of(5) };
        RecordInfo { notice, time: HybridTime(time << 20), author: NodeKey([1; 32]), leads: n < 3 }
    }

    #[test]
    fn records_are_found_by_half_of_their_id_and_roots_follow_what_is_held() {
        let mut shelf = Shelf::default();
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
            let Inventory { root, items: held, ahead } = shelf.copy(&ScopeId([scope; 32]));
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
        let (mut one, mut other) = (Shelf::default(), Shelf::default());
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
        let mut shelf = Shelf::default();
        shelf.insert(&stored(1, 5, 1));
        let Inventory { root, items, .. } = shelf.copy(&ScopeId([1; 32]));
        shelf.insert(&stored(1, 4, 2));
        assert_eq!(items.len(), 1);
        let Inventory { root: later, items: more, .. } = shelf.copy(&ScopeId([1; 32]));
        assert!(later != root && more.len() == 2);
    }
}
