//! Harbor's view on the mesh as a provider of preheating, and on the replication policies of a project.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Ignored, Time};
use crate::JsonSchema;

/// A kind of provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatProvider {
    pub id: String,
    pub name: String,
    pub version: String,
}

/// The mesh, as the one instance of a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatInstance {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub vendor: String,
    pub endpoint: String,
    pub auth_mode: String,
    pub status: String,
    pub enabled: bool,
    pub default: bool,
    pub insecure: bool,
}

/// An instance that a client names.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PreheatInstanceReq {
    pub id: Option<i64>,
    pub name: Option<String>,
    pub vendor: Option<String>,
    pub description: Option<Ignored>,
    pub endpoint: Option<Ignored>,
    pub auth_mode: Option<Ignored>,
    pub auth_info: Option<Ignored>,
    pub status: Option<Ignored>,
    pub enabled: Option<Ignored>,
    pub default: Option<Ignored>,
    pub insecure: Option<Ignored>,
    pub setup_timestamp: Option<Ignored>,
}

/// An instance that a project can use.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ProviderUnderProject {
    pub id: i64,
    pub provider: String,
    pub enabled: bool,
    pub default: bool,
}

/// A replication policy of a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatPolicy {
    pub id: u32,
    pub name: String,
    pub description: String,
    pub project_id: u32,
    pub provider_id: i64,
    pub provider_name: String,
    /// JSON text: a list of `type` (`repository`, `tag` or `label`) and `value`.
    pub filters: String,
    /// JSON text: `type` (`event_based`, `scheduled` or `manual`) and `trigger_setting.cron`.
    pub trigger: String,
    pub enabled: bool,
    /// JSON text: `sites`, a list of selectors. An empty list means all sites.
    pub extra_attrs: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// Creates or changes a replication policy of a project. The texts are those of the answer.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct PreheatPolicyReq {
    pub name: Option<String>,
    pub description: Option<String>,
    pub provider_id: Option<i64>,
    pub filters: Option<String>,
    pub trigger: Option<String>,
    /// Absent means false: Harbor's clients leave a false value out.
    pub enabled: Option<bool>,
    pub extra_attrs: Option<String>,
    pub id: Option<Ignored>,
    pub project_id: Option<Ignored>,
    pub provider_name: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// The number of a policy's sites in each state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatMetrics {
    pub task_count: usize,
    pub success_task_count: usize,
    pub error_task_count: usize,
    pub pending_task_count: usize,
    pub running_task_count: usize,
    pub scheduled_task_count: usize,
    pub stopped_task_count: usize,
}

/// The current progress of all sites with a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatExecution {
    /// The id of a start by hand, or that of the policy for its own trigger.
    pub id: u32,
    pub vendor_type: String,
    pub vendor_id: u32,
    pub status: String,
    pub status_message: String,
    pub metrics: PreheatMetrics,
    pub trigger: String,
    /// The time when it was started by hand, or else when the policy was last changed.
    pub start_time: Time,
}

/// The current progress of one site with a policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PreheatTask {
    /// A number made from the name of the site.
    pub id: u32,
    pub execution_id: u32,
    pub status: String,
    pub status_message: String,
    /// `site`, `wanted`, `held` and `pending_bytes`.
    pub extra_attrs: BTreeMap<String, Value>,
}
