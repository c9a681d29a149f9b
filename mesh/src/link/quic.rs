//! A link over QUIC: one bidirectional stream for each exchange. The connection is owned by the link.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quinn::crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig};
use quinn::{
    AckFrequencyConfig, ClientConfig, Connection, ConnectionError, EndpointConfig, IdleTimeout, MtuDiscoveryConfig,
    ServerConfig, TransportConfig, VarInt,
};
use rustls_pki_types::CertificateDer;

use super::congestion::{self, DelayWindow};
use super::meter::Totals;
use super::stream::{FromPeer, ToPeer};
use super::{
    CloseCode, Facts, Lane, Link, LinkContext, LinkEnd, LinkLimits, LinkTransport, Source, StreamError, Terms, plain,
};
use crate::certificate::{ExpectedPeer, PeerTls, proven};
use crate::guard::{Guard, Guards};

/// The largest datagram size that is probed. Above it, segmentation offload cannot batch several datagrams.
pub const MAX_DATAGRAM: u16 = 6500;

/// The peer acknowledges after this many packets or this time. Acknowledging every second packet takes 3 % of the way
/// back. At a site that forwards a blob, both directions then overflow, and the forwarding loses a fifth of its rate.
const PACKETS_PER_ACK: u32 = 10;
const ACK_DELAY: Duration = Duration::from_millis(5);

/// The maximum number of incoming connections that await our first reply.
pub const MAX_WAITING: usize = 256;

/// The bytes buffered for one such connection, and for all of them.
pub const WAITING_BYTES: (u64, u64) = (16 * 1024, 2 << 20);

/// The lifetime of a retry token.
pub const RETRY_TIME: Duration = Duration::from_secs(10);

pub(super) struct Carrier(Connection, Arc<congestion::Shared>);

impl Carrier {
    pub(super) async fn open(&self) -> Result<(ToPeer, FromPeer), StreamError> {
        let (send, recv) = self.0.open_bi().await.map_err(|error| StreamError::Ended(end_of(&error)))?;
        Ok((ToPeer::Quic(send), FromPeer::Quic(recv)))
    }

    /// The round trip and the totals, as quinn counts them.
    pub(super) fn carried(&self) -> (Option<Duration>, Totals) {
        let stats = self.0.stats();
        let (packets, lost) = (stats.path.sent_packets, stats.path.lost_packets);
        (Some(stats.path.rtt), Totals { sent: stats.udp_tx.bytes, received: stats.udp_rx.bytes, packets, lost })
    }

    pub(super) fn delivered(&self) -> u64 {
        self.1.delivered.load(Ordering::Relaxed)
    }

    pub(super) fn prepare_bulk(&self, is_urgent: bool, limits: &LinkLimits) {
        self.1.is_urgent.store(is_urgent, Ordering::Relaxed);
        let wanted = (2 * self.0.stats().path.cwnd).min(limits.for_downloads().window.into());
        self.0.set_send_window(wanted.max(send_window(limits)));
    }

    /// The cause of the connection's end, if it has ended.
    pub(super) fn end(&self) -> Option<LinkEnd> {
        self.0.close_reason().as_ref().map(end_of)
    }

    pub(super) fn admit(&self, limits: &LinkLimits) {
        self.0.set_receive_window(limits.window.into());
        self.0.set_max_concurrent_bi_streams(limits.streams.into());
    }

    pub(super) fn close(&self, code: CloseCode) {
        self.0.close(VarInt::from_u32(code.0), b"");
    }
}

/// The next stream of the peer; `None` at the end.
pub(super) async fn next(connection: &Connection) -> Option<(ToPeer, FromPeer)> {
    let (send, recv) = connection.accept_bi().await.ok()?;
    Some((ToPeer::Quic(send), FromPeer::Quic(recv)))
}

/// Converts a connection error to a link's end.
pub(crate) fn end_of(error: &ConnectionError) -> LinkEnd {
    match error {
        ConnectionError::ApplicationClosed(close) => {
            u32::try_from(close.error_code.into_inner()).map_or(LinkEnd::Lost, |code| LinkEnd::Theirs(CloseCode(code)))
        }
        ConnectionError::LocallyClosed => LinkEnd::Ours(CloseCode::DONE),
        ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::ConnectionClosed(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::CidsExhausted => LinkEnd::Lost,
    }
}

/// Creates a link after the handshake; `None` if no key is proven or the lane is unknown.
pub(crate) fn link(connection: Connection, dialled: bool, setting: &LinkContext) -> Option<Link> {
    let said = connection.handshake_data()?.downcast::<HandshakeData>().ok()?;
    let lane = Lane::of(&said.protocol?)?;
    let identity = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    let peer = proven(Some(&identity))?;
    let facts = Facts { peer, remote: Some(plain(connection.remote_address())), path: LinkTransport::Quic, dialled };
    let terms = Terms::new(lane, setting);
    let (ending, watched) = (terms.clone(), connection.clone());
    terms.tasks.spawn("end of a link", async move {
        let error = watched.closed().await;
        ending.note(end_of(&error));
    });
    let source = Source::Quic(connection.clone());
    let shared = connection.congestion_state().into_any().downcast::<DelayWindow>().map(|it| it.shared);
    Some(Link::new(facts, terms, super::Carrier::Quic(Carrier(connection, shared.unwrap_or_default())), source))
}

/// The minimum send buffer. It is smaller than a stream's window, so a writer progresses with each acknowledgement.
/// Otherwise a slow link fills the buffer at once and then accepts nothing for a minute, which looks like a stalled
/// peer.
fn send_window(limits: &LinkLimits) -> u64 {
    limits.window.min(limits.stream_window / 4 * 3).into()
}

/// Returns the transport settings that apply from the first datagram until admission.
fn transport(limits: &LinkLimits, guards: Guards, dialled: bool) -> TransportConfig {
    let (streams, window) = match guards.has(Guard::Quiet) {
        true if dialled => (0, LinkLimits::STRANGER_WINDOW),
        true => (LinkLimits::STRANGER_STREAMS, LinkLimits::STRANGER_WINDOW),
        false => (limits.streams, limits.window),
    };
    let mut transport = TransportConfig::default();
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(MAX_DATAGRAM);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold((PACKETS_PER_ACK - 1).into()).max_ack_delay(Some(ACK_DELAY));
    let send_window = if guards.has(Guard::Stall) { send_window(limits) } else { u64::MAX };
    transport
        .max_concurrent_bidi_streams(streams.into())
        .max_concurrent_uni_streams(0_u8.into())
        .datagram_receive_buffer_size(None)
        .stream_receive_window(limits.stream_window.into())
        .receive_window(window.into())
        .send_window(send_window)
        .congestion_controller_factory(Arc::new(congestion::Factory))
        .ack_frequency_config(Some(acks))
        .keep_alive_interval(Some(limits.keep_alive))
        .max_idle_timeout(IdleTimeout::try_from(limits.idle).ok())
        .mtu_discovery_config(Some(mtu));
    transport
}

/// The QUIC configuration could not be built.
#[derive(Debug, thiserror::Error)]
#[error("TLS can't be set up: {0}")]
pub struct QuicTlsError(String);

fn no_tls(error: impl ToString) -> QuicTlsError {
    QuicTlsError(error.to_string())
}

/// Builds the client configuration.
pub(crate) fn client(
    tls: &PeerTls,
    expect: ExpectedPeer,
    lane: Lane,
    limits: &LinkLimits,
    guards: Guards,
) -> Result<ClientConfig, QuicTlsError> {
    let tls = tls.client(expect, lane.alpn()).map_err(no_tls)?;
    let mut config = ClientConfig::new(Arc::new(QuicClientConfig::try_from(tls).map_err(no_tls)?));
    config.transport_config(Arc::new(transport(limits, guards, true)));
    Ok(config)
}

/// Builds the server configuration.
pub(crate) fn server(
    tls: &PeerTls,
    lanes: &[Lane],
    limits: &LinkLimits,
    guards: Guards,
) -> Result<ServerConfig, QuicTlsError> {
    let alpns: Vec<&[u8]> = lanes.iter().map(|lane| lane.alpn()).collect();
    let tls = tls.server(&alpns).map_err(no_tls)?;
    let mut config = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls).map_err(no_tls)?));
    config
        .transport_config(Arc::new(transport(limits, guards, false)))
        // Quotas are per address, so the address must not change. A peer with a new address redials.
        .migration(false)
        .retry_token_lifetime(RETRY_TIME)
        .max_incoming(MAX_WAITING)
        .incoming_buffer_size(WAITING_BYTES.0)
        .incoming_buffer_size_total(WAITING_BYTES.1);
    Ok(config)
}

/// Builds the endpoint configuration. The seed is for the random values that quinn exposes to peers.
pub(crate) fn socket(seed: [u8; 32]) -> Result<EndpointConfig, QuicTlsError> {
    let mut config = EndpointConfig::default();
    config.rng_seed(Some(seed)).max_udp_payload_size(MAX_DATAGRAM).map_err(no_tls)?;
    Ok(config)
}
