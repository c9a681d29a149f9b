//! The earlier versions of cached tags. A site falls back to them until the newest version is whole, so they are
//! evicted late. The registry decides when one is no longer needed.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::ScopeId;
use protocol::selection::attachment_subject;
use protocol::{Digest, RepositoryName, Tag};
use serde::{Deserialize, Serialize};

use super::{CacheIndex, FOR_USE, Item, Rack, Whose};

/// Most earlier versions of one tag.
const MAX_EARLIER: usize = 16;

/// An earlier version counts as used this much later than its tag. So it outlasts images in use, but not for ever.
const HEAD_START: u64 = 90 * FOR_USE;

/// The history of one tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum TagHistory {
    /// The tag named these cached manifests before, newest first.
    Moved(Vec<Digest>),
    /// The upstream last reported that it has no such tag.
    Deleted,
}

/// The tag histories of one cache.
pub(super) type TagHistories = BTreeMap<(RepositoryName, Tag), TagHistory>;

impl Rack {
    pub(super) fn earlier(&self, name: &(RepositoryName, Tag)) -> &[Digest] {
        match self.histories.get(name) {
            Some(TagHistory::Moved(earlier)) => earlier,
            Some(TagHistory::Deleted) | None => &[],
        }
    }

    /// The eviction score of each item. The lowest is evicted first.
    pub(super) fn scores(&self) -> impl Fn(&Digest, &Item) -> u64 + use<> {
        let mut raised = BTreeMap::<Digest, u64>::new();
        for name in self.histories.keys() {
            let versions = self.earlier(name).iter().chain(self.tags.get(name));
            let used = versions.filter_map(|digest| self.items.get(digest)).map(Item::worth).max().unwrap_or(0);
            for part in self.with_parts(self.earlier(name).to_vec()) {
                let score = raised.entry(part).or_default();
                *score = used.saturating_add(HEAD_START).max(*score);
            }
        }
        move |digest, item| item.worth().max(raised.get(digest).copied().unwrap_or(0))
    }

    /// Returns these manifests and all their parts.
    pub(super) fn with_parts(&self, mut waiting: Vec<Digest>) -> BTreeSet<Digest> {
        let mut found = BTreeSet::new();
        while let Some(digest) = waiting.pop() {
            if found.insert(digest)
                && let Some(item) = self.items.get(&digest)
            {
                waiting.extend(item.parts.iter().map(|(part, _)| *part));
            }
        }
        found
    }
}

impl CacheIndex {
    /// Adds the versions that a tag is leaving to its history, and returns whether that grew. `recorded` is the version
    /// that the records name: the index may have lost it in a crash.
    pub(crate) fn move_tag(
        &mut self,
        (project, repository): Whose<'_>,
        tag: &Tag,
        recorded: Option<Digest>,
        digest: Digest,
    ) -> bool {
        let name = (repository.clone(), tag.clone());
        let Some(rack) = self.0.get_mut(&project) else { return false };
        if rack.histories.get(&name) == Some(&TagHistory::Deleted) || attachment_subject(tag.as_str()).is_some() {
            return false;
        }
        let (before, mut seen) = (rack.earlier(&name), BTreeSet::from([digest]));
        let all = recorded.iter().chain(rack.tags.get(&name)).chain(before).copied();
        let mut earlier: Vec<_> = all.filter(|it| rack.items.contains_key(it) && seen.insert(*it)).collect();
        if earlier.len() > MAX_EARLIER {
            // The oldest is the one that was whole at the last review.
            earlier.drain(MAX_EARLIER - 1..earlier.len() - 1);
        }
        let has_grown = earlier.iter().any(|digest| !before.contains(digest));
        if earlier.is_empty() {
            rack.histories.remove(&name);
        } else {
            rack.histories.insert(name, TagHistory::Moved(earlier));
        }
        has_grown
    }

    /// Records that the upstream has deleted a tag, or has no such signature for a cached manifest.
    pub(crate) fn tag_deleted(&mut self, (project, repository): Whose<'_>, tag: &Tag) {
        let name = (repository.clone(), tag.clone());
        if let Some(rack) = self.0.get_mut(&project).filter(|rack| {
            rack.tags.contains_key(&name)
                || crate::signatures::subject_of(tag).is_some_and(|it| rack.is_in(repository, &it))
        }) {
            rack.histories.insert(name, TagHistory::Deleted);
        }
    }

    pub(crate) fn is_tag_deleted(&self, (project, repository): Whose<'_>, tag: &Tag) -> bool {
        let history = self.0.get(&project).and_then(|rack| rack.histories.get(&(repository.clone(), tag.clone())));
        history == Some(&TagHistory::Deleted)
    }

    /// The versions of a tag, newest first; none if it was deleted.
    pub(crate) fn versions(&self, whose: Whose<'_>, tag: &Tag) -> Vec<Digest> {
        let Some(rack) = self.0.get(&whose.0).filter(|_| !self.is_tag_deleted(whose, tag)) else { return Vec::new() };
        let name = (whose.1.clone(), tag.clone());
        rack.tags.get(&name).into_iter().chain(rack.earlier(&name)).copied().collect()
    }

    pub(crate) fn moved_tags(&self) -> Vec<(ScopeId, RepositoryName, Tag)> {
        let all = self.0.iter().flat_map(|(project, rack)| rack.histories.iter().map(move |tag| (project, tag)));
        let moved = all.filter(|(_, (_, history))| matches!(history, TagHistory::Moved(_)));
        moved.map(|(project, ((repository, tag), _))| (*project, repository.clone(), tag.clone())).collect()
    }

    /// Forgets the versions before `oldest`; `None`: all earlier ones. Returns whether there were any.
    pub(crate) fn forget_versions(
        &mut self,
        (project, repository): Whose<'_>,
        tag: &Tag,
        oldest: Option<Digest>,
    ) -> bool {
        let name = (repository.clone(), tag.clone());
        let Some(histories) = self.0.get_mut(&project).map(|rack| &mut rack.histories) else { return false };
        let Some(TagHistory::Moved(earlier)) = histories.get_mut(&name) else { return false };
        match earlier.iter().position(|digest| Some(*digest) == oldest) {
            Some(at) => earlier.drain(at + 1..).next().is_some(),
            None => histories.remove(&name).is_some(),
        }
    }
}

#[cfg(test)]
mod tests {

    use protocol::Timestamp;

    use super::*;

    const HUB: ScopeId = ScopeId([1; 32]);

    #[test]
    fn an_earlier_version_is_evicted_last_until_it_is_forgotten_or_its_tag_deleted() {
        let (app, tag): (RepositoryName, Tag) = ("hub/app".parse().unwrap(), "latest".parse().unwrap());
        let ([old, new, layer, other], whose) = ([1, 2, 3, 4].map(|n| Digest::sha256(&[n])), (HUB, &app));
        let mut index = CacheIndex::default();
        index.blob(whose, layer, 100, Timestamp(0));
        index.manifest(whose, (old, 1), &[(layer, 100)], None, Timestamp(1)).unwrap();
        index.tag(whose, &tag, old);
        assert!(index.move_tag(whose, &tag, None, new) && !index.move_tag(whose, &tag, Some(old), new));
        index.tag(whose, &tag, new);
        index.blob(whose, other, 100, Timestamp(30 * FOR_USE));
        let mut index = CacheIndex::from_bytes(&index.to_bytes(), |_| None, |_, _, _| false);
        let evicted = |index: &CacheIndex| index.over(&HUB, 150, |_, _| false)[0].digest;
        assert_eq!((index.versions(whose, &tag), evicted(&index)), (vec![new, old], other));
        assert_eq!(index.over(&HUB, 0, |_, _| true).len(), 1, "a pin covers it");

        let mut deleted = index.clone();
        deleted.tag_deleted(whose, &tag);
        assert_eq!((deleted.versions(whose, &tag), evicted(&deleted)), (vec![], layer));
        assert!(!deleted.move_tag(whose, &tag, Some(old), other));
        deleted.tag(whose, &tag, other);
        assert_eq!(deleted.versions(whose, &tag), [other]);

        assert!(!index.forget_versions(whose, &tag, Some(old)) && index.forget_versions(whose, &tag, None));
        assert_eq!((index.versions(whose, &tag), evicted(&index)), (vec![new], layer));
    }
}
