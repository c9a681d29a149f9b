//! Reads of a proxy project: its blobs, tags and referrers, from the cache or its upstreams.

use auth::policy::{Permit, PullRight};
use cache::{CacheError, CachedBlob, ProxiedRepository};
use protocol::{Digest, MediaType, RepositoryName, Tag};
use storage::meta::{Listing, Page, Referrer};

use crate::Content;
use crate::blobs::{Blob, BlobError, ReadableBlob};
use crate::errors::TagError;

impl Content {
    /// Returns the permit's repository if it is in a proxy project. Upstream requests are charged to the holder's
    /// tenant.
    pub fn proxied_for(&self, permit: &Permit<PullRight>) -> Option<ProxiedRepository> {
        let mut proxied = self.cache.proxied(permit.repository())?;
        proxied.tenant = self.projects.tenant_of(permit.holder(), permit.actor().via.address);
        Some(proxied)
    }

    /// Refuses a blob of a repository that the project's patterns exclude, unless a manifest that was pushed here needs it.
    pub(super) fn check_included(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<(), BlobError> {
        let Err(excluded) = proxied.check_included() else { return Ok(()) };
        for name in proxied.repositories() {
            if self.store.meta().pinned_by(name, digest)?.is_some() {
                return Ok(());
            }
        }
        Err(excluded.into())
    }

    /// Opens a blob of a proxy project: from this disk, from another site, or from the upstream.
    pub async fn cached_blob(&self, proxied: &ProxiedRepository, digest: &Digest) -> Result<ReadableBlob, BlobError> {
        self.check_included(proxied, digest)?;
        for name in proxied.repositories() {
            match self.read_stored(name, digest).await {
                Ok(ReadableBlob::Downloading(from_bucket)) => {
                    self.cache.hit(proxied, digest, from_bucket.size());
                    return Ok(ReadableBlob::Downloading(from_bucket));
                }
                Ok(ReadableBlob::Local(open) | ReadableBlob::Cached(open)) => {
                    self.cache.hit(proxied, digest, open.size);
                    return Ok(ReadableBlob::Cached(open));
                }
                Err(BlobError::Unknown | BlobError::Damaged) => {}
                Err(error) => return Err(error),
            }
        }
        // Content pushed at another site before the project became a proxy.
        for name in proxied.repositories() {
            if let Some(wanted) = self.transfers.wanted(name, digest).await?
                && let Ok(coming) = Box::pin(self.transfers.from_sites(wanted)).await
            {
                return Ok(ReadableBlob::Downloading(coming));
            }
        }
        match self.cache.blob(proxied, digest).await {
            Ok(CachedBlob::Linked) => Ok(ReadableBlob::Cached(self.open_blob_of(&proxied.repository, digest).await?)),
            Ok(CachedBlob::Downloading(follower)) => Ok(ReadableBlob::Downloading(follower)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn cached_size(&self, repository: &RepositoryName, digest: &Digest) -> Option<Blob> {
        let proxied = self.cache.proxied(repository).filter(|proxied| proxied.check_included().is_ok())?;
        Some(Blob { digest: *digest, size: self.cache.size(&proxied, digest)? })
    }

    /// Lists the tags of a proxied repository; `None` if it is not proxied.
    pub async fn cached_tags(&self, permit: &Permit<PullRight>, page: &Page) -> Option<Result<Listing<Tag>, TagError>> {
        let proxied = self.proxied_for(permit)?;
        Some(match self.cache.tags(&proxied, page).await {
            Ok(listing) => listing.ok_or(TagError::UnknownRepository),
            Err(error) => Err(error.into()),
        })
    }

    /// Lists the referrers of an upstream manifest; `None` if the repository is not proxied.
    pub async fn cached_referrers(
        &self,
        permit: &Permit<PullRight>,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: &Page,
    ) -> Option<Result<Listing<Referrer>, CacheError>> {
        let proxied = self.proxied_for(permit)?;
        let all = match self.cache.referrers(&proxied, subject).await {
            Ok(all) => all,
            Err(CacheError::Absent(_) | CacheError::NotTaken(_) | CacheError::Pinned) => Vec::new(),
            // A client would trust an empty list, and mistake an unreachable signature for a missing one.
            Err(error) => return Some(Err(error)),
        };
        let mut named: Vec<(String, Referrer)> = all.into_iter().map(|one| (one.digest.to_string(), one)).collect();
        named.retain(|(name, one)| {
            page.after.as_ref().is_none_or(|after| name > after)
                && artifact_type.is_none_or(|wanted| one.artifact_type.as_ref() == Some(wanted))
        });
        named.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let more = named.len() > page.limit;
        named.truncate(page.limit);
        Some(Ok(Listing { items: named.into_iter().map(|(_, one)| one).collect(), more }))
    }
}
