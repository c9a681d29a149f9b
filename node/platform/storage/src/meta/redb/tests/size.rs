//! The metadata size of a push at a site that only receives its records.

use redb::{ReadableTableMetadata as _, TableHandle as _};

use super::{Arc, Author, Health, MemoryDisk, NodeSecret, OpenMetaStore, PATH, TaskScope};
use crate::meta::contract::{Site, act, at, manifest, needed, tag};
use crate::meta::redb::{MetaStore, tables};
use crate::meta::{MeshMembership, tests_author};

const PUSHES: u64 = 520;

/// Bytes of pages per push. The row `growth` of the benchmark has the figure for a whole node.
const BUDGET: u64 = 3600;

fn other_site() -> MetaStore {
    let membership = MeshMembership::clone(&tests_author().membership());
    let author = Author::new(NodeSecret::from_seed([8; 32]), membership, Arc::new(base::os::RealEntropy));
    let (fs, health, scope) = (Arc::new(MemoryDisk::default()), Health::new(), TaskScope::new());
    MetaStore::open(OpenMetaStore { fs, path: PATH.into(), cache: 1 << 24, sync: true, health, author, scope }).unwrap()
}

fn bytes_of_tables(meta: &MetaStore) -> Vec<(&'static str, u64, u64)> {
    let state = meta.shared.begin_read().unwrap();
    let of_table = |table: &'static tables::Definition| {
        let stats = state.open_table(*table).unwrap().stats().unwrap();
        (table.name(), stats.stored_bytes(), stats.leaf_pages().saturating_sub(1) * 4096)
    };
    tables::ALL.iter().map(of_table).collect()
}

#[tokio::test]
async fn a_push_at_another_site_stays_within_its_budget() {
    let (hub, edge) = (Site::new(), other_site());
    hub.project("app").await;
    let layers: Vec<String> = (0..10).map(|number| format!("layer {number}")).collect();
    for layer in &layers {
        hub.link("app/ci", layer, 50).await;
    }
    for number in 0..PUSHES {
        let (config, mut image) = (format!("config {number}"), manifest("app/ci", &format!("image {number}")));
        hub.link("app/ci", &config, 50).await;
        image.blobs = layers.iter().chain([&config]).map(|name| needed(name)).collect();
        (image.tags, image.act) = (vec![tag(&format!("build-{number:08}"))], act(1_800_000_000_000 + number));
        hub.published(image).await;
    }
    for some in hub.meta.records(None, 10_000).unwrap().items.chunks(8) {
        edge.ingest(some.to_vec(), at(50)).await.unwrap();
    }
    assert_eq!(edge.counts().unwrap().tags, PUSHES);
    assert_eq!(crate::meta::check::rows_follow_records(&hub.meta).await.unwrap().differences.len(), 0);
    let tables = bytes_of_tables(&edge);
    for (name, stored, pages) in tables.iter().filter(|(_, _, pages)| *pages > 0) {
        println!("{name}: {} bytes of rows in {} bytes of pages", stored / PUSHES, pages / PUSHES);
    }
    let each = tables.iter().map(|(_, _, pages)| pages).sum::<u64>() / PUSHES;
    assert!(each <= BUDGET, "{each} bytes per push");
}
