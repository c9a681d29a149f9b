//! Replicates local deletes to the other registry. Only content that this registry once had is deleted there.

use client::RemoteChange;
use protocol::{Digest, Reference, Tag};
use serde_json::json;
use storage::meta::StoredManifest;

use crate::concurrency::Locked;
use crate::endpoints::{is_image, own_index};
use crate::error::TransferError;
use crate::transfer::{Attempt, parsed};

/// The empty index that takes the place of a tag's manifest. A later try recognises it by its digest.
fn placeholder(tag: &Tag, replaced: Digest) -> Result<StoredManifest, TransferError> {
    own_index(json!({ "manifests": [], "annotations": { "deleted": format!("{tag}@{replaced}") } }))
}

impl Attempt<'_> {
    async fn delete_there(&self, reference: &Reference, origin: &str) -> Result<(), TransferError> {
        let outcome = self.client.delete_manifest((&self.of.there, reference), origin).await;
        match outcome.map_err(TransferError::from) {
            Ok(RemoteChange::Done | RemoteChange::DoneAndListed) => Ok(()),
            Ok(RemoteChange::CameFromThere) => Err(TransferError::CameFromThere),
            // Some registries answer 404 to every delete.
            Err(TransferError::Declined(404, _)) if self.at_destination(reference).await?.is_none() => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn delete_tag(&self, tag: &Tag) -> Result<(), TransferError> {
        let (of, reference, history) = (self.of, Reference::Tag(tag.clone()), self.history(tag)?);
        // A tag whose manifest has not arrived yet is absent too.
        let Some(deleted) = history.first().filter(|newest| of.run.rule.deletes && newest.digest.is_none()) else {
            return Ok(());
        };
        let Some(present) = self.at_destination(&reference).await? else { return Ok(()) };
        let is_meant = |was: &Digest| *was == present || placeholder(tag, *was).is_ok_and(|it| it.digest == present);
        let Some(was) = history.iter().filter_map(|version| version.digest).find(is_meant) else {
            of.record(&format!("{tag}: kept at the destination, where it names {present}, which it never named here"));
            return Ok(());
        };
        if !self.is_selected_there(was).await? {
            return Ok(());
        }
        let origin = self.origin_to_send(registry::of_actor(&deleted.actor).as_deref())?;
        match self.delete_there(&reference, &origin).await {
            Err(TransferError::Declined(400 | 404 | 405, _)) if !self.client.deletes_by_vendor_api().await? => {
                self.delete_by_placeholder(tag, was, &origin).await?;
            }
            outcome => outcome?,
        }
        of.record(&format!("{tag}: deleted"));
        Ok(())
    }

    /// Whether the rule's filter of resources selects a manifest of the destination.
    async fn is_selected_there(&self, digest: Digest) -> Result<bool, TransferError> {
        if !self.of.run.selection.only_images {
            return Ok(true);
        }
        let manifest = self.manifest_there(&Reference::Digest(digest)).await?;
        let manifest =
            manifest.ok_or_else(|| TransferError::lasting(format!("the type of {digest} can't be read there")))?;
        Ok(is_image(parsed(&manifest)?.artifact_type()))
    }

    /// For registries that delete only by digest, which would take the image and its other tags too: the tag is moved to
    /// an empty index, and that is deleted. If it can't be deleted, the tag gets its manifest back.
    async fn delete_by_placeholder(&self, tag: &Tag, was: Digest, origin: &str) -> Result<(), TransferError> {
        let (reference, placeholder) = (Reference::Tag(tag.clone()), placeholder(tag, was)?);
        // A digest that no manifest has: where deleting is off, this fails before the tag is moved.
        self.delete_there(&Reference::Digest(Digest::sha256(tag.as_str().as_bytes())), origin).await?;
        let before = self.manifest_there(&Reference::Digest(was)).await?;
        self.put_there(&reference, &placeholder).await?;
        let outcome = self.delete_there(&Reference::Digest(placeholder.digest), origin).await;
        if let (Err(_), Some(before)) = (&outcome, before) {
            self.put_there(&reference, &before).await?;
        }
        outcome
    }

    pub(super) async fn delete_manifest(&self, digest: Digest, first: Option<&str>) -> Result<(), TransferError> {
        let reference = Reference::Digest(digest);
        if !self.of.run.rule.deletes
            || !self.of.run.selection.takes_whole_repositories()
            || self.digest_here(&reference)?.is_some()
            // A record that is void, or of another project, can name any manifest.
            || self.of.run.replication.store.meta().deleted_manifest(&self.of.here, &digest)?.is_none()
            || self.at_destination(&reference).await?.is_none()
            || !self.is_selected_there(digest).await?
        {
            return Ok(());
        }
        let origin = self.origin_to_send(first)?;
        let manifest = self.manifest_there(&reference).await?;
        if let Some(subject) = manifest.and_then(|it| parsed(&it).ok()?.subject().map(|subject| subject.digest)) {
            let _alone = self.lock(Locked::ReferrersTag, subject).await;
            self.change_referrers_tag(&subject, digest, None).await?;
        }
        self.delete_there(&reference, &origin).await?;
        self.of.record(&format!("{digest}: deleted"));
        Ok(())
    }
}
