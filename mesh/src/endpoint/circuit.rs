//! Blob links through a relay's circuit. TLS and the hello run end to end, so the relay sees only ciphertext, and the
//! endpoint's caps and revocation apply as to any other link.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{AsyncRead, AsyncWrite};
use protocol::identity::NodeKey;
use rustls_pki_types::ServerName;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};
use tokio_util::compat::{Compat, FuturesAsyncReadCompatExt};

use super::dial::NAME;
use super::{Endpoint, Inner};
use crate::certificate::ExpectedPeer;
use crate::hello::{AdmittedPeer, HELLO_TIME, HelloError};
use crate::link::{Lane, LinkContext, LinkTransport, tcp};

/// Bytes in flight on one stream of a circuit.
const STREAM_WINDOW: u32 = 1024 * 1024;

/// The wait for an answer to a ping, which may queue behind a full window. A circuit ends sooner with either of its links.
const IDLE: Duration = Duration::from_secs(120);

/// A byte stream to another site through one relay or several.
pub(crate) struct Circuit {
    pub(crate) stream: Box<dyn CircuitStream>,
    /// Bytes in flight. They may wait at a relay, within the window of the control link that brought them.
    pub(crate) window: u32,
}

pub(crate) trait CircuitStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> CircuitStream for T {}

impl tcp::ByteStream for Compat<Box<dyn CircuitStream>> {
    const TRANSPORT: LinkTransport = LinkTransport::Relay;

    fn remote(&self) -> Option<SocketAddr> {
        None
    }
}

impl Inner {
    fn circuit_context(&self, window: u32) -> LinkContext {
        let mut context = self.setting.clone();
        let limits = &mut context.limits;
        limits.window = limits.window.min(window);
        limits.stream_window = limits.stream_window.min(STREAM_WINDOW);
        limits.idle = IDLE;
        context
    }
}

impl Endpoint {
    /// Establishes a blob link over a circuit that this site opened. Takes [`HELLO_TIME`] at most.
    pub(crate) async fn dial_circuit(&self, peer: NodeKey, circuit: Circuit) -> Result<AdmittedPeer, HelloError> {
        let inner = &self.inner;
        let mut late = inner.setting.clock.sleep(HELLO_TIME);
        let proving = Box::pin(async {
            let config = inner.tls.client(ExpectedPeer::Node(peer), Lane::Blob.alpn()).ok()?;
            let name = ServerName::try_from(NAME).ok()?;
            let tls = TlsConnector::from(Arc::new(config)).connect(name, circuit.stream.compat()).await.ok()?;
            tcp::dialled(TlsStream::Client(tls), &inner.circuit_context(circuit.window)).await
        });
        let link = tokio::select! {
            link = proving => link.ok_or(HelloError::NotProven)?,
            () = &mut late => return Err(HelloError::NotReached),
        };
        let met = inner.host.greet(link, late).await?;
        inner.keep(&met.link, None);
        Ok(met)
    }

    /// Accepts a circuit that a peer opened. It counts towards the quota of the relay's address.
    pub(crate) fn accept_circuit(&self, relay: SocketAddr, circuit: Circuit) {
        let inner = Arc::clone(&self.inner);
        let clock = &inner.setting.clock;
        let mut late = clock.sleep(HELLO_TIME);
        let Ok(place) = inner.places.arrive(relay.ip(), true, clock.monotonic()) else { return };
        self.inner.tasks.spawn("arrival through a circuit", async move {
            let proving = async {
                let config = inner.tls.server(&[Lane::Blob.alpn()]).ok()?;
                let tls = TlsAcceptor::from(Arc::new(config)).accept(circuit.stream.compat()).await.ok()?;
                tcp::accepted(TlsStream::Server(tls), &inner.circuit_context(circuit.window)).await
            };
            let link = tokio::select! {
                link = proving => link,
                () = &mut late => return,
            };
            if let Some(link) = link {
                inner.receive(link, relay, place, late).await;
            }
        });
    }
}
