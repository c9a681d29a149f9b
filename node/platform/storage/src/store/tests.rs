//! Tests of committing a blob: a refused commit leaves no bytes, and keeps its session for a retry.

use bytes::Bytes;
use protocol::Algorithm;
use protocol::io::Space;

use super::*;
use crate::blobs::files::FileBlobs;
use crate::blobs::memory::MemoryBlobs;
use crate::meta::{MetaStore, StoredProject};
use crate::uploads::UploadId;
use crate::uploads::testing::{TestDisk, begin, content};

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

#[tokio::test]
async fn upload_syncs_only_at_its_end_and_each_file_once() {
    let site = Site::new().await;
    site.make_project().await;
    let TestDisk { disk, dir, clock, scope, health, uploads, .. } = &site.test_disk;
    let blobs =
        FileBlobs::open(Arc::new(disk.clone()), dir.root(), Arc::new(clock.clone()), scope.clone(), health.clone());
    // The metadata is on another disk, so its syncs are not counted.
    let store = site.test_disk.store(Arc::new(site.meta.clone()), Arc::new(blobs.unwrap()));

    // Only a blob above 64 KiB has a tree.
    for (size, files) in [(64 << 10, 1), (200_000, 2)] {
        let bytes = content(size);
        let digest = Digest::sha256(&bytes);
        let syncs_before = disk.syncs();
        let dir_syncs_before = disk.dir_syncs();
        let syncs = || (disk.syncs() - syncs_before, disk.dir_syncs() - dir_syncs_before);

        let id = uploads.begin(begin(Algorithm::Sha256)).await.unwrap().id;
        let mut writer = uploads.open(&id).await.unwrap();
        writer.append(bytes.into()).await.unwrap();
        writer.checkpoint().await.unwrap();
        assert_eq!(syncs(), (0, 0), "POST and PATCH of {size} bytes");

        let staged = uploads.open(&id).await.unwrap().finish(&digest).await.unwrap();
        assert!(store.commit_blob(staged, (&repository(), None), act()).await.unwrap());
        assert_eq!(syncs(), (files, 1), "PUT of {size} bytes");
    }
}
