//! History ends on real nodes, with a window of a second: nothing alive is lost, and nothing deleted comes back.

use tests::mesh::history::{churn, count, set_window, until_erased};
use tests::mesh::outcomes::{pulls, put};
use tests::mesh::{APP, SOON, tags};
use tests::node::TestNode;
use tests::wait;

#[test]
fn a_lone_node_that_is_killed_during_a_cut_finishes_it() {
    let mut node = TestNode::plain();
    let kept = put(&node, "library/app:kept", "kept");
    churn(&node, 12);
    node.stop();
    set_window(node.setup_mut(), "1s");
    node.restart();
    for _ in 0..3 {
        let removed = |node: &TestNode| {
            let history = node.admin().get("/api/v2.0/mesh/node/status").json()["history"].take();
            history["set_aside"].as_u64().unwrap() + history["erased"].as_u64().unwrap()
        };
        let before = removed(&node).min(2160);
        wait::until("a step of the cut", SOON, || (removed(&node) > before).then_some(()));
        node.kill9();
        node.restart();
        assert_eq!(tags(&node, APP), ["kept"]);
    }
    until_erased(&node, 2160);
    assert!(count(&node, "held") < 30);
    pulls(&node, "library/app:kept", &kept);
}
