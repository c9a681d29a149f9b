//! Quotas, acts, numbers, health, schedules, on the wire.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Ignored, Time};
use crate::JsonSchema;

/// A limit and its usage.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Quota {
    pub id: i64,
    #[serde(rename = "ref")]
    pub reference: BTreeMap<String, Value>,
    pub hard: BTreeMap<String, i64>,
    pub used: BTreeMap<String, i64>,
    pub creation_time: Time,
    pub update_time: Time,
}

/// A new limit.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct QuotaUpdateReq {
    pub hard: Option<BTreeMap<String, i64>>,
    #[serde(rename = "ref")]
    pub reference: Option<Ignored>,
    pub id: Option<Ignored>,
    pub used: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
}

/// An audit entry in the format of older clients.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLog {
    pub id: i64,
    pub username: String,
    pub resource: String,
    pub resource_type: String,
    pub operation: String,
    pub op_time: Time,
}

/// An audit entry.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLogExt {
    pub id: i64,
    pub username: String,
    pub resource: String,
    pub resource_type: String,
    pub operation: String,
    pub operation_description: String,
    pub operation_result: bool,
    pub op_time: Time,
    /// The number of repeats that the entry sums up; `op_time` is that of the last. Absent for a single event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u64>,
    /// The time of the first of those repeats, for pulls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// The manifest that the entry is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The tags that the entry is about, such as those that went with a deleted manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// The name of the entry's project at that time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// Why the request was refused. Callers who may not see the words get the code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// A type of audit event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditLogEventType {
    pub event_type: String,
}

/// Counts of the projects and repositories that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Statistic {
    pub private_project_count: i64,
    pub private_repo_count: i64,
    pub public_project_count: i64,
    pub public_repo_count: i64,
    pub total_project_count: i64,
    pub total_repo_count: i64,
    pub total_storage_consumption: i64,
}

/// The projects and repositories that match a search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SearchResult {
    pub project: Vec<super::project::Project>,
    pub repository: Vec<SearchRepository>,
}

/// A repository that matches a search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SearchRepository {
    pub project_id: i64,
    pub project_name: String,
    pub project_public: bool,
    pub repository_name: String,
    pub pull_count: i64,
    pub artifact_count: i64,
}

/// Information about this node. Anonymous callers get fewer fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct GeneralInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub banner_message: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_time: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_mode: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary_auth_mode: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project_creation_restriction: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub self_registration: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_ca_root: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub harbor_version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registry_storage_provider_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_only: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notification_enable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc_provider_name: Option<String>,
    /// Portolan only: the hosts of `http.aliases`, for which runtimes can use this node as a mirror.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
}

/// The request header with which a runtime offers to log in at a mirror.
pub const LOGIN_HEADER: &str = "portolan-login";

/// The request header with the URL at which a runtime reaches the node, and wants to get its token.
pub const NODE_URL_HEADER: &str = "portolan-node-url";

/// The start of the digest of a pull probe: 128 bits that no content has.
pub const PROBE_PREFIX: &str = "sha256:706f72746f6c616e2d70726f62650000";

/// The project in the names of the probes that need a log-in. It need not exist.
pub const PROBE_PROJECT: &str = "portolan-probe";
/// The query that asks for the status of a probe: 204 if it has arrived, or else 202.
pub const PROBE_STATUS: &str = "portolan-probe";

/// The health of the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct OverallHealthStatus {
    pub status: String,
    pub components: Vec<ComponentHealthStatus>,
}

/// The health of one component.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ComponentHealthStatus {
    pub name: String,
    pub status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The disks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SystemInfo {
    pub storage: Vec<Storage>,
}

/// One disk, in bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Storage {
    pub total: u64,
    pub free: u64,
}

/// The schedule of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleTime {
    #[serde(rename = "type")]
    pub kind: String,
    pub cron: String,
    pub next_scheduled_time: Time,
}

/// A schedule to set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ScheduleTimeReq {
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub cron: Option<String>,
    pub next_scheduled_time: Option<Ignored>,
}

/// A scheduled job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Schedule {
    pub id: i64,
    pub status: String,
    pub creation_time: Time,
    pub update_time: Time,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleTime>,
    pub parameters: BTreeMap<String, Value>,
}

/// A job to schedule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ScheduleReq {
    pub id: Option<Ignored>,
    pub status: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
    pub schedule: Option<ScheduleTimeReq>,
    pub parameters: Option<BTreeMap<String, Value>>,
    pub job_name: Option<Ignored>,
    pub job_kind: Option<Ignored>,
    pub job_parameters: Option<Ignored>,
    pub job_status: Option<Ignored>,
    pub deleted: Option<Ignored>,
}

/// One run of a job.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ExecHistory {
    pub id: i64,
    pub job_name: String,
    pub job_kind: String,
    pub job_parameters: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleTime>,
    pub job_status: String,
    pub deleted: bool,
    pub creation_time: Time,
    pub update_time: Time,
}
