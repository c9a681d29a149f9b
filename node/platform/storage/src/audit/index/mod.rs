//! The audit log's query index. Owns `audit/index.redb`, which can be rebuilt from the log files at any time.
//!
//! Each entry has a row with its file location, and appears in the lists for its type, user and project, and in the
//! list of refusals if it was refused. Successful entries are all the others. Each list keeps a count per block of
//! positions, so a deep page costs one step per preceding block, not per entry. A query with one condition is answered
//! from counts and lists. A query with several scans the shortest list and reads at most `SCAN` rows;
//! [`AuditPage::complete`] shows whether it reached the end.

mod insert;
mod reader;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;

use protocol::Timestamp;
use protocol::io::{Access, FileSystem};
use protocol::record::ScopeId;
use redb::{Database, ReadableDatabase, TableDefinition};
use serde::{Deserialize, Serialize};

use super::AuditError;
use super::entry::{AuditEntry, Line, read};
use super::event_types::AuditResource;
use super::lines::{Lines, Next};
use super::log::{Segment, segments};
use crate::meta::Operation;
use crate::meta::redb::backend::OnDisk;
use insert::Taking;

pub use reader::Reader;

/// Positions per block.
const BLOCK: u64 = 1024;

/// Entries indexed per transaction.
const BATCH: usize = 4096;

/// Size of the index's page cache, in bytes.
const CACHE: usize = 16 << 20;

/// The list of all entries. Its members are the rows.
const ALL: u32 = 0;

/// The virtual list of successful entries: all but the refused ones, so most entries need no second row. No stored list
/// reaches this id.
const DONE: u32 = u32::MAX;

const PLACES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("places");
const LISTS: TableDefinition<'_, &str, u32> = TableDefinition::new("lists");
const MEMBERS: TableDefinition<'_, (u32, u64), ()> = TableDefinition::new("members");
const BLOCKS: TableDefinition<'_, (u32, u64), (u32, u64, u64)> = TableDefinition::new("blocks");
const STATE: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("state");

/// A condition on text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TextMatch {
    /// An exact match.
    Exactly(String),
    /// An exact match with any of these.
    OneOf(Vec<String>),
    /// A case-insensitive substring.
    Contains(String),
}

impl TextMatch {
    fn fits(&self, text: &str) -> bool {
        match self {
            Self::Exactly(all) => all == text,
            Self::OneOf(all) => all.iter().any(|one| one == text),
            Self::Contains(part) => text.to_lowercase().contains(&part.to_lowercase()),
        }
    }
}

/// A filter on entries. All conditions must hold; an empty filter matches everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditFilter {
    /// Matches any of these operations.
    pub operations: Option<Vec<Operation>>,
    /// Matches any of these resource types.
    pub kinds: Option<Vec<AuditResource>>,
    /// Matches the resource name, or any name of the entry's image.
    pub resource: Option<TextMatch>,
    /// The images that a tag in `resource` has named, as `REPOSITORY@DIGEST`. Their deletes match too.
    pub former_images: BTreeSet<String>,
    /// Matches the actor's name.
    pub username: Option<TextMatch>,
    /// The earliest time, inclusive.
    pub since: Option<Timestamp>,
    /// The latest time, inclusive.
    pub until: Option<Timestamp>,
    /// Whether the action succeeded or was refused.
    pub succeeded: Option<bool>,
    /// Matches any of these projects by scope, so a recreated project does not see the entries of its predecessor.
    pub projects: Option<Vec<ScopeId>>,
}

impl AuditFilter {
    /// Whether an entry meets all conditions.
    #[must_use]
    pub fn matches(&self, AuditEntry { act, told, .. }: &AuditEntry) -> bool {
        self.operations.as_ref().is_none_or(|all| all.contains(&told.operation))
            && self.kinds.as_ref().is_none_or(|all| all.contains(&told.kind))
            && self.fits_resource(told)
            && self.username.as_ref().is_none_or(|text| text.fits(crate::meta::account_name(&act.actor)))
            && self.since.is_none_or(|since| act.at >= since)
            && self.until.is_none_or(|until| act.at <= until)
            && self.succeeded.is_none_or(|wanted| wanted == (told.outcome == super::AuditOutcome::Done))
            && self.projects.as_ref().is_none_or(|all| told.scope.is_some_and(|scope| all.contains(&scope)))
    }

    fn fits_resource(&self, event: &super::AuditEvent) -> bool {
        let Some(wanted) = &self.resource else { return true };
        let is_image_delete = event.operation == Operation::Delete && event.kind == AuditResource::Artifact;
        event.names().iter().any(|name| wanted.fits(name) || is_image_delete && self.former_images.contains(name))
    }
}

/// The entries that one step of a walk through the log found.
#[derive(Debug, Default)]
pub struct AuditWalk {
    /// The entries.
    pub entries: Vec<AuditEntry>,
    /// The position and time of the last entry that was examined; `None` at the end of the log.
    pub stopped: Option<(u64, Timestamp)>,
}

/// The sort order of entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AuditOrder {
    /// Descending by position.
    #[default]
    NewestFirst,
    /// Ascending by position.
    OldestFirst,
}

/// A page of entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuditPage {
    /// The entries.
    pub entries: Vec<AuditEntry>,
    /// The total number of matches, or the number found so far if the scan is incomplete.
    pub total: u64,
    /// Whether all candidate entries were examined.
    pub complete: bool,
}

/// The progress of indexing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Cursor {
    /// The file, by its first position.
    first: u64,
    /// Bytes of it that were read.
    offset: u64,
    /// The last position indexed.
    seq: u64,
    /// Purges up to this position were already applied to the files when they were indexed.
    fresh: u64,
}

/// An entry's row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Place {
    first: u64,
    offset: u64,
    len: u32,
    at: Timestamp,
    of_type: u32,
    user: u32,
    /// 0: none.
    project: u32,
    refused: bool,
}

/// The pull entries between two syncs. After a crash, those since the last sync are indexed again.
const SYNC_EVERY: u64 = 128;

/// The index. Writing takes `&mut`, so it has one writer; reading sees what was committed.
#[derive(Debug)]
pub struct AuditIndex {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    sync: bool,
    database: Option<Arc<Database>>,
}

fn failed(error: impl std::fmt::Display) -> AuditError {
    AuditError::Index(error.to_string())
}

/// Begins a write with quick repair, so that even a large index opens at once after a power cut. The node waits for
/// that.
fn begin_write(database: &Database) -> Result<redb::WriteTransaction, AuditError> {
    let mut write = database.begin_write().map_err(failed)?;
    write.set_two_phase_commit(true);
    write.set_quick_repair(true);
    Ok(write)
}

impl AuditIndex {
    /// Creates the index of the log in `dir`, opened on first use. Without `sync` a power cut may force a rebuild.
    #[must_use]
    pub const fn new(fs: Arc<dyn FileSystem>, dir: PathBuf, sync: bool) -> Self {
        Self { fs, dir, sync, database: None }
    }

    fn path(&self) -> PathBuf {
        self.dir.join("index.redb")
    }

    fn open(&mut self) -> Result<Arc<Database>, AuditError> {
        if let Some(database) = &self.database {
            return Ok(Arc::clone(database));
        }
        let database = match self.open_file() {
            Ok(database) => database,
            Err(error) => {
                tracing::warn!(%error, "rebuilding the index of the audit log");
                self.fs.remove_file(&self.path())?;
                self.open_file()?
            }
        };
        let database = Arc::new(database);
        self.database = Some(Arc::clone(&database));
        Ok(database)
    }

    fn open_file(&self) -> Result<Database, AuditError> {
        let file = self.fs.open(&self.path(), Access::Create)?;
        let mut builder = redb::Builder::new();
        let database =
            builder.set_cache_size(CACHE).create_with_backend(OnDisk::new(file, self.sync)).map_err(failed)?;
        let write = begin_write(&database)?;
        write.open_table(PLACES).map_err(failed)?;
        write.open_table(LISTS).map_err(failed)?;
        write.open_table(MEMBERS).map_err(failed)?;
        write.open_table(BLOCKS).map_err(failed)?;
        write.open_table(STATE).map_err(failed)?;
        write.commit().map_err(failed)?;
        Ok(database)
    }

    /// Removes the index. The next [`AuditIndex::catch_up`] rebuilds it.
    pub(super) fn discard(&mut self) -> Result<(), AuditError> {
        self.database = None;
        if self.fs.file_len(&self.path())?.is_some() {
            self.fs.remove_file(&self.path())?;
        }
        Ok(())
    }

    /// Discards the index and creates an empty one.
    fn begin_again(&mut self, fresh: u64) -> Result<Arc<Database>, AuditError> {
        self.discard()?;
        let database = self.open()?;
        let write = begin_write(&database)?;
        put_cursor(&write, Cursor { fresh, ..Cursor::default() })?;
        write.commit().map_err(failed)?;
        Ok(database)
    }

    /// Indexes new entries up to `head`. No purge may run concurrently.
    ///
    /// # Errors
    /// [`AuditError`]; progress is kept, and the next call resumes.
    pub fn catch_up(&mut self, head: u64) -> Result<(), AuditError> {
        // The engine panics on some damaged pages. The index follows from the log, so that must not end the node.
        let outcome = catch_unwind(AssertUnwindSafe(|| self.ingest(head))).unwrap_or_else(|_| {
            tracing::warn!("the index of the audit log is damaged: rebuilding it");
            self.discard()?;
            self.ingest(head)
        });
        if outcome.is_err() {
            // Reopen next time: the database handle is unusable after a failed write.
            self.database = None;
        }
        outcome
    }

    fn ingest(&mut self, head: u64) -> Result<(), AuditError> {
        let mut database = self.open()?;
        let mut cursor = cursor(&database)?;
        if cursor.seq == head && cursor.fresh > 0 {
            return Ok(());
        }
        let files = segments(&*self.fs, &self.dir)?;
        if cursor.seq > head || (cursor.seq == 0 && cursor.fresh == 0) || !self.goes_on(cursor, &files)? {
            database = self.begin_again(head)?;
            cursor = Cursor { fresh: head, ..Cursor::default() };
        }
        let begin = cursor.first;
        for file in files.iter().filter(|file| file.first >= begin) {
            let from = if file.first == cursor.first { cursor.offset } else { 0 };
            cursor = self.ingest_file(&database, file, from, cursor)?;
        }
        Ok(())
    }

    /// Whether the cursor is still valid for these files.
    fn goes_on(&self, cursor: Cursor, files: &[Segment]) -> Result<bool, AuditError> {
        if cursor.seq == 0 || files.iter().any(|file| file.first == cursor.seq + 1) {
            return Ok(true);
        }
        let Some(file) = files.iter().find(|file| file.first == cursor.first) else { return Ok(false) };
        if cursor.offset >= file.len {
            return Ok(cursor.offset == file.len);
        }
        let open = self.fs.open(&self.dir.join(Segment::name(file.first)), Access::Read)?;
        match Lines::new(open, cursor.offset, file.len).next()? {
            Next::Line(line) => Ok(matches!(read(&line), Ok(Line::Entry(entry)) if entry.seq == cursor.seq + 1)),
            Next::Torn | Next::End => Ok(false),
        }
    }

    fn ingest_file(
        &self,
        database: &Database,
        file: &Segment,
        from: u64,
        mut cursor: Cursor,
    ) -> Result<Cursor, AuditError> {
        let open = self.fs.open(&self.dir.join(Segment::name(file.first)), Access::Read)?;
        let mut lines = Lines::new(open, from, file.len);
        loop {
            let mut write = begin_write(database)?;
            let (mut taken, mut needs_sync) = (0, false);
            {
                let mut taking = Taking::begin(&write)?;
                while taken < BATCH {
                    let offset = lines.at();
                    let Next::Line(line) = lines.next()? else { break };
                    taken += 1;
                    cursor.offset = lines.at();
                    cursor.first = file.first;
                    match read(&line) {
                        Ok(Line::Entry(entry)) => {
                            cursor.seq = cursor.seq.max(entry.seq);
                            needs_sync |=
                                entry.told.operation != Operation::Pull || entry.seq.is_multiple_of(SYNC_EVERY);
                            taking.add(&entry, file.first, offset, line.len())?;
                            if entry.seq > cursor.fresh {
                                self.after_purge(&mut taking, &entry)?;
                            }
                        }
                        Ok(Line::Stone(stone)) => cursor.seq = cursor.seq.max(stone.to),
                        // Verification reports a bad line. The other entries are still worth indexing.
                        Err(_) => {}
                    }
                }
                taking.end()?;
            }
            if taken == 0 {
                write.abort().map_err(failed)?;
                return Ok(cursor);
            }
            put_cursor(&write, cursor)?;
            if !needs_sync {
                write.set_durability(redb::Durability::None).map_err(failed)?;
            }
            write.commit().map_err(failed)?;
        }
    }

    /// Reindexes the files that a purge changed.
    fn after_purge(&self, taking: &mut Taking<'_>, entry: &AuditEntry) -> Result<(), AuditError> {
        for signed in super::purge::of_entry(entry) {
            taking.forget(signed.first, signed.to)?;
            let path = self.dir.join(Segment::name(signed.first));
            let Some(len) = self.fs.file_len(&path)? else { continue };
            let mut lines = Lines::new(self.fs.open(&path, Access::Read)?, 0, len);
            loop {
                let offset = lines.at();
                let Next::Line(line) = lines.next()? else { break };
                if let Ok(Line::Entry(entry)) = read(&line) {
                    taking.add(&entry, signed.first, offset, line.len())?;
                }
            }
        }
        Ok(())
    }

    /// Returns a reader of the committed state. Fails before the first [`AuditIndex::catch_up`].
    ///
    /// # Errors
    /// [`AuditError::Index`].
    pub fn reader(&self) -> Result<Reader, AuditError> {
        let database = self.database.as_ref().ok_or_else(|| failed("it is not built yet"))?;
        let read = database.begin_read().map_err(failed)?;
        Ok(Reader {
            fs: Arc::clone(&self.fs),
            dir: self.dir.clone(),
            places: read.open_table(PLACES).map_err(failed)?,
            lists: read.open_table(LISTS).map_err(failed)?,
            members: read.open_table(MEMBERS).map_err(failed)?,
            blocks: read.open_table(BLOCKS).map_err(failed)?,
        })
    }
}

fn cursor(database: &Database) -> Result<Cursor, AuditError> {
    let read = database.begin_read().map_err(failed)?;
    let state = read.open_table(STATE).map_err(failed)?;
    let bytes = state.get("cursor").map_err(failed)?;
    Ok(bytes.and_then(|bytes| postcard::from_bytes(bytes.value()).ok()).unwrap_or_default())
}

fn put_cursor(write: &redb::WriteTransaction, cursor: Cursor) -> Result<(), AuditError> {
    let bytes = postcard::to_stdvec(&cursor).map_err(failed)?;
    write.open_table(STATE).map_err(failed)?.insert("cursor", &bytes[..]).map_err(failed)?;
    Ok(())
}
