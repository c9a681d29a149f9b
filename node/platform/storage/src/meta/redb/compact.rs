//! Gives the free space of the database file back to the disk. Changes no row.

use redb::{Database, ReadableDatabase as _, ReadableTableMetadata as _};

use super::failure::Failure;
use super::{shared, tables};

/// Less free space is not worth a compaction.
const MIN_FREE: u64 = 1 << 20;

/// Twice the usual bytes of a row. Counting the free pages reads the whole file, so a denser one is left alone.
const SPARSE_ROW: u64 = 400;

/// Compacts a file of this length if cuts have left more than half of it free. No transaction may be open.
pub(super) fn if_mostly_free(database: &mut Database, len: u64) -> Result<(), Failure> {
    if !looks_sparse(database, len)? {
        return Ok(());
    }
    let transaction = database.begin_write()?;
    let stats = transaction.stats()?;
    transaction.abort()?;
    let free = len.saturating_sub(stats.allocated_pages() * stats.page_size() as u64);
    if free <= MIN_FREE.max(len / 2) {
        return Ok(());
    }
    tracing::info!(bytes = len, free, "most of the metadata file is free: the node starts after compacting it");
    database.compact().map_err(|error| Failure::Engine(Box::new(error.into())))?;
    // The commits of a compaction don't allow a quick repair.
    Ok(shared::begin_write(database)?.commit()?)
}

fn looks_sparse(database: &Database, len: u64) -> Result<bool, Failure> {
    let (view, mut rows) = (tables::View(database.begin_read()?), 0);
    let cuts = view.cuts()?.count()?;
    if cuts == 0 {
        return Ok(false);
    }
    for table in tables::ALL {
        rows += view.0.open_table(*table)?.len()?;
    }
    Ok(len > rows * SPARSE_ROW)
}
