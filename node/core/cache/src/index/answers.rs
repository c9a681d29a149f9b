//! The index's memory of upstreams' answers, and of the images that came from files.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};

use super::history::TagHistory;
use super::{CacheIndex, Rack, Whose};
use crate::Checked;
use crate::signatures::subject_of;

/// The most tags in the lists of one project.
const MAX_LISTED: usize = 50_000;

/// Stored apart from the rest, where 0.4.0 does not look.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answers {
    /// The time at which an upstream last confirmed each tag.
    pub(super) confirmed: BTreeMap<(RepositoryName, Tag), Timestamp>,
    /// The last tag list of cached repositories.
    pub(super) lists: BTreeMap<RepositoryName, Vec<Tag>>,
    /// The manifests that came from a file. The site may have no other way to get them.
    pub(super) filled: BTreeSet<Digest>,
}

impl Rack {
    /// Whether a manifest, or an index that names it, is in use or came from a file.
    pub(super) fn keeps(&self, digest: Digest) -> bool {
        let mut images = self.named_by.of(digest).map(|(index, _)| *index).chain([digest]);
        images.any(|it| self.in_use.contains(&it) || self.answers.filled.contains(&it))
    }
}

impl CacheIndex {
    /// Records an upstream's answer for a tag.
    pub(crate) fn answer(&mut self, whose: Whose<'_>, tag: &Tag, Checked { digest, at }: Checked) {
        self.tag(whose, tag, digest);
        let name = (whose.1.clone(), tag.clone());
        if let Some(rack) = self.0.get_mut(&whose.0).filter(|rack| rack.tags.contains_key(&name)) {
            rack.answers.confirmed.insert(name, at);
        }
    }

    pub(crate) fn last_answer(&self, (project, repository): Whose<'_>, tag: &Tag) -> Option<Checked> {
        let (rack, name) = (self.0.get(&project)?, (repository.clone(), tag.clone()));
        Some(Checked {
            digest: *rack.tags.get(&name)?,
            at: rack.answers.confirmed.get(&name).copied().unwrap_or_default(),
        })
    }

    /// Whether a tag is kept. A signature is kept only once its image is deleted too, so that a vendor can withdraw it.
    pub(crate) fn keeps_tag(
        &self,
        (project, repository): Whose<'_>,
        tag: &Tag,
        is_pinned: impl Fn(&RepositoryName, &Tag) -> bool,
    ) -> bool {
        let (Some(rack), name) = (self.0.get(&project), (repository.clone(), tag.clone())) else { return false };
        let is_kept = |name: &(RepositoryName, Tag)| {
            is_pinned(&name.0, &name.1) || rack.tags.get(name).is_some_and(|it| rack.keeps(*it))
        };
        let Some(subject) = subject_of(tag) else { return rack.tags.contains_key(&name) && is_kept(&name) };
        let mut images = rack.named_by.of(subject).map(|(index, _)| *index).chain([subject]);
        let is_orphan = |(name, ()): (&(RepositoryName, Tag), &())| {
            rack.histories.get(name) == Some(&TagHistory::Deleted) && is_kept(name)
        };
        rack.tags.contains_key(&name)
            && images.any(|it| rack.answers.filled.contains(&it) || rack.tagged.of(it).any(is_orphan))
    }

    /// The tags of images that their upstream has deleted.
    pub(crate) fn deleted_tags(&self) -> Vec<(RepositoryName, Tag)> {
        let all = self.0.values().flat_map(|rack| &rack.histories);
        all.filter(|(name, history)| **history == TagHistory::Deleted && subject_of(&name.1).is_none())
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Replaces the part of a tag list that follows `after`: up to the last of `page` if there are `more`.
    pub(crate) fn set_list(&mut self, (project, repository): Whose<'_>, after: &str, page: &[Tag], more: bool) {
        let lists = &mut self.0.entry(project).or_default().answers.lists;
        let mut tags = lists.remove(repository).unwrap_or_default();
        tags.retain(|tag| tag.as_str() <= after || more && page.last().is_none_or(|last| tag > last));
        tags.extend_from_slice(page);
        tags.sort();
        if !tags.is_empty() && lists.values().map(Vec::len).sum::<usize>() + tags.len() <= MAX_LISTED {
            lists.insert(repository.clone(), tags);
        }
    }

    pub(crate) fn list(&self, (project, repository): Whose<'_>) -> &[Tag] {
        self.0.get(&project).and_then(|rack| rack.answers.lists.get(repository)).map_or(&[], Vec::as_slice)
    }

    /// Keeps a manifest from a file, in place of its parts, and of those `replaced` ones that have no tag left.
    pub(crate) fn set_filled(&mut self, project: &ScopeId, digest: Digest, replaced: &[Digest]) {
        let Some(rack) = self.0.get_mut(project) else { return };
        let parts = rack.items.get(&digest).into_iter().flat_map(|item| &item.parts).map(|(part, _)| part);
        for covered in parts.chain(replaced).filter(|it| rack.tagged.of(**it).next().is_none()) {
            rack.answers.filled.remove(covered);
        }
        rack.answers.filled.insert(digest);
    }

    pub(crate) fn is_filled(&self, project: &ScopeId, digest: &Digest) -> bool {
        self.0.get(project).is_some_and(|rack| rack.answers.filled.contains(digest))
    }

    /// See [`crate::ProxyCache::first_filled`].
    pub(crate) fn first_filled(&self) -> Vec<(RepositoryName, Digest)> {
        let first = |rack: &Rack| {
            rack.answers.filled.iter().find_map(|it| Some((rack.items.get(it)?.repositories.first()?.clone(), *it)))
        };
        self.0.values().filter_map(first).collect()
    }

    /// The part of the index that came from files, without the figures that pulls change.
    pub(crate) fn filled_part(&self) -> Self {
        let part = |rack: &Rack| {
            let (digests, mut part) =
                (rack.with_signatures(rack.answers.filled.iter().copied().collect()), Rack::default());
            for (digest, item) in digests.iter().filter_map(|it| rack.items.get_key_value(it)) {
                part.items
                    .insert(*digest, super::Item { used: item.since, uses: 1, kept: Timestamp(0), ..item.clone() });
                part.tags.extend(rack.tagged.of(*digest).map(|(name, ())| (name.clone(), *digest)));
            }
            let unsigned =
                rack.histories.iter().filter(|(name, _)| subject_of(&name.1).is_some_and(|it| digests.contains(&it)));
            part.histories.extend(unsigned.map(|(name, history)| (name.clone(), history.clone())));
            part.answers.filled.clone_from(&rack.answers.filled);
            part
        };
        Self(
            self.0
                .iter()
                .filter(|(_, rack)| !rack.answers.filled.is_empty())
                .map(|(project, rack)| (*project, part(rack)))
                .collect(),
        )
    }

    /// Encodes the index with all that it lacks of a [`CacheIndex::filled_part`].
    pub(crate) fn merged_bytes(mut self, filled: Self) -> Vec<u8> {
        for (project, mut part) in filled.0 {
            let rack = self.0.entry(project).or_default();
            part.tags.retain(|name, digest| !rack.tags.contains_key(name) || !rack.items.contains_key(digest));
            part.histories.retain(|name, _| !rack.tags.contains_key(name));
            part.items.retain(|digest, _| !rack.items.contains_key(digest));
            for (name, digest) in part.tags {
                rack.histories.remove(&name);
                rack.answers.confirmed.extend(part.items.get(&digest).map(|item| (name.clone(), item.since)));
                rack.tags.insert(name, digest);
            }
            rack.histories.extend(part.histories);
            rack.items.extend(part.items);
            rack.answers.filled.extend(part.answers.filled);
        }
        self.to_bytes()
    }

    /// The time at which a digest was cached.
    pub(crate) fn cached_at(&self, project: &ScopeId, digest: &Digest) -> Option<Timestamp> {
        Some(self.0.get(project)?.items.get(digest)?.since)
    }

    /// The manifests of a repository, with their parts.
    pub(crate) fn manifests(&self, (project, repository): Whose<'_>) -> Vec<(Digest, Vec<Digest>)> {
        let Some(rack) = self.0.get(&project) else { return Vec::new() };
        let items =
            rack.by_repository.get(repository).into_iter().flatten().filter_map(|it| rack.items.get_key_value(it));
        items
            .filter(|(_, item)| !item.parts.is_empty())
            .map(|(it, item)| (*it, item.parts.iter().map(|(part, _)| *part).collect()))
            .collect()
    }

    /// The tags of a manifest, with the times of their last answers.
    pub(crate) fn answers_for(&self, whose: Whose<'_>, digest: &Digest) -> Vec<(Tag, Timestamp)> {
        let tags = self.0.get(&whose.0).into_iter().flat_map(|rack| rack.tags_of(whose.1, digest));
        tags.filter_map(|tag| Some((tag.clone(), self.last_answer(whose, tag)?.at))).collect()
    }
}
