//! The list of the robots of the system and of all projects.

use serde_json::{Value, json};

use super::Edge;

#[tokio::test]
async fn an_administrator_pages_and_searches_all_robots() {
    let edge = Edge::start().await;
    edge.open_project("east").await;
    edge.open_project("west").await;
    for (level, namespace, duration) in [("project", "west", 9), ("system", "*", 1), ("project", "east", -1)] {
        let access = json!([{ "resource": "repository", "action": "pull" }]);
        let permissions = json!([{ "kind": "project", "namespace": namespace, "access": access }]);
        let robot = json!({ "name": "ci", "level": level, "duration": duration, "permissions": permissions });
        assert_eq!(edge.order("POST", "/robots", robot).await.status, 201);
    }
    for (query, projects, total) in [
        ("sort=name", json!([null, "east", "west"]), "3"),
        ("sort=expires", json!([null, "west", "east"]), "3"),
        ("sort=name&page_size=2&page=2", json!(["west"]), "3"),
        ("q=name%3D~st%252Bc,project%3Deast", json!(["east"]), "1"),
        ("q=name%3D~wes", json!(["west"]), "1"),
        ("q=level%3Dsystem", json!([null]), "1"),
    ] {
        let answer = edge.order("GET", &format!("/mesh/robots?{query}"), Value::Null).await;
        let found: Value = answer.json().as_array().unwrap().iter().map(|robot| robot["project"].clone()).collect();
        assert_eq!((found, answer.header("x-total-count")), (projects, Some(total)), "{query}");
    }
}
