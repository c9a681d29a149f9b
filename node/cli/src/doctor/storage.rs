//! The cluster, the database, the bucket and the history: their rows in `status`, and their checks in `doctor`.

use std::time::Duration;

use api_types::node::NodeStatus;
use api_types::overview::storage_rules::{StorageFinding, findings};
use api_types::overview::{ProblemKind, ProblemSeverity};
use api_types::storage::{BucketStatus, ClusterNode, ClusterNodeState, ClusterStatus, HistoryStatus};
use protocol::Timestamp;

use super::checks::Check;
use crate::format::{ago, bytes, count, period};

/// One part of the storage, with a failed check for each finding.
struct Part {
    name: &'static str,
    summary: String,
    details: Vec<String>,
    failed: Vec<Check>,
}

/// Returns a check for each finding, and a passed one for each part without findings.
pub(super) fn checks(status: &NodeStatus, has_other_sites: bool, now: Timestamp) -> Vec<Check> {
    let checks =
        |part: Part| if part.failed.is_empty() { vec![Check::ok(part.name, part.summary)] } else { part.failed };
    parts(status, has_other_sites, now).into_iter().flat_map(checks).collect()
}

/// Returns the rows for `status`: each part's figures, and then its findings.
pub(crate) fn rows(status: &NodeStatus, has_other_sites: bool, now: Timestamp) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    for Part { name, summary, mut details, failed } in parts(status, has_other_sites, now) {
        for check in failed {
            details.push(check.cause);
            details.extend(check.fix.map(|fix| format!("fix: {fix}")));
        }
        let is_uncut = status.history.as_ref().is_some_and(|history| history.last_cut.is_none());
        if name == ProblemKind::History.name() && is_uncut && details.is_empty() {
            continue;
        }
        rows.push(vec![name.into(), summary]);
        rows.extend(details.into_iter().map(|line| vec![String::new(), line]));
    }
    rows
}

fn parts(status: &NodeStatus, has_other_sites: bool, now: Timestamp) -> Vec<Part> {
    let (found, mut parts) = (findings(status, has_other_sites), Vec::new());
    let mut add = |part: ProblemKind, summary: String, details: Vec<String>| {
        let failed = found.iter().filter(|finding| finding.part == part).map(check).collect();
        parts.push(Part { name: part.name(), summary, details, failed });
    };
    if let Some(status @ ClusterStatus { nodes, database, .. }) = &status.cluster {
        add(ProblemKind::Cluster, cluster(status), nodes.iter().map(node).collect());
        add(ProblemKind::Database, format!("{}, log of {}", database.address, bytes(database.log_bytes)), Vec::new());
    }
    if let Some(status) = &status.bucket {
        add(ProblemKind::Bucket, bucket(status), Vec::new());
    }
    if let Some(status) = &status.history {
        add(ProblemKind::History, history(status, now), Vec::new());
    }
    parts
}

fn check(finding: &StorageFinding) -> Check {
    let StorageFinding { part, summary, effect, fix, .. } = finding;
    let cause = match &finding.detail {
        Some(detail) if detail.starts_with(summary.as_str()) => detail.clone(),
        Some(detail) => format!("{summary}: {detail}"),
        None => summary.clone(),
    };
    match finding.severity {
        ProblemSeverity::Error => Check::fail(part.name(), cause, effect, fix),
        ProblemSeverity::Warning | ProblemSeverity::Notice => Check::warn(part.name(), cause, effect, fix),
    }
}

fn cluster(status: &ClusterStatus) -> String {
    match status.leader.as_ref().zip(status.term) {
        Some((leader, term)) => {
            format!("{}, led by {leader} in term {term}", count(status.nodes.len() as u64, "node", "nodes"))
        }
        None => format!("no leader is known to {}", status.node),
    }
}

fn node(node: &ClusterNode) -> String {
    let state = match node.state {
        ClusterNodeState::Leader | ClusterNodeState::Unknown => node.state.name().into(),
        ClusterNodeState::Follower => format!("follower, lag {}", node.lag),
        ClusterNodeState::Offline => format!("offline for {}", period(Duration::from_secs(node.silent_seconds))),
    };
    format!("{} at {}, version {}: {state}", node.name, node.address, node.version)
}

fn bucket(status: &BucketStatus) -> String {
    let local = if status.leaving {
        "blobs are kept on the disk".into()
    } else {
        format!("working copy {} of {}", bytes(status.local_bytes), bytes(status.local_limit))
    };
    format!("{}, {}; {local}", status.url, count(status.objects, "object", "objects"))
}

fn history(status: &HistoryStatus, now: Timestamp) -> String {
    let held = count(status.held, "record", "records");
    let cut = status.last_cut.map_or_else(|| "no cut yet".into(), |at| format!("last cut {}", ago(now, at)));
    format!("{held} held, {} set aside, {} erased; {cut}", status.set_aside, status.erased)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::checks::State::{self, Fail, Warn};
    use super::*;

    const DAY: u64 = 86_400;

    /// The status of a healthy site, with one value replaced.
    fn status_with(pointer: &str, value: Value) -> NodeStatus {
        let node =
            |name, state| json!({ "name": name, "address": "host:5003", "version": "1", "state": state, "lag": 2 });
        let healthy = json!({
            "cluster": {
                "node": "a", "leader": "a", "term": 4, "nodes": [node("a", "leader"), node("b", "follower")],
                "database": { "address": "db/portolan", "log_bytes": 512 },
            },
            "bucket": { "url": "s3://images/hq", "last_success": 1, "objects": 3, "local_limit": 1 << 30 },
            "history": { "window_seconds": 30 * DAY, "held": 9, "set_aside": 8, "erased": 7, "last_cut": 0 },
        });
        let mut status = json!(api_types::read_answer::<NodeStatus>(&healthy).unwrap());
        *status.pointer_mut(pointer).unwrap() = value;
        api_types::read_answer(&status).unwrap()
    }

    fn failed(status: &NodeStatus, has_other_sites: bool) -> Vec<Check> {
        checks(status, has_other_sites, Timestamp(0)).into_iter().filter(|check| check.state != State::Ok).collect()
    }

    #[test]
    fn status_shows_each_part() {
        let status = status_with("/history/held", json!(9));
        let expected = "\
cluster   2 nodes, led by a in term 4
          a at host:5003, version 1: leader
          b at host:5003, version 1: follower, lag 2
database  db/portolan, log of 512 B
bucket    s3://images/hq, 3 objects; working copy 0 B of 1.0 GiB
history   9 records held, 8 set aside, 7 erased; last cut 60m ago
";
        assert_eq!(crate::format::columns(&rows(&status, true, Timestamp(3_600_000))), expected);
        assert_eq!(failed(&status, true), []);
    }

    #[test]
    fn each_fault_is_named_and_those_that_stop_pushes_degrade_the_node() {
        for (pointer, value, state, is_degraded, words) in [
            ("/cluster/leader", Value::Null, Fail, true, "no node leads"),
            ("/cluster/nodes", json!([{ "state": "leader" }]), Warn, false, "only one node"),
            ("/cluster/nodes/1/state", json!("offline"), Warn, false, "b at host:5003 is offline"),
            ("/cluster/nodes/1/fault", json!("no room"), Fail, false, "b at host:5003 is degraded: no room"),
            ("/cluster/nodes/1/lag", json!(10_001), Warn, false, "10001 log entries behind"),
            ("/cluster/database/failure", json!("refused"), Fail, true, "database is unavailable: refused"),
            ("/cluster/database/failure", json!("refused"), Warn, true, "other nodes is unknown"),
            ("/cluster/database/rewinds", json!(1), Fail, false, "lost committed changes"),
            ("/cluster/database/unsafe_settings", json!([{ "name": "sslmode" }]), Warn, false, "sslmode is unsafe"),
            ("/bucket/failure", json!("503"), Fail, true, "bucket is unavailable: 503"),
            ("/bucket/last_success", Value::Null, Warn, false, "has not answered yet"),
            ("/bucket/local_only_blobs", json!(5), Warn, false, "5 left to move"),
            ("/bucket/plain_http", json!(true), Warn, false, "without TLS"),
            ("/history/suspect_cut", json!({ "site": "hub" }), Fail, false, "a cut by hub removed live images"),
            ("/history/awaited_authority", json!("depot"), Warn, false, "waits for the authority depot"),
            ("/history/misses_cuts", json!(true), Warn, false, "gets no cuts"),
            ("/history/window_seconds", json!(30 * DAY - 1), Warn, false, "shorter than 30 days"),
            ("/history/delete_hold_seconds", json!(31 * DAY), Warn, false, "shorter than gc.delete_hold"),
        ] {
            let status = status_with(pointer, value);
            let found = failed(&status, true);
            assert!(
                found.iter().any(|check| check.state == state && check.cause.contains(words)),
                "{words}: {found:?}"
            );
            assert!(rows(&status, true, Timestamp(0)).concat().concat().contains(words), "{words}");
            assert_eq!(!status.faults().is_empty(), is_degraded, "{pointer}");
        }
    }

    #[test]
    fn a_lone_site_may_have_a_short_window() {
        assert_eq!(failed(&status_with("/history/window_seconds", json!(60)), false), []);
    }
}
