//! Connections to upstreams and their redirect targets. A name is resolved, its addresses are checked, and the
//! connection goes to one of those same addresses, or through a proxy if there is one. State: only the configuration.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use base::egress::cidr::{AddressBlock, is_open};
use base::egress::{EgressTarget, ProxyServer};
use base::os::{Network, socket_addresses};
use metering::{CountedStream, Meter};
use protocol::io::Clock;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::config::UpstreamConfig;
use crate::connection::Connection;
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::guard::{Guard, Guards};
use crate::target::RemoteOrigin;
use crate::timeout::within;

pub(super) use base::egress::Duplex as Stream;

/// The wait for the addresses of a proxied name. It is short, because resolvers behind a proxy often ignore public names.
const CHECK_LOOKUP: Duration = Duration::from_secs(1);
/// The same wait where private hosts bypass the proxy, and so depend on the answer.
const ROUTE_LOOKUP: Duration = Duration::from_secs(5);

/// Opens connections with the configuration of one upstream.
pub(super) struct Dial {
    network: Arc<dyn Network>,
    clock: Arc<dyn Clock>,
    tls: TlsConnector,
    terms: UpstreamConfig,
    guards: Guards,
}

impl Dial {
    pub(super) fn new(
        terms: &UpstreamConfig,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        guards: Guards,
    ) -> Result<Self, UpstreamError> {
        let tls: ClientConfig = crate::tls::config(&terms.trust, Arc::clone(&clock)).map_err(UpstreamError::Terms)?;
        Ok(Self { network, clock, tls: TlsConnector::from(Arc::new(tls)), terms: terms.clone(), guards })
    }

    /// An HTTP connection to this origin, through the proxy if one applies.
    #[base::boxed]
    pub(super) async fn open(&self, to: &RemoteOrigin) -> Result<Connection, UpstreamError> {
        let proxy = self.terms.proxy_for(to, &*self.network, &*self.clock).await;
        let stream = match proxy {
            None => self.connect(to).await?,
            Some(proxy) => {
                let entering = Box::pin(self.enter(proxy, to));
                let entered = within(&*self.clock, to, Stage::Connect, self.terms.patience.connect, entering).await;
                entered.map_err(|_| unreachable(to, proxy.late()))??
            }
        };
        let forwarder = proxy.filter(|_| !to.is_secure()).cloned();
        let opened = Connection::open(stream, forwarder, self.guards).await;
        opened.map_err(|error| UpstreamError::Broken { host: to.host().into(), source: Arc::new(error) })
    }

    /// A direct connection to this origin, TLS included.
    pub(super) async fn connect(&self, to: &RemoteOrigin) -> Result<Box<dyn Stream>, UpstreamError> {
        let open = self.terms.networks_for(to);
        let is_allowed = |address| !self.guards.has(Guard::Address) || is_open(address, &open);
        let reaching = async {
            let socket = self.socket(to, to.target(), Meter::server, is_allowed).await?;
            self.secured(to, Box::new(socket)).await
        };
        within(&*self.clock, to, Stage::Connect, self.terms.patience.connect, Box::pin(reaching)).await?
    }

    async fn enter(&self, proxy: &ProxyServer, to: &RemoteOrigin) -> Result<Box<dyn Stream>, UpstreamError> {
        // The operator named the proxy, so it may have any address.
        let socket = self.socket(to, proxy.address(), Meter::proxied, |_| true).await.map_err(|error| {
            unreachable(
                to,
                std::error::Error::source(&error).map_or_else(|| proxy.late(), |why| proxy.unreachable(why)),
            )
        })?;
        self.secured(to, proxy.enter(socket, to.target()).await.map_err(|error| unreachable(to, error))?).await
    }

    /// Adds TLS if the origin has it.
    async fn secured(&self, to: &RemoteOrigin, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>, UpstreamError> {
        if !to.is_secure() {
            return Ok(stream);
        }
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidInput, error);
        let name = ServerName::try_from(to.host().to_owned()).map_err(|error| unreachable(to, invalid(error)))?;
        let secured = self.tls.connect(name, stream).await.map_err(|error| {
            // A broken connection does not indicate a TLS problem.
            if error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<rustls::Error>) {
                UpstreamError::Tls { host: to.host().into(), source: Arc::new(error) }
            } else {
                unreachable(to, error)
            }
        })?;
        Ok(Box::new(secured))
    }

    /// Connects to one of the allowed addresses of `at`, on the way to `to`.
    async fn socket(
        &self,
        to: &RemoteOrigin,
        at: EgressTarget<'_>,
        meter: fn(IpAddr) -> Meter,
        is_allowed: impl Fn(IpAddr) -> bool,
    ) -> Result<CountedStream<TcpStream>, UpstreamError> {
        let found = socket_addresses(&*self.network, at.host, at.port).await.map_err(|error| unreachable(to, error))?;
        let (allowed, closed): (Vec<_>, Vec<_>) = found.into_iter().partition(|address| is_allowed(address.ip()));
        if let ([], [first, ..]) = (&*allowed, &*closed) {
            return Err(hostile(to, UpstreamViolation::Address(first.ip())));
        }
        let connecting = dialler::connect(&*self.clock, allowed, |address| async move {
            Ok(CountedStream::new(self.network.connect(address).await?, meter(address.ip())))
        });
        // The other half is for the lookup and TLS.
        let limit = self.terms.patience.connect / 2;
        within(&*self.clock, to, Stage::Connect, limit, connecting).await?.map_err(|error| unreachable(to, error))
    }
}

impl UpstreamConfig {
    /// Returns the proxy for an origin. A host with a blocked address gets none, so the check of direct connections
    /// applies to it.
    pub async fn proxy_for(&self, to: &RemoteOrigin, network: &dyn Network, clock: &dyn Clock) -> Option<&ProxyServer> {
        let proxy = self.through.as_ref()?;
        let (networks, limit) =
            if self.private_is_direct { (Vec::new(), ROUTE_LOOKUP) } else { (self.networks_for(to), CHECK_LOOKUP) };
        let lookup = async {
            let found = within(clock, to, Stage::Connect, limit, network.resolve(to.host())).await;
            found.ok().and_then(Result::ok).unwrap_or_default()
        };
        proxy.checked_server_for(to.target(), &networks, lookup).await
    }

    /// The networks beside the public ones in which an origin may be. The upstream's own may be in any private one if a
    /// certificate has to prove it: a name that is turned to another machine fails the handshake, and no request is sent.
    fn networks_for(&self, to: &RemoteOrigin) -> Vec<AddressBlock> {
        let is_proven = self.certificate_opens_private && *to == self.origin && to.is_secure() && !self.trust.insecure;
        self.open.iter().copied().chain(AddressBlock::PRIVATE.into_iter().filter(|_| is_proven)).collect()
    }
}

impl RemoteOrigin {
    /// This origin, for the rules about proxies.
    #[must_use]
    pub fn target(&self) -> EgressTarget<'_> {
        EgressTarget { secure: self.is_secure(), host: self.host(), port: self.port() }
    }
}

pub(super) fn unreachable(to: &RemoteOrigin, error: io::Error) -> UpstreamError {
    UpstreamError::Unreachable { host: to.host().into(), source: Arc::new(error) }
}

pub(super) fn hostile(at: &RemoteOrigin, fault: UpstreamViolation) -> UpstreamError {
    UpstreamError::Hostile { host: at.host().into(), fault }
}
