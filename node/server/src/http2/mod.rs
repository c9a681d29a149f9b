//! Serves one HTTP/2 connection with `h2`.
//!
//! hyper's server can't change the windows of an open connection, and starts a task for each stream. Here the windows
//! follow the uploads ([`windows`]), and only a stream that has to wait gets a task.

mod budget;
mod pings;
mod request_body;
mod response;
#[cfg(test)]
mod tests;
mod throttled;
mod windows;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use base::workers::TaskScope;
use bytes::Bytes;
use futures::FutureExt as _;
use h2::RecvStream;
use h2::server::SendResponse;
use http::Request;
use protocol::io::Clock;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::body::Source;
use crate::traffic::Traffic;
use crate::wake_filter::only_when_woken;
use crate::{ApiFuture, Response};
pub(crate) use budget::WindowBudget;
use pings::RoundTrip;
use request_body::OpenBodies;
pub(crate) use request_body::RequestBody;
use response::DateCache;
use throttled::Throttled;
use windows::Windows;

/// The first bytes from a client that speaks HTTP/2.
pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The largest list of headers.
const MAX_HEADERS: u32 = 32 * 1024;
/// The most concurrent streams of a connection. Each can hold an unread response.
const MAX_STREAMS: u32 = 100;
/// The same for an extra connection of its address.
const MAX_STREAMS_OF_EXTRA: u32 = 8;
/// The streams that a client may reset before they were accepted (rapid reset).
const MAX_CLIENT_RESETS: usize = 20;
/// The streams that may be reset for a client's faults.
const MAX_FAULTY_STREAMS: usize = 160;
/// The size of one stream's send buffer.
const SEND_BUFFER: usize = 256 * 1024;

/// The reason why a connection ended early.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Http2Error {
    #[error(transparent)]
    Protocol(#[from] h2::Error),
    #[error("the client did not answer a ping")]
    Silent,
}

/// The dependencies of one connection.
pub(crate) struct Http2Server {
    pub(crate) handler: Box<dyn Fn(Request<Source>) -> ApiFuture<'static, Response> + Send + Sync>,
    pub(crate) scope: TaskScope,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) traffic: Arc<Traffic>,
    pub(crate) budget: WindowBudget,
    /// Whether the client's address had the usual number of connections already.
    pub(crate) is_extra: bool,
}

impl Http2Server {
    /// Serves the connection to its end. Once `closing` is ready, the open streams finish and no new one is accepted.
    pub(crate) async fn serve<S>(self, stream: S, closing: impl Future<Output = ()>) -> Result<(), Http2Error>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let mut closing = pin!(closing.fuse());
        let bodies = OpenBodies::default();
        let stream = Throttled { inner: stream, bodies: bodies.clone() };
        let mut connection = tokio::select! {
            connection = self.builder().handshake(stream) => connection?,
            () = &mut closing => return Ok(()),
        };
        let pings = connection.ping_pong();
        let round_trip = RoundTrip::default();
        let dates = Arc::new(DateCache::new(Arc::clone(&self.clock)));
        let mut windows = Windows::new(&bodies, &round_trip, &self.budget, &*self.clock);
        let streams = poll_fn(|cx| {
            if closing.as_mut().poll(cx).is_ready() {
                connection.graceful_shutdown();
            }
            windows.adjust(&mut connection);
            // A response wakes the connection's last waker. A task that wakes itself is polled once more and rouses
            // another thread, so the first poll leaves no waker. The polls after it send the response, and leave one.
            let mut accepted = connection.poll_accept(&mut Context::from_waker(Waker::noop()));
            if accepted.is_pending() {
                accepted = connection.poll_accept(cx);
            }
            while let Some((request, reply)) = ready!(accepted).transpose()? {
                self.start(request, reply, &bodies, &dates);
                accepted = connection.poll_accept(cx);
            }
            Poll::Ready(Ok(()))
        });
        let silence = pings::until_silent(pings, &round_trip, &self.traffic, &bodies, &*self.clock);
        tokio::select! {
            biased;
            ended = streams => ended,
            () = only_when_woken(silence) => Err(Http2Error::Silent),
        }
    }

    fn builder(&self) -> h2::server::Builder {
        let mut builder = h2::server::Builder::new();
        builder
            .max_concurrent_streams(if self.is_extra { MAX_STREAMS_OF_EXTRA } else { MAX_STREAMS })
            .max_header_list_size(MAX_HEADERS)
            .max_pending_accept_reset_streams(MAX_CLIENT_RESETS)
            .max_local_error_reset_streams(Some(MAX_FAULTY_STREAMS))
            .max_send_buffer_size(SEND_BUFFER)
            .initial_window_size(windows::STREAM_WINDOW)
            .initial_connection_window_size(windows::CONNECTION_WINDOW);
        builder
    }

    /// Runs a stream until it has to wait, and leaves the rest to a task. Most pulls are answered from memory, which
    /// costs less than a task and its wake-ups do.
    fn start(
        &self,
        request: Request<RecvStream>,
        reply: SendResponse<Bytes>,
        bodies: &OpenBodies,
        dates: &Arc<DateCache>,
    ) {
        let response = (self.handler)(request.map(|stream| bodies.open(stream)));
        let dates = Arc::clone(dates);
        let mut stream = Box::pin(async move {
            if let Err(error) = response::send(response, reply, &dates).await {
                tracing::debug!(%error, "a stream ended early");
            }
        });
        if self.scope.catch_panic("stream", &mut stream).now_or_never().is_none() {
            self.scope.spawn("stream", stream);
        }
    }
}
