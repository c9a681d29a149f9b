//! The fleet: its sites, links, clock and counters.
//!
//! [`Fleet`] owns everything, and the caller drives it: run, write a record, partition, stop, inspect. Events run in
//! order of time and then of insertion, so the seed determines a run completely.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use protocol::broadcast::RecordArrival;
use protocol::identity::NodeKey;
use protocol::reconcile::ReconcileMessage;
use protocol::record::{HybridTime, ScopeId};
use protocol::site::{GossipTopic, ReconcileFrame, ReconcileId, SiteInput};
use protocol::{Digest, Timestamp};

use super::archive::{Archive, Say};
use super::capture::Captor;
use super::connections::Connection;
use super::genesis::{Charter, Safeguards, SiteNumber};
use super::network::{Delays, Traffic, Uplink, wire};
use super::site::{Context, Out, Site};
use super::watch::Watch;
use crate::rng::Rng;

/// The capacity of an uplink's queue, as sending time.
const AHEAD: Duration = Duration::from_millis(500);

const TICK: Duration = Duration::from_secs(1);

/// A message on a connection.
#[derive(Clone, Debug)]
pub enum Wire {
    /// An overlay, presence or holdings message.
    Gossip(GossipTopic, Vec<u8>),
    /// A broadcast message.
    Cast(Vec<u8>),
    /// A broadcast message on the priority stream.
    Urgent(Vec<u8>),
    /// A reconciliation message.
    Meet {
        /// Whether the sender started the reconciliation.
        began: bool,
        /// The number of its stream.
        number: u64,
        /// The frame.
        frame: ReconcileFrame,
    },
}

impl Wire {
    /// The payload.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Gossip(_, bytes) | Self::Cast(bytes) | Self::Urgent(bytes) => bytes,
            Self::Meet { frame, .. } => match frame {
                ReconcileFrame::Ask(bytes)
                | ReconcileFrame::Answer(bytes)
                | ReconcileFrame::Session(_, bytes)
                | ReconcileFrame::Records(bytes) => bytes,
                ReconcileFrame::Busy | ReconcileFrame::Done | ReconcileFrame::Omit(_) => &[],
            },
        }
    }

    /// Whether it serves to find the differences between two sites. No other frame waits for an answer.
    fn finds_differences(&self) -> bool {
        if let Self::Meet { frame: ReconcileFrame::Session(_, bytes), .. } = self {
            return ReconcileMessage::decode(bytes) != Ok(ReconcileMessage::Sent);
        }
        matches!(self, Self::Meet { frame: ReconcileFrame::Ask(_) | ReconcileFrame::Answer(_), .. })
    }

    fn len(&self) -> usize {
        self.bytes().len() + usize::from(matches!(self, Self::Meet { .. }))
    }

    const fn class(&self) -> Class {
        match self {
            Self::Gossip(GossipTopic::Overlay, _) => Class::Overlay,
            Self::Cast(_) | Self::Urgent(_) => Class::Broadcast,
            Self::Gossip(GossipTopic::Presence, _) => Class::Presence,
            Self::Gossip(GossipTopic::Holdings, _) => Class::Holdings,
            Self::Meet { frame: ReconcileFrame::Records(_), .. } => Class::Records,
            Self::Meet { .. } => Class::Reconcile,
        }
    }
}

/// A category of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Class {
    /// Overlay membership.
    Overlay,
    /// New records and their announcement.
    Broadcast,
    /// Presence gossip.
    Presence,
    /// Holdings gossip.
    Holdings,
    /// Finding the differences between sites.
    Reconcile,
    /// Records that differed.
    Records,
    /// Keep-alive probes.
    Open,
    /// Probes, handshakes and dials that fail.
    Dials,
}

#[derive(Debug)]
pub(super) enum Event {
    Tick(SiteNumber),
    Wake(SiteNumber),
    Arrive { from: SiteNumber, to: SiteNumber, connection: u64, wire: Wire },
    Input(SiteNumber, SiteInput<'static>),
    Dialled { from: SiteNumber, to: SiteNumber, is_reached: bool },
    TimedOut { site: SiteNumber, peer: SiteNumber, connection: u64 },
    Lost(SiteNumber, NodeKey),
    Closed { site: SiteNumber, peer: SiteNumber, connection: u64 },
    LaneSent { site: SiteNumber, id: ReconcileId, lane: u8, connection: u64 },
}

#[derive(Debug)]
struct Planned {
    at: Duration,
    place: u64,
    event: Event,
}

impl PartialEq for Planned {
    fn eq(&self, other: &Self) -> bool {
        self.place == other.place
    }
}

impl Eq for Planned {}

impl PartialOrd for Planned {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Planned {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.place).cmp(&(other.at, other.place))
    }
}

/// The propagation of a record.
#[derive(Clone, Debug)]
pub struct Reach {
    /// The time of writing.
    pub written: Duration,
    /// The delay to each site that has it, in order of arrival.
    pub took: Vec<Duration>,
}

/// A simulated fleet of sites.
#[derive(Debug)]
pub struct Fleet {
    /// The members and their rights.
    pub charter: Charter,
    /// All records.
    pub archive: Archive,
    /// The sites.
    pub sites: Vec<Site>,
    /// Bytes of each site.
    pub traffic: Vec<Traffic>,
    /// Bytes by category.
    pub spent: BTreeMap<Class, u64>,
    /// The propagation of tracked records.
    pub reach: BTreeMap<u32, Reach>,
    /// The number of records pushed, and of those that were the receiver's first copy.
    pub pushed: (u64, u64),
    /// The leak detector.
    pub watch: Option<Watch>,
    /// The attacker that runs the captured sites.
    pub captor: Captor,
    /// Changes of direction between two reconciling sites, by pair.
    pub flights: BTreeMap<(SiteNumber, SiteNumber), (SiteNumber, u32)>,
    /// Bytes of records in flight, with their peak.
    pub in_flight: (u64, u64),
    pub(super) delays: Delays,
    /// The uplink rate of a site in bytes per second.
    rate: u64,
    uplinks: Vec<Uplink>,
    wakes: Vec<Option<Duration>>,
    pub(super) connections: BTreeMap<(SiteNumber, SiteNumber), Connection>,
    groups: Vec<u8>,
    queue: BinaryHeap<Reverse<Planned>>,
    pub(super) next: u64,
    pub(super) now: Duration,
    rng: Rng,
}

pub(super) fn pair(a: SiteNumber, b: SiteNumber) -> (SiteNumber, SiteNumber) {
    (a.min(b), a.max(b))
}

impl Fleet {
    /// Creates sites that start within a few seconds of each other.
    #[must_use]
    pub fn new(charter: Charter, delays: Delays, rate: u64, safeguards: Safeguards, seed: u64) -> Self {
        let rng = Rng::from_seed(seed);
        let count = charter.len();
        let sites = (0..)
            .take(count)
            .map(|number| Site::new(number, &charter, safeguards, rng.fork(&format!("site {number}"))))
            .collect();
        let mut fleet = Self {
            archive: Archive::new(safeguards.urgent),
            sites,
            traffic: vec![Traffic::default(); count],
            spent: BTreeMap::new(),
            reach: BTreeMap::new(),
            pushed: (0, 0),
            watch: None,
            captor: Captor::default(),
            flights: BTreeMap::new(),
            in_flight: (0, 0),
            delays,
            rate,
            uplinks: vec![Uplink::default(); count],
            wakes: vec![None; count],
            connections: BTreeMap::new(),
            groups: vec![0; count],
            queue: BinaryHeap::new(),
            next: 0,
            now: Duration::ZERO,
            rng: rng.fork("fleet"),
            charter,
        };
        for number in (0..).take(count) {
            let at = fleet.rng.up_to(Duration::from_secs(3));
            fleet.plan(at, Event::Tick(number));
        }
        fleet
    }

    /// The time.
    #[must_use]
    pub const fn now(&self) -> Duration {
        self.now
    }

    pub(super) fn plan(&mut self, at: Duration, event: Event) {
        self.next += 1;
        self.queue.push(Reverse(Planned { at, place: self.next, event }));
    }

    /// Advances the simulation by `time`.
    pub fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.queue.peek().is_some_and(|Reverse(planned)| planned.at <= until) {
            let Some(Reverse(planned)) = self.queue.pop() else { break };
            self.now = planned.at;
            self.perform(planned.event);
        }
        self.now = until;
    }

    fn perform(&mut self, event: Event) {
        match event {
            Event::Tick(number) => {
                self.plan(self.now + TICK, Event::Tick(number));
                self.keep_alive(number);
                self.at(number, |site, at| site.tick(at));
                if self.sites[number as usize].captured {
                    let Self { captor, sites, charter, archive, .. } = self;
                    captor.tick(&mut sites[number as usize], charter, archive);
                    self.carry_out(number);
                }
            }
            Event::Wake(number) => {
                self.wakes[number as usize] = None;
                self.at(number, |site, at| site.wake(at));
            }
            Event::Arrive { from, to, .. } if !self.reachable(from, to) => {
                self.connections.entry(pair(from, to)).and_modify(|open| open.delayed.push(event));
            }
            Event::Arrive { from, to, connection, wire } => {
                if wire.class() == Class::Records {
                    self.in_flight.0 -= wire.len() as u64;
                }
                let peer = self.charter.key(from);
                if self.sites[to as usize].connected.get(&peer) != Some(&connection) {
                    return;
                }
                let lies = || wire.class() == Class::Holdings && self.captor.claims(&self.charter.key(to));
                if self.sites[to as usize].captured && wire.class() != Class::Overlay && !lies() {
                    let Self { captor, charter, .. } = self;
                    captor.hear(charter.key(to), peer, &wire);
                    return;
                }
                self.at(to, |site, at| site.hear(peer, wire, at));
            }
            Event::Input(site, input) => self.at(site, |site, at| site.drive(input, at)),
            Event::Dialled { from, to, is_reached } => self.dialled(from, to, is_reached),
            Event::TimedOut { site, peer, connection } => {
                if self.sites[site as usize].connected.get(&self.charter.key(peer)) == Some(&connection) {
                    self.timed_out(site, peer);
                }
            }
            Event::Lost(site, peer) => self.at(site, |site, at| site.machine.presence.lost(&peer, at.now)),
            Event::Closed { site, peer, connection } => {
                let key = self.charter.key(peer);
                if self.sites[site as usize].connected.get(&key) == Some(&connection) {
                    self.at(site, |site, at| site.closed(key, at));
                }
            }
            Event::LaneSent { site, id, lane, connection } => {
                if self.sites[site as usize].connected.get(&id.peer) == Some(&connection) {
                    self.at(site, |site, at| site.drive(SiteInput::LaneSent(id, lane), at));
                }
            }
        }
    }

    /// Runs `act` on a site, and carries out its effects.
    pub(super) fn at(&mut self, number: SiteNumber, act: impl FnOnce(&mut Site, Context<'_>)) {
        let site = &mut self.sites[number as usize];
        if site.up {
            act(site, Context { charter: &self.charter, archive: &self.archive, now: self.now });
            self.carry_out(number);
        }
    }

    fn carry_out(&mut self, number: SiteNumber) {
        while !self.sites[number as usize].out.is_empty() {
            for out in std::mem::take(&mut self.sites[number as usize].out) {
                self.perform_out(number, out);
            }
        }
        let now = self.now;
        if let Some(due) =
            self.sites[number as usize].machine.due(now).map(|due| due.max(now + Duration::from_millis(1)))
            && self.wakes[number as usize].is_none_or(|planned| planned > due)
            && due < now + TICK
        {
            self.wakes[number as usize] = Some(due);
            self.plan(due, Event::Wake(number));
        }
    }

    fn perform_out(&mut self, number: SiteNumber, out: Out) {
        match out {
            Out::Send(peer, wire) => {
                self.send(number, peer, wire);
            }
            Out::Lane(id, lane, wire) => {
                if let Some((left, connection)) = self.send(number, id.peer, wire) {
                    self.plan(left, Event::LaneSent { site: number, id, lane, connection });
                }
            }
            Out::Attempt(peer, attempt) => self.attempt(number, peer, attempt),
            Out::Close(peer) => {
                let Some(to) = self.charter.number(&peer) else { return };
                let Some(connection) = self.sites[number as usize].connected.remove(&peer) else { return };
                self.connections.remove(&pair(number, to));
                let delay = self.delays.between(&self.charter, number, to);
                self.plan(self.now + delay, Event::Closed { site: to, peer: number, connection });
            }
            Out::Blame(peer) => {
                let Some(to) = self.charter.number(&peer) else { return };
                let Some(&connection) = self.sites[number as usize].connected.get(&peer) else { return };
                self.connections.remove(&pair(number, to));
                let delay = self.delays.between(&self.charter, number, to);
                self.plan(self.now, Event::Closed { site: number, peer: to, connection });
                self.plan(self.now + delay, Event::Closed { site: to, peer: number, connection });
            }
            Out::New(records, came) => {
                for record in records {
                    self.pushed.1 += u64::from(matches!(came, RecordArrival::Pushed(_)));
                    if let Some(reach) = self.reach.get_mut(&record) {
                        reach.took.push(self.now - reach.written);
                    }
                }
            }
            Out::Pushing(count) => self.pushed.0 += count,
        }
    }

    pub(super) fn reachable(&self, a: SiteNumber, b: SiteNumber) -> bool {
        self.groups[a as usize] == self.groups[b as usize]
    }

    /// Counts the bytes that a site sends, and those of the answer. Across a partition only the sender pays.
    pub(super) fn count(&mut self, class: Class, from: SiteNumber, to: SiteNumber, (sent, answer): (u64, u64)) {
        self.traffic[from as usize].out += sent;
        *self.spent.entry(class).or_default() += sent + answer;
        if self.reachable(from, to) {
            self.traffic[from as usize].come += answer;
            self.traffic[to as usize].come += sent;
            self.traffic[to as usize].out += answer;
        }
    }

    /// Sends a message. Returns the time at which it leaves, and the connection.
    fn send(&mut self, from: SiteNumber, peer: NodeKey, wire_: Wire) -> Option<(Duration, u64)> {
        let to = self.charter.number(&peer)?;
        let connection = *self.sites[from as usize].connected.get(&peer)?;
        let gets_through = self.reachable(from, to);
        let open = self.connections.get_mut(&pair(from, to)).filter(|open| open.number == connection)?;
        if gets_through {
            open.last = self.now;
        }
        if let Some(watch) = &mut self.watch
            && !self.sites[from as usize].captured
        {
            watch.look(&self.charter, from, to, &wire_);
        }
        let (bytes, acks) = wire(wire_.len());
        let class = wire_.class();
        self.count(class, from, to, (bytes, acks));
        if class == Class::Records {
            self.in_flight.0 += wire_.len() as u64;
            self.in_flight.1 = self.in_flight.1.max(self.in_flight.0);
        }
        if wire_.finds_differences() {
            let flights = self.flights.entry(pair(from, to)).or_insert((from, 1));
            if flights.0 != from {
                *flights = (from, flights.1 + 1);
            }
        }
        let urgent = matches!(wire_, Wire::Urgent(_));
        let left = self.uplinks[from as usize].leave(self.now, bytes, self.rate, urgent);
        // A connection buffers only a limited amount ahead of the uplink.
        if !urgent && left > self.now + AHEAD {
            self.sites[from as usize].machine.congested(&peer, left - AHEAD);
        }
        let at = left + self.delays.between(&self.charter, from, to);
        self.plan(at, Event::Arrive { from, to, connection, wire: wire_ });
        Some((left, connection))
    }

    // Operations for scenarios.

    fn time(&self) -> HybridTime {
        HybridTime::at(Timestamp(1_800_000_000_000).plus(self.now))
    }

    /// Writes a record at a site now, and tracks it.
    pub fn write(&mut self, site: SiteNumber, say: Say) -> u32 {
        let number = self.archive.write(self.charter.secret(site), self.time(), say);
        if let Some(watch) = &mut self.watch {
            watch.protect_record(&self.archive.get(number).notice);
        }
        self.reach.insert(number, Reach { written: self.now, took: Vec::new() });
        self.at(site, |site, at| site.take(vec![number], RecordArrival::Here, at));
        number
    }

    /// Adds an old record to these sites.
    pub fn seed(&mut self, author: SiteNumber, at: Timestamp, say: Say, held: impl Iterator<Item = SiteNumber>) -> u32 {
        let number = self.archive.write(self.charter.secret(author), HybridTime::at(at), say);
        if let Some(watch) = &mut self.watch {
            watch.protect_record(&self.archive.get(number).notice);
        }
        for site in held {
            self.sites[site as usize].shelf.insert(number, &self.archive);
        }
        number
    }

    /// Adds an image to a site's holdings.
    pub fn hold(&mut self, site: SiteNumber, scope: ScopeId, image: Digest) {
        if let Some(watch) = &mut self.watch {
            watch.protect_image(scope, &image);
        }
        self.sites[site as usize].keep_image(scope, image);
    }

    /// Partitions the fleet: only sites of the same group can reach each other.
    pub fn part(&mut self, group: impl Fn(SiteNumber) -> u8) {
        for number in (0..).take(self.sites.len()) {
            self.groups[number as usize] = group(number);
        }
        let delayed: Vec<Event> = self.connections.values_mut().flat_map(|open| open.delayed.drain(..)).collect();
        delayed.into_iter().for_each(|event| self.plan(self.now, event));
    }

    /// Stops a site without notice to its peers.
    pub fn stop(&mut self, site: SiteNumber) {
        let mine: Vec<_> = self.connections.keys().filter(|(a, b)| *a == site || *b == site).copied().collect();
        for (a, b) in mine {
            self.lose(a, b);
        }
        self.sites[site as usize].stop();
    }

    /// Restarts a site.
    pub fn start(&mut self, site: SiteNumber) {
        let now = self.now;
        if !self.sites[site as usize].up {
            self.sites[site as usize].start(&self.charter, now);
        }
    }

    /// Resets the counters.
    pub fn count_anew(&mut self) {
        self.traffic.iter_mut().for_each(|traffic| *traffic = Traffic::default());
        self.spent.clear();
        self.pushed = (0, 0);
        self.flights.clear();
    }
}
