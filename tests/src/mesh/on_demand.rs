//! Sites that store only the manifests that they use.

use serde_json::{Value, json};

use crate::image::digest_of;
use crate::mesh::{APP, SOON, said};
use crate::node::TestNode;
use crate::push::{self, PushedImage};
use crate::wait;
use crate::web::Web;

/// The route of the repositories of `library`.
pub const REPOSITORIES: &str = "/api/v2.0/projects/library/repositories";

/// The artifact type of the referrers that [`sign`] pushes.
pub const SIGNATURE: &str = "application/vnd.example.signature";

/// The numbers of manifests, tags and the like at a node.
pub fn counts(node: &TestNode) -> Value {
    said(node, &["status"])["node"]["counts"].clone()
}

/// Waits until a node has as many manifests and tags as the hub.
pub fn until_in_step(node: &TestNode, hub: &TestNode) {
    let all = counts(hub);
    wait::until("all records", SOON, || {
        let here = counts(node);
        (here["manifests"] == all["manifests"] && here["tags"] == all["tags"]).then_some(())
    });
}

/// Pushes an image whose layer is too large to come with its manifest.
pub fn large(web: &Web, tag: &str) -> PushedImage {
    let config = json!({ "os": "linux", "tag": tag }).to_string().into_bytes();
    let layer: Vec<u8> = tag.bytes().cycle().take(100_000).collect();
    push::blob(web, APP, &config);
    push::blob(web, APP, &layer);
    let manifest = push::image_manifest(&config, &[&layer]).to_string().into_bytes();
    push::manifest(web, APP, tag, &manifest).expect(201);
    PushedImage { digest: digest_of(&manifest), manifest, config, layers: vec![layer] }
}

/// Pushes a referrer; returns its payload.
pub fn sign(web: &Web, image: &PushedImage, by: &str) -> Vec<u8> {
    let payload = format!("{by} signs {}", image.digest).into_bytes();
    push::blob(web, APP, &payload);
    let mut body = push::image_manifest(&payload, &[]);
    body["subject"] = push::descriptor(push::MANIFEST, &image.manifest);
    body["artifactType"] = SIGNATURE.into();
    body["annotations"] = json!({ "by": by });
    let body = body.to_string().into_bytes();
    push::manifest(web, APP, &digest_of(&body), &body).expect(201);
    payload
}

/// The route of a blob of [`APP`].
pub fn blob_at(bytes: &[u8]) -> String {
    format!("/v2/{APP}/blobs/{}", digest_of(bytes))
}
