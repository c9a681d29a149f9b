//! A batch answers every actor of the matrix as the single routes do.

use node_rest::table;
use serde_json::{Value, json};

use super::rows;
use super::world::World;
use crate::batch::target;

/// The next run of a job is the present time plus the rest of a timer, so it can differ between two requests.
fn without_next_runs(body: &str) -> String {
    const KEY: &str = "\"next_run\":";
    let mut parts = body.split(KEY);
    let mut kept = Vec::from_iter(parts.next());
    kept.extend(parts.map(|part| part.trim_start_matches(|character: char| character.is_ascii_digit())));
    kept.join(KEY)
}

#[tokio::test]
async fn batch_shows_each_actor_what_single_requests_show() {
    let world = World::new().await;
    let is_declared = |title: &str| table::all().iter().any(|route| route.path == title && route.reads_snapshot());
    let rows: Vec<_> = rows().into_iter().filter(|row| row.method == "GET" && is_declared(&row.title)).collect();
    let step = if std::env::var_os("PORTOLAN_WHOLE_MATRIX").is_some() { 1 } else { 7 };
    let mut statuses = std::collections::BTreeSet::new();
    for (at, actor) in world.actors.iter().enumerate() {
        let headers = actor.headers(false);
        let paths = rows.iter().skip(at % step).step_by(step).map(|row| json!({ "path": (row.target)(&world) }));
        for reads in Vec::from_iter(paths).chunks(32) {
            world.edge.app.parts.authenticator.forget_failures();
            let batch = world.edge.send("GET", &target(&json!(reads)), &headers, b"").await;
            // The matrix says who is not logged in.
            if batch.status == 401 {
                continue;
            }
            assert_eq!(batch.status, 200, "{}: {batch:?}", actor.title());
            let responses: Vec<Value> = serde_json::from_value(batch.json()["responses"].take()).unwrap();
            assert_eq!(responses.len(), reads.len());
            for response in responses {
                let path = response["path"].as_str().unwrap();
                let single = world.edge.send("GET", path, &headers, b"").await;
                let batched_body = without_next_runs(response["body"].as_str().unwrap());
                let single_body = without_next_runs(&String::from_utf8_lossy(&single.body));
                assert_eq!(response["status"], single.status, "{}: {path}", actor.title());
                assert_eq!(batched_body, single_body, "{}: {path}", actor.title());
                statuses.insert(single.status);
            }
        }
    }
    assert!(statuses.is_superset(&[200, 403, 404].into()), "{statuses:?}");
}
