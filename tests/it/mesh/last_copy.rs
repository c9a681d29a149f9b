//! No planned step removes the last copy of an image, and images with too few copies are counted.

use serde_json::json;
use tests::mesh::last_copy::{join, push_own};
use tests::mesh::prune::pull;

use super::*;

#[test]
fn of_two_sites_that_leave_together_one_keeps_the_image_that_only_they_have() {
    let hub = TestNode::with(setup(None));
    let shops = ["one", "two"].map(|name| join(&hub, name, &["--label", "tier=shop"]));
    let image = push_own(&shops[0], "library/till:1");
    pull(&shops[1], "library/till", &image);
    let leave = |shop: &TestNode| {
        let web = shop.admin();
        move || web.post_json("/api/v2.0/mesh/departure", &json!({})).status
    };
    let statuses = std::thread::scope(|threads| {
        [threads.spawn(leave(&shops[0])), threads.spawn(leave(&shops[1]))].map(|thread| thread.join().unwrap())
    });
    assert!(statuses.contains(&409), "{statuses:?}");
}
