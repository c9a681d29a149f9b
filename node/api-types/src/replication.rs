//! Rules that copy images to and from outside registries, with their executions and tasks, in the shape of Harbor's
//! `/replication`. A rule also has short fields, such as `to` and `tags`, for the command line and `apply`.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::registry::Registry;
use super::{Ignored, Time};
use crate::JsonSchema;

/// A rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct ReplicationPolicy {
    /// Its id.
    pub id: i64,
    /// Its name.
    pub name: String,
    /// Its purpose.
    pub description: String,
    /// The source. This registry has the id 0.
    pub src_registry: Registry,
    /// The destination. This registry has the id 0.
    pub dest_registry: Registry,
    /// The prefix of names at the destination. Empty: names stay as they are.
    pub dest_namespace: String,
    /// The number of leading components of a name that the namespace replaces; -1 for all but the last.
    pub dest_namespace_replace_count: i32,
    /// Its trigger.
    pub trigger: ReplicationTrigger,
    /// Its conditions. All must hold.
    pub filters: Vec<ReplicationFilter>,
    /// Whether an event-based rule copies deletes too.
    pub replicate_deletion: bool,
    /// The older name of `replicate_deletion`.
    pub deletion: bool,
    /// Whether a tag that names something else at the destination is moved.
    #[serde(rename = "override")]
    pub overrides: bool,
    /// Whether it runs.
    pub enabled: bool,
    /// KiB per second of one execution; 0 or -1 for no limit.
    pub speed: i32,
    /// Whether blobs are uploaded in several requests.
    pub copy_by_chunk: bool,
    /// Whether an execution is refused while another one runs.
    pub single_active_replication: bool,
    /// The time when it was created.
    pub creation_time: Time,
    /// The time when it was last changed.
    pub update_time: Time,
    /// The site that runs it and has its executions.
    pub site: String,
    /// The range of versions that a tag must be in. Empty: any tag.
    pub versions: String,
    /// The number of newest matching images of each repository; 0 for all.
    pub newest: u32,
    /// The platforms that are pulled of an index. Empty: all.
    pub platforms: Vec<String>,
    /// Short field: the upstream it pushes to, or empty.
    pub to: String,
    /// Short field: the upstream it pulls from, or empty.
    pub from: String,
    /// Short field: the pattern of repositories.
    pub repositories: String,
    /// Short field: the pattern of tags.
    pub tags: String,
    /// Short field: the pattern of tags that are left out.
    pub except_tags: String,
    /// Short field: labels that an artifact must all have.
    pub labels: Vec<String>,
    /// Short field: an artifact with all these labels is left out.
    pub except_labels: Vec<String>,
    /// Short field: `manual`, `event`, or five or six cron fields.
    pub when: String,
    /// Short field: `dest_namespace_replace_count` as text, with `all` for -1.
    pub flatten: String,
}

/// Creates or changes a rule. A body with `src_registry` or `dest_registry` is the whole rule, as in Harbor: what it leaves
/// out is off or empty, and its short fields are ignored; changing only a short filter or side is refused.
/// Any other body changes only the fields that it has.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReplicationPolicyReq {
    /// Its name.
    pub name: Option<String>,
    /// Its purpose.
    pub description: Option<String>,
    /// The upstream it pulls from.
    pub src_registry: Option<ReplicationRegistryRef>,
    /// The upstream it pushes to.
    pub dest_registry: Option<ReplicationRegistryRef>,
    /// The prefix of names at the destination.
    pub dest_namespace: Option<String>,
    /// The number of leading components of a name that the namespace replaces; -1 for all but the last.
    pub dest_namespace_replace_count: Option<i32>,
    /// Its trigger.
    pub trigger: Option<ReplicationTrigger>,
    /// Its conditions.
    pub filters: Option<Vec<ReplicationFilter>>,
    /// Whether an event-based rule copies deletes too.
    pub replicate_deletion: Option<bool>,
    /// The older name of `replicate_deletion`. Either switches it on; to switch it off, send both or only one.
    pub deletion: Option<bool>,
    /// Whether a tag that names something else at the destination is moved.
    #[serde(rename = "override")]
    pub overrides: Option<bool>,
    /// Whether it runs.
    pub enabled: Option<bool>,
    /// KiB per second of one execution; 0 or -1 for no limit.
    pub speed: Option<i32>,
    /// Whether blobs are uploaded in several requests.
    pub copy_by_chunk: Option<bool>,
    /// Whether an execution is refused while another one runs.
    pub single_active_replication: Option<bool>,
    /// The site that runs it. Default: the site that saves the new rule.
    pub site: Option<String>,
    /// The range of versions that a tag must be in. Empty: any tag. Absent: unchanged, also in a whole rule.
    pub versions: Option<String>,
    /// The number of newest matching images of each repository; 0 for all. Absent: unchanged, also in a whole rule.
    pub newest: Option<u32>,
    /// The platforms that are pulled of an index. Empty: all. Absent: unchanged, also in a whole rule.
    pub platforms: Option<Vec<String>>,
    /// Short field: the name of the upstream it pushes to.
    pub to: Option<String>,
    /// Short field: the name of the upstream it pulls from.
    pub from: Option<String>,
    /// Short field: the pattern of repositories.
    pub repositories: Option<String>,
    /// Short field: the pattern of tags.
    pub tags: Option<String>,
    /// Short field: the pattern of tags that are left out.
    pub except_tags: Option<String>,
    /// Short field: labels that an artifact must all have.
    pub labels: Option<Vec<String>>,
    /// Short field: an artifact with all these labels is left out.
    pub except_labels: Option<Vec<String>>,
    /// Short field: `manual`, `event`, or five or six cron fields.
    pub when: Option<String>,
    /// Short field: a number, or `all`.
    pub flatten: Option<String>,
    /// Ignored.
    pub id: Option<Ignored>,
    /// Ignored.
    pub creation_time: Option<Ignored>,
    /// Ignored.
    pub update_time: Option<Ignored>,
}

/// One side of a rule. Clients send whole registries here, so other fields are ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ReplicationRegistryRef {
    /// The id of an upstream; 0 or absent for this registry.
    pub id: Option<u32>,
}

/// The trigger of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReplicationTrigger {
    /// `manual`, `scheduled` or `event_based`.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// The schedule.
    pub trigger_settings: Option<ReplicationTriggerSettings>,
}

/// The schedule of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReplicationTriggerSettings {
    /// Five or six cron fields, in UTC.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cron: Option<String>,
}

/// One condition of a rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ReplicationFilter {
    /// `name`, `tag`, `label` or `resource`.
    #[serde(rename = "type")]
    pub kind: String,
    /// A pattern; for `label` a list of names; for `resource` `image` or `artifact`.
    pub value: Value,
    /// `matches` or `excludes`, for tags and labels.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decoration: Option<String>,
}

/// Starts an execution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StartReplicationExecution {
    /// The id of the rule.
    pub policy_id: u32,
    /// Only write into the logs of the tasks what would be copied.
    #[serde(default)]
    pub dry_run: bool,
}

/// The state of an execution or a task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ReplicationStatus {
    /// A task that has not begun.
    #[default]
    Pending,
    /// It runs.
    InProgress,
    /// It ended well.
    Succeed,
    /// Something was not copied.
    Failed,
    /// It was stopped.
    Stopped,
}

impl ReplicationStatus {
    /// Its word in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::InProgress => "InProgress",
            Self::Succeed => "Succeed",
            Self::Failed => "Failed",
            Self::Stopped => "Stopped",
        }
    }

    /// Whether nothing more happens.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        !matches!(self, Self::Pending | Self::InProgress)
    }
}

/// One run of a rule.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationExecution {
    /// Its id at this site: the number of its job.
    pub id: u64,
    /// The id of its rule.
    pub policy_id: u32,
    /// Its state.
    pub status: ReplicationStatus,
    /// The cause of its failure or of its wait.
    pub status_text: String,
    /// `manual`, `scheduled` or `event_based`.
    pub trigger: String,
    /// The time when it was started.
    pub start_time: Time,
    /// The time when it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<Time>,
    /// Its tasks.
    pub total: u64,
    /// Tasks that failed.
    pub failed: u64,
    /// Tasks that ended well.
    pub succeed: u64,
    /// Tasks that run or wait.
    pub in_progress: u64,
    /// Tasks that were stopped.
    pub stopped: u64,
    /// Bytes of the blobs that its ended tasks copied.
    pub bytes: u64,
    /// Whether it only reports what would be copied.
    pub dry_run: bool,
}

/// The work of an execution on one repository.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicationTask {
    /// Its id within the execution.
    pub id: u64,
    /// The id of its execution.
    pub execution_id: u64,
    /// Its state.
    pub status: ReplicationStatus,
    /// The job of its execution.
    pub job_id: String,
    /// `copy` or `deletion`.
    pub operation: String,
    /// Always `artifact`.
    pub resource_type: String,
    /// The repository at the source.
    pub src_resource: String,
    /// The repository at the destination.
    pub dst_resource: String,
    /// The time when it began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// The time when it ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub end_time: Option<Time>,
    /// The reason why it failed.
    pub status_text: String,
    /// Bytes of the blobs it copied.
    pub bytes: u64,
}
