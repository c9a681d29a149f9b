//! Deployments: artifacts that name the images which they need.

use serde_json::{Value, json};

use crate::image::digest_of;
use crate::node::TestNode;
use crate::push;
use crate::web::{Answer, Web};

/// The configuration of an artifact that has none.
pub const EMPTY: &[u8] = b"{}";

/// The manifest of a deployment whose only file is its list of images, as `REPOSITORY@DIGEST`.
pub fn manifest(list: &str) -> Value {
    json!({
        "schemaVersion": 2,
        "mediaType": push::MANIFEST,
        "artifactType": "application/vnd.cncf.flux.config.v1+json",
        "config": push::descriptor("application/vnd.oci.empty.v1+json", EMPTY),
        "layers": [push::descriptor("application/vnd.cncf.flux.content.v1.tar+gzip", list.as_bytes())],
        "annotations": { "dev.portolan.images": list },
    })
}

/// Uploads a deployment, and returns the response to its manifest.
pub fn send(web: &Web, repository: &str, tag: &str, list: &str) -> Answer {
    for blob in [EMPTY, list.as_bytes()] {
        push::blob(web, repository, blob);
    }
    push::manifest(web, repository, tag, manifest(list).to_string().as_bytes())
}

/// Pushes a deployment of these repositories and digests, and returns its digest.
#[track_caller]
pub fn deploy(node: &TestNode, repository: &str, tag: &str, images: &[(&str, &str)]) -> String {
    let list = Vec::from_iter(images.iter().map(|(name, digest)| format!("{name}@{digest}"))).join(",");
    send(&node.admin(), repository, tag, &list).expect(201);
    digest_of(manifest(&list).to_string().as_bytes())
}
