//! Deleted projects, the content of a site's recycle bin, and what a delete takes or a restore brings back.

use protocol::{Digest, ProjectName, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use crate::JsonSchema;

/// Deleted content that may be restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedContent {
    /// Those with unseen pushes first, then the newest.
    pub projects: Vec<DeletedProject>,
    /// The manifests in this site's recycle bin, newest first. Those that went with another are left out.
    pub images: Vec<ImageOnHold>,
    /// The tags that were deleted without their images, newest first.
    #[serde(default)]
    pub tags: Vec<DeletedTag>,
    /// The repositories with which listed images were deleted, newest first.
    #[serde(default)]
    pub repositories: Vec<DeletedRepository>,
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
    /// The tags that were deleted with it, or those of its void pushes.
    pub tags: Vec<String>,
    /// All that its delete took along.
    #[serde(default)]
    pub took: DeletedItems,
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

/// All that goes with an image, or comes back with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedItems {
    pub tags: Vec<String>,
    /// The digests of the manifests in its index.
    #[schemars(with = "Vec<String>")]
    pub platforms: Vec<Digest>,
    #[schemars(with = "Vec<String>")]
    pub signatures: Vec<Digest>,
    /// The other referrers, such as SBOMs and attestations.
    #[schemars(with = "Vec<String>")]
    pub referrers: Vec<Digest>,
    /// The names of its labels, and of those on its parts.
    pub labels: Vec<String>,
    /// Whether a list was cut at 1,000 entries.
    pub more: bool,
}

/// The effect that the delete of an artifact would have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletionPreview {
    #[schemars(with = "String")]
    pub digest: Digest,
    /// All that would go with it.
    pub takes: DeletedItems,
}

/// The outcome of a restore. Its lists are empty if all was back already.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoredContent {
    /// The manifest that was named; absent for a repository.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub digest: Option<Digest>,
    /// How many of its parts this site does not store, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_here: Option<u64>,
    /// The number of images that came back, without their parts.
    pub images: u64,
    /// All that came back with them.
    pub restored: DeletedItems,
    /// The tags that were left as they are, because they have been set to another image since. At most 1,000.
    pub taken_tags: Vec<String>,
    /// The number of labels that return once an authority has received the restore, because only it sets labels.
    pub labels_left: u64,
    /// A sentence for each other kind of thing that did not come back.
    pub warnings: Vec<String>,
}

/// A tag that was deleted without its image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedTag {
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    pub tag: String,
    /// The manifest that it pointed to.
    #[schemars(with = "String")]
    pub digest: Digest,
    pub deleted: ChangeOrigin,
    /// The time when it leaves the list, in milliseconds since 1970.
    #[schemars(with = "u64")]
    pub until: Timestamp,
}

/// A repository that was deleted with all its images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedRepository {
    #[schemars(with = "String")]
    pub repository: RepositoryName,
    pub deleted: ChangeOrigin,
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
