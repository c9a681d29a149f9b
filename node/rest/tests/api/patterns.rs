//! Gates and policies take the patterns of retention rules, and every schedule takes the same cron texts.

use serde_json::{Value, json};

use super::Edge;
use super::requests::number;

#[tokio::test]
async fn a_gate_covers_what_its_pattern_matches() {
    let edge = Edge::start().await;
    let repositories = ["web", "team/web", "api", "app1", "app22"];
    for repository in repositories {
        edge.push_image(&format!("open/{repository}"), Some("1"), repository).await;
    }
    let key = json!({ "name": "key", "scope": "g", "purposes": ["image"],
        "material": signatures::testing::TestKey::from_seed(1).public_pem() });
    number(&edge.order("POST", "/mesh/trust-entries", key).await);
    let gate = json!({ "name": "signed", "scope": "g", "mode": "enforce", "signed": ["key"] });
    let gate = format!("/mesh/gates/{}", number(&edge.order("POST", "/mesh/gates", gate).await));
    for (pattern, covered) in [
        ("**/web", "web team/web"),
        ("{api,team/*}", "team/web api"),
        ("app?", "app1"),
        ("app[2-3]*", "app22"),
        ("t**", "team/web"),
    ] {
        assert_eq!(edge.order("PUT", &gate, json!({ "repositories": [pattern] })).await.status, 200, "{pattern}");
        let mut refused = Vec::new();
        for repository in repositories {
            let pull = edge.send("GET", &format!("/v2/open/{repository}/manifests/1"), "", b"").await;
            refused.extend((pull.status != 200).then_some(repository));
        }
        assert_eq!(refused.join(" "), covered, "{pattern}");
    }
    for wrong in ["{web", "[A-Z]", "???", "{Web,api}"] {
        assert_eq!(edge.order("PUT", &gate, json!({ "repositories": [wrong] })).await.status, 400, "{wrong}");
    }
}

#[tokio::test]
async fn a_policy_stores_patterns_that_older_sites_can_evaluate() {
    let edge = Edge::start().await;
    for (field, pattern, stored) in [
        ("projects", "shop-{a,b}", json!(["shop-a", "shop-b"])),
        ("repositories", "**/web", json!(["**/web", "web"])),
        ("tags", "v[12].*", json!(["v1.*", "v2.*"])),
        ("except_tags", "*-{rc,RC}*", json!(["*-RC*", "*-rc*"])),
        ("media_types", "**helm**", json!(["**helm**"])),
    ] {
        let policy = json!({ "name": field, "scope": "g", field: [pattern] });
        let id = number(&edge.order("POST", "/mesh/policies", policy).await);
        assert_eq!(edge.shown_at(&format!("/mesh/policies/{id}")).await[field], stored);
    }
}

#[tokio::test]
async fn every_schedule_takes_five_or_six_fields_and_names() {
    let edge = Edge::start().await;
    let upstream = json!({ "name": "far", "type": "docker-registry", "url": "http://127.0.0.1:9" });
    let upstream = number(&edge.order("POST", "/registries", upstream).await);
    let purge = json!({ "audit_retention_hour": 24, "include_event_types": "create_artifact" });
    for (n, (cron, is_good)) in
        [("30 2 29 FEB *", true), ("0 30 2 * jan Mon-Fri", true), ("0 30 2 * * MONTAG", false)].into_iter().enumerate()
    {
        let (name, schedule) = (format!("n{n}"), json!({ "type": "Custom", "cron": cron }));
        let trigger = json!({ "type": "scheduled", "trigger_settings": { "cron": cron } });
        let rows: [(&str, &str, Value); 7] = [
            ("PUT", "/system/gc/schedule", json!({ "schedule": schedule })),
            ("PUT", "/system/scanAll/schedule", json!({ "schedule": schedule })),
            ("PUT", "/system/purgeaudit/schedule", json!({ "schedule": schedule, "parameters": purge })),
            ("PUT", "/mesh/job-schedules/scrub", json!({ "when": cron })),
            ("PUT", "/projects/open", json!({ "metadata": { "retention_schedule": cron } })),
            ("POST", "/mesh/policies", json!({ "name": name, "scope": "g", "schedule": cron })),
            (
                "POST",
                "/replication/policies",
                json!({ "name": name, "dest_registry": { "id": upstream }, "trigger": trigger }),
            ),
        ];
        for (method, path, body) in rows {
            let answer = edge.order(method, path, body).await;
            let expected: &[u16] = if is_good { &[200, 201] } else { &[400] };
            assert!(expected.contains(&answer.status), "{path} {cron}: {answer:?}");
        }
    }
}
