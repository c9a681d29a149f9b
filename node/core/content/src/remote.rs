//! Reads of manifests whose bytes may be stored only at other sites.

use protocol::{Digest, Manifest, Reference, RepositoryName};
use storage::error::InternalError;
use transfer::FetchError;

use crate::Content;
use crate::manifests::ManifestError;

/// The largest blob that a `HEAD` before a push, or a mount, fetches. The client uploads a larger one.
pub const SMALL_BLOB: u64 = protocol::tree::GROUP as u64;

/// The error for a response that would be wrong without manifests of other sites.
pub fn manifests_unavailable() -> ManifestError {
    FetchError::Unreachable("the answer depends on manifests that have not been fetched".into()).into()
}

/// The error for a platform whose records have not arrived.
pub(crate) fn records_unavailable() -> FetchError {
    FetchError::Unreachable("its index has reached this site, and its own record has not".into())
}

impl Content {
    /// Returns the blobs and the children of a manifest, from its bytes or else from its records. Of its foreign layers,
    /// only those count that the source has.
    pub fn parts_named(
        &self,
        name: &RepositoryName,
        digest: &Digest,
    ) -> Result<(Vec<Digest>, Vec<Digest>), InternalError> {
        let stored = self.store.meta().manifest(name, &Reference::Digest(*digest))?;
        let Some(parsed) = stored.and_then(|stored| Manifest::parse(&stored.bytes, Some(&stored.media_type)).ok())
        else {
            return Ok(self.transfers.recorded_parts(name, digest)?);
        };
        let children = parsed.children().iter().map(|child| child.digest).collect();
        Ok((self.blobs_at_source(name, digest, &parsed)?, children))
    }

    /// The required blobs of a manifest, and the foreign layers that its source is known to have.
    pub fn blobs_at_source(
        &self,
        name: &RepositoryName,
        digest: &Digest,
        manifest: &Manifest,
    ) -> Result<Vec<Digest>, InternalError> {
        let mut blobs = Vec::new();
        for blob in manifest.blobs() {
            if !blob.media_type.is_non_distributable() || self.has_foreign_layer(name, digest, &blob.digest)? {
                blobs.push(blob.digest);
            }
        }
        Ok(blobs)
    }

    /// See `Transfers::manifests_for_page`.
    #[base::boxed]
    pub async fn fetch_for_page(&self, name: &RepositoryName, digests: &[Digest]) -> Result<bool, ManifestError> {
        let items = digests.iter().map(|digest| (name.clone(), *digest)).collect();
        Ok(self.transfers.manifests_for_page(items).await?)
    }
}
