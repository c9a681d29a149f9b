//! The cache index: the cached content, the time and number of its uses, and the eviction order. Pure: it moves no
//! bytes. The keeper owns the one [`CacheIndex`] of a node.
//!
//! An image is used as a whole: pulling a manifest makes its parts as fresh as the manifest, even if the client already
//! has most of them. So no image in use loses a layer.

mod answers;
mod history;
pub(crate) mod images;
mod in_use;
pub(crate) mod limits;
mod pairs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::record::ScopeId;
use protocol::{Digest, ProjectName, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use storage::keep::{KeepReason, Remover};

use history::{TagHistories, TagHistory};
use limits::{MANY_PARTS, TAG_ENTRIES};
use pairs::Pairs;

/// The extra retention for each doubling of an item's use count.
const FOR_USE: u64 = 24 * 60 * 60 * 1000;
/// The cap on the use count in the eviction score.
const MOST_USE: u32 = 1 << 10;
/// The minimum interval between refreshes of a large manifest's parts, however often it is pulled.
const REFRESH_EVERY: Duration = Duration::from_secs(60);
/// Eviction frees an extra sixteenth, so that the next pull need not evict again.
const AHEAD: u64 = 16;

/// A cached blob or manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Item {
    size: u64,
    used: Timestamp,
    uses: u32,
    /// The end of its lease in the store.
    kept: Timestamp,
    /// The repositories that have it.
    repositories: BTreeSet<RepositoryName>,
    /// The time it was cached.
    since: Timestamp,
    /// A manifest's parts, with their sizes.
    parts: Vec<(Digest, u64)>,
    /// A manifest's subject, if it has one.
    subject: Option<Digest>,
    /// For a large manifest, the time its parts were last refreshed.
    #[serde(skip)]
    refreshed: Option<Timestamp>,
}

impl Item {
    /// The eviction score. The lowest is evicted first.
    fn worth(&self) -> u64 {
        self.used.0.saturating_add(u64::from(self.uses.clamp(1, MOST_USE).ilog2()) * FOR_USE)
    }
}

/// The cache of one project.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Rack {
    items: BTreeMap<Digest, Item>,
    /// The last known digest of each tag.
    tags: BTreeMap<(RepositoryName, Tag), Digest>,
    /// Stored apart from the rest, where 0.3.0 does not look.
    #[serde(skip)]
    histories: TagHistories,
    #[serde(skip)]
    answers: answers::Answers,
    /// The manifests of the images in use at this site.
    #[serde(skip)]
    in_use: BTreeSet<Digest>,
    /// The manifests that reference each part, with the size that each states.
    #[serde(skip)]
    named_by: Pairs<Digest, Digest, u64>,
    /// The referrers of each manifest.
    #[serde(skip)]
    referrers: Pairs<Digest, Digest>,
    /// The tags of each manifest.
    #[serde(skip)]
    tagged: Pairs<Digest, (RepositoryName, Tag)>,
    /// The items of each repository, so that a query for one does not scan the whole cache.
    #[serde(skip)]
    by_repository: BTreeMap<RepositoryName, BTreeSet<Digest>>,
    #[serde(skip)]
    bytes: u64,
    /// The total number of repositories across all items.
    #[serde(skip)]
    links: usize,
    /// The total number of parts across all items.
    #[serde(skip)]
    parts: usize,
}

/// A cache has too many entries in memory to add a manifest now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the index of this proxy cache is full until content has been evicted")]
pub(super) struct Crowded;

/// A manifest's descriptor of one of its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Named {
    /// Its length.
    pub(super) size: u64,
    /// The manifest.
    pub(super) by: Digest,
}

/// A repository with its project's scope, since the project's name may be reused later.
pub(super) type Whose<'a> = (ScopeId, &'a RepositoryName);

/// An item to evict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Victim {
    pub(super) project: ScopeId,
    pub(super) digest: Digest,
    pub(super) repositories: BTreeSet<RepositoryName>,
}

/// An item whose lease must be renewed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lapsing {
    /// Whether it is known to have arrived.
    pub(super) had_lease: bool,
    pub(super) project: ScopeId,
    pub(super) digest: Digest,
    pub(super) repositories: BTreeSet<RepositoryName>,
}

/// The caches of a node, by project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CacheIndex(BTreeMap<ScopeId, Rack>);

/// Reads the next section of the file. Files of earlier versions end sooner.
fn section<T: serde::de::DeserializeOwned + Default>(bytes: &mut &[u8]) -> T {
    let (section, rest) = postcard::take_from_bytes(bytes).unwrap_or_default();
    *bytes = rest;
    section
}

/// Returns the key at which a repository's tags begin: no tag sorts before "0".
fn first_tag(repository: &RepositoryName) -> Option<(RepositoryName, Tag)> {
    Some((repository.clone(), "0".parse().ok()?))
}

impl Rack {
    /// Returns a repository's tags that point to a digest.
    fn tags_of<'a>(
        &'a self,
        repository: &'a RepositoryName,
        digest: &Digest,
    ) -> impl Iterator<Item = &'a Tag> + use<'a> {
        self.tagged
            .of_from(*digest, first_tag(repository))
            .map_while(move |((of, tag), ())| (of == repository).then_some(tag))
    }

    fn is_in(&self, repository: &RepositoryName, digest: &Digest) -> bool {
        self.by_repository.get(repository).is_some_and(|listed| listed.contains(digest))
    }

    fn unlist(&mut self, repository: &RepositoryName, digest: &Digest) {
        let Some(listed) = self.by_repository.get_mut(repository) else { return };
        self.links -= usize::from(listed.remove(digest));
        if listed.is_empty() {
            self.by_repository.remove(repository);
            self.answers.lists.remove(repository);
        }
        for name in crate::signatures::tags_about(digest)
            .map(|tag| (repository.clone(), tag))
            .filter(|it| !self.tags.contains_key(it))
        {
            self.histories.remove(&name);
        }
    }

    fn count(&mut self) {
        self.bytes = self.items.values().map(|item| item.size).sum();
        self.links = self.items.values().map(|item| item.repositories.len()).sum();
        self.parts = self.items.values().map(|item| item.parts.len()).sum();
    }

    fn index(&mut self) {
        for (digest, item) in &self.items {
            for repository in &item.repositories {
                self.by_repository.entry(repository.clone()).or_default().insert(*digest);
            }
            for (part, size) in &item.parts {
                self.named_by.insert(*part, *digest, *size);
            }
            if let Some(subject) = item.subject {
                self.referrers.insert(subject, *digest, ());
            }
        }
        for (name, digest) in &self.tags {
            self.tagged.insert(*digest, name.clone(), ());
        }
    }

    fn record(&mut self, repository: &RepositoryName, digest: Digest, size: u64, now: Timestamp) -> &mut Item {
        let item = self.items.entry(digest).or_insert_with(|| {
            self.bytes += size;
            let (repositories, parts) = (BTreeSet::new(), Vec::new());
            Item {
                size,
                used: now,
                uses: 0,
                kept: Timestamp(0),
                repositories,
                since: now,
                parts,
                subject: None,
                refreshed: None,
            }
        });
        item.used = item.used.max(now);
        item.uses = item.uses.saturating_add(1);
        if !item.repositories.contains(repository) {
            item.repositories.insert(repository.clone());
            self.by_repository.entry(repository.clone()).or_default().insert(digest);
            self.links += 1;
            item.kept = Timestamp(0);
        }
        item
    }

    fn remove(&mut self, digest: &Digest) {
        let Some(item) = self.items.remove(digest) else { return };
        self.answers.filled.remove(digest);
        self.bytes -= item.size;
        item.repositories.iter().for_each(|repository| self.unlist(repository, digest));
        self.parts -= item.parts.len();
        for (part, _) in &item.parts {
            self.named_by.remove(*part, *digest);
        }
        if let Some(subject) = item.subject {
            self.referrers.remove(subject, *digest);
        }
    }

    /// Returns the manifests of the pinned tags and of the images in use, with all their parts.
    fn pinned(&self, is_pinned: impl Fn(&RepositoryName, &Tag) -> bool) -> BTreeSet<Digest> {
        let tags = self.tags.iter().filter(|((repository, tag), _)| is_pinned(repository, tag));
        let versions = tags.flat_map(|(name, digest)| self.earlier(name).iter().chain([digest]));
        let pinned = BTreeSet::from_iter(versions.chain(&self.answers.filled));
        let applies = |image: &Digest, reason| match reason {
            // The tags of policies are among the pins.
            KeepReason::Pinned | KeepReason::Policy => pinned.contains(image),
            KeepReason::InUse | KeepReason::Rollback => self.in_use.contains(image),
            // The scores have these reasons, and a download is spared while it runs.
            KeepReason::Fallback | KeepReason::RecentPull | KeepReason::RecentFetch => false,
            // Only pushed images have these reasons.
            KeepReason::Rule
            | KeepReason::Immutable
            | KeepReason::Conflict
            | KeepReason::PendingTag
            | KeepReason::TagOverride
            | KeepReason::Deployment
            | KeepReason::Unchecked
            | KeepReason::PushedHere
            | KeepReason::RunningPush => false,
        };
        let stays = |image: &Digest| Remover::Eviction.reason_to_keep(|reason| applies(image, reason)).is_some();
        self.with_signatures(pinned.iter().copied().chain(&self.in_use).copied().filter(stays).collect())
    }
}

impl CacheIndex {
    /// Decodes the output of [`CacheIndex::to_bytes`]. Other input gives an empty index: unknown content is added again on
    /// use, or else the store drops it. `scope` resolves a project's name.
    pub(super) fn from_bytes(
        mut bytes: &[u8],
        scope: impl Fn(&ProjectName) -> Option<ScopeId>,
        is_pinned: impl Fn(&ScopeId, &RepositoryName, &Tag) -> bool,
    ) -> Self {
        let named: BTreeMap<ProjectName, Rack> = section(&mut bytes);
        let mut racks: BTreeMap<ScopeId, Rack> = section(&mut bytes);
        for (project, histories) in section::<Vec<(ScopeId, TagHistories)>>(&mut bytes) {
            racks.entry(project).and_modify(|rack| rack.histories = histories);
        }
        for (project, answers) in section::<Vec<(ScopeId, answers::Answers)>>(&mut bytes) {
            racks.entry(project).and_modify(|rack| rack.answers = answers);
        }
        racks.extend(named.into_iter().filter_map(|(name, rack)| Some((scope(&name)?, rack))));
        let mut index = Self(racks);
        index.0.values_mut().for_each(Rack::count);
        index.shed(is_pinned);
        index.0.values_mut().for_each(Rack::index);
        index
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        let none: BTreeMap<ProjectName, Rack> = BTreeMap::new();
        let histories: Vec<_> = self.0.iter().map(|(project, rack)| (project, &rack.histories)).collect();
        let answers: Vec<_> = self.0.iter().map(|(project, rack)| (project, &rack.answers)).collect();
        postcard::to_stdvec(&(none, &self.0, histories, answers)).unwrap_or_default()
    }

    /// Records a use of a blob.
    pub(super) fn blob(&mut self, (project, repository): Whose<'_>, digest: Digest, size: u64, now: Timestamp) {
        self.0.entry(project).or_default().record(repository, digest, size, now);
    }

    /// Records a use of a manifest with its parts and subject. Returns whether its parts are new to the index. It is
    /// added with all its parts or not at all, because gates decide by them.
    pub(super) fn manifest(
        &mut self,
        (project, repository): Whose<'_>,
        (digest, size): (Digest, u64),
        parts: &[(Digest, u64)],
        subject: Option<Digest>,
        now: Timestamp,
    ) -> Result<bool, Crowded> {
        if !self.takes((project, repository), &digest, parts.len()) {
            return Err(Crowded);
        }
        let rack = self.0.entry(project).or_default();
        let item = rack.record(repository, digest, size, now);
        item.subject = subject;
        let is_fresh = item.refreshed.is_some_and(|at| now.since(at) < REFRESH_EVERY);
        if !is_fresh && parts.len() > MANY_PARTS {
            item.refreshed = Some(now);
        }
        let is_new = item.parts.is_empty() && !parts.is_empty();
        if is_new {
            item.parts = parts.to_vec();
            rack.parts += parts.len();
            for (part, size) in parts {
                rack.named_by.insert(*part, digest, *size);
            }
        }
        if let Some(subject) = subject {
            rack.referrers.insert(subject, digest, ());
        }
        if !is_fresh {
            for (part, _) in parts {
                if let Some(item) = rack.items.get_mut(part) {
                    item.used = item.used.max(now);
                }
            }
        }
        Ok(is_new)
    }

    /// Records a tag's digest. A new tag is skipped while the index is full.
    pub(super) fn tag(&mut self, (project, repository): Whose<'_>, tag: &Tag, digest: Digest) {
        let name = (repository.clone(), tag.clone());
        let is_known = self.0.get(&project).is_some_and(|rack| rack.tags.contains_key(&name));
        if !is_known && !self.has_room(&project, TAG_ENTRIES, false) {
            return;
        }
        let rack = self.0.entry(project).or_default();
        if rack.histories.get(&name) == Some(&TagHistory::Deleted) {
            rack.histories.remove(&name);
        }
        if let Some(before) = rack.tags.insert(name.clone(), digest) {
            rack.tagged.remove(before, name.clone());
        }
        rack.tagged.insert(digest, name, ());
    }

    /// The first `limit` tags of a repository that sort after a text.
    pub(super) fn tags(&self, (project, repository): Whose<'_>, after: &str, limit: usize) -> Vec<Tag> {
        let from = after.parse().ok().map(|tag| (repository.clone(), tag)).or_else(|| first_tag(repository));
        let (Some(rack), Some(from)) = (self.0.get(&project), from) else { return Vec::new() };
        let names = rack.tags.range(from..).map(|(name, _)| name).take_while(|(of, _)| of == repository);
        // A list of referrers has a tag that the upstream may lack.
        let is_list = |tag: &Tag| crate::signatures::is_list_tag(tag);
        let tags = names
            .filter(|name| {
                !is_list(&name.1)
                    && (rack.histories.get(name) != Some(&TagHistory::Deleted) || rack.keeps(rack.tags[*name]))
            })
            .map(|(_, tag)| tag);
        tags.skip_while(|tag| tag.as_str() <= after).take(limit).cloned().collect()
    }

    /// Returns a part's descriptor, if a manifest of this repository references it.
    pub(super) fn named(&self, (project, repository): Whose<'_>, digest: &Digest) -> Option<Named> {
        let rack = self.0.get(&project)?;
        let (by, size) = rack.named_by.of(*digest).find(|(by, _)| rack.is_in(repository, by))?;
        Some(Named { size: *size, by: *by })
    }

    /// Whether a manifest that this project fetched from its upstreams references a digest.
    pub(super) fn names(&self, project: &ScopeId, digest: &Digest) -> bool {
        self.0.get(project).is_some_and(|rack| rack.named_by.of(*digest).next().is_some())
    }

    /// Whether a project's cache has a digest.
    #[cfg(test)]
    pub(super) fn has(&self, project: &ScopeId, digest: &Digest) -> bool {
        self.0.get(project).is_some_and(|rack| rack.items.contains_key(digest))
    }

    /// Bytes of a project's cache.
    pub(super) fn bytes(&self, project: &ScopeId) -> u64 {
        self.0.get(project).map_or(0, |rack| rack.bytes)
    }

    /// Bytes of all caches. Content that two projects share counts twice.
    pub(super) fn all_bytes(&self) -> u64 {
        self.0.values().map(|rack| rack.bytes).sum()
    }

    /// The projects that have a cache.
    pub(super) fn projects(&self) -> Vec<ScopeId> {
        self.0.keys().copied().collect()
    }

    /// Selects the items to evict so that a project's cache has at most `most` bytes.
    pub(super) fn over(
        &self,
        project: &ScopeId,
        most: u64,
        is_pinned: impl Fn(&RepositoryName, &Tag) -> bool,
    ) -> Vec<Victim> {
        let Some(rack) = self.0.get(project) else { return Vec::new() };
        if rack.bytes <= most {
            return Vec::new();
        }
        let aim = most - most / AHEAD;
        let pinned = rack.pinned(is_pinned);
        let mut all: Vec<_> = rack.items.iter().filter(|(digest, _)| !pinned.contains(*digest)).collect();
        let score = rack.scores();
        all.sort_by_cached_key(|(digest, item)| score(digest, item));
        let (mut left, mut victims) = (rack.bytes, Vec::new());
        for (digest, item) in all {
            if left <= aim {
                break;
            }
            left -= item.size;
            let repositories = item.repositories.clone();
            victims.push(Victim { project: *project, digest: *digest, repositories });
        }
        victims
    }

    /// Removes an item that is no longer stored.
    pub(super) fn gone(&mut self, project: &ScopeId, digest: &Digest) {
        if let Some(rack) = self.0.get_mut(project) {
            rack.remove(digest);
            if rack.items.is_empty() && rack.in_use.is_empty() {
                self.0.remove(project);
            }
        }
    }

    /// Removes a project that is no longer a cache.
    pub(super) fn forget(&mut self, project: &ScopeId) {
        self.0.remove(project);
    }

    /// Returns the items whose leases expire before `until`.
    pub(super) fn lapsing(&self, until: Timestamp, most: usize) -> Vec<Lapsing> {
        let all = self.0.iter().flat_map(|(project, rack)| rack.items.iter().map(move |item| (project, item)));
        let lapsing = all.filter(|(_, (_, item))| item.kept < until).take(most);
        let lapsing = lapsing.map(|(project, (digest, item))| Lapsing {
            had_lease: item.kept > Timestamp(0),
            project: *project,
            digest: *digest,
            repositories: item.repositories.clone(),
        });
        lapsing.collect()
    }

    /// Records the end of an item's lease.
    pub(super) fn kept(&mut self, project: &ScopeId, digest: &Digest, until: Timestamp) {
        if let Some(item) = self.0.get_mut(project).and_then(|rack| rack.items.get_mut(digest)) {
            item.kept = until;
        }
    }
}

#[cfg(test)]
mod tests {

    use proptest::prelude::*;

    use super::*;

    const HUB: ScopeId = ScopeId([1; 32]);
    const DAY: u64 = 24 * 60 * 60 * 1000;

    fn blob(n: u32) -> Digest {
        Digest::sha256(&n.to_be_bytes())
    }

    fn hub() -> RepositoryName {
        "hub/library/app".parse().unwrap()
    }

    fn gone(index: &CacheIndex, most: u64) -> Vec<Digest> {
        let victims = index.over(&HUB, most, |_, tag| tag.as_str() == "pinned");
        victims.into_iter().map(|victim| victim.digest).collect()
    }

    #[test]
    fn what_was_wanted_long_ago_goes_first_and_what_is_wanted_often_later() {
        let mut index = CacheIndex::default();
        for (n, at, uses) in [(1, 1, 1), (2, 0, 16), (3, 2, 1), (4, 3, 1)] {
            (0..uses).for_each(|_| index.blob((HUB, &hub()), blob(n), 100, Timestamp(at * DAY)));
        }
        assert_eq!(gone(&index, 400), []);
        assert_eq!(gone(&index, 220), [blob(1), blob(3)], "the second was wanted sixteen times");
    }

    #[test]
    fn an_image_in_use_loses_no_layer_and_a_pinned_one_nothing() {
        let mut index = CacheIndex::default();
        let parts = [(blob(1), 100), (blob(2), 100)];
        index.manifest((HUB, &hub()), (blob(9), 10), &parts, None, Timestamp(0)).unwrap();
        parts.iter().for_each(|(part, size)| index.blob((HUB, &hub()), *part, *size, Timestamp(0)));
        index.blob((HUB, &hub()), blob(3), 100, Timestamp(DAY));
        // A client that has both layers already asks for the manifest alone.
        index.manifest((HUB, &hub()), (blob(9), 10), &parts, None, Timestamp(2 * DAY)).unwrap();
        assert_eq!(gone(&index, 225), [blob(3)]);
        index.blob((HUB, &hub()), blob(4), 100, Timestamp(9 * DAY));
        index.tag((HUB, &hub()), &"pinned".parse().unwrap(), blob(9));
        assert_eq!(gone(&index, 0), [blob(3), blob(4)]);
        assert_eq!(index.named((HUB, &hub()), &blob(2)), Some(Named { size: 100, by: blob(9) }));
        assert_eq!(index.named((HUB, &"hub/other/app".parse().unwrap()), &blob(2)), None, "another repository's word");
    }

    #[test]
    fn a_link_that_is_new_is_kept_for_longer_once() {
        let mut index = CacheIndex::default();
        index.blob((HUB, &hub()), blob(1), 1, Timestamp(1));
        assert_eq!(index.lapsing(Timestamp(5), 9).len(), 1);
        index.kept(&HUB, &blob(1), Timestamp(7));
        assert_eq!(index.lapsing(Timestamp(5), 9), []);
        index.blob((HUB, &"hub/other/app".parse().unwrap()), blob(1), 1, Timestamp(2));
        assert_eq!(index.lapsing(Timestamp(5), 9)[0].repositories.len(), 2);
    }

    #[test]
    fn the_parts_of_a_large_manifest_are_not_walked_at_every_pull() {
        let (mut index, parts) = (CacheIndex::default(), vec![(blob(1), 1); MANY_PARTS + 1]);
        index.blob((HUB, &hub()), blob(1), 1, Timestamp(0));
        for (now, used) in [(5, 5), (6, 5), (DAY, DAY)] {
            index.manifest((HUB, &hub()), (blob(9), 10), &parts, None, Timestamp(now)).unwrap();
            assert_eq!(index.0[&HUB].items[&blob(1)].used, Timestamp(used));
        }
    }

    #[test]
    fn tags_are_read_a_page_at_a_time() {
        let mut index = CacheIndex::default();
        ["a", "b", "c"].iter().for_each(|tag| index.tag((HUB, &hub()), &tag.parse().unwrap(), blob(1)));
        index.tag((HUB, &"hub/other/app".parse().unwrap()), &"d".parse().unwrap(), blob(1));
        for (after, page) in [("", "ab"), ("a", "bc"), ("b!", "c"), ("c", "")] {
            assert_eq!(index.tags((HUB, &hub()), after, 2).iter().map(Tag::as_str).collect::<String>(), page);
        }
    }

    proptest! {
        #[test]
        fn counts_are_right_whatever_happens_and_after_a_restart(
            steps in proptest::collection::vec((0u32..8, 0u32..8, any::<bool>()), 0..60), most in 0u64..600
        ) {
            let mut index = CacheIndex::default();
            for (n, (a, b, comes)) in steps.into_iter().enumerate() {
                if comes {
                    index.blob((HUB, &hub()), blob(a), 100, Timestamp(n as u64));
                    index.manifest((HUB, &hub()), (blob(a + 100), 10), &[(blob(a), 100), (blob(b), 100)], Some(blob(a + 1)), Timestamp(n as u64)).unwrap();
                    index.tag((HUB, &hub()), &format!("v{b}").parse().unwrap(), blob(a + 100));
                } else {
                    index.gone(&HUB, &blob(a));
                    index.gone(&HUB, &blob(b + 100));
                }
            }
            prop_assert_eq!(&CacheIndex::from_bytes(&index.to_bytes(), |_| None, |_, _, _| false), &index);
            for digest in gone(&index, most) {
                index.gone(&HUB, &digest);
            }
            prop_assert!(index.bytes(&HUB) <= most);
        }
    }
}
