//! A node that ran on its own joins a mesh with its data.

use tests::mesh::{invite, said, setup};
use tests::node::TestNode;

#[test]
fn a_node_that_was_only_started_joins_without_a_migration() {
    let hub = TestNode::with(setup(None));
    let mut typed = TestNode::with(setup(None));
    typed.stop();
    typed.cli(&["mesh", "join", &invite(&hub, "typed", &[])]).expect_success();
    typed.restart();

    let mut configured = TestNode::with(setup(None));
    configured.stop();
    configured.setup_mut().environment.push(("PORTOLAN__MESH__JOIN".into(), invite(&hub, "configured", &[])));
    configured.restart();

    for (node, site) in [(&typed, "typed"), (&configured, "configured")] {
        assert_eq!(said(node, &["mesh", "status"])["site"], site);
        assert!(!node.data().join("earlier/meta.redb").exists(), "{site} has nothing to migrate");
    }
}
