//! Reads of manifests whose bytes may be stored only at other sites.

use crate::registry::artifacts::ROUND;
use protocol::{Digest, Manifest, Reference, RepositoryName};

use super::artifacts::{ArtifactExtras, Candidate, MAX_LOOKED, Survey};
use super::shelf::MAX_PAGE;
use super::{InternalFault, ManifestError, Registry, ShelfError};
use crate::fetch::FetchError;
use ground::workers::aside::wait_aside;
use storage::meta::{ManifestLocation, RepositoryView, StoredManifest};

/// The largest blob that a `HEAD` before a push, or a mount, fetches. The client uploads a larger one.
pub(super) const SMALL_BLOB: u64 = protocol::tree::GROUP as u64;



/// The error for a response that would be wrong without manifests of other sites.
pub(super) fn manifests_unavailable() -> ManifestError {
    FetchError::Unreachable("the answer depends on manifests that have not been fetched".into()).into()
}

impl Registry {
    /// A manifest that was pushed at any site; fetched if it is not stored here. Refused outside its regions.
    pub(super) async fn pushed_manifest(
        &self,
        name: &RepositoryName,
        reference: &Reference,
    ) -> Result<Option<StoredManifest>, ManifestError> {
        self.check_region(name)?;
        let meta = self.store.meta();
        if let Some(found) = meta.manifest(name, reference).await.map_err(InternalFault::from)? {
            return Ok(Some(found));
        }
        // Also finds a manifest that was stored just now.
        let Some(listed) = meta.artifact(name, reference).await.map_err(InternalFault::from)? else { return Ok(None) };
        wait_aside(Box::pin(self.fetch.manifest(name, &listed.digest)))
            .await
            .map_err(|_| manifests_unavailable())??;
        Ok(meta.manifest(name, &Reference::Digest(listed.digest)).await.map_err(InternalFault::from)?)
    }

    /// Returns the required blobs and the children of a manifest, from its bytes or else from its records.
    pub(super) async fn parts_named(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Vec<Digest>, Vec<Digest>), InternalFault> {
        let stored = self.store.meta().manifest(name, &Reference::Digest(*digest)).await?;
        let Some(parsed) = stored.and_then(|stored| Manifest::parse(&stored.bytes, Some(&stored.media_type)).ok())
        else {
            return Ok(self.fetch.recorded_parts(name, digest).await?);
        };
        let children = parsed.children().iter().map(|child| child.digest).collect();
        Ok((parsed.required_blobs().map(|blob| blob.digest).collect(), children))
    }

    /// See [`crate::fetch::Fetch::manifests_for_page`].
    pub(super) async fn fetch_for_page(
        &self,
        name: &RepositoryName,
        digests: &[Digest],
    ) -> Result<bool, ManifestError> {
        let items = digests.iter().map(|digest| (name.clone(), *digest)).collect();
        Ok(self.fetch.manifests_for_page(items).await?)
    }

    

    
}
