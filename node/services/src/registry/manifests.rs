//! Manifests: resolve, publish, delete.

use std::sync::Arc;

use bytes::Bytes;
use protocol::record::value::MAX_CHILDREN;
use protocol::{Digest, Manifest, MediaType, Reference, RepositoryName, Tag, manifest};

use super::mirror::MirrorError;
use super::security::{MAX_HELD_TAGS, PullRefusal};
use super::{InternalFault, Registry};
use crate::fetch::FetchError;
use crate::policy::{self, DeleteRight, Permit, PullRight};
use crate::proxy::SourceTime;
use storage::meta::{DeletedManifest, PublishManifest, PublishOutcome, StoredManifest};
use storage::store::StoreError;

/// Most tags one push may set.
const MAX_TAGS: usize = 100;

/// A failure to read, publish or delete a manifest.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The repository has no such manifest.
    #[error("this repository holds no manifest of that name")]
    Unknown,
    /// The body is not a supported manifest.
    #[error(transparent)]
    Invalid(#[from] manifest::ManifestParseError),
    /// The body does not hash to the digest in the URL.
    #[error("the body has the digest {actual}, not {expected}")]
    DigestMismatch {
        /// The digest in the URL.
        expected: Digest,
        /// The digest of the body.
        actual: Digest,
    },
    /// Blobs or children it names are not in this repository.
    #[error("the manifest names content this repository does not hold: push that first")]
    Missing {
        /// Blobs.
        blobs: Vec<Digest>,
        /// Children of an index.
        children: Vec<Digest>,
    },
    /// A descriptor claims another length than the content has.
    #[error("the manifest says {digest} has {claimed} bytes, it has {actual}")]
    WrongSize {
        /// The content's digest.
        digest: Digest,
        /// The descriptor's length.
        claimed: u64,
        /// The content's actual length.
        actual: u64,
    },
    /// The project does not exist, and a push does not create it.
    #[error("the project does not exist, and this node does not create projects on push: create it first")]
    NoProject,
    /// Tags of the project are written elsewhere.
    #[error("tags of this project can only be written at {0}: use that site")]
    NotHome(String),
    /// The home of the project's tags can't be reached, or can't get the bytes.
    #[error(
        "tags of this project are committed at {0}, which can't be reached at the moment: the pushed content is \
         kept here, so push again later to set the tag"
    )]
    HomeAway(String),
    /// The home of the project's tags rejected the push.
    #[error("tags of this project are committed at {0}, which refused: {1}")]
    RefusedAtHome(String, String),
    /// A tag that had to be new already exists.
    #[error("the tag {0} already exists")]
    TagExists(Tag),
    /// More tags than one push may set.
    #[error("one push sets at most {MAX_TAGS} tags, this one has {found}")]
    TooManyTags {
        /// The number found.
        found: usize,
    },
    /// More children than fit into its record.
    #[error("an index names at most {MAX_CHILDREN} manifests, fewer when their digests are long")]
    TooManyChildren,
    /// The project would use more than its quota.
    #[error(
        "the project uses {used} of its {limit} bytes and this would add {adds}: delete unused images, or ask an \
         administrator for a larger quota"
    )]
    OverQuota {
        /// Bytes it uses.
        used: u64,
        /// Bytes this would add.
        adds: u64,
        /// The quota.
        limit: u64,
    },
    /// A gate or a denial blocks it.
    #[error(transparent)]
    Refused(#[from] Box<PullRefusal>),
    /// Too many tags of the project wait for its gates.
    #[error(
        "{MAX_HELD_TAGS} tags of this project wait for its gates: sign or drop some (`portolan held`), then push again"
    )]
    TooManyHeld,
    /// Fetching it, or content that it references, from another site failed.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// Fetching it from an upstream registry failed.
    #[error(transparent)]
    Mirror(#[from] MirrorError),
    /// An internal error.
    #[error(transparent)]
    Fault(#[from] InternalFault),
}

impl From<StoreError> for ManifestError {
    fn from(error: StoreError) -> Self {
        Self::Fault(error.into())
    }
}

/// A request to push a manifest.
#[derive(Clone, Debug)]
pub struct ManifestPush {
    /// The digest that it must have, or a tag.
    pub reference: Reference,
    /// Additional tags for it (`?tag=`).
    pub tags: Vec<Tag>,
    /// The media type that the client declared.
    pub media_type: Option<MediaType>,
    /// The exact bytes.
    pub body: Bytes,
    /// For a copy from another registry: its age there.
    pub source_time: Option<SourceTime>,
}

/// A manifest that is durably stored in the repository.
#[derive(Clone, Debug)]
pub struct PushedManifest {
    /// Its digest.
    pub digest: Digest,
    /// The digest of its subject.
    pub subject: Option<Digest>,
    /// The tags that now point to it, or will if they are pending.
    pub tags: Vec<Tag>,
    /// Whether its tags wait until it passes the gates.
    pub is_held: bool,
}

/// The result of a durable manifest delete.
#[derive(Clone, Debug)]
pub struct Deleted {
    /// The tags that were deleted with it.
    pub tags: Vec<Tag>,
    /// A live manifest that references it. It is served for as long as that one is.
    pub kept_by: Option<Digest>,
}

impl Registry {
    /// The pushed manifest that a reference names, before any gate.
    pub(super) async fn manifest(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<StoredManifest, ManifestError> {
        match self.pushed_manifest(permit.repository(), reference).await {
            Err(ManifestError::Fetch(FetchError::Absent)) => Err(ManifestError::Unknown),
            found => self.if_permitted(permit, found?).await?.flatten().ok_or(ManifestError::Unknown),
        }
    }

    /// Counts a pull that served the manifest's content, not just its name.
    pub fn count_pull(&self, permit: &Permit<PullRight>, reference: &Reference, digest: &Digest) {
        if !permit.ignores_pulls() {
            self.pulls.count(permit.repository(), *digest, reference, self.clock.now());
        }
    }

    /// Publishes a manifest, which is validated, complete and durable when this returns. The work continues if the
    /// client disconnects.
    ///
    /// # Errors
    /// [`ManifestError`]; nothing was written then.
    pub async fn push_manifest(
        &self,
        permit: &Permit<policy::PushRight>,
        push: ManifestPush,
        request: &Arc<str>,
    ) -> Result<PushedManifest, ManifestError> {
        self.check_region(permit.repository())?;
        let parsed = Manifest::parse(&push.body, push.media_type.as_ref())?;
        let (digest, tags) = Self::name(&push)?;
        let act = self.act(permit.actor(), request);
        let project = self.project_for_push(&permit.repository().project(), &act).await?;
        let project = project.ok_or(ManifestError::NoProject)?;
        let mut publish = PublishManifest::of(permit.repository(), digest, &parsed, push.body, self.store.due(), act);
        if let Some(source) = push.source_time {
            let dated = Box::pin(self.time_of_copy((permit.repository(), &digest), &parsed, source));
            publish.source_pushed = Some(dated.await?);
        }
        let publish = PublishManifest {
            project: permit.project(),
            tags: tags.clone(),
            sparse: project.sparse,
            quota: self.quota_of(&project.name),
            ..publish
        };
        let (subject, quota) = (publish.subject, publish.quota);
        let outcome = self.publish_or_hold(publish).await;
        if let Some(limit) = quota {
            let push = (tags.as_slice(), &*permit.actor().name);
            self.note_quota((permit.repository(), digest), push, limit, outcome.as_ref().err()).await;
        }
        Ok(PushedManifest { digest, subject, tags, is_held: outcome? })
    }

    /// Publishes a manifest, after fetching the parts of it that are only at other sites.
    pub(super) async fn publish_with_parts(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        let published = self.publish(publish.clone()).await;
        if let Err(ManifestError::Missing { blobs, children }) = &published
            && Box::pin(self.bring(&publish.repository, blobs, children)).await?
        {
            return self.publish(publish).await;
        }
        published
    }

    /// Fetches a manifest's blobs and children from other sites. Returns whether all of them are now here.
    pub(super) async fn bring(
        &self,
        repository: &RepositoryName,
        blobs: &[Digest],
        children: &[Digest],
    ) -> Result<bool, ManifestError> {
        for digest in blobs {
            let Some(wanted) = self.fetch.wanted(repository, digest).await? else { return Ok(false) };
            self.fetch.from_sites(wanted).await?.whole().await?;
        }
        for digest in children {
            if !self.fetch.manifest(repository, digest).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Publishes, with its tags committed by their home when the project has one.
    pub(super) async fn publish(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        match self.publish_here(publish.clone()).await {
            Err(ManifestError::NotHome(home)) => self.publish_at(home, publish).await,
            published => published,
        }
    }

    /// Publishes at this site alone. The work continues if the client disconnects.
    pub(super) async fn publish_here(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        let store = Arc::clone(&self.store);
        let published = self.scope.run("publish manifest", async move { store.publish(publish).await }).await;
        match published.map_err(InternalFault::from)?? {
            PublishOutcome::Done { .. } => Ok(()),
            PublishOutcome::Missing { blobs, children } => Err(ManifestError::Missing { blobs, children }),
            PublishOutcome::WrongSize { digest, claimed, actual } => {
                Err(ManifestError::WrongSize { digest, claimed, actual })
            }
            PublishOutcome::NoProject => Err(ManifestError::NoProject),
            PublishOutcome::NotHome(site) => Err(ManifestError::NotHome(site)),
            PublishOutcome::TooManyChildren => Err(ManifestError::TooManyChildren),
            PublishOutcome::TagExists(tag) => Err(ManifestError::TagExists(tag)),
            PublishOutcome::OverQuota { used, adds, limit } => Err(ManifestError::OverQuota { used, adds, limit }),
        }
    }

    /// Returns the digest that the body must have, and the push's tags without duplicates.
    fn name(push: &ManifestPush) -> Result<(Digest, Vec<Tag>), ManifestError> {
        let mut tags = push.tags.clone();
        let digest = match &push.reference {
            Reference::Digest(expected) => {
                let actual = Digest::of(expected.algorithm(), &push.body);
                if actual != *expected {
                    return Err(ManifestError::DigestMismatch { expected: *expected, actual });
                }
                actual
            }
            Reference::Tag(tag) => {
                tags.insert(0, tag.clone());
                Digest::sha256(&push.body)
            }
        };
        let mut seen = std::collections::BTreeSet::new();
        tags.retain(|tag| seen.insert(tag.clone()));
        if tags.len() > MAX_TAGS {
            return Err(ManifestError::TooManyTags { found: tags.len() });
        }
        Ok((digest, tags))
    }

    /// Deletes a manifest and the tags that name it.
    ///
    /// # Errors
    /// [`ManifestError::Unknown`].
    pub async fn delete_manifest(
        &self,
        permit: &Permit<DeleteRight>,
        digest: &Digest,
        request: &Arc<str>,
    ) -> Result<Deleted, ManifestError> {
        let act = self.act(permit.actor(), request);
        self.store.make_room();
        let due = self.store.due();
        let outcome = self
            .store
            .meta()
            .delete_manifest(permit.repository(), digest, due, act.clone())
            .await
            .map_err(InternalFault::from)?;
        match outcome {
            DeletedManifest::Done { tags, kept_by } => {
                self.forget_labels(permit.repository(), digest, &act).await;
                Ok(Deleted { tags, kept_by })
            }
            DeletedManifest::Absent => {
                let reference = Reference::Digest(*digest);
                if self.delete_cached(permit.actor(), permit.repository(), Some(&reference), request).await? {
                    return Ok(Deleted { tags: Vec::new(), kept_by: None });
                }
                Err(ManifestError::Unknown)
            }
            DeletedManifest::NotHome(site) => Err(ManifestError::NotHome(site)),
        }
    }
}
