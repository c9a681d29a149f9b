//! An unknown field in the body of each route.

use node_rest::table;
use serde_json::json;

use super::{Edge, basic};

#[tokio::test]
async fn only_harbors_routes_ignore_an_unknown_field() {
    let edge = Edge::start().await;
    edge.push_image("open/app", Some("v1"), "app").await;
    let (mut warned, mut refused) = (0, 0);
    for route in table::all().iter().filter(|route| route.body.is_some()) {
        let is_lenient = node_rest::testing::is_lenient(route);
        let segments = route.path.split('/').map(|segment| match segment {
            "{project_name}" | "{project_name_or_id}" => "open",
            "{repository_name}" => "app",
            "{reference}" => "v1",
            _ if segment.starts_with('{') => "1",
            _ => segment,
        });
        let answer = edge.order(route.method, &segments.collect::<Vec<_>>().join("/"), json!({ "novel": 1 })).await;
        let is_refused = String::from_utf8_lossy(&answer.body).contains("unknown field `novel`");
        let is_warned = answer.header("warning").is_some_and(|text| text.contains("'novel'"));
        // Many requests fail for another reason: a required field is missing, or the id 1.
        let is_right = if is_lenient { !is_refused } else { !is_warned };
        assert!(is_right && (is_warned || answer.status >= 400), "{}: {answer:?}", route.operation);
        (warned, refused) = (warned + u32::from(is_warned), refused + u32::from(is_refused));
    }
    assert!(warned > 20 && refused > 40, "{warned} {refused}");
}

#[tokio::test]
async fn known_fields_take_effect_unless_the_client_prefers_strictness() {
    let edge = Edge::start().await;
    let body = json!({ "project_name": "shop", "metadata": { "novel": "x", "public": "true" } });
    let strict = format!("{}Prefer: wait=5, handling=strict\r\n", basic());
    assert_eq!(edge.ask(&strict, "POST", "/projects", body.clone()).await.status, 400);
    let answer = edge.order("POST", "/projects", body).await;
    assert_eq!(
        (answer.status, answer.header("warning")),
        (201, Some("299 - \"unknown fields were ignored: 'novel'\""))
    );
    assert_eq!(edge.order("GET", "/projects/shop", json!(null)).await.json()["metadata"]["public"], "true");
}

#[tokio::test]
async fn a_near_miss_of_a_key_that_governs_access_changes_nothing() {
    let edge = Edge::start().await;
    let shown = async || [edge.shown_at("/projects/open").await, edge.shown_at("/configurations").await];
    let before = shown().await;
    let registry = json!({ "name": "out", "type": "harbor", "url": "https://127.0.0.1:9", "insecur": false });
    for (method, path, key, body) in [
        ("PUT", "/projects/open", "pubic", json!({ "metadata": { "auto_scan": "true", "pubic": "false" } })),
        ("PUT", "/projects/open", "pubic", json!({ "pubic": false })),
        ("PUT", "/projects/open", "metdata", json!({ "metdata": { "public": "false" } })),
        ("PUT", "/projects/open", "prevent_vuln", json!({ "metadata": { "prevent_vuln": "true" } })),
        ("PUT", "/projects/open", "prevent_vul", json!({ "prevent_vul": "true" })),
        ("POST", "/projects", "severty", json!({ "project_name": "new", "metadata": { "severty": "low" } })),
        ("PUT", "/configurations", "readonly", json!({ "banner_message": "hello", "readonly": true })),
        ("PUT", "/configurations", "selfRegistration", json!({ "selfRegistration": false })),
        ("POST", "/registries", "insecur", registry),
    ] {
        let answer = edge.order(method, path, body).await;
        let is_named = String::from_utf8_lossy(&answer.body).contains(key);
        assert!(answer.status == 400 && is_named, "{key}: {answer:?}");
    }
    assert_eq!(shown().await, before);
    let harmless = json!({ "metadata": { "auto_scna": "true" } });
    assert_eq!(edge.order("PUT", "/projects/open", harmless).await.status, 200);
}
