//! Control links as libp2p connections. The link has proven the peer's key and multiplexes already, so each libp2p
//! stream is one stream of the link, within the link's windows and limits.
//!
//! A connection is local state: each side makes its own when it first needs one, and it lasts as long as the link.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent};
use libp2p::core::transport::{DialOpts, ListenerId, TransportError, TransportEvent};
use libp2p::multiaddr::Protocol;
use libp2p::swarm::{self, NetworkBehaviour};
use libp2p::{Multiaddr, PeerId, Swarm, Transport};
use protocol::identity::NodeKey;
use tokio::sync::{mpsc, watch};

use super::stream::{Substream, Usage};
use super::{NatRequest, lock};
use crate::endpoint::PeerAddress;
use crate::link::{Exchange, Link, LinkEnd, Recv, Send, StreamError, WeakLink};
use crate::tasks::Tasks;

/// A duration longer than any link's lifetime or any clock error.
pub(super) const FOREVER: Duration = Duration::from_secs(20 * 365 * 24 * 60 * 60);

/// The maximum number of a neighbour's streams, and of new connections, queued for a swarm.
const QUEUE: usize = 32;

/// The libp2p identity of an Ed25519 key: its protobuf form in an identity multihash.
#[expect(clippy::expect_used, reason = "every such multihash is a peer ID")]
pub(super) fn peer_id(key: NodeKey) -> PeerId {
    PeerId::from_bytes(&[&[0, 36, 8, 1, 18, 32], &key.0[..]].concat()).expect("an identity multihash of 36 bytes")
}

pub(super) fn multiaddr(address: PeerAddress) -> Multiaddr {
    match address {
        PeerAddress::Quic(at) => Multiaddr::from(at.ip()).with(Protocol::Udp(at.port())).with(Protocol::QuicV1),
        PeerAddress::Tcp(at) => Multiaddr::from(at.ip()).with(Protocol::Tcp(at.port())),
    }
}

/// Reads the beginning of what [`multiaddr`] wrote.
pub(super) fn peer_address(address: &Multiaddr) -> Option<PeerAddress> {
    let mut parts = address.iter();
    let (ip, port) = match (parts.next()?, parts.next()?) {
        (Protocol::Ip4(ip), port) => (IpAddr::V4(ip), port),
        (Protocol::Ip6(ip), port) => (IpAddr::V6(ip), port),
        _ => return None,
    };
    if let Protocol::Udp(port) = port {
        return Some(PeerAddress::Quic(SocketAddr::new(ip, port)));
    }
    let Protocol::Tcp(port) = port else { return None };
    Some(PeerAddress::Tcp(SocketAddr::new(ip, port)))
}

/// A placeholder address for a connected neighbour. libp2p requires one, but it is never dialled.
pub(super) fn no_address() -> Multiaddr {
    Protocol::Memory(0).into()
}

/// A connection on its way to a swarm.
pub(super) type Connecting = BoxFuture<'static, io::Result<(PeerId, StreamMuxerBox)>>;

/// The connections of one swarm, one for each neighbour.
pub(super) struct Connections {
    /// The head of the streams that the swarm opens.
    request: NatRequest,
    open: Mutex<BTreeMap<NodeKey, Connection>>,
    arrivals: mpsc::Sender<LinkMuxer>,
    written: Arc<AtomicU64>,
}

struct Connection {
    link: WeakLink,
    streams: mpsc::Sender<Exchange>,
    established: watch::Receiver<bool>,
    usage: Usage,
    waker: Arc<AtomicWaker>,
}

impl Connections {
    /// A swarm and its connections. `dial` makes the connections that the behaviour asks for.
    pub(super) fn swarm<B: NetworkBehaviour>(
        me: NodeKey,
        behaviour: B,
        request: NatRequest,
        tasks: &Tasks,
        dial: impl FnMut(&Multiaddr) -> Option<Connecting> + std::marker::Send + 'static,
    ) -> (Swarm<B>, Self) {
        let (arrivals, arrived) = mpsc::channel(QUEUE);
        let transport =
            Transport::boxed(LinksTransport { arrived, listener: ListenerId::next(), dial: Box::new(dial) });
        let tasks = tasks.clone();
        let executor = move |task: BoxFuture<'static, ()>| tasks.spawn("libp2p connection", task);
        let config = swarm::Config::with_executor(executor).with_idle_connection_timeout(FOREVER);
        let connections = Self { request, open: Mutex::default(), arrivals, written: Arc::default() };
        (Swarm::new(transport, behaviour, peer_id(me), config), connections)
    }

    fn with<T>(&self, link: &Link, act: impl FnOnce(&Connection) -> T) -> Option<T> {
        let mut open = lock(&self.open);
        open.retain(|_, connection| connection.link.is_open() && !connection.streams.is_closed());
        let known = open.get(&link.peer()).and_then(|connection| connection.link.open_link());
        if !known.is_some_and(|known| known.is(link)) {
            let (muxer, connection) = LinkMuxer::new(link, self.request, &self.written);
            link.end().is_none().then(|| self.arrivals.try_send(muxer).ok())??;
            open.insert(link.peer(), connection);
        }
        open.get(&link.peer()).map(act)
    }

    /// Hands a neighbour's stream to the swarm, or drops it if too many wait.
    pub(super) fn deliver(&self, link: &Link, exchange: Exchange) {
        self.with(link, |connection| connection.streams.try_send(exchange).is_ok());
    }

    /// Waits until the swarm has a connection over the link.
    pub(super) async fn connect(&self, link: &Link) -> Option<()> {
        let mut established = self.with(link, |connection| connection.established.clone())?;
        established.wait_for(|is| *is).await.ok().map(drop)
    }

    /// The open streams of a neighbour's connection.
    pub(super) fn streams(&self, peer: &NodeKey) -> usize {
        lock(&self.open).get(peer).map_or(0, |connection| connection.usage.streams.receiver_count())
    }

    /// Waits until a neighbour's connection has no open stream.
    pub(super) async fn idle(&self, peer: &NodeKey) {
        let usage = lock(&self.open).get(peer).map(|connection| connection.usage.clone());
        usage.unwrap_or_default().streams.closed().await;
    }

    /// Bytes that the swarm has written.
    pub(super) fn written(&self) -> u64 {
        self.written.load(Ordering::Relaxed)
    }

    /// Has the swarm poll the handlers of all connections.
    pub(super) fn wake(&self) {
        lock(&self.open).values().for_each(|connection| connection.waker.wake());
    }

    /// Closes all connections, and the streams that their handlers hold. The links stay.
    pub(super) fn close(&self) {
        lock(&self.open).clear();
    }
}

/// A connection that a swarm has dialled. It opens streams and accepts none.
pub(super) fn outbound(link: &Link, request: NatRequest) -> (PeerId, StreamMuxerBox) {
    let (mut muxer, _) = LinkMuxer::new(link, request, &Arc::default());
    muxer.streams = None;
    (peer_id(link.peer()), StreamMuxerBox::new(muxer))
}

struct LinksTransport {
    arrived: mpsc::Receiver<LinkMuxer>,
    listener: ListenerId,
    dial: Box<Dial>,
}

type Dial = dyn FnMut(&Multiaddr) -> Option<Connecting> + std::marker::Send;

impl Transport for LinksTransport {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = Connecting;
    type Dial = Connecting;

    fn listen_on(&mut self, _: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        Err(TransportError::MultiaddrNotSupported(address))
    }

    fn remove_listener(&mut self, _: ListenerId) -> bool {
        false
    }

    fn dial(&mut self, address: Multiaddr, _: DialOpts) -> Result<Connecting, TransportError<io::Error>> {
        (self.dial)(&address).ok_or(TransportError::MultiaddrNotSupported(address))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Connecting, io::Error>> {
        let Some(muxer) = ready!(self.arrived.poll_recv(cx)) else { return Poll::Pending };
        let send_back_addr = muxer.link.remote().map(PeerAddress::Quic).map_or_else(no_address, multiaddr);
        let upgrade = std::future::ready(Ok((peer_id(muxer.link.peer()), StreamMuxerBox::new(muxer)))).boxed();
        Poll::Ready(TransportEvent::Incoming {
            listener_id: self.listener,
            upgrade,
            local_addr: no_address(),
            send_back_addr,
        })
    }
}

struct LinkMuxer {
    link: Link,
    request: NatRequest,
    /// The neighbour's streams; the connection closes with the sender.
    streams: Option<mpsc::Receiver<Exchange>>,
    opening: Option<BoxFuture<'static, Result<(Send, Recv), StreamError>>>,
    ended: futures::future::Fuse<BoxFuture<'static, LinkEnd>>,
    established: watch::Sender<bool>,
    usage: Usage,
    waker: Arc<AtomicWaker>,
}

impl LinkMuxer {
    fn new(link: &Link, request: NatRequest, written: &Arc<AtomicU64>) -> (Self, Connection) {
        let (streams, queue) = mpsc::channel(QUEUE);
        let muxer = Self {
            link: link.clone(),
            request,
            streams: Some(queue),
            opening: None,
            ended: link.closed().boxed().fuse(),
            established: watch::Sender::new(false),
            usage: Usage { written: Arc::clone(written), ..Usage::default() },
            waker: Arc::default(),
        };
        let (usage, waker) = (muxer.usage.clone(), Arc::clone(&muxer.waker));
        let established = muxer.established.subscribe();
        (muxer, Connection { link: link.loose(), streams, established, usage, waker })
    }
}

impl StreamMuxer for LinkMuxer {
    type Substream = Substream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Substream>> {
        let Some(streams) = &mut self.streams else { return Poll::Pending };
        let Exchange { send, recv, .. } = ready!(streams.poll_recv(cx)).ok_or(io::ErrorKind::ConnectionAborted)?;
        Poll::Ready(Ok(Substream::new((send, recv), &self.usage)))
    }

    fn poll_outbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Substream>> {
        let Self { link, request, opening, usage, .. } = &mut *self;
        let open = || {
            let (link, head) = (link.clone(), request.head());
            async move { link.open(head).await }.boxed()
        };
        let opened = ready!(opening.get_or_insert_with(open).poll_unpin(cx));
        *opening = None;
        Poll::Ready(Ok(Substream::new(opened.map_err(io::Error::other)?, usage)))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.waker.register(cx.waker());
        // A swarm polls a muxer only once it has taken the connection into use.
        self.established.send_if_modified(|is| !std::mem::replace(is, true));
        self.ended.poll_unpin(cx).map(|end| Err(io::Error::other(StreamError::Ended(end))))
    }
}
