//! Types for user-facing listings: repositories, artifacts and tags with their ids, times and pulls.
//!
//! Ids come from one counter on this node, are positive, fit 31 bits and are never reused. They are local: no record
//! has them, and a rebuild assigns new ones.

use std::collections::BTreeSet;
use std::sync::Arc;

use protocol::{Digest, MediaType, ProjectName, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};

use super::{AuditContext, MetaError, MetaStore};

/// The highest id.
pub const MAX_ID: u32 = i32::MAX.unsigned_abs();

/// A range of a listing, by offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListingRange {
    /// Items to skip.
    pub offset: u64,
    /// The maximum number of items.
    pub limit: usize,
}

/// A page of a listing, with the listing's total.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedPage<T> {
    /// The items, in order.
    pub items: Vec<T>,
    /// The number of items in the whole listing.
    pub total: u64,
}

/// A repository, as it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RepositoryView {
    /// Its number.
    pub id: u32,
    /// Its name.
    pub name: RepositoryName,
    /// The time of the first push. 0 while only a tag has arrived from another site.
    pub created: Timestamp,
    /// The time of the last manifest push or description change.
    pub updated: Timestamp,
    /// The user-provided description.
    pub description: String,
    /// Artifacts that are listed, see [`ArtifactOrder::Newest`].
    pub artifacts: u64,
    /// All its manifests.
    pub manifests: u64,
    /// Its tags.
    pub tags: u64,
    /// Recorded pulls.
    pub pulls: u64,
    /// The last one.
    pub last_pull: Option<Timestamp>,
}

/// The order of repositories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepositoryOrder {
    /// By name, ascending.
    Name,
    /// By id, descending.
    Newest,
}

/// A filter on repository names.
pub trait RepositoryFilter: std::fmt::Debug + Send + Sync {
    /// Whether to include this repository. Called for each name scanned, so it must be fast.
    fn wants(&self, repository: &str) -> bool;

    /// The one name that it may accept, which is then looked up.
    fn only(&self) -> Option<&str> {
        None
    }
}

/// The sort key of a repository search. Ties are ordered by name or id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepositoryKey {
    /// Name.
    Name,
    /// The order of their ids.
    Created,
    /// The time of the last update.
    Updated,
}

/// A repository search.
#[derive(Clone, Debug)]
pub struct FindRepositories {
    /// A substring that the name must contain.
    pub contains: String,
    /// The projects to search; `None` means all.
    pub projects: Option<Arc<BTreeSet<ProjectName>>>,
    /// A further filter on names; `None` accepts all.
    pub wanted: Option<Arc<dyn RepositoryFilter>>,
    /// Their order.
    pub by: RepositoryKey,
    /// The greatest first.
    pub descending: bool,
    /// The range of results to return.
    pub slice: ListingRange,
    /// Whether the total is needed. Otherwise the search ends with the page.
    pub counted: bool,
}

impl FindRepositories {
    /// Creates a substring search, ordered by name.
    #[must_use]
    pub fn containing(contains: String, slice: ListingRange) -> Self {
        Self {
            contains,
            projects: None,
            wanted: None,
            by: RepositoryKey::Name,
            descending: false,
            slice,
            counted: true,
        }
    }

    /// Whether a repository's name matches.
    #[must_use]
    pub fn takes(&self, repository: &str) -> bool {
        repository.contains(&self.contains) && self.wanted.as_ref().is_none_or(|wanted| wanted.wants(repository))
    }
}

/// The selection and order of an artifact listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArtifactOrder {
    /// Top-level artifacts, most recently pushed first: manifests without a subject that are tagged or not referenced
    /// by a live manifest.
    Newest,
    /// The same without [accessories](ListTotals::accessories), as users see them.
    Listed {
        /// Whether the order is reversed.
        oldest_first: bool,
    },
    /// Every manifest, by digest.
    Digest,
}

/// A manifest as it is listed. Further details are in its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArtifactView {
    /// Its number.
    pub id: u32,
    /// Its digest.
    pub digest: Digest,
    /// The media type it is served under.
    pub media_type: MediaType,
    /// Its artifact type, or the media type of its config.
    pub artifact_type: Option<MediaType>,
    /// Its subject.
    pub subject: Option<Digest>,
    /// Bytes of the manifest.
    pub size: u64,
    /// Bytes of the manifest, of the blobs it needs and of its children.
    pub total: u64,
    /// The time of its first push.
    pub pushed: Timestamp,
    /// Its last recorded pull.
    pub pulled: Option<Timestamp>,
}

/// A tag, as it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagView {
    /// Its number.
    pub id: u32,
    /// Its name.
    pub name: Tag,
    /// Its target.
    pub digest: Digest,
    /// The time of its last push, according to its record.
    pub pushed: Timestamp,
    /// Its last recorded pull.
    pub pulled: Option<Timestamp>,
}

/// The sort key of a list of tags. Ties are ordered by id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagKey {
    /// Name.
    Name,
    /// The time of the last push.
    Pushed,
}

/// A listed artifact with its tags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaggedArtifact {
    /// Its number.
    pub id: u32,
    /// Its digest.
    pub digest: Digest,
    /// The time of its first push.
    pub pushed: Timestamp,
    /// Its tags, by name.
    pub tags: Vec<Tag>,
}

/// Sums over the repositories of a project, or of the site.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListTotals {
    /// Top-level artifacts.
    pub artifacts: u64,
    /// Those of them whose only tag attaches them to another manifest of their repository, as cosign does.
    pub accessories: u64,
    /// Top-level artifacts, less the tags that have the form of an attachment.
    pub images: u64,
    /// Recorded pulls.
    pub pulls: u64,
}

/// Pulls of a manifest that are not recorded yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestPulls {
    /// The repository.
    pub repository: RepositoryName,
    /// The manifest's digest.
    pub digest: Digest,
    /// The tag by which it was pulled.
    pub tag: Option<Tag>,
    /// The number of pulls.
    pub count: u64,
    /// The last time.
    pub last: Timestamp,
}

/// A project's totals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProjectTotals {
    /// Its quota usage: [`super::MetaStore::project_bytes`], and the content that records reference at other sites.
    pub bytes: u64,
    /// Its repositories.
    pub repositories: u64,
}

/// The progress of a repository delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletedTo {
    /// Nothing is deleted.
    Nothing,
    /// The tags up to this one whose manifests have no record.
    Tag(Tag),
    /// Those, and the images up to this one, each with its parts and tags.
    Image(Option<Digest>),
    /// All images, and the remaining manifests up to this one.
    Manifest(Option<Digest>),
}

/// Deletes a repository, in transactions of whole images. Each ends once it has `most` tags and manifests.
///
/// # Errors
/// [`MetaError`]; then a part may be deleted. [`DeletedRepository::NotHome`] also after a part, when tags went to another
/// site meanwhile.
pub async fn delete_in_steps(
    meta: &MetaStore,
    name: &RepositoryName,
    most: usize,
    due: Timestamp,
    act: &AuditContext,
) -> Result<DeletedRepository, MetaError> {
    let project = name.project();
    let scope = meta.scope(&project)?;
    let mut from = DeletedTo::Nothing;
    loop {
        match meta.delete_repository(name, (&from, most), due, act.clone()).await? {
            DeletedRepository::More(to) => {
                // The next step would delete in whichever project has the name by then.
                if meta.scope(&project)? != scope {
                    return Ok(DeletedRepository::Absent);
                }
                from = to;
            }
            // Somebody else deleted the rest.
            DeletedRepository::Absent if from != DeletedTo::Nothing => return Ok(DeletedRepository::Done),
            done @ (DeletedRepository::Done | DeletedRepository::Absent | DeletedRepository::NotHome(_)) => {
                return Ok(done);
            }
        }
    }
}

/// The outcome of [`super::MetaStore::delete_repository`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeletedRepository {
    /// Deleted.
    Done,
    /// Deleted up to this cursor. Continue from there.
    More(DeletedTo),
    /// It was not there.
    Absent,
    /// It has a tag, and only the named site may write the project's tags. This step wrote nothing.
    NotHome(String),
}
