//! Files that are written under temporary names, and get their real names after one shared sync.
//!
//! A later back-up trusts a file by its name and length, so no name may appear before its content is durable.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base::cost::Mutex;
use protocol::io::{File, FileSystem};

use super::{BackupError, about};

/// The files and bytes that wait for one sync. They bound the memory, and the work that a killed process loses.
const MAX_FILES: usize = 16_384;
const MAX_BYTES: u64 = 256 << 20;

/// A complete file under its temporary name.
pub(super) struct Part {
    pub(super) path: PathBuf,
    pub(super) target: PathBuf,
    pub(super) len: u64,
    /// `None` if it is synced already.
    pub(super) unsynced: Option<OpenPart>,
}

/// The open file of a part. Parts are numbered between their opening and their first write.
pub(super) struct OpenPart {
    pub(super) number: u64,
    pub(super) file: Arc<dyn File>,
}

/// The parts that share one sync.
#[derive(Default)]
struct Batch {
    parts: Vec<Part>,
    bytes: u64,
    unsynced: Vec<PathBuf>,
    /// The part that was opened first. It stays open, and so learns of a failed write to any of them.
    oldest: Option<OpenPart>,
}

/// The parts that wait for their sync.
#[derive(Default)]
pub(super) struct PendingParts {
    batch: Mutex<Batch>,
    opened: AtomicU64,
}

impl PendingParts {
    pub(super) fn next_number(&self) -> u64 {
        self.opened.fetch_add(1, Ordering::SeqCst)
    }

    /// Adds a part, and flushes all once a limit is reached.
    pub(super) fn add(&self, fs: &dyn FileSystem, mut part: Part) -> Result<(), BackupError> {
        let is_full = {
            let mut batch = self.batch.lock();
            if let Some(open) = part.unsynced.take() {
                batch.unsynced.push(part.path.clone());
                batch.oldest = batch.oldest.take().into_iter().chain([open]).min_by_key(|it| it.number);
            }
            batch.bytes += part.len;
            batch.parts.push(part);
            batch.parts.len() >= MAX_FILES || batch.bytes >= MAX_BYTES
        };
        if is_full { self.flush(fs) } else { Ok(()) }
    }

    /// Syncs and renames the parts. Their new names still need a sync of their folders.
    pub(super) fn flush(&self, fs: &dyn FileSystem) -> Result<(), BackupError> {
        let Batch { parts, unsynced, oldest, .. } = std::mem::take(&mut *self.batch.lock());
        let Some(first) = parts.first() else { return Ok(()) };
        let rename = |part: &Part| match fs.rename(&part.path, &part.target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(BackupError::Damaged(format!("{} was removed from it meanwhile", part.target.display())))
            }
            outcome => outcome.map_err(about(&part.target)),
        };
        fs.sync_together(oldest.as_ref().map(|it| &*it.file), &unsynced, &[])
            .map_err(about(&first.target))
            .and_then(|()| parts.iter().try_for_each(rename))
            .inspect_err(|_| parts.iter().for_each(|part| drop(fs.remove_file(&part.path))))
    }
}
