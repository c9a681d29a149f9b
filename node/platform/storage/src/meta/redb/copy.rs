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
use crate::blobs::object::{OWNER_SETTING, StoredObject};
use crate::meta::{BlobRow, MetaError};
use crate::store::recovery::{self, Recovery};

/// Page cache size. Everything is read once, in order.
const CACHE: usize = 8 * 1024 * 1024;

/// Rows read at a time.
const PAGE: usize = 4096;

/// The first version of Portolan that reads each format, from the oldest format on.
const FIRST_READERS: [&str; (tables::FORMAT - tables::OLDEST_FORMAT + 1) as usize] = ["0.2.0", "0.3.0", "0.4.0"];

/// The first format that has rows for objects in a bucket.
const FIRST_WITH_OBJECTS: u32 = 9;

/// The tables that have their rows in a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopiedTables {
    All,
    /// Those that a [`MetadataCopy`] reads.
    OfBlobs,
}

impl CopiedTables {
    pub(super) fn include(self, table: &str) -> bool {
        self == Self::All
            || ["settings_", "held_", "objects_", "totals_", "pins_"].iter().any(|start| table.starts_with(start))
    }
}

/// A blob in a copy of the metadata.
#[derive(Clone, Debug)]
pub(crate) struct CopiedBlob {
    pub(crate) digest: Digest,
    pub(crate) row: BlobRow,
    pub(crate) object: Option<StoredObject>,
}

impl CopiedBlob {
    /// Its name in the site's bucket, if it is there.
    pub(crate) fn object_name(&self) -> Option<String> {
        self.object.map(|object| object.key(&self.digest))
    }
}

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

    /// The number of listed manifests that a node with this metadata can't serve whole from its own disk.
    pub(crate) fn incomplete_manifests(&self) -> Result<u64, MetaError> {
        let count = || -> Result<u64, Failure> {
            let view = View(self.database.begin_read()?);
            let pins = view.pins()?;
            let held = view.held()?;
            let mut lacking = std::collections::BTreeSet::new();
            pins.scan(&[], None, |key, _| {
                // The key has a project's number, a repository's name with a zero after it, the blob, and the manifest.
                let end =
                    key.iter().skip(size_of::<u64>()).position(|byte| *byte == 0).map(|at| at + size_of::<u64>() + 1);
                let parts = end.and_then(|end| Some((&key[..end], tables::split_digest(&key[end..])?)));
                let (repository, (blob, manifest)) = parts.ok_or_else(|| pins.damaged(key, "the pin can't be read"))?;
                if !held.has(&blob.to_key())? {
                    lacking.insert(tables::join(&[repository, manifest]));
                }
                Ok(true)
            })?;
            Ok(view.remote_count()? + lacking.len() as u64)
        };
        // A stopped node may not have been upgraded yet, and older formats lack these tables.
        if self.format == tables::FORMAT { Ok(count()?) } else { Ok(0) }
    }

    /// Visits every blob that a node with this metadata serves.
    ///
    /// # Errors
    /// The first error of `visit`, or of a row that can't be read.
    pub(crate) fn each_blob_page<E: From<MetaError>>(
        &self,
        mut visit: impl FnMut(&[CopiedBlob]) -> Result<(), E>,
    ) -> Result<(), E> {
        let view = View(self.database.begin_read().map_err(|error| MetaError::from(Failure::from(error)))?);
        let mut after = None;
        loop {
            let page = view.all_held(after.as_ref(), PAGE).map_err(MetaError::from)?;
            let served = page.items.iter().filter(|(_, row)| row.quarantined.is_none());
            let blobs = served.map(|(digest, row)| -> Result<_, Failure> {
                let object =
                    if self.format < FIRST_WITH_OBJECTS { None } else { view.objects()?.get(&digest.to_key())? };
                Ok(CopiedBlob { digest: *digest, row: row.clone(), object })
            });
            visit(&blobs.collect::<Result<Vec<_>, _>>().map_err(MetaError::from)?)?;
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
    edit(file, |transaction| {
        transaction.open_table(Definition::new(tables::AUTHOR))?.remove(tables::PEN)?;
        Ok(())
    })
}

/// Removes the rows of all objects, so that a node with its blobs on the disk neither needs its original's objects nor deletes them.
pub(crate) fn forget_bucket(file: Arc<dyn File>) -> Result<(), MetaError> {
    edit(file, |transaction| {
        // A file of an earlier format must not gain tables.
        if transaction.list_tables()?.any(|table| table.name().starts_with("objects_")) {
            let mut all = tables::Tables::write(transaction)?;
            all.objects.remove_below(&[])?;
            all.unused_objects.remove_below(&[])?;
        }
        Ok(())
    })
}

/// Like [`mark_as_copy`], for a restored file. It also loses the ownership of its original's bucket.
pub(crate) fn mark_as_restored(file: Arc<dyn File>) -> Result<(), MetaError> {
    edit(file, |transaction| {
        transaction.open_table(Definition::new(tables::AUTHOR))?.remove(tables::PEN)?;
        let mut settings = transaction.open_table(Definition::new("settings_1"))?;
        settings.remove(OWNER_SETTING.as_bytes())?;
        let recovery = Recovery { at: protocol::Timestamp(0), is_pending: true, is_restore: true };
        settings.insert(recovery::SETTING.as_bytes(), protocol::canonical::encode(&recovery).as_slice())?;
        Ok(())
    })
}

/// Changes a copy durably.
fn edit(
    file: Arc<dyn File>,
    change: impl FnOnce(&redb::WriteTransaction) -> Result<(), Failure>,
) -> Result<(), MetaError> {
    let edit = || -> Result<(), Failure> {
        let database = Builder::new().set_cache_size(CACHE).create_with_backend(OnDisk::new(file, true))?;
        let transaction = super::shared::begin_write(&database)?;
        change(&transaction)?;
        transaction.commit()?;
        Ok(database.close()?)
    };
    Ok(edit()?)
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
