//! HTTP/1.1 connections to one server that the operator chose, in hyper-util's pool.
//!
//! A request is repeated only if its idle connection had closed before a byte was sent. Dropping a request or an
//! unread response closes the connection.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body, Frame, Incoming};
use hyper::rt::{Executor, Read, ReadBufCursor, Write};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::mpsc;
use tower::util::BoxCloneSyncService;

use super::outbound::OutboundError;
use crate::cost::Mutex;
use crate::egress::Duplex;

const MAX_IDLE: usize = 128;

type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;
type Dial = Arc<dyn Fn() -> BoxFuture<Result<Box<dyn Duplex>, OutboundError>> + Send + Sync>;
type Spawn = Arc<dyn Fn(BoxFuture<()>) + Send + Sync>;

/// The body of a request.
pub type RequestBody = UnsyncBoxBody<Bytes, io::Error>;

/// The parts of a pool.
pub struct PoolSettings {
    /// Opens a connection, within a timeout of its own.
    pub dial: Dial,
    /// Runs the task of a connection.
    pub spawn: Spawn,
    /// The longest pause after which a connection is reused.
    pub idle: Duration,
    /// Whether connections end at a proxy, which needs whole URLs.
    pub is_proxy: bool,
}

/// A pool. Clones share it.
#[derive(Clone, Debug)]
pub struct HttpPool(Arc<Client<BoxCloneSyncService<Uri, Socket, DialError>, RequestBody>>);

impl HttpPool {
    /// Creates an empty pool.
    #[must_use]
    pub fn new(PoolSettings { dial, spawn, idle, is_proxy }: PoolSettings) -> Self {
        let connector = tower::service_fn(move |_| {
            let dialling = dial();
            async move {
                let stream = dialling.await.map_err(|error| DialError(Mutex::new(Some(error))))?;
                Ok(Socket { io: TokioIo::new(stream), is_proxy })
            }
        });
        let mut builder = Client::builder(Spawner(spawn));
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(idle).pool_max_idle_per_host(MAX_IDLE).set_host(false);
        Self(Arc::new(builder.build(BoxCloneSyncService::new(connector))))
    }

    /// Sends a request, and waits for the head of the response. Only after [`OutboundError::Broken`] may the server
    /// have received it.
    pub fn send(&self, mut request: Request<RequestBody>) -> BoxFuture<Result<Response<Incoming>, OutboundError>> {
        let client = Arc::clone(&self.0);
        Box::pin(async move {
            if request.uri().scheme().is_none() {
                // The library wants a host as the key of its pool, and does not send it.
                *request.uri_mut() = format!("http://pool{}", request.uri()).parse().map_err(OutboundError::broken)?;
            }
            client.request(request).await.map_err(|error| {
                let dial = error.source().and_then(|source| source.downcast_ref::<DialError>()?.0.lock().take());
                dial.unwrap_or_else(|| OutboundError::broken(error))
            })
        })
    }
}

/// A body that is in memory.
#[must_use]
pub fn whole_body(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// A body of the chunks that are sent before a `None`. If the sender is dropped sooner, the request fails, so that it
/// can't pass for a whole one. The channel has no room until the request has a connection.
#[must_use]
pub fn streamed_body() -> (mpsc::Sender<Option<Bytes>>, RequestBody) {
    let (sender, chunks) = mpsc::channel(2);
    while sender.try_send(Some(Bytes::new())).is_ok() {}
    (sender, Chunks(chunks).boxed_unsync())
}

struct Chunks(mpsc::Receiver<Option<Bytes>>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk = ready!(self.0.poll_recv(cx)).ok_or_else(|| io::ErrorKind::UnexpectedEof.into());
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)).transpose())
    }
}

/// Carries an error through the library, which only lends it back.
#[derive(Debug, thiserror::Error)]
#[error("can't connect")]
struct DialError(Mutex<Option<OutboundError>>);

#[derive(Clone)]
struct Spawner(Spawn);

impl Executor<BoxFuture<()>> for Spawner {
    fn execute(&self, task: BoxFuture<()>) {
        self.0(task);
    }
}

struct Socket {
    io: TokioIo<Box<dyn Duplex>>,
    is_proxy: bool,
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxy)
    }
}

impl Read for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, into)
    }
}

impl Write for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Does not wait, or a server that reads nothing would keep the task of an abandoned upload alive.
    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let _ = Pin::new(&mut self.io).poll_shutdown(cx);
        Poll::Ready(Ok(()))
    }
}
