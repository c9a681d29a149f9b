//! Manifest pull counts, accumulated in memory and written in batches, so a pull never waits for a write.
//!
//! State: the unwritten counts, of which a crash loses a few seconds. If too many distinct manifests are pulled between
//! two batches, the excess counts are dropped and their number is logged.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use base::FastMap;
use base::cost::Mutex;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use storage::meta::{ManifestPulls, MetaError, MetaStore};

use crate::Registry;

/// Most distinct entries between two batches: a few megabytes.
const MAX_COUNTED: usize = 16_384;

/// Most entries in one intent: a push waits about 10 ms behind it.
const BATCH: usize = 2048;

type Key = (RepositoryName, Digest, Option<Tag>);

/// The number of pulls by one reference, and the time of the last.
pub(super) type Counted = (Key, (u64, Timestamp));

/// The pulls since the last batch.
#[derive(Debug, Default)]
pub(super) struct PullLog {
    counted: Mutex<FastMap<Key, (u64, Timestamp)>>,
    dropped: AtomicU64,
}

impl PullLog {
    /// Counts a pull of `digest` by a reference.
    pub(super) fn count(&self, repository: &RepositoryName, digest: Digest, by: &Reference, at: Timestamp) {
        self.note(repository, digest, by, 1, at);
    }

    /// Adds pulls, and renews the time of the last one even if `count` is zero.
    pub(super) fn note(&self, repository: &RepositoryName, digest: Digest, by: &Reference, count: u64, at: Timestamp) {
        let tag = match by {
            Reference::Tag(tag) => Some(tag.clone()),
            Reference::Digest(_) => None,
        };
        self.add((repository.clone(), digest, tag), count, at);
    }

    /// Removes and returns all counts.
    pub(super) fn take(&self) -> Vec<Counted> {
        let dropped = self.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            tracing::warn!(dropped, "some pulls were not counted: too many different manifests were pulled at once");
        }
        let counted = std::mem::take(&mut *self.counted.lock());
        counted.into_iter().collect()
    }

    pub(super) fn add(&self, key: Key, count: u64, at: Timestamp) {
        let mut counted = self.counted.lock();
        if counted.len() >= MAX_COUNTED && !counted.contains_key(&key) {
            self.dropped.fetch_add(count, Ordering::Relaxed);
            return;
        }
        let (sum, last) = counted.entry(key).or_insert((0, at));
        *sum = sum.saturating_add(count);
        *last = at.max(*last);
    }

    /// The number of pulls dropped since the last batch because the log was full.
    #[cfg(test)]
    fn dropped(&self) -> u64 {
        self.dropped.load(Ordering::Relaxed)
    }

    /// Writes the counts and returns their repositories. Counts that could not be written are put back.
    ///
    /// # Errors
    /// [`MetaError`] of the first batch that failed.
    pub(super) async fn flush(&self, meta: &MetaStore) -> Result<BTreeSet<RepositoryName>, MetaError> {
        let pulled =
            |((repository, digest, tag), (count, last))| ManifestPulls { repository, digest, tag, count, last };
        let mut waiting: Vec<ManifestPulls> = self.take().into_iter().map(pulled).collect();
        // In the order of the rows, so that each page is written once.
        waiting.sort_unstable_by(|a, b| (&a.repository, &a.digest).cmp(&(&b.repository, &b.digest)));
        let repositories = waiting.iter().map(|pulls| pulls.repository.clone()).collect();
        while !waiting.is_empty() {
            let batch = waiting.split_off(waiting.len().saturating_sub(BATCH));
            if let Err(error) = meta.record_pulls(batch.clone()).await {
                for ManifestPulls { repository, digest, tag, count, last } in waiting.into_iter().chain(batch) {
                    self.add((repository, digest, tag), count, last);
                }
                return Err(error);
            }
        }
        Ok(repositories)
    }
}

impl Registry {
    /// Stores the pulls counted since the last call, and returns their repositories. Counts that were not stored are
    /// retried by the next call.
    pub async fn flush_pull_counts(&self) -> Result<BTreeSet<RepositoryName>, MetaError> {
        self.pulls.flush(self.store.meta()).await
    }
}

#[cfg(test)]
mod tests {

    use storage::meta::{AuditContext, MetaStore, PublishManifest, PublishOutcome, StoredProject};

    use super::*;

    fn repository() -> RepositoryName {
        "p/a".parse().unwrap()
    }

    async fn with_manifest() -> (MetaStore, Digest) {
        let (meta, at) = (MetaStore::in_memory(), Timestamp(1));
        let act = AuditContext { actor: "tester".into(), at, request: "r".into(), via: Default::default() };
        let project = StoredProject { name: repository().project(), public: true, sparse: false, created: at };
        meta.create_project(project, act.clone()).await.unwrap();
        let body = br#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}"#;
        let (digest, parsed) = (Digest::sha256(body), protocol::Manifest::parse(body, None).unwrap());
        let publish = PublishManifest::of(&repository(), digest, &parsed, body[..].into(), at, act);
        let publish = PublishManifest { tags: vec!["t".parse().unwrap()], ..publish };
        assert_eq!(meta.publish_manifest(publish).await.unwrap(), PublishOutcome::Done { created: true });
        (meta, digest)
    }

    #[tokio::test]
    async fn pulls_are_noted_together_and_once() {
        let ((meta, digest), log) = (with_manifest().await, PullLog::default());
        for at in [5, 9, 7] {
            log.count(&repository(), digest, &Reference::Tag("t".parse().unwrap()), Timestamp(at));
        }
        log.count(&repository(), digest, &Reference::Digest(digest), Timestamp(8));
        for _ in 0..2 {
            log.flush(&meta).await.unwrap();
            let view = meta.repository(&repository()).unwrap().unwrap();
            assert_eq!((view.pulls, view.last_pull), (4, Some(Timestamp(9))));
        }
    }

    #[tokio::test]
    async fn what_is_not_there_any_more_is_left_out_and_memory_is_bounded() {
        let ((meta, digest), log) = (with_manifest().await, PullLog::default());
        let by = Reference::Digest(digest);
        for n in 0..MAX_COUNTED + 7 {
            log.count(&repository(), Digest::sha256(&n.to_be_bytes()), &by, Timestamp(5));
        }
        log.count(&repository(), Digest::sha256(&0_usize.to_be_bytes()), &by, Timestamp(5));
        assert_eq!(log.dropped(), 7, "what is counted already has its room");
        log.flush(&meta).await.unwrap();
        assert_eq!(meta.repository(&repository()).unwrap().unwrap().pulls, 0);
        log.count(&repository(), digest, &by, Timestamp(6));
        log.flush(&meta).await.unwrap();
        assert_eq!(meta.repository(&repository()).unwrap().unwrap().pulls, 1);
    }
}
