//! The connections from a follower to one leader. Each carries one request at a time, so a slow client delays no other.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::egress::Duplex;
use base::os::RealClock;
use base::os::http_pool::{HttpPool, PoolSettings, streamed_body, whole_body};
use base::os::outbound::OutboundError;
use base::workers::TaskScope;
use bytes::Bytes;
use http::Request;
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
    pub(super) async fn stream(&self, request: Request<()>, body: &mut Receiving) -> Result<LeaderResponse, Error> {
        let (chunks, upload) = streamed_body();
        let mut response = self.pool.send(request.map(|()| upload));
        let pump = async {
            let mut goes_on = chunks.reserve().await.is_ok();
            while goes_on {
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
