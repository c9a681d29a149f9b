//! The age from which a cut may rely on a record. All times are the site's running time, which no clock can move.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::PATIENCE;
use crate::identity::NodeKey;
use crate::record::RecordId;
use crate::trust::MeshTrust;

/// A site's durable notes on the events that hold ages back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutAges {
    /// The sites that may revoke.
    contacts: BTreeMap<NodeKey, Contact>,
    /// The revocations that bear on each node, and the time at which they last changed.
    rulings: BTreeMap<NodeKey, (BTreeSet<RecordId>, Duration)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Contact {
    met: Duration,
    /// The last meeting, or else the time at which this site learned of the other.
    silent_since: Duration,
}

/// The reason a site writes no cuts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CutRefusal {
    /// It is no authority over everything, or is revoked or suspended.
    NoAuthority,
}

/// The border between old and young records at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Horizon {
    /// The latest arrival of an old record; `None` if no record is old.
    pub until: Option<Duration>,
    /// The authority whose last meeting limits the ages, and the length of its silence.
    pub waits_for: Option<(NodeKey, Duration)>,
    /// The authors whose records are all young, because a revocation of them has changed.
    pub restarted: BTreeSet<NodeKey>,
}

impl Horizon {
    /// Whether a cut may rely on a record of this author and time of arrival.
    #[must_use]
    pub fn is_old(&self, author: &NodeKey, arrived: Duration) -> bool {
        Some(arrived) <= self.until && !self.restarted.contains(author)
    }
}

impl CutAges {
    /// Notes new authorities and changed revocations. Call it when trust changes, and before [`CutAges::horizon`].
    pub fn observe(&mut self, trust: &MeshTrust, now: Duration) {
        for node in trust.revokers() {
            self.contacts.entry(node).or_insert(Contact { met: Duration::ZERO, silent_since: now });
        }
        let nodes: BTreeSet<NodeKey> = trust.nodes().chain(self.rulings.keys().copied()).collect();
        for node in nodes {
            let rulings = trust.revocations_over(&node);
            if self.rulings.get(&node).map_or(!rulings.is_empty(), |(before, _)| *before != rulings) {
                self.rulings.insert(node, (rulings, now));
            }
        }
    }

    /// Notes that this site holds every revocation that an authority held at that time.
    pub fn met(&mut self, authority: NodeKey, at: Duration) {
        let contact = self.contacts.entry(authority).or_default();
        *contact = Contact { met: contact.met.max(at), silent_since: contact.silent_since.max(at) };
    }

    /// The horizon for a cut that `me` writes under `grant`. Ages count only up to the last meeting with each other
    /// authority, because it may have revoked a site since.
    pub fn horizon(
        &self,
        trust: &MeshTrust,
        me: NodeKey,
        grant: &RecordId,
        now: Duration,
        window: Duration,
    ) -> Result<Horizon, CutRefusal> {
        if !trust.may_cut(&me, grant) {
            return Err(CutRefusal::NoAuthority);
        }
        let others = trust.revokers().filter(|node| *node != me).map(|node| {
            let contact =
                self.contacts.get(&node).copied().unwrap_or(Contact { met: Duration::ZERO, silent_since: now });
            (contact.met, node, now.saturating_sub(contact.silent_since))
        });
        let earliest = others.filter(|(.., silence)| *silence <= PATIENCE).min();
        let until = earliest.map_or(now, |(met, ..)| met.min(now)).checked_sub(window);
        let restarted = self.rulings.iter().filter(|(_, (_, at))| Some(*at) > until).map(|(node, _)| *node).collect();
        Ok(Horizon { until, waits_for: earliest.map(|(_, node, silence)| (node, silence)), restarted })
    }
}
