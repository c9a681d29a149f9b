//! Keys by which any number of machines may ask to be let in, and the machines that did. Pure; the site keeps it.
//!
//! Such a key lets nobody in: each machine waits until a person approves it by its fingerprint, which the machine shows.
//! What is kept of a key is a hash. Everything is bounded, and what nobody asks for any more is forgotten, so a key in wrong
//! hands costs a full list and no more.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use mesh::join::InvitationSecret;
use protocol::Timestamp;
use protocol::identity::NodeKey;
use protocol::record::RecordId;
use protocol::trust::RightExtent;
use serde::{Deserialize, Serialize};

/// Most keys at a time.
const MAX_KEYS: usize = 64;

/// Most machines that wait.
const MAX_ASKED: usize = 256;

/// Most of them from one address.
const MAX_FROM_ONE: usize = 32;

/// A machine that did not ask for so long is forgotten; so is one that was let in.
const FORGET: Duration = Duration::from_secs(24 * 60 * 60);

/// How exactly it is known when a machine asked last: it asks every few seconds, and each note is written to the disk.
const NOTED: Duration = Duration::from_secs(60 * 60);

/// Digits of a fingerprint: 80 bits, which nobody meets by making keys.
const DIGITS: usize = 20;

/// Fewest digits by which a machine is found.
const FEWEST: usize = 8;

/// What a person compares: the beginning of a node's key, in groups.
#[must_use]
pub fn fingerprint(node: &NodeKey) -> String {
    let digits: Vec<char> = node.to_string().chars().take(DIGITS).collect();
    digits.chunks(4).map(|group| group.iter().collect::<String>()).collect::<Vec<_>>().join("-")
}

/// A key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// What it is called, for people.
    pub name: String,
    /// Facts about all sites that come by it.
    pub labels: BTreeMap<String, String>,
    /// Which projects they are for.
    pub over: Vec<RightExtent>,
    /// Whether they may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// [`InvitationSecret::hash`] of what shows it.
    pub secret: [u8; 32],
    /// Until when it is good.
    pub expires: Timestamp,
}

/// A machine that asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Its key.
    pub node: NodeKey,
    /// By which key it asked.
    pub key: String,
    /// From where, the first time.
    pub from: Option<IpAddr>,
    /// When first.
    pub first: Timestamp,
    /// When last, within an hour.
    pub last: Timestamp,
    /// What is said of it.
    pub labels: BTreeMap<String, String>,
    /// Which projects it is for.
    pub over: Vec<RightExtent>,
    /// Whether it may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// What its site is to be called, once it is approved.
    pub site: Option<String>,
    /// The grant it got.
    pub grant: Option<RecordId>,
}

/// What to say to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// It shows no key that is good.
    Unknown,
    /// There is no room for it on the list.
    Full,
    /// It waits; whether the list has changed and is to be kept.
    Waits(bool),
    /// A person approved it: it is at this place of the list.
    Approved(usize),
}

/// See the module.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The keys.
    pub keys: Vec<Key>,
    /// The machines.
    pub machines: Vec<Machine>,
}

impl Enrolment {
    /// Forgets what has had its time.
    pub fn tidy(&mut self, now: Timestamp) {
        self.keys.retain(|key| now <= key.expires);
        self.machines.retain(|machine| now.since(machine.last) < FORGET + NOTED);
    }

    /// Takes a key in; whether there is room for it, and none of its name.
    pub fn add(&mut self, key: Key) -> bool {
        let may = self.keys.len() < MAX_KEYS && self.keys.iter().all(|known| known.name != key.name);
        if may {
            self.keys.push(key);
        }
        may
    }

    /// A machine asks.
    pub fn hear(&mut self, secret: &InvitationSecret, node: NodeKey, from: Option<IpAddr>, now: Timestamp) -> Heard {
        self.tidy(now);
        let hash = secret.hash();
        let key = self.keys.iter().find(|key| key.secret == hash);
        let known = self.machines.iter().position(|machine| machine.node == node);
        match (key, known) {
            // The approval holds also when the key does not any more.
            (_, Some(at)) if self.machines.get(at).is_some_and(|machine| machine.site.is_some()) => Heard::Approved(at),
            (None, _) => Heard::Unknown,
            (Some(_), Some(at)) => {
                let Some(machine) = self.machines.get_mut(at) else { return Heard::Unknown };
                let is_old = now.since(machine.last) >= NOTED;
                if is_old {
                    machine.last = now;
                }
                Heard::Waits(is_old)
            }
            (Some(key), None) => {
                let from_there = self.machines.iter().filter(|machine| machine.from == from).count();
                if self.machines.len() >= MAX_ASKED || from_there >= MAX_FROM_ONE {
                    return Heard::Full;
                }
                let Key { name: key, labels, over, may_delete, .. } = key.clone();
                let (site, grant) = (None, None);
                self.machines.push(Machine {
                    node,
                    key,
                    from,
                    first: now,
                    last: now,
                    labels,
                    over,
                    may_delete,
                    site,
                    grant,
                });
                Heard::Waits(true)
            }
        }
    }

    /// The one machine that waits and whose fingerprint begins so.
    pub fn waiting(&mut self, fingerprint: &str) -> Option<&mut Machine> {
        let digits: String = fingerprint.chars().filter(|c| *c != '-').flat_map(char::to_lowercase).collect();
        let is_it = |machine: &&mut Machine| machine.site.is_none() && machine.node.to_string().starts_with(&digits);
        let mut found = self.machines.iter_mut().filter(is_it);
        let one = found.next().filter(|_| digits.len() >= FEWEST);
        if found.next().is_some() { None } else { one }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: InvitationSecret = InvitationSecret([3; 32]);
    const NOW: Timestamp = Timestamp(1_000_000_000);

    fn node(n: u16) -> NodeKey {
        let mut key = [7; 32];
        key[..2].copy_from_slice(&n.to_be_bytes());
        NodeKey(key)
    }

    fn enrolment() -> Enrolment {
        let (labels, over) = (BTreeMap::new(), vec![RightExtent::Everything]);
        let expires = NOW.plus(Duration::from_secs(3600));
        let key = Key { name: "vans".into(), labels, over, may_delete: false, secret: SECRET.hash(), expires };
        let mut enrolment = Enrolment::default();
        assert!(enrolment.add(key.clone()) && !enrolment.add(key), "one of a name");
        enrolment
    }

    #[test]
    fn a_machine_waits_until_its_fingerprint_is_approved() {
        let mut enrolment = enrolment();
        assert_eq!(enrolment.hear(&InvitationSecret([4; 32]), node(1), None, NOW), Heard::Unknown);
        assert_eq!(enrolment.hear(&SECRET, node(1), None, NOW), Heard::Waits(true));
        assert_eq!(enrolment.hear(&SECRET, node(1), None, NOW), Heard::Waits(false), "nothing is written for it");
        assert_eq!(enrolment.hear(&SECRET, node(2), None, NOW), Heard::Waits(true));
        let shown = fingerprint(&node(1));
        assert_eq!(shown, "0001-0707-0707-0707-0707");
        assert!(enrolment.waiting("0001").is_none(), "too short to mean one machine");
        enrolment.waiting(&shown.to_uppercase()).unwrap().site = Some("van-1".into());
        assert!(enrolment.waiting(&shown).is_none(), "it is approved");
        assert_eq!(enrolment.hear(&SECRET, node(1), None, NOW), Heard::Approved(0));
        assert_eq!(enrolment.hear(&SECRET, node(2), None, NOW), Heard::Waits(false));
        // The key ends; what was approved stands for a day.
        let later = NOW.plus(Duration::from_secs(2 * 3600));
        assert_eq!(enrolment.hear(&SECRET, node(2), None, later), Heard::Unknown);
        assert_eq!(enrolment.hear(&SECRET, node(1), None, later), Heard::Approved(0));
        assert_eq!(enrolment.hear(&SECRET, node(1), None, later.plus(2 * FORGET)), Heard::Unknown);
    }

    #[test]
    fn a_key_in_wrong_hands_fills_a_bounded_list() {
        let mut enrolment = enrolment();
        let from = |n: u16| Some(IpAddr::V4(u32::from(n).into()));
        for n in 0..2 * MAX_FROM_ONE as u16 {
            enrolment.hear(&SECRET, node(n), from(1), NOW);
        }
        assert_eq!(enrolment.machines.len(), MAX_FROM_ONE);
        assert_eq!(enrolment.hear(&SECRET, node(500), from(2), NOW), Heard::Waits(true), "others still ask");
        for n in 1000..1000 + 2 * MAX_ASKED as u16 {
            enrolment.hear(&SECRET, node(n), from(n), NOW);
        }
        assert_eq!(enrolment.machines.len(), MAX_ASKED);
        assert_eq!(enrolment.hear(&SECRET, node(9), from(9), NOW), Heard::Waits(false), "who waits goes on waiting");
    }
}
