//! Versions of one tag.

use serde_json::Value;

use crate::mesh::APP;
use crate::mesh::outage::image;
use crate::mesh::prune::run;
use crate::node::TestNode;
use crate::push::PushedImage;

/// Runs `tag VERB` for `latest`.
pub fn tag(node: &TestNode, command: &str) -> Value {
    run(node, &format!("tag {command} {APP}:latest"))
}

/// Pushes `v0` to `v3`. The first is `latest`.
pub fn versions(node: &TestNode) -> [PushedImage; 4] {
    image(node, APP, "latest", &["v0"]);
    ["v0", "v1", "v2", "v3"].map(|it| image(node, APP, it, &[it]))
}
