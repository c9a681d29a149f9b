//! Pruning within one write transaction: see [`crate::meta::prune`].

use std::collections::BTreeSet;

use super::failure::Failure;
use super::tables;
use super::tables::Kind;
use super::writing::Writing;
use crate::meta::prune::{PruneBlobs, PrunedBlobs};

impl Writing<'_> {
    /// See [`crate::meta::MetaStore::prune_blobs`].
    pub(super) fn prune_blobs(&mut self, prune: &PruneBlobs) -> Result<PrunedBlobs, Failure> {
        let (mut pruned, mut changed) = (PrunedBlobs::new(), BTreeSet::new());
        let named = self.tables.named(&prune.repository)?.filter(|(scope, _)| *scope == prune.project);
        let Some((scope, at)) = named else { return Ok(pruned) };
        for blob in &prune.blobs {
            let Some((link, row)) = self.tables.linked(&at, blob)? else { continue };
            let key = tables::item(&at, blob);
            let pins = self.tables.pins.digests(&key)?;
            if link.lease > prune.act.at || !prune.releases(&pins) {
                continue;
            }
            self.tables.links.remove(&key)?;
            if !self.let_go(&at, blob, Kind::Blob)? {
                self.orphan(blob, prune.act.at)?;
            }
            pruned.push((*blob, row.size));
            changed.extend(pins);
        }
        for manifest in changed {
            // From now on the quota counts the sizes in its record.
            self.follow_remote(&scope, &at, &manifest, true)?;
            self.images.record(at.name.clone(), manifest);
        }
        if let Some(event) = prune.event(&pruned) {
            self.emit(&prune.act, event)?;
        }
        Ok(pruned)
    }
}
