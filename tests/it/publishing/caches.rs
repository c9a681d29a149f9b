//! A public cache whose upstream has a login, and a cache of several registries. The upstreams are other nodes.

use serde_json::json;
use tests::dockerd::Dockerd;
use tests::fleet::{Fleet, HQ, PORT, SHOP};
use tests::image::digest_of;
use tests::net::Shape;
use tests::node::{ADMIN, PASSWORD, Registry, Setup, TestNode};
use tests::{push, wait};

use super::{add_upstream, login_flags, pulls};
use crate::mesh::SOON;
use crate::mesh::prune::run;
use crate::mesh_accounts::{PILOT, enrol};

const PUBLIC: &str = "hub/library/nginx";
const PRIVATE: &str = "hub/alice/payroll";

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

#[test]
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

#[test]
fn the_first_version_that_needs_the_login_closes_a_public_repository() {
    let (hosted, node) = hosted_and_cache();
    assert!(pulls(&node.web(), PUBLIC, "v1"));
    run(&hosted, "project edit library --public false");
    push::image(&hosted.admin(), "library/nginx", "v1", "secret");
    node.web().get(&format!("/v2/{PUBLIC}/manifests/v1")).expect(401);
    assert!(pulls(&node.admin(), PUBLIC, "v1"));
}

#[test]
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

#[test]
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
    for is_up in [true, false] {
        for (registry, digest) in &mut registries {
            assert_eq!(mirrored(registry, "1").as_ref(), Some(&*digest), "up: {is_up}");
            if is_up {
                registry.stop();
            }
        }
    }
    run(&node, &format!("upstream edit one --mirror-of {}", registries[1].0.registry().host));
    assert_eq!(mirrored(&registries[1].0, "1").as_ref(), Some(&registries[0].1));
}

#[test]
fn docker_pulls_through_a_cache_with_a_login_as_a_visitor_and_as_a_member_also_cut_off() {
    let mut fleet = Fleet::start();
    let machine = fleet.add_host(Shape::delayed(2));
    let address = format!("{}:{PORT}", machine.address());
    let mut setup = Setup { space: Some(machine.space().clone()), public_port: Some(PORT), ..Setup::default() };
    setup.set("PORTOLAN__HTTP__PLAIN", "true");
    let hosted = TestNode::with(setup);
    let hosted_at = Registry { host: address.clone(), ..hosted.registry() };
    let builder = Dockerd::start(&hosted_at, None);
    let buildx = builder.docker(&hosted_at);
    buildx.login(ADMIN, PASSWORD).expect_success();
    buildx.build("library/nginx:1", "public");
    buildx.build("alice/payroll:1", "private");
    let office = &fleet.sites[HQ].node;
    add_upstream(office, "hosted", &format!("http://{address}"), &format!("{} --fetched-by hq", login_flags(office)));
    run(office, "project create hub --public --upstream hosted");
    fleet.sync();

    let pull_all = |shop: &tests::fleet::Site| {
        let engine = Dockerd::start(&shop.registry(), None);
        let docker = engine.docker(&shop.registry());
        let private = format!("{PRIVATE}:1");
        docker.pull(&format!("{PUBLIC}:1")).expect_success();
        assert_eq!(docker.run(&format!("{PUBLIC}:1")), "public");
        docker.pull(&private).expect_failure();
        docker.login(ADMIN, PASSWORD).expect_success();
        docker.pull(&private).expect_success();
        assert_eq!(docker.run(&private), "private");
        docker.tag(&private, "payroll:1");
        let refusal = docker.push("payroll:1").expect_failure();
        assert!(refusal.contains("/library/payroll"), "{refusal}");
        assert_eq!(shop.node.web().get(&format!("/v2/{PRIVATE}/manifests/1")).status, 401);
    };
    let shop = &mut fleet.sites[SHOP];
    pull_all(shop);
    wait::until("pulled images to be whole", SOON, || {
        shop.node.web().get("/metrics").text().contains("\nportolan_incomplete_images 0\n").then_some(())
    });
    shop.node.await_kept();
    shop.host.link().cut();
    shop.crash();
    pull_all(shop);
    let listed = shop.node.web().get("/api/v2.0/projects/hub/repositories").json();
    assert_eq!(Vec::from_iter(listed.as_array().unwrap().iter().map(|it| &it["name"])), [&json!(PUBLIC)]);
}
