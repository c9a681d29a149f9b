//! Takes a snapshot: the rows in which the database differs from an earlier snapshot, its *parent*.
//!
//! A snapshot is a *chain* of files: one with all rows, then those with differences. The differences are found by
//! reading chain and database side by side, so commits do no work for snapshots, and damage to the chain is detected. A
//! file gets its name when it is complete and synced, and never changes.
//!
//! In a snapshot, a row's key is the name of its table, NUL, and its key there. The name alone represents the table.

mod blocks;
mod file;
mod folder;
mod restore;
#[cfg(test)]
mod tests;

use std::io;
use std::ops::Range;
use std::path::Path;

use protocol::Timestamp;
use protocol::io::{Access, FileSystem};
use redb::{ReadTransaction, ReadableTable as _};

use self::file::{ChainRows, ChangeWriter, CheckedFile};
use super::failure::Failure;
use super::{MetaStore, opening, tables};
use crate::disk_space::SNAPSHOT_LEAVES;
use crate::meta::MetaError;

pub use folder::SnapshotFolder;
pub use restore::MetadataSnapshot;

/// Bytes between two syncs of a new file. Commits wait for the disk while it takes them.
const SYNC_STEP: u64 = 2 << 20;

/// A file of differences is merged with those after it when they are this many times as large. So the length of a chain, and
/// how often a row is written again, grow with the logarithm of its size.
const MERGE_AT: u64 = 3;

/// The database file is about this many times as large as a file with all its rows.
const SHRINKS_BY: u64 = 4;

impl MetaStore {
    /// Ensures that the newest snapshot in `dir` is intact and holds the last committed state, and removes all but
    /// `keep` snapshots. Blocks on the disk; the pages of that state are not reused meanwhile.
    ///
    /// # Errors
    /// [`MetaError::Full`] when the snapshot would leave the store too little space, [`MetaError::Engine`] when the
    /// disk fails. The store keeps working, and the newest snapshots stay.
    pub fn snapshot(&self, dir: &Path, now: Timestamp, keep: usize) -> Result<(), MetaError> {
        self.shared.guarded(|| Ok(self.write_snapshot(dir, now, keep)))?
    }

    fn write_snapshot(&self, dir: &Path, now: Timestamp, keep: usize) -> Result<(), MetaError> {
        let fs = &*self.fs;
        let folder = SnapshotFolder::read(fs, dir)?;
        folder.remove_parts()?;
        let (chain, is_intact) = folder.newest_chain();
        let mut journaled = 0;
        if !is_intact || !compare(&self.shared.begin_read()?, &chain, |_, _| Ok(false))? {
            journaled = self.shared.journaled_commits();
            let (parents, merged) = chain.split_at(files_to_keep(&chain));
            let expected = if chain.is_empty() {
                self.shared.file_len().map_err(disk)? / SHRINKS_BY
            } else {
                merged.iter().map(|file| file.len).sum()
            };
            check_room(fs, dir, expected).map_err(disk)?;
            let part = SnapshotFolder::part_path(dir, "next");
            self.write_differences(dir, &part, parents).inspect_err(|_| drop(fs.remove_file(&part)))?;
            fs.rename(&part, &folder.next_path(now, parents.last())).map_err(|error| opening(&part, &error))?;
        }
        // Sync even without a new file: a process may have been killed between the rename and the sync.
        if self.sync {
            fs.sync_dir(dir).map_err(|error| opening(dir, &error))?;
        }
        self.shared.trim_journal(journaled, keep);
        SnapshotFolder::read(fs, dir)?.prune(keep)
    }

    fn write_differences(&self, dir: &Path, part: &Path, parents: &[CheckedFile]) -> Result<(), MetaError> {
        let failed = |error: io::Error| opening(part, &error);
        let file = self.fs.open(part, Access::CreateNew).map_err(failed)?;
        let prepare = |next: Range<u64>| {
            if self.sync && next.start / SYNC_STEP < next.end / SYNC_STEP {
                file.sync()?;
            }
            check_room(&*self.fs, dir, next.end - next.start)
        };
        let mut writer = ChangeWriter::begin(&file, parents.last(), &prepare).map_err(failed)?;
        compare(&self.shared.begin_read()?, parents, |key, value| writer.add(key, value).map(|()| true))?;
        writer.finish().map_err(failed)?;
        // A database that is older than its snapshot counts as damaged.
        if self.shared.has_deferred_records() {
            let waits = tokio::runtime::Builder::new_current_thread().build().map_err(failed)?;
            waits.block_on(self.sync_records())?;
        }
        if self.sync { file.sync().map_err(failed) } else { Ok(()) }
    }
}

/// Returns the number of chain files that the next snapshot builds on. It is 0 once the differences are as large as the
/// first file.
fn files_to_keep(chain: &[CheckedFile]) -> usize {
    let is_outgrown = |at: &usize| {
        let later: u64 = chain[at + 1..].iter().map(|file| file.len).sum();
        later >= chain[*at].len * if *at == 0 { 1 } else { MERGE_AT }
    };
    (0..chain.len()).find(is_outgrown).unwrap_or(chain.len())
}

/// Visits the rows in which `state` differs from `chain`, in key order, with no value for a removed row. Returns `false` as
/// soon as `visit` does.
fn compare(
    state: &ReadTransaction,
    chain: &[CheckedFile],
    mut visit: impl FnMut(&[u8], Option<&[u8]>) -> io::Result<bool>,
) -> Result<bool, Failure> {
    let mut rows = ChainRows::open(chain).map_err(disk)?;
    let mut old = rows.next_row().map_err(disk)?;
    // `None` is the end of the database.
    let mut step = |row: Option<(&[u8], &[u8])>| -> io::Result<bool> {
        while let Some((key, value)) = old.take_if(|(key, _)| row.is_none_or(|(new, _)| key.as_slice() <= new)) {
            old = rows.next_row()?;
            if let Some((_, new)) = row.filter(|(new, _)| *new == key) {
                return Ok(new == value || visit(&key, Some(new))?);
            }
            if !visit(&key, None)? {
                return Ok(false);
            }
        }
        row.map_or(Ok(true), |(key, value)| visit(key, Some(value)))
    };
    Ok(each_row(state, |key, value| step(Some((key, value))))? && step(None).map_err(disk)?)
}

/// Visits all database rows that belong in a snapshot, in key order. Returns `false` as soon as `visit` does.
fn each_row(state: &ReadTransaction, mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<bool>) -> Result<bool, Failure> {
    let mut all = tables::ALL.to_vec();
    all.sort_by_cached_key(tables::name);
    for definition in all {
        let (name, table) = (tables::name(&definition), state.open_table(definition)?);
        if !visit(name.as_bytes(), &[]).map_err(disk)? {
            return Ok(false);
        }
        for row in table.iter()? {
            let (key, value) = row?;
            // A node that starts from a snapshot does not know what it signed since, so it begins a new incarnation.
            let is_pen = name == tables::AUTHOR && key.value() == tables::PEN;
            if !is_pen && !visit(&tables::join(&[name.as_bytes(), b"\0", key.value()]), value.value()).map_err(disk)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// The name of the table, and the key in it.
fn split_key(key: &[u8]) -> (&[u8], Option<&[u8]>) {
    let mut parts = key.splitn(2, |byte| *byte == 0);
    (parts.next().unwrap_or_default(), parts.next())
}

/// Fails if `len` more bytes would use the space that commits need. Succeeds if the disk does not report its free
/// space.
fn check_room(fs: &dyn FileSystem, dir: &Path, len: u64) -> io::Result<()> {
    let is_full = fs.space(dir).is_ok_and(|space| space.available < len.saturating_add(SNAPSHOT_LEAVES));
    if is_full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
}

fn disk(error: io::Error) -> Failure {
    redb::StorageError::Io(error).into()
}
