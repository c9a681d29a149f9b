//! Back-ups of a running or stopped node, and restores.
//!
//! - `source`: selects files and blobs that are consistent with one metadata snapshot;
//! - `archive`: a full back-up in one file;
//! - `incremental`: numbered back-ups in a folder or a bucket (`location`), which share their blobs and their `sealed_files`;
//! - `restore`: fills a data directory so that no node starts on a partial restore;
//! - `bucket_snapshots`: the snapshots in the site's own bucket, which are back-ups without blobs.
//!
//! The work blocks, in the command's process or in the node's job. A running node is only asked for snapshots.

mod archive;
pub(crate) mod bucket_snapshots;
mod copying;
mod incremental;
mod location;
mod parts;
mod restore;
mod sealed_files;
mod source;

use std::io;
use std::path::{Path, PathBuf};

use protocol::io::{EntryKind, FileSystem};
use protocol::{Digest, Timestamp};
use serde::{Deserialize, Serialize};

use super::meta::MetaError;

pub use archive::take;
pub use incremental::{BackupStore, NumberedBackup, RestoreTarget, TakenBackup};
pub use location::{BackupIo, Location};
pub use restore::{check, restore};
pub use source::BackupSource;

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
    /// Blobs that were missing or damaged at the node already, or are so in a folder or bucket of back-ups.
    pub damaged: Vec<Digest>,
    /// Whether the node's key is in it; not in a bucket, nor when `storage.key` keeps the key elsewhere.
    pub has_node_key: bool,
    /// The images that the node listed without having all their layers. Each platform and signature counts as one.
    #[serde(default)]
    pub incomplete_images: u64,
}

/// The report on a back-up that was taken, checked or restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// The bucket to restore into is in use.
    #[error("{0} is not empty, and a restore overwrites nothing")]
    BucketNotEmpty(String),
    /// A request to a bucket failed.
    #[error("{0}: {1}")]
    Bucket(String, bucket::BucketError),
    /// A blob is only in the site's bucket, which the caller does not know.
    #[error("the node keeps blobs in a bucket, and storage.bucket is not set for this command")]
    NoBucket,
    /// The location holds something else than this site's back-ups.
    #[error("{0} holds {1}")]
    Foreign(String, &'static str),
    /// The location has no back-up, or none with the number.
    #[error("{0} has no such back-up")]
    NoBackup(String),
    /// Another process is removing files from the location.
    #[error("another process is removing old back-ups from {0}, or was killed at it in the last 15 minutes")]
    Busy(String),
    /// The work was asked to stop.
    #[error("it was stopped")]
    Stopped,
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
