//! A disk that silently drops one kind of sync, to prove that the checks can fail. Everything else goes to the
//! underlying disk.

use std::path::Path;

use base::os::intercepted::{Call, Interceptor};

/// The kind of sync that the disk drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lie {
    /// The directories of blobs.
    BlobNames,
    /// The bytes of uploads.
    UploadBytes,
    /// The metadata file.
    Metadata,
    /// The files of the audit log.
    Audit,
}

impl Interceptor for Lie {
    fn skips_sync(&self, call: Call, path: &Path) -> bool {
        let (skipped, below) = match self {
            Self::BlobNames => (Call::SyncDir, "/data/blobs"),
            Self::UploadBytes => (Call::Sync, "/data/uploads"),
            Self::Metadata => (Call::Sync, "/data/meta.redb"),
            Self::Audit => (Call::Sync, "/data/audit"),
        };
        call == skipped && path.starts_with(below)
    }
}
