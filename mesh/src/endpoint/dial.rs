//! Dialling a peer: races its addresses, UDP first, and keeps the first connection that proves the peer's key. Owns the
//! attempts and closes the losers.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use std::{fmt, io};

use protocol::io::Sleep;
use quinn::ConnectionError;
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio_rustls::{TlsConnector, TlsStream};

use super::Inner;
use crate::certificate::ExpectedPeer;
use crate::hello::HelloError;
use crate::link::{CloseCode, Lane, Link, LinkContext, quic, tcp};

/// The maximum number of addresses tried for a peer.
pub const MAX_TRIED: usize = 8;

/// The delay before the next address is tried in parallel.
pub const STAGGER: Duration = Duration::from_millis(250);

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
        let mut tries: Vec<Try<'_>> = Vec::new();
        for (address, number) in addresses.iter().take(MAX_TRIED).zip(0_u32..) {
            match *address {
                PeerAddress::Quic(address) => {
                    let (turn, config) = (clock.sleep(STAGGER * number), by_quic.clone());
                    tries.push(Box::pin(async move {
                        turn.await;
                        let dialled =
                            inner.quic.connect_with(config, address, NAME).map_err(|_| HelloError::NotReached)?;
                        let connection = dialled.await.map_err(|error| not_reached(&error))?;
                        quic::link(connection, true, &inner.setting).ok_or(HelloError::NotProven)
                    }));
                }
                PeerAddress::Tcp(address) => {
                    for (way, rank) in inner.tcp_ways(address).zip(1_u32..) {
                        let (turn, tls) = (clock.sleep(TCP_AFTER * rank + STAGGER * number), by_tcp.clone());
                        tries.push(Box::pin(async move {
                            turn.await;
                            let stream = way.connect().await.map_err(|_| HelloError::NotReached)?;
                            let name = ServerName::try_from(NAME).map_err(|_| HelloError::NotReached)?;
                            let tls = tls.connect(name, stream).await.map_err(|error| not_proven(&error))?;
                            tcp::dialled(TlsStream::Client(tls), &inner.setting).await.ok_or(HelloError::NotProven)
                        }));
                    }
                }
            }
        }
        tokio::select! {
            reached = first(tries) => reached,
            () = late => Err(HelloError::NotReached),
        }
    }
}

type Try<'a> = Pin<Box<dyn Future<Output = Result<Link, HelloError>> + Send + 'a>>;

/// Returns the first attempt that succeeds, or the last error if none does.
async fn first(mut tries: Vec<Try<'_>>) -> Result<Link, HelloError> {
    let mut last = HelloError::NotReached;
    poll_fn(move |cx| {
        let mut won = None;
        tries.retain_mut(|one| match (&won, one.as_mut().poll(cx)) {
            (None, Poll::Ready(Ok(link))) => {
                won = Some(link);
                false
            }
            (Some(_), Poll::Ready(Ok(_))) => false,
            (_, Poll::Ready(Err(why))) => {
                // An answer from the wrong node is more informative than silence at other addresses.
                last = if last == HelloError::NotProven { last } else { why };
                false
            }
            (_, Poll::Pending) => true,
        });
        match won {
            Some(link) => Poll::Ready(Ok(link)),
            None if tries.is_empty() => Poll::Ready(Err(last)),
            None => Poll::Pending,
        }
    })
    .await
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
    match error.kind() == io::ErrorKind::InvalidData {
        true => HelloError::NotProven,
        false => HelloError::NotReached,
    }
}
