//! Work on a whole fleet: rollouts, the list of sites, selectors, names, and policies of proxy caches.

use serde_json::json;
use tests::mesh::cli;

use super::*;

#[track_caller]
fn prints(node: &TestNode, command: &str, code: i32, piece: &str) {
    let done = cli(node, command);
    assert!(done.code() == Some(code) && done.everything().contains(piece), "{command}: {done:?}");
}

/// Waits until a part of a command's JSON has a value, and returns all of it.
#[track_caller]
fn until_shown(node: &TestNode, command: &str, pointer: &str, expected: impl Into<Value>) -> Value {
    let (expected, mut last) = (expected.into(), Value::Null);
    let found = wait::within(SOON, || {
        last = serde_json::from_str(&cli(node, &format!("{command} -o json")).stdout()).ok()?;
        (last.pointer(pointer) == Some(&expected)).then_some(())
    });
    assert!(found.is_some(), "{command}: {pointer} is not {expected} in {last:#}");
    last
}

fn names(list: &Value) -> String {
    list.as_array().unwrap().iter().map(|row| row["site"].as_str().unwrap()).collect::<Vec<_>>().join(" ")
}

/// The sites hq, shop-2 and shop-10.
fn fleet() -> [TestNode; 3] {
    let hub = TestNode::with(setup(None));
    run(&hub, "mesh rename hq");
    let shop = |name, region| join(&hub, name, &["--label", "tier=store", "--label", region]);
    let (near, far) = (shop("shop-2", "region=north"), shop("shop-10", "Region=south"));
    knows_three(&hub);
    assert_ne!(site(&hub, "shop-10").unwrap()["status"]["version"], "", "the first status is complete");
    [hub, near, far]
}

fn stop(hub: &TestNode, shop: &mut TestNode) {
    shop.stop();
    until_shown(hub, "mesh sites shop-10", "/0/state", "offline");
}

#[virtual_fleet::test]
fn a_rollout_counts_only_the_sites_that_are_known_to_store_the_image() {
    let [mut hub, _near, mut far] = fleet();
    push::project(&hub.admin(), "shop", false);
    image(&hub.admin(), "shop/till", "v1", MIB);
    prints(&hub, "rollout shop/till:v1", 0, "No replication policy sends this image");
    prints(&hub, "replication policy create typo --to tier=stores", 0, "warning: typo: no site matches");
    run(&hub, "replication policy create releases --project shop --tag v* --to tier=store --schedule manual");
    let waiting = until_shown(&hub, "rollout shop/till:v1", "/sites/1/reason", "waiting for its schedule");
    assert!(waiting["stored"] == 0 && waiting["sites"][1]["missing_bytes"].as_u64() >= Some(MIB as u64), "{waiting}");
    run(&hub, "replication policy edit releases --project shop --mode eager");
    prints(&hub, "rollout shop/till:v1 --wait --timeout 2m", 0, "Stored at 2 of 2 sites.");
    // An image that two policies want counts once.
    run(&hub, "replication policy create again --project shop --to tier=store");
    run(&hub, "replication policy status --project shop --wait --timeout 2m");
    until_shown(&hub, "rollout", "/rollouts/0/stored", 2);
    until_shown(&hub, "mesh sites shop-10", "/0/version", env!("CARGO_PKG_VERSION"));

    stop(&hub, &mut far);
    let second = image(&hub.admin(), "shop/till", "v2", MIB);
    prints(&hub, "rollout shop/till:v2 --wait --min-sites 50% --timeout 2m", 0, "1 of 2 sites, 1 offline");
    prints(&hub, "rollout shop/till:v2 --wait --timeout 0s", 7, "its node was shut down");
    prints(&hub, "rollout shop/till:v2 --wait --site hq,region=north", 0, "2 of 2 sites");
    prints(&hub, "rollout shop/till:v2 --site tier=stores", 1, "no site matches");
    prints(&hub, "rollout --site shop-10", 0, "0 of 1 site, 1 offline");
    let row = &run(&hub, &format!("rollout shop/till@{}", second.digest))["sites"][0];
    assert!(row["last_contact"].is_u64() && row["missing_bytes"].as_u64() > Some(MIB as u64), "{row}");

    // Reports and versions outlast a restart.
    hub.stop();
    hub.restart();
    let recent = until_shown(&hub, "rollout", "/rollouts/0/stored", 1);
    assert_eq!(names(&recent["rollouts"][0]["sites"]), "shop-10");
    assert_eq!(json!([recent["rollouts"][0]["tag"], recent["rollouts"][1]["stored"]]), json!(["v2", 2]));
    let listed = until_shown(&hub, "mesh sites region=south", "/0/replication/missing_images", 1);
    assert_eq!(listed[0]["version"], env!("CARGO_PKG_VERSION"));
    until_shown(&hub, "mesh sites shop-2", "/0/state", "online");
    for (filter, expected) in [
        ("--site tier=store", "shop-2 shop-10"),
        ("--state online --sort -name", "shop-2 hq"),
        ("--replication behind", "shop-10"),
        ("--sort -missing", "shop-10 hq shop-2"),
        ("--version !0.*", ""),
    ] {
        assert_eq!(names(&run(&hub, &format!("mesh sites {filter}"))), expected, "{filter}");
    }

    let both_are_safe = "portolan_mesh_images{copies=\"several\"} 2";
    wait::until("the copies", SOON, || hub.admin().get("/metrics").text().contains(both_are_safe).then_some(()));

    // The site has not reported on this version of the policy.
    run(&hub, "replication policy delete again --project shop --yes");
    run(&hub, "replication policy edit releases --project shop --platform linux/arm64");
    assert_eq!(run(&hub, "rollout shop/till:v1")["sites"][0]["missing_bytes"], Value::Null);
    let listed = until_shown(&hub, "mesh sites shop-10", "/0/replication/state", "unknown");
    assert_eq!(listed[0]["replication"]["missing_images"], Value::Null);
    far.restart();
    prints(&hub, "rollout shop/till:v2 --wait --timeout 2m", 0, "2 of 2 sites");
    assert!(stores(&far, &second));
}

#[virtual_fleet::test]
fn rollouts_in_a_row_do_not_wait_for_the_pause_between_comparisons() {
    let hub = TestNode::with(setup(None));
    let web = hub.admin();
    image(&web, APP, "v1", MIB);
    let ask = || {
        web.get("/api/v2.0/mesh/projects/library/rollout?image=library/app:v1").expect(200);
    };
    let milliseconds_of_twenty = || {
        ask();
        let began = virtual_fleet::elapsed();
        for _ in 0..20 {
            ask();
        }
        virtual_fleet::elapsed().saturating_sub(began).as_millis()
    };
    let without_policy = milliseconds_of_twenty();
    run(&hub, "replication policy create releases --tag prod");
    let with_policy = milliseconds_of_twenty();
    assert!(with_policy < without_policy + 500, "{with_policy} ms with a policy, {without_policy} ms without");
}

#[virtual_fleet::test]
fn an_image_that_arrives_after_a_report_is_not_covered_by_it() {
    let [mut hub, mut near, mut far] = fleet();
    run(&hub, "replication policy create all --to shop-10");
    let robot = run(&hub, "robot create ci --project library");
    let pusher = near.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    wait::until("the robot", SOON, || (pusher.get("/v2/").status == 200).then_some(()));
    far.stop();
    hub.stop();
    image(&pusher, APP, "early", MIB);
    near.stop();
    hub.restart();
    far.restart();
    image(&hub.admin(), APP, "late", MIB);
    until_shown(&hub, "rollout", "/rollouts/0/stored", 1);
    stop(&hub, &mut far);
    near.restart();
    let rollout = "rollout library/app:early";
    let arrived = until_shown(&hub, rollout, "/total", 1);
    assert_eq!(arrived["stored"], 0, "{arrived:#}");
    // Without any link the hub counts shop-10 as offline, even if it missed the notice of its shutdown.
    near.stop();
    assert_eq!(until_shown(&hub, rollout, "/offline", 1)["total"], 1);
}

#[virtual_fleet::test]
fn a_policy_brings_a_cached_image_to_every_shop_keeps_it_and_follows_its_tag() {
    let (mut upstream, [hub, near, mut far]) = (TestNode::plain(), fleet());
    let (first, other) = (image(&upstream.admin(), APP, "1.27", MIB), image(&upstream.admin(), APP, "other", MIB));
    run(&hub, &format!("upstream create outside --url http://{} --private-address", upstream.registry().host));
    run(&hub, "project create cache --public --upstream outside --freshness ttl=2s");
    let create = "replication policy create base --project cache --to tier=store --repository library/app";
    for (flags, cause) in
        [("--tag 1.*", "without wildcards"), ("--tag 1 --prune-copies", "can't have"), ("--tag .1", "valid")]
    {
        prints(&hub, &format!("{create} {flags}"), 1, cause);
    }
    stop(&hub, &mut far);
    run(&hub, &format!("{create} --tag 1.27"));
    let rollout = "rollout cache/library/app:1.27";
    assert_eq!(until_shown(&hub, rollout, "/stored", 1)["offline"], 1);
    far.restart();
    settled(&hub, "base");
    assert!(stores(&near, &first) && stores(&far, &first) && !stores(&hub, &first));
    let rebuilt = run(&near, "mesh rebuild");
    assert!(rebuilt["images"] == 0 && rebuilt["left_to_policies"] == 1, "{rebuilt}");

    let second = image(&upstream.admin(), APP, "next", MIB);
    push::manifest(&upstream.admin(), APP, "1.27", &push::index(&[&second.manifest]).to_string().into_bytes())
        .expect(201);
    wait::until("the moved tag", SOON, || (stores(&near, &second) && stores(&far, &second)).then_some(()));
    until_shown(&hub, "rollout", "/rollouts/0/stored", 2);
    run(&hub, "replication policy create typo --project cache --to shop-2 --repository library/app --tag 1.72");
    assert!(until_state(&hub, "typo", "shop-2", "failing")["last_error"].as_str().unwrap().contains("app:1.72"));

    // The cache is over its limit, and evicts all but the policy's image, which it could not fetch again.
    let layer = |image: &PushedImage| format!("/v2/cache/{APP}/blobs/{}", digest_of(&image.layers[0]));
    near.web().get(&layer(&other)).expect(200);
    near.await_kept();
    upstream.stop();
    far.stop();
    assert!(blob_file(&near, &other.layers[0]).exists());
    run(&hub, "project edit cache --set proxy_cache_bytes=1KiB");
    wait::until("the eviction", SOON, || (!blob_file(&near, &other.layers[0]).exists()).then_some(()));
    assert!(near.web().get(&format!("/v2/cache/{APP}/manifests/1.27")).expect(200).text().contains(&second.digest));
    near.web().get(&layer(&second)).expect(200);
    run(&hub, "replication policy delete base --project cache --yes");
    wait::until("the end of the pin", SOON, || (!stores(&near, &second)).then_some(()));
}

#[virtual_fleet::test]
fn selectors_give_a_result_for_each_site_and_any_site_can_be_renamed() {
    let [hub, near, mut far] = fleet();
    let pushed = image(&hub.admin(), APP, "v1", MIB);
    wait::until("the tag", SOON, || (tags(&near, APP) == ["v1"]).then_some(()));
    stop(&hub, &mut far);
    for (command, code, piece) in [
        ("prefetch library/app:v1 --site tier=store", 7, "Succeeded for 1 of 2 sites. Offline: shop-10."),
        ("gc --site hq,shop-2", 0, "shop-2: Nothing was freed."),
        ("gc --site hq,shop-3", 3, "no site matches \"shop-3\""),
        ("gc --site tier==", 2, "names or labels"),
        ("mesh label shop-* wave=1", 0, "shop-10: region=south tier=store wave=1"),
        ("mesh ping region=north", 0, "1 of 1 site."),
        ("mesh remove wave=1&region=north", 2, "not confirmed"),
        ("mesh invite shop-3 --label tier=van --project library --expires-in 3d", 0, "portolan-join"),
        ("mesh pending", 0, "library   tier=van"),
        ("mesh rename shop-2 shop-3", 5, "already exists"),
        ("mesh rename shop-2 a=b", 1, "letters, digits"),
        ("replication policy create by-name --to shop-*", 0, ""),
        ("mesh rename shop-2 kiosk", 1, "the replication policy by-name"),
        ("mesh rename shop-2 kiosk --force", 0, "Renamed shop-2 to kiosk."),
        ("mesh rename shop-10 shop-south", 0, "Renamed"),
    ] {
        prints(&hub, command, code, piece);
    }
    assert!(stores(&near, &pushed));

    let folder = tempfile::tempdir().unwrap();
    let [key, phrase, list] = ["key", "phrase", "list"].map(|name| folder.path().join(name).display().to_string());
    std::fs::write(&list, "site,projects,Region,PIN\nshop-4,library,west,1234\n").unwrap();
    prints(&hub, &format!("mesh invite --from {list}"), 2, "every site can read: pin?");
    std::fs::write(&phrase, "a rather long passphrase").unwrap();
    run(&hub, &format!("mesh root export {key} --passphrase-file {phrase}"));
    prints(&hub, "mesh rename office", 4, "needs the root key");
    run(&hub, &format!("mesh rename office --root-key {key} --passphrase-file {phrase} --yes"));
    far.restart();
    until_shown(&hub, "mesh status --site *", "/2/result/site", "shop-south");
    assert_eq!(names(&run(&hub, "mesh status --site *")), "kiosk office shop-south");
    until_shown(&far, "mesh sites", "/1/site", "office");
    prints(&hub, "rollout library/app:v1 --wait --all --timeout 2m", 0, "shop-south  stored");
}
