//! A workload of mesh sites with users. Each runs the real ledger and the real reconciliation.
//!
//! [`Mesh`] owns the sites. A site's state is its ledger in memory and its entries on a disk of which only a prefix is
//! synced. It syncs before it acknowledges a write and before it sends a record of its own. A crash loses the rest, and
//! a restore loses more. Each safeguard for durability or convergence can be disabled, and the scenarios prove that the
//! invariants notice.

mod acts;
mod judging;
mod meeting;
mod mesh;
mod shown;
mod site;
mod verdicts;
mod wire;

use serde::Deserialize;

pub use mesh::Mesh;

/// Sites that write and exchange records.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SitesPlan {
    /// Authorities beside the root, which is node 0.
    pub authorities: u32,
    /// The number of project names that users choose from.
    pub projects: u32,
    /// The longest time between two user operations at a site.
    pub act_ms: u64,
    /// The longest time between two exchanges that a site starts.
    pub meet_ms: u64,
    /// The longest time between a write and its acknowledgement.
    pub ack_ms: u64,
    /// The downtime of a site after a crash.
    pub down_ms: u64,
    /// The safeguards for durability and convergence.
    #[serde(default)]
    pub safeguards: Safeguards,
}

/// The sites' enabled safeguards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Safeguards {
    /// Writes are synced before they are acknowledged.
    pub sync_before_ack: bool,
    /// A site's own records are synced before they are sent.
    pub sync_before_send: bool,
    /// A site starts a new incarnation at every start.
    pub life_at_start: bool,
    /// A site that learns that it is behind starts a new incarnation.
    pub begin_when_told: bool,
    /// Records of any age are accepted. Without this, those older than 20 seconds are rejected, except trust records.
    pub take_old: bool,
    /// Records of unknown kinds are accepted.
    pub take_unknown: bool,
    /// Heads are ranked by their content. Without this, by arrival.
    pub rank_by_record: bool,
    /// A verdict re-evaluates earlier records.
    pub rejudge: bool,
    /// A site also shows conflicts that it won.
    pub show_won_conflicts: bool,
    /// Records are sent with their values.
    pub send_values: bool,
}

impl Default for Safeguards {
    fn default() -> Self {
        Self {
            sync_before_ack: true,
            sync_before_send: true,
            life_at_start: true,
            begin_when_told: true,
            take_old: true,
            take_unknown: true,
            rank_by_record: true,
            rejudge: true,
            show_won_conflicts: true,
            send_values: true,
        }
    }
}
