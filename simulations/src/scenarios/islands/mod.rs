//! The test kit: a root, authorities and sites, each with its own ledger, disk and clock. Records pass between them as
//! bytes. [`Islands`] owns all of it, and the test decides which sites sync.

mod acts;
mod sight;
mod story;

use std::collections::BTreeMap;

use protocol::Timestamp;
use protocol::identity::{NodeKey, NodeSecret};
use protocol::ledger::{Bytes, Identity, Ledger, Reception};
use protocol::record::{
    GrantAction, Incarnation, Record, RecordId, RecordLookup, ScopeId, StoredRecord, UnverifiedRecord,
};
use protocol::trust::{Grant, GrantRight, Handshake, IdBlock, RightExtent};

pub(crate) use crate::site::Clock;
use crate::site::SimSite;
pub(crate) use acts::Forged;
pub(crate) use sight::{image, manifest_topic, named, pushed, repository, tag_topic, view_of, void, voids};

pub(crate) const DAY: u64 = 86_400_000;
pub(crate) const YEAR: u64 = 365 * DAY;
/// The start time of every test: a day in 2026.
pub(crate) const START: u64 = 1_795_000_000_000;

/// A grant of these actions on everything, which never expires.
pub(crate) fn grant(node: NodeKey, site: &str, actions: &[GrantAction]) -> Grant {
    let rights = actions.iter().map(|&action| GrantRight { action, over: RightExtent::Everything }).collect();
    let first = Grant::of_first_site(node, site.into(), Timestamp(0));
    Grant { rights, ids: IdBlock::default(), not_after: Timestamp(u64::MAX), ..first }
}

/// All sites of a mesh.
pub(crate) struct Islands {
    sites: BTreeMap<&'static str, SimSite>,
    /// The true time.
    pub(crate) now: u64,
    lives: u64,
}

pub(crate) fn secret(name: &str) -> NodeSecret {
    NodeSecret::from_seed(*blake3::hash(name.as_bytes()).as_bytes())
}

pub(crate) fn key(name: &str) -> NodeKey {
    secret(name).key()
}

/// Encodes and parses a record, as a transfer would.
fn over_the_wire(held: &StoredRecord) -> (Record, Option<Bytes>) {
    let bytes = held.record.as_bytes().to_vec();
    let record = UnverifiedRecord::parse(bytes.clone()).and_then(UnverifiedRecord::open).expect("a sound record");
    assert_eq!(record.as_bytes(), bytes, "what is handed on is what came");
    let value = held.value.as_ref().map(|value| Bytes::from(value.to_vec()));
    if value.is_some() {
        record.check_value(value.as_deref()).expect("its value");
    }
    (record, value)
}

impl Islands {
    /// Creates the root and two authorities, `north` and `south`.
    pub(crate) fn new() -> Self {
        let mut islands = Self { sites: BTreeMap::new(), now: START, lives: 1000 };
        islands.found("root", RecordId::NONE);
        for authority in ["north", "south"] {
            use GrantAction::{Administer, Delete, Hold, Issue, Push, Tag};
            islands.admit("root", authority, &[Hold, Push, Tag, Delete, Administer, Issue]);
        }
        islands
    }

    /// Also creates a project `app` at the root, and sites that `north` admits and that know the project.
    pub(crate) fn with_project(sites: &[&'static str]) -> (Self, ScopeId) {
        let mut islands = Self::new();
        let scope = islands.project("root", 7);
        for site in sites {
            islands.site(site);
        }
        islands.sync_all();
        (islands, scope)
    }

    /// Adds an ordinary site.
    pub(crate) fn site(&mut self, name: &'static str) {
        use GrantAction::{Administer, Delete, Hold, Push, Tag};
        self.admit("north", name, &[Hold, Push, Tag, Delete, Administer]);
    }

    pub(crate) fn admit(&mut self, by: &'static str, name: &'static str, actions: &[GrantAction]) {
        let grant = self.grant(by, name, actions);
        self.found(name, grant);
        self.sync(by, name);
    }

    /// Issues a grant for 180 days.
    pub(crate) fn grant(&mut self, by: &'static str, name: &'static str, actions: &[GrantAction]) -> RecordId {
        let (not_before, not_after) = (Timestamp(self.now), Timestamp(self.now + 180 * DAY));
        let grant = Grant { not_before, not_after, serial: self.now, ..grant(key(name), name, actions) };
        self.act(by, |ledger, now| ledger.grant(&grant, "admin", now)).unwrap()
    }

    /// Creates a site with this name and grant, and an empty disk.
    pub(crate) fn found(&mut self, name: &'static str, grant: RecordId) {
        let identity = Identity { secret: secret(name), root: key("root"), grant };
        let site = SimSite::new(identity, self.life(), Clock::Off(0));
        self.sites.insert(name, site);
    }

    fn life(&mut self) -> Incarnation {
        self.lives += 1;
        Incarnation(self.lives.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    pub(crate) fn at(&self, name: &str) -> &Ledger {
        &self.sites[name].ledger
    }

    pub(crate) fn site_mut(&mut self, name: &str) -> &mut SimSite {
        self.sites.get_mut(name).expect("there is such a site")
    }

    /// Copies a site, like a virtual machine's snapshot.
    pub(crate) fn snapshot(&self, name: &str) -> SimSite {
        self.sites[name].clone()
    }

    pub(crate) fn put(&mut self, name: &'static str, site: SimSite) {
        self.sites.insert(name, site);
    }

    /// Advances the time at all sites.
    pub(crate) fn pass(&mut self, ms: u64) {
        self.now += ms;
        let names: Vec<&'static str> = self.sites.keys().copied().collect();
        for name in names {
            self.wake(name);
        }
    }

    pub(crate) fn wake(&mut self, name: &str) -> Vec<RecordId> {
        let now = self.now_at(name);
        let site = self.site_mut(name);
        let taken = site.ledger.wake(now);
        site.flush();
        taken
    }

    pub(crate) fn now_at(&self, name: &str) -> Timestamp {
        self.sites[name].time(self.now)
    }

    /// Runs an operation at a site a moment later, as the node would: durably, and in a new incarnation if one is
    /// required.
    pub(crate) fn act<T>(&mut self, name: &str, act: impl FnOnce(&mut Ledger, Timestamp) -> T) -> T {
        self.now += 1;
        let now = self.now_at(name);
        let life = self.life();
        let site = self.site_mut(name);
        if site.ledger.must_begin() {
            site.ledger.begin(life);
        }
        let said = act(&mut site.ledger, now);
        site.flush();
        said
    }

    /// Cuts a site's power and restarts it from its disk two minutes later, after any timestamp that it may have
    /// issued.
    pub(crate) fn crash(&mut self, name: &str) {
        self.blink(name);
        self.pass(120_000);
    }

    /// Cuts a site's power and restarts it at once.
    pub(crate) fn blink(&mut self, name: &str) {
        let life = self.life();
        self.site_mut(name).reopen(life);
    }

    /// Corrects a site's clock.
    pub(crate) fn set_clock(&mut self, name: &str) -> Vec<RecordId> {
        self.site_mut(name).clock = Clock::Off(0);
        let (life, now) = (self.life(), Timestamp(self.now));
        let site = self.site_mut(name);
        let again = site.ledger.step_back(life, now);
        site.flush();
        again
    }

    /// Replaces a site's grant.
    pub(crate) fn renew(&mut self, name: &str, grant: RecordId) {
        self.site_mut(name).renew(grant);
    }

    /// Removes a site with its disk.
    pub(crate) fn lose(&mut self, name: &str) {
        self.sites.remove(name);
    }

    /// Returns the result of the handshake of `who` at the site `at`.
    pub(crate) fn handshake(&self, at: &str, who: &str) -> Handshake {
        let ledger = self.at(at);
        ledger.trust().handshake(&key(who), self.now_at(at), ledger.is_flagged(&key(who)))
    }

    /// Syncs two sites: each reports the other's last known position, and sends the records that the other lacks.
    /// Returns those rejected for their timestamp.
    pub(crate) fn sync(&mut self, a: &str, b: &str) -> Vec<RecordId> {
        for (to, from) in [(a, b), (b, a)] {
            let own = self.at(to).next().incarnation;
            let known = self.at(from).last_of(&self.at(to).key(), own);
            if let Some(place) = known {
                self.site_mut(to).ledger.receive_about_self(place);
            }
        }
        let mut refused = self.send(a, b);
        refused.extend(self.send(b, a));
        refused
    }

    /// Sends the records that `to` lacks: trust first, then the newest first.
    pub(crate) fn send(&mut self, from: &str, to: &str) -> Vec<RecordId> {
        let trust = ScopeId::trust(self.at(from).mesh());
        let receiver = self.at(to);
        let lacks = |held: &&StoredRecord| {
            let id = held.record.id();
            receiver.set().get(&id).is_none() && !receiver.waiting().contains(&id)
        };
        let mut sent: Vec<StoredRecord> = self.at(from).set().iter().filter(lacks).cloned().collect();
        sent.sort_by_key(|held| (held.record.scope() != trust, std::cmp::Reverse(held.record.time())));
        let now = self.now_at(to);
        let mut refused = Vec::new();
        for held in &sent {
            let (record, value) = over_the_wire(held);
            if self.site_mut(to).ledger.take(record, value, now) == Reception::TooFarAhead {
                refused.push(held.record.id());
            }
        }
        // This also makes the received records durable.
        self.wake(to);
        refused
    }

    /// Fetches the value of a record whose header is present.
    pub(crate) fn fetch(&mut self, to: &str, from: &str, id: &RecordId) -> Reception {
        let held = self.at(from).set().get(id).expect("it is there");
        let (record, value) = over_the_wire(&held);
        self.act(to, |ledger, now| ledger.take(record, value, now))
    }

    /// Syncs these sites until all have the same records.
    pub(crate) fn heal(&mut self, sites: &[&str]) {
        let (first, others) = sites.split_first().expect("a site");
        for _ in 0..2 {
            for other in others {
                self.sync(first, other);
            }
        }
    }

    pub(crate) fn sync_all(&mut self) {
        let names: Vec<&'static str> = self.sites.keys().copied().collect();
        self.heal(&names);
    }

    pub(crate) fn all_agree(&self) {
        let names: Vec<&'static str> = self.sites.keys().copied().collect();
        self.agree(&names);
    }

    pub(crate) fn agree(&self, sites: &[&str]) {
        let first = self.at(sites[0]);
        for name in sites {
            assert!(self.at(name).view().kept() == first.view().kept(), "{name} sees something else");
            assert!(self.at(name).trust() == first.trust(), "{name} trusts otherwise");
            assert!(self.at(name).is_view_sound());
        }
    }
}
