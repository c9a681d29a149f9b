//! Verifies a back-up and restores a data directory from it.
//!
//! The metadata file is created first, and has a temporary name until everything is verified and durable. So after a
//! crash no node starts on the directory, and the next restore knows that it may remove all files in it.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, File, FileSystem};

use super::archive::Unpack;
use super::{BackupError, BackupReport, Progress, about, archive, each_file, unless_absent};
use crate::blobs::files::{blob_path, tree_of};
use crate::layout;
use crate::layout::{InBackup, LOCK, METADATA, OF_THE_DISK, UNFINISHED_RESTORE};
use crate::meta::redb::{CopiedBlob, MetadataCopy, forget_bucket, mark_as_restored};

/// The most files that wait for one sync, which bounds the memory for their paths.
const MAX_UNSYNCED: usize = 65_536;

/// Reads a whole back-up and compares it with its checksum. Writes nothing.
pub fn check(input: &mut dyn Read, progress: Progress<'_>) -> Result<BackupReport, BackupError> {
    archive::read(input, None, progress)
}

/// Restores a back-up into `data`, which must be empty or absent.
///
/// # Errors
/// [`BackupError`]; once anything was unpacked, no node starts on the directory until a restore succeeds or the
/// directory is removed.
pub fn restore(
    fs: &dyn FileSystem,
    data: &Path,
    input: &mut dyn Read,
    progress: Progress<'_>,
) -> Result<BackupReport, BackupError> {
    fill_directory(fs, data, |metadata| {
        let metadata = Arc::clone(metadata);
        Target { fs, data, metadata, open: None, unsynced: Vec::new(), folders: BTreeSet::new() }.fill(input, progress)
    })
}

/// Locks an empty directory, lets `fill` write the metadata file and all others durably, and then completes the restore.
pub(super) fn fill_directory<T>(
    fs: &dyn FileSystem,
    data: &Path,
    fill: impl FnOnce(&Arc<dyn File>) -> Result<T, BackupError>,
) -> Result<T, BackupError> {
    refuse_unless_free(fs, data)?;
    fs.create_dir_all(data).map_err(about(data))?;
    let _lock = match fs.lock(&data.join(LOCK)) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Err(BackupError::NotEmpty(data.to_owned())),
        outcome => outcome.map_err(about(data))?,
    };
    // Check again, now that the directory is locked.
    let was_begun = refuse_unless_free(fs, data)?;
    let unfinished = data.join(UNFINISHED_RESTORE);
    let metadata = fs.open(&unfinished, Access::Create).map_err(about(&unfinished))?;
    clear(fs, data, &*metadata)?;
    let report = fill(&metadata).inspect_err(|error| {
        // Free the space if possible. The next restore removes the rest.
        drop(clear(fs, data, &*metadata));
        if !was_begun && matches!(error, BackupError::NotABackup | BackupError::TooNew(_)) {
            drop(fs.remove_file(&unfinished));
        }
    })?;
    mark_as_restored(metadata)?;
    fs.rename_no_replace(&unfinished, &data.join(METADATA)).map_err(about(data))?;
    let parent = data.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    [data, parent].iter().try_for_each(|folder| fs.sync_dir(folder).map_err(about(folder)))?;
    Ok(report)
}

/// Rejects a directory that is in use. Returns whether it holds an unfinished restore.
pub(super) fn refuse_unless_free(fs: &dyn FileSystem, data: &Path) -> Result<bool, BackupError> {
    let entries = unless_absent(fs.list(data)).map_err(about(data))?.unwrap_or_default();
    let names = || entries.iter().map(|entry| entry.name.as_str());
    let was_begun = names().any(|name| name == UNFINISHED_RESTORE) && !names().any(|name| name == METADATA);
    if was_begun || names().all(|name| name == LOCK || OF_THE_DISK.contains(&name)) {
        Ok(was_begun)
    } else {
        Err(BackupError::NotEmpty(data.to_owned()))
    }
}

/// Removes what a restore wrote.
fn clear(fs: &dyn FileSystem, data: &Path, metadata: &dyn File) -> Result<(), BackupError> {
    metadata.set_len(0).and_then(|()| fs.sync_dir(data)).map_err(about(data))?;
    for (name, _) in layout::ENTRIES.iter().filter(|(_, in_backup)| *in_backup != InBackup::LeftOut) {
        each_file(fs, &data.join(name), &mut |path| fs.remove_file(path).map_err(about(path)))?;
    }
    Ok(())
}

/// The directory into which a file is unpacked.
struct Target<'a> {
    fs: &'a dyn FileSystem,
    data: &'a Path,
    metadata: Arc<dyn File>,
    /// The file that is being written.
    open: Option<(PathBuf, Arc<dyn File>)>,
    /// The files that need a sync. The metadata is not among them, since its last change syncs it.
    unsynced: Vec<PathBuf>,
    /// Folders with new entries, which need a sync.
    folders: BTreeSet<PathBuf>,
}

impl Target<'_> {
    fn fill(&mut self, input: &mut dyn Read, progress: Progress<'_>) -> Result<BackupReport, BackupError> {
        let report = archive::read(input, Some(self), progress)?;
        self.close_file()?;
        let blobs = self.data.join("blobs");
        let damaged: BTreeSet<_> = report.contents.damaged.iter().collect();
        let check = |CopiedBlob { digest, row, .. }: &CopiedBlob| {
            let path = blob_path(&blobs, digest);
            if damaged.contains(digest) {
                // The node detects the missing blob, and gets it again from the next push or from another site.
                for path in [tree_of(&path), path] {
                    unless_absent(self.fs.remove_file(&path)).map_err(about(&path))?;
                }
            } else if self.fs.file_len(&path).map_err(about(&path))? != Some(row.size) {
                return Err(BackupError::Damaged(format!("it lacks the blob {digest}")));
            }
            Ok(())
        };
        MetadataCopy::open(Arc::clone(&self.metadata))?.each_blob_page(|page| page.iter().try_for_each(check))?;
        forget_bucket(Arc::clone(&self.metadata))?;
        let folders = Vec::from_iter(std::mem::take(&mut self.folders));
        self.sync(&folders)?;
        Ok(report)
    }

    /// Leaves the file that was written to the shared sync, or else syncs it.
    fn close_file(&mut self) -> Result<(), BackupError> {
        let Some((path, file)) = self.open.take().filter(|(_, file)| !Arc::ptr_eq(file, &self.metadata)) else {
            return Ok(());
        };
        if !self.fs.shares_syncs(&*file) {
            return file.sync().map_err(about(&path));
        }
        self.unsynced.push(path);
        Ok(())
    }

    fn sync(&mut self, folders: &[PathBuf]) -> Result<(), BackupError> {
        // The metadata was opened before any other file.
        let witness = Some(&*self.metadata);
        self.fs.sync_together(witness, &std::mem::take(&mut self.unsynced), folders).map_err(about(self.data))
    }
}

impl Unpack for Target<'_> {
    fn begin(&mut self, name: &Path) -> Result<(), BackupError> {
        self.close_file()?;
        if self.unsynced.len() == MAX_UNSYNCED {
            self.sync(&[])?;
        }
        for folder in name.ancestors().skip(1).map(|folder| self.data.join(folder)) {
            if self.folders.insert(folder.clone()) {
                self.fs.create_dir_all(&folder).map_err(about(&folder))?;
            }
        }
        let path = self.data.join(name);
        let file = if name == Path::new(METADATA) {
            Arc::clone(&self.metadata)
        } else {
            self.fs.open(&path, Access::CreateNew).map_err(about(&path))?
        };
        self.open = Some((path, file));
        Ok(())
    }

    fn write(&mut self, bytes: &[u8], at: u64) -> Result<(), BackupError> {
        self.open.as_ref().map_or(Ok(()), |(path, file)| file.write_all_at(bytes, at).map_err(about(path)))
    }
}
