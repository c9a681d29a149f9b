//! The way of a request: to the upstreams, or to the sites that fetch for this one. State: the outages that this site has seen.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use client::{Stage, UpstreamClient, UpstreamError};
use model::UpstreamEntry;
use protocol::identity::NodeKey;
use protocol::presence::Liveness;

use crate::site_lookup::Query;
use crate::{CacheError, Inner, PATIENCE, ProxiedRepository, ProxyCache};

/// The wait for an upstream that has been silent, if there is an earlier answer.
const GLANCE: Duration = Duration::from_millis(200);
/// The pauses between probes of upstreams that are out of reach.
pub(super) const PROBES: Backoff = Backoff::seconds(2, 600);
/// The probes that also try the way through other sites: from half a minute on, and at a metered site for about an hour.
const FIRST_DETOUR_PROBE: u32 = 4;
const LAST_METERED_PROBE: u32 = 14;
/// The most sites that one request asks.
pub(super) const MAX_ASKED: usize = 3;

pub(super) type Request<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The time in which a project's upstreams are out of reach. A probe or any answer ends it.
#[derive(Debug)]
pub(super) struct Outage {
    proxied: ProxiedRepository,
    is_silent: bool,
    /// Whether another site gave a current answer to the last request.
    is_bridged: bool,
    probes: u32,
    next_probe: Duration,
}

/// Whether another site may get the answer that this one did not.
pub(super) const fn is_outage(error: &UpstreamError) -> bool {
    !matches!(error, UpstreamError::Denied { .. } | UpstreamError::Late { stage: Stage::Turn, .. })
}

impl ProxyCache {
    /// Whether a site's word on the digest of a tag counts: it is an authority, or an upstream names it.
    #[must_use]
    pub fn is_trusted(&self, proxied: &ProxiedRepository, site: &NodeKey) -> bool {
        self.0.is_trusted(proxied, site)
    }

    /// Whether this site gets an upstream's answers through another site, while it can't reach the upstream itself.
    #[must_use]
    pub fn is_bridged(&self, upstream: &UpstreamEntry) -> bool {
        self.0.outages.lock().values().any(|it| it.is_bridged && it.proxied.upstreams.contains(upstream))
    }

    /// The sites that a pull asks before the upstreams, by name; `None` if it asks the upstreams first.
    pub(super) async fn detour(&self, proxied: &ProxiedRepository) -> Option<Vec<String>> {
        let sites = self.0.fetchers(proxied).await;
        let names = Vec::from_iter(sites.iter().map(|it| self.0.parts.fetch.site().name_of(it)));
        (self.0.is_relieved(proxied) || self.0.prefers_sites(proxied) && !names.is_empty()).then_some(names)
    }
}

impl Inner {
    fn is_named(&self, proxied: &ProxiedRepository, site: &NodeKey) -> bool {
        let roster = self.parts.fetch.site().records().present();
        proxied.upstreams.iter().any(|upstream| roster.is_one_of(site, &upstream.fetched_by))
    }

    pub(super) fn is_trusted(&self, proxied: &ProxiedRepository, site: &NodeKey) -> bool {
        self.parts.fetch.site().records().present().administers(site) || self.is_named(proxied, site)
    }

    pub(super) fn may_contact(&self, upstream: &UpstreamEntry) -> bool {
        let is_named = || {
            self.parts
                .fetch
                .site()
                .records()
                .present()
                .is_one_of(&self.parts.store.meta().author(), &upstream.fetched_by)
        };
        upstream.fetched_by.is_empty() || is_named()
    }

    /// Whether an upstream names only other sites.
    fn is_relieved(&self, proxied: &ProxiedRepository) -> bool {
        !proxied.upstreams.iter().all(|upstream| self.may_contact(upstream))
    }

    pub(super) fn prefers_sites(&self, proxied: &ProxiedRepository) -> bool {
        self.is_relieved(proxied) || self.outages.lock().contains_key(&proxied.scope)
    }

    /// The client for a cache's request, unless only other sites fetch from the upstream.
    #[base::boxed]
    pub(super) async fn direct_client(
        &self,
        upstream: &UpstreamEntry,
        proxied: &ProxiedRepository,
    ) -> Result<UpstreamClient, UpstreamError> {
        if self.may_contact(upstream) {
            return self.client(upstream, proxied.tenant).await;
        }
        let sites = Vec::from_iter(upstream.fetched_by.iter().map(String::as_str)).join(", ");
        let source = Arc::new(std::io::ErrorKind::NotConnected.into());
        Err(UpstreamError::Unreachable { host: format!("{} (fetched by {sites})", upstream.name).into(), source })
    }

    /// The sites that may hold the repository and are not offline, the connected ones first. A named site is always tried.
    pub(super) async fn online_sites(&self, proxied: &ProxiedRepository) -> Vec<NodeKey> {
        let (fetch, me) = (&self.parts.fetch, self.parts.store.meta().author());
        let Some(member) = fetch.site().member() else { return Vec::new() };
        let mut sites = member.picture().await.map(|picture| picture.sites).unwrap_or_default();
        sites.retain(|it| it.key != me && (it.liveness != Liveness::Offline || self.is_named(proxied, &it.key)));
        if sites.iter().all(|it| it.link.is_none()) {
            return Vec::new();
        }
        sites.sort_by_key(|it| (it.link.is_none(), !it.fresh, !it.liveness.is_online(), it.key));
        sites
            .into_iter()
            .map(|it| it.key)
            .filter(|it| fetch.may_serve(it, &proxied.scope, &proxied.repository))
            .collect()
    }

    /// The trusted sites to ask. A request goes from any site to an authority, and from there only to a named site.
    pub(super) async fn fetchers(&self, proxied: &ProxiedRepository) -> Vec<NodeKey> {
        let me = self.parts.store.meta().author();
        let is_passed_on = proxied.is_for_site && self.is_trusted(proxied, &me);
        if is_passed_on && self.is_named(proxied, &me) {
            return Vec::new();
        }
        let mut sites = self.online_sites(proxied).await;
        sites.retain(|it| if is_passed_on { self.is_named(proxied, it) } else { self.is_trusted(proxied, it) });
        sites.truncate(MAX_ASKED);
        sites
    }

    pub(super) fn begin_outage(&self, proxied: &ProxiedRepository, is_silent: bool) {
        let new = || Outage {
            proxied: proxied.clone(),
            is_silent,
            is_bridged: false,
            probes: 0,
            next_probe: self.parts.clock.monotonic() + PROBES.first,
        };
        self.outages.lock().entry(proxied.scope).or_insert_with(new).is_silent |= is_silent;
    }

    pub(super) fn set_bridged(&self, proxied: &ProxiedRepository, is_bridged: bool) {
        self.outages.lock().entry(proxied.scope).and_modify(|outage| outage.is_bridged = is_bridged);
    }

    /// Waits briefly for a request, because there is an earlier answer. The request must go on by itself.
    pub(super) async fn briefly<T>(&self, proxied: &ProxiedRepository, mut request: Request<'_, T>) -> Option<T> {
        let (clock, is_silent) =
            (&self.parts.clock, self.outages.lock().get(&proxied.scope).is_some_and(|it| it.is_silent));
        let is_hedged = !self.prefers_sites(proxied);
        match clock.within(if is_silent { GLANCE } else { PATIENCE }, &mut request).await {
            // The other sites get their own time.
            None if (is_silent || is_hedged) && !self.fetchers(proxied).await.is_empty() => {
                clock.within(PATIENCE, request).await
            }
            answer => answer,
        }
    }

    /// Gets an answer from the upstreams or from other sites. Neither request begins before it is needed.
    pub(super) async fn route<T: Send>(
        &self,
        proxied: &ProxiedRepository,
        direct: Request<'_, Result<T, CacheError>>,
        mut sites: Request<'_, Option<Result<T, CacheError>>>,
    ) -> Result<T, CacheError> {
        let has_failed =
            |outcome: &Result<T, CacheError>| matches!(outcome, Err(CacheError::Upstream(error)) if is_outage(error));
        let mut direct = std::pin::pin!(async {
            let outcome = direct.await;
            if has_failed(&outcome) {
                self.begin_outage(proxied, false)
            } else {
                drop(self.outages.lock().remove(&proxied.scope))
            }
            outcome
        });
        if self.prefers_sites(proxied) {
            if let Some(answer) = sites.await {
                return answer;
            }
            sites = Box::pin(async { None });
        }
        let outcome = if let Some(outcome) = self.parts.clock.within(PATIENCE, &mut direct).await {
            outcome
        } else {
            self.begin_outage(proxied, true);
            tokio::select! {
                outcome = &mut direct => outcome,
                answer = &mut sites => return if let Some(answer) = answer { answer } else { direct.await },
            }
        };
        if has_failed(&outcome) { sites.await.unwrap_or(outcome) } else { outcome }
    }

    /// Starts the probes that are due.
    pub(super) fn probe_upstreams(self: &Arc<Self>) {
        let (now, cache) = (self.parts.clock.monotonic(), ProxyCache(Arc::clone(self)));
        self.outages.lock().retain(|_, outage| {
            let is_same =
                cache.proxied(&outage.proxied.repository).is_some_and(|it| it.upstreams == outage.proxied.upstreams);
            if is_same && now >= outage.next_probe {
                outage.probes += 1;
                outage.next_probe = now + PROBES.delay(outage.probes + 1);
                let (this, proxied) = (Arc::clone(self), outage.proxied.clone());
                self.parts.scope.spawn_untraced("probe an upstream", async move {
                    tokio::select! {
                        () = this.probe(&proxied) => {}
                        () = this.parts.scope.stopping() => {}
                    }
                });
            }
            is_same
        });
    }

    async fn probe(&self, proxied: &ProxiedRepository) {
        for upstream in &proxied.upstreams {
            if let Ok(client) = self.direct_client(upstream, proxied).await
                && client.probe().await.is_ok()
            {
                self.outages.lock().remove(&proxied.scope);
            }
        }
        // Behind a firewall no direct probe succeeds, and the problem would last until the next pull.
        let last = if self.parts.fetch.site().is_metered_here() { LAST_METERED_PROBE } else { u32::MAX };
        let is_due = |it: &Outage| !it.is_bridged && (FIRST_DETOUR_PROBE..=last).contains(&it.probes);
        if self.outages.lock().get(&proxied.scope).is_some_and(is_due) {
            self.ask_sites(&ProxiedRepository { is_for_site: false, ..proxied.clone() }, Query::Tags(None, 1)).await;
        }
    }
}
