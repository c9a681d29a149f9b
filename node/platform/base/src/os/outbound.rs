//! The HTTP client for servers that the operator chose: over TCP, TLS, a proxy or a local socket, with pooled
//! connections. The connect time, the total time and the response size are all bounded.

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Incoming;
use rustls::time_provider::DefaultTimeProvider;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;

use super::connector::{ConnectError, Connector, Route, TrustedServers};
use super::http_pool::{HttpPool, PoolSettings, RequestBody, streamed_body, whole_body};
use super::trusted_certificates::system_roots;
use super::{Network, RealClock, RealNetwork};
use crate::cost::Mutex;
use crate::egress::{Duplex, EgressTarget, OutboundProxy, ProxyServer};
use crate::workers::{TaskScope, yield_now};

/// The wait for the addresses that decide between the proxy and a direct connection.
const LOOKUP: Duration = Duration::from_secs(5);

/// The longest pause after which a connection is reused.
const IDLE: Duration = Duration::from_secs(15);

/// The time after which a destination gets a new pool, and so a new choice between proxy and direct connections.
const POOL_LIFETIME: Duration = Duration::from_secs(300);

/// The destination of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// HTTP in clear text.
    Plain {
        /// Name or address.
        host: String,
        /// Port.
        port: u16,
    },
    /// HTTP over TLS.
    Tls {
        /// Name or address; the certificate must be for it.
        host: String,
        /// Port.
        port: u16,
    },
    /// HTTP over a socket of this machine.
    Socket(PathBuf),
}

impl Destination {
    fn target(&self) -> Option<EgressTarget<'_>> {
        match self {
            Self::Plain { host, port } => Some(EgressTarget { secure: false, host, port: *port }),
            Self::Tls { host, port } => Some(EgressTarget { secure: true, host, port: *port }),
            Self::Socket(_) => None,
        }
    }
}

/// The limits of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutboundLimits {
    /// The connect timeout, including TLS.
    pub connect: Duration,
    /// The timeout for the whole response, including connecting.
    pub total: Duration,
    /// The maximum size of the response body in bytes.
    pub body: usize,
}

/// The reason a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum OutboundError {
    /// The connection failed or was refused.
    #[error("can't connect")]
    Connect(#[source] io::Error),
    /// The server could not prove its identity, or does not use TLS.
    #[error("no TLS connection")]
    Tls(#[source] io::Error),
    /// The request timed out.
    #[error("no answer within {}", crate::typed_period::rounded_period(*.0))]
    Late(Duration),
    /// The response exceeds the size limit.
    #[error("the answer is larger than {0} bytes")]
    TooLarge(usize),
    /// The response is not HTTP, or is truncated.
    #[error("the answer is not complete")]
    Broken(#[source] Box<dyn std::error::Error + Send + Sync>),
}

impl OutboundError {
    pub(super) fn broken(error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::Broken(Box::new(error))
    }
}

/// A pending response.
pub type Answered<'a> = Pin<Box<dyn Future<Output = Result<Response<Bytes>, OutboundError>> + Send + 'a>>;

/// An HTTP client.
pub trait OutboundHttp: Debug + Send + Sync + 'static {
    /// Sends `request`, whose URI is a path, and waits for the whole response. Redirects are not followed.
    ///
    /// # Errors
    /// [`OutboundError`]; it is then unknown whether the server acted on the request.
    fn request<'a>(&'a self, to: &'a Destination, request: Request<Bytes>, bounds: OutboundLimits) -> Answered<'a>;

    /// The same for bodies of any length. The body of a successful answer goes to `pieces` if that is given. By default
    /// both bodies pass through memory whole.
    ///
    /// # Errors
    /// As [`OutboundHttp::request`].
    fn stream<'a>(
        &'a self,
        to: &'a Destination,
        request: Request<mpsc::Receiver<Bytes>>,
        pieces: Option<mpsc::Sender<Bytes>>,
        bounds: OutboundLimits,
    ) -> Answered<'a> {
        Box::pin(async move {
            let ((head, mut chunks), mut body) = (request.into_parts(), Vec::new());
            while let Some(chunk) = chunks.recv().await {
                body.extend(chunk);
            }
            let mut answer = self.request(to, Request::from_parts(head, body.into()), bounds).await?;
            if let Some(pieces) = pieces.filter(|_| answer.status().is_success()) {
                drop(pieces.send(std::mem::take(answer.body_mut())).await);
            }
            Ok(answer)
        })
    }
}

/// The trusted CA certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustedRoots {
    /// Those that the operating system trusts.
    System,
    /// Only these PEM certificates, and those signed by one of them.
    Only(Vec<u8>),
    /// Any certificate: for a response that the caller verifies by its digest.
    Unverified,
}

impl TrustedRoots {
    /// Trusts only the certificates of a PEM file.
    ///
    /// # Errors
    /// Those of [`crate::pem::read_certificates`].
    pub fn read(path: &Path) -> io::Result<Self> {
        Ok(Self::Only(crate::pem::read_certificates(path)?.into_bytes()))
    }
}

/// Requests over real sockets. Its futures run on a `tokio` runtime with I/O and time.
#[derive(Debug)]
pub struct HttpClient {
    trust: TrustedRoots,
    proxy: Option<OutboundProxy>,
    private_is_direct: bool,
    /// Built on first use.
    tls: OnceLock<Arc<ClientConfig>>,
    pools: Mutex<Vec<Arc<DestinationPool>>>,
}

#[derive(Debug)]
struct DestinationPool {
    /// The destination, and the connect timeout.
    key: (Destination, Duration),
    /// The proxy that forwards plain HTTP.
    forwarder: Option<ProxyServer>,
    connections: HttpPool,
    expiry: Instant,
}

impl HttpClient {
    /// Creates a client that trusts `trust`.
    #[must_use]
    pub const fn new(trust: TrustedRoots) -> Self {
        Self { trust, proxy: None, private_is_direct: false, tls: OnceLock::new(), pools: Mutex::new(Vec::new()) }
    }

    /// Sends requests through the proxy, apart from its exceptions.
    #[must_use]
    pub fn through(self, proxy: Option<OutboundProxy>) -> Self {
        Self { proxy, ..self }
    }

    /// Reaches hosts with private addresses without the proxy.
    #[must_use]
    pub fn private_directly(self) -> Self {
        Self { private_is_direct: true, ..self }
    }

    async fn proxy_for(&self, to: &Destination) -> Option<&ProxyServer> {
        let (proxy, to) = (self.proxy.as_ref()?, to.target()?);
        if !self.private_is_direct {
            return proxy.server_for(to);
        }
        let lookup = async { tokio::time::timeout(LOOKUP, RealNetwork.resolve(to.host)).await };
        proxy.checked_server_for(to, &[], async { lookup.await.ok().and_then(Result::ok).unwrap_or_default() }).await
    }

    /// Loads the roots on first use, as most requests go to a local socket.
    fn tls(&self) -> Result<TlsConnector, OutboundError> {
        if let Some(config) = self.tls.get() {
            return Ok(TlsConnector::from(Arc::clone(config)));
        }
        let invalid = |error: String| OutboundError::Tls(io::Error::new(io::ErrorKind::InvalidData, error));
        let servers = match &self.trust {
            TrustedRoots::System => {
                let roots = system_roots();
                if roots.is_empty() {
                    return Err(invalid("there are no trusted CA certificates".into()));
                }
                TrustedServers::SignedBy(Arc::new(roots))
            }
            TrustedRoots::Only(pem) => {
                let given = crate::pem::certificates(pem);
                let given = given.map_err(|error| invalid(format!("the trusted CA can't be used: {error}")))?;
                TrustedServers::Configured(RootCertStore::empty(), given)
            }
            TrustedRoots::Unverified => TrustedServers::Any,
        };
        let config = servers.tls_builder(Arc::new(DefaultTimeProvider)).map_err(invalid)?.with_no_client_auth();
        Ok(TlsConnector::from(Arc::clone(self.tls.get_or_init(|| Arc::new(config)))))
    }

    async fn pool(&self, to: &Destination, timeout: Duration) -> Result<Arc<DestinationPool>, OutboundError> {
        let key = (to.clone(), timeout);
        self.pools.lock().retain(|pool| Instant::now() < pool.expiry);
        if let Some(pool) = self.pools.lock().iter().find(|pool| pool.key == key) {
            return Ok(Arc::clone(pool));
        }
        let tls = matches!(to, Destination::Tls { .. }).then(|| self.tls()).transpose()?;
        let proxy = self.proxy_for(to).await.cloned();
        // The choice of the proxy may rest on a lookup that failed.
        let expiry = Instant::now() + if proxy.is_some() && self.private_is_direct { IDLE } else { POOL_LIFETIME };
        let (forwarder, to, scope) = (proxy.clone().filter(|_| tls.is_none()), to.clone(), TaskScope::new());
        let connections = HttpPool::new(PoolSettings {
            dial: Arc::new(move || Box::pin(dial(to.clone(), proxy.clone(), tls.clone(), timeout))),
            spawn: Arc::new(move |task| scope.spawn_untraced("HTTP connection", task)),
            idle: IDLE,
            is_proxy: forwarder.is_some(),
        });
        let pool = Arc::new(DestinationPool { key, forwarder, connections, expiry });
        self.pools.lock().push(Arc::clone(&pool));
        Ok(pool)
    }

    /// Sends a request whose URI is a path, and waits for the head of the response. Only connecting has a timeout.
    pub async fn send(
        &self,
        to: &Destination,
        mut request: Request<RequestBody>,
        connect: Duration,
    ) -> Result<Response<Incoming>, OutboundError> {
        let pool = self.pool(to, connect).await?;
        request.headers_mut().entry(HOST).or_insert_with(|| host_header(to));
        pool.forwarder.iter().for_each(|proxy| proxy.forward(&mut request));
        let response = pool.connections.send(request).await;
        if let (Some(proxy), Ok(response)) = (&pool.forwarder, &response) {
            proxy.check_login(response.status()).map_err(OutboundError::Connect)?;
        }
        response
    }

    fn exchange<'a>(
        &'a self,
        to: &'a Destination,
        request: Request<RequestBody>,
        pieces: Option<mpsc::Sender<Bytes>>,
        bounds: OutboundLimits,
    ) -> Answered<'a> {
        let exchange = Box::pin(async move {
            // A command's runtime rests between requests, so idle connections have not yet noticed a close.
            yield_now().await;
            let response = self.send(to, request, bounds.connect).await?;
            let Some(pieces) = pieces.filter(|_| response.status().is_success()) else {
                return whole(response, bounds.body).await;
            };
            let (head, mut body) = response.into_parts();
            while let Some(frame) = body.frame().await {
                let piece = frame.map_err(OutboundError::broken)?.into_data().unwrap_or_default();
                pieces.send(piece).await.map_err(OutboundError::broken)?;
            }
            Ok(Response::from_parts(head, Bytes::new()))
        });
        Box::pin(async move {
            tokio::time::timeout(bounds.total, exchange).await.unwrap_or(Err(OutboundError::Late(bounds.total)))
        })
    }
}

impl OutboundHttp for HttpClient {
    fn request<'a>(&'a self, to: &'a Destination, request: Request<Bytes>, bounds: OutboundLimits) -> Answered<'a> {
        self.exchange(to, request.map(whole_body), None, bounds)
    }

    fn stream<'a>(
        &'a self,
        to: &'a Destination,
        request: Request<mpsc::Receiver<Bytes>>,
        pieces: Option<mpsc::Sender<Bytes>>,
        bounds: OutboundLimits,
    ) -> Answered<'a> {
        let ((head, mut source), (chunks, body)) = (request.into_parts(), streamed_body());
        let mut exchange = self.exchange(to, Request::from_parts(head, body), pieces, bounds);
        // The source ends with this future, whatever becomes of the connection.
        let pump = async move { while chunks.send(source.recv().await).await.is_ok() {} };
        Box::pin(async move {
            tokio::select! {
                response = &mut exchange => response,
                () = pump => exchange.await,
            }
        })
    }
}

async fn dial(
    to: Destination,
    proxy: Option<ProxyServer>,
    tls: Option<TlsConnector>,
    timeout: Duration,
) -> Result<Box<dyn Duplex>, OutboundError> {
    let target = match &to {
        Destination::Socket(path) => return dial_socket(path, timeout).await,
        Destination::Plain { host, port } | Destination::Tls { host, port } => {
            EgressTarget { secure: tls.is_some(), host, port: *port }
        }
    };
    let clock = RealClock::new();
    let connector =
        Connector { network: &RealNetwork, clock: &clock, tls: tls.as_ref(), timeout, tcp_timeout: timeout };
    // The operator chose the server, so it may have any address.
    let route = proxy.as_ref().map_or(Route::Direct(&|_| true), Route::Proxy);
    connector.connect(target, route).await.map_err(|error| match error {
        ConnectError::Unreachable(cause) => OutboundError::Connect(cause),
        ConnectError::Filtered(_) => OutboundError::Connect(io::ErrorKind::PermissionDenied.into()),
        ConnectError::Late(limit) => OutboundError::Late(limit),
        ConnectError::Handshake(cause) => OutboundError::Tls(cause),
    })
}

async fn dial_socket(path: &Path, timeout: Duration) -> Result<Box<dyn Duplex>, OutboundError> {
    let path = super::SocketPath::of(path).map_err(OutboundError::Connect)?;
    let stream = tokio::time::timeout(timeout, UnixStream::connect(path.path())).await;
    Ok(Box::new(stream.map_err(|_| OutboundError::Late(timeout))?.map_err(OutboundError::Connect)?))
}

async fn whole(response: Response<Incoming>, limit: usize) -> Result<Response<Bytes>, OutboundError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, limit).collect().await.map_err(|error| {
        if error.is::<LengthLimitError>() { OutboundError::TooLarge(limit) } else { OutboundError::Broken(error) }
    })?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

fn host_header(to: &Destination) -> HeaderValue {
    let text = to.target().map_or_else(|| "localhost".into(), |target| target.to_string());
    HeaderValue::try_from(text).unwrap_or_else(|_| HeaderValue::from_static("localhost"))
}

#[cfg(test)]
mod tests {

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::os::certificates::{pem, self_signed};

    const BOUNDS: OutboundLimits =
        OutboundLimits { connect: Duration::from_secs(5), total: Duration::from_secs(5), body: 64 };

    /// Serves one connection, sending `answer` after the request head. Also returns the request as sent.
    async fn exchange(answer: &str, bounds: OutboundLimits) -> (Result<Response<Bytes>, OutboundError>, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let to = Destination::Plain { host: "127.0.0.1".into(), port };
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut seen = vec![0; 4096];
            let read = stream.read(&mut seen).await.unwrap();
            stream.write_all(answer.as_bytes()).await.unwrap();
            if answer.is_empty() {
                // Silent until the client hangs up.
                let _ = stream.read(&mut [0]).await;
            }
            String::from_utf8_lossy(&seen[..read]).into_owned()
        };
        let client = HttpClient::new(TrustedRoots::System);
        let request = Request::get("/readyz").body(Bytes::new()).unwrap();
        tokio::join!(client.request(&to, request, bounds), server)
    }

    #[tokio::test]
    async fn a_request_gets_its_whole_answer() {
        let (answer, seen) = exchange("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok", BOUNDS).await;
        assert_eq!(answer.unwrap().body(), "ok");
        assert!(seen.starts_with("GET /readyz HTTP/1.1\r\n") && seen.contains("host: 127.0.0.1:"), "{seen}");
    }

    #[tokio::test]
    async fn an_answer_that_ends_with_the_connection_is_whole_too() {
        let (answer, _) = exchange("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\nok", BOUNDS).await;
        assert_eq!(answer.unwrap().body(), "ok");
    }

    #[tokio::test]
    async fn answers_are_bounded_in_size_and_time() {
        let long = format!("HTTP/1.1 200 OK\r\ncontent-length: 65\r\n\r\n{}", "x".repeat(65));
        assert!(matches!(exchange(&long, BOUNDS).await.0, Err(OutboundError::TooLarge(64))));
        let short = OutboundLimits { total: Duration::from_millis(50), ..BOUNDS };
        assert!(matches!(exchange("", short).await.0, Err(OutboundError::Late(_))));
        let cut = "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nok";
        assert!(matches!(exchange(cut, BOUNDS).await.0, Err(OutboundError::Broken(_))));
    }

    #[tokio::test]
    async fn requests_share_a_connection_until_the_server_closes_it() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = Destination::Plain { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
        let client = HttpClient::new(TrustedRoots::System);
        for _ in 0..2 {
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                for _ in 0..3 {
                    assert_ne!(stream.read(&mut [0; 4096]).await.unwrap(), 0);
                    stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await.unwrap();
                }
                stream
            };
            let requests = async {
                for _ in 0..3 {
                    client.request(&to, Request::post("/").body(Bytes::new()).unwrap(), BOUNDS).await.unwrap();
                }
            };
            drop(tokio::join!(server, requests));
        }
    }

    #[tokio::test]
    async fn nobody_there_is_told_as_such() {
        let client = HttpClient::new(TrustedRoots::System);
        let to = Destination::Socket("/nowhere/portolan.sock".into());
        let request = Request::get("/").body(Bytes::new()).unwrap();
        let error = client.request(&to, request, BOUNDS).await.unwrap_err();
        assert!(matches!(error, OutboundError::Connect(cause) if cause.kind() == io::ErrorKind::NotFound));
    }

    #[tokio::test]
    async fn a_server_that_signed_for_itself_is_believed_by_whom_it_gave_its_certificate() {
        let key = rcgen::KeyPair::generate().unwrap();
        let [own, other] = [1, 2].map(|serial| self_signed(&key, "127.0.0.1", serial));
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![own.clone()], rustls_pki_types::PrivatePkcs8KeyDer::from(key.serialize_der()).into())
            .unwrap();
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        for (given, is_believed) in [(own, true), (other, false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let to = Destination::Tls { host: "127.0.0.1".into(), port: listener.local_addr().unwrap().port() };
            let server = async {
                let Ok(mut stream) = acceptor.accept(listener.accept().await.unwrap().0).await else { return };
                let _ = stream.read(&mut [0; 4096]).await;
                let _ = stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await;
            };
            let client = HttpClient::new(TrustedRoots::Only(pem(&given)));
            let request = Request::get("/").body(Bytes::new()).unwrap();
            let (answer, ()) = tokio::join!(client.request(&to, request, BOUNDS), server);
            assert_eq!(answer.is_ok(), is_believed, "{answer:?}");
            assert!(is_believed || matches!(answer, Err(OutboundError::Tls(_))));
        }
    }

    #[tokio::test]
    async fn a_trust_of_nobody_is_refused_before_connecting() {
        let client = HttpClient::new(TrustedRoots::Only(b"no certificate".to_vec()));
        let to = Destination::Tls { host: "127.0.0.1".into(), port: 1 };
        let request = Request::get("/").body(Bytes::new()).unwrap();
        assert!(matches!(client.request(&to, request, BOUNDS).await, Err(OutboundError::Tls(_))));
    }
}
