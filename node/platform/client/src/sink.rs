//! Connections to receivers of events: webhooks and syslog servers. State: the open connections of one receiver.
//!
//! Nothing that a receiver answers is kept, except its status and `Retry-After`. No redirect is followed.

use std::sync::Arc;
use std::time::Duration;

use base::egress::OutboundProxy;
use base::egress::cidr::{AddressBlock, is_open};
use base::os::{Network, SendQueue};
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Method, StatusCode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UdpSocket;

use crate::config::UpstreamConfig;
use crate::dial::{Dial, Stream, hostile, unreachable};
use crate::error::{Stage, UpstreamError, UpstreamViolation};
use crate::guard::Guards;
use crate::pool::{Question, Size};
use crate::target::{RemoteOrigin, RemoteUrl};
use crate::timeout::within;
use crate::{UpstreamClient, UpstreamIo};

/// The timeout for a receiver to respond, or to accept bytes.
const PATIENCE: Duration = Duration::from_secs(15);

/// The URL of a webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceiverUrl(RemoteUrl);

impl ReceiverUrl {
    /// Reads `http://HOST/PATH` or `https://HOST/PATH`, without a login.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        RemoteUrl::parse(text).map(Self)
    }

    /// Whether its host has addresses, and none that is public or in `allowed`.
    pub async fn is_closed(&self, allowed: &[AddressBlock], io: &UpstreamIo) -> bool {
        let found = addresses(&self.0.origin, io).await.unwrap_or_default();
        !found.is_empty() && !found.iter().any(|address| is_open(*address, allowed))
    }
}

/// Posts to one URL that a user chose. Only public addresses and the given networks are connected to.
#[derive(Debug)]
pub struct WebhookClient {
    client: UpstreamClient,
    url: RemoteUrl,
}

impl WebhookClient {
    /// A client for this URL. Nothing is connected to yet.
    ///
    /// # Errors
    /// [`UpstreamError::Terms`].
    pub async fn open(
        ReceiverUrl(url): ReceiverUrl,
        (allowed, insecure): (Vec<AddressBlock>, bool),
        through: Option<OutboundProxy>,
        io: UpstreamIo,
    ) -> Result<Self, UpstreamError> {
        let mut terms = UpstreamConfig::new(url.origin.clone());
        (terms.open, terms.trust.insecure, terms.certificate_opens_private) = (allowed, insecure, false);
        terms.patience.answer = PATIENCE;
        (terms.through, terms.private_is_direct) = (through, true);
        let scope = io.scope.clone();
        let client = scope.run_blocking("read certificates", move || UpstreamClient::new(terms, io)).await;
        Ok(Self { client: client.map_err(|lost| UpstreamError::Terms(lost.to_string()))??, url })
    }

    /// Posts a body. Returns the status, and the pause that the receiver asks for.
    ///
    /// # Errors
    /// [`UpstreamError`] if there is no answer.
    pub async fn post(&self, headers: HeaderMap, body: Bytes) -> Result<(StatusCode, Option<Duration>), UpstreamError> {
        let question = Question { method: Method::POST, headers, body, size: Size::Small };
        let answer = self.client.0.pool.ask(&self.url, &question).await?;
        let pause = answer.head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.trim().parse().ok());
        let status = answer.status();
        answer.leave().await;
        Ok((status, pause.map(Duration::from_secs)))
    }
}

async fn addresses(origin: &RemoteOrigin, io: &UpstreamIo) -> Result<Vec<std::net::IpAddr>, UpstreamError> {
    if let Some(address) = origin.address() {
        return Ok(vec![address]);
    }
    let found = within(&*io.clock, origin, Stage::Connect, PATIENCE, io.network.resolve(origin.host())).await?;
    found.map_err(|error| unreachable(origin, error))
}

enum Carrier {
    Stream(Box<dyn Stream>),
    Datagrams(UdpSocket),
}

/// A one-way connection to a server that a system administrator named. It may be in a private network; link-local and
/// metadata addresses stay closed.
pub struct LogConnection {
    carrier: Carrier,
    queue: Arc<SendQueue>,
    origin: RemoteOrigin,
    io: UpstreamIo,
}

impl std::fmt::Debug for LogConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LogConnection({})", self.origin.with_port())
    }
}

impl LogConnection {
    /// Connects by UDP, or else by TCP, with TLS if the origin is secure.
    pub async fn open(origin: RemoteOrigin, is_udp: bool, io: UpstreamIo) -> Result<Self, UpstreamError> {
        let queue = Arc::new(SendQueue::watching(Arc::clone(&io.network)));
        let carrier = if is_udp {
            let found = addresses(&origin, &io).await?;
            let first = *found.first().ok_or_else(|| unreachable(&origin, std::io::ErrorKind::NotFound.into()))?;
            if !is_open(first, &AddressBlock::PRIVATE) {
                return Err(hostile(&origin, UpstreamViolation::Address(first)));
            }
            let socket = base::os::datagrams_to((first, origin.port()).into()).await;
            Carrier::Datagrams(socket.map_err(|error| unreachable(&origin, error))?)
        } else {
            let mut terms = UpstreamConfig::new(origin.clone());
            terms.open.extend(AddressBlock::PRIVATE);
            let (network, clock) = (Arc::clone(&queue) as Arc<dyn Network>, Arc::clone(&io.clock));
            let dial = move || Dial::new(&terms, network, clock, Guards::default());
            let dial = io.scope.run_blocking("read certificates", dial).await;
            Carrier::Stream(dial.map_err(|lost| UpstreamError::Terms(lost.to_string()))??.connect(&origin).await?)
        };
        Ok(Self { carrier, queue, origin, io })
    }

    /// Sends one message.
    pub async fn send(&mut self, message: &[u8]) -> Result<(), UpstreamError> {
        let Self { carrier, origin, io, .. } = self;
        let sending = async {
            match carrier {
                Carrier::Stream(stream) => stream.write_all(message).await.and(stream.flush().await),
                Carrier::Datagrams(socket) => {
                    let sent = socket.send(message).await?;
                    socket.peer_addr().map(|to| metering::Meter::server(to.ip()).datagrams(1, sent))
                }
            }
        };
        let sent = within(&*io.clock, origin, Stage::Body, PATIENCE, Box::pin(sending)).await?;
        sent.map_err(|error| unreachable(origin, error))
    }

    /// Waits until the server's machine has acknowledged all bytes, polling at this interval. A connection over a dead
    /// link stays open for minutes.
    ///
    /// # Errors
    /// [`UpstreamError`] if the connection ends, or nothing is acknowledged for a long time.
    pub async fn acknowledged(&mut self, interval: Duration) -> Result<(), UpstreamError> {
        let (mut least, mut progress) = (u64::MAX, self.io.clock.monotonic());
        loop {
            let queue = Arc::clone(&self.queue);
            let left = self.io.scope.run_blocking("read a send queue", move || queue.unacknowledged()).await;
            let now = self.io.clock.monotonic();
            match left.ok().flatten() {
                Some(0) => return Ok(()),
                Some(left) if left < least => (least, progress) = (left, now),
                _ if now > progress + PATIENCE => {
                    return Err(unreachable(&self.origin, std::io::ErrorKind::TimedOut.into()));
                }
                _ => {}
            }
            self.stays_open(interval).await?;
        }
    }

    /// Waits for this time, in which a server that does not take the messages would close the connection.
    ///
    /// # Errors
    /// [`UpstreamError`] if the server closes or refuses the connection meanwhile.
    pub async fn stays_open(&mut self, time: Duration) -> Result<(), UpstreamError> {
        let Self { carrier, origin, io, .. } = self;
        let closed = async {
            let mut ignored = [0; 256];
            loop {
                let read = match carrier {
                    Carrier::Stream(stream) => stream.read(&mut ignored).await,
                    Carrier::Datagrams(socket) => socket.recv(&mut ignored).await.map(|_| 1),
                };
                match read {
                    Ok(0) => return std::io::ErrorKind::ConnectionAborted.into(),
                    Ok(_) => base::workers::yield_now().await,
                    Err(error) => return error,
                }
            }
        };
        io.clock.within(time, closed).await.map_or(Ok(()), |error| Err(unreachable(origin, error)))
    }
}
