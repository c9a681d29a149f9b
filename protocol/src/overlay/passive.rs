//! The passive view: the peers to try when a neighbour is lost. [`Passive`] is bounded per kind, so that no kind crowds
//! out others. At most a quarter of each kind's entries come from any one peer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::MAX_PASSIVE;
use super::slots::Kind;
use crate::identity::NodeKey;
use crate::rng::SeededRandom;

/// The capacity for each kind, indexed by [`Kind::index`].
const ROOM: [usize; 4] = [10, 8, 24, 18];
const _: () = assert!(ROOM[0] + ROOM[1] + ROOM[2] + ROOM[3] == MAX_PASSIVE);

/// A former neighbour or reported peer, to be tried after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RememberedPeer {
    /// The peer.
    pub key: NodeKey,
    /// Whether it has been a neighbour.
    pub met: bool,
}

/// The way a peer entered the view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// It was a neighbour.
    Met,
    /// A peer named it.
    Heard(NodeKey),
    /// It is in the roster, and nothing more is known.
    Roster,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) kind: Kind,
    pub(super) is_metered: bool,
    pub(super) source: Source,
}

/// The passive view.
#[derive(Debug)]
pub(super) struct Passive {
    entries: BTreeMap<NodeKey, Entry>,
    is_guarded: bool,
}

impl Passive {
    pub(super) const fn new(is_guarded: bool) -> Self {
        Self { entries: BTreeMap::new(), is_guarded }
    }

    /// Adds a peer. A former neighbour evicts other entries, but a reported peer never evicts a former neighbour.
    pub(super) fn add(&mut self, key: NodeKey, entry: Entry, draw: &mut SeededRandom) {
        if let Some(held) = self.entries.get_mut(&key) {
            if held.source == Source::Roster || entry.source == Source::Met {
                *held = entry;
            }
            return;
        }
        let room = if self.is_guarded { ROOM[entry.kind.index()] } else { MAX_PASSIVE };
        let alike: Vec<(NodeKey, Source)> = self
            .entries
            .iter()
            .filter(|(_, held)| !self.is_guarded || held.kind == entry.kind)
            .map(|(key, held)| (*key, held.source))
            .collect();
        let of = |wanted: &dyn Fn(&Source) -> bool| -> Vec<NodeKey> {
            alike.iter().filter(|(_, source)| wanted(source)).map(|(key, _)| *key).collect()
        };
        let from_same = match entry.source {
            Source::Heard(_) => of(&|source| *source == entry.source),
            Source::Met | Source::Roster => Vec::new(),
        };
        let out = if self.is_guarded && from_same.len() >= room / 4 {
            // Evict only entries that this peer reported earlier.
            if !matches!(entry.source, Source::Heard(_)) && alike.len() < room { None } else { Some(from_same) }
        } else if alike.len() < room {
            None
        } else {
            Some(Vec::new())
        };
        if let Some(mut out) = out {
            if out.is_empty() {
                out = of(&|source| *source == Source::Roster);
            }
            if out.is_empty() && entry.source != Source::Roster {
                out = of(&|source| *source != Source::Met);
            }
            if out.is_empty() && entry.source == Source::Met {
                out = of(&|_| true);
            }
            let Some(out) = draw.one(&out) else { return };
            self.entries.remove(out);
        }
        self.entries.insert(key, entry);
    }

    pub(super) fn remove(&mut self, key: &NodeKey) {
        self.entries.remove(key);
    }

    /// Records that a peer failed to respond `times` times. A peer that was never a neighbour is removed at once.
    pub(super) fn failed(&mut self, key: &NodeKey, times: u32) {
        if self.entries.get(key).is_some_and(|entry| entry.source != Source::Met || times > 8) {
            self.entries.remove(key);
        }
    }

    /// Reclassifies all entries, and removes those for which `evaluate` returns `None`.
    pub(super) fn rejudge(&mut self, evaluate: impl Fn(&NodeKey) -> Option<(Kind, bool)>) {
        self.entries.retain(|key, entry| {
            evaluate(key).is_some_and(|(kind, is_metered)| {
                (entry.kind, entry.is_metered) = (kind, is_metered);
                true
            })
        });
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&NodeKey, &Entry)> {
        self.entries.iter()
    }
}
