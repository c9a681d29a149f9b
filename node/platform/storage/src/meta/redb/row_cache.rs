//! A cache of the rows that pulls read, so that a pull of a known manifest or blob needs no transaction.
//!
//! Every cached row equals the committed one, except for its last pull time, even during a commit: the writer evicts
//! the rows that it changes before it commits, and none is cached again until the commit ends. So the rows read under
//! one lock are one state of the store. Absent rows are not cached. Neither are rights: each pull gets its permit
//! first.

use std::collections::HashSet;
use std::sync::RwLockWriteGuard;

use base::FastMap;
use base::cost::RwLock;
use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::{Digest, MediaType};

use super::tables::ProjectNumber;
use crate::meta::BlobRow;

/// A table whose rows are cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PullTable {
    Projects,
    NamedProjects,
    Tags,
    Manifests,
    ManifestBytes,
    Links,
    Held,
}

/// The decoded part of a row that pulls need. There is one variant for each [`PullTable`].
#[derive(Clone, Debug)]
pub(super) enum PullRow {
    Scope(ScopeId),
    Number(ProjectNumber),
    Target(Digest),
    MediaType(MediaType),
    Bytes(Bytes),
    Link,
    Blob(BlobRow),
}

/// The number of [`PullTable`]s.
const TABLES: usize = PullTable::Held as usize + 1;

/// Larger rows are read from the database each time.
const LARGEST_ROW: usize = 64 << 10;

/// The memory per row besides key and value: its map slot and allocator overhead.
const OVERHEAD: usize = 176;

/// A transaction that changes more rows of a table empties that table's cache.
const MOST_CHANGED: usize = 16_384;

/// The keys that a transaction has written or removed in one table.
#[derive(Debug)]
pub(super) enum ChangedKeys {
    Some(HashSet<Box<[u8]>>),
    All,
}

impl Default for ChangedKeys {
    fn default() -> Self {
        Self::Some(HashSet::new())
    }
}

impl ChangedKeys {
    pub(super) fn add(&mut self, key: &[u8]) {
        match self {
            Self::Some(keys) if keys.len() < MOST_CHANGED => drop(keys.insert(key.into())),
            Self::Some(_) | Self::All => *self = Self::All,
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Some(keys) => keys.contains(key),
            Self::All => true,
        }
    }
}

/// A row that was read from the database.
#[derive(Debug)]
pub(super) struct FoundRow {
    pub(super) table: PullTable,
    pub(super) key: Box<[u8]>,
    pub(super) value: PullRow,
}

/// A counter that increases at the end of each commit. Rows read before that may be stale.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Epoch(u64);

/// The cached rows.
#[derive(Debug, Default)]
pub(super) struct KeptRows {
    tables: [FastMap<Box<[u8]>, PullRow>; TABLES],
    bytes: usize,
    epoch: Epoch,
    /// The keys that the running commit changes.
    committing: Vec<(PullTable, ChangedKeys)>,
}

fn weight(key: &[u8], value: &PullRow) -> usize {
    let on_heap = match value {
        PullRow::MediaType(media_type) => media_type.as_str().len(),
        PullRow::Bytes(bytes) => bytes.len(),
        PullRow::Scope(_) | PullRow::Number(_) | PullRow::Target(_) | PullRow::Link | PullRow::Blob(_) => 0,
    };
    key.len() + on_heap + OVERHEAD
}

impl KeptRows {
    pub(super) fn get(&self, table: PullTable, key: &[u8]) -> Option<&PullRow> {
        self.tables[table as usize].get(key)
    }

    pub(super) const fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn retain(&mut self, table: usize, mut stays: impl FnMut() -> bool) {
        self.tables[table].retain(|key, value| {
            let stays = stays();
            self.bytes -= if stays { 0 } else { weight(key, value) };
            stays
        });
    }

    /// Drops every eighth row. The order of a hash map makes that a random choice.
    fn make_room(&mut self) {
        for table in 0..TABLES {
            let mut turn = (0..8).cycle();
            self.retain(table, || turn.next() != Some(0));
        }
    }
}

/// A cache of the rows that pulls read.
#[derive(Debug)]
pub(super) struct RowCache {
    rows: RwLock<KeptRows>,
    most_bytes: usize,
}

/// A running commit. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Committing<'c>(&'c RowCache);

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        let mut rows = self.0.write();
        rows.epoch.0 += 1;
        let changed = std::mem::take(&mut rows.committing);
        drop((rows, changed));
    }
}

impl RowCache {
    pub(super) fn new(most_bytes: usize) -> Self {
        Self { rows: RwLock::default(), most_bytes }
    }

    fn write(&self) -> RwLockWriteGuard<'_, KeptRows> {
        self.rows.write()
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&KeptRows) -> T) -> T {
        read(&self.rows.read())
    }

    /// Caches the rows of a read transaction that began after `epoch` was read.
    pub(super) fn keep(&self, epoch: Epoch, found: Vec<FoundRow>) {
        if found.is_empty() {
            return;
        }
        let mut rows = self.write();
        if rows.epoch != epoch {
            return;
        }
        for FoundRow { table, key, value } in found {
            let is_changing = rows.committing.iter().any(|(of, keys)| *of == table && keys.contains(&key));
            if is_changing || weight(&key, &value) > LARGEST_ROW || rows.get(table, &key).is_some() {
                continue;
            }
            rows.bytes += weight(&key, &value);
            rows.tables[table as usize].insert(key, value);
        }
        while rows.bytes > self.most_bytes {
            rows.make_room();
        }
    }

    /// Evicts the rows that a transaction changed. Call it before the commit, and hold the guard until after it.
    pub(super) fn begin_commit(&self, changed: Vec<(PullTable, ChangedKeys)>) -> Committing<'_> {
        let mut rows = self.write();
        for (table, keys) in &changed {
            let ChangedKeys::Some(keys) = keys else {
                rows.retain(*table as usize, || false);
                continue;
            };
            for key in keys {
                let old = rows.tables[*table as usize].remove(key);
                rows.bytes -= old.map_or(0, |old| weight(key, &old));
            }
        }
        rows.committing = changed;
        Committing(self)
    }

    /// Empties the cache. After a failed commit, the database may reopen with or without that commit.
    pub(super) fn clear(&self) {
        let mut rows = self.write();
        *rows = KeptRows { epoch: Epoch(rows.epoch.0 + 1), ..KeptRows::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(key: &[u8]) -> FoundRow {
        FoundRow { table: PullTable::Tags, key: key.into(), value: PullRow::Link }
    }

    fn has(cache: &RowCache, key: &[u8]) -> bool {
        cache.read(|rows| rows.get(PullTable::Tags, key).is_some())
    }

    fn changed(keys: impl IntoIterator<Item = Vec<u8>>) -> Vec<(PullTable, ChangedKeys)> {
        let mut changed = ChangedKeys::default();
        keys.into_iter().for_each(|key| changed.add(&key));
        vec![(PullTable::Tags, changed)]
    }

    #[test]
    fn a_changed_row_is_gone_before_its_commit_and_no_earlier_read_brings_it_back() {
        let cache = RowCache::new(1 << 20);
        let before = cache.read(KeptRows::epoch);
        cache.keep(before, vec![row(b"moved"), row(b"other")]);
        let committing = cache.begin_commit(changed([b"moved".to_vec()]));
        assert!(!has(&cache, b"moved") && has(&cache, b"other"));
        cache.keep(before, vec![row(b"moved"), row(b"third")]);
        assert!(!has(&cache, b"moved") && has(&cache, b"third"));
        drop(committing);
        cache.keep(before, vec![row(b"moved")]);
        assert!(!has(&cache, b"moved"));
        cache.keep(cache.read(KeptRows::epoch), vec![row(b"moved")]);
        assert!(has(&cache, b"moved"));
    }

    #[test]
    fn a_large_transaction_empties_its_table_and_a_failure_all() {
        let cache = RowCache::new(1 << 20);
        cache.keep(Epoch(0), vec![row(b"kept")]);
        drop(cache.begin_commit(changed((0..=MOST_CHANGED).map(|n| n.to_be_bytes().to_vec()))));
        assert!(!has(&cache, b"kept") && cache.read(|rows| rows.bytes) == 0);
        cache.keep(Epoch(1), vec![row(b"kept")]);
        cache.clear();
        cache.keep(Epoch(1), vec![row(b"kept")]);
        assert!(!has(&cache, b"kept"));
    }

    #[test]
    fn memory_is_bounded() {
        let cache = RowCache::new(100_000);
        (0..10_000_u32).for_each(|n| cache.keep(Epoch(0), vec![row(&n.to_be_bytes())]));
        let kept = cache.read(|rows| rows.tables[PullTable::Tags as usize].len());
        assert!((80_000..=100_000).contains(&(kept * weight(&[0; 4], &PullRow::Link))), "{kept}");
    }
}
