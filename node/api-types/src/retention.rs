//! Retention and immutable tags: Harbor's form of the rules, runs, and the dry run.

use std::collections::BTreeMap;

use protocol::Digest;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::fingerprint::Fingerprint;
use crate::{Ignored, JsonSchema, Time};

/// The choices in Harbor's forms for a retention rule.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RetentionTemplates {
    pub templates: Vec<RetentionTemplate>,
    pub scope_selectors: [SelectorTemplate; 1],
    pub tag_selectors: [SelectorTemplate; 1],
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct RetentionTemplate {
    pub rule_template: &'static str,
    pub display_text: &'static str,
    pub action: &'static str,
    pub params: Vec<TemplateParameter>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct TemplateParameter {
    pub r#type: &'static str,
    pub unit: &'static str,
    pub required: bool,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct SelectorTemplate {
    pub display_text: &'static str,
    pub kind: &'static str,
    pub decorations: [&'static str; 2],
}

/// All retention rules of a project with their schedule, as Harbor has them. Its id is that of the project.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionPolicy {
    pub id: Option<i64>,
    /// Always `or`: an image stays if any rule keeps it.
    pub algorithm: Option<String>,
    pub rules: Option<Vec<HarborTagRule>>,
    pub trigger: Option<RetentionTrigger>,
    pub scope: Option<RetentionScope>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionTrigger {
    /// Always `Schedule`.
    pub kind: Option<String>,
    /// `cron` has six fields, or is empty. Answers also have `next_scheduled_time`.
    pub settings: Option<BTreeMap<String, Value>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub references: Option<Ignored>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionScope {
    /// Always `project`.
    pub level: Option<String>,
    /// The id of the project.
    #[serde(rename = "ref")]
    pub project: Option<i64>,
}

/// A retention rule or an immutability rule, as Harbor has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HarborTagRule {
    pub id: Option<i64>,
    pub priority: Option<i64>,
    pub disabled: Option<bool>,
    /// `retain` or `immutable`.
    pub action: Option<String>,
    /// One of `GET /retentions/metadatas`, or `immutable_template`.
    pub template: Option<String>,
    /// The number for the template, under the template's name.
    pub params: Option<BTreeMap<String, Value>>,
    /// An image must meet all of them.
    pub tag_selectors: Option<Vec<HarborSelector>>,
    /// Has the one key `repository`.
    pub scope_selectors: Option<BTreeMap<String, Vec<HarborSelector>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub project_id: Option<Ignored>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HarborSelector {
    /// `doublestar`; for tags also `semver` and `label`.
    pub kind: Option<String>,
    /// `matches`, `excludes`, `repoMatches`, `repoExcludes` or `withLabels`.
    pub decoration: Option<String>,
    pub pattern: Option<String>,
    /// `{"untagged":true}` if the pattern also stands for images without a tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extras: Option<String>,
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionRunReq {
    pub dry_run: Option<bool>,
    /// That of the preview. The run then deletes only the images that it listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<Fingerprint>,
}

#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetentionStopReq {
    /// Always `stop`.
    pub action: String,
}

/// The totals of a run or a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RetentionTotals {
    /// The images in the repositories that the rules are about.
    pub images: u64,
    pub deleted_images: u64,
    pub deleted_tags: u64,
    /// The limits of the run, such as a site that did not answer, or the guards that kept it from deleting anything. A
    /// dry run also names tags that look like versions and do not count as one.
    pub warnings: Vec<String>,
}

/// One run at this site. Its id is the number of its job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RetentionExecution {
    pub id: u64,
    pub policy_id: u32,
    pub start_time: Time,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_time: Option<Time>,
    /// `Running`, `Success`, `Error` or `Stopped`.
    pub status: String,
    /// `MANUAL` or `SCHEDULE`.
    pub trigger: String,
    pub dry_run: bool,
    pub operator: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub totals: Option<RetentionTotals>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The part of a run that is about one repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RetentionTask {
    pub id: u64,
    pub execution_id: u64,
    /// Without the project.
    pub repository: String,
    pub job_id: String,
    pub status: String,
    pub status_code: u8,
    pub start_time: Time,
    pub end_time: Time,
    pub total: u64,
    pub retained: u64,
}

/// The decision of a run on one image and all its tags.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RetentionVerdict {
    /// Without the project.
    pub repository: String,
    #[schemars(with = "String")]
    pub digest: Digest,
    pub tags: Vec<String>,
    /// The time that gives its age. For a copy, that is the time at its source.
    pub pushed: Time,
    pub kept: bool,
    /// The rule that keeps it, what else does, or that nothing does.
    pub reason: String,
}

/// A dry run: the totals, and one part of the images, by repository and newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RetentionPreview {
    pub totals: RetentionTotals,
    pub verdicts: Vec<RetentionVerdict>,
    /// Whether more images follow.
    pub more: bool,
    /// Covers all images that would be deleted, also those that are not listed.
    #[serde(default)]
    pub fingerprint: Option<Fingerprint>,
}
