//! The history of tags, conflicts between sites, and undeleting.

use protocol::{Digest, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// One version of a tag or of another record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryEntry {
    /// The manifest that the tag points to; null for a deletion, or if the record is not a tag.
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// The account that wrote this version.
    pub actor: String,
    /// The time when it was written, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub at: Timestamp,
    /// The ID of the record.
    pub record: String,
    /// The site that wrote it.
    pub site: String,
    /// The site that asked `site` to write it, if any.
    pub via: Option<String>,
    /// Whether it has no effect because its site lost its rights.
    pub void: bool,
    /// Whether versions before it were removed because they were older than `gc.history`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub earlier_removed: bool,
    /// Whether the manifest is deleted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub image_deleted: bool,
    /// In a conflict that is not about a tag: what this version says where the versions differ. At most 20 fields.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub differences: Vec<DifferingField>,
}

/// A field in which the versions of a conflict differ, in words. Never a secret or its hash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DifferingField {
    pub name: String,
    /// A long value is cut.
    pub value: String,
}

/// Concurrent versions that an administrator has to choose between.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenConflict {
    /// The kind of record.
    pub kind: String,
    /// The subject: `repository:tag`, `repository@digest`, or the key of the record.
    pub what: String,
    /// The name by which people know the subject, such as that of a label or a member; else the same as `what`.
    #[serde(default)]
    pub subject: String,
    /// The project that the subject belongs to, if any.
    #[serde(default)]
    pub project: Option<String>,
    /// The number of concurrent versions.
    pub sides: u64,
    /// The versions, highest-ranking first. A very long list is cut.
    pub heads: Vec<HistoryEntry>,
}

/// The version to keep or restore. To resolve a conflict, set `repository`, `tag` and `digest`, or only `record`. To
/// restore, set `repository` and one of `tag`, `digest` and `short_digest`, or none of them for the whole repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VersionReq {
    #[schemars(with = "Option<String>")]
    pub repository: Option<RepositoryName>,
    #[schemars(with = "Option<String>")]
    pub tag: Option<Tag>,
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// The first 7 or more hexadecimal digits of a digest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_digest: Option<String>,
    /// The ID of a record, from the list of conflicts.
    pub record: Option<String>,
}

/// The manifest that was chosen or restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChosenManifest {
    #[schemars(with = "String")]
    pub digest: Digest,
    /// After a restore: how many of its parts this site does not store, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_here: Option<u64>,
}

/// The record that was chosen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChosenRecord {
    pub record: String,
}

/// The answer to resolving a conflict: a manifest for a tag, else a record. A client reads the type that it asked for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(untagged)]
pub enum ConflictResolution {
    Manifest(ChosenManifest),
    Record(ChosenRecord),
}
