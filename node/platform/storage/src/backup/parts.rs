//! Files that are written under temporary names, and get their real names after one shared sync.
//!
//! A later back-up trusts a file by its name and length, so no name may appear before its content is durable.

use std::io;
use std::path::PathBuf;

use base::cost::Mutex;
use protocol::io::FileSystem;

use super::{BackupError, about};

/// The files and bytes that wait for one sync. They bound the memory, and the work that a killed process loses.
const MAX_FILES: usize = 16_384;
const MAX_BYTES: u64 = 256 << 20;

/// A complete file that is not synced yet.
pub(super) struct Part {
    pub(super) path: PathBuf,
    pub(super) target: PathBuf,
    pub(super) len: u64,
}

/// The parts that wait for their sync, and their bytes.
#[derive(Default)]
pub(super) struct PendingParts(Mutex<(Vec<Part>, u64)>);

impl PendingParts {
    /// Adds a part, and flushes all once a limit is reached.
    pub(super) fn add(&self, fs: &dyn FileSystem, part: Part) -> Result<(), BackupError> {
        let is_full = {
            let (parts, bytes) = &mut *self.0.lock();
            *bytes += part.len;
            parts.push(part);
            parts.len() >= MAX_FILES || *bytes >= MAX_BYTES
        };
        if is_full { self.flush(fs) } else { Ok(()) }
    }

    /// Syncs and renames the parts. Their new names still need a sync of their folders.
    pub(super) fn flush(&self, fs: &dyn FileSystem) -> Result<(), BackupError> {
        let (parts, _) = std::mem::take(&mut *self.0.lock());
        let Some(first) = parts.first() else { return Ok(()) };
        let paths: Vec<_> = parts.iter().map(|part| part.path.clone()).collect();
        let rename = |part: &Part| match fs.rename(&part.path, &part.target) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(BackupError::Damaged(format!("{} was removed from it meanwhile", part.target.display())))
            }
            outcome => outcome.map_err(about(&part.target)),
        };
        fs.sync_together(&paths, &[])
            .map_err(about(&first.target))
            .and_then(|()| parts.iter().try_for_each(rename))
            .inspect_err(|_| paths.iter().for_each(|path| drop(fs.remove_file(path))))
    }
}
