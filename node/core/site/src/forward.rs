//! Forwarding of administration requests to another site: their wire format, and the choice of the site. The trust
//! rules are in `docs/internals/why/access.md`.
//!
//! The receiver first confirms that it will serve a request, and only then gets the request and the caller's identity.
//! So an undelivered request can be retried at another site, and one that may have been executed never is.

use std::future::Future;
use std::pin::Pin;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use mesh::link::{Exchange, Recv, Send};
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};

use crate::membership::{Site, newest};

/// The head of the exchange.
pub const HEAD: &[u8] = b"administration/1";

/// The maximum size of a request: the HTTP body limit, plus its metadata.
const MAX_REQUEST: usize = 96 * 1024;

/// The maximum size of a response.
pub const MAX_ANSWER: usize = 8 << 20;

/// The maximum size of a response's status and headers.
const MAX_BEGINNING: usize = 32 * 1024;

/// The chunk size of a response.
const PIECE: usize = 128 * 1024;

/// The timeout for a site to confirm that it will serve a request.
const READY: Duration = Duration::from_secs(5);

/// Authorities tried for one request.
const TRIED: usize = 4;

/// The caller's identity, as the forwarding site sends it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardedIdentity {
    /// The presented password or secret, as in `Authorization`, for the other site to verify itself.
    Shown(String),
    /// The forwarding site's own assertion, accepted if it administers the mesh.
    Said(VouchedPrincipal),
}

impl fmt::Debug for ForwardedIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Shown(_) => f.write_str("Shown([secret])"),
            Self::Said(said) => said.fmt(f),
        }
    }
}

/// A principal that a site claims to have authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VouchedPrincipal {
    /// The operator of its machine.
    Operator,
    /// A user: the id, and the stamp of the account's generation.
    Person(u32, u64),
    /// A robot, likewise.
    Robot(u32, u64),
}

/// A forwarded request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    /// The request id that both sites log.
    pub request: String,
    /// The caller's identity.
    pub asker: ForwardedIdentity,
    /// `GET` and so on.
    pub method: String,
    /// Path and query.
    pub target: String,
    /// The relevant headers.
    pub headers: Vec<(String, String)>,
    /// The whole body.
    pub body: Vec<u8>,
}

/// The response to a forwarded request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForwardedResponse {
    /// The status.
    pub status: u16,
    /// The relevant headers.
    pub headers: Vec<(String, String)>,
    /// The whole body.
    pub body: Bytes,
}

/// A site that forwards a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// Its key.
    pub node: NodeKey,
    /// Its name.
    pub site: String,
    /// Whether it administers the mesh.
    pub administers: bool,
}

/// The future of a forwarded request's response.
pub type ForwardFuture<'a> = Pin<Box<dyn Future<Output = ForwardedResponse> + std::marker::Send + 'a>>;

/// The handler of requests that other sites forward.
pub trait Administration: fmt::Debug + std::marker::Send + Sync + 'static {
    /// Handles a request. Never fails: errors are responses too.
    fn answer(&self, caller: Caller, asked: ForwardedRequest) -> ForwardFuture<'_>;
}

/// The reason that a forwarded request got no response.
#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    /// There is no such site.
    #[error("no site is called {0:?}: `portolan mesh sites` shows them")]
    NoSite(String),
    /// The node is not connected to a mesh.
    #[error(
        "this node is not connected to its mesh, so it can't reach other sites: set mesh.listen and restart the node"
    )]
    Alone,
    /// No suitable site was reached. Nothing was done.
    #[error("{0} can't be reached at the moment, so nothing was done: try again later")]
    Unreachable(String),
    /// The site was reached, but then the connection was lost.
    #[error("{0} received the request but did not answer: check whether it took effect before you try again")]
    Lost(String),
    /// It is too long.
    #[error("the request is too large to forward")]
    TooLong,
}

impl Site {
    /// Whether this site may administer the mesh.
    #[must_use]
    pub fn administers(&self) -> bool {
        let roster = self.records().present();
        roster.administers(&roster.me())
    }

    /// Returns the node of a site that would be admitted.
    #[must_use]
    pub fn node_let_in(&self, site: &str) -> Option<NodeKey> {
        let (roster, trust) = (self.records().present(), self.records().trust());
        roster.keys().iter().copied().find(|node| newest(&trust, node).is_some_and(|grant| grant.site == site))
    }

    /// Returns the site name of a node. One request may call this for every site, so it must read only that one.
    #[must_use]
    pub fn name_of(&self, node: &NodeKey) -> String {
        newest(&self.records().trust(), node).map(|grant| grant.site.clone()).unwrap_or_default()
    }

    /// Lists other sites: first the connected ones, then those recently seen.
    pub async fn neighbours(&self, wanted: impl Fn(&NodeKey) -> bool) -> Vec<NodeKey> {
        let me = self.records().present().me();
        let Some(member) = self.member() else { return Vec::new() };
        let sites = member.picture().await.map(|picture| picture.sites).unwrap_or_default();
        let mut sites: Vec<_> = sites.into_iter().filter(|site| site.key != me && wanted(&site.key)).collect();
        sites.sort_by_key(|site| (site.link.is_none(), !site.fresh, site.key));
        sites.into_iter().map(|site| site.key).collect()
    }

    /// Describes the site that forwards a request.
    pub fn caller(&self, node: NodeKey) -> Caller {
        Caller { node, site: self.name_of(&node), administers: self.records().present().administers(&node) }
    }

    /// Forwards a request to an authority, with a timeout.
    pub async fn ask_authority(
        &self,
        asked: &ForwardedRequest,
        within: Duration,
    ) -> Result<ForwardedResponse, ForwardError> {
        let roster = self.records().present();
        let authorities = self.neighbours(|node| roster.administers(node)).await;
        self.ask_one_of(&authorities, "a site that administers the mesh", asked, within).await
    }

    /// Forwards a request to a site, with a timeout.
    pub async fn ask_site(
        &self,
        node: NodeKey,
        asked: &ForwardedRequest,
        within: Duration,
    ) -> Result<ForwardedResponse, ForwardError> {
        let name = format!("the site {}", self.caller(node).site);
        self.ask_one_of(&[node], &name, asked, within).await
    }

    async fn ask_one_of(
        &self,
        nodes: &[NodeKey],
        who: &str,
        asked: &ForwardedRequest,
        within: Duration,
    ) -> Result<ForwardedResponse, ForwardError> {
        let member = self.member().ok_or(ForwardError::Alone)?;
        let request = Bytes::from(canonical::encode(asked));
        if request.len() > MAX_REQUEST {
            return Err(ForwardError::TooLong);
        }
        let clock = self.clock();
        for node in nodes.iter().take(TRIED) {
            let begun = async {
                let (send, mut recv) = member.open(*node, HEAD).await?;
                recv.allow((MAX_ANSWER + MAX_BEGINNING) as u64 * 2);
                let ready = recv.next_within(1).await.map_err(io::Error::other)?;
                ready.map(|_| (send, recv)).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
            };
            let begun: io::Result<(Send, Recv)> = tokio::select! {
                begun = begun => begun,
                () = clock.sleep(READY) => Err(io::ErrorKind::TimedOut.into()),
            };
            let (send, recv) = match begun {
                Ok(streams) => streams,
                Err(error) => {
                    tracing::info!(?node, %error, request = asked.request, "a site did not accept a forwarded request");
                    continue;
                }
            };
            let answered = tokio::select! {
                answered = exchange(send, recv, request) => answered,
                () = clock.sleep(within) => Err(io::ErrorKind::TimedOut.into()),
            };
            return answered.map_err(|error| {
                tracing::warn!(?node, %error, request = asked.request,
                    "a site accepted a forwarded request but did not answer");
                ForwardError::Lost(self.caller(*node).site)
            });
        }
        Err(ForwardError::Unreachable(who.to_owned()))
    }
}

async fn exchange(mut send: Send, mut recv: Recv, request: Bytes) -> io::Result<ForwardedResponse> {
    send.send(request).await.map_err(io::Error::other)?;
    send.finish().await.map_err(io::Error::other)?;
    let beginning = recv.next_within(MAX_BEGINNING).await.map_err(io::Error::other)?;
    let beginning = beginning.ok_or(io::ErrorKind::UnexpectedEof)?;
    let (status, headers) = canonical::decode(&beginning).map_err(io::Error::other)?;
    let mut body = Vec::new();
    while let Some(piece) = recv.next_within(PIECE).await.map_err(io::Error::other)? {
        if body.len() + piece.len() > MAX_ANSWER {
            return Err(io::ErrorKind::InvalidData.into());
        }
        body.extend_from_slice(&piece);
    }
    Ok(ForwardedResponse { status, headers, body: body.into() })
}

/// Serves a request that a peer forwards.
///
/// # Errors
/// A failure of the link.
pub async fn serve(administration: &dyn Administration, caller: Caller, exchange: Exchange) -> io::Result<()> {
    let Exchange { mut send, mut recv, .. } = exchange;
    recv.allow(2 * MAX_REQUEST as u64);
    send.send(Bytes::from_static(&[1])).await.map_err(io::Error::other)?;
    let request = recv.next_within(MAX_REQUEST).await.map_err(io::Error::other)?;
    let asked = request
        .and_then(|request| canonical::decode::<ForwardedRequest>(&request).ok())
        .ok_or(io::ErrorKind::InvalidData)?;
    let ForwardedResponse { status, headers, mut body } = administration.answer(caller, asked).await;
    send.send(canonical::encode(&(status, headers)).into()).await.map_err(io::Error::other)?;
    while !body.is_empty() {
        let piece = body.split_to(body.len().min(PIECE));
        send.send(piece).await.map_err(io::Error::other)?;
    }
    send.finish().await.map_err(io::Error::other)
}
