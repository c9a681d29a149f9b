//! The time after the metadata of a site has gone back to a snapshot. Its files are newer than its rows, and the records
//! that name them return from other sites. State: one setting.

use std::time::Duration;

use base::workers::{TaskScope, yield_now};
use bytes::Bytes;
use futures::{StreamExt, stream};
use protocol::manifest::{MAX_BYTES, Manifest};
use protocol::record::value::{BlobClaim, Value};
use protocol::record::{RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use super::{SmallBlobRead, Store, StoreError};
use crate::blobs::BlobStoreError;
use crate::meta::{AuditContext, LinkBlob, ManifestLocation, MetaError, PublishManifest};
use crate::verify::Reading;

pub(crate) const SETTING: &str = "store.recovery";
/// The time for which a recovery is reported, and files without a row stay: they may be pushes that no other site got.
const GRACE: Duration = Duration::from_secs(30 * 86_400);
/// The manifests that are adopted at once, so that they share commits.
const AT_ONCE: usize = 64;

/// The last loss of the metadata.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Recovery {
    /// The time of the rebuild, and later that at which the records had returned.
    pub at: Timestamp,
    /// Whether records may still return. Until then no garbage is collected.
    pub is_pending: bool,
    /// Whether an operator went back to a back-up.
    pub is_restore: bool,
}

impl Store {
    /// The recovery that is pending or recent.
    pub fn recovery(&self) -> Result<Option<Recovery>, MetaError> {
        let stored = self.meta().setting(SETTING)?.map(|bytes| postcard::from_bytes::<Recovery>(&bytes));
        let stored = stored.transpose().map_err(|error| MetaError::Damaged(format!("{SETTING}: {error}")))?;
        Ok(stored.filter(|it| it.is_pending || self.now().since(it.at) < GRACE))
    }

    /// Whether records may still return, or that can't be read.
    pub fn is_recovering(&self) -> bool {
        self.recovery().map_or(true, |it| it.is_some_and(|it| it.is_pending))
    }

    /// Stores the state of a recovery.
    pub async fn set_recovery(&self, recovery: Recovery) -> Result<(), MetaError> {
        self.meta().put_setting(SETTING, protocol::canonical::encode(&recovery)).await
    }

    /// Verifies and links the files that live manifests need and no row names. Returns their number.
    pub async fn adopt_files(&self, scope: &TaskScope) -> Result<u64, StoreError> {
        let (mut names, mut adopted) = (self.meta().walk_repositories(None), 0);
        while let Some(name) = &names.next().await? {
            for location in [ManifestLocation::Remote, ManifestLocation::Stored] {
                let mut manifests = self.meta().walk_manifests(name, location);
                while let Some(page) = manifests.next_page().await? {
                    let adopt =
                        |digest| async move { (digest, self.adopt_files_of(name, digest, location, scope).await) };
                    let mut outcomes = stream::iter(page).map(adopt).buffer_unordered(AT_ONCE);
                    while let Some((digest, outcome)) = outcomes.next().await {
                        match outcome {
                            Err(error @ StoreError::Blobs(_)) => {
                                tracing::warn!(%digest, %error, "the files of a manifest can't be adopted")
                            }
                            files => adopted += files?,
                        }
                        yield_now().await;
                    }
                }
            }
        }
        Ok(adopted)
    }

    /// Verifies and links a file that no record names. The caller must know that it belongs to the repository. Returns
    /// whether the repository has the blob now.
    pub async fn adopt_file(
        &self,
        (name, project): (&RepositoryName, ScopeId),
        digest: Digest,
        act: AuditContext,
        scope: &TaskScope,
    ) -> Result<bool, StoreError> {
        if let Some(row) = self.meta().blob(name, &digest)? {
            return Ok(row.quarantined.is_none());
        }
        let Some(blob) = self.load(&digest).await? else { return Ok(false) };
        let found = Reading::new(blob, &digest).verified(scope).await.map_err(BlobStoreError::from)?;
        let Some((size, root)) = found.map(|it| (it.size, it.root)) else { return Ok(false) };
        let (repository, project, lease) = (name.clone(), Some(project), self.lease_end());
        self.adopt(LinkBlob { repository, project, digest, size, root, lease, act, quota: None }).await
    }

    /// Reads a manifest from its file, which needs no row.
    pub async fn manifest_file(
        &self,
        digest: &Digest,
        scope: &TaskScope,
    ) -> Result<Option<(Manifest, Bytes)>, StoreError> {
        let bytes = self.read_whole(digest, MAX_BYTES as u64, scope).await?;
        Ok(bytes.and_then(|bytes| Some((crate::rebuild::read_manifest(&bytes)?, bytes))))
    }

    /// A record must state a file's content root, so a digest alone gives no project the bytes of another.
    async fn adopt_files_of(
        &self,
        name: &RepositoryName,
        manifest: Digest,
        location: ManifestLocation,
        scope: &TaskScope,
    ) -> Result<u64, StoreError> {
        let Some(project) = self.meta().scope(&name.project())? else { return Ok(0) };
        let act = AuditContext {
            actor: "portolan".into(),
            at: self.now(),
            request: "recovery".into(),
            via: Default::default(),
        };
        let (heads, mut adopted) = (self.meta().heads(&Topic::manifest(project, name, &manifest))?, 0);
        for head in heads {
            let Some(Ok(Value::Pushed(pushed))) = head.value.as_deref().map(|it| Value::read(RecordKind::MANIFEST, it))
            else {
                continue;
            };
            for claim in &pushed.blobs {
                let BlobClaim { digest, size, root: Some(root) } = *claim else { continue };
                let _lock = self.locks.lock(&digest).await;
                if self.meta().blob(name, &digest)?.is_none() && self.has_claimed(claim, scope).await? {
                    self.upload_file(&digest).await?;
                    let (repository, project, lease) = (name.clone(), Some(project), self.lease_end());
                    adopted += u64::from(
                        self.link(LinkBlob {
                            repository,
                            project,
                            digest,
                            size,
                            root,
                            lease,
                            act: act.clone(),
                            quota: None,
                        })
                        .await?,
                    );
                }
            }
            let own = BlobClaim { digest: manifest, size: pushed.size, root: Some(pushed.root) };
            let _lock = self.locks.lock(&manifest).await;
            if location == ManifestLocation::Remote
                && self.has_claimed(&own, scope).await?
                && let SmallBlobRead::Whole(bytes) = self.read_small(&manifest, MAX_BYTES as u64, scope).await?
                && let Ok(parsed) = Manifest::parse(&bytes, Some(&pushed.media_type))
            {
                self.upload_file(&manifest).await?;
                let publish = PublishManifest::of(name, manifest, &parsed, bytes, self.due(), act.clone());
                adopted += u64::from(
                    self.meta()
                        .receive_manifest(PublishManifest { project: Some(project), sparse: true, ..publish })
                        .await?,
                );
            }
        }
        Ok(adopted)
    }

    /// Files in the trash were dropped on purpose, and stay there.
    async fn has_claimed(&self, claim: &BlobClaim, scope: &TaskScope) -> Result<bool, StoreError> {
        Ok(self.stored_size(&claim.digest)? == Some(claim.size) && self.find_claimed(claim, scope).await?)
    }
}
