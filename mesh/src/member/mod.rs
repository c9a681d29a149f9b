//! A site that takes part in its mesh: the machines of `protocol`, driven by one task that owns them.
//!
//! [`MeshMember`] is the handle of the node. Behind it: the actor, which hands what happens to the machines and carries
//! out what they decide; the tasks of each connection (`conn`), which read and write and decide nothing; the keeper,
//! which checks and keeps records before anybody hears of them. What is durable is the node's
//! ([`crate::ports::RecordStore`]); all else here is made anew at each start.

mod absence;
mod actor;
mod book;
mod conn;
mod decline;
mod driver;
#[cfg(test)]
mod hostile;
mod keeper;
#[cfg(test)]
mod limit_tests;
mod links;
mod mirror;
mod nat;
mod peers;
mod reach;
mod shelf;
#[cfg(test)]
mod stories;
mod swaps;
mod traffic;
mod usage;
mod wire;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::record::{MeshId, RecordId, ScopeId, StoredRecord};
use protocol::seam::{Clock, Entropy};
use protocol::site::{ReconcileFrame, ReconcileId};
use protocol::{Digest, presence};
use tokio::sync::{mpsc, oneshot};

use crate::beacon::{Beacon, BeaconIdentity, NearbySite};
use crate::endpoint::{Arrival, Endpoint, PeerAddress};
use crate::exchange::BlobServer;
use crate::guard::Guards;
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Lane, Link, LinkFigures, LinkTransport};
use crate::ports::{IntakeOutcome, RecordInfo, RecordStore, Services};
use crate::tasks::Tasks;
pub use absence::{FailedDial, PeerAbsence};
use actor::Actor;
use conn::{ConnId, Out};
use links::{Dialling, LinkCache};
use nat::Nat;
pub use nat::{PortMapping, Reachability};
use reach::{Guide, Way};
pub use usage::RecordLimitState;

/// How long [`MeshMember::stop`] waits for tasks to see that it is over.
const FAREWELL: Duration = Duration::from_secs(3);

/// Events that wait for the actor; whoever has more waits.
const EVENTS: usize = 1024;

/// The way to other sites: the endpoint, or a stand-in in tests.
pub trait Network: Debug + Send + Sync + 'static {
    /// See [`Endpoint::dial`].
    fn dial(&self, peer: NodeKey, addresses: Vec<PeerAddress>, lane: Lane) -> Dial<'_>;

    /// See [`Endpoint::accept`].
    fn accept(&self) -> std::pin::Pin<Box<dyn Future<Output = Option<Arrival>> + Send + '_>>;

    /// See [`Endpoint::drop_peer`].
    fn drop_peer(&self, peer: &NodeKey);

    /// See [`Endpoint::blob_links`].
    fn blob_links(&self) -> Vec<Link>;

    /// The endpoint that circuits, dial-backs and port mappings need; a network in memory has none.
    fn endpoint(&self) -> Option<&Endpoint> {
        None
    }
}

/// A dial on its way.
pub type Dial<'a> = std::pin::Pin<Box<dyn Future<Output = Result<AdmittedPeer, HelloError>> + Send + 'a>>;

impl Network for Endpoint {
    fn dial(&self, peer: NodeKey, addresses: Vec<PeerAddress>, lane: Lane) -> Dial<'_> {
        Box::pin(async move { Self::dial(self, peer, &addresses, lane).await })
    }

    fn accept(&self) -> std::pin::Pin<Box<dyn Future<Output = Option<Arrival>> + Send + '_>> {
        Box::pin(Self::accept(self))
    }

    fn drop_peer(&self, peer: &NodeKey) {
        Self::drop_peer(self, peer);
    }

    fn blob_links(&self) -> Vec<Link> {
        Self::blob_links(self)
    }

    fn endpoint(&self) -> Option<&Endpoint> {
        Some(self)
    }
}

/// What a member is made of.
pub struct MemberParts {
    /// Its key.
    pub secret: NodeSecret,
    /// Its mesh.
    pub mesh: MeshId,
    /// The way to others.
    pub network: Arc<dyn Network>,
    /// Its records.
    pub store: Arc<dyn RecordStore>,
    /// What the node does for peers.
    pub services: Arc<dyn Services>,
    /// Its blobs, for those that may have them.
    pub giver: Arc<BlobServer>,
    /// Where peers are said to be: from an invitation, or configured.
    pub seeds: Vec<(NodeKey, Vec<PeerAddress>)>,
    /// How sites of its LAN find it, and it them, if they are to.
    pub beacon: Option<Beacon>,
    /// Time.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// Which stream of a link something came on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stream {
    Talk,
    Cast,
    Urgent,
}

/// Which reconciliation. Words of one that is over may still be on their way when the next has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Which {
    conn: ConnId,
    id: ReconcileId,
}

/// What happens to the actor.
#[derive(Debug)]
enum Event {
    Arrived(Arrival),
    Dialled(NodeKey, u64, Result<AdmittedPeer, HelloError>),
    Closed(ConnId, NodeKey),
    Heard(ConnId, NodeKey, Stream, Bytes),
    Wrong(ConnId, NodeKey, &'static str),
    Declined(ConnId, NodeKey, decline::Declined),
    MeetAsked(Which, mpsc::Sender<Out>),
    MeetHeard(Which, ReconcileFrame),
    /// These are on their way to the keeper.
    MeetRecords(Which, Vec<RecordId>),
    MeetGone(Which),
    LaneSent(Which, u8),
    Kept(keeper::Outcome),
    /// The node has committed something: records up to that place, of which these are some.
    Written(Vec<RecordInfo>, u64),
    Answer {
        peer: NodeKey,
        id: u32,
        had: Vec<bool>,
    },
    /// A peer asks where a site may be found.
    Where(NodeKey, oneshot::Sender<Vec<PeerAddress>>),
    /// Peers say where a site may be found.
    Found(NodeKey, u64, Vec<PeerAddress>),
    /// From where a peer sees this site.
    Seen(NodeKey, SocketAddr),
    /// A site of this LAN, as it says.
    Near(NearbySite),
    /// A peer wants to meet a site.
    Introduce {
        peer: NodeKey,
        site: NodeKey,
        reply: oneshot::Sender<Vec<PeerAddress>>,
    },
    /// A peer says that a site dials this one now.
    Introduced {
        by: NodeKey,
        site: NodeKey,
        addresses: Vec<PeerAddress>,
    },
    /// What came of dialling it.
    Called(NodeKey, Result<AdmittedPeer, HelloError>),
    /// What came of dialling a peer whose link broke.
    Sounded(NodeKey, Result<AdmittedPeer, HelloError>),
    Command(Command),
}

impl From<keeper::Outcome> for Event {
    fn from(outcome: keeper::Outcome) -> Self {
        Self::Kept(outcome)
    }
}

impl From<NearbySite> for Event {
    fn from(near: NearbySite) -> Self {
        Self::Near(near)
    }
}

/// What the node asks of the actor.
#[derive(Debug)]
enum Command {
    Picture(oneshot::Sender<MeshSnapshot>),
    Candidates(ScopeId, Vec<Digest>, oneshot::Sender<Vec<(NodeKey, CandidateGround)>>),
    Figures(oneshot::Sender<Arc<[LinkFigures]>>),
    Claimed(NodeKey, Vec<(ScopeId, Digest)>, oneshot::Sender<Vec<bool>>),
    Way(NodeKey, oneshot::Sender<(Option<Link>, Way)>),
    There(usize, oneshot::Sender<Vec<(NodeKey, Vec<PeerAddress>)>>),
    /// A site is said to be there.
    IsAt(NodeKey, Vec<PeerAddress>),
    Misled(NodeKey, ScopeId, usize, usize),
    Hold(ScopeId, Digest, Option<protocol::holdings::HoldingState>),
    Has(RecordId, oneshot::Sender<bool>),
    /// Peers are told that this site stops.
    Farewell(oneshot::Sender<()>),
}

/// What is known of one site.
#[derive(Clone, Debug)]
pub struct SitePresence {
    /// Which.
    pub key: NodeKey,
    /// When it was last there, by each kind of evidence; `None`: never, as far as this site heard.
    pub seen: Option<presence::SiteSightings>,
    /// What it said of itself last, and whether there is recent proof that it is there.
    pub status: Option<presence::PresenceStatus>,
    /// Whether that is recent, and nobody found since that the site can't be reached.
    pub fresh: bool,
    /// Whether it is a neighbour in the overlay.
    pub neighbour: bool,
    /// How this site is connected with it now.
    pub link: Option<(LinkTransport, Option<SocketAddr>)>,
    /// How often it was cut off for doing wrong, and what for last.
    pub blamed: Option<(u32, &'static str)>,
    /// Whether this site or another found that it can't be reached.
    pub is_lost: bool,
    /// What is known about why there is no link to it.
    pub absence: PeerAbsence,
}

/// Why a site is worth asking for content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CandidateGround {
    /// Its hints name the content.
    Hint,
    /// This site is connected with it.
    Connected,
    /// It was seen recently.
    Present,
    /// It was lost, and may be back.
    Lost,
}

/// The mesh as this site sees it.
#[derive(Clone, Debug)]
pub struct MeshSnapshot {
    /// Every other site of the roster, and this one, by key.
    pub sites: Vec<SitePresence>,
    /// Records here.
    pub records: u64,
    /// The same at two sites that hold the same records.
    pub fingerprint: u64,
    /// How long ago this site last agreed with another on all records both may see; `None`: not yet in this life.
    pub agreed: Option<Duration>,
    /// How far the store's records were read: all up to there have arrived.
    pub place: u64,
    /// For how long this site has had no link with any other; `None` while it has one.
    pub alone: Option<Duration>,
    /// Sites that let this one in no more.
    pub refused_by: Vec<NodeKey>,
    /// Authors that are at or near a limit on their records, this site included.
    pub limited: BTreeMap<NodeKey, RecordLimitState>,
}

/// A site in its mesh. Dropped, it leaves without a farewell.
#[derive(Debug)]
pub struct MeshMember {
    commands: mpsc::Sender<Event>,
    network: Arc<dyn Network>,
    clock: Arc<dyn Clock>,
    tasks: Tasks,
    links: Arc<LinkCache>,
    nat: Arc<Nat>,
    dials: Mutex<BTreeMap<NodeKey, Arc<Dialling>>>,
    usage: usage::AuthorUsage,
    /// Weak, since it holds the node, which holds this handle.
    giver: Weak<BlobServer>,
}

impl MeshMember {
    /// Reads what there is of records, and begins to take part.
    ///
    /// # Errors
    /// The store's.
    pub async fn start(parts: MemberParts) -> io::Result<Arc<Self>> {
        Self::start_with(parts, Guards::default()).await
    }

    async fn start_with(parts: MemberParts, guards: Guards) -> io::Result<Arc<Self>> {
        let tasks = Tasks::default();
        let (events, queue) = mpsc::channel(EVENTS);
        let (network, clock) = (Arc::clone(&parts.network), Arc::clone(&parts.clock));
        let giver = Arc::downgrade(&parts.giver);
        if let Some(beacon) = parts.beacon {
            let speaker =
                BeaconIdentity { secret: parts.secret.clone(), mesh: parts.mesh, clock: Arc::clone(&clock), guards };
            tasks.spawn("sites of this LAN", beacon.run(speaker, events.clone()));
        }
        let actor = Actor::open(parts, guards, tasks.clone(), events.clone()).await?;
        let usage = actor.usage.clone();
        let nat = Arc::clone(&actor.carrier.nat);
        tasks.spawn("member of the mesh", actor.run(queue));
        let (door, arrivals) = (Arc::clone(&network), events.clone());
        tasks.spawn("arrivals of peers", async move {
            while let Some(arrival) = door.accept().await {
                if arrivals.send(Event::Arrived(arrival)).await.is_err() {
                    break;
                }
            }
        });
        let links = LinkCache::start(&clock, &tasks);
        Ok(Arc::new(Self {
            commands: events,
            network,
            clock,
            tasks,
            links,
            nat,
            dials: Mutex::default(),
            usage,
            giver,
        }))
    }

    /// Leaves: peers are told, and nothing is sent or taken any more.
    pub async fn stop(&self) {
        tokio::select! {
            _ = self.ask(Command::Farewell) => {}
            () = self.clock.sleep(FAREWELL) => {}
        }
        self.tasks.end();
        self.links.clear();
        tokio::select! {
            () = self.tasks.ended() => {}
            () = self.clock.sleep(FAREWELL) => {}
        }
    }

    async fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.commands.send(Event::Command(command(reply))).await.ok()?;
        answer.await.ok()
    }

    /// The mesh as this site sees it; `None` once it has stopped.
    pub async fn picture(&self) -> Option<MeshSnapshot> {
        self.ask(Command::Picture).await
    }

    /// The measurements of this site's links, at most a second old: first the neighbours, then other sites with which
    /// blobs are moving.
    pub async fn link_figures(&self) -> Arc<[LinkFigures]> {
        self.ask(Command::Figures).await.unwrap_or_default()
    }

    /// For each image, whether a site last announced that it holds all of it. Only sites of this region announce that.
    pub async fn claimed_by(&self, site: NodeKey, images: Vec<(ScopeId, Digest)>) -> Vec<bool> {
        self.ask(|reply| Command::Claimed(site, images, reply)).await.unwrap_or_default()
    }

    /// Some sites that are there now, drawn by lot, and where: at most so many.
    pub async fn some_there(&self, most: usize) -> Vec<(NodeKey, Vec<PeerAddress>)> {
        self.ask(|reply| Command::There(most, reply)).await.unwrap_or_default()
    }

    /// A site may be found there: that is tried when it is dialled next.
    pub async fn is_at(&self, site: NodeKey, addresses: Vec<PeerAddress>) {
        drop(self.commands.send(Event::Command(Command::IsAt(site, addresses))).await);
    }

    /// Who is said to have any of these, best first; neighbours that may hold the scope come after those that claim.
    pub async fn candidates(&self, scope: ScopeId, digests: Vec<Digest>) -> Vec<(NodeKey, CandidateGround)> {
        self.ask(|reply| Command::Candidates(scope, digests, reply)).await.unwrap_or_default()
    }

    /// A peer was asked for so many, and had so many: what it claims is believed accordingly.
    pub async fn had(&self, peer: NodeKey, scope: ScopeId, asked: usize, had: usize) {
        drop(self.commands.send(Event::Command(Command::Misled(peer, scope, asked, had))).await);
    }

    /// This site has an image, complete or in progress; `None`: not any more.
    pub async fn hold(&self, scope: ScopeId, image: Digest, holding: Option<protocol::holdings::HoldingState>) {
        drop(self.commands.send(Event::Command(Command::Hold(scope, image, holding))).await);
    }

    /// Stores verified records that came without a connection, within their authors' limits. Those past a limit are
    /// returned among the strangers. Neighbours hear of the others as of any new record in the store.
    ///
    /// # Errors
    /// The store's.
    pub async fn take_carried(
        &self,
        store: &dyn RecordStore,
        mut rest: Vec<StoredRecord>,
    ) -> io::Result<IntakeOutcome> {
        let mut outcome = IntakeOutcome::default();
        // A second look: the first may have stored a grant that makes room, or met duplicates.
        for _ in 0..2 {
            let roster = store.roster();
            let admitted: Vec<StoredRecord>;
            let offered = rest.iter().map(|held| (roster.me(), RecordInfo::of(held)));
            let mut fits = self.usage.admit(offered, &*roster, self.clock.monotonic()).into_iter();
            (admitted, rest) = rest.into_iter().partition(|_| fits.next() == Some(true));
            if admitted.is_empty() {
                break;
            }
            let infos: BTreeMap<_, _> = admitted.iter().map(|held| (held.record.id(), RecordInfo::of(held))).collect();
            let IntakeOutcome { taken, strangers } = store.take_in(admitted).await?;
            // The actor counts this site's own records.
            let new = taken.iter().filter_map(|id| infos.get(id)).filter(|info| info.author != roster.me());
            new.for_each(|info| self.usage.count(info, false));
            outcome.taken.extend(taken);
            outcome.strangers.extend(strangers);
        }
        outcome.strangers.extend(rest.iter().map(|held| held.record.id()));
        Ok(outcome)
    }

    /// See [`BlobServer::upload_rate`].
    #[must_use]
    pub fn upload_rate(&self) -> u64 {
        self.giver.upgrade().map_or(0, |giver| giver.upload_rate())
    }

    /// Whether a record has come here.
    pub async fn has(&self, record: RecordId) -> bool {
        self.ask(|reply| Command::Has(record, reply)).await.unwrap_or(false)
    }

    /// The link over which this site takes part with a peer, while there is one.
    pub async fn connected(&self, peer: NodeKey) -> Option<Link> {
        self.ask(|reply| Command::Way(peer, reply)).await?.0
    }

    /// A link over which a peer may give this site a new grant: any other one while its grant holds, and one for nothing
    /// else when it has lapsed. Who asks closes it.
    pub async fn link_to_renew(&self, peer: NodeKey) -> Result<Link, HelloError> {
        match self.link(peer).await {
            // A lapsed site is received on this lane alone.
            Err(HelloError::RefusedByPeer(_) | HelloError::NotAdmitted(_) | HelloError::Broken(_)) => {
                let (_, way) = self.ask(|reply| Command::Way(peer, reply)).await.ok_or(HelloError::Busy)?;
                let guide = Guide { clock: Arc::clone(&self.clock), tasks: self.tasks.clone() };
                Ok(guide.reach(&*self.network, peer, way, Lane::Control).await?.link)
            }
            outcome => outcome,
        }
    }

    /// Asks a peer something over a link of its own: the head of one of the node's services.
    ///
    /// # Errors
    /// Why there is no link, or that it broke.
    pub async fn open(&self, peer: NodeKey, head: &[u8]) -> io::Result<(crate::link::Send, crate::link::Recv)> {
        let link = self.link(peer).await.map_err(|why| io::Error::new(io::ErrorKind::HostUnreachable, why))?;
        link.open(head).await.map_err(io::Error::other)
    }
}

impl Drop for MeshMember {
    fn drop(&mut self) {
        self.tasks.end();
    }
}
