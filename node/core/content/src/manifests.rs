//! Manifests: read and publish.

use std::sync::Arc;

use auth::policy::{Permit, PullRight};
use base::typed_size::rounded_size;
use base::workers::slot_pools::without_slot;
use cache::{CacheError, ProxiedRepository, Served};
use protocol::record::value::MAX_CHILDREN;
use protocol::{Digest, Reference, RepositoryName, Tag, manifest};
use storage::error::InternalError;
use storage::meta::{PublishManifest, PublishOutcome, StoredManifest};
use transfer::FetchError;

use crate::Content;
use crate::errors::{MAX_HELD_TAGS, MAX_TAGS, PullRefusal};
use crate::remote::manifests_unavailable;

/// A failure to read, publish or delete a manifest.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The repository has no such manifest.
    #[error("this repository holds no manifest of that name")]
    Unknown,
    /// The body is not a supported manifest.
    #[error(transparent)]
    Invalid(#[from] manifest::ManifestParseError),
    /// Its list of needed images is not valid.
    #[error(transparent)]
    Deployment(#[from] protocol::deployment::DeploymentError),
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
    HomeOffline(String),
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
        "the project uses {} of its {} and this would add {}: delete unused images, or ask an administrator for a \
         larger quota",
        rounded_size(*used),
        rounded_size(*limit),
        rounded_size(*adds)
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
        "{MAX_HELD_TAGS} tags of this project wait for its gates: sign or drop some (`portolan tag pending`), then push again"
    )]
    TooManyHeld,
    /// Fetching it, or content that it references, from another site failed.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// Fetching it from an upstream registry failed.
    #[error(transparent)]
    Upstream(#[from] CacheError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

storage::wraps_internal!(ManifestError);

impl Content {
    /// Reads a manifest without applying gates. `proxied`: the upstream repository that the permit's repository proxies.
    pub async fn read_manifest(
        &self,
        permit: &Permit<PullRight>,
        proxied: Option<ProxiedRepository>,
        reference: &Reference,
        head: bool,
    ) -> Result<Served, ManifestError> {
        let Some(proxied) = proxied else {
            return Ok(self.manifest(permit, reference).await?.into());
        };
        // Content pushed before the project became a proxy takes precedence.
        for name in proxied.repositories() {
            if let Some(own) = self.pushed_manifest(name, reference).await? {
                return self.if_permitted(permit, own.into())?.ok_or(ManifestError::Unknown);
            }
        }
        let asked = without_slot(Box::pin(self.cache.manifest(&proxied, reference, head)));
        Ok(Box::pin(asked).await.map_err(|full| FetchError::Unreachable(full.to_string()))??)
    }

    /// The pushed manifest that a reference names, before any gate.
    pub(super) async fn manifest(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<StoredManifest, ManifestError> {
        let found = 'found: {
            if let found @ (Ok(Some(_)) | Err(_)) = self.pushed_manifest(permit.repository(), reference).await {
                break 'found found;
            }
            self.manifest_after_miss(permit, reference).await
        };
        match found {
            Err(ManifestError::Fetch(FetchError::Absent)) => Err(ManifestError::Unknown),
            Ok(None) => match reference {
                Reference::Digest(child) if self.awaits_record(permit.repository(), child, false)? => {
                    Err(crate::remote::records_unavailable().into())
                }
                Reference::Digest(_) | Reference::Tag(_) => Err(ManifestError::Unknown),
            },
            found => self.if_permitted(permit, found?)?.flatten().ok_or(ManifestError::Unknown),
        }
    }

    /// A manifest that was pushed at any site; fetched if it is not stored here. Refused outside its regions.
    pub async fn pushed_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, ManifestError> {
        self.projects.check_region(name)?;
        let meta = self.store.meta();
        if let Some(found) = meta.manifest(name, reference)? {
            return Ok(Some(found));
        }
        // Also finds a manifest that was stored just now.
        let Some(listed) = meta.artifact(name, reference)? else { return Ok(None) };
        without_slot(Box::pin(self.transfers.manifest(name, &listed.digest)))
            .await
            .map_err(|_| manifests_unavailable())??;
        Ok(meta.manifest(name, &Reference::Digest(listed.digest))?)
    }

    /// Returns a value just read by the permit's name, unless that name has passed to another project. The store learns
    /// of that before the model, which issues the permits.
    pub fn if_permitted<T>(&self, permit: &Permit<PullRight>, read: T) -> Result<Option<T>, InternalError> {
        let Some(project) = permit.project() else { return Ok(Some(read)) };
        Ok((self.store.meta().scope_of_repository(permit.repository())? == Some(project)).then_some(read))
    }

    /// Publishes a manifest, after fetching the parts of it that are only at other sites.
    pub async fn publish_with_parts(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        let published = self.publish(publish.clone()).await;
        if let Err(ManifestError::Missing { blobs, children }) = &published
            && self.fetch(&publish.repository, blobs, children).await?
        {
            return self.publish(publish).await;
        }
        published
    }

    /// Fetches a manifest's blobs and children from other sites. Returns whether all of them are now here.
    pub async fn fetch(
        &self,
        repository: &RepositoryName,
        blobs: &[Digest],
        children: &[Digest],
    ) -> Result<bool, ManifestError> {
        for digest in blobs {
            let Some(wanted) = self.transfers.wanted(repository, digest).await? else { return Ok(false) };
            self.transfers.from_sites(wanted).await?.whole().await?;
        }
        for digest in children {
            if !self.transfers.manifest(repository, digest).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Publishes, with its tags committed by their home when the project has one.
    pub async fn publish(&self, publish: PublishManifest) -> Result<(), ManifestError> {
        match self.publish_here(publish.clone()).await {
            Err(ManifestError::NotHome(home)) => self.publish_at(home, publish).await,
            published => published,
        }
    }

    /// Marks a partial index: its record names only the children that exist, so that no site waits for the others. An
    /// index is partial if `is_partial` or its earlier record says so, and it has at least one child.
    pub fn omit_absent_children(&self, publish: &mut PublishManifest, is_partial: bool) -> Result<(), InternalError> {
        let (name, mut kept) = (&publish.repository, Vec::new());
        let (_, recorded) = self.transfers.recorded_parts(name, &publish.digest)?;
        if (is_partial || !recorded.is_empty()) && publish.children.len() <= MAX_CHILDREN {
            for child in &publish.children {
                if recorded.contains(child) || self.lists(name, &Reference::Digest(*child))? {
                    kept.push(*child);
                }
            }
        }
        if !kept.is_empty() {
            publish.children = kept;
        }
        Ok(())
    }

    /// Publishes at this site alone. The work continues if the client disconnects.
    pub async fn publish_here(&self, mut publish: PublishManifest) -> Result<(), ManifestError> {
        if !publish.children.is_empty() {
            self.omit_absent_children(&mut publish, false)?;
        }
        let store = Arc::clone(&self.store);
        let published = self.scope.run("publish manifest", async move { store.publish(publish).await }).await;
        Self::check_published(published??)
    }

    /// Fails as [`Content::publish`] would, and keeps nothing. Returns the home that would commit the tags.
    pub async fn rehearse_publish(&self, publish: PublishManifest) -> Result<Option<String>, ManifestError> {
        let meta = self.store.meta().rehearsal();
        let home = match Self::check_published(meta.publish_manifest(publish.clone()).await?) {
            Err(ManifestError::NotHome(home)) => home,
            outcome => return outcome.map(|()| None),
        };
        let untagged = PublishManifest { tags: Vec::new(), ..publish };
        Self::check_published(meta.publish_manifest(untagged.clone()).await?)?;
        self.check_home(&home, &untagged).await?;
        Ok(Some(home))
    }

    /// Turns the store's refusal of a manifest into an error.
    pub fn check_published(outcome: PublishOutcome) -> Result<(), ManifestError> {
        match outcome {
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
}
