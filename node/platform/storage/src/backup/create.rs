//! Takes a back-up: one metadata snapshot, and every blob that it references.
//!
//! The node keeps running, so it may collect a blob between the snapshot and the copy. Then a newer snapshot is taken,
//! which no longer references that blob, and only its new blobs are copied. The first snapshot with no missing blob
//! goes into the back-up. A blob that two snapshots reference and that was absent after both is lost at the node, and
//! is listed as damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, File, FileSystem};
use protocol::{Digest, Hasher, Timestamp};

use super::archive::ArchiveWriter;
use super::{
    BackupContents, BackupError, BackupHeader, BackupReport, Progress, about, archive, each_file, unless_absent,
};
use crate::audit::log::{Segment, segments};
use crate::blobs::files::{blob_path, tree_of};
use crate::layout::{InBackup, LOCK, METADATA};
use crate::meta::redb::{MetadataCopy, SnapshotFolder};
use crate::{identity, layout};

/// Maximum snapshots per back-up. Each round copies only the blobs added during the previous round.
const ROUNDS: usize = 20;

/// Most damaged blobs a back-up lists.
const MOST_DAMAGED: usize = 100_000;

/// The node that is backed up.
pub struct BackupSource<'a> {
    /// The disk.
    pub fs: &'a dyn FileSystem,
    /// Its data directory.
    pub data: &'a Path,
    /// Asks the node for a snapshot of its metadata. Not called when the node is stopped.
    pub snapshot: &'a dyn Fn() -> Result<(), String>,
}

/// Writes a back-up to `out`. A stopped node can't start meanwhile; a running one is unaffected.
///
/// # Errors
/// [`BackupError`]; the partial output has no checksum, so a restore rejects it.
pub fn take(
    source: &BackupSource<'_>,
    now: Timestamp,
    out: &mut dyn Write,
    progress: Progress<'_>,
) -> Result<BackupReport, BackupError> {
    if !source.has(Path::new(METADATA))? {
        return Err(BackupError::NoNode(source.data.to_owned()));
    }
    if source.has(&Path::new("earlier").join(METADATA))? {
        return Err(BackupError::Joining);
    }
    let lock = match source.fs.lock(&source.data.join(LOCK)) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
        outcome => Some(outcome.map_err(about(source.data))?),
    };
    let mut state = source.state(lock.is_none())?;
    let header = BackupHeader {
        format: archive::FORMAT,
        taken: now,
        written_by: env!("CARGO_PKG_VERSION").into(),
        metadata_format: state.metadata.format(),
        restored_by: archive::FIRST_READER.into(),
        served_by: state.metadata.first_reader().into(),
    };
    let mut archive = ArchiveWriter::begin(out, &header, progress)?;
    let mut copied = CopiedBlobs::default();
    for _ in 0..ROUNDS {
        if let Some(contents) = copied.add_missing(source, &state.metadata, &mut archive)? {
            for found in &state.files {
                archive.add(&found.name, (&*found.file, found.len), |_| ())?;
            }
            let key = identity::key_file(Path::new(""));
            let has_node_key = state.files.iter().any(|found| found.name == key);
            return archive.finish(BackupContents { has_node_key, ..contents });
        }
        // Frees the disk space of its temporary database.
        drop(state);
        state = source.state(lock.is_none())?;
        if state.metadata.format() != header.metadata_format {
            return Err(BackupError::NoSnapshot("it was upgraded during the back-up".into()));
        }
    }
    Err(BackupError::TooManyChanges(ROUNDS))
}

/// A file held open, so that its bytes stay readable if the node renames or removes it.
struct OpenFile {
    name: PathBuf,
    file: Arc<dyn File>,
    len: u64,
}

/// The node's state at one moment, without its blobs.
struct NodeState {
    metadata: MetadataCopy,
    files: Vec<OpenFile>,
}

impl BackupSource<'_> {
    fn has(&self, name: &Path) -> Result<bool, BackupError> {
        let path = self.data.join(name);
        Ok(self.fs.file_len(&path).map_err(about(&path))?.is_some())
    }

    /// Opens a file of the data directory by its whole path; `None` when it is not there.
    fn open(&self, path: &Path) -> Result<Option<OpenFile>, BackupError> {
        let Some(file) = unless_absent(self.fs.open(path, Access::Read)).map_err(about(path))? else { return Ok(None) };
        let name = path.strip_prefix(self.data).unwrap_or(path).to_owned();
        Ok(Some(OpenFile { name, len: file.len().map_err(about(path))?, file }))
    }

    /// Asks the node for a snapshot, and builds a database from it.
    fn snapshot_of(&self, live: OpenFile) -> Result<OpenFile, BackupError> {
        (self.snapshot)().map_err(BackupError::NoSnapshot)?;
        let dir = self.data.join("snapshots");
        let snapshot = SnapshotFolder::read(self.fs, &dir)?.newest()?;
        let snapshot = snapshot.ok_or_else(|| BackupError::NoSnapshot("its file is gone".into()))?;
        let file = snapshot.temporary_database(self.fs, &dir, live.len)?;
        Ok(OpenFile { name: live.name, len: file.len().map_err(about(&dir))?, file })
    }

    fn state(&self, is_running: bool) -> Result<NodeState, BackupError> {
        let live = self.open(&self.data.join(METADATA))?.ok_or_else(|| BackupError::NoNode(self.data.to_owned()))?;
        let found = if is_running { self.snapshot_of(live)? } else { live };
        // Read the log after the snapshot, so that it reaches at least the head anchored in the metadata.
        let mut files = self.audit_log()?;
        for (name, _) in layout::ENTRIES.iter().filter(|(_, in_backup)| *in_backup == InBackup::AsFound) {
            each_file(self.fs, &self.data.join(name), &mut |path| self.open(path).map(|file| files.extend(file)))?;
        }
        let metadata = MetadataCopy::open(Arc::clone(&found.file))?;
        files.push(found);
        Ok(NodeState { metadata, files })
    }

    /// Opens the files of the audit log. A purge starts a new file before it changes others, so an unchanged list of
    /// names means that the files are consistent.
    fn audit_log(&self) -> Result<Vec<OpenFile>, BackupError> {
        let folder = self.data.join("audit");
        let paths = || -> Result<Vec<PathBuf>, BackupError> {
            let found = segments(self.fs, &folder).map_err(about(&folder))?;
            Ok(found.iter().map(|segment| folder.join(Segment::name(segment.first))).collect())
        };
        for _ in 0..ROUNDS {
            let before = paths()?;
            let files = before.iter().filter_map(|path| self.open(path).transpose()).collect::<Result<_, _>>()?;
            if paths()? == before {
                return Ok(files);
            }
        }
        Err(BackupError::TooManyChanges(ROUNDS))
    }
}

/// The state of the blobs from all rounds so far.
#[derive(Default)]
struct CopiedBlobs {
    /// Blobs in the back-up, and whether each matches its digest.
    written: BTreeMap<Digest, bool>,
    /// Blobs that had no file, with their push time. A blob that was collected and pushed again has a different time.
    absent: BTreeSet<(Digest, Timestamp)>,
}

impl CopiedBlobs {
    /// Copies the referenced blobs that the back-up lacks. Returns `None` if a blob was gone and a newer snapshot is
    /// needed.
    fn add_missing(
        &mut self,
        source: &BackupSource<'_>,
        metadata: &MetadataCopy,
        archive: &mut ArchiveWriter<'_>,
    ) -> Result<Option<BackupContents>, BackupError> {
        let (mut contents, mut is_complete) = (BackupContents::default(), true);
        metadata.each_blob(|digest, row| {
            match self.copy(source, digest, archive)? {
                Some(true) => {
                    contents.blobs += 1;
                    contents.blob_bytes += row.size;
                }
                None if self.absent.insert((*digest, row.committed)) => is_complete = false,
                _ if contents.damaged.len() == MOST_DAMAGED => return Err(BackupError::TooMuchDamage(MOST_DAMAGED)),
                None | Some(false) => contents.damaged.push(*digest),
            }
            Ok(())
        })?;
        Ok(is_complete.then_some(contents))
    }

    /// Copies a blob with its tree, once. Returns whether it is intact, or `None` if it has no file.
    fn copy(
        &mut self,
        source: &BackupSource<'_>,
        digest: &Digest,
        archive: &mut ArchiveWriter<'_>,
    ) -> Result<Option<bool>, BackupError> {
        if let Some(is_whole) = self.written.get(digest) {
            return Ok(Some(*is_whole));
        }
        let path = blob_path(&source.data.join("blobs"), digest);
        // The tree first: it is removed after its blob.
        let tree = source.open(&tree_of(&path))?;
        let Some(blob) = source.open(&path)? else { return Ok(None) };
        let mut hasher = Hasher::new(digest.algorithm());
        archive.add(&blob.name, (&*blob.file, blob.len), |bytes| hasher.update(bytes))?;
        if let Some(tree) = tree {
            archive.add(&tree.name, (&*tree.file, tree.len), |_| ())?;
        }
        let is_whole = hasher.finish() == *digest;
        self.written.insert(*digest, is_whole);
        Ok(Some(is_whole))
    }
}
