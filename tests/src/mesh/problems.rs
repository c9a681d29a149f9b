//! Sites for tests of problems.

use crate::mesh::{SOON, invite, setup, site};
use crate::node::TestNode;
use crate::wait;

/// Joins a site, and waits for its link to the hub.
pub fn join(hub: &TestNode, name: &str, options: &[&str]) -> TestNode {
    let node = TestNode::with(setup(Some(invite(hub, name, options))));
    wait::until("a link", SOON, || site(hub, name).filter(|site| site["path"].is_string()));
    node
}
