//! The effects of changing an upstream or a project, and the output of commands then.

use serde_json::json;
use tests::node::{Setup, TestNode};
use tests::push;

use super::Edge;

#[test]
fn a_stored_login_ends_when_more_hosts_could_learn_it() {
    let node = TestNode::plain();
    let admin = node.admin();
    for (name, change, is_kept) in [
        ("realm", json!({"realms": ["other.test"]}), false),
        ("insecure", json!({"insecure": true}), false),
        ("narrower", json!({"realms": []}), true),
        ("again", json!({"insecure": true, "access_key": "ann", "access_secret": "new"}), true),
    ] {
        let registry = json!({
            "name": name, "type": "harbor", "url": "https://127.0.0.1", "realms": ["auth.test"],
            "credential": {"type": "basic", "access_key": "ann", "access_secret": "secret"},
        });
        admin.post_json("/api/v2.0/registries", &registry).expect(201);
        let shown = || admin.get(&format!("/api/v2.0/registries?name={name}")).expect(200).json()[0].clone();
        let path = format!("/api/v2.0/registries/{}", shown()["id"]);
        admin.send("PUT", &path, &[("Content-Type", "application/json")], change.to_string().as_bytes()).expect(200);
        assert_eq!(shown()["credential"]["access_key"] == "ann", is_kept, "{name}");
    }
}

/// A node that holds `shop/till:v1`, a cache of it, and the path of a layer there.
fn cached() -> (TestNode, Edge, String) {
    let far = TestNode::plain();
    push::project(&far.admin(), "shop", true);
    let image = push::image(&far.admin(), "shop/till", "v1", "far");
    let edge = Edge::with(Setup::default(), &far.registry().address(), None, &[]);
    edge.pull("hub/shop/till", "v1");
    (far, edge, format!("/v2/hub/shop/till/blobs/{}", tests::image::digest_of(&image.layers[0])))
}

#[test]
fn a_deny_pattern_covers_layers_that_are_cached() {
    let (_far, edge, layer) = cached();
    for (pattern, status) in [("shop/*", 404), ("other/*", 200)] {
        edge.cli(&["project", "edit", "hub", "--set", &format!("proxy_cache_deny_pattern={pattern}")]);
        edge.web().get(&layer).expect(status);
        edge.web().send("HEAD", &layer, &[], &[]).expect(status);
        let mount =
            format!("/v2/own/app/blobs/uploads/?from=hub/shop/till&mount={}", layer.rsplit('/').next().unwrap());
        edge.node.admin().send("POST", &mount, &[], &[]).expect(if status == 200 { 201 } else { 202 });
    }
}

#[test]
fn a_cached_layer_is_not_told_of_as_garbage() {
    let (_far, edge, _) = cached();
    edge.node.await_kept();
    let nothing_waits = || !edge.cli(&["gc", "--dry-run"]).contains("wait until");
    tests::wait::until("the cache keeps what it fetched", tests::mesh::SOON, || nothing_waits().then_some(()));
}

#[test]
fn a_manifest_that_names_a_layer_of_a_private_cache_does_not_get_it() {
    let far = TestNode::plain();
    far.cli(&["project", "create", "shop", "--public", "--sparse"]).expect_success();
    let image = push::image(&far.admin(), "shop/secret", "v1", "far");
    push::image(&far.admin(), "shop/honest", "v1", "far");
    push::manifest(&far.admin(), "shop/borrowed", "v1", &image.manifest).expect(201);
    let edge = Edge::with(Setup::default(), &far.registry().address(), None, &[]);
    edge.cli(&["project", "create", "private", "--upstream", "there"]);
    let layer = tests::image::digest_of(&image.layers[0]);
    for (repository, status) in [("private/shop/secret", 200), ("hub/shop/borrowed", 404), ("hub/shop/honest", 200)] {
        edge.node.admin().get(&format!("/v2/{repository}/manifests/v1")).expect(200);
        edge.node.admin().get(&format!("/v2/{repository}/blobs/{layer}")).expect(status);
        edge.node.await_kept();
    }
}

#[test]
fn why_pull_tells_that_the_upstream_just_failed() {
    let (mut far, edge, _) = cached();
    let why = || edge.cli(&["why", "pull", "hub/shop/till:v2", "--output", "json"]);
    assert!(!why().contains("failed"), "{}", why());
    far.kill9();
    edge.web().get("/v2/hub/shop/till/manifests/v2").expect(503);
    assert!(why().contains("the last request to there failed: "), "{}", why());
}

#[test]
fn a_cache_size_that_is_set_for_sites_evicts_without_a_restart() {
    let (_far, edge, _) = cached();
    edge.cli(&["config", "set", "proxy.cache=1B", "--at", "*"]);
    let is_evicted = |line: &str| line.starts_with("portolan_proxy_evicted_bytes_total") && !line.ends_with(" 0");
    tests::wait::until("an eviction", tests::mesh::SOON, || {
        edge.node.admin().get("/metrics").text().lines().any(is_evicted).then_some(())
    });
}
