//! Repeats at the other registry what was deleted here. Only what this registry once had is deleted there. No state.

use protocol::{Digest, Reference, Tag};
use serde_json::json;

use super::error::TransferError;
use super::origin;
use super::together::Locked;
use super::transfer::{Attempt, parsed};
use crate::proxy::RemoteChange;

impl Attempt<'_> {
    async fn delete_there(&self, reference: &Reference, origin: &str) -> Result<(), TransferError> {
        match self.client.delete_manifest((&self.of.there, reference), origin).await? {
            RemoteChange::Done | RemoteChange::DoneAndListed => Ok(()),
            RemoteChange::CameFromThere => Err(TransferError::CameFromThere),
        }
    }

    pub(super) async fn delete_tag(&self, tag: &Tag) -> Result<(), TransferError> {
        let (of, reference, history) = (self.of, Reference::Tag(tag.clone()), self.history(tag).await?);
        // A tag whose manifest has not arrived yet is absent too.
        let Some(deleted) = history.first().filter(|newest| of.run.rule.deletes && newest.digest.is_none()) else {
            return Ok(());
        };
        let Some(present) = self.at_destination(&reference).await? else { return Ok(()) };
        if !history.iter().any(|version| version.digest == Some(present)) {
            of.note(&format!("{tag}: kept at the destination, where it names {present}, which it never named here"));
            return Ok(());
        }
        let origin = self.origin_to_send(origin::of_actor(&deleted.actor).as_deref())?;
        match self.delete_there(&reference, &origin).await {
            Err(TransferError::Declined(400 | 405, _)) => self.delete_by_placeholder(&reference, &origin).await?,
            outcome => outcome?,
        }
        of.note(&format!("{tag}: deleted"));
        Ok(())
    }

    /// For registries that delete only by digest, which would take the image and its other tags too: the tag is moved to
    /// an empty index, and that is deleted.
    async fn delete_by_placeholder(&self, tag: &Reference, origin: &str) -> Result<(), TransferError> {
        let note = format!("{tag} at {}", self.of.run.registry.now().0);
        // A digest that no manifest has: where deleting is off, this fails before the tag is moved.
        self.delete_there(&Reference::Digest(Digest::sha256(note.as_bytes())), origin).await?;
        let placeholder = self.put_index(tag, &json!({ "manifests": [], "annotations": { "deleted": note } })).await?;
        self.delete_there(&Reference::Digest(placeholder), origin).await
    }

    pub(super) async fn delete_manifest(&self, digest: Digest, first: Option<&str>) -> Result<(), TransferError> {
        let reference = Reference::Digest(digest);
        if !self.of.run.rule.deletes
            || !self.of.run.selection.takes_whole_repositories()
            || self.digest_here(&reference).await?.is_some()
            // A record that is void, or of another project, can name any manifest.
            || self.of.run.registry.store.meta().deleted_manifest(&self.of.here, &digest).await?.is_none()
            || self.at_destination(&reference).await?.is_none()
        {
            return Ok(());
        }
        let origin = self.origin_to_send(first)?;
        let manifest = self.manifest_there(&reference).await?;
        if let Some(subject) = manifest.and_then(|it| parsed(&it).ok()?.subject().map(|subject| subject.digest)) {
            let _alone = self.lock(Locked::ReferrersTag, subject).await;
            Box::pin(self.change_referrers_tag(&subject, digest, None)).await?;
        }
        self.delete_there(&reference, &origin).await?;
        self.of.note(&format!("{digest}: deleted"));
        Ok(())
    }
}
