//! A site's network endpoint. It owns the socket, the tasks behind it and the connection counts.
//!
//! All lanes share one UDP port and are distinguished by ALPN. Dials use the same socket, so one firewall rule is
//! enough. TCP is the fallback where UDP is blocked. A connection first gets a slot ([`Caps`]), then proves a node key
//! (TLS), then is admitted (`hello`); only then is it passed to higher layers. Links belong to their holders; shutting
//! down the endpoint closes them all.

#[cfg(test)]
mod by_tcp;
mod caps;
mod circuit;
mod counted;
mod dial;
mod dial_back;
#[cfg(test)]
mod hostile;
mod listener;
mod probe;
#[cfg(test)]
mod punch;
mod routes;
pub(crate) mod socket;
#[cfg(test)]
pub(crate) mod tests;
mod tunnel;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::{Clock, Entropy, Sleep};
use quinn::{Incoming, TokioRuntime, VarInt};
use rustls::ServerConfig;
use tokio::sync::{Semaphore, mpsc};

use crate::certificate::{Certificate, ExpectedPeer, PeerTls};
use crate::guard::{Guard, Guards};
use crate::hello::{Admission, AdmittedPeer, HELLO_TIME, HelloContext, HelloError, Versions};
use crate::link::{CloseCode, Lane, Link, LinkContext, LinkLimits, LinkTransport, WeakLink, quic};
use crate::tasks::Tasks;
use caps::{Pass, Place, Places};

pub use caps::Caps;
pub(crate) use circuit::Circuit;
pub use dial::{PeerAddress, PeerAddressError, TCP_AFTER};
pub use dialler::{MAX_TRIED, STAGGER};
pub use listener::Begun;
pub(crate) use probe::ProbeKind;
pub use routes::LOOK_EVERY;
pub use tunnel::{OpeningTunnel, TuneSocket, TunnelDialer, TunnelStream};

/// The default port of a site.
pub const PORT: u16 = 7420;

/// The maximum number of concurrent dials; further dials wait.
pub const MAX_DIALS: usize = 64;

/// The lifetime of a newcomer's link.
pub const JOIN_TIME: Duration = Duration::from_secs(30);

/// The maximum number of admitted peers queued for [`Endpoint::accept`].
pub const MAX_ARRIVED: usize = 256;

/// The time [`Endpoint::shut`] waits for peers to be notified.
pub const FAREWELL_TIME: Duration = Duration::from_secs(3);

/// The configuration of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndpointConfig {
    /// The UDP listen address.
    pub listen: SocketAddr,
    /// The TCP listen address, for peers whose UDP is blocked.
    pub listen_tcp: Option<SocketAddr>,
    /// Whether to accept newcomers, that is, whether the site can enrol other sites.
    pub newcomers: bool,
    /// The limits of each link.
    pub limits: LinkLimits,
    /// The limits across all links.
    pub caps: Caps,
}

impl EndpointConfig {
    /// Creates a configuration with the default limits.
    #[must_use]
    pub fn new(listen: SocketAddr) -> Self {
        Self { listen, listen_tcp: None, newcomers: false, limits: LinkLimits::default(), caps: Caps::default() }
    }
}

/// An inbound connection.
#[derive(Debug)]
pub enum Arrival {
    /// An admitted peer, on [`Lane::Control`] or [`Lane::Blob`].
    Peer(AdmittedPeer),
    /// A node that wants to join, with or without an invitation. Only its key is known; it gets one exchange and
    /// [`JOIN_TIME`].
    Newcomer(Link),
}

/// The reason an endpoint could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum EndpointError {
    /// The port could not be bound.
    #[error("can't listen on {0}: {1}")]
    Socket(SocketAddr, #[source] io::Error),
    /// TLS can't be set up with this key.
    #[error(transparent)]
    Tls(#[from] quic::QuicTlsError),
    /// The certificate could not be created.
    #[error("the certificate can't be used: {0}")]
    Certificate(String),
}

/// A network endpoint. Dropping it shuts it down without notifying peers.
pub struct Endpoint {
    inner: Arc<Inner>,
    arrived: tokio::sync::Mutex<mpsc::Receiver<Arrival>>,
}

struct Inner {
    quic: quinn::Endpoint,
    /// Weak, so that the port closes with `quic`.
    socket: std::sync::Weak<counted::CountedSocket>,
    tls: PeerTls,
    /// The TLS configuration for inbound TCP links from any listener, and whether newcomers are accepted.
    by_tcp: Mutex<(Arc<ServerConfig>, bool)>,
    config: EndpointConfig,
    host: HelloContext,
    setting: LinkContext,
    /// Tasks that are aborted at shutdown. The links' own tasks get a moment to notify their peers.
    tasks: Tasks,
    tcp: Option<SocketAddr>,
    tunnels: OnceLock<Arc<dyn TunnelDialer>>,
    /// The monotonic second from which a foreign certificate is logged again.
    next_warning: AtomicU64,
    dials: Semaphore,
    places: Places,
    peers: Mutex<BTreeMap<(NodeKey, Lane), Vec<WeakLink>>>,
    refused: Mutex<Refused>,
    arrivals: mpsc::Sender<Arrival>,
}

/// The minimum interval between log lines about rejected peers.
const TOLD_EVERY: Duration = Duration::from_secs(60);

/// The peers rejected since the last log line.
#[derive(Debug, Default)]
struct Refused {
    count: u64,
    /// The earliest time of the next log line.
    next: Duration,
}

impl Endpoint {
    /// Opens the socket and begins to accept.
    pub fn open(
        config: EndpointConfig,
        secret: &NodeSecret,
        admission: Arc<dyn Admission>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
    ) -> Result<Self, EndpointError> {
        Self::open_with(config, secret, admission, clock, entropy, Guards::default())
    }

    fn open_with(
        config: EndpointConfig,
        secret: &NodeSecret,
        admission: Arc<dyn Admission>,
        clock: Arc<dyn Clock>,
        entropy: &dyn Entropy,
        guards: Guards,
    ) -> Result<Self, EndpointError> {
        let certificate = Certificate::new(secret, entropy);
        let tls = PeerTls::new(&certificate).map_err(|error| EndpointError::Certificate(error.to_string()))?;
        let (server, by_tcp) = received(&tls, config.newcomers, &config.limits, guards)?;
        let mut seed = [0; 32];
        entropy.fill(&mut seed);
        let failed = |error| EndpointError::Socket(config.listen, error);
        let socket = socket::udp(config.listen).and_then(socket::counted).map_err(failed)?;
        let for_probes = Arc::downgrade(&socket);
        let runtime = Arc::new(TokioRuntime);
        let quic = quinn::Endpoint::new_with_abstract_socket(
            probe::answering(quic::socket(seed)?, secret, seed),
            Some(server),
            socket,
            runtime,
        )
        .map_err(failed)?;
        let listener = match config.listen_tcp {
            Some(address) => Some(socket::tcp(address).map_err(|error| EndpointError::Socket(address, error))?),
            None => None,
        };
        let (arrivals, arrived) = mpsc::channel(MAX_ARRIVED);
        let (limits, tasks) = (config.limits, Tasks::default());
        let inner = Arc::new(Inner {
            quic,
            socket: for_probes,
            tls,
            by_tcp: Mutex::new((by_tcp, config.newcomers)),
            config,
            host: HelloContext { me: secret.key(), versions: Versions::OURS, limits, admission, guards },
            setting: LinkContext { limits, guards, clock, tasks },
            tasks: Tasks::default(),
            tcp: listener.as_ref().and_then(|listener| listener.local_addr().ok()),
            tunnels: OnceLock::new(),
            next_warning: AtomicU64::new(0),
            dials: Semaphore::new(MAX_DIALS),
            places: Places::new(config.caps, guards),
            peers: Mutex::default(),
            refused: Mutex::default(),
            arrivals,
        });
        inner.tasks.spawn("accept loop", Arc::clone(&inner).listen());
        if let Some(listener) = listener {
            inner.tasks.spawn("accept loop of TCP", Arc::clone(&inner).listen_to(listener));
        }
        if config.listen.ip().is_unspecified() {
            inner.tasks.spawn("changes of this machine's address", Arc::clone(&inner).watch_routes());
        }
        Ok(Self { inner, arrived: tokio::sync::Mutex::new(arrived) })
    }

    /// Returns the local UDP address.
    ///
    /// # Errors
    /// Any error of the socket.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.inner.quic.local_addr()
    }

    /// The local TCP address, if it listens on TCP.
    #[must_use]
    pub fn local_tcp_addr(&self) -> Option<SocketAddr> {
        self.inner.tcp
    }

    /// Dials a peer and performs the hello. Addresses are tried [`STAGGER`] apart, TCP addresses after [`TCP_AFTER`];
    /// the first at which the expected node answers wins. Takes [`HELLO_TIME`] at most, plus the wait for one of the
    /// [`MAX_DIALS`] slots.
    pub async fn dial(&self, peer: NodeKey, addresses: &[PeerAddress], lane: Lane) -> Result<AdmittedPeer, HelloError> {
        self.dial_member(ExpectedPeer::Node(peer), addresses, lane).await
    }

    pub(crate) async fn dial_member(
        &self,
        whom: ExpectedPeer,
        addresses: &[PeerAddress],
        lane: Lane,
    ) -> Result<AdmittedPeer, HelloError> {
        let _dial = self.inner.dials.acquire().await.map_err(|_| HelloError::Busy)?;
        let mut late = self.inner.setting.clock.sleep(HELLO_TIME);
        let link = self.inner.reach(whom, addresses, lane, &mut late).await?;
        let met = self.inner.host.greet(link, late).await?;
        self.inner.keep(&met.link, None);
        Ok(met)
    }

    /// Dials a site to join it with an invitation. The invitation protocol replaces the hello.
    ///
    /// # Errors
    /// [`HelloError::NotReached`], [`HelloError::NotProven`], [`HelloError::Busy`], [`HelloError::RefusedByPeer`].
    pub async fn dial_to_join(&self, whom: ExpectedPeer, addresses: &[PeerAddress]) -> Result<Link, HelloError> {
        let _dial = self.inner.dials.acquire().await.map_err(|_| HelloError::Busy)?;
        let mut late = self.inner.setting.clock.sleep(HELLO_TIME);
        let link = self.inner.reach(whom, addresses, Lane::Join, &mut late).await?;
        self.inner.keep(&link, None);
        Ok(link)
    }

    /// Waits for the next arrival; `None` after shutdown. Only one task waits at a time.
    pub async fn accept(&self) -> Option<Arrival> {
        self.arrived.lock().await.recv().await
    }

    /// Sets whether newcomers are accepted, as the site's rights may change. Connected newcomers stay.
    ///
    /// # Errors
    /// [`EndpointError`]; nothing is changed.
    pub fn take_newcomers(&self, newcomers: bool) -> Result<(), EndpointError> {
        let Inner { quic, tls, by_tcp, setting, .. } = &*self.inner;
        let mut present = by_tcp.lock().unwrap_or_else(PoisonError::into_inner);
        if present.1 != newcomers {
            let (server, by_tcp) = received(tls, newcomers, &setting.limits, setting.guards)?;
            quic.set_server_config(Some(server));
            *present = (by_tcp, newcomers);
        }
        Ok(())
    }

    /// The number of inbound and outbound links with admitted peers.
    #[must_use]
    pub fn links(&self) -> usize {
        self.inner.peers().values().flatten().filter(|link| link.is_open()).count()
    }

    /// The open blob links, inbound and outbound.
    #[must_use]
    pub fn blob_links(&self) -> Vec<Link> {
        let peers = self.inner.peers();
        let links = peers.iter().filter(|((_, lane), _)| *lane == Lane::Blob).flat_map(|(_, links)| links);
        links.filter_map(WeakLink::open_link).collect()
    }

    /// Closes all links with a peer whose rights have ended.
    pub fn drop_peer(&self, peer: &NodeKey) {
        for lane in Lane::ALL {
            for link in self.inner.peers().remove(&(*peer, lane)).into_iter().flatten() {
                link.close(CloseCode::DROPPED);
            }
        }
    }

    /// Closes all links, notifies the peers, stops all tasks and releases the ports. Takes [`FAREWELL_TIME`] at most.
    pub async fn shut(&self) {
        let Inner { quic, setting, tasks, .. } = &*self.inner;
        self.inner.close();
        self.arrived.lock().await.close();
        tasks.ended().await;
        let farewell = async {
            setting.tasks.ended().await;
            quic.wait_idle().await;
        };
        setting.clock.within(FAREWELL_TIME, farewell).await;
        setting.tasks.end();
        setting.tasks.ended().await;
    }
}

/// Builds the server configurations for QUIC and TCP.
fn received(
    tls: &PeerTls,
    newcomers: bool,
    limits: &LinkLimits,
    guards: Guards,
) -> Result<(quinn::ServerConfig, Arc<ServerConfig>), EndpointError> {
    let lanes = if newcomers { &Lane::ALL[..] } else { &[Lane::Control, Lane::Blob] };
    let alpns: Vec<&[u8]> = lanes.iter().map(|lane| lane.alpn()).collect();
    let by_tcp = tls.server(&alpns).map_err(|error| EndpointError::Certificate(error.to_string()))?;
    Ok((quic::server(tls, lanes, limits, guards)?, Arc::new(by_tcp)))
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.inner.close();
        self.inner.setting.tasks.end();
    }
}

impl Inner {
    fn peers(&self) -> std::sync::MutexGuard<'_, BTreeMap<(NodeKey, Lane), Vec<WeakLink>>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn by_tcp(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.by_tcp.lock().unwrap_or_else(PoisonError::into_inner).0)
    }

    async fn listen(self: Arc<Self>) {
        while let Some(incoming) = self.quic.accept().await {
            let clock = &self.setting.clock;
            let late = clock.sleep(HELLO_TIME);
            let (from, proven) = (incoming.remote_address().ip(), incoming.remote_address_validated());
            match self.places.arrive(from, proven, clock.monotonic()) {
                Ok(place) => {
                    self.tasks.spawn("arrival of a peer", Arc::clone(&self).arrive(incoming, place, late));
                }
                Err(Pass::Retry) => drop(incoming.retry()),
                Err(Pass::Enter | Pass::Refuse) => incoming.refuse(),
            }
        }
    }

    /// Handles an inbound connection from its first datagram until it is admitted or closed.
    async fn arrive(self: Arc<Self>, incoming: Incoming, place: Place, mut late: Sleep) {
        let remote = incoming.remote_address();
        let Ok(connecting) = incoming.accept() else { return };
        let connected = tokio::select! {
            connected = connecting => connected,
            () = &mut late => return,
        };
        let Ok(connection) = connected else { return };
        let Some(link) = quic::link(connection, false, &self.setting) else { return };
        self.receive(link, remote, place, late).await;
    }

    /// Handles a connection with a proven key until it is admitted or closed.
    async fn receive(self: Arc<Self>, link: Link, remote: SocketAddr, place: Place, late: Sleep) {
        if link.lane() == Lane::Join {
            return self.take_newcomer(link, place);
        }
        let peer = link.peer();
        match self.host.receive(link, late).await {
            Ok(met) => {
                let Some(place) = place.admit() else { return met.link.close(CloseCode::TOO_MANY) };
                self.keep(&met.link, Some(place));
                // The consumer may lag; if the queue is full, the peer is notified.
                if let Err(mpsc::error::TrySendError::Full(Arrival::Peer(met))) =
                    self.arrivals.try_send(Arrival::Peer(met))
                {
                    met.link.close(CloseCode::TOO_MANY);
                }
            }
            Err(why) => self.report_of(remote, peer, &why),
        }
    }

    /// Logs a rejected peer, at most once a minute so that a flood does not fill the log.
    fn report_of(&self, remote: SocketAddr, peer: NodeKey, why: &HelloError) {
        tracing::debug!(%remote, ?peer, %why, "a peer was not let in");
        if !why.is_wrong() {
            return;
        }
        let (now, mut refused) =
            (self.setting.clock.monotonic(), self.refused.lock().unwrap_or_else(PoisonError::into_inner));
        refused.count += 1;
        if refused.next <= now {
            let others = refused.count - 1;
            *refused = Refused { count: 0, next: now + TOLD_EVERY };
            let message = if why.is_version() {
                "a site with an incompatible version was refused: upgrade the older of the two"
            } else {
                "a machine that is not a site of this mesh tried to connect"
            };
            tracing::warn!(%remote, ?peer, %why, others, "{message}");
        }
    }

    /// Accepts a newcomer. It keeps its unadmitted slot and is closed after [`JOIN_TIME`].
    fn take_newcomer(self: &Arc<Self>, link: Link, place: Place) {
        let (loose, ended) = (link.loose(), link.closed());
        let late = self.setting.clock.sleep(JOIN_TIME);
        self.setting.tasks.spawn("time of a newcomer", async move {
            tokio::select! {
                _ = ended => {}
                () = late => loose.close(CloseCode::TOO_SLOW),
            }
            drop(place);
        });
        self.keep(&link, None);
        if let Err(mpsc::error::TrySendError::Full(Arrival::Newcomer(link))) =
            self.arrivals.try_send(Arrival::Newcomer(link))
        {
            link.close(CloseCode::TOO_MANY);
        }
    }

    /// Counts a link as long as it is open, and closes the oldest when the peer has too many.
    fn keep(self: &Arc<Self>, link: &Link, place: Option<Place>) {
        let of = (link.peer(), link.lane());
        let mut peers = self.peers();
        let links = peers.entry(of).or_default();
        links.retain(WeakLink::is_open);
        links.push(link.loose());
        // Relayed links count apart, so that a direct link ends no transfer on the one it replaces.
        let is_relayed = |link: &Link| link.path() == LinkTransport::Relay;
        let alike = links.iter().filter_map(WeakLink::open_link).filter(|other| is_relayed(other) == is_relayed(link));
        let alike: Vec<Link> = alike.collect();
        if alike.len() > self.config.caps.links_per_peer.max(1) && self.host.guards.has(Guard::Peer) {
            alike[0].close(CloseCode::TOO_MANY);
        }
        drop(peers);
        let (ended, inner) = (link.closed(), Arc::downgrade(self));
        self.setting.tasks.spawn("place of a link", async move {
            ended.await;
            drop(place);
            if let Some(inner) = inner.upgrade() {
                let mut peers = inner.peers();
                if peers.get_mut(&of).is_some_and(|links| {
                    links.retain(WeakLink::is_open);
                    links.is_empty()
                }) {
                    peers.remove(&of);
                }
            }
        });
    }

    /// Closes all links and the socket, which ends the links' tasks.
    fn close(&self) {
        for link in std::mem::take(&mut *self.peers()).into_values().flatten() {
            link.close(CloseCode::DONE);
        }
        self.dials.close();
        self.quic.close(VarInt::from_u32(CloseCode::DONE.0), b"");
        self.tasks.end();
        self.setting.tasks.close();
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Endpoint of {:?} with {} links", self.inner.host.me, self.links())
    }
}
