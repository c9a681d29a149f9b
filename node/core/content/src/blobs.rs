//! Blobs: find and open.

use auth::policy::{Permit, PullRight};
use cache::{CacheError, ProxiedRepository};
use protocol::{Digest, RepositoryName};
use storage::blobs::OpenBlob;
use storage::error::InternalError;
use storage::meta::BlobRow;
use storage::store::ObjectProgress;
use transfer::{DownloadReader, FetchError};

use crate::Content;
use crate::errors::PullRefusal;

/// A blob from the bucket is read as it arrives if it is longer than this. A shorter one is verified first.
const STREAMED_ABOVE: u64 = 512 << 10;

/// A failure to read or delete a blob.
#[derive(Debug, thiserror::Error)]
pub enum BlobError {
    /// The repository does not hold it.
    #[error("this repository holds no blob of that digest")]
    Unknown,
    /// Its bytes were found damaged, and no other site has replaced them.
    #[error("the bytes of this blob were found damaged and set aside: push it again")]
    Damaged,
    /// A live manifest needs it.
    #[error("the manifest {by} needs this blob: delete that first")]
    Pinned {
        /// One such manifest.
        by: Digest,
    },
    /// A gate or a denial blocks every image that references it.
    #[error(transparent)]
    Refused(#[from] Box<PullRefusal>),
    /// Fetching it from another site failed.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The fetch failed while a site that may have it is known to be offline, so a quick retry will not help.
    #[error(transparent)]
    SiteOffline(FetchError),
    /// Fetching it from an upstream registry failed.
    #[error(transparent)]
    Upstream(#[from] CacheError),
    /// An internal error.
    #[error(transparent)]
    Internal(#[from] InternalError),
}

storage::wraps_internal!(BlobError);

impl BlobError {
    /// Whether the blob should exist but can't be served now.
    pub const fn is_unavailable(&self) -> bool {
        matches!(
            self,
            Self::Damaged
                | Self::SiteOffline(_)
                | Self::Fetch(_)
                | Self::Upstream(CacheError::Broken(_) | CacheError::Upstream(_))
        )
    }
}

/// A blob, checked to be part of the repository.
#[derive(Clone, Debug)]
pub struct Blob {
    /// Its digest.
    pub digest: Digest,
    /// Its length.
    pub size: u64,
}

/// A blob opened for reading.
#[derive(Clone, Debug)]
pub enum ReadableBlob {
    /// Stored locally.
    Local(OpenBlob),
    /// Stored locally in a proxy cache.
    Cached(OpenBlob),
    /// Being downloaded, and readable as it arrives.
    Downloading(DownloadReader),
}

impl Content {
    /// Finds a blob here, in the records of other sites, or at the upstream.
    pub async fn blob_by_name(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<Blob, BlobError> {
        self.check_patterns(permit.repository(), digest)?;
        let why = match self.blob_here(permit.repository(), digest) {
            Err(why @ (BlobError::Unknown | BlobError::Damaged)) => why,
            found => return found,
        };
        if let Some(blob) = self.cached_size(permit.repository(), digest) {
            return Ok(blob);
        }
        let wanted = self.transfers.wanted(permit.repository(), digest).await?;
        let mut size = wanted.and_then(|wanted| wanted.size);
        if size.is_none()
            && let Some(proxied) = self.proxied_for(permit)
        {
            size = self.cache.size_there(&proxied, digest).await?;
        }
        Ok(Blob { digest: *digest, size: size.ok_or(why)? })
    }

    /// Refuses a cached blob of a repository that its project's patterns exclude.
    pub fn check_patterns(&self, repository: &RepositoryName, digest: &Digest) -> Result<(), BlobError> {
        if let Some(proxied) = self.cache.proxied(repository) {
            self.check_included(&proxied, digest)?;
        }
        Ok(())
    }

    fn blob_here(&self, repository: &RepositoryName, digest: &Digest) -> Result<Blob, BlobError> {
        let row = self.store.meta().blob(repository, digest)?;
        Self::usable(digest, row)
    }

    /// Opens a blob without checking gates. `proxied`: the upstream repository that the permit's repository proxies.
    pub async fn read_blob_in(
        &self,
        permit: &Permit<PullRight>,
        proxied: Option<ProxiedRepository>,
        digest: &Digest,
    ) -> Result<ReadableBlob, BlobError> {
        let found = self.read_blob_by_name(permit, proxied, digest).await?;
        self.if_permitted(permit, found)?.ok_or(BlobError::Unknown)
    }

    async fn read_blob_by_name(
        &self,
        permit: &Permit<PullRight>,
        proxied: Option<ProxiedRepository>,
        digest: &Digest,
    ) -> Result<ReadableBlob, BlobError> {
        if let Some(proxied) = proxied {
            return Box::pin(self.cached_blob(&proxied, digest)).await;
        }
        let why = match self.read_stored(permit.repository(), digest).await {
            Ok(found) => return Ok(found),
            Err(why @ (BlobError::Unknown | BlobError::Damaged)) => why,
            Err(error) => return Err(error),
        };
        let Some(wanted) = Box::pin(self.transfers.wanted(permit.repository(), digest)).await? else { return Err(why) };
        match Box::pin(self.transfers.from_sites(wanted)).await {
            Err(FetchError::Absent | FetchError::Unreachable(_)) if matches!(why, BlobError::Damaged) => Err(why),
            Err(why @ FetchError::Unreachable(_))
                if Box::pin(self.transfers.misses_a_site(permit.repository())).await =>
            {
                Err(BlobError::SiteOffline(why))
            }
            coming => Ok(ReadableBlob::Downloading(coming?)),
        }
    }

    /// Returns a signed URL of a blob in the bucket, without checking gates; `None` if the node has to serve it.
    pub async fn blob_url(&self, permit: &Permit<PullRight>, digest: &Digest) -> Result<Option<String>, BlobError> {
        // A proxy cache applies its patterns and counts its hits as it serves.
        if self.cache.proxied(permit.repository()).is_some() || self.blob_here(permit.repository(), digest).is_err() {
            return Ok(None);
        }
        let url = self.store.signed_url(digest).await?;
        Ok(self.if_permitted(permit, url)?.flatten())
    }

    /// Opens a blob that this site stores, once all of it is on the disk.
    pub async fn open_blob_of(&self, repository: &RepositoryName, digest: &Digest) -> Result<OpenBlob, BlobError> {
        match self.read_stored(repository, digest).await? {
            ReadableBlob::Local(open) | ReadableBlob::Cached(open) => Ok(open),
            ReadableBlob::Downloading(download) => Ok(Box::pin(download.whole()).await?),
        }
    }

    /// Opens a blob on this disk or in the bucket. One that neither has whole is marked as damaged.
    pub(super) async fn read_stored(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<ReadableBlob, BlobError> {
        // Retry once if it was collected or pushed again between the two reads.
        for _ in 0..2 {
            let blob = self.blob_here(repository, digest)?;
            let found = self.store.open(digest)?;
            match found {
                Some(open) if open.size == blob.size => return Ok(ReadableBlob::Local(open)),
                Some(_) | None => {}
            }
            if let Some(found) = Box::pin(self.read_object(repository, &blob)).await? {
                return Ok(found);
            }
            if self.quarantine_blob(digest).await? {
                let found = found.map(|open| open.size);
                tracing::error!(%digest, recorded = blob.size, ?found, "a blob's file does not match its metadata");
                return Err(BlobError::Damaged);
            }
        }
        Err(BlobError::Unknown)
    }

    /// Reads a blob from the bucket; `None` if it has no object.
    async fn read_object(&self, repository: &RepositoryName, blob: &Blob) -> Result<Option<ReadableBlob>, BlobError> {
        let Some(mut download) = self.store.download(&blob.digest)? else {
            return Ok(None);
        };
        let is_streamed = blob.size > STREAMED_ABOVE;
        let is_enough: fn(&ObjectProgress) -> bool = if is_streamed {
            |progress| !matches!(progress, ObjectProgress::Waiting)
        } else {
            |progress| matches!(progress, ObjectProgress::Verified(_))
        };
        let Some(open) = download.wait(is_enough).await? else {
            // It may have been collected meanwhile.
            return self.blob_here(repository, &blob.digest).and(Err(BlobError::Damaged));
        };
        Ok(Some(if is_streamed {
            ReadableBlob::Downloading(self.transfers.follow_object(
                repository.clone(),
                (blob.digest, blob.size),
                download,
            ))
        } else {
            ReadableBlob::Local(open)
        }))
    }

    /// Marks the blob as damaged, so that HEAD agrees with GET and the next push uploads it again. Completes even if
    /// the reader disconnects. A read-only store can't record it, but the result is the same.
    #[base::boxed]
    async fn quarantine_blob(&self, digest: &Digest) -> Result<bool, BlobError> {
        let (store, digest) = (std::sync::Arc::clone(&self.store), *digest);
        if store.health().read_only().is_some() || store.meta().is_follower() {
            return Ok(true);
        }
        let work = async move { store.take_out_if_not_whole(&digest).await };
        Ok(self.scope.run("take out blob", work).await??)
    }

    /// Converts the row of a blob, refusing an absent or damaged one.
    pub fn usable(digest: &Digest, row: Option<BlobRow>) -> Result<Blob, BlobError> {
        let row = row.ok_or(BlobError::Unknown)?;
        if row.quarantined.is_some() {
            return Err(BlobError::Damaged);
        }
        Ok(Blob { digest: *digest, size: row.size })
    }
}
