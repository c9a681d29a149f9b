//! Listeners. [`Server::bind`] binds the addresses, and [`Server::serve`] serves them until the scope stops: then
//! nothing new is accepted, running requests get the time of `http.drain`, and the rest are closed.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::config::{HttpConfig, LimitsConfig, MirrorConfig};
use base::workers::TaskScope;
use protocol::io::Clock;
use rustls::ServerConfig;
use tokio::net::{TcpSocket, UnixListener};
use tokio::sync::watch;

use crate::connection_limits::Intake;
use crate::connections::{Apps, ListenerState, PeerAcceptor, Times};
use crate::http2::WindowBudget;
use crate::nodes::NodeTls;
use crate::tls::TlsError;
use crate::{AppState, Surface, operator, tls};

/// Connections reserved for telemetry, and for the operator's socket, so that a full node can still be inspected.
const RESERVED: usize = 64;
/// Connections to the listener for HTTP-01 challenges: in all, and from one address.
const CHALLENGERS: (usize, usize) = (512, 128);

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
        let window_budget = WindowBudget::default();
        for (listener, intake) in self.listeners {
            let admission = ListenerState {
                apps: apps.clone(),
                nodes: None,
                scope: scope.clone(),
                intake,
                window_budget: window_budget.clone(),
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
