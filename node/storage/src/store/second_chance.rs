//! What was deleted and collected is in the trash for a while: whoever brings an image back finds its bytes there. No state.

use protocol::record::ScopeId;
use protocol::record::value::{BlobClaim, Value};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName};

use super::{Store, StoreError};
use crate::blobs::BlobStoreError;
use crate::meta::{Act, LinkBlob};
use crate::reading::Reading;
use ground::workers::TaskScope;

impl Store {
    /// Gives a deleted manifest, and the blobs it needs, what the trash has of them. That the repository had them is what the
    /// record of the manifest in `project` says. What is not there any more is left out.
    ///
    /// # Errors
    /// [`StoreError`].
    pub async fn take_from_trash(
        &self,
        (repository, project): (&RepositoryName, ScopeId),
        manifest: &Digest,
        act: &Act,
        scope: &TaskScope,
    ) -> Result<(), StoreError> {
        {
            let _lock = self.locks.lock(manifest).await;
            if self.engines.blobs.open(manifest)?.is_none() {
                self.engines.blobs.revive(manifest).await?;
            }
        }
        for claim in self.claims_of(&Topic::manifest(project, repository, manifest)).await? {
            self.take_blob(repository, &claim, act, scope).await?;
        }
        Ok(())
    }

    /// What the last versions of a manifest, and those before its delete, say of its blobs.
    async fn claims_of(&self, manifest: &Topic) -> Result<Vec<BlobClaim>, StoreError> {
        let heads = self.meta().heads(manifest).await?;
        let mut said = heads.clone();
        let before = heads.iter().filter_map(|held| held.record.body()).flat_map(|body| body.prev.clone()).collect();
        let mut claims = Vec::new();
        said.extend(self.meta().held_records(before).await?);
        for held in said {
            let value = held.record.body().zip(held.value.as_deref());
            if let Some(Ok(Value::Pushed(pushed))) = value.map(|(body, value)| Value::read(body.kind, value)) {
                claims.extend(pushed.blobs);
            }
        }
        Ok(claims)
    }

    /// Bytes that nobody vouches for are read first: who knows a digest and nothing else gets nothing by it.
    async fn take_blob(
        &self,
        repository: &RepositoryName,
        claim: &BlobClaim,
        act: &Act,
        scope: &TaskScope,
    ) -> Result<(), StoreError> {
        let BlobClaim { digest, size, root: Some(root) } = *claim else { return Ok(()) };
        let _lock = self.locks.lock(&digest).await;
        if self.meta().blob(repository, &digest).await?.is_some_and(|row| row.quarantined.is_none()) {
            return Ok(());
        }
        // After a rebuild from an older snapshot, a file can be in its place without a row.
        let is_in_place = self.open(&digest)?.is_some();
        let found = match self.meta().held(&digest).await? {
            Some(row) => Some((row.size, row.root)).filter(|_| row.quarantined.is_none()),
            None if is_in_place || self.engines.blobs.revive(&digest).await? => match self.open(&digest)? {
                Some(blob) => {
                    let read = Reading::new(blob, &digest).verified(scope).await.map_err(BlobStoreError::from)?;
                    read.map(|found| (found.size, found.root))
                }
                None => None,
            },
            None => None,
        };
        if found != Some((size, root)) {
            self.leave_none(&digest).await;
            return Ok(());
        }
        let (repository, lease) = (repository.clone(), self.due());
        self.link(LinkBlob { repository, project: None, digest, size, root, lease, act: act.clone() }).await?;
        Ok(())
    }
}
