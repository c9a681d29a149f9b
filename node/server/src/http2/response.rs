//! Sends a response on an HTTP/2 stream, as fast as the client's windows allow.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, UNIX_EPOCH};

use base::cost::Mutex;
use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::header::{CONNECTION, CONTENT_LENGTH, DATE, TE, TRANSFER_ENCODING, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue};
use http_body::Body as _;
use protocol::io::Clock;

use crate::body::Body;
use crate::{ApiFuture, Response};

/// The headers of HTTP/1.1 connections, which HTTP/2 forbids (RFC 9113 section 8.2.2).
static CONNECTION_HEADERS: [HeaderName; 6] = [
    CONNECTION,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
];

/// The value of the header `Date`, formatted once in each second.
pub(super) struct DateCache {
    clock: Arc<dyn Clock>,
    last: Mutex<Option<(u64, HeaderValue)>>,
}

impl DateCache {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, last: Mutex::new(None) }
    }

    fn now(&self) -> Option<HeaderValue> {
        let second = self.clock.now().as_secs();
        let mut last = self.last.lock();
        if last.as_ref().is_none_or(|(formatted, _)| *formatted != second) {
            let text = httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_secs(second));
            *last = Some((second, text.try_into().ok()?));
        }
        last.as_ref().map(|(_, date)| date.clone())
    }
}

/// Waits for a response and sends it. A reset by the client, or the end of the connection, cancels the handler.
pub(super) async fn send(
    mut response: ApiFuture<'static, Response>,
    mut reply: SendResponse<Bytes>,
    dates: &DateCache,
) -> Result<(), h2::Error> {
    let response = poll_fn(|cx| match response.as_mut().poll(cx) {
        Poll::Ready(response) => Poll::Ready(Ok(response)),
        Poll::Pending => reply.poll_reset(cx).map(to_error),
    });
    let (mut head, body) = response.await?.into_parts();
    complete_headers(&mut head.headers, &body, dates);
    let is_empty = body.is_end_stream();
    let stream = reply.send_response(http::Response::from_parts(head, ()), is_empty)?;
    if is_empty { Ok(()) } else { send_body(body, stream).await }
}

fn complete_headers(headers: &mut HeaderMap, body: &Body, dates: &DateCache) {
    while let Some(name) = headers.keys().find(|name| CONNECTION_HEADERS.contains(name)).cloned() {
        headers.remove(name);
    }
    if let Some(length @ 1..) = body.size_hint().exact() {
        headers.entry(CONTENT_LENGTH).or_insert_with(|| length.into());
    }
    if let Some(date) = dates.now() {
        headers.insert(DATE, date);
    }
}

async fn send_body(mut body: Body, mut stream: SendStream<Bytes>) -> Result<(), h2::Error> {
    loop {
        let frame = poll_fn(|cx| match Pin::new(&mut body).poll_frame(cx) {
            Poll::Ready(frame) => Poll::Ready(Ok(frame)),
            Poll::Pending => stream.poll_reset(cx).map(to_error),
        });
        let data = match frame.await? {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            // The body has logged its error. The reset keeps the client from taking a part for the whole.
            Some(Err(_)) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
            None => return stream.send_data(Bytes::new(), true),
        };
        if !data.is_empty() {
            wait_for_room(&mut stream).await?;
        }
        let is_last = body.is_end_stream();
        stream.send_data(data, is_last)?;
        if is_last {
            return Ok(());
        }
    }
}

/// Waits until the stream can send one more byte. `h2` would otherwise queue a whole blob for a client that reads nothing.
async fn wait_for_room(stream: &mut SendStream<Bytes>) -> Result<(), h2::Error> {
    stream.reserve_capacity(1);
    while stream.capacity() == 0 {
        poll_fn(|cx| stream.poll_capacity(cx)).await.ok_or(Reason::STREAM_CLOSED)??;
    }
    Ok(())
}

fn to_error<T>(reset: Result<Reason, h2::Error>) -> Result<T, h2::Error> {
    Err(reset?.into())
}
