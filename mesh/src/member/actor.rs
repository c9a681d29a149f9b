//! The one task that owns the [`SiteMachine`]. It passes events to the machine, and carries out its effects.
//!
//! It also owns the shelf, the connections and the streams of reconciliations. It never waits for a peer: what
//! goes out is queued, and what finds its queue full is left to reconciliation, which is the guarantee.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::broadcast::RecordArrival;
use protocol::draw::SeededRandom;
use protocol::holdings::HoldingState;
use protocol::identity::NodeKey;
use protocol::overlay::RememberedPeer;
use protocol::presence;
use protocol::record::{RecordId, ScopeId};
use protocol::roster::Roster;
use protocol::site::{ReconcileId, SiteInput, SiteMachine, SitePlan, WaitingRecords};
use tokio::sync::{mpsc, watch};

use super::absence::Absences;
use super::book::Book;
use super::conn::{Carrier, Conn, ConnId, Out};
use super::keeper::{self, Keeper};
use super::mirror::Mirror;
use super::reach::Way;
use super::shelf::Shelf;
use super::swaps::Swaps;
use super::usage::{AuthorUsage, Limited};
use super::{Command, Event, MemberParts, MeshSnapshot, Network, SitePresence, Which};
use crate::beacon::NearbySite;
use crate::endpoint::{Arrival, PeerAddress};
use crate::guard::{Guard, Guards};
use crate::hello::{AdmittedPeer, HelloError, PeerReception};
use crate::link::{CloseCode, Lane, Link, LinkEnd, LinkFigures, LinkTransport};
use crate::ports::{PeerTerms, RecordInfo, SavedPeers};
use crate::tasks::Tasks;

/// How often the machines are asked whether anything is due.
const TICK: Duration = Duration::from_secs(1);

/// Records read at once from the store.
const PAGE: usize = 1024;

/// Between two times that addresses which changed are kept.
const REMEMBER_EVERY: Duration = Duration::from_secs(60);

/// How soon they are kept after a time of rest: a site that is killed soon after it met others finds them again.
const REMEMBER_SOON: Duration = Duration::from_secs(3);

/// For how long a link may be one of two that both sides began at the same time. Who dials later has lost the one there was.
const BOTH_DIAL: Duration = Duration::from_secs(10);

/// What a site says of itself when a copy of it runs somewhere.
const DOUBLED: &str = "another machine runs under this site's key: a copy of its data directory was started";

/// What its neighbours say of it.
const ARE_TWO: &str =
    "two machines seem to use its key and keep disconnecting each other: was a copy of its data directory started?";

/// How long a peer whose link broke is dialled before it counts as lost.
const SOUND: Duration = Duration::from_secs(10);

/// For how long a site without a link takes others to be there.
const ALONE: Duration = Duration::from_secs(10);

/// Most peers asked where a site is.
const ASKED: usize = 3;

/// Most addresses told to who asks.
const MAX_TOLD: usize = 4;

/// Who is who, for as long as nothing changes.
pub(super) type Shared = Arc<dyn Roster + Send + Sync>;

/// See the module.
pub(super) struct Actor {
    pub(super) me: NodeKey,
    pub(super) carrier: Carrier,
    pub(super) network: Arc<dyn Network>,
    pub(super) roster: Shared,
    pub(super) site: SiteMachine,
    pub(super) shelf: Shelf,
    pub(super) usage: AuthorUsage,
    /// As of the last tick.
    pub(super) limited: Limited,
    pub(super) waiting: WaitingRecords,
    /// The queues of the running reconciliations.
    pub(super) streams: BTreeMap<ReconcileId, mpsc::Sender<Out>>,
    pub(super) draw: SeededRandom,
    pub(super) conns: BTreeMap<NodeKey, Conn>,
    /// Handed to the keeper and not yet answered for.
    pub(super) arriving: BTreeSet<RecordId>,
    pub(super) blamed: BTreeMap<NodeKey, (u32, &'static str)>,
    /// When it last agreed with another site.
    pub(super) agreed: Option<Duration>,
    /// When a reconciliation ended of which these records are not kept yet.
    agreeing: Option<(Duration, BTreeSet<RecordId>)>,
    pub(super) passive: Vec<RememberedPeer>,
    /// Where peers see this site.
    pub(super) mirror: Mirror,
    /// Peers that may be two machines.
    swaps: Swaps,
    absences: Absences,
    /// As of the last tick.
    figures: Arc<[LinkFigures]>,
    /// When there was a link last.
    linked: Duration,
    /// Peers that let this site in no more.
    refused_by: BTreeSet<NodeKey>,
    /// Whether another machine runs under this site's key, as far as it knows.
    is_doubled: bool,
    /// Sites being dialled because a neighbour said so, or to have a better link to them.
    pub(super) called: usize,
    born: Duration,
    serial: u64,
    dialling: BTreeMap<NodeKey, u64>,
    book: Book,
    next_remember: Duration,
    remember: bool,
    /// How far the store's records were read.
    place: u64,
    reading: bool,
    read_again: bool,
    changes: watch::Receiver<u64>,
    next_tick: Duration,
}

impl Actor {
    /// Reads the store and makes the machine.
    pub(super) async fn open(
        parts: MemberParts,
        guards: Guards,
        tasks: Tasks,
        events: mpsc::Sender<Event>,
    ) -> io::Result<Self> {
        let MemberParts { secret, mesh, network, store, services, giver, seeds, beacon: _, clock, entropy } = parts;
        let seed = || {
            let mut seed = [0; 32];
            entropy.fill(&mut seed);
            seed
        };
        let changes = store.changes();
        let roster = store.roster();
        let usage = AuthorUsage::new(ScopeId::trust(&mesh));
        let (mut shelf, mut place) = (Shelf::new(ScopeId::trust(&mesh)), 0);
        loop {
            let (some, last) = store.kept(place, PAGE).await?;
            for stored in &some {
                shelf.insert(stored);
                usage.count(stored, false);
            }
            if last == place {
                break;
            }
            place = last;
        }
        let memory = store.recall().await?;
        let now = clock.monotonic();
        let me = secret.key();
        let mut plan = SitePlan::new(ScopeId::trust(&mesh), roster.place(&me).is_some_and(|place| place.is_metered));
        plan.checks_rights = guards.has(Guard::Rights);
        let site = SiteMachine::new(secret, plan, memory.passive.clone(), now, clock.now(), seed());
        let mut book = Book::new(memory.addresses);
        for (peer, addresses) in seeds {
            book.told(peer, &addresses, now);
        }
        let (keeper, jobs) = mpsc::channel(keeper::QUEUE);
        let keeping = Keeper {
            store: Arc::clone(&store),
            clock: Arc::clone(&clock),
            guards,
            usage: usage.clone(),
            jobs,
            waiting: BTreeMap::new(),
        };
        tasks.spawn("records on their way in", keeping.run(events.clone()));
        let carrier = Carrier { store, services, giver, clock, guards, tasks, events, keeper };
        Ok(Self {
            me,
            carrier,
            network,
            roster,
            site,
            shelf,
            usage,
            limited: Limited::default(),
            waiting: WaitingRecords::default(),
            streams: BTreeMap::new(),
            draw: SeededRandom::new(seed()),
            conns: BTreeMap::new(),
            arriving: BTreeSet::new(),
            blamed: BTreeMap::new(),
            agreed: None,
            agreeing: None,
            passive: memory.passive,
            mirror: Mirror::new(guards),
            swaps: Swaps::default(),
            absences: Absences::default(),
            figures: Arc::default(),
            linked: now,
            refused_by: BTreeSet::new(),
            is_doubled: false,
            called: 0,
            born: now,
            serial: 0,
            dialling: BTreeMap::new(),
            book,
            next_remember: now + REMEMBER_SOON,
            remember: false,
            place,
            reading: false,
            read_again: false,
            changes,
            next_tick: now,
        })
    }

    /// Runs until it is ended with its tasks.
    pub(super) async fn run(mut self, mut events: mpsc::Receiver<Event>) {
        let clock = Arc::clone(&self.carrier.clock);
        loop {
            let now = clock.monotonic();
            let due = self.site.due(now).map_or(self.next_tick, |due| due.min(self.next_tick));
            if due <= now {
                self.tick(now);
                continue;
            }
            tokio::select! {
                biased;
                event = events.recv() => match event {
                    Some(event) => self.take(event),
                    None => return,
                },
                changed = self.changes.changed() => match changed {
                    Ok(()) => self.look_again(),
                    // The store is closed: nothing more can be kept.
                    Err(_) => return,
                },
                () = clock.sleep(due - now) => {}
            }
        }
    }

    pub(super) fn now(&self) -> Duration {
        self.carrier.clock.monotonic()
    }

    fn tick(&mut self, now: Duration) {
        if now >= self.next_tick {
            self.next_tick = now + TICK;
            self.linked = if self.conns.is_empty() { self.linked } else { now };
            self.tick_limits(now);
            self.tell_of_this_site(now);
            self.drive(SiteInput::Tick, now);
            self.try_quic(now);
            self.keep_memory(now);
            self.observe(now);
        } else {
            self.drive(SiteInput::Wake, now);
        }
    }

    /// Measures the links and notes who is lost, for the operator.
    fn observe(&mut self, now: Duration) {
        let control = self.conns.values().map(|conn| conn.link.measure(now));
        let blob = self.network.blob_links().into_iter().map(|link| link.measure(now));
        self.figures = super::traffic::by_peer(control, blob);
        for site in self.site.presence.sites() {
            self.absences.look(*site, self.site.presence.is_lost(site), !self.conns.is_empty(), now);
        }
    }

    fn tell_of_this_site(&mut self, now: Duration) {
        let mut fields = self.carrier.services.fields();
        fields.lag = now.saturating_sub(self.agreed().unwrap_or(self.born)).as_secs();
        fields.counts.records = self.shelf.len() as u64;
        for at in self.mirror.seen().iter().map(ToString::to_string) {
            if fields.addresses.len() < presence::MAX_ADDRESSES && !fields.addresses.contains(&at) {
                fields.addresses.push(at);
            }
        }
        if fields.last_error.is_empty() {
            fields.last_error = self.slowed_neighbour().unwrap_or_default();
        }
        let was_doubled = std::mem::replace(&mut self.is_doubled, self.site.presence.is_doubled(now));
        if self.is_doubled {
            DOUBLED.clone_into(&mut fields.last_error);
            if !was_doubled {
                tracing::error!("{DOUBLED}");
            }
        }
        if self.site.presence.publish(fields, now, self.carrier.clock.now()).is_err() {
            tracing::warn!("this site's status is too long to publish");
        }
    }

    /// All that another site has is here, or on its way to the disk.
    pub(super) fn agrees(&mut self, now: Duration) {
        if self.site.store_failing_since().is_some() {
            // What it lacks can't be kept.
        } else if self.arriving.is_empty() {
            self.agreed = Some(now);
        } else {
            self.agreeing.get_or_insert_with(|| (now, self.arriving.clone()));
        }
    }

    /// When this site last held all that another does.
    fn agreed(&self) -> Option<Duration> {
        let agreed = self.agreed?;
        Some(self.site.store_failing_since().map_or(agreed, |since| agreed.min(since)))
    }

    fn keep_memory(&mut self, now: Duration) {
        if now < self.next_remember {
            return;
        }
        let changed = self.book.take_changes().is_some() | std::mem::take(&mut self.remember);
        self.next_remember = now + if changed { REMEMBER_EVERY } else { REMEMBER_SOON };
        if changed {
            let memory = SavedPeers { passive: self.passive.clone(), addresses: self.book.all() };
            let store = Arc::clone(&self.carrier.store);
            self.carrier.tasks.spawn("memory of the mesh", async move {
                if let Err(error) = store.remember(memory).await {
                    tracing::debug!(%error, "where peers are could not be kept");
                }
            });
        }
    }

    pub(super) fn remember_peers(&mut self, passive: Vec<RememberedPeer>) {
        (self.passive, self.remember) = (passive, true);
    }

    fn take(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Arrived(Arrival::Peer(met)) => self.arrived(met, now),
            Event::Arrived(Arrival::Newcomer(link)) => self.welcome(link),
            Event::Dialled(peer, serial, outcome) => self.dialled(peer, serial, outcome, now),
            Event::Closed(id, peer) => self.closed(id, peer, now),
            Event::Heard(id, peer, stream, bytes) if self.is_current(id, &peer) => {
                self.heard(peer, stream, &bytes, now);
            }
            Event::Wrong(id, peer, why) if self.is_current(id, &peer) => self.blame(peer, why),
            Event::Declined(id, peer, declined) if self.is_current(id, &peer) => {
                self.hear_declined(peer, declined, now)
            }
            Event::MeetAsked(which, out) if self.is_live(&which) => {
                self.streams.insert(which.id, out);
                self.drive(SiteInput::ReconcileRequested(which.id), now);
            }
            Event::MeetHeard(which, frame) if self.is_live(&which) => {
                self.drive(SiteInput::ReconcileReceived(which.id, &frame), now);
            }
            Event::MeetRecords(which, records) => {
                if self.is_live(&which) {
                    self.drive(SiteInput::ReconcileProgressed(which.id), now);
                }
                self.arriving.extend(records);
            }
            Event::MeetGone(which) if self.is_live(&which) => self.drive(SiteInput::ReconcileAborted(which.id), now),
            Event::LaneSent(which, lane) if self.is_live(&which) => {
                self.drive(SiteInput::LaneSent(which.id, lane), now)
            }
            Event::Heard(..)
            | Event::Wrong(..)
            | Event::Declined(..)
            | Event::MeetAsked(..)
            | Event::MeetHeard(..)
            | Event::MeetGone(..)
            | Event::LaneSent(..) => {}
            Event::Kept(outcome) => self.kept(outcome, now),
            Event::Written(some, place) => self.written(&some, place, now),
            Event::Answer { peer, id, had } => self.drive(SiteInput::QueryAnswered { peer, id, had: &had }, now),
            Event::Where(site, reply) => {
                let mut known = self.addresses(&site);
                known.truncate(MAX_TOLD);
                drop(reply.send(known));
            }
            Event::Found(peer, serial, addresses) => self.found(peer, serial, addresses, now),
            Event::Seen(by, at) if self.conns.contains_key(&by) => self.mirror.heard(by, at),
            Event::Seen(..) => {}
            Event::Near(NearbySite { site, at }) => {
                if site != self.me && self.roster.place(&site).is_some() {
                    self.book.near(site, at, now);
                }
            }
            Event::Introduce { peer, site, reply } => drop(reply.send(self.introduce(peer, site, now))),
            Event::Introduced { by, site, addresses } => self.introduced(by, site, addresses, now),
            Event::Called(site, outcome) => self.called(site, outcome, now),
            Event::Sounded(peer, outcome) => self.sounded(peer, outcome, now),
            Event::Command(command) => self.obey(command, now),
        }
    }

    fn obey(&mut self, command: Command, now: Duration) {
        // Whoever asked may have gone away.
        match command {
            Command::Picture(reply) => drop(reply.send(self.picture(now))),
            Command::Figures(reply) => drop(reply.send(Arc::clone(&self.figures))),
            Command::Claimed(site, images, reply) => {
                let state = |(scope, image)| self.site.holdings.images(scope, site)?.get(&image).copied();
                drop(reply.send(images.into_iter().map(|one| state(one) == Some(HoldingState::Complete)).collect()));
            }
            Command::Candidates(scope, digests, reply) => {
                drop(reply.send(self.candidates(scope, &digests, now)));
            }
            Command::Way(peer, reply) => {
                let link = self.conns.get(&peer).map(|conn| conn.link.clone());
                drop(reply.send((link, self.way(&peer))));
            }
            Command::There(most, reply) => drop(reply.send(self.some_there(most, now))),
            Command::IsAt(site, addresses) => self.book.told(site, &addresses, now),
            Command::Misled(peer, scope, asked, had) => self.site.holdings.answered(peer, scope, asked, had, now),
            Command::Hold(scope, image, holding) => drop(self.site.holdings.hold(scope, image, holding)),
            Command::Has(record, reply) => drop(reply.send(self.shelf.has(&record))),
            Command::Farewell(reply) => {
                self.conns.values().for_each(|conn| conn.link.close(CloseCode::STOPS));
                // Who asked may wait no more.
                let _ = reply.send(());
            }
        }
    }

    fn some_there(&mut self, most: usize, now: Duration) -> Vec<(NodeKey, Vec<PeerAddress>)> {
        let roster = Arc::clone(&self.roster);
        let is_there = |site: &NodeKey| self.conns.contains_key(site) || self.site.presence.is_fresh(site, now);
        let all = (0..roster.count()).filter_map(|number| roster.nth(number));
        let mut there: Vec<NodeKey> = all.filter(|site| *site != self.me && is_there(site)).collect();
        let most = most.min(there.len());
        self.draw.shuffle(&mut there, most);
        let located = there.into_iter().take(most).map(|site| {
            let mut at = self.addresses(&site);
            at.truncate(MAX_TOLD);
            (site, at)
        });
        located.filter(|(_, at)| !at.is_empty()).collect()
    }

    fn picture(&mut self, now: Duration) -> MeshSnapshot {
        let keys: BTreeSet<NodeKey> = (0..self.roster.count()).filter_map(|number| self.roster.nth(number)).collect();
        let neighbours: BTreeSet<NodeKey> = self.site.neighbours().collect();
        let alone = self.conns.is_empty().then(|| now.saturating_sub(self.linked));
        let is_alone = alone.is_some_and(|time| time >= ALONE);
        let is_there =
            |key: &NodeKey| !is_alone && self.site.presence.is_fresh(key, now) && !self.site.presence.is_lost(key);
        let site = |key: NodeKey| SitePresence {
            seen: self.site.presence.seen(&key, now),
            status: self.site.presence.status(&key).cloned(),
            fresh: key == self.me || is_there(&key),
            neighbour: neighbours.contains(&key),
            link: self.conns.get(&key).map(|conn| (conn.link.path(), conn.link.remote())),
            blamed: self.blamed.get(&key).copied(),
            is_lost: self.site.presence.is_lost(&key),
            absence: self.absences.of(&key, now),
            key,
        };
        MeshSnapshot {
            sites: keys.into_iter().map(site).collect(),
            records: self.shelf.len() as u64,
            fingerprint: self.shelf.fingerprint(),
            agreed: self.agreed().map(|at| now.saturating_sub(at)),
            place: self.place,
            alone,
            refused_by: self.refused_by.iter().copied().collect(),
            limited: self.limited.states.clone(),
        }
    }

    // Connections.

    fn is_current(&self, id: ConnId, peer: &NodeKey) -> bool {
        self.conns.get(peer).is_some_and(|conn| conn.id == id)
    }

    /// Whether the stream of a reconciliation belongs to the current connection.
    fn is_live(&self, which: &Which) -> bool {
        self.is_current(which.conn, &which.id.peer)
    }

    /// Where to try: what worked, then what the site says of itself.
    pub(super) fn addresses(&mut self, peer: &NodeKey) -> Vec<PeerAddress> {
        if let Some(status) = self.site.presence.status(peer) {
            let said: Vec<PeerAddress> = status.fields.addresses.iter().filter_map(|text| text.parse().ok()).collect();
            let now = self.now();
            self.book.told(*peer, &said, now);
        }
        self.book.of(peer)
    }

    pub(super) fn dial(&mut self, peer: NodeKey) {
        let way = self.way(&peer);
        self.serial += 1;
        let serial = self.serial;
        self.dialling.insert(peer, serial);
        if way.addresses.is_empty() {
            return self.look_for(peer, serial);
        }
        self.go_to(peer, serial, way);
    }

    /// Nobody has said where that site is: neighbours may know.
    fn look_for(&mut self, peer: NodeKey, serial: u64) {
        let mut links: Vec<Link> = self.conns.values().map(|conn| conn.link.clone()).collect();
        self.draw.shuffle(&mut links, ASKED);
        links.truncate(ASKED);
        let (guide, events) = (self.carrier.guide(), self.carrier.events.clone());
        self.carrier.tasks.spawn("search for a peer", async move {
            let found = guide.search(links, peer).await;
            drop(events.send(Event::Found(peer, serial, found)).await);
        });
    }

    fn found(&mut self, peer: NodeKey, serial: u64, addresses: Vec<PeerAddress>, now: Duration) {
        if self.dialling.get(&peer) != Some(&serial) {
            return;
        }
        if addresses.is_empty() {
            self.dialling.remove(&peer);
            return self.drive(SiteInput::DialFailed(peer), now);
        }
        // Not noted before it worked: whoever was wrong is not believed a second time.
        let through = self.way(&peer).through;
        self.go_to(peer, serial, Way { addresses, through });
    }

    fn go_to(&self, peer: NodeKey, serial: u64, way: Way) {
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        let guide = self.carrier.guide();
        self.carrier.tasks.spawn("dial of a peer", async move {
            let outcome = guide.reach(&*network, peer, way, Lane::Control).await;
            drop(events.send(Event::Dialled(peer, serial, outcome)).await);
        });
    }

    fn dialled(&mut self, peer: NodeKey, serial: u64, outcome: Result<AdmittedPeer, HelloError>, now: Duration) {
        let is_wanted = self.dialling.get(&peer) == Some(&serial);
        if is_wanted {
            self.dialling.remove(&peer);
        }
        match outcome {
            // One that came by itself meanwhile: both sides have to keep the same of the two links.
            Ok(met) if is_wanted || self.conns.contains_key(&peer) => {
                if let Some(remote) = met.link.remote() {
                    let address = match met.link.path() {
                        LinkTransport::Quic | LinkTransport::Memory => PeerAddress::Quic(remote),
                        LinkTransport::Tcp => PeerAddress::Tcp(remote),
                    };
                    self.book.worked(peer, address, now);
                }
                self.met(met, true, now);
            }
            Ok(met) => met.link.close(CloseCode::DONE),
            Err(why) => {
                tracing::debug!(?peer, %why, "a peer was not reached");
                self.absences.dial_failed(peer, why, self.book.of(&peer), now);
                self.hear_refusal(peer, &why);
                if is_wanted && !self.conns.contains_key(&peer) {
                    self.drive(SiteInput::DialFailed(peer), now);
                }
            }
        }
    }

    fn arrived(&mut self, met: AdmittedPeer, now: Duration) {
        if met.link.lane() == Lane::Blob {
            let terms = if met.grant.is_some() { PeerTerms::Full } else { PeerTerms::RenewOnly };
            return self.carrier.serve_only(met.link, terms);
        }
        if let (LinkTransport::Quic | LinkTransport::Memory, Some(remote)) = (met.link.path(), met.link.remote()) {
            // Who dials does so from the port it listens on, unless something on the way changes it.
            self.book.told(met.link.peer(), &[PeerAddress::Quic(remote)], now);
        }
        self.met(met, false, now);
    }

    /// A control link to a peer, dialled by this side or not.
    pub(super) fn met(&mut self, met: AdmittedPeer, dialled: bool, now: Duration) {
        let AdmittedPeer { link, grant, received, .. } = met;
        let peer = link.peer();
        if received == Some(PeerReception::RenewOnly) {
            return self.lapsed(link);
        }
        if grant.is_none() {
            return self.carrier.serve_only(link, PeerTerms::RenewOnly);
        }
        if let Some(known) = self.conns.get(&peer) {
            // Of two, both sides keep the one that the lower key began; of two begun by the same, the newer.
            let lower_is_me = self.me < peer;
            let rank = |dialled: bool| dialled == lower_is_me;
            let is_young = now.saturating_sub(known.since) < BOTH_DIAL;
            if is_young && known.link.end().is_none() && rank(known.link.is_dialled()) && !rank(dialled) {
                return link.close(CloseCode::DONE);
            }
            let is_alive = known.link.end().is_none();
            if let (Some(old), Some(new)) = (known.link.remote(), link.remote())
                && known.link.path() == link.path()
                && is_alive
                && !known.link.is_dialled()
                && !dialled
            {
                self.swaps.swapped(peer, old, new, now);
            }
            self.leave(&peer, CloseCode::DONE);
            self.drive(SiteInput::Dropped(peer), now);
        }
        self.dialling.remove(&peer);
        self.refused_by.remove(&peer);
        self.absences.connected(&peer);
        if self.roster.place(&peer).is_none() {
            // The grants it showed are newer than what this machine last heard.
            self.renew_roster(now);
        }
        self.serial += 1;
        self.look_into_mirror(&link);
        let conn = self.carrier.start(self.serial, link, now);
        self.conns.insert(peer, conn);
        self.drive(SiteInput::Connected { peer, dialled }, now);
    }

    /// Closes the connection to a peer, if there is one.
    fn leave(&mut self, peer: &NodeKey, code: CloseCode) {
        if let Some(conn) = self.conns.remove(peer) {
            conn.link.close(code);
        }
        self.mirror.forget(peer);
    }

    fn closed(&mut self, id: ConnId, peer: NodeKey, now: Duration) {
        if !self.is_current(id, &peer) {
            return;
        }
        let end = self.conns.get(&peer).and_then(|conn| conn.link.end());
        if let Some(end) = end {
            let heard = self.conns.get(&peer).filter(|_| end == LinkEnd::Lost).map(|conn| conn.link.last_heard());
            self.absences.link_ended(peer, end, heard.unwrap_or(now));
        }
        self.leave(&peer, CloseCode::DONE);
        self.drive(SiteInput::Closed(peer), now);
        match end {
            Some(LinkEnd::Theirs(CloseCode::STOPS)) => self.site.presence.lost(&peer, now),
            Some(LinkEnd::Theirs(code)) => self.hear_refusal(peer, &HelloError::RefusedByPeer(code)),
            Some(LinkEnd::Lost) => self.sound(peer),
            Some(LinkEnd::Ours(_)) | None => {}
        }
    }

    /// A link broke: whether its peer is lost comes out when it is dialled.
    fn sound(&mut self, peer: NodeKey) {
        let (way, guide) = (self.way(&peer), self.carrier.guide());
        let (network, events) = (Arc::clone(&self.network), self.carrier.events.clone());
        self.carrier.tasks.spawn("dial of a peer whose link broke", async move {
            let outcome = tokio::select! {
                outcome = guide.reach(&*network, peer, way, Lane::Control) => outcome,
                () = guide.clock.sleep(SOUND) => Err(HelloError::NotReached),
            };
            drop(events.send(Event::Sounded(peer, outcome)).await);
        });
    }

    fn sounded(&mut self, peer: NodeKey, outcome: Result<AdmittedPeer, HelloError>, now: Duration) {
        match outcome {
            Ok(met) => self.met(met, true, now),
            Err(_) if self.conns.contains_key(&peer) => {}
            Err(why) => {
                tracing::info!(?peer, %why, "a site is lost: its link broke, and it can't be reached");
                self.absences.dial_failed(peer, why, self.book.of(&peer), now);
                self.hear_refusal(peer, &why);
                self.site.presence.lost(&peer, now);
            }
        }
    }

    /// A peer ends its links with this site, or lets it in no more. Why is not said; mostly this site was taken out.
    fn hear_refusal(&mut self, peer: NodeKey, why: &HelloError) {
        let is_refused = matches!(why, HelloError::RefusedByPeer(CloseCode::DROPPED | CloseCode::NOT_ADMITTED));
        if is_refused && self.roster.place(&peer).is_some() && self.refused_by.insert(peer) {
            tracing::error!(
                ?peer,
                "another site refuses this site, which has left or was removed or revoked: check at an authority"
            );
        }
    }

    /// The overlay wants no connection to that peer.
    pub(super) fn close(&mut self, peer: &NodeKey, code: CloseCode) {
        self.dialling.remove(peer);
        self.leave(peer, code);
    }

    /// The peer did wrong: it is named in the log and in the picture, and cut off.
    pub(super) fn blame(&mut self, peer: NodeKey, why: &'static str) {
        // What one of them begins, the other knows nothing of.
        let perhaps = self.swaps.are_two(&peer, self.now()).then_some(ARE_TWO);
        tracing::warn!(?peer, why, perhaps, "a peer violated the protocol and was disconnected");
        let why = perhaps.unwrap_or(why);
        let blamed = self.blamed.entry(peer).or_insert((0, why));
        *blamed = (blamed.0.saturating_add(1), why);
        if let Some(conn) = self.conns.get(&peer) {
            conn.link.close(CloseCode::MALFORMED);
        }
    }

    fn welcome(&self, link: Link) {
        let services = Arc::clone(&self.carrier.services);
        self.carrier.tasks.spawn("newcomer", async move {
            if let Err(error) = services.welcome(link).await {
                tracing::debug!(%error, "a newcomer was not served");
            }
        });
    }

    fn lapsed(&self, link: Link) {
        let services = Arc::clone(&self.carrier.services);
        self.carrier.tasks.spawn("renewal", async move {
            if let Err(error) = services.lapsed(link).await {
                tracing::warn!(%error, "the grant of this site could not be renewed");
            }
        });
    }

    // Records.

    /// The node has committed something: the roster may be another, and records may have been written here.
    fn look_again(&mut self) {
        self.renew_roster(self.now());
        if self.reading {
            self.read_again = true;
        } else {
            self.read(self.place);
        }
    }

    /// Follows a change of trust, and closes the links of sites that are no longer admitted. A revocation is an urgent
    /// record, so it is broadcast ahead of all others; a site that was away gets it by reconciliation.
    fn renew_roster(&mut self, now: Duration) {
        let roster = self.carrier.store.roster();
        if Arc::ptr_eq(&roster, &self.roster) {
            return;
        }
        let before = std::mem::replace(&mut self.roster, Arc::clone(&roster));
        self.shelf.roster_changed();
        self.swaps.keep(|peer| roster.place(peer).is_some());
        self.absences.keep(|peer| roster.place(peer).is_some());
        self.refused_by.retain(|peer| roster.place(peer).is_some());
        let ended: Vec<NodeKey> = self.conns.keys().filter(|peer| roster.place(peer).is_none()).copied().collect();
        // Before the overlay hears of it: that would close the same links without telling the peers why.
        for peer in ended {
            self.network.drop_peer(&peer);
            self.close(&peer, CloseCode::DROPPED);
            self.drive(SiteInput::Dropped(peer), now);
        }
        // A site that fetches blobs need not be a neighbour.
        let has_ended = |link: &Link| before.place(&link.peer()).is_some() && roster.place(&link.peer()).is_none();
        self.network.blob_links().into_iter().filter(has_ended).for_each(|link| link.close(CloseCode::DROPPED));
        self.drive(SiteInput::RosterChanged, now);
    }

    fn read(&mut self, place: u64) {
        self.reading = true;
        let (store, events) = (Arc::clone(&self.carrier.store), self.carrier.events.clone());
        self.carrier.tasks.spawn("records written here", async move {
            let read = store.kept(place, PAGE).await;
            let (some, last) = read.unwrap_or_else(|error| {
                tracing::warn!(%error, "records of this site can't be read");
                (Vec::new(), place)
            });
            drop(events.send(Event::Written(some, last)).await);
        });
    }

    fn written(&mut self, some: &[RecordInfo], place: u64, now: Duration) {
        self.reading = false;
        let goes_on = place != self.place;
        self.place = place;
        // The keeper reports the records that it stores, with their sender.
        let own: Vec<RecordInfo> =
            some.iter().filter(|stored| !self.arriving.contains(&stored.notice.id)).copied().collect();
        self.on_shelf(&own, RecordArrival::Here, now);
        if goes_on || std::mem::take(&mut self.read_again) {
            self.read(place);
        }
    }

    fn kept(&mut self, outcome: keeper::Outcome, now: Duration) {
        let keeper::Outcome { from, came, kept, refused, wrong, waiting, failed, is_ahead } = outcome;
        if let Some(conn) = self.conns.get_mut(&from) {
            conn.declines.is_ahead |= is_ahead;
        }
        if failed {
            self.site.store_failed(from, now);
            self.agreeing = None;
        } else if !kept.is_empty() {
            self.site.store_succeeded();
        }
        for id in kept.iter().map(|stored| &stored.notice.id).chain(&refused) {
            self.arriving.remove(id);
            if let Some((_, left)) = &mut self.agreeing {
                left.remove(id);
            }
        }
        if let Some((at, _)) = self.agreeing.take_if(|(_, left)| left.is_empty()) {
            self.agreed = self.agreed.max(Some(at));
        }
        refused.iter().for_each(|id| self.site.refused(id));
        if let Some(waiting) = waiting {
            self.waiting = waiting;
        }
        self.on_shelf(&kept, came, now);
        if let Some(why) = wrong {
            self.blame(from, why);
        }
    }

    /// These are durable here: on the shelf, and on to the neighbours.
    fn on_shelf(&mut self, stored: &[RecordInfo], came: RecordArrival, now: Duration) {
        let mut notices = Vec::with_capacity(stored.len());
        for record in stored {
            let is_new = self.shelf.insert(record);
            if is_new && record.author == self.me {
                self.usage.count(record, false);
            }
            notices.push((record.notice, is_new));
        }
        self.drive(SiteInput::Stored(&notices, came), now);
    }

    /// Puts a frame into the queue of a stream; whether there was room.
    pub(super) fn queue(&self, peer: &NodeKey, pick: impl Fn(&Conn) -> &mpsc::Sender<Bytes>, frame: Bytes) -> bool {
        self.conns.get(peer).is_some_and(|conn| pick(conn).try_send(frame).is_ok())
    }
}
