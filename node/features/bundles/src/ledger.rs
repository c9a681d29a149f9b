//! The history of bundles exchanged with one other site. State: one local value per site.

use std::collections::{BTreeSet, VecDeque};

use protocol::identity::NodeKey;
use serde::{Deserialize, Serialize};
use storage::local_table;
use storage::meta::{MetaError, MetaStore};

use super::format::Statement;
use super::inventory::Inventory;

/// Sent bundles that are tracked separately; older ones are merged.
const MAX_SENT: usize = 32;

/// Imported bundles that are remembered. Importing an older one again is accepted, and changes no record.
const MAX_IMPORTED: usize = 4096;

/// The marks of the content of one or more bundles.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Sent {
    /// The last of those bundles.
    pub(super) sequence: u64,
    pub(super) records: BTreeSet<u64>,
    pub(super) manifests: BTreeSet<u64>,
}

/// The bundle history for one other site.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Ledger {
    /// The sequence of the last bundle for that site.
    pub(super) exported: u64,
    /// Bundles for that site that its statement does not account for, oldest first.
    pub(super) sent: VecDeque<Sent>,
    /// That site's inventory, according to its newest bundle.
    pub(super) stated: Inventory,
    /// The highest sequence and the latest time of its bundles for this site.
    pub(super) heard: (u64, u64),
    /// The marks of its bundles that were imported completely.
    pub(super) imported: VecDeque<u64>,
}

// Without its row, a site gets everything again.
local_table!(LEDGERS: Ledger = "bundle-ledger.", POSTCARD, Discard);

impl Ledger {
    /// Loads a site's ledger. An unreadable one counts as empty, which only makes the next bundle larger.
    pub(super) fn load(meta: &MetaStore, site: &NodeKey) -> Result<Self, MetaError> {
        Ok(LEDGERS.get(meta, &site.to_string())?.unwrap_or_default())
    }

    pub(super) async fn save(&self, meta: &MetaStore, site: &NodeKey) -> Result<(), MetaError> {
        LEDGERS.put(meta, site, self).await
    }

    /// Assumes that the site has nothing.
    pub(super) fn start_over(&mut self) {
        self.sent.clear();
        self.stated = Inventory::default();
    }

    pub(super) fn was_sent(&self, record: u64) -> bool {
        self.sent.iter().any(|sent| sent.records.contains(&record))
    }

    /// Whether the site has a manifest with its blobs, or will have once it has imported what was sent.
    pub(super) fn has_manifest(&self, mark: u64) -> bool {
        self.stated.manifests.contains(&mark) || self.sent.iter().any(|sent| sent.manifests.contains(&mark))
    }

    /// Records a bundle sent to the site. Manifests that are not `alive` are removed: the site will drop them too, and
    /// needs them again if they are pushed again.
    pub(super) fn record_sent(&mut self, sent: Sent, alive: &BTreeSet<u64>) {
        let known = self.sent.iter_mut().map(|sent| &mut sent.manifests).chain([&mut self.stated.manifests]);
        known.for_each(|marks| marks.retain(|mark| alive.contains(mark)));
        self.exported = self.exported.max(sent.sequence);
        self.sent.push_back(sent);
        if self.sent.len() > MAX_SENT
            && let Some(mut oldest) = self.sent.pop_front()
            && let Some(next) = self.sent.front_mut()
        {
            next.records.append(&mut oldest.records);
            next.manifests.append(&mut oldest.manifests);
        }
    }

    /// Records the site's inventory, unless a newer statement is known. It replaces the estimate for all bundles up to
    /// the last that the site imported, so the content of a lost bundle is sent again.
    pub(super) fn record_stated(&mut self, statement: &Statement, inventory: Inventory) {
        // A site restored from a backup reuses numbers, and a clock can go back; both at once is rare.
        if statement.sequence > self.heard.0 || statement.created > self.heard.1 {
            self.sent.retain(|sent| sent.sequence > inventory.imported);
            self.exported = self.exported.max(inventory.imported);
            self.stated = inventory;
        }
        self.heard = (self.heard.0.max(statement.sequence), self.heard.1.max(statement.created));
    }

    pub(super) fn record_imported(&mut self, bundle: u64) {
        if self.imported.len() >= MAX_IMPORTED {
            self.imported.pop_front();
        }
        self.imported.push_back(bundle);
    }
}
