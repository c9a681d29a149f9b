//! Selects the content of a back-up: one metadata snapshot, and every blob that it references.
//!
//! The node keeps running, so it may collect a blob between the snapshot and the copy. Then a newer snapshot is taken,
//! which no longer references that blob, and only its new blobs are copied. The first snapshot with no missing blob
//! goes into the back-up. A blob that two snapshots reference and that was absent after both is lost at the node, and
//! is listed as damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use protocol::io::{Access, File, FileSystem};
use protocol::{Digest, Timestamp};

use super::copying::{BlobCheck, append_to, read_file};
use super::{BackupContents, BackupError, BackupHeader, Location, about, archive, each_file, unless_absent};
use crate::audit::log::{Segment, segments};
use crate::blobs::files::blob_path;
use crate::disk_space::SNAPSHOT_LEAVES;
use crate::layout::{InBackup, LOCK, METADATA};
use crate::meta::redb::{CopiedBlob, CopiedTables, MetadataCopy, SnapshotFolder};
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
    /// The bucket with its blobs, if it has one.
    pub bucket: Option<&'a Location>,
}

/// A file held open, so that its bytes stay readable if the node renames or removes it.
pub(super) struct OpenFile {
    pub(super) name: PathBuf,
    pub(super) file: Arc<dyn File>,
    pub(super) len: u64,
}

/// The node's state at one moment, without its blobs.
pub(super) struct NodeState {
    pub(super) metadata: MetadataCopy,
    /// The metadata as a database, with the rows of at least `tables`.
    pub(super) database: OpenFile,
    tables: CopiedTables,
    /// The metadata in the form that changes least: the files of a snapshot, or a stopped node's database.
    pub(super) metadata_files: Vec<Arc<dyn File>>,
    /// The audit log, the identity and the other small files.
    pub(super) files: Vec<OpenFile>,
    /// Keeps a stopped node from starting.
    lock: Option<Arc<dyn File>>,
}

impl NodeState {
    pub(super) fn header(&self, taken: Timestamp) -> BackupHeader {
        BackupHeader {
            format: archive::FORMAT,
            taken,
            written_by: env!("CARGO_PKG_VERSION").into(),
            metadata_format: self.metadata.format(),
            restored_by: archive::FIRST_READER.into(),
            served_by: self.metadata.first_reader().into(),
        }
    }

    pub(super) fn node_key(&self) -> Option<&OpenFile> {
        self.files.iter().find(|found| found.name == identity::key_file(Path::new("")))
    }
}

/// The condition in which a blob was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Intact,
    Damaged,
    Absent,
}

impl<'a> BackupSource<'a> {
    pub(super) const fn directory(&self) -> DataDirectory<'a> {
        DataDirectory { fs: self.fs, data: self.data, bucket: self.bucket }
    }

    /// Captures the state for the first round.
    pub(super) fn begin(&self, tables: CopiedTables) -> Result<NodeState, BackupError> {
        if self.directory().open(&self.data.join(METADATA))?.is_none() {
            return Err(BackupError::NoNode(self.data.to_owned()));
        }
        if self.directory().open(&self.data.join("earlier").join(METADATA))?.is_some() {
            return Err(BackupError::Joining);
        }
        match self.fs.lock(&self.data.join(LOCK)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.state(tables, None),
            outcome => self.state(tables, Some(outcome.map_err(about(self.data))?)),
        }
    }

    fn state(&self, tables: CopiedTables, lock: Option<Arc<dyn File>>) -> Result<NodeState, BackupError> {
        let live = self.directory().open(&self.data.join(METADATA))?;
        let mut database = live.ok_or_else(|| BackupError::NoNode(self.data.to_owned()))?;
        let mut metadata_files = vec![Arc::clone(&database.file)];
        if lock.is_none() {
            (self.snapshot)().map_err(|mut cause| {
                if self.fs.space(self.data).is_ok_and(|space| space.available < database.len + SNAPSHOT_LEAVES) {
                    cause +=
                        &format!("; a snapshot must leave {} MiB free on the node's own disk", SNAPSHOT_LEAVES >> 20);
                }
                BackupError::NoSnapshot(cause)
            })?;
            let dir = self.data.join("snapshots");
            let snapshot = SnapshotFolder::read(self.fs, &dir)?.newest()?;
            let snapshot = snapshot.ok_or_else(|| BackupError::NoSnapshot("its file is gone".into()))?;
            database.file = snapshot.temporary_database(self.fs, &dir, database.len, tables)?;
            database.len = database.file.len().map_err(about(&dir))?;
            metadata_files = snapshot.files();
        }
        let files = self.directory().files()?;
        Ok(NodeState {
            metadata: MetadataCopy::open(Arc::clone(&database.file))?,
            database,
            tables,
            metadata_files,
            files,
            lock,
        })
    }

    /// Passes batches of blobs to `copy`, until it has seen all blobs of one state. Returns that state.
    pub(super) fn copy_blobs(
        &self,
        mut state: NodeState,
        mut copy: impl FnMut(&[CopiedBlob]) -> Result<Vec<Condition>, BackupError>,
    ) -> Result<(NodeState, BackupContents), BackupError> {
        // A round does not list its intact blobs, unless another round follows.
        let (mut copied, mut faulty) = (BTreeSet::<Digest>::new(), BTreeMap::<Digest, Condition>::new());
        // A blob that was collected and pushed again has a different time, and one that was moved a different object.
        let mut absent: BTreeSet<(Digest, Timestamp, Option<String>)> = BTreeSet::new();
        for _ in 0..ROUNDS {
            let (mut contents, mut is_complete) = (BackupContents::default(), true);
            state.metadata.each_blob_page(|page| {
                let is_new = |blob: &&CopiedBlob| match faulty.get(&blob.digest) {
                    Some(condition) => *condition == Condition::Absent,
                    None => !copied.contains(&blob.digest),
                };
                let new: Vec<_> = page.iter().filter(is_new).cloned().collect();
                for (blob, condition) in new.iter().zip(copy(&new)?) {
                    if condition == Condition::Intact {
                        faulty.remove(&blob.digest);
                    } else {
                        faulty.insert(blob.digest, condition);
                    }
                }
                for blob @ CopiedBlob { digest, row, .. } in page {
                    match faulty.get(digest) {
                        None => {
                            contents.blobs += 1;
                            contents.blob_bytes += row.size;
                        }
                        Some(Condition::Absent) if absent.insert((*digest, row.committed, blob.object_name())) => {
                            is_complete = false
                        }
                        _ if contents.damaged.len() == MOST_DAMAGED => {
                            return Err(BackupError::TooMuchDamage(MOST_DAMAGED));
                        }
                        Some(_) => contents.damaged.push(*digest),
                    }
                }
                Ok(())
            })?;
            if is_complete {
                contents.has_node_key = state.node_key().is_some();
                contents.incomplete_images = state.metadata.incomplete_manifests()?;
                return Ok((state, contents));
            }
            state.metadata.each_blob_page(|page| {
                copied.extend(page.iter().map(|blob| blob.digest));
                Ok::<_, BackupError>(())
            })?;
            let (lock, format, tables) = (state.lock.take(), state.metadata.format(), state.tables);
            // Frees the disk space of its temporary database.
            drop(state);
            state = self.state(tables, lock)?;
            if state.metadata.format() != format {
                return Err(BackupError::NoSnapshot("it was upgraded during the back-up".into()));
            }
        }
        Err(BackupError::TooManyChanges(ROUNDS))
    }
}

/// Read access to a node's files and blobs, from any thread.
#[derive(Clone, Copy)]
pub(super) struct DataDirectory<'a> {
    pub(super) fs: &'a dyn FileSystem,
    pub(super) data: &'a Path,
    pub(super) bucket: Option<&'a Location>,
}

impl DataDirectory<'_> {
    /// Opens a file of the data directory by its whole path; `None` when it is not there.
    pub(super) fn open(&self, path: &Path) -> Result<Option<OpenFile>, BackupError> {
        let Some(file) = unless_absent(self.fs.open(path, Access::Read)).map_err(about(path))? else { return Ok(None) };
        let name = path.strip_prefix(self.data).unwrap_or(path).to_owned();
        Ok(Some(OpenFile { name, len: file.len().map_err(about(path))?, file }))
    }

    /// Opens all files but metadata and blobs. Call it after the snapshot, so that the audit log reaches at least the head
    /// that the metadata anchors.
    pub(super) fn files(&self) -> Result<Vec<OpenFile>, BackupError> {
        let mut files = self.audit_log()?;
        for (name, _) in layout::ENTRIES.iter().filter(|(_, in_backup)| *in_backup == InBackup::AsFound) {
            each_file(self.fs, &self.data.join(name), &mut |path| self.open(path).map(|file| files.extend(file)))?;
        }
        Ok(files)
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

    /// Passes a verified file with a blob, and its tree, to `copy`: from the disk, or else from the bucket.
    pub(super) fn with_blob(
        &self,
        blob: &CopiedBlob,
        copy: impl FnOnce(Arc<dyn File>, Vec<u8>) -> Result<(), BackupError>,
    ) -> Result<Condition, BackupError> {
        let mut condition = Condition::Absent;
        if let Some(local) = self.open(&blob_path(&self.data.join("blobs"), &blob.digest))? {
            let mut check = BlobCheck::new(blob.digest);
            read_file(&local.name, &*local.file, local.len, &mut |bytes| {
                check.add(bytes);
                Ok(())
            })?;
            if let Some(tree) = check.finish() {
                return copy(local.file, tree).map(|()| Condition::Intact);
            }
            condition = Condition::Damaged;
        }
        let Some(object) = &blob.object_name() else { return Ok(condition) };
        let (bucket, dir) = (self.bucket.ok_or(BackupError::NoBucket)?, self.data.join("snapshots"));
        let file = SnapshotFolder::temporary_file(self.fs, &dir, blob.row.size)?;
        let read = bucket.read_blob(object, blob.digest, blob.row.size, &mut append_to(&dir, &*file))?;
        read.map_or_else(Ok, |tree| copy(file, tree).map(|()| Condition::Intact))
    }
}
