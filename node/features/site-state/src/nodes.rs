//! The subject "node": a site's version, disk, problems and hubs. Only reports tell them, so no site is asked.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::identity::NodeKey;

use crate::reports::ReceivedReport;
use crate::{Known, NodeHealth, Reason, ReportStore};

/// The time that a change takes to arrive by a metered site's status.
const STATUS_DELAY: Duration = Duration::from_secs(120);

/// A site's report on its node.
#[derive(Clone, Debug)]
pub struct NodeState {
    /// The confirmed version of its program.
    pub version: String,
    /// `None` before its first sample.
    pub health: Option<NodeHealth>,
    /// The nodes whose leaf it is.
    pub hubs: Vec<String>,
    /// Whether the report leaves out tags or images in use.
    pub is_truncated: bool,
}

impl ReportStore {
    /// The members that have reported to this site. Views show a site's presence beside this, so a report is in doubt only
    /// when it is overdue.
    pub fn nodes(&self) -> BTreeMap<NodeKey, Known<NodeState>> {
        let now = self.clock.monotonic();
        let known = |report: &ReceivedReport| {
            let node = &report.node;
            let ago = report.health_changed.map(|at| now.saturating_sub(at));
            let changed_ago = ago.filter(|ago| *ago < STATUS_DELAY).map(|ago| ago.as_secs());
            let value = NodeState {
                version: node.version.clone(),
                health: node.health.clone().map(|health| NodeHealth { changed_ago, ..health }),
                hubs: node.hubs.clone(),
                is_truncated: !report.is_complete || node.is_use_truncated || node.are_tags_truncated,
            };
            Known::Reported { value, at: report.at, doubt: (!report.is_reporting()).then_some(Reason::NotAsked) }
        };
        self.received_reports().iter().map(|(site, report)| (*site, known(report))).collect()
    }
}
