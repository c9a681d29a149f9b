//! A success that leaves something undone names it in a `Warning`, and one that does not has none.

use protocol::record::governed::Webhook;
use serde_json::{Value, json};

use super::Edge;
use super::programs::{made, robot, within};
use super::requests::number;

/// Sends requests that must succeed. Each comes with a part of its warning, or with an empty text if it must have none.
async fn expect_warnings(edge: &Edge, rows: &[(&str, &str, Value, &str)]) {
    for (method, path, body, expected) in rows {
        let answer = edge.order(method, path, body.clone()).await;
        let warning = answer.header("warning").unwrap_or_default();
        let is_right = warning.contains(expected) && warning.is_empty() == expected.is_empty();
        assert!((200..300).contains(&answer.status) && is_right, "{method} {path} {body}: {answer:?}");
    }
}

#[tokio::test]
async fn a_webhook_warns_of_the_setting_that_stops_its_events() {
    const HOOKS: &str = "/projects/open/webhook/policies";
    let edge = Edge::start().await;
    let hook = |name: &str, host: &str, enabled: bool| json!({ "name": name, "url": format!("http://{host}:9/in"), "enabled": enabled, "event_types": ["push"] });
    let first = format!("{HOOKS}/{}", number(&edge.order("POST", HOOKS, hook("first", "127.0.0.1", false)).await));
    let rows = [
        ("POST", HOOKS, hook("by-address", "127.0.0.1", true), "webhook_allowed_networks"),
        ("POST", HOOKS, hook("by-name", "localhost", true), "webhook_allowed_networks"),
        ("POST", HOOKS, hook("disabled", "127.0.0.1", false), ""),
        ("PUT", &*first, json!({ "enabled": true }), "webhook_allowed_networks"),
        ("PUT", "/configurations", json!({ "webhook_allowed_networks": "127.0.0.1" }), ""),
        ("POST", HOOKS, hook("allowed", "127.0.0.1", true), ""),
        ("PUT", "/configurations", json!({ "notification_enable": false }), ""),
        ("POST", HOOKS, hook("switched-off", "127.0.0.1", true), "notification_enable"),
    ];
    expect_warnings(&edge, &rows).await;
}

#[tokio::test]
async fn the_end_of_a_right_to_set_webhooks_names_those_that_go_on() {
    const NAMED: &str = "theirs in beta (http://127.0.0.1:9).";
    let edge = Edge::start().await;
    edge.open_project("beta").await;
    // Version 0.6.0 saved no author.
    let hook = Webhook { name: "theirs".into(), url: "http://127.0.0.1:9/secret".into(), ..Webhook::default() };
    let scope = edge.model.read(|snapshot| snapshot.project(&"beta".parse().unwrap()).unwrap().scope);
    let act = edge.model.own_context("test");
    edge.services.model.change(&act, |draft| draft.save_item(Some(scope), None, hook.clone())).await.unwrap();
    let member = async |name: &str, role: u32| {
        edge.user(name).await;
        format!("/projects/beta/members/{}", edge.member("beta", name, role).await)
    };
    let removed = member("removed", 1).await;
    let demoted = member("demoted", 1).await;
    let developer = member("developer", 2).await;
    member("deleted", 1).await;
    let user = edge.model.read(|snapshot| format!("/users/{}", snapshot.user("deleted").unwrap().is.id));
    let (ci, _, _) = made(&edge, robot("project", "ci", 1, &[within("beta", &["notification-policy:create"])])).await;
    let rows = [
        ("DELETE", &*developer, Value::Null, ""),
        ("DELETE", &*removed, Value::Null, NAMED),
        ("PUT", &*demoted, json!({ "role_id": 1 }), ""),
        ("PUT", &*demoted, json!({ "role_id": 2 }), NAMED),
        ("DELETE", &*user, Value::Null, NAMED),
        ("DELETE", &*ci, Value::Null, NAMED),
    ];
    expect_warnings(&edge, &rows).await;
}

#[tokio::test]
async fn a_copy_names_the_tags_that_it_does_not_move() {
    let edge = Edge::start().await;
    let new = edge.push_image("open/new", Some("latest"), "new").await;
    let old = edge.push_image("open/live", Some("latest"), "old").await;
    let copy = |to: &str, from: &str| format!("/projects/open/repositories/{to}/artifacts?from=open/new{from}");
    let latest = async || edge.shown_at("/projects/open/repositories/live/artifacts/latest").await["digest"].clone();
    let [unused, taken] = ["fresh", "live"].map(|to| copy(to, &format!("@{new}")));
    expect_warnings(&edge, &[("POST", &unused, Value::Null, ""), ("POST", &taken, Value::Null, "open/live: latest")])
        .await;
    assert_eq!(latest().await, json!(old));
    expect_warnings(&edge, &[("POST", &copy("live", ":latest"), Value::Null, "")]).await;
    assert_eq!(latest().await, json!(new));
}

#[tokio::test]
async fn a_copy_onto_an_immutable_tag_is_refused_and_copies_nothing() {
    let edge = Edge::start().await;
    let new = edge.push_image("open/new", Some("v1"), "new").await;
    edge.push_image("open/new", Some("candidate"), "new").await;
    edge.push_image("open/live", Some("v1"), "old").await;
    let rule = json!({ "name": "releases", "tags": ["v*"] });
    assert_eq!(edge.order("POST", "/projects/open/immutable-rules", rule).await.status, 201);
    let copy = async |to: &str, from: &str| {
        let path = format!("/projects/open/repositories/{to}/artifacts?from=open/new{from}");
        edge.order("POST", &path, Value::Null).await.status
    };
    for from in [":v1", ":candidate", &format!("@{new}")] {
        assert_eq!(copy("live", from).await, 412, "{from}");
    }
    let copied = edge.order("GET", &format!("/projects/open/repositories/live/artifacts/{new}"), Value::Null).await;
    assert_eq!(copied.status, 404);
    // The second copy finds the immutable tag on the same image.
    assert_eq!([copy("fresh", ":v1").await, copy("fresh", ":v1").await], [201, 201]);
}

#[tokio::test]
async fn a_pause_of_all_queues_names_the_work_that_goes_on() {
    let action = |action: &str| json!({ "action": action });
    let rows = [
        ("PUT", "/jobservice/queues/all", action("pause"), "webhook deliveries go on"),
        ("PUT", "/jobservice/queues/all", action("resume"), ""),
        ("PUT", "/jobservice/queues/gc", action("pause"), ""),
    ];
    expect_warnings(&Edge::start().await, &rows).await;
}

#[tokio::test]
async fn a_garbage_collection_says_what_it_keeps() {
    let (edge, now) = (Edge::start().await, json!({ "schedule": { "type": "Manual" } }));
    expect_warnings(&edge, &[("POST", "/system/gc/schedule", now.clone(), "")]).await;
    edge.ended_job("gc-1").await;
    edge.push_image("open/app", Some("v1"), "app").await;
    assert_eq!(edge.order("DELETE", "/projects/open/repositories/app", Value::Null).await.status, 200);
    expect_warnings(&edge, &[("POST", "/system/gc/schedule", now, "in the recycle bin")]).await;
    edge.ended_job("gc-2").await;
    let log = edge.order("GET", "/system/gc/2/log", Value::Null).await;
    assert!(String::from_utf8_lossy(&log.body).contains("recycle-bin empty"), "{log:?}");
    let run = edge.shown_at("/system/gc/2").await;
    let result: Value = serde_json::from_str(run["job_parameters"].as_str().unwrap()).unwrap();
    assert!(result["freed_space"] == 0 && result["kept_space"].as_u64() > Some(0), "{result}");
}

#[tokio::test]
async fn a_repository_has_no_artifacts_before_its_first_push() {
    let edge = Edge::start().await;
    for query in ["", "?q=tags%3Dv1", "?sort=size"] {
        assert_eq!(edge.shown_at(&format!("/projects/open/repositories/new/artifacts{query}")).await, json!([]));
    }
    for absent in ["/projects/open/repositories/new", "/projects/none/repositories/new/artifacts"] {
        assert_eq!(edge.order("GET", absent, Value::Null).await.status, 404, "{absent}");
    }
}
