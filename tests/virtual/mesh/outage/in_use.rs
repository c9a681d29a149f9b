//! A site fetches and keeps the images that are reported as in use, and says truly which of them need the uplink.

use tests::mesh::outage::in_use::{OWN, SETS, put, report_of};
use tests::mesh::prune::prune;

use super::super::retention::{reason, retention};
use super::*;

/// Waits until no image of a set is being fetched, and so many can be pulled.
#[track_caller]
fn until_pullable(web: &Web, set: &str, count: usize) -> Value {
    let read = || web.get(&format!("{SETS}/{set}")).expect(200).json();
    let is_settled = |set: &Value| set["figures"]["fetching"] == 0 && set["figures"]["pullable"] == count;
    wait::within(SOON, || Some(read()).filter(is_settled)).unwrap_or_else(|| panic!("{:#}", read()))
}

fn host(node: &TestNode) -> String {
    node.registry().address().replace("http://", "")
}

fn until_problem(node: &TestNode, id: &str) {
    wait::until(id, SOON, || node.admin().get("/api/v2.0/mesh/problems").text().contains(id).then_some(()));
}

#[virtual_fleet::test]
fn an_image_counts_exactly_if_every_machine_can_pull_it_without_the_uplink() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &sites;
    let (_, children) = index(hub, "library/multi", "1", "multi", &["amd64", "arm64", "s390x"]);
    let [ran, _] = ["old", "new"].map(|seed| image(hub, "library/moved", "1", &[seed]));
    let [blocked, ..] = ["blocked", "gated"].map(|name| image(hub, &format!("library/{name}"), "1", &[name]));
    index(hub, "library/foreign", "1", "foreign", &["s390x"]);
    sites.sync();
    // The repository, the version that runs, and a part of the reason.
    let rows = [
        ("multi", "", None),
        ("moved", ran.digest.as_str(), None),
        ("blocked", "", Some("is blocked")),
        ("gated", "", Some("the gate scanned")),
        ("absent", "", Some("no")),
        ("foreign", "", Some("no image for linux/amd64")),
    ];
    let ways = [(OWN.to_owned(), "library"), (host(hub), "cache/library")];
    let mut names = vec!["nginx".to_owned(), "docker.io/library/nginx:latest".to_owned(), "no!name".to_owned()];
    for (host, _) in &ways {
        names.extend(rows.map(|(name, digest, _)| format!("{host}/library/{name}:1 {digest}").trim().to_owned()));
    }
    put(&shop.admin(), "cluster", &report_of(&names)).expect(200);
    until_pullable(&shop.admin(), "cluster", 8);
    until_stored(shop, &ran);
    assert!(!stores(shop, &children[2].layers[0]));

    until_problem(hub, "images_in_use@shop");
    let block = run(hub, &format!("artifact block {} --reason worm", digest_of(&blocked.layers[0])));
    assert_eq!(block["in_use"]["sites"], json!(["shop"]));
    for (project, path) in [("library", "gated"), ("cache", "library/gated")] {
        let options = "--severity high --wait 0 --mode enforce";
        run(hub, &format!("gate create scanned --project {project} --repository {path} {options}"));
    }
    sites.cut();
    sites.shop.kill9();
    sites.shop.restart();
    let shop = &sites.shop;
    let set = until_pullable(&shop.admin(), "cluster", 4);
    for (host, prefix) in &ways {
        for (name, _, why) in rows {
            let full = format!("{host}/library/{name}:1");
            let shown = set["images"].as_array().unwrap().iter().find(|image| image["image"] == full).unwrap();
            assert_eq!(
                shown["reason"].as_str().map(|text| text.contains(why.unwrap_or("?"))),
                why.map(|_| true),
                "{shown}"
            );
            for architecture in ["amd64", "arm64"].into_iter().filter(|_| name != "foreign") {
                let pulled = pull_as(&shop.web(), &format!("{prefix}/{name}"), "1", architecture);
                assert_eq!(pulled.is_ok(), shown["state"] == "pullable", "{shown}: {:?}", pulled.err());
            }
        }
    }
    let status = shop.cli(&["status"]).stdout();
    assert!(status.contains("4 of 14 images in use can be pulled without the uplink"), "{status}");
    assert!(status.contains("nginx:latest: docker.io is no alias"), "{status}");
    assert_eq!(["images_in_use", "images_in_use_pullable"].map(|name| metric(shop, name)), [14, 4]);
}

#[virtual_fleet::test]
fn no_site_removes_an_image_in_use_and_an_offline_site_is_unknown() {
    let mut sites = Sites::start();
    let Sites { hub, shop } = &sites;
    let [ran, unused, tagged] = ["ran", "unused", "tagged"].map(|seed| image(hub, "library/app", "1", &[seed]));
    let pulled = image(hub, "library/app", "2", &["pulled"]);
    sites.sync();
    let mut report = report_of(&[format!("{OWN}/app:1 {}", ran.digest)]);
    put(&shop.admin(), "cluster", &report).expect(200);
    pull_as(&shop.web(), "library/app", "2", "amd64").unwrap();
    for image in [&ran, &tagged, &pulled] {
        until_stored(shop, image);
    }

    run(shop, "replication policy create lean --to shop --tag none --prune-copies");
    wait::until("the pruning", SOON, || (prune(shop).is_object() && !stores(shop, &pulled.layers[0])).then_some(()));
    assert!(stores(shop, &ran.layers[0]) && stores(shop, &tagged.layers[0]));
    retention(hub, "create last --newest 1");
    sites.sync();
    let preview = retention(hub, "run --dry-run");
    assert_eq!([&ran, &unused, &tagged].map(|it| reason(&preview, &it.digest).contains("pulled")), [true, false, true]);
    let delete_untagged =
        |hub: &TestNode| run(hub, "job run delete-untagged --set older_than=1ms --wait")["result"].clone();
    assert_eq!(delete_untagged(hub), 0, "a rollback goes back to the unused one");
    hub.admin().send("DELETE", "/v2/library/app/manifests/1", &[], b"").expect(202);
    assert_eq!(delete_untagged(hub), 1);
    push::manifest(&hub.admin(), "library/app", "1", &tagged.manifest).expect(201);
    hub.web().get(&format!("/v2/library/app/manifests/{}", ran.digest)).expect(200);

    let figures = |hub: &TestNode| {
        hub.admin().get("/api/v2.0/mesh/site-list?site=shop").json()["sites"][0]["in_use"]["figures"].clone()
    };
    wait::until("the shop's figures", SOON, || (figures(hub)["pullable"] == 1).then_some(()));
    let path = "/api/v2.0/mesh/projects/library/image-usage";
    let usage = hub.admin().get(path).expect(200).json();
    assert_eq!((&usage["sites"], &usage["unknown"]), (&json!({ &ran.digest: ["shop"] }), &json!([])));
    hub.web().get(path).expect(401);
    assert_eq!(hub.admin().get(&path.replace("library", "cache")).json()["sites"], json!({}));

    report["interval_seconds"] = json!(1);
    put(&shop.admin(), "cluster", &report).expect(200);
    until_problem(shop, "stale_image_set@shop");
    wait::until("the stale report", SOON, || {
        (hub.admin().get(path).json()["unknown"] == json!(["shop"])).then_some(())
    });

    // The last report of an offline site still names its images, also after a restart.
    sites.shop.stop();
    sites.hub.stop();
    sites.hub.restart();
    let usage = sites.hub.admin().get(path).json();
    assert_eq!((&usage["sites"], &usage["unknown"]), (&json!({ &ran.digest: ["shop"] }), &json!(["shop"])));
    let critical = sites.hub.admin().get("/api/v2.0/mesh/critical-images-in-use").expect(200).json();
    assert_eq!(json!([critical["images"], critical["unscanned"], critical["known_sites"]]), json!([[], 1, 0]));
    run(&sites.hub, "project edit library --set tag_fallback=false");
    assert_eq!(delete_untagged(&sites.hub), 0);
    wait::until("stale figures", SOON, || (figures(&sites.hub)["stale"] == true).then_some(()));
    sites.shop.restart();
    sites.shop.admin().send("DELETE", &format!("{SETS}/cluster"), &[], b"").expect(200);
    wait::until("the end of the figures", SOON, || figures(&sites.hub).is_null().then_some(()));
}

/// Gives a node a cache that has no room for any layer.
fn add_tiny_cache(node: &TestNode, upstream: &TestNode) {
    let url = upstream.registry().address();
    let upstream =
        json!({ "name": "up", "type": "docker-registry", "url": url, "private_address": true, "public": true });
    node.admin().post_json("/api/v2.0/registries", &upstream).expect(201);
    run(node, "project create cache --public --upstream up");
    run(node, "project edit cache --set proxy_cache_bytes=1KiB");
}

fn pull_until_evicted(node: &TestNode, image: &PushedImage) {
    node.web().get(&format!("/v2/cache/library/app/blobs/{}", digest_of(&image.layers[0]))).expect(200);
    node.await_kept();
    wait::until("the eviction", SOON, || (!stores(node, &image.layers[0])).then_some(()));
}

#[virtual_fleet::test]
fn a_full_cache_keeps_an_image_until_a_week_after_its_use() {
    let (upstream, mut node) = (TestNode::plain(), TestNode::plain());
    let [first, second, other] = ["1", "2", "3"].map(|tag| image(&upstream, "library/app", tag, &[tag]));
    let report = |tag: &str| report_of(&[format!("{}/library/app:{tag}", host(&upstream))]);
    put(&node.admin(), "cluster", &report("1")).expect(200);
    add_tiny_cache(&node, &upstream);
    until_stored(&node, &first);
    until_pullable(&node.admin(), "cluster", 1);
    put(&node.admin(), "cluster", &report("2")).expect(200);
    assert_eq!(until_pullable(&node.admin(), "cluster", 1)["kept_for_rollback"], 1);
    for (days, is_kept) in [(6, true), (8, false)] {
        node.stop();
        node.setup_mut().skew = days * 86_400;
        node.restart();
        pull_until_evicted(&node, &other);
        wait::until("the version that left", SOON, || (stores(&node, &first.layers[0]) == is_kept).then_some(()));
        assert!(stores(&node, &second.layers[0]));
    }

    // A private cache helps only machines that log in for its registry.
    run(&node, "project edit cache --public=false");
    for registries in [vec![], vec![host(&upstream)]] {
        let mut report = report("2");
        report["private_registries"] = json!(registries);
        put(&node.admin(), "cluster", &report).expect(200);
        until_pullable(&node.admin(), "cluster", registries.len());
    }
}

#[virtual_fleet::test]
fn a_blob_that_arrives_during_an_eviction_is_evicted_later() {
    let (upstream, node) = (TestNode::plain(), TestNode::plain());
    add_tiny_cache(&node, &upstream);
    // The download takes longer than two passes of eviction.
    run(&node, "project edit cache --set proxy_speed_kb=100");
    pull_until_evicted(&node, &image(&upstream, "library/app", "1", &["slow"]));
}

#[virtual_fleet::test]
fn a_robot_learns_and_keeps_only_what_it_may_pull_and_bad_reports_change_nothing() {
    let node = TestNode::plain();
    let [own, _] = ["shop", "vault"].map(|project| {
        push::project(&node.admin(), project, false);
        image(&node, &format!("{project}/app"), "1", &[project])
    });
    let rights = [
        json!({ "kind": "project", "namespace": "shop", "access": [{ "resource": "repository", "action": "pull" }] }),
        json!({ "kind": "system", "namespace": "/", "access": [{ "resource": "preheat-instance", "action": "update" }] }),
    ];
    let [puller, robot] = [("puller", &rights[..1]), ("host", &rights[..])].map(|(name, rights)| {
        let robot = json!({ "name": name, "level": "system", "duration": -1, "permissions": rights });
        let robot = node.admin().post_json("/api/v2.0/robots", &robot).expect(201).json();
        node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap())
    });
    let report = report_of(&["shop", "vault", "void"].map(|project| format!("{}/{project}/app:1", host(&node))));
    put(&puller, "host", &report).expect(403);
    let set = put(&robot, "host", &report).expect(200).json();
    assert_eq!(set["images"][0].to_string().replace("vault", "void"), set["images"][1].to_string());
    let usage = node.admin().get("/api/v2.0/mesh/image-usage").json();
    assert_eq!(Vec::from_iter(usage["sites"].as_object().unwrap().keys()), [&own.digest]);

    put(&node.admin(), "cluster", &report).expect(200);
    put(&robot, "cluster", &report).expect(409);
    for method in ["GET", "DELETE"] {
        robot.send(method, &format!("{SETS}/cluster"), &[], b"").expect(404);
    }
    assert!(!robot.get(SETS).expect(200).text().contains("cluster"));

    let many = vec![json!({ "image": "a" }); 5001];
    for (name, bad) in [
        ("Host", json!({ "images": [] })),
        ("host", json!({})),
        ("host", json!({ "images": many })),
        ("host", json!({ "images": [{ "image": "a", "digest": "b" }] })),
        ("host", json!({ "images": [], "platforms": ["amd64"] })),
        ("host", json!({ "images": [], "hosts": ["https://a"] })),
        ("host", json!({ "images": [], "interval_seconds": 0 })),
    ] {
        assert!([400, 422].contains(&put(&robot, name, &bad).status), "{name}: {bad}");
    }
    until_pullable(&robot, "host", 1);
    run(&node, "robot disable host");
    assert_eq!(until_pullable(&node.admin(), "host", 0)["kept_for_rollback"], 0, "the image still runs");
}
