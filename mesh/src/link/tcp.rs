//! Links over HTTP/2 and TLS, with one request per exchange. They run over TCP where UDP is blocked, or over a relay's
//! circuit. The task that drives the connection owns it; the link owns the signal that ends that task.
//!
//! In HTTP/2 only the dialler can start a request. It therefore keeps a `/calls` request open, on whose response the
//! other end sends one byte for each exchange it wants to open; the dialler then sends a `/call` request, which is that
//! exchange. The close code travels in the reset of `/calls`, because a GOAWAY could be lost if a TCP reset follows it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{ResponseFuture, SendRequest};
use h2::server::SendResponse;
use h2::{Ping, PingPong, Reason, RecvStream, SendStream};
use http::{Method, Request, Response};
use protocol::identity::NodeKey;
use protocol::liveness::TCP_KEEP_ALIVE;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio_rustls::TlsStream;
use tokio_util::io::InspectReader;

use super::keep_alive::{Due, KeepAlive};
use super::{
    CloseCode, Facts, Lane, Link, LinkContext, LinkEnd, LinkLimits, LinkTransport, Source, StreamError, Terms, plain,
    stream,
};
use crate::certificate::proven;
use crate::guard::Guard;

/// The offset added to a [`CloseCode`], to avoid HTTP/2's own error codes.
pub const CODES: u32 = 0x706f_0000;

/// The time a closed connection stays open to deliver its close code.
pub const LINGER: Duration = Duration::from_secs(1);

/// The maximum size of a request's headers in bytes.
const MAX_HEADERS: u32 = 2048;

/// The send buffer of a stream in bytes.
const SEND_BUFFER: usize = 256 * 1024;

const EXCHANGE: &str = "/exchange";
const CALLS: &str = "/calls";
const CALL: &str = "/call";

/// A byte stream under TLS.
pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send + 'static {
    /// The transport of a link over it.
    const TRANSPORT: LinkTransport;

    /// The peer's address, if the stream leads straight to it.
    fn remote(&self) -> Option<SocketAddr>;
}

impl ByteStream for TcpStream {
    const TRANSPORT: LinkTransport = LinkTransport::Tcp;

    fn remote(&self) -> Option<SocketAddr> {
        self.peer_addr().ok().map(plain)
    }
}

impl<S: ByteStream> ByteStream for metering::CountedStream<S> {
    const TRANSPORT: LinkTransport = S::TRANSPORT;

    fn remote(&self) -> Option<SocketAddr> {
        self.get_ref().remote()
    }
}

/// A stream's slot, released when both its halves are dropped.
type Place = Arc<OwnedSemaphorePermit>;

pub(super) struct Carrier {
    role: Role,
    /// Streams this side allows.
    slots: Arc<Semaphore>,
    window: watch::Sender<u32>,
    /// The window that the link was made for.
    max_window: u32,
    farewell: watch::Sender<Option<CloseCode>>,
}

enum Role {
    Dialler(SendRequest<Bytes>),
    Dialled { asks: mpsc::Sender<Ask>, asking: Arc<Semaphore> },
}

/// An exchange that the dialled side wants to open. It counts until the dialler responds, even if its caller has gone.
struct Ask {
    to: oneshot::Sender<(ToPeer, FromPeer)>,
    _asking: OwnedSemaphorePermit,
}

pub(super) struct ToPeer {
    to: SendStream<Bytes>,
    _slot: Option<Place>,
}

pub(super) struct FromPeer {
    from: From,
    /// Whether the peer opened the exchange, although this side sent the request.
    is_call: bool,
    _slot: Option<Place>,
}

enum From {
    Awaited(ResponseFuture),
    Body(RecvStream),
    /// Handed on by [`FromPeer::take_open_call`].
    Taken,
}

impl Carrier {
    pub(super) async fn open(&self) -> Result<(stream::ToPeer, stream::FromPeer), StreamError> {
        let (to, from) = match &self.role {
            Role::Dialler(requests) => {
                request(requests, EXCHANGE, None).await.ok_or(StreamError::Ended(LinkEnd::Lost))?
            }
            Role::Dialled { asks, asking } => {
                let lost = StreamError::Ended(LinkEnd::Lost);
                let asking = Arc::clone(asking).acquire_owned().await.map_err(|_| lost)?;
                let (to, answer) = oneshot::channel();
                asks.send(Ask { to, _asking: asking }).await.map_err(|_| lost)?;
                answer.await.map_err(|_| StreamError::Reset)?
            }
        };
        Ok((stream::ToPeer::Tcp(to), stream::FromPeer::Tcp(from)))
    }

    pub(super) fn admit(&self, limits: &LinkLimits) {
        self.slots.add_permits((limits.streams as usize).saturating_sub(self.slots.available_permits()));
        self.window.send_replace(limits.window.min(self.max_window));
    }

    pub(super) fn close(&self, code: CloseCode) {
        self.farewell.send_replace(Some(code));
    }
}

/// Sends a request. The response is awaited on the first read.
async fn request(requests: &SendRequest<Bytes>, path: &str, place: Option<Place>) -> Option<(ToPeer, FromPeer)> {
    let mut ready = requests.clone().ready().await.ok()?;
    let uri = format!("https://portolan{path}");
    let request = Request::builder().method(Method::POST).uri(uri).body(()).ok()?;
    let (answer, to) = ready.send_request(request, false).ok()?;
    Some((
        ToPeer { to, _slot: place.clone() },
        FromPeer { from: From::Awaited(answer), is_call: path == CALL, _slot: place },
    ))
}

impl ToPeer {
    pub(super) async fn send(&mut self, mut bytes: Bytes) -> Result<(), StreamError> {
        while !bytes.is_empty() {
            self.to.reserve_capacity(bytes.len());
            let mut room = self.to.capacity();
            while room == 0 {
                room = match poll_fn(|cx| self.to.poll_capacity(cx)).await {
                    Some(Ok(room)) => room,
                    Some(Err(_)) | None => return Err(StreamError::Reset),
                };
            }
            let piece = bytes.split_to(room.min(bytes.len()));
            self.to.send_data(piece, false).map_err(|_| StreamError::Reset)?;
        }
        Ok(())
    }

    /// A peer that has answered may have closed the stream already. As in QUIC, only the read tells whether that is a fault.
    pub(super) fn finish(&mut self) {
        let _ = self.to.send_data(Bytes::new(), true);
    }

    pub(super) fn reset(&mut self) {
        self.to.send_reset(Reason::CANCEL);
    }
}

impl FromPeer {
    /// Takes the rest of a call that the peer has not finished. It must be read to its end: an HTTP/2 client that drops a
    /// response cancels the stream, and with it the unsent part of this side's answer.
    pub(super) fn take_open_call(&mut self) -> Option<Self> {
        let is_open = self.is_call && matches!(&self.from, From::Body(body) if !body.is_end_stream());
        is_open.then(|| std::mem::replace(self, Self { from: From::Taken, is_call: false, _slot: None }))
    }

    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, StreamError> {
        if let From::Awaited(answer) = &mut self.from {
            let answer = answer.await.map_err(|_| StreamError::Reset)?;
            self.from = From::Body(answer.into_body());
        }
        let From::Body(body) = &mut self.from else { return Err(StreamError::Reset) };
        match body.data().await {
            Some(Ok(piece)) => {
                let _ = body.flow_control().release_capacity(piece.len());
                Ok(Some(piece))
            }
            Some(Err(_)) => Err(StreamError::Reset),
            None => Ok(None),
        }
    }
}

/// The source of the peer's streams.
pub(super) enum Streams {
    /// Requests accepted by the connection task.
    Requests { queue: mpsc::Receiver<(SendStream<Bytes>, RecvStream)>, slots: Arc<Semaphore>, bounded: bool },
    /// Calls: bytes in the response to `/calls`.
    Calls { calls: FromPeer, pending: usize, requests: SendRequest<Bytes>, slots: Arc<Semaphore> },
}

impl Streams {
    pub(super) async fn next(&mut self) -> Option<(stream::ToPeer, stream::FromPeer)> {
        let (to, from) = match self {
            Self::Requests { queue, slots, bounded } => {
                let (to, from) = queue.recv().await?;
                let place = if *bounded { Some(Arc::new(Arc::clone(slots).acquire_owned().await.ok()?)) } else { None };
                (ToPeer { to, _slot: place.clone() }, FromPeer { from: From::Body(from), is_call: false, _slot: place })
            }
            Self::Calls { calls, pending, requests, slots } => {
                while *pending == 0 {
                    *pending = calls.next().await.ok()??.len();
                }
                *pending -= 1;
                let place = Arc::clone(slots).acquire_owned().await.ok()?;
                request(requests, CALL, Some(Arc::new(place))).await?
            }
        };
        Some((stream::ToPeer::Tcp(to), stream::FromPeer::Tcp(from)))
    }
}

/// Derives the link's end from the reason with which the peer reset `/calls`.
fn end_of(reason: Option<Reason>) -> LinkEnd {
    let code = reason.and_then(|reason| u32::from(reason).checked_sub(CODES));
    code.filter(|code| *code < 1 << 16).map_or(LinkEnd::Lost, |code| LinkEnd::Theirs(CloseCode(code)))
}

/// The result of the TLS handshake.
struct Proven {
    peer: NodeKey,
    lane: Lane,
    remote: Option<SocketAddr>,
    path: LinkTransport,
}

impl Proven {
    fn of<S: ByteStream>(tls: &TlsStream<S>) -> Option<Self> {
        let (stream, session) = tls.get_ref();
        let lane = Lane::of(session.alpn_protocol()?)?;
        Some(Self { peer: proven(session.peer_certificates())?, lane, remote: stream.remote(), path: S::TRANSPORT })
    }

    fn facts(&self, dialled: bool) -> Facts {
        Facts { peer: self.peer, remote: self.remote, path: self.path, dialled }
    }
}

/// The receive window before the peer is admitted, in bytes.
fn first_window(setting: &LinkContext) -> u32 {
    if setting.guards.has(Guard::Quiet) { LinkLimits::STRANGER_WINDOW } else { setting.limits.window }
}

/// Counts the bytes from the peer, because h2 does not report its pings.
fn counting_reads<S: ByteStream>(tls: TlsStream<S>, terms: &Terms) -> impl AsyncRead + AsyncWrite + Unpin + use<S> {
    let meter = Arc::clone(&terms.meter);
    InspectReader::new(tls, move |bytes: &[u8]| {
        meter.read.fetch_add(bytes.len() as u64, Ordering::Relaxed);
    })
}

/// Creates the link on the dialling side.
pub(crate) async fn dialled(tls: TlsStream<impl ByteStream>, setting: &LinkContext) -> Option<Link> {
    let proven = Proven::of(&tls)?;
    let (limits, terms) = (setting.limits, Terms::new(proven.lane, setting));
    let (requests, connection) = h2::client::Builder::new()
        .enable_push(false)
        .initial_window_size(limits.stream_window)
        .initial_connection_window_size(first_window(setting))
        .max_header_list_size(MAX_HEADERS)
        .max_send_buffer_size(SEND_BUFFER)
        .handshake(counting_reads(tls, &terms))
        .await
        .ok()?;
    let (window, windows) = watch::channel(first_window(setting));
    let (farewell, said) = watch::channel(None);
    let slots = Arc::new(Semaphore::new(0));
    let (ToPeer { to, .. }, calls) = request(&requests, CALLS, None).await?;
    terms.tasks.spawn("connection of a link", drive(connection, to, terms.clone(), windows, said));
    let calling = Streams::Calls { calls, pending: 0, requests: requests.clone(), slots: Arc::clone(&slots) };
    let carrier = Carrier { role: Role::Dialler(requests), slots, window, max_window: limits.window, farewell };
    Some(Link::new(proven.facts(true), terms, super::Carrier::Tcp(carrier), Source::Tcp(calling)))
}

/// Creates the link on the accepting side.
pub(crate) async fn accepted(tls: TlsStream<impl ByteStream>, setting: &LinkContext) -> Option<Link> {
    let proven = Proven::of(&tls)?;
    let (limits, terms) = (setting.limits, Terms::new(proven.lane, setting));
    // Requests, answered calls, and the open `/calls` request.
    let most = limits.streams.saturating_mul(2).saturating_add(1);
    let connection = h2::server::Builder::new()
        .initial_window_size(limits.stream_window)
        .initial_connection_window_size(first_window(setting))
        .max_concurrent_streams(most)
        .max_header_list_size(MAX_HEADERS)
        .max_send_buffer_size(SEND_BUFFER)
        .handshake(counting_reads(tls, &terms))
        .await
        .ok()?;
    let (window, windows) = watch::channel(first_window(setting));
    let (farewell, said) = watch::channel(None);
    let slots = Arc::new(Semaphore::new(LinkLimits::STRANGER_STREAMS as usize));
    let (came, queue) = mpsc::channel(most as usize);
    let (asks, asked) = mpsc::channel(1);
    let serving = Serving { terms: terms.clone(), came, asked, waiting: VecDeque::new(), calls: None, early: 0 };
    terms.tasks.spawn("connection of a link", serving.serve(connection, windows, said));
    let bounded = setting.guards.has(Guard::Streams);
    let source = Source::Tcp(Streams::Requests { queue, slots: Arc::clone(&slots), bounded });
    let asking = Arc::new(Semaphore::new(limits.streams.max(1) as usize));
    let carrier = Carrier { role: Role::Dialled { asks, asking }, slots, window, max_window: limits.window, farewell };
    Some(Link::new(proven.facts(false), terms, super::Carrier::Tcp(carrier), source))
}

/// Resolves when this side closes the link.
async fn said(farewell: &mut watch::Receiver<Option<CloseCode>>) -> CloseCode {
    match farewell.wait_for(Option::is_some).await {
        Ok(code) => (*code).unwrap_or(CloseCode::DONE),
        Err(_) => CloseCode::DONE,
    }
}

/// Pings the peer at each interval, and resolves when it stops responding. After the first ping, which measures the
/// round trip, a control link pings only a silent peer.
async fn silence(ping: Option<PingPong>, dialled: bool, terms: Terms) {
    let Some(mut ping) = ping else { return std::future::pending().await };
    let (mut state, opened) = (KeepAlive::new(terms.limits, dialled), terms.clock.monotonic());
    terms.clock.sleep(terms.limits.keep_alive).await;
    loop {
        let sent = terms.clock.monotonic();
        tokio::select! {
            pong = ping.ping(Ping::opaque()) => if pong.is_err() { return std::future::pending().await },
            () = terms.clock.sleep(terms.limits.idle) => return,
        }
        terms.meter.record_round_trip(terms.clock.monotonic().saturating_sub(sent));
        if terms.lane != Lane::Control {
            terms.clock.sleep(terms.limits.keep_alive).await;
            continue;
        }
        loop {
            terms.clock.sleep(state.step()).await;
            terms.meter.note_received(terms.meter.counted().1.received, terms.clock.monotonic());
            let (read, age) =
                (terms.meter.read.load(Ordering::Relaxed), terms.clock.monotonic().saturating_sub(opened));
            if state.poll((read, 0), terms.ceiling(TCP_KEEP_ALIVE), age) != Due::Nothing {
                break;
            }
        }
    }
}

/// Polls a future once. A connection may end in the same moment that it delivers the peer's close code.
async fn at_once<T>(future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    poll_fn(|cx| match future.as_mut().poll(cx) {
        Poll::Ready(value) => Poll::Ready(Some(value)),
        Poll::Pending => Poll::Ready(None),
    })
    .await
}

fn reason(code: CloseCode) -> Reason {
    Reason::from(CODES.saturating_add(code.0))
}

/// Drives the dialler's connection until it ends.
async fn drive(
    mut connection: h2::client::Connection<impl AsyncRead + AsyncWrite + Unpin, Bytes>,
    mut calls: SendStream<Bytes>,
    terms: Terms,
    mut windows: watch::Receiver<u32>,
    mut farewell: watch::Receiver<Option<CloseCode>>,
) {
    let mut silent = Box::pin(silence(connection.ping_pong(), true, terms.clone()));
    loop {
        tokio::select! {
            reset = poll_fn(|cx| calls.poll_reset(cx)) => {
                terms.note(end_of(reset.ok()));
                return;
            }
            _ = &mut connection => {
                let word = at_once(poll_fn(|cx| calls.poll_reset(cx))).await;
                terms.note(end_of(word.and_then(Result::ok)));
                return;
            }
            Ok(()) = windows.changed() => connection.set_target_window_size(*windows.borrow_and_update()),
            code = said(&mut farewell) => {
                calls.send_reset(reason(code));
                break;
            }
            () = &mut silent => {
                terms.note(LinkEnd::Lost);
                return;
            }
        }
    }
    terms.clock.within(LINGER, connection).await;
}

/// The state of the accepting side's connection.
struct Serving {
    terms: Terms,
    came: mpsc::Sender<(SendStream<Bytes>, RecvStream)>,
    asked: mpsc::Receiver<Ask>,
    waiting: VecDeque<Ask>,
    calls: Option<(SendStream<Bytes>, RecvStream)>,
    /// The number of exchanges opened before the peer was admitted.
    early: u32,
}

impl Serving {
    /// Drives the connection until it ends.
    async fn serve(
        mut self,
        mut connection: h2::server::Connection<impl AsyncRead + AsyncWrite + Unpin, Bytes>,
        mut windows: watch::Receiver<u32>,
        mut farewell: watch::Receiver<Option<CloseCode>>,
    ) {
        let mut silent = Box::pin(silence(connection.ping_pong(), false, self.terms.clone()));
        let end = loop {
            tokio::select! {
                request = connection.accept() => match request {
                    Some(Ok((request, respond))) => self.take(request, respond),
                    Some(Err(_)) | None => {
                        break at_once(Self::hung_up(&mut self.calls)).await.unwrap_or(LinkEnd::Lost);
                    }
                },
                Some(ask) = self.asked.recv(), if self.calls.is_some() => self.call(ask),
                end = Self::hung_up(&mut self.calls), if self.calls.is_some() => break end,
                Ok(()) = windows.changed() => connection.set_target_window_size(*windows.borrow_and_update()),
                code = said(&mut farewell) => {
                    match &mut self.calls {
                        Some((send, _)) => send.send_reset(reason(code)),
                        None => connection.abrupt_shutdown(reason(code)),
                    }
                    break LinkEnd::Ours(code);
                }
                () = &mut silent => break LinkEnd::Lost,
            }
        };
        self.terms.note(end);
        tokio::select! {
            // A connection that can't write returns its error at each call.
            () = async { while let Some(Ok(_)) = connection.accept().await {} } => {}
            () = self.terms.clock.sleep(LINGER), if matches!(end, LinkEnd::Ours(_)) => {}
            () = std::future::ready(()), if !matches!(end, LinkEnd::Ours(_)) => {}
        }
    }

    fn take(&mut self, request: Request<RecvStream>, mut respond: SendResponse<Bytes>) {
        let path = request.uri().path().to_owned();
        let Ok(send) = respond.send_response(Response::new(()), false) else { return };
        let both = (send, request.into_body());
        match path.as_str() {
            EXCHANGE if self.may_come() => {
                // The queue has space for all streams that may be open.
                let _ = self.came.try_send(both);
            }
            CALLS if self.calls.is_none() => self.calls = Some(both),
            CALL => self.answer(both),
            _ => respond.send_reset(Reason::REFUSED_STREAM),
        }
    }

    /// Allows only the first exchange of an unadmitted peer, because the headers of further ones would stay in memory.
    fn may_come(&mut self) -> bool {
        let stranger = !self.terms.is_admitted() && self.terms.guards.has(Guard::Quiet);
        self.early += u32::from(stranger);
        !stranger || self.early <= LinkLimits::STRANGER_STREAMS
    }

    fn call(&mut self, ask: Ask) {
        if let Some((send, _)) = &mut self.calls {
            let _ = send.send_data(Bytes::from_static(&[1]), false);
            self.waiting.push_back(ask);
        }
    }

    /// Hands the stream to the oldest pending call.
    fn answer(&mut self, (to, from): (SendStream<Bytes>, RecvStream)) {
        if let Some(ask) = self.waiting.pop_front() {
            let both = (ToPeer { to, _slot: None }, FromPeer { from: From::Body(from), is_call: false, _slot: None });
            // If the caller has gone, the stream is dropped and the dialler sees a reset.
            let _ = ask.to.send(both);
        }
    }

    /// Waits until the dialler ends the link. Discards any data on `/calls`, paced by its window.
    async fn hung_up(calls: &mut Option<(SendStream<Bytes>, RecvStream)>) -> LinkEnd {
        let Some((_, from)) = calls else { return std::future::pending().await };
        loop {
            match from.data().await {
                Some(Ok(piece)) => drop(from.flow_control().release_capacity(piece.len())),
                Some(Err(error)) => return end_of(error.reason().filter(|_| error.is_remote())),
                None => return LinkEnd::Lost,
            }
        }
    }
}
