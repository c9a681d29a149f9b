//! Deletes and the recycle bin.

use serde_json::Value;

use crate::image::digest_of;
use crate::mesh::{SOON, invite, said, setup, until_administered};
use crate::node::TestNode;
use crate::push::PushedImage;
use crate::wait;

/// A first site, and an authority called `plant`.
pub fn two_sites() -> (TestNode, TestNode) {
    let first = TestNode::with(setup(None));
    let plant = TestNode::with(setup(Some(invite(&first, "plant", &["--authority"]))));
    until_administered(&plant);
    (first, plant)
}

/// Whether a node serves the whole image under this name.
pub fn serves(node: &TestNode, name: &str, image: &PushedImage) -> bool {
    let (repository, reference) = name.split_once([':', '@']).unwrap();
    let get = |path: String| node.admin().get(&format!("/v2/{repository}/{path}")).body;
    get(format!("manifests/{reference}")) == image.manifest
        && [&image.config, &image.layers[0]].iter().all(|blob| get(format!("blobs/{}", digest_of(blob))) == **blob)
}

/// Waits until a condition holds.
pub fn until(what: &str, is_so: impl Fn() -> bool) {
    wait::until(what, SOON, || is_so().then_some(()));
}

/// Deletes an image by its digest.
pub fn delete(node: &TestNode, repository: &str, image: &PushedImage) {
    node.admin().send("DELETE", &format!("/v2/{repository}/manifests/{}", image.digest), &[], &[]).expect(202);
}

/// The recycle bin of a project.
pub fn deleted(node: &TestNode, project: &str) -> Value {
    said(node, &["recycle-bin", "list", "--project", project])
}

/// Collects garbage, and returns the number of manifests under a delete hold.
pub fn held_after_gc(node: &TestNode) -> Value {
    said(node, &["gc", "--now"])["held"]["manifests"].clone()
}
