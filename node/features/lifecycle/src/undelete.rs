//! Restores a deleted project, or discards its unseen pushes.
//!
//! The store restores content under a delete hold when the project reopens. The rest is searched for on the disk and in
//! the trash.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::mesh::Undeleted;
use auth::policy::{AdminPermit, recheck_admin_permit};
use model::ModelError;
use protocol::record::value::{ManifestValue, Value};
use protocol::record::{RecordKind, ScopeId, StoredRecord};
use protocol::{Digest, Manifest, ProjectName, Reference, RepositoryName, manifest};
use storage::error::InternalError;
use storage::meta::{AuditContext, MetaError, PublishManifest};

use crate::Lifecycle;

impl Lifecycle {
    /// Restores a deleted project: the one with this ID, or else the last of this name. For an open project, restores
    /// the content that an interrupted attempt left out.
    ///
    /// # Errors
    /// `ModelError::Exists` if the name is taken; [`ModelError`].
    pub async fn undelete_project(
        &self,
        permit: &AdminPermit,
        (name, id): (&ProjectName, Option<&str>),
        request: &Arc<str>,
    ) -> Result<Undeleted, ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let scope = match id {
            Some(id) => Some(self.deleted_project(name, id)?.ok_or(ModelError::Absent("project"))?.scope),
            None => None,
        };
        let open = self.model.change(&act, |draft| {
            recheck_admin_permit(draft.snapshot, permit)?;
            match scope {
                Some(scope) => draft.undelete_project_of(name, scope),
                None => draft.undelete_project(name),
            }
        });
        let taken = match open.await {
            Ok(()) => None,
            Err(taken @ ModelError::Exists(_)) if id.is_none() => Some(taken),
            Err(error) => return Err(error),
        };
        // Another site's delete may have arrived meanwhile.
        let scope = self.store.meta().scope(name)?.ok_or(ModelError::Contended)?;
        let this = self.clone();
        let work = async move { this.restore_content(scope, &act).await };
        // This continues if the client disconnects.
        let back = self.scope.run("restore a project", work).await.map_err(InternalError::from).and_then(|back| back);
        let (back, found_any) = back.map_err(|fault| MetaError::Engine(fault.to_string()))?;
        taken.filter(|_| !found_any).map_or(Ok(back), Err)
    }

    /// Counts the live manifests of a project, and restores the missing ones from the disk. Also returns whether it
    /// found any there.
    async fn restore_content(&self, scope: ScopeId, act: &AuditContext) -> Result<(Undeleted, bool), InternalError> {
        let (meta, mut back, mut found_any) = (self.store.meta(), Undeleted::default(), false);
        let in_mesh = self.has_had_peers();
        let (mut seen, mut records) = (BTreeSet::new(), self.store.meta().walk_scope(scope));
        while let Some(page) = records.next_page().await? {
            for (repository, digest, pushed) in page.iter().filter_map(push_of) {
                let reference = Reference::Digest(digest);
                if !seen.insert((repository.clone(), digest)) {
                    continue;
                }
                if meta.absent_manifest(&repository, &reference)?.is_none() {
                    back.manifests += i64::from(meta.manifest(&repository, &reference)?.is_some());
                    continue;
                }
                let found = self.find_on_disk((&repository, scope), digest, &pushed, act).await?;
                self.store.make_room();
                if let Some(publish) = found
                    && self.store.receive(PublishManifest { project: Some(scope), sparse: true, ..publish }).await?
                {
                    (back.manifests, found_any) = (back.manifests + 1, true);
                } else {
                    back.lost += 1;
                    back.not_here += i64::from(in_mesh);
                }
            }
        }
        Ok((back, found_any))
    }

    /// Finds a deleted manifest on the disk or in the trash, and links its blobs again. `None` if the manifest
    /// is gone, or a blob that it was pushed with.
    pub(super) async fn find_on_disk(
        &self,
        (repository, from): (&RepositoryName, ScopeId),
        digest: Digest,
        pushed: &ManifestValue,
        act: &AuditContext,
    ) -> Result<Option<PublishManifest>, InternalError> {
        self.store.take_from_trash((repository, from, from), &digest, act, &self.scope).await?;
        for blob in pushed.blobs.iter().filter(|blob| blob.root.is_some()) {
            if self.store.meta().blob(repository, &blob.digest)?.is_none_or(|row| row.quarantined.is_some()) {
                return Ok(None);
            }
        }
        Ok(self.read_pushed(repository, digest, pushed, act).await?.map(|(_, publish)| publish))
    }

    /// Reads the file of a manifest, and makes the intent that publishes it.
    pub(super) async fn read_pushed(
        &self,
        repository: &RepositoryName,
        digest: Digest,
        pushed: &ManifestValue,
        act: &AuditContext,
    ) -> Result<Option<(Manifest, PublishManifest)>, InternalError> {
        let Some(body) = self.store.read_whole(&digest, manifest::MAX_BYTES as u64, &self.scope).await? else {
            return Ok(None);
        };
        let Ok(parsed) = Manifest::parse(&body, Some(&pushed.media_type)) else { return Ok(None) };
        let publish = PublishManifest::of(repository, digest, &parsed, body, self.store.due(), act.clone());
        // The root shows that the author of the record had the bytes, and not only their digest.
        Ok((publish.root == pushed.root).then_some((parsed, publish)))
    }

    /// Confirms the delete of a project with the pushes that it had not seen. Their holds start now.
    ///
    /// # Errors
    /// `ModelError::Absent` if no such project has unseen pushes; [`ModelError`].
    pub async fn discard_project(
        &self,
        permit: &AdminPermit,
        (name, id): (&ProjectName, &str),
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let closed = self.deleted_project(name, id)?.filter(|closed| closed.unseen);
        let scope = closed.ok_or(ModelError::Absent("deleted project with unseen pushes"))?.scope;
        let act = self.audit.act(permit.actor(), request);
        let discard = self.model.change(&act, |draft| {
            recheck_admin_permit(draft.snapshot, permit)?;
            draft.discard_project(name, scope);
            Ok(())
        });
        discard.await
    }
}

/// Decodes a record if it is the push of a manifest.
pub(super) fn push_of(stored: &StoredRecord) -> Option<(RepositoryName, Digest, ManifestValue)> {
    let body = stored.record.body().filter(|body| body.kind == RecordKind::MANIFEST)?;
    let Ok(Value::Pushed(pushed)) = Value::read(body.kind, stored.value.as_deref()?) else { return None };
    let (repository, digest) = body.key.as_manifest()?;
    (!pushed.withdrawn).then_some((repository, digest, pushed))
}
