//! Pruning: this site gives up its copy of blobs that live manifests name.
//!
//! No record is written. Manifests, tags, lists and the quota's usage stay as they are, and the blobs can be fetched
//! again.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};

use super::{AuditContext, EventDetail};

/// Intent: the blobs of one manifest leave a repository at this site.
#[derive(Clone, Debug)]
pub struct PruneBlobs {
    /// The repository.
    pub repository: RepositoryName,
    /// The scope of its project. Nothing happens if the name belongs to another project by now.
    pub project: ScopeId,
    /// The manifest, for the event.
    pub manifest: Digest,
    /// The blobs to drop.
    pub blobs: Vec<Digest>,
    /// The manifests that other sites keep. A blob stays if any other manifest pins it, or if none does.
    pub released: Arc<BTreeSet<Digest>>,
    /// The name of the policy, for the event.
    pub policy: String,
    /// The sites that keep the manifest, for the event.
    pub kept_at: Vec<String>,
    /// The actor and time. A blob whose lease lasts beyond this time stays.
    pub act: AuditContext,
}

/// The blobs that left the repository, with their sizes.
pub type PrunedBlobs = Vec<(Digest, u64)>;

impl PruneBlobs {
    /// Whether a blob with these pins may go.
    pub(super) fn releases(&self, pins: &BTreeSet<Digest>) -> bool {
        !pins.is_empty() && pins.is_subset(&self.released)
    }

    /// The event; `None` if nothing was dropped.
    pub(super) fn event(&self, pruned: &PrunedBlobs) -> Option<EventDetail> {
        (!pruned.is_empty()).then(|| EventDetail::BlobsPruned {
            repository: self.repository.clone(),
            manifest: self.manifest,
            bytes: pruned.iter().map(|(_, size)| size).sum(),
            policy: self.policy.clone(),
            kept_at: self.kept_at.clone(),
        })
    }
}
