//! The records of a push reach a site one by one, in both orders, and its uplink may fail after any of them.

use std::collections::BTreeSet;

use protocol::manifest::Manifest;
use protocol::media_type::{OCI_INDEX, OCI_MANIFEST};
use protocol::{Digest, Reference, RepositoryName};
use serde_json::{Value, json};
use storage::meta::PublishManifest;

use super::grants::{Calendar, Running, act, eventually};

/// Pushes an index of two platforms as `stable`. Returns its manifests, the index last.
async fn push(site: &Running, name: &RepositoryName, version: u8) -> Vec<PublishManifest> {
    let (store, mut manifests, mut children) = (&site.node.handles.store, Vec::new(), Vec::new());
    let descriptor =
        |kind: &str, bytes: &[u8]| json!({ "mediaType": kind, "digest": Digest::sha256(bytes), "size": bytes.len() });
    let intent = |manifest: Value| {
        let bytes = manifest.to_string().into_bytes();
        let parsed = Manifest::parse(&bytes, None).unwrap();
        PublishManifest::of(name, Digest::sha256(&bytes), &parsed, bytes.into(), store.due(), act(&site.env))
    };
    for architecture in ["amd64", "arm64"] {
        let blob = format!("{name} {version} {architecture}").into_bytes();
        let staged = store.uploads().stage(blob.clone().into(), &Digest::sha256(&blob)).await.unwrap();
        assert!(store.commit_blob(staged, (name, None), act(&site.env)).await.unwrap());
        let config = descriptor("application/vnd.oci.image.config.v1+json", &blob);
        let child = intent(json!({ "schemaVersion": 2, "mediaType": OCI_MANIFEST, "config": config, "layers": [] }));
        let mut entry = descriptor(OCI_MANIFEST, &child.bytes);
        entry["platform"] = json!({ "os": "linux", "architecture": architecture });
        children.push(entry);
        manifests.push(child);
    }
    let index = intent(json!({ "schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": children }));
    manifests.push(PublishManifest { tags: vec!["stable".parse().unwrap()], ..index });
    for manifest in &manifests {
        store.publish(manifest.clone()).await.unwrap();
    }
    manifests
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_prefix_of_a_push_leaves_its_tag_pullable() {
    let calendar = Calendar::new();
    let hub = Running::start(&calendar, None).await;
    let shop = Running::start(&calendar, Some(hub.invite("shop", true).await)).await;
    hub.make_project("app").await;
    shop.learns_of("app").await;
    let (stable, all, mut cases) = (Reference::Tag("stable".parse().unwrap()), BTreeSet::new(), Vec::new());
    for (is_reversed, with_manifests) in [(false, false), (false, true), (true, false), (true, true)] {
        let name: RepositoryName = format!("app/{is_reversed}-{with_manifests}").parse().unwrap();
        let before = push(&shop, &name, 1).await[2].digest;
        let meta = hub.node.handles.store.meta();
        eventually("the first version", async || meta.artifact(&name, &stable).unwrap().is_some()).await;
        cases.push((name, before, is_reversed, with_manifests));
    }
    let ((dir, config, env), mut pushes) = (shop.stop().await, Vec::new());
    for (name, ..) in &cases {
        let meta = hub.node.handles.store.meta();
        let cursor = meta.last_cursor().unwrap();
        pushes.push((push(&hub, name, 2).await, meta.kept(cursor, 100).unwrap().0));
    }
    hub.stop().await;
    let shop = Running::open(dir, config, env).await;
    let (store, registry) = (&shop.node.handles.store, &shop.node.services.registry);
    for ((name, before, is_reversed, with_manifests), (manifests, mut records)) in cases.into_iter().zip(pushes) {
        if is_reversed {
            records.reverse();
        }
        let mut newest = None;
        for (number, record) in records.into_iter().enumerate() {
            store.meta().ingest(vec![record], store.due()).await.unwrap();
            for manifest in manifests.iter().filter(|_| with_manifests) {
                store.receive(PublishManifest { tags: Vec::new(), ..manifest.clone() }).await.unwrap();
            }
            let pull = registry.availability(&name, &stable, &all).await.unwrap();
            assert_eq!(pull.offline.as_ref().ok(), Some(&before), "{name}, record {number}: {pull:?}");
            assert!(
                pull.versions.iter().all(|it| it.parts.is_whole() == (it.digest == before)),
                "{name}, record {number}: {pull:?}"
            );
            newest = Some(pull.versions[0].digest);
        }
        assert_eq!(newest, Some(manifests[2].digest));
    }
    shop.stop().await;
}
