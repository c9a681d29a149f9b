//! Pushes that wait for copies at other sites.

use tests::mesh::APP;
use tests::mesh::prune::{run, stores};
use tests::mesh::push_copies::{acknowledged, join, put, upload};

use super::*;

#[test]
fn a_retry_finishes_a_push_whose_copy_came_too_late() {
    let hub = TestNode::with(setup(None));
    let mut shop = join(&hub, "shop", "--label tier=shop");
    run(&hub, "project edit library --set push_copies=2");
    shop.kill9();
    let (image, layer) = upload(&hub, 1);
    let text = put(&hub, "1", &image).expect(503).text();
    assert!(text.contains("(shop: ") && text.contains("push again"), "{text}");
    shop.restart();
    acknowledged(&hub, "1", &image);
    assert!(stores(&shop, &layer));
    assert_eq!(tags(&shop, APP), ["1"]);
}
