//! The parts of a support bundle that a running node provides.

use std::sync::atomic::{AtomicUsize, Ordering};

use api_types::diagnostics::NodeDiagnostics;
use serde_json::{Value, json};

use super::archive::Archive;
use crate::Session;
use crate::concurrent::{self, ALL_SITES_CONCURRENCY};
use crate::failure::{Code, Failure};

/// The files that are the answer of one route. Those that wait for other sites come last.
const ANSWERS: [(&str, &str); 20] = [
    ("configuration", "mesh/node/configuration"),
    ("settings", "configurations"),
    ("health", "health"),
    ("problems", "mesh/problems"),
    ("sites", "mesh/sites"),
    ("conflicts", "mesh/node/conflicts"),
    ("job-schedules", "mesh/job-schedules"),
    ("transfers", "mesh/node/transfers"),
    ("traffic", "mesh/node/traffic"),
    ("series", "mesh/node/series?range=day"),
    ("disk-usage", "mesh/node/usage"),
    ("upstreams", "mesh/upstreams"),
    ("identity-sources", "identity/sources"),
    ("scanners", "scanners?page_size=100"),
    ("gates", "mesh/gates?scope=g&page_size=100"),
    ("replication-policies", "mesh/policies?scope=g&page_size=100"),
    ("replication-rules", "replication/policies?page_size=100"),
    ("links", "mesh/links"),
    ("replication-status", "mesh/replication-status"),
    ("missing-images", "mesh/missing"),
];

/// The most failed jobs whose logs are added.
const MAX_JOB_LOGS: usize = 10;
/// A node is not asked again after this many timeouts.
const MAX_TIMEOUTS: usize = 2;

/// Adds the folder `node`. Fails if the node can't be asked at all.
pub(super) fn collect(session: &Session<'_>, archive: &mut Archive) -> Result<(), Failure> {
    let node = session.connection()?;
    let timeouts = AtomicUsize::new(0);
    let get = |path: &str| {
        if timeouts.load(Ordering::SeqCst) >= MAX_TIMEOUTS {
            return Err(Failure::new(Code::Late, "the node has stopped answering"));
        }
        let answer = node.get::<Value>(&format!("/api/v2.0/{path}"));
        answer.inspect_err(|failure| {
            timeouts.fetch_add(usize::from(failure.code == Code::Late), Ordering::SeqCst);
        })
    };
    // Either is enough. Diagnostics work even with a broken store.
    let (diagnostics, status) = match (get("mesh/node/diagnostics"), get("mesh/node/status")) {
        (Err(_), Err(failure)) => return Err(failure),
        answers => answers,
    };
    archive.add_json("node/status.json", status);
    let diagnostics = diagnostics.map_err(|failure| failure.cause);
    match diagnostics.and_then(|answer| serde_json::from_value(answer).map_err(|error| error.to_string())) {
        Ok(NodeDiagnostics { site, machine, log, metrics }) => {
            archive.site = Some(site);
            archive.add_json("node/system.json", Ok(json!(machine)));
            archive.add_text("node/log.txt", Ok(log.join("\n")));
            archive.add_text("node/metrics.txt", Ok(metrics));
        }
        Err(cause) => archive.lacks("the node's log and metrics", &cause),
    }
    let jobs = get("mesh/jobs?page_size=100");
    let failed = jobs.iter().filter_map(Value::as_array).flatten().filter(|job| job["state"] == "failed");
    let is_file_name = |id: &&str| id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let ids = Vec::from_iter(failed.filter_map(|job| job["id"].as_str()).filter(is_file_name).take(MAX_JOB_LOGS));
    let logs = concurrent::map(&ids, ALL_SITES_CONCURRENCY, |id| get(&format!("mesh/jobs/{id}/log")));
    for (id, log) in ids.iter().zip(logs) {
        archive.add_json(&format!("node/failed-jobs/{id}.json"), log);
    }
    archive.add_json("node/jobs.json", jobs);
    let answers = concurrent::map(&ANSWERS, ALL_SITES_CONCURRENCY, |(_, path)| get(path));
    for ((name, _), answer) in ANSWERS.iter().zip(answers) {
        archive.add_json(&format!("node/{name}.json"), answer);
    }
    Ok(())
}
