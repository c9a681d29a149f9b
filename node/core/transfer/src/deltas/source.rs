//! The turn of a download to a delta: from the site that its search has found, or for a proxy cache from an authority.

use std::time::Duration;

use mesh::link::Link;
use protocol::identity::NodeKey;
use protocol::transfer::SMALL_BLOB;
use protocol::tree::GROUP;
use protocol::{Digest, Manifest, Reference};

use super::bases::Base;
use super::choice::{FAST, METERED, NoDelta, Receiver, SMALL_LAYER, TOKEN_PERCENTS, choose, is_worth_asking};
use super::receive::{Delta, DeltaTerms};
use super::recipes::{Stage, Target};
use super::wire::Version;
use crate::background::is_authority;
use crate::helpers::Ordered;
use crate::peers::{Found, Peers, Search};
use crate::{ContentStream, FetchBasis, SourceGround, TrafficLink, TransferTrail, WantedContent};

/// Most authorities that a proxy cache asks, and the time that each has for its answer.
const MAX_HUBS: usize = 2;
const HUB_ANSWERS: Duration = Duration::from_secs(5);

/// The time for which one is skipped after a failure.
const HUB_PAUSE: Duration = Duration::from_secs(60);

/// The layer, if it is large enough for a delta.
fn target(wanted: &WantedContent) -> Result<Target, NoDelta> {
    let (project, size) = wanted.project.zip(wanted.size.filter(|size| *size > SMALL_LAYER)).ok_or(NoDelta::Small)?;
    Ok(Target { project, repository: wanted.repository.clone(), digest: wanted.digest, size })
}

impl Peers {
    /// The rate that this site's label and the download's policy allow on any link.
    pub(super) fn rate_limit(&self) -> u64 {
        let pace = self.throttle.pace();
        if self.fetch.is_metered_here() || pace.as_ref().is_some_and(|pace| pace.has_budget()) {
            return METERED;
        }
        pace.map(|pace| pace.rank().1).filter(|rate| *rate > 0).unwrap_or(u64::MAX)
    }

    /// The rate at which an upstream would send a layer, if this site asks upstreams for it and knows them as slow.
    fn upstream_rate(&self, wanted: &WantedContent) -> Option<u64> {
        let is_direct = matches!(wanted.basis, FetchBasis::Upstream(_)) && self.fetchers.is_none();
        self.fetch.0.deltas.links.slow(None).filter(|_| is_direct)
    }

    /// The candidates for the bases of a layer of which `present` bytes are here. Without a slow link no blob is looked up.
    pub(crate) async fn bases(&self, wanted: &WantedContent, present: u64) -> Result<Vec<Base>, NoDelta> {
        let target = target(wanted)?;
        let is_slow = self.fetch.0.link_rates().await.has_slow_site() || self.upstream_rate(wanted).is_some();
        if self.history().wants_whole {
            return Err(NoDelta::Failed);
        } else if !is_slow && self.rate_limit() >= FAST {
            return Err(NoDelta::FastLink);
        }
        let bases = self.fetch.candidates(&target, |_| true).await.unwrap_or_default();
        let is_begun = self.begun_format(&target).is_some();
        if !is_begun && self.is_first_image(wanted, &bases, false) {
            return Err(NoDelta::NoBase);
        }
        if is_begun || is_worth_asking(target.size, present) { Ok(bases) } else { Err(NoDelta::MostlyHere) }
    }

    /// The manifest of the layer's image, if it is small.
    fn image_of(&self, wanted: &WantedContent) -> Option<Manifest> {
        let image = self.fetch.0.parts.store.meta().manifest(&wanted.repository, &Reference::Digest(wanted.image?));
        let image = image.ok()?.filter(|image| image.bytes.len() < GROUP)?;
        Manifest::parse(&image.bytes, Some(&image.media_type)).ok()
    }

    /// Whether the layer is compressed, and its only bases are other layers of its image. They seldom help, and the link
    /// would be idle while the source compares them, so only a site that pays for its bytes asks. `looks_compressed` is
    /// by its bytes.
    pub(super) fn is_first_image(&self, wanted: &WantedContent, bases: &[Base], looks_compressed: bool) -> bool {
        let Some(manifest) = self.image_of(wanted) else { return false };
        let kind = |digest: Digest| manifest.blobs().find(|it| it.digest == digest).map(|it| it.media_type.to_string());
        let is_compressed = |kind: String| ["gzip", "zstd", "encrypted"].iter().any(|it| kind.ends_with(it));
        (looks_compressed || kind(wanted.digest).is_some_and(is_compressed))
            && bases.iter().all(|base| kind(base.digest).is_some() && self.rate_limit() != METERED)
    }

    /// The version and the percentage of a recipe for this layer that has begun to arrive.
    fn begun_format(&self, target: &Target) -> Option<(Version, u8)> {
        let mut formats = Version::NEWEST_FIRST.into_iter().flat_map(|it| TOKEN_PERCENTS.map(|percent| (it, percent)));
        formats.find(|(version, percent)| !self.fetch.recipes(target, version.format(*percent)).is_empty())
    }

    /// Whether the peer of a link is behind this site's uplink, where a delta saves nothing.
    pub(super) fn shares_uplink(&self, link: &Link) -> bool {
        self.fetch.traffic_link(link) == TrafficLink::Lan
    }

    /// The terms of a delta over a link, if that is better than the whole layer. Otherwise the trail gets the reason.
    pub(crate) fn delta_terms(
        &self,
        wanted: &WantedContent,
        link: Option<&Link>,
        bases: Result<Vec<Base>, NoDelta>,
        trail: &TransferTrail,
    ) -> Option<DeltaTerms> {
        let terms = || {
            let (target, mut bases, link) = (target(wanted)?, bases?, link.ok_or(NoDelta::FromUpstream)?);
            if self.shares_uplink(link) {
                return Err(NoDelta::SameUplink);
            }
            let site = link.peer();
            let limit = if self.fetch.is_metered(&site) { METERED } else { self.rate_limit() };
            let rate = self
                .fetch
                .0
                .deltas
                .links
                .slow(Some(site))
                .or(self.upstream_rate(wanted))
                .map_or(limit, |rate| rate.min(limit));
            bases.retain(|base| self.fetch.may_share(&site, &target, base));
            if rate >= FAST {
                return Err(NoDelta::FastLink);
            }
            let here = Receiver { speed: self.fetch.codec_speed(), scratch_bytes: self.fetch.limits(0).scratch_bytes };
            // A recipe that has begun is resumed, although the rate or the free space has changed.
            let (version, percent) = match self.begun_format(&target) {
                Some(begun) => begun,
                None => (Version::V4, choose(target.size, rate, Some(here), None)?),
            };
            let mut known = self.fetch.recipes(&target, version.format(percent)).into_iter();
            let begun =
                known.find(|(used, it)| it.stage() != Stage::Useless && used.iter().all(|base| bases.contains(base)));
            Ok(DeltaTerms {
                target,
                version,
                percent,
                is_agreed: begun.is_some(),
                bases: begun.map_or(bases, |(used, _)| used),
                rate,
            })
        };
        // A failed attempt has left a better reason.
        let is_news =
            |cause: &NoDelta| *cause != NoDelta::Failed && wanted.size.is_some_and(|size| size > GROUP as u64);
        terms()
            .inspect_err(|cause| {
                if is_news(cause) {
                    trail.no_delta(Some(&cause.to_string()))
                }
            })
            .ok()
    }

    /// Takes a layer as a delta from the source that was found.
    pub(crate) fn delta(&self, search: &Search<'_>, found: Found, terms: DeltaTerms) -> ContentStream {
        Delta::start(self, search, found, terms)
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
        let sites = self.member.online().await.map(|picture| picture.sites).unwrap_or_default();
        let online = sites.iter().filter(|site| site.fresh || site.link.is_some()).map(|site| site.key);
        let mut hubs: Vec<NodeKey> = online.filter(|site| is_authority(&trust, site)).collect();
        hubs.retain(|it| fetch.link_to(it) != TrafficLink::Lan && !fetch.is_metered(it) && self.may_ask(it, wanted));
        hubs.sort_by_key(|site| fetch.link_to(site));
        hubs.truncate(MAX_HUBS);
        hubs
    }

    /// An authority that fetches an upstream's layer for a slow site. It gets first versions too, and so has the bases later.
    pub(crate) async fn through_hub(&self, search: &Search<'_>) -> Option<Found> {
        let is_slow = self.upstream_rate(search.wanted).is_some() || self.rate_limit() < FAST;
        target(search.wanted).ok().filter(|layer| is_slow && layer.size > SMALL_BLOB)?;
        for hub in self.hubs(search.wanted).await {
            let failed = &self.fetch.0.deltas.failed_hubs;
            // The hub has had its order. Without a delta the upstream may be faster, and is so measured again.
            let is_detour = self.history().wants_whole
                && self.fetch.0.deltas.links.slow(Some(hub)).is_some()
                && self.rate_limit() >= FAST;
            if is_detour || failed.lock().get(&hub).is_some_and(|until| self.now() < *until) {
                continue;
            }
            let order = self.order(search, hub, SourceGround::HasBase);
            if let Some(Ordered::Found(found)) = self.fetch.0.parts.clock.within(HUB_ANSWERS, order).await {
                return Some(*found);
            }
            failed.lock().insert(hub, self.now() + HUB_PAUSE);
        }
        None
    }
}
