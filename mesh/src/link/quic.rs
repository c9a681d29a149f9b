//! A link over QUIC: one bidirectional stream for each exchange. The connection is owned by the link.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use protocol::liveness::QUIC_KEEP_ALIVE;
use quinn::crypto::rustls::{HandshakeData, QuicClientConfig, QuicServerConfig};
use quinn::{
    AckFrequencyConfig, ClientConfig, Connection, ConnectionError, EndpointConfig, IdleTimeout, MtuDiscoveryConfig,
    ServerConfig, TransportConfig, VarInt,
};
use rustls_pki_types::CertificateDer;

use super::congestion::{self, DelayWindow};
use super::keep_alive::{Due, KeepAlive};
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

/// The interval between searches for a larger packet size. Each costs kilobytes, as much as ten minutes of keep-alives.
const MTU_SEARCH: Duration = Duration::from_secs(24 * 3600);

/// The buffer for keep-alives, which are datagrams of one byte.
const KEEP_ALIVE_BUFFER: usize = 256;

/// The maximum number of incoming connections that await our first reply.
pub const MAX_WAITING: usize = 256;

/// The bytes buffered for one such connection, and for all of them.
pub const WAITING_BYTES: (u64, u64) = (16 * 1024, 2 << 20);

/// The lifetime of a retry token.
pub const RETRY_TIME: Duration = Duration::from_secs(10);

/// The bytes that other streams may add to a send buffer that blobs have filled.
const RESERVE: u64 = 256 * 1024;

#[derive(Clone)]
pub(super) struct Carrier(Connection, Arc<congestion::Shared>);

impl Carrier {
    pub(super) async fn open(&self) -> Result<(ToPeer, FromPeer), StreamError> {
        let (send, recv) = self.0.open_bi().await.map_err(|error| StreamError::Ended(end_of(&error)))?;
        Ok((ToPeer::Quic(send, self.clone()), FromPeer::Quic(recv)))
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

    pub(super) fn held_back(&self) -> Option<super::HeldBack> {
        self.0.congestion_state().into_any().downcast::<DelayWindow>().ok()?.bottleneck.held_back()
    }

    pub(super) fn prepare_bulk(&self, is_urgent: bool, limits: &LinkLimits) {
        self.1.is_urgent.store(is_urgent, Ordering::Relaxed);
        let wanted = (2 * self.1.window.load(Ordering::Relaxed)).min(limits.for_downloads().window.into());
        let window = wanted.max(send_window(limits));
        self.1.bulk_window.store(window, Ordering::Relaxed);
        self.0.set_send_window(window);
    }

    /// Writes to a stream. Priorities order only the bytes in the send buffer, and quinn gives free space to any writer.
    /// So records and manifests would starve beside layers without the [`RESERVE`].
    pub(super) async fn write(
        &self,
        to: &mut quinn::SendStream,
        bytes: Bytes,
        is_bulk: bool,
    ) -> Result<(), StreamError> {
        let mut write = std::pin::pin!(to.write_chunk(bytes));
        let written = std::future::poll_fn(|cx| {
            let (mut polled, window) = (write.as_mut().poll(cx), self.1.bulk_window.load(Ordering::Relaxed));
            if polled.is_pending() && !is_bulk && window > 0 {
                self.0.set_send_window(window + RESERVE);
                polled = write.as_mut().poll(cx);
                self.0.set_send_window(window);
            }
            polled
        });
        written.await.map_err(|_| StreamError::Reset)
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
pub(super) async fn next(carrier: &Carrier) -> Option<(ToPeer, FromPeer)> {
    let (send, recv) = carrier.0.accept_bi().await.ok()?;
    Some((ToPeer::Quic(send, carrier.clone()), FromPeer::Quic(recv)))
}

/// Converts a connection error to a link's end.
pub(crate) fn end_of(error: &ConnectionError) -> LinkEnd {
    match error {
        ConnectionError::ApplicationClosed(close) => {
            let code = u32::try_from(close.error_code.into_inner()).ok().map(CloseCode);
            code.filter(|code| *code != CloseCode::SILENT).map_or(LinkEnd::Lost, LinkEnd::Theirs)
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
        tokio::select! {
            error = watched.closed() => {
                ending.note(end_of(&error));
            }
            () = silence(&watched, dialled, &ending), if lane == Lane::Control => {
                ending.note(LinkEnd::Lost);
                watched.close(VarInt::from_u32(CloseCode::SILENT.0), b"");
            }
            () = async {
                while watched.read_datagram().await.is_ok() {}
                std::future::pending().await
            } => {}
        }
    });
    let shared = connection.congestion_state().into_any().downcast::<DelayWindow>().map(|it| it.shared);
    let carrier = Carrier(connection, shared.unwrap_or_default());
    Some(Link::new(facts, terms, super::Carrier::Quic(carrier.clone()), Source::Quic(carrier)))
}

/// Sends a control link's keep-alives, and resolves when the peer stops answering. quinn's own have a fixed interval.
/// Like them, these go by the runtime's time.
async fn silence(connection: &Connection, dialled: bool, terms: &Terms) {
    let (mut state, mut age) = (KeepAlive::new(terms.limits, dialled), Duration::ZERO);
    loop {
        tokio::time::sleep(state.step()).await;
        age += state.step();
        let stats = connection.stats();
        terms.meter.note_received(stats.udp_rx.bytes, terms.clock.monotonic());
        let received = stats.frame_rx.acks + stats.frame_rx.datagram + stats.frame_rx.ping + stats.frame_rx.stream;
        match state.poll((received, stats.frame_tx.stream), terms.ceiling(QUIC_KEEP_ALIVE), age) {
            // A version without datagrams sends keep-alives of its own.
            Due::Ping => drop(connection.send_datagram(Bytes::from_static(&[0]))),
            Due::Timeout => return,
            Due::Nothing => {}
        }
    }
}

/// The minimum send buffer. It is smaller than a stream's window, so a writer progresses with each acknowledgement.
/// Otherwise a slow link fills the buffer at once and then accepts nothing for a minute, which looks like a stalled
/// peer.
fn send_window(limits: &LinkLimits) -> u64 {
    limits.window.min(limits.stream_window / 4 * 3).into()
}

/// Returns the transport settings that apply from the first datagram until admission.
/// `lane` is known only to the dialler.
fn transport(limits: &LinkLimits, guards: Guards, lane: Option<Lane>) -> TransportConfig {
    // The shorter idle timeout of the two ends counts. That of a control link only backs up `silence`.
    let has_fixed_timers = lane.is_some_and(|lane| lane != Lane::Control);
    let idle = if has_fixed_timers { limits.idle } else { limits.idle + 2 * QUIC_KEEP_ALIVE };
    let (streams, window) = match guards.has(Guard::Quiet) {
        true if lane.is_some() => (0, LinkLimits::STRANGER_WINDOW),
        true => (LinkLimits::STRANGER_STREAMS, LinkLimits::STRANGER_WINDOW),
        false => (limits.streams, limits.window),
    };
    let mut transport = TransportConfig::default();
    let mut mtu = MtuDiscoveryConfig::default();
    mtu.upper_bound(MAX_DATAGRAM).interval(MTU_SEARCH);
    let mut acks = AckFrequencyConfig::default();
    acks.ack_eliciting_threshold((PACKETS_PER_ACK - 1).into()).max_ack_delay(Some(ACK_DELAY));
    let send_window = if guards.has(Guard::Stall) { send_window(limits) } else { u64::MAX };
    transport
        .max_concurrent_bidi_streams(streams.into())
        .max_concurrent_uni_streams(0_u8.into())
        .datagram_receive_buffer_size(Some(KEEP_ALIVE_BUFFER))
        .stream_receive_window(limits.stream_window.into())
        .receive_window(window.into())
        .send_window(send_window)
        .congestion_controller_factory(Arc::new(congestion::Factory))
        .ack_frequency_config(Some(acks))
        .keep_alive_interval(has_fixed_timers.then_some(limits.keep_alive))
        .max_idle_timeout(IdleTimeout::try_from(idle).ok())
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
    config.transport_config(Arc::new(transport(limits, guards, Some(lane))));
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
        .transport_config(Arc::new(transport(limits, guards, None)))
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
