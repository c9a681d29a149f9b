//! Back-ups: a data directory as one file, taken while the node runs, and the directory made again from that file.
//!
//! - `archive`: the file's format;
//! - `take`: which files go in, so that they fit one snapshot of the metadata;
//! - `restore`: checking a back-up, and unpacking it so that no node starts on half of one.
//!
//! All of it runs in the command's process and blocks on the disk. A running node is only asked for snapshots.

mod archive;
mod restore;
mod take;

use std::io;
use std::path::{Path, PathBuf};

use protocol::seam::{EntryKind, FileSystem};
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::meta::MetaError;

pub use restore::{check, restore};
pub use take::{BackupSource, take};

/// What a back-up says of itself at its start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The format of the back-up file.
    pub format: u32,
    /// When it was begun: it holds all that was acknowledged before.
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

/// What a back-up says of itself at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupContents {
    /// Layers, configurations and manifests that its metadata names and that are whole.
    pub blobs: u64,
    /// Their bytes.
    pub blob_bytes: u64,
    /// Blobs that were missing or damaged at the node already.
    pub damaged: Vec<Digest>,
    /// Whether the node's key is in it; not when `storage.key` keeps the key elsewhere.
    pub has_node_key: bool,
}

/// What is told of a back-up that was taken, checked or restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct BackupReport {
    /// Its time and versions.
    #[serde(flatten)]
    pub header: BackupHeader,
    /// What it holds.
    #[serde(flatten)]
    pub contents: BackupContents,
}

/// Hears how many bytes were copied so far.
pub type Progress<'a> = &'a mut dyn FnMut(u64);

/// Why a back-up was not taken or not restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// A file of the data directory.
    #[error("{}: {source}", path.display())]
    File {
        /// Which.
        path: PathBuf,
        /// What the disk said.
        source: io::Error,
    },
    /// The back-up's own file or pipe.
    #[error("the back-up can't be written: {0}")]
    Output(io::Error),
    /// The metadata.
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
    /// Every snapshot named something that was gone before it was copied.
    #[error("the node removed new content faster than it could be copied, {0} times in a row")]
    TooManyChanges(usize),
    /// More blobs are lost than a back-up lists.
    #[error("more than {0} blobs of the node are missing or damaged")]
    TooMuchDamage(usize),
    /// Some other file.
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

/// Names the file that an error of the disk is about.
fn about(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |source| BackupError::File { path: path.to_owned(), source }
}

/// Visits the file `path`, or every file below the folder `path`; nothing when there is neither.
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
