//! Referrers: the manifests that speak about another.

use protocol::{Digest, MediaType, RepositoryName};

use super::{InternalFault, ManifestError, Registry};
use crate::policy::{Permit, PullRight};
use storage::meta::{Listing, Page, Referrer};

/// A page of referrers.
#[derive(Clone, Debug)]
pub struct Referrers {
    /// The entries.
    pub listing: Listing<Referrer>,
    /// Whether the artifact type asked for was applied.
    pub filtered: bool,
}

impl Registry {
    /// Whether another registry has to be asked what speaks about the manifests of a repository.
    #[must_use]
    pub fn asks_for_referrers(&self, repository: &RepositoryName) -> bool {
        self.mirror.place(repository).is_some()
    }

    /// Whether anything that was pushed here speaks about a manifest: of most nothing does.
    ///
    /// # Errors
    /// [`InternalFault`].
    pub async fn is_spoken_about(&self, permit: &Permit<PullRight>, subject: &Digest) -> Result<bool, InternalFault> {
        let first = Page { after: None, limit: 1 };
        Ok(!self.store.meta().referring(permit.repository(), subject, first).await?.items.is_empty())
    }

    /// A page of the manifests whose subject is `subject`, which need not be here. Empty when there are none.
    ///
    /// # Errors
    /// [`ManifestError`], when another registry can't be asked.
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
        let listing = match self.mirrored_referrers(repository, subject, artifact_type, &page).await {
            Some(listing) => listing?,
            None => {
                let own = self.store.meta().referrers(repository, subject, artifact_type, page).await;
                own.map_err(InternalFault::from)?
            }
        };
        Ok(Referrers { listing, filtered: artifact_type.is_some() })
    }
}
