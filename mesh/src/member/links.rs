//! Links for blobs and for the node's services: dialled on demand, with a fallback, and cached while they are used.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, select_ok};
use protocol::identity::NodeKey;
use protocol::io::Clock;
use protocol::overlay::Role;
use tokio::sync::{OnceCell, oneshot};

use super::reach::{Guide, Way};
use super::{Command, Event, MeshMember};
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Lane, Link, LinkTransport};
use crate::tasks::Tasks;

/// The maximum number of links kept open for reuse.
const MAX_LINKS: usize = 64;

/// The idle time after which a cached link is dropped.
pub(super) const LINK_STAYS: Duration = Duration::from_secs(60);

/// The head start of the direct dial and the introduction over a fallback.
pub(super) const FALLBACK_AFTER: Duration = Duration::from_secs(3);

/// The head start of a circuit through a common neighbour over the search for a longer route.
const ROUTE_AFTER: Duration = Duration::from_secs(2);

/// The interval of direct dials while a fallback is in use: its age, within these bounds.
const REDIAL_FIRST: Duration = Duration::from_secs(2);
pub(super) const REDIAL_EVERY: Duration = Duration::from_secs(60);

/// The outcome of a dial, for all callers that wait for it.
pub(super) type Dialling = OnceCell<Result<Link, HelloError>>;

type Attempt<'a> = BoxFuture<'a, Result<Link, HelloError>>;

#[derive(Debug)]
struct Cached {
    link: Link,
    used: Duration,
    /// The time of the last direct dial.
    dialled: Duration,
    opened: Duration,
}

/// At most one link for each peer.
#[derive(Debug)]
pub(super) struct LinkCache {
    links: Mutex<BTreeMap<NodeKey, Cached>>,
    /// The control link that last fell silent, with the bytes that it had received.
    silent: Mutex<Option<(NodeKey, u64)>>,
    clock: Arc<dyn Clock>,
}

impl LinkCache {
    pub(super) fn start(clock: &Arc<dyn Clock>, tasks: &Tasks) -> Arc<Self> {
        let cache = Arc::new(Self { links: Mutex::default(), silent: Mutex::default(), clock: Arc::clone(clock) });
        let swept = Arc::clone(&cache);
        tasks.spawn("unused links", async move {
            loop {
                swept.clock.sleep(LINK_STAYS / 4).await;
                drop(swept.lock());
            }
        });
        cache
    }

    /// The links that are open and were used recently; the others are dropped.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeKey, Cached>> {
        let (now, mut links) = (self.clock.monotonic(), self.links.lock().unwrap_or_else(PoisonError::into_inner));
        links.retain(|_, cached| cached.link.end().is_none() && now.saturating_sub(cached.used) < LINK_STAYS);
        links
    }

    fn silent(&self) -> MutexGuard<'_, Option<(NodeKey, u64)>> {
        self.silent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    /// A peer's link, without counting that as a use.
    fn peek(&self, peer: &NodeKey) -> Option<Link> {
        self.lock().get(peer).map(|cached| cached.link.clone())
    }

    /// A peer's link, and whether it is a fallback that is due for a direct dial.
    fn get(&self, peer: &NodeKey) -> Option<(Link, bool)> {
        let (now, mut links) = (self.clock.monotonic(), self.lock());
        let cached = links.get_mut(peer)?;
        let is_fallback = cached.link.path() == LinkTransport::Relay || cached.link.lane() == Lane::Control;
        let is_due = is_fallback
            && now.saturating_sub(cached.dialled) >= (cached.dialled - cached.opened).clamp(REDIAL_FIRST, REDIAL_EVERY);
        cached.used = now;
        if is_due {
            cached.dialled = now;
        }
        Some((cached.link.clone(), is_due))
    }

    fn insert(&self, link: &Link) {
        let (now, mut links) = (self.clock.monotonic(), self.lock());
        links.insert(link.peer(), Cached { link: link.clone(), used: now, dialled: now, opened: now });
        if links.len() > MAX_LINKS {
            let oldest = links.iter().min_by_key(|(_, cached)| cached.used).map(|(peer, _)| *peer);
            oldest.and_then(|oldest| links.remove(&oldest));
        }
    }
}

fn granted(met: AdmittedPeer) -> Result<Link, HelloError> {
    met.grant.map(|_| met.link).ok_or(HelloError::NotAdmitted("the peer may only renew its grant"))
}

impl MeshMember {
    fn dials(&self) -> MutexGuard<'_, BTreeMap<NodeKey, Arc<Dialling>>> {
        self.dials.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a cached or new link to a peer, for bulk data and the node's services.
    ///
    /// A peer that no dial reaches within three seconds gets a fallback: its control link, or else a circuit through
    /// other sites ([`LinkTransport::Relay`]). A direct link replaces the fallback as soon as there is one.
    ///
    /// A leaf of this site is never dialled. Where either site is metered, the fallback comes first and stays, because a
    /// failed dial costs as much as an hour of silence.
    ///
    /// Concurrent callers share one dial, because a site keeps few links to a peer and closes the oldest for a new one,
    /// even during a transfer.
    pub async fn link(&self, peer: NodeKey) -> Result<Link, HelloError> {
        if let Some(link) = self.known_link(peer) {
            return Ok(link);
        }
        let dialling = Arc::clone(self.dials().entry(peer).or_default());
        let outcome = dialling.get_or_init(|| self.new_link(peer)).await.clone();
        let mut dials = self.dials();
        if dials.get(&peer).is_some_and(|known| Arc::ptr_eq(known, &dialling)) {
            dials.remove(&peer);
        }
        outcome
    }

    /// Whether a dial of a peer would cross a metered uplink.
    fn is_dial_metered(&self, peer: &NodeKey) -> bool {
        let roster = self.nat.store.roster();
        roster.place(&roster.me()).zip(roster.place(peer)).is_some_and(|(here, there)| {
            (here.is_metered || there.is_metered) && (here.uplink.is_none() || here.uplink != there.uplink)
        })
    }

    fn known_link(&self, peer: NodeKey) -> Option<Link> {
        let (link, is_due) = self.links.get(&peer)?;
        if is_due && !self.is_dial_metered(&peer) {
            let commands = self.commands.clone();
            self.replace_fallback(self.direct(peer, async move {
                let (reply, answer) = oneshot::channel();
                commands.send(Event::Command(Command::Way(peer, reply))).await.ok()?;
                Some(answer.await.ok()?.1)
            }));
        }
        Some(link)
    }

    /// The direct dial, with an introduction if it needs one.
    fn direct(
        &self,
        peer: NodeKey,
        way: impl Future<Output = Option<Way>> + Send + 'static,
    ) -> BoxFuture<'static, Result<Link, HelloError>> {
        let guide = Guide { clock: Arc::clone(&self.clock), tasks: self.tasks.clone() };
        let network = Arc::clone(&self.network);
        async move { granted(guide.reach(&*network, peer, way.await.ok_or(HelloError::Busy)?, Lane::Blob).await?) }
            .boxed()
    }

    /// Lets a direct dial go on in the background. The fallback closes when its last user drops it.
    fn replace_fallback(&self, direct: BoxFuture<'static, Result<Link, HelloError>>) {
        let links = Arc::clone(&self.links);
        self.tasks.spawn("direct dial beside a fallback", async move {
            if let Ok(link) = direct.await {
                links.insert(&link);
            }
        });
    }

    async fn new_link(&self, peer: NodeKey) -> Result<Link, HelloError> {
        // A link may have been cached since the last check.
        if let Some(link) = self.known_link(peer) {
            return Ok(link);
        }
        let (control, is_metered) = (self.neighbours().await.remove(&peer), self.is_dial_metered(&peer));
        if let Some((link, role)) = &control {
            // Keep-alives are rare there, so a pull does not wait for them to find a dead link.
            let is_worth_a_dial = link.is_dialled() && *self.links.silent() == Some((peer, link.received()));
            if (is_metered || *role == Role::Leaf) && !is_worth_a_dial {
                return Ok(link.clone());
            }
        }
        let (_, way) = self.ask(|reply| Command::Way(peer, reply)).await.ok_or(HelloError::Busy)?;
        let mut direct = self.direct(peer, std::future::ready(Some(way)));
        if is_metered && control.is_none() {
            let circuit = self.fallback(peer).map(|link| link.ok_or(HelloError::NotReached)).boxed();
            return self.hedged(circuit, FALLBACK_AFTER, direct).await.inspect(|link| self.links.insert(link));
        }
        let mut fallback = self.fallback(peer).boxed();
        let after_head_start = async {
            self.clock.sleep(FALLBACK_AFTER).await;
            (&mut fallback).await
        };
        let outcome = tokio::select! {
            outcome = &mut direct => outcome,
            link = after_head_start => match link {
                Some(link) => {
                    self.links.insert(&link);
                    self.replace_fallback(direct);
                    return Ok(link);
                }
                None => return direct.await.inspect(|link| self.links.insert(link)),
            },
        };
        let link = match outcome {
            Ok(link) => link,
            // The peer has refused, and would do the same through a circuit.
            Err(why @ (HelloError::RefusedByPeer(_) | HelloError::NotAdmitted(_))) => {
                return self.connected(peer).await.ok_or(why);
            }
            Err(why) => fallback.await.ok_or(why)?,
        };
        self.links.insert(&link);
        Ok(link)
    }

    /// Returns the peer's control link, or else a circuit. A peer behind a NAT may have dialled this site, and its
    /// control link carries exchanges too.
    async fn fallback(&self, peer: NodeKey) -> Option<Link> {
        let way = match self.ask(|reply| Command::Way(peer, reply)).await? {
            (Some(control), _) => return Some(control),
            (None, way) => way,
        };
        let linked = |met: Option<AdmittedPeer>| granted(met.ok_or(HelloError::NotReached)?);
        let relayed = self.nat.dial_relayed(peer, way.through).map(linked).boxed();
        self.hedged(relayed, ROUTE_AFTER, self.nat.dial_routed(peer).map(linked).boxed()).await.ok()
    }

    /// Returns the link of either attempt. The second starts once the first has failed or has used its head start.
    async fn hedged<'a>(
        &self,
        mut first: Attempt<'a>,
        head_start: Duration,
        second: Attempt<'a>,
    ) -> Result<Link, HelloError> {
        tokio::select! {
            outcome = &mut first => if outcome.is_ok() { outcome } else { second.await },
            () = self.clock.sleep(head_start) => select_ok([first, second]).await.map(|(link, _)| link),
        }
    }

    /// Returns a link for one low-priority request: an open one, or a new one that closes on drop. It uses no
    /// introduction, and is not dialled if it would displace another link.
    pub async fn link_for_question(&self, peer: NodeKey) -> Result<Link, HelloError> {
        let (control, way) = self.ask(|reply| Command::Way(peer, reply)).await.ok_or(HelloError::Busy)?;
        if let Some(link) = control.or_else(|| self.links.peek(&peer)) {
            return Ok(link);
        }
        // Two sites keep two blob links at most, and close the oldest for a third.
        let open = self.network.blob_links().iter().filter(|link| link.peer() == peer).count();
        if open + usize::from(self.dials().contains_key(&peer)) > 1 {
            return Err(HelloError::Busy);
        }
        granted(self.network.dial(peer, way.addresses, Lane::Blob).await?)
    }

    /// Evicts an unresponsive link from the cache, so that the next caller gets a new one. Current users may continue.
    pub fn doubt(&self, link: &Link) {
        if link.lane() == Lane::Control {
            *self.links.silent() = Some((link.peer(), link.received()));
        }
        self.links.lock().retain(|_, cached| !cached.link.is(link));
    }
}
