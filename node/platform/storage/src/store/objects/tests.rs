//! A store with files on a real disk, and a bucket in memory.

use base::os::RealEntropy;
use bytes::Bytes;
use futures::future::join_all;
use protocol::{RepositoryName, Timestamp};

use super::*;
use crate::blobs::files::{FileBlobs, blob_path};
use crate::blobs::object::OWNER_SETTING;
use crate::meta::{MetaStore, StoredProject};
use crate::scrub::{Scrub, ScrubReport};
use crate::store::GcMode;
use crate::store::tests::act;
use crate::uploads::testing::TestDisk;

const HOUR: Duration = Duration::from_secs(3600);
const SIZE: usize = 70_000;

struct Node {
    disk: TestDisk,
    bucket: Bucket,
    store: Arc<Store>,
}

fn content(seed: u8) -> Bytes {
    vec![seed; SIZE].into()
}

fn digest(seed: u8) -> Digest {
    Digest::sha256(&content(seed))
}

impl Node {
    /// A node that has a bucket, and does not use it yet.
    async fn on_disk() -> Self {
        let (disk, meta) = (TestDisk::new(), Arc::new(MetaStore::in_memory()));
        let project = StoredProject { name: "a".parse().unwrap(), public: true, sparse: false, created: Timestamp(1) };
        meta.create_project(project, act()).await.unwrap();
        let (fs, clock) = (Arc::new(disk.disk.clone()), Arc::new(disk.clock.clone()));
        let files = FileBlobs::open(fs, disk.dir.root(), clock, disk.scope.clone(), disk.health.clone()).unwrap();
        Self { bucket: Bucket::in_memory(Arc::new(disk.clock.clone())), store: disk.store(meta, Arc::new(files)), disk }
    }

    async fn new() -> Self {
        Self::on_disk().await.restart(0)
    }

    fn without_bucket(&self) -> Store {
        Store::new(self.store.engines.clone(), self.store.leases, Arc::clone(&self.store.clock))
    }

    fn restart(self, working_copy: u64) -> Self {
        let (bucket, entropy, scope) = (self.bucket.clone(), Arc::new(RealEntropy), self.disk.scope.clone());
        let options = OpenBucketBlobs { bucket, working_copy, redirect: false, is_shared: false, entropy, scope };
        Self { store: Arc::new(self.without_bucket().with_bucket(options)), ..self }
    }

    async fn push(&self, seed: u8) -> Result<bool, StoreError> {
        let repository: RepositoryName = "a/b".parse().unwrap();
        let staged = self.store.uploads().stage(content(seed), &digest(seed)).await?;
        self.store.commit_blob(staged, (&repository, None), act()).await
    }

    async fn read(&self, seed: u8) -> Result<Option<Bytes>, StoreError> {
        self.store.read_whole(&digest(seed), u64::MAX, &self.disk.scope).await
    }

    async fn evict(&self) -> Result<(), StoreError> {
        self.disk.clock.step(Duration::from_secs(3));
        self.store.objects.as_ref().unwrap().evict(0).await
    }

    async fn collect(&self, later: Duration) {
        self.disk.clock.step(later);
        self.store.collect_garbage(GcMode::None, || false).await.unwrap();
    }

    async fn scrub(&self) -> ScrubReport {
        let clock = Arc::new(self.disk.clock.clone());
        Scrub::new(Arc::clone(&self.store), clock, self.disk.scope.clone(), u64::MAX).run().await.unwrap()
    }

    fn path(&self, seed: u8) -> std::path::PathBuf {
        blob_path(&self.disk.dir.path("blobs"), &digest(seed))
    }

    fn files(&self) -> Vec<u8> {
        (0..20).filter(|seed| self.path(*seed).exists()).collect()
    }

    fn key(&self, seed: u8) -> String {
        self.store.meta().object(&digest(seed)).unwrap().unwrap().key(&digest(seed))
    }

    async fn keys(&self) -> Vec<String> {
        let (mut listing, mut keys) = (self.bucket.list("blobs/sha256"), Vec::new());
        while let Some(object) = listing.next().await.unwrap() {
            keys.push(object.name);
        }
        keys
    }

    fn owner_row(&self) -> Vec<u8> {
        self.store.meta().setting(OWNER_SETTING).unwrap().unwrap()
    }

    async fn set_owner_row(&self, row: Vec<u8>) {
        self.store.meta().put_setting(OWNER_SETTING, row).await.unwrap();
    }

    fn usage(&self) -> BucketUsage {
        self.store.bucket_usage().unwrap().unwrap()
    }
}

#[tokio::test]
async fn eviction_takes_the_least_recently_used_and_readers_share_one_download() {
    let node = Node::on_disk().await;
    node.push(0).await.unwrap();
    let node = node.restart(SIZE as u64 * 5 / 2);
    for seed in 1..=4 {
        node.push(seed).await.unwrap();
        node.disk.clock.step(Duration::from_secs(1));
    }
    node.store.scan_working_copy(node.store.objects.as_ref().unwrap()).await.unwrap();
    node.read(1).await.unwrap();
    node.evict().await.unwrap();
    assert_eq!(node.files(), [0, 1, 4], "the first is not in the bucket");
    for read in join_all((0..8).map(|_| node.read(2))).await {
        assert_eq!(read.unwrap(), Some(content(2)));
    }
    assert!(node.store.open_tree(&digest(2)).unwrap().is_some());
    let usage = node.usage();
    assert_eq!((usage.downloads, usage.evictions, usage.only_on_disk), (1, 2, 1));
}

#[tokio::test]
async fn an_absent_or_wrong_bucket_acknowledges_nothing_and_loses_nothing() {
    for is_wrong in [false, true] {
        let mut node = Node::new().await;
        node.push(1).await.unwrap();
        node.evict().await.unwrap();
        node.push(2).await.unwrap();
        let right = node.bucket.clone();
        if is_wrong {
            node.bucket = Bucket::in_memory(Arc::new(node.disk.clock.clone()));
        }
        right.set_away(true);
        let node = node.restart(0);
        node.store.scan_working_copy(node.store.objects.as_ref().unwrap()).await.unwrap();
        assert!(node.push(2).await.is_err() && node.push(3).await.is_err());
        assert!(
            node.evict().await.is_err() && node.read(1).await.is_err() && node.store.find_objects(true).await.is_err()
        );
        assert_eq!(node.read(2).await.unwrap(), Some(content(2)));
        assert!(node.store.meta().held(&digest(3)).unwrap().is_none());
        assert!(node.store.damaged_blobs().await.unwrap().is_empty());
        assert_eq!(node.bucket.probe().await.is_ok(), is_wrong);
        assert_eq!(node.bucket.status().failure.unwrap().1.contains("marker"), is_wrong);
        right.set_away(false);
        assert_eq!(Node { bucket: right, ..node }.restart(0).read(1).await.unwrap(), Some(content(1)));
    }
}

#[tokio::test]
async fn a_lost_object_is_reported_by_a_read_or_a_scrub_and_replaced_by_a_push() {
    for (found, by_scrub) in [
        (None, false),
        (None, true),
        (Some(content(9)), false),
        (Some(content(9)), true),
        (Some("short".into()), false),
    ] {
        let node = Node::new().await;
        node.push(1).await.unwrap();
        node.evict().await.unwrap();
        match found {
            Some(bytes) => node.bucket.put(&node.key(1), bytes).await.unwrap(),
            None => node.bucket.delete(&[node.key(1)]).await.unwrap(),
        }
        if by_scrub {
            assert_eq!(node.scrub().await.quarantined, 1);
        } else {
            assert_eq!(node.read(1).await.unwrap(), None);
        }
        assert!(node.store.damaged_blobs().await.unwrap().contains(&digest(1)) && node.files().is_empty());
        node.push(1).await.unwrap();
        node.evict().await.unwrap();
        node.collect(Duration::ZERO).await;
        assert_eq!((node.read(1).await.unwrap(), node.keys().await.len()), (Some(content(1)), 1));
    }
}

#[tokio::test]
async fn a_file_and_its_object_repair_each_other() {
    for case in ["damaged file", "scrub", "push", "eviction"] {
        let node = Node::new().await;
        node.push(1).await.unwrap();
        match case {
            "damaged file" => std::fs::write(node.path(1), content(9)).unwrap(),
            _ => node.bucket.delete(&[node.key(1)]).await.unwrap(),
        }
        match case {
            "push" => assert!(node.push(1).await.unwrap()),
            "eviction" => node.evict().await.unwrap(),
            _ => assert_eq!(node.scrub().await.quarantined, 0),
        }
        assert_eq!(node.read(1).await.unwrap(), Some(content(1)), "{case}");
        assert_eq!(node.keys().await, [node.key(1)], "{case}");
    }
}

#[tokio::test]
async fn a_late_delete_never_hits_an_object_that_is_in_use() {
    let node = Node::new().await;
    let meta = node.store.meta();
    node.push(1).await.unwrap();
    node.collect(HOUR).await;
    assert_eq!((node.store.coming().await.unwrap().trash.blobs, node.files().len()), (1, 0));
    let due = meta.walk_unused_objects().collect(99).await.unwrap();
    assert!(meta.revive_object(digest(1)).await.unwrap());
    assert!(meta.begin_deleting(due).await.unwrap().is_empty(), "restored since it was listed");

    node.store.remove_orphan(&digest(1)).await.unwrap();
    assert_eq!(meta.begin_deleting(meta.walk_unused_objects().collect(99).await.unwrap()).await.unwrap().len(), 1);
    assert!(!meta.revive_object(digest(1)).await.unwrap());
    node.push(1).await.unwrap();
    node.collect(Duration::ZERO).await;
    assert_eq!(node.keys().await, [node.key(1)]);
}

#[tokio::test]
async fn collection_deletes_abandoned_uploads_and_no_object_that_it_has_no_row_for() {
    let (node, newer) = (Node::new().await, Node::on_disk().await);
    let newer = Node { bucket: node.bucket.clone(), ..newer }.restart(0);
    newer.push(1).await.unwrap();
    node.set_owner_row(newer.owner_row()).await;
    node.push(1).await.unwrap();
    let [foreign, object] = [1, 2].map(|random| StoredObject { site: 7, random, size: SIZE as u64 });
    for planted in [foreign, object] {
        node.bucket.put(&planted.key(&digest(2)), content(2)).await.unwrap();
    }
    let upload = UnusedObject { digest: digest(2), object, state: UnusedState::Uploading(node.store.now()) };
    node.store.meta().add_unused(vec![upload]).await.unwrap();
    for (hours, left) in [(1, 4), (1, 3), (22, 2), (1000, 2)] {
        node.scrub().await;
        node.collect(HOUR * hours).await;
        assert_eq!(node.keys().await.len(), left, "{hours} hours later");
    }
    assert!(!node.store.meta().commit_object(upload).await.unwrap(), "its object is gone");
    assert_eq!(node.store.find_objects(true).await.unwrap(), 1, "a rebuild takes only those of its own site");
    assert_eq!(node.key(1), newer.key(1));
}

#[tokio::test]
async fn moves_resume_and_never_trust_a_damaged_file() {
    let node = Node::on_disk().await;
    for seed in 0..12 {
        node.push(seed).await.unwrap();
    }
    std::fs::write(node.path(0), content(99)).unwrap();
    let node = node.restart(0);
    let first = node.store.move_blobs(BlobLocation::Bucket, &|done, _| done == 0).await.unwrap();
    assert!(node.store.meta().has_blobs_outside_bucket().await.unwrap());
    node.evict().await.unwrap();
    let node = node.restart(0);
    let second = node.store.move_blobs(BlobLocation::Bucket, &|_, _| true).await.unwrap();
    assert_eq!((first.blobs + second.blobs, first.damaged + second.damaged, node.keys().await.len()), (11, 1, 11));
    assert!(!node.store.meta().has_blobs_outside_bucket().await.unwrap());
    assert!(node.without_bucket().check_bucket().await.is_err());

    std::fs::write(node.path(1), content(99)).unwrap();
    node.store.set_location(BlobLocation::Disk).await.unwrap();
    assert!(node.store.move_blobs(BlobLocation::Bucket, &|_, _| true).await.is_err());
    node.push(0).await.unwrap();
    assert_eq!(node.store.move_blobs(BlobLocation::Disk, &|_, _| true).await.unwrap().blobs, 11);
    node.evict().await.unwrap();
    assert!(node.keys().await.is_empty());
    assert!((0..12).all(|seed| std::fs::read(node.path(seed)).unwrap() == content(seed)));
    node.without_bucket().check_bucket().await.unwrap();
}

#[tokio::test]
async fn downloads_and_moves_begin_only_if_the_disk_has_room() {
    let node = Node::new().await;
    for seed in [1, 2] {
        node.push(seed).await.unwrap();
    }
    node.evict().await.unwrap();
    node.disk.disk.set_space(Some(protocol::io::Space { total: 1 << 20, available: SIZE as u64 * 3 / 2 }));
    assert!(node.store.set_location(BlobLocation::Disk).await.unwrap_err().to_string().contains("too small"));
    let running = node.store.objects.as_ref().unwrap().reserve(SIZE as u64).await.unwrap();
    assert!(node.read(1).await.unwrap_err().to_string().contains("no room"));
    drop(running);
    assert_eq!(node.read(1).await.unwrap(), Some(content(1)));
}

#[tokio::test]
async fn a_scrub_ends_the_quarantine_when_an_object_returns() {
    let node = Node::new().await;
    node.push(1).await.unwrap();
    node.evict().await.unwrap();
    node.bucket.delete(&[node.key(1)]).await.unwrap();
    assert_eq!((node.scrub().await.quarantined, node.scrub().await.still_damaged), (1, 1));
    node.bucket.put(&node.key(1), content(1)).await.unwrap();
    assert_eq!(node.scrub().await.still_damaged, 0);
    assert!(node.store.damaged_blobs().await.unwrap().is_empty());
}

#[tokio::test]
async fn only_the_owner_writes_and_a_rebuild_replaces_it() {
    let old = Node::new().await;
    old.push(1).await.unwrap();
    let copy = Node { bucket: old.bucket.clone(), ..Node::on_disk().await }.restart(0);
    assert!(copy.store.refuse_foreign_bucket().await.is_err() && copy.push(2).await.is_err());
    old.store.refuse_foreign_bucket().await.unwrap();
    old.collect(HOUR).await;

    copy.store.find_objects(true).await.unwrap();
    assert!(old.store.collect_garbage(GcMode::Now, || false).await.is_err());
    assert!(old.push(2).await.unwrap_err().to_string().contains("another copy"));
    assert!(old.store.confirm_ownership(true).await.is_err());
    assert!(copy.push(2).await.unwrap() && copy.keys().await.len() == 2);
}

#[tokio::test]
async fn metadata_from_before_a_delete_is_refused_and_on_request_compared_with_the_bucket() {
    let node = Node::new().await;
    node.push(0).await.unwrap();
    let before = node.owner_row();
    node.collect(HOUR).await;
    node.collect(HOUR).await;
    for seed in 1..=3 {
        node.evict().await.unwrap();
        node.push(seed).await.unwrap();
    }
    node.bucket.delete(&[node.key(2), node.key(3)]).await.unwrap();
    let node = node.restart(0);
    node.push(4).await.unwrap();
    assert!(node.store.damaged_blobs().await.unwrap().is_empty(), "a usual start lists nothing");

    node.set_owner_row(before).await;
    let node = node.restart(0);
    assert!(node.store.refuse_foreign_bucket().await.is_err() && node.store.confirm_ownership(true).await.is_err());
    assert!(node.push(4).await.unwrap_err().to_string().contains("newer metadata"));
    node.bucket.delete(&[node.store.objects.as_ref().unwrap().owner_key()]).await.unwrap();
    node.push(4).await.unwrap();
    assert_eq!(Vec::from_iter(node.store.damaged_blobs().await.unwrap()), [digest(2)]);
    assert!(node.keys().await.contains(&node.key(3)), "the disk had its file");
}

#[tokio::test]
async fn second_instance_deletes_only_if_the_first_stays_silent() {
    use ownership::Occasion::{Batch, Probe};
    let check = async |node: &Node, occasion| node.store.objects.as_ref().unwrap().check_owner(occasion).await;
    for is_alive in [true, false] {
        let first = Node::new().await;
        first.store.set_instance("first");
        first.push(1).await.unwrap();
        let second = Node { bucket: first.bucket.clone(), ..Node::on_disk().await }.restart(0);
        second.set_owner_row(first.owner_row()).await;
        second.store.set_instance("second");
        assert!(second.push(2).await.is_ok() && check(&second, Batch).await.is_err());
        if is_alive {
            check(&first, Probe).await.unwrap();
        }
        second.disk.clock.step(HOUR);
        assert_eq!([check(&second, Batch).await.is_ok(), check(&first, Batch).await.is_ok()], [!is_alive, is_alive]);
    }
}
