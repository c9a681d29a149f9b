//! The names of sites.

use crate::mesh::said;
use crate::node::TestNode;

/// The name of a node's site.
pub fn own_name(node: &TestNode) -> String {
    said(node, &["mesh", "status"])["site"].as_str().unwrap().to_owned()
}
