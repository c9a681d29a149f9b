//! Missing records that neighbours announced, with their holders and the schedule for requesting them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::MAX_WANTED;
use super::message::ShortRecordId;
use crate::identity::NodeKey;

/// Most neighbours remembered for one record.
const MAX_HOLDERS: usize = 4;

#[derive(Clone, Debug)]
struct Want {
    due: Duration,
    /// Neighbours that announced the record and have not been asked yet.
    holders: VecDeque<NodeKey>,
    asked: Option<NodeKey>,
    /// The neighbour whose quota this entry counts against.
    first: NodeKey,
}

/// A missing record whose timer expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) short: ShortRecordId,
    /// The neighbour that was asked and did not respond.
    pub(super) silent: Option<NodeKey>,
    /// The neighbour to ask next.
    pub(super) ask: Option<NodeKey>,
}

/// The queue of missing records.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    wants: BTreeMap<ShortRecordId, Want>,
    due: BTreeSet<(Duration, ShortRecordId)>,
    places: BTreeMap<NodeKey, usize>,
}

impl Wanted {
    pub(super) const fn new() -> Self {
        Self { wants: BTreeMap::new(), due: BTreeSet::new(), places: BTreeMap::new() }
    }

    /// Registers an announcement. Returns `false` if the neighbour announces more than this site can track.
    pub(super) fn received(&mut self, short: ShortRecordId, from: NodeKey, due: Duration) -> bool {
        if let Some(want) = self.wants.get_mut(&short) {
            if want.holders.len() < MAX_HOLDERS && !want.holders.contains(&from) && want.asked != Some(from) {
                want.holders.push_back(from);
            }
            return true;
        }
        let places = self.places.entry(from).or_default();
        if *places >= MAX_WANTED {
            return false;
        }
        *places += 1;
        self.due.insert((due, short));
        self.wants.insert(short, Want { due, holders: VecDeque::from([from]), asked: None, first: from });
        true
    }

    /// Removes a record that arrived or is in transit. Returns its known holders and the neighbour it was requested
    /// from.
    pub(super) fn came(&mut self, short: &ShortRecordId) -> (VecDeque<NodeKey>, Option<NodeKey>) {
        let Some(want) = self.wants.remove(short) else { return (VecDeque::new(), None) };
        self.due.remove(&(want.due, *short));
        self.free(want.first);
        (want.holders, want.asked)
    }

    fn free(&mut self, peer: NodeKey) {
        if let Some(places) = self.places.get_mut(&peer) {
            *places = places.saturating_sub(1);
            if *places == 0 {
                self.places.remove(&peer);
            }
        }
    }

    /// Forgets a disconnected neighbour.
    pub(super) fn down(&mut self, peer: &NodeKey) {
        for want in self.wants.values_mut() {
            want.holders.retain(|holder| holder != peer);
            if want.asked == Some(*peer) {
                want.asked = None;
            }
        }
    }

    pub(super) fn next_due(&self) -> Option<Duration> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Returns the next record that is due. A record with no holder left to ask is dropped.
    pub(super) fn pop_due(&mut self, now: Duration, answer: Duration) -> Option<Due> {
        let &(due, short) = self.due.first()?;
        if due > now {
            return None;
        }
        self.due.pop_first();
        let want = self.wants.get_mut(&short)?;
        let silent = want.asked.take();
        let ask = want.holders.pop_front();
        if ask.is_some() {
            want.asked = ask;
            want.due = now + answer;
            self.due.insert((want.due, short));
        } else if let Some(want) = self.wants.remove(&short) {
            self.free(want.first);
        }
        Some(Due { short, silent, ask })
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.wants.len()
    }
}
