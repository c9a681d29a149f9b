//! Walks over listings of any length.
//!
//! A read runs on the calling thread. A [`Pager`] yields before each page, so a long walk lets pulls through and can be
//! cancelled. Each page has its own transaction: a walk may miss a row that is added meanwhile, and repeats none.

use std::fmt;

use base::workers::yield_now;
use protocol::record::{HybridTime, RecordId, RecordKind, ScopeId, StoredRecord};
use protocol::{Digest, ProjectName, RepositoryName, Tag};

use super::holds::ManifestHold;
use super::{BlobRow, Listing, ManifestLocation, MetaError, MetaStore, Page, RecordAt, Topic, TopicEntry};

/// Rows in one page.
pub(super) const PAGE: usize = 256;

type ReadPage<'a, T> = dyn FnMut(Option<&T>, usize) -> Result<Listing<T>, MetaError> + Send + Sync + 'a;

/// A walk over a sorted listing, by pages or by items.
pub struct Pager<'a, T> {
    read: Box<ReadPage<'a, T>>,
    /// The last item that was read.
    cursor: Option<T>,
    more: bool,
    buffered: std::vec::IntoIter<T>,
}

impl<'a, T: Clone + 'a> Pager<'a, T> {
    /// `read` gets the last item of the previous page, and the size of a page. An empty page ends the walk.
    pub fn new(read: impl FnMut(Option<&T>, usize) -> Result<Listing<T>, MetaError> + Send + Sync + 'a) -> Self {
        Self { read: Box::new(read), cursor: None, more: true, buffered: Vec::new().into_iter() }
    }

    /// Ends the walk at the first item that does not match.
    #[must_use]
    pub fn take_while(mut self, matches: impl Fn(&T) -> bool + Send + Sync + 'a) -> Self {
        let mut read = self.read;
        self.read = Box::new(move |last, limit| {
            let mut page = read(last, limit)?;
            if let Some(end) = page.items.iter().position(|item| !matches(item)) {
                page.items.truncate(end);
                page.more = false;
            }
            Ok(page)
        });
        self
    }

    /// The next item.
    pub async fn next(&mut self) -> Result<Option<T>, MetaError> {
        if self.buffered.len() == 0 && self.more {
            yield_now().await;
            let Listing { items, more } = (self.read)(self.cursor.as_ref(), PAGE)?;
            (self.cursor, self.more) = (items.last().cloned(), more && !items.is_empty());
            self.buffered = items.into_iter();
        }
        Ok(self.buffered.next())
    }

    /// The next page, which is not empty.
    pub async fn next_page(&mut self) -> Result<Option<Vec<T>>, MetaError> {
        Ok(self.next().await?.map(|first| std::iter::once(first).chain(&mut self.buffered).collect()))
    }

    /// The remaining items, at most `limit`.
    pub async fn collect(mut self, limit: usize) -> Result<Vec<T>, MetaError> {
        let mut items = Vec::new();
        while items.len() < limit
            && let Some(item) = self.next().await?
        {
            items.push(item);
        }
        Ok(items)
    }
}

impl<T> fmt::Debug for Pager<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pager").field("more", &self.more).finish_non_exhaustive()
    }
}

impl Page {
    /// The page after a name.
    pub fn after(last: Option<&impl ToString>, limit: usize) -> Self {
        Self { after: last.map(ToString::to_string), limit }
    }
}

impl<T> Listing<T> {
    /// The result of a read that does not say whether more follow: they may, if it has reached its limit.
    #[must_use]
    pub fn up_to(limit: usize, items: Vec<T>) -> Self {
        Self { more: items.len() >= limit, items }
    }
}

impl MetaStore {
    /// The repositories of one project or of all, by name.
    pub fn walk_repositories(&self, project: Option<&ProjectName>) -> Pager<'_, RepositoryName> {
        let start = project.map(|project| format!("{project}/"));
        let prefix = start.clone().unwrap_or_default();
        Pager::new(move |last: Option<&RepositoryName>, limit| {
            self.repositories(Page { after: last.map(ToString::to_string).or_else(|| start.clone()), limit })
        })
        .take_while(move |name| name.as_str().starts_with(&prefix))
    }

    /// The manifests of a repository, by digest.
    pub fn walk_manifests<'a>(&'a self, name: &'a RepositoryName, location: ManifestLocation) -> Pager<'a, Digest> {
        Pager::new(move |last, limit| self.manifests_in(name, location, last.copied(), limit))
    }

    /// The tags of a repository, by name.
    pub fn walk_tags<'a>(&'a self, name: &'a RepositoryName) -> Pager<'a, Tag> {
        let none = || Listing { items: Vec::new(), more: false };
        Pager::new(move |last, limit| Ok(self.tags(name, Page::after(last, limit))?.unwrap_or_else(none)))
    }

    /// All records, or those that follow `start` in its scope.
    pub fn walk_records(&self, start: Option<RecordAt>) -> Pager<'_, StoredRecord> {
        Pager::new(move |last, limit| self.records(last.map(RecordAt::of).or(start), limit))
            .take_while(move |stored| start.is_none_or(|start| start.scope == stored.record.scope()))
    }

    /// The records of a scope, oldest first.
    pub fn walk_scope(&self, scope: ScopeId) -> Pager<'_, StoredRecord> {
        self.walk_records(Some(RecordAt { scope, time: HybridTime(0), id: RecordId::NONE }))
    }

    /// The topics of a kind that follow `start`.
    pub fn walk_topics(&self, kind: RecordKind, start: Option<Topic>) -> Pager<'_, Topic> {
        Pager::new(move |last, limit| {
            Ok(Listing::up_to(limit, self.topics_of_kind(kind, last.or(start.as_ref()), limit)?))
        })
    }

    /// The entries of governed state, in the order of their last changes.
    pub fn walk_entries(&self) -> Pager<'_, TopicEntry> {
        Pager::<TopicEntry>::new(|last, limit| {
            Ok(Listing::up_to(limit, self.entries(last.map_or(0, |it| it.at), limit)?))
        })
    }

    /// The delete holds, as [`MetaStore::holds`] lists them.
    pub fn walk_holds(&self) -> Pager<'_, (ManifestHold, bool)> {
        Pager::<(ManifestHold, _)>::new(|last, limit| {
            Ok(Listing::up_to(limit, self.holds(last.map(|it| it.0.clone()), limit)?))
        })
    }

    /// The stored blobs, by digest.
    pub fn walk_blobs(&self) -> Pager<'_, (Digest, BlobRow)> {
        Pager::<(Digest, _)>::new(|last, limit| self.all_held(last.map(|it| it.0), limit))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::meta::contract::act;
    use crate::meta::redb::Fill;

    fn numbers(count: usize, reads: &AtomicUsize) -> Pager<'_, usize> {
        Pager::new(move |last, limit| {
            reads.fetch_add(1, Ordering::SeqCst);
            Ok(Listing::up_to(limit, (last.map_or(0, |last| last + 1)..count).take(limit).collect()))
        })
    }

    #[tokio::test]
    async fn walk_returns_each_item_once_and_reads_nothing_past_its_end() {
        let sizes = [0, 1, PAGE - 1, PAGE, PAGE + 1, 3 * PAGE];
        for (count, end) in sizes.into_iter().flat_map(|count| sizes.map(|end| (count, end))) {
            let reads = AtomicUsize::new(0);
            let found = numbers(count, &reads).take_while(|it| *it < end).collect(usize::MAX).await.unwrap();
            assert_eq!(found, Vec::from_iter(0..count.min(end)));
            assert_eq!(reads.into_inner(), found.len() / PAGE + 1);
        }
    }

    #[tokio::test]
    async fn long_walk_releases_its_thread_between_pages() {
        let (meta, mut reads_between) = (MetaStore::in_memory(), 0);
        let fill = Fill { projects: 3, repositories: PAGE as u32 + 1, artifacts: 1 };
        meta.fill(fill, &act(1)).await.unwrap();
        let project = Fill::project(1).unwrap();
        assert_eq!(meta.walk_repositories(Some(&project)).collect(usize::MAX).await.unwrap().len(), PAGE + 1);
        let pulls = async {
            while meta.scope(&project).unwrap().is_some() {
                reads_between += 1;
                yield_now().await;
            }
        };
        tokio::select! {
            biased;
            all = meta.walk_repositories(None).collect(usize::MAX) => assert_eq!(all.unwrap().len(), 3 * PAGE + 3),
            () = pulls => panic!("the project is gone"),
        }
        assert_eq!(reads_between, 4);
    }
}
