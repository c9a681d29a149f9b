//! The search through names, descriptions, labels and annotations; saved searches; the files and icons of artifacts.

use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};

use super::Time;
use crate::JsonSchema;

/// The results of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SearchMatches {
    /// Repositories whose name or description has all words, by name. At most 100.
    pub repositories: Vec<FoundRepository>,
    /// By repository, the newest first. At most 100.
    pub artifacts: Vec<FoundArtifact>,
    /// Whether more was found than is listed.
    pub more: bool,
    /// Whether the search ended at its limits, before it had examined everything.
    pub partial: bool,
    /// Artifacts that may match, but whose manifests are only at other sites.
    pub unread: u64,
}

/// A repository that a search found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FoundRepository {
    #[schemars(with = "String")]
    pub name: RepositoryName,
    /// The start of its description.
    pub description: String,
    pub artifact_count: u64,
}

/// An artifact that a search found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FoundArtifact {
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    #[schemars(with = "String")]
    pub digest: Digest,
    /// At most 10.
    pub tags: Vec<String>,
    /// `IMAGE`, `CHART` and so on. Empty while its manifest is only at other sites.
    #[serde(rename = "type")]
    pub kind: String,
    pub push_time: Time,
    /// The tags, labels and annotations by which it was found, such as `label stable`.
    pub matches: Vec<String>,
}

/// A search that a person saved at this site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SavedSearch {
    pub name: String,
    pub q: String,
}

/// The text of a search to save.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SavedSearchReq {
    pub q: String,
    pub name: Option<super::Ignored>,
}

/// A file or folder of an artifact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArtifactFile {
    pub name: String,
    /// `file` or `directory`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Of a file: its size in a chart, else that of its layer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub children: Vec<ArtifactFile>,
}

/// The picture of a kind of artifact.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ArtifactIcon {
    #[serde(rename = "content-type")]
    pub content_type: String,
    /// In Base64.
    pub content: String,
}
