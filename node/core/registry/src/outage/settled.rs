//! A set that a pull can consult without a lock or an allocation. It may forget a member at any time.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::io::Entropy;

const SLOTS: usize = 1 << 15;

/// The slots that a member may take. With only one, a quarter of 10,000 members would keep replacing each other.
const WAYS: usize = 8;

/// A hash under a secret key, so that clients can't choose values that collide.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyedHasher([u8; 16]);

impl KeyedHasher {
    pub(super) fn new(entropy: &dyn Entropy) -> Self {
        let mut key = [0; 16];
        entropy.fill(&mut key);
        Self(key)
    }

    pub(super) fn hash_one(&self, value: impl Hash) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.0, value).hash(&mut hasher);
        hasher.finish()
    }
}

/// A table of keyed 64-bit hashes, in which a new member replaces the oldest in its slots.
#[derive(Debug)]
pub(super) struct SettledSet {
    hasher: KeyedHasher,
    /// Part of every hash, so that raising it empties the set.
    epoch: AtomicU64,
    slots: Box<[AtomicU64]>,
}

/// A key that was not found. Inserting it has no effect if the set was cleared meanwhile.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsettled(u64);

impl SettledSet {
    pub(super) fn new(hasher: KeyedHasher) -> Self {
        let slots = std::iter::repeat_with(AtomicU64::default).take(SLOTS).collect();
        Self { hasher, epoch: AtomicU64::default(), slots }
    }

    /// `None` if the key is in the set.
    pub(super) fn miss(&self, key: impl Hash) -> Option<Unsettled> {
        let hash = self.hasher.hash_one((self.epoch(), key));
        self.slots_of(hash).iter().all(|slot| slot.load(Ordering::Relaxed) != hash).then_some(Unsettled(hash))
    }

    pub(super) fn insert(&self, Unsettled(hash): Unsettled) {
        self.slots_of(hash).iter().fold(hash, |newer, slot| slot.swap(newer, Ordering::Relaxed));
    }

    pub(super) fn clear(&self) {
        self.epoch.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::Relaxed)
    }

    fn slots_of(&self, hash: u64) -> &[AtomicU64] {
        &self.slots[hash as usize % (SLOTS / WAYS) * WAYS..][..WAYS]
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn ten_thousand_members_hardly_replace_each_other() {
        let set = SettledSet::new(KeyedHasher([1; 16]));
        let misses = || (0..10_000).filter_map(|n| set.miss(n)).inspect(|key| set.insert(*key)).count();
        assert_eq!(misses(), 10_000);
        assert!(misses() < 150);
    }

    #[test]
    fn a_result_from_before_a_clear_is_not_remembered() {
        let set = SettledSet::new(KeyedHasher([1; 16]));
        let key = set.miss("tag").unwrap();
        set.insert(key);
        assert!(set.miss("tag").is_none() && set.miss("other").is_some());
        set.clear();
        set.insert(key);
        assert!(set.miss("tag").is_some());
    }
}
