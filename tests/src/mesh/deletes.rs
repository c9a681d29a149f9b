//! Deletes at an invited site.

use crate::mesh::accounts::{PILOT, appoint, enrol, until_let_in};
use crate::mesh::{SOON, invite, said, setup};
use crate::node::TestNode;
use crate::wait;
use crate::web::Web;

/// An authority, a shop that it invited with these flags, and Ann at the shop, who administers `library`.
pub fn hub_and_shop(flags: &[&str]) -> (TestNode, TestNode, Web) {
    let hub = TestNode::with(setup(None));
    enrol(&hub.admin(), "ann");
    appoint(&hub.admin(), "library", "ann", 1);
    let shop = TestNode::with(setup(Some(invite(&hub, "shop", flags))));
    until_let_in(&shop, "ann", PILOT);
    wait::until("level 2", SOON, || (said(&shop, &["mesh", "status"])["level"] != 1).then_some(()));
    let ann = shop.web().signed_in("ann", PILOT);
    (hub, shop, ann)
}

/// Waits until an anonymous `GET` has this status.
pub fn until_status(node: &TestNode, path: &str, status: u16) {
    wait::until(&format!("{status} for {path}"), SOON, || (node.web().get(path).status == status).then_some(()));
}
