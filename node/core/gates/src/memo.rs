//! A bounded cache for values that can be recomputed.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::MutexGuard;

use base::cost::Mutex;

/// A cache of at most `MOST` weight, in two halves. When the newer half is full the older is evicted; a read moves an
/// entry to the newer.
#[derive(Debug)]
pub(super) struct Memo<K, V, const MOST: usize>(Mutex<Halves<K, V>>);

#[derive(Debug)]
struct Halves<K, V> {
    newer: HashMap<K, (V, usize)>,
    older: HashMap<K, (V, usize)>,
    weight: usize,
}

impl<K, V, const MOST: usize> Default for Memo<K, V, MOST> {
    fn default() -> Self {
        Self(Mutex::new(Halves { newer: HashMap::new(), older: HashMap::new(), weight: 0 }))
    }
}

impl<K: Hash + Eq, V> Halves<K, V> {
    fn put(&mut self, key: K, value: V, weight: usize, half: usize) {
        self.older.remove(&key);
        self.weight -= self.newer.remove(&key).map_or(0, |(_, weight)| weight);
        if self.weight + weight > half {
            (self.older, self.weight) = (std::mem::take(&mut self.newer), 0);
        }
        self.weight += weight;
        self.newer.insert(key, (value, weight));
    }
}

impl<K: Hash + Eq, V: Clone, const MOST: usize> Memo<K, V, MOST> {
    fn halves(&self) -> MutexGuard<'_, Halves<K, V>> {
        self.0.lock()
    }

    pub(super) fn get(&self, key: &K) -> Option<V> {
        let mut halves = self.halves();
        if let Some((value, _)) = halves.newer.get(key) {
            return Some(value.clone());
        }
        let (key, (value, weight)) = halves.older.remove_entry(key)?;
        halves.put(key, value.clone(), weight, MOST / 2);
        Some(value)
    }

    pub(super) fn put(&self, key: K, value: V, weight: usize) {
        self.halves().put(key, value, weight, MOST / 2);
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn what_is_read_stays_and_the_rest_is_bounded() {
        let memo = Memo::<u32, u32, 20>::default();
        for key in 0..1000 {
            memo.put(key, key, 1);
            memo.put(key, key + 1, 2);
            assert_eq!(memo.get(&0), Some(1));
        }
        let halves = memo.halves();
        assert!(halves.newer.len() + halves.older.len() <= 10);
    }
}
