//! A copy of the metadata that no engine runs on: a snapshot, or the file of a stopped node.

use std::sync::Arc;

use protocol::Digest;
use protocol::io::File;
use redb::{
    Builder, Database, ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition, TableHandle as _,
};

use super::backend::{Frozen, OnDisk};
use super::failure::Failure;
use super::tables::{Definition, View};
use super::{check_format, tables};
use crate::meta::{BlobRow, MetaError};

/// Page cache size. Everything is read once, in order.
const CACHE: usize = 8 * 1024 * 1024;

/// Rows read at a time.
const PAGE: usize = 1024;

/// The first version of Portolan that reads each format, from the oldest format on.
const FIRST_READERS: [&str; (tables::FORMAT - tables::OLDEST_FORMAT + 1) as usize] = ["0.2.0", "0.3.0"];

/// A copy of the metadata that was checked, open for reading. Its file is never changed.
#[derive(Debug)]
pub struct MetadataCopy {
    database: Database,
    format: u32,
}

impl MetadataCopy {
    /// The newest format that this program reads.
    pub const NEWEST_FORMAT: u32 = tables::FORMAT;

    /// Opens a copy, verifying every page's checksum and scanning every table.
    ///
    /// # Errors
    /// [`MetaError`] when it is damaged or has a format that this program does not read.
    pub fn open(file: Arc<dyn File>) -> Result<Self, MetaError> {
        let frozen = Frozen::new(file).map_err(|error| MetaError::Engine(error.to_string()))?;
        let database = Builder::new()
            .set_cache_size(CACHE)
            .set_check_integrity_on_open(true)
            .create_with_backend(frozen)
            .map_err(Failure::from)?;
        let view = View(database.begin_read().map_err(Failure::from)?);
        let format = view.setting(tables::FORMAT_SETTING)?;
        let format = check_format(&format.ok_or_else(|| MetaError::Damaged("the copy has no format".into()))?)?;
        count_rows(&view)?;
        Ok(Self { database, format })
    }

    /// The format of its tables.
    #[must_use]
    pub const fn format(&self) -> u32 {
        self.format
    }

    /// The first version of Portolan that serves from it.
    #[must_use]
    pub const fn first_reader(&self) -> &'static str {
        FIRST_READERS[(self.format - tables::OLDEST_FORMAT) as usize]
    }

    /// Visits every blob that a node with this metadata serves.
    ///
    /// # Errors
    /// The first error of `visit`, or of a row that can't be read.
    pub fn each_blob<E: From<MetaError>>(
        &self,
        mut visit: impl FnMut(&Digest, &BlobRow) -> Result<(), E>,
    ) -> Result<(), E> {
        let view = View(self.database.begin_read().map_err(|error| MetaError::from(Failure::from(error)))?);
        let mut after = None;
        loop {
            let page = view.all_held(after.as_ref(), PAGE).map_err(MetaError::from)?;
            for (digest, row) in page.items.iter().filter(|(_, row)| row.quarantined.is_none()) {
                visit(digest, row)?;
            }
            if !page.more {
                return Ok(());
            }
            after = page.items.last().map(|(digest, _)| *digest);
        }
    }
}

/// Makes the node that starts on this file begin a new incarnation. It does not know which records it signed after the
/// copy was taken, and must not reuse their sequence numbers.
///
/// # Errors
/// [`MetaError`] when the file can't be written.
pub fn mark_as_copy(file: Arc<dyn File>) -> Result<(), MetaError> {
    let mark = || -> Result<(), Failure> {
        let database = Builder::new().set_cache_size(CACHE).create_with_backend(OnDisk::new(file, true))?;
        let transaction = super::shared::begin_write(&database)?;
        transaction.open_table(Definition::new(tables::AUTHOR))?.remove(tables::PEN)?;
        transaction.commit()?;
        Ok(database.close()?)
    };
    Ok(mark()?)
}

/// Fails if a table's rows don't match its stored count. A copy in an earlier format has differently named tables.
fn count_rows(view: &View) -> Result<(), Failure> {
    for table in view.0.list_tables()? {
        let rows = view.0.open_table(TableDefinition::<&[u8], &[u8]>::new(table.name()))?;
        let found = rows.iter()?.try_fold(0, |found, row| row.map(|_| found + 1))?;
        if found != rows.len()? {
            return Err(Failure::Damaged(format!("table {}: {found} rows, {} expected", table.name(), rows.len()?)));
        }
    }
    Ok(())
}
