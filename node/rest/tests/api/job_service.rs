//! Harbor's routes of garbage collection and of the job service show and steer the same jobs as the node's own.

use std::time::Duration;

use serde_json::{Value, json};

use super::Edge;
use super::requests::number;

impl Edge {
    pub(super) async fn steer(&self, queue: &str, action: &str) {
        let answer = self.order("PUT", &format!("/jobservice/queues/{queue}"), json!({ "action": action })).await;
        assert_eq!(answer.status, 200, "{answer:?}");
    }

    /// The answer to a read that must succeed.
    pub(super) async fn shown_at(&self, path: &str) -> Value {
        let answer = self.order("GET", path, Value::Null).await;
        assert_eq!(answer.status, 200, "{path}: {answer:?}");
        answer.json()
    }

    async fn shown_when(&self, path: &str, holds: fn(&Value) -> bool) -> Value {
        let wait = async {
            loop {
                let shown = self.shown_at(path).await;
                if holds(&shown) {
                    return shown;
                }
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap()
    }

    pub(super) async fn ended_job(&self, id: &str) -> Value {
        self.shown_when(&format!("/mesh/jobs/{id}"), |job| !job["ended"].is_null()).await
    }
}

fn plan(kind: &str, cron: &str, parameters: Value) -> Value {
    json!({ "schedule": { "type": kind, "cron": cron }, "parameters": parameters })
}

fn parameters(shown: &Value) -> Value {
    serde_json::from_str(shown["job_parameters"].as_str().unwrap()).unwrap()
}

#[tokio::test]
async fn harbors_garbage_collection_is_the_job_gc_and_a_dry_run_only_counts() {
    let edge = Edge::start().await;
    let digest = edge.push_image("open/app", Some("v1"), "app").await;
    assert_eq!(edge.admin("DELETE", "/v2/open/app/manifests/v1", "", b"").await.status, 202);
    let own = json!({ "when": "12h", "parameters": { "untagged_after": "0ms", "project": "open" } });
    assert_eq!(edge.order("PUT", "/mesh/job-schedules/gc", own).await.status, 200);
    let before = edge.shown_at("/mesh/job-schedules/gc").await;
    // A schedule that a client reads and sends back keeps the interval, the age and the project.
    let shown = edge.shown_at("/system/gc/schedule").await;
    let back = json!({ "schedule": shown["schedule"], "parameters": parameters(&shown) });
    assert_eq!(edge.order("PUT", "/system/gc/schedule", back).await.status, 200);
    let mut after = edge.shown_at("/mesh/job-schedules/gc").await;
    after["parameters"].as_object_mut().unwrap().remove("workers");
    assert_eq!((&after["when"], &after["parameters"]), (&before["when"], &before["parameters"]));

    for (dry_run, status) in [(true, 200), (false, 404)] {
        let now = plan("Manual", "", json!({ "delete_untagged": true, "dry_run": dry_run }));
        let run = number(&edge.order("POST", "/system/gc/schedule", now).await);
        edge.ended_job(&format!("gc-{run}")).await;
        let shown = edge.shown_at(&format!("/system/gc/{run}")).await;
        assert_eq!((&shown["job_status"], &parameters(&shown)["purged_manifests"]), (&json!("Success"), &json!(1)));
        assert_eq!(edge.admin("HEAD", &format!("/v2/open/app/manifests/{digest}"), "", b"").await.status, status);
    }
    assert_eq!(edge.shown_at("/system/gc?q=id%3D1").await.as_array().unwrap().len(), 1);

    for bad in [
        plan("Custom", "0 0 0 31 2 *", json!({})),
        plan("Daily", "", json!({ "workers": 11 })),
        plan("Daily", "", json!({ "delete_untagged": "yes" })),
    ] {
        assert_eq!(edge.order("PUT", "/system/gc/schedule", bad.clone()).await.status, 400, "{bad}");
    }
    assert_eq!(edge.order("PUT", "/system/gc/schedule", plan("None", "", json!({}))).await.status, 200);
    assert_eq!(edge.shown_at("/mesh/job-schedules/gc").await["when"], "off");
}

#[tokio::test]
async fn a_paused_queue_holds_its_jobs_until_they_are_stopped_or_it_is_resumed() {
    let edge = Edge::start().await;
    let queue = async || {
        let queues = edge.shown_at("/jobservice/queues").await;
        let gc = queues.as_array().unwrap().iter().find(|queue| queue["job_type"] == "GARBAGE_COLLECTION").unwrap();
        (gc["count"].as_u64().unwrap(), gc["paused"] == true)
    };
    let start = async || number(&edge.order("POST", "/system/gc/schedule", plan("Manual", "", json!({}))).await);
    edge.steer("GARBAGE_COLLECTION", "pause").await;
    assert_eq!([start().await, start().await], [1, 2]);
    edge.shown_when("/mesh/jobs/gc-1/log", |log| log.to_string().contains("the queue is paused")).await;
    assert_eq!(queue().await, (2, true));
    assert_eq!(edge.order("POST", "/mesh/node/gc", Value::Null).await.status, 409, "a command does not hang");
    edge.steer("gc", "stop").await;
    for id in ["gc-1", "gc-2"] {
        let job = edge.ended_job(id).await;
        assert_eq!((&job["state"], &job["attempts"]), (&json!("stopped"), &json!(0)));
    }
    start().await;
    edge.steer("all", "resume").await;
    assert_eq!(edge.ended_job("gc-3").await["state"], "succeeded");
    assert_eq!(queue().await, (0, false));
    for (queue, action, status) in [("import", "pause", 404), ("SCHEDULER", "stop", 400), ("gc", "halt", 400)] {
        let answer = edge.order("PUT", &format!("/jobservice/queues/{queue}"), json!({ "action": action })).await;
        assert_eq!(answer.status, status, "{queue} {action}");
    }
}

#[tokio::test]
async fn a_running_job_is_a_worker_and_can_be_stopped() {
    let edge = Edge::start().await;
    let job = json!({ "kind": "import", "external": true, "parameters": { "source": "elsewhere" } });
    assert_eq!(edge.order("POST", "/mesh/jobs", job).await.status, 200);
    let workers = edge.shown_when("/jobservice/pools/all/workers", |workers| workers[0].is_object()).await;
    let pool = &edge.shown_at("/jobservice/pools").await[0]["worker_pool_id"];
    assert_eq!((&workers[0]["job_id"], &workers[0]["pool_id"]), (&json!("import-1"), pool));
    assert_eq!(edge.order("PUT", "/jobservice/jobs/all", Value::Null).await.status, 200);
    assert_eq!(edge.ended_job("import-1").await["state"], "stopped");
}
