//! Decisions on pulls that hold for every caller with the right to pull, so that a repeated pull need not make them again.
//!
//! A decision lasts for one [`PullGeneration`]. Gates and regions also change with time alone, so where they apply they
//! are checked at each pull. Proxy caches and tags that differ by site are always decided anew.

use auth::policy::{Permit, PullRight};
use cache::{CachedManifest, Served};
use protocol::record::ScopeId;
use protocol::{Digest, Reference};
use site::residency::RepositoryResidency;
use storage::blobs::OpenBlob;

use crate::Registry;

/// The versions of the store, of the model, and of the knowledge of which images are complete. Each only grows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PullGeneration(u64, u64, u64);

/// The decision that a repository serves a manifest or a blob without a warning.
#[derive(Clone, Copy, Debug)]
pub struct PullDecision {
    project: ScopeId,
    /// The digest of the content.
    pub digest: Digest,
    is_restricted: bool,
}

impl Registry {
    /// The current generation. Read it before deciding, so that a change meanwhile outdates the decision.
    #[must_use]
    pub fn pull_generation(&self) -> PullGeneration {
        PullGeneration(self.store.meta().generation(), self.model.read(|it| it.last()), self.settled_epoch())
    }

    /// The decision on a stored blob that was just served, if it can be repeated.
    #[must_use]
    pub fn decision_on_blob(&self, permit: &Permit<PullRight>, digest: Digest) -> Option<PullDecision> {
        let name = permit.repository();
        let project = permit.project().filter(|_| self.cache.proxied(name).is_none())?;
        let is_restricted =
            self.gates.is_gated(permit) || self.model.read(|it| RepositoryResidency::of(it, name).is_some());
        Some(PullDecision { project, digest, is_restricted })
    }

    /// The same for a manifest.
    #[must_use]
    pub fn decision_on_manifest(
        &self,
        permit: &Permit<PullRight>,
        by: &Reference,
        served: &Served,
    ) -> Option<PullDecision> {
        let is_plain = matches!(served, Served { found: CachedManifest::Here(_), warning: None, objection: None });
        (is_plain && !permit.has_overrides() && self.is_settled(permit.repository(), by, served))
            .then(|| self.decision_on_blob(permit, served.digest()))?
    }

    /// Whether a decision of the current generation on a manifest holds for this caller.
    pub async fn repeats_manifest(&self, permit: &Permit<PullRight>, decision: &PullDecision) -> bool {
        permit.project() == Some(decision.project)
            && (!decision.is_restricted
                || self.projects.check_region(permit.repository()).is_ok()
                    && matches!(self.gates.objects_to(permit, &decision.digest).await, Ok(false)))
    }

    /// Opens a blob, if a decision of the current generation on it holds for this caller.
    pub async fn repeat_blob(&self, permit: &Permit<PullRight>, decision: &PullDecision) -> Option<OpenBlob> {
        let PullDecision { project, digest, is_restricted } = decision;
        if permit.project() != Some(*project) || *is_restricted && self.gates.admit_blob(permit, digest).await.is_err()
        {
            return None;
        }
        self.watch_blob(permit, digest);
        self.store.open(digest).ok()?
    }
}
