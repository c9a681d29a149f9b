//! Decides whether a client may skip an upload: only if the content is whole and sound at this site, and not blocked.

use std::collections::BTreeSet;
use std::time::Duration;

use auth::policy::{Permit, PullRight};
use content::{ImageFetch, ManifestError, Purpose};
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::StoredManifest;

use crate::Registry;

/// Some clients give up after 30 seconds without a response.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(20);

impl Registry {
    /// The manifest of a reference, if pushing it again would change nothing here. It asks no other site.
    /// `may_be_partial`: whether an index may name children that nobody has pushed. A sparse project allows that for all parts.
    #[base::boxed]
    pub async fn whole_manifest(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
        may_be_partial: bool,
    ) -> Result<Option<StoredManifest>, ManifestError> {
        let (meta, name) = (self.store.meta(), permit.repository());
        let Some(stored) = meta.manifest(name, reference)? else {
            return Ok(None);
        };
        let Ok(image) = self.content.pushed_parts(name, stored.digest).await else {
            return Ok(None);
        };
        let is_sparse = self.model.read(|it| it.project_of_repository(name).is_some_and(|it| it.settings.sparse));
        for part in image.missing() {
            if !is_sparse || part.is_manifest || self.was_uploaded(name, &part.digest).await? {
                return Ok(None);
            }
        }
        for part in image.parts.iter().filter(|part| part.is_manifest) {
            // Pulls read a manifest from the metadata, and other sites from its file.
            if meta.held(&part.digest)?.is_some_and(|it| it.quarantined.is_some()) {
                return Ok(None);
            }
        }
        let blobs = Vec::from_iter(image.parts.iter().map(|part| part.digest));
        let is_skippable = (may_be_partial || is_sparse || image.unpushed.is_empty() && image.omitted.is_empty())
                && self.projects.check_region(name).is_ok()
                && !matches!(reference, Reference::Tag(tag) if self.is_tag_held(permit, tag))
                // An index keeps a deleted child readable.
                && meta.deleted_manifest(name, &stored.digest)?.is_none()
                && self.gates.admit_push(name, &stored.digest, &blobs).await.is_ok();
        Ok(self.content.if_permitted(permit, stored)?.filter(|_| is_skippable))
    }

    /// Whether a missing blob is damaged here, or was at the site that took its manifest.
    async fn was_uploaded(&self, name: &RepositoryName, blob: &Digest) -> Result<bool, ManifestError> {
        Ok(self.store.meta().blob(name, blob)?.is_some()
            || self.transfers.wanted(name, blob).await?.is_some_and(|wanted| wanted.root.is_some()))
    }

    /// Whether a pusher and a puller get the same answer to the `HEAD` of a manifest.
    pub async fn is_manifest_same_for_all(
        &self,
        permit: &Permit<PullRight>,
        reference: &Reference,
    ) -> Result<bool, ManifestError> {
        // The push may have failed for too few copies at another site, which this one does not know.
        if self.copies_needed(permit.repository()).is_some() {
            return Ok(false);
        }
        let Some(stored) = self.whole_manifest(permit, reference, false).await? else { return Ok(false) };
        Ok(!matches!(reference, Reference::Tag(tag) if self.override_here(permit.repository(), tag)?.is_some())
            && !self.gates.objects_to(permit, &stored.digest).await?)
    }

    /// The same for a blob. Unless a manifest needs it, only a pusher's `HEAD` keeps it from the garbage collector.
    pub async fn is_blob_same_for_all(&self, permit: &Permit<PullRight>, digest: &Digest) -> bool {
        let name = permit.repository();
        matches!(self.content.blob_size(name, digest), Ok(Some(_)))
            && matches!(self.store.meta().pinned_by(name, digest), Ok(Some(_)))
            && self.gates.admit_blob(permit, digest).await.is_ok()
    }

    /// Fetches the missing parts of a listed image for a short time, if this site has the link and the room to spare.
    pub async fn try_to_complete(&self, permit: &Permit<PullRight>, digest: Digest) {
        let (Some(member), name, all) = (self.site.member(), permit.repository(), BTreeSet::new()) else { return };
        let image = self.content.pushed_parts(name, digest).await.unwrap_or_default();
        let bytes = image.missing().map(|part| part.size).fold(0, u64::saturating_add);
        if (1..self.disk.spare() / 2).contains(&bytes)
            && self.is_switched_on(name, projects::COMPLETE_PULLS)
            && !self.site.is_metered_here()
            && self.site.background_paused_until().is_none()
            && !self.gates.is_denied(&digest)
            && !member.neighbours().await.is_empty()
        {
            let fetch = ImageFetch { purpose: Purpose::Push, ..ImageFetch::of(name, digest, &all) };
            self.clock.within(COMPLETION_TIMEOUT, self.content.complete_image(fetch)).await;
        }
    }
}
