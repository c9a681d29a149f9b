//! Referrers: manifests that have another manifest as their subject.

use std::collections::BTreeSet;

use auth::policy::{Permit, PullRight};
use base::workers::slot_pools::without_slot;
use content::{ManifestError, manifests_unavailable};
use protocol::{Digest, MediaType, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::{Listing, Page, Referrer};
use transfer::FetchError;

use crate::Registry;

/// Most referrers that are fetched from other sites to filter them by artifact type.
const MAX_FILTERED: usize = 10_000;

/// Most referrers that are fetched one by one before their page is refused.
const MAX_RETRIED: usize = 16;

/// A page of referrers.
#[derive(Clone, Debug)]
pub struct Referrers {
    /// The entries.
    pub listing: Listing<Referrer>,
    /// Whether the artifact type filter was applied.
    pub filtered: bool,
}

impl Registry {
    /// Whether the referrers of a repository must be fetched from an upstream.
    #[must_use]
    pub fn asks_for_referrers(&self, repository: &RepositoryName) -> bool {
        self.cache.proxied(repository).is_some()
    }

    /// Whether a manifest has any pushed referrer. Most have none.
    pub fn is_spoken_about(&self, permit: &Permit<PullRight>, subject: &Digest) -> Result<bool, InternalError> {
        let first = Page { after: None, limit: 1 };
        Ok(!self.store.meta().referring(permit.repository(), subject, first)?.items.is_empty())
    }

    /// A page of the manifests whose subject is `subject`, which need not be here. Empty when there are none.
    ///
    /// # Errors
    /// [`ManifestError`] if an upstream or a site is unreachable.
    #[base::boxed]
    pub async fn referrers(
        &self,
        permit: &Permit<PullRight>,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        after: Option<String>,
        limit: Option<usize>,
    ) -> Result<Referrers, ManifestError> {
        let page = self.page(after, limit);
        let repository = permit.repository();
        let listing = match self.content.cached_referrers(permit, subject, artifact_type, &page).await {
            Some(listing) => listing?,
            None => self.pushed_referrers(repository, subject, artifact_type, page).await?,
        };
        let listing = self.content.if_permitted(permit, listing)?.ok_or(ManifestError::Unknown)?;
        Ok(Referrers { listing, filtered: artifact_type.is_some() })
    }

    /// A referrer that can't be fetched is listed by its record, without artifact type and annotations. A page with no other
    /// entry is refused while a site may have it: a client would conclude that the image has no signature.
    async fn pushed_referrers(
        &self,
        repository: &RepositoryName,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: Page,
    ) -> Result<Listing<Referrer>, ManifestError> {
        // Without their manifests the list would lack types, and a client would conclude that there is no signature.
        self.projects.check_region(repository)?;
        let (meta, mut remote) = (self.store.meta(), BTreeSet::new());
        if meta.remote_count()? > 0 {
            let limit = if artifact_type.is_some() { MAX_FILTERED } else { page.limit };
            let digests = meta.referring(repository, subject, Page { after: page.after.clone(), limit })?.items;
            self.content.fetch_for_page(repository, &digests).await?;
            for digest in digests {
                let absent = meta.absent_manifest(repository, &Reference::Digest(digest));
                remote.extend(absent?);
            }
        }
        let again = Page { after: page.after.clone(), limit: page.limit };
        let listing = meta.referrers(repository, subject, artifact_type, page)?;
        if remote.is_empty() || listing.items.iter().any(|entry| !remote.contains(&entry.digest)) {
            return Ok(listing);
        }
        // As for a pull: do not wait after an earlier failure, and treat "no site has it" as a result.
        let (mut lost, is_partial) = (BTreeSet::new(), remote.len() > MAX_RETRIED);
        for digest in remote.into_iter().take(MAX_RETRIED) {
            match without_slot(Box::pin(self.transfers.manifest(repository, &digest))).await {
                Ok(Ok(true)) => {}
                Ok(Ok(false) | Err(FetchError::Absent)) => lost.extend([digest]),
                Ok(Err(_)) | Err(_) => return Err(manifests_unavailable()),
            }
        }
        if is_partial {
            return Err(manifests_unavailable());
        }
        let mut listing = meta.referrers(repository, subject, artifact_type, again)?;
        // The next page begins after the last entry of this one.
        if !listing.more {
            listing.items.retain(|entry| !lost.contains(&entry.digest));
        }
        Ok(listing)
    }
}
