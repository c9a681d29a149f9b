//! Cached content of other registries. It belongs to a repository without a record, is retained only by the long lease
//! that its cache sets, and is removed on eviction. Content that a pushed manifest needs stays regardless of the cache.

use base::workers::TaskScope;
use bytes::Bytes;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName, Timestamp};

use super::{Store, StoreError};
use crate::meta::{AuditContext, BlobRow, Candidate, GcDecision, LinkBlob, LinkOf};
use crate::verify::SmallBlobRead;

impl Store {
    /// Adds small, verified content to a repository. Returns `false` if its project does not exist.
    pub async fn cache(
        &self,
        (repository, project): (&RepositoryName, ScopeId),
        digest: &Digest,
        bytes: Bytes,
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let staged = self.engines.uploads.stage(bytes, digest).await?;
        self.commit_blob(staged, (repository, Some(project)), act).await
    }

    /// Reads and verifies content of at most `most` bytes. Returns `None` if it is longer, damaged or absent.
    pub async fn read_whole(&self, digest: &Digest, most: u64, scope: &TaskScope) -> Result<Option<Bytes>, StoreError> {
        Ok(match self.read_small(digest, most, scope).await? {
            SmallBlobRead::Whole(bytes) => Some(bytes),
            SmallBlobRead::TooLarge | SmallBlobRead::Damaged | SmallBlobRead::Absent => None,
        })
    }

    /// Retains a repository's content at least until `until`. Returns `false` if the repository does not have it.
    pub async fn keep_cached(
        &self,
        (repository, project): (&RepositoryName, ScopeId),
        digest: &Digest,
        until: Timestamp,
        act: AuditContext,
    ) -> Result<bool, StoreError> {
        let _lock = self.locks.lock(digest).await;
        let row = self.meta().blob(repository, digest)?.filter(|row| row.quarantined.is_none());
        let Some(BlobRow { size, root, .. }) = row else { return Ok(false) };
        let link = LinkBlob {
            repository: repository.clone(),
            project: Some(project),
            digest: *digest,
            size,
            root,
            lease: until,
            act,
            quota: None,
        };
        Ok(self.meta().link_blob(link).await?)
    }

    /// Evicts content from a repository regardless of its lease, and returns the bytes freed on the disk. Content that
    /// a manifest of the repository needs, or that others hold, stays.
    pub async fn drop_cached(
        &self,
        (repository, project): (&RepositoryName, ScopeId),
        digest: &Digest,
    ) -> Result<u64, StoreError> {
        let link = Some(LinkOf { repository: repository.clone(), project });
        self.discard_link(&Candidate { due: Timestamp(0), digest: *digest, link }).await
    }

    pub(super) async fn discard_link(&self, candidate: &Candidate) -> Result<u64, StoreError> {
        let _lock = self.locks.lock(&candidate.digest).await;
        // Evaluate at the maximum time, when every lease has expired.
        let verdict = self.meta().collect(candidate, Timestamp(u64::MAX)).await?;
        let GcDecision::Free { size } = verdict else { return Ok(0) };
        Ok(if self.discard(&candidate.digest).await? { size } else { 0 })
    }

    /// Deletes bytes that have no row; `false` if they are spared. The caller holds the digest's lock.
    pub(super) async fn discard(&self, digest: &Digest) -> Result<bool, StoreError> {
        if self.is_spared(digest) {
            return Ok(false);
        }
        match self.object(digest)? {
            Some((objects, _)) => objects.trash(digest).await?,
            None => self.engines.blobs.discard(digest).await?,
        };
        Ok(true)
    }
}

#[cfg(test)]
mod tests {

    use std::sync::Arc;

    use super::*;
    use crate::blobs::memory::MemoryBlobs;
    use crate::meta::{MetaStore, StoredProject};
    use crate::store::SparedBlobs;
    use crate::uploads::testing::TestDisk;

    fn act() -> AuditContext {
        AuditContext { actor: "test".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
    }

    fn scope_of(store: &Store, repository: &RepositoryName) -> ScopeId {
        store.meta().scope(&repository.project()).unwrap().unwrap()
    }

    #[tokio::test]
    async fn what_is_cached_stays_as_long_as_its_cache_wants_and_what_others_hold_stays_beyond() {
        let (test_disk, meta) = (TestDisk::new(), Arc::new(MetaStore::in_memory()));
        for name in ["hub", "shop"] {
            let name = name.parse().unwrap();
            let project = StoredProject { name, public: true, sparse: false, created: Timestamp(1) };
            assert!(meta.create_project(project, act()).await.unwrap());
        }
        let store = test_disk.store(meta, Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone()))));
        let names: [RepositoryName; 2] = ["hub/library/app", "shop/app"].map(|name| name.parse().unwrap());
        let scopes = [scope_of(&store, &names[0]), scope_of(&store, &names[1])];
        let [hub, shop] = [(&names[0], scopes[0]), (&names[1], scopes[1])];
        let bytes = Bytes::from_static(b"a layer");
        let digest = Digest::sha256(&bytes);
        assert!(!store.keep_cached(hub, &digest, Timestamp(9), act()).await.unwrap(), "it is not there");
        assert!(store.cache(hub, &digest, bytes.clone(), act()).await.unwrap());
        let long = store.lease_end().plus(std::time::Duration::from_secs(1 << 30));
        assert!(store.keep_cached(hub, &digest, long, act()).await.unwrap());
        assert!(store.cache(shop, &digest, bytes.clone(), act()).await.unwrap());
        assert_eq!(store.drop_cached(hub, &digest).await.unwrap(), 0, "another repository holds it");
        assert!(store.meta().blob(hub.0, &digest).unwrap().is_none() && store.open(&digest).unwrap().is_some());
        assert_eq!(store.drop_cached(shop, &digest).await.unwrap(), 7);
        assert!(store.open(&digest).unwrap().is_none() && store.meta().held(&digest).unwrap().is_none());
        assert_eq!(store.drop_cached(shop, &digest).await.unwrap(), 0);
        let other = (shop.0, hub.1);
        assert!(!store.cache(other, &digest, bytes, act()).await.unwrap(), "the name is another project's by now");
        assert!(store.open(&digest).unwrap().is_none());
    }

    #[tokio::test]
    async fn bytes_that_rows_are_still_to_come_for_stay_when_a_cache_lets_go() {
        let (test_disk, meta, earlier) =
            (TestDisk::new(), Arc::new(MetaStore::in_memory()), Arc::new(MetaStore::in_memory()));
        for meta in [&meta, &earlier] {
            let project =
                StoredProject { name: "hub".parse().unwrap(), public: true, sparse: false, created: Timestamp(1) };
            assert!(meta.create_project(project, act()).await.unwrap());
        }
        let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
        let hub: RepositoryName = "hub/library/app".parse().unwrap();
        let (known, other) = (Bytes::from_static(b"of before"), Bytes::from_static(b"of today"));
        let before = test_disk.store(Arc::clone(&earlier), Arc::<MemoryBlobs>::clone(&blobs));
        assert!(
            before.cache((&hub, scope_of(&before, &hub)), &Digest::sha256(&known), known.clone(), act()).await.unwrap()
        );
        let store = test_disk.store(meta, blobs);
        store.spare(SparedBlobs::RowsOf(earlier));
        let hub = (&hub, scope_of(&store, &hub));
        for (bytes, freed) in [(known, 0), (other, 8)] {
            let digest = Digest::sha256(&bytes);
            assert!(store.cache(hub, &digest, bytes, act()).await.unwrap());
            assert_eq!(store.drop_cached(hub, &digest).await.unwrap(), freed);
            assert_eq!(store.open(&digest).unwrap().is_some(), freed == 0);
        }
    }
}
