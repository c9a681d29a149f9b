//! Obtains promises for the unwanted blobs of a repository, and drops those that have enough.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::typed_size::rounded_size;
use content::PlacementView;
use jobs::JobHandle;
use mesh::member::CandidateGround;
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::keep::{KeepRequest, MAX_KEPT_BLOBS, MAX_KEPT_MANIFESTS, PROMISED_FOR};
use storage::error::InternalError;
use storage::meta::prune::PruneBlobs;
use storage::meta::{ActorOrigin, AuditContext};

use super::PruneTally;
use super::leaving_projects::MAX_SPARE;
use super::unwanted::UnwantedBlobs;
use crate::Placement;

/// Most sites that are asked about one batch, beyond the number of copies.
const MAX_ASKED: usize = 16;

type Batch = Vec<(Digest, Vec<Digest>)>;

/// Groups manifests into requests. A manifest with more blobs than fit into one request is skipped and not pruned.
fn batches(manifests: BTreeMap<Digest, Vec<Digest>>) -> Vec<Batch> {
    let (mut all, mut blobs) = (Vec::<Batch>::new(), 0);
    for one in manifests.into_iter().filter(|(_, blobs)| blobs.len() <= MAX_KEPT_BLOBS) {
        blobs += one.1.len();
        match all.last_mut().filter(|last| last.len() < MAX_KEPT_MANIFESTS && blobs <= MAX_KEPT_BLOBS) {
            Some(last) => last.push(one),
            None => {
                blobs = one.1.len();
                all.push(vec![one]);
            }
        }
    }
    all
}

impl Placement {
    /// Drops the blobs that enough other sites promise to keep.
    pub(super) async fn drop_unwanted(
        &self,
        view: &PlacementView,
        unwanted: UnwantedBlobs,
        job: Option<&JobHandle>,
        tally: &mut PruneTally,
    ) -> Result<(), InternalError> {
        let (name, manifests) = (unwanted.repository.clone(), Vec::from_iter(unwanted.manifests.keys().copied()));
        let before = tally.pruned;
        let outcome = self.drop_batches(view, unwanted, job, tally).await;
        // A policy may have come to want one of them meanwhile, and found it stored.
        if tally.pruned > before || outcome.is_err() {
            self.recheck(name, manifests);
        }
        outcome
    }

    #[base::boxed]
    async fn drop_batches(
        &self,
        view: &PlacementView,
        mut unwanted: UnwantedBlobs,
        job: Option<&JobHandle>,
        tally: &mut PruneTally,
    ) -> Result<(), InternalError> {
        let log = |line: String| match job {
            Some(job) => job.log(line),
            None => tracing::debug!("{line}"),
        };
        let own = || AuditContext {
            actor: "portolan".into(),
            at: self.clock.now(),
            request: if unwanted.policy.is_empty() { "disk-pressure" } else { "hand-over" }.into(),
            via: ActorOrigin::default(),
        };
        let mut manifests = std::mem::take(&mut unwanted.manifests);
        let (name, all) = (&unwanted.repository, manifests.len());
        let marked = self.begin_dropping(manifests.values().flatten().copied().collect()).await?;
        manifests.values_mut().for_each(|blobs| blobs.retain(|blob| marked.contains(blob)));
        manifests.retain(|_, blobs| !blobs.is_empty());
        if manifests.len() < all {
            tally.promised += (all - manifests.len()) as u64;
            log(format!("{name}: manifests kept as promised to another site: {}", all - manifests.len()));
        }
        // A blob that several manifests share is dropped with the last of them. The store reads all its pins for that,
        // so it gets each blob once.
        let mut unreleased = BTreeMap::<Digest, usize>::new();
        manifests.values().flatten().for_each(|blob| *unreleased.entry(*blob).or_default() += 1);
        let (mut released, mut since) = (Arc::new(BTreeSet::new()), self.clock.monotonic());
        for batch in batches(manifests) {
            if self.clock.monotonic() > since + PROMISED_FOR / 2 {
                (released, since) = (Arc::default(), self.clock.monotonic());
            }
            let keepers = self.gather_promises(view, &unwanted, &batch).await;
            if job.is_some_and(JobHandle::should_stop) || !self.model.placement_rules().is_same(view.rules()) {
                return Ok(());
            }
            let (kept, short): (Vec<_>, Vec<_>) =
                batch.into_iter().zip(keepers).partition(|(_, sites)| self.lacks_promises(&unwanted, sites) == 0);
            for ((manifest, _), sites) in short {
                tally.too_few_copies += 1;
                let (given, needed) = (sites.len(), unwanted.copies);
                let regions =
                    if unwanted.regions > 1 { format!(" in {} regions", unwanted.regions) } else { String::new() };
                log(format!("{name}@{manifest} stays: {given} of {needed} other sites{regions} promised to keep it"));
            }
            Arc::make_mut(&mut released).extend(kept.iter().map(|((manifest, _), _)| *manifest));
            for blob in kept.iter().flat_map(|((_, blobs), _)| blobs) {
                unreleased.entry(*blob).and_modify(|manifests| *manifests -= 1);
            }
            for ((manifest, mut blobs), kept_at) in kept {
                let kept_at = Vec::from_iter(kept_at.iter().map(|site| self.site.name_of(site)));
                blobs.retain(|blob| unreleased.get(blob) == Some(&0) && unreleased.remove(blob).is_some());
                let (sites, released, policy) = (kept_at.join(", "), Arc::clone(&released), unwanted.policy.clone());
                let (repository, project, act) = (name.clone(), unwanted.scope, job.map_or_else(own, JobHandle::act));
                let prune = PruneBlobs { repository, project, manifest, blobs, released, policy, kept_at, act };
                // The marks last until the transaction has ended, even if this job is cancelled.
                let (store, marked) = (Arc::clone(&self.store), Arc::clone(&marked));
                let pruned = if prune.blobs.is_empty() {
                    Vec::new()
                } else {
                    self.scope.run("prune", async move { (store.prune(prune).await, marked) }).await?.0?
                };
                if pruned.is_empty() {
                    log(format!("{name}@{manifest} frees nothing: its layers are shared, or a push relies on them"));
                    continue;
                }
                self.registry.cancel_completion((unwanted.scope, name.clone(), manifest)).await?;
                let bytes: u64 = pruned.iter().map(|(_, size)| size).sum();
                (tally.pruned, tally.bytes) = (tally.pruned + 1, tally.bytes + bytes);
                job.inspect(|job| job.progress(tally.pruned, None, "manifests"));
                log(format!("{name}@{manifest} pruned: {}, kept at {sites}", rounded_size(bytes)));
            }
        }
        Ok(())
    }

    /// The number of further promises that it takes besides those of these sites.
    fn lacks_promises(&self, unwanted: &UnwantedBlobs, sites: &[NodeKey]) -> usize {
        let regions = Vec::from_iter(sites.iter().map(|site| self.site.region_of(site)));
        let demand = projects::CopyDemand { sites: unwanted.copies, regions: unwanted.regions };
        demand.shortfall(regions.iter().map(String::as_str))
    }

    /// For each manifest, the sites that promised to keep it.
    async fn gather_promises(
        &self,
        view: &PlacementView,
        unwanted: &UnwantedBlobs,
        batch: &Batch,
    ) -> Vec<Vec<NodeKey>> {
        let mut keepers = vec![Vec::new(); batch.len()];
        for peer in self.likely_keepers(view, unwanted, batch).await {
            let open = batch.iter().zip(&mut keepers).filter(|(_, sites)| self.lacks_promises(unwanted, sites) > 0);
            let (manifests, sites): (Vec<_>, Vec<_>) = open.map(|(one, sites)| (one.clone(), sites)).unzip();
            if manifests.is_empty() {
                break;
            }
            let request = KeepRequest { scope: unwanted.scope, repository: unwanted.repository.clone(), manifests };
            for (sites, is_given) in
                sites.into_iter().zip(self.site.ask_to_keep(peer, &request).await.unwrap_or_default())
            {
                sites.extend(is_given.then_some(peer));
            }
        }
        keepers
    }

    /// The sites that may have the repository: first those that announce most of the batch, then authorities. Hints stay
    /// in their regions, so a few distant sites come last.
    async fn likely_keepers(&self, view: &PlacementView, unwanted: &UnwantedBlobs, batch: &Batch) -> Vec<NodeKey> {
        let Some(member) = self.site.member() else { return Vec::new() };
        let (roster, mut hints) = (self.site.records().present(), BTreeMap::<NodeKey, usize>::new());
        for (manifest, _) in batch {
            for (peer, ground) in member.candidates(unwanted.scope, vec![*manifest]).await {
                *hints.entry(peer).or_default() += usize::from(ground == CandidateGround::Hint);
            }
        }
        // No administrator has asked an authority with a full disk to trust a shop.
        let trusts_any = !unwanted.policy.is_empty() || !self.site.administers();
        let may_keep = |peer: &NodeKey| {
            peer != view.me()
                && (trusts_any || roster.administers(peer))
                && roster.may_hold(peer, &unwanted.scope)
                && self.projects.check_region_of(peer, &unwanted.repository).is_ok()
        };
        let mut peers: Vec<_> = hints.keys().copied().filter(may_keep).collect();
        peers.sort_by_cached_key(|peer| Reverse((hints.get(peer).copied(), roster.administers(peer))));
        peers.truncate(unwanted.copies.saturating_add(MAX_ASKED));
        let mut distant = self.receivers(&unwanted.scope, &unwanted.repository).await;
        distant.truncate(unwanted.copies.saturating_add(MAX_SPARE));
        distant.retain(|peer| !hints.contains_key(peer) && may_keep(peer) && !self.site.is_metered(peer));
        peers.extend(self.reports.reachable(distant).await);
        peers
    }
}
