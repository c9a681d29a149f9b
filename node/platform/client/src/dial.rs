//! Connections to upstreams and their redirect targets. A name is resolved, its addresses are checked, and the
//! connection goes to one of those same addresses, or through a proxy if there is one. State: only the configuration.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::egress::cidr::{AddressBlock, is_open};
use base::egress::{EgressTarget, ProxyServer};
use base::os::Network;
use base::os::connector::{ConnectError, Connector, Route};
use protocol::io::Clock;
use rustls::ClientConfig;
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
            Some(proxy) => self.connect_by(to, Route::Proxy(proxy)).await?,
        };
        let forwarder = proxy.filter(|_| !to.is_secure()).cloned();
        let opened = Connection::open(stream, forwarder, self.guards).await;
        opened.map_err(|error| UpstreamError::Broken { host: to.host().into(), source: Arc::new(error) })
    }

    /// A direct connection to this origin, TLS included.
    pub(super) async fn connect(&self, to: &RemoteOrigin) -> Result<Box<dyn Stream>, UpstreamError> {
        let open = self.terms.networks_for(to);
        let is_allowed = |address| !self.guards.has(Guard::Address) || is_open(address, &open);
        self.connect_by(to, Route::Direct(&is_allowed)).await
    }

    async fn connect_by(&self, to: &RemoteOrigin, route: Route<'_>) -> Result<Box<dyn Stream>, UpstreamError> {
        let timeout = self.terms.patience.connect;
        let connector = Connector {
            network: &*self.network,
            clock: &*self.clock,
            tls: to.is_secure().then_some(&self.tls),
            timeout,
            // The other half is for the lookup and TLS.
            tcp_timeout: timeout / 2,
        };
        connector.connect(to.target(), route).await.map_err(|error| match error {
            ConnectError::Filtered(address) => hostile(to, UpstreamViolation::Address(address)),
            ConnectError::Late(limit) => UpstreamError::Late { host: to.host().into(), stage: Stage::Connect, limit },
            // A connection that broke during the handshake does not indicate a TLS problem.
            ConnectError::Handshake(cause) if cause.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) => {
                UpstreamError::Tls { host: to.host().into(), source: Arc::new(cause) }
            }
            ConnectError::Handshake(cause) | ConnectError::Unreachable(cause) => unreachable(to, cause),
        })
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
