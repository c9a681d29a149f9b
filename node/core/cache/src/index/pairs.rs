//! An index from one key to many, in one tree: a tree for each key would take a whole node for a single entry.

use std::collections::BTreeMap;

/// Pairs of keys with a value. The second key is always there: `None` only marks where a range starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pairs<A, B, V = ()>(BTreeMap<(A, Option<B>), V>);

impl<A, B, V> Default for Pairs<A, B, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<A: Ord + Copy, B: Ord, V> Pairs<A, B, V> {
    /// Inserts a pair. An existing pair keeps its value.
    pub(super) fn insert(&mut self, first: A, second: B, value: V) {
        self.0.entry((first, Some(second))).or_insert(value);
    }

    pub(super) fn remove(&mut self, first: A, second: B) {
        self.0.remove(&(first, Some(second)));
    }

    /// The second keys of a first one, in order, with their values.
    pub(super) fn of(&self, first: A) -> impl Iterator<Item = (&B, &V)> {
        self.of_from(first, None)
    }

    /// Like `of`, starting at a second key.
    pub(super) fn of_from(&self, first: A, from: Option<B>) -> impl Iterator<Item = (&B, &V)> {
        let pairs = self.0.range((first, from)..).take_while(move |((of, _), _)| *of == first);
        pairs.filter_map(|((_, second), value)| Some((second.as_ref()?, value)))
    }
}
