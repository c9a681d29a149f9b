//! Circuit relay v2: this site as a relay for its neighbours, and as either end of a circuit.
//!
//! A site asks its neighbours to prepare a circuit. A neighbour connected to the target has the target make a
//! reservation, and then confirms. Reservations are thus made on demand; they last as long as the link and need no
//! renewal.

use std::collections::HashMap;
use std::future::poll_fn;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use futures::task::AtomicWaker;
use libp2p::core::Endpoint;
use libp2p::core::transport::{DialOpts, ListenerId, PortUse, TransportEvent};
use libp2p::multiaddr::Protocol;
use libp2p::relay::{self, client};
use libp2p::{Multiaddr, PeerId, Transport};
use protocol::identity::NodeKey;
use tokio::sync::oneshot;

use super::transport::{Connections, FOREVER, no_address, peer_address, peer_id};
use super::{Nat, NatRequest, REQUEST_TIME, lock};
use crate::endpoint::{Circuit, PeerAddress};
use crate::hello::AdmittedPeer;
use crate::link::{Exchange, Link, Send};
use crate::member::{MeshMember, Network};
use crate::ports::RecordStore;
use crate::tasks::Tasks;

/// The maximum number of circuits through this site. Further ones are chains, which need less memory.
pub(super) const MAX_CIRCUITS: usize = 32;

/// The maximum number of circuits through this site that begin or end at one neighbour.
pub(super) const MAX_CIRCUITS_PER_SITE: usize = 8;

/// The burst limit for a neighbour's new circuits; after that it gets one a second.
const CIRCUIT_BURST: NonZeroU32 = NonZeroU32::new(64).unwrap();

/// The maximum number of reservations: one for each link that an endpoint accepts.
const MAX_RESERVATIONS: usize = 1024;

/// Bytes in flight on a circuit.
const WINDOW: u32 = 1536 * 1024;

const YES: Bytes = Bytes::from_static(&[1]);

/// The time of the last reservation at one relay. The lock keeps a new one from displacing one in progress.
pub(super) type LastReservation = tokio::sync::Mutex<Option<Duration>>;

/// Both roles, each with a swarm of its own.
pub(super) struct Relay {
    pub(super) server: Arc<Connections>,
    pub(super) client: Arc<Client>,
}

/// This site as an end of circuits. The swarm does not get the relay's transport, so circuits come out as plain streams.
pub(super) struct Client {
    pub(super) connections: Connections,
    transport: Mutex<client::Transport>,
    /// The reservations in progress.
    reserving: Mutex<HashMap<ListenerId, oneshot::Sender<()>>>,
    waker: AtomicWaker,
}

/// A metered site relays nothing.
pub(super) fn may_relay(store: &dyn RecordStore) -> bool {
    let roster = store.roster();
    roster.place(&roster.me()).is_some_and(|place| !place.is_metered)
}

fn through(relay: &Link) -> Multiaddr {
    no_address().with(Protocol::P2p(peer_id(relay.peer()))).with(Protocol::P2pCircuit)
}

impl Relay {
    pub(super) fn start(me: NodeKey, network: &Arc<dyn Network>, store: &Arc<dyn RecordStore>, tasks: &Tasks) -> Self {
        Self {
            server: start_server(me, Arc::clone(store), tasks),
            client: Client::start(me, Arc::clone(network), tasks),
        }
    }
}

fn start_server(me: NodeKey, store: Arc<dyn RecordStore>, tasks: &Tasks) -> Arc<Connections> {
    let asked = Arc::clone(&store);
    let config = relay::Config {
        max_reservations: MAX_RESERVATIONS,
        max_reservations_per_peer: 1,
        reservation_duration: FOREVER,
        reservation_rate_limiters: Vec::new(),
        max_circuits: MAX_CIRCUITS,
        // libp2p allows one more than this.
        max_circuits_per_peer: MAX_CIRCUITS_PER_SITE - 1,
        max_circuit_duration: FOREVER,
        max_circuit_bytes: 0,
        circuit_src_rate_limiters: vec![Box::new(move |_: PeerId, _: &Multiaddr, _| may_relay(&*asked))],
    };
    let behaviour =
        relay::Behaviour::new(peer_id(me), config.circuit_src_per_peer(CIRCUIT_BURST, Duration::from_secs(1)));
    let (mut swarm, connections) = Connections::swarm(me, behaviour, NatRequest::Stop, tasks, |_| None);
    // A relay without an address accepts no reservation.
    swarm.add_external_address(no_address());
    let connections = Arc::new(connections);
    let (open, mut changes) = (Arc::clone(&connections), store.changes());
    tasks.spawn("relay for neighbours", async move {
        loop {
            tokio::select! {
                _ = swarm.select_next_some() => {}
                Ok(()) = changes.changed() => if !may_relay(&*store) {
                    open.close();
                },
            }
        }
    });
    connections
}

impl Client {
    fn start(me: NodeKey, network: Arc<dyn Network>, tasks: &Tasks) -> Arc<Self> {
        let (transport, behaviour) = client::new(peer_id(me));
        let (mut swarm, connections) = Connections::swarm(me, behaviour, NatRequest::Hop, tasks, |_| None);
        let (transport, reserving) = (Mutex::new(transport), Mutex::default());
        let client = Arc::new(Self { connections, transport, reserving, waker: AtomicWaker::new() });
        let driven = Arc::clone(&client);
        let drive = move |cx: &mut Context<'_>| {
            driven.poll_transport(cx, &*network);
            while let Poll::Ready(Some(_)) = swarm.poll_next_unpin(cx) {}
            Poll::Pending
        };
        tasks.spawn("circuits of this site", poll_fn(drive));
        client
    }

    fn poll_transport(&self, cx: &mut Context<'_>, network: &dyn Network) {
        self.waker.register(cx.waker());
        loop {
            let Poll::Ready(event) = Pin::new(&mut *lock(&self.transport)).poll(cx) else { return };
            match event {
                TransportEvent::NewAddress { listener_id, .. } => {
                    lock(&self.reserving).remove(&listener_id).map(|done| done.send(()));
                }
                TransportEvent::ListenerClosed { listener_id, .. } => drop(lock(&self.reserving).remove(&listener_id)),
                TransportEvent::Incoming { upgrade, local_addr, .. } => {
                    if let (Ok(circuit), Some(PeerAddress::Quic(relay)), Some(endpoint)) =
                        (upgrade.into_inner(), peer_address(&local_addr), network.endpoint())
                    {
                        endpoint.accept_circuit(relay, Circuit { stream: Box::new(circuit), window: WINDOW });
                    }
                }
                TransportEvent::AddressExpired { .. } | TransportEvent::ListenerError { .. } => {}
            }
            // libp2p's handler passes on one event each time it is polled, and does not wake itself for the next.
            self.connections.wake();
        }
    }

    /// Makes a reservation, which replaces the previous one at this relay.
    pub(super) async fn reserve(&self, relay: &Link) -> Option<()> {
        self.connections.connect(relay).await?;
        let (listener, (done, reserved)) = (ListenerId::next(), oneshot::channel());
        {
            let mut reserving = lock(&self.reserving);
            reserving.retain(|_, done| !done.is_closed());
            reserving.insert(listener, done);
        }
        lock(&self.transport).listen_on(listener, through(relay)).ok()?;
        self.waker.wake();
        reserved.await.ok()
    }

    /// Opens a circuit to a site that has a reservation at the relay.
    pub(super) async fn open(&self, relay: &Link, target: NodeKey) -> Option<client::Connection> {
        self.connections.connect(relay).await?;
        let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::Reuse };
        let dial = lock(&self.transport).dial(through(relay).with(Protocol::P2p(peer_id(target))), options).ok()?;
        dial.await.inspect_err(|error| tracing::debug!(?target, ?error, "a relay opened no circuit")).ok()
    }
}

/// Sends a request of one frame; `None` unless the neighbour accepts.
pub(super) async fn ask(link: &Link, request: NatRequest, site: NodeKey) -> Option<()> {
    let (mut send, mut recv) = link.open(request.head()).await.ok()?;
    send.send(Bytes::copy_from_slice(&site.0)).await.ok()?;
    send.finish().await.ok()?;
    (recv.next_within(YES.len()).await.ok()?? == YES).then_some(())
}

async fn say_yes(mut send: Send) -> Option<()> {
    send.send(YES).await.ok()?;
    send.finish().await.ok()
}

impl Nat {
    /// A blob link to a site through the first of these neighbours that relays.
    pub(in crate::member) async fn dial_relayed(&self, target: NodeKey, neighbours: Vec<Link>) -> Option<AdmittedPeer> {
        let endpoint = self.network.endpoint()?;
        let prepare = |relay: Link| async move {
            self.within(REQUEST_TIME, ask(&relay, NatRequest::Relay, target)).await.map(|()| relay)
        };
        let mut answers: FuturesUnordered<_> = neighbours.into_iter().map(prepare).collect();
        while let Some(answer) = answers.next().await {
            let Some(relay) = answer else { continue };
            let Some(circuit) = self.within(REQUEST_TIME, self.relay.client.open(&relay, target)).await else {
                continue;
            };
            let circuit = Circuit { stream: Box::new(circuit), window: WINDOW };
            match Box::pin(endpoint.dial_circuit(target, circuit)).await {
                Ok(met) => return Some(met),
                Err(why) => tracing::debug!(?target, relay = ?relay.peer(), %why, "a circuit led to no link"),
            }
        }
        None
    }

    /// Answers [`NatRequest::Relay`].
    pub(super) async fn prepare_circuit(&self, asker: &Link, exchange: Exchange) -> Option<()> {
        let Exchange { send, mut recv, .. } = exchange;
        let target = NodeKey((*recv.next_within(32).await.ok()??).try_into().ok()?);
        let is_full = |site: &NodeKey| self.relay.server.streams(site) >= MAX_CIRCUITS_PER_SITE;
        if !may_relay(&*self.store) || target == asker.peer() || is_full(&asker.peer()) || is_full(&target) {
            return None;
        }
        let link = self.way(target).await?.0?;
        ask(&link, NatRequest::Reserve, asker.peer()).await?;
        say_yes(send).await
    }

    /// Answers [`NatRequest::Reserve`], if the site that wants the circuit is in the roster.
    pub(super) async fn reserve(&self, relay: &Link, last: &LastReservation, exchange: Exchange) -> Option<()> {
        let Exchange { send, mut recv, .. } = exchange;
        let asker = NodeKey((*recv.next_within(32).await.ok()??).try_into().ok()?);
        self.store.roster().place(&asker)?;
        let asked = self.clock.monotonic();
        let mut last = last.lock().await;
        // Requests that have waited for the same reservation share it.
        if last.is_none_or(|last| last <= asked) {
            self.relay.client.reserve(relay).await?;
            *last = Some(self.clock.monotonic());
        }
        drop(last);
        say_yes(send).await
    }
}

impl MeshMember {
    /// Bytes that this site has sent as a relay for others since it started.
    #[must_use]
    pub fn relayed_bytes(&self) -> u64 {
        self.nat.relay.server.written() + self.nat.chains.written.load(Ordering::Relaxed)
    }
}
