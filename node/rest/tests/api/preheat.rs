//! Harbor's preheat policies are the replication policies of a project.

use serde_json::{Value, json};

use super::Edge;
use super::requests::number;

const POLICIES: &str = "/projects/shop/preheat/policies";

#[tokio::test]
async fn a_preheat_policy_is_a_replication_policy_and_keeps_what_harbor_can_not_say() {
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    let filters = json!([{ "type": "repository", "value": "{till,web/**}" }, { "type": "tag", "value": "**" }]);
    let policy = json!({ "name": "warm", "provider_id": 1, "enabled": true, "filters": filters.to_string(),
        "trigger": r#"{"type":"manual","trigger_setting":{"cron":""}}"# });
    for (field, value, why) in [
        ("provider_id", json!(2), "Dragonfly"),
        ("filters", json!(r#"[{"type":"tag","value":"a"},{"type":"tag","value":"**"}]"#), "at most one"),
        ("filters", json!(r#"[{"type":"vulnerability","value":3}]"#), "gate"),
        ("trigger", json!(r#"{"type":"scheduled"}"#), "schedule"),
        ("extra_attrs", json!(r#"{"scope":"all_peers"}"#), "scope"),
    ] {
        let mut bad = policy.clone();
        bad[field] = value;
        let refused = edge.order("POST", POLICIES, bad).await;
        assert!(refused.status == 400 && refused.json().to_string().contains(why), "{field}: {}", refused.json());
    }
    assert_eq!(edge.order("POST", POLICIES, policy).await.status, 201);
    let warm = format!("{POLICIES}/warm");
    let own = format!("/mesh/policies/{}", edge.shown_at(&warm).await["id"]);
    let made = edge.shown_at(&own).await;
    assert_eq!((&made["repositories"], &made["schedule"]), (&json!(["till", "web/**"]), &json!("manual")));

    let more = json!({ "mode": "on-pull", "newest": 3, "sites": ["region=eu"] });
    assert_eq!(edge.order("PUT", &own, more).await.status, 200);
    let (before, mut shown) = (edge.shown_at(&own).await, edge.shown_at(&warm).await);
    assert_eq!(edge.order("PUT", &warm, shown.clone()).await.status, 200);
    assert_eq!(edge.shown_at(&own).await, before);
    // Harbor's Go client leaves a false value out.
    shown.as_object_mut().unwrap().remove("enabled");
    assert_eq!(edge.order("PUT", &warm, shown).await.status, 200);
    assert_eq!(edge.shown_at(&own).await["disabled"], true);
    assert_eq!(edge.order("POST", &warm, Value::Null).await.status, 400, "a disabled policy does not start");
    assert_eq!(edge.order("DELETE", &warm, Value::Null).await.status, 200);
    assert_eq!(edge.order("GET", &own, Value::Null).await.status, 404);
}

#[tokio::test]
async fn each_start_is_an_execution_and_a_manual_policy_has_no_other() {
    let edge = Edge::start().await;
    edge.open_project("shop").await;
    for (name, trigger, standing) in [("warm", "manual", None), ("eager", "event_based", Some("EVENT"))] {
        let policy = json!({ "name": name, "enabled": true, "trigger": json!({ "type": trigger }).to_string() });
        assert_eq!(edge.order("POST", POLICIES, policy).await.status, 201);
        let (path, mut ids) = (format!("{POLICIES}/{name}"), Vec::new());
        for _ in 0..2 {
            ids.push(number(&edge.order("POST", &path, Value::Null).await));
        }
        let listed = edge.shown_at(&format!("{path}/executions")).await;
        let triggers: Vec<_> = listed.as_array().unwrap().iter().map(|it| it["trigger"].as_str().unwrap()).collect();
        assert_eq!(triggers, ["MANUAL", "MANUAL"].into_iter().chain(standing).collect::<Vec<_>>());
        assert!(ids[0] < ids[1] && listed[0]["id"] == ids[1] && listed[1]["id"] == ids[0], "{listed}");
        let unknown = edge.order("GET", &format!("{path}/executions/{}", ids[1] + 1), Value::Null).await;
        assert_eq!(unknown.status, 404);
    }
}
