//! Enrolment keys, with which any number of machines may ask to join, and the machines that have asked. Pure; the site
//! stores the state.
//!
//! A key admits nobody by itself: each machine waits until a user approves it by the fingerprint that it displays, or
//! in advance by its machine name. Only a key's hash is stored. All lists are bounded and idle entries expire.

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

/// Most machines in the list. Further ones wait without an entry.
const MAX_ASKED: usize = 256;

/// Most of them from one address that are not approved.
const MAX_FROM_ONE: usize = 32;

/// The time without a request after which a machine is forgotten, approved or not.
const FORGET: Duration = Duration::from_secs(24 * 60 * 60);

/// The resolution of a machine's last request time. It polls every few minutes, and each update is written to disk.
const NOTED: Duration = Duration::from_secs(60 * 60);

/// The digits of a fingerprint: 80 bits, too many to match by generating keys.
const DIGITS: usize = 20;

/// The fewest digits that select a machine.
const FEWEST: usize = 8;

/// Returns the fingerprint that a user compares: the start of a node's key, in groups.
#[must_use]
pub fn fingerprint(node: &NodeKey) -> String {
    let digits: Vec<char> = node.to_string().chars().take(DIGITS).collect();
    digits.chunks(4).map(|group| group.iter().collect::<String>()).collect::<Vec<_>>().join("-")
}

/// An enrolment key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Key {
    /// Its display name.
    pub name: String,
    /// The labels of all sites that join with it.
    pub labels: BTreeMap<String, String>,
    /// The projects that these sites are for.
    pub over: Vec<RightExtent>,
    /// Whether they may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// [`InvitationSecret::hash`] of its secret.
    pub secret: [u8; 32],
    /// The expiry time.
    pub expires: Timestamp,
}

/// A machine that asked to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// Its key.
    pub node: NodeKey,
    /// The machine name that it claims. Stored after the list.
    #[serde(skip)]
    pub name: Option<String>,
    /// The enrolment key that it used.
    pub key: String,
    /// The address of its first request.
    pub from: Option<IpAddr>,
    /// The time of its first request.
    pub first: Timestamp,
    /// The time of its last request, to within an hour.
    pub last: Timestamp,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// The projects that it is for.
    pub over: Vec<RightExtent>,
    /// Whether it may delete what other sites pushed. Stored after the list.
    #[serde(skip)]
    pub may_delete: bool,
    /// The name of its site, once it is approved.
    pub site: Option<String>,
    /// The grant it got, in lists that versions up to 0.5 stored. An admitted machine leaves the list.
    pub grant: Option<RecordId>,
}

/// The response to a machine's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// It presented no valid key.
    Unknown,
    /// It has to wait. The flag says whether the list has changed and must be saved.
    Waits(bool),
    /// A user approved it. Holds its index in the list.
    Approved(usize),
}

/// The enrolment keys, and the machines that asked to join.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Enrolment {
    /// The keys.
    pub keys: Vec<Key>,
    /// The machines.
    pub machines: Vec<Machine>,
}

impl Enrolment {
    /// Removes expired keys, and machines that are idle or admitted.
    pub fn tidy(&mut self, now: Timestamp) {
        self.keys.retain(|key| now <= key.expires);
        self.machines.retain(|machine| machine.grant.is_none() && now.since(machine.last) < FORGET + NOTED);
    }

    /// Adds a key. Returns `false` if the list is full or the name is taken.
    pub fn add(&mut self, key: Key) -> bool {
        let may = self.keys.len() < MAX_KEYS && self.keys.iter().all(|known| known.name != key.name);
        if may {
            self.keys.push(key);
        }
        may
    }

    /// Returns the key that has this secret.
    #[must_use]
    pub fn key(&self, secret: &InvitationSecret) -> Option<&Key> {
        let hash = secret.hash();
        self.keys.iter().find(|key| key.secret == hash)
    }

    /// Handles a machine's request to join.
    pub fn hear(
        &mut self,
        secret: &InvitationSecret,
        node: NodeKey,
        name: Option<&str>,
        from: Option<IpAddr>,
        now: Timestamp,
    ) -> Heard {
        self.tidy(now);
        let key = self.key(secret).cloned();
        let known = self.machines.iter().position(|machine| machine.node == node);
        match (key, known) {
            // The approval stays valid even if the key does not.
            (_, Some(at)) if self.machines.get(at).is_some_and(|machine| machine.site.is_some()) => Heard::Approved(at),
            (None, _) => Heard::Unknown,
            (Some(_), Some(at)) => {
                let Some(machine) = self.machines.get_mut(at) else { return Heard::Unknown };
                let is_old = now.since(machine.last) >= NOTED;
                if is_old {
                    (machine.last, machine.name) = (now, name.map(str::to_owned));
                }
                Heard::Waits(is_old)
            }
            (Some(key), None) => {
                let from_there = self.machines.iter().filter(|it| it.from == from && it.site.is_none()).count();
                if self.machines.len() >= MAX_ASKED || from_there >= MAX_FROM_ONE {
                    return Heard::Waits(false);
                }
                let Key { name: key, labels, over, may_delete, .. } = key;
                let (site, grant) = (None, None);
                self.machines.push(Machine {
                    node,
                    name: name.map(str::to_owned),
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

    /// Returns the only waiting machine whose fingerprint has this prefix.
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
        assert_eq!(enrolment.hear(&InvitationSecret([4; 32]), node(1), None, None, NOW), Heard::Unknown);
        assert_eq!(enrolment.hear(&SECRET, node(1), None, None, NOW), Heard::Waits(true));
        assert_eq!(enrolment.hear(&SECRET, node(1), None, None, NOW), Heard::Waits(false), "nothing is written for it");
        assert_eq!(enrolment.hear(&SECRET, node(2), None, None, NOW), Heard::Waits(true));
        let shown = fingerprint(&node(1));
        assert_eq!(shown, "0001-0707-0707-0707-0707");
        assert!(enrolment.waiting("0001").is_none(), "too short to mean one machine");
        enrolment.waiting(&shown.to_uppercase()).unwrap().site = Some("van-1".into());
        assert!(enrolment.waiting(&shown).is_none(), "it is approved");
        assert_eq!(enrolment.hear(&SECRET, node(1), None, None, NOW), Heard::Approved(0));
        assert_eq!(enrolment.hear(&SECRET, node(2), None, None, NOW), Heard::Waits(false));
        // The key expires; an approval lasts for a day.
        let later = NOW.plus(Duration::from_secs(2 * 3600));
        assert_eq!(enrolment.hear(&SECRET, node(2), None, None, later), Heard::Unknown);
        assert_eq!(enrolment.hear(&SECRET, node(1), None, None, later), Heard::Approved(0));
        assert_eq!(enrolment.hear(&SECRET, node(1), None, None, later.plus(2 * FORGET)), Heard::Unknown);
    }

    #[test]
    fn a_key_in_wrong_hands_fills_a_bounded_list() {
        let mut enrolment = enrolment();
        let from = |n: u16| Some(IpAddr::V4(u32::from(n).into()));
        for n in 0..2 * MAX_FROM_ONE as u16 {
            enrolment.hear(&SECRET, node(n), None, from(1), NOW);
        }
        assert_eq!(enrolment.machines.len(), MAX_FROM_ONE);
        assert_eq!(enrolment.hear(&SECRET, node(500), None, from(2), NOW), Heard::Waits(true), "others still ask");
        assert_eq!(enrolment.hear(&SECRET, node(501), None, from(1), NOW), Heard::Waits(false), "it waits unlisted");
        enrolment.machines[0].site = Some("van-0".into());
        assert_eq!(
            enrolment.hear(&SECRET, node(501), None, from(1), NOW),
            Heard::Waits(true),
            "an approval makes room"
        );
        for n in 1000..1000 + 2 * MAX_ASKED as u16 {
            enrolment.hear(&SECRET, node(n), None, from(n), NOW);
        }
        assert_eq!(enrolment.machines.len(), MAX_ASKED);
        assert_eq!(
            enrolment.hear(&SECRET, node(9), None, from(9), NOW),
            Heard::Waits(false),
            "who waits goes on waiting"
        );
    }
}
