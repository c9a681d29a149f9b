//! `portolan import` from real sources: Debian's `docker-registry`, image layouts made by skopeo and Docker, and
//! another Portolan. A mock server plays Harbor and a malicious registry.

mod as_job;
mod formats;
mod harbor;
mod hostile;
mod layouts;
mod registries;
mod there;

use std::fs;

use serde_json::{Value, json};
use tests::image::digest_of;
use tests::node::TestNode;
use tests::process::Finished;
use tests::push;
use tests::web::Web;

/// Pushes a referrer of this type for a manifest, and returns its bytes.
pub(crate) fn about(web: &Web, repository: &str, subject: &[u8], kind: &str) -> Vec<u8> {
    push::blob(web, repository, b"{}");
    push::blob(web, repository, kind.as_bytes());
    let mut manifest = push::image_manifest(b"{}", &[kind.as_bytes()]);
    manifest["artifactType"] = json!(kind);
    manifest["config"] = push::descriptor("application/vnd.oci.empty.v1+json", b"{}");
    manifest["subject"] = push::descriptor(push::MANIFEST, subject);
    let manifest = manifest.to_string().into_bytes();
    push::manifest(web, repository, &digest_of(&manifest), &manifest).expect(201);
    manifest
}

/// A file with a password, beside the node's data.
fn secret(node: &TestNode, password: &str) -> String {
    let path = node.data().join("../secret");
    fs::write(&path, password).unwrap();
    path.display().to_string()
}

/// Runs an import, and returns its exit code and outcome.
#[track_caller]
fn import(node: &TestNode, arguments: &[&str]) -> (Option<i32>, Value) {
    let finished: Finished = node.cli(&[&["import", "--output", "json"], arguments].concat());
    let outcome = serde_json::from_str(&finished.stdout());
    (finished.code(), outcome.unwrap_or_else(|_| panic!("no outcome:\n{}", finished.everything())))
}

/// Fails unless a repository has this manifest, and all it names, byte by byte.
#[track_caller]
pub(crate) fn assert_whole(web: &Web, repository: &str, reference: &str, manifest: &[u8]) {
    let here = web.get(&format!("/v2/{repository}/manifests/{reference}")).expect(200);
    assert!(here.body == manifest, "{repository}:{reference} has other bytes");
    let parsed = here.json();
    let blobs = parsed["layers"].as_array().into_iter().flatten().chain(parsed.get("config"));
    for blob in blobs.filter_map(|blob| blob["digest"].as_str()) {
        let blob_here = web.get(&format!("/v2/{repository}/blobs/{blob}")).expect(200);
        assert_eq!(digest_of(&blob_here.body), blob);
    }
    for child in parsed["manifests"].as_array().into_iter().flatten().filter_map(|child| child["digest"].as_str()) {
        let bytes = web.get(&format!("/v2/{repository}/manifests/{child}")).expect(200).body;
        assert_eq!(digest_of(&bytes), child);
        assert_whole(web, repository, child, &bytes);
    }
}
