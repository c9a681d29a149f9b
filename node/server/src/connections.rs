//! Accepts and serves the connections of a listener. Every resource that an unauthenticated client can hold is bounded in
//! number and in time: connections in total and per address, handshakes, heads, streams, idle connections, and unread
//! responses.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::workers::TaskScope;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{Notify, watch};
use tokio_rustls::{LazyConfigAcceptor, StartHandshake};

use crate::body::Source;
use crate::client::Peer;
use crate::connection_limits::{Intake, NoSlot, Place};
use crate::counted::Counted;
use crate::http2::{self, Http2Server, WindowBudget};
use crate::nodes::{NodeTls, inbound};
use crate::respond::respond;
use crate::sendfile::{PartQueue, SendfileStream};
use crate::traffic::{Look, Traffic};
use crate::wake_filter::only_when_woken;
use crate::{AppState, Origin, Surface};

/// Most encrypted bytes that wait for one write to the socket.
const TLS_BUFFER: usize = 128 * 1024;
/// Largest head of an HTTP/1.1 request, and largest block read of a body.
const HTTP1_BUFFER: usize = 128 * 1024;
/// Samples of a connection's activity in each idle timeout.
const SAMPLES: u32 = 10;
/// The longest drain before an upgrade. No connection is accepted meanwhile, and clients retry a transfer that was cut.
const RESTART_DRAIN: Duration = Duration::from_millis(300);

/// Takes over connections that other sites make to the main listener: a client that requests `portolan/…` by ALPN is a
/// peer.
pub type PeerAcceptor = Arc<dyn Fn(StartHandshake<TcpStream>) + Send + Sync>;

/// The ALPN prefix of all lanes between sites.
const PEERS_ALPN: &[u8] = b"portolan/";

/// The timeouts of a connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Times {
    pub(super) head: Duration,
    pub(super) idle: Duration,
    pub(super) drain: Duration,
}

/// The services behind the listeners. A change of the node's role replaces them, also for open connections.
#[derive(Clone)]
pub(super) enum Apps {
    Fixed(Arc<AppState>),
    Changing(watch::Receiver<Arc<AppState>>),
}

impl Apps {
    fn get(&self) -> Arc<AppState> {
        match self {
            Self::Fixed(app) => Arc::clone(app),
            Self::Changing(apps) => Arc::clone(&apps.borrow()),
        }
    }
}

/// One listener being served.
#[derive(Clone)]
pub(super) struct ListenerState {
    pub(super) apps: Apps,
    /// Set for the listener of the site's other nodes.
    pub(super) nodes: Option<NodeTls>,
    pub(super) scope: TaskScope,
    pub(super) intake: Intake,
    pub(super) window_budget: WindowBudget,
    pub(super) times: Times,
    pub(super) telemetry_elsewhere: bool,
    pub(super) peers: Option<PeerAcceptor>,
}

impl ListenerState {
    pub(super) async fn tcp(self, listener: TcpListener, tls: Option<Arc<ServerConfig>>, surface: Surface) {
        let local = listener.local_addr().ok();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.scope.stopping() => return,
            };
            let (stream, peer) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.recover(&error).await;
                    continue;
                }
            };
            // A proxy's connections belong to many clients, and the proxy must limit them.
            let one = Some(peer.ip()).filter(|peer| !self.apps.get().parts.settings.proxies.have(*peer));
            let origin = self.origin(surface.clone(), tls.is_some(), local, Some(Peer::new(peer)));
            if let Some(meter) = stream.local_addr().ok().and_then(|own| metering::Meter::client(peer.ip(), own.ip())) {
                origin.traffic.meter.get_or_init(|| meter).connection();
            }
            let Some(place) = self.place(one, &origin).await else { continue };
            let (admission, tls) = (self.clone(), tls.clone());
            self.scope.spawn("connection", async move { admission.connection(stream, tls, origin, place).await });
        }
    }

    pub(super) async fn unix(self, listener: UnixListener) {
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept() => accepted,
                () = self.scope.stopping() => return,
            };
            let stream = match accepted {
                Ok((stream, _)) => stream,
                Err(error) => {
                    self.recover(&error).await;
                    continue;
                }
            };
            let origin = self.origin(Surface::Socket, false, None, None);
            let Some(place) = self.place(None, &origin).await else { continue };
            let admission = self.clone();
            self.scope.spawn("operator connection", async move { admission.http(stream, None, origin, place).await });
        }
    }

    /// `None`: close the connection. While this waits, later ones stay in the kernel's queue.
    async fn place(&self, address: Option<IpAddr>, origin: &Origin) -> Option<Place> {
        loop {
            match self.intake.place(address, &origin.traffic, self.apps.get().clock().monotonic()) {
                Ok(place) => return Some(place),
                Err(NoSlot::Refused) => break,
                Err(NoSlot::Wait) => tokio::select! {
                    () = self.intake.changed() => {}
                    () = self.scope.stopping() => return None,
                },
            }
        }
        self.apps.get().metrics().refused("address_limit");
        tracing::debug!(peer = ?origin.peer, "too many connections from this address");
        None
    }

    /// Pauses after a failed accept. One connection failed, or the process is out of file descriptors; either way the
    /// listener continues.
    async fn recover(&self, error: &io::Error) {
        tracing::warn!(%error, "a connection could not be accepted");
        self.apps.get().clock().sleep(Duration::from_millis(100)).await;
    }

    fn origin(&self, surface: Surface, tls: bool, local: Option<SocketAddr>, peer: Option<Peer>) -> Arc<Origin> {
        let traffic = Traffic::new(Arc::clone(self.apps.get().clock()));
        Arc::new(Origin {
            surface,
            tls,
            local,
            peer,
            telemetry_elsewhere: self.telemetry_elsewhere,
            traffic,
            through: None,
        })
    }

    async fn connection(
        self,
        stream: TcpStream,
        tls: Option<Arc<ServerConfig>>,
        origin: Arc<Origin>,
        mut place: Place,
    ) {
        // Small answers must not wait for an acknowledgement of the one before.
        let _ = stream.set_nodelay(true);
        let Some(config) = tls else {
            let queue = origin.traffic.parts.get_or_init(PartQueue::default).clone();
            return self.http(SendfileStream::new(stream, queue), None, origin, place).await;
        };
        let shaking = async {
            let begun = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
            if let Some(proof) = self.apps.get().challenges().and_then(|open| open.tls(&begun.client_hello())) {
                // For TLS-ALPN-01 the handshake is the whole answer.
                let _ = Box::pin(async { begun.into_stream(proof).await?.shutdown().await }).await;
                return Ok(None);
            }
            match &self.peers {
                Some(peers) if is_of_a_peer(&begun) => {
                    peers(begun);
                    Ok(None)
                }
                Some(_) | None => begun.into_stream(config).await.map(Some),
            }
        };
        let shaken = tokio::select! {
            shaken = tokio::time::timeout(self.times.head, shaking) => shaken,
            () = place.evicted() => return self.apps.get().metrics().refused("evicted"),
            () = self.scope.stopping() => return,
        };
        match shaken {
            // A challenge was answered, or the mesh has taken the connection over.
            Ok(Ok(None)) => {}
            Ok(Ok(Some(stream))) if self.nodes.as_ref().is_some_and(|nodes| !nodes.admits(stream.get_ref().1)) => {
                self.apps.get().metrics().refused("handshake");
            }
            Ok(Ok(Some(mut stream))) => {
                let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                stream.get_mut().1.set_buffer_limit(Some(TLS_BUFFER));
                self.http(stream, Some(h2), origin, place).await;
            }
            Ok(Err(error)) => {
                self.apps.get().metrics().refused("handshake");
                tracing::debug!(peer = ?origin.peer, %error, "a TLS handshake failed");
            }
            Err(_) => {
                self.apps.get().metrics().refused("handshake");
                tracing::debug!(peer = ?origin.peer, "a TLS handshake took too long");
            }
        }
    }

    /// Serves one connection to its end. `h2`: the negotiated protocol, if any.
    async fn http<S>(self, stream: S, h2: Option<bool>, origin: Arc<Origin>, mut place: Place)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let metrics = Arc::clone(self.apps.get().metrics());
        metrics.connections.inc();
        let stream = Counted::new(stream, Arc::clone(&origin.traffic));
        let closing = Notify::new();
        let mut connection = Box::pin(self.serve(stream, h2, &origin, place.is_extra, &closing));
        let ended = tokio::select! {
            ended = &mut connection => ended,
            () = only_when_woken(place.evicted()) => {
                metrics.refused("evicted");
                Err("closed to make room for another client".into())
            }
            why = only_when_woken(self.watch(&origin.traffic)) => {
                // An unused HTTP/1.1 connection is only the end of its keep-alive.
                if why == End::Idle || (why == End::Unused && h2 == Some(true)) {
                    metrics.refused("idle");
                }
                closing.notify_one();
                self.wind_down(connection, why).await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(peer = ?origin.peer, error, "a connection ended early");
        }
        metrics.connections.dec();
        drop(place);
    }

    /// Serves requests in the client's protocol. After `closing`, the running ones finish and no new one is accepted.
    async fn serve<S>(
        &self,
        mut stream: Counted<S>,
        h2: Option<bool>,
        origin: &Arc<Origin>,
        is_extra: bool,
        closing: &Notify,
    ) -> Result<(), String>
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let mut closing = pin!(only_when_woken(closing.notified()));
        let is_http2 = match h2 {
            Some(is_http2) => is_http2,
            None => tokio::select! {
                found = stream.starts_with(http2::PREFACE) => found.map_err(|error| error.to_string())?,
                () = &mut closing => return Ok(()),
            },
        };
        if is_http2 {
            let server = self.http2_server(origin, is_extra);
            return Box::pin(server.serve(stream, closing)).await.map_err(|error| error.to_string());
        }
        let service = service_fn(|request: Request<Incoming>| {
            let app = self.apps.get();
            let origin = Arc::clone(origin);
            let is_of_node = self.nodes.is_some();
            async move {
                Ok::<_, std::convert::Infallible>(if is_of_node {
                    inbound::answer(app, origin, request.map(Source::Http1)).await
                } else {
                    respond(app, origin, request.map(Source::Http1)).await
                })
            }
        });
        let mut connection = Box::pin(http1_builder().serve_connection(TokioIo::new(stream), service));
        let ended = tokio::select! {
            biased;
            () = closing => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
            ended = &mut connection => ended,
        };
        ended.map_err(|error| error.to_string())
    }

    fn http2_server(&self, origin: &Arc<Origin>, is_extra: bool) -> Http2Server {
        let apps = self.apps.clone();
        let traffic = Arc::clone(&origin.traffic);
        let origin = Arc::clone(origin);
        let is_of_node = self.nodes.is_some();
        Http2Server {
            handler: Box::new(move |request| {
                if is_of_node {
                    inbound::answer(apps.get(), Arc::clone(&origin), request)
                } else {
                    Box::pin(respond(apps.get(), Arc::clone(&origin), request))
                }
            }),
            scope: self.scope.clone(),
            clock: Arc::clone(self.apps.get().clock()),
            traffic,
            budget: self.window_budget.clone(),
            is_extra,
        }
    }

    /// Waits for a connection to shut down, with a timeout that depends on the reason.
    async fn wind_down(&self, connection: impl Future<Output = Result<(), String>>, why: End) -> Result<(), String> {
        let limit = match why {
            End::Stopping if self.apps.get().readiness().is_restarting() => self.times.drain.min(RESTART_DRAIN),
            End::Stopping => self.times.drain,
            End::Idle | End::Unused => Duration::from_secs(1),
            End::Stalled => {
                self.apps.get().metrics().refused("stalled");
                return Err("the client stopped reading the response".into());
            }
        };
        match tokio::time::timeout(limit, connection).await {
            Ok(ended) => ended,
            Err(_) => Err("closed after the shutdown timeout".into()),
        }
    }

    /// Returns when the connection has to end.
    async fn watch(&self, traffic: &Traffic) -> End {
        let mut samples = VecDeque::new();
        // A short first interval: a client that never sends a request must not hold a slot.
        let mut every = self.times.head;
        loop {
            tokio::select! {
                () = tokio::time::sleep(every) => {}
                () = self.scope.stopping() => return End::Stopping,
            }
            let now = traffic.look();
            let before = if samples.len() < SAMPLES as usize { None } else { samples.pop_front() };
            if let Some(end) = evaluate(before, now, self.times.idle) {
                return end;
            }
            samples.push_back(now);
            every = self.times.idle / SAMPLES;
        }
    }
}

fn is_of_a_peer(begun: &StartHandshake<TcpStream>) -> bool {
    begun.client_hello().alpn().is_some_and(|mut names| names.any(|name| name.starts_with(PEERS_ALPN)))
}

/// The reason for closing a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Stopping,
    /// It never had a request.
    Idle,
    /// It was kept open after its last request.
    Unused,
    Stalled,
}

/// Decides whether a connection must end, from two samples taken `idle` apart (`before`: `None` while there is none
/// that old). The first comes after the timeout for a head.
fn evaluate(before: Option<Look>, now: Look, idle: Duration) -> Option<End> {
    if now.requests == 0 {
        return Some(End::Idle);
    }
    // A slow reader moves bytes and is left alone. On a connection with many streams others may move them, so a body
    // that was not polled for twice as long counts by itself.
    let still = before.is_some_and(|before| before.moved == now.moved);
    if (still && now.unread >= idle) || now.unread >= idle * 2 {
        return Some(End::Stalled);
    }
    // Not by bytes: HTTP/2 pings keep moving some without any request.
    let unused = before.is_some_and(|before| before.requests == now.requests && before.active == 0);
    (unused && now.active == 0).then_some(End::Unused)
}

/// Every bound on HTTP/1.1.
fn http1_builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        // `watch` times out heads. hyper would set a timer for each request.
        .header_read_timeout(None)
        .title_case_headers(true)
        .max_buf_size(HTTP1_BUFFER)
        // `sendfile` needs its placeholders as they are.
        .writev(true)
        .half_close(false)
        .keep_alive(true);
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE: Duration = Duration::from_secs(60);

    fn look(moved: u64, requests: u64, active: usize, unread: u64) -> Look {
        Look { moved, requests, active, unread: Duration::from_secs(unread) }
    }

    #[test]
    fn who_never_asks_and_who_stops_asking_must_go() {
        assert_eq!(evaluate(None, look(5, 0, 0, 0), IDLE), Some(End::Idle));
        assert_eq!(evaluate(None, look(5, 1, 0, 0), IDLE), None);
        assert_eq!(evaluate(Some(look(5, 1, 0, 0)), look(5, 1, 0, 0), IDLE), Some(End::Unused));
        assert_eq!(evaluate(Some(look(5, 1, 0, 0)), look(9, 2, 0, 0), IDLE), None);
        assert_eq!(
            evaluate(Some(look(5, 1, 0, 0)), look(9, 1, 0, 0), IDLE),
            Some(End::Unused),
            "pings ask for nothing"
        );
        assert_eq!(evaluate(Some(look(5, 1, 1, 0)), look(9, 1, 0, 0), IDLE), None, "it was busy a moment ago");
    }

    #[test]
    fn slow_is_no_fault_and_still_is() {
        assert_eq!(evaluate(Some(look(5, 1, 1, 0)), look(5, 1, 1, 10), IDLE), None, "a handler may take its time");
        assert_eq!(evaluate(Some(look(5, 1, 1, 0)), look(6, 1, 1, 70), IDLE), None, "bytes moved");
        assert_eq!(evaluate(Some(look(5, 1, 1, 0)), look(5, 1, 1, 70), IDLE), Some(End::Stalled));
        assert_eq!(evaluate(Some(look(5, 1, 1, 0)), look(9, 1, 1, 120), IDLE), Some(End::Stalled));
    }
}
