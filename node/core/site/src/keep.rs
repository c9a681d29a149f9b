//! The exchange by which a site asks another to keep the blobs that it is about to prune.
//!
//! One question, one answer. A site that does not know the head drops the stream, which promises nothing.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use std::{fmt, io};

use mesh::link::Exchange;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName, canonical};
use serde::{Deserialize, Serialize};

use crate::hand_over::{HandOverFuture, HandOverRequest};
use crate::membership::Site;

/// The head of the exchange.
pub const HEAD: &[u8] = b"keep/1";

/// The duration of a promise.
pub const PROMISED_FOR: Duration = Duration::from_secs(600);

/// The most manifests in one request.
pub const MAX_KEPT_MANIFESTS: usize = 64;

/// The most blobs in one request.
pub const MAX_KEPT_BLOBS: usize = 2048;

/// The maximum size of a request in bytes.
const MAX_QUESTION: usize = 512 * 1024;

/// The timeout of an exchange, including connecting to the site.
const ANSWER: Duration = Duration::from_secs(10);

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
    /// Asks a site for promises. Returns for each manifest whether it gave one; nothing if it does not answer.
    pub async fn ask_to_keep(&self, peer: NodeKey, request: &KeepRequest) -> Vec<bool> {
        let Some(member) = self.member() else { return Vec::new() };
        let asked = async {
            let (mut send, mut recv) = member.open(peer, HEAD).await?;
            recv.allow(1024);
            send.send(canonical::encode(request).into()).await.map_err(io::Error::other)?;
            send.finish().await.map_err(io::Error::other)?;
            let answer = recv.next_within(2 * MAX_KEPT_MANIFESTS).await.map_err(io::Error::other)?;
            canonical::decode(&answer.ok_or(io::ErrorKind::UnexpectedEof)?).map_err(io::Error::other)
        };
        let answer: io::Result<Vec<bool>> = tokio::select! {
            answer = asked => answer,
            () = self.clock().sleep(ANSWER) => Err(io::ErrorKind::TimedOut.into()),
        };
        let answer = answer.inspect_err(|error| tracing::debug!(?peer, %error, "a site gave no promise to keep"));
        answer.ok().filter(|given| given.len() == request.manifests.len()).unwrap_or_default()
    }
}

/// Serves a peer. A peer that may not hold the project gets the same response as for absent content.
pub async fn serve(keeper: &dyn CopyKeeper, site: &Site, peer: NodeKey, exchange: Exchange) -> io::Result<()> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(2 * MAX_QUESTION as u64);
    let question = tokio::select! {
        question = recv.next_within(MAX_QUESTION) => question.map_err(io::Error::other)?,
        () = site.clock().sleep(ANSWER) => None,
    };
    let request = question.and_then(|bytes| canonical::decode::<KeepRequest>(&bytes).ok());
    let request = request.filter(KeepRequest::is_bounded).ok_or(io::ErrorKind::InvalidData)?;
    let given = if site.records().present().may_hold(&peer, &request.scope) && !site.is_leaving() {
        keeper.promise(peer, request).await?
    } else {
        vec![false; request.manifests.len()]
    };
    send.send(canonical::encode(&given).into()).await.map_err(io::Error::other)?;
    send.finish().await.map_err(io::Error::other)
}
