//! The facts that only a node's own process knows: its machine, its log and the checks of `doctor`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// The machine, log and metrics of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDiagnostics {
    /// The name of its site.
    pub site: String,
    /// Facts about its machine, for people to read. The keys may change.
    pub machine: BTreeMap<String, String>,
    /// The newest lines of its log since it started, oldest first. Tokens, and logins and paths in URLs, are masked.
    pub log: Vec<String>,
    /// All metrics, as `/metrics` has them.
    pub metrics: String,
}

/// The newest lines of a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLog {
    /// Oldest first. Tokens, and logins and paths in URLs, are masked.
    pub lines: Vec<String>,
}

/// The checks of `portolan doctor`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeChecks {
    pub checks: Vec<NodeCheck>,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeCheck {
    pub name: String,
    pub state: NodeCheckState,
    /// The finding.
    pub cause: String,
    /// The consequence.
    pub effect: Option<String>,
    /// The suggested command or fix.
    pub fix: Option<String>,
}

/// The outcome of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum NodeCheckState {
    /// Passed.
    Ok,
    /// Needs attention.
    Warn,
    /// Must be fixed.
    Fail,
}
