//! A node's client of its leader: it forwards requests, and reports the pulls that this node has answered.
//!
//! State: the link, which is up while the leader answers reports. A leader has a link to itself, for the requests that
//! waited for its election. A node without the database asks the other nodes which of them knows most.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use base::config::Config;
use base::os::outbound::OutboundError;
use base::workers::TaskScope;
use bytes::Bytes;
use cluster::{Cluster, Role};
use http::header::{CONNECTION, ETAG, EXPECT, HOST, IF_NONE_MATCH, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderValue, Request, StatusCode};
use http_body_util::BodyExt as _;
use registry::{FollowerReport, Registry};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::link::{Link, LinkSettings, io_error};
use super::routing::{is_pull_of_client, is_repeatable};
use super::{CACHE_INDEX, ClientOrigin, NodeTls, ORIGIN, REPORT, STANDING, Standing};
use crate::body::{Body, Receiving};
use crate::context::RequestContext;
use crate::error::Error;
use crate::respond::X_REQUEST_ID;
use crate::token::MAX_FORM;
use crate::{AppState, Origin, Response};

/// The longest time for which requests wait for a leader. It covers the end of a lease and a promotion.
pub(super) const ELECTION: Duration = Duration::from_secs(12);

/// The fault of a node whose heartbeats reach the database, while it can't read or write the log there.
const NO_LOG: &str = "it can't use the log in the database";

/// The interval between reports.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// The timeout of a report. It also ends all requests that wait for that leader.
const SILENCE: Duration = Duration::from_secs(5);

/// The timeout for asking a node for its standing.
const SURVEY: Duration = Duration::from_secs(2);

/// The interval between attempts to reach a leader.
const RETRY: Duration = Duration::from_millis(50);

/// The interval between checks for a newer index of the proxy cache.
const INDEX_EVERY: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
enum LinkState {
    Up(Arc<Link>),
    /// To a follower with newer metadata. It gets only pulls.
    Ahead(Arc<Link>),
    /// With the time from which an election counts.
    Down(Instant),
}

/// The client of the site's leader. There is one for each process.
#[derive(Debug)]
pub struct LeaderClient {
    pub(super) cluster: Cluster,
    /// The address at which this node reaches its own listener.
    own_address: String,
    settings: LinkSettings,
    state: watch::Sender<LinkState>,
}

impl LeaderClient {
    /// Creates a client without a link. Its connections run in `scope`.
    #[must_use]
    pub fn new(cluster: Cluster, tls: &NodeTls, own_address: String, config: &Config, scope: TaskScope) -> Arc<Self> {
        let (reuse, drain) = (config.limits.idle_timeout.0 / 2, config.http.drain.0);
        let settings = LinkSettings { tls: Arc::clone(&tls.client), scope, reuse, drain };
        Arc::new(Self { cluster, own_address, settings, state: watch::Sender::new(LinkState::Down(Instant::now())) })
    }

    fn address(&self, role: &Role) -> Option<String> {
        match role {
            Role::Leader { .. } => Some(self.own_address.clone()),
            Role::Follower { leader } => leader.as_ref().map(|leader| leader.address.clone()),
        }
    }

    fn link(&self) -> Option<Arc<Link>> {
        if let LinkState::Up(link) = self.state.borrow().clone() { Some(link) } else { None }
    }

    /// The fault of a node that can't use the log, or has not reached its leader for longer than a lease lasts.
    #[must_use]
    pub fn fault(&self) -> Option<&'static str> {
        let is_down = matches!(*self.state.borrow(), LinkState::Down(since) if since.elapsed() > cluster::LEASE);
        let status = self.cluster.status();
        let has_leader = matches!(status.role, Role::Follower { leader: Some(_) });
        status.problem.map(|_| NO_LOG).or_else(|| (is_down && has_leader).then_some(cluster::CUT_OFF))
    }

    /// The standing of this node while it does not lead.
    pub(super) fn standing(&self) -> Standing {
        let status = self.cluster.status();
        if status.problem.is_some() { Standing::Isolated(status.applied) } else { Standing::Following }
    }

    /// Keeps a link to whichever node leads, for as long as it is polled.
    pub async fn keep_link(&self, apps: watch::Receiver<Arc<AppState>>) {
        let (mut roles, mut current, mut failures) =
            (self.cluster.role(), None::<(Arc<Link>, watch::Sender<bool>)>, 0_u32);
        loop {
            let role = roles.borrow_and_update().clone();
            let (follows, own) = (matches!(role, Role::Follower { .. }), self.standing());
            if follows && self.link().is_some_and(|link| link.address == self.own_address) {
                self.state.send_replace(LinkState::Down(Instant::now()));
            }
            let address = match self.link() {
                _ if !follows || own == Standing::Following => self.address(&role),
                Some(link) => Some(link.address.clone()),
                None => self.best_node(own).await,
            };
            if address.as_ref() != current.as_ref().map(|(link, _)| &link.address) {
                // Without the database, the old link serves until the new one does.
                if address.is_none() || own == Standing::Following {
                    self.state.send_replace(LinkState::Down(Instant::now()));
                }
                (current, failures) = (address.map(|address| Link::new(address, self.settings.clone())), 0);
            }
            let mut pause = REPORT_EVERY;
            if let Some((link, cut)) = &mut current {
                match self.report(link, follows, &apps).await {
                    Ok(Standing::Following) if own == Standing::Following => pause = RETRY,
                    Ok(_) => failures = 0,
                    Err(error) => {
                        failures = failures.saturating_add(1);
                        pause = Backoff { first: RETRY, max: pause, factor: 2 }.delay(failures);
                        if failures == 1 {
                            tracing::warn!(leader = link.address, %error, "the leader can't be reached at its cluster.advertise");
                        }
                        if error.kind() == io::ErrorKind::TimedOut {
                            cut.send_replace(true);
                            (*link, *cut) = Link::new(link.address.clone(), self.settings.clone());
                        }
                    }
                }
            }
            tokio::select! {
                () = sleep(pause) => {}
                Ok(()) = roles.changed() => {}
            }
        }
    }

    /// Sends one report, and sets the state of the link by its outcome.
    async fn report(
        &self,
        link: &Arc<Link>,
        follows: bool,
        apps: &watch::Receiver<Arc<AppState>>,
    ) -> io::Result<Standing> {
        let registry = || Arc::clone(&apps.borrow().parts.registry);
        let report =
            if follows && self.link().is_some() { registry().take_report() } else { FollowerReport::default() };
        let (outcome, own) = (send_report(link, &report).await, self.standing());
        if !matches!(outcome, Ok(Standing::Leading)) {
            registry().add_report(report);
        }
        self.state.send_modify(|state| match outcome {
            Ok(Standing::Leading) => *state = LinkState::Up(Arc::clone(link)),
            Ok(other) if other > own => *state = LinkState::Ahead(Arc::clone(link)),
            Ok(_) | Err(_) if matches!(state, LinkState::Down(_)) => {}
            Ok(_) | Err(_) => *state = LinkState::Down(Instant::now()),
        });
        outcome
    }

    /// Asks the nodes that the database named last, and returns the best one that knows more than this one.
    async fn best_node(&self, own: Standing) -> Option<String> {
        let (mut best, nothing) = ((own, None), FollowerReport::default());
        for node in self.cluster.status().nodes {
            let (link, _cut) = Link::new(node.address, self.settings.clone());
            if let Ok(Ok(standing)) = timeout(SURVEY, send_report(&link, &nothing)).await
                && standing > best.0
            {
                best = (standing, Some(link.address.clone()));
            }
        }
        best.1
    }

    /// Sends the last reports of a node that stops. Without a leader they are lost.
    pub async fn flush(&self, registry: &Registry) {
        let until = Instant::now() + SILENCE / 2;
        loop {
            let report = registry.take_report();
            if report.is_empty() {
                return;
            }
            let link = self.await_link(until, false).await.filter(|_| Instant::now() < until);
            let Some(link) = link else { return tracing::warn!("no leader has taken this node's last audit entries") };
            if !matches!(send_report(&link, &report).await, Ok(Standing::Leading)) {
                registry.add_report(report);
                sleep(RETRY).await;
            }
        }
    }

    /// Copies the index of the leader's proxy cache for as long as it is polled, so that the next leader has it.
    pub async fn copy_cache_index(&self, registry: &Registry) {
        let mut version = None;
        loop {
            sleep(INDEX_EVERY).await;
            if let Some(link) = self.link()
                && let Err(error) = fetch_cache_index(&link, registry, &mut version).await
            {
                tracing::debug!(%error, "the index of the proxy cache was not copied");
            }
        }
    }

    /// Waits for a link until the deadline, unless no election can be expected to end by then.
    async fn await_link(&self, until: Instant, is_pull: bool) -> Option<Arc<Link>> {
        let mut states = self.state.subscribe();
        loop {
            let since = match states.borrow_and_update().clone() {
                LinkState::Up(link) => return Some(link),
                LinkState::Ahead(link) if is_pull => return Some(link),
                LinkState::Ahead(_) => Instant::now(),
                LinkState::Down(since) => since,
            };
            if Instant::now() >= until.min(since + ELECTION) || self.cluster.status().problem.is_some() {
                return None;
            }
            let _ = timeout(REPORT_EVERY, states.changed()).await;
        }
    }

    /// Has the leader answer a request, and waits up to `patience` for one. `None`: no leader has acted on it.
    ///
    /// A request is repeated only if that is harmless, or if the node that got it has declined it.
    pub(super) async fn forward(
        &self,
        call: &RequestContext,
        body: &mut Receiving,
        patience: Duration,
    ) -> Result<Option<Response>, Error> {
        let is_short = !body.is_unread() || call.content_length().is_some_and(|length| length <= MAX_FORM as u64);
        let short = if is_short { Some(body.collect_short(MAX_FORM, "a request").await?) } else { None };
        let until = Instant::now() + patience;
        while let Some(link) = self.await_link(until, is_pull_of_client(call)).await {
            let answer = match &short {
                Some(bytes) => link.send(request_of(call)?.map(|()| bytes.clone())).await,
                None => link.stream(request_of(call)?, body).await?,
            };
            match answer {
                Ok(mut response) if response.status() != StatusCode::MISDIRECTED_REQUEST => {
                    remove_hop_headers(response.headers_mut());
                    return Ok(Some(response.map(Body::forwarded)));
                }
                Err(OutboundError::Connect(_)) => {}
                Ok(_) if is_short => {}
                Err(_) if is_short && is_repeatable(call) => {}
                Ok(_) => return Err(Error::unavailable(1, "the site's leader has changed: try again")),
                Err(error) => {
                    let message = "the site's leader did not answer, and may have made this change: try again";
                    return Err(Error::unavailable(1, message).cause(error));
                }
            }
            if Instant::now() >= until {
                break;
            }
            sleep(RETRY).await;
        }
        Ok(None)
    }

    /// The error for a request that needs a leader while there is none.
    pub(super) fn unavailable(&self) -> Error {
        let status = self.cluster.status();
        // Only the nodes that have tried to lead know that the database is full.
        let lacks_log =
            |node: &cluster::NodeStatus| node.silent <= cluster::LEASE && node.fault.as_deref() == Some(NO_LOG);
        if status.problem.is_none() && status.nodes.iter().any(lacks_log) {
            return Error::unavailable(
                5,
                "no leader answers, and a node can't use the database: see `portolan status`",
            );
        }
        if status.problem.is_none() && self.address(&status.role).is_some() {
            return Error::unavailable(5, "this node can't reach its site's leader: try again, or see this node's log");
        }
        Error::unavailable(5, self.cluster.cause())
    }
}

async fn send_report(link: &Arc<Link>, report: &FollowerReport) -> io::Result<Standing> {
    let request = Request::post(REPORT).body(Bytes::from(serde_json::to_vec(report)?)).map_err(io::Error::other)?;
    let response = timeout(SILENCE, link.send(request)).await?.map_err(io_error)?;
    let standing = response
        .headers()
        .get(STANDING)
        .ok_or_else(|| io::Error::other(format!("it answered {}", response.status())))?;
    Ok(serde_json::from_slice(standing.as_bytes())?)
}

async fn fetch_cache_index(link: &Arc<Link>, registry: &Registry, version: &mut Option<HeaderValue>) -> io::Result<()> {
    let mut request = Request::get(CACHE_INDEX).body(Bytes::new()).map_err(io::Error::other)?;
    request.headers_mut().extend(version.clone().map(|version| (IF_NONE_MATCH, version)));
    let (mut head, body) = link.send(request).await.map_err(io_error)?.into_parts();
    if head.status == StatusCode::OK {
        let bytes = body.collect().await.map_err(io::Error::other)?.to_bytes();
        registry.cache_index().import(bytes.into()).await?;
        *version = head.headers.remove(ETAG);
    }
    Ok(())
}

/// Returns a client's request as the leader gets it.
fn request_of(call: &RequestContext) -> Result<Request<()>, Error> {
    let target = call.head.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str);
    let mut request = Request::builder().method(call.method()).uri(target).body(()).map_err(|_| Error::no_route())?;
    let Origin { surface, tls, local, peer, .. } = Origin::clone(&call.origin);
    let origin = serde_json::to_string(&ClientOrigin { surface, tls, local, peer }).map_err(Error::internal)?;
    let headers = request.headers_mut();
    headers.clone_from(call.headers());
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(http::header::CONTENT_LENGTH);
    }
    remove_hop_headers(headers);
    let host = call.host().map(|host| (HOST, host));
    for (name, value) in [(ORIGIN, origin.as_str()), (X_REQUEST_ID, &*call.id)].into_iter().chain(host) {
        headers.insert(name, HeaderValue::from_bytes(value.as_bytes()).map_err(Error::internal)?);
    }
    Ok(request)
}

/// Removes the headers that describe one connection.
fn remove_hop_headers(headers: &mut HeaderMap) {
    for name in [CONNECTION, EXPECT, TE, TRANSFER_ENCODING, UPGRADE] {
        headers.remove(name);
    }
}
