//! Deferred commits: readers see them at once, and the disk gets them with the next sync.

use super::*;
use crate::meta::{ManifestPulls, PublishManifest};

const HOUR: u64 = 3_600_000;

fn pull_count(meta: &MetaStore) -> u64 {
    meta.repository(&repository()).unwrap().unwrap().pulls
}

#[tokio::test]
async fn repeated_pulls_reach_the_disk_with_the_next_sync() {
    let disk = MemoryDisk::default();
    let node = Node::with_project(&disk).await;
    let body = br#"{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[]}"#;
    let (digest, parsed) = (Digest::sha256(body), protocol::Manifest::parse(body, None).unwrap());
    let publish = PublishManifest::of(&repository(), digest, &parsed, body[..].into(), act().at, act());
    node.meta.publish_manifest(publish).await.unwrap();
    let pull = |at| {
        let pulls = ManifestPulls { repository: repository(), digest, tag: None, count: 1, last: Timestamp(at) };
        node.meta.record_pulls(vec![pulls])
    };
    for (at, visible, durable) in [(5, 1, 1), (6, 2, 1), (HOUR - 1, 3, 1), (HOUR, 4, 4), (HOUR + 1, 5, 4)] {
        pull(at).await.unwrap();
        assert_eq!((pull_count(&node.meta), pull_count(&MetaStore::copy_of(&disk))), (visible, durable));
    }
    node.meta.sync_deferred().await.unwrap();
    assert_eq!(pull_count(&MetaStore::copy_of(&disk)), 5);
    let synced = disk.bytes(Path::new(PATH));
    node.meta.sync_deferred().await.unwrap();
    assert!(disk.bytes(Path::new(PATH)) == synced, "a second sync wrote to the disk");
}

#[tokio::test]
async fn intent_is_synced_in_a_group_with_deferred_ones() {
    let disk = MemoryDisk::default();
    let node = Node::open(&disk);
    for position in 0..8_u8 {
        let put = |at| {
            if at == position {
                node.meta.put_setting("promised", vec![at])
            } else {
                node.meta.put_setting_deferred("counter", vec![at])
            }
        };
        assert!(join_all((0..8).map(put).collect()).await.iter().all(Result::is_ok));
        assert_eq!(MetaStore::copy_of(&disk).setting("promised").unwrap(), Some(vec![position]));
    }
}
