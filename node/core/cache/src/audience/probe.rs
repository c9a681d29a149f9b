//! Asks whether a sample of a repository is given without a login: the upstreams, or the sites that fetch for this one.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::cost::Mutex;
use client::ContentSample;
use protocol::RepositoryName;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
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
    /// Requests a sample without a login, or joins such a request.
    pub(super) async fn probe_sample(
        self: &Arc<Self>,
        proxied: &ProxiedRepository,
        sample: ContentSample,
        needs_upstream: bool,
    ) -> Result<Finding, CacheError> {
        let probes = &self.audiences.probes;
        let key = (proxied.scope, proxied.repository.clone(), format!("{sample:?} {needs_upstream}"));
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
                this.route(&proxied, Box::pin(direct), Box::pin(sites)).await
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
        let mut has_login = false;
        for upstream in &proxied.upstreams {
            let is_public = async {
                let client = self.direct_client(upstream, proxied).await?;
                has_login |= client.has_login();
                client.is_public(&proxied.remote, sample).await
            };
            match is_public.await {
                Ok(true) => return Ok(Finding::Public),
                Ok(false) => {}
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(Finding::Refused { has_login }), |error| Err(error.into()))
    }

    /// Asks the trusted sites. While none answers and this site knows nothing, the stored result of any site counts: that
    /// site has the images, and could publish them itself.
    async fn probe_sites(&self, proxied: &ProxiedRepository, request: &Request) -> Option<Result<Finding, CacheError>> {
        let site = self.parts.fetch.site();
        let trusted = self.fetchers(proxied).await;
        for fetcher in &trusted {
            if let Ok(Some(finding)) = site.call(&AUDIENCE, *fetcher, request).await {
                self.set_bridged(proxied, true);
                return Some(Ok(finding));
            }
        }
        if proxied.is_for_site || !matches!(self.access(proxied), Ok(None)) {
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
        let stored = match inner.load_access(&proxied).await.ok()? {
            // All that the caller got through this site has been checked here.
            Some(Access::Public | Access::Unconfirmed) if !request.needs_upstream => return Some(Finding::Public),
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
