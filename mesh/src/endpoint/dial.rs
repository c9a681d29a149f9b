//! Dialling a peer: races its addresses, UDP first, and keeps the first connection that proves the peer's key. Owns the
//! attempts and closes the losers.

use std::net::SocketAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fmt, io};

use dialler::{Race, STAGGER};
use protocol::io::Sleep;
use quinn::ConnectionError;
use rustls::CertificateError;
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio_rustls::{TlsConnector, TlsStream};

use super::Inner;
use crate::certificate::ExpectedPeer;
use crate::hello::HelloError;
use crate::link::{CloseCode, Lane, Link, LinkContext, quic, tcp};

/// The shortest time between two warnings about a foreign certificate.
const WARN_EVERY: Duration = Duration::from_secs(600);

/// The head start of UDP before TCP is tried in parallel.
pub const TCP_AFTER: Duration = Duration::from_secs(1);

/// The server name passed to TLS; it is never sent.
pub(super) const NAME: &str = "portolan";

/// An address of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum PeerAddress {
    /// QUIC, at this UDP address.
    Quic(SocketAddr),
    /// HTTP/2 over TLS, at this TCP address.
    Tcp(SocketAddr),
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Quic(address) => write!(f, "quic:{address}"),
            Self::Tcp(address) => write!(f, "tcp:{address}"),
        }
    }
}

/// The text is not a valid peer address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a peer address must be quic:IP:PORT or tcp:IP:PORT")]
pub struct PeerAddressError;

impl FromStr for PeerAddress {
    type Err = PeerAddressError;

    fn from_str(text: &str) -> Result<Self, PeerAddressError> {
        let (by, address) = text.split_once(':').ok_or(PeerAddressError)?;
        let address = address.parse().map_err(|_| PeerAddressError)?;
        match by {
            "quic" => Ok(Self::Quic(address)),
            "tcp" => Ok(Self::Tcp(address)),
            _ => Err(PeerAddressError),
        }
    }
}

impl Inner {
    /// Connects to a peer. The link's key is proven, but the peer is not yet admitted.
    pub(super) async fn reach(
        &self,
        whom: ExpectedPeer,
        addresses: &[PeerAddress],
        lane: Lane,
        late: &mut Sleep,
    ) -> Result<Link, HelloError> {
        let inner = self;
        let LinkContext { limits, guards, clock, .. } = &inner.setting;
        let by_quic = quic::client(&inner.tls, whom, lane, limits, *guards).map_err(|_| HelloError::NotProven)?;
        let by_tcp = inner.tls.client(whom, lane.alpn()).map_err(|_| HelloError::NotProven)?;
        let by_tcp = TlsConnector::from(Arc::new(by_tcp));
        let mut race = Race::new(&**clock);
        let addresses =
            dialler::interleave(addresses.to_vec(), |(PeerAddress::Quic(at) | PeerAddress::Tcp(at))| at.is_ipv6());
        for (address, number) in addresses.into_iter().zip(0_u32..) {
            match address {
                PeerAddress::Quic(address) => {
                    let config = by_quic.clone();
                    race.add_after(STAGGER * number, async move {
                        let dialled =
                            inner.quic.connect_with(config, address, NAME).map_err(|_| HelloError::NotReached)?;
                        let connection = dialled.await.map_err(|error| not_reached(&error))?;
                        quic::link(connection, true, &inner.setting).ok_or(HelloError::NotProven)
                    });
                }
                PeerAddress::Tcp(address) => {
                    for (way, rank) in inner.tcp_ways(address).zip(1_u32..) {
                        let (turn, tls) = (clock.sleep(TCP_AFTER * rank + STAGGER * number), by_tcp.clone());
                        // It waits by itself, so that a failure elsewhere does not shorten the head start of UDP.
                        race.add_after(Duration::ZERO, async move {
                            turn.await;
                            let stream = way.connect().await.map_err(|_| HelloError::NotReached)?;
                            let name = ServerName::try_from(NAME).map_err(|_| HelloError::NotReached)?;
                            let tls = tls.connect(name, stream).await.map_err(|error| not_proven(&error))?;
                            tcp::dialled(TlsStream::Client(tls), &inner.setting).await.ok_or(HelloError::NotProven)
                        });
                    }
                }
            }
        }
        race.run(late).await.map_err(|errors| {
            let error = errors.into_iter().max_by_key(error_rank).unwrap_or(HelloError::NotReached);
            let now = clock.monotonic().as_secs();
            if error == HelloError::ForeignCertificate && now >= self.next_warning.load(Ordering::Relaxed) {
                self.next_warning.store(now + WARN_EVERY.as_secs(), Ordering::Relaxed);
                tracing::warn!(%error, "another site was not reached");
            }
            error
        })
    }
}

/// Any response says more than silence at other addresses, and a certificate says most.
fn error_rank(error: &HelloError) -> impl Ord + use<> {
    (*error == HelloError::ForeignCertificate, error.is_handshake(), *error != HelloError::NotReached)
}

fn not_reached(error: &ConnectionError) -> HelloError {
    // 0x100 to 0x1ff are alerts of TLS (RFC 9001, 4.8).
    let alert = |code: u64| if (0x100..0x200).contains(&code) { HelloError::NotProven } else { HelloError::NotReached };
    match error {
        ConnectionError::TransportError(error) => alert(error.code.into()),
        ConnectionError::ConnectionClosed(close) => alert(close.error_code.into()),
        ConnectionError::ApplicationClosed(close) => u32::try_from(close.error_code.into_inner())
            .map_or(HelloError::NotReached, |code| HelloError::RefusedByPeer(CloseCode(code))),
        ConnectionError::VersionMismatch
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted => HelloError::NotReached,
    }
}

/// Classifies an I/O error; rustls reports its failures as the cause of one.
fn not_proven(error: &io::Error) -> HelloError {
    match error.get_ref().and_then(|cause| cause.downcast_ref()) {
        // The certificate of another node is sound, but for the wrong name.
        Some(rustls::Error::InvalidCertificate(why)) if *why != CertificateError::NotValidForName => {
            HelloError::ForeignCertificate
        }
        _ if error.kind() == io::ErrorKind::InvalidData => HelloError::NotProven,
        _ => HelloError::NotReached,
    }
}
