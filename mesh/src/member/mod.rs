//! A running member of a mesh: the state machines of `protocol`, driven by one task that owns them.
//!
//! [`MeshMember`] is the node's handle. Behind it, the actor passes events to the machines and carries out their
//! effects; the tasks of each connection (`conn`) only read and write; and the ingest task validates and stores records
//! before they are announced. All durable state belongs to the node ([`crate::ports::RecordStore`]); everything else is
//! rebuilt at each start.

mod absence;
mod actor;
mod address_book;
mod conn;
#[cfg(test)]
mod cut_tests;
mod cuts;
mod decline;
mod driver;
#[cfg(test)]
mod hostile;
#[cfg(test)]
mod limit_tests;
mod links;
mod nat;
mod neighbours;
mod observed_addresses;
mod peers;
mod probes;
mod rack;
mod reach;
mod record_index;
mod record_ingest;
#[cfg(test)]
mod scenario_tests;
mod swaps;
mod traffic;
mod usage;
mod wire;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use bytes::Bytes;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::io::{Clock, Entropy};
use protocol::overlay::Role;
use protocol::record::{MeshId, RecordId, ScopeId, StoredRecord};
use protocol::site::{ReconcileFrame, ReconcileId};
use protocol::{Digest, presence};
use tokio::sync::{mpsc, oneshot, watch};

use crate::beacon::{Beacon, BeaconIdentity, NearbySite};
use crate::endpoint::{Arrival, Endpoint, PeerAddress};
use crate::exchange::BlobServer;
use crate::guard::Guards;
use crate::hello::{AdmittedPeer, HelloError};
use crate::link::{Lane, Link, LinkFigures, LinkTransport};
use crate::ports::{IntakeOutcome, RecordInfo, RecordStore, Services};
use crate::tasks::Tasks;
use actor::Actor;
use conn::{ConnId, Out};
use links::{Dialling, LinkCache};
use nat::Nat;
use reach::{Guide, Way};

pub use absence::{FailedDial, PeerAbsence};
pub use nat::{PortMapping, Reachability};
pub use neighbours::Neighbours;
pub use usage::RecordLimitState;

/// The time [`MeshMember::stop`] waits for tasks to notice the shutdown.
const FAREWELL: Duration = Duration::from_secs(3);

/// The longest wait for activity, because statuses also age without any event.
const MAX_IDLE_WAIT: Duration = Duration::from_secs(30);

/// The capacity of the actor's event queue; senders wait when it is full.
const EVENTS: usize = 1024;

/// The connectivity to other sites: the endpoint, or a fake in tests.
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

/// A dial in progress.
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

/// The dependencies of a member.
pub struct MemberParts {
    /// Its key.
    pub secret: NodeSecret,
    /// Its mesh.
    pub mesh: MeshId,
    /// Its connectivity to other sites.
    pub network: Arc<dyn Network>,
    /// Its records.
    pub store: Arc<dyn RecordStore>,
    /// The node's services for peers.
    pub services: Arc<dyn Services>,
    /// The server of its blobs, for authorized peers.
    pub giver: Arc<BlobServer>,
    /// Initial peer addresses, from an invitation or the configuration.
    pub seeds: Vec<(NodeKey, Vec<PeerAddress>)>,
    /// LAN discovery, if enabled.
    pub beacon: Option<Beacon>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// The stream of a link on which a frame arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stream {
    Talk,
    Cast,
    Urgent,
}

/// Identifies a reconciliation. Frames of a finished one may still be in flight after the next has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Which {
    conn: ConnId,
    id: ReconcileId,
}

/// An input to the actor.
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
    /// These records are queued for ingestion.
    MeetRecords(Which, Vec<RecordId>),
    /// A peer sends cuts of a scope. The reply is whether they may join the set.
    MeetCuts(Which, ScopeId, oneshot::Sender<bool>),
    MeetGone(Which),
    LaneSent(Which, u8),
    Kept(record_ingest::Outcome),
    /// The node has committed records up to that cursor, including these.
    Written(Vec<RecordInfo>, u64),
    /// These records may have left the set or returned to it.
    Stale(Vec<RecordId>),
    /// The stale records that are in the set, and those that are not.
    Refreshed(Vec<RecordInfo>, Vec<RecordId>),
    Answer {
        peer: NodeKey,
        id: u32,
        had: Vec<bool>,
    },
    /// A peer requests the addresses of a site.
    Where(NodeKey, oneshot::Sender<Vec<PeerAddress>>),
    /// Peers reported the addresses of a site that is being dialled.
    Found(NodeKey, u64, peers::Attempt, Vec<PeerAddress>),
    /// Whether a connected peer can be dialled.
    DialledBack(ConnId, NodeKey, bool),
    /// A failed dial-back is to be repeated.
    DialBackDue(ConnId, NodeKey),
    /// The address at which a peer sees this site.
    Seen(NodeKey, SocketAddr),
    /// A site announced itself on this LAN.
    Near(NearbySite),
    /// A peer requests an introduction to a site.
    Introduce {
        peer: NodeKey,
        site: NodeKey,
        reply: oneshot::Sender<Vec<PeerAddress>>,
    },
    /// A peer reports that a site is dialling this one.
    Introduced {
        by: NodeKey,
        site: NodeKey,
        addresses: Vec<PeerAddress>,
    },
    /// The result of dialling that site.
    Called(NodeKey, Result<AdmittedPeer, HelloError>),
    /// The result of redialling a peer whose link broke.
    Sounded(NodeKey, Result<AdmittedPeer, HelloError>),
    /// A member answered at the addresses of another.
    Successor(AdmittedPeer),
    /// A peer that had refused this site's expired grant has renewed it.
    RenewedBy(NodeKey),
    Command(Command),
}

impl From<record_ingest::Outcome> for Event {
    fn from(outcome: record_ingest::Outcome) -> Self {
        Self::Kept(outcome)
    }
}

impl From<NearbySite> for Event {
    fn from(near: NearbySite) -> Self {
        Self::Near(near)
    }
}

/// A request from the node to the actor.
#[derive(Debug)]
enum Command {
    Picture(oneshot::Sender<MeshSnapshot>),
    Online(oneshot::Sender<MeshSnapshot>),
    Candidates(ScopeId, Vec<Digest>, oneshot::Sender<Vec<(NodeKey, CandidateGround)>>),
    Figures(oneshot::Sender<Arc<[LinkFigures]>>),
    Way(NodeKey, oneshot::Sender<(Option<Link>, Way)>),
    Neighbours(oneshot::Sender<Neighbours>),
    There(usize, oneshot::Sender<Vec<(NodeKey, Vec<PeerAddress>)>>),
    /// Reported addresses of a site.
    IsAt(NodeKey, Vec<PeerAddress>),
    Misled(NodeKey, ScopeId, usize, usize),
    Hold(ScopeId, Digest, Option<protocol::holdings::HoldingState>),
    Has(RecordId, oneshot::Sender<bool>),
    TrustRoot(oneshot::Sender<protocol::reconcile::Root>),
    /// Notifies the peers that this site is stopping.
    Farewell(oneshot::Sender<()>),
}

/// Sends a command to the actor, and returns its answer; `None` once the actor has ended.
async fn ask_actor<T>(events: &mpsc::Sender<Event>, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
    let (reply, answer) = oneshot::channel();
    events.send(Event::Command(command(reply))).await.ok()?;
    // A command that enters the queue just as the actor ends stays there, with its reply, while any sender lives.
    tokio::select! {
        biased;
        answer = answer => answer.ok(),
        () = events.closed() => None,
    }
}

/// This site's view of one site.
#[derive(Clone, Debug)]
pub struct SitePresence {
    /// The site's key.
    pub key: NodeKey,
    /// The time it was last seen, by each kind of evidence; `None` if never, as far as this site knows.
    pub seen: Option<presence::SiteSightings>,
    /// The verdict on whether it can be reached.
    pub liveness: presence::Liveness,
    /// Its last reported status, and whether there is recent proof that it is up.
    pub status: Option<Box<presence::PresenceStatus>>,
    /// Whether that status is recent, and nobody has since found the site unreachable.
    pub fresh: bool,
    /// Its role, if it is a neighbour in the overlay.
    pub role: Option<Role>,
    /// The time since this site last agreed with it on all records, over their current link. `None` while the
    /// records of that reconciliation are queued for storage.
    pub agreed: Option<Duration>,
    /// See [`protocol::site::SiteMachine::agreed_rights`].
    pub agreed_rights: Option<[(u64, usize); 2]>,
    /// The transport and address of the link that carries records to it.
    pub link: Option<(LinkTransport, Option<SocketAddr>)>,
    /// The number of disconnections for protocol violations, and the last reason.
    pub blamed: Option<(u32, &'static str)>,
    /// Whether this site or another found it unreachable.
    pub is_lost: bool,
    /// The known reasons why there is no link to it.
    pub absence: PeerAbsence,
}

/// The reason a site is a candidate source for content.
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
    /// The number of records stored here.
    pub records: u64,
    /// A hash that is equal at two sites that hold the same records.
    pub fingerprint: u64,
    /// The time since this site last agreed with another on all records that both may see; `None` if not since it
    /// started.
    pub agreed: Option<Duration>,
    /// The same, but zero while a reconciled link brings all new records.
    pub lag: Option<Duration>,
    /// The cursor into the store's records; all up to it have been read.
    pub place: u64,
    /// The time this site has been without any link; `None` while it has one.
    pub alone: Option<Duration>,
    /// Sites that no longer admit this one.
    pub refused_by: Vec<NodeKey>,
    /// The number of this site's leaves.
    pub leaves: usize,
    /// The number of sites that this one refused lately, because it has the most leaves.
    pub refused_leaves: usize,
    /// The hubs that refused this site for that cause, while it has none.
    pub full_hubs: Vec<NodeKey>,
    /// Authors that are at or near a limit on their records, this site included.
    pub limited: BTreeMap<NodeKey, RecordLimitState>,
}

/// The handle of a running member. Dropping it leaves the mesh without notifying peers.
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
    misses_cuts: Arc<AtomicBool>,
    is_idle: watch::Receiver<bool>,
    /// Weak, since it holds the node, which holds this handle.
    giver: Weak<BlobServer>,
}

impl MeshMember {
    /// Loads the stored records and starts the member.
    ///
    /// # Errors
    /// Any error of the store.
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
        let (usage, misses_cuts) = (actor.usage.clone(), Arc::clone(&actor.misses_cuts));
        let nat = Arc::clone(&actor.carrier.nat);
        let is_idle = actor.is_idle.subscribe();
        tasks.spawn("member of the mesh", actor.run(queue));
        let (admission, arrivals) = (Arc::clone(&network), events.clone());
        tasks.spawn("arrivals of peers", async move {
            while let Some(arrival) = admission.accept().await {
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
            misses_cuts,
            is_idle,
            giver,
        }))
    }

    /// Notifies the peers, then stops sending and receiving.
    pub async fn stop(&self) {
        self.clock.within(FAREWELL, self.ask(Command::Farewell)).await;
        self.tasks.end();
        self.links.clear();
        self.clock.within(FAREWELL, self.tasks.ended()).await;
    }

    async fn ask<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> Command) -> Option<T> {
        ask_actor(&self.commands, command).await
    }

    /// Returns at once unless the member is idle: linked, with no site lost, and without a commit or a message for ten
    /// seconds. A worker that polls the picture more often than that can wait here, and misses no change.
    pub async fn wait_for_activity(&self) {
        let mut is_idle = self.is_idle.clone();
        let is_active = async { is_idle.wait_for(|is_idle| !is_idle).await.is_ok() };
        self.clock.within(MAX_IDLE_WAIT, is_active).await;
    }

    /// The mesh as this site sees it; `None` once it has stopped.
    pub async fn picture(&self) -> Option<MeshSnapshot> {
        self.ask(Command::Picture).await
    }

    /// The same, without the sites that have neither a link nor a recent status. At a leaf, those are nearly all.
    pub async fn online(&self) -> Option<MeshSnapshot> {
        self.ask(Command::Online).await
    }

    /// The measurements of this site's links, at most five seconds old: first the neighbours, then other sites with which
    /// blobs are moving.
    pub async fn link_metrics(&self) -> Arc<[LinkFigures]> {
        self.ask(Command::Figures).await.unwrap_or_default()
    }

    /// Returns up to `most` random live sites with their addresses.
    pub async fn some_there(&self, most: usize) -> Vec<(NodeKey, Vec<PeerAddress>)> {
        self.ask(|reply| Command::There(most, reply)).await.unwrap_or_default()
    }

    /// Adds addresses to try when a site is next dialled.
    pub async fn is_at(&self, site: NodeKey, addresses: Vec<PeerAddress>) {
        drop(self.commands.send(Event::Command(Command::IsAt(site, addresses))).await);
    }

    /// Returns the sites that claim any of these blobs, best first, then neighbours that may hold the scope.
    pub async fn candidates(&self, scope: ScopeId, digests: Vec<Digest>) -> Vec<(NodeKey, CandidateGround)> {
        self.ask(|reply| Command::Candidates(scope, digests, reply)).await.unwrap_or_default()
    }

    /// Reports how many of the requested blobs a peer had, which adjusts the trust in its claims.
    pub async fn had(&self, peer: NodeKey, scope: ScopeId, asked: usize, had: usize) {
        drop(self.commands.send(Event::Command(Command::Misled(peer, scope, asked, had))).await);
    }

    /// Announces that this site holds an image, complete or in progress; `None` withdraws it.
    pub async fn hold(&self, scope: ScopeId, image: Digest, holding: Option<protocol::holdings::HoldingState>) {
        drop(self.commands.send(Event::Command(Command::Hold(scope, image, holding))).await);
    }

    /// Stores verified records that came without a connection, within their authors' limits. Those past a limit are
    /// returned among the strangers. The others are announced to neighbours like any new record.
    ///
    /// # Errors
    /// Any error of the store.
    pub async fn take_carried(
        &self,
        store: &dyn RecordStore,
        mut rest: Vec<StoredRecord>,
    ) -> io::Result<IntakeOutcome> {
        let mut outcome = IntakeOutcome::default();
        // Try twice: the first pass may have stored a grant that frees quota, or found duplicates.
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
            let IntakeOutcome { taken, strangers, dropped } = store.ingest(admitted).await?;
            // The actor counts this site's own records.
            let new = taken.iter().filter_map(|id| infos.get(id)).filter(|info| info.author != roster.me());
            new.for_each(|info| self.usage.count(info, false));
            outcome.taken.extend(taken);
            outcome.dropped.extend(dropped);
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

    /// Whether this site has the record.
    pub async fn has(&self, record: RecordId) -> bool {
        self.ask(|reply| Command::Has(record, reply)).await.unwrap_or(false)
    }

    /// Returns the control link to a peer, if there is one.
    pub async fn connected(&self, peer: NodeKey) -> Option<Link> {
        self.ask(|reply| Command::Way(peer, reply)).await?.0
    }

    /// Returns a link for renewing this site's grant at a peer: an ordinary link while the grant is valid, or a
    /// renewal-only link once it has expired. The caller closes it.
    pub async fn link_to_renew(&self, peer: NodeKey) -> Result<Link, HelloError> {
        match self.link(peer).await {
            // A site with an expired grant is admitted only on this lane.
            Err(HelloError::RefusedByPeer(_) | HelloError::NotAdmitted(_) | HelloError::Broken(_)) => {
                let (_, way) = self.ask(|reply| Command::Way(peer, reply)).await.ok_or(HelloError::Busy)?;
                let guide = Guide { clock: Arc::clone(&self.clock), tasks: self.tasks.clone() };
                Ok(guide.reach(&*self.network, peer, way, Lane::Control).await?.link)
            }
            outcome => outcome,
        }
    }
}

impl Drop for MeshMember {
    fn drop(&mut self) {
        self.tasks.end();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_command_that_stays_in_a_closed_queue_is_not_waited_for() {
        let (events, mut queue) = mpsc::channel(1);
        let mut asked = Box::pin(ask_actor(&events, Command::Farewell));
        assert_eq!(asked.as_mut().now_or_never(), None);
        queue.close();
        assert_eq!(asked.now_or_never(), Some(None));
    }
}
