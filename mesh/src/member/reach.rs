//! The way to sites: who knows where one is, from where this one is seen, and how two meet that can't be dialled.
//!
//! A NAT lets in whom its site has spoken to. So a common neighbour introduces the two: it tells each where it sees the
//! other, and both dial at the same moment, from the one socket each has. What is told is an address to try; who answers
//! there has to prove its key. Owns nothing but [`Introductions`], of which each connection has one.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::canonical;
use protocol::identity::NodeKey;
use protocol::seam::Clock;
use tokio::sync::{mpsc, oneshot};

use super::actor::Actor;
use super::conn::{Carrier, Conn};
use super::{Event, Network, wire};
use crate::endpoint::{MAX_TRIED, PeerAddress};
use crate::guard::{Guard, Guards};
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Exchange, Lane, Link, LinkTransport};
use crate::pace::{Bucket, RateLimit};
use crate::tasks::Tasks;

/// How long a question about the way may take.
pub(super) const ASK_TIME: Duration = Duration::from_secs(5);

/// How long a dial has for itself before neighbours are asked to introduce the two.
pub(super) const INTRODUCE_AFTER: Duration = Duration::from_secs(2);

/// Most neighbours asked for an introduction.
const MAX_INTRODUCERS: usize = 8;

/// Most addresses told of one who is introduced.
pub(super) const MAX_INTRODUCED: usize = 3;

/// Most sites dialled at once because a neighbour said so.
const MAX_CALLED: usize = 8;

/// How often a peer may ask for an introduction, or bring one: sixteen at once, and then one in ten seconds.
const PACE: RateLimit = RateLimit { per_second: 1, burst: 16 };

/// How much slower than its pace says.
const SLOWER: u32 = 10;

/// How soon a site that is reached by TCP is tried by QUIC again; then after twice as long each time, at most [`QUIC_SELDOM`].
pub(super) const QUIC_AFTER: Duration = Duration::from_secs(60);

/// See [`QUIC_AFTER`].
const QUIC_SELDOM: Duration = Duration::from_secs(60 * 60);

/// What is left to a peer of [`PACE`].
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

/// What peers ask and say about the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    /// Where a site may be found.
    Where,
    /// From where the peer that asks is seen.
    Seen,
    /// Whether this site brings the peer and another together.
    Introduce,
    /// Another site dials this one now, and is to be dialled.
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

/// How a peer may be reached: addresses, and neighbours that may introduce it.
#[derive(Debug)]
pub(super) struct Way {
    pub(super) addresses: Vec<PeerAddress>,
    pub(super) through: Vec<Link>,
}

/// Asks peers about the way, and goes it.
#[derive(Clone)]
pub(super) struct Guide {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) tasks: Tasks,
}

impl Guide {
    /// Goes to a peer. When it does not answer soon, neighbours are asked for an introduction; the first way that leads
    /// there counts.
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

    /// Asks all of these at once whether they bring us together; where the peer is, as the first says that does.
    async fn introduction(&self, through: Vec<Link>, peer: NodeKey) -> Option<Vec<PeerAddress>> {
        let (tell, mut told) = mpsc::channel(through.len().max(1));
        for link in through {
            let (guide, tell) = (self.clone(), tell.clone());
            self.tasks.spawn("question for an introduction", async move {
                let addresses = guide.ask(&link, wire::INTRODUCE, Bytes::copy_from_slice(&peer.0)).await;
                if !addresses.is_empty() {
                    // Who asked has its answer already, or is gone.
                    let _ = tell.send(addresses).await;
                }
            });
        }
        drop(tell);
        told.recv().await
    }

    /// Asks several, one after the other, where a site may be found: all they say.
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

    /// From where a peer sees this site.
    async fn seen_by(&self, link: &Link) -> Option<SocketAddr> {
        match self.ask(link, wire::SEEN, Bytes::from_static(&[0])).await.first()? {
            PeerAddress::Quic(at) => Some(*at),
            PeerAddress::Tcp(_) => None,
        }
    }

    /// A question whose answer are addresses; none when there is no answer in time.
    async fn ask(&self, link: &Link, head: &[u8], question: Bytes) -> Vec<PeerAddress> {
        let asked = async {
            let (mut send, mut recv) = link.open(head).await.ok()?;
            recv.allow(2 * wire::MAX_WAY as u64);
            send.send(question).await.ok()?;
            send.finish().await.ok()?;
            let frame = recv.next_within(wire::MAX_WAY).await.ok()??;
            canonical::decode::<Vec<PeerAddress>>(&frame).ok()
        };
        let mut said = tokio::select! {
            said = asked => said.unwrap_or_default(),
            () = self.clock.sleep(ASK_TIME) => Vec::new(),
        };
        said.truncate(MAX_TRIED);
        said
    }
}

/// Where a peer is seen to speak from, by its link, if that is where others can speak to it.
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

    /// Answers what a peer asks about the way.
    pub(super) async fn answer(&self, question: Question, peer: NodeKey, seen: Option<SocketAddr>, asked: Exchange) {
        let Exchange { mut send, mut recv, .. } = asked;
        let Ok(Some(frame)) = recv.next_within(wire::MAX_WAY).await else { return };
        let (reply, answer) = oneshot::channel();
        let site = || Some(NodeKey(<[u8; 32]>::try_from(&*frame).ok()?));
        let event = match question {
            Question::Where => site().map(|site| Event::Where(site, reply)),
            Question::Introduce => site().map(|site| Event::Introduce { peer, site, reply }),
            Question::Introduced => {
                // There is nothing to answer.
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

    /// Tells a peer that another dials it now.
    fn introduce(&self, link: Link, site: NodeKey, addresses: Vec<PeerAddress>) {
        let clock = Arc::clone(&self.clock);
        self.tasks.spawn("introduction of a site", async move {
            let telling = async {
                let Ok((mut send, _keep)) = link.open(wire::INTRODUCED).await else { return };
                if send.send(canonical::encode(&(site, addresses)).into()).await.is_ok() {
                    let _ = send.finish().await;
                }
            };
            tokio::select! {
                () = telling => {}
                () = clock.sleep(ASK_TIME) => {}
            }
        });
    }
}

impl Actor {
    /// How to reach a peer: where it may be, and who may know it.
    pub(super) fn way(&mut self, peer: &NodeKey) -> Way {
        let others = self.conns.iter().filter(|(key, _)| *key != peer);
        let mut through: Vec<Link> = others.map(|(_, conn)| conn.link.clone()).collect();
        self.draw.shuffle(&mut through, MAX_INTRODUCERS);
        through.truncate(MAX_INTRODUCERS);
        Way { addresses: self.addresses(peer), through }
    }

    /// Asks a new neighbour from where it sees this site.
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

    /// Where a site may be dialled now: from where it is seen, then what is known of it.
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

    /// A peer wants to meet a site: both are told where the other is, if this one is connected with both.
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

    /// A peer says that a site dials this one now, and is to be dialled so that it gets through.
    pub(super) fn introduced(&mut self, by: NodeKey, site: NodeKey, mut addresses: Vec<PeerAddress>, now: Duration) {
        let is_wanted = site != self.me && self.roster.place(&site).is_some() && !self.conns.contains_key(&site);
        let has_room = self.called < MAX_CALLED || !self.carrier.guards.has(Guard::Introductions);
        if !is_wanted || !has_room || !self.has_its_turn(&by, now) {
            return;
        }
        addresses.retain(|at| matches!(at, PeerAddress::Quic(_)));
        addresses.truncate(MAX_INTRODUCED);
        self.call(site, addresses);
    }

    /// A link by TCP is a makeshift: whatever drops UDP may be gone. The new link takes the place of the old.
    pub(super) fn try_quic(&mut self, now: Duration) {
        let is_due = |conn: &Conn| conn.link.path() == LinkTransport::Tcp && conn.quic.0 <= now;
        let Some(peer) = self.conns.iter().find(|(_, conn)| is_due(conn)).map(|(peer, _)| *peer) else { return };
        if let Some(Conn { quic: (at, wait), .. }) = self.conns.get_mut(&peer) {
            (*at, *wait) = (now + *wait, (*wait * 2).min(QUIC_SELDOM));
        }
        let mut addresses = self.addresses(&peer);
        addresses.retain(|at| matches!(at, PeerAddress::Quic(_)));
        if !addresses.is_empty() && self.called < MAX_CALLED {
            self.call(peer, addresses);
        }
    }

    fn call(&mut self, site: NodeKey, addresses: Vec<PeerAddress>) {
        self.called += 1;
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("dial beside others", async move {
            let outcome = network.dial(site, addresses, Lane::Control).await;
            drop(events.send(Event::Called(site, outcome)).await);
        });
    }

    /// What came of it. Its own dial may have got through, too: of the two links one stays.
    pub(super) fn called(&mut self, site: NodeKey, outcome: Result<AdmittedPeer, HelloError>, now: Duration) {
        self.called = self.called.saturating_sub(1);
        match outcome {
            Ok(met) => self.met(met, true, now),
            Err(why) => tracing::debug!(?site, %why, "a site was not reached this way"),
        }
    }
}
