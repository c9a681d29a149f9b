//! The folder of snapshots: which there are, which files each needs, and which files can go.
//!
//! | name | content |
//! |---|---|
//! | `meta-TIME.rows` | all rows |
//! | `meta-TIME-PARENT.rows` | the differences from the snapshot of the time `PARENT` |
//! | `meta-TIME.redb` | a whole database, as version 0.2 writes it |
//! | `meta-….part` | an unfinished file |

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use protocol::Timestamp;
use protocol::io::{Access, EntryKind, File, FileSystem};

use super::file::CheckedFile;
use super::restore::MetadataSnapshot;
use super::{check_room, disk};
use crate::meta::MetaError;
use crate::meta::redb::opening;

const PREFIX: &str = "meta-";
const ROWS: &str = ".rows";
const DATABASE: &str = ".redb";
const PART: &str = ".part";

#[derive(Debug)]
struct ListedFile {
    path: PathBuf,
    parent: Option<String>,
    is_database: bool,
}

/// The snapshots that a folder held when it was read.
#[derive(Debug)]
pub struct SnapshotFolder<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    /// By name, which is a time unless a user renamed the file.
    snapshots: BTreeMap<String, ListedFile>,
    parts: Vec<PathBuf>,
}

impl<'a> SnapshotFolder<'a> {
    /// Lists a folder.
    ///
    /// # Errors
    /// [`MetaError::Engine`] when it can't be read.
    pub fn read(fs: &'a dyn FileSystem, dir: &'a Path) -> Result<Self, MetaError> {
        let (mut snapshots, mut parts) = (BTreeMap::new(), Vec::new());
        for entry in fs.list(dir).map_err(|error| opening(dir, &error))? {
            let Some(rest) = entry.name.strip_prefix(PREFIX).filter(|_| entry.kind == EntryKind::File) else {
                continue;
            };
            let path = dir.join(&entry.name);
            if let Some(names) = rest.strip_suffix(ROWS) {
                let (name, parent) = names.split_once('-').map_or((names, None), |(name, of)| (name, Some(of.into())));
                snapshots.insert(name.to_owned(), ListedFile { path, parent, is_database: false });
            } else if let Some(name) = rest.strip_suffix(DATABASE) {
                snapshots.insert(name.to_owned(), ListedFile { path, parent: None, is_database: true });
            } else if rest.ends_with(PART) {
                parts.push(path);
            }
        }
        Ok(Self { fs, dir, snapshots, parts })
    }

    /// The snapshots that a node named, newest first.
    fn timed(&self) -> impl Iterator<Item = (Timestamp, &str)> {
        self.snapshots.keys().rev().filter_map(|name| {
            let time = Timestamp(name.parse().ok()?);
            (name_of(time) == *name).then_some((time, name.as_str()))
        })
    }

    /// The time of the newest snapshot.
    #[must_use]
    pub fn newest_time(&self) -> Option<Timestamp> {
        self.timed().next().map(|(time, _)| time)
    }

    /// The newest snapshot, checked.
    ///
    /// # Errors
    /// [`MetaError`] when it is damaged.
    pub fn newest(&self) -> Result<Option<MetadataSnapshot>, MetaError> {
        self.timed().next().map(|(_, name)| self.open(name)).transpose()
    }

    /// The newest snapshot that is intact and has a known format. Others are logged and skipped.
    #[must_use]
    pub fn newest_intact(&self) -> Option<MetadataSnapshot> {
        self.snapshots.keys().rev().find_map(|name| {
            self.open(name).inspect_err(|error| tracing::warn!(snapshot = name, %error, "a snapshot is unusable")).ok()
        })
    }

    fn open(&self, name: &str) -> Result<MetadataSnapshot, MetaError> {
        if let Some(ListedFile { path, is_database: true, .. }) = self.snapshots.get(name) {
            let file = self.fs.open(path, Access::Read).map_err(|error| opening(path, &error))?;
            return MetadataSnapshot::of_database(file);
        }
        let mut chain = Vec::new();
        self.check_chain(name, &mut chain)?;
        Ok(MetadataSnapshot::of_chain(chain))
    }

    /// The files of the newest snapshot up to the first damaged one, and whether that is all of them.
    pub(super) fn newest_chain(&self) -> (Vec<CheckedFile>, bool) {
        let mut chain = Vec::new();
        let newest = self.timed().next().filter(|(_, name)| !self.snapshots[*name].is_database);
        let checked = newest.map(|(_, name)| self.check_chain(name, &mut chain));
        if let Some(Err(error)) = &checked {
            tracing::warn!(%error, "the last snapshot is damaged: a new one replaces it");
        }
        (chain, matches!(checked, Some(Ok(()))))
    }

    /// Adds the files of a snapshot to `chain`, oldest first. A file whose parent is missing fails its checksum.
    fn check_chain(&self, name: &str, chain: &mut Vec<CheckedFile>) -> Result<(), MetaError> {
        for (name, ListedFile { path, .. }) in self.lineage(name).into_iter().rev() {
            let file = self.fs.open(path, Access::Read);
            let file = file.and_then(|file| CheckedFile::check(name.clone(), file, chain.last()));
            chain.push(file.map_err(|error| opening(path, &error))?);
        }
        Ok(())
    }

    /// A snapshot's file, its parent's, and so on.
    fn lineage(&self, name: &str) -> Vec<(&String, &ListedFile)> {
        std::iter::successors(self.snapshots.get_key_value(name), |(name, file)| {
            self.snapshots.get_key_value(file.parent.as_ref().filter(|parent| parent < name)?)
        })
        .collect()
    }

    /// The path of a new snapshot. It sorts after all others, also when the clock went back.
    pub(super) fn next_path(&self, now: Timestamp, parent: Option<&CheckedFile>) -> PathBuf {
        let time = self.newest_time().map_or(now, |newest| now.max(Timestamp(newest.0.saturating_add(1))));
        let parent = parent.map(|parent| format!("-{}", parent.name)).unwrap_or_default();
        self.dir.join(format!("{PREFIX}{}{parent}{ROWS}", name_of(time)))
    }

    /// The path of an unfinished file. If a crash leaves it behind, the next snapshot removes it.
    pub(super) fn part_path(dir: &Path, name: &str) -> PathBuf {
        dir.join(format!("{PREFIX}{name}{PART}"))
    }

    /// Creates a file without a name, if the disk has room for `len` more bytes.
    pub(crate) fn temporary_file(fs: &dyn FileSystem, dir: &Path, len: u64) -> Result<Arc<dyn File>, MetaError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        check_room(fs, dir, len).map_err(disk)?;
        let path =
            Self::part_path(dir, &format!("backup-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed)));
        let file = fs.open(&path, Access::CreateNew).map_err(|error| opening(&path, &error))?;
        remove(fs, &path)?;
        Ok(file)
    }

    pub(super) fn remove_parts(&self) -> Result<(), MetaError> {
        self.parts.iter().try_for_each(|path| remove(self.fs, path))
    }

    /// Removes the files that none of the newest `keep` snapshots needs. At least one snapshot stays.
    pub(super) fn prune(&self, keep: usize) -> Result<(), MetaError> {
        let needed = self.timed().take(keep.max(1)).flat_map(|(_, name)| self.lineage(name));
        let needed: BTreeSet<&str> = needed.map(|(name, _)| name.as_str()).collect();
        let mut surplus = self.timed().filter(|(_, name)| !needed.contains(name));
        surplus.try_for_each(|(_, name)| remove(self.fs, &self.snapshots[name].path))
    }
}

fn name_of(time: Timestamp) -> String {
    format!("{:020}", time.0)
}

/// Removes a file, unless another process was faster.
fn remove(fs: &dyn FileSystem, path: &Path) -> Result<(), MetaError> {
    match fs.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(opening(path, &error)),
        Ok(()) | Err(_) => Ok(()),
    }
}
