//! One site of a fleet: a driver of the [`SiteMachine`], with the site's records and connections.
//!
//! A [`Site`] decides nothing. It stands in for the node's store and streams, and leaves all other effects in its outbox,
//! which the fleet carries out.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use protocol::broadcast::{BroadcastMessage, EncodedRecord, MAX_REPORTED, RecordArrival};
use protocol::holdings::HoldingState;
use protocol::identity::NodeKey;
use protocol::overlay::RememberedPeer;
use protocol::presence::PresenceFields;
use protocol::reconcile::ExchangeInitiator::{Here, There};
use protocol::record::{RecordId, ScopeId, UnverifiedRecord};
use protocol::roster::{Audience, Roster};
use protocol::site::{ReconcileFrame, ReconcileId, SiteEffect, SiteInput, SiteMachine, SitePlan};
use protocol::{Digest, Timestamp, canonical};

use super::archive::{Archive, On, Shelf};
use super::connections::Attempt;
use super::genesis::{Charter, Safeguards, Seen, SiteNumber};
use super::world::Wire;
use crate::rng::Rng;

/// The most bytes buffered from a throttled neighbour: the size of a stream's window.
const WINDOW: usize = 4 * 1024 * 1024;

/// The wall clock at the start of a fleet.
const EPOCH: Timestamp = Timestamp(1_800_000_000_000);

/// An effect that a site requests.
#[derive(Debug)]
pub enum Out {
    /// Sends a message.
    Send(NodeKey, Wire),
    /// Tries to reach a peer.
    Attempt(NodeKey, Attempt),
    /// Closes the connection at the overlay's request.
    Close(NodeKey),
    /// Closes the connection because the peer misbehaved.
    Blame(NodeKey),
    /// The number of records being pushed to a peer.
    Pushing(u64),
    /// Records of a reconciliation. The lane continues once they are sent.
    Lane(ReconcileId, u8, Wire),
    /// Records that are new at this site.
    New(Vec<u32>, RecordArrival),
}

/// The state that all sites of a fleet share.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The sites and their rights.
    pub charter: &'a Charter,
    /// All records.
    pub archive: &'a Archive,
    /// The time.
    pub now: Duration,
}

/// A simulated site.
#[derive(Debug)]
pub struct Site {
    /// Its index.
    pub number: SiteNumber,
    /// Its records.
    pub shelf: Shelf,
    /// The revoked sites that it knows of.
    pub revoked: BTreeSet<NodeKey>,
    /// Whether it runs.
    pub up: bool,
    /// Whether an attacker runs it. See `capture` for its behaviour then.
    pub captured: bool,
    /// Its connections, by peer.
    pub connected: BTreeMap<NodeKey, u64>,
    /// The sites whose addresses it has stored.
    pub addresses: BTreeSet<NodeKey>,
    /// Whether the machine has yet to be told about those.
    is_starting: bool,
    /// The machine.
    pub machine: SiteMachine,
    /// Its images, which survive a restart.
    images: BTreeMap<ScopeId, Vec<Digest>>,
    audiences: Vec<Audience>,
    safeguards: Safeguards,
    passive: Vec<RememberedPeer>,
    /// The open streams of reconciliations, each with the number of records received.
    streams: BTreeMap<ReconcileId, usize>,
    paused: BTreeMap<NodeKey, (Duration, VecDeque<Vec<u8>>, usize)>,
    /// The peers that were disconnected for misbehaving.
    pub blamed: BTreeMap<NodeKey, u32>,
    /// Its pending effects.
    pub out: Vec<Out>,
    rng: Rng,
}

impl Site {
    /// Creates a running site.
    #[must_use]
    pub fn new(number: SiteNumber, charter: &Charter, safeguards: Safeguards, mut rng: Rng) -> Self {
        Self {
            number,
            shelf: Shelf::default(),
            revoked: BTreeSet::new(),
            up: true,
            captured: false,
            connected: BTreeMap::new(),
            addresses: charter.inviter(number).into_iter().collect(),
            is_starting: true,
            machine: machine(number, charter, safeguards, Vec::new(), Duration::ZERO, &mut rng),
            images: BTreeMap::new(),
            audiences: if safeguards.audiences { charter.audiences_of(number) } else { Vec::new() },
            safeguards,
            passive: Vec::new(),
            streams: BTreeMap::new(),
            paused: BTreeMap::new(),
            blamed: BTreeMap::new(),
            out: Vec::new(),
            rng,
        }
    }

    pub(super) fn seen<'a>(&'a self, charter: &'a Charter) -> Seen<'a> {
        let Self { number, revoked, audiences, safeguards, .. } = self;
        Seen { charter, me: *number, revoked, audiences, safeguards: *safeguards }
    }

    /// Cuts its power. Records and the passive view survive.
    pub fn stop(&mut self) {
        self.up = false;
        self.connected.clear();
        self.streams.clear();
        self.paused.clear();
        self.out.clear();
    }

    /// Restarts the site.
    pub fn start(&mut self, charter: &Charter, now: Duration) {
        (self.up, self.is_starting) = (true, true);
        self.machine = machine(self.number, charter, self.safeguards, self.passive.clone(), now, &mut self.rng);
        for (scope, images) in &self.images {
            for image in images {
                self.machine.holdings.hold(*scope, *image, Some(HoldingState::Complete));
            }
        }
    }

    /// Passes an input to the machine, and carries out its effects.
    pub fn drive(&mut self, input: SiteInput<'_>, at: Context<'_>) {
        let Self { machine, shelf, number, revoked, audiences, safeguards, .. } = self;
        let seen = Seen { charter: at.charter, me: *number, revoked, audiences, safeguards: *safeguards };
        for effect in machine.handle(input, &mut On { shelf, archive: at.archive }, at.now, &seen) {
            self.carry_out(effect, at);
        }
    }

    /// Runs the tick that is due once a second.
    pub fn tick(&mut self, at: Context<'_>) {
        if std::mem::take(&mut self.is_starting) {
            for peer in self.addresses.clone() {
                self.drive(SiteInput::Located { peer, is_nearby: false }, at);
            }
        }
        // Only the sizes of these values matter.
        let mut status = PresenceFields {
            version: "1.0.0".into(),
            disk_used: 1 << 36,
            disk_total: 1 << 38,
            certificate_end: EPOCH,
            addresses: vec!["quic:203.0.113.7:7420".into()],
            ..PresenceFields::default()
        };
        status.counts.records = self.shelf.len() as u64;
        let _ = self.machine.presence.publish(status, at.now, EPOCH.plus(at.now));
        self.drive(SiteInput::Tick, at);
        self.resume(at);
    }

    /// Handles the broadcast timer.
    pub fn wake(&mut self, at: Context<'_>) {
        self.drive(SiteInput::Wake, at);
        self.resume(at);
    }

    fn resume(&mut self, at: Context<'_>) {
        let due = self.paused.iter().filter(|(_, (until, ..))| *until <= at.now);
        for peer in due.map(|(peer, _)| *peer).collect::<Vec<_>>() {
            for bytes in self.paused.remove(&peer).unwrap_or_default().1 {
                self.drive(SiteInput::Broadcast(peer, &bytes), at);
            }
        }
    }

    /// Handles a new connection.
    pub fn connect(&mut self, peer: NodeKey, dialled: bool, at: Context<'_>) {
        self.paused.remove(&peer);
        self.drive(SiteInput::Connected { peer, dialled }, at);
    }

    /// Handles a closed connection.
    pub fn closed(&mut self, peer: NodeKey, at: Context<'_>) {
        self.connected.remove(&peer);
        self.paused.remove(&peer);
        self.drive(SiteInput::Closed(peer), at);
    }

    /// Handles a received message.
    pub fn hear(&mut self, peer: NodeKey, wire: Wire, at: Context<'_>) {
        match (wire, self.paused.get_mut(&peer)) {
            (Wire::Gossip(topic, bytes), _) => self.drive(SiteInput::Gossip(peer, topic, &bytes), at),
            (Wire::Cast(bytes), Some((_, held, size))) => {
                // A sender blocks beyond its window. Any drops on its side are not modelled here.
                if *size + bytes.len() <= WINDOW {
                    *size += bytes.len();
                    held.push_back(bytes);
                }
            }
            (Wire::Cast(bytes) | Wire::Urgent(bytes), _) => self.drive(SiteInput::Broadcast(peer, &bytes), at),
            (Wire::Meet { began, number, frame }, _) => {
                let id = ReconcileId { peer, initiator: if began { There } else { Here }, number };
                if let ReconcileFrame::Records(bytes) = &frame {
                    return self.receive_records(id, bytes, at);
                }
                // The first request opens the stream.
                if began && matches!(frame, ReconcileFrame::Ask(_)) && !self.streams.contains_key(&id) {
                    self.streams.insert(id, 0);
                    self.drive(SiteInput::ReconcileRequested(id), at);
                }
                self.drive(SiteInput::ReconcileReceived(id, &frame), at);
            }
        }
    }

    fn receive_records(&mut self, id: ReconcileId, bytes: &[u8], at: Context<'_>) {
        let Ok(encoded) = canonical::decode::<Vec<EncodedRecord>>(bytes) else { return self.blame(id.peer) };
        let mut numbers = Vec::new();
        for one in encoded {
            let Ok(record) = UnverifiedRecord::parse(one.record) else { return self.blame(id.peer) };
            numbers.extend(at.archive.number_of(&record.id()));
        }
        let count = self.streams.get_mut(&id).map_or(numbers.len(), |count| {
            *count += numbers.len();
            *count
        });
        let came = if count > MAX_REPORTED { RecordArrival::Bulk(id.peer) } else { RecordArrival::Reconciled(id.peer) };
        self.drive(SiteInput::ReconcileProgressed(id), at);
        self.take(numbers, came, at);
    }

    fn carry_out(&mut self, effect: SiteEffect, at: Context<'_>) {
        let wire = |id: ReconcileId, frame| Wire::Meet { began: id.initiator == Here, number: id.number, frame };
        match effect {
            SiteEffect::Dial(peer) => self.out.push(Out::Attempt(peer, Attempt::Dial)),
            SiteEffect::Probe(peer) => self.out.push(Out::Attempt(peer, Attempt::Probe)),
            SiteEffect::DialBack(peer) => self.out.push(Out::Attempt(peer, Attempt::DialBack)),
            SiteEffect::Locate(peer) => self.out.push(Out::Attempt(peer, Attempt::Locate)),
            SiteEffect::Close(peer) => {
                self.paused.remove(&peer);
                self.out.push(Out::Close(peer));
            }
            SiteEffect::Violation(peer, _) => self.blame(peer),
            SiteEffect::Remember(passive) => self.passive = passive,
            SiteEffect::Gossip(to, topic, bytes) => self.out.push(Out::Send(to, Wire::Gossip(topic, bytes))),
            SiteEffect::Broadcast(to, bytes) => self.out.push(Out::Send(to, Wire::Cast(bytes))),
            SiteEffect::Push { to, records, urgent } => self.push(to, &records, urgent, at),
            SiteEffect::Store(from, records) => self.store(from, records, at),
            SiteEffect::Pause(peer, until) => {
                let paused = self.paused.entry(peer).or_default();
                paused.0 = paused.0.max(until);
            }
            SiteEffect::Query { peer, id, scope, digests } => {
                let own = self.images.get(&scope).map(Vec::as_slice).unwrap_or_default();
                let had: Vec<bool> = digests.iter().map(|digest| own.contains(digest)).collect();
                self.drive(SiteInput::QueryAnswered { peer, id, had: &had }, at);
            }
            SiteEffect::OpenStream(id) if self.safeguards.meet && !self.captured => drop(self.streams.insert(id, 0)),
            SiteEffect::OpenStream(id) => self.drive(SiteInput::ReconcileAborted(id), at),
            SiteEffect::SendFrame(id, frame) if self.streams.contains_key(&id) => {
                self.out.push(Out::Send(id.peer, wire(id, frame)));
            }
            SiteEffect::SendRecords(id, lane, _, items) if self.streams.contains_key(&id) => {
                let numbers = items.iter().filter_map(|(_, record)| at.archive.number_of(record));
                let encoded: Vec<_> = numbers.map(|number| at.archive.get(number).sheet()).collect();
                self.out.push(Out::Lane(id, lane, wire(id, ReconcileFrame::Records(canonical::encode(&encoded)))));
            }
            SiteEffect::CloseStream(id) => drop(self.streams.remove(&id)),
            SiteEffect::SendFrame(..) | SiteEffect::SendRecords(..) | SiteEffect::Agreed => {}
        }
    }

    fn blame(&mut self, peer: NodeKey) {
        *self.blamed.entry(peer).or_default() += 1;
        self.out.push(Out::Blame(peer));
    }

    fn push(&mut self, to: NodeKey, records: &[RecordId], urgent: bool, at: Context<'_>) {
        let seen = self.seen(at.charter);
        let entries = records.iter().filter_map(|id| at.archive.number_of(id)).map(|number| at.archive.get(number));
        let allowed = entries.filter(|entry| seen.may_hold(&to, &entry.notice.scope));
        let sheets: Vec<_> = allowed.map(|entry| entry.sheet()).collect();
        if !sheets.is_empty() {
            self.out.extend((!urgent).then_some(Out::Pushing(sheets.len() as u64)));
            let bytes = BroadcastMessage::Push { urgent, sheets }.encode();
            self.out.push(Out::Send(to, if urgent { Wire::Urgent(bytes) } else { Wire::Cast(bytes) }));
        }
    }

    fn store(&mut self, from: NodeKey, records: Vec<(UnverifiedRecord, Option<Vec<u8>>)>, at: Context<'_>) {
        let hostile = at.charter.number(&from).is_none();
        let mut valid = Vec::new();
        for (record, value) in records {
            let id = record.id();
            let number = at.archive.number_of(&id);
            // All sites validate alike, so a record from the archive with unchanged bytes was validated when it was
            // signed. Anything else is validated here.
            match number.filter(|_| !hostile) {
                Some(number) if value == at.archive.get(number).sheet().value => valid.push(number),
                Some(_) | None => {
                    self.machine.refused(&id);
                    if record.open().is_err() || number.is_some() {
                        self.blame(from);
                    }
                }
            }
        }
        self.take(valid, RecordArrival::Pushed(from), at);
    }

    /// Stores these records.
    pub fn take(&mut self, mut numbers: Vec<u32>, came: RecordArrival, at: Context<'_>) {
        let seen = self.seen(at.charter);
        numbers.retain(|number| seen.may_hold(&seen.me(), &at.archive.get(*number).notice.scope));
        let (mut stored, mut new, revoked) = (Vec::new(), Vec::new(), self.revoked.len());
        for number in numbers {
            let (entry, is_new) = (at.archive.get(number), self.shelf.insert(number, at.archive));
            stored.push((entry.notice, is_new));
            if is_new {
                new.push(number);
                self.revoked.extend(entry.revokes);
            }
        }
        if self.revoked.len() > revoked {
            self.drive(SiteInput::RosterChanged, at);
        }
        self.out.push(Out::New(new, came));
        self.drive(SiteInput::Stored(&stored, came), at);
    }

    /// Adds an image to its holdings.
    pub fn keep_image(&mut self, scope: ScopeId, image: Digest) {
        self.images.entry(scope).or_default().push(image);
        self.machine.holdings.hold(scope, image, Some(HoldingState::Complete));
    }

    /// Returns the peers that claim to hold an image, best first.
    #[must_use]
    pub fn candidates(&self, scope: ScopeId, image: Digest, charter: &Charter, now: Duration) -> Vec<NodeKey> {
        let fresh = |site: &NodeKey| self.machine.presence.is_fresh(site, now);
        self.machine.holdings.candidates(scope, &[image], now, &self.seen(charter), &fresh)
    }

    /// Records that a peer failed to deliver an image that it claimed.
    pub fn was_told_falsely(&mut self, peer: NodeKey, scope: ScopeId, now: Duration) {
        if self.safeguards.standing {
            self.machine.holdings.answered(peer, scope, 1, 0, now);
        }
    }
}

fn machine(
    number: SiteNumber,
    charter: &Charter,
    safeguards: Safeguards,
    passive: Vec<RememberedPeer>,
    now: Duration,
    rng: &mut Rng,
) -> SiteMachine {
    let mut plan = SitePlan::new(charter.trust(), charter.place(number).is_metered);
    plan.retries_same_peer = safeguards.come_back;
    if !safeguards.prune {
        plan.broadcast.feeds = usize::MAX;
    }
    let mut seed = [0; 32];
    rng.fill(&mut seed);
    SiteMachine::new(charter.secret(number).clone(), plan, passive, now, EPOCH.plus(now), seed)
}
