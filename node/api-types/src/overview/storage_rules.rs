//! The rules that judge a site's cluster, database, bucket and history, for `doctor`, `status` and the problems. Pure.

use super::ProblemSeverity::{Error, Notice, Warning};
use super::{ProblemKind, ProblemSeverity};
use crate::node::NodeStatus;
use crate::storage::{BucketStatus, ClusterNodeState, ClusterStatus, DatabaseStatus, HistoryStatus};

/// A follower lags beyond this many log entries. It reports once a second, so a busy one always shows some.
const MAX_LAG: u64 = 10_000;

/// The shortest safe `gc.history` in a mesh: the time that an operator is given to notice a theft.
const MIN_WINDOW_SECONDS: u64 = 30 * 86_400;

/// One thing that is wrong with a site's storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageFinding {
    /// The affected part: `Cluster`, `Database`, `Bucket` or `History`.
    pub part: ProblemKind,
    /// The part again, or `UnsafeSetting`.
    pub kind: ProblemKind,
    pub severity: ProblemSeverity,
    /// It stays the same while the finding lasts, so it has no figures.
    pub summary: String,
    pub detail: Option<String>,
    pub effect: String,
    pub fix: String,
}

impl StorageFinding {
    fn new(part: ProblemKind, severity: ProblemSeverity, summary: &str, effect: &str, fix: &str) -> Self {
        let (summary, effect, fix) = (summary.into(), effect.into(), fix.into());
        Self { part, kind: part, severity, summary, detail: None, effect, fix }
    }

    fn setting(part: ProblemKind, summary: &str, effect: &str, fix: &str) -> Self {
        Self { kind: ProblemKind::UnsafeSetting, ..Self::new(part, Notice, summary, effect, fix) }
    }

    fn because(self, detail: impl Into<String>) -> Self {
        Self { detail: Some(detail.into()), ..self }
    }
}

/// Applies all rules.
pub fn findings(status: &NodeStatus, has_other_sites: bool) -> Vec<StorageFinding> {
    let mut found = Vec::new();
    found.extend(status.cluster.iter().flat_map(|nodes| cluster(nodes, !status.faults().is_empty())));
    found.extend(status.cluster.iter().flat_map(|cluster| database(&cluster.database)));
    found.extend(status.bucket.iter().flat_map(bucket));
    found.extend(status.history.iter().filter(|_| has_other_sites).flat_map(history));
    found
}

/// A leader that `is_degraded` has reported its fault already, also for the followers that share it.
fn cluster(status: &ClusterStatus, is_degraded: bool) -> Vec<StorageFinding> {
    let (part, mut found) = (ProblemKind::Cluster, Vec::new());
    if status.database.failure.is_some() {
        let (summary, effect) = ("the state of the other nodes is unknown", "nodes report through the database");
        return vec![StorageFinding::new(part, Notice, summary, effect, "restore the connection to the database")];
    }
    if status.leader.is_none() {
        let fix = "if this lasts over ten seconds, read the logs of the nodes";
        found.push(StorageFinding::new(part, Error, "no node leads the site", "pushes are refused; pulls work", fix));
    }
    if status.nodes.len() == 1 {
        let effect = "no other node can take over if it fails";
        found.push(StorageFinding::new(part, Warning, "only one node is running", effect, "start another node"));
    }
    let leader = status.nodes.iter().find(|node| node.state == ClusterNodeState::Leader);
    let reported = leader.and_then(|leader| leader.fault.as_ref()).filter(|_| is_degraded);
    for node in &status.nodes {
        let name = format!("the node {} at {}", node.name, node.address);
        if node.state == ClusterNodeState::Offline {
            let (effect, fix) = ("it can't take over", "start it, or check its connection to the database");
            found.push(StorageFinding::new(part, Warning, &format!("{name} is offline"), effect, fix));
        } else if let Some(fault) = &node.fault
            && Some(fault) != reported
        {
            let (effect, fix) = ("the requests of its clients may fail", "repair that node, or stop it");
            found.push(StorageFinding::new(part, Error, &format!("{name} is degraded"), effect, fix).because(fault));
        } else if node.lag > MAX_LAG {
            let (effect, fix) = ("its pulls by tag are slow", "check its disk, and its connection to the database");
            let finding = StorageFinding::new(part, Warning, &format!("{name} lags"), effect, fix);
            found.push(finding.because(format!("it is {} log entries behind", node.lag)));
        }
    }
    found
}

fn database(status: &DatabaseStatus) -> Vec<StorageFinding> {
    let (part, mut found) = (ProblemKind::Database, Vec::new());
    if let Some(cause) = &status.failure {
        let (effect, fix) = ("pushes are refused; pulls work", format!("check PostgreSQL at {}", status.address));
        found.push(StorageFinding::new(part, Error, "the database is unavailable", effect, &fix).because(cause));
    }
    if status.rewinds > 0 {
        let effect = "pushes and deletes from just before its failover or restore may be undone";
        let fix = "repeat them; then remove snapshots.rewound from each node's data directory, and restart it";
        found.push(StorageFinding::new(part, Error, "the database has lost committed changes", effect, fix));
    }
    found.extend(status.unsafe_settings.iter().map(|setting| {
        let summary = format!("the database setting {} is unsafe", setting.name);
        StorageFinding::setting(part, &summary, &setting.risk, &setting.fix)
    }));
    found
}

fn bucket(status: &BucketStatus) -> Vec<StorageFinding> {
    let (part, mut found) = (ProblemKind::Bucket, Vec::new());
    let fix = format!("check {}, and the node's endpoint and credentials", status.url);
    if let Some(cause) = &status.failure {
        let effect = "pushes are refused, and pulls of blobs that are not on the disk may fail";
        found.push(StorageFinding::new(part, Error, "the bucket is unavailable", effect, &fix).because(cause));
    } else if status.is_up().is_none() {
        found.push(StorageFinding::new(part, Notice, "the bucket has not answered yet", "pushes may fail", &fix));
    }
    if status.local_only_blobs > 0 && !status.leaving {
        let (effect, fix) = ("they are lost if this disk fails", "wait for the job move-to-bucket, or read its log");
        let finding = StorageFinding::new(part, Warning, "some blobs are not in the bucket yet", effect, fix);
        found.push(finding.because(format!("{} left to move", status.local_only_blobs)));
    }
    if status.plain_http {
        let (effect, fix) = ("private images cross the network in clear text", "use an https:// endpoint");
        found.push(StorageFinding::setting(part, "the bucket is reached without TLS", effect, fix));
    }
    found
}

fn history(status: &HistoryStatus) -> Vec<StorageFinding> {
    let (part, mut found) = (ProblemKind::History, Vec::new());
    if let Some(cut) = &status.suspect_cut {
        let summary = format!("a cut by {} removed live images", cut.site);
        let effect = "that site may be stolen, and the removal becomes final after gc.history";
        let fix = format!("check its machine; if it was stolen: portolan mesh revoke {} --since TIME", cut.site);
        let detail = format!("tags and images removed: {}", cut.removed);
        found.push(StorageFinding::new(part, Error, &summary, effect, &fix).because(detail));
    }
    if let Some(site) = &status.awaited_authority {
        let summary = format!("the next cut waits for the authority {site}");
        let (effect, fix) = ("the metadata grows meanwhile, for up to 180 days", "reconnect that site, or remove it");
        found.push(StorageFinding::new(part, Notice, &summary, effect, fix));
    }
    if status.misses_cuts {
        let summary = "this site declines records, so it gets no cuts of their projects";
        let fix = "correct the wrong clock, or raise the record limit: `portolan mesh status` names the site";
        found.push(StorageFinding::new(part, Notice, summary, "its metadata grows meanwhile", fix));
    }
    let minimums = [(MIN_WINDOW_SECONDS, "30 days"), (status.delete_hold_seconds, "gc.delete_hold")];
    if let Some((_, minimum)) = minimums.iter().find(|(seconds, _)| status.window_seconds < *seconds) {
        let effect = "a later revocation can't restore what a stolen site overwrote or deleted";
        let fix = "set gc.history to at least 30 days and at least gc.delete_hold";
        found.push(StorageFinding::setting(part, &format!("gc.history is shorter than {minimum}"), effect, fix));
    }
    found
}
