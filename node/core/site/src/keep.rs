//! The exchange by which a site asks another to keep the blobs that it is about to prune.
//!
//! One question, one answer. A site that does not know the head drops the stream, which promises nothing.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use std::{fmt, io};

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};

use crate::hand_over::{HandOverFuture, HandOverRequest};
use crate::membership::Site;
use crate::rpc::{CallError, Callers, Message, PeerProtocol, Route};

/// The protocol.
pub const KEEP: PeerProtocol<KeepRequest, Vec<bool>> = PeerProtocol {
    head: "keep/1",
    callers: Callers::Members,
    request: Message::canonical(256 * 1024).checked(KeepRequest::is_bounded),
    reply: Message::canonical(2 * MAX_KEPT_MANIFESTS),
    route: Route::Separate,
    timeout: Duration::from_secs(10),
};

/// The duration of a promise.
pub const PROMISED_FOR: Duration = Duration::from_secs(600);

/// The most manifests in one request.
pub const MAX_KEPT_MANIFESTS: usize = 64;

/// The most blobs in one request.
pub const MAX_KEPT_BLOBS: usize = 2048;

/// The content that a site is asked to keep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepRequest {
    /// The scope of the project.
    pub scope: ScopeId,
    /// The repository.
    pub repository: RepositoryName,
    /// Each manifest, with those of its blobs that the asking site would drop.
    pub manifests: Vec<(Digest, Vec<Digest>)>,
}

impl KeepRequest {
    fn is_bounded(&self) -> bool {
        let blobs: usize = self.manifests.iter().map(|(_, blobs)| blobs.len()).sum();
        self.manifests.len() <= MAX_KEPT_MANIFESTS && blobs <= MAX_KEPT_BLOBS
    }
}

/// For each manifest of a request, whether it is promised.
pub type KeepFuture<'a> = Pin<Box<dyn Future<Output = io::Result<Vec<bool>>> + Send + 'a>>;

/// Keeps copies at this site for other sites.
pub trait CopyKeeper: fmt::Debug + Send + Sync + 'static {
    /// Promises what it can, durably, to a peer that may hold the project.
    fn promise(&self, peer: NodeKey, request: KeepRequest) -> KeepFuture<'_>;

    /// Carries out a hand-over for a peer that may hold the project, and counts the bytes in `received`.
    fn take_over(&self, request: HandOverRequest, received: Arc<AtomicU64>) -> HandOverFuture<'_>;
}

impl Site {
    /// Asks a site for promises. Returns for each manifest whether it gave one.
    pub async fn ask_to_keep(&self, peer: NodeKey, request: &KeepRequest) -> Result<Vec<bool>, CallError> {
        let given = self.call(&KEEP, peer, request).await?;
        if given.len() == request.manifests.len() { Ok(given) } else { Err(CallError::Malformed) }
    }
}

/// Serves a peer. A peer that may not hold the project gets the same response as for absent content.
pub async fn serve(keeper: &dyn CopyKeeper, site: &Site, peer: NodeKey, request: KeepRequest) -> io::Result<Vec<bool>> {
    if site.records().present().may_hold(&peer, &request.scope) && !site.is_leaving() {
        keeper.promise(peer, request).await
    } else {
        Ok(vec![false; request.manifests.len()])
    }
}
