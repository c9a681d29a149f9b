//! Tests of garbage collection through the store: freed content, stopping, and conditions that delay it.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use base::os::scratch::Scratch;
use base::os::stepped::Stepped;
use bytes::Bytes;
use protocol::Manifest;
use protocol::io::Space;

use super::*;
use crate::blobs::memory::MemoryBlobs;
use crate::meta::redb::{MetaStore, OpenMetaStore};
use crate::meta::{PublishManifest, PublishOutcome, StoredProject};
use crate::store::tests::act;
use crate::uploads::testing::TestDisk;

fn repository() -> RepositoryName {
    "a/b".parse().unwrap()
}

async fn store(test_disk: &TestDisk, meta: Arc<MetaStore>) -> Arc<Store> {
    store_over(test_disk, meta, MemoryBlobs::new(Arc::new(test_disk.clock.clone()))).await
}

async fn store_over(test_disk: &TestDisk, meta: Arc<MetaStore>, blobs: MemoryBlobs) -> Arc<Store> {
    let store = test_disk.store(meta, Arc::new(blobs));
    let project = StoredProject { name: repository().project(), public: false, sparse: false, created: Timestamp(0) };
    assert!(store.meta().create_project(project, act()).await.unwrap());
    store
}

/// Pushes `count` unreferenced ten-byte blobs, and lets their leases expire.
async fn garbage(test_disk: &TestDisk, store: &Store, count: usize) -> Vec<Digest> {
    let mut all = Vec::new();
    for n in 0..count {
        let bytes = Bytes::from(format!("{n:010}"));
        let digest = Digest::sha256(&bytes);
        let staged = test_disk.uploads.stage(bytes, &digest).await.unwrap();
        assert!(store.commit_blob(staged, (&repository(), None), act()).await.unwrap());
        all.push(digest);
    }
    test_disk.clock.step(Duration::from_secs(3 * 3600));
    all
}

#[tokio::test]
async fn a_full_disk_gets_its_bytes_back_at_once() {
    let test_disk = TestDisk::new();
    let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
    garbage(&test_disk, &store, 1).await;
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!((report.freed, report.trash_removed), (1, 0), "with room to spare the trash has its time");
    garbage(&test_disk, &store, 0).await;
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!((report.freed, report.trash_removed, report.trash_bytes), (0, 1, 10));
    garbage(&test_disk, &store, 2).await;
    test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 0 }));
    let report = store.collect_garbage(GcMode::Dry, || false).await.unwrap();
    assert_eq!((report.freed, report.trash_removed), (2, 0), "a dry run takes nothing");
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!((report.freed, report.trash_removed, report.trash_bytes), (2, 2, 20));
}

#[tokio::test]
async fn a_full_disk_gets_bytes_back_that_went_to_the_trash_by_a_clock_that_was_wrong() {
    let (test_disk, ahead) = (TestDisk::new(), Stepped::default());
    ahead.step(Duration::from_secs(10 * 365 * 86_400));
    let store = store_over(&test_disk, Arc::new(MetaStore::in_memory()), MemoryBlobs::new(Arc::new(ahead))).await;
    garbage(&test_disk, &store, 1).await;
    assert_eq!(store.collect_garbage(GcMode::None, || false).await.unwrap().freed, 1);
    test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 0 }));
    test_disk.clock.step(Duration::from_secs(1));
    assert_eq!(store.collect_garbage(GcMode::None, || false).await.unwrap().trash_removed, 1);
}

/// Pushes an image of one layer; gives its digest.
async fn image(test_disk: &TestDisk, store: &Store, layer: &[u8]) -> Digest {
    let act = || AuditContext { at: test_disk.clock.now(), ..act() };
    let mut named = Vec::new();
    for bytes in [b"{}", layer] {
        let (bytes, digest) = (Bytes::copy_from_slice(bytes), Digest::sha256(bytes));
        named.push(format!("{{\"mediaType\":\"a/b\",\"digest\":\"{digest}\",\"size\":{}}}", bytes.len()));
        let staged = test_disk.uploads.stage(bytes, &digest).await.unwrap();
        // Docker asks for each blob before and after it sends it.
        store.hold(&repository(), &digest).await.unwrap();
        assert!(store.commit_blob(staged, (&repository(), None), act()).await.unwrap());
        assert!(store.hold(&repository(), &digest).await.unwrap().is_some());
    }
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let (config, layer) = (&named[0], &named[1]);
    let body = format!("{{\"schemaVersion\":2,\"mediaType\":\"{kind}\",\"config\":{config},\"layers\":[{layer}]}}");
    let (digest, parsed) = (Digest::sha256(body.as_bytes()), Manifest::parse(body.as_bytes(), None).unwrap());
    let publish = PublishManifest::of(&repository(), digest, &parsed, body.into(), store.due(), act());
    assert!(matches!(store.publish(publish).await.unwrap(), PublishOutcome::Done { .. }));
    digest
}

#[tokio::test]
async fn what_was_deleted_gives_its_room_back_when_it_is_wanted_and_nobody_relies_on_it() {
    let layer = b"a layer of an image";
    for (haste, is_full, is_told, is_gone) in [
        (GcMode::None, false, false, false),
        (GcMode::Now, false, false, true),
        (GcMode::Now, false, true, false),
        (GcMode::None, true, false, true),
        (GcMode::None, true, true, false),
        (GcMode::Dry, true, false, false),
    ] {
        let test_disk = TestDisk::new();
        let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
        let pushed = image(&test_disk, &store, layer).await;
        let layer = Digest::sha256(layer);
        if is_told {
            assert!(store.hold(&repository(), &layer).await.unwrap().is_some());
        }
        store.meta().delete_manifest(&repository(), &pushed, store.due(), act()).await.unwrap();
        store.release_holds(None).await.unwrap();
        if is_full {
            test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 0 }));
        }
        let report = store.collect_garbage(haste, || false).await.unwrap();
        let case = format!("{haste:?}, full: {is_full}, told: {is_told}: {report:?}");
        assert_eq!(store.open(&layer).unwrap().is_none(), is_gone, "{case}");
        // The manifest goes with its hold. An unhurried run puts it into the trash.
        let is_unhurried = haste == GcMode::None && !is_full;
        assert_eq!(report.coming.trash.blobs, u64::from(is_unhurried), "{case}");
        let waits = report.coming.waiting;
        assert_eq!(waits.until.is_none(), is_gone, "{case}");
        test_disk.clock.step(Duration::from_secs(3600));
        test_disk.disk.set_space(Some(Space { total: 1 << 40, available: 1 << 39 }));
        store.collect_garbage(GcMode::None, || false).await.unwrap();
        assert!(store.open(&layer).unwrap().is_none(), "an hour later, by the lease of what exists: {case}");
    }
}

#[tokio::test]
async fn an_image_comes_back_from_the_trash_until_that_is_emptied() {
    for (emptied, found) in [(false, 3), (true, 0)] {
        let test_disk = TestDisk::new();
        let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
        let pushed = image(&test_disk, &store, b"a layer").await;
        store.meta().delete_manifest(&repository(), &pushed, store.due(), act()).await.unwrap();
        store.release_holds(None).await.unwrap();
        test_disk.clock.step(Duration::from_secs(3600));
        assert_eq!(store.collect_garbage(GcMode::None, || false).await.unwrap().coming.trash.blobs, 3);
        if emptied {
            store.collect_garbage(GcMode::Now, || false).await.unwrap();
        }
        let project = store.meta().scope(&repository().project()).unwrap().unwrap();
        let seen = store.look_into_trash((&repository(), project), &pushed, &test_disk.scope).await.unwrap();
        assert_eq!(seen.len(), if emptied { 0 } else { 2 });
        for blob in seen.keys() {
            assert!(store.meta().blob(&repository(), blob).unwrap().is_none(), "a look links nothing");
        }
        store.take_from_trash((&repository(), project, project), &pushed, &act(), &test_disk.scope).await.unwrap();
        let mut back = usize::from(store.open(&pushed).unwrap().is_some());
        for blob in [Digest::sha256(b"{}"), Digest::sha256(b"a layer")] {
            back += usize::from(store.meta().blob(&repository(), &blob).unwrap().is_some());
        }
        assert_eq!(back, found);
    }
}

#[tokio::test]
async fn a_run_ends_when_asked() {
    let test_disk = TestDisk::new();
    let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
    garbage(&test_disk, &store, 5).await;
    let asked = AtomicUsize::new(0);
    let report = store.collect_garbage(GcMode::None, || asked.fetch_add(1, Ordering::SeqCst) == 2).await.unwrap();
    assert_eq!((report.examined, report.freed), (2, 2));
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!(report.freed, 3, "the next one goes on");
}

#[tokio::test]
async fn a_damaged_candidate_holds_up_no_other() {
    let (test_disk, dir) = (TestDisk::new(), Scratch::new());
    let path = dir.path("meta.redb");
    let meta = MetaStore::open(OpenMetaStore {
        fs: Arc::new(test_disk.disk.clone()),
        path: Path::new(&path).into(),
        cache: 1 << 20,
        sync: false,
        health: test_disk.health.clone(),
        author: crate::meta::tests_author(),
        scope: test_disk.scope.clone(),
    });
    let meta = meta.unwrap();
    let store = store(&test_disk, Arc::new(meta.clone())).await;
    let all = garbage(&test_disk, &store, 5).await;
    meta.damage_held(&all[1]).await;
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!((report.examined, report.freed), (5, 4));
    let report = store.collect_garbage(GcMode::None, || false).await.unwrap();
    assert_eq!((report.examined, report.freed), (1, 0), "it stays a candidate");
}

#[tokio::test]
async fn fetched_layer_of_a_deleted_image_is_freed_like_a_pushed_one() {
    let test_disk = TestDisk::new();
    let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
    let (manifest, layer) = (image(&test_disk, &store, b"layer").await, Digest::sha256(b"layer"));
    let staged = test_disk.uploads.stage(Bytes::from_static(b"layer"), &layer).await.unwrap();
    assert!(store.commit_fetched(staged, (&repository(), None), act()).await.unwrap());
    assert_eq!(store.collect_garbage(GcMode::Now, || false).await.unwrap().freed, 0);
    store.meta().delete_manifest(&repository(), &manifest, store.due(), act()).await.unwrap();
    assert_eq!(store.collect_garbage(GcMode::None, || false).await.unwrap().freed, 0);
    store.collect_garbage(GcMode::Now, || false).await.unwrap();
    assert!(store.open(&layer).unwrap().is_none());
}

#[tokio::test]
async fn waiting_download_makes_the_disk_tight_until_it_fits_or_gives_up() {
    const GIB: u64 = 1 << 30;
    for (case, size, seconds, free_between, is_tight) in [
        ("waiting", 12, 120, 10, true),
        ("still too little room", 12, 1, 11, true),
        ("given up", 12, 150, 10, false),
        ("downloaded", 12, 1, 22, false),
        ("above half of the disk", 32, 1, 10, false),
    ] {
        let test_disk = TestDisk::new();
        let store = store(&test_disk, Arc::new(MetaStore::in_memory())).await;
        let leave = |free| test_disk.disk.set_space(Some(Space { total: 64 * GIB, available: free * GIB }));
        leave(10);
        assert!(!store.is_tight() && !store.request_room(size * GIB), "{case}");
        assert_eq!(store.engines.room.take_awaited(), None, "a pull goes ahead without its room");
        store.await_room(size * GIB);
        store.engines.room.take_awaited().into_iter().for_each(|goal| store.engines.room.demand(goal));
        leave(free_between);
        test_disk.clock.step(Duration::from_secs(seconds));
        store.request_room(size * GIB);
        leave(10);
        assert_eq!(store.is_tight(), is_tight, "{case}");
    }
}

#[tokio::test]
async fn pending_content_keeps_to_the_quota() {
    const UNIT: usize = 300 << 10;
    const LIMIT: u64 = 4 * UNIT as u64;
    // Each step has a size in units, and ends as kept, evicted, refused or told to wait. An `old` one is followed by a
    // pause of 11 minutes.
    for (case, steps, expected) in [
        ("a push that fits", &[("blob", 2), ("blob", 1), ("blob", 1)][..], "kkk"),
        ("the blob that crosses the limit is refused", &[("blob", 3), ("blob", 3), ("blob", 1)], "krk"),
        ("the oldest abandoned one is evicted", &[("old blob", 2), ("old blob", 2), ("blob", 2)], "ekk"),
        ("images count", &[("image", 2), ("blob", 2), ("blob", 1)], "kkr"),
        ("a reused blob is recent", &[("reused", 2), ("old blob", 2), ("blob", 1)], "kek"),
        ("a long upload keeps its push running", &[("blob", 3), ("old open", 1), ("blob", 2)], "kkr"),
        ("abandoned uploads", &[("old paused", 3), ("paused", 3), ("blob", 2)], "ekk"),
        ("paused uploads may go on", &[("paused", 3), ("paused", 3), ("blob", 1)], "kkw"),
        ("a broken upload yields to its repeat", &[("broken", 3), ("open", 3), ("blob", 1)], "ekk"),
        ("a running upload may be a known layer", &[("image", 3), ("blob", 1), ("open", 3), ("open", 1)], "kkkk"),
        ("too large: refused", &[("blob", 1), ("blob", 5)], "kr"),
        ("too much at once: wait", &[("open", 3), ("open", 3), ("blob", 1)], "kkw"),
        ("sparse: a push that fits", &[("blob", 2), ("blob", 1), ("blob", 1)], "kkk"),
        ("sparse: refused, not evicted", &[("old blob", 3), ("blob", 3), ("blob", 1)], "krk"),
    ] {
        let (test_disk, sparse) = (TestDisk::new(), case.starts_with("sparse"));
        let blobs = MemoryBlobs::new(Arc::new(test_disk.clock.clone()));
        let store = test_disk.store(Arc::new(MetaStore::in_memory()), Arc::new(blobs));
        let project = StoredProject { name: repository().project(), public: false, sparse, created: Timestamp(0) };
        assert!(store.meta().create_project(project, act()).await.unwrap());
        let (uploads, mut open, mut reused, mut sent) = (store.uploads(), Vec::new(), None, Vec::new());
        for (number, (kind, units)) in (0..).zip(steps) {
            test_disk.clock.step(Duration::from_secs(1));
            if let Some(digest) = &reused {
                store.hold(&repository(), digest).await.unwrap();
            }
            let bytes = Bytes::from(vec![number; units * UNIT]);
            let digest = Digest::sha256(&bytes);
            let info = uploads.begin(crate::uploads::testing::begin(digest.algorithm())).await.unwrap();
            let mut refusal = store.charge_upload(&info, bytes.len() as u64, LIMIT).await.err();
            let mut writer = uploads.open(&info.id).await.unwrap();
            writer.append(bytes.clone()).await.unwrap();
            match kind.trim_start_matches("old ") {
                "open" => open.push(writer),
                "paused" => drop(writer.checkpoint().await.unwrap()),
                "broken" => {
                    drop(writer.checkpoint().await.unwrap());
                    test_disk.clock.step(Duration::from_secs(5));
                }
                _ => {
                    let staged = writer.finish(&digest).await.unwrap();
                    refusal = refusal.or(store.admit_blob(&staged, repository().project(), LIMIT).await.err());
                    if refusal.is_none() {
                        store.commit_blob(staged, (&repository(), None), act()).await.unwrap();
                    }
                }
            }
            if kind.starts_with("old ") {
                test_disk.clock.step(Duration::from_secs(11 * 60));
            }
            if *kind == "image" {
                image(&test_disk, &store, &bytes).await;
            }
            reused = reused.or((*kind == "reused").then_some(digest));
            sent.push((info.id, digest, refusal));
        }
        let mut left = String::new();
        for (id, digest, refusal) in sent {
            left.push(match refusal {
                Some(StoreError::Meta(MetaError::OverQuota { .. })) => 'r',
                Some(StoreError::Uploads(StagingError::TooMany { .. })) => 'w',
                Some(error) => panic!("{case}: {error}"),
                None if uploads.info(&id).await.is_ok() || store.open(&digest).unwrap().is_some() => 'k',
                None => 'e',
            });
        }
        assert_eq!((left.as_str(), store.coming().await.unwrap().trash.blobs), (expected, 0), "{case}");
    }
}
