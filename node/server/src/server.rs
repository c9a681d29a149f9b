//! Listeners and connections. [`Server::bind`] binds the addresses, and [`Server::serve`] serves them until the scope
//! stops: then nothing new is accepted, running requests get the time of `http.drain`, and the rest are closed. Every
//! resource that an unauthenticated client can hold is bounded in number and in time: connections in total and per
//! address, handshakes, heads, streams, idle connections, and unread responses.

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::config::{HttpConfig, LimitsConfig, MirrorConfig};
use base::workers::TaskScope;
use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use protocol::io::Clock;
use rustls::ServerConfig;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener};
use tokio::sync::watch;
use tokio_rustls::{LazyConfigAcceptor, StartHandshake};

use crate::body::Source;
use crate::client::Peer;
use crate::connection_limits::{Intake, NoSlot, Place};
use crate::counted::Counted;
use crate::nodes::{NodeTls, inbound};
use crate::respond::respond;
use crate::sendfile::{PartQueue, SendfileStream};
use crate::tls::TlsError;
use crate::tls_batches::BatchedTls;
use crate::traffic::{Look, Traffic};
use crate::wake_filter::only_when_woken;
use crate::{AppState, Origin, Surface, operator, tls};

/// Largest head of an HTTP/1.1 request, and largest block read of a body.
const HTTP1_BUFFER: usize = 128 * 1024;
/// Largest list of headers over HTTP/2.
const HTTP2_HEADERS: u32 = 32 * 1024;
/// Most concurrent streams of an HTTP/2 connection, and of an extra connection of its address. Each can hold an unread
/// response.
const HTTP2_STREAMS: (u32, u32) = (100, 8);
/// Streams a client may reset before they were accepted, and those we reset for its faults (rapid reset).
const HTTP2_RESETS: usize = 20;
/// The flow-control windows of a stream and of a connection.
const HTTP2_WINDOWS: (u32, u32) = (1 << 20, 2 << 20);
/// The send buffer size of one stream.
const HTTP2_SEND: usize = 256 * 1024;
/// The interval and the timeout of HTTP/2 keep-alive pings.
const HTTP2_PING: Duration = Duration::from_secs(20);
/// Samples of a connection's activity in each idle timeout.
const SAMPLES: u32 = 10;
/// Connections reserved for telemetry, and for the operator's socket, so that a full node can still be inspected.
const RESERVED: usize = 64;
/// Connections to the listener for HTTP-01 challenges: in all, and from one address.
const CHALLENGERS: (usize, usize) = (512, 128);

/// Takes over connections that other sites make to the main listener: a client that requests `portolan/…` by ALPN is a
/// peer.
pub type PeerAcceptor = Arc<dyn Fn(StartHandshake<TcpStream>) + Send + Sync>;

/// The ALPN prefix of all lanes between sites.
const PEERS_ALPN: &[u8] = b"portolan/";

/// A failure to bind a listener.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The address is in use, or invalid.
    #[error("can't listen on {address}: {source}")]
    Address {
        /// As configured.
        address: String,
        /// The cause.
        source: io::Error,
    },
    /// Passwords would cross the network in the clear.
    #[error(
        "{address} is reachable from other machines and has no TLS: set http.acme, http.names or http.tls, or \
         http.plain = true (PORTOLAN__HTTP__PLAIN=true) in a network you trust or behind a proxy that adds TLS"
    )]
    Exposed {
        /// The address.
        address: SocketAddr,
    },
    /// Certificate or key.
    #[error("http.tls: {0}")]
    Tls(#[from] TlsError),
}

/// The bound addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoundAddresses {
    /// The main listener.
    pub main: SocketAddr,
    /// Whether it speaks TLS.
    pub tls: bool,
    /// The telemetry listener.
    pub telemetry: Option<SocketAddr>,
    /// The listener for mirrors.
    pub mirror: Option<SocketAddr>,
    /// The operator's socket.
    pub socket: Option<PathBuf>,
}

/// Connections that wait to be accepted, at most.
const BACKLOG: u32 = 1024;

enum Listener {
    /// Bound, and refusing connections until it is served, so a client that waits for the port finds a node that
    /// responds.
    Tcp {
        socket: TcpSocket,
        tls: Option<Arc<ServerConfig>>,
        surface: Surface,
    },
    /// For the other nodes of this site.
    Nodes(TcpSocket, NodeTls),
    Unix(UnixListener),
}

/// Listeners that are bound and not served yet.
pub struct Server {
    listeners: Vec<(Listener, Intake)>,
    bound: BoundAddresses,
    certificate: Option<Arc<dyn ::tls::CertificateSource>>,
    times: Times,
    peers: Option<PeerAcceptor>,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Server").field("bound", &self.bound).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug)]
struct Times {
    head: Duration,
    idle: Duration,
    drain: Duration,
}

impl Server {
    /// Binds every address that the configuration names, and the operator's `socket`. With `http.names` or `http.acme`
    /// set, `certificates` are presented to clients.
    pub async fn bind(
        http: &HttpConfig,
        limits: &LimitsConfig,
        socket: Option<&Path>,
        clock: Arc<dyn Clock>,
        certificates: Arc<dyn ::tls::CertificateSource>,
    ) -> Result<Self, BindError> {
        let times = Times { head: limits.head_timeout.0, idle: limits.idle_timeout.0, drain: http.drain.0 };
        let intake = Intake::new(limits.connections as usize, limits.connections_per_address as usize);
        let certificate = match &http.tls {
            Some(files) => Some(tls::files(files, clock)?),
            None => http.is_secure().then_some(certificates),
        };
        let tls = certificate.clone().map(tls::config).transpose()?;
        let (socket_of_clients, main) = take(&http.listen).await?;
        if tls.is_none() && !http.plain && !main.ip().is_loopback() {
            return Err(BindError::Exposed { address: main });
        }
        let mut bound = BoundAddresses { main, tls: tls.is_some(), telemetry: None, mirror: None, socket: None };
        let mut listeners = vec![(Listener::Tcp { socket: socket_of_clients, tls, surface: Surface::Main }, intake)];
        if let Some(address) = &http.telemetry_listen {
            let (socket, local) = take(address).await?;
            bound.telemetry = Some(local);
            let listener = Listener::Tcp { socket, tls: None, surface: Surface::Telemetry };
            listeners.push((listener, Intake::new(RESERVED, RESERVED)));
        }
        if let Some(address) = http.acme.as_ref().and_then(|acme| acme.http_listen.as_ref()) {
            let listener = Listener::Tcp { socket: take(address).await?.0, tls: None, surface: Surface::Acme };
            listeners.push((listener, Intake::new(CHALLENGERS.0, CHALLENGERS.1)));
        }
        let server = Self { listeners, bound, certificate, times, peers: None };
        if let Some(path) = socket { server.with_socket(path) } else { Ok(server) }
    }

    /// Also binds the operator's `socket`.
    pub fn with_socket(mut self, socket: &Path) -> Result<Self, BindError> {
        self.listeners.push((Listener::Unix(operator_socket(socket)?), Intake::new(RESERVED, RESERVED)));
        self.bound.socket = Some(socket.to_owned());
        Ok(self)
    }

    /// Also listens for runtimes that do not say which registry they mean.
    pub async fn with_mirror(mut self, mirror: &MirrorConfig, limits: &LimitsConfig) -> Result<Self, BindError> {
        if let Some(address) = &mirror.listen {
            let (socket, local) = take(address).await?;
            self.bound.mirror = Some(local);
            let surface = Surface::Mirror(mirror.upstream.as_str().into());
            let intake = Intake::new(limits.connections as usize, limits.connections_per_address as usize);
            self.listeners.push((Listener::Tcp { socket, tls: None, surface }, intake));
        }
        Ok(self)
    }

    /// Also binds `address` for the site's other nodes, and returns it with the port that the system chose.
    pub async fn bind_nodes(
        &mut self,
        address: &str,
        tls: NodeTls,
        limits: &LimitsConfig,
    ) -> Result<SocketAddr, BindError> {
        let ((socket, local), most) = (take(address).await?, limits.connections as usize);
        self.listeners.push((Listener::Nodes(socket, tls), Intake::new(most, most)));
        Ok(local)
    }

    /// The bound addresses, with the ports the system chose.
    #[must_use]
    pub const fn bound(&self) -> &BoundAddresses {
        &self.bound
    }

    /// The source of the main listener's certificate; `None` without TLS.
    #[must_use]
    pub fn certificate(&self) -> Option<Arc<dyn ::tls::CertificateSource>> {
        self.certificate.clone()
    }

    /// Sets the acceptor that takes over connections of other sites.
    #[must_use]
    pub fn with_peers(self, peers: PeerAcceptor) -> Self {
        Self { peers: Some(peers), ..self }
    }

    /// Serves every listener, in tasks of `scope`, until it stops.
    ///
    /// # Errors
    /// [`BindError`]: another program began listening on an address first.
    pub fn serve(self, app: &Arc<AppState>, scope: &TaskScope) -> Result<(), BindError> {
        app.end_idle_traces(scope);
        let (draining, stop) = (Arc::clone(app), scope.clone());
        scope.spawn("tell that we drain", async move {
            stop.stopping().await;
            draining.readiness().draining();
        });
        self.listen(&Apps::Fixed(Arc::clone(app)), scope)
    }

    /// As [`Server::serve`], in a site with several nodes. Each request goes to the newest of `apps`.
    pub fn serve_cluster(self, apps: watch::Receiver<Arc<AppState>>, scope: &TaskScope) -> Result<(), BindError> {
        self.listen(&Apps::Changing(apps), scope)
    }

    fn listen(self, apps: &Apps, scope: &TaskScope) -> Result<(), BindError> {
        let telemetry_elsewhere = self.bound.telemetry.is_some();
        let listen = |socket: TcpSocket| {
            let address = socket.local_addr().map(|address| address.to_string()).unwrap_or_default();
            socket.listen(BACKLOG).map_err(|source| BindError::Address { address, source })
        };
        for (listener, intake) in self.listeners {
            let admission = ListenerState {
                apps: apps.clone(),
                nodes: None,
                scope: scope.clone(),
                intake,
                times: self.times,
                telemetry_elsewhere,
                peers: self.peers.clone(),
            };
            match listener {
                Listener::Tcp { socket, tls, surface } => {
                    let listener = listen(socket)?;
                    scope.spawn("accept", async move { admission.tcp(listener, tls, surface).await });
                }
                Listener::Nodes(socket, nodes) => {
                    let (listener, tls) = (listen(socket)?, Some(Arc::clone(&nodes.server)));
                    let admission = ListenerState { nodes: Some(nodes), peers: None, ..admission };
                    scope.spawn("accept nodes", async move { admission.tcp(listener, tls, Surface::Main).await });
                }
                Listener::Unix(listener) => {
                    scope.spawn("accept operator", async move { admission.unix(listener).await })
                }
            }
        }
        Ok(())
    }
}

/// Binds the first usable address that a text resolves to.
async fn take(address: &str) -> Result<(TcpSocket, SocketAddr), BindError> {
    let failed = |source| BindError::Address { address: address.to_owned(), source };
    let mut last = io::ErrorKind::AddrNotAvailable.into();
    for one in tokio::net::lookup_host(address).await.map_err(failed)? {
        match take_one(one) {
            Ok(taken) => return Ok(taken),
            Err(error) => last = error,
        }
    }
    Err(failed(last))
}

fn take_one(address: SocketAddr) -> io::Result<(TcpSocket, SocketAddr)> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // As a listener does: the port of a stopped node is reusable at once.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    let local = socket.local_addr()?;
    Ok((socket, local))
}

fn operator_socket(path: &Path) -> Result<UnixListener, BindError> {
    operator::bind(path).map_err(|source| BindError::Address { address: path.display().to_string(), source })
}

/// The services behind the listeners. A change of the node's role replaces them, also for open connections.
#[derive(Clone)]
enum Apps {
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
struct ListenerState {
    apps: Apps,
    /// Set for the listener of the site's other nodes.
    nodes: Option<NodeTls>,
    scope: TaskScope,
    intake: Intake,
    times: Times,
    telemetry_elsewhere: bool,
    peers: Option<PeerAcceptor>,
}

impl ListenerState {
    async fn tcp(self, listener: TcpListener, tls: Option<Arc<ServerConfig>>, surface: Surface) {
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
            let Some(place) = self.place(one, &origin).await else { continue };
            let (admission, tls) = (self.clone(), tls.clone());
            self.scope.spawn("connection", async move { admission.connection(stream, tls, origin, place).await });
        }
    }

    async fn unix(self, listener: UnixListener) {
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
            return self.http(SendfileStream { socket: stream, queue }, None, origin, place).await;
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
            Ok(Ok(Some(stream))) => {
                let h2 = stream.get_ref().1.alpn_protocol() == Some(b"h2");
                self.http(BatchedTls::new(stream, h2), Some(h2), origin, place).await;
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
        let builder = builder(h2, place.is_extra, Streams(self.scope.clone()));
        let stream = TokioIo::new(Counted::new(stream, Arc::clone(&origin.traffic)));
        let (apps, of, is_of_node) = (self.apps.clone(), Arc::clone(&origin), self.nodes.is_some());
        let service = service_fn(move |request: Request<Incoming>| {
            let (app, of) = (apps.get(), Arc::clone(&of));
            async move {
                Ok::<_, std::convert::Infallible>(if is_of_node {
                    inbound::answer(app, of, request.map(Source::Wire)).await
                } else {
                    respond(app, of, request.map(Source::Wire)).await
                })
            }
        });
        let mut connection = Box::pin(builder.serve_connection(stream, service));
        let ended = tokio::select! {
            ended = &mut connection => ended.map_err(|error| error.to_string()),
            () = only_when_woken(place.evicted()) => {
                metrics.refused("evicted");
                Err("closed to make room for another client".into())
            }
            why = only_when_woken(self.watch(&origin.traffic)) => {
                // An unused HTTP/1.1 connection is only the end of its keep-alive.
                if why == End::Idle || (why == End::Unused && h2 == Some(true)) {
                    metrics.refused("idle");
                }
                connection.as_mut().graceful_shutdown();
                self.wind_down(connection, why).await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(peer = ?origin.peer, error, "a connection ended early");
        }
        metrics.connections.dec();
        drop(place);
    }

    /// Waits for a connection to shut down, with a timeout that depends on the reason.
    async fn wind_down<C, E>(&self, connection: C, why: End) -> Result<(), String>
    where
        C: Future<Output = Result<(), E>>,
        E: std::fmt::Display,
    {
        let limit = match why {
            End::Stopping => self.times.drain,
            End::Idle | End::Unused => Duration::from_secs(1),
            End::Stalled => {
                self.apps.get().metrics().refused("stalled");
                return Err("the client stopped reading the response".into());
            }
        };
        match tokio::time::timeout(limit, connection).await {
            Ok(ended) => ended.map_err(|error| error.to_string()),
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

/// Every bound on the two protocols. A time limit without a timer would be silently no limit.
fn builder(h2: Option<bool>, is_extra: bool, streams: Streams) -> auto::Builder<Streams> {
    let mut builder = auto::Builder::new(streams);
    builder
        .http1()
        // `watch` times out heads. hyper would set a timer for each request.
        .header_read_timeout(None)
        .title_case_headers(true)
        .max_buf_size(HTTP1_BUFFER)
        // `sendfile` needs its placeholders as they are.
        .writev(true)
        .half_close(false)
        .keep_alive(true);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(HTTP2_PING)
        .keep_alive_timeout(HTTP2_PING)
        .max_concurrent_streams(if is_extra { HTTP2_STREAMS.1 } else { HTTP2_STREAMS.0 })
        .max_header_list_size(HTTP2_HEADERS)
        .max_pending_accept_reset_streams(HTTP2_RESETS)
        .max_local_error_reset_streams(HTTP2_RESETS * 8)
        .max_send_buf_size(HTTP2_SEND)
        .initial_stream_window_size(HTTP2_WINDOWS.0)
        .initial_connection_window_size(HTTP2_WINDOWS.1);
    match h2 {
        Some(true) => builder.http2_only(),
        Some(false) => builder.http1_only(),
        None => builder,
    }
}

/// Runs the streams of HTTP/2 connections in the scope that owns them.
#[derive(Clone, Debug)]
struct Streams(TaskScope);

impl<F> hyper::rt::Executor<F> for Streams
where
    F: Future + Send + 'static,
    F::Output: Send,
{
    fn execute(&self, stream: F) {
        self.0.spawn("stream", async move {
            stream.await;
        });
    }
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
