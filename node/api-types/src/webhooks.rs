//! Webhooks, their deliveries, and the events of a site.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{Hidden, Ignored, JsonSchema, Time};

/// The type of an event, by Harbor's name. Harbor has no `DELETE_TAG`, and no events of problems.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RegistryEventType {
    PushArtifact,
    PullArtifact,
    DeleteArtifact,
    DeleteTag,
    ScanningCompleted,
    ScanningFailed,
    ScanningStopped,
    QuotaExceed,
    QuotaWarning,
    Replication,
    TagRetention,
    ProblemOpened,
    ProblemResolved,
}

impl RegistryEventType {
    /// All types.
    pub const ALL: [Self; 13] = [
        Self::PushArtifact,
        Self::PullArtifact,
        Self::DeleteArtifact,
        Self::DeleteTag,
        Self::ScanningCompleted,
        Self::ScanningFailed,
        Self::ScanningStopped,
        Self::QuotaExceed,
        Self::QuotaWarning,
        Self::Replication,
        Self::TagRetention,
        Self::ProblemOpened,
        Self::ProblemResolved,
    ];

    /// The types that belong to no project. They are for system administrators.
    pub const OF_PROBLEMS: [Self; 2] = [Self::ProblemOpened, Self::ProblemResolved];

    /// Whether these names include one of [`Self::OF_PROBLEMS`].
    #[must_use]
    pub fn any_of_problems(names: &std::collections::BTreeSet<String>) -> bool {
        Self::OF_PROBLEMS.iter().any(|kind| names.contains(kind.name()))
    }

    /// Whether it is one of [`Self::OF_PROBLEMS`].
    pub fn is_of_problem(self) -> bool {
        Self::OF_PROBLEMS.contains(&self)
    }

    /// Harbor's name, a short word that people may type instead, and the type in `CloudEvents`.
    pub const fn names(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::PushArtifact => ("PUSH_ARTIFACT", "push", "harbor.artifact.pushed"),
            Self::PullArtifact => ("PULL_ARTIFACT", "pull", "harbor.artifact.pulled"),
            Self::DeleteArtifact => ("DELETE_ARTIFACT", "delete", "harbor.artifact.deleted"),
            Self::DeleteTag => ("DELETE_TAG", "delete-tag", "harbor.tag.deleted"),
            Self::ScanningCompleted => ("SCANNING_COMPLETED", "scan-completed", "harbor.scan.completed"),
            Self::ScanningFailed => ("SCANNING_FAILED", "scan-failed", "harbor.scan.failed"),
            Self::ScanningStopped => ("SCANNING_STOPPED", "scan-stopped", "harbor.scan.stopped"),
            Self::QuotaExceed => ("QUOTA_EXCEED", "quota-exceeded", "harbor.quota.exceeded"),
            Self::QuotaWarning => ("QUOTA_WARNING", "quota-warning", "harbor.quota.warned"),
            Self::Replication => ("REPLICATION", "replication", "harbor.replication.status.changed"),
            Self::TagRetention => ("TAG_RETENTION", "retention", "harbor.tag_retention.finished"),
            Self::ProblemOpened => ("PROBLEM_OPENED", "problem-opened", "portolan.problem.opened"),
            Self::ProblemResolved => ("PROBLEM_RESOLVED", "problem-resolved", "portolan.problem.resolved"),
        }
    }

    /// Harbor's name.
    pub const fn name(self) -> &'static str {
        self.names().0
    }

    /// Reads texts that each hold names or short words, in any letter case, with commas between them.
    ///
    /// # Errors
    /// A message that names the unknown word and the known ones.
    pub fn read_all<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Vec<Self>, String> {
        let words = texts.into_iter().flat_map(|text| text.split(',')).map(str::trim).filter(|word| !word.is_empty());
        let read = |word: &str| {
            let is_it = |name: &str| name.replace('_', "-").eq_ignore_ascii_case(&word.replace('_', "-"));
            Self::ALL.into_iter().find(|one| is_it(one.names().0) || is_it(one.names().1)).ok_or_else(|| {
                let word: String = word.chars().take(64).collect();
                format!("there is no event type {word:?}: use {}", Self::ALL.map(|one| one.names().1).join(", "))
            })
        };
        words.map(read).collect()
    }
}

/// Something that happened in a project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryEvent {
    /// The same in every repeat of this event, and in the header `webhook-id`.
    pub id: String,
    #[serde(rename = "type")]
    pub kind: RegistryEventType,
    pub time: Time,
    pub project: String,
    /// With the project. Empty for an event of the whole project.
    pub repository: String,
    pub digest: String,
    pub tags: Vec<String>,
    /// The account that caused it.
    pub operator: String,
    /// The site where it happened. Empty outside a mesh.
    pub site: String,
    /// Further details, by the type.
    pub details: Map<String, Value>,
    /// Send this as `since` or `Last-Event-ID` to get the events that follow.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub cursor: String,
}

impl RegistryEvent {
    /// The image, project or problem that it is about, for people.
    pub fn resource(&self) -> String {
        match (self.repository.as_str(), self.tags.as_slice()) {
            _ if self.kind.is_of_problem() => self.details.get("id").and_then(Value::as_str).unwrap_or_default().into(),
            ("", _) => self.project.clone(),
            (repository, []) => format!("{repository}@{}", self.digest),
            (repository, tags) => format!("{repository}:{}", tags.join(",")),
        }
    }
}

/// Events, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryEventPage {
    pub events: Vec<RegistryEvent>,
    /// Send this as `since` to go on.
    pub cursor: String,
    /// Whether to ask again at once. A page can be empty although more follows.
    pub more: bool,
    /// Whether entries of the audit log after `since` were purged. Events other than pushes, deletes and verdicts may be missing.
    pub purged: bool,
}

/// The receiver of a webhook, as Harbor's clients send it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WebhookTargetReq {
    /// `http` or `slack`.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    pub address: Option<String>,
    pub auth_header: Option<Hidden>,
    pub skip_cert_verify: Option<bool>,
    /// `Default` or `CloudEvents`.
    // Harbor's Terraform provider sends the key with this suffix.
    #[serde(alias = "payload_format:omitempty")]
    pub payload_format: Option<String>,
}

/// Creates or changes a webhook. Absent fields keep their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct WebhookPolicyReq {
    pub name: Option<String>,
    pub description: Option<String>,
    pub enabled: Option<bool>,
    pub event_types: Option<Vec<String>>,
    /// Harbor's form of `url`, `format`, `insecure` and `auth_header`, which it overrides. Exactly one.
    pub targets: Option<Vec<WebhookTargetReq>>,
    pub url: Option<String>,
    /// `default`, `cloudevents` or `slack`.
    pub format: Option<String>,
    pub insecure: Option<bool>,
    /// The value of the header `Authorization`. Empty removes it.
    pub auth_header: Option<Hidden>,
    /// The key that signs deliveries: `whsec_` and Base64, or any text. Empty removes it.
    pub signing_secret: Option<Hidden>,
    /// The site that sends. Empty: the one that created the webhook. `*`: each site sends its own events.
    pub site: Option<String>,
    pub id: Option<Ignored>,
    pub project_id: Option<Ignored>,
    pub creator: Option<Ignored>,
    pub creation_time: Option<Ignored>,
    pub update_time: Option<Ignored>,
    pub delivery: Option<Ignored>,
}

/// The receiver of a webhook, as Harbor shows it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookTargetObject {
    #[serde(rename = "type")]
    pub kind: String,
    pub address: String,
    /// `*****` if this site has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_header: Option<String>,
    pub skip_cert_verify: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload_format: Option<String>,
}

/// The state of a webhook's deliveries at this site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookDeliveryState {
    /// `ok`, `failing`, `off`, or `elsewhere` if another site sends.
    pub state: String,
    /// The site that sends, or `*`.
    pub sent_by: String,
    /// Events that wait.
    pub pending: u64,
    /// Events that were never queued, because the queue was full.
    pub dropped: u64,
    /// The problem, if there is one.
    pub message: String,
}

/// A webhook.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookPolicy {
    pub id: i64,
    pub name: String,
    pub description: String,
    pub project_id: i64,
    pub enabled: bool,
    pub event_types: Vec<String>,
    pub targets: Vec<WebhookTargetObject>,
    pub url: String,
    pub format: String,
    pub insecure: bool,
    /// `*****` if this site has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth_header: Option<String>,
    /// `*****` if this site has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signing_secret: Option<String>,
    pub site: String,
    pub delivery: WebhookDeliveryState,
    pub creation_time: Time,
    pub update_time: Time,
}

/// The counts of an execution's tasks. A delivery is one task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookMetrics {
    pub task_count: i64,
    pub success_task_count: i64,
    pub error_task_count: i64,
    pub pending_task_count: i64,
    pub running_task_count: i64,
}

/// The content of a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookAttributes {
    pub event_type: String,
    /// The header `webhook-id`.
    pub event_id: String,
    /// The image or project that the event is about.
    pub resource: String,
    pub attempts: i64,
    /// The body, in the webhook's present format.
    pub payload: String,
}

/// The delivery of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookExecution {
    pub id: i64,
    pub vendor_type: String,
    pub vendor_id: i64,
    /// `Pending`, `Running` (it failed and is tried again), `Success` or `Error`.
    pub status: String,
    pub status_message: String,
    pub metrics: WebhookMetrics,
    pub trigger: String,
    pub extra_attrs: WebhookAttributes,
    pub start_time: Time,
    pub end_time: Time,
}

/// The one task of a delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookTask {
    pub id: i64,
    pub execution_id: i64,
    pub status: String,
    pub status_message: String,
    pub run_count: i64,
    pub creation_time: Time,
    pub update_time: Time,
    pub start_time: Time,
    pub end_time: Time,
}

/// A delivery, in Harbor's older form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookJob {
    pub id: i64,
    pub policy_id: i64,
    pub event_type: String,
    pub notify_type: String,
    pub status: String,
    pub job_detail: String,
    pub creation_time: Time,
    pub update_time: Time,
}

/// The time of a webhook's last event of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookLastTrigger {
    pub policy_name: String,
    pub event_type: String,
    pub enabled: bool,
    pub creation_time: Time,
    pub last_trigger_time: Time,
}

/// The formats of one kind of receiver.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookPayloadFormats {
    pub notify_type: String,
    pub formats: Vec<String>,
}

/// The event types and formats that webhooks support.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SupportedWebhookEventTypes {
    pub event_type: Vec<String>,
    pub notify_type: Vec<String>,
    pub payload_formats: Vec<WebhookPayloadFormats>,
}

/// The outcome of a test delivery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WebhookTestResult {
    pub delivered: bool,
    pub message: String,
}
