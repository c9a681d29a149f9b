//! The names of all tags in memory, for searches by a part of a name. The first search reads them in key order.
//!
//! Commits only add names, so the index may list deleted tags, and callers look each match up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use base::cost::Mutex;
use protocol::{RepositoryName, Tag};

use super::MetaStore;
use super::failure::Failure;
use super::row_cache::{ChangedKeys, PullTable};
use super::tables::{self, View};
use crate::meta::MetaError;

/// Most bytes of names. A store with more has no index until the next start.
const MAX_BYTES: usize = 64 << 20;

/// Most changed tags between two searches. After more, the index is read again.
const MAX_CHANGED: usize = 16_384;

/// Keys of the table of tags; `None` if any may have changed.
type TagKeys = Option<Vec<Box<[u8]>>>;

#[derive(Debug, Default)]
pub(super) struct TagIndex {
    /// Only searches lock it.
    names: Mutex<TagNames>,
    /// The changes since the last search.
    changed: Mutex<TagKeys>,
}

#[derive(Debug, Default)]
struct TagNames {
    /// A line for each tag: its name in lower case and, if that differs, a space and its real name.
    lines: BTreeMap<RepositoryName, String>,
    bytes: usize,
    /// The size at which the index is read again, to drop deleted tags.
    reload_at: usize,
    is_too_large: bool,
}

impl TagNames {
    fn add(&mut self, key: &[u8]) -> Option<()> {
        let (repository, tag) = tables::text(key.get(size_of::<u64>()..)?)?.split_once('\0')?;
        let (lines, lower) = (self.lines.entry(repository.parse().ok()?).or_default(), tag.to_ascii_lowercase());
        let line = if lower == tag { lower } else { format!("{lower} {tag}") };
        lines.extend([&line, "\n"]);
        self.bytes += line.len() + 1;
        Some(())
    }

    fn read(view: &View) -> Result<Self, Failure> {
        let (tags, mut names) = (view.tags()?, Self::default());
        tags.scan(&[], None, |key, _| {
            names.add(key).ok_or_else(|| tags.damaged(key, "the tag can't be read"))?;
            Ok(names.bytes <= MAX_BYTES)
        })?;
        if names.bytes > MAX_BYTES {
            return Ok(Self { is_too_large: true, ..Self::default() });
        }
        names.lines.values_mut().for_each(String::shrink_to_fit);
        Ok(Self { reload_at: names.bytes + names.bytes / 4 + (64 << 10), ..names })
    }
}

impl TagIndex {
    /// The tags that a transaction changes. They are not copied while there is no index.
    pub(super) fn keys_among(&self, changed: &[(PullTable, ChangedKeys)]) -> TagKeys {
        self.changed.lock().as_ref()?;
        match changed.iter().find(|(table, _)| *table == PullTable::Tags) {
            Some((_, ChangedKeys::Some(keys))) => Some(keys.iter().cloned().collect()),
            Some((_, ChangedKeys::All)) | None => None,
        }
    }

    /// Records the changes of a commit, after it.
    pub(super) fn add(&self, keys: TagKeys) {
        let mut changed = self.changed.lock();
        match (&mut *changed, keys) {
            (Some(all), Some(keys)) if all.len() < MAX_CHANGED => all.extend(keys),
            _ => *changed = None,
        }
    }
}

impl MetaStore {
    /// Brings the index of tags up to date, which may block for a read of all tags. Returns whether there is one.
    pub fn refresh_tag_index(&self) -> Result<bool, MetaError> {
        let index = &self.shared.tag_index;
        let mut names = index.names.lock();
        if !names.is_too_large {
            let changed = index.changed.lock().replace(Vec::new()).filter(|_| names.bytes < names.reload_at);
            if changed.is_none_or(|keys| keys.iter().any(|key| names.add(key).is_none())) {
                *names =
                    self.shared.guarded(|| TagNames::read(&self.shared.view()?)).inspect_err(|_| index.add(None))?;
            }
        }
        Ok(!names.is_too_large)
    }

    /// The first repository after `after` that `is_searched` and has, or had, tags with this lower-case part. Returns up to
    /// `limit` of them.
    pub fn next_with_tag(
        &self,
        (part, limit): (&str, usize),
        after: Option<&RepositoryName>,
        is_searched: &dyn Fn(&RepositoryName) -> bool,
    ) -> Option<(RepositoryName, BTreeSet<Tag>)> {
        let names = self.shared.tag_index.names.lock();
        let mut rest = names.lines.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        let (name, lines) = rest.find(|(name, lines)| is_searched(name) && lines.contains(part))?;
        let (mut tags, mut lines) = (BTreeSet::new(), lines.as_str());
        while let Some(at) = lines.find(part).filter(|_| tags.len() < limit) {
            let Some(end) = lines[at..].find('\n').map(|end| at + end) else { break };
            tags.extend(lines[..end].rsplit([' ', '\n']).next().and_then(|tag| tag.parse().ok()));
            lines = &lines[end + 1..];
        }
        Some((name.clone(), tags))
    }
}
