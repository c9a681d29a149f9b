//! Read-only mode, against every route of the table and every request of the registry's own interface.

use node_rest::route::PREFIX;
use node_rest::table;
use serde_json::{Value, json};

use super::Edge;
use super::matrix::REGISTRY;

async fn set(edge: &Edge, is_on: bool) {
    assert_eq!(edge.order("PUT", "/configurations", json!({ "read_only": is_on })).await.status, 200);
}

#[tokio::test]
async fn read_only_mode_refuses_every_change_that_is_not_exempt() {
    let edge = Edge::start().await;
    let digest = edge.push_image("open/app", Some("v1"), "app").await;
    set(&edge, true).await;
    let of_api = table::all().iter().map(|route| {
        let path =
            route.variables().fold(route.path.to_owned(), |path, name| path.replace(&format!("{{{name}}}"), "1"));
        (route.method, format!("{PREFIX}{path}"), route.works_when_read_only())
    });
    let of_clients = REGISTRY.into_iter().chain([("PUT", "blobs/uploads/00000000000000000000000000000000")]);
    let of_clients = of_clients.map(|(method, path)| {
        let path = path.replace("{digest}", &digest.to_string()).replace("{blob}", &digest.to_string());
        (method, format!("/v2/open/app/{path}"), false)
    });

    for (method, target, is_allowed) in
        of_api.chain(of_clients).filter(|(method, ..)| !["GET", "HEAD"].contains(method))
    {
        let answer = edge.admin(method, &target, "", br#"{"dry-run":1}"#).await;
        let is_refused = answer.status == 403 && String::from_utf8_lossy(&answer.body).contains("is set read-only");
        assert_eq!(is_refused, !is_allowed, "{method} {target}: {answer:?}");
    }
    for route in table::all()
        .iter()
        .filter(|route| route.operation.to_lowercase().starts_with("stop") || route.summary.starts_with("Stops a"))
    {
        assert!(route.works_when_read_only(), "{}", route.operation);
    }
    assert_eq!(edge.admin("GET", "/v2/open/app/manifests/v1", "", b"").await.status, 200);
}

#[tokio::test]
async fn a_job_that_was_ordered_before_read_only_mode_deletes_nothing() {
    let edge = Edge::start().await;
    let digest = edge.push_image("open/app", Some("v1"), "app").await;
    assert_eq!(edge.admin("DELETE", "/v2/open/app/manifests/v1", "", b"").await.status, 202);
    let manifest = format!("/v2/open/app/manifests/{digest}");
    let job = json!({ "kind": "delete-untagged", "parameters": { "older_than": "0s" } });
    edge.steer("all", "pause").await;
    assert_eq!(edge.order("POST", "/mesh/jobs", job.clone()).await.status, 200);
    set(&edge, true).await;
    edge.steer("all", "resume").await;
    assert_eq!(edge.ended_job("delete-untagged-1").await["result"], 0);
    assert_eq!(edge.order("POST", "/mesh/node/gc?untagged=true&older_than=0s", Value::Null).await.status, 403);
    assert_eq!(edge.admin("HEAD", &manifest, "", b"").await.status, 200);
    set(&edge, false).await;
    assert_eq!(edge.order("POST", "/mesh/jobs", job).await.status, 200);
    assert_eq!(edge.ended_job("delete-untagged-2").await["result"], 1);
}

#[tokio::test]
async fn read_only_mode_starts_and_retries_only_jobs_of_maintenance() {
    let edge = Edge::start().await;
    let deleting = json!({ "kind": "delete-untagged", "parameters": { "older_than": "0s" } });
    edge.steer("all", "pause").await;
    for (job, id) in [(deleting.clone(), "delete-untagged-1"), (json!({ "kind": "scrub" }), "scrub-1")] {
        assert_eq!(edge.order("POST", "/mesh/jobs", job).await.status, 200);
        assert_eq!(edge.order("POST", &format!("/mesh/jobs/{id}/stop"), Value::Null).await.status, 200);
        edge.ended_job(id).await;
    }
    set(&edge, true).await;
    for (job, status) in [
        (json!({ "kind": "snapshot" }), 200),
        (json!({ "kind": "gc", "parameters": { "now": true } }), 200),
        (json!({ "kind": "gc", "parameters": { "untagged_after": "0s", "dry_run": true } }), 200),
        (json!({ "kind": "gc", "parameters": { "untagged_after": "0s" } }), 403),
        (
            json!({ "kind": "audit-purge", "parameters": { "audit_retention_hour": 0, "include_operations": "pull" } }),
            403,
        ),
        (json!({ "kind": "import", "external": true, "parameters": { "source": "folder" } }), 403),
        (deleting, 403),
    ] {
        assert_eq!(edge.order("POST", "/mesh/jobs", job.clone()).await.status, status, "{job}");
    }
    assert_eq!(edge.order("POST", "/mesh/jobs/scrub-1/retry", Value::Null).await.status, 200);
    assert_eq!(edge.order("POST", "/mesh/jobs/delete-untagged-1/retry", Value::Null).await.status, 403);
}
