//! The indexed records of one scope, in the order of reconciliation.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use protocol::reconcile::{DayHashes, Item, Root};
use protocol::site::ScopeSnapshot;

/// The maximum number of a scope's records that are sent to a newcomer first; the rest follow in normal order. Each
/// authority adds about three grants a year.
const MAX_AHEAD: usize = 1024;

/// The share of a rack that may be unmerged or spare capacity: one item in so many.
const SLACK: usize = 32;

/// A record's details besides its time and id, in eight bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Details {
    /// Its account, by number.
    pub(super) account: u32,
    bytes: [u8; 3],
    pub(super) urgent: bool,
}

impl Details {
    pub(super) const fn new(account: u32, bytes: u32, urgent: bool) -> Self {
        let [a, b, c, _] = bytes.to_le_bytes();
        Self { account, bytes: [a, b, c], urgent }
    }

    /// Its size on the wire.
    pub(super) const fn bytes(self) -> u32 {
        let [a, b, c] = self.bytes;
        u32::from_le_bytes([a, b, c, 0])
    }
}

/// The first `end` items of a rack, without the unendorsed records of some accounts.
#[derive(Debug)]
pub(super) struct Reduced {
    pub(super) end: usize,
    pub(super) without: Vec<u32>,
    pub(super) inventory: ScopeSnapshot,
}

/// The records of one scope.
#[derive(Debug, Default)]
pub(super) struct Rack {
    /// The items in ascending order.
    items: Arc<Vec<Item>>,
    /// The details of each item.
    pub(super) details: Vec<Details>,
    /// The accounts that have or had items.
    pub(super) accounts: BTreeSet<u32>,
    /// The last copy that omitted something.
    pub(super) reduced: Option<Reduced>,
    /// Items not merged yet, because records arrive one by one and are seldom read.
    fresh: BTreeMap<Item, Details>,
    days: DayHashes,
    root: Option<Root>,
    /// The records needed to evaluate the others, at most [`MAX_AHEAD`].
    ahead: Vec<Item>,
}

impl Rack {
    pub(super) fn insert(&mut self, item: Item, details: Details, leads: bool) {
        self.days.added(&item);
        self.fresh.insert(item, details);
        self.accounts.insert(details.account);
        if leads && self.ahead.len() < MAX_AHEAD {
            self.ahead.push(item);
        }
        (self.root, self.reduced) = (None, None);
        if self.fresh.len() > SLACK + self.items.len() / SLACK {
            self.merge();
        }
    }

    pub(super) fn remove(&mut self, gone: &BTreeSet<Item>) {
        self.merge();
        gone.iter().for_each(|item| self.days.added(item));
        let places: Vec<usize> = gone.iter().filter_map(|item| self.items.binary_search(item).ok()).collect();
        remove_at(Arc::make_mut(&mut self.items), &places);
        remove_at(&mut self.details, &places);
        (self.root, self.reduced) = (None, None);
    }

    /// Any item of a range.
    pub(super) fn find(&self, range: RangeInclusive<Item>) -> Option<(Item, Details)> {
        let at = self.items.partition_point(|item| item < range.start());
        let merged = self.items.get(at).zip(self.details.get(at)).filter(|(item, _)| range.contains(item));
        merged.or_else(|| self.fresh.range(range).next()).map(|(item, details)| (*item, *details))
    }

    pub(super) fn len(&self) -> usize {
        self.items.len() + self.fresh.len()
    }

    fn merge(&mut self) {
        if self.fresh.is_empty() {
            return;
        }
        let (items, details): (Vec<_>, Vec<_>) = std::mem::take(&mut self.fresh).into_iter().unzip();
        let places: Vec<usize> = items.iter().map(|new| self.items.partition_point(|item| item < new)).collect();
        insert_at(Arc::make_mut(&mut self.items), &places, &items);
        insert_at(&mut self.details, &places, &details);
    }

    pub(super) fn copy(&mut self) -> ScopeSnapshot {
        self.merge();
        let Self { items, days, root, ahead, .. } = self;
        let root = *root.get_or_insert_with(|| days.root(&**items));
        ScopeSnapshot { root, items: Arc::clone(items), ahead: ahead.clone(), is_whole: true }
    }
}

/// Inserts each of `new` before the element at its place. The places ascend, and each element moves at most once.
fn insert_at<T: Copy>(list: &mut Vec<T>, places: &[usize], new: &[T]) {
    let mut end = list.len();
    if end + new.len() > list.capacity() {
        list.reserve_exact(new.len() + end / SLACK);
    }
    list.extend_from_slice(new);
    for (before, (&place, one)) in places.iter().zip(new).enumerate().rev() {
        list.copy_within(place..end, place + before + 1);
        (list[place + before], end) = (*one, place);
    }
}

/// Removes the elements at these ascending places, and gives their memory back.
fn remove_at<T: Copy>(list: &mut Vec<T>, places: &[usize]) {
    for (before, &place) in places.iter().enumerate() {
        let end = places.get(before + 1).copied().unwrap_or(list.len());
        list.copy_within(place + 1..end, place - before);
    }
    list.truncate(list.len() - places.len());
    if list.capacity() - list.len() > 2 * list.len() / SLACK {
        list.shrink_to_fit();
    }
}
