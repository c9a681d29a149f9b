//! Signatures, attestations and SBOMs that cosign attaches to an image by a tag (`sha256-<hex>.sig`) and not by a `subject`.
//! No state: the tags are the only link.

use std::collections::HashSet;

use base::workers::yield_now;
use protocol::selection::{PREFIX, SIGNATURE, SUFFIXES, subject_of};
use protocol::{Digest, MediaType, Reference, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{ArtifactOrder, ArtifactView, AuditContext, CountedPage, DeletedTag, ListingRange, Page};

use crate::Content;

/// Tags read at once.
const PAGE: usize = 64;

/// Whether an artifact type is that of a signature by cosign or notation.
pub fn is_signature_type(kind: &MediaType) -> bool {
    ["sigstore", "cosign", "notary"].iter().any(|signer| kind.as_str().contains(signer))
}

/// The most artifacts or tags scanned for one response, which take some tens of megabytes.
pub const MAX_LOOKED: usize = 50_000;

/// The artifact type of a signature by cosign.
pub const COSIGN_SIGNATURE: &str = "application/vnd.dev.cosign.artifact.sig.v1+json";

impl Content {
    /// The manifests attached to `subject`, each with the tag that attaches it.
    pub async fn attached(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<(Tag, ArtifactView)>, InternalError> {
        let (stem, mut attached) = (subject.to_string().replace(':', "-"), Vec::new());
        for suffix in SUFFIXES {
            // A SHA-512 digest is too long for a tag.
            let Ok(tag) = format!("{stem}{suffix}").parse::<Tag>() else { continue };
            let found = self.store.meta().artifact(name, &Reference::Tag(tag.clone())).await?;
            attached.extend(found.map(|view| (tag, view)));
        }
        Ok(attached)
    }

    /// Returns the digests of the manifests attached to `subject`.
    pub async fn attached_digests(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<Digest>, InternalError> {
        Ok(self.attached(name, subject).await?.into_iter().map(|(_, view)| view.digest).collect())
    }

    /// Whether an attached manifest is listed under `subject`. If it has another tag or a `subject` field, it is listed
    /// there instead.
    async fn is_accessory(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        view: &ArtifactView,
    ) -> Result<bool, InternalError> {
        Ok(view.digest != *subject
            && view.subject.is_none()
            && self.store.meta().tags_of(name, &view.digest, 2).await?.len() == 1)
    }

    /// The attached manifests that are shown as accessories of `subject`.
    pub async fn attached_accessories(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<ArtifactView>, InternalError> {
        let mut accessories = Vec::new();
        for (tag, mut view) in self.attached(name, subject).await? {
            if self.is_accessory(name, subject, &view).await? {
                if tag.as_str().ends_with(SIGNATURE) {
                    // Its manifest has the types of an image.
                    view.artifact_type = COSIGN_SIGNATURE.parse().ok();
                }
                accessories.push(view);
            }
        }
        Ok(accessories)
    }

    /// All attached accessories of a repository, among its first [`MAX_LOOKED`] tags of that form.
    async fn all_attached_accessories(&self, name: &RepositoryName) -> Result<HashSet<Digest>, InternalError> {
        let (meta, mut found) = (self.store.meta(), HashSet::new());
        let mut after = PREFIX.to_owned();
        for _ in 0..MAX_LOOKED.div_ceil(PAGE) {
            let Some(page) = meta.tags(name, Page { after: Some(after), limit: PAGE }).await? else { break };
            for tag in &page.items {
                if let Some(subject) = subject_of(tag)
                    && meta.artifact(name, &Reference::Digest(subject)).await?.is_some()
                    && let Some(view) = meta.artifact(name, &Reference::Tag(tag.clone())).await?
                    && self.is_accessory(name, &subject, &view).await?
                {
                    found.insert(view.digest);
                }
            }
            let Some(last) = page.items.last().filter(|last| page.more && last.as_str().starts_with(PREFIX)) else {
                break;
            };
            after = last.to_string();
            yield_now().await;
        }
        Ok(found)
    }

    /// The manifests to which one page of a repository's tags attaches something, and where the next page starts.
    pub async fn attached_subjects(
        &self,
        name: &RepositoryName,
        after: Option<String>,
    ) -> Result<(Vec<Digest>, Option<String>), InternalError> {
        let page = Page { after: after.or_else(|| Some(PREFIX.to_owned())), limit: PAGE };
        let Some(page) = self.store.meta().tags(name, page).await? else { return Ok((Vec::new(), None)) };
        let next = page.items.last().map(ToString::to_string).filter(|last| page.more && last.starts_with(PREFIX));
        Ok((page.items.iter().filter_map(subject_of).collect(), next))
    }

    /// Returns a range of a repository's artifacts without attached accessories, newest first. `None`: no such
    /// repository.
    pub async fn listed_artifacts(
        &self,
        name: &RepositoryName,
        slice: ListingRange,
    ) -> Result<Option<CountedPage<ArtifactView>>, InternalError> {
        let (meta, hidden) = (self.store.meta(), self.all_attached_accessories(name).await?);
        if hidden.is_empty() {
            return Ok(meta.artifacts(name, ArtifactOrder::Newest, slice).await?);
        }
        let (mut items, mut offset) = (Vec::new(), 0);
        let mut skip = usize::try_from(slice.offset).unwrap_or(usize::MAX);
        let limit = skip.saturating_add(slice.limit).saturating_add(hidden.len()).min(MAX_LOOKED);
        loop {
            let read = meta.artifacts(name, ArtifactOrder::Newest, ListingRange { offset, limit }).await?;
            let Some(CountedPage { items: mut read, total }) = read else { return Ok(None) };
            offset += limit as u64;
            read.retain(|view| !hidden.contains(&view.digest));
            let (skipped, room) = (skip.min(read.len()), slice.limit - items.len());
            skip -= skipped;
            items.extend(read.into_iter().skip(skipped).take(room));
            if items.len() == slice.limit || offset >= total {
                return Ok(Some(CountedPage { items, total: total.saturating_sub(hidden.len() as u64) }));
            }
            yield_now().await;
        }
    }

    /// Removes the attachment tags of a deleted manifest. Returns the manifests left without a tag.
    pub async fn detach(
        &self,
        name: &RepositoryName,
        deleted: &Digest,
        act: &AuditContext,
    ) -> Result<Vec<Digest>, InternalError> {
        let (meta, mut untagged) = (self.store.meta(), Vec::new());
        for (tag, view) in self.attached(name, deleted).await? {
            let outcome = meta.delete_tag(name, &tag, self.store.due(), act.clone()).await;
            let outcome = projects::or_skipped(outcome, DeletedTag::Absent)?;
            if matches!(outcome, DeletedTag::Done(_)) && meta.tags_of(name, &view.digest, 1).await?.is_empty() {
                untagged.push(view.digest);
            }
        }
        Ok(untagged)
    }
}
