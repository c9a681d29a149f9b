//! Address lookup, observed addresses, and hole punching between sites that cannot be dialled.
//!
//! A NAT passes packets only from addresses that its site has sent to. A common neighbour therefore introduces the two
//! sites: it sends each the other's observed address, and both dial simultaneously from their single sockets. A
//! reported address is only one to try; the node there must prove its key. The only state is [`Introductions`], one per
//! connection.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::liveness::PROBE_TIMEOUT;
use protocol::overlay::Role;
use tokio::sync::{mpsc, oneshot};

use super::actor::Actor;
use super::conn::{Carrier, Conn};
use super::probes::probe_and_dial;
use super::{Event, Network, wire};
use crate::endpoint::{MAX_TRIED, PeerAddress};
use crate::guard::{Guard, Guards};
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Exchange, Lane, Link, LinkTransport};
use crate::rate_limit::{Bucket, RateLimit};
use crate::tasks::Tasks;

/// The timeout for a connectivity request.
pub(super) const ASK_TIME: Duration = Duration::from_secs(5);

/// The head start of a dial before neighbours are asked for an introduction.
pub(super) const INTRODUCE_AFTER: Duration = Duration::from_secs(2);

/// The maximum number of neighbours asked for an introduction.
const MAX_INTRODUCERS: usize = 8;

/// The maximum number of addresses in an introduction.
pub(super) const MAX_INTRODUCED: usize = 3;

/// The maximum number of concurrent dials triggered by introductions.
const MAX_CALLED: usize = 8;

/// The rate limit for a peer to request or deliver introductions: a burst of sixteen, then one per ten seconds.
const PACE: RateLimit = RateLimit { per_second: 1, burst: 16 };

/// The factor by which that rate is slowed down.
const SLOWER: u32 = 10;

/// The delay before QUIC is retried for a site reached by TCP. It doubles each time, up to [`QUIC_SELDOM`].
pub(super) const QUIC_AFTER: Duration = Duration::from_secs(60);

/// See [`QUIC_AFTER`].
const QUIC_SELDOM: Duration = Duration::from_secs(60 * 60);

/// A peer's token bucket for [`PACE`].
#[derive(Debug)]
pub(super) struct Introductions(Bucket);

impl Introductions {
    pub(super) fn new(now: Duration) -> Self {
        Self(Bucket::new(PACE, now / SLOWER))
    }

    fn take(&mut self, now: Duration, guards: Guards) -> bool {
        !guards.has(Guard::Introductions) || self.0.take(now / SLOWER).is_ok()
    }
}

/// A connectivity request from a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Requests the addresses of a site.
    Where,
    /// Requests the peer's own observed address.
    Seen,
    /// Requests an introduction to another site.
    Introduce,
    /// Reports that another site is dialling this one and should be dialled back.
    Introduced,
}

impl Question {
    pub(super) fn of(head: &[u8]) -> Option<Self> {
        let heads = [
            (wire::WHERE, Self::Where),
            (wire::SEEN, Self::Seen),
            (wire::INTRODUCE, Self::Introduce),
            (wire::INTRODUCED, Self::Introduced),
        ];
        heads.into_iter().find(|(known, _)| head == *known).map(|(_, question)| question)
    }
}

/// The routes to a peer: addresses, and neighbours that may introduce it.
#[derive(Debug)]
pub(super) struct Way {
    pub(super) addresses: Vec<PeerAddress>,
    pub(super) through: Vec<Link>,
}

/// The client for connectivity requests and for dials with an introduction.
#[derive(Clone)]
pub(super) struct Guide {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
}

impl Guide {
    /// Dials a peer. If it does not answer soon, asks neighbours for an introduction; the first route that succeeds
    /// wins.
    pub(super) async fn reach(
        &self,
        network: &dyn Network,
        peer: NodeKey,
        way: Way,
        lane: Lane,
    ) -> Result<AdmittedPeer, HelloError> {
        let Way { addresses, through } = way;
        let can_be_introduced = !through.is_empty();
        let mut direct = network.dial(peer, addresses, lane);
        let failed = tokio::select! {
            outcome = &mut direct => match outcome {
                Err(why @ HelloError::NotReached) if can_be_introduced => Some(why),
                outcome => return outcome,
            },
            () = self.clock.sleep(INTRODUCE_AFTER), if can_be_introduced => None,
        };
        let introduced = async {
            match self.introduction(through, peer).await {
                Some(addresses) => network.dial(peer, addresses, lane).await,
                None => Err(HelloError::NotReached),
            }
        };
        if let Some(why) = failed {
            return introduced.await.map_err(|_| why);
        }
        let mut introduced = pin!(introduced);
        tokio::select! {
            outcome = &mut direct => match outcome {
                Ok(met) => Ok(met),
                Err(why) => introduced.await.map_err(|_| why),
            },
            outcome = &mut introduced => match outcome {
                Ok(met) => Ok(met),
                Err(_) => direct.await,
            },
        }
    }

    /// Asks all these neighbours in parallel for an introduction. Returns the peer's addresses from the first that
    /// agrees.
    async fn introduction(&self, through: Vec<Link>, peer: NodeKey) -> Option<Vec<PeerAddress>> {
        let (tell, mut told) = mpsc::channel(through.len().max(1));
        for link in through {
            let (guide, tell) = (self.clone(), tell.clone());
            self.tasks.spawn("question for an introduction", async move {
                let addresses = guide.ask(&link, wire::INTRODUCE, Bytes::copy_from_slice(&peer.0)).await;
                if !addresses.is_empty() {
                    // The caller already has a result, or is gone.
                    let _ = tell.send(addresses).await;
                }
            });
        }
        drop(tell);
        told.recv().await
    }

    /// Asks each of these peers in turn for a site's addresses, and returns all of them.
    pub(super) async fn search(&self, links: Vec<Link>, site: NodeKey) -> Vec<PeerAddress> {
        let mut found = Vec::new();
        for link in links {
            for address in self.ask(&link, wire::WHERE, Bytes::copy_from_slice(&site.0)).await {
                if !found.contains(&address) {
                    found.push(address);
                }
            }
        }
        found.truncate(MAX_TRIED);
        found
    }

    /// Asks a peer for this site's observed address.
    async fn seen_by(&self, link: &Link) -> Option<SocketAddr> {
        match self.ask(link, wire::SEEN, Bytes::from_static(&[0])).await.first()? {
            PeerAddress::Quic(at) => Some(*at),
            PeerAddress::Tcp(_) => None,
        }
    }

    /// Sends a request that returns addresses. The result is empty on timeout.
    async fn ask(&self, link: &Link, head: &[u8], question: Bytes) -> Vec<PeerAddress> {
        let asked = async {
            let (mut send, mut recv) = link.open(head).await.ok()?;
            recv.allow(2 * wire::MAX_WAY as u64);
            send.send(question).await.ok()?;
            send.finish().await.ok()?;
            let frame = recv.next_within(wire::MAX_WAY).await.ok()??;
            canonical::decode::<Vec<PeerAddress>>(&frame).ok()
        };
        let mut said = self.clock.within(ASK_TIME, asked).await.flatten().unwrap_or_default();
        said.truncate(MAX_TRIED);
        said
    }
}

/// Returns a peer's source address, if others can reach it there.
fn seen_at(link: &Link) -> Option<SocketAddr> {
    match link.path() {
        LinkTransport::Quic | LinkTransport::Memory => link.remote(),
        LinkTransport::Tcp | LinkTransport::Relay => None,
    }
}

impl Carrier {
    pub(super) fn guide(&self) -> Guide {
        Guide { clock: Arc::clone(&self.clock), tasks: self.tasks.clone() }
    }

    /// Answers a peer's connectivity request.
    pub(super) async fn answer(&self, question: Question, peer: NodeKey, seen: Option<SocketAddr>, asked: Exchange) {
        let Exchange { mut send, mut recv, .. } = asked;
        let Ok(Some(frame)) = recv.next_within(wire::MAX_WAY).await else { return };
        let (reply, answer) = oneshot::channel();
        let site = || Some(NodeKey(<[u8; 32]>::try_from(&*frame).ok()?));
        let event = match question {
            Question::Where => site().map(|site| Event::Where(site, reply)),
            Question::Introduce => site().map(|site| Event::Introduce { peer, site, reply }),
            Question::Introduced => {
                // This message has no response.
                drop(reply);
                let said = canonical::decode::<(NodeKey, Vec<PeerAddress>)>(&frame).ok();
                said.map(|(site, addresses)| Event::Introduced { by: peer, site, addresses })
            }
            Question::Seen => {
                drop(reply.send(seen.map(PeerAddress::Quic).into_iter().collect()));
                None
            }
        };
        if let Some(event) = event
            && self.events.send(event).await.is_err()
        {
            return;
        }
        let Ok(addresses) = answer.await else { return };
        if send.send(canonical::encode(&addresses).into()).await.is_ok() {
            let _ = send.finish().await;
        }
    }

    /// Notifies a peer that another site is dialling it.
    fn introduce(&self, link: Link, site: NodeKey, addresses: Vec<PeerAddress>) {
        let clock = Arc::clone(&self.clock);
        self.tasks.spawn("introduction of a site", async move {
            let telling = async {
                let Ok((mut send, _keep)) = link.open(wire::INTRODUCED).await else { return };
                if send.send(canonical::encode(&(site, addresses)).into()).await.is_ok() {
                    let _ = send.finish().await;
                }
            };
            clock.within(ASK_TIME, telling).await;
        });
    }
}

impl Actor {
    /// Returns a peer's addresses and the neighbours that may know it.
    pub(super) fn way(&mut self, peer: &NodeKey) -> Way {
        // A leaf has no link that would help.
        let others = self
            .conns
            .iter()
            .filter(|(key, _)| *key != peer && (*peer == self.me || self.site.role(key) != Some(Role::Leaf)));
        let mut through: Vec<Link> = others.map(|(_, conn)| conn.link.clone()).collect();
        self.draw.shuffle(&mut through, MAX_INTRODUCERS);
        through.truncate(MAX_INTRODUCERS);
        Way { addresses: self.addresses(peer), through }
    }

    /// Asks a new neighbour for this site's observed address.
    pub(super) fn look_into_mirror(&self, link: &Link) {
        if seen_at(link).is_none() {
            return;
        }
        let (guide, events, link) = (self.carrier.guide(), self.carrier.events.clone(), link.clone());
        self.carrier.tasks.spawn("address as a peer sees it", async move {
            if let Some(at) = guide.seen_by(&link).await {
                drop(events.send(Event::Seen(link.peer(), at)).await);
            }
        });
    }

    /// Returns the addresses at which a site can be dialled now: the observed one, then the known ones.
    fn now_at(&mut self, site: &NodeKey) -> Vec<PeerAddress> {
        let seen = self.conns.get(site).and_then(|conn| seen_at(&conn.link)).map(PeerAddress::Quic);
        let known =
            self.addresses(site).into_iter().filter(|at| matches!(at, PeerAddress::Quic(_)) && Some(*at) != seen);
        seen.into_iter().chain(known).take(MAX_INTRODUCED).collect()
    }

    fn has_its_turn(&mut self, peer: &NodeKey, now: Duration) -> bool {
        let guards = self.carrier.guards;
        self.conns.get_mut(peer).is_some_and(|conn| conn.introductions.take(now, guards))
    }

    /// Introduces a peer to a site by sending each the other's addresses, if both are connected here.
    pub(super) fn introduce(&mut self, peer: NodeKey, site: NodeKey, now: Duration) -> Vec<PeerAddress> {
        let Some(link) = self.conns.get(&site).filter(|_| site != peer).map(|conn| conn.link.clone()) else {
            return Vec::new();
        };
        let (asker, wanted) = (self.now_at(&peer), self.now_at(&site));
        if asker.is_empty() || wanted.is_empty() || !self.has_its_turn(&peer, now) {
            return Vec::new();
        }
        self.carrier.introduce(link, peer, asker);
        wanted
    }

    /// Handles an introduction: dials the site that is dialling this one, so that it gets through.
    pub(super) fn introduced(&mut self, by: NodeKey, site: NodeKey, mut addresses: Vec<PeerAddress>, now: Duration) {
        let is_wanted = site != self.me && self.roster.place(&site).is_some() && !self.conns.contains_key(&site);
        let has_room = self.called < MAX_CALLED || !self.carrier.guards.has(Guard::Introductions);
        let is_affordable = self.site.overlay().follows_introduction(&site, &*self.roster);
        if !is_wanted || !is_affordable || !has_room || !self.has_its_turn(&by, now) {
            return;
        }
        addresses.retain(|at| matches!(at, PeerAddress::Quic(_)));
        addresses.truncate(MAX_INTRODUCED);
        self.call(site, addresses, false);
    }

    /// Retries QUIC for a TCP link, as UDP may no longer be blocked. The new link replaces the old.
    pub(super) fn try_quic(&mut self, now: Duration) {
        let is_due = |conn: &Conn| conn.link.path() == LinkTransport::Tcp && conn.quic.0 <= now;
        let Some(peer) = self.conns.iter().find(|(_, conn)| is_due(conn)).map(|(peer, _)| *peer) else { return };
        if let Some(Conn { quic: (at, wait), .. }) = self.conns.get_mut(&peer) {
            (*at, *wait) = (now + *wait, (*wait * 2).min(QUIC_SELDOM));
        }
        let mut addresses = self.addresses(&peer);
        addresses.retain(|at| matches!(at, PeerAddress::Quic(_)));
        if !addresses.is_empty() && self.called < MAX_CALLED && self.site.role(&peer) != Some(Role::Leaf) {
            self.call(peer, addresses, true);
        }
    }

    fn call(&mut self, site: NodeKey, addresses: Vec<PeerAddress>, probes_first: bool) {
        self.called += 1;
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("dial beside others", async move {
            let outcome = if probes_first {
                probe_and_dial(&*network, site, addresses, PROBE_TIMEOUT).await
            } else {
                network.dial(site, addresses, Lane::Control).await
            };
            drop(events.send(Event::Called(site, outcome)).await);
        });
    }

    /// Handles the result of such a dial. The site's own dial may have succeeded too; one of the two links stays.
    pub(super) fn called(&mut self, site: NodeKey, outcome: Result<AdmittedPeer, HelloError>, now: Duration) {
        self.called = self.called.saturating_sub(1);
        match outcome {
            Ok(met) => self.met(met, true, now),
            Err(why) => tracing::debug!(?site, %why, "a site was not reached this way"),
        }
    }
}
