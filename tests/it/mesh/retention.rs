//! Retention on real nodes: deleted and protected images, Harbor's form of the rules, and several sites.

use serde_json::json;
use tests::mesh::retention::ask;

use super::*;

#[test]
fn harbors_policy_and_the_rules_of_a_file_are_the_same_rules() {
    let node = TestNode::plain();
    let file = node.data().join("../retention.yaml").display().to_string();
    let text = "projects:\n  - name: team\n    retention_schedule: Weekly\n    retention:\n      - { name: recent, tags: [a, b], \
                pushed_within: 36h, versions: '1.x', labels: [good] }\n    immutable:\n      - { name: final, tags: ['v*'] }\n";
    std::fs::write(&file, text).unwrap();
    said(&node, &["apply", "-f", &file, "--yes"]);
    let is_applied = || {
        let again = said(&node, &["apply", "-f", &file, "--dry-run"]);
        again["plan"].as_array().unwrap().iter().all(|step| step["act"] == "leave")
    };
    assert!(is_applied());

    // A client of Harbor adds a rule to those that it was shown.
    let (web, project) = (node.admin(), ask(&node, "project show team"));
    let path = format!("/api/v2.0/retentions/{}", project["metadata"]["retention_id"].as_str().unwrap());
    let send = |path: &str, body: &Value| {
        web.send("PUT", path, &[("Content-Type", "application/json")], body.to_string().as_bytes())
    };
    send("/api/v2.0/projects/team", &project).expect(200);
    let mut policy = web.get(&path).expect(200).json();
    assert_eq!(policy["trigger"]["settings"]["cron"], "0 0 0 * * 0");
    let added = json!({
        "action": "retain", "template": "latestPulledN", "params": { "latestPulledN": 3 },
        "scope_selectors": { "repository": [{ "kind": "doublestar", "decoration": "repoExcludes", "pattern": "tmp/**" }] },
        "tag_selectors": [{ "kind": "doublestar", "decoration": "excludes", "pattern": "rc*", "extras": "{\"untagged\":true}" }],
    });
    policy["rules"].as_array_mut().unwrap().insert(0, added.clone());
    send(&path, &policy).expect(200);
    assert!(is_applied(), "what Harbor's form can't say has stayed");
    let shown = &web.get(&path).json()["rules"][0];
    assert!(added.as_object().unwrap().iter().all(|(key, value)| shown[key] == *value), "{shown}");
    assert_eq!(ask(&node, "retention show rule-1 --project team")["untagged"], false);

    web.post_json("/api/v2.0/retentions", &policy).expect(400);
    for (place, wrong) in [
        ("/scope/ref", ask(&node, "project show library")["project_id"].clone()),
        ("/trigger/settings/cron", json!("soon")),
        ("/rules/0/template", json!("latest")),
        ("/rules/0/params/latestPulledN", json!(-1)),
        ("/rules/0/tag_selectors/0/pattern", json!("{a")),
    ] {
        let mut bad = policy.clone();
        *bad.pointer_mut(place).unwrap() = wrong;
        send(&path, &bad).expect(400);
    }
    web.send("DELETE", &path, &[], b"").expect(200);
    web.get(&path).expect(404);
    assert_eq!(ask(&node, "retention list --project team"), json!([]));
}
