//! Manifests of upstreams: served from the cache, or else fetched once for all concurrent clients.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use api_types::inspect::{OriginKind, TransferKind};
use bytes::Bytes;
use client::{Described, ManifestAnswer, UpstreamClient, UpstreamError, VerifiedManifest};
use protocol::manifest::{MAX_BYTES, ManifestKind};
use protocol::transfer::TransferClass;
use protocol::{Digest, Manifest, MediaType, Reference, RepositoryName, Tag};
use storage::meta::StoredManifest;
use storage::store::StoreError;
use transfer::{SourceGround, SourceReply, TrafficLink, TransferSubject, TransferTrail};

use crate::audience::Obtained;
use crate::index::{Crowded, Whose};
use crate::verified::Read;
use crate::{CacheError, Inner, ProxiedRepository, ProxyCache};

/// A cached manifest of this size is parsed off the threads that serve pulls, and only a few at a time.
const LARGE: u64 = 256 << 10;

/// The result of a manifest request to the upstreams.
#[derive(Clone, Debug)]
pub(super) struct Brought {
    pub(super) digest: Digest,
    /// `None`: the manifest is unchanged.
    pub(super) manifest: Option<StoredManifest>,
    /// Whether it is another site's last answer, which no upstream has confirmed.
    pub(super) is_stale: bool,
}

/// The purpose of a `HEAD` request to the upstreams.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Intent {
    /// A client has sent one.
    Head,
    /// It stands in for a download, so a pull limit that is used up counts.
    Rehearsal,
}

/// A manifest that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CachedManifest {
    /// The whole manifest.
    Here(StoredManifest),
    /// The upstream's description of it, for a `HEAD` request.
    Described {
        /// Its digest.
        digest: Digest,
        /// Its media type.
        media_type: MediaType,
        /// Its length in bytes.
        size: u64,
    },
}

/// A manifest response for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// The manifest.
    pub found: CachedManifest,
    /// A warning for the client.
    pub warning: Option<String>,
    /// A gate's objection that did not block the manifest.
    pub objection: Option<String>,
}

impl Served {
    /// The digest of the manifest.
    #[must_use]
    pub const fn digest(&self) -> Digest {
        match &self.found {
            CachedManifest::Here(StoredManifest { digest, .. }) | CachedManifest::Described { digest, .. } => *digest,
        }
    }

    /// Whether it is an index.
    pub fn is_index(&self) -> bool {
        let (CachedManifest::Here(StoredManifest { media_type, .. }) | CachedManifest::Described { media_type, .. }) =
            &self.found;
        crate::platforms::is_index(media_type.as_str())
    }
}

impl From<StoredManifest> for Served {
    fn from(manifest: StoredManifest) -> Self {
        Self { found: CachedManifest::Here(manifest), warning: None, objection: None }
    }
}

/// Parses a manifest without a known media type. OCI manifests need not declare theirs.
pub fn read(bytes: &[u8]) -> Option<Manifest> {
    let kinds = [None, Some(ManifestKind::Image.media_type()), Some(ManifestKind::Index.media_type())];
    kinds.iter().find_map(|kind| Manifest::parse(bytes, kind.as_ref()).ok())
}

/// Returns the digests and sizes of a manifest's parts.
pub(super) fn parts(manifest: &Manifest) -> Vec<(Digest, u64)> {
    manifest.blobs().chain(manifest.children()).map(|part| (part.digest, part.size)).collect()
}

impl ProxyCache {
    /// Resolves a reference to a manifest. `head`: only its description is needed.
    pub async fn manifest(
        &self,
        proxied: &ProxiedRepository,
        reference: &Reference,
        head: bool,
    ) -> Result<Served, CacheError> {
        proxied.check_included()?;
        let digest = match reference {
            Reference::Tag(tag) => return self.by_tag(proxied, tag, head).await,
            Reference::Digest(digest) => digest,
        };
        if let Some(here) = self.0.local(proxied, digest).await? {
            self.0.numbers.uses.hit(proxied, 0);
            return Ok(here.into());
        }
        self.0.check_prefetched(proxied, digest)?;
        if head {
            return self.0.described(proxied, reference).await;
        }
        let fetched = self.0.fetch(proxied, reference, None).await?;
        Ok(self.0.bindings(proxied, fetched, None).await?.into())
    }
}

impl Inner {
    /// Reads a cached manifest and records the use. If the index lacks it and has no space, it is rejected, because
    /// gates would not know its parts.
    pub(super) async fn local(
        &self,
        proxied: &ProxiedRepository,
        digest: &Digest,
    ) -> Result<Option<StoredManifest>, CacheError> {
        for repository in proxied.repositories() {
            if let Some(read) = self.read(repository, digest).await? {
                if !proxied.is_uncounted {
                    self.wanted((proxied.scope, repository), &read)?;
                }
                return Ok(Some(read.manifest.clone()));
            }
        }
        Ok(None)
    }

    /// Parses a manifest. A large one waits for a slot.
    pub(super) async fn parse(&self, bytes: Bytes, media_type: MediaType) -> Option<Manifest> {
        let is_large = bytes.len() as u64 >= LARGE;
        let parse = move || Manifest::parse(&bytes, Some(&media_type)).ok();
        if !is_large {
            return parse();
        }
        let turn = Arc::clone(&self.parsing).acquire_owned().await.ok();
        self.parts.scope.run_blocking("parse a large manifest", move || (parse(), turn)).await.ok()?.0
    }

    fn wanted(&self, whose: Whose<'_>, read: &Read) -> Result<(), Crowded> {
        let manifest = (read.manifest.digest, read.size());
        self.record(|index, now| {
            if index.manifest(whose, manifest, &read.parts, read.subject, now)? {
                self.unwritten.store(true, Ordering::Relaxed);
            }
            Ok(())
        })
    }

    /// Reads a cached manifest that was verified against its digest, now or recently.
    pub(super) async fn read(
        &self,
        repository: &RepositoryName,
        digest: &Digest,
    ) -> Result<Option<Arc<Read>>, CacheError> {
        let store = &self.parts.store;
        // Check the row even for a manifest in memory: it may have been removed from this repository, or found damaged.
        let row = store.meta().blob(repository, digest).map_err(StoreError::from)?;
        let is_large = row.as_ref().is_some_and(|row| row.size >= LARGE);
        if row.is_none_or(|row| row.quarantined.is_some() || row.size > MAX_BYTES as u64) {
            return Ok(None);
        }
        if let Some(known) = self.verified.get(digest) {
            return Ok(Some(known));
        }
        let turn = if is_large { Arc::clone(&self.parsing).acquire_owned().await.ok() } else { None };
        let Some(bytes) = store.read_whole(digest, MAX_BYTES as u64, &self.parts.scope).await? else { return Ok(None) };
        let parsed = if is_large {
            let bytes = bytes.clone();
            self.parts.scope.run_blocking("parse a large manifest", move || (read(&bytes), turn)).await?.0
        } else {
            read(&bytes)
        };
        let Some(parsed) = parsed else { return Ok(None) };
        let manifest = StoredManifest { digest: *digest, media_type: parsed.kind().media_type(), bytes };
        let read = Arc::new(Read::of(manifest, &parsed));
        self.verified.keep(Arc::clone(&read));
        Ok(Some(read))
    }

    /// Resolves a request's result for a caller that has `copy`. If the caller joined another's request, "unchanged"
    /// may refer to a manifest that it does not have.
    pub(super) async fn bindings(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        fetched: Brought,
        copy: Option<&StoredManifest>,
    ) -> Result<StoredManifest, CacheError> {
        let Brought { digest, manifest, .. } = fetched;
        if let Some(known) = manifest.or_else(|| copy.filter(|copy| copy.digest == digest).cloned()) {
            return Ok(known);
        }
        if let Some(here) = self.local(proxied, &digest).await? {
            return Ok(here);
        }
        // A request by digest never returns "unchanged".
        let fetched = self.fetch(proxied, &Reference::Digest(digest), None).await?;
        fetched.manifest.ok_or_else(|| CacheError::Absent(proxied.names()))
    }

    /// Requests a manifest from the upstreams, or joins a request in flight. `known` is the last digest, if it can be
    /// served.
    #[base::boxed]
    pub(super) async fn fetch(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        known: Option<Digest>,
    ) -> Result<Brought, CacheError> {
        let key = proxied.key(reference);
        if let Some(why) = self.known_absent(&key) {
            return Err(why);
        }
        let question = || {
            let (cache, proxied, reference) = (Arc::clone(self), proxied.clone(), reference.clone());
            async move {
                cache.numbers.uses.miss(&proxied);
                let sites = cache.manifest_from_sites(&proxied, &reference, known);
                let fetched = cache.route(&proxied, Box::pin(cache.question(&proxied, &reference, known)), sites).await;
                match &fetched {
                    Ok(Brought { digest, manifest: None, is_stale: false }) => {
                        cache.recheck_audience(&proxied, *digest).await;
                    }
                    Ok(_) => {}
                    Err(why) => cache.record_absent(&proxied, &reference, why),
                }
                fetched
            }
        };
        self.manifests.ask(&self.parts.scope, key, question).await?
    }

    /// Tries the upstreams in order until one has the manifest.
    async fn question(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        known: Option<Digest>,
    ) -> Result<Brought, CacheError> {
        let (trail, mut why) = (self.begin_transfer(proxied, reference), CacheError::Absent(proxied.names()));
        let (upstreams, remote) = proxied.upstreams_for(reference);
        for upstream in upstreams {
            trail.replied(&upstream.name, SourceReply::Pending);
            let said = match self.direct_client(upstream, proxied).await {
                Ok(client) => ask(&client, proxied, &remote, known).await,
                Err(error) => Err(error),
            };
            match said {
                Ok(Some(Said::Same(digest, size))) => {
                    trail.replied(&upstream.name, SourceReply::Unchanged);
                    trail.identify(digest, size);
                    if let Reference::Tag(tag) = reference {
                        self.checked(proxied, tag, digest, self.parts.clock.now());
                    }
                    self.name_for_runtimes(proxied, reference, upstream, digest).await;
                    return trail.ended(Ok(Brought { digest, manifest: None, is_stale: false }));
                }
                Ok(Some(Said::Here(here))) => {
                    trail.replied(&upstream.name, SourceReply::Sends);
                    trail.identify(here.digest, here.bytes.len() as u64);
                    trail.received_from(
                        &upstream.name,
                        TrafficLink::Upstream,
                        TransferClass::Pull,
                        here.bytes.len() as u64,
                    );
                    if let Err(error) = self.confirm_audience(proxied, &remote, here.digest, Obtained::Directly).await {
                        return trail.ended(Err(error));
                    }
                    let brought = self.keep(proxied, reference, here).await;
                    self.name_for_runtimes(proxied, reference, upstream, brought.digest).await;
                    return trail.ended(Ok(brought));
                }
                Ok(None) => trail.replied(&upstream.name, SourceReply::Lacks),
                Err(error) => {
                    trail.replied(&upstream.name, SourceReply::failed(&error));
                    tracing::info!(upstream = upstream.name, repository = %proxied.repository, %reference, %error,
                        "a manifest could not be fetched from an upstream");
                    why = worse(why, error);
                }
            }
        }
        trail.ended(Err(why))
    }

    /// Adds a manifest request to the recent downloads.
    fn begin_transfer(&self, proxied: &ProxiedRepository, reference: &Reference) -> TransferTrail {
        let trail = self.parts.fetch.begin_transfer(TransferSubject {
            project: Some(proxied.scope),
            repository: proxied.repository.clone(),
            kind: TransferKind::Manifest,
            from: OriginKind::Upstream,
            digest: if let Reference::Digest(digest) = reference { Some(*digest) } else { None },
            size: None,
            image: Some(reference.clone()),
        });
        for (rank, upstream) in proxied.upstreams.iter().enumerate() {
            trail.consider(&upstream.name, SourceGround::Upstream(rank), SourceReply::NotAsked);
        }
        trail
    }

    /// Returns a manifest's description from the first upstream that has it.
    pub(super) async fn described(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
    ) -> Result<Served, CacheError> {
        let key = proxied.key(reference);
        if let Some(why) = self.known_absent(&key) {
            return Err(why);
        }
        let sites = async {
            let fetched = self.manifest_from_sites(proxied, reference, None).await?;
            Some(async { self.served(proxied, fetched?).await }.await)
        };
        let outcome = self.route(proxied, self.head(proxied, reference), Box::pin(sites)).await;
        outcome.inspect_err(|why| self.record_absent(proxied, reference, why))
    }

    /// The response for a manifest of which this site had no copy.
    pub(super) async fn served(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        fetched: Brought,
    ) -> Result<Served, CacheError> {
        let warning = fetched.is_stale.then(|| self.stale_warning(proxied, "has not confirmed it"));
        Ok(Served { warning, ..self.bindings(proxied, fetched, None).await?.into() })
    }

    #[base::boxed]
    async fn head(self: &Arc<Self>, proxied: &ProxiedRepository, reference: &Reference) -> Result<Served, CacheError> {
        let said = self.describe(proxied, reference, Intent::Head).await?;
        let (_, remote) = proxied.upstreams_for(reference);
        self.confirm_audience(proxied, &remote, said.digest, Obtained::Directly).await?;
        // Docker and containerd continue by digest, and the next request for the tag should find what they pulled.
        if let Reference::Tag(tag) = reference {
            self.named(proxied, tag, said.digest).await;
        }
        let found = CachedManifest::Described { digest: said.digest, media_type: said.media_type, size: said.size };
        Ok(Served { found, warning: None, objection: None })
    }

    /// Asks the upstreams in order until one describes the manifest.
    pub(super) async fn describe(
        &self,
        proxied: &ProxiedRepository,
        reference: &Reference,
        intent: Intent,
    ) -> Result<Described, CacheError> {
        let (trail, mut why) = (self.begin_transfer(proxied, reference), CacheError::Absent(proxied.names()));
        let (upstreams, remote) = proxied.upstreams_for(reference);
        for upstream in upstreams {
            trail.replied(&upstream.name, SourceReply::Pending);
            let said = async {
                let client = self.direct_client(upstream, proxied).await?;
                let said = client.head(&proxied.remote, &remote).await?;
                if intent == Intent::Rehearsal {
                    client.check_pull_limit()?;
                }
                Ok::<_, UpstreamError>(said)
            };
            match said.await {
                Ok(Some(said)) => {
                    // Only a failure ends the pull here. The download that follows has an entry of its own.
                    trail.forget();
                    return Ok(said);
                }
                Ok(None) => trail.replied(&upstream.name, SourceReply::Lacks),
                Err(error) => {
                    trail.replied(&upstream.name, SourceReply::failed(&error));
                    why = worse(why, error);
                }
            }
        }
        if intent == Intent::Rehearsal {
            trail.forget();
            return Err(why);
        }
        trail.ended(Err(why))
    }

    /// Caches a manifest. If there is no space, it is still served.
    async fn keep(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        here: VerifiedManifest,
    ) -> Brought {
        let VerifiedManifest { bytes, digest, media_type, .. } = here;
        self.cache(proxied, &digest, &bytes, &media_type).await;
        if let Reference::Tag(tag) = reference {
            self.named(proxied, tag, digest).await;
        }
        Brought { digest, manifest: Some(StoredManifest { digest, media_type, bytes }), is_stale: false }
    }

    pub(super) async fn cache(
        &self,
        proxied: &ProxiedRepository,
        digest: &Digest,
        bytes: &Bytes,
        media_type: &MediaType,
    ) {
        if let Err(error) = self.try_cache(proxied, digest, bytes, media_type).await {
            tracing::warn!(%digest, %error, "an upstream's manifest was served but can't be cached");
        }
    }

    /// Stores a manifest only if the index accepts it.
    #[base::boxed]
    pub(super) async fn try_cache(
        &self,
        proxied: &ProxiedRepository,
        digest: &Digest,
        bytes: &Bytes,
        media_type: &MediaType,
    ) -> Result<(), CacheError> {
        let manifest = StoredManifest { digest: *digest, media_type: media_type.clone(), bytes: bytes.clone() };
        let read = self.parse(bytes.clone(), media_type.clone()).await.map(|parsed| Read::of(manifest, &parsed));
        if read.as_ref().is_some_and(|read| !self.index().takes(proxied.whose(), digest, read.parts.len())) {
            return Err(Crowded.into());
        }
        let (store, whose) = (&self.parts.store, (&proxied.repository, proxied.scope));
        let is_kept = store.cache(whose, digest, bytes.clone(), self.act()).await?;
        let Some(read) = read.filter(|_| is_kept) else { return Ok(()) };
        // Concurrent requests may have taken the space.
        if let Err(crowded) = self.wanted(proxied.whose(), &read) {
            store.drop_cached(whose, digest).await?;
            return Err(crowded.into());
        }
        self.verified.keep(Arc::new(read));
        Ok(())
    }

    /// Records the digest that an upstream just reported for a tag.
    async fn named(self: &Arc<Self>, proxied: &ProxiedRepository, tag: &Tag, digest: Digest) {
        if self.set_tag(proxied, tag, digest, self.parts.clock.now()).await {
            self.observe(proxied, tag, digest).await;
        }
    }

    /// Records an upstream's answer for a plain tag also under the tags that mirror requests use.
    async fn name_for_runtimes(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        source: &model::UpstreamEntry,
        digest: Digest,
    ) {
        for tag in proxied.qualified_tags_of(reference, source) {
            self.named(proxied, &tag, digest).await;
        }
    }

    /// Points a tag at the digest that an upstream reported at a time. Returns whether that is news.
    pub(super) async fn set_tag(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        tag: &Tag,
        digest: Digest,
        at: protocol::Timestamp,
    ) -> bool {
        let before = self.last(proxied, tag).ok().flatten().map(|before| before.digest);
        let has_moved = self.record(|index, _| index.move_tag(proxied.whose(), tag, before, digest));
        self.checked(proxied, tag, digest, at);
        // The record replaces the earlier version, so only the index knows that after a crash.
        if has_moved {
            self.write().await;
        } else if before.is_none() {
            self.write_at.store(0, Ordering::Relaxed);
        }
        before != Some(digest)
    }
}

/// An upstream's response for a reference.
enum Said {
    /// It still names the known digest, which has this size.
    Same(Digest, u64),
    /// It names this manifest.
    Here(VerifiedManifest),
}

/// Queries an upstream, with one cheap request if the manifest is likely to be unchanged. `None` deletes a cached tag, so
/// it stands only for a 404 for the reference itself.
async fn ask(
    client: &UpstreamClient,
    proxied: &ProxiedRepository,
    reference: &Reference,
    known: Option<Digest>,
) -> Result<Option<Said>, UpstreamError> {
    let get = async |reference: &Reference| {
        Ok::<_, UpstreamError>(match client.manifest(&proxied.remote, reference, None).await? {
            ManifestAnswer::Here(here) => Some(Said::Here(here)),
            ManifestAnswer::Absent | ManifestAnswer::NotModified => None,
        })
    };
    let Some(known) = known else { return get(reference).await };
    let Some(said) = client.head(&proxied.remote, reference).await? else { return Ok(None) };
    if said.digest == known {
        return Ok(Some(Said::Same(known, said.size)));
    }
    // The digest comes first, since a tag may move between two requests. Some registries serve a manifest only by its tag.
    for reference in [&Reference::Digest(said.digest), reference] {
        if let Some(found) = get(reference).await? {
            return Ok(Some(found));
        }
    }
    Err(UpstreamError::Failing { host: proxied.names().into(), status: 404 })
}

/// Chooses between two errors, preferring a transient one: an unreachable upstream may have the manifest.
fn worse(known: CacheError, error: UpstreamError) -> CacheError {
    let was_passing = matches!(&known, CacheError::Upstream(before) if before.is_passing());
    if was_passing && !error.is_passing() { known } else { CacheError::Upstream(error) }
}
