//! The sites of the mesh, as one site sees them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use protocol::Timestamp;
use protocol::presence::OPEN_PROBLEMS;
use serde::{Deserialize, Serialize};

use super::https::CertificateStatus;
use super::node::{CERTIFICATE, LAST_RUN, NO_BUCKET, READ_ONLY, REFUSES_UPLOADS, REPLICATION, WORKER};
use crate::JsonSchema;

/// The mesh as this site sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MeshOverview {
    /// The public root key of the mesh.
    pub root: String,
    /// Whether the private root key is still on this machine. It should be exported.
    pub root_is_here: bool,
    /// The name of this site.
    pub site: String,
    /// The time when this site's grant expires, in milliseconds since 1970.
    pub grant_ends: u64,
    /// Whether this node listens for other sites.
    pub takes_part: bool,
    /// The number of records at this site.
    pub records: u64,
    /// Equal at two sites that hold the same records.
    pub fingerprint: String,
    /// Seconds since this site was last in sync with another; null if it has not been since the node started.
    pub agreed: Option<u64>,
    /// Seconds by which this machine's clock is behind the mesh; negative if it is ahead.
    pub clock_behind: i64,
    /// The certificate of the mesh's CA in PEM, once this site has it.
    pub ca: Option<String>,
    /// The state of this site's HTTPS certificate; null without TLS.
    pub https: Option<CertificateStatus>,
    /// Seconds without a connection to any other site; null if the site has a connection or needs none.
    pub alone: Option<u64>,
    /// Since when this site is cut off from all others, in milliseconds since 1970; null if it is not.
    #[schemars(with = "Option<u64>")]
    pub cut_off_since: Option<Timestamp>,
    /// Sites that refuse connections from this site because it was removed.
    pub refused_by: Vec<String>,
    /// Notes for the operator: which sites are offline, and whether this site is cut off.
    pub notes: Vec<String>,
    /// The level of the mesh: which forms of records may be written.
    pub level: u32,
    /// Sites that read a lower level than others, and need an upgrade.
    pub level_held_back_by: Vec<String>,
    /// All sites that ever joined.
    pub sites: Vec<SiteOverview>,
    /// The congestion control of the links, if it is known.
    pub congestion_control: Option<CongestionControl>,
}

/// The congestion controllers with which this site sends. A relayed link has that of the link to the relaying site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CongestionControl {
    /// For links over QUIC.
    pub quic: String,
    /// For new links over TCP: `bbr`, or the kernel's default if it refuses that. Null if it is not known.
    pub tcp: Option<String>,
}

impl MeshOverview {
    /// Whether the mesh has more than one site that was not removed.
    pub fn has_other_sites(&self) -> bool {
        self.sites.iter().filter(|site| site.standing != "ended").count() > 1
    }

    /// The number of authorities that have a valid grant and are not suspended.
    pub fn active_authorities(&self) -> usize {
        // A site without links has not heard of their renewals.
        let is_stale = |site: &SiteOverview| self.alone.is_some() && !site.here && site.standing == "lapsed";
        self.sites.iter().filter(|site| site.authority && (site.standing == "in" || is_stale(site))).count()
    }

    /// For how many seconds this site has been cut off: it has had no connection for a while, and sites are offline.
    pub fn cut_off(&self) -> Option<u64> {
        /// A site that has just started or lost its last link needs a moment to connect.
        const AFTER: u64 = 15;
        self.alone.filter(|seconds| *seconds >= AFTER && self.sites.iter().any(SiteOverview::is_offline))
    }
}

/// One site of the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteOverview {
    /// The name of the site.
    pub site: String,
    /// The public key of its node.
    pub node: String,
    /// Whether this is the site that answers.
    pub here: bool,
    /// `in`, `suspended` (a suspended authority), `lapsed` (its grant expired) or `ended` (removed).
    pub standing: String,
    /// Whether the site may admit other sites.
    pub authority: bool,
    pub labels: BTreeMap<String, String>,
    /// The projects that it carries: names, and prefixes with `*`. Null if the answering site does not know them all.
    pub projects: Option<Vec<String>>,
    /// Projects that were taken from it, until it has stopped serving them and handed over their last copies.
    #[serde(default)]
    pub leaving_projects: Vec<String>,
    /// The time when its grant expires, in milliseconds since 1970.
    pub grant_ends: u64,
    /// Seconds since the site was last seen; null if it has not been since this node started.
    pub last_seen: Option<u64>,
    /// The last sign of life, in milliseconds since 1970, also from before this node started; null if there was none.
    /// Reports by other sites are rounded down, by ten minutes for each site that passed them on.
    #[schemars(with = "Option<u64>")]
    pub last_contact: Option<Timestamp>,
    /// Seconds for which the site may have missed changes: by its own status, or since the last contact if it is offline.
    pub lag: Option<u64>,
    /// Whether the site was seen recently.
    pub fresh: bool,
    /// The transport of the current connection: `quic`, `tcp` or `relay`.
    pub path: Option<String>,
    /// The remote address of that connection.
    pub remote: Option<String>,
    pub status: Option<SiteReport>,
    /// The number of disconnections for breaking the protocol, and the last reason.
    pub blamed: Option<(u32, String)>,
    /// Set while the site is at or near a limit on the records it writes.
    pub record_limit: Option<RecordLimitWarning>,
    /// Whether its traffic is paid by the byte.
    #[serde(default)]
    pub metered: bool,
    /// Set if other sites report that it is running. That is all a site hears of one in another region, and a metered site
    /// of any other, unless the two are connected.
    pub hearsay: Option<SiteHearsay>,
    /// Set while the site is not known to be online.
    pub absence: Option<SiteAbsence>,
    /// Set once the site has left, or was removed or revoked.
    #[serde(default)]
    pub removal: Option<SiteRemoval>,
}

/// How and when a site ceased to be a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteRemoval {
    /// In milliseconds since 1970; null if it went with the authority that had admitted it.
    #[schemars(with = "Option<u64>")]
    pub at: Option<Timestamp>,
    /// Whether it was revoked as stolen. Otherwise it left or was removed, and its records stay valid.
    pub revoked: bool,
    /// For a revoked site: the time of the theft, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub compromised_since: Option<Timestamp>,
}

/// Reports of other sites about a site whose own status does not reach this one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteHearsay {
    /// It has an error that needs an operator.
    pub ailing: bool,
    pub disk_nearly_full: bool,
    /// It has not been in sync with another site for ten minutes.
    pub lagging: bool,
}

/// Since when a site is offline, and why.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteAbsence {
    /// The time when it was lost, in milliseconds since 1970; null if this node did not witness that.
    #[schemars(with = "Option<u64>")]
    pub since: Option<Timestamp>,
    /// Whether it announced that it was shutting down.
    pub shut_down: bool,
    /// Whether it may well be running: only others could report on it, and no report has arrived yet.
    pub unreported: bool,
    /// The end of its connection and the failure of the last attempt to connect, as far as they are known.
    pub cause: Option<String>,
}

/// A site is at or near a limit on the records it writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecordLimitWarning {
    /// `near`, `slowed` or `full`.
    pub state: String,
    /// The limit, in words.
    pub problem: String,
    /// The command to run at an authority.
    pub fix: String,
}

/// Whether a site is running, as far as the answering site knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SiteState {
    /// It is connected, its own status is recent, or other sites report that it runs.
    Online,
    /// It was lost, or is overdue.
    Offline,
    /// Only other sites could report on it, and none has yet.
    Unknown,
    /// Its grant has expired.
    Expired,
    /// It has left, or was removed or revoked. The site's `removal` says which.
    Removed,
}

impl SiteOverview {
    /// The state of the site. Commands, problems and metrics all go by this.
    pub fn state(&self) -> SiteState {
        if !self.is_member() {
            SiteState::Removed
        } else if self.standing == "lapsed" {
            SiteState::Expired
        } else if self.here || self.fresh || self.path.is_some() || self.hearsay.is_some() {
            SiteState::Online
        } else if self.absence.as_ref().is_some_and(|absence| absence.unreported) {
            SiteState::Unknown
        } else {
            SiteState::Offline
        }
    }

    /// Whether the site was not removed. Its grant may have expired.
    pub fn is_member(&self) -> bool {
        matches!(self.standing.as_str(), "in" | "suspended" | "lapsed")
    }

    /// Whether the site is a member, and nothing says that it can't be reached.
    pub fn may_answer(&self) -> bool {
        matches!(self.state(), SiteState::Online | SiteState::Unknown)
    }

    /// Whether its state is [`SiteState::Online`].
    pub fn is_online(&self) -> bool {
        self.state() == SiteState::Online
    }

    /// Whether it is another site that is offline or expired.
    pub fn is_offline(&self) -> bool {
        !self.here && matches!(self.state(), SiteState::Offline | SiteState::Expired)
    }
}

/// The status that a site reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteReport {
    /// The version of Portolan.
    pub version: String,
    /// In bytes.
    pub disk_used: u64,
    /// In bytes.
    pub disk_total: u64,
    pub records: u64,
    pub tags: u64,
    /// Seconds since the site was last in sync with another.
    pub lag: u64,
    /// The last error that needs an operator; empty if there is none.
    pub last_error: String,
    /// Seconds since this status arrived.
    #[serde(default)]
    pub age: u64,
    /// Seconds by which the site's clock was at least ahead of this site's.
    #[serde(default)]
    pub clock_ahead: u64,
}

impl SiteReport {
    /// The last error without the list of open problems; empty if there is none.
    pub fn ailment(&self) -> &str {
        self.last_error.rsplit_once(OPEN_PROBLEMS).map_or(&self.last_error, |(start, _)| start.trim_end_matches("; "))
    }

    /// The names of the kinds of its further problems. A newer version may send unknown ones.
    pub fn open_problems(&self) -> impl Iterator<Item = &str> {
        self.last_error.rsplit_once(OPEN_PROBLEMS).into_iter().flat_map(|(_, kinds)| kinds.split(", "))
    }

    /// The reason why the site's store refuses writes, if it does.
    pub fn read_only(&self) -> Option<&str> {
        self.ailment().strip_prefix(READ_ONLY)
    }

    /// The reason why the site refuses uploads, if it does.
    pub fn refusing_uploads(&self) -> Option<&str> {
        self.ailment().strip_prefix(REFUSES_UPLOADS)
    }

    /// Whether the last error comes from [`NodeStatus::problem`](super::node::NodeStatus::problem).
    pub fn repeats_node_status(&self) -> bool {
        [READ_ONLY, REFUSES_UPLOADS, LAST_RUN, REPLICATION, NO_BUCKET, WORKER, CERTIFICATE]
            .iter()
            .any(|start| self.last_error.starts_with(start))
            || crate::uplink::AllowanceState::reported(self.ailment()).is_some()
    }
}

/// Round-trip times to a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SitePing {
    pub site: String,
    /// The transport: `quic`, `tcp`, or `relay` for a circuit through another site.
    pub path: String,
    pub remote: Option<SocketAddr>,
    /// The time of each round trip.
    pub microseconds: Vec<u64>,
}

/// The result of a test in which neighbours dial this site back, and the state of its port mapping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteReachability {
    pub state: ReachabilityState,
    /// The addresses at which the site was reached, such as `quic:203.0.113.7:7420`.
    pub addresses: Vec<String>,
    /// Whether all these addresses are private, so that the test says nothing about the internet.
    pub private: bool,
    /// Null unless `mesh.port_mapping` is on.
    pub port_mapping: Option<PortMappingStatus>,
}

/// Whether other sites can dial this site. It is unknown with `no_neighbour`, and with `no_answer` from all neighbours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReachabilityState {
    Reachable,
    Unreachable,
    NoNeighbour,
    NoAnswer,
}

/// The port mapping at the LAN's router. Both fields are empty until the first attempt has ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PortMappingStatus {
    /// The public addresses that the router forwards.
    pub addresses: Vec<String>,
    /// The cause of the last attempt's failure.
    pub error: Option<String>,
}

/// A site and its labels. A request names the labels to change, and an empty value removes one. The answer has all
/// labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteLabels {
    pub site: String,
    pub labels: BTreeMap<String, String>,
}

/// The name of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NamedSite {
    pub site: String,
}

/// Progress of moving the data that this node had before it joined into the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MigrationStatus {
    /// Whether any of that data is still kept outside the mesh.
    pub pending: bool,
    /// The reason why the whole migration is waiting.
    pub waits: Option<String>,
    pub projects: Vec<ProjectMigration>,
    /// Items that were skipped, each with advice.
    pub left: Vec<String>,
}

/// Progress of moving one project into the mesh.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProjectMigration {
    pub name: String,
    /// Manifests moved so far.
    pub manifests: u64,
    pub done: bool,
    /// The reason why this project is waiting.
    pub waits: Option<String>,
}
