//! The sides of a conflict, and the ways in which a side can have ended something. Pure.

use std::collections::BTreeSet;

/// One of several concurrent values.
#[derive(Debug)]
pub(super) struct Side<T> {
    pub(super) now: T,
    /// The value from which the sides parted, and those that this side has had since.
    pub(super) before: Vec<T>,
}

/// Concurrent values, the earliest first.
#[derive(Debug)]
pub(super) struct Sides<T>(pub(super) Vec<Side<T>>);

impl<T> Sides<T> {
    /// The same sides with a part of each value. Values without that part are left out.
    pub(super) fn part<U>(&self, part: impl Fn(&T) -> Option<U>) -> Sides<U> {
        let side = |side: &Side<T>| {
            Some(Side { now: part(&side.now)?, before: side.before.iter().filter_map(&part).collect() })
        };
        Sides(self.0.iter().filter_map(side).collect())
    }

    pub(super) fn values(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.0.iter().map(|side| &side.now)
    }

    /// Whether something is true of a value that a side had, and is not true of that side any more.
    pub(super) fn have_ended(&self, holds: impl Fn(&T) -> bool) -> bool {
        self.0.iter().any(|side| !holds(&side.now) && side.before.iter().any(&holds))
    }

    /// If a side has replaced the key of `value`: the latest side whose own key no side has replaced.
    pub(super) fn successor<K: PartialEq>(&self, value: &T, key: impl Fn(&T) -> K) -> Option<&T> {
        let is_replaced = |value: &T| self.have_ended(|other| key(other) == key(value));
        if is_replaced(value) { self.values().rfind(|value| !is_replaced(value)) } else { None }
    }

    /// Whether two sides have replaced a key in different ways.
    pub(super) fn disagree_on<K: PartialEq>(&self, key: impl Fn(&T) -> K) -> bool {
        let new = self.values().filter(|value| !self.have_ended(|other| key(other) == key(value)));
        let keys = Vec::from_iter(new.map(&key));
        keys.is_empty() || keys.iter().any(|other| Some(other) != keys.first())
    }

    /// Keeps a field from returning to a value that a side has replaced.
    pub(super) fn keep_replaced<F: Clone + PartialEq>(&self, merged: &mut F, field: impl Fn(&T) -> &F) {
        let fields = self.part(|value| Some(field(value).clone()));
        if let Some(successor) = fields.successor(merged, F::clone) {
            *merged = successor.clone();
        }
    }

    /// Keeps the elements that a side has removed out of a set.
    pub(super) fn keep_removed<E: Ord>(&self, merged: &mut BTreeSet<E>, field: impl Fn(&T) -> &BTreeSet<E>) {
        merged.retain(|element| !self.have_ended(|value| field(value).contains(element)));
    }

    /// The same for a set of alternatives in which the empty set accepts anything. Returns `false`, and changes nothing,
    /// if no alternative is left.
    pub(super) fn keep_excluded(&self, merged: &mut BTreeSet<String>, field: impl Fn(&T) -> &BTreeSet<String>) -> bool {
        let is_left =
            |name: &&String| !self.have_ended(|value| field(value).is_empty() || field(value).contains(*name));
        if merged.iter().all(|name| is_left(&name)) {
            return true;
        }
        let left = BTreeSet::from_iter(self.values().flat_map(&field).filter(is_left).cloned());
        if left.is_empty() {
            return false;
        }
        *merged = left;
        true
    }
}
