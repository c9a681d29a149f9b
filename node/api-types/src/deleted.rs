//! Deleted projects, and the images in a site's recycle bin.

use protocol::{Digest, ProjectName, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// Deleted content that may be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedContent {
    /// Those with unseen pushes first, then the newest.
    pub projects: Vec<DeletedProject>,
    /// The manifests in this site's recycle bin, newest first. The parts of a listed index are left out.
    pub images: Vec<ImageOnHold>,
    /// Whether a list was cut at the limit.
    pub more: bool,
}

/// The author of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeOrigin {
    /// The account.
    pub actor: String,
    pub site: String,
    /// The site that asked `site` to write it, if any.
    pub via: Option<String>,
    /// In milliseconds since 1970.
    #[schemars(with = "u64")]
    pub at: Timestamp,
}

/// A deleted project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedProject {
    #[schemars(with = "String")]
    pub name: ProjectName,
    /// Tells deleted projects of one name apart.
    pub id: String,
    /// One entry for each delete, oldest first.
    pub deleted: Vec<ChangeOrigin>,
    /// Whether another project has the name now.
    pub name_taken: bool,
    /// Whether its content differs from what the deleting site had seen. It then stays until it is discarded.
    pub unseen: bool,
    /// With `unseen`: the latest tags that other sites than the deleting ones pushed, newest first.
    pub pushes: Vec<DeletedProjectPush>,
}

/// A tag in a deleted project.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedProjectPush {
    /// `repository:tag`.
    pub image: String,
    pub pushed: ChangeOrigin,
}

/// A manifest that is deleted or void, and whose content this site holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageOnHold {
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    #[schemars(with = "String")]
    pub digest: Digest,
    /// Deleted tags that pointed to it last, and tags of its void pushes.
    pub tags: Vec<String>,
    /// In bytes, with its layers and parts.
    pub size: u64,
    /// The bytes of it that this site stores. A layer that several parts share counts once.
    pub stored: u64,
    /// Null if it is void, or went with its project.
    pub deleted: Option<ChangeOrigin>,
    /// The ID of its project, if that is deleted.
    pub deleted_project: Option<String>,
    /// The time when it leaves the recycle bin, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub until: Timestamp,
}

/// The amount of content in a site's recycle bin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HoldTotals {
    pub manifests: u64,
    /// The space that nothing else needs.
    pub bytes: u64,
    /// Whether counting the bytes stopped at its limit.
    pub more: bool,
    /// The time when the first manifest expires, in milliseconds since 1970.
    #[schemars(with = "Option<u64>")]
    pub next_end: Option<Timestamp>,
    /// Set for `gc.delete_hold` after a nearly full disk took manifests early.
    pub ended_early: Option<HoldsEndedEarly>,
}

/// Manifests that a nearly full disk took from the recycle bin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HoldsEndedEarly {
    pub manifests: u64,
    /// The time when it last happened, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub at: Timestamp,
}
