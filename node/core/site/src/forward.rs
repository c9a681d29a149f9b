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
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use serde::{Deserialize, Serialize};

use crate::membership::{Site, newest};
use crate::rpc::{Call, CallError, Callers, Message, PeerProtocol, Responder, Route};

/// A request has room for an HTTP body and its metadata. The response is status and headers, then the pieces of the
/// body. The timeout is for the confirmation; the caller sets another for the response.
pub const ADMINISTRATION: PeerProtocol<ForwardedRequest, Vec<u8>> = PeerProtocol {
    head: "administration/1",
    callers: Callers::Members,
    request: Message::canonical(96 * 1024).after_ready(),
    reply: Message::raw(PIECE).streamed((MAX_ANSWER + PIECE) as u64),
    route: Route::Separate,
    timeout: Duration::from_secs(5),
};

/// The maximum size of a response.
pub const MAX_ANSWER: usize = 8 << 20;

/// The chunk size of a response.
const PIECE: usize = 128 * 1024;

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
pub type ForwardFuture<'a> = Pin<Box<dyn Future<Output = ForwardedResponse> + Send + 'a>>;

/// The handler of requests that other sites forward.
pub trait Administration: fmt::Debug + Send + Sync + 'static {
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
        self.member().ok_or(ForwardError::Alone)?;
        if !ADMINISTRATION.request.fits(asked) {
            return Err(ForwardError::TooLong);
        }
        for node in nodes.iter().take(TRIED) {
            let mut call = match self.open_call(&ADMINISTRATION, *node).await {
                Ok(call) => call,
                Err(error) => {
                    tracing::info!(?node, %error, request = asked.request, "a site did not accept a forwarded request");
                    continue;
                }
            };
            call.set_timeout(within);
            return exchange(call, asked).await.map_err(|error| {
                tracing::warn!(?node, %error, request = asked.request,
                    "a site accepted a forwarded request but did not answer");
                ForwardError::Lost(self.caller(*node).site)
            });
        }
        Err(ForwardError::Unreachable(who.to_owned()))
    }
}

async fn exchange(
    mut call: Call<ForwardedRequest, Vec<u8>>,
    request: &ForwardedRequest,
) -> Result<ForwardedResponse, CallError> {
    call.send(request, true).await?;
    let (status, headers) = canonical::decode(&call.reply().await?).map_err(|_| CallError::Malformed)?;
    let mut body = Vec::new();
    while let Some(piece) = call.next_reply().await? {
        body.extend(piece);
    }
    Ok(ForwardedResponse { status, headers, body: body.into() })
}

/// Serves a request that a peer forwards.
///
/// # Errors
/// A failure of the link.
pub async fn serve(
    administration: &dyn Administration,
    caller: Caller,
    request: ForwardedRequest,
    mut responder: Responder<Vec<u8>>,
) -> io::Result<()> {
    let ForwardedResponse { status, headers, body } = administration.answer(caller, request).await;
    responder.send(&canonical::encode(&(status, headers))).await?;
    for piece in body.chunks(PIECE) {
        responder.send(&piece.to_vec()).await?;
    }
    responder.finish(Vec::new()).await
}
