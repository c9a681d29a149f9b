//! The contract of the blob engines.
//!
//! A blob is immutable and named by its digest. The only way to add one is [`BlobStore::commit`] with a [`StagedBlob`],
//! which exists only once its bytes were hashed, verified and synced ([`crate::uploads`]).
//!
//! Engines: [`files`] (the default) and [`memory`]; [`contract`] tests both. The caller ([`crate::Store`]) holds the
//! digest's lock around `commit` and `remove`, so neither races the other.

pub mod contract;
pub mod files;
mod handles;
pub mod memory;
pub mod object;

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;

use protocol::Digest;
use protocol::io::File;

pub use crate::uploads::StagedBlob;

/// The boxed future that a blob engine returns.
pub type BlobFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, BlobStoreError>> + Send + 'a>>;

/// An error from a blob engine.
#[derive(Debug, thiserror::Error)]
pub enum BlobStoreError {
    /// The store is read-only because a sync failed.
    #[error("the store is read-only: {0}")]
    ReadOnly(String),
    /// The disk is full.
    #[error("no room left on the disk")]
    Full,
    /// The disk failed in another way.
    #[error("the disk failed: {0}")]
    Io(#[from] io::Error),
    /// The bucket failed, or is not the right one.
    #[error("{0}")]
    Bucket(String),
}

/// An open blob. Stays readable when the blob is removed meanwhile.
#[derive(Clone, Debug)]
pub struct OpenBlob {
    /// Its bytes.
    pub file: Arc<dyn File>,
    /// Its length.
    pub size: u64,
}

/// A blob in the quarantine.
#[derive(Clone, Debug)]
pub struct DamagedBlob {
    /// Its bytes.
    pub data: Arc<dyn File>,
    /// Its tree, if it has one.
    pub tree: Option<Arc<dyn File>>,
}

/// A blob found by [`BlobStore::list`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Listed {
    /// Its digest.
    pub digest: Digest,
    /// Its length.
    pub size: u64,
}

/// Statistics of the trash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Trash {
    /// Blobs.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The time at which the last blob was moved there.
    pub newest: Option<protocol::Timestamp>,
}

impl Trash {
    pub(crate) fn add(&mut self, time: protocol::Timestamp, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
        self.newest = self.newest.max(Some(time));
    }
}

/// The contract of a blob engine.
pub trait BlobStore: Debug + Send + Sync + 'static {
    /// Commits staged bytes under their digest. On return, the blob survives a power cut. If `replace` is false, an
    /// existing blob of the same length is kept and the staged bytes are dropped. If true, the existing blob is
    /// replaced (it is damaged or untrusted).
    fn commit(&self, staged: StagedBlob, replace: bool) -> BlobFuture<'_, ()>;

    /// Opens a blob; `None` when there is none of that name. Does not block on the disk beyond the open itself.
    ///
    /// # Errors
    /// [`BlobStoreError::Io`] when the disk fails.
    fn open(&self, digest: &Digest) -> Result<Option<OpenBlob>, BlobStoreError>;

    /// Opens a blob, bypassing cached handles, for callers that check that the file exists and is intact.
    ///
    /// # Errors
    /// As [`BlobStore::open`].
    fn open_afresh(&self, digest: &Digest) -> Result<Option<OpenBlob>, BlobStoreError> {
        self.open(digest)
    }

    /// Opens the tree over a blob ([`protocol::tree`]); `None` when there is no such blob, or it has one group alone and so
    /// no tree.
    ///
    /// # Errors
    /// [`BlobStoreError::Io`] when the disk fails.
    fn open_tree(&self, digest: &Digest) -> Result<Option<OpenBlob>, BlobStoreError>;

    /// Writes nodes at their offsets into the tree of a blob, unless the blob is gone. Only for a store that keeps trees.
    fn patch_tree(&self, _digest: Digest, _patches: Vec<(u64, Vec<u8>)>) -> BlobFuture<'_, ()> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Moves a blob to the trash, where a commit of the same digest does not see it. Returns whether it existed.
    fn remove<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool>;

    /// Deletes a blob permanently, for content that can be fetched again. Returns whether it existed.
    fn discard<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool>;

    /// Moves a damaged blob to the quarantine for inspection. Returns whether it existed.
    fn quarantine<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool>;

    /// Opens a blob in the quarantine; `None` when there is none, or the engine does not give damaged bytes back.
    ///
    /// # Errors
    /// [`BlobStoreError::Io`] when the disk fails.
    fn open_damaged(&self, _digest: &Digest) -> Result<Option<DamagedBlob>, BlobStoreError> {
        Ok(None)
    }

    /// The blobs of which bytes or a tree are in the quarantine.
    fn list_damaged(&self) -> BlobFuture<'_, Vec<Digest>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    /// Restores the newest copy of a digest from the trash, replacing any existing blob. On return, it survives a power
    /// cut. Returns whether there was a copy. The caller must verify the bytes. Used by a rebuild, whose rows may
    /// predate a garbage collection.
    fn revive<'a>(&'a self, digest: &'a Digest) -> BlobFuture<'a, bool>;

    /// Unlinks what has been in the trash since before `before`; returns number and bytes.
    fn empty_trash(&self, before: protocol::Timestamp) -> BlobFuture<'_, (u64, u64)>;

    /// Returns statistics of the trash.
    fn in_trash(&self) -> BlobFuture<'_, Trash>;

    /// Lists up to `limit` blobs after `after`, in digest order, and whether more follow. Listed blobs survive a power
    /// cut (unless the store is read-only): a file may be left from an unacknowledged commit, and a rebuild points rows
    /// at it.
    fn list(&self, after: Option<Digest>, limit: usize) -> BlobFuture<'_, (Vec<Listed>, bool)>;
}
