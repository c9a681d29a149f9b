//! Signatures, attestations and SBOMs that cosign attaches to an image by a tag (`sha256-<hex>.sig`) and not by a `subject`.
//! No state: the tags are the only link.

use protocol::selection::{PREFIX, SIGNATURE, SUFFIXES, subject_of};
use protocol::{Digest, MediaType, Reference, RepositoryName, Tag};
use storage::error::InternalError;
use storage::meta::{ArtifactView, AuditContext, DeletedTag, Page};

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
    pub fn attached(&self, name: &RepositoryName, subject: &Digest) -> Result<Vec<(Tag, ArtifactView)>, InternalError> {
        let (stem, mut attached) = (subject.to_string().replace(':', "-"), Vec::new());
        for suffix in SUFFIXES {
            // A SHA-512 digest is too long for a tag.
            let Ok(tag) = format!("{stem}{suffix}").parse::<Tag>() else { continue };
            let found = self.store.meta().artifact(name, &Reference::Tag(tag.clone()))?;
            attached.extend(found.map(|view| (tag, view)));
        }
        Ok(attached)
    }

    /// Returns the digests of the manifests attached to `subject`.
    pub fn attached_digests(&self, name: &RepositoryName, subject: &Digest) -> Result<Vec<Digest>, InternalError> {
        Ok(self.attached(name, subject)?.into_iter().map(|(_, view)| view.digest).collect())
    }

    /// Whether an attached manifest is listed under `subject`. If it has another tag or a `subject` field, it is listed
    /// there instead.
    fn is_accessory(
        &self,
        name: &RepositoryName,
        subject: &Digest,
        view: &ArtifactView,
    ) -> Result<bool, InternalError> {
        Ok(view.digest != *subject
            && view.subject.is_none()
            && self.store.meta().tags_of(name, &view.digest, 2)?.len() == 1)
    }

    /// The attached manifests that are shown as accessories of `subject`.
    pub fn attached_accessories(
        &self,
        name: &RepositoryName,
        subject: &Digest,
    ) -> Result<Vec<ArtifactView>, InternalError> {
        let mut accessories = Vec::new();
        for (tag, mut view) in self.attached(name, subject)? {
            if self.is_accessory(name, subject, &view)? {
                if tag.as_str().ends_with(SIGNATURE) {
                    // Its manifest has the types of an image.
                    view.artifact_type = COSIGN_SIGNATURE.parse().ok();
                }
                accessories.push(view);
            }
        }
        Ok(accessories)
    }

    /// The manifests to which one page of a repository's tags attaches something, and where the next page starts.
    pub fn attached_subjects(
        &self,
        name: &RepositoryName,
        after: Option<String>,
    ) -> Result<(Vec<Digest>, Option<String>), InternalError> {
        let page = Page { after: after.or_else(|| Some(PREFIX.to_owned())), limit: PAGE };
        let Some(page) = self.store.meta().tags(name, page)? else { return Ok((Vec::new(), None)) };
        let next = page.items.last().map(ToString::to_string).filter(|last| page.more && last.starts_with(PREFIX));
        Ok((page.items.iter().filter_map(subject_of).collect(), next))
    }

    /// Removes the attachment tags of a deleted manifest. Returns the manifests left without a tag.
    pub async fn detach(
        &self,
        name: &RepositoryName,
        deleted: &Digest,
        act: &AuditContext,
    ) -> Result<Vec<Digest>, InternalError> {
        let (meta, mut untagged) = (self.store.meta(), Vec::new());
        for (tag, view) in self.attached(name, deleted)? {
            let outcome = meta.delete_tag(name, &tag, self.store.due(), act.clone()).await;
            let outcome = projects::or_skipped(outcome, DeletedTag::Absent)?;
            if matches!(outcome, DeletedTag::Done(_)) && meta.tags_of(name, &view.digest, 1)?.is_empty() {
                untagged.push(view.digest);
            }
        }
        Ok(untagged)
    }
}
