//! What follows when an upstream or a project is changed, and what commands say then.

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
        edge.cli(&["project", "set", "hub", &format!("proxy_cache_deny_pattern={pattern}")]);
        edge.web().get(&layer).expect(status);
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
