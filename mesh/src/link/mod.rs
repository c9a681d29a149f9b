//! Links: connections over any transport to a peer whose node key is proven.
//!
//! Each exchange is a stream: the opener sends a head, then both sides send frames until both have finished. Streams do
//! not block each other. All per-peer state is bounded: concurrent streams, frame length, bytes in flight, and the
//! rates of streams and frames. A link owns its connection: dropping its last clone closes it and its streams.

mod bottleneck;
mod congestion;
mod driver;
mod end;
pub mod frame;
mod keep_alive;
mod lane;
mod lateness;
pub mod memory;
mod meter;
pub mod quic;
mod stream;
pub mod tcp;
#[cfg(test)]
mod tests;
mod trace;

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::liveness::{QUIC_KEEP_ALIVE, TCP_KEEP_ALIVE, keep_alive_interval};
use spans::{SpanKind, TraceContext};
use tokio::sync::{Mutex, mpsc};

use crate::guard::Guards;
use driver::{Source, Terms};

pub use bottleneck::HeldBack;
pub use congestion::QUIC_CONTROLLER;
pub(crate) use driver::LinkContext;
pub use end::{CloseCode, LinkEnd, StreamError};
pub use frame::BadFrame;
pub use lane::{Lane, LinkLimits, LinkTransport};
pub use meter::LinkFigures;
pub use stream::{Recv, STALL_TIME, Send};

/// The maximum size of a head in bytes.
pub const MAX_HEAD: usize = 4 * 1024;

/// The timeout for the head of a newly opened stream.
pub const HEAD_TIME: Duration = Duration::from_secs(10);

/// An exchange that the peer opened.
#[derive(Debug)]
pub struct Exchange {
    /// The first frame, which identifies the kind of exchange.
    pub head: Bytes,
    /// The sending half.
    pub send: Send,
    /// The receiving half.
    pub recv: Recv,
    /// The peer's span, if the exchange belongs to a trace.
    pub(crate) trace: TraceContext,
}

/// A connection to a peer whose key is proven. Cheap to clone.
#[derive(Clone)]
pub struct Link(Arc<Shared>);

/// A weak reference to a link.
#[derive(Clone)]
pub(crate) struct WeakLink(Weak<Shared>);

struct Shared {
    facts: Facts,
    terms: Terms,
    carrier: Carrier,
    arrived: Mutex<mpsc::Receiver<Exchange>>,
}

/// The immutable properties of a link.
#[derive(Clone, Copy, Debug)]
struct Facts {
    peer: NodeKey,
    remote: Option<SocketAddr>,
    path: LinkTransport,
    dialled: bool,
}

enum Carrier {
    Quic(quic::Carrier),
    Tcp(tcp::Carrier),
    Memory(memory::Carrier),
}

impl Link {
    /// A link whose streams come from `source`.
    fn new(facts: Facts, terms: Terms, carrier: Carrier, source: Source) -> Self {
        let (arrived, queue) = mpsc::channel(terms.limits.streams.max(1) as usize);
        terms.tasks.spawn("streams of a link", terms.clone().drive(facts.dialled, source, arrived));
        Self(Arc::new(Shared { facts, terms, carrier, arrived: Mutex::new(queue) }))
    }

    /// The peer's key, as proven by TLS.
    #[must_use]
    pub fn peer(&self) -> NodeKey {
        self.0.facts.peer
    }

    /// The peer's address, as seen from this side.
    #[must_use]
    pub fn remote(&self) -> Option<SocketAddr> {
        self.0.facts.remote
    }

    /// The link's transport.
    #[must_use]
    pub fn path(&self) -> LinkTransport {
        self.0.facts.path
    }

    /// The link's lane.
    #[must_use]
    pub fn lane(&self) -> Lane {
        self.0.terms.lane
    }

    /// Whether this side dialled.
    #[must_use]
    pub fn is_dialled(&self) -> bool {
        self.0.facts.dialled
    }

    const fn quic(carrier: &Carrier) -> Option<&quic::Carrier> {
        if let Carrier::Quic(carrier) = carrier { Some(carrier) } else { None }
    }

    fn carried(&self) -> (Option<Duration>, meter::Totals) {
        Self::quic(&self.0.carrier).map_or_else(|| self.0.terms.meter.counted(), quic::Carrier::carried)
    }

    /// Takes a reading of its meter.
    pub(crate) fn measure(&self, now: Duration) -> LinkFigures {
        self.0.terms.meter.read((self.peer(), self.path()), self.carried(), now)
    }

    /// The round trip; zero while it is unknown.
    #[must_use]
    pub fn round_trip(&self) -> Duration {
        self.carried().0.unwrap_or_default()
    }

    /// The bytes that came from the peer.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.carried().1.received
    }

    /// The bytes that the peer has acknowledged. Over TCP, those that the connection has taken.
    pub(crate) fn delivered(&self) -> u64 {
        Self::quic(&self.0.carrier).map_or_else(|| self.carried().1.sent, quic::Carrier::delivered)
    }

    /// Prepares for sending blobs: sizes the send buffer to the path, and records whether a client waits.
    pub(crate) fn prepare_bulk(&self, is_urgent: bool) {
        if let Some(carrier) = Self::quic(&self.0.carrier) {
            carrier.prepare_bulk(is_urgent, &self.0.terms.limits);
        }
    }

    /// Shortens the keep-alive interval of a control link.
    pub(crate) fn limit_keep_alive(&self, ceiling: Duration) {
        self.0.terms.nat_ceiling.get_or_init(|| ceiling);
    }

    /// The keep-alive interval of a control link of this age.
    pub(crate) fn keep_alive(&self, age: Duration) -> Duration {
        let usual = if self.path() == LinkTransport::Quic { QUIC_KEEP_ALIVE } else { TCP_KEEP_ALIVE };
        keep_alive_interval(age, self.0.terms.ceiling(usual))
    }

    /// The time the peer was last seen alive, to the second.
    pub(crate) fn last_received(&self) -> Duration {
        self.0.terms.meter.last_received()
    }

    /// Opens an exchange. Waits while the peer's stream limit is reached; drop the future to cancel.
    pub async fn open(&self, head: &[u8]) -> Result<(Send, Recv), StreamError> {
        if head.len() > MAX_HEAD {
            return Err(StreamError::Unsendable);
        }
        let (terms, mut span) = (&self.0.terms, self.span(&TraceContext::current(), SpanKind::Client, head));
        let opened = async {
            match &self.0.carrier {
                Carrier::Quic(carrier) => carrier.open().await,
                Carrier::Tcp(carrier) => carrier.open().await,
                Carrier::Memory(carrier) => carrier.open().await,
            }
        };
        let (send, recv) = tokio::select! {
            biased;
            end = terms.ended() => Err(StreamError::Ended(end)),
            opened = opened => opened,
        }
        .inspect_err(|error| span.fail("stream", error))?;
        let (mut send, mut recv) = (Send::new(send, terms.clone()), Recv::new(recv, terms.clone()));
        // A stranger learns nothing of this site's traces.
        let context = span.context().to_bytes().filter(|_| terms.is_admitted());
        let first = trace::first_frame(context, head);
        send.send(first).await.inspect_err(|error| span.fail("stream", error))?;
        recv.span = span;
        Ok((send, recv))
    }

    /// Waits for the next exchange that the peer opens. Only one task waits at a time.
    ///
    /// # Errors
    /// [`StreamError::Ended`].
    pub async fn accept(&self) -> Result<Exchange, StreamError> {
        let ended = self.0.terms.ended();
        let next = async {
            let mut arrived = self.0.arrived.lock().await;
            match arrived.recv().await {
                Some(one) => one,
                // The link's task is gone, so the link is about to end.
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            end = ended => Err(StreamError::Ended(end)),
            one = next => Ok(one),
        }
    }

    /// Marks the peer as admitted and applies these limits, capped by those the link was created with.
    pub(crate) fn admit(&self, limits: &LinkLimits) {
        if self.0.terms.admit() {
            match &self.0.carrier {
                Carrier::Quic(carrier) => carrier.admit(limits),
                Carrier::Tcp(carrier) => carrier.admit(limits),
                Carrier::Memory(carrier) => carrier.admit(limits),
            }
        }
    }

    /// Closes the link at once: streams break on both sides, and unread data is discarded.
    pub fn close(&self, code: CloseCode) {
        self.0.close(code);
    }

    /// Closes the link because a stream that it needs has failed. Over TCP, the resets of a closing peer's streams can
    /// arrive before its close code, so a reset waits for that.
    pub(crate) async fn close_after(&self, error: StreamError) {
        if error == StreamError::Reset {
            self.0.terms.clock.within(tcp::LINGER, self.closed()).await;
        }
        self.close(error.code());
    }

    /// Breaks the connection without a close code on either side.
    #[cfg(test)]
    pub(crate) fn lose(&self) {
        self.0.terms.note(LinkEnd::Lost);
        if let Carrier::Memory(carrier) = &self.0.carrier {
            carrier.lose();
        }
    }

    /// The cause of the link's end, if it has ended.
    #[must_use]
    pub fn end(&self) -> Option<LinkEnd> {
        self.0.note_carrier_end();
        self.0.terms.end()
    }

    /// Resolves once the link has ended. Does not keep the link alive.
    pub fn closed(&self) -> impl Future<Output = LinkEnd> + std::marker::Send + use<> {
        self.0.terms.ended()
    }

    /// Whether both are the same link.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Whether an exchange waits to be accepted.
    #[cfg(test)]
    pub(crate) fn has_arrived(&self) -> bool {
        self.0.arrived.try_lock().is_ok_and(|arrived| !arrived.is_empty())
    }

    /// The guards on this side.
    pub(crate) fn guards(&self) -> Guards {
        self.0.terms.guards
    }

    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.0.terms.clock)
    }

    /// Returns a weak reference.
    pub(crate) fn loose(&self) -> WeakLink {
        WeakLink(Arc::downgrade(&self.0))
    }
}

/// Converts an IPv4-mapped address to IPv4. A dual-stack socket reports IPv4 peers in that form, which others could not
/// dial.
pub(crate) fn plain(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        four if address.is_ipv6() && four.is_ipv4() => SocketAddr::new(four, address.port()),
        _ => address,
    }
}

impl WeakLink {
    /// Whether it refers to this link.
    pub(crate) fn is(&self, link: &Link) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(&link.0))
    }

    /// The link, while it is open.
    pub(crate) fn open_link(&self) -> Option<Link> {
        self.0.upgrade().filter(|shared| shared.terms.end().is_none()).map(Link)
    }

    /// The peer's address, while the link is open.
    pub(crate) fn remote(&self) -> Option<SocketAddr> {
        self.0.upgrade().filter(|shared| shared.terms.end().is_none())?.facts.remote
    }

    /// Closes the link if it is still there.
    pub(crate) fn close(&self, code: CloseCode) {
        if let Some(shared) = self.0.upgrade() {
            shared.close(code);
        }
    }

    /// Whether it is still open.
    pub(crate) fn is_open(&self) -> bool {
        self.0.upgrade().is_some_and(|shared| shared.terms.end().is_none())
    }
}

impl Shared {
    /// A reader may see the connection end before the task that records the cause has run.
    fn note_carrier_end(&self) {
        if let Carrier::Quic(carrier) = &self.carrier
            && let Some(end) = carrier.end()
        {
            self.terms.note(end);
        }
    }

    fn close(&self, code: CloseCode) {
        self.note_carrier_end();
        if self.terms.note(LinkEnd::Ours(code)) {
            match &self.carrier {
                Carrier::Quic(carrier) => carrier.close(code),
                Carrier::Tcp(carrier) => carrier.close(code),
                Carrier::Memory(carrier) => carrier.close(code),
            }
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.close(CloseCode::DONE);
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Facts { peer, remote, path, dialled: _ } = &self.0.facts;
        write!(f, "Link({:?} to {peer:?} at {remote:?} by {path:?})", self.lane())
    }
}
