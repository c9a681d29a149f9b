//! Pointing a tag at a manifest in one step.

use protocol::Digest;
use serde_json::{Value, json};

use super::Edge;
use super::requests::{PILOT, basic_of};

const LIVE: &str = "/mesh/projects/shop/repositories/app/tags/live";

#[tokio::test]
async fn who_may_push_moves_a_tag_without_deleting_it() {
    let edge = Edge::start().await;
    let first = edge.push_image("shop/app", Some("live"), "first").await;
    let second = edge.push_image("shop/app", Some("live"), "second").await;
    let foreign = edge.push_image("shop/other", None, "foreign").await;
    for (name, role) in [("dev", 2), ("guest", 3)] {
        edge.enrol(name).await;
        edge.appoint("shop", json!({ "username": name }), role).await;
    }
    let set = async |who: &str, path: &str, digest: Digest| {
        edge.ask(&basic_of(who, PILOT), "PUT", path, json!({ "digest": digest })).await.status
    };
    assert_eq!(set("guest", LIVE, first).await, 403);
    assert_eq!(set("dev", LIVE, foreign).await, 404);
    assert_eq!(set("dev", &LIVE.replace("live", "-bad"), first).await, 400);
    assert_eq!(set("dev", LIVE, first).await, 200);
    assert_eq!(set("dev", &LIVE.replace("live", "new"), second).await, 200);

    for (tag, digest) in [("live", first), ("new", second)] {
        let pulled = edge.admin("GET", &format!("/v2/shop/app/manifests/{tag}"), "", b"").await;
        assert_eq!(Digest::sha256(&pulled.body), digest);
    }
    let history = edge.looked_at(&format!("{LIVE}/history")).await;
    let digests: Value = history.as_array().unwrap().iter().map(|version| version["digest"].clone()).collect();
    assert_eq!(digests, json!([first, second, first]), "no delete stands between them");
    edge.drain().await;
    let log = edge.looked_at("/projects/shop/auditlog-exts?q=username%3Ddev").await.to_string();
    assert!(log.contains("shop/app:live"), "{log}");
}

#[tokio::test]
async fn no_tag_is_set_in_a_cache() {
    let (_far, edge, _) = super::cached::hub().await;
    edge.pull_all("hub/open/app", "v1").await;
    let digest = Digest::sha256(&edge.send("GET", "/v2/hub/open/app/manifests/v1", "", b"").await.body);
    let path = "/projects/hub/repositories/open%252Fapp";
    let created = edge.order("POST", &format!("{path}/artifacts/v1/tags"), json!({ "name": "own" })).await;
    let set = edge.order("PUT", &format!("/mesh{path}/tags/own"), json!({ "digest": digest })).await;
    assert!(set.status >= 400 && set.status == created.status, "{set:?}");
}
