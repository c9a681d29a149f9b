//! Finds the stored layers of a repository that no policy wants at this site, and the images that a policy selects.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::workers::yield_now;
use content::{ArtifactError, ImagePart, KeepReason, PartRole, PlacementView, Remover, SMALL_BLOB, indexes_of};
use gates::{EvidenceSource, RefusalKind};
use model::ProjectEntry;
use protocol::placement::{PlacementRule, ProjectPlacement};
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use storage::error::InternalError;
use storage::meta::{ManifestLocation, MetaError};

use super::needed::NeededImages;
use crate::Placement;
use crate::inventory::RepositoryInventory;

/// Most images of a repository that are searched for the predecessors of missing ones.
const MAX_FORERUNNERS: usize = 256;

/// Most stored manifests that are looked up one by one. With more, reading the repository is cheaper.
const MAX_LOOKUPS: usize = 256;

/// The blobs that may be dropped from one repository.
#[derive(Clone, Debug)]
pub(super) struct UnwantedBlobs {
    pub(super) scope: ScopeId,
    pub(super) repository: RepositoryName,
    /// The name of the policy that prunes; empty under disk pressure.
    pub(super) policy: String,
    /// The number of other sites that must promise to keep a manifest.
    pub(super) copies: usize,
    /// The number of regions that they must span.
    pub(super) regions: usize,
    /// The blobs to drop, by the manifests that name them.
    pub(super) manifests: BTreeMap<Digest, Vec<Digest>>,
    /// The last pull or else the push of each, except those of versions that are kept for rollbacks.
    pub(super) used: BTreeMap<Digest, Timestamp>,
}

/// Returns the rule under which a site outside the allowed regions evicts its existing content. The rule need not
/// select the site.
fn evicting<'a>(placement: &ProjectPlacement<'a>, path: &str) -> Option<&'a PlacementRule> {
    let pruning = placement.rules_of(path).find(|rule| rule.policy().prune);
    pruning.filter(|_| placement.rules_of(path).all(PlacementRule::is_active))
}

/// The highest `min_copies` among the policies of a repository.
pub(super) fn min_copies(placement: &ProjectPlacement<'_>, path: &str) -> usize {
    placement.rules_of(path).map(|rule| rule.policy().min_copies as usize).max().unwrap_or(0)
}

impl Placement {
    /// Returns the blobs of a repository that this site may drop if other sites keep them; `None` if there are none.
    /// `log` gets the reasons why others stay.
    pub(super) async fn unwanted_in(
        &self,
        view: &PlacementView,
        project: &ProjectEntry,
        name: &RepositoryName,
        (remover, unused_for): (Remover, Duration),
        of_deployments: &mut NeededImages,
        log: &(dyn Fn(String) + Sync),
    ) -> Result<Option<UnwantedBlobs>, ArtifactError> {
        let (placement, path) = (view.for_project(project), name.path());
        let is_forbidden = self.projects.check_region(name).is_err();
        let rule = if is_forbidden { evicting(&placement, path) } else { placement.pruning_at(view.me(), path) };
        let policy = match (remover, rule) {
            (Remover::Prune, Some(rule)) => rule.policy().name.clone(),
            // A paused policy does not release its images.
            (Remover::Pressure, _)
                if !is_forbidden
                    && project.proxied.is_none()
                    && placement.rules_of(path).all(PlacementRule::is_active) =>
            {
                String::new()
            }
            _ => {
                log(match placement.rules_of(path).find(|rule| !rule.is_active()) {
                    Some(rule) => format!("not pruned while the policy {} is disabled", rule.policy().name),
                    None => "no policy prunes it at this site".into(),
                });
                return Ok(None);
            }
        };
        let mut used = BTreeMap::new();
        // Small blobs are stored with their manifests, wherever those are.
        let larger_than = (!is_forbidden).then_some(SMALL_BLOB);
        let mut manifests = self.stored_blobs(name, larger_than).await?;
        if !is_forbidden && !manifests.is_empty() {
            let mut reasons = self.keep_reasons((view, &placement), name, &manifests, (remover, unused_for)).await?;
            let in_sets = self.kept_versions(project.scope).await?.into_iter().filter(|it| it.repository == *name);
            reasons.extend(in_sets.map(|it| (it.digest, it.reason())));
            let deployed = of_deployments.of(self, (view, project, name), (remover, unused_for)).await?;
            reasons.extend(deployed.into_iter().map(|image| (image, KeepReason::Deployment)));
            let (mut needed, mut released) = (BTreeSet::new(), BTreeSet::new());
            let mut kept = BTreeMap::<&str, BTreeSet<Digest>>::new();
            for (image, reason) in reasons {
                let stays = remover.reason_to_keep(|it| it == reason).is_some();
                if stays {
                    kept.entry(reason.name()).or_default().insert(image);
                }
                let parts = self.content.image_parts(name, image, &BTreeSet::new()).await?.parts;
                if stays { &mut needed } else { &mut released }.extend(parts.iter().map(|part| part.digest));
            }
            for (manifest, blobs) in &manifests {
                // A platform or a referrer may have been pulled by its digest alone.
                let listed = self.store.meta().artifact(name, &Reference::Digest(*manifest))?;
                let is_pushed_here = self.content.is_pushed_here(name, manifest)?;
                let is_pulled = self.is_recent(listed.as_ref().and_then(|it| it.pulled), unused_for);
                let applies =
                    |it| it == KeepReason::RecentPull && is_pulled || it == KeepReason::PushedHere && is_pushed_here;
                if remover.reason_to_keep(applies).is_some() {
                    needed.extend(blobs);
                }
                // Otherwise the first layers of a slow download could make room for its last ones.
                let period = if remover == Remover::Prune { unused_for } else { Duration::MAX };
                for blob in blobs.iter().filter(|_| !is_pushed_here) {
                    let is_new = !needed.contains(blob) && self.store.arrived_within(blob, period)?;
                    if let Some(reason) = remover.reason_to_keep(|it| it == KeepReason::RecentFetch && is_new) {
                        needed.insert(*blob);
                        kept.entry(reason.name()).or_default().insert(*manifest);
                    }
                }
                used.extend(
                    listed
                        .filter(|_| !released.contains(manifest))
                        .map(|it| (*manifest, it.pulled.unwrap_or(it.pushed))),
                );
                tokio::task::coop::consume_budget().await;
            }
            if !kept.is_empty() {
                let counts =
                    kept.iter().map(|(reason, images)| format!("{} {}", reason.replace('_', " "), images.len()));
                log(format!("images kept, by reason: {}", Vec::from_iter(counts).join(", ")));
            }
            manifests.values_mut().for_each(|blobs| blobs.retain(|blob| !needed.contains(blob)));
            manifests.retain(|_, blobs| !blobs.is_empty());
        }
        let copies = min_copies(&placement, path).max(projects::push_copies(&project.settings));
        let regions = projects::push_regions(&project.settings);
        let (scope, repository) = (project.scope, name.clone());
        Ok((!manifests.is_empty()).then_some(UnwantedBlobs {
            scope,
            repository,
            policy,
            copies,
            regions,
            manifests,
            used,
        }))
    }

    fn is_recent(&self, pulled: Option<Timestamp>, unused_for: Duration) -> bool {
        pulled.is_some_and(|pulled| self.clock.now().since(pulled) < unused_for)
    }

    /// The stored manifests of a repository that have blobs here, with those blobs.
    pub(super) async fn stored_blobs(
        &self,
        name: &RepositoryName,
        larger_than: Option<u64>,
    ) -> Result<BTreeMap<Digest, Vec<Digest>>, MetaError> {
        let (meta, mut found) = (self.store.meta(), BTreeMap::<_, Vec<_>>::new());
        let mut stored = meta.walk_manifests(name, ManifestLocation::Stored);
        while let Some(manifest) = &stored.next().await? {
            yield_now().await;
            for blob in meta.pinned_blobs(name, manifest)? {
                if self.content.blob_size(name, &blob)? > larger_than {
                    found.entry(*manifest).or_default().push(blob);
                }
                tokio::task::coop::consume_budget().await;
            }
        }
        Ok(found)
    }

    /// The images of a repository that stay with all platforms, apart from those of sets.
    pub(super) async fn keep_reasons(
        &self,
        (view, placement): (&PlacementView, &ProjectPlacement<'_>),
        name: &RepositoryName,
        stored: &BTreeMap<Digest, Vec<Digest>>,
        (remover, unused_for): (Remover, Duration),
    ) -> Result<Vec<(Digest, KeepReason)>, ArtifactError> {
        self.record_pulls().await?;
        // Any tag may fall back to a stored image. Otherwise only wanted images matter, and those with stored parts.
        let inventory = if remover.respects(KeepReason::Fallback) || stored.len() > MAX_LOOKUPS {
            self.inventory(view.rules(), name).await?
        } else {
            let mut owners = Vec::new();
            for manifest in stored.keys() {
                for owner in self.lineage(name, &Reference::Digest(*manifest))? {
                    owners.extend(indexes_of(self.store.meta(), name, owner)?.into_iter().chain([owner]));
                }
            }
            self.wanted_inventory(view.rules(), name, &owners).await?
        };
        let wanted = self.rules_wanting_here(view, placement, name, &inventory)?;
        let forerunners = self.forerunners(name, &inventory, &wanted, remover).await?;
        let mut reasons = Vec::new();
        for (at, (image, details)) in inventory.images.iter().zip(&inventory.details).enumerate() {
            let is_pushed_here =
                remover.respects(KeepReason::PushedHere) && self.content.is_pushed_here(name, &image.digest)?;
            let own = remover.reason_to_keep(|reason| match reason {
                KeepReason::Policy => wanted.contains_key(&at) || forerunners.contains(&at),
                KeepReason::Unchecked => inventory.unchecked.contains(&image.digest),
                KeepReason::RecentPull => self.is_recent(details.pulled, unused_for),
                KeepReason::TagOverride => self.registry.is_kept_by_override(name, &image.digest, &image.tags),
                KeepReason::PendingTag => self.gates.is_awaited(name, &image.digest),
                KeepReason::PushedHere => is_pushed_here,
                // Fallbacks follow from the tags below. The caller adds the sets, and looks at each blob.
                KeepReason::Fallback | KeepReason::InUse | KeepReason::Rollback | KeepReason::RecentFetch => false,
                // The caller also adds the images of deployments, which are in other repositories.
                KeepReason::Deployment => false,
                // The store spares a blob that a push relies on, and only a cache has pins.
                KeepReason::RunningPush | KeepReason::Pinned => false,
                // These reasons bind no remover of copies.
                KeepReason::Rule | KeepReason::Immutable | KeepReason::Conflict => false,
            });
            reasons.extend(own.map(|reason| (image.digest, reason)));
            let reason = if wanted.contains_key(&at) { KeepReason::Policy } else { KeepReason::Fallback };
            for tag in &image.tags {
                if remover.respects(reason)
                    && let Ok(tag) = tag.parse()
                {
                    let mut earlier = self.registry.fallback_for(name, &tag, image.digest).await?.map(|it| it.digest);
                    if let Some(rule) = wanted.get(&at).and_then(|rules| rules.first()).filter(|_| earlier.is_none()) {
                        earlier = self.before_refused(name, &tag, image.digest, &rule.policy().platforms).await?;
                    }
                    reasons.extend(earlier.map(|digest| (digest, reason)));
                }
            }
            tokio::task::coop::consume_budget().await;
        }
        Ok(reasons)
    }

    /// If a tag's image is refused, its last version that can be pulled here: the one to move the tag back to.
    async fn before_refused(
        &self,
        name: &RepositoryName,
        tag: &Tag,
        newest: Digest,
        platforms: &BTreeSet<String>,
    ) -> Result<Option<Digest>, ArtifactError> {
        if self.refusal(name, newest, platforms, EvidenceSource::Local).await?.is_some() {
            for (digest, _) in self.registry.valid_versions(name, tag)?.into_iter().take(MAX_FORERUNNERS) {
                let pull = self.registry.availability(name, &Reference::Digest(digest), platforms).await?;
                let is_whole = pull.versions.iter().all(|it| it.obstacle.is_none());
                if pull.offline.is_ok() || is_whole && matches!(pull.offline, Err(registry::PullObstacle::CatchingUp)) {
                    return Ok(Some(digest));
                }
            }
        }
        Ok(None)
    }

    /// For each wanted image that has not arrived, returns the index of one unwanted image that can be pulled, newest first.
    /// Without them a site that waits for its window would have no release at all. A policy keeps none if the new images need
    /// the space.
    async fn forerunners(
        &self,
        name: &RepositoryName,
        inventory: &RepositoryInventory,
        wanted: &BTreeMap<usize, Vec<&PlacementRule>>,
        remover: Remover,
    ) -> Result<BTreeSet<usize>, ArtifactError> {
        let (mut awaited, mut others, mut missing) = (Vec::new(), Vec::new(), BTreeMap::<Digest, u64>::new());
        for (at, image) in inventory.images.iter().enumerate() {
            let Some(rule) = wanted.get(&at).and_then(|rules| rules.first()) else {
                others.push((Reverse(image.pushed), at, image.digest));
                continue;
            };
            let platforms = &rule.policy().platforms;
            let parts = self.content.image_parts(name, image.digest, platforms).await?;
            if parts.missing().any(|part| !part.is_accessory) {
                missing.extend(parts.missing().map(|part| (part.digest, part.size)));
                awaited.push(platforms);
            }
        }
        let mut found = BTreeSet::new();
        if remover == Remover::Prune && missing.into_values().fold(0, u64::saturating_add) > self.disk.spare() {
            return Ok(found);
        }
        others.sort_unstable();
        others.truncate(MAX_FORERUNNERS);
        for (_, at, digest) in others {
            let Some(platforms) = awaited.last().copied() else { break };
            let mut parts: Vec<ImagePart> = self.content.image_parts(name, digest, platforms).await?.parts;
            parts.retain(|part| !part.is_accessory && part.role == PartRole::Runtime);
            // An image of small blobs alone stays anyway, and must not take the place of another.
            if parts.iter().all(|part| part.is_here)
                && parts.iter().any(|part| part.size > SMALL_BLOB)
                && self
                    .refusal(name, digest, platforms, EvidenceSource::Local)
                    .await?
                    .is_none_or(|it| it.kind == RefusalKind::Unchecked)
            {
                awaited.pop();
                found.insert(at);
            }
        }
        Ok(found)
    }

    /// The rules that want each image at this site, by the image's index in the inventory.
    pub(crate) fn rules_wanting_here<'a>(
        &self,
        view: &PlacementView,
        placement: &ProjectPlacement<'a>,
        name: &RepositoryName,
        inventory: &RepositoryInventory,
    ) -> Result<BTreeMap<usize, Vec<&'a PlacementRule>>, InternalError> {
        let last_pull = self.store.meta().repository(name)?.and_then(|repository| repository.last_pull);
        let (mut wanted, now) = (BTreeMap::<_, Vec<_>>::new(), self.clock.now());
        for assigned in placement.at_site(view.me(), name.path(), &inventory.images, now) {
            let pulled = inventory.details.get(assigned.image).and_then(|image| image.pulled);
            if assigned.rule.suits_pulls(pulled, last_pull, now) {
                wanted.entry(assigned.image).or_default().push(assigned.rule);
            }
        }
        Ok(wanted)
    }
}
