//! Sites whose projects change.

use serde_json::json;

use crate::mesh::prune::run;
use crate::mesh::{SOON, invite, setup, site, until_administered};
use crate::node::TestNode;
use crate::wait;

/// Starts a site whose history is cut after a second, and waits until the administrator can log in there.
pub fn start(invitation: Option<String>) -> TestNode {
    let mut setup = setup(invitation);
    setup.config.push_str("[gc]\nexists_lease = \"1ms\"\nhistory = \"1s\"\n");
    let mut node = TestNode::with(setup);
    node.setup_mut().environment.clear();
    until_administered(&node);
    node
}

/// A hub, and a shop for `library` and `shop*`.
pub fn sites() -> (TestNode, TestNode) {
    let hub = start(None);
    run(&hub, "user login-at admin tier=store");
    let terms = ["--label", "tier=store", "--project", "library", "--project", "shop*"];
    let shop = start(Some(invite(&hub, "shop", &terms)));
    (hub, shop)
}

/// Waits until a site has handed over the projects that it lost.
pub fn until_handed_over(hub: &TestNode, name: &str, shop: &TestNode) {
    wait::within(SOON, || site(hub, name).filter(|site| site["leaving_projects"] == json!([])))
        .unwrap_or_else(|| panic!("no hand-over: {}", shop.log()));
}
