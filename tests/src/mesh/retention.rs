//! Runs of retention.

use serde_json::{Value, json};

use crate::mesh::said;
use crate::node::TestNode;

/// Runs a command whose words are separated by spaces.
pub fn ask(node: &TestNode, line: &str) -> Value {
    said(node, &line.split(' ').collect::<Vec<_>>())
}

/// Runs retention, and returns the totals. A run with warnings exits with 7.
pub fn run(node: &TestNode) -> Value {
    let outcome = node.cli(&["retention", "run", "--project", "library", "--yes", "--output", "json"]);
    let run: Value = serde_json::from_str(&outcome.stdout()).unwrap_or_else(|_| panic!("{outcome:?}"));
    assert_eq!(outcome.succeeded(), run["totals"]["warnings"] == json!([]), "{outcome:?}");
    run["totals"].clone()
}

/// Holds the tags that are pushed to a repository from now on.
pub fn hold_tags(node: &TestNode, repository: &str) {
    let project = ask(node, "project show library")["project_id"].clone();
    let gate = json!({
        "name": "scanned", "scope": "p", "project_id": project, "repositories": [repository], "mode": "enforce",
        "severity": "high", "unknown": "allow", "wait": "0", "hold": true,
    });
    node.admin().post_json("/api/v2.0/mesh/gates", &gate).expect(201);
}
