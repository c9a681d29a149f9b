//! An ordered map with cheap copies, for state that has an entry for each site of a mesh.
//!
//! Keys are hashes, so their first byte splits the entries evenly. Copies share each shard until one of them changes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::identity::NodeKey;
use crate::record::RecordId;

/// A key whose order begins with an evenly distributed byte.
pub trait ShardKey: Copy + Ord {
    /// That byte.
    fn shard(&self) -> u8;
}

impl ShardKey for NodeKey {
    fn shard(&self) -> u8 {
        self.0[0]
    }
}

impl ShardKey for RecordId {
    fn shard(&self) -> u8 {
        self.0[0]
    }
}

/// The map. Its shards are sorted, and none is empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardedMap<K, V>(BTreeMap<u8, Arc<Vec<(K, V)>>>);

impl<K, V> Default for ShardedMap<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

fn search<K: Ord, V>(shard: &[(K, V)], key: &K) -> Result<usize, usize> {
    shard.binary_search_by(|(other, _)| other.cmp(key))
}

impl<K: ShardKey, V: Clone> ShardedMap<K, V> {
    /// The value of a key.
    pub fn get(&self, key: &K) -> Option<&V> {
        let shard = self.0.get(&key.shard())?;
        Some(&shard[search(shard, key).ok()?].1)
    }

    /// Whether a key has a value.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// The value of a key, for a change.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let shard = self.0.get_mut(&key.shard())?;
        let at = search(shard, key).ok()?;
        Some(&mut Arc::make_mut(shard)[at].1)
    }

    /// The value of a key, which is `absent` if it had none.
    pub fn get_or_insert(&mut self, key: K, absent: V) -> &mut V {
        let shard = Arc::make_mut(self.0.entry(key.shard()).or_default());
        let at = search(shard, &key).unwrap_or_else(|at| {
            shard.reserve_exact(1);
            shard.insert(at, (key, absent));
            at
        });
        &mut shard[at].1
    }

    /// Sets the value of a key.
    pub fn insert(&mut self, key: K, value: V) {
        match self.get_mut(&key) {
            Some(known) => *known = value,
            None => _ = self.get_or_insert(key, value),
        }
    }

    /// Removes a key.
    pub fn remove(&mut self, key: &K) {
        if let Some(shard) = self.0.get_mut(&key.shard()) {
            Arc::make_mut(shard).retain(|(other, _)| other != key);
            if shard.is_empty() {
                self.0.remove(&key.shard());
            }
        }
    }

    /// The entries, ascending.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.values().flat_map(|shard| shard.iter().map(|(key, value)| (key, value)))
    }

    /// The keys, ascending.
    pub fn keys(&self) -> impl Iterator<Item = K> {
        self.iter().map(|(key, _)| *key)
    }

    /// The values, by ascending key.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The keys whose values differ in another map. Shared shards are not read.
    pub fn differences(&self, other: &Self) -> BTreeSet<K>
    where
        V: PartialEq,
    {
        let mut keys = BTreeSet::new();
        for (ours, theirs) in [(self, other), (other, self)] {
            for (number, shard) in &ours.0 {
                if theirs.0.get(number).is_none_or(|same| !Arc::ptr_eq(shard, same)) {
                    keys.extend(
                        shard.iter().filter(|(key, value)| theirs.get(key) != Some(value)).map(|(key, _)| *key),
                    );
                }
            }
        }
        keys
    }
}

impl<K: ShardKey> FromIterator<K> for ShardedMap<K, ()> {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut set = Self::default();
        keys.into_iter().for_each(|key| set.insert(key, ()));
        set
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_map(steps in proptest::collection::vec((0..12_u8, any::<Option<bool>>()), 0..40)) {
            let (mut map, mut model) = (ShardedMap::default(), BTreeMap::new());
            for (number, value) in steps {
                let (mut key, copy) = (NodeKey([number; 32]), map.clone());
                key.0[0] %= 3;
                let before = match value {
                    Some(value) => (map.insert(key, value), model.insert(key, value)).1,
                    None => (map.remove(&key), model.remove(&key)).1,
                };
                prop_assert!(map.iter().eq(&model));
                prop_assert_eq!(map.differences(&copy), BTreeSet::from_iter((before != value).then_some(key)));
            }
        }
    }
}
