//! The list of the code that puts a manifest into a repository. A new place fails here until it names its way in, which
//! has a row in `tests/virtual/mesh/publishing/ways_in.rs`, or says why it is none.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use model::publishing::WayIn;

use crate::architecture::{root, sources};

/// The calls by which a manifest enters a repository or a cache.
const CALLS: [&str; 6] =
    ["PublishManifest::of(", ".push_manifest(", ".publish_stored(", ".try_cache(", "cache.fill(", ".fill_sibling("];

enum Writer {
    Of(&'static [WayIn]),
    /// It writes only what the same project already has, at this site or another.
    WithinProject,
    /// It writes only into a private project of the administrators.
    IntoPrivateProject,
    /// Its transaction is discarded.
    Rehearsal,
}

const WRITERS: &[(&str, Writer)] = &[
    ("core/cache/src/fill.rs", Writer::Of(&[WayIn::Cache])),
    ("core/cache/src/manifests.rs", Writer::Of(&[WayIn::Cache])),
    ("core/content/src/home.rs", Writer::WithinProject),
    ("core/gates/src/pending_tags.rs", Writer::WithinProject),
    ("core/registry/src/healing.rs", Writer::WithinProject),
    ("core/registry/src/push.rs", Writer::Of(&[WayIn::Push, WayIn::Cache])),
    ("core/registry/src/rehearsal.rs", Writer::Rehearsal),
    ("core/transfer/src/manifests.rs", Writer::WithinProject),
    ("features/admin/src/migration/content.rs", Writer::Of(&[WayIn::Join, WayIn::Merge])),
    ("features/artifacts/src/changes.rs", Writer::WithinProject),
    ("features/artifacts/src/copy.rs", Writer::Of(&[WayIn::Copy])),
    ("features/bundles/src/apply.rs", Writer::Of(&[WayIn::Cache])),
    ("features/lifecycle/src/restore.rs", Writer::Of(&[WayIn::Restore])),
    ("features/lifecycle/src/undelete.rs", Writer::Of(&[WayIn::Restore])),
    ("features/replication/src/endpoints.rs", Writer::Of(&[WayIn::PullRule])),
    ("features/scanning/src/evidence.rs", Writer::WithinProject),
    ("platform/storage/src/meta/holds.rs", Writer::WithinProject),
    ("platform/storage/src/meta/redb/publish.rs", Writer::WithinProject),
    ("platform/storage/src/rebuild.rs", Writer::IntoPrivateProject),
    ("platform/storage/src/store/recovery.rs", Writer::WithinProject),
    (
        "server/src/v2/manifests.rs",
        Writer::Of(&[WayIn::Push, WayIn::RegistryImport, WayIn::HarborImport, WayIn::FileImport]),
    ),
];

fn is_for_tests(path: &Path) -> bool {
    let text = path.to_string_lossy();
    ["/tests", "_tests", "testing", "/contract", "redb/history/fill.rs"].iter().any(|part| text.contains(part))
}

#[test]
fn every_writer_of_manifests_names_its_way_in() {
    let node = root().join("node");
    let mut files = Vec::new();
    sources(&node, &mut files);
    let mut found = BTreeSet::new();
    for file in &files {
        let relative = file.strip_prefix(&node).unwrap();
        let text = fs::read_to_string(file).unwrap();
        let product = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
        if !is_for_tests(relative) && CALLS.iter().any(|call| product.contains(call)) {
            found.insert(relative.to_str().unwrap());
        }
    }
    assert_eq!(found, WRITERS.iter().map(|(file, _)| *file).collect());
    for way in WayIn::ALL {
        let is_listed = WRITERS.iter().any(|(_, writer)| matches!(writer, Writer::Of(ways) if ways.contains(way)));
        assert!(is_listed, "{way:?} has no writer");
    }
}
