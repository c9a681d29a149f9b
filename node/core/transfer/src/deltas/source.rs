//! The turn of a download to a delta: from the site that its search has found, or for a proxy cache from an authority.

use std::sync::Arc;
use std::time::Duration;

use mesh::exchange::Supply;
use protocol::identity::NodeKey;
use protocol::transfer::SMALL_BLOB;

use super::bases::Base;
use super::choice::{FAST, METERED, is_worth_asking};
use super::receive::Delta;
use super::recipes::Target;
use super::wire::Reply;
use crate::background::is_authority;
use crate::helpers::Ordered;
use crate::peers::{Found, Peers, Search};
use crate::{ContentStream, FetchBasis, SourceGround, SourceReply, TrafficLink, WantedContent};

/// Most authorities that a proxy cache asks, and the time that each has for its answer.
const MAX_HUBS: usize = 2;
const HUB_ANSWERS: Duration = Duration::from_secs(3);

impl Peers {
    /// The rate that this site's label and the download's policy allow on any link.
    pub(super) fn rate_limit(&self) -> u64 {
        let pace = self.throttle.pace();
        if self.fetch.is_metered_here() || pace.as_ref().is_some_and(|pace| pace.has_budget()) {
            return METERED;
        }
        pace.map(|pace| pace.rank().1).filter(|rate| *rate > 0).unwrap_or(u64::MAX)
    }

    /// The bases to name for a layer of which `present` bytes are here; only that of a begun recipe, if there is one.
    /// Without a slow link there are none, and the store is not read.
    pub(crate) async fn bases(&self, wanted: &WantedContent, present: u64) -> Vec<Base> {
        let (WantedContent { repository, digest, .. }, links) = (wanted, &self.fetch.0.deltas.links);
        let Some((project, size)) = wanted.project.zip(wanted.size.filter(|size| *size > SMALL_BLOB)) else {
            return Vec::new();
        };
        let is_slow = match wanted.basis {
            FetchBasis::Project(_) | FetchBasis::Repository(..) => links.has_slow(),
            FetchBasis::Upstream(_) if self.fetchers.is_some() => links.has_slow(),
            FetchBasis::Upstream(_) => links.upstream() < FAST && !self.hubs(wanted).await.is_empty(),
        };
        if !is_slow && self.rate_limit() >= FAST || self.history().wants_whole {
            return Vec::new();
        }
        // The other layers of the same image are no earlier versions of this one.
        let siblings = match &wanted.image {
            Some(image) => self.fetch.0.parts.store.meta().pinned_blobs(repository, image).await.unwrap_or_default(),
            None => Vec::new(),
        };
        let bases = self.fetch.likely_bases(repository, (*digest, size), move |it| !siblings.contains(&it.digest));
        let bases = bases.await.unwrap_or_default();
        let target = Target { project, repository: repository.clone(), digest: *digest, size };
        match bases.iter().find(|base| self.fetch.recipe(&target, base.tag).is_some()) {
            Some(begun) => vec![*begun],
            None if is_worth_asking(size, present) => bases,
            None => Vec::new(),
        }
    }

    /// The rate at which a source would send the whole layer, if a delta is better than that.
    pub(crate) fn delta_rate(&self, found: &Found) -> Option<u64> {
        let site = found.source.link().filter(|link| self.may_carry_recipes(link))?.peer();
        let limit = if self.fetch.is_metered(&site) { METERED } else { self.rate_limit() };
        Some(self.fetch.0.deltas.links.slow(&site).map_or(limit, |rate| rate.min(limit))).filter(|rate| *rate < FAST)
    }

    /// Takes a layer as a delta from the source that was found.
    pub(crate) fn delta(&self, search: &Search<'_>, found: Found, bases: Vec<Base>, rate: u64) -> ContentStream {
        Delta::new(self, search, Arc::clone(&found.source), bases, rate).stream(Some(found))
    }

    /// The online authorities beyond this site's uplink. An authority asks none, so that orders form no loop. Nor does a project
    /// with a speed limit, which holds only for its upstreams.
    async fn hubs(&self, wanted: &WantedContent) -> Vec<NodeKey> {
        let (fetch, meta) = (&self.fetch, self.fetch.0.parts.store.meta());
        let trust = meta.trust();
        let speed = fetch.0.parts.model.read(|snapshot| snapshot.project_of(&wanted.project?)?.proxied.as_ref()?.speed);
        if is_authority(&trust, &meta.author()) || speed.is_some() {
            return Vec::new();
        }
        let sites = self.member.picture().await.map(|picture| picture.sites).unwrap_or_default();
        let online = sites.iter().filter(|site| site.fresh || site.link.is_some()).map(|site| site.key);
        let mut hubs: Vec<NodeKey> = online.filter(|site| is_authority(&trust, site)).collect();
        hubs.retain(|it| fetch.link_to(it) != TrafficLink::Lan && !fetch.is_metered(it) && self.may_ask(it, wanted));
        hubs.sort_by_key(|site| fetch.link_to(site));
        hubs.truncate(MAX_HUBS);
        hubs
    }

    /// Takes an upstream's layer as a delta from an authority that has cached a base. It fetches the layer if need be.
    pub(crate) async fn delta_from_hub(&self, search: &Search<'_>, bases: Vec<Base>) -> Option<ContentStream> {
        let rate = self.fetch.0.deltas.links.upstream().min(self.rate_limit());
        for hub in if bases.is_empty() { Vec::new() } else { self.hubs(search.wanted).await } {
            let source = self.source(hub, Supply::Stored);
            let delta = Delta::new(self, search, Arc::clone(&source), bases.clone(), rate);
            let reply = self.fetch.0.parts.clock.within(HUB_ANSWERS, delta.ask()).await;
            let reply = reply.map_or(Reply::Refused, |reply| reply.unwrap_or(Reply::Refused));
            if matches!(reply, Reply::Offer(..) | Reply::Pending) {
                search.trail.consider(&source.name, SourceGround::HasBase, SourceReply::Sends);
                return Some(delta.stream(None));
            } else if reply == Reply::LacksLayer
                && let Ordered::Found(found) = self.order(search, hub, SourceGround::HasBase).await
            {
                return Some(delta.stream(Some(*found)));
            }
        }
        None
    }
}
