//! Compares the images that policies want from one repository with those present at this site.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use content::{ArtifactError, PlacementView};
use gates::RefusalKind;
use model::ProjectEntry;
use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacedSite, PlacementRule, ProjectPlacement};
use protocol::release::ReleaseKind;
use protocol::{Digest, Reference, RepositoryName};
use registry::PullObstacle;
use serde_json::json;
use site_state::{MAX_NAMED, fingerprint};

use super::changes::Recheck;
use super::work_queue::{Attempts, Missing, Share};
use super::{NEWEST, PolicyKey};
use crate::Placement;
use crate::release::sites::REPORTED_TAGS;
use crate::rollout::sends;

/// The rules that cover one repository, with their shares under construction.
type Shares<'a> = Vec<(PolicyKey, &'a PlacementRule, Share)>;

/// For each image, the site of this region that fetches it first under a rule. The order of the sites depends on the
/// repository alone, so that layers which its images share come through the same site.
fn leaders(
    placement: &ProjectPlacement<'_>,
    rule: &PlacementRule,
    name: &RepositoryName,
    (images, now): (&[PlacedImage], protocol::Timestamp),
) -> BTreeMap<Digest, (u64, NodeKey)> {
    let (mut order, mut leaders) = (BTreeMap::new(), BTreeMap::new());
    placement.everywhere(name.path(), images, now, |to| {
        if let Some(image) = images.get(to.image).filter(|_| std::ptr::eq(to.rule, rule) && !to.site.absent) {
            let rank = *order.entry(to.site.key).or_insert_with(|| fingerprint(&json!([to.site.name, name])));
            let leader = leaders.entry(image.digest).or_insert((rank, to.site.key));
            *leader = (*leader).min((rank, to.site.key));
        }
    });
    leaders
}

impl Placement {
    /// Compares a repository and puts the result in the work queue. Errors appear in the status of its policies.
    pub(super) async fn compare(&self, view: &PlacementView, name: &RepositoryName, recheck: Recheck) {
        let mut shares = Shares::new();
        if let Some(project) = self.model.read(|snapshot| snapshot.project(&name.project()).cloned()) {
            let scope = project.scope;
            for rule in view.rules().of_project(&project).into_iter().filter(|it| it.covers_repository(name.path())) {
                let is_own = view.rules().in_scope(Some(scope)).any(|own| std::ptr::eq(own, rule));
                shares.push(((is_own.then_some(scope), rule.policy().id), rule, Share::new(scope)));
            }
            if !shares.is_empty()
                && let Err(error) = self.fill_shares(view, &project, name, recheck, &mut shares).await
            {
                tracing::warn!(repository = %name, %error, "a repository could not be compared with its policies");
                shares.iter_mut().for_each(|(_, _, share)| share.error = Some(format!("{name}: {error}")));
            }
        }
        if shares.is_empty() {
            self.sync.working_sets.lock().remove(name);
        }
        self.sync.deployments.lock().retain(name, |digest| {
            shares.iter().any(|(.., it)| it.held.contains_key(digest) || it.missing.contains_key(digest))
        });
        self.work_queue().replace(name, shares.into_iter().map(|(key, _, share)| (key, share)).collect());
    }

    async fn fill_shares(
        &self,
        view: &PlacementView,
        project: &ProjectEntry,
        name: &RepositoryName,
        recheck: Recheck,
        shares: &mut Shares<'_>,
    ) -> Result<(), ArtifactError> {
        let row = self.store.meta().repository(name)?;
        let (manifests, tags, last_pull) = row.map_or((0, 0, None), |row| (row.manifests, row.tags, row.last_pull));
        let is_cache = project.proxied.is_some();
        let rules: Vec<&PlacementRule> = shares.iter().map(|(_, rule, _)| *rule).collect();
        let changed = if let Recheck::Parts(parts) = &recheck { Some(parts) } else { None };
        let (inventory, all) = self.changed_inventory((view.rules(), &rules), name, changed).await?;
        let (images, now) = (&inventory.images, self.clock.now());
        if images.is_empty() && !is_cache {
            return Ok(());
        }
        let versions: Vec<_> = shares.iter().map(|(_, rule, _)| rule.policy().updated).collect();
        let hash = fingerprint(&json!([name, manifests, tags, versions])) ^ all.hash;
        // Ranks are by region, so the other regions do not matter here.
        let region = view.site(view.me()).map(PlacedSite::region);
        let near = view.sites_for(project).filter(|site| Some(site.region()) == region);
        let placement = ProjectPlacement::new(project.name.as_str(), rules, near);
        let assigned = placement.at_site(view.me(), name.path(), images, now);
        let recheck = self.with_owners(name, recheck).await?;
        for (key, rule, share) in shares {
            share.fingerprint = hash;
            let selected = images.iter().zip(rule.mismatches(images, now)).filter(|(_, mismatch)| mismatch.is_none());
            let mut selected: Vec<_> = selected.map(|(image, _)| image).collect();
            selected.sort_unstable_by_key(|image| (Reverse(image.pushed), &image.digest));
            share.newest = (images.len().max(all.listed as usize) > NEWEST)
                .then(|| selected.iter().take(NEWEST).map(|it| it.digest).collect());
            // An image counts as a release also if all its sites lack the project: there it fails.
            let has_left_out_sites = || {
                let sites = self.policy_sites(view, key.0, rule);
                view.sites().iter().any(|site| sites.leaves_out(site, project.scope))
            };
            if sends(rule) && (view.sites_for(project).any(|site| rule.selects_site(site)) || has_left_out_sites()) {
                share.last_release = selected.first().map(|image| image.pushed);
            }
            let known = {
                let work_queue = self.work_queue();
                let before = work_queue.policies.get(key).and_then(|work| work.shares.get(name));
                before.filter(|before| before.scope == share.scope).map(|it| it.held.clone()).unwrap_or_default()
            };
            let mut counted = BTreeSet::new();
            for at in assigned.iter().filter(|to| std::ptr::eq(to.rule, *rule)).map(|to| to.image) {
                let Some(image) = images.get(at) else { continue };
                if !rule.suits_pulls(inventory.details.get(at).and_then(|it| it.pulled), last_pull, now) {
                    continue;
                }
                let is_known = known.contains_key(&image.digest) && !recheck.includes(&image.digest);
                let bytes = if is_known { None } else { self.missing_bytes(name, image, rule, &mut counted).await };
                if let Some(bytes) = bytes {
                    let (tag, pushed, attempts) = (image.tags.first().cloned(), image.pushed, Attempts::default());
                    share
                        .missing
                        .insert(image.digest, Missing { tag, pushed, bytes, since: now, leader: None, attempts });
                } else {
                    share.held.insert(image.digest, image.pushed);
                }
            }
            let is_wanted =
                |it: &&PlacedImage| share.held.contains_key(&it.digest) || share.missing.contains_key(&it.digest);
            let tags =
                selected.iter().copied().filter(is_wanted).flat_map(|it| it.tags.iter().map(|tag| (it.pushed, tag)));
            let tags = tags.filter_map(|(at, tag)| Some((at, tag.parse().ok()?)));
            share.tags = tags.take(if is_cache { 0 } else { REPORTED_TAGS + 1 }).collect();
            self.judge_newest(name, images, rule, share).await?;
            if is_cache && rule.is_active() && view.site(view.me()).is_some_and(|here| rule.selects_site(here)) {
                self.note_unresolved_tags(name, rule, share);
            }
            if !share.missing.is_empty() && !rule.depends_on_pulls() {
                let leaders = leaders(&placement, rule, name, (images, now));
                for (digest, image) in &mut share.missing {
                    image.leader = leaders.get(digest).map(|(_, site)| *site).filter(|site| site != view.me());
                }
            }
        }
        Ok(())
    }

    /// Judges the images that a report names. Only the newest sets the state: an old block must not fail a policy for good.
    async fn judge_newest(
        &self,
        name: &RepositoryName,
        images: &[PlacedImage],
        rule: &PlacementRule,
        share: &mut Share,
    ) -> Result<(), ArtifactError> {
        let wanted =
            images.iter().filter(|it| share.held.contains_key(&it.digest) || share.missing.contains_key(&it.digest));
        let mut wanted = self.gates.guarded_scope(name).map(|_| Vec::from_iter(wanted)).unwrap_or_default();
        wanted.sort_unstable_by_key(|image| Reverse((image.pushed, image.digest)));
        let newest = wanted.iter().position(|it| it.release.kind != ReleaseKind::BuildCache).unwrap_or(0);
        for (age, image) in wanted.into_iter().take(MAX_NAMED).enumerate() {
            if share.missing.contains_key(&image.digest) {
                share.is_pending = true;
                share.withheld.insert(image.digest);
                continue;
            }
            let pull =
                self.registry.availability(name, &Reference::Digest(image.digest), &rule.policy().platforms).await?;
            // A cache gets signatures and verdicts only at the first pull.
            let awaits_pull = |why: &PullObstacle| {
                self.cache.proxied(name).is_some()
                    && matches!(why, PullObstacle::Refused(it) if it.kind != RefusalKind::Final)
            };
            let need = pull.unmet_need().filter(|need| !need.is_download()).map(ToString::to_string);
            if let Some(why) = pull.refusal().filter(|why| !awaits_pull(why)).map(ToString::to_string).or(need) {
                share.withheld.insert(image.digest);
                if age == newest {
                    let version =
                        image.tags.first().map_or_else(|| format!("@{}", image.digest), |tag| format!(":{tag}"));
                    share.refusal = Some(format!("{name}{version}: {why}"));
                }
            }
        }
        Ok(())
    }

    /// The bytes that an image lacks, without the parts in `counted`; `None` if it is whole. One whose parts can't be
    /// listed counts as missing: the attempt to fetch it reports the error.
    async fn missing_bytes(
        &self,
        name: &RepositoryName,
        image: &PlacedImage,
        rule: &PlacementRule,
        counted: &mut BTreeSet<Digest>,
    ) -> Option<u64> {
        let Ok(parts) = self.content.image_parts(name, image.digest, &rule.policy().platforms).await else {
            return Some(0);
        };
        self.sync.deployments.lock().insert(name, image.digest, &parts.needed);
        let uncounted = parts.missing().filter(|part| counted.insert(part.digest));
        (!parts.is_whole()).then(|| self.bytes_to_go(uncounted.map(|part| (part.digest, part.size))))
    }

    /// Sums the sizes, minus the bytes that paused downloads have already fetched.
    pub(super) fn bytes_to_go(&self, parts: impl Iterator<Item = (Digest, u64)>) -> u64 {
        let partial = self.sync.partial.lock();
        parts
            .map(|(digest, size)| size.saturating_sub(*partial.get(&digest).unwrap_or(&0)))
            .fold(0, u64::saturating_add)
    }
}
