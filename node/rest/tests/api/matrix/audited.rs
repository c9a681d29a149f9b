//! Every route that changes something is audited under its caller, with values and without secrets. A new route is
//! called by itself, with its line of `audited.txt` or the example of its kind.

use node_rest::table;
use serde_json::{Value, json};

use super::super::governed::{example, kind_of};
use super::world::World;
use super::{objects, path};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/matrix/audited.txt");

#[tokio::test]
async fn every_change_names_its_caller_and_its_values_and_no_secret() {
    let text = std::fs::read_to_string(CASES).unwrap();
    let (mut wrong, cases) = (
        Vec::new(),
        Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "))),
    );
    let case_of =
        |operation: &str| cases.iter().find(|(names, _)| names.split(' ').any(|it| it == operation)).map(|it| it.1);
    let route_of = |name: &str| {
        table::all().iter().find(|route| route.operation == name).unwrap_or_else(|| panic!("no route {name}"))
    };
    for name in cases.iter().flat_map(|(names, _)| names.split(' ')) {
        route_of(name);
    }
    let mut world = World::new().await;
    for route in table::all().iter().filter(|route| !matches!(route.method, "GET" | "HEAD")) {
        let case = case_of(route.operation).unwrap_or("{}");
        if case.starts_with("skip") {
            continue;
        }
        let send = async |name: &str| {
            let (route, mut text) =
                (route_of(name), case_of(name).unwrap_or("{}").replace("DIGEST", &world.digest.to_string()));
            for (thing, id) in &world.things.ids {
                text = text.replace(&format!("<{thing}>"), &id.to_string());
            }
            let case: Value = serde_json::from_str(&text).unwrap();
            let mut body = case["body"].clone();
            if let Some(spec) = kind_of(route).filter(|_| body.is_null() && route.body.is_some()) {
                body = example(spec, None);
                body["name"] = json!(format!("by-{}", route.method.to_lowercase()));
            }
            let target = case["path"].as_str().map_or_else(|| path(route, objects(route)[0], &world), str::to_owned);
            world.edge.order(route.method, &target, body).await
        };
        if let Some((_, rest)) = case.split_once(r#""after":""#) {
            send(rest.split('"').next().unwrap()).await;
        }
        let answer = send(route.operation).await;
        let log = world.edge.order("GET", "/mesh/audit?changes=true", Value::Null).await.json();
        let is_own = |entry: &&Value| entry["request"].as_str() == answer.header("x-request-id");
        let own = Vec::from_iter(log["entries"].as_array().unwrap().iter().filter(is_own));
        let has =
            |side: &str| own.iter().flat_map(|it| it["changes"].as_array().unwrap()).any(|it| !it[side].is_null());
        let has_values = match route.method {
            _ if case.contains(r#""values":"none""#) => true,
            "DELETE" => has("old"),
            "POST" => has("new"),
            _ => has("new") && (has("old") || case.contains(r#""values":"new""#)),
        };
        if answer.status >= 300 {
            wrong.push(format!("{} needs a case that succeeds: {}", route.operation, answer.json()));
        } else if own.is_empty() || !has_values || own.iter().any(|entry| entry["username"] != "admin") {
            wrong.push(format!("{}: {}", route.operation, json!(own)));
        }
        world.restore().await;
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let stored = world.edge.order("GET", "/mesh/node/audit/lines", Value::Null).await.json();
    assert!(
        stored["next"].is_null()
            && stored.to_string().contains("by-post")
            && !stored.to_string().contains("example-secret")
    );
}
