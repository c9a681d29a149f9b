//! The task that owns the [`SiteMachine`]. It passes events to the machine and carries out its effects.
//!
//! It also owns the record index, the connections and the reconciliation streams. It never waits for a peer: output is
//! queued, and anything dropped at a full queue is left to reconciliation, which guarantees delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use protocol::broadcast::RecordArrival;
use protocol::cut::CUT_TIME;
use protocol::identity::NodeKey;
use protocol::liveness::NatTimeout;
use protocol::overlay::{RememberedPeer, Role};
use protocol::presence;
use protocol::record::{RecordId, ScopeId};
use protocol::rng::SeededRandom;
use protocol::roster::Roster;
use protocol::site::{ReconcileId, SiteInput, SiteMachine, SitePlan, WaitingRecords};
use tokio::sync::{mpsc, watch};

use super::absence::Absences;
use super::address_book::AddressBook;
use super::conn::{Carrier, Conn, Out};
use super::observed_addresses::ObservedAddresses;
use super::record_index::IndexedRecords;
use super::record_ingest::RecordIngest;
use super::swaps::Swaps;
use super::usage::{AuthorUsage, Limited};
use super::{Command, Event, MemberParts, MeshSnapshot, Network, SitePresence, record_ingest};
use crate::beacon::NearbySite;
use crate::endpoint::{Arrival, PeerAddress};
use crate::guard::{Guard, Guards};
use crate::link::{CloseCode, Link, LinkFigures};
use crate::ports::{RecordInfo, SavedPeers};
use crate::tasks::Tasks;

/// The interval at which the state machines are polled for due work.
const TICK: Duration = Duration::from_secs(1);

/// The same interval while the member is idle: only routine timers of minutes run then.
const IDLE_TICK: Duration = Duration::from_secs(5);

/// The time without an event after which the member may be idle. It outlasts the batches that an event starts.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// The lifetime of the node's status fields if nothing is committed. They are costly to read, and signed once a minute at
/// most.
const FIELDS_LIFETIME: Duration = Duration::from_secs(5);

/// Records read at once from the store.
const PAGE: usize = 1024;

/// The minimum interval between writes of changed addresses.
const REMEMBER_EVERY: Duration = Duration::from_secs(60);

/// The delay of the first write after a quiet period, so that a site killed soon after meeting its peers finds them
/// again.
const REMEMBER_SOON: Duration = Duration::from_secs(3);

/// The status message of a site whose key is in use on another machine.
const DOUBLED: &str = "another machine runs under this site's key: a copy of its data directory was started";

/// The time for which a site without links assumes that its peers are still up.
const ALONE: Duration = Duration::from_secs(10);

/// The time without a reconciliation after which a linked site lags. A metered site has three times as long.
const RECONCILIATION_OVERDUE: Duration = Duration::from_secs(600);

/// The maximum number of addresses in a response.
const MAX_TOLD: usize = 4;

/// A shared snapshot of the roster.
pub(super) type Shared = Arc<dyn Roster + Send + Sync>;

/// The state of the site's main task.
pub(super) struct Actor {
    pub(super) me: NodeKey,
    pub(super) carrier: Carrier,
    pub(super) network: Arc<dyn Network>,
    pub(super) roster: Shared,
    pub(super) site: SiteMachine,
    pub(super) index: IndexedRecords,
    pub(super) usage: AuthorUsage,
    /// As of the last tick.
    pub(super) limited: Limited,
    /// See [`super::MeshMember::misses_cuts`].
    pub(super) misses_cuts: Arc<AtomicBool>,
    pub(super) waiting: WaitingRecords,
    /// The queues of the running reconciliations.
    pub(super) streams: BTreeMap<ReconcileId, mpsc::Sender<Out>>,
    /// The scopes of which a running reconciliation has left records out, so that it sends no cuts.
    pub(super) incomplete: BTreeSet<(ReconcileId, ScopeId)>,
    /// Records whose presence in the set has to be read again.
    pub(super) stale: BTreeSet<RecordId>,
    pub(super) is_refresh_due: bool,
    pub(super) draw: SeededRandom,
    pub(super) conns: BTreeMap<NodeKey, Conn>,
    /// Records queued for ingestion whose result is pending.
    pub(super) arriving: BTreeSet<RecordId>,
    pub(super) blamed: BTreeMap<NodeKey, (u32, &'static str)>,
    /// The time of the last agreement with another site.
    pub(super) agreed: Option<Duration>,
    /// The end time of a reconciliation, and its records that are not stored yet.
    agreeing: Option<(Duration, BTreeSet<RecordId>)>,
    pub(super) passive: Vec<RememberedPeer>,
    /// This site's addresses as observed by peers.
    pub(super) mirror: ObservedAddresses,
    /// Peers that may be two machines.
    pub(super) swaps: Swaps,
    pub(super) absences: Absences,
    /// As of the last tick.
    figures: Arc<[LinkFigures]>,
    /// The last time this site had a link.
    linked: Duration,
    /// Peers that no longer admit this site.
    pub(super) refused_by: BTreeSet<NodeKey>,
    /// Whether another machine runs under this site's key, as far as it knows.
    is_doubled: bool,
    /// The number of dials in progress for an introduction or for a better link.
    pub(super) called: usize,
    born: Duration,
    pub(super) serial: u64,
    pub(super) dialling: BTreeMap<NodeKey, u64>,
    pub(super) probes: BTreeMap<NodeKey, super::probes::ProbeCount>,
    pub(super) nat_timeout: NatTimeout,
    pub(super) address_book: AddressBook,
    next_remember: Duration,
    remember: bool,
    /// The cursor into the store's records.
    place: u64,
    reading: bool,
    read_again: bool,
    changes: watch::Receiver<u64>,
    next_tick: Duration,
    /// The time of the last event that may have changed anything.
    last_event: Duration,
    /// See [`super::MeshMember::wait_for_activity`].
    pub(super) is_idle: watch::Sender<bool>,
    /// The node's status fields, and the time at which they expire.
    fields: Option<(presence::PresenceFields, Duration)>,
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
        let (mut index, mut place) = (IndexedRecords::new(ScopeId::trust(&mesh)), 0);
        loop {
            let (some, last) = store.kept(place, PAGE).await?;
            for stored in &some {
                index.insert(stored);
                usage.count(stored, false);
            }
            if last == place {
                break;
            }
            place = last;
            tokio::task::yield_now().await;
        }
        let memory = store.recall().await?;
        let now = clock.monotonic();
        let me = secret.key();
        let mut plan = SitePlan::new(ScopeId::trust(&mesh), roster.place(&me).is_some_and(|place| place.is_metered));
        plan.checks_rights = guards.has(Guard::Rights);
        let site = SiteMachine::new(secret, plan, memory.passive.clone(), now, clock.now(), seed());
        let mut address_book = AddressBook::new(memory.addresses);
        for (peer, addresses) in seeds {
            address_book.told(peer, &addresses, now);
        }
        let (ingest, jobs) = mpsc::channel(record_ingest::QUEUE);
        let keeping = RecordIngest {
            store: Arc::clone(&store),
            clock: Arc::clone(&clock),
            guards,
            usage: usage.clone(),
            jobs,
            waiting: BTreeMap::new(),
        };
        tasks.spawn("records on their way in", keeping.run(events.clone()));
        let nat = super::nat::Nat::start(me, &network, &store, &services, &clock, &tasks, &events);
        let carrier = Carrier { store, services, giver, clock, guards, tasks, events, ingest, nat };
        Ok(Self {
            me,
            carrier,
            network,
            roster,
            site,
            index,
            usage,
            limited: Limited::default(),
            misses_cuts: Arc::default(),
            waiting: WaitingRecords::default(),
            streams: BTreeMap::new(),
            incomplete: BTreeSet::new(),
            stale: BTreeSet::new(),
            is_refresh_due: false,
            draw: SeededRandom::new(seed()),
            conns: BTreeMap::new(),
            arriving: BTreeSet::new(),
            blamed: BTreeMap::new(),
            agreed: None,
            agreeing: None,
            passive: memory.passive,
            mirror: ObservedAddresses::new(guards),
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
            probes: BTreeMap::new(),
            nat_timeout: NatTimeout::default(),
            address_book,
            next_remember: now + REMEMBER_SOON,
            remember: false,
            place,
            reading: false,
            read_again: false,
            changes,
            next_tick: now,
            last_event: now,
            is_idle: watch::Sender::new(false),
            fields: None,
        })
    }

    /// Runs until its task is cancelled.
    pub(super) async fn run(mut self, mut events: mpsc::Receiver<Event>) {
        let clock = Arc::clone(&self.carrier.clock);
        for (peer, _) in self.address_book.all() {
            self.drive(SiteInput::Located { peer, is_nearby: false }, clock.monotonic());
        }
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
                    Ok(()) => {
                        self.fields = None;
                        self.note_event(clock.monotonic());
                        self.look_again();
                    }
                    // The store is closed, so nothing more can be stored.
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
            self.linked = if self.site.neighbours().next().is_none() { self.linked } else { now };
            // A removal moves a whole rack, so stale records are collected for a tick.
            self.is_refresh_due = !self.stale.is_empty();
            if self.is_refresh_due {
                self.look_again();
            }
            self.tick_limits(now);
            self.report_on_this_site(now);
            self.drive(SiteInput::Tick, now);
            self.try_quic(now);
            self.keep_memory(now);
            self.observe(now);
            let is_idle = self.has_nothing_to_do(now);
            self.set_idle(is_idle);
            if is_idle {
                self.next_tick = now + IDLE_TICK;
            }
        } else {
            self.drive(SiteInput::Wake, now);
        }
    }

    /// Whether nothing is under way or missing, so that no retry or timeout waits for the next tick.
    fn has_nothing_to_do(&self, now: Duration) -> bool {
        let presence = &self.site.presence;
        now >= self.last_event + IDLE_AFTER
            && (self.site.neighbours().next().is_some() || self.roster.count() <= 1)
            && self.dialling.is_empty()
            && self.streams.is_empty()
            && self.limited.states.is_empty()
            && self.network.blob_links().is_empty()
            && !presence.sites().any(|site| presence.is_lost(site))
    }

    /// Returns whether that is a change.
    fn set_idle(&self, is_idle: bool) -> bool {
        self.is_idle.send_if_modified(|was_idle| std::mem::replace(was_idle, is_idle) != is_idle)
    }

    /// Returns to the usual interval of ticks. Call it before the event is handled.
    fn note_event(&mut self, now: Duration) {
        self.last_event = now;
        if self.set_idle(false) {
            self.next_tick = self.next_tick.saturating_sub(IDLE_TICK - TICK);
            // The event may end the last link, which has lasted until now.
            if self.site.neighbours().next().is_some() {
                self.linked = now;
            }
        }
    }

    /// Measures the links and records lost peers, for the operator.
    fn observe(&mut self, now: Duration) {
        let control = self.conns.values().map(|conn| conn.link.measure(now));
        let blob = self.network.blob_links().into_iter().map(|link| link.measure(now));
        self.figures = super::traffic::by_peer(control, blob);
        for site in self.site.presence.sites() {
            self.absences.look(*site, self.site.presence.is_lost(site), !self.conns.is_empty(), now);
        }
    }

    fn report_on_this_site(&mut self, now: Duration) {
        self.fields.take_if(|(_, expiry)| now >= *expiry);
        let read = || (self.carrier.services.fields(), now + FIELDS_LIFETIME);
        let mut fields = self.fields.get_or_insert_with(read).0.clone();
        fields.lag = self.lag(now).unwrap_or(now.saturating_sub(self.born)).as_secs();
        fields.counts.records = self.index.len() as u64;
        for at in self.carrier.nat.mapped().iter().chain(&self.mirror.seen()).map(ToString::to_string) {
            if fields.addresses.len() < presence::MAX_ADDRESSES && !fields.addresses.contains(&at) {
                fields.addresses.push(at);
            }
        }
        if fields.last_error.is_empty() {
            fields.last_error = self.slowed_neighbour().unwrap_or_default();
        } else if fields.last_error.starts_with(presence::OPEN_PROBLEMS)
            && let Some(slowed) = self.slowed_neighbour()
        {
            let both = format!("{slowed}; {}", fields.last_error);
            fields.last_error = if both.len() <= presence::MAX_ERROR { both } else { slowed };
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

    /// Records that everything another site has is stored here or queued for storage.
    pub(super) fn agrees(&mut self, now: Duration) {
        if self.site.store_failing_since().is_some() {
            // Missing records cannot be stored.
        } else if self.arriving.is_empty() {
            self.agreed = Some(now);
        } else {
            self.agreeing.get_or_insert_with(|| (now, self.arriving.clone()));
        }
    }

    /// The last time this site held everything that another site holds.
    fn agreed(&self) -> Option<Duration> {
        let agreed = self.agreed?;
        Some(self.site.store_failing_since().map_or(agreed, |since| agreed.min(since)))
    }

    /// The time for which this site may have missed records. A link that was reconciled brings each new one.
    fn lag(&self, now: Duration) -> Option<Duration> {
        let since = now.saturating_sub(self.agreed()?);
        let is_metered = self.roster.place(&self.me).is_some_and(|place| place.is_metered);
        let is_current = since <= if is_metered { 3 * RECONCILIATION_OVERDUE } else { RECONCILIATION_OVERDUE }
            && self.site.store_failing_since().is_none()
            && self.site.neighbours().any(|peer| self.site.agreed_with(&peer).is_some());
        Some(if is_current { Duration::ZERO } else { since })
    }

    fn keep_memory(&mut self, now: Duration) {
        if now >= self.next_remember {
            self.save_peers(now);
        }
    }

    pub(super) fn save_peers(&mut self, now: Duration) {
        let changed = self.address_book.take_changes().is_some() | std::mem::take(&mut self.remember);
        self.next_remember = now + if changed { REMEMBER_EVERY } else { REMEMBER_SOON };
        if changed {
            let memory = SavedPeers { passive: self.passive.clone(), addresses: self.address_book.all() };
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
        let only_reads = matches!(
            event,
            Event::Command(Command::Picture(_) | Command::Online(_) | Command::Figures(_) | Command::Neighbours(_))
        );
        if !only_reads {
            self.note_event(now);
        }
        match event {
            Event::Arrived(Arrival::Peer(met)) => self.arrived(met, now),
            Event::Arrived(Arrival::Newcomer(link)) => self.welcome(link),
            Event::Dialled(peer, serial, outcome) => self.dialled(peer, serial, outcome, now),
            Event::Closed(id, peer) => self.closed(id, peer, now),
            Event::Heard(id, peer, stream, bytes) if self.is_current(id, &peer) => {
                self.received(peer, stream, &bytes, now);
            }
            Event::Wrong(id, peer, why) if self.is_current(id, &peer) => self.blame(peer, why),
            Event::Declined(id, peer, declined) if self.is_current(id, &peer) => {
                self.receive_declined(peer, declined, now)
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
            Event::MeetCuts(which, scope, reply) => {
                // The reader may have gone away.
                let _ = reply.send(self.is_live(&which) && self.site.accepts_cuts(which.id, &scope));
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
            Event::Stale(ids) => self.stale.extend(ids),
            Event::Refreshed(present, absent) => {
                self.refreshed(&present, &absent);
                self.read(self.place);
            }
            Event::Answer { peer, id, had } => self.drive(SiteInput::QueryAnswered { peer, id, had: &had }, now),
            Event::Where(site, reply) => {
                let mut known = self.addresses(&site);
                known.truncate(MAX_TOLD);
                drop(reply.send(known));
            }
            Event::Found(peer, serial, attempt, addresses) => self.found(peer, serial, attempt, addresses, now),
            Event::DialledBack(id, peer, is_reached) if self.is_current(id, &peer) => {
                self.drive(SiteInput::DialledBack(peer, is_reached), now);
            }
            Event::DialBackDue(id, peer) if self.is_current(id, &peer) => self.dial_back(peer, true),
            Event::DialledBack(..) | Event::DialBackDue(..) => {}
            Event::Seen(by, at) if self.conns.contains_key(&by) => self.mirror.received(by, at),
            Event::Seen(..) => {}
            Event::Near(NearbySite { site, at }) => {
                if site != self.me && self.roster.place(&site).is_some() {
                    self.address_book.near(site, at, now);
                    self.drive(SiteInput::Located { peer: site, is_nearby: true }, now);
                }
            }
            Event::Introduce { peer, site, reply } => drop(reply.send(self.introduce(peer, site, now))),
            Event::Introduced { by, site, addresses } => self.introduced(by, site, addresses, now),
            Event::Called(site, outcome) => self.called(site, outcome, now),
            Event::Sounded(peer, outcome) => self.sounded(peer, outcome, now),
            Event::RenewedBy(peer) => self.redial(peer, now),
            Event::Successor(met) => self.found_successor(met, now),
            Event::Command(command) => self.obey(command, now),
        }
    }

    fn obey(&mut self, command: Command, now: Duration) {
        // The caller may have gone away.
        match command {
            Command::Picture(reply) => {
                let all = (0..self.roster.count()).filter_map(|number| self.roster.nth(number)).collect();
                drop(reply.send(self.picture(all, now)));
            }
            Command::Online(reply) => drop(reply.send(self.picture(self.online_sites(now), now))),
            Command::Figures(reply) => drop(reply.send(Arc::clone(&self.figures))),
            Command::Candidates(scope, digests, reply) => {
                drop(reply.send(self.candidates(scope, &digests, now)));
            }
            Command::Way(peer, reply) => {
                let link = self.conns.get(&peer).map(|conn| conn.link.clone());
                drop(reply.send((link, self.way(&peer))));
            }
            Command::Neighbours(reply) => drop(reply.send(self.neighbours())),
            Command::There(most, reply) => drop(reply.send(self.some_there(most, now))),
            Command::IsAt(site, addresses) => {
                if self.address_book.resolved(site, &addresses, now) {
                    self.probes.remove(&site);
                    self.drive(SiteInput::Located { peer: site, is_nearby: false }, now);
                }
            }
            Command::Misled(peer, scope, asked, had) => self.site.holdings.answered(peer, scope, asked, had, now),
            Command::Hold(scope, image, holding) => drop(self.site.holdings.hold(scope, image, holding)),
            Command::Has(record, reply) => drop(reply.send(self.index.has(&record))),
            Command::TrustRoot(reply) => drop(reply.send(self.index.trust_root())),
            Command::Farewell(reply) => {
                self.conns.values().for_each(|conn| conn.link.close(CloseCode::STOPS));
                // The caller may no longer be waiting.
                let _ = reply.send(());
            }
        }
    }

    fn online_sites(&self, now: Duration) -> BTreeSet<NodeKey> {
        let fresh = self.site.presence.sites().filter(|site| self.site.presence.is_fresh(site, now));
        let online = fresh.chain(self.conns.keys()).chain([&self.me]);
        online.filter(|site| self.roster.place(site).is_some()).copied().collect()
    }

    fn some_there(&mut self, most: usize, now: Duration) -> Vec<(NodeKey, Vec<PeerAddress>)> {
        let mut there = Vec::from_iter(self.online_sites(now));
        // An authority counts as a leaf until a dial-back has reached it, and often long after.
        let is_authority = |site: &NodeKey| self.roster.place(site).is_some_and(|place| place.is_authority);
        there.retain(|site| *site != self.me && (self.site.role(site) != Some(Role::Leaf) || is_authority(site)));
        let most = most.min(there.len());
        self.draw.shuffle(&mut there, most);
        let located = there.into_iter().take(most).map(|site| {
            let mut at = self.addresses(&site);
            at.truncate(MAX_TOLD);
            (site, at)
        });
        located.filter(|(_, at)| !at.is_empty()).collect()
    }

    fn picture(&mut self, keys: BTreeSet<NodeKey>, now: Duration) -> MeshSnapshot {
        let alone = self.site.neighbours().next().is_none().then(|| now.saturating_sub(self.linked));
        let is_alone = alone.is_some_and(|time| time >= ALONE);
        let is_there =
            |key: &NodeKey| !is_alone && self.site.presence.is_fresh(key, now) && !self.site.presence.is_lost(key);
        let liveness = self.site.presence.liveness(now);
        let site = |key: NodeKey| SitePresence {
            liveness: if is_alone && key != self.me { presence::Liveness::Offline } else { liveness(&key) },
            seen: self.site.presence.seen(&key, now),
            status: self.site.presence.status(&key).cloned().map(Box::new),
            fresh: key == self.me || is_there(&key),
            role: self.site.role(&key),
            agreed_rights: self.site.agreed_rights(&key),
            agreed: self
                .site
                .agreed_with(&key)
                .filter(|at| self.arriving.is_empty() || Some(*at) <= self.agreed)
                .map(|at| now.saturating_sub(at)),
            link: self.site.role(&key).and(self.conns.get(&key)).map(|conn| (conn.link.path(), conn.link.remote())),
            blamed: self.blamed.get(&key).copied(),
            is_lost: self.site.presence.is_lost(&key),
            absence: self.absences.of(&key, now),
            key,
        };
        MeshSnapshot {
            sites: keys.into_iter().map(site).collect(),
            records: self.index.len() as u64,
            fingerprint: self.index.fingerprint(),
            agreed: self.agreed().map(|at| now.saturating_sub(at)),
            lag: self.lag(now),
            place: self.place,
            alone,
            refused_by: self.refused_by.iter().copied().collect(),
            leaves: self.site.overlay().leaf_count(),
            refused_leaves: self.site.overlay().refused_leaves(),
            full_hubs: self.site.overlay().full_hubs().collect(),
            limited: self.limited.states.clone(),
        }
    }

    // Records.

    /// Handles a commit by the node, which may have changed the roster or written local records.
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
    pub(super) fn renew_roster(&mut self, now: Duration) {
        let roster = self.carrier.store.roster();
        if Arc::ptr_eq(&roster, &self.roster) {
            return;
        }
        let before = std::mem::replace(&mut self.roster, Arc::clone(&roster));
        self.index.roster_changed();
        self.swaps.keep(|peer| roster.place(peer).is_some());
        self.absences.keep(|peer| roster.place(peer).is_some());
        self.probes.retain(|peer, _| roster.place(peer).is_some());
        self.refused_by.retain(|peer| roster.place(peer).is_some());
        let ended: Vec<NodeKey> = self.conns.keys().filter(|peer| roster.place(peer).is_none()).copied().collect();
        // Do this before notifying the overlay, which would close the same links without giving the peers a reason.
        for peer in ended {
            self.network.drop_peer(&peer);
            self.close(&peer, CloseCode::DROPPED);
            self.drive(SiteInput::Dropped(peer), now);
        }
        let has_expired = |peer: &NodeKey| roster.is_expired(peer) && !before.is_expired(peer);
        for peer in Vec::from_iter(self.conns.keys().copied().filter(has_expired)) {
            self.close(&peer, CloseCode::DONE);
            self.network.drop_peer(&peer);
            self.drive(SiteInput::Closed(peer), now);
        }
        // A site that fetches blobs need not be a neighbour.
        let has_ended = |link: &Link| {
            before.place(&link.peer()).is_some() && roster.place(&link.peer()).is_none() || has_expired(&link.peer())
        };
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
        // The ingest task reports the records that it stores, with their sender.
        let own: Vec<RecordInfo> =
            some.iter().filter(|stored| !self.arriving.contains(&stored.notice.id)).copied().collect();
        self.in_index(&own, RecordArrival::Here, now);
        if self.is_refresh_due {
            // One read at a time, so that an older result never overwrites a newer one.
            self.reading = true;
            self.read_stale();
        } else if goes_on || std::mem::take(&mut self.read_again) {
            self.read(place);
        }
    }

    fn kept(&mut self, outcome: record_ingest::Outcome, now: Duration) {
        let record_ingest::Outcome { from, came, kept, mut refused, dropped, receipt, wrong, waiting, failed, ahead } =
            outcome;
        if let Some(receipt) = receipt {
            // The reconciliation may be over.
            let _ = receipt.send(refused.is_empty());
        }
        refused.extend(dropped);
        if let Some(conn) = self.conns.get_mut(&from) {
            conn.declines.ahead = conn.declines.ahead.max(ahead);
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
        self.in_index(&kept, came, now);
        if let Some(why) = wrong {
            self.blame(from, why);
        }
    }

    /// Adds stored records to the index and forwards them to the neighbours.
    fn in_index(&mut self, stored: &[RecordInfo], came: RecordArrival, now: Duration) {
        let mut notices = Vec::with_capacity(stored.len());
        for record in stored {
            let is_new = self.index.insert(record);
            if is_new && record.author == self.me {
                self.usage.count(record, false);
            }
            if record.time != CUT_TIME || matches!(came, RecordArrival::Pushed(_)) {
                notices.push((record.notice, is_new));
            } else if is_new {
                self.offer_cut(&record.notice.scope, now);
            }
        }
        self.drive(SiteInput::Stored(&notices, came), now);
    }
}
