//! Pruning removes bytes from this site, and changes neither listings nor quota usage.

use std::sync::Arc;

use super::{Site, act, at, blob, checks, manifest, needed, repository};
use crate::meta::prune::PruneBlobs;
use crate::meta::{EventDetail, PublishManifest};

checks! {
    only_blobs_that_released_manifests_alone_need_are_pruned
}

async fn only_blobs_that_released_manifests_alone_need_are_pruned(site: Site) {
    let ((_, project), a) = (site.among_others().await, repository("p/a"));
    let names = ["own", "shared", "uploaded again", "also in b", "unnamed"];
    for name in names {
        assert!(site.link("p/a", name, 50).await);
    }
    let old = PublishManifest { blobs: names[..4].iter().map(|name| needed(name)).collect(), ..manifest("p/a", "old") };
    site.publish(old.clone()).await;
    site.publish(PublishManifest { blobs: vec![needed("shared")], ..manifest("p/a", "new") }).await;
    assert!(site.link("p/a", "uploaded again", 1000).await && site.link("p/b", "also in b", 1000).await);
    assert_eq!(site.meta.holders_in(&project, &blob("also in b")).unwrap().len(), 2);
    assert_eq!(site.meta.holders_in(&project, &old.digest).unwrap(), [a.clone()].into());

    let used = async || site.meta.project_totals(&a.project()).unwrap().bytes;
    let before = used().await;
    site.meta.take_image_changes();
    let prune = PruneBlobs {
        repository: a.clone(),
        project,
        manifest: old.digest,
        blobs: names.map(blob).into(),
        released: Arc::new([old.digest].into()),
        policy: "lean".into(),
        kept_at: vec!["hub".into()],
        act: act(100),
    };
    let of_namesake = PruneBlobs { project: protocol::record::ScopeId([9; 32]), ..prune.clone() };
    assert_eq!(site.meta.prune_blobs(of_namesake).await.unwrap(), []);
    assert_eq!(site.meta.prune_blobs(prune.clone()).await.unwrap(), [(blob("own"), 3), (blob("also in b"), 9)]);
    assert_eq!(site.meta.prune_blobs(prune).await.unwrap(), []);
    let events = site.events();
    assert_eq!(events.iter().filter(|it| matches!(it.what, EventDetail::BlobsPruned { bytes: 12, .. })).count(), 1);
    assert_eq!(used().await, before);
    assert_eq!(site.meta.take_image_changes().images, [(a.clone(), old.digest)].into());
    site.sound().await;

    for candidate in site.meta.candidates(at(100), None, 99).unwrap() {
        site.meta.collect(&candidate, at(100)).await.unwrap();
    }
    assert!(site.meta.held(&blob("own")).unwrap().is_none());
    assert!(site.has_blob("p/b", "also in b") && site.has_blob("p/a", "shared"));

    // Fetched again, it counts once; deleted, it leaves no charge behind.
    assert!(site.link("p/a", "own", 200).await);
    assert_eq!(used().await, before);
    site.meta.delete_manifest(&a, &old.digest, at(1000), act(300)).await.unwrap();
    assert_eq!(used().await, before - ["old", "own", "uploaded again", "also in b"].concat().len() as u64);
    site.sound().await;
}
