//! Tests of committing a blob: a refused commit leaves no bytes, and keeps its session for a retry.

use bytes::Bytes;
use protocol::Algorithm;
use protocol::io::Space;

use super::*;
use crate::blobs::memory::MemoryBlobs;
use crate::meta::{MetaStore, StoredProject};
use crate::uploads::UploadId;
use crate::uploads::testing::{TestDisk, begin};

struct Site {
    test_disk: TestDisk,
    meta: MetaStore,
    store: Arc<Store>,
    id: UploadId,
}

pub(crate) fn act() -> AuditContext {
    AuditContext { actor: "alice".into(), at: Timestamp(1), request: "r".into(), via: Default::default() }
}

fn repository() -> RepositoryName {
    "a/b".parse().unwrap()
}

fn digest() -> Digest {
    Digest::sha256(b"abc")
}

impl Site {
    /// Creates a store with a session that has received `abc`.
    async fn new() -> Self {
        let (test_disk, meta) = (TestDisk::new(), MetaStore::in_memory());
        let blobs = Arc::new(MemoryBlobs::new(Arc::new(test_disk.clock.clone())));
        let store = test_disk.store(Arc::new(meta.clone()), blobs);
        let id = test_disk.uploads.begin(begin(Algorithm::Sha256)).await.unwrap().id;
        let mut writer = test_disk.uploads.open(&id).await.unwrap();
        writer.append(Bytes::from_static(b"abc")).await.unwrap();
        writer.checkpoint().await.unwrap();
        Self { test_disk, meta, store, id }
    }

    async fn make_project(&self) {
        let project =
            StoredProject { name: repository().project(), public: false, sparse: false, created: Timestamp(0) };
        self.meta.create_project(project, act()).await.unwrap();
    }

    async fn put(&self) -> Result<bool, StoreError> {
        let staged = self.test_disk.uploads.open(&self.id).await.unwrap().finish(&digest()).await.unwrap();
        self.store.commit_blob(staged, (&repository(), None), act()).await
    }

    fn has_bytes(&self) -> bool {
        self.store.open(&digest()).unwrap().is_some()
    }
}

#[tokio::test]
async fn what_would_be_refused_leaves_the_session_for_another_try() {
    let site = Site::new().await;
    assert!(!site.put().await.unwrap(), "there is no project");
    assert!(!site.has_bytes());
    site.make_project().await;
    let staged = site.test_disk.uploads.open(&site.id).await.unwrap().finish(&digest()).await.unwrap();
    site.test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 0 }));
    site.test_disk.clock.step(Duration::from_secs(1));
    let refused = site.store.commit_blob(staged, (&repository(), None), act()).await;
    assert!(matches!(refused, Err(StoreError::Uploads(StagingError::Full(_)))), "{refused:?}");
    assert!(!site.has_bytes());
    site.test_disk.disk.set_space(None);
    site.test_disk.clock.step(Duration::from_secs(1));
    assert!(site.put().await.unwrap());
}

#[tokio::test]
async fn what_the_metadata_refuses_leaves_no_bytes_and_a_full_queue_is_waited_for() {
    let site = Site::new().await;
    site.make_project().await;
    site.meta.refuse([MetaError::Full]);
    assert!(matches!(site.put().await, Err(StoreError::Meta(MetaError::Full))));
    assert!(!site.has_bytes());
    let site = Site::new().await;
    site.make_project().await;
    site.meta.refuse([MetaError::Busy, MetaError::Busy]);
    assert!(site.put().await.unwrap());
    site.meta.refuse([MetaError::Full]);
    let again = site.test_disk.uploads.stage(Bytes::from_static(b"abc"), &digest()).await.unwrap();
    assert!(site.store.commit_blob(again, (&repository(), None), act()).await.is_err());
    assert!(site.has_bytes(), "a row holds them");
}
