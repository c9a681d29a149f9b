//! Making a database from a snapshot, for `rebuild-index` and back-ups.

use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;

use protocol::io::{File, FileSystem};
use redb::{Builder, TableDefinition};

use super::file::{ChainRows, CheckedFile, FileCursor, has_rows};
use super::folder::SnapshotFolder;
use super::{disk, split_key};
use crate::meta::MetaError;
use crate::meta::redb::backend::OnDisk;
use crate::meta::redb::failure::Failure;
use crate::meta::redb::shared::begin_write;
use crate::meta::redb::{CopiedTables, FileState, MetadataCopy, Progress};
use crate::meta::rows::{self, Totals};

/// Bytes of rows in one transaction: bounds the memory.
pub(super) const BATCH: usize = 4 * 1024 * 1024;

/// Page cache size. Everything is written once, in order.
const CACHE: usize = 8 * 1024 * 1024;

/// A snapshot that matched its checksums. Its files are open, so it stays readable when the node removes them.
#[derive(Debug)]
pub struct MetadataSnapshot(Source);

#[derive(Debug)]
enum Source {
    Chain(Vec<CheckedFile>),
    Database(Arc<dyn File>),
}

impl MetadataSnapshot {
    pub(super) const fn of_chain(chain: Vec<CheckedFile>) -> Self {
        Self(Source::Chain(chain))
    }

    pub(super) fn of_database(file: Arc<dyn File>) -> Result<Self, MetaError> {
        MetadataCopy::open(Arc::clone(&file))?;
        Ok(Self(Source::Database(file)))
    }

    /// Checks the copies of [`MetadataSnapshot::files`], or of one database.
    pub(crate) fn from_files(files: Vec<Arc<dyn File>>) -> Result<Self, MetaError> {
        if let [file] = &files[..]
            && !has_rows(&**file).map_err(disk)?
        {
            return Self::of_database(Arc::clone(file));
        }
        let mut chain = Vec::new();
        for file in files {
            let checked = CheckedFile::check(String::new(), file, chain.last());
            chain.push(checked.map_err(|error| MetaError::Damaged(format!("a snapshot is unusable: {error}")))?);
        }
        Ok(Self::of_chain(chain))
    }

    /// The progress of the metadata when it was taken. Reads all rows.
    #[must_use]
    pub fn progress(&self) -> Option<Progress> {
        let mut rows = match &self.0 {
            Source::Database(file) => return FileState::of(Arc::clone(file), false).progress(),
            Source::Chain(chain) => ChainRows::open(chain).ok()?,
        };
        let (_, row) = std::iter::from_fn(|| rows.next_row().ok()?).find(|(key, _)| key == b"totals_1\0totals")?;
        rows::decode::<Totals>(&row).ok().map(Progress::from)
    }

    /// Its files, oldest first. Later snapshots share all but the last few.
    pub(crate) fn files(&self) -> Vec<Arc<dyn File>> {
        match &self.0 {
            Source::Chain(chain) => chain.iter().map(|checked| Arc::clone(&checked.file)).collect(),
            Source::Database(file) => vec![Arc::clone(file)],
        }
    }

    /// Replaces the content of `file` by a database with this snapshot's rows. Does not sync it.
    ///
    /// # Errors
    /// [`MetaError`] when the disk fails or is full.
    pub fn write_database(&self, file: &Arc<dyn File>) -> Result<(), MetaError> {
        file.set_len(0).map_err(disk)?;
        match &self.0 {
            Source::Chain(chain) => fill(file, chain, CopiedTables::All)?,
            Source::Database(from) => {
                io::copy(&mut FileCursor::at(from, 0), &mut FileCursor::at(file, 0)).map_err(disk)?;
            }
        }
        Ok(())
    }

    /// Returns this snapshot as a readable database. It takes up to `len` bytes in the snapshots' folder `dir` until it
    /// is closed.
    ///
    /// # Errors
    /// [`MetaError`] when the disk fails or has too little space.
    pub(crate) fn temporary_database(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        len: u64,
        tables: CopiedTables,
    ) -> Result<Arc<dyn File>, MetaError> {
        match &self.0 {
            Source::Database(file) => Ok(Arc::clone(file)),
            Source::Chain(chain) => {
                let file = SnapshotFolder::temporary_file(fs, dir, len)?;
                fill(&file, chain, tables)?;
                Ok(file)
            }
        }
    }
}

fn fill(file: &Arc<dyn File>, chain: &[CheckedFile], tables: CopiedTables) -> Result<(), Failure> {
    let database = Builder::new().set_cache_size(CACHE).create_with_backend(OnDisk::new(Arc::clone(file), false))?;
    let mut rows = ChainRows::open(chain).map_err(disk)?;
    let mut next = rows.next_row().map_err(disk)?;
    while next.is_some() {
        let (transaction, mut bytes) = (begin_write(&database)?, 0);
        while let Some((first, _)) = next.as_ref().filter(|_| bytes < BATCH) {
            let name = String::from_utf8_lossy(split_key(first).0).into_owned();
            if name.is_empty() || name.as_bytes() != split_key(first).0 {
                return Err(Failure::Damaged("the snapshot has a row of no table".into()));
            }
            let mut table = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new(&name))?;
            let (mut end, is_copied) = (table.upper_bound_mut(Bound::<&[u8]>::Unbounded)?, tables.include(&name));
            while let Some((key, value)) = next.take_if(|(key, _)| bytes < BATCH && split_key(key).0 == name.as_bytes())
            {
                if let Some(key) = split_key(&key).1.filter(|_| is_copied) {
                    end.insert_before(key, value.as_slice())?;
                    bytes += key.len() + value.len();
                }
                next = rows.next_row().map_err(disk)?;
            }
            end.close()?;
        }
        transaction.commit()?;
    }
    Ok(database.close()?)
}
