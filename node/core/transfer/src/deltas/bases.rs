//! The candidates for a layer's bases: the blobs of its project.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use protocol::identity::NodeKey;
use protocol::tree::GROUP;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use storage::meta::BlobRow;

use super::recipes::Target;
use crate::Transfers;

/// Most candidates that a receiver names.
pub(super) const MAX_NAMED: usize = 96;

/// Most blobs of a project that are considered.
const MAX_BLOBS: usize = 50_000;

/// The factor within which sizes count as equal.
const SAME_SIZE: f64 = 1.1;

/// The name of a base in a request. Only a site that knows the base's root recognises it, and it differs for each layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct BaseTag([u8; 16]);

/// A stored blob from which a layer may be rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Base {
    pub(super) repository: RepositoryName,
    pub(super) digest: Digest,
    pub(super) size: u64,
    pub(super) tag: BaseTag,
}

impl Base {
    fn new((repository, digest, row): (RepositoryName, Digest, BlobRow), layer: &Digest) -> Self {
        let (mut hasher, mut tag) = (blake3::Hasher::new_derive_key("portolan delta base 1"), [0; 16]);
        hasher.update(&row.root.0).update(layer.hash()).finalize_xof().fill(&mut tag);
        Self { repository, digest, size: row.size, tag: BaseTag(tag) }
    }
}

pub(super) fn tags(bases: &[Base]) -> Vec<BaseTag> {
    bases.iter().map(|base| base.tag).collect()
}

/// The bases with these tags, in their order.
pub(super) fn tagged(bases: &[Base], tags: &[BaseTag]) -> Vec<Base> {
    tags.iter().filter_map(|tag| bases.iter().find(|base| base.tag == *tag).cloned()).collect()
}

impl Transfers {
    /// Whether a site may learn that this one has a base, and have bytes described by it.
    pub(super) fn may_share(&self, site: &NodeKey, target: &Target, base: &Base) -> bool {
        self.may_hold(site, &target.project, &base.repository)
    }

    /// The candidates that `is_usable` accepts. The nearest in size and the newest take turns, and the layer's own
    /// repository has two turns for each one of the others.
    pub(super) async fn candidates(
        &self,
        target: &Target,
        is_usable: impl Fn(&Base) -> bool + Send + 'static,
    ) -> io::Result<Vec<Base>> {
        let (store, Target { repository, digest: layer, size, .. }) = (Arc::clone(&self.0.parts.store), target.clone());
        let search = move || async move {
            let mut blobs = store.meta().blobs_around(&repository, MAX_BLOBS).map_err(io::Error::other)?;
            blobs.retain(|(name, digest, row)| {
                (name, digest) != (&repository, &layer) && row.quarantined.is_none() && row.size > GROUP as u64
            });
            blobs.sort_by_key(|(name, _, row)| (*name != repository, Reverse(row.committed)));
            let (bases, mut seen) = (blobs.into_iter().map(|blob| Base::new(blob, &layer)), BTreeSet::new());
            let (own, others): (Vec<_>, _) =
                bases.filter(|it| is_usable(it) && seen.insert(it.tag)).partition(|it| it.repository == repository);
            let mut ranked = Vec::new();
            for (newest, weight) in [(own, 1), (others, 2)] {
                let mut nearest = Vec::from_iter(newest.into_iter().enumerate());
                nearest.sort_by_cached_key(|(_, base)| (base.size as f64 / size as f64).log(SAME_SIZE).abs() as u32);
                ranked.extend(
                    nearest
                        .into_iter()
                        .enumerate()
                        .map(|(distance, (age, base))| ((distance.min(age + 1) + 1) * weight, base)),
                );
            }
            ranked.sort_by_key(|(rank, _)| *rank);
            io::Result::Ok(ranked.into_iter().take(MAX_NAMED).map(|(_, base)| base).collect())
        };
        self.0.parts.scope.drive("bases of a layer", search).await.map_err(io::Error::other)?
    }
}
