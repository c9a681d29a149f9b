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
use hyper_util::client::legacy::connect::{CaptureConnection, Connected, Connection, capture_connection};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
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
                let cut = CancellationToken::new();
                Ok(Socket { io: TokioIo::new(stream), is_proxy, is_cut: Box::pin(cut.clone().cancelled_owned()), cut })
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
            let mut unanswered = CutOnDrop(Some(capture_connection(&mut request)));
            let response = client.request(request).await;
            unanswered.0 = None;
            response.map_err(|error| {
                let dial = error.source().and_then(|source| source.downcast_ref::<DialError>()?.0.lock().take());
                dial.unwrap_or_else(|| OutboundError::broken(ExchangeError(error)))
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

/// Shows the cause in place of the library's name for the step that failed.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.source().unwrap_or(.0))]
pub struct ExchangeError(hyper_util::client::legacy::Error);

impl ExchangeError {
    /// Whether the server answered in another protocol.
    #[must_use]
    pub fn is_not_http(&self) -> bool {
        self.0.source().and_then(|source| source.downcast_ref()).is_some_and(hyper::Error::is_parse)
    }
}

/// Ends the writes of an abandoned request. The library would wait until the server has read what is buffered.
struct CutOnDrop(Option<CaptureConnection>);

impl Drop for CutOnDrop {
    fn drop(&mut self) {
        let mut extras = http::Extensions::new();
        if let Some(capture) = &self.0
            && let Some(connected) = &*capture.connection_metadata()
        {
            connected.poison();
            connected.get_extras(&mut extras);
        }
        extras.get().into_iter().for_each(CancellationToken::cancel);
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
    cut: CancellationToken,
    is_cut: BoxFuture<()>,
}

impl Socket {
    fn unless_cut<T>(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut TokioIo<Box<dyn Duplex>>>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match write(Pin::new(&mut self.io), cx) {
            Poll::Pending => self.is_cut.as_mut().poll(cx).map(|()| Err(io::ErrorKind::ConnectionAborted.into())),
            ready @ Poll::Ready(_) => ready,
        }
    }
}

impl Connection for Socket {
    fn connected(&self) -> Connected {
        Connected::new().proxy(self.is_proxy).extra(self.cut.clone())
    }
}

impl Read for Socket {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, into)
    }
}

impl Write for Socket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.unless_cut(cx, |io, cx| io.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.unless_cut(cx, |io, cx| io.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unless_cut(cx, |io, cx| io.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.unless_cut(cx, |io, cx| io.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;

    use super::*;
    use crate::workers::TaskScope;

    #[tokio::test]
    async fn abandoned_upload_closes_its_connection_although_the_server_reads_nothing() {
        let ((near, mut far), scope) = (tokio::io::duplex(64), TaskScope::new());
        let (near, tasks) = (Mutex::new(Some(Box::new(near) as Box<dyn Duplex>)), scope.clone());
        let pool = HttpPool::new(PoolSettings {
            dial: Arc::new(move || Box::pin(std::future::ready(Ok(near.lock().take().unwrap())))),
            spawn: Arc::new(move |task| tasks.spawn("connection", task)),
            idle: Duration::from_secs(60),
            is_proxy: false,
        });
        tokio::select! {
            _ = pool.send(Request::put("/").body(whole_body(vec![0; 4096].into())).unwrap()) => unreachable!(),
            _ = far.read_u8() => {}
        }
        assert_eq!(scope.stop(Duration::from_secs(20)).await, 0);
    }
}
