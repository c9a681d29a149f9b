//! The state of the mesh: problems, links, and what a site lacks.

use serde_json::{Value, json};

use super::Edge;

async fn get(edge: &Edge, route: &str) -> Value {
    let answer = edge.admin("GET", &format!("/api/v2.0/mesh/{route}"), "", b"").await;
    assert_eq!(answer.status, 200, "{route}: {answer:?}");
    answer.json()
}

/// Pushes an image of its own under a tag.
async fn push(edge: &Edge, repository: &str, tag: &str) {
    let config = json!({ "tag": tag }).to_string();
    let digest = edge.push_blob(repository, config.as_bytes()).await;
    let config =
        json!({ "mediaType": "application/vnd.oci.image.config.v1+json", "digest": digest, "size": config.len() });
    let kind = "application/vnd.oci.image.manifest.v1+json";
    let manifest = json!({ "schemaVersion": 2, "mediaType": kind, "config": config, "layers": [] }).to_string();
    let (target, headers) = (format!("/v2/{repository}/manifests/{tag}"), format!("Content-Type: {kind}\r\n"));
    assert_eq!(edge.admin("PUT", &target, &headers, manifest.as_bytes()).await.status, 201);
}

#[tokio::test]
async fn a_store_that_turns_read_only_is_the_first_problem() {
    let edge = Edge::start().await;
    let site = get(&edge, "sites").await["site"].clone();
    // The disk of the machine that runs this test may be nearly full.
    let problems = async || {
        let mut problems = get(&edge, "problems").await["problems"].as_array().unwrap().clone();
        problems.retain(|problem| problem["kind"] != "disk");
        problems
    };
    assert_eq!(problems().await, [Value::Null; 0]);
    edge.health.fail("the sync failed");
    let found = problems().await;
    let told = ["kind", "severity", "site", "since", "cause"].map(|field| found[0][field].clone());
    assert_eq!(told, [json!("read_only"), json!("error"), site, Value::Null, json!("The sync failed.")]);
    assert_eq!(found.len(), 1);
}

#[tokio::test]
async fn a_single_site_has_no_links_and_lacks_nothing() {
    let edge = Edge::start().await;
    assert_eq!(get(&edge, "links").await, json!({ "links": [], "silent": [] }));
    push(&edge, "a/b", "1").await;
    let site = get(&edge, "sites").await["site"].as_str().unwrap().to_owned();
    let whole = json!({ "site": site, "reachable": true, "images": [], "checked": 1, "more": false });
    assert_eq!(get(&edge, "missing").await, whole);
    assert_eq!(edge.admin("GET", "/api/v2.0/mesh/missing?site=nowhere", "", b"").await.status, 404);
}

#[tokio::test]
async fn only_the_newest_images_are_checked() {
    let edge = Edge::start().await;
    for number in 0..101 {
        push(&edge, &format!("a/b{}", number % 2), &format!("v{number}")).await;
    }
    let missing = get(&edge, "missing").await;
    assert_eq!((&missing["checked"], &missing["more"]), (&json!(100), &json!(true)));
}
