//! Sites in a virtual network that loses messages, for the tests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::*;
use crate::record::ScopeId;
use crate::roster::SitePlacement;

/// The roster all sites of a group share; `me` differs.
#[derive(Clone)]
pub(crate) struct Members {
    pub(crate) me: NodeKey,
    pub(crate) places: Arc<BTreeMap<NodeKey, SitePlacement>>,
    pub(crate) order: Arc<Vec<NodeKey>>,
    /// The scopes of each site; `None`: all.
    pub(crate) may: Option<Arc<BTreeSet<(NodeKey, ScopeId)>>>,
}

impl Roster for Members {
    fn me(&self) -> NodeKey {
        self.me
    }

    fn place(&self, site: &NodeKey) -> Option<SitePlacement> {
        self.places.get(site).cloned()
    }

    fn count(&self) -> usize {
        self.order.len()
    }

    fn nth(&self, number: usize) -> Option<NodeKey> {
        self.order.get(number).copied()
    }

    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        self.may.as_ref().is_none_or(|may| may.contains(&(*site, *scope)))
    }
}

pub(super) fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// The start time of all test clocks.
pub(super) const DAY: Timestamp = Timestamp(1_790_000_000_000);

pub(super) fn fields(blobs: u64) -> PresenceFields {
    PresenceFields {
        version: "1.4.2".into(),
        disk_used: 400 << 30,
        disk_total: 1 << 40,
        counts: PresenceCounts { records: 120_000, repositories: 80, manifests: 2_000, tags: 3_000, blobs },
        lag: 20,
        last_error: String::new(),
        certificate_end: DAY.plus(secs(90 * 86_400)),
        addresses: vec!["198.51.100.7:7420".into(), "edge-17.example.net:7420".into()],
    }
}

/// The sites, their links and the messages in transit.
pub(super) struct Group {
    pub(super) sites: Vec<Presence>,
    pub(super) members: Members,
    pub(super) keys: Vec<NodeKey>,
    numbers: BTreeMap<NodeKey, usize>,
    pub(super) links: Vec<Vec<usize>>,
    pub(super) asleep: Vec<bool>,
    pub(super) now: Duration,
    pub(super) received: Vec<u64>,
    pub(super) faults: Vec<(usize, NodeKey, Fault)>,
    /// The message loss rate per thousand.
    pub(super) loss: usize,
    pub(super) step: Duration,
    flying: Vec<(usize, usize, Vec<u8>)>,
    luck: SeededRandom,
    /// The log of sent messages, if enabled: sender, receiver and message.
    pub(super) sent: Option<Vec<(usize, usize, Message)>>,
}

pub(super) fn secret(number: usize) -> NodeSecret {
    let mut seed = [9; 32];
    seed[..8].copy_from_slice(&(number as u64).to_le_bytes());
    NodeSecret::from_seed(seed)
}

impl Group {
    /// Creates sites with these placements (region, metered).
    pub(super) fn new(places: &[(&str, bool)]) -> Self {
        let keys: Vec<NodeKey> = (0..places.len()).map(|n| secret(n).key()).collect();
        let place = |(region, is_metered): &(&str, bool)| SitePlacement {
            region: (*region).into(),
            uplink: None,
            is_authority: false,
            is_metered: *is_metered,
        };
        let places = keys.iter().copied().zip(places.iter().map(place)).collect::<BTreeMap<_, _>>();
        let order = Arc::new(places.keys().copied().collect());
        let members = Members { me: keys[0], places: Arc::new(places), order, may: None };
        let site = |n: usize| Presence::new(secret(n), PresencePlan::default(), [n as u8; 32]);
        Self {
            sites: (0..keys.len()).map(site).collect(),
            links: vec![Vec::new(); keys.len()],
            asleep: vec![false; keys.len()],
            received: vec![0; keys.len()],
            now: Duration::ZERO,
            members,
            numbers: keys.iter().enumerate().map(|(n, key)| (*key, n)).collect(),
            keys,
            faults: Vec::new(),
            loss: 0,
            step: secs(1),
            flying: Vec::new(),
            luck: SeededRandom::new([77; 32]),
            sent: None,
        }
    }

    pub(super) fn roster(&self, site: usize) -> Members {
        Members { me: self.keys[site], ..self.members.clone() }
    }

    pub(super) fn link(&mut self, a: usize, b: usize) {
        if a == b || self.links[a].contains(&b) {
            return;
        }
        for (one, other) in [(a, b), (b, a)] {
            self.links[one].push(other);
            let roster = self.roster(one);
            self.sites[one].up(self.keys[other], self.now, &roster);
        }
    }

    pub(super) fn unlink(&mut self, a: usize, b: usize) {
        for (one, other) in [(a, b), (b, a)] {
            self.links[one].retain(|to| *to != other);
            self.sites[one].down(&self.keys[other]);
        }
    }

    /// Links these sites in a ring, and adds chords up to `degree` links each.
    pub(super) fn weave(&mut self, among: &[usize], degree: usize) {
        for (at, site) in among.iter().enumerate() {
            self.link(*site, among[(at + 1) % among.len()]);
        }
        for site in among {
            for _ in 0..20 {
                let other = among[self.luck.below(among.len())];
                if self.links[*site].len() < degree && self.links[other].len() < degree {
                    self.link(*site, other);
                }
            }
        }
    }

    pub(super) fn publish(&mut self, site: usize, fields: PresenceFields) {
        let wall = DAY.plus(self.now);
        self.sites[site].publish(fields, self.now, wall).unwrap();
    }

    /// The site falls asleep: its links go down.
    pub(super) fn sleep(&mut self, site: usize) {
        self.asleep[site] = true;
        for other in self.links[site].clone() {
            self.unlink(site, other);
        }
    }

    /// Disconnects a site by accident, so that its neighbours find it unreachable.
    pub(super) fn lose(&mut self, site: usize) {
        let neighbours = self.links[site].clone();
        self.sleep(site);
        for other in neighbours {
            self.sites[other].lost(&self.keys[site], self.now);
        }
    }

    /// Counts the other sites that consider a site lost.
    pub(super) fn who_miss(&self, site: usize) -> usize {
        let others = (0..self.sites.len()).filter(|other| *other != site);
        others.filter(|other| self.sites[*other].is_lost(&self.keys[site])).count()
    }

    pub(super) fn deliver(&mut self, from: usize, effects: Vec<PresenceEffect>) {
        for effect in effects {
            match effect {
                PresenceEffect::Send(to, bytes) => {
                    let to = self.numbers[&to];
                    if let Some(sent) = self.sent.as_mut().filter(|_| bytes[0] != headcount::TAG) {
                        sent.push((from, to, Message::decode(&bytes).unwrap()));
                    }
                    self.flying.push((from, to, bytes));
                }
                PresenceEffect::Failed(peer, fault) => self.faults.push((from, peer, fault)),
            }
        }
    }

    pub(super) fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now += self.step;
            for (from, to, bytes) in std::mem::take(&mut self.flying) {
                if self.asleep[to] || !self.links[from].contains(&to) || self.luck.below(1000) < self.loss {
                    continue;
                }
                self.received[to] += bytes.len() as u64;
                let roster = self.roster(to);
                let effects = self.sites[to].receive(self.keys[from], &bytes, self.now, &roster);
                self.deliver(to, effects);
            }
            for site in 0..self.sites.len() {
                if !self.asleep[site] {
                    let roster = self.roster(site);
                    let effects = self.sites[site].tick(self.now, &roster);
                    self.deliver(site, effects);
                }
            }
        }
    }
}
