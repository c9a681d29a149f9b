//! Connections to upstreams, and to where they redirect: a name is resolved, its addresses are looked at, and one of those
//! very addresses is connected to; through a proxy where there is one. State: none but the configuration.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use protocol::seam::Clock;
use rustls::ClientConfig;
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::block::{AddressBlock, is_open};
use super::error::{Stage, UpstreamError, UpstreamViolation};
use super::guard::{Guard, Guards};
use super::place::RemoteOrigin;
use super::terms::{OutboundProxy, UpstreamTerms, UpstreamTimeouts};
use super::within::within;
use ground::world::Network;

/// Addresses of one name that are tried.
const MAX_ADDRESSES: usize = 4;
/// Most bytes of a proxy's answer to `CONNECT`.
const MAX_CONNECT: usize = 8192;

/// Bytes both ways, whatever carries them.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens connections under the terms of one upstream.
pub(super) struct Dial {
    network: Arc<dyn Network>,
    clock: Arc<dyn Clock>,
    tls: TlsConnector,
    open: Vec<AddressBlock>,
    /// The upstream's own origin, when a certificate has to prove it. It may be in a private network: a name that is turned to
    /// another machine there fails the handshake, and no request is sent.
    proven: Option<RemoteOrigin>,
    through: Option<OutboundProxy>,
    patience: UpstreamTimeouts,
    guards: Guards,
}

impl Dial {
    pub(super) fn new(
        terms: &UpstreamTerms,
        network: Arc<dyn Network>,
        clock: Arc<dyn Clock>,
        guards: Guards,
    ) -> Result<Self, UpstreamError> {
        let tls: ClientConfig = super::tls::config(&terms.trust, Arc::clone(&clock)).map_err(UpstreamError::Terms)?;
        Ok(Self {
            network,
            clock,
            tls: TlsConnector::from(Arc::new(tls)),
            open: terms.open.clone(),
            proven: (terms.certificate_opens_private && terms.origin.is_secure() && !terms.trust.insecure)
                .then(|| terms.origin.clone()),
            through: terms.through.clone(),
            patience: terms.patience,
            guards,
        })
    }

    /// A connection to this origin, TLS included.
    pub(super) async fn connect(&self, to: &RemoteOrigin) -> Result<Box<dyn Stream>, UpstreamError> {
        let limit = self.patience.connect;
        within(&*self.clock, to, Stage::Connect, limit, Box::pin(self.reach(to))).await?
    }

    async fn reach(&self, to: &RemoteOrigin) -> Result<Box<dyn Stream>, UpstreamError> {
        let stream: Box<dyn Stream> = match self.through.as_ref().filter(|proxy| !is_excepted(to, &proxy.except)) {
            Some(proxy) => self.tunnel(to, proxy).await?,
            None if self.proven.as_ref() == Some(to) => {
                Box::new(self.socket(to, &[&self.open[..], &AddressBlock::PRIVATE[..]].concat()).await?)
            }
            None => Box::new(self.socket(to, &self.open).await?),
        };
        if to.is_secure() { self.secured(to, stream).await } else { Ok(stream) }
    }

    async fn secured(&self, to: &RemoteOrigin, stream: Box<dyn Stream>) -> Result<Box<dyn Stream>, UpstreamError> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidInput, error);
        let name = ServerName::try_from(to.host().to_owned()).map_err(|error| unreachable(to, invalid(error)))?;
        let secured = self.tls.connect(name, stream).await.map_err(|error| {
            // A connection that broke is no proof of anything.
            if error.get_ref().is_some_and(<dyn std::error::Error + Send + Sync>::is::<rustls::Error>) {
                UpstreamError::Tls { host: to.host().into(), source: Arc::new(error) }
            } else {
                unreachable(to, error)
            }
        })?;
        Ok(Box::new(secured))
    }

    /// Connects to one of the addresses of a name that may be connected to.
    async fn socket(&self, to: &RemoteOrigin, open: &[AddressBlock]) -> Result<TcpStream, UpstreamError> {
        let found = match to.address() {
            Some(address) => vec![address],
            None => self.network.resolve(to.host()).await.map_err(|error| unreachable(to, error))?,
        };
        let allowed = |address: &&IpAddr| !self.guards.has(Guard::Address) || is_open(**address, open);
        let addresses: Vec<IpAddr> = found.iter().filter(allowed).take(MAX_ADDRESSES).copied().collect();
        if let (true, Some(closed)) = (addresses.is_empty(), found.first()) {
            return Err(hostile(to, UpstreamViolation::Address(*closed)));
        }
        // One that swallows everything must not use up the time of those behind it.
        let share = self.patience.connect / u32::try_from(addresses.len() + 1).unwrap_or(1);
        let mut last = unreachable(to, io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        for address in addresses {
            let connecting = self.network.connect(SocketAddr::new(address, to.port()));
            match within(&*self.clock, to, Stage::Connect, share, connecting).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(error)) => last = unreachable(to, error),
                Err(late) => last = late,
            }
        }
        Err(last)
    }

    /// A way through a proxy, which resolves the name itself. An address is looked at all the same.
    async fn tunnel(&self, to: &RemoteOrigin, proxy: &OutboundProxy) -> Result<Box<dyn Stream>, UpstreamError> {
        if let Some(address) = to.address()
            && self.guards.has(Guard::Address)
            && !is_open(address, &self.open)
        {
            return Err(hostile(to, UpstreamViolation::Address(address)));
        }
        // The proxy is the operator's own, wherever it stands.
        let everywhere = [IpAddr::from([0; 4]), IpAddr::from([0; 16])].map(AddressBlock::all);
        let mut stream: Box<dyn Stream> = Box::new(self.socket(&proxy.origin, &everywhere).await?);
        if proxy.origin.is_secure() {
            stream = self.secured(&proxy.origin, stream).await?;
        }
        connect_through(&mut stream, to, proxy).await.map_err(|error| unreachable(&proxy.origin, error))?;
        Ok(stream)
    }
}

/// Asks a proxy for a way to `to` (RFC 9110 section 9.3.6).
async fn connect_through(stream: &mut Box<dyn Stream>, to: &RemoteOrigin, proxy: &OutboundProxy) -> io::Result<()> {
    let target = to.with_port();
    let login = proxy.login.as_ref().map_or_else(String::new, |(name, password)| {
        let pair = BASE64_STANDARD.encode(format!("{name}:{}", password.reveal()));
        format!("Proxy-Authorization: Basic {pair}\r\n")
    });
    stream.write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n").as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    // Byte by byte: what follows the head belongs to the upstream.
    while !answer.ends_with(b"\r\n\r\n") {
        if answer.len() == MAX_CONNECT {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the proxy's response headers are too long"));
        }
        answer.push(stream.read_u8().await?);
    }
    let head = String::from_utf8_lossy(&answer);
    let status = head.lines().next().unwrap_or_default().split(' ').nth(1).unwrap_or_default();
    if status.len() == 3 && status.starts_with('2') {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::PermissionDenied,
        format!("the proxy refuses to connect to {target} ({status:?})"),
    ))
}

/// Whether a host is reached without the proxy.
fn is_excepted(to: &RemoteOrigin, except: &[String]) -> bool {
    except.iter().map(|entry| entry.trim().to_ascii_lowercase()).any(|entry| {
        let name = entry.trim_start_matches('*').trim_start_matches('.');
        let below = |host: &str| host.strip_suffix(name).is_some_and(|front| front.is_empty() || front.ends_with('.'));
        match to.address() {
            _ if entry == "*" => true,
            Some(address) => entry.parse::<AddressBlock>().is_ok_and(|block| block.contains(address)),
            None => !name.is_empty() && below(to.host()),
        }
    })
}

pub(super) fn unreachable(to: &RemoteOrigin, error: io::Error) -> UpstreamError {
    UpstreamError::Unreachable { host: to.host().into(), source: Arc::new(error) }
}

pub(super) fn hostile(at: &RemoteOrigin, fault: UpstreamViolation) -> UpstreamError {
    UpstreamError::Hostile { host: at.host().into(), fault }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn some_hosts_are_reached_without_the_proxy() {
        let except = |host: &str, list: &[&str]| {
            is_excepted(&host.parse().unwrap(), &list.iter().map(|&entry| entry.to_owned()).collect::<Vec<_>>())
        };
        assert!(except("registry.test", &["registry.test"]) && except("a.registry.test", &["registry.test"]));
        assert!(except("a.test", &[".test"]) && except("a.test", &["*.TEST"]) && except("a.test", &["x", "*"]));
        assert!(except("10.1.1.1", &["10.0.0.0/8"]) && except("http://[::1]", &["::1"]));
        assert!(!except("myregistry.test", &["registry.test"]) && !except("10.1.1.1", &["1.1"]) && !except("a", &[""]));
    }
}
