//! The I/O trait for outbound HTTP.
//!
//! Each request uses its own connection, because the callers (the command line, occasionally) need no pool. The connect
//! time, the total time and the response size are all bounded. The only state is the trusted roots.

use std::convert::Infallible;
use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::header::HOST;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use hyper::body::{Body, Frame};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use metering::{CountedStream, Meter};
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;

use super::trusted_certificates::believing;
use super::{Network, RealNetwork, connect_to_host};
use crate::egress::{Duplex, EgressTarget, OutboundProxy, ProxyServer};

/// The wait for the addresses that decide between the proxy and a direct connection.
const LOOKUP: Duration = Duration::from_secs(5);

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
    #[error("no answer within {0:?}")]
    Late(Duration),
    /// The response exceeds the size limit.
    #[error("the answer is larger than {0} bytes")]
    TooLarge(usize),
    /// The response is not HTTP, or is truncated.
    #[error("the answer is not complete")]
    Broken(#[source] Box<dyn std::error::Error + Send + Sync>),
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
            let (head, body) = request.into_parts();
            let body = ChannelBody(body).collect().await.unwrap_or_default().to_bytes();
            let mut answer = self.request(to, Request::from_parts(head, body), bounds).await?;
            if let Some(pieces) = pieces.filter(|_| answer.status().is_success()) {
                drop(pieces.send(std::mem::take(answer.body_mut())).await);
            }
            Ok(answer)
        })
    }
}

/// The body of a request, piece by piece.
struct ChannelBody(mpsc::Receiver<Bytes>);

impl Body for ChannelBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|piece| piece.map(|bytes| Ok(Frame::data(bytes))))
    }
}

/// The trusted CA certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TrustedRoots {
    /// Those that the operating system trusts.
    System,
    /// Only these PEM certificates, and those signed by one of them.
    Only(Vec<u8>),
}

/// Requests over real sockets. Its futures run on a `tokio` runtime with I/O and time.
#[derive(Debug)]
pub struct HttpClient {
    trust: TrustedRoots,
    proxy: Option<OutboundProxy>,
    private_is_direct: bool,
    /// Built on first use.
    tls: OnceLock<Arc<ClientConfig>>,
}

impl HttpClient {
    /// Creates a client that trusts `trust`.
    #[must_use]
    pub const fn new(trust: TrustedRoots) -> Self {
        Self { trust, proxy: None, private_is_direct: false, tls: OnceLock::new() }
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
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(error.to_string()))?;
        let mut roots = RootCertStore::empty();
        let nobody = || invalid("there are no trusted CA certificates".into());
        let builder = match &self.trust {
            TrustedRoots::System => {
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                if roots.is_empty() {
                    return Err(nobody());
                }
                builder.with_root_certificates(roots)
            }
            TrustedRoots::Only(pem) => {
                let given: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
                let given = given.map_err(|error| invalid(error.to_string()))?;
                if given.is_empty() {
                    return Err(nobody());
                }
                let believed = believing(roots, given, provider).map_err(invalid)?;
                builder.dangerous().with_custom_certificate_verifier(believed)
            }
        };
        let config = builder.with_no_client_auth();
        Ok(TlsConnector::from(Arc::clone(self.tls.get_or_init(|| Arc::new(config)))))
    }

    async fn connect(&self, to: &Destination, proxy: Option<&ProxyServer>) -> Result<Box<dyn Duplex>, OutboundError> {
        match to {
            Destination::Socket(path) => {
                let path = super::SocketPath::of(path).map_err(OutboundError::Connect)?;
                let stream = UnixStream::connect(path.path()).await.map_err(OutboundError::Connect)?;
                Ok(Box::new(stream))
            }
            Destination::Plain { host, port } => {
                reach(EgressTarget { secure: false, host, port: *port }, proxy).await.map_err(OutboundError::Connect)
            }
            Destination::Tls { host, port } => {
                let name = ServerName::try_from(host.clone())
                    .map_err(|error| OutboundError::Tls(io::Error::new(io::ErrorKind::InvalidInput, error)))?;
                let tls = self.tls()?;
                let stream = reach(EgressTarget { secure: true, host, port: *port }, proxy).await;
                let secured = tls.connect(name, stream.map_err(OutboundError::Connect)?).await;
                Ok(Box::new(secured.map_err(OutboundError::Tls)?))
            }
        }
    }

    /// Opens a connection. If it ends at a proxy, that is returned too, and requests need [`ProxyServer::forward`].
    ///
    /// # Errors
    /// [`OutboundError`].
    pub async fn dial(
        &self,
        to: &Destination,
        timeout: Duration,
    ) -> Result<(Box<dyn Duplex>, Option<&ProxyServer>), OutboundError> {
        let proxy = self.proxy_for(to).await;
        let late = |_| proxy.map_or(OutboundError::Late(timeout), |proxy| OutboundError::Connect(proxy.late()));
        let stream = tokio::time::timeout(timeout, self.connect(to, proxy)).await.map_err(late)??;
        Ok((stream, proxy.filter(|_| matches!(to, Destination::Plain { .. }))))
    }

    async fn exchange(
        &self,
        to: &Destination,
        mut request: Request<impl Body<Data = Bytes, Error = Infallible> + 'static>,
        pieces: Option<mpsc::Sender<Bytes>>,
        bounds: OutboundLimits,
    ) -> Result<Response<Bytes>, OutboundError> {
        let (stream, forwarder) = self.dial(to, bounds.connect).await?;
        if !request.headers().contains_key(HOST) {
            request.headers_mut().insert(HOST, host_header(to));
        }
        if let Some(proxy) = forwarder {
            proxy.forward(&mut request);
        }
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        let mut connection = pin!(connection);
        let mut answer = pin!(async {
            let response = sender.send_request(request).await.map_err(broken)?;
            if let Some(proxy) = forwarder {
                proxy.check_login(response.status()).map_err(OutboundError::Connect)?;
            }
            if let Some(pieces) = pieces.filter(|_| response.status().is_success()) {
                let (head, mut body) = response.into_parts();
                while let Some(frame) = body.frame().await {
                    let piece = frame.map_err(broken)?.into_data().unwrap_or_default();
                    pieces.send(piece).await.map_err(|closed| OutboundError::Broken(Box::new(closed)))?;
                }
                return Ok(Response::from_parts(head, Bytes::new()));
            }
            whole(response, bounds.body).await
        });
        // The connection has no task of its own: it is driven while the response is awaited, and ends with it.
        tokio::select! {
            answer = &mut answer => answer,
            _ = &mut connection => answer.await,
        }
    }
}

impl OutboundHttp for HttpClient {
    fn request<'a>(&'a self, to: &'a Destination, request: Request<Bytes>, bounds: OutboundLimits) -> Answered<'a> {
        Box::pin(async move {
            let exchange = Box::pin(self.exchange(to, request.map(Full::new), None, bounds));
            tokio::time::timeout(bounds.total, exchange).await.unwrap_or(Err(OutboundError::Late(bounds.total)))
        })
    }

    fn stream<'a>(
        &'a self,
        to: &'a Destination,
        request: Request<mpsc::Receiver<Bytes>>,
        pieces: Option<mpsc::Sender<Bytes>>,
        bounds: OutboundLimits,
    ) -> Answered<'a> {
        Box::pin(async move {
            let exchange = Box::pin(self.exchange(to, request.map(ChannelBody), pieces, bounds));
            tokio::time::timeout(bounds.total, exchange).await.unwrap_or(Err(OutboundError::Late(bounds.total)))
        })
    }
}

async fn reach(to: EgressTarget<'_>, proxy: Option<&ProxyServer>) -> io::Result<Box<dyn Duplex>> {
    let Some(proxy) = proxy else { return Ok(Box::new(connect_tcp(to, Meter::server).await?)) };
    proxy.enter(connect_tcp(proxy.address(), Meter::proxied).await.map_err(|why| proxy.unreachable(why))?, to).await
}

async fn connect_tcp(to: EgressTarget<'_>, meter: fn(IpAddr) -> Meter) -> io::Result<CountedStream<TcpStream>> {
    let stream = connect_to_host(to.host, to.port, |at| RealNetwork.connect(at)).await?;
    let meter = meter(stream.peer_addr()?.ip());
    Ok(CountedStream::new(stream, meter))
}

async fn whole(response: Response<hyper::body::Incoming>, limit: usize) -> Result<Response<Bytes>, OutboundError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, limit).collect().await.map_err(|error| {
        if error.is::<LengthLimitError>() { OutboundError::TooLarge(limit) } else { OutboundError::Broken(error) }
    })?;
    Ok(Response::from_parts(head, body.to_bytes()))
}

fn broken(error: hyper::Error) -> OutboundError {
    OutboundError::Broken(Box::new(error))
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
