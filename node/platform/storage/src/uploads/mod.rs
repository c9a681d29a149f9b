//! Upload sessions: blobs that are still being received.
//!
//! A session is a file `uploads/<id>`, its tree `uploads/<id>.tree`, and a sidecar `uploads/<id>.session` with its
//! owner and checksum. The sidecar is extended or replaced after each PATCH and at checkpoints within a long one, so
//! a session survives kill -9: after a restart it reports the last checkpoint, never more. A power cut may lose a
//! session.
//!
//! [`StagedBlob`] proves that a file's bytes match a digest and are synced. Only this module creates one, and
//! [`crate::blobs::BlobStore::commit`] accepts nothing else.

mod buffers;
mod file;
mod record;
mod session;
mod table;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod write_behind;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::workers::{LostTask, TaskScope};
use protocol::io::{Access, Clock, Entropy, File, FileSystem};
use protocol::{ContentRoot, Digest};

use super::{DiskSpace, Health};
use file::UploadFile;
use table::{Claim, Claimed, Home, Registered};

pub use session::{NewUpload, SessionInfo, UploadId, UploadIdError};
pub use writer::Writer;

/// Bytes that were hashed, verified against the expected digest and synced, but not yet committed.
///
/// It owns the files. Dropping it returns its session to the state before the last request, or removes the files if it
/// has no session.
#[derive(Debug)]
pub struct StagedBlob {
    path: PathBuf,
    tree: Option<PathBuf>,
    digest: Digest,
    size: u64,
    root: ContentRoot,
    claim: Claim,
    pub(crate) early: Option<Box<EarlyUpload>>,
}

/// An object whose parts go to the bucket while the client still sends.
#[derive(Debug)]
pub(crate) struct EarlyUpload {
    pub(crate) digest: Digest,
    pub(crate) object: crate::blobs::object::StoredObject,
    pub(crate) parts: bucket::PartUpload,
}

impl StagedBlob {
    /// The digest the bytes have.
    #[must_use]
    pub const fn digest(&self) -> &Digest {
        &self.digest
    }

    /// The size in bytes.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Their BLAKE3 root.
    #[must_use]
    pub const fn root(&self) -> ContentRoot {
        self.root
    }

    /// The path of the staged file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The tree beside them, when the blob is larger than one group.
    pub(crate) fn tree(&self) -> Option<&Path> {
        self.tree.as_deref()
    }

    /// Opens the bytes for reading.
    pub fn open(&self) -> io::Result<Arc<dyn File>> {
        self.claim.home.fs.open(&self.path, Access::Read)
    }

    /// Ends the session after its files were renamed. Blocks on the disk.
    pub(crate) fn taken(self) {
        self.claim.forget();
    }

    /// Ends the session and removes its files. Blocks on the disk.
    pub(crate) fn discard(self) {
        self.claim.discard();
    }
}

/// An error in staging an upload.
#[derive(Debug, thiserror::Error)]
pub enum StagingError {
    /// No such session, or it expired.
    #[error("there is no such upload session; it may have expired: start a new one")]
    Unknown,
    /// Another request is writing to it.
    #[error("another request is writing to this upload session")]
    Busy,
    /// As many sessions as the limits allow are open, or the running ones exceed their project's quota.
    #[error(
        "too many upload sessions are open ({limit}), or together they exceed the project's quota: finish or \
         cancel some, or ask an administrator for a larger quota"
    )]
    TooMany {
        /// The limit that was reached.
        limit: u64,
    },
    /// More bytes than one blob may have.
    #[error("a blob may have at most {limit} bytes here")]
    TooLarge {
        /// The limit that was exceeded.
        limit: u64,
    },
    /// The bytes don't match the digest that the client gave. The session stays, so the client can give the right
    /// digest or cancel.
    #[error("the bytes received have the digest {actual}, not {expected}")]
    DigestMismatch {
        /// The digest that the client gave.
        expected: Digest,
        /// The computed digest.
        actual: Digest,
    },
    /// The disk is full, or past the mark at which uploads are refused. Other uploads are not affected.
    #[error("there is no room for uploads: {0}")]
    Full(String),
    /// The store is read-only.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The disk failed in another way; this upload only.
    #[error("the disk failed: {0}")]
    Io(#[from] io::Error),
}

impl StagingError {
    /// Maps a write error to an upload error.
    fn disk(error: io::Error) -> Self {
        match error.kind() {
            kind if is_full(kind) => Self::Full(error.to_string()),
            _ => Self::Io(error),
        }
    }
}

/// Whether a write failed for lack of space.
pub(crate) const fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

impl From<LostTask> for StagingError {
    fn from(lost: LostTask) -> Self {
        Self::Io(io::Error::other(lost))
    }
}

/// Bounds on uploads.
#[derive(Clone, Copy, Debug)]
pub struct UploadLimits {
    /// Largest blob.
    pub max_blob: u64,
    /// Sessions, all together.
    pub sessions: u64,
    /// Sessions of one principal. At this limit a new one evicts the longest abandoned empty one.
    pub per_principal: u64,
    /// The idle timeout of a session.
    pub idle: Duration,
    /// The maximum age of a session.
    pub age: Duration,
}

/// The parameters of [`Uploads::recover`].
#[derive(Debug)]
pub struct OpenUploads {
    /// The local disk.
    pub fs: Arc<dyn FileSystem>,
    /// The directory for sessions, on the file system of the blobs.
    pub dir: PathBuf,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of session ids.
    pub entropy: Arc<dyn Entropy>,
    /// Owner of the blocking work.
    pub scope: TaskScope,
    /// Whether the store may be written to.
    pub health: Health,
    /// Disk space admission.
    pub room: DiskSpace,
    /// Bounds.
    pub limits: UploadLimits,
}

/// All upload sessions of this node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Uploads(Arc<Home>);

impl Uploads {
    /// Recovers the sessions of an earlier process, and removes files that no session needs. Blocks on the disk.
    pub fn recover(open: OpenUploads) -> io::Result<Self> {
        Ok(Self(Arc::new(Home::open(open)?)))
    }

    /// The number of open sessions, including single-request ones.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.count()
    }

    /// The sessions of clients, in one project or in all, each with its idle time unless it has a writer.
    #[must_use]
    pub fn pushes(&self, of: Option<&protocol::ProjectName>) -> Vec<(SessionInfo, Option<Duration>)> {
        self.0.pushes(of)
    }

    /// Checks that there is space to continue. Called again before bytes leave their session.
    ///
    /// # Errors
    /// [`StagingError::Full`], [`StagingError::ReadOnly`].
    pub fn admit(&self) -> Result<(), StagingError> {
        self.0.check_room()
    }

    /// Begins a session. On return its sidecar is written, and the files of any session evicted for it are gone.
    ///
    /// # Errors
    /// [`StagingError::TooMany`], [`StagingError::Full`], [`StagingError::ReadOnly`], [`StagingError::Io`].
    pub async fn begin(&self, begin: NewUpload) -> Result<SessionInfo, StagingError> {
        let Registered { claim, record, given_up } = self.0.register(begin, false)?;
        let work = move || {
            if let Some(forgotten) = given_up {
                forgotten.discard();
            }
            match claim.home.write_sidecar(&record, None) {
                Ok(()) => Ok(record.info.clone()),
                Err(error) => {
                    claim.discard();
                    Err(error)
                }
            }
        };
        self.0.blocking("begin upload", work).await
    }

    /// A session begun, written and finished in one request: no sidecar, nothing left when it is dropped unfinished.
    ///
    /// # Errors
    /// As [`Uploads::begin`].
    pub async fn begin_once(&self, begin: NewUpload) -> Result<Writer, StagingError> {
        let Registered { claim, record, given_up } = self.0.register(begin, true)?;
        if let Some(forgotten) = given_up {
            self.discard("give up forgotten upload", forgotten).await?;
        }
        Ok(Writer::new(claim, record))
    }

    /// As [`Uploads::begin_once`], outside the limits on sessions: for a caller that stages many blobs, and bounds them.
    ///
    /// # Errors
    /// [`StagingError::Full`], [`StagingError::ReadOnly`].
    pub fn begin_unlisted(&self, algorithm: protocol::digest::Algorithm) -> Result<Writer, StagingError> {
        self.0.check_room()?;
        let (claim, record) = self.0.loose(algorithm)?;
        Ok(Writer::new(claim, record))
    }

    /// Creates an empty file without a name, whose space is freed when it is closed. Blocks on the disk.
    pub fn temporary(&self) -> io::Result<Arc<dyn File>> {
        let path = self.0.data_path(&self.0.new_id());
        let file = self.0.fs.open(&path, Access::CreateNew)?;
        self.0.fs.remove_file(&path).map(|()| file)
    }

    /// See [`DiskSpace::spare`].
    #[must_use]
    pub fn spare(&self) -> u64 {
        self.0.room.spare()
    }

    /// Resumes this principal's most advanced session, or begins one.
    ///
    /// # Errors
    /// As [`Uploads::begin`].
    pub async fn take_up(&self, begin: NewUpload) -> Result<Writer, StagingError> {
        while let Some(id) = self.0.furthest(&begin.principal) {
            // If it was claimed or removed meanwhile, try the next one, or begin a new one.
            if let Ok(writer) = self.open(&id).await {
                return Ok(writer);
            }
        }
        let id = self.begin(begin).await?.id;
        self.open(&id).await
    }

    /// Returns a session's progress.
    ///
    /// # Errors
    /// [`StagingError::Unknown`].
    #[expect(clippy::unused_async, reason = "whether it waits for the disk is this room's business")]
    pub async fn info(&self, id: &UploadId) -> Result<SessionInfo, StagingError> {
        self.0.info(id)
    }

    /// Opens a session for writing. If its last writer was dropped mid-write, waits until that releases it.
    ///
    /// # Errors
    /// [`StagingError::Unknown`]; [`StagingError::Busy`] while another writer has it.
    pub async fn open(&self, id: &UploadId) -> Result<Writer, StagingError> {
        let (claim, record) = self.claim(id, false).await?;
        Ok(Writer::new(claim, record))
    }

    async fn claim(&self, id: &UploadId, expired: bool) -> Result<(Claim, Arc<record::Record>), StagingError> {
        loop {
            let mut released = std::pin::pin!(self.0.released.notified());
            // Register before the check, so that a later release is not missed.
            released.as_mut().enable();
            match self.0.claim(id, expired)? {
                Claimed::Here(claim, record) => return Ok((claim, record)),
                Claimed::Draining => released.await,
            }
        }
    }

    /// Ends a session and removes its bytes.
    ///
    /// # Errors
    /// As [`Uploads::open`].
    pub async fn cancel(&self, id: &UploadId) -> Result<(), StagingError> {
        let (claim, _) = self.claim(id, false).await?;
        self.discard("cancel upload", claim).await
    }

    /// Cancels a session if it is empty.
    ///
    /// # Errors
    /// Those of [`Uploads::open`].
    pub async fn cancel_empty(&self, id: &UploadId) -> Result<(), StagingError> {
        let (claim, record) = self.claim(id, false).await?;
        if record.info.offset > 0 {
            return Ok(());
        }
        self.discard("cancel empty upload", claim).await
    }

    async fn discard(&self, name: &'static str, claim: Claim) -> Result<(), StagingError> {
        let work = move || {
            claim.discard();
            Ok(())
        };
        self.0.blocking(name, work).await
    }

    /// Stages bytes that are in memory already and whose digest the caller computed: checks it again, syncs.
    ///
    /// # Errors
    /// [`StagingError::DigestMismatch`] and those of the disk.
    pub async fn stage(&self, bytes: bytes::Bytes, digest: &Digest) -> Result<StagedBlob, StagingError> {
        self.0.check_room()?;
        let (claim, record) = self.0.loose(digest.algorithm())?;
        let digest = *digest;
        let work = move || {
            let mut upload_file = UploadFile::open(claim, record)?;
            upload_file.write(&bytes)?;
            upload_file.finish(&digest)
        };
        self.0.blocking("stage", work).await
    }

    /// Removes expired sessions and returns their number.
    ///
    /// # Errors
    /// [`StagingError::Io`] when the task was lost.
    pub async fn expire(&self) -> Result<u64, StagingError> {
        let mut given_up = 0;
        for id in self.0.expired() {
            // Taken by another call meanwhile: fine as well.
            let Ok((claim, _)) = self.claim(&id, true).await else { continue };
            self.discard("expire upload", claim).await?;
            given_up += 1;
        }
        Ok(given_up)
    }
}
