//! The memory limit of the cache index. It is counted in entries: one for an item, for each repository that has it and
//! for each descriptor of a manifest, and two for a tag.
//!
//! A cache above its share is subject to eviction. Until then it accepts no large manifest, and up to a quarter more of
//! other entries.

use std::collections::BTreeSet;

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag};

use super::history::TagHistory;
use super::{AHEAD, CacheIndex, Item, Rack, Victim, Whose};

/// Most entries of one project.
pub(crate) const PROJECT_ENTRIES: usize = 400_000;
/// Most entries of all projects.
const NODE_ENTRIES: usize = 600_000;
/// A manifest with more descriptors is large. Runtimes reject an image with half as many layers.
pub(super) const MANY_PARTS: usize = 256;
/// A tag is in two indexes.
pub(super) const TAG_ENTRIES: usize = 2;

impl Item {
    const fn is_large(&self) -> bool {
        self.parts.len() > MANY_PARTS
    }
}

impl Rack {
    fn entries(&self) -> usize {
        self.items.len() + self.links + self.parts + TAG_ENTRIES * self.tags.len()
    }

    /// Returns the unpinned items in eviction order. Large manifests come first, so that a few of them can't displace
    /// images.
    fn by_expense(&self, pinned: &BTreeSet<Digest>) -> Vec<(&Digest, &Item)> {
        let mut all: Vec<_> = self.items.iter().filter(|(digest, _)| !pinned.contains(*digest)).collect();
        let score = self.scores();
        all.sort_by_cached_key(|(digest, item)| (!item.is_large(), score(digest, item)));
        all
    }
}

impl CacheIndex {
    /// The entries that a project may keep. If the node has too many, the largest projects are cut first.
    pub(crate) fn share(&self) -> usize {
        let mut sizes: Vec<usize> = self.0.values().map(Rack::entries).collect();
        sizes.sort_unstable();
        let mut left = NODE_ENTRIES;
        for (at, size) in sizes.iter().enumerate() {
            let even = left / (sizes.len() - at);
            if *size > even {
                return even.min(PROJECT_ENTRIES);
            }
            left -= size;
        }
        PROJECT_ENTRIES
    }

    /// Whether a project may add so many entries now.
    pub(super) fn has_room(&self, project: &ScopeId, entries: usize, is_large: bool) -> bool {
        let bound = |most: usize| if is_large { most } else { most + most / 4 };
        let own = self.0.get(project).map_or(0, Rack::entries);
        own <= bound(PROJECT_ENTRIES)
            && (self.0.values().map(Rack::entries).sum::<usize>() <= bound(NODE_ENTRIES)
                || own + entries <= self.share())
    }

    /// Whether [`CacheIndex::manifest`] would accept a manifest with this many descriptors. It always accepts one that it
    /// has.
    pub(crate) fn takes(&self, (project, repository): Whose<'_>, digest: &Digest, parts: usize) -> bool {
        let item = self.0.get(&project).and_then(|rack| rack.items.get(digest));
        let parts = if item.is_some_and(|item| !item.parts.is_empty()) { 0 } else { parts };
        let is_linked = item.is_some_and(|item| item.repositories.contains(repository));
        let entries = usize::from(item.is_none()) + usize::from(!is_linked) + parts;
        entries == 0 || self.has_room(&project, entries, parts > MANY_PARTS)
    }

    /// Whether a project has more entries than its share.
    pub(crate) fn is_crowded(&self, project: &ScopeId, share: usize) -> bool {
        self.0.get(project).is_some_and(|rack| rack.entries() > share)
    }

    /// Removes the tags whose manifests are not cached. A pull adds them again.
    pub(crate) fn forget_loose_tags(&mut self, project: &ScopeId) {
        let Some(Rack { tags, tagged, items, histories, answers, .. }) = self.0.get_mut(project) else { return };
        tags.retain(|name, digest| {
            let is_here = items.contains_key(digest) || matches!(histories.get(name), Some(TagHistory::Moved(_)));
            if !is_here {
                tagged.remove(*digest, name.clone());
                histories.remove(name);
                answers.confirmed.remove(name);
            }
            is_here
        });
    }

    /// Selects the items to evict so that a project is slightly below its share, once their tags are removed too.
    pub(crate) fn crowding(
        &self,
        project: &ScopeId,
        share: usize,
        is_pinned: impl Fn(&RepositoryName, &Tag) -> bool,
    ) -> Vec<Victim> {
        let Some(rack) = self.0.get(project) else { return Vec::new() };
        let (aim, mut left, mut victims) = (share - share / AHEAD as usize, rack.entries(), Vec::new());
        for (digest, item) in rack.by_expense(&rack.pinned(is_pinned)) {
            if left <= aim {
                break;
            }
            left -= 1 + item.repositories.len() + item.parts.len() + TAG_ENTRIES * rack.tagged.of(*digest).count();
            victims.push(Victim { project: *project, digest: *digest, repositories: item.repositories.clone() });
        }
        victims
    }

    /// Drops the descriptors of large manifests beyond each project's share, for a freshly loaded `Shelf` without
    /// indexes. Their bytes still count, and they are not served until they are added again. The keeper evicts any
    /// further excess.
    pub(super) fn shed(&mut self, is_pinned: impl Fn(&ScopeId, &RepositoryName, &Tag) -> bool) {
        let share = self.share();
        for (project, rack) in self.0.iter_mut().filter(|(_, rack)| rack.entries() > share) {
            let pinned = rack.pinned(|repository, tag| is_pinned(project, repository, tag));
            let large = rack.by_expense(&pinned).into_iter().take_while(|(_, item)| item.is_large());
            for digest in large.map(|(digest, _)| *digest).collect::<Vec<_>>() {
                if rack.entries() > share
                    && let Some(item) = rack.items.get_mut(&digest)
                {
                    rack.parts -= std::mem::take(&mut item.parts).len();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use std::collections::BTreeMap;

    use protocol::{ProjectName, Timestamp};

    use super::*;

    const HUB: ScopeId = ScopeId([1; 32]);

    fn blob(n: u32) -> Digest {
        Digest::sha256(&n.to_be_bytes())
    }

    fn app() -> RepositoryName {
        "hub/library/app".parse().unwrap()
    }

    /// Offers manifests that each name one layer `parts` times. Returns the number accepted.
    fn offer(index: &mut CacheIndex, project: ScopeId, manifests: std::ops::Range<u32>, parts: usize) -> usize {
        let parts = vec![(blob(0), 1); parts];
        let mut note = |n: &u32| index.manifest((project, &app()), (blob(*n), 9), &parts, None, Timestamp((*n).into()));
        manifests.filter(|n| note(n).is_ok()).count()
    }

    /// Evicts as the keeper does.
    fn evict(index: &mut CacheIndex) {
        let share = index.share();
        for project in index.projects() {
            if index.is_crowded(&project, share) {
                for victim in index.crowding(&project, share, |_, tag| tag.as_str() == "pinned") {
                    index.gone(&project, &victim.digest);
                }
            }
        }
    }

    #[test]
    fn large_manifests_wait_for_room_and_go_before_older_images() {
        let mut index = CacheIndex::default();
        assert_eq!(offer(&mut index, HUB, 1..2, 10), 1);
        assert_eq!(offer(&mut index, HUB, 100..200, 19_000), 22);
        assert_eq!(index.naming((HUB, &app()), &blob(0), 999).len(), 23, "all that were taken, and no others");
        assert_eq!(offer(&mut index, HUB, 100..101, 19_000), 1, "it is there already");
        assert_eq!(offer(&mut index, HUB, 2..3, 10), 1, "ordinary images still come");
        index.tag((HUB, &app()), &"pinned".parse().unwrap(), blob(101));
        evict(&mut index);
        assert!(index.0[&HUB].entries() <= PROJECT_ENTRIES);
        assert!([1, 2, 101].iter().all(|n| index.has(&HUB, &blob(*n))) && !index.has(&HUB, &blob(102)));
        assert_eq!(offer(&mut index, HUB, 200..201, 19_000), 1);
    }

    #[test]
    fn small_manifests_and_tags_have_a_bound_too() {
        let mut index = CacheIndex::default();
        index.tag((HUB, &app()), &"loose".parse().unwrap(), blob(0));
        assert!(offer(&mut index, HUB, 1..2500, MANY_PARTS) < 2000);
        index.tag((HUB, &app()), &"late".parse().unwrap(), blob(1));
        assert_eq!(index.0[&HUB].tags.len(), 1);
        index.forget_loose_tags(&HUB);
        assert_eq!((index.0[&HUB].tags.len(), index.tag_of((HUB, &app()), &blob(0))), (0, None));
    }

    #[test]
    fn projects_that_fill_the_node_stop_no_other_and_evict_nothing_of_it() {
        let (mut index, modest) = (CacheIndex::default(), ScopeId([9; 32]));
        for project in 1..4 {
            offer(&mut index, ScopeId([project; 32]), 1..40, 19_000);
        }
        assert_eq!(offer(&mut index, modest, 1..4, 19_000), 3);
        evict(&mut index);
        assert!(index.0.values().map(Rack::entries).sum::<usize>() <= NODE_ENTRIES);
        assert_eq!(index.0[&modest].items.len(), 3);
    }

    #[test]
    fn a_file_of_version_0_2_with_too_many_descriptors_is_read_within_the_bound() {
        // The fields of an item and of a rack, as that version wrote them.
        let (at, parts) = (Timestamp(1), vec![(blob(0), 1_u64); 19_000]);
        let item = (9_u64, at, 1_u32, at, BTreeSet::from([app()]), at, &parts, None::<Digest>);
        let items: BTreeMap<_, _> = (1..=30).map(|n| (blob(n), item.clone())).collect();
        let first = *items.keys().next().unwrap();
        let tags = BTreeMap::from([((app(), "pinned".parse::<Tag>().unwrap()), first)]);
        let file = (BTreeMap::<ProjectName, ()>::new(), BTreeMap::from([(HUB, (items, tags))]));
        let index = CacheIndex::from_bytes(&postcard::to_stdvec(&file).unwrap(), |_| None, |_, _, _| true);
        let naming = index.naming((HUB, &app()), &blob(0), 999);
        assert_eq!((naming.len(), index.0[&HUB].parts, index.bytes(&HUB)), (21, 21 * 19_000, 30 * 9));
        assert!(naming.contains(&first));
    }
}
