//! The console's overview of a mesh.

use serde_json::{Value, json};

use crate::mesh::SOON;
use crate::node::TestNode;
use crate::wait;

/// Reads a route below `/api/v2.0/mesh`.
pub fn get(node: &TestNode, route: &str) -> Value {
    node.admin().get(&format!("/api/v2.0/mesh/{route}")).expect(200).json()
}

/// A node's problems of one kind.
pub fn problems(node: &TestNode, kind: &str) -> Vec<Value> {
    let all = get(node, "problems")["problems"].as_array().unwrap().clone();
    all.into_iter().filter(|problem| problem["kind"] == kind).collect()
}

/// A field's text; empty if it has none.
pub fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

/// Waits for a problem of a kind with these words in its cause.
pub fn until_problem(node: &TestNode, kind: &str, cause: &str) -> Value {
    let look = || problems(node, kind).into_iter().find(|problem| text(problem, "cause").contains(cause));
    wait::within(SOON, look).unwrap_or_else(|| panic!("no {kind} with {cause:?} in {}", get(node, "problems")))
}

/// Waits until the overview has so many links, and exactly these silent sites.
pub fn until_links(node: &TestNode, count: usize, silent: &[&str]) -> Vec<Value> {
    wait::until(&format!("{count} links"), SOON, || {
        let answer = get(node, "links");
        answer["links"].as_array().filter(|links| links.len() == count && answer["silent"] == json!(silent)).cloned()
    })
}
