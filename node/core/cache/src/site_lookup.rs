//! The protocol by which a site asks another for an upstream's manifests and lists. Blobs travel as those of pushed images.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::UpstreamError;
use protocol::identity::NodeKey;
use protocol::manifest::MAX_BYTES;
use protocol::record::ScopeId;
use protocol::{Digest, Reference, RepositoryName, Tag, Timestamp};
use serde::{Deserialize, Serialize};
use site::rpc::{CallError, Callers, Message, PeerProtocol, PeerProtocols, Route};
use storage::meta::{Page, StoredManifest};

use crate::audience::Obtained;
use crate::lists::index_of;
use crate::manifests::Brought;
use crate::route::MAX_ASKED;
use crate::{CacheError, CachedManifest, Inner, ProxiedRepository, ProxyCache};

const LOOKUP: PeerProtocol<Lookup, Reply> = PeerProtocol {
    head: "cache/1",
    callers: Callers::Members,
    request: Message::canonical(1024),
    reply: Message::canonical(MAX_BYTES + 1024),
    route: Route::Routine,
    timeout: Duration::from_secs(30),
};
/// The pause before a lookup is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The most tags in a reply.
const MAX_TAGS: usize = 10_000;

#[derive(Debug, Serialize, Deserialize)]
struct Lookup {
    scope: ScopeId,
    repository: RepositoryName,
    query: Query,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Query {
    /// With the digest that the caller has.
    Tag(Tag, Option<Digest>),
    Manifest(Digest),
    /// With whether the caller has some. It then gets only a current list.
    Referrers(Digest, bool),
    /// The tags after one, and their number.
    Tags(Option<Tag>, usize),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    /// The site has no answer, or gives the caller none.
    Unavailable,
    Absent,
    Denied,
    /// Without bytes if the caller has them. `at` is the time at which an upstream last confirmed the tag.
    Manifest {
        bytes: Vec<u8>,
        at: Timestamp,
        is_stale: bool,
    },
    /// As an index.
    Referrers(Vec<u8>),
    /// With whether more follow.
    Tags(Vec<Tag>, bool),
}

impl ProxyCache {
    /// Adds the protocol.
    pub fn register(&self, protocols: &mut PeerProtocols) {
        protocols.add(&LOOKUP, &self.0, async |cache, peer, lookup| Self(cache).serve(peer, lookup).await);
        self.register_audience(protocols);
    }

    /// The repository that another site asks about, if that site may have its content.
    pub(super) fn proxied_for_site(
        &self,
        peer: &NodeKey,
        scope: ScopeId,
        repository: &RepositoryName,
    ) -> Option<ProxiedRepository> {
        let proxied = self.proxied(repository).filter(|it| it.scope == scope && it.check_included().is_ok())?;
        let may_serve =
            !self.0.parts.model.is_behind_on(repository) && self.0.parts.fetch.may_serve(peer, &scope, repository);
        may_serve.then(|| proxied.for_site())
    }

    async fn serve(self, peer: NodeKey, Lookup { scope, repository, query }: Lookup) -> io::Result<Reply> {
        let Some(proxied) = self.proxied_for_site(&peer, scope, &repository) else { return Ok(Reply::Unavailable) };
        Ok(match self.answer(&proxied, query).await {
            Ok(reply) => reply,
            Err(CacheError::Absent(_)) => Reply::Absent,
            Err(CacheError::Upstream(UpstreamError::Denied { .. })) => Reply::Denied,
            Err(_) => Reply::Unavailable,
        })
    }

    /// A trusted site answers as it would a pull. Any other, and one that pays for its bytes, gives only what it has.
    async fn answer(&self, proxied: &ProxiedRepository, query: Query) -> Result<Reply, CacheError> {
        let inner = &self.0;
        let fetches = inner.fetches_for_others(proxied);
        let (reference, known) = match query {
            Query::Manifest(digest) if fetches || inner.local(proxied, &digest).await?.is_some() => {
                (Reference::Digest(digest), None)
            }
            Query::Tag(tag, known) if fetches => (Reference::Tag(tag), known),
            Query::Referrers(subject, has_some) if fetches => {
                return Ok(Reply::Referrers(index_of(&self.referrer_descriptors(proxied, &subject, !has_some).await?)));
            }
            Query::Tags(after, limit) if fetches => {
                let page = Page { after: after.map(|tag| tag.to_string()), limit: limit.clamp(1, MAX_TAGS) };
                return Ok(self.tags(proxied, &page).await?.map_or(Reply::Absent, |it| Reply::Tags(it.items, it.more)));
            }
            Query::Manifest(_) | Query::Tag(..) | Query::Referrers(..) | Query::Tags(..) => {
                return Ok(Reply::Unavailable);
            }
        };
        let is_confirmed = || matches!(inner.known_absent(&proxied.key(&reference)), Some(CacheError::Absent(_)));
        let served = match self.manifest(proxied, &reference, false).await {
            // A remembered absence may be older than the caller's copy.
            Err(CacheError::Absent(_)) if known.is_some() && !is_confirmed() => return Ok(Reply::Unavailable),
            served => served?,
        };
        let CachedManifest::Here(manifest) = served.found else { return Ok(Reply::Unavailable) };
        let last = if let Reference::Tag(tag) = &reference { inner.last(proxied, tag)? } else { None };
        Ok(Reply::Manifest {
            bytes: if known == Some(manifest.digest) { Vec::new() } else { manifest.bytes.to_vec() },
            at: last.filter(|last| last.digest == manifest.digest).map(|last| last.at).unwrap_or_default(),
            is_stale: served.warning.is_some(),
        })
    }
}

impl Inner {
    /// Whether this site asks the upstreams on behalf of other sites.
    pub(super) fn fetches_for_others(&self, proxied: &ProxiedRepository) -> bool {
        self.is_trusted(proxied, &self.parts.store.meta().author()) && !self.parts.fetch.is_metered_here()
    }

    async fn call(&self, site: NodeKey, proxied: &ProxiedRepository, query: Query) -> Result<Reply, CallError> {
        let lookup = Lookup { scope: proxied.scope, repository: proxied.repository.clone(), query };
        let reply = self.parts.fetch.site().call(&LOOKUP, site, &lookup).await;
        reply.inspect_err(|error| tracing::debug!(%site, %error, "a site has not answered a cache's lookup"))
    }

    /// The first current answer of a trusted site, or else the first stale one.
    #[base::boxed]
    pub(super) async fn ask_sites(
        &self,
        proxied: &ProxiedRepository,
        query: Query,
    ) -> Option<Result<Reply, CacheError>> {
        let (mut second_best, clock) = (None, &self.parts.clock);
        let (may_wait, deadline) =
            (!matches!(query, Query::Tag(_, Some(_)) | Query::Referrers(_, true)), clock.monotonic() + crate::PATIENCE);
        for site in self.fetchers(proxied).await {
            let mut reply = self.call(site, proxied, query.clone()).await;
            // A link may be replaced under a call, and a busy hub may turn a dial away.
            while matches!(reply, Err(CallError::Unreachable(_) | CallError::Broken(_)))
                && may_wait
                && clock.monotonic() < deadline
            {
                clock.sleep(RETRY_PAUSE).await;
                reply = self.call(site, proxied, query.clone()).await;
            }
            match reply.ok() {
                None | Some(Reply::Unavailable) => {}
                // The next site may have a login.
                Some(Reply::Denied) => {
                    second_best
                        .get_or_insert(Err(UpstreamError::Denied { host: proxied.names().into(), status: 401 }.into()));
                }
                Some(stale @ Reply::Manifest { is_stale: true, .. }) => {
                    second_best = second_best.filter(Result::is_ok).or(Some(Ok(stale)))
                }
                Some(reply) => {
                    self.set_bridged(proxied, true);
                    let is_absent = matches!(reply, Reply::Absent);
                    return Some(if is_absent { Err(CacheError::Absent(proxied.names())) } else { Ok(reply) });
                }
            }
        }
        self.set_bridged(proxied, false);
        second_best
    }

    /// Gets a manifest from other sites, and caches it. Any site may supply the bytes of a digest.
    #[base::boxed]
    pub(super) async fn manifest_from_sites(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        reference: &Reference,
        known: Option<Digest>,
    ) -> Option<Result<Brought, CacheError>> {
        let (tag, last) = match reference {
            Reference::Tag(tag) => (tag, self.last(proxied, tag).ok()?),
            Reference::Digest(digest) => {
                let manifest = match self.ask_sites(proxied, Query::Manifest(*digest)).await {
                    Some(Ok(Reply::Manifest { bytes, .. })) => self.accept(proxied, bytes, Some(*digest)).await,
                    Some(Err(why)) => return Some(Err(why)),
                    // Otherwise a shop could plant its own manifests here.
                    _ if proxied.is_for_site && self.index().named(proxied.whose(), digest).is_none() => None,
                    Some(Ok(_)) | None => self.manifest_from_holder(proxied, *digest).await,
                };
                return Some(Ok(Brought { digest: *digest, manifest: Some(manifest?), is_stale: false }));
            }
        };
        let (bytes, at, is_stale) = match self.ask_sites(proxied, Query::Tag(tag.clone(), known)).await {
            Some(Ok(Reply::Manifest { bytes, at, is_stale })) => (bytes, at.min(self.parts.clock.now()), is_stale),
            Some(Err(why)) => return Some(Err(why)),
            Some(Ok(_)) | None => {
                let last = last.filter(|_| known.is_none() && !self.index().is_tag_deleted(proxied.whose(), tag))?;
                (self.manifest_from_holder(proxied, last.digest).await?.bytes.to_vec(), last.at, true)
            }
        };
        // An answer from before this site's own must not move the tag back, or undo its deletion.
        let is_deleted = self.index().is_tag_deleted(proxied.whose(), tag);
        if last.is_some_and(|last| if is_deleted { is_stale || at <= last.at } else { known.is_some() && at < last.at })
        {
            return Some(Ok(Brought { digest: known?, manifest: None, is_stale: is_stale || is_deleted }));
        }
        let manifest = if bytes.is_empty() { None } else { Some(self.accept(proxied, bytes, None).await?) };
        let digest = manifest.as_ref().map(|it| it.digest).or(known)?;
        self.set_tag(proxied, tag, digest, at).await;
        Some(Ok(Brought { digest, manifest, is_stale }))
    }

    async fn manifest_from_holder(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        digest: Digest,
    ) -> Option<StoredManifest> {
        let mut sites = self.online_sites(proxied).await;
        // A trusted site that is not metered has been asked, or is asking.
        sites.retain(|it| !self.is_trusted(proxied, it) || self.parts.fetch.site().is_metered(it));
        sites.sort_by_key(|it| self.parts.fetch.site().is_metered(it));
        for site in sites.into_iter().take(2 * MAX_ASKED) {
            let reply =
                self.parts.clock.within(crate::PATIENCE, self.call(site, proxied, Query::Manifest(digest))).await;
            if let Some(Reply::Manifest { bytes, .. }) = reply.and_then(Result::ok)
                && let Some(found) = self.accept(proxied, bytes, Some(digest)).await
            {
                return Some(found);
            }
        }
        None
    }

    /// Verifies and caches the bytes of a manifest.
    async fn accept(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        bytes: Vec<u8>,
        expected: Option<Digest>,
    ) -> Option<StoredManifest> {
        let verify = move || {
            let digest = expected.map_or_else(|| Digest::sha256(&bytes), |it| Digest::of(it.algorithm(), &bytes));
            let media_type =
                crate::read(&bytes).filter(|_| expected.is_none_or(|it| it == digest))?.kind().media_type();
            Some(StoredManifest { digest, media_type, bytes: Bytes::from(bytes) })
        };
        let manifest = self.parts.scope.run_blocking("verify a site's manifest", verify).await.ok()??;
        let reference = Reference::Digest(manifest.digest);
        self.confirm_audience(proxied, &reference, manifest.digest, Obtained::ThroughSite).await.ok()?;
        self.cache(proxied, &manifest.digest, &manifest.bytes, &manifest.media_type).await;
        Some(manifest)
    }
}
