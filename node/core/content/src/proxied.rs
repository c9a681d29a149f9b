//! Client reads, served from pushed content or, in a proxy project, from its upstreams.

use crate::registry::pull::MirrorProject;
use crate::registry::pull::WhyPull;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use protocol::{Digest, MediaType, ProjectName, Reference, RepositoryName, Tag};

use super::blobs::{Blob, BlobError, ReadableBlob};
use super::manifests::ManifestError;
use super::metadata::IN_PATH;
use super::mirror::{MirrorError, Piece, Plan, Prefetched, ProxiedRepository, Served};
use super::outage::{TagAnswer, TagRequest};
use super::{InternalFault, Listing, Page, Referrer, Registry, ShelfError, TagError};
use crate::directory::{ProjectEntry, ProxySettings};
use crate::fetch::FetchError;
use crate::jobs::JobHandle;
use crate::policy::{Permit, ProjectPermit, PullRight};
use crate::proxy::RegistryVendor;
use ground::workers::aside::wait_aside;
use ground::workers::breathe;







impl Registry {
    

    

    

    /// Reads a manifest without applying gates. `place`: the upstream repository that the permit's repository proxies.
    pub(super) async fn read_manifest_in(
        &self,
        permit: &Permit<PullRight>,
        place: Option<ProxiedRepository>,
        reference: &Reference,
        head: bool,
    ) -> Result<Served, ManifestError> {
        let Some(place) = place else {
            return Ok(self.manifest(permit, reference).await?.into());
        };
        // Content pushed before the project became a proxy takes precedence.
        for name in place.repositories() {
            if let Some(own) = self.pushed_manifest(name, reference).await? {
                return self.if_permitted(permit, own.into()).await?.ok_or(ManifestError::Unknown);
            }
        }
        let asked = wait_aside(Box::pin(self.mirror.manifest(&place, reference, head)));
        Ok(Box::pin(asked).await.map_err(|full| FetchError::Unreachable(full.to_string()))??)
    }

    /// Refuses a blob of a repository that the project's patterns exclude, unless a manifest that was pushed here needs it.
    pub(super) async fn check_taken(&self, place: &ProxiedRepository, digest: &Digest) -> Result<(), BlobError> {
        let Err(excluded) = place.taken() else { return Ok(()) };
        for name in place.repositories() {
            if self.store.meta().pinned_by(name, digest).await.map_err(InternalFault::from)?.is_some() {
                return Ok(());
            }
        }
        Err(excluded.into())
    }

    pub(super) async fn mirrored_blob(
        &self,
        place: &ProxiedRepository,
        digest: &Digest,
    ) -> Result<ReadableBlob, BlobError> {
        self.check_taken(place, digest).await?;
        for name in place.repositories() {
            match self.open_blob_of(name, digest).await {
                Ok(open) => {
                    self.mirror.hit(place, digest, open.size);
                    return Ok(ReadableBlob::Cached(open));
                }
                Err(BlobError::Unknown | BlobError::Damaged) => {}
                Err(error) => return Err(error),
            }
        }
        // Content pushed at another site before the project became a proxy.
        for name in place.repositories() {
            if let Some(wanted) = self.fetch.wanted(name, digest).await?
                && let Ok(coming) = Box::pin(self.fetch.from_sites(wanted)).await
            {
                return Ok(ReadableBlob::Coming(coming));
            }
        }
        match self.mirror.blob(place, digest).await {
            Ok(Piece::Linked) => Ok(ReadableBlob::Cached(self.open_blob_of(&place.repository, digest).await?)),
            Ok(Piece::Coming(follower)) => Ok(ReadableBlob::Coming(follower)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn mirrored_size(&self, repository: &RepositoryName, digest: &Digest) -> Option<Blob> {
        let place = self.mirror.place(repository).filter(|place| place.taken().is_ok())?;
        Some(Blob { digest: *digest, size: self.mirror.size(&place, digest)? })
    }

    /// Lists the tags of a proxied repository; `None` if it is not proxied.
    pub(super) async fn mirrored_tags(
        &self,
        permit: &Permit<PullRight>,
        page: &Page,
    ) -> Option<Result<Listing<Tag>, TagError>> {
        let place = self.proxied_for(permit)?;
        Some(match self.mirror.tags(&place, page).await {
            Ok(listing) => listing.ok_or(TagError::UnknownRepository),
            Err(error) => Err(error.into()),
        })
    }

    /// Lists the referrers of an upstream manifest; `None` if the repository is not proxied.
    pub(super) async fn mirrored_referrers(
        &self,
        permit: &Permit<PullRight>,
        subject: &Digest,
        artifact_type: Option<&MediaType>,
        page: &Page,
    ) -> Option<Result<Listing<Referrer>, MirrorError>> {
        let place = self.proxied_for(permit)?;
        let all = match self.mirror.referrers(&place, subject).await {
            Ok(all) => all,
            Err(MirrorError::Absent(_) | MirrorError::NotTaken(_) | MirrorError::Pinned) => Vec::new(),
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

