//! One HTTP/1.1 connection. It has no task: the caller that awaits the response or reads the body drives it. So a
//! reader that pauses slows only the upstream, and dropping a body closes its connection.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use base::egress::ProxyServer;
use bytes::Bytes;
use http::{Request, Response};
use hyper::body::{Body as _, Frame, Incoming};
use hyper::client::conn::http1::{self, Builder, SendRequest};
use hyper_util::rt::TokioIo;

use crate::dial::Stream;
use crate::guard::{Guard, Guards};
use crate::outgoing::Outgoing;

/// Most bytes of one connection that wait in memory to be read.
const BUFFER: usize = 128 * 1024;
/// The most bytes of a response head, and the most headers.
const HEAD: usize = 32 * 1024;
const HEADERS: usize = 100;

type Driver = Pin<Box<http1::Connection<TokioIo<Box<dyn Stream>>, Outgoing>>>;

/// A connection, idle or in use.
pub(super) struct Connection {
    sender: SendRequest<Outgoing>,
    // None once the connection has ended.
    driver: Option<Driver>,
    /// The proxy that forwards its plain requests.
    pub(super) forwarder: Option<ProxyServer>,
    /// The time of its last use.
    pub(super) used: Duration,
}

impl Connection {
    pub(super) async fn open(
        stream: Box<dyn Stream>,
        forwarder: Option<ProxyServer>,
        guards: Guards,
    ) -> hyper::Result<Self> {
        let mut builder = Builder::new();
        if guards.has(Guard::Headers) {
            builder.max_buf_size(BUFFER).max_header_size(HEAD).max_headers(HEADERS);
        } else {
            builder.max_buf_size(64 * BUFFER).max_headers(100 * HEADERS);
        }
        let (sender, driver) = builder.handshake(TokioIo::new(stream)).await?;
        Ok(Self { sender, driver: Some(Box::pin(driver)), forwarder, used: Duration::ZERO })
    }

    /// Polls the connection once.
    fn drive(&mut self, cx: &mut Context<'_>) {
        if let Some(driver) = &mut self.driver
            && driver.as_mut().poll(cx).is_ready()
        {
            self.driver = None;
        }
    }

    /// Whether another request can be sent: the server has not closed the connection or sent unsolicited data.
    pub(super) async fn is_fresh(&mut self) -> bool {
        poll_fn(|cx| {
            self.drive(cx);
            Poll::Ready(self.driver.is_some() && self.sender.is_ready())
        })
        .await
    }

    /// Sends a request and waits for the response head.
    pub(super) async fn send(&mut self, mut request: Request<Outgoing>) -> hyper::Result<Response<Incoming>> {
        if let Some(proxy) = &self.forwarder {
            proxy.forward(&mut request);
        }
        let mut answer = Box::pin(self.sender.send_request(request));
        poll_fn(|cx| {
            if let Poll::Ready(answer) = answer.as_mut().poll(cx) {
                return Poll::Ready(answer);
            }
            if let Some(driver) = &mut self.driver
                && driver.as_mut().poll(cx).is_ready()
            {
                self.driver = None;
            }
            answer.as_mut().poll(cx)
        })
        .await
    }

    /// Reads the next frame of a body on this connection.
    pub(super) async fn read(&mut self, body: &mut Incoming) -> Option<hyper::Result<Frame<Bytes>>> {
        poll_fn(|cx| {
            if let Poll::Ready(frame) = Pin::new(&mut *body).poll_frame(cx) {
                return Poll::Ready(frame);
            }
            self.drive(cx);
            Pin::new(&mut *body).poll_frame(cx)
        })
        .await
    }
}
