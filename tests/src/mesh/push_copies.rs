//! Pushes that wait for copies at other sites.

use serde_json::Value;

use crate::mesh::{APP, SOON, invite, setup};
use crate::node::TestNode;
use crate::web::Answer;
use crate::{push, wait};

/// Uploads the blobs of an image. Returns its manifest, and its layer, which is too large to travel with the manifest.
pub fn upload(node: &TestNode, seed: u8) -> (Value, Vec<u8>) {
    let layer = vec![seed; 100_000];
    push::blob(&node.admin(), APP, b"{}");
    push::blob(&node.admin(), APP, &layer);
    (push::image_manifest(b"{}", &[&layer]), layer)
}

/// Pushes a manifest to [`APP`].
pub fn put(node: &TestNode, reference: &str, manifest: &Value) -> Answer {
    push::manifest(&node.admin(), APP, reference, manifest.to_string().as_bytes())
}

/// Repeats the push of a manifest until it is acknowledged.
pub fn acknowledged(node: &TestNode, reference: &str, manifest: &Value) {
    // After 503 the copy goes on, and a client repeats its request.
    wait::until("the acknowledgement", SOON, || Some(put(node, reference, manifest)).filter(|it| it.status != 503))
        .expect(201);
}

/// Joins a site on terms that are separated by spaces.
pub fn join(hub: &TestNode, name: &str, terms: &str) -> TestNode {
    TestNode::with(setup(Some(invite(hub, name, &Vec::from_iter(terms.split(' '))))))
}
