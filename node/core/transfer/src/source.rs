//! The interface between a download and the sources of its bytes.

use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use base::workers::slots::Tenant;
use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::slice::TreeNode;
use protocol::{ContentRoot, Digest, RepositoryName};

use crate::TransferTrail;

/// The future that a source returns.
pub type SourceFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, SourceError>> + Send + 'a>>;

/// The basis on which a repository is entitled to a blob. Requests for one digest share a download only if their basis
/// is the same. Otherwise someone who merely knows a digest could name it in their own manifest and get the bytes that
/// others are fetching.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetchBasis {
    /// A project of the mesh.
    Project(ScopeId),
    /// One repository of a project. No record shows that the manifest's author had the blob, so only a site that has it
    /// in this same repository serves it.
    Repository(ScopeId, RepositoryName),
    /// An upstream registry, by its local name.
    Upstream(Arc<str>),
}

/// Content to be fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedContent {
    /// The repository it will be part of.
    pub repository: RepositoryName,
    /// The scope of its project. If the name belongs to another project when the content arrives, it is not stored.
    /// `None`: whichever project has the name.
    pub project: Option<ScopeId>,
    /// Its digest.
    pub digest: Digest,
    /// Its length, if known.
    pub size: Option<u64>,
    /// Its content root, as the records claim.
    pub root: Option<ContentRoot>,
    /// The image it is part of. A site that has the image is likely to have this.
    pub image: Option<Digest>,
    /// The basis for fetching it.
    pub basis: FetchBasis,
}

impl WantedContent {
    /// Whether it is a single piece, like most manifests and configurations. It then waits for no layer.
    pub(crate) fn is_small(&self) -> bool {
        self.size.is_some_and(|size| size <= protocol::tree::GROUP as u64)
    }
}

/// The reason that a source did not deliver all of the content.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// It does not have the content, or does not offer it to us.
    #[error("{0} does not have it")]
    Absent(String),
    /// It is unreachable, at least for now.
    #[error("{0}")]
    Unreachable(String),
    /// The transfer broke off, or its data was invalid.
    #[error("{0}")]
    Broken(String),
}

/// A stream of content from a source.
pub struct ContentStream {
    /// The total length of the content.
    pub size: u64,
    /// The offset of the first byte: at or before the requested one.
    pub at: u64,
    /// The bytes.
    pub pieces: Box<dyn Pieces>,
}

impl Debug for ContentStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ContentStream").field("size", &self.size).field("at", &self.at).finish_non_exhaustive()
    }
}

/// The root of a blob, and the tree nodes from there down to one piece.
#[derive(Clone, Debug)]
pub struct Proof {
    /// The root.
    pub root: ContentRoot,
    /// The nodes; none before the first piece.
    pub path: Vec<TreeNode>,
}

/// A stream of chunks.
pub trait Pieces: Send + 'static {
    /// Returns the next chunk; `None` at the end. The implementation must time out by itself. The future may be dropped
    /// while it waits, and then this is not called again.
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>>;

    /// The proof of the last piece, if the source verifies its pieces.
    fn proof(&self) -> Option<Proof> {
        None
    }
}

/// A source of content.
pub trait ContentSource: Debug + Send + Sync + 'static {
    /// Adds the source to the trail before any source is asked. A source that represents several does that in `open`.
    fn announce(&self, _trail: &TransferTrail) {}

    /// Requests content from this offset on, and records the responses in `trail`. Times out by itself.
    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream>;

    /// Requests a part. The stream may begin before it and continue after it.
    fn open_part<'a>(
        &'a self,
        wanted: &'a WantedContent,
        part: Range<u64>,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        self.open(wanted, part.start, trail)
    }

    /// Whether a link broke during the transfer, so that a later attempt may succeed.
    fn awaits_link(&self) -> bool {
        false
    }

    /// The tenant whose share the download uses; `None`: its project.
    fn tenant(&self) -> Option<Tenant> {
        None
    }

    /// Whether reopening it would try a different source than the one that just failed.
    fn has_another_source(&self) -> bool {
        false
    }

    /// Reports that the received data did not match the digest, so that its sender is trusted less.
    fn misled(&self, wanted: &WantedContent);
}
