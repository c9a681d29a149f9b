//! The console's overview of a mesh: problems, links, and each site's missing images.

use serde_json::json;
use tests::mesh::overview::{problems, text, until_links, until_problem};
use tests::mesh::prune;

use super::*;

#[test]
fn a_conflict_is_a_problem_until_it_is_resolved() {
    let mut first = TestNode::with(setup(None));
    let mut shop = TestNode::with(setup(Some(invite(&first, "shop", &["--authority"]))));
    until_administered(&shop);
    wait::until("the project", SOON, || has_project(&shop, "library").then_some(()));
    shop.stop();
    let kept = push::image(&first.admin(), "library/app", "1", "here");
    assert_eq!(problems(&first, "conflicts"), [Value::Null; 0]);
    first.stop();
    shop.setup_mut().environment.clear();
    shop.restart();
    push::image(&shop.admin(), "library/app", "1", "there");
    first.restart();
    assert!(until_problem(&first, "conflicts", "library/app:1")["since"].is_u64());
    let choice = json!({ "repository": "library/app", "tag": "1", "digest": kept.digest });
    first.admin().post_json("/api/v2.0/mesh/node/conflicts", &choice).expect(200);
    wait::until("no conflict", SOON, || problems(&first, "conflicts").is_empty().then_some(()));
}

#[test]
fn a_link_over_tcp_has_a_round_trip_and_a_rate_but_no_loss() {
    let mut first = TestNode::with(walled_in(true, None));
    let https = first.registry().host;
    first.stop();
    first.setup_mut().environment.push(("PORTOLAN__MESH__HTTPS".to_owned(), https));
    first.restart();
    let shop = TestNode::with(walled_in(false, Some(invite(&first, "shop", &["--label", "metered=true"]))));
    // A metered site is not asked, and its link is known all the same.
    wait::until("a round trip", SOON, || until_links(&first, 1, &["shop"])[0]["round_trip_micros"].as_u64());
    // A metered site would get a compressible layer as a few kilobytes.
    let layer = prune::push_layers(&first, "library/app:1", &["rate"], 4_000_000).layers.remove(0);
    let digest = tests::image::digest_of(&layer);
    wait::until("the manifest", SOON, || (shop.web().get("/v2/library/app/manifests/1").status == 200).then_some(()));
    let link = std::thread::scope(|scope| {
        let web = shop.web();
        scope.spawn(move || assert!(web.get(&format!("/v2/library/app/blobs/{digest}")).expect(200).body == layer));
        wait::until("the rate of the transfer", SOON, || {
            until_links(&first, 1, &["shop"]).pop().filter(|link| link["sent_per_second"].as_u64() > Some(20_000))
        })
    });
    assert_eq!((text(&link, "to"), text(&link, "path"), &link["loss"]), ("shop", "tcp", &Value::Null));
    assert!(link["received_per_second"].as_u64() < link["sent_per_second"].as_u64(), "{link}");
}
