//! Images that only one site has.

use crate::mesh::prune::{push_layers, run};
use crate::mesh::{invite, setup, until_administered};
use crate::node::TestNode;
use crate::push::PushedImage;

/// Above the size of the blobs that travel with their manifests.
pub const LAYER: usize = 100_000;

/// Pushes `REPOSITORY:TAG` with a layer that no other image has.
pub fn push_own(node: &TestNode, name: &str) -> PushedImage {
    push_layers(node, name, &[name], LAYER)
}

/// Joins a site, and waits until the administrator can log in there. Label it `tier=shop`.
pub fn join(hub: &TestNode, name: &str, more: &[&str]) -> TestNode {
    let node = TestNode::with(setup(Some(invite(hub, name, more))));
    run(hub, "user login-at admin tier=shop");
    until_administered(&node);
    node
}
