//! Compares a large repository by its changes, where every policy wants only its newest images.
//!
//! A [`WorkingSet`] has the images that a push can affect, and only totals of the rest. It also has the newest release of each
//! kind that is not wanted. While that *fence* stays unwanted, so does all behind it. Whatever the totals or a fence
//! leave in doubt makes the caller read the whole repository.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use content::ArtifactError;
use model::PlacementRules;
use protocol::placement::{ImageMismatch, PlacedImage, PlacementRule};
use protocol::{Digest, RepositoryName, Timestamp};
use serde_json::json;
use site_state::fingerprint;
use storage::meta::{ArtifactOrder, ListingRange, MetaError};

use crate::Placement;
use crate::inventory::RepositoryInventory;

/// The last listed manifests, which are always read: tags move away from them, and indexes name them.
const RECENT: usize = 16;

/// A smaller repository is read whole, and so is one that needs a larger set.
const MIN_IMAGES: u64 = 128;
const MAX_IMAGES: usize = 512;

/// Most reads of a working set while pushes change the repository during each.
const MAX_READS: usize = 4;

/// The totals of some manifests.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) listed: u64,
    tags: u64,
    /// The XOR of their images' fingerprints.
    pub(super) hash: u64,
}

fn hash<'a>(name: &RepositoryName, images: impl IntoIterator<Item = &'a PlacedImage>) -> u64 {
    let of = |it: &PlacedImage| fingerprint(&json!([name, it.digest, it.tags, BTreeSet::from_iter(&it.labels)]));
    images.into_iter().map(of).fold(0, std::ops::BitXor::bitxor)
}

/// It is dropped when policies, projects, labels or gates change.
#[derive(Debug)]
pub(super) struct WorkingSet {
    /// `None` for a manifest that is only attached to an image.
    members: BTreeMap<Digest, Option<PlacedImage>>,
    /// The members as they are listed, the newest first.
    order: Vec<Digest>,
    /// Each with the position of its rule.
    fences: Vec<(usize, Digest)>,
    rest: Totals,
}

impl WorkingSet {
    fn of(
        name: &RepositoryName,
        rules: &[&PlacementRule],
        found: &RepositoryInventory,
        all: Totals,
        now: Timestamp,
    ) -> Option<Self> {
        let (images, mut fences) = (&found.images, Vec::new());
        let mut kept = BTreeSet::from_iter(found.listed.iter().take(RECENT).map(|(digest, _)| *digest));
        for (number, rule) in rules.iter().enumerate() {
            let mut judged = Vec::from_iter(images.iter().zip(rule.mismatches(images, now)));
            judged.retain(|(_, mismatch)| matches!(mismatch, None | Some(ImageMismatch::NotNewest)));
            judged.sort_by_key(|(image, _)| Reverse(image.first_pushed));
            let mut ends = BTreeMap::new();
            for (image, mismatch) in judged {
                let kind = (&image.release.kind, &image.types);
                if mismatch.is_none() || ends.get(&kind).is_none_or(|end| image.first_pushed >= *end) {
                    kept.insert(image.digest);
                    if mismatch.is_some() && image.release.part_of.is_empty() && !image.is_refused {
                        ends.insert(kind, image.first_pushed);
                        fences.push((number, image.digest));
                    }
                }
            }
        }
        // An index and its parts count together, however they are chained.
        let mut known = 0;
        while std::mem::replace(&mut known, kept.len()) < kept.len() && kept.len() <= MAX_IMAGES {
            for image in images.iter().filter(|it| !it.release.part_of.is_empty()) {
                let family = || image.release.part_of.iter().chain([&image.digest]);
                if family().any(|it| kept.contains(it)) {
                    kept.extend(family());
                }
            }
        }
        let images =
            BTreeMap::from_iter(images.iter().filter(|it| kept.contains(&it.digest)).map(|it| (it.digest, it)));
        let (mut members, mut rest) =
            (BTreeMap::new(), Totals { hash: all.hash ^ hash(name, images.values().copied()), ..all });
        for (digest, tags) in found.listed.iter().filter(|(it, _)| kept.contains(it)) {
            members.insert(*digest, images.get(digest).copied().cloned());
            (rest.listed, rest.tags) = (rest.listed - 1, rest.tags.saturating_sub(*tags));
        }
        let order = found.listed.iter().map(|(digest, _)| *digest).filter(|it| members.contains_key(it)).collect();
        (kept.len() <= MAX_IMAGES).then_some(Self { members, order, fences, rest })
    }

    /// Whether the verdicts on the rest stand, now that the members are `images`.
    fn holds(&self, rules: &[&PlacementRule], images: &[PlacedImage], now: Timestamp) -> bool {
        let verdicts = Vec::from_iter(rules.iter().map(|it| it.mismatches(images, now)));
        let before = |digest: &Digest| self.members.get(digest)?.as_ref();
        let stands = |(rule, fence): &(usize, Digest)| {
            let at = images.iter().position(|it| it.digest == *fence && before(&it.digest) == Some(it));
            at.is_some_and(|at| verdicts.get(*rule).is_some_and(|all| all[at].is_some()))
        };
        // An index among the rest may own a member.
        let keeps_owners = |it: &PlacedImage| {
            before(&it.digest)
                .is_none_or(|old| old.release.part_of.iter().all(|owner| it.release.part_of.contains(owner)))
        };
        self.fences.iter().all(stands) && images.iter().all(keeps_owners)
    }
}

impl Placement {
    /// The images of a repository that the saved policies want, and `also` these manifests. Others may be left out.
    pub(crate) async fn wanted_inventory(
        &self,
        rules: &PlacementRules,
        name: &RepositoryName,
        also: &[Digest],
    ) -> Result<RepositoryInventory, ArtifactError> {
        let is_large = self.store.meta().repository(name)?.is_some_and(|it| it.artifacts >= MIN_IMAGES);
        let is_current = is_large && self.catch_up().await;
        let near = self.sync.working_sets.lock().get(name).filter(|_| is_current).map(|set| {
            let rest = BTreeSet::from_iter(also.iter().filter(|it| !set.members.contains_key(it)));
            let too_old = set.fences.iter().map(|(_, digest)| digest).chain(rest.iter().copied());
            (Vec::from_iter(set.order.iter().chain(rest.iter().copied()).copied()), Vec::from_iter(too_old.copied()))
        });
        let (only, too_old) = near.unzip();
        self.inventory_of(rules, name, only.as_deref(), &too_old.unwrap_or_default()).await
    }

    /// The images of a repository that can matter to these rules, and the totals of all. `changed` has the manifests with new
    /// records or tags since the last call; `None`: any.
    pub(super) async fn changed_inventory(
        &self,
        (all_rules, rules): (&PlacementRules, &[&PlacementRule]),
        name: &RepositoryName,
        changed: Option<&BTreeSet<Digest>>,
    ) -> Result<(RepositoryInventory, Totals), ArtifactError> {
        let (last, mut partial) = (self.sync.working_sets.lock().remove(name), None);
        if let Some((last, changed)) = last.zip(changed) {
            let counts = || Ok::<_, MetaError>(self.store.meta().repository(name)?.map(|it| (it.manifests, it.tags)));
            for _ in 0..MAX_READS {
                let before = counts()?;
                partial = self.read_working_set((all_rules, rules), name, &last, changed).await?.zip(Some(last.rest));
                if partial.is_some() || counts()? == before {
                    break;
                }
            }
            if partial.is_none() {
                tracing::debug!(repository = %name, "a change needs a comparison of the whole repository");
            }
        }
        let (found, rest) = match partial {
            Some(partial) => partial,
            None => (self.inventory(all_rules, name).await?, Totals::default()),
        };
        let mut all = Totals { listed: rest.listed + found.listed.len() as u64, tags: rest.tags + found.tags, ..rest };
        for images in found.images.chunks(256) {
            all.hash ^= hash(name, images);
            tokio::task::yield_now().await;
        }
        if all.listed >= MIN_IMAGES && !found.lacks_types && rules.iter().all(|rule| rule.policy().newest > 0) {
            let set = WorkingSet::of(name, rules, &found, all, self.clock.now());
            self.sync.working_sets.lock().extend(set.map(|set| (name.clone(), set)));
        }
        Ok((found, all))
    }

    /// Reads the members and the changed manifests; `None` if the rest may have changed too.
    async fn read_working_set(
        &self,
        (all_rules, rules): (&PlacementRules, &[&PlacementRule]),
        name: &RepositoryName,
        last: &WorkingSet,
        changed: &BTreeSet<Digest>,
    ) -> Result<Option<RepositoryInventory>, ArtifactError> {
        let meta = self.store.meta();
        let (Some(row), Some(recent)) = (
            meta.repository(name)?,
            meta.artifacts(name, ArtifactOrder::Newest, ListingRange { offset: 0, limit: RECENT / 2 })?,
        ) else {
            return Ok(None);
        };
        let mut only = Vec::from_iter(recent.items.iter().map(|it| it.digest));
        let mut read = BTreeSet::from_iter(only.iter().copied());
        only.extend(last.order.iter().chain(changed).filter(|it| read.insert(**it)));
        let fences = Vec::from_iter(last.fences.iter().map(|(_, digest)| *digest));
        let found = self.inventory_of(all_rules, name, Some(&only), &fences).await?;
        // A changed manifest of the rest counts twice here, and so does a tag that has left the rest.
        let counted = (last.rest.listed + found.listed.len() as u64, last.rest.tags + found.tags);
        if counted != (row.artifacts, row.tags) || !last.holds(rules, &found.images, self.clock.now()) {
            return Ok(None);
        }
        // A manifest that has come or gone can change the role of its relatives.
        for digest in only
            .iter()
            .filter(|it| last.members.contains_key(it) != found.listed.iter().any(|(listed, _)| listed == *it))
        {
            let mut relatives = self.content.attached_digests(name, digest)?;
            for child in found.indexes.get(digest).into_iter().flat_map(|it| &it.children).chain([digest]) {
                relatives.extend(meta.parents_of(name, child, MAX_IMAGES)?);
                relatives.extend(meta.top_level_artifact(name, *child)?.map(|it| it.digest));
            }
            if relatives.iter().any(|it| !read.contains(it)) {
                return Ok(None);
            }
        }
        Ok(Some(found))
    }
}
