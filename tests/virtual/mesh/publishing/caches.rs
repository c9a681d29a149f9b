//! A public cache whose upstream has a login, and a cache of several registries. The upstreams are other nodes.

use serde_json::json;
use tests::image::digest_of;
use tests::mesh::accounts::{PILOT, enrol};
use tests::mesh::prune::{in_step, run};
use tests::mesh::publishing::{PRIVATE, PUBLIC, add_upstream, login_flags, pulls};
use tests::mesh::{SOON, invite, setup};
use tests::node::TestNode;
use tests::{push, wait};

/// A registry with a public and a private repository, and a node whose public cache `hub` has a login for it.
fn hosted_and_cache() -> (TestNode, TestNode) {
    let hosted = TestNode::plain();
    push::image(&hosted.admin(), "library/nginx", "v1", "public");
    push::image(&hosted.admin(), "alice/payroll", "v1", "private");
    let node = TestNode::plain();
    add_upstream(&node, "hosted", &hosted.registry().address(), &login_flags(&node));
    run(&node, "project create hub --public --upstream hosted");
    (hosted, node)
}

#[virtual_fleet::test]
fn visitors_learn_nothing_of_a_repository_that_only_the_login_opens() {
    let (mut hosted, mut node) = hosted_and_cache();
    assert!(pulls(&node.admin(), PRIVATE, "v1") && pulls(&node.admin(), PUBLIC, "v1"));
    enrol(&node.admin(), "mallory");
    let manifest = node.admin().get(&format!("/v2/{PRIVATE}/manifests/v1"));
    let digest = manifest.header("Docker-Content-Digest");
    let layer = manifest.json()["layers"][0]["digest"].as_str().unwrap().to_owned();
    let ns = hosted.registry().host;
    let reads = |repository: &str| {
        let escaped = repository.replace('/', "%252F");
        [
            format!("/v2/hub/{repository}/manifests/v1"),
            format!("/v2/hub/{repository}/manifests/{digest}"),
            format!("/v2/hub/{repository}/blobs/{layer}"),
            format!("/v2/hub/{repository}/tags/list"),
            format!("/v2/hub/{repository}/referrers/{digest}"),
            format!("/v2/{repository}/manifests/v1?ns={ns}"),
            format!("/api/v2.0/projects/hub/repositories/{escaped}/artifacts"),
            format!("/api/v2.0/projects/hub/repositories/{escaped}/artifacts/v1"),
        ]
    };
    let lists = [
        "/v2/_catalog",
        "/api/v2.0/repositories",
        "/api/v2.0/projects/hub/repositories",
        "/api/v2.0/projects/hub/artifacts",
        "/api/v2.0/projects/hub/summary",
        "/api/v2.0/search?q=pay",
    ];
    let check = |node: &TestNode| {
        for visitor in [node.web(), node.web().signed_in("mallory", PILOT)] {
            for (cached, unknown) in reads("alice/payroll").iter().zip(reads("alice/unknown")) {
                let status = visitor.get(cached).status;
                assert!(status >= 400, "{cached}");
                assert_eq!(status, visitor.get(&unknown).status, "{cached} reveals that it is cached");
            }
            for list in lists {
                assert!(!visitor.get(list).text().contains("payroll"), "{list}");
            }
            assert!(visitor.get("/api/v2.0/projects/hub/repositories").text().contains(PUBLIC));
            assert_eq!(visitor.get("/api/v2.0/projects/hub").json()["repo_count"], 1);
            assert!(pulls(&visitor, PUBLIC, "v1"));
        }
        assert!(pulls(&node.admin(), PRIVATE, "v1"));
    };
    check(&node);

    run(&node, "upstream edit hosted --login=");
    hosted.stop();
    node.await_kept();
    node.stop();
    node.restart();
    check(&node);
    run(&node, "upstream edit hosted --publish-all");
    assert!(pulls(&node.web(), PRIVATE, "v1"));
    run(&node, "upstream edit hosted --publish-all=false");
    assert!(!pulls(&node.web(), PRIVATE, "v1"));
}

#[virtual_fleet::test]
fn the_first_version_that_needs_the_login_closes_a_public_repository() {
    let (hosted, node) = hosted_and_cache();
    assert!(pulls(&node.web(), PUBLIC, "v1"));
    run(&hosted, "project edit library --public false");
    push::image(&hosted.admin(), "library/nginx", "v1", "secret");
    node.web().get(&format!("/v2/{PUBLIC}/manifests/v1")).expect(401);
    assert!(pulls(&node.admin(), PUBLIC, "v1"));
}

#[virtual_fleet::test]
fn a_public_repository_at_another_upstream_does_not_open_its_private_namesake() {
    let (_hosted, node) = hosted_and_cache();
    let other = TestNode::plain();
    push::project(&other.admin(), "alice", true);
    for repository in ["alice/payroll", "alice/tool"] {
        push::image(&other.admin(), repository, "open", "public");
    }
    add_upstream(&node, "other", &other.registry().address(), "");
    run(&node, "project edit hub --upstream hosted --upstream other");
    assert!(pulls(&node.web(), "hub/alice/tool", "open") && pulls(&node.admin(), PRIVATE, "open"));
    for path in ["tags/list", "manifests/v1"] {
        node.web().get(&format!("/v2/{PRIVATE}/{path}")).expect(401);
    }
    let json = [("Content-Type", "application/json")];
    node.admin().send("PUT", "/api/v2.0/projects/hub", &json, br#"{"registries": []}"#).expect(403);
}

#[virtual_fleet::test]
fn a_shop_takes_the_refusal_of_the_shop_that_passes_an_image_on() {
    let mut hosted = TestNode::plain();
    push::image(&hosted.admin(), "library/nginx", "v1", "public");
    let mut office = TestNode::with(setup(None));
    let name = run(&office, "mesh status")["site"].take();
    let flags = format!("{} --fetched-by {}", login_flags(&office), name.as_str().unwrap());
    add_upstream(&office, "hosted", &hosted.registry().address(), &flags);
    run(&office, "project create hub --public --upstream hosted");
    let [holder, shop] = ["holder", "shop"].map(|name| TestNode::with(setup(Some(invite(&office, name, &[])))));
    wait::until("the public image", SOON, || pulls(&shop.web(), PUBLIC, "v1").then_some(()));
    run(&hosted, "project edit library --public false");
    push::image(&hosted.admin(), "library/nginx", "v2", "secret");
    wait::until("the prefetch", SOON, || holder.cli(&["prefetch", &format!("{PUBLIC}:v2")]).succeeded().then_some(()));
    in_step(&office, &shop);
    hosted.stop();
    office.stop();
    // 503 lasts until the shop has a link to the holder.
    let status = || Some(shop.web().get(&format!("/v2/{PUBLIC}/manifests/v2")).status).filter(|status| *status != 503);
    assert_eq!(wait::until("an answer", SOON, status), 401);
}

#[virtual_fleet::test]
fn a_reporter_without_a_role_keeps_public_images_and_learns_nothing_of_private_ones() {
    let (hosted, node) = hosted_and_cache();
    assert!(pulls(&node.admin(), PRIVATE, "v1"));
    let access = json!([{ "resource": "preheat-instance", "action": "update" }]);
    let rights = json!([{ "kind": "system", "namespace": "/", "access": access }]);
    let robot = json!({ "name": "cluster", "level": "system", "duration": -1, "permissions": rights });
    let robot = node.admin().post_json("/api/v2.0/robots", &robot).expect(201).json();
    let reporter = node.web().signed_in(robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let host = hosted.registry().host;
    let images =
        ["alice/payroll", "alice/unknown", "library/nginx"].map(|name| json!({ "image": format!("{host}/{name}:v1") }));
    let report = json!({ "images": images }).to_string();
    let json = [("Content-Type", "application/json")];
    let set =
        reporter.send("PUT", "/api/v2.0/mesh/node/image-sets/cluster", &json, report.as_bytes()).expect(200).json();
    let [private, unknown, public] = [0, 1, 2].map(|at| &set["images"][at]);
    assert!(private["reason"].is_string() && private["reason"] == unknown["reason"], "{set}");
    assert_eq!(public["repository"], PUBLIC, "{set}");
}

#[virtual_fleet::test]
fn a_public_manifest_gives_no_right_to_a_private_layer_in_the_same_cache() {
    let (hosted, node) = hosted_and_cache();
    let secret = push::image(&hosted.admin(), "alice/payroll", "v2", "secret");
    assert!(pulls(&node.admin(), PRIVATE, "v2"));
    run(&hosted, "project create bait --public");
    run(&hosted, "project edit bait --set sparse=true");
    push::manifest(&hosted.admin(), "bait/app", "v1", &secret.manifest).expect(201);
    node.web().get("/v2/hub/bait/app/manifests/v1").expect(200);
    assert_ne!(node.web().get(&format!("/v2/hub/bait/app/blobs/{}", digest_of(&secret.layers[0]))).status, 200);
}

#[virtual_fleet::test]
fn a_mirror_request_gets_the_image_of_the_registry_that_it_names() {
    let node = TestNode::plain();
    let mut registries = Vec::new();
    for name in ["one", "two"] {
        let registry = TestNode::plain();
        let image = push::image(&registry.admin(), "library/app", "1", name);
        push::image(&registry.admin(), "library/app", name, name);
        add_upstream(&node, name, &registry.registry().address(), "");
        registries.push((registry, image.digest));
    }
    run(&node, "project create both --public --upstream one --upstream two");
    let mirrored = |registry: &TestNode, tag: &str| {
        let answer = node.web().get(&format!("/v2/library/app/manifests/{tag}?ns={}", registry.registry().host));
        (answer.status == 200).then(|| digest_of(&answer.body))
    };
    assert_eq!(digest_of(&node.web().get("/v2/both/library/app/manifests/1").body), registries[0].1);
    assert_eq!(mirrored(&registries[0].0, "two"), None);
    let prefetched = digest_of(&node.web().get("/v2/both/library/app/manifests/two").body);
    for is_up in [true, false] {
        for (registry, digest) in &mut registries {
            assert_eq!(mirrored(registry, "1").as_ref(), Some(&*digest), "up: {is_up}");
            if is_up {
                registry.stop();
            }
        }
    }
    assert_eq!(mirrored(&registries[1].0, "two"), Some(prefetched), "a pull of the plain tag serves in an outage");
    run(&node, &format!("upstream edit one --mirror-of {}", registries[1].0.registry().host));
    assert_eq!(mirrored(&registries[1].0, "1").as_ref(), Some(&registries[0].1));
}
