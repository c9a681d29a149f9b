//! Where content may come from: the contract between a download and whoever gives its bytes. Owns no state.

use std::fmt::Debug;
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use ground::workers::places::Party;
use protocol::record::ScopeId;
use protocol::slice::TreeNode;
use protocol::{ContentRoot, Digest, RepositoryName};

use super::TransferTrail;

/// An answer on its way.
pub type SourceFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, SourceError>> + Send + 'a>>;

/// By whose word a repository has a blob. Two that want one digest share a download only when it is the same: else a
/// digest that somebody only knows, written into a manifest of his own, would bring him the bytes that others are fetching.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FetchBasis {
    /// A project of the mesh.
    Project(ScopeId),
    /// One repository of a project: no record shows that the manifest's author had the blob, so it is given only by a site
    /// that has it in this very repository.
    Repository(ScopeId, RepositoryName),
    /// A registry outside, by its name here.
    Upstream(Arc<str>),
}

/// Content that is not here and is to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedContent {
    /// The repository it will be part of.
    pub repository: RepositoryName,
    /// The scope of its project: where the name is another's by the time it came, it is not kept. `None`: whichever has the name.
    pub project: Option<ScopeId>,
    /// What.
    pub digest: Digest,
    /// Its length, where something says so.
    pub size: Option<u64>,
    /// Its content root, as the records claim.
    pub root: Option<ContentRoot>,
    /// The image it is part of: who has that is likely to have this.
    pub image: Option<Digest>,
    /// By whose word.
    pub ground: FetchBasis,
}

/// Why a source did not give what was wanted, or not all of it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// It has been asked, and does not have it (for us).
    #[error("{0} does not have it")]
    Absent(String),
    /// It can't be asked, or not now.
    #[error("{0}")]
    Unreachable(String),
    /// It began and did not end, or gave what can't be right.
    #[error("{0}")]
    Broken(String),
}

/// Content that comes.
pub struct ContentStream {
    /// The length of the whole.
    pub size: u64,
    /// Where in the whole the bytes begin: at or before the place asked for.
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

/// Bytes that come one after the other.
pub trait Pieces: Send + 'static {
    /// The next ones; `None` when the source has no more. Whoever gives them sees to it that this ends in time. It may be
    /// dropped while it waits, and is then not asked again.
    fn next(&mut self) -> SourceFuture<'_, Option<Bytes>>;

    /// The proof of the last piece, if the source verifies its pieces.
    fn proof(&self) -> Option<Proof> {
        None
    }
}

/// Somewhere content may come from.
pub trait ContentSource: Debug + Send + Sync + 'static {
    /// Enters itself in the trail before any source is asked. One that stands for several does that in `open`.
    fn announce(&self, _trail: &TransferTrail) {}

    /// Asks for content from this byte on, and notes in `trail` who answered what. Ends in time by itself.
    fn open<'a>(
        &'a self,
        wanted: &'a WantedContent,
        from: u64,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream>;

    /// Asks for a part. The stream may begin before it, and go on behind it.
    fn open_part<'a>(
        &'a self,
        wanted: &'a WantedContent,
        part: Range<u64>,
        trail: &'a TransferTrail,
    ) -> SourceFuture<'a, ContentStream> {
        self.open(wanted, part.start, trail)
    }

    /// Whether a link broke over which bytes were coming, so that a later attempt may succeed.
    fn awaits_link(&self) -> bool {
        false
    }

    /// Whose share the download uses; `None`: that of its project.
    fn party(&self) -> Option<Party> {
        None
    }

    /// Whether opening it again would ask somebody else than the one who just failed.
    fn has_another_source(&self) -> bool {
        false
    }

    /// What came of it did not have the digest: whoever gave it is to be believed less.
    fn misled(&self, wanted: &WantedContent);
}
