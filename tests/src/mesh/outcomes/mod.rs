//! Two authorities, and an outage between them.

pub mod ended_access;

use crate::image::digest_of;
use crate::mesh::{SOON, said};
use crate::node::TestNode;
use crate::push::{self, PushedImage};
use crate::wait;

/// Waits until both hold the same records.
pub fn agree(one: &TestNode, other: &TestNode) {
    let records = |node| said(node, &["mesh", "status"])["fingerprint"].as_str().unwrap().to_owned();
    wait::until("the same records at both sites", SOON, || (records(one) == records(other)).then_some(()));
}

/// Acts at one site and later at the other, each time while the other is down. Then they reconnect.
pub fn apart<A, B>(
    one: &mut TestNode,
    earlier: impl FnOnce(&TestNode) -> A,
    other: &mut TestNode,
    later: impl FnOnce(&TestNode) -> B,
) -> (A, B) {
    agree(one, other);
    other.stop();
    let earlier = earlier(one);
    one.stop();
    other.restart();
    let later = later(other);
    one.restart();
    agree(one, other);
    (earlier, later)
}

/// Pushes an image to `REPOSITORY:TAG`.
pub fn put(node: &TestNode, name: &str, seed: &str) -> PushedImage {
    let (repository, tag) = name.split_once(':').unwrap();
    push::image(&node.admin(), repository, tag, seed)
}

/// Waits until `REPOSITORY:TAG` or `REPOSITORY@DIGEST` gives this image, with all its bytes.
pub fn pulls(node: &TestNode, name: &str, image: &PushedImage) {
    let (repository, reference) = name.split_once(['@', ':']).unwrap();
    let blobs = image.layers.iter().chain([&image.config]).map(|blob| (format!("blobs/{}", digest_of(blob)), blob));
    for (path, bytes) in [(format!("manifests/{reference}"), &image.manifest)].into_iter().chain(blobs) {
        let path = format!("/v2/{repository}/{path}");
        wait::until(&path, SOON, || (node.admin().get(&path).body == *bytes).then_some(()));
    }
    node.await_kept();
}
