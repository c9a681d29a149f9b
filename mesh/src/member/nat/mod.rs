//! NAT traversal by libp2p: circuit relay, reachability tests (AutoNAT) and port mapping (UPnP). Sites without a
//! common neighbour search for a `route`, and open a `chain` along it.
//!
//! libp2p has no socket and no handshake here: its streams are streams of control links, so only admitted sites reach it.
//! All of it runs on demand, and an idle mesh sends nothing for it.

mod autonat;
mod chain;
mod relay;
mod route;
mod stream;
#[cfg(test)]
mod tests;
mod transport;
mod upnp;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::overlay::Role;
use tokio::sync::{Semaphore, mpsc};

use super::reach::Way;
use super::{Command, Event, Neighbours, Network, ask_actor};
use crate::link::{Exchange, Link};
use crate::ports::{RecordStore, Services};
use crate::rate_limit::{Bucket, RateLimit};
use crate::tasks::Tasks;

pub use autonat::Reachability;
pub use upnp::PortMapping;

/// The maximum number of concurrent requests served for one neighbour.
const MAX_SERVED: usize = 64;

/// The time limit of a request, for both sides.
const REQUEST_TIME: Duration = Duration::from_secs(8);

/// The rate of dial-backs for one neighbour.
const DIAL_BACKS: RateLimit = RateLimit { per_second: 1, burst: 32 };

/// The rate of searches for a route and of new chains for one neighbour, which may be a hub of many leaves.
const ROUTES: RateLimit = RateLimit { per_second: 32, burst: 1024 };

/// The same for a leaf, which must not use up the rate of its hub at other sites.
const LEAF_ROUTES: RateLimit = RateLimit { per_second: 2, burst: 64 };

/// The streams that a neighbour may open, by their heads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NatRequest {
    /// A site asks a relay to prepare a circuit to another site.
    Relay,
    /// A relay asks that other site to make a reservation.
    Reserve,
    /// A libp2p stream to a relay.
    Hop,
    /// A libp2p stream from a relay.
    Stop,
    /// A libp2p stream that asks for a dial-back.
    Autonat,
    /// A search for a chain of relays to a site.
    Route,
    /// A circuit along such a chain.
    Chain,
}

impl NatRequest {
    const fn head(self) -> &'static [u8] {
        match self {
            Self::Relay => b"relay/1",
            Self::Reserve => b"reserve/1",
            Self::Hop => b"libp2p/hop/1",
            Self::Stop => b"libp2p/stop/1",
            Self::Autonat => b"libp2p/autonat/1",
            Self::Route => b"route/1",
            Self::Chain => b"chain/1",
        }
    }

    pub(super) fn of(head: &[u8]) -> Option<Self> {
        [Self::Relay, Self::Reserve, Self::Hop, Self::Stop, Self::Autonat, Self::Route, Self::Chain]
            .into_iter()
            .find(|one| one.head() == head)
    }
}

/// The state of NAT traversal at one site.
pub(super) struct Nat {
    me: NodeKey,
    network: Arc<dyn Network>,
    pub(super) store: Arc<dyn RecordStore>,
    /// Weak, since it holds the node, which holds the member.
    services: Weak<dyn Services>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    events: mpsc::Sender<Event>,
    relay: relay::Relay,
    chains: chain::Chains,
    /// The sites to which no route was found, with the end of the back-off.
    unrouted: Mutex<BTreeMap<NodeKey, Duration>>,
    mapping: Mutex<PortMapping>,
}

impl Nat {
    pub(super) fn start(
        me: NodeKey,
        network: &Arc<dyn Network>,
        store: &Arc<dyn RecordStore>,
        services: &Arc<dyn Services>,
        clock: &Arc<dyn Clock>,
        tasks: &Tasks,
        events: &mpsc::Sender<Event>,
    ) -> Arc<Self> {
        Arc::new(Self {
            me,
            network: Arc::clone(network),
            store: Arc::clone(store),
            services: Arc::downgrade(services),
            clock: Arc::clone(clock),
            tasks: tasks.clone(),
            events: events.clone(),
            relay: relay::Relay::start(me, network, store, tasks),
            chains: chain::Chains::default(),
            unrouted: Mutex::default(),
            mapping: Mutex::new(PortMapping::Off),
        })
    }

    /// The control link to a site, and those to some other neighbours.
    async fn way(&self, site: NodeKey) -> Option<(Option<Link>, Way)> {
        ask_actor(&self.events, |reply| Command::Way(site, reply)).await
    }

    async fn neighbours(&self) -> Option<Neighbours> {
        ask_actor(&self.events, Command::Neighbours).await
    }

    /// The role of a neighbour; `None` for a leaf that has exceeded this rate.
    async fn role_within(&self, rate: &Mutex<Bucket>, link: &Link) -> Option<Role> {
        let role = self.neighbours().await?.get(&link.peer())?.1;
        (role != Role::Leaf || lock(rate).take(self.clock.monotonic()).is_ok()).then_some(role)
    }

    async fn within<T>(&self, time: Duration, work: impl Future<Output = Option<T>>) -> Option<T> {
        self.clock.within(time, work).await.flatten()
    }
}

impl fmt::Debug for Nat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Nat")
    }
}

/// Serves the requests of one neighbour. A request above a limit is dropped, which the neighbour takes as a refusal.
pub(super) struct NatServer {
    nat: Arc<Nat>,
    link: Link,
    served: Arc<Semaphore>,
    dial_backs: Bucket,
    routes: Bucket,
    leaf_routes: Arc<Mutex<Bucket>>,
    reserved: Arc<relay::LastReservation>,
}

impl NatServer {
    pub(super) fn new(nat: Arc<Nat>, link: Link) -> Self {
        let [dial_backs, routes, leaf_routes] =
            [DIAL_BACKS, ROUTES, LEAF_ROUTES].map(|limit| Bucket::new(limit, nat.clock.monotonic()));
        Self {
            nat,
            link,
            served: Arc::new(Semaphore::new(MAX_SERVED)),
            dial_backs,
            routes,
            leaf_routes: Arc::new(Mutex::new(leaf_routes)),
            reserved: Arc::default(),
        }
    }

    pub(super) fn answer(&mut self, request: NatRequest, exchange: Exchange) {
        let (nat, link) = (Arc::clone(&self.nat), self.link.clone());
        match request {
            NatRequest::Hop => nat.relay.server.deliver(&link, exchange),
            NatRequest::Stop => nat.relay.client.connections.deliver(&link, exchange),
            NatRequest::Relay => self.spawn(async move { nat.prepare_circuit(&link, exchange).await }),
            NatRequest::Reserve => {
                let reserved = Arc::clone(&self.reserved);
                self.spawn(async move { nat.reserve(&link, &reserved, exchange).await });
            }
            NatRequest::Route | NatRequest::Chain if self.routes.take(nat.clock.monotonic()).is_err() => {}
            NatRequest::Route => {
                let rate = Arc::clone(&self.leaf_routes);
                self.spawn(async move {
                    nat.role_within(&rate, &link).await?;
                    nat.find_route(exchange).await
                });
            }
            NatRequest::Chain => {
                let rate = Arc::clone(&self.leaf_routes);
                self.nat.tasks.spawn("chain of relays", async move {
                    if let Some(role) = nat.role_within(&rate, &link).await {
                        nat.serve_chain(&link, role, exchange).await;
                    }
                });
            }
            NatRequest::Autonat => {
                if self.dial_backs.take(nat.clock.monotonic()).is_ok() {
                    self.spawn(nat.serve_autonat(link, exchange));
                }
            }
        }
    }

    fn spawn(&self, work: impl Future<Output = Option<()>> + Send + 'static) {
        let Ok(place) = Arc::clone(&self.served).try_acquire_owned() else { return };
        let (nat, work) = (Arc::clone(&self.nat), Box::pin(work));
        self.nat.tasks.spawn("NAT traversal for a neighbour", async move {
            nat.within(REQUEST_TIME, work).await;
            drop(place);
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
