//! Batches of reads: their items, their parts and their limits. `matrix/batched.rs` has their rights.

use base::codec::url_encoded;
use node_rest::route::PREFIX;
use serde_json::{Value, json};

use super::Edge;

pub(super) fn target(reads: &Value) -> String {
    format!("{PREFIX}/mesh/batch?reads={}", url_encoded(&reads.to_string()))
}

/// The paths of a batch's responses, without the prefix, for each of its parts.
async fn parts(edge: &Edge, reads: &Value) -> Vec<Vec<String>> {
    let mut parts = Vec::new();
    let mut cursor = Some(String::new());
    while let Some(from) = cursor {
        let answer = edge.admin("GET", &format!("{}&cursor={from}", target(reads)), "", b"").await;
        assert_eq!(answer.status, 200, "{answer:?}");
        let part = answer.json();
        let path = |response: &Value| response["path"].as_str().unwrap()[PREFIX.len()..].to_owned();
        parts.push(part["responses"].as_array().unwrap().iter().map(path).collect());
        cursor = part["next"].as_str().map(str::to_owned);
    }
    parts
}

async fn with_projects(count: usize) -> Edge {
    let edge = Edge::start().await;
    for number in 0..count {
        let created = edge.order("POST", "/projects", json!({ "project_name": format!("team-{number}") })).await;
        assert_eq!(created.status, 201, "{created:?}");
    }
    edge
}

#[tokio::test]
async fn for_each_reads_only_the_named_items() {
    let edge = with_projects(2).await;
    let members = format!("{PREFIX}/projects/{{name}}/members");
    let reads = json!([
        { "path": format!("{PREFIX}/projects"), "for_each": [members], "names": ["team-1", "absent"] },
        { "path": format!("{PREFIX}/users?username=a"), "first_page": 3 },
        { "path": format!("{PREFIX}/configurations") },
    ]);
    let expected = [
        "/projects?page=1&page_size=100",
        "/projects/team-1/members?page=1&page_size=100",
        "/users?username=a&page=3&page_size=100",
        "/configurations",
    ];
    assert_eq!(parts(&edge, &reads).await.concat(), expected);
}

#[tokio::test]
async fn large_batch_comes_in_parts_that_have_each_item_once() {
    const PROJECTS: usize = 24;
    let edge = with_projects(PROJECTS).await;
    let description = json!({ "name": "wide", "scope": "g", "description": "d".repeat(1000) });
    for number in 0..4 {
        let mut label = description.clone();
        label["name"] = json!(format!("wide-{number}"));
        assert_eq!(edge.order("POST", "/labels", label).await.status, 201);
    }
    let for_each = Vec::from_iter((0..48).map(|copy| format!("{PREFIX}/labels?scope=g&copy={copy}-{{name}}")));
    let reads = json!([
        { "path": format!("{PREFIX}/projects?name=team"), "for_each": for_each },
        { "path": format!("{PREFIX}/configurations") },
    ]);
    let parts = parts(&edge, &reads).await;
    assert!(parts.len() > 1);
    let mut paths = parts.concat();
    assert_eq!(paths.pop().unwrap(), "/configurations");
    paths.retain(|path| path.starts_with("/labels"));
    assert_eq!(paths.len(), PROJECTS * for_each.len());
    assert_eq!(std::collections::BTreeSet::from_iter(&paths).len(), paths.len());
}

#[tokio::test]
async fn batch_refuses_what_it_cannot_read() {
    let edge = Edge::start().await;
    let read = |path: &str| json!([{ "path": format!("{PREFIX}{path}") }]);
    let projects = format!("{PREFIX}/projects");
    for (reads, says) in [
        (json!({}), "must be a JSON list"),
        (json!([{ "path": projects, "method": "DELETE" }]), "unknown field"),
        (json!(vec![json!({ "path": projects }); 65]), "64 paths"),
        (json!([{ "path": projects, "for_each": [format!("{projects}/{{novel}}")] }]), "has no text or number"),
        (json!([{ "path": "/v2/_catalog" }]), "can't be read"),
        (json!([{ "path": "a b" }]), "is not a path"),
        (read("/novel"), "can't be read"),
        (read("/mesh/sites"), "can't be read"),
        (read("/mesh/batch?reads=%5B%5D"), "can't be read"),
    ] {
        let answer = edge.admin("GET", &target(&reads), "", b"").await;
        assert!(answer.status == 400 && answer.json().to_string().contains(says), "{reads}: {answer:?}");
    }
    let answer = edge.admin("GET", &format!("{}&cursor=1.x", target(&read("/users"))), "", b"").await;
    assert_eq!(answer.status, 400);
}
