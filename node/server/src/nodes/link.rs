//! The connections from a follower to one leader. Each carries one request at a time, so a slow client delays no other.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::egress::Duplex;
use base::os::RealClock;
use base::os::http_pool::{HttpPool, PoolSettings, streamed_body, whole_body};
use base::os::outbound::OutboundError;
use base::workers::TaskScope;
use bytes::Bytes;
use http::header::EXPECT;
use http::{HeaderValue, Request};
use http_body_util::BodyExt as _;
use http_body_util::combinators::BoxBody;
use rustls::ClientConfig;
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::watch;
use tokio_rustls::TlsConnector;

use crate::body::Receiving;
use crate::error::Error;

/// The timeout for opening a connection.
const CONNECT: Duration = Duration::from_secs(5);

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
    pool: HttpPool,
}

/// The body of the leader's response.
pub(crate) type ForwardedBody = BoxBody<Bytes, hyper::Error>;

type LeaderResponse = Result<http::Response<ForwardedBody>, OutboundError>;

impl Link {
    /// Creates an empty pool, and a switch that closes all connections: at once when it is set, and after the drain
    /// time when it is dropped.
    pub(super) fn new(
        address: String,
        LinkSettings { tls, scope, reuse, drain }: LinkSettings,
    ) -> (Arc<Self>, watch::Sender<bool>) {
        let ((switch, cut), to) = (watch::channel(false), address.clone());
        let pool = HttpPool::new(PoolSettings {
            dial: Arc::new(move || {
                let dial = tokio::time::timeout(CONNECT, connect(to.clone(), Arc::clone(&tls)));
                Box::pin(async { dial.await.unwrap_or_else(|late| Err(late.into())).map_err(OutboundError::Connect) })
            }),
            spawn: Arc::new(move |task| {
                let mut cut = cut.clone();
                let is_cut = async move {
                    if cut.wait_for(|is_cut| *is_cut).await.is_err() {
                        tokio::time::sleep(drain).await;
                    }
                };
                scope.spawn_untraced("connection to the leader", async move {
                    tokio::select! {
                        () = task => {}
                        () = is_cut => {}
                    }
                });
            }),
            idle: reuse,
            is_proxy: false,
        });
        (Arc::new(Self { address, pool }), switch)
    }

    /// Sends a request whose body is in memory.
    pub(super) async fn send(&self, request: Request<Bytes>) -> LeaderResponse {
        Ok(self.pool.send(request.map(whole_body)).await?.map(BoxBody::new))
    }

    /// Sends a request while its body arrives, which stays unread without a connection. The outer error is the client's.
    pub(super) async fn stream(&self, mut request: Request<()>, body: &mut Receiving) -> Result<LeaderResponse, Error> {
        let is_authorised = watch_authorisation(&mut request);
        let (chunks, upload) = streamed_body();
        let mut response = self.pool.send(request.map(|()| upload));
        let pump = async {
            let mut goes_on = chunks.reserve().await.is_ok();
            while goes_on {
                if is_authorised.load(Ordering::Relaxed) {
                    body.mark_authorised();
                }
                let chunk = body.next().await?;
                let is_last = chunk.is_none();
                goes_on = chunks.send(chunk).await.is_ok() && !is_last;
            }
            Ok::<_, Error>(())
        };
        let response = tokio::select! {
            biased;
            sent = pump => sent.map(|()| response)?.await,
            early = &mut response => early,
        };
        // Breaking off the upload would also cut an early response short.
        let keep_open = move |error| {
            let _open = &chunks;
            error
        };
        Ok(response.map(|response| response.map(|body| body.map_err(keep_open).boxed())))
    }
}

/// Returns a flag that is set once the leader has authorised a push. A leader sends `100 Continue` when it starts to read
/// a body, and below `/v2/` it reads none without the right to push.
fn watch_authorisation(request: &mut Request<()>) -> Arc<AtomicBool> {
    let is_authorised = Arc::new(AtomicBool::new(false));
    if request.uri().path().starts_with("/v2/") {
        let flag = Arc::clone(&is_authorised);
        request.headers_mut().insert(EXPECT, HeaderValue::from_static("100-continue"));
        hyper::ext::on_informational(request, move |_| flag.store(true, Ordering::Relaxed));
    }
    is_authorised
}

async fn connect(address: String, tls: Arc<ClientConfig>) -> io::Result<Box<dyn Duplex>> {
    let addresses = lookup_host(&address).await?.collect();
    let socket = dialler::connect(&RealClock::new(), addresses, TcpStream::connect).await?;
    socket.set_nodelay(true)?;
    let name = socket.peer_addr()?.ip().into();
    Ok(Box::new(TlsConnector::from(tls).connect(name, socket).await?))
}

/// Keeps the kind of a failed dial.
pub(super) fn io_error(error: OutboundError) -> io::Error {
    if let OutboundError::Connect(cause) = error {
        cause
    } else {
        io::Error::other(std::error::Error::source(&error).unwrap_or(&error).to_string())
    }
}

#[cfg(test)]
mod tests {
    use hyper::body::Incoming;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;

    use super::*;

    #[tokio::test]
    async fn a_push_counts_as_authorised_once_the_leader_reads_its_body() {
        const UPLOAD: &str = "/v2/app/blobs/uploads/1";
        for (path, reads, expected) in [(UPLOAD, true, true), (UPLOAD, false, false), ("/service/token", true, false)] {
            let (near_end, far_end) = tokio::io::duplex(1024);
            let service = service_fn(async |request: Request<Incoming>| {
                if reads {
                    request.into_body().collect().await?;
                }
                Ok::<_, hyper::Error>(http::Response::new(String::new()))
            });
            let leader = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(far_end), service);
            let (mut sender, follower) = hyper::client::conn::http1::handshake(TokioIo::new(near_end)).await.unwrap();
            let mut request = Request::patch(path).body(()).unwrap();
            let is_authorised = watch_authorisation(&mut request);
            let exchange =
                async move { sender.send_request(request.map(|()| "layer".to_owned())).await.unwrap().status() };
            assert_eq!(tokio::join!(exchange, follower, leader).0, 200);
            assert_eq!(is_authorised.load(Ordering::Relaxed), expected, "{path} {reads}");
        }
    }
}
