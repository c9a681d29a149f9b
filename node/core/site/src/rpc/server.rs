//! The serving end of the peer protocols. A handler gets only whole, valid requests of the callers that it declared.

use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use base::workers::erased;
use bytes::Bytes;
use mesh::link::{Exchange, HeldBack};
use mesh::ports::{PeerTerms, PortFuture, RecordStore};
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;

use super::{Framing, Message, PeerProtocol};
use crate::Site;
use crate::services::SharedDownloads;

/// The time in which a request must arrive.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The sites that may use a protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Callers {
    /// Members, also those whose grant has lapsed.
    AlsoLapsed,
    /// Sites with a valid grant.
    Members,
    /// Authorities that may act for this site.
    Authorities,
}

/// The records that are synced before each reply, which may report on them.
type Barrier = Arc<dyn RecordStore>;

/// Returns `None` for a malformed request.
type Handler = Box<dyn Fn(NodeKey, &[u8], Box<Exchange>, Barrier) -> Option<PortFuture<'static, ()>> + Send + Sync>;

/// The protocols that this site serves.
#[derive(Default)]
pub struct PeerProtocols {
    handlers: BTreeMap<&'static str, (Callers, Framing, Handler)>,
    /// The downloads that peers follow or order.
    pub downloads: Option<Arc<dyn SharedDownloads>>,
}

impl PeerProtocols {
    /// Adds a handler that returns one reply. An error drops the stream.
    pub fn add<S: Send + Sync + 'static, Q, R: Send, F>(
        &mut self,
        protocol: &'static PeerProtocol<Q, R>,
        service: &Arc<S>,
        serve: impl Fn(Arc<S>, NodeKey, Q) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = io::Result<R>> + Send + 'static,
    {
        self.add_streaming(protocol, service, move |service, peer, request, responder| {
            let reply: PortFuture<'static, R> = erased(serve(service, peer, request));
            async move { responder.finish(vec![reply.await?]).await }
        });
    }

    /// Adds a handler that sends its replies itself.
    pub fn add_streaming<S: Send + Sync + 'static, Q, R, F>(
        &mut self,
        protocol: &'static PeerProtocol<Q, R>,
        service: &Arc<S>,
        serve: impl Fn(Arc<S>, NodeKey, Q, Responder<R>) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = io::Result<()>> + Send + 'static,
    {
        let service = Arc::clone(service);
        let handler: Handler = Box::new(move |peer, frame, exchange, barrier| {
            let responder = Responder { reply: &protocol.reply, exchange, barrier };
            Some(erased(serve(Arc::clone(&service), peer, protocol.request.decode(frame)?, responder)))
        });
        self.handlers.insert(protocol.head, (protocol.callers, protocol.request.framing, handler));
    }

    /// Each protocol's head, its callers, and the most bytes of its request.
    pub fn list(&self) -> impl Iterator<Item = (&'static str, Callers, usize)> {
        self.handlers.iter().map(|(head, (callers, request, _))| (*head, *callers, request.max_frame))
    }

    pub(crate) async fn serve(
        &self,
        site: &Site,
        peer: NodeKey,
        terms: PeerTerms,
        exchange: Exchange,
    ) -> io::Result<()> {
        let found = str::from_utf8(&exchange.head).ok().and_then(|head| self.handlers.get(head));
        let (callers, request, handler) = found.ok_or(ErrorKind::Unsupported)?;
        let is_allowed = match callers {
            Callers::AlsoLapsed => true,
            Callers::Members => terms == PeerTerms::Full,
            Callers::Authorities => {
                terms == PeerTerms::Full && site.is_authority_over(&peer, &site.records().present().me())
            }
        };
        if !is_allowed {
            return Err(ErrorKind::PermissionDenied.into());
        }
        let (mut exchange, mut frame) = (Box::new(exchange), Bytes::new());
        exchange.recv.allow(request.max_stream);
        if request.awaits_ready {
            send(&mut exchange, vec![1]).await?;
        }
        if request.max_frame > 0 {
            let read = site.clock().within(REQUEST_TIMEOUT, exchange.recv.next_within(request.max_frame)).await;
            frame = read.ok_or(ErrorKind::TimedOut)?.map_err(Error::other)?.ok_or(ErrorKind::UnexpectedEof)?;
        }
        handler(peer, &frame, exchange, Arc::clone(site.records()) as _).ok_or(ErrorKind::InvalidData)?.await
    }
}

impl fmt::Debug for PeerProtocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.handlers.keys()).finish()
    }
}

/// The stream on which a handler replies. Dropping it refuses the request.
pub struct Responder<R: 'static> {
    reply: &'static Message<R>,
    pub(crate) exchange: Box<Exchange>,
    barrier: Barrier,
}

impl<R: Send> Responder<R> {
    /// Sends a reply that is not the last.
    pub fn send(&mut self, reply: &R) -> PortFuture<'_, ()> {
        let (sync, send) = (self.barrier.sync(), send(&mut self.exchange, self.reply.encode(reply)));
        Box::pin(async move {
            sync.await;
            send.await
        })
    }

    /// The rates of the caller's link, if this machine and not the path limited its last transfer.
    #[must_use]
    pub fn held_back(&self) -> Option<HeldBack> {
        self.exchange.send.held_back()
    }

    /// The next frame of a request that has several; `None` at its end.
    pub async fn receive(&mut self, max_frame: usize) -> io::Result<Option<Bytes>> {
        self.exchange.recv.next_within(max_frame).await.map_err(Error::other)
    }

    /// Sends the remaining replies, and ends the response.
    pub fn finish(mut self, replies: Vec<R>) -> PortFuture<'static, ()> {
        Box::pin(async move {
            for reply in replies {
                self.send(&reply).await?;
            }
            self.exchange.send.finish().await.map_err(Error::other)
        })
    }
}

fn send(exchange: &mut Exchange, frame: Vec<u8>) -> PortFuture<'_, ()> {
    Box::pin(async move { exchange.send.send(frame.into()).await.map_err(Error::other) })
}
