//! Finds the manifests attached to an image, and fetches them with their envelopes. State: the latest listings from
//! upstreams.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cache::{CacheError, CachedManifest, ProxiedRepository};
use content::{BlobError, ManifestError, ReadableBlob, is_signature_type};
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName};
use storage::error::InternalError;
use storage::meta::Page;

use crate::Gates;
use crate::facts::GuardedRepository;
use crate::memo::Memo;
use crate::signatures::{CheckedManifest, envelopes_to_read};

/// The most referrers of one image that are examined, and the most envelopes in them.
const MAX_REFERRERS: usize = 1000;
const MAX_ENVELOPES: usize = 256;

/// The memory limit for the checks of one image. Referrers beyond it are ignored.
const MAX_WEIGHT: usize = 4 << 20;

/// The most referrers of one image that are fetched from an upstream.
const MAX_FROM_UPSTREAM: usize = 32;

/// The minimum interval between upstream queries about an image that a gate objects to.
const UPSTREAM_PAUSE: Duration = Duration::from_secs(60);

/// By project, repository and image: the manifests that upstreams attach, and the time of the query.
pub(super) type UpstreamEvidence = Memo<(ScopeId, RepositoryName, Digest), (Arc<[Digest]>, Duration), { 4 << 20 }>;

/// A manifest attached to an image.
#[derive(Clone, Debug)]
pub(super) struct Attachment {
    pub(super) manifest: Digest,
    pub(super) subject: Digest,
    /// `None` while it is not at this site.
    pub(super) checked: Option<Arc<CheckedManifest>>,
}

impl Gates {
    fn attachment_digests(&self, at: &GuardedRepository, subject: &Digest) -> Result<Vec<Digest>, InternalError> {
        let mut found = self.content.attached_digests(&at.repository, subject)?;
        let page = Page { after: None, limit: MAX_REFERRERS };
        found.extend(self.store.meta().referring(&at.repository, subject, page)?.items);
        let upstream = self.state.upstream.get(&(at.rules.scope, at.repository.clone(), *subject));
        found.extend(upstream.iter().flat_map(|(listed, _)| listed.iter()));
        Ok(found)
    }

    /// The signatures and attestations of a manifest, checked. Nothing is fetched.
    pub(super) async fn attachments(
        &self,
        at: &GuardedRepository,
        subject: &Digest,
    ) -> Result<Vec<Attachment>, ManifestError> {
        let (mut found, mut envelopes, mut weight) = (Vec::new(), 0, 0);
        for manifest in self.attachment_digests(at, subject)? {
            base::workers::yield_now().await;
            let checked = self.checked_manifest(at, &manifest, subject).await?;
            let count = checked.as_ref().map_or(1, |checked| checked.envelopes.len());
            weight += checked.as_ref().map_or(0, |checked| checked.weight);
            if count > 0 {
                found.push(Attachment { manifest, subject: *subject, checked });
            }
            envelopes += count;
            if envelopes >= MAX_ENVELOPES || weight >= MAX_WEIGHT {
                break;
            }
        }
        Ok(found)
    }

    /// Fetches attachments that are at other sites, if this site has a link. Each step waits a few seconds at most.
    pub(super) async fn fetch_from_sites(
        &self,
        at: &GuardedRepository,
        attachments: &[Attachment],
    ) -> Result<(), ManifestError> {
        let missing = attachments.iter().filter(|attachment| attachment.checked.is_none());
        let missing: Vec<_> = missing.map(|attachment| attachment.manifest).collect();
        self.content.fetch_for_page(&at.repository, &missing).await?;
        for digest in &missing {
            for (envelope, size) in self.needed_envelopes(at, digest).await?.unwrap_or_default().iter() {
                base::workers::yield_now().await;
                self.transfers.try_small_blob(&at.repository, envelope, *size).await;
            }
        }
        Ok(())
    }

    /// Fetches the attachments of a cached image, unless that was tried recently. While the upstream is unreachable,
    /// its last responses come from the cache.
    pub(super) async fn fetch_from_upstream(
        &self,
        at: &GuardedRepository,
        proxied: &ProxiedRepository,
        subject: &Digest,
    ) {
        let (key, now) = ((at.rules.scope, at.repository.clone(), *subject), self.clock.monotonic());
        let known = self.state.upstream.get(&key);
        if known.as_ref().is_some_and(|(_, asked)| now.saturating_sub(*asked) < UPSTREAM_PAUSE) {
            return;
        }
        let (mut listed, mut is_whole) = (Vec::new(), true);
        let mut references: Vec<_> = [".sig", ".att"]
            .into_iter()
            .filter_map(|suffix| format!("{}{suffix}", subject.to_string().replace(':', "-")).parse().ok())
            .map(Reference::Tag)
            .collect();
        match self.cache.referrers(proxied, subject).await {
            Ok(mut referrers) => {
                // Signatures first: SBOMs and reports may be many.
                referrers.sort_by_key(|it| !it.artifact_type.as_ref().is_some_and(is_signature_type));
                references.extend(referrers.iter().take(MAX_FROM_UPSTREAM).map(|it| Reference::Digest(it.digest)));
            }
            Err(_) => is_whole = false,
        }
        for reference in &references {
            match self.cache_attachment(at, proxied, reference).await {
                Ok(digest) => listed.extend(digest),
                Err(BlobError::Upstream(CacheError::Absent(_))) => {}
                Err(why) => {
                    tracing::debug!(repository = %at.repository, %reference, %why, "a signature could not be fetched");
                    is_whole = false;
                }
            }
        }
        if !is_whole {
            listed.extend(known.iter().flat_map(|(earlier, _)| earlier.iter()));
        }
        listed.sort_unstable();
        listed.dedup();
        listed.truncate(2 * MAX_FROM_UPSTREAM);
        let weight = 512 + size_of_val(&*listed);
        self.state.upstream.put(key, (listed.into(), now), weight);
        self.state.generation.fetch_add(1, Ordering::SeqCst);
    }

    async fn cache_attachment(
        &self,
        at: &GuardedRepository,
        proxied: &ProxiedRepository,
        reference: &Reference,
    ) -> Result<Option<Digest>, BlobError> {
        let CachedManifest::Here(stored) = self.cache.manifest(proxied, reference, false).await?.found else {
            return Ok(None);
        };
        let Ok(Some(manifest)) = self.manifest_here(&at.repository, &stored.digest).await else { return Ok(None) };
        for layer in envelopes_to_read(&manifest, &at.rules) {
            if let ReadableBlob::Downloading(download) = self.content.cached_blob(proxied, &layer.digest).await? {
                download.whole().await?;
            }
        }
        Ok(Some(stored.digest))
    }
}
