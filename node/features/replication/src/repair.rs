//! Finds the images that the destination names but has lost parts of. Only a manual execution does so, because it costs
//! a request for each blob.

use protocol::record::governed::RuleTrigger;
use protocol::{Digest, Reference};

use crate::concurrency::Work;
use crate::error::TransferError;
use crate::transfer::{Attempt, Provenance, parsed};

/// The most blobs that a task remembers as present. Further ones are checked for each image that has them.
const MAX_REMEMBERED: usize = 100_000;

impl Attempt<'_> {
    /// Copies the missing parts of an image whose tag is right at the destination. Returns whether there were any.
    pub(super) async fn repair(&self, digest: Digest, depth: usize) -> Result<bool, TransferError> {
        if !self.needs_repair(digest, depth).await? {
            return Ok(false);
        }
        let origin = self.origin_to_send(None)?;
        let first_pushed = self.of.run.replication.content.first_pushed(&self.of.here, &digest)?;
        let from = Provenance { origin: &origin, time: first_pushed.map(client::SourceTime::Pushed) };
        self.copy_manifest(digest, &Reference::Digest(digest), from, depth).await?;
        Ok(true)
    }

    /// Whether this execution has to copy a manifest again although the destination has it.
    pub(super) fn needs_repair(&self, digest: Digest, depth: usize) -> Work<'_, Result<bool, TransferError>> {
        Box::pin(async move {
            let run = self.of.run;
            if run.order.trigger != RuleTrigger::Manual {
                return Ok(false);
            }
            self.count(depth)?;
            // The stored manifest is read past the gates, so that a refused image fails only if it has to be sent.
            let stored = run.replication.store.meta().manifest(&self.of.here, &Reference::Digest(digest))?;
            let manifest = match stored {
                Some(manifest) => manifest,
                None if run.rule.pulls => return Ok(true),
                None => self.source_manifest(digest).await?,
            };
            let blobs: Vec<Digest> = parsed(&manifest)?.required_blobs().map(|blob| blob.digest).collect();
            for blob in blobs {
                if !self.destination_has_blob(blob).await? {
                    return Ok(true);
                }
            }
            for child in self.selected_children(&manifest)? {
                let reference = Reference::Digest(child);
                if self.at_destination(&reference).await?.is_none() || self.needs_repair(child, depth + 1).await? {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    /// Whether the destination has a blob, and does not know it to be damaged.
    pub(super) async fn destination_has_blob(&self, digest: Digest) -> Result<bool, TransferError> {
        let of = self.of;
        if of.run.rule.pulls {
            let row = of.run.replication.store.meta().blob(&of.here, &digest)?;
            return Ok(row.is_some_and(|row| row.quarantined.is_none()));
        }
        if of.blobs_there.lock().contains(&digest) {
            return Ok(true);
        }
        let is_there = self.client.has_blob(&of.there, &digest).await?;
        let mut known = of.blobs_there.lock();
        if is_there && known.len() < MAX_REMEMBERED {
            known.insert(digest);
        }
        Ok(is_there)
    }
}
