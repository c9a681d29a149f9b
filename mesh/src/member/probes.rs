//! The actor's probes: before a dial that would probably fail, and as the dial-back that tells a leaf from a peer.

use std::sync::Arc;
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::liveness::{DIAL_TIMEOUT, PROBE_TIMEOUT};

use super::actor::Actor;
use super::{Command, Event, Network};
use crate::endpoint::{PeerAddress, ProbeKind};
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Lane, LinkTransport};

/// The timeout of some probes, for lines whose round trip exceeds the usual one.
const SLOW_TIMEOUT: Duration = Duration::from_secs(DIAL_TIMEOUT.as_secs() / 2);

/// The number of failed probes after which a metered site stops probing all addresses of a peer each time.
const THOROUGH_PROBES: usize = 3;

/// The delay before a failed dial-back is repeated. The peer's status has told its addresses by then.
const SECOND_DIAL_BACK: Duration = Duration::from_secs(8);

/// The most addresses of a dial-back.
const MAX_DIALLED_BACK: usize = 5;

/// The delays before the search for another hub is repeated. The first often competes with a new link's reconciliation.
const SEARCH_RETRIES: [Duration; 2] = [Duration::from_secs(20), Duration::from_secs(120)];

/// The probes of one site since its last link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProbeCount {
    attempts: usize,
    /// Those that another server answered, such as an ingress or a captive portal. Each cost a TLS handshake.
    pub(super) false_answers: usize,
}

/// The addresses for a metered site's probe: the one that worked last, and every second time one of the others. After
/// false answers, TCP is tried ever more rarely.
fn sparing(mut addresses: Vec<PeerAddress>, count: ProbeCount) -> Vec<PeerAddress> {
    let (attempt, tcp_every) = (count.attempts, 1 << count.false_answers.saturating_sub(THOROUGH_PROBES).min(4));
    if attempt <= THOROUGH_PROBES || tcp_every > 1 && attempt.is_multiple_of(tcp_every) {
        return addresses;
    }
    addresses.retain(|address| tcp_every == 1 || matches!(address, PeerAddress::Quic(_)));
    let turn = 1 + attempt / 2 % (addresses.len().max(2) - 1);
    let other = addresses.get(turn).filter(|_| attempt.is_multiple_of(2));
    addresses.first().into_iter().chain(other).copied().collect()
}

async fn retry_until_found<F>(clock: &dyn Clock, search: impl Fn() -> F) -> Vec<PeerAddress>
where
    F: Future<Output = Vec<PeerAddress>>,
{
    for delay in SEARCH_RETRIES {
        let found = search().await;
        if !found.is_empty() {
            return found;
        }
        clock.sleep(delay).await;
    }
    search().await
}

/// Dials the first address that answers a probe.
pub(super) async fn probe_and_dial(
    network: &dyn Network,
    peer: NodeKey,
    mut addresses: Vec<PeerAddress>,
    timeout: Duration,
) -> Result<AdmittedPeer, HelloError> {
    if let Some(endpoint) = network.endpoint() {
        let answered = endpoint.probe(peer, &addresses, ProbeKind::BeforeDial, timeout).await;
        let answered = answered.ok_or(HelloError::NotReached)?;
        // A path may pass the probe and drop QUIC's large packets.
        addresses.retain(|other| *other != answered && matches!(other, PeerAddress::Tcp(_)));
        addresses.insert(0, answered);
        let is_false = |why| why == HelloError::NotReached && matches!(answered, PeerAddress::Tcp(_));
        let outcome = network.dial(peer, addresses, Lane::Control).await;
        return outcome.map_err(|why| if is_false(why) { HelloError::NotProven } else { why });
    }
    network.dial(peer, addresses, Lane::Control).await
}

impl Actor {
    /// Carries out a dial of the overlay that begins with a probe.
    pub(super) fn probe(&mut self, peer: NodeKey, serial: u64, mut addresses: Vec<PeerAddress>) {
        let count = self.probes.entry(peer).or_default();
        count.attempts += 1;
        if self.roster.place(&self.me).is_some_and(|place| place.is_metered) {
            addresses = sparing(addresses, *count);
        }
        let timeout = if count.attempts % 8 == 5 { SLOW_TIMEOUT } else { PROBE_TIMEOUT };
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("probe of a peer", async move {
            let outcome = probe_and_dial(&*network, peer, addresses, timeout).await;
            drop(events.send(Event::Dialled(peer, serial, outcome)).await);
        });
    }

    /// Tests whether a connected peer can be dialled.
    pub(super) fn dial_back(&mut self, peer: NodeKey, is_second: bool) {
        let mut addresses = self.addresses(&peer);
        let Some(conn) = self.conns.get(&peer) else { return };
        let seen = conn.link.remote().filter(|_| conn.link.path() == LinkTransport::Quic).map(PeerAddress::Quic);
        addresses.retain(|address| Some(*address) != seen);
        let addresses: Vec<_> = seen.into_iter().chain(addresses).take(MAX_DIALLED_BACK).collect();
        let (id, is_proven) = (conn.id, conn.link.is_dialled() && conn.link.path() == LinkTransport::Tcp);
        let (network, carrier) = (Arc::clone(&self.network), self.carrier.clone());
        self.carrier.tasks.spawn("dial-back of a neighbour", async move {
            let timeout = if is_second { SLOW_TIMEOUT } else { PROBE_TIMEOUT };
            let is_reached = match network.endpoint().filter(|_| !is_proven) {
                Some(endpoint) => endpoint.probe(peer, &addresses, ProbeKind::DialBack, timeout).await.is_some(),
                None => true,
            };
            drop(carrier.events.send(Event::DialledBack(id, peer, is_reached)).await);
            if !is_reached && !is_second {
                carrier.clock.sleep(SECOND_DIAL_BACK).await;
                drop(carrier.events.send(Event::DialBackDue(id, peer)).await);
            }
        });
    }

    /// Stores the addresses of another hub while there is still somebody to ask.
    pub(super) fn locate(&mut self, hub: NodeKey) {
        let (links, guide, events) = (self.informants(&hub), self.carrier.guide(), self.carrier.events.clone());
        let clock = Arc::clone(&self.carrier.clock);
        self.carrier.tasks.spawn("search for a hub", async move {
            let found = retry_until_found(&*clock, || guide.search(links.clone(), hub)).await;
            drop(events.send(Event::Command(Command::IsAt(hub, found))).await);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures::FutureExt as _;

    use super::*;
    use crate::test_support::ManualClock;

    #[test]
    fn unanswered_search_for_a_hub_is_repeated_twice() {
        let address: PeerAddress = "quic:192.0.2.1:7420".parse().unwrap();
        for (answered, expected) in [(1, (1, 1)), (2, (2, 1)), (3, (3, 1)), (4, (3, 0))] {
            let (clock, searches) = (ManualClock::new(), Cell::new(0));
            let search = || async {
                searches.set(searches.get() + 1);
                Vec::from_iter((searches.get() == answered).then_some(address))
            };
            let mut retrying = std::pin::pin!(retry_until_found(&clock, search));
            let found = (0..3).find_map(|_| {
                let found = retrying.as_mut().now_or_never();
                clock.advance(SEARCH_RETRIES[1]);
                found
            });
            assert_eq!((searches.get(), found.unwrap().len()), expected);
        }
    }

    #[test]
    fn metered_site_keeps_probing_udp_and_spares_tcp() {
        let addresses: Vec<PeerAddress> =
            ["quic:192.0.2.1:7420", "tcp:192.0.2.1:443"].map(|it| it.parse().unwrap()).into();
        for (false_answers, expected) in [(0, [64, 32]), (20, [64, 4])] {
            let probed: Vec<_> = (64..128)
                .flat_map(|attempts| sparing(addresses.clone(), ProbeCount { attempts, false_answers }))
                .collect();
            assert_eq!([0, 1].map(|at| probed.iter().filter(|it| **it == addresses[at]).count()), expected);
        }
    }
}
