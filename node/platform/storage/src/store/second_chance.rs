//! Restores a deleted image's bytes from the trash, where they stay for a while after collection.

use std::collections::BTreeMap;

use base::workers::TaskScope;
use protocol::record::ScopeId;
use protocol::record::value::{BlobClaim, Value};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName};

use super::{Store, StoreError};
use crate::blobs::BlobStoreError;
use crate::meta::{AuditContext, LinkBlob};
use crate::verify::Reading;

impl Store {
    /// Restores a deleted manifest and its blobs from the trash. The manifest's record in the project `from` shows that
    /// the repository had them. The blobs are linked only while the project `into` has the name. Missing ones are
    /// skipped.
    pub async fn take_from_trash(
        &self,
        (repository, from, into): (&RepositoryName, ScopeId, ScopeId),
        manifest: &Digest,
        act: &AuditContext,
        scope: &TaskScope,
    ) -> Result<(), StoreError> {
        self.revive_manifest(manifest).await?;
        for claim in self.claims_of(&Topic::manifest(from, repository, manifest))? {
            let BlobClaim { digest, size, root: Some(root) } = claim else { continue };
            let _lock = self.locks.lock(&digest).await;
            if self.meta().blob(repository, &digest)?.is_some_and(|row| row.quarantined.is_none()) {
                continue;
            }
            if self.find_claimed(&claim, scope).await? {
                self.upload_file(&digest).await?;
                let (repository, project, lease) = (repository.clone(), Some(into), self.due());
                self.link(LinkBlob { repository, project, digest, size, root, lease, act: act.clone(), quota: None })
                    .await?;
            } else {
                self.leave_none(&digest).await;
            }
        }
        Ok(())
    }

    /// The sizes of the blobs that [`Store::take_from_trash`] would find for a manifest. The manifest's file becomes
    /// readable; no repository gets anything.
    pub async fn look_into_trash(
        &self,
        (repository, from): (&RepositoryName, ScopeId),
        manifest: &Digest,
        scope: &TaskScope,
    ) -> Result<BTreeMap<Digest, u64>, StoreError> {
        self.revive_manifest(manifest).await?;
        let mut found = BTreeMap::new();
        for claim in self.claims_of(&Topic::manifest(from, repository, manifest))? {
            if claim.root.is_none() || found.contains_key(&claim.digest) {
                continue;
            }
            let _lock = self.locks.lock(&claim.digest).await;
            if self.find_claimed(&claim, scope).await? {
                found.insert(claim.digest, claim.size);
            }
            self.leave_none(&claim.digest).await;
        }
        Ok(found)
    }

    async fn revive_manifest(&self, manifest: &Digest) -> Result<(), StoreError> {
        let _lock = self.locks.lock(manifest).await;
        self.put_back(manifest).await.map(drop)
    }

    /// Restores a blob's object or file from the trash, and returns whether it has either then. The caller holds the
    /// digest's lock.
    async fn put_back(&self, digest: &Digest) -> Result<bool, StoreError> {
        let has_object = self.objects.is_some() && self.meta().revive_object(*digest).await?;
        // After a rebuild from an older snapshot, a file can be in its place without a row.
        Ok(has_object || self.open(digest)?.is_some() || self.engines.blobs.revive(digest).await?)
    }

    /// Returns the blob claims of a manifest's heads and of the versions before its delete.
    fn claims_of(&self, manifest: &Topic) -> Result<Vec<BlobClaim>, StoreError> {
        let heads = self.meta().heads(manifest)?;
        let mut said = heads.clone();
        let before = heads.iter().filter_map(|held| held.record.body()).flat_map(|body| body.prev.clone()).collect();
        let mut claims = Vec::new();
        said.extend(self.meta().held_records(before)?);
        for held in said {
            let value = held.record.body().zip(held.value.as_deref());
            if let Some(Ok(Value::Pushed(pushed))) = value.map(|(body, value)| Value::read(body.kind, value)) {
                claims.extend(pushed.blobs);
            }
        }
        Ok(claims)
    }

    /// Whether the claimed bytes are in place, after restoring them from the trash if needed. The caller holds the
    /// digest's lock. Bytes without a trusted row are verified first, so knowing only a digest gives no access.
    pub(super) async fn find_claimed(&self, claim: &BlobClaim, scope: &TaskScope) -> Result<bool, StoreError> {
        let BlobClaim { digest, size, root: Some(root) } = *claim else { return Ok(false) };
        let found = match self.meta().held(&digest)? {
            Some(row) => Some((row.size, row.root)).filter(|_| row.quarantined.is_none()),
            None if self.put_back(&digest).await? => match self.load(&digest).await? {
                Some(blob) => {
                    let read = Reading::new(blob, &digest).verified(scope).await.map_err(BlobStoreError::from)?;
                    read.map(|found| (found.size, found.root))
                }
                None => None,
            },
            None => None,
        };
        Ok(found == Some((size, root)))
    }
}
