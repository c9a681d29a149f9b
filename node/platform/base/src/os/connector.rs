//! The one way to a server: resolve its name, check the addresses, dial, pass the proxy, and add TLS.
//!
//! A connection goes to one of the addresses that were checked, so a second lookup can't lead it elsewhere.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use metering::{CountedStream, Meter};
use protocol::io::Clock;
use rustls::client::WantsClientCert;
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::relaxed_verifier::RelaxedVerifier;
use super::trusted_certificates::believing;
use super::{Network, socket_addresses};
use crate::egress::{Duplex, EgressTarget, ProxyServer};

/// The route to a server.
#[derive(Clone, Copy)]
pub enum Route<'a> {
    /// To one of the server's addresses that pass this filter.
    Direct(&'a (dyn Fn(IpAddr) -> bool + Sync)),
    /// Through a proxy. The operator named it, so it may have any address.
    Proxy(&'a ProxyServer),
}

/// The reason that there is no connection.
#[derive(Debug)]
pub enum ConnectError {
    /// The lookup, the connection or the proxy failed.
    Unreachable(io::Error),
    /// The filter refused all addresses, of which this is the first.
    Filtered(IpAddr),
    /// The server did not answer within this time.
    Late(Duration),
    /// The TLS handshake failed.
    Handshake(io::Error),
}

/// Opens connections.
pub struct Connector<'a> {
    /// The network.
    pub network: &'a dyn Network,
    /// The clock of the timeouts.
    pub clock: &'a dyn Clock,
    /// The settings for TLS; `None` leaves the connection plain.
    pub tls: Option<&'a TlsConnector>,
    /// The limit of all steps together.
    pub timeout: Duration,
    /// The limit of the TCP handshake alone.
    pub tcp_timeout: Duration,
}

impl Connector<'_> {
    /// Connects to a server.
    ///
    /// # Errors
    /// [`ConnectError`]. A proxy that fails or is silent makes the server unreachable, with a cause that names the proxy.
    pub async fn connect(&self, to: EgressTarget<'_>, route: Route<'_>) -> Result<Box<dyn Duplex>, ConnectError> {
        let steps = Box::pin(async {
            let stream = match route {
                Route::Direct(filter) => self.directly(to, filter).await?,
                Route::Proxy(proxy) => self.through(proxy, to).await.map_err(ConnectError::Unreachable)?,
            };
            self.secure(to, stream).await
        });
        self.clock.within(self.timeout, steps).await.ok_or_else(|| match route {
            Route::Direct(_) => ConnectError::Late(self.timeout),
            Route::Proxy(proxy) => ConnectError::Unreachable(proxy.late()),
        })?
    }

    async fn directly(
        &self,
        to: EgressTarget<'_>,
        filter: &(dyn Fn(IpAddr) -> bool + Sync),
    ) -> Result<Box<dyn Duplex>, ConnectError> {
        let found = socket_addresses(self.network, to.host, to.port).await.map_err(ConnectError::Unreachable)?;
        let (allowed, refused): (Vec<_>, Vec<_>) = found.into_iter().partition(|address| filter(address.ip()));
        if let ([], [first, ..]) = (&*allowed, &*refused) {
            return Err(ConnectError::Filtered(first.ip()));
        }
        let socket = self.dial(allowed, Meter::server).await.ok_or(ConnectError::Late(self.tcp_timeout))?;
        Ok(Box::new(socket.map_err(ConnectError::Unreachable)?))
    }

    async fn through(&self, proxy: &ProxyServer, to: EgressTarget<'_>) -> io::Result<Box<dyn Duplex>> {
        let EgressTarget { host, port, .. } = proxy.address();
        let addresses = socket_addresses(self.network, host, port).await.map_err(|why| proxy.unreachable(why))?;
        let socket = self.dial(addresses, Meter::proxied).await.ok_or_else(|| proxy.late())?;
        proxy.enter(socket.map_err(|why| proxy.unreachable(why))?, to).await
    }

    /// Connects to the address that accepts first; `None` if none answers in time.
    async fn dial(
        &self,
        addresses: Vec<SocketAddr>,
        meter: fn(IpAddr) -> Meter,
    ) -> Option<io::Result<CountedStream<TcpStream>>> {
        let race = dialler::connect(self.clock, addresses, |address| async move {
            Ok(CountedStream::new(self.network.connect(address).await?, meter(address.ip())))
        });
        self.clock.within(self.tcp_timeout, race).await
    }

    async fn secure(&self, to: EgressTarget<'_>, stream: Box<dyn Duplex>) -> Result<Box<dyn Duplex>, ConnectError> {
        let Some(tls) = self.tls else { return Ok(stream) };
        let invalid = |error| ConnectError::Handshake(io::Error::new(io::ErrorKind::InvalidInput, error));
        let name = ServerName::try_from(to.host.to_owned()).map_err(invalid)?;
        Ok(Box::new(tls.connect(name, stream).await.map_err(ConnectError::Handshake)?))
    }
}

/// The servers that a TLS client accepts.
#[derive(Debug)]
pub enum TrustedServers {
    /// Any server, without a check.
    Any,
    /// A server that one of these roots has signed.
    SignedBy(Arc<RootCertStore>),
    /// A server that one of these roots or certificates has signed, or that presents one of the certificates.
    Configured(RootCertStore, Vec<CertificateDer<'static>>),
}

impl TrustedServers {
    /// Begins the TLS settings of a client that checks the dates of certificates against `time`.
    ///
    /// # Errors
    /// A message for the user if a certificate is unusable.
    pub fn tls_builder(
        self,
        time: Arc<dyn TimeProvider>,
    ) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_details(Arc::clone(&provider), time)
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        Ok(match self {
            Self::Any => {
                let algorithms = provider.signature_verification_algorithms;
                let verifier = RelaxedVerifier { issuer: None, checks_name: false, algorithms };
                builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
            }
            Self::SignedBy(roots) => builder.with_root_certificates(roots),
            Self::Configured(roots, given) => {
                builder.dangerous().with_custom_certificate_verifier(believing(roots, given, provider)?)
            }
        })
    }
}
