//! Pushes that wait for copies at other sites.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::APP;
use tests::mesh::prune::{in_step, prune, run, stores};
use tests::mesh::push_copies::{acknowledged, join, put, upload};

use super::*;

/// The status of a `HEAD` of the tag `1`, with a token for these actions.
fn head(node: &TestNode, actions: &str) -> u16 {
    let token = node.admin().get(&format!("/service/token?service=portolan&scope=repository:{APP}:{actions}")).json();
    let bearer = format!("Bearer {}", token["token"].as_str().unwrap());
    node.web().send("HEAD", &format!("/v2/{APP}/manifests/1"), &[("Authorization", &bearer)], &[]).status
}

#[virtual_fleet::test]
fn an_acknowledged_index_and_its_referrer_outlive_their_site() {
    let mut brief = setup(None);
    brief.config.push_str("[gc]\nexists_lease = \"1ms\"\n");
    let mut hub = TestNode::with(brief);
    run(&hub, "mesh rename hub");
    run(&hub, "mesh label hub uplink=pier");
    let far = join(&hub, "far", "--authority");
    let mut near = join(&hub, "near", "--label uplink=pier --label metered=true");
    // The platform is older than the setting, so only the index can bring it along.
    let (platform, layer) = upload(&hub, 1);
    let bytes = platform.to_string().into_bytes();
    put(&hub, &digest_of(&bytes), &platform).expect(201);
    run(&hub, "project edit library --set push_copies=2");
    in_step(&hub, &near);
    let (probe, probed) = upload(&hub, 10);
    let took = wait::timed(|| acknowledged(&hub, "probe", &probe));
    // The next site is asked only after 3 s without an answer.
    assert!((stores(&near, &probed) && !stores(&far, &probed)) || took.as_secs() >= 3, "{took:?}");
    drop(far);
    let index = push::index(&[&bytes]);
    acknowledged(&hub, "1", &index);

    run(&hub, "replication policy create lean --to hub --tag none --prune-copies");
    assert!(prune(&hub)["too_few_copies"].as_u64() > Some(0) && stores(&hub, &layer), "one other copy is not enough");

    let (mut referrer, signature) = upload(&hub, 2);
    referrer["subject"] = push::descriptor(push::INDEX, index.to_string().as_bytes());
    acknowledged(&hub, &digest_of(referrer.to_string().as_bytes()), &referrer);
    acknowledged(&hub, "2", &index);
    near.kill9();
    hub.kill9();
    near.restart();
    run(&near, "gc --now");
    assert!(stores(&near, &layer) && stores(&near, &signature));
    let get = |path: String| near.web().get(&format!("/v2/{APP}/{path}")).expect(200).json();
    assert_eq!(get("manifests/2".into()), index);
    assert_eq!(get(format!("manifests/{}", digest_of(&bytes))), platform);
    let referrers = get(format!("referrers/{}", digest_of(index.to_string().as_bytes())));
    assert_eq!(referrers["manifests"][0]["digest"], json!(digest_of(referrer.to_string().as_bytes())));
}

#[virtual_fleet::test]
fn a_push_without_its_copies_is_refused_and_finished_later() {
    let mut hub = TestNode::with(setup(None));
    run(&hub, "mesh rename hub");
    run(&hub, "mesh label hub region=eu");
    run(&hub, "replication policy create home --project library --to hub --allowed-region eu");
    run(&hub, "project edit library --set push_copies=2");
    let _stranger = join(&hub, "stranger", "--label region=eu --project other");
    let shop = join(&hub, "shop", "--label region=us");
    let (image, layer) = upload(&hub, 1);
    for unfit in ["region=us", "region=eu metered=true"] {
        run(&hub, &format!("mesh label shop {unfit}"));
        in_step(&hub, &shop);
        let refusal = put(&hub, "1", &image).expect(503);
        assert_eq!(refusal.header("Retry-After"), "5");
        let text = refusal.text();
        assert!(text.contains("at 1 of the 2 sites") && text.contains("only 1 may store it"), "{unfit}: {text}");
    }
    hub.kill9();
    hub.restart();
    let anonymous = || hub.web().send("HEAD", &format!("/v2/{APP}/manifests/1"), &[], &[]).status;
    assert_eq!((head(&hub, "pull,push"), head(&hub, "pull"), anonymous()), (404, 200, 401));
    assert!(!stores(&shop, &layer));

    run(&hub, "mesh label shop metered=");
    wait::until("the copy, without a client", SOON, || (anonymous() == 200).then_some(()));
    assert!(stores(&shop, &layer));
    wait::until("a push that may be skipped", SOON, || (head(&hub, "pull,push") == 200).then_some(()));
}
