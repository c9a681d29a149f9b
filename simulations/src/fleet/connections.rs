//! The life of a fleet's connections: probes, dials, keep-alives and timeouts, by the timers of [`protocol::liveness`].

use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::liveness::{ANSWER_TIMEOUT, DIAL_TIMEOUT, PROBE_TIMEOUT, QUIC_KEEP_ALIVE, keep_alive_interval};
use protocol::overlay::Role;
use protocol::site::SiteInput;

use super::genesis::SiteNumber;
use super::network::{Access, FAILED_DIAL, HANDSHAKE, LOOKUP, PROBE, SMALL, SYN};
use super::world::{Class, Event, Fleet, pair};

/// A way to reach a peer, named like the [`SiteEffect`](protocol::site::SiteEffect) that requests it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Attempt {
    /// A handshake, with an introduction if necessary.
    Dial,
    /// A datagram, and a handshake if it is answered.
    Probe,
    /// Datagrams that test whether a connected peer can be dialled.
    DialBack,
    /// A request to a neighbour for the peer's address.
    Locate,
}

#[derive(Debug)]
pub(super) struct Connection {
    pub(super) number: u64,
    since: Duration,
    /// The time of the last packet that got through.
    pub(super) last: Duration,
    /// The arrivals that wait for the end of a partition.
    pub(super) delayed: Vec<Event>,
}

impl Connection {
    fn keep_alive_due(&self) -> Duration {
        self.last + keep_alive_interval(self.last - self.since, QUIC_KEEP_ALIVE)
    }
}

impl Fleet {
    pub(super) fn attempt(&mut self, from: SiteNumber, peer: NodeKey, attempt: Attempt) {
        let Some(to) = self.charter.number(&peer) else { return };
        let round_trip = 2 * self.delays.between(&self.charter, from, to);
        let is_new = !self.sites[from as usize].addresses.contains(&peer);
        let is_located = self.locate(from, to);
        let answers = is_located && self.answers(from, to);
        let (wait, is_reached) = match attempt {
            Attempt::Locate if is_located && is_new => {
                self.sites[from as usize].addresses.insert(peer);
                let located = SiteInput::Located { peer, is_nearby: false };
                return self.plan(self.now + round_trip, Event::Input(from, located));
            }
            Attempt::Locate => return,
            Attempt::DialBack => {
                let (wait, bytes) =
                    if answers { (round_trip, (PROBE, PROBE)) } else { (PROBE_TIMEOUT, (3 * PROBE, 0)) };
                self.count(Class::Dials, from, to, bytes);
                return self.plan(self.now + wait, Event::Input(from, SiteInput::DialledBack(peer, answers)));
            }
            Attempt::Dial | Attempt::Probe if !is_located => (round_trip, false),
            Attempt::Probe if answers => {
                self.count(Class::Dials, from, to, (PROBE, PROBE));
                (3 * round_trip, true)
            }
            Attempt::Probe => {
                // A probe also sends two SYNs; at a metered site, every second one does.
                let syns = if self.charter.place(from).is_metered { 1 } else { 2 };
                self.count(Class::Dials, from, to, (PROBE + syns * SYN, 0));
                (PROBE_TIMEOUT, false)
            }
            Attempt::Dial if answers => (2 * round_trip, true),
            Attempt::Dial if self.introduce(from, to) => (Duration::from_secs(2) + 3 * round_trip, true),
            Attempt::Dial => {
                self.count(Class::Dials, from, to, (FAILED_DIAL, 0));
                (DIAL_TIMEOUT, false)
            }
        };
        self.plan(self.now + wait, Event::Dialled { from, to, is_reached });
    }

    /// Whether an unsolicited packet gets an answer.
    fn answers(&self, from: SiteNumber, to: SiteNumber) -> bool {
        self.sites[to as usize].up && self.reachable(from, to) && self.charter.access(to) == Access::Open
    }

    /// The peers whose connections to a site carry packets.
    fn peers(&self, site: SiteNumber) -> impl Iterator<Item = SiteNumber> {
        let peers = self.sites[site as usize].connected.keys().filter_map(|key| self.charter.number(key));
        peers.filter(move |peer| self.reachable(site, *peer) && self.connections.contains_key(&pair(site, *peer)))
    }

    /// Finds an address of `to`. A site that can be dialled is assumed to know all, and any other has to learn them.
    fn locate(&mut self, from: SiteNumber, to: SiteNumber) -> bool {
        let (site, key) = (&self.sites[from as usize], self.charter.key(to));
        let is_known = site.addresses.contains(&key) || site.machine.presence.status(&key).is_some();
        if is_known || self.charter.access(from) == Access::Open {
            return true;
        }
        let Some(neighbour) = self.peers(from).next() else { return false };
        self.count(Class::Dials, from, neighbour, (LOOKUP, LOOKUP));
        self.sites[from as usize].addresses.insert(key)
    }

    /// Has a common neighbour ask `to` to dial as well. Returns whether the two get through.
    fn introduce(&mut self, from: SiteNumber, to: SiteNumber) -> bool {
        let common = self.peers(to).find(|peer| self.connections.contains_key(&pair(from, *peer)));
        let Some(common) = common.filter(|_| self.reachable(from, to)) else { return false };
        self.count(Class::Dials, from, common, (LOOKUP, LOOKUP));
        self.count(Class::Dials, common, to, (LOOKUP, LOOKUP));
        let site = &self.sites[to as usize];
        if !site.machine.overlay().follows_introduction(&self.charter.key(from), &site.seen(&self.charter)) {
            return false;
        }
        let ends = [from, to].map(|site| self.charter.access(site));
        let gets_through = matches!(ends, [Access::Open, _] | [Access::Router, Access::Router]);
        if !gets_through {
            self.count(Class::Dials, to, from, (FAILED_DIAL, 0));
        }
        gets_through
    }

    pub(super) fn dialled(&mut self, from: SiteNumber, to: SiteNumber, is_reached: bool) {
        let (a, b) = (self.charter.key(from), self.charter.key(to));
        if !self.sites[from as usize].up || self.connections.contains_key(&pair(from, to)) {
            return;
        }
        if !is_reached || !self.sites[to as usize].up || !self.reachable(from, to) {
            return self.at(from, |site, at| site.drive(SiteInput::DialFailed(b), at));
        }
        self.count(Class::Dials, from, to, (HANDSHAKE, HANDSHAKE));
        if self.sites[to as usize].revoked.contains(&a) {
            return self.at(from, |site, at| site.drive(SiteInput::DialRejected(b), at));
        }
        self.next += 1;
        let (number, now) = (self.next, self.now);
        self.connections.insert(pair(from, to), Connection { number, since: now, last: now, delayed: Vec::new() });
        self.sites[from as usize].connected.insert(b, number);
        self.sites[to as usize].connected.insert(a, number);
        self.at(to, |site, at| site.connect(a, false, at));
        self.at(from, |site, at| site.connect(b, true, at));
    }

    /// Sends the keep-alives that are due, and drops the connections whose keep-alive got no answer.
    pub(super) fn keep_alive(&mut self, site: SiteNumber) {
        let own = self.connections.range((site, site)..=(site, SiteNumber::MAX));
        let due = own.map(|((_, peer), open)| (*peer, open.keep_alive_due())).filter(|(_, due)| *due <= self.now);
        for (peer, due) in due.collect::<Vec<_>>() {
            if self.reachable(site, peer) {
                self.connections.entry((site, peer)).and_modify(|open| open.last = due);
                self.count(Class::Open, site, peer, (SMALL, SMALL));
            } else if self.now >= due + ANSWER_TIMEOUT {
                self.lose(site, peer);
            }
        }
    }

    /// Drops a connection. Both ends notice when a keep-alive goes unanswered.
    pub(super) fn lose(&mut self, a: SiteNumber, b: SiteNumber) {
        let Some(open) = self.connections.remove(&(a, b)) else { return };
        let at = self.now.max(open.keep_alive_due() + ANSWER_TIMEOUT);
        for (site, peer) in [(a, b), (b, a)] {
            self.plan(at, Event::TimedOut { site, peer, connection: open.number });
        }
    }

    /// A leaf or a hub is lost at once. Any other peer is dialled first.
    pub(super) fn timed_out(&mut self, site: SiteNumber, peer: SiteNumber) {
        let key = self.charter.key(peer);
        if matches!(self.sites[site as usize].machine.role(&key), Some(Role::Leaf | Role::Hub)) {
            self.plan(self.now, Event::Lost(site, key));
        } else if !self.answers(site, peer) {
            self.count(Class::Dials, site, peer, (FAILED_DIAL, 0));
            self.plan(self.now + DIAL_TIMEOUT, Event::Lost(site, key));
        }
        self.at(site, |site, at| site.closed(key, at));
    }
}
