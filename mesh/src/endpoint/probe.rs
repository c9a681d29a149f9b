//! Probes: whether a site answers at an address, for a hundredth of the bytes of a failed dial.
//!
//! A UDP probe is a QUIC packet of an unknown connection, which the site answers with a smaller stateless reset (RFC 9000,
//! section 10.3). Its connection id is valid only under that site's public key, so other nodes stay silent. An answer
//! is a hint: the dial that follows proves the key. A TCP probe is a connection that closes at once.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, select_ok};
use protocol::identity::{NodeKey, NodeSecret};
use protocol::liveness::PROBE_BYTES;
use protocol::rng::SeededRandom;
use quinn::AsyncUdpSocket;
use quinn::crypto::{CryptoError, HmacKey};
use quinn::udp::{RecvMeta, Transmit};
use quinn_proto::{ConnectionId, ConnectionIdGenerator, InvalidCid};
use tokio::net::UdpSocket;
use tokio::sync::broadcast;

use super::{Endpoint, PeerAddress};
use crate::link::plain;

/// The head start of UDP over TCP, and the interval between the datagrams of a dial-back.
const STEP: Duration = Duration::from_millis(500);

/// The purpose of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProbeKind {
    /// To save a dial: one datagram from the endpoint's port, or a bare TCP connection.
    BeforeDial,
    /// To test whether a neighbour can be dialled: three datagrams from a new port, for which no NAT holds a mapping,
    /// or a TLS handshake.
    DialBack,
}

/// The senders of the stateless resets that arrive at a socket. No other QUIC packet is as small.
#[derive(Debug)]
pub(super) struct ProbeAnswers(broadcast::Sender<SocketAddr>);

impl ProbeAnswers {
    pub(super) fn new() -> Self {
        Self(broadcast::Sender::new(64))
    }

    pub(super) fn observe(&self, datagram: &RecvMeta) {
        if datagram.stride < PROBE_BYTES {
            // Nobody may be waiting.
            let _ = self.0.send(plain(datagram.addr));
        }
    }
}

/// A probe: a short header, and padding.
fn packet(peer: &NodeKey) -> Vec<u8> {
    let mut packet = [&[0x40], &*connection_id(peer, &[0; 4])].concat();
    packet.resize(PROBE_BYTES, 0);
    packet
}

/// A connection id: a nonce, and its hash under the node's public key.
fn connection_id(node: &NodeKey, nonce: &[u8]) -> ConnectionId {
    ConnectionId::new(&[nonce, &blake3::keyed_hash(&node.0, nonce).as_bytes()[..4]].concat())
}

struct ConnectionIds(NodeKey, SeededRandom);

impl ConnectionIdGenerator for ConnectionIds {
    fn generate_cid(&mut self) -> ConnectionId {
        // The ids of probes begin with zeros, and those of connections never do.
        connection_id(&self.0, &(self.1.bits() | 1).to_le_bytes()[..4])
    }

    fn validate(&self, id: &ConnectionId) -> Result<(), InvalidCid> {
        id.get(..4).filter(|nonce| connection_id(&self.0, nonce) == *id).map(drop).ok_or(InvalidCid)
    }

    fn cid_len(&self) -> usize {
        8
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}

/// The key of stateless resets. It outlives the process, so a restarted node ends its old links at their next packet.
struct ResetKey([u8; 32]);

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature: &mut [u8]) {
        blake3::Hasher::new_keyed(&self.0).update(data).finalize_xof().fill(signature);
    }

    fn signature_len(&self) -> usize {
        blake3::OUT_LEN
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        (blake3::keyed_hash(&self.0, data) == *signature).then_some(()).ok_or(CryptoError)
    }
}

/// Makes an endpoint answer probes. `seed` must be random.
pub(super) fn answering(
    mut config: quinn::EndpointConfig,
    secret: &NodeSecret,
    seed: [u8; 32],
) -> quinn::EndpointConfig {
    let (node, seed) = (secret.key(), blake3::derive_key("portolan mesh connection ids 1", &seed));
    config
        .cid_generator(move || Box::new(ConnectionIds(node, SeededRandom::new(seed))))
        .reset_key(Arc::new(ResetKey(blake3::derive_key("portolan mesh stateless reset 1", &secret.seed()))))
        // All leaves may probe in the same moment.
        .min_reset_interval(Duration::ZERO);
    config
}

impl Endpoint {
    /// Returns the first address that answers.
    pub(crate) async fn probe(
        &self,
        peer: NodeKey,
        addresses: &[PeerAddress],
        kind: ProbeKind,
        timeout: Duration,
    ) -> Option<PeerAddress> {
        let clock = &self.inner.setting.clock;
        let has_udp = addresses.iter().any(|address| matches!(address, PeerAddress::Quic(_)));
        let local = self.local_addr().ok()?.ip();
        let attempt = |address: PeerAddress| async move {
            match address {
                // The endpoint could not dial it.
                PeerAddress::Quic(to) if to.is_ipv6() && local.is_ipv4() => None,
                PeerAddress::Quic(to) if kind == ProbeKind::DialBack => self.probe_from_new_port(peer, local, to).await,
                PeerAddress::Quic(to) => self.probe_from_own_port(peer, local, to).await,
                PeerAddress::Tcp(to) => {
                    if has_udp {
                        clock.sleep(STEP).await;
                    }
                    if kind == ProbeKind::DialBack {
                        return self.dial_back(peer, address).await;
                    }
                    let ways: Vec<_> = self.inner.tcp_ways(to).map(|way| way.connect().boxed()).collect();
                    select_ok(ways).await.ok().map(drop)
                }
            }
        };
        let mut attempts: Vec<BoxFuture<'_, Result<PeerAddress, ()>>> = vec![std::future::ready(Err(())).boxed()];
        for address in addresses.iter().copied() {
            attempts.push(attempt(address).map(move |answer| answer.map(|()| address).ok_or(())).boxed());
        }
        clock.within(timeout, select_ok(attempts)).await.and_then(|answered| answered.ok().map(|(address, _)| address))
    }

    async fn probe_from_own_port(&self, peer: NodeKey, local: IpAddr, to: SocketAddr) -> Option<()> {
        let destination = match to.ip() {
            IpAddr::V4(ip) if local.is_ipv6() => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
            IpAddr::V4(_) | IpAddr::V6(_) => to,
        };
        let socket = self.inner.socket.upgrade()?;
        let (mut answers, mut poller) = (socket.answers.0.subscribe(), Arc::clone(&socket).create_io_poller());
        std::future::poll_fn(|cx| poller.as_mut().poll_writable(cx)).await.ok()?;
        let contents = &packet(&peer);
        socket.try_send(&Transmit { destination, ecn: None, contents, segment_size: None, src_ip: None }).ok()?;
        drop((socket, poller));
        while answers.recv().await.ok()? != plain(to) {}
        Some(())
    }

    async fn probe_from_new_port(&self, peer: NodeKey, local: IpAddr, to: SocketAddr) -> Option<()> {
        let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind((if local.is_ipv4() == to.is_ipv4() { local } else { any }, 0)).await.ok()?;
        socket.connect(to).await.ok()?;
        let (meter, mut answer) = (metering::Meter::site(to.ip()), [0; PROBE_BYTES]);
        for left in (0..3).rev() {
            meter.datagrams(1, socket.send(&packet(&peer)).await.ok()?);
            tokio::select! {
                size = socket.recv(&mut answer) => {
                    meter.datagrams(1, size.ok()?);
                    return Some(());
                }
                () = self.inner.setting.clock.sleep(STEP), if left > 0 => {}
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use protocol::liveness::PROBE_TIMEOUT;

    use super::*;
    use crate::endpoint::tests::Site;
    use crate::test_support::soon;

    #[tokio::test]
    async fn only_the_wanted_site_answers_a_probe() {
        let [prober, other, wanted] = [2, 3, 4].map(Site::new);
        for kind in [ProbeKind::BeforeDial, ProbeKind::DialBack] {
            let addresses = [other.quic(), wanted.quic()];
            let answered = soon(prober.endpoint.probe(wanted.key, &addresses, kind, PROBE_TIMEOUT)).await;
            assert_eq!((answered, wanted.endpoint.links()), (Some(wanted.quic()), 0));
        }
        let ids = ConnectionIds(other.key, SeededRandom::new([1; 32]));
        assert!(ids.validate(&connection_id(&wanted.key, &[0; 4])).is_err());
    }
}
