//! Asks whether a sample of a repository is given without a login: the upstreams, or the sites that fetch for this one.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use client::{ContentSample, UpstreamError};
use model::{UpstreamEntry, registry_of};
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, RepositoryName};
use serde::{Deserialize, Serialize};
use site::rpc::{Callers, Message, PeerProtocol, PeerProtocols, Route};

use super::Access;
use crate::route::MAX_ASKED;
use crate::{ABSENT, CacheError, Inner, Key, MOST_KNOWN, PATIENCE, ProxiedRepository, ProxyCache, SingleFlight};

const AUDIENCE: PeerProtocol<Request, Option<Finding>> = PeerProtocol {
    head: "cache-audience/1",
    callers: Callers::Members,
    request: Message::canonical(1024),
    reply: Message::canonical(16),
    route: Route::Routine,
    timeout: Duration::from_secs(30),
};

/// The result of a probe. Sites send it to each other, so the order of the variants is frozen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Finding {
    /// An upstream gives the sample without a login.
    Public,
    /// No upstream does.
    Refused {
        /// Whether the site that asked them may get more for members.
        has_login: bool,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Request {
    scope: ScopeId,
    repository: RepositoryName,
    sample: ContentSample,
    /// Whether the caller has seen a refusal, which a stored result of another site must not undo.
    needs_upstream: bool,
}

/// Probes in flight, and the recent refusals with their monotonic expiry.
#[derive(Debug, Default)]
pub(super) struct Probes {
    running: SingleFlight<Key, Result<Finding, CacheError>>,
    refusals: Mutex<HashMap<Key, (Duration, Finding)>>,
}

impl Inner {
    /// Requests a sample without a login, or joins such a request. If it is given, the repository opens as by
    /// [`Inner::open`] with `witness`, also when nobody waits any more.
    pub(super) async fn probe_sample(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        sample: ContentSample,
        needs_upstream: bool,
        witness: Option<Digest>,
    ) -> Result<Finding, CacheError> {
        let probes = &self.audiences.probes;
        let key = (proxied.scope, proxied.repository.clone(), format!("{sample:?} {needs_upstream} {witness:?}"));
        let now = self.parts.clock.monotonic();
        if let Some((_, refusal)) = probes.refusals.lock().get(&key).filter(|(until, _)| now < *until) {
            return Ok(*refusal);
        }
        let request = Request { scope: proxied.scope, repository: proxied.repository.clone(), sample, needs_upstream };
        let start = || {
            let this = Arc::clone(self);
            let proxied = proxied.clone();
            async move {
                let direct = this.probe_upstreams_for(&proxied, &request.sample);
                let sites = this.probe_sites(&proxied, &request);
                let finding = this.route(&proxied, Box::pin(direct), Box::pin(sites)).await?;
                if finding == Finding::Public {
                    this.open(&proxied, witness).await?;
                }
                Ok(finding)
            }
        };
        let finding = probes.running.ask(&self.parts.scope, key.clone(), start).await??;
        if finding != Finding::Public {
            let mut refusals = probes.refusals.lock();
            if refusals.len() >= MOST_KNOWN {
                // Each dropped entry costs one request.
                refusals.clear();
            }
            refusals.insert(key, (now + ABSENT, finding));
        }
        Ok(finding)
    }

    async fn probe_upstreams_for(
        &self,
        proxied: &ProxiedRepository,
        sample: &ContentSample,
    ) -> Result<Finding, CacheError> {
        let mut failure = None;
        for upstream in &proxied.upstreams {
            let is_public =
                async { self.direct_client(upstream, proxied).await?.is_public(&proxied.remote, sample).await };
            match is_public.await {
                Ok(true) if self.has_private_namesake(proxied, upstream).await? => {
                    return Ok(Finding::Refused { has_login: true });
                }
                Ok(true) => return Ok(Finding::Public),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
        }
        match failure {
            Some(error) => Err(error.into()),
            None => Ok(Finding::Refused { has_login: self.has_login(proxied).await }),
        }
    }

    /// Whether a login opens a repository of the same name at another registry of the project. The cache would mix the
    /// tags and layers of the two.
    async fn has_private_namesake(
        &self,
        proxied: &ProxiedRepository,
        public: &UpstreamEntry,
    ) -> Result<bool, UpstreamError> {
        for other in proxied.upstreams.iter().filter(|other| registry_of(other) != registry_of(public)) {
            let client = self.direct_client(other, proxied).await?;
            if client.has_login() && client.has_private(&proxied.remote).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Asks the trusted sites. While none answers and this site has seen no refusal, the stored result of any site counts:
    /// that site has the images, and could publish them itself.
    async fn probe_sites(&self, proxied: &ProxiedRepository, request: &Request) -> Option<Result<Finding, CacheError>> {
        let site = self.parts.fetch.site();
        let trusted = self.fetchers(proxied).await;
        for fetcher in &trusted {
            if let Ok(Some(finding)) = site.call(&AUDIENCE, *fetcher, request).await {
                self.set_bridged(proxied, true);
                return Some(Ok(finding));
            }
        }
        if proxied.is_for_site || request.needs_upstream {
            return None;
        }
        let mut others = self.online_sites(proxied).await;
        others.retain(|it| !trusted.contains(it));
        others.sort_by_key(|it| site.is_metered(it));
        for other in others.into_iter().take(2 * MAX_ASKED) {
            let reply = self.parts.clock.within(PATIENCE, site.call(&AUDIENCE, other, request)).await;
            if let Some(Ok(Some(finding))) = reply {
                return Some(Ok(finding));
            }
        }
        None
    }
}

impl ProxyCache {
    pub(crate) fn register_audience(&self, protocols: &mut PeerProtocols) {
        protocols.add(&AUDIENCE, &self.0, async |cache, peer, request| {
            io::Result::Ok(Self(cache).serve_audience(peer, request).await)
        });
    }

    /// Answers another site; `None` if this one does not know.
    async fn serve_audience(self, peer: NodeKey, request: Request) -> Option<Finding> {
        let inner = &self.0;
        let proxied = self.proxied_for_site(&peer, request.scope, &request.repository)?;
        // The result of this site covers only the manifests that have arrived here.
        let is_checked_here = if let ContentSample::Existing(digest, _) = &request.sample {
            inner.local(&proxied.clone().uncounted(), digest).await.ok()?.is_some()
        } else {
            true
        };
        let stored = match inner.load_access(&proxied).await.ok()? {
            Some(Access::Public | Access::Unconfirmed) if !request.needs_upstream && is_checked_here => {
                return Some(Finding::Public);
            }
            Some(Access::MembersOnly { .. }) => Some(Finding::Refused { has_login: true }),
            Some(_) | None => None,
        };
        if !inner.fetches_for_others(&proxied) {
            return stored;
        }
        let probe = inner.open_if_public(&proxied, request.sample);
        let finding = if stored.is_some() { inner.briefly(&proxied, probe).await } else { Some(probe.await) };
        match finding {
            Some(Ok(Finding::Public)) => Some(Finding::Public),
            Some(Ok(Finding::Refused { has_login })) => {
                Some(Finding::Refused { has_login: has_login || inner.may_have_private(&proxied).await })
            }
            Some(Err(_)) | None => stored,
        }
    }
}
