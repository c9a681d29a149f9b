//! The connections from a follower to one leader. Each carries one request at a time, so a slow client delays no other.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base::cost::Mutex;
use base::workers::TaskScope;
use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use crate::body::Receiving;
use crate::error::Error;

/// The timeout for opening a connection.
const CONNECT: Duration = Duration::from_secs(5);

/// The most idle connections that are kept.
const MAX_IDLE: usize = 128;

/// The settings of all links.
#[derive(Clone, Debug)]
pub(super) struct LinkSettings {
    pub(super) tls: Arc<ClientConfig>,
    pub(super) scope: TaskScope,
    /// The longest pause after which a connection is reused. The leader closes it later than that.
    pub(super) reuse: Duration,
    /// The time that a former leader has to finish its answers.
    pub(super) drain: Duration,
}

/// A pool of connections to one address.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) address: String,
    settings: LinkSettings,
    idle: Mutex<Vec<(Connection, Instant)>>,
    /// Closes all connections: at once when it is set, and after the drain time when its sender is dropped.
    cut: watch::Receiver<bool>,
}

/// A connection, which closes when it is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    sender: SendRequest<Either<Full<Bytes>, Upload>>,
    _open: oneshot::Sender<()>,
}

/// The leader's response.
pub(super) type LeaderResponse = http::Response<ForwardedBody>;

impl Link {
    /// Creates an empty pool, and the switch that cuts it.
    pub(super) fn new(address: String, settings: LinkSettings) -> (Arc<Self>, watch::Sender<bool>) {
        let (switch, cut) = watch::channel(false);
        (Arc::new(Self { address, settings, idle: Mutex::default(), cut }), switch)
    }

    /// Returns an idle connection, or a new one.
    pub(super) async fn connection(&self) -> io::Result<Connection> {
        let find = async {
            while let Some(mut connection) = self.take_idle() {
                if connection.sender.ready().await.is_ok() {
                    return Ok(connection);
                }
            }
            Box::pin(self.connect()).await
        };
        tokio::time::timeout(CONNECT, find).await?
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let expired = idle.partition_point(|(_, since)| since.elapsed() >= self.settings.reuse);
        idle.drain(..expired);
        idle.pop().map(|(connection, _)| connection)
    }

    async fn connect(&self) -> io::Result<Connection> {
        let socket = TcpStream::connect(&self.address).await?;
        socket.set_nodelay(true)?;
        let name = socket.peer_addr()?.ip().into();
        let stream = TlsConnector::from(Arc::clone(&self.settings.tls)).connect(name, socket).await?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let ((open, dropped), mut cut, drain) = (oneshot::channel(), self.cut.clone(), self.settings.drain);
        let is_cut = async move {
            if cut.wait_for(|is_cut| *is_cut).await.is_err() {
                tokio::time::sleep(drain).await;
            }
        };
        self.settings.scope.spawn_untraced("connection to the leader", async move {
            tokio::select! {
                _ = driver => {}
                _ = dropped => {}
                () = is_cut => {}
            }
        });
        Ok(Connection { sender, _open: open })
    }

    /// Sends a request whose body is in memory.
    pub(super) async fn send(
        self: &Arc<Self>,
        mut over: Connection,
        request: Request<Bytes>,
    ) -> io::Result<LeaderResponse> {
        let response = over.sender.send_request(request.map(|body| Either::Left(Full::new(body)))).await;
        self.received(response, over, true)
    }

    /// Sends a request while its body arrives. The outer error is the client's.
    pub(super) async fn stream(
        self: &Arc<Self>,
        mut over: Connection,
        request: Request<()>,
        body: &mut Receiving,
    ) -> Result<io::Result<LeaderResponse>, Error> {
        let (chunks, upload) = mpsc::channel(2);
        let mut response = Box::pin(over.sender.send_request(request.map(|()| Either::Right(Upload(upload)))));
        let pump = async {
            while let Some(chunk) = body.next().await? {
                if chunks.send(Some(chunk)).await.is_err() {
                    return Ok::<_, Error>(false);
                }
            }
            // A body of known length has ended without this.
            let _ = chunks.send(None).await;
            Ok(true)
        };
        let (is_sent, response) = tokio::select! {
            biased;
            is_sent = pump => (is_sent?, response.await),
            early = &mut response => (false, early),
        };
        Ok(self.received(response, over, is_sent))
    }

    fn received(
        self: &Arc<Self>,
        response: hyper::Result<http::Response<Incoming>>,
        connection: Connection,
        is_sent: bool,
    ) -> io::Result<LeaderResponse> {
        let (link, connection) = (Arc::clone(self), Some(connection));
        let response = response.map_err(io::Error::other)?;
        Ok(response.map(|body| ForwardedBody { body, link, connection, is_sent, has_ended: false }))
    }
}

/// The chunks of a request body, and then `None`. A body that broke off never ends, so that it can't pass for a whole one.
#[derive(Debug)]
struct Upload(mpsc::Receiver<Option<Bytes>>);

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        ready!(self.0.poll_recv(cx)).map_or(Poll::Pending, |chunk| Poll::Ready(chunk.map(Frame::data).map(Ok)))
    }
}

/// The body of the leader's response. Its connection returns to the pool after a complete exchange.
#[derive(Debug)]
pub(crate) struct ForwardedBody {
    body: Incoming,
    link: Arc<Link>,
    connection: Option<Connection>,
    /// Whether the whole request was sent.
    is_sent: bool,
    has_ended: bool,
}

impl Body for ForwardedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.has_ended = frame.is_none();
        Poll::Ready(frame)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ForwardedBody {
    fn drop(&mut self) {
        let mut idle = self.link.idle.lock();
        if self.is_sent && (self.has_ended || self.body.is_end_stream()) && idle.len() < MAX_IDLE {
            idle.extend(self.connection.take().map(|connection| (connection, Instant::now())));
        }
    }
}
