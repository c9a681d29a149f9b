//! The calling end of a peer protocol: typed shells around a stream that is compiled once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use mesh::hello::HelloError;
use mesh::link::{Link, Recv, StreamError};
use protocol::identity::NodeKey;
use protocol::io::Clock;

use super::{Framing, PeerProtocol};
use crate::Site;

/// The link that a call takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The control link if the peer is a neighbour, since a dial would cost many times a small request.
    Routine,
    /// A link apart from the one that carries records.
    Separate,
    /// An open link, or a direct dial that displaces no other link.
    Spare,
}

/// The peer of a call.
#[derive(Debug)]
pub enum Target {
    /// A site, reached by the protocol's [`Route`].
    Site(NodeKey),
    /// The other end of a link.
    Link(Link),
}

impl From<NodeKey> for Target {
    fn from(site: NodeKey) -> Self {
        Self::Site(site)
    }
}

impl From<&Link> for Target {
    fn from(link: &Link) -> Self {
        Self::Link(link.clone())
    }
}

/// The reason that a site gave no response.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// This node is in no mesh, or a limit of the round was reached.
    #[error("it was not asked")]
    NotAsked,
    /// No link could be made.
    #[error(transparent)]
    Unreachable(#[from] HelloError),
    /// The timeout passed.
    #[error("it did not answer in time")]
    TimedOut,
    /// It ended the stream early. That says nothing about its state or its version.
    #[error("it ended the request without an answer")]
    Dropped,
    /// The link failed.
    #[error("the connection broke: {0}")]
    Broken(StreamError),
    /// The response is not what the protocol declares.
    #[error("its response can't be read")]
    Malformed,
}

impl From<StreamError> for CallError {
    fn from(error: StreamError) -> Self {
        if error == StreamError::Reset { Self::Dropped } else { Self::Broken(error) }
    }
}

/// A call, or a step of one.
pub type CallFuture<'a, T> = BoxFuture<'a, Result<T, CallError>>;

impl Site {
    /// Sends a request, and returns its one reply.
    pub fn call<Q, R>(
        &self,
        protocol: &'static PeerProtocol<Q, R>,
        to: impl Into<Target>,
        request: &Q,
    ) -> CallFuture<'static, R> {
        let call = self.call_stream(protocol, to, request);
        Box::pin(async move { call.await?.reply().await })
    }

    /// Sends a request whose response has any number of frames.
    pub fn call_stream<Q, R>(
        &self,
        protocol: &'static PeerProtocol<Q, R>,
        to: impl Into<Target>,
        request: &Q,
    ) -> CallFuture<'static, Call<Q, R>> {
        let (opening, request) = (self.open_call(protocol, to), protocol.request.encode(request));
        Box::pin(async move {
            let mut call = opening.await?;
            call.stream.send(request, true).await?;
            Ok(call)
        })
    }

    /// Opens a stream, and sends nothing yet.
    pub fn open_call<Q, R>(
        &self,
        protocol: &'static PeerProtocol<Q, R>,
        to: impl Into<Target>,
    ) -> CallFuture<'static, Call<Q, R>> {
        let (link, framing) =
            (self.link_to(to.into(), protocol.route), [protocol.request.framing, protocol.reply.framing]);
        let opening = Stream::open(link, protocol.head, framing, Arc::clone(self.clock()), protocol.timeout);
        Box::pin(async move { Ok(Call { protocol, stream: opening.await? }) })
    }

    /// Finds or dials a link.
    pub fn link_to(&self, to: Target, route: Route) -> CallFuture<'static, Link> {
        let member = self.member().cloned();
        Box::pin(async move {
            let (member, peer) = match to {
                Target::Link(link) => return Ok(link),
                Target::Site(peer) => (member.ok_or(CallError::NotAsked)?, peer),
            };
            let control = match route {
                Route::Spare => return Ok(member.link_for_question(peer).await?),
                Route::Routine => member.connected(peer).await,
                Route::Separate => None,
            };
            Ok(if let Some(link) = control { link } else { member.link(peer).await? })
        })
    }
}

/// An open call. Each step fails once its timeout has passed.
pub struct Call<Q: 'static, R: 'static> {
    protocol: &'static PeerProtocol<Q, R>,
    stream: Box<Stream>,
}

impl<Q, R> Call<Q, R> {
    /// Sends a frame; `is_last` ends the request.
    pub fn send(&mut self, request: &Q, is_last: bool) -> CallFuture<'_, ()> {
        self.stream.send(self.protocol.request.encode(request), is_last)
    }

    /// The next reply; `None` at the end of the response.
    pub async fn next_reply(&mut self) -> Result<Option<R>, CallError> {
        let frame = self.stream.receive(self.protocol.reply.framing.max_frame).await?;
        frame.map(|frame| self.protocol.reply.decode(&frame).ok_or(CallError::Malformed)).transpose()
    }

    /// The next reply, which must come.
    pub async fn reply(&mut self) -> Result<R, CallError> {
        self.next_reply().await?.ok_or(CallError::Dropped)
    }

    /// Starts a new timeout.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.stream.deadline = self.stream.clock.monotonic() + timeout;
    }
}

struct Stream {
    send: Option<mesh::link::Send>,
    recv: Recv,
    clock: Arc<dyn Clock>,
    deadline: Duration,
    /// A link that was dialled for this call closes with it.
    _link: Link,
}

impl Stream {
    fn open(
        link: CallFuture<'static, Link>,
        head: &'static str,
        [request, reply]: [Framing; 2],
        clock: Arc<dyn Clock>,
        timeout: Duration,
    ) -> CallFuture<'static, Box<Self>> {
        Box::pin(async move {
            let deadline = clock.monotonic() + timeout;
            let opening = async {
                let link = link.await?;
                let (send, mut recv) = link.open(head.as_bytes()).await.map_err(CallError::Broken)?;
                recv.allow(reply.max_stream);
                if request.awaits_ready {
                    recv.next_within(1).await?.ok_or(CallError::Dropped)?;
                }
                Ok(Box::new(Self { send: Some(send), recv, clock: Arc::clone(&clock), deadline, _link: link }))
            };
            until(&*clock, deadline, opening).await
        })
    }

    fn send(&mut self, frame: Vec<u8>, is_last: bool) -> CallFuture<'_, ()> {
        let half = &mut self.send;
        Box::pin(until(&*self.clock, self.deadline, async move {
            if !frame.is_empty() {
                half.as_mut().ok_or(StreamError::Unsendable)?.send(frame.into()).await?;
            }
            if let Some(send) = half.take_if(|_| is_last) {
                send.finish().await?;
            }
            Ok(())
        }))
    }

    fn receive(&mut self, max_frame: usize) -> CallFuture<'_, Option<Bytes>> {
        let recv = &mut self.recv;
        Box::pin(until(&*self.clock, self.deadline, async move { Ok(recv.next_within(max_frame).await?) }))
    }
}

async fn until<T>(
    clock: &dyn Clock,
    deadline: Duration,
    step: impl Future<Output = Result<T, CallError>>,
) -> Result<T, CallError> {
    let left = deadline.checked_sub(clock.monotonic()).ok_or(CallError::TimedOut)?;
    clock.within(left, step).await.unwrap_or(Err(CallError::TimedOut))
}
