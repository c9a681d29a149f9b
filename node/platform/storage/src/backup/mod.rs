//! Back-up of a running node's data directory to one file, and restore from that file.
//!
//! - `archive`: the file format;
//! - `take`: selects files that are consistent with one metadata snapshot;
//! - `restore`: verifies a back-up, and unpacks it so that no node starts on a partial restore.
//!
//! All of it runs in the command's process and blocks on the disk. A running node is only asked for snapshots.

mod archive;
mod create;
mod restore;

use std::io;
use std::path::{Path, PathBuf};

use protocol::io::{EntryKind, FileSystem};
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::meta::MetaError;

pub use create::{BackupSource, take};
pub use restore::{check, restore};

/// The header at the start of a back-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The format of the back-up file.
    pub format: u32,
    /// The start time. The back-up holds everything acknowledged before it.
    pub taken: Timestamp,
    /// The version of the program that wrote it.
    pub written_by: String,
    /// The format of the metadata in it.
    pub metadata_format: u32,
    /// The first version whose `restore` reads it.
    pub restored_by: String,
    /// The first version that serves the restored directory.
    pub served_by: String,
}

/// The summary at the end of a back-up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupContents {
    /// The number of intact layers, configurations and manifests that its metadata references.
    pub blobs: u64,
    /// Their bytes.
    pub blob_bytes: u64,
    /// Blobs that were missing or damaged at the node already.
    pub damaged: Vec<Digest>,
    /// Whether the node's key is in it; not when `storage.key` keeps the key elsewhere.
    pub has_node_key: bool,
}

/// The report on a back-up that was taken, checked or restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BackupReport {
    /// Its time and versions.
    #[serde(flatten)]
    pub header: BackupHeader,
    /// The summary of its contents.
    #[serde(flatten)]
    pub contents: BackupContents,
}

/// A callback that receives the number of bytes copied so far.
pub type Progress<'a> = &'a mut dyn FnMut(u64);

/// An error in taking or restoring a back-up.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// I/O on a file of the data directory failed.
    #[error("{}: {source}", path.display())]
    File {
        /// The path of the file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// I/O on the back-up file or pipe failed.
    #[error("the back-up can't be written: {0}")]
    Output(io::Error),
    /// Access to the metadata failed.
    #[error(transparent)]
    Meta(#[from] MetaError),
    /// There is nothing to back up.
    #[error("no node keeps its data in {}", .0.display())]
    NoNode(PathBuf),
    /// The running node gave no snapshot.
    #[error("the node took no snapshot of its metadata: {0}")]
    NoSnapshot(String),
    /// The node has content that its metadata does not name yet.
    #[error("the node is still bringing its earlier images into the mesh, and a back-up would miss them")]
    Joining,
    /// Every snapshot referenced something that was removed before it was copied.
    #[error("the node removed new content faster than it could be copied, {0} times in a row")]
    TooManyChanges(usize),
    /// More blobs are lost than a back-up can list.
    #[error("more than {0} blobs of the node are missing or damaged")]
    TooMuchDamage(usize),
    /// The file is not a back-up.
    #[error("this file was not written by `portolan backup`, or was compressed or encrypted since")]
    NotABackup,
    /// A back-up of a later version.
    #[error("this back-up needs Portolan {0} or later; this is {v}", v = env!("CARGO_PKG_VERSION"))]
    TooNew(String),
    /// A back-up that was cut short or changed.
    #[error("the back-up is damaged or incomplete: {0}")]
    Damaged(String),
    /// The directory to restore into is in use.
    #[error("{} is not empty, and a restore overwrites nothing", .0.display())]
    NotEmpty(PathBuf),
}

/// Attaches a path to an I/O error.
fn about(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |source| BackupError::File { path: path.to_owned(), source }
}

/// Visits the file `path`, or every file below the folder `path`. Does nothing if the path is absent.
fn each_file(
    fs: &dyn FileSystem,
    path: &Path,
    visit: &mut dyn FnMut(&Path) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let entries = match unless_absent(fs.list(path)) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => return visit(path),
        listed => listed.map_err(about(path))?.unwrap_or_default(),
    };
    let mut entries = entries.iter().filter(|entry| entry.kind != EntryKind::Other);
    entries.try_for_each(|entry| each_file(fs, &path.join(&entry.name), visit))
}

fn unless_absent<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}
