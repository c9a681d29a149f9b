//! A site's disk: entries in transactions, some of which are synced.

use std::collections::BTreeSet;

use protocol::ledger::Entry;
use protocol::record::RecordId;

use crate::rng::Rng;

/// The entries on a site's disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct Durable {
    entries: Vec<Entry>,
    /// The end offsets of transactions.
    ends: Vec<usize>,
    /// The offsets of syncs, ascending.
    syncs: Vec<usize>,
}

impl Durable {
    /// Adds a transaction without syncing it, and returns its entries.
    pub(super) fn append(&mut self, entries: Vec<Entry>) -> &[Entry] {
        let start = self.entries.len();
        if !entries.is_empty() {
            self.entries.extend(entries);
            self.ends.push(self.entries.len());
        }
        &self.entries[start..]
    }

    /// Syncs all entries.
    pub(crate) fn sync(&mut self) {
        if self.synced() < self.entries.len() {
            self.syncs.push(self.entries.len());
        }
    }

    fn synced(&self) -> usize {
        self.syncs.last().copied().unwrap_or_default()
    }

    /// Loses some or all unsynced entries. Transactions are atomic, and none survives after a lost one.
    pub(crate) fn crash(&mut self, rng: &mut Rng) {
        let synced = self.synced();
        let mut ends: Vec<usize> = self.ends.iter().copied().filter(|end| *end >= synced).collect();
        ends.push(synced);
        // Mostly all of it is gone.
        let keep = if rng.chance(0.5) { synced } else { ends[rng.index(ends.len())] };
        self.truncate(keep);
        self.sync();
    }

    /// Rolls back to an earlier sync. The site's initial entries always survive.
    pub(crate) fn roll_back(&mut self, rng: &mut Rng) {
        let synced = self.synced();
        let keep = self.syncs.get(rng.index(self.syncs.len())).copied().unwrap_or(synced);
        self.truncate(keep);
    }

    /// Rolls back to the last sync.
    pub(crate) fn lose_unsynced(&mut self) {
        self.truncate(self.synced());
    }

    fn truncate(&mut self, keep: usize) {
        self.entries.truncate(keep);
        self.ends.retain(|end| *end <= keep);
        self.syncs.retain(|end| *end <= keep);
    }

    pub(super) fn entries(&self) -> Vec<Entry> {
        self.entries.clone()
    }

    /// The records that survive a crash.
    pub(crate) fn held(&self) -> BTreeSet<RecordId> {
        let mut held = BTreeSet::new();
        for entry in self.entries.iter().take(self.synced()) {
            match entry {
                Entry::Record(record, _) => {
                    held.insert(record.id());
                }
                Entry::Withdrawn(ids) => held.retain(|id| !ids.contains(id)),
                Entry::Waits(..) | Entry::Owed(..) | Entry::Paid(_) | Entry::Bound(_) | Entry::Life(_) => {}
            }
        }
        held
    }
}
