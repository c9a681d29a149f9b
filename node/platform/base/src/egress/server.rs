//! One HTTP proxy: its URL, its login, tunnels for TLS and forwarding for plain HTTP. State: the system's CA certificates.

use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{CACHE_CONTROL, HOST, PROXY_AUTHORIZATION};
use http::{HeaderValue, Request, StatusCode, Uri};
use protocol::url::UrlParts;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsConnector;

use super::EgressTarget;

/// The size limit of the answer to `CONNECT`.
const MAX_HEAD: usize = 8192;

/// A connection over any transport.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// An invalid proxy URL. The message does not repeat it, since it may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("must be http://HOST:PORT or https://HOST:PORT, with an optional NAME:PASSWORD@ before the host")]
pub struct ProxyUrlError;

/// A failure at the proxy, as the cause of an I/O error. It names the proxy without its login.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ProxyFailure(String);

impl ProxyFailure {
    /// Finds it in an I/O error.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// An HTTP proxy. Neither `Display` nor `Debug` shows its login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProxyServer {
    secure: bool,
    host: String,
    port: u16,
    login: Option<HeaderValue>,
}

/// Splits a URL into scheme, login and the rest. The login ends at the last `@`, so it may hold any character.
fn split(url: &str) -> (Option<&str>, Option<&str>, &str) {
    let UrlParts { scheme, rest, .. } = UrlParts::of(url);
    rest.rsplit_once('@').map_or((scheme, None, rest), |(login, rest)| (scheme, Some(login), rest))
}

/// Masks the login in a URL, which need not be valid.
#[must_use]
pub fn without_login(url: &str) -> String {
    match split(url) {
        (_, None, _) => url.into(),
        (None, Some(_), rest) => format!("*****@{rest}"),
        (Some(scheme), Some(_), rest) => format!("{scheme}://*****@{rest}"),
    }
}

impl ProxyServer {
    pub(super) fn parse(url: &str, default_scheme: &str) -> Result<Self, ProxyUrlError> {
        let (scheme, login, rest) = split(url.trim());
        let (secure, default_port) = match scheme.unwrap_or(default_scheme).to_ascii_lowercase().as_str() {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return Err(ProxyUrlError),
        };
        let authority: http::uri::Authority = rest.trim_end_matches('/').parse().map_err(|_| ProxyUrlError)?;
        let has_port = authority.as_str() != authority.host();
        let port = if has_port { authority.port_u16().filter(|port| *port != 0) } else { Some(default_port) };
        let host = Some(authority.host().trim_matches(['[', ']']).to_owned()).filter(|host| !host.is_empty());
        let (host, port) = host.zip(port).ok_or(ProxyUrlError)?;
        Ok(Self { secure, host, port, login: login.map(basic).transpose()? })
    }

    /// The proxy's own host and port.
    #[must_use]
    pub fn address(&self) -> EgressTarget<'_> {
        EgressTarget { secure: self.secure, host: &self.host, port: self.port }
    }

    /// Prepares a new connection to the proxy for `to`. A TLS target gets a tunnel. For a plain one, each request must pass
    /// [`Self::forward`], because proxies refuse tunnels to most ports.
    ///
    /// # Errors
    /// A [`ProxyFailure`].
    pub async fn enter(&self, socket: impl Duplex + 'static, to: EgressTarget<'_>) -> io::Result<Box<dyn Duplex>> {
        let mut stream: Box<dyn Duplex> = if self.secure {
            self.handshake(socket).await.map_err(|why| self.failure(format!("failed the TLS handshake: {why}")))?
        } else {
            Box::new(socket)
        };
        if to.secure {
            let status = self.ask_for_tunnel(&mut stream, to).await;
            let status = status.map_err(|why| self.failure(format!("gave no valid answer: {why}")))?;
            self.check_login(status)?;
            if !status.is_success() {
                return Err(self.failure(format!("did not open a tunnel to {to} ({status})")));
            }
        }
        Ok(stream)
    }

    /// Addresses a plain request, which has a path and a `Host`, to the proxy (RFC 9112, 3.2.2).
    pub fn forward<B>(&self, request: &mut Request<B>) {
        let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
        if let Some(url) = host.and_then(|host| format!("http://{host}{}", request.uri()).parse::<Uri>().ok()) {
            *request.uri_mut() = url;
        }
        request.headers_mut().extend(self.login.clone().map(|login| (PROXY_AUTHORIZATION, login)));
        // A caching proxy must not answer with what a tag meant earlier.
        request.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    }

    /// Recognises the answer by which the proxy refuses the login.
    ///
    /// # Errors
    /// A [`ProxyFailure`].
    pub fn check_login(&self, status: StatusCode) -> io::Result<()> {
        if status != StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Ok(());
        }
        Err(self.failure(match self.login {
            Some(_) => "refuses the login (407): check the name and the password, and that it takes Basic logins",
            None => "wants a login (407): put NAME:PASSWORD@ before the host in its URL",
        }))
    }

    /// The error for an unreachable proxy.
    pub fn unreachable(&self, why: impl fmt::Display) -> io::Error {
        self.failure(format!("can't be reached: {why}"))
    }

    /// The error for a connection through the proxy that took too long.
    #[must_use]
    pub fn late(&self) -> io::Error {
        self.failure("made no connection in time")
    }

    fn failure(&self, what: impl fmt::Display) -> io::Error {
        io::Error::other(ProxyFailure(format!("the proxy {self} {what}")))
    }

    /// Verifies the proxy by the system's CAs. The trust settings of a target don't apply, or an insecure one would expose the login.
    async fn handshake(&self, socket: impl Duplex + 'static) -> io::Result<Box<dyn Duplex>> {
        static CONFIG: OnceLock<Result<Arc<ClientConfig>, rustls::Error>> = OnceLock::new();
        let config = CONFIG.get_or_init(|| {
            let roots = crate::os::trusted_certificates::system_roots();
            let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
            Ok(Arc::new(
                builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth(),
            ))
        });
        let connector = TlsConnector::from(config.clone().map_err(io::Error::other)?);
        let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
        Ok(Box::new(connector.connect(name, socket).await?))
    }

    /// Sends `CONNECT` (RFC 9110, 9.3.6).
    async fn ask_for_tunnel(&self, stream: &mut Box<dyn Duplex>, to: EgressTarget<'_>) -> io::Result<StatusCode> {
        let login = self.login.as_ref().and_then(|login| login.to_str().ok());
        let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
        stream.write_all(format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{login}\r\n").as_bytes()).await?;
        stream.flush().await?;
        let mut head = Vec::new();
        // Byte by byte, because what follows the head belongs to the target.
        while !head.ends_with(b"\r\n\r\n") {
            if head.len() == MAX_HEAD {
                return Err(io::Error::other("its headers are too long"));
            }
            head.push(stream.read_u8().await?);
        }
        let status = head.strip_prefix(b"HTTP/").and_then(|rest| rest.split(u8::is_ascii_whitespace).nth(1));
        status.and_then(|status| StatusCode::from_bytes(status).ok()).ok_or_else(|| io::Error::other("it is not HTTP"))
    }
}

/// Encodes the `NAME:PASSWORD` of a URL as a header.
fn basic(login: &str) -> Result<HeaderValue, ProxyUrlError> {
    let mut pair: Vec<u8> = percent_encoding::percent_decode_str(login).collect();
    if !login.contains(':') {
        pair.push(b':');
    }
    let mut header =
        HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair))).map_err(|_| ProxyUrlError)?;
    header.set_sensitive(true);
    Ok(header)
}

impl fmt::Display for ProxyServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.secure { "https" } else { "http" }, self.address())
    }
}
