//! Site reports. Each site sends its state to the authorities when it changes, and their views read what is stored.
//!
//! A report has a [`NodeReport`], the progress on each policy, and [`Section`]s for tags and images in use. A request lists
//! the hashes of all these parts, and carries those that the authority lacks. It passes through the site's hub, which
//! can't read it. `send` and `receive` are the two ends, and `polls` covers the sites that send no reports.
//!
//! State: local values for each site, and the node reports in memory, so that a repeated one costs no write.

mod polls;
mod receive;
mod send;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::in_use::InUseFigures;
use base::cost::Mutex;
use protocol::identity::NodeKey;
use protocol::presence::MAX_ERROR;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use site::rpc::{Callers, Message, PeerProtocol, Route};
use storage::local_table;
use tokio::sync::{Notify, watch};
use wiring::Registrations;

use crate::tags::TagIndex;
use crate::{PolicyKey, PolicyReport, ReportStore, ServedTag, SiteStates, fingerprint};

const REPORT: PeerProtocol<Request, Lacking> = PeerProtocol {
    head: "report/1",
    callers: Callers::Members,
    request: Message::json(250 * 1024).checked(Request::is_bounded).after_ready(),
    reply: Message::json(64 * 1024),
    route: Route::Routine,
    timeout: Duration::from_secs(30),
};

/// The most policies in a report, and the most sections.
const MAX_PARTS: usize = 1024;

/// The most digests in use that a report names: for one project, and for all.
const MAX_IN_PROJECT: usize = 2000;
const MAX_IN_USE: usize = 10_000;

/// The most bytes of a stored node report or tag.
const MAX_BYTES: usize = 16 * 1024;

/// The interval at which an unchanged report is repeated, at least. It is overdue after three intervals.
pub(crate) const REPEAT: Duration = Duration::from_secs(600);
pub(crate) const REPEAT_METERED: Duration = Duration::from_secs(12 * 3600);

/// The most bytes of a site's version.
const MAX_VERSION: usize = 64;

/// The hashes of the parts that an authority has not stored.
type Lacking = BTreeSet<u64>;

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    node: NodeReport,
    counters: Counters,
    /// The hashes of all policies, and of all sections. `None`: the sections can't be read, and the earlier ones stay.
    policy_hashes: BTreeSet<u64>,
    section_hashes: Option<BTreeSet<u64>>,
    policies: Vec<(u64, PolicyKey, PolicyReport)>,
    /// Each is a [`Section`], unless it comes from a newer version.
    sections: Vec<(u64, Value)>,
}

impl Request {
    fn is_bounded(&self) -> bool {
        self.policy_hashes.len().max(self.section_hashes.as_ref().map_or(0, BTreeSet::len)) <= MAX_PARTS
            && self.node.version.len() <= MAX_VERSION
            && self.node.health.as_ref().is_none_or(|it| it.last_error.len() <= MAX_ERROR)
            && self.counters.values.len() <= 64
            && json!([self.node, self.counters]).to_string().len() <= MAX_BYTES
    }
}

/// The part of a report that every request carries.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeReport {
    pub(crate) version: String,
    /// `None` before the first sample.
    pub(crate) health: Option<NodeHealth>,
    /// The nodes whose leaf it is.
    pub(crate) hubs: Vec<String>,
    /// `None` if it has no sets of images in use.
    pub(crate) sets: Option<InUseFigures>,
    /// Whether an image is in use whose name leads to no project.
    pub(crate) has_unplaced: bool,
    /// Whether an image is in use whose digest is not known.
    pub(crate) has_unknown: bool,
    /// Whether its allowance is used up, so that it holds changes back.
    pub(crate) is_paused: bool,
    /// A hash of the blocks for which it has named the layers in use.
    pub(crate) blocks: u64,
    pub(crate) is_use_truncated: bool,
    pub(crate) are_tags_truncated: bool,
}

impl NodeReport {
    /// A hash of the facts whose change is sent at once.
    fn urgent_hash(&self) -> u64 {
        let health = self.health.as_ref().map(NodeHealth::urgent_hash);
        let flags =
            [self.has_unplaced, self.has_unknown, self.is_paused, self.is_use_truncated, self.are_tags_truncated];
        fingerprint(&json!([self.version, health, self.sets, self.blocks, flags]))
    }

    /// A hash of the facts whose change is worth a write.
    fn hash(&self) -> u64 {
        fingerprint(&json!([self.urgent_hash(), self.hubs, self.health.as_ref().map(NodeHealth::percent_used)]))
    }
}

/// A site's disk and problems.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeHealth {
    /// In bytes.
    pub disk_used: u64,
    /// In bytes.
    pub disk_total: u64,
    /// As in its status, which every site can read.
    pub last_error: String,
    /// The texts of its open problems by their IDs. They may name any project, so only an authority of all gets them.
    pub problems: BTreeMap<String, String>,
    /// At an authority: the seconds since it changed, while the site's status may not tell yet.
    #[serde(skip)]
    pub changed_ago: Option<u64>,
}

impl NodeHealth {
    fn urgent_hash(&self) -> u64 {
        let percent = self.percent_used().filter(|percent| *percent >= 75);
        fingerprint(&json!([percent, self.last_error, Vec::from_iter(self.problems.keys())]))
    }

    fn percent_used(&self) -> Option<u64> {
        self.disk_used.saturating_mul(100).checked_div(self.disk_total)
    }
}

/// The counters of a node's series since its start.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Counters {
    uptime: Duration,
    values: Vec<u64>,
}

/// A part of a report that is sent only when it has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Section {
    /// The manifests and blocked layers in use in a project, or in none.
    InUse(Option<ScopeId>, BTreeSet<Digest>),
    /// A wanted or overridden tag.
    Tag(ScopeId, RepositoryName, Tag, ServedTag),
}

impl Section {
    const fn scope(&self) -> Option<ScopeId> {
        match self {
            Self::InUse(scope, _) => *scope,
            Self::Tag(scope, ..) => Some(*scope),
        }
    }

    /// The start of its rows, which end with the node.
    pub(crate) fn key(&self) -> String {
        match self {
            Self::InUse(scope, _) => Self::in_use_key(*scope),
            Self::Tag(scope, name, tag, _) => Self::tag_key(*scope, name, tag),
        }
    }

    /// The node at the end of a row's key.
    pub(crate) fn site_of(key: &str) -> Option<NodeKey> {
        key.rsplit(' ').next()?.parse().ok()
    }

    pub(crate) const IN_USE: &str = "use ";
    pub(crate) const TAG: &str = "tag ";

    pub(crate) fn in_use_key(scope: Option<ScopeId>) -> String {
        format!("{}{} ", Self::IN_USE, scope.map_or_else(|| "-".into(), |it| it.to_string()))
    }

    pub(crate) fn tag_key(scope: ScopeId, name: &RepositoryName, tag: &Tag) -> String {
        format!("{}{scope} {name}:{tag} ", Self::TAG)
    }
}

/// A node report at an authority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReceivedReport {
    pub(crate) node: NodeReport,
    pub(crate) at: Timestamp,
    /// Whether all its sections are stored.
    pub(crate) is_complete: bool,
    /// Whether its repeats have stopped.
    pub(crate) is_overdue: bool,
    /// The monotonic time of its arrival, unless that was before this node's start.
    #[serde(skip)]
    arrived: Option<(Duration, Counters)>,
    /// The monotonic time at which its health last changed.
    #[serde(skip)]
    pub(crate) health_changed: Option<Duration>,
}

impl ReceivedReport {
    /// Whether the site sends its changes, as long as it is online.
    pub(crate) const fn is_reporting(&self) -> bool {
        !self.is_overdue && !self.node.is_paused
    }

    /// Whether the report is complete and fresh.
    pub(crate) const fn is_current(&self) -> bool {
        self.is_complete && self.is_reporting()
    }
}

pub(crate) type ReceivedReports = BTreeMap<NodeKey, Arc<ReceivedReport>>;

local_table!(NODES: ReceivedReport = "report.node.", JSON, Discard);
local_table!(pub(crate) SECTIONS: Section = "report.section.", JSON, Fail);

/// The amounts that a site has counted, and the time in which it did.
pub type ReportedAmounts = (Vec<u64>, Duration);

#[derive(Debug)]
pub(crate) struct ReportsState {
    started: Duration,
    /// Counts the events that may have changed this site's report.
    changed: watch::Sender<u64>,
    own_tags: tokio::sync::Mutex<Option<send::OwnTags>>,
    health: Mutex<Option<NodeHealth>>,
    counters: Mutex<Counters>,
    /// `None` until the stored ones have been read.
    received: Mutex<Option<ReceivedReports>>,
    /// `None` until the stored ones have been read.
    pub(crate) tags: tokio::sync::Mutex<Option<TagIndex>>,
    amounts: Mutex<Vec<ReportedAmounts>>,
    /// One is held while a site's report is stored.
    turns: [tokio::sync::Mutex<()>; 32],
    /// Orders a round of polls, and has the end of the last one.
    poll: Notify,
    polled: watch::Sender<Option<Duration>>,
}

impl ReportsState {
    pub(crate) fn new(started: Duration) -> Self {
        let (changed, own_tags, health, counters, received, tags, amounts, turns, poll, polled) = Default::default();
        Self { started, changed, own_tags, health, counters, received, tags, amounts, turns, poll, polled }
    }
}

/// In a large mesh, repeats reach an authority about once a second.
fn repeat_interval(sites: usize, is_metered: bool) -> Duration {
    if is_metered { REPEAT_METERED } else { REPEAT }.max(Duration::from_secs(sites as u64))
}

impl SiteStates {
    pub(crate) fn register_reports(self: &Arc<Self>, node: &mut Registrations) {
        node.protocols.add(&REPORT, self, async |this, peer, request| this.receive_report(peer, request).await);
        node.worker("delivery of reports", self, async |this| this.send_reports().await);
        node.worker("reports of sites", self, async |this| this.poll_sites().await);
    }
}

impl ReportStore {
    /// Has this site's report made anew, and sent if it differs.
    pub fn signal_change(&self) {
        self.state.changed.send_modify(|count| *count += 1);
    }

    /// Sets the disk and the problems in this site's report.
    pub fn report_health(&self, health: NodeHealth) {
        let hash = health.urgent_hash();
        if self.state.health.lock().replace(health).is_none_or(|before| before.urgent_hash() != hash) {
            self.signal_change();
        }
    }

    /// Sets the counters in this site's report, and takes the amounts that other sites have reported since the last call.
    pub fn exchange_amounts(&self, values: Vec<u64>) -> Vec<ReportedAmounts> {
        let uptime = self.clock.monotonic().saturating_sub(self.state.started);
        *self.state.counters.lock() = Counters { uptime, values };
        std::mem::take(&mut self.state.amounts.lock())
    }

    fn with_received<T>(&self, read: impl FnOnce(&mut ReceivedReports) -> T) -> T {
        let stored = || {
            let rows = NODES.list(self.store.meta(), "").unwrap_or_default().into_iter();
            // Rows from a snapshot may lack changes that their sites will not send again.
            let is_healed = !matches!(self.store.recovery(), Ok(None));
            let checked =
                |it: ReceivedReport| Arc::new(ReceivedReport { is_overdue: it.is_overdue || is_healed, ..it });
            rows.filter_map(|(site, report)| Some((site.parse().ok()?, checked(report)))).collect()
        };
        read(self.state.received.lock().get_or_insert_with(stored))
    }

    /// Whether other sites report to this node, which is so only at the leader of an authority.
    pub(crate) fn collects_reports(&self) -> bool {
        !self.store.meta().is_follower() && self.site.administers()
    }

    /// The last report of each other member.
    pub(crate) fn received_reports(&self) -> ReceivedReports {
        if !self.collects_reports() {
            return ReceivedReports::new();
        }
        let roster = self.site.records().present();
        let mut all = self.with_received(|all| all.clone());
        // The report of a removed site is stored until the next review.
        all.retain(|site, _| roster.place(site).is_some());
        all
    }

    /// The stored sections whose keys begin with `start`, each with its site.
    pub(crate) fn reported_sections(&self, start: &str) -> Result<Vec<(NodeKey, Section)>, storage::meta::MetaError> {
        let rows = SECTIONS.list(self.store.meta(), start)?.into_iter();
        Ok(rows.filter_map(|(key, section)| Some((Section::site_of(&key)?, section))).collect())
    }
}
