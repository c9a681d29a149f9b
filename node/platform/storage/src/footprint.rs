//! Disk usage of the parts of a data directory, except blobs, which the metadata counts.

use std::io;
use std::path::Path;

use protocol::io::{EntryKind, FileSystem};

use crate::layout::METADATA;

/// Lengths of files, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// The database.
    pub metadata: u64,
    /// Its snapshots.
    pub snapshots: u64,
    /// Unfinished uploads and downloads.
    pub uploads: u64,
    /// The audit log.
    pub audit: u64,
    /// Collected blobs.
    pub trash: u64,
}

impl Footprint {
    pub(crate) fn measure(fs: &dyn FileSystem, data: &Path) -> io::Result<Self> {
        let folder = |name| match fs.list(&data.join(name)) {
            Ok(entries) => Ok(entries.iter().filter(|it| it.kind == EntryKind::File).map(|it| it.len).sum()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
            Err(error) => Err(error),
        };
        Ok(Self {
            metadata: fs.file_len(&data.join(METADATA))?.unwrap_or_default(),
            snapshots: folder("snapshots")?,
            uploads: folder("uploads")?,
            audit: folder("audit")?,
            trash: folder("trash")?,
        })
    }
}
