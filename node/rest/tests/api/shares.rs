//! Changes through the API: a party waits for its own, and creates a bounded number of objects.

use std::time::Duration;

use base::os::until::until;
use base::workers::slots::Tenant;
use node_rest::testing::change_slots;
use serde_json::json;

use super::Edge;

/// The first account after `admin`.
const EVE: Tenant = Tenant::User(2);

#[tokio::test]
async fn a_change_waits_only_for_its_own_party_and_then_needs_its_right() {
    let edge = Edge::start().await;
    edge.user("eve").await;
    edge.push_image("open/a", Some("1"), "one").await;
    for (line, at, body) in [
        (change_slots(&edge.api).0, "/projects/open/metadatas/", json!({ "severity": "low" })),
        (change_slots(&edge.api).1, "/projects/open/repositories/a/artifacts/1/tags", json!({ "name": "2" })),
    ] {
        let (member, mut turns) = (edge.member("open", "eve", 1).await, Vec::new());
        for _ in 0..line.bounds().slots_each {
            turns.push(line.take(EVE).await);
        }
        let meanwhile = async {
            until("her change waits", || line.load().1 == 1).await;
            assert!(edge.by("admin", "POST", at, &body).await.status < 300, "{at}");
            edge.by("admin", "DELETE", &format!("/projects/open/members/{member}"), &json!(null)).await;
            drop(turns);
        };
        assert_eq!(tokio::join!(edge.by("eve", "POST", at, &body), meanwhile).0.status, 403, "{at}");
    }
}

#[tokio::test]
async fn the_robots_of_a_person_do_not_hold_up_her_changes() {
    let edge = Edge::start().await;
    edge.user("eve").await;
    assert_eq!(edge.by("eve", "POST", "/projects", &json!({ "project_name": "hers" })).await.status, 201);
    let permissions =
        json!([{ "kind": "project", "namespace": "hers", "access": [{ "resource": "repository", "action": "pull" }] }]);
    let robot = json!({ "name": "ci", "level": "project", "duration": -1, "permissions": permissions });
    let robot = edge.by("eve", "POST", "/robots", &robot).await.json();
    let login = format!("{}:{}", robot["name"].as_str().unwrap(), robot["secret"].as_str().unwrap());
    let login = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, login);
    let head = format!(
        "POST /api/v2.0/robots HTTP/1.1\r\nHost: x\r\nAuthorization: Basic {login}\r\nContent-Type: application/json\r\nContent-Length: 9\r\n\r\n"
    );
    let mut stalled = Vec::new();
    for _ in 0..10 {
        let mut stream = edge.connect().await;
        tokio::io::AsyncWriteExt::write_all(&mut stream, head.as_bytes()).await.unwrap();
        stalled.push(stream);
    }
    until("the robot holds its turns", || change_slots(&edge.api).0.load() == (8, 2)).await;
    assert_eq!(edge.by("eve", "DELETE", &format!("/robots/{}", robot["id"]), &json!(null)).await.status, 200);
}

#[tokio::test]
async fn an_account_cannot_use_up_the_ids_of_a_site_in_a_day() {
    let edge = Edge::start().await;
    edge.user("eve").await;
    let (now, model) = (edge.app.clock().now(), &edge.model);
    model.charge_ids(EVE, now, 9_995).unwrap();
    model.charge_ids(Tenant::User(1), now, 10_000).unwrap();
    // The project and its first member take two ids. A policy takes one for each rule, also when it is only updated.
    assert_eq!(edge.by("eve", "POST", "/projects", &json!({ "project_name": "last" })).await.status, 201);
    let id = edge.by("eve", "GET", "/projects/last", &json!(null)).await.json()["project_id"].clone();
    let policy = |rules| {
        let all = |decoration| json!([{ "kind": "doublestar", "decoration": decoration, "pattern": "**" }]);
        let rule = |number: u32| {
            json!({ "action": "retain", "template": "latestPushedK", "params": { "latestPushedK": number },
                "tag_selectors": all("matches"), "scope_selectors": { "repository": all("repoMatches") } })
        };
        json!({ "algorithm": "or", "rules": (1..=rules).map(rule).collect::<Vec<_>>(),
            "trigger": { "kind": "Schedule", "settings": { "cron": "" } }, "scope": { "level": "project", "ref": id } })
    };
    assert_eq!(edge.by("eve", "POST", "/retentions", &policy(1)).await.status, 201);
    assert_eq!(edge.by("eve", "PUT", &format!("/retentions/{id}"), &policy(9)).await.status, 429);
    while model.charge_ids(EVE, now, 1).is_ok() {}
    for (who, name, status) in [("eve", "open", 409), ("eve", "more", 429), ("admin", "more", 201)] {
        assert_eq!(edge.by(who, "POST", "/projects", &json!({ "project_name": name })).await.status, status, "{name}");
    }
    assert_eq!(edge.by("eve", "DELETE", "/projects/last", &json!(null)).await.status, 200);

    let open = json!({ "self_registration": true });
    assert_eq!(edge.by("admin", "PUT", "/configurations", &open).await.status, 200);
    model.charge_ids(Tenant::Address([127, 0, 0, 1].into()), now, 10_000).unwrap();
    let user = json!({ "username": "new", "email": "new@example.org", "realname": "New", "password": "Passw0rd-new" });
    assert_eq!(edge.ask("", "POST", "/users", user).await.status, 429);
    assert!(model.charge_ids(EVE, now.plus(Duration::from_secs(24 * 3600)), 1).is_ok());
}

/// Patterns are matched on the threads of pulls and in the only writer, so each kind that has some needs a total.
#[tokio::test]
async fn the_patterns_of_a_project_have_a_budget_together() {
    use serde_json::{Value, json};
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    let project = edge.order("GET", "/projects/shop", Value::Null).await.json()["project_id"].clone();
    let (stars, braces) = (format!("*{}*", "a".repeat(250)), format!("{{a,b}}{{c,d}}{}", "x".repeat(200)));
    let kinds: [(&str, Value); 4] = [
        ("/projects/shop/immutable-rules", json!({ "tags": [braces] })),
        ("/projects/shop/retention-rules", json!({ "tags": [braces] })),
        ("/mesh/gates", json!({ "scope": "p", "project_id": project, "severity": "high", "repositories": [stars] })),
        (
            "/mesh/projects/shop/exceptions",
            json!({ "cve": "CVE-1", "repository": stars, "reason": "r", "until": "30d" }),
        ),
    ];
    for (path, mut body) in kinds {
        let mut answers = Vec::new();
        for number in 0..20 {
            body["name"] = format!("n{number}").into();
            let (path, json) = (format!("/api/v2.0{path}"), "Content-Type: application/json\r\n");
            answers.push(edge.admin("POST", &path, json, body.to_string().as_bytes()).await);
        }
        let refused = answers.iter().find(|answer| answer.status != 201).unwrap_or_else(|| panic!("{path}"));
        let said = String::from_utf8_lossy(&refused.body);
        assert!(answers[3].status == 201 && said.contains("characters"), "{path}: {said}");
    }
}
