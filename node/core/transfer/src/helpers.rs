//! Sites that fetch a blob for this one: the first in rank behind the same uplink, the first of the region for a policy, or
//! a site between this one and a holder that can't be reached.
//!
//! A site asks only those that rank above it, so nobody is elected and the orders form no loop.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use mesh::exchange::{FetchOrder, MAX_HOPS, PeerBlobAnswer, PeerBlobRequest, Supply};
use protocol::Digest;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::roster::Roster as _;
use protocol::transfer::uplink_rank;
use protocol::tree::GROUP;
use tokio::sync::mpsc;

use crate::background::is_authority;
use crate::candidates::ASKED;
use crate::peers::{Found, Peers, Search};
use crate::{FetchBasis, SourceError, SourceGround, SourceReply, TrafficLink, Transfers};

/// The longest wait for the sites behind the same uplink.
pub(super) const LAN_ANSWERS: Duration = Duration::from_secs(2);

/// The longest time that a helper may look for a source, and the interval at which it is polled.
const SEARCHING: Duration = Duration::from_secs(12);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// The most intermediate sites that are tried.
const MAX_BETWEEN: usize = 3;

/// Marks that a download waits for a helper, which must then not wait for this site. Dropping it removes the mark.
#[derive(Debug)]
pub(super) struct AwaitedHelper(Transfers, (Digest, NodeKey));

impl Drop for AwaitedHelper {
    fn drop(&mut self) {
        self.0.0.helpers.lock().remove(&self.1);
    }
}

/// The outcome of an order to fetch.
pub(super) enum Ordered {
    Found(Box<Found>),
    /// The site did not try.
    Declined,
    /// The site tried, and found no source.
    Failed,
}

impl Peers {
    /// The online sites behind this site's uplink that may have the blob, the highest rank first.
    async fn uplink_group(&self, search: &Search<'_>) -> Vec<NodeKey> {
        let roster = self.fetch.0.parts.site.records().present();
        if roster.place(&roster.me()).is_none_or(|place| place.uplink.is_none()) {
            return Vec::new();
        }
        let sites = self.member.online().await.map(|picture| picture.sites).unwrap_or_default();
        let online = sites.iter().filter(|site| site.fresh || site.link.is_some()).map(|site| site.key);
        let mut group: Vec<NodeKey> = online
            .filter(|site| self.fetch.link_to(site) == TrafficLink::Lan && self.may_ask(site, search.wanted))
            .collect();
        // Its status outlives a site that has just died. The search asks it again.
        group.retain(|site| !self.history().cut_off.contains(site));
        group.sort_by_cached_key(|site| Reverse(uplink_rank(site, &search.wanted.digest)));
        group.truncate(ASKED);
        group
    }

    /// A site behind the same uplink that has the blob, or with `may_order` a site that fetches it for this one. Small blobs
    /// are not worth an order, and only a cache asks for them: the search covers these sites too.
    pub(super) async fn nearby(&self, search: &Search<'_>, may_order: bool) -> Option<Found> {
        let (Search { wanted, trail, .. }, name) = (search, |site: &NodeKey| self.fetch.0.parts.site.name_of(site));
        let is_large = wanted.size? > GROUP as u64;
        if !is_large && !matches!(wanted.basis, FetchBasis::Upstream(_)) {
            return None;
        }
        let group = self.uplink_group(search).await;
        let (tell, mut told) = mpsc::channel(ASKED);
        for site in &group {
            trail.consider(&name(site), SourceGround::SameUplink, SourceReply::Pending);
            self.ask_one(*site, None, search.poll(), tell.clone());
        }
        drop(tell);
        let (mut lacking, mut late) = (BTreeSet::new(), self.fetch.0.parts.clock.sleep(LAN_ANSWERS));
        while let Some((site, answer)) = tokio::select! { answer = told.recv() => answer, () = &mut late => None } {
            trail.replied(&name(&site), SourceReply::of(&answer));
            match answer {
                Ok(found) if !found.source.is_relayed() => return Some(found),
                Err(SourceError::Absent(_)) => drop(lacking.insert(site)),
                Ok(_) | Err(SourceError::Unreachable(_) | SourceError::Broken(_)) => {}
            }
        }
        let rank = |site: &NodeKey| uplink_rank(site, &wanted.digest);
        let own = rank(&self.fetch.0.parts.store.meta().author());
        let above = group.into_iter().filter(|site| lacking.contains(site) && rank(site) > own);
        // A leader behind the same uplink is already ordered by rank.
        let leader = self.throttle.pace().and_then(|pace| pace.region_leader());
        let leader = leader.filter(|site| self.fetch.link_to(site) != TrafficLink::Lan && self.may_ask(site, wanted));
        let leader = leader.filter(|site| !self.fetch.is_metered(site));
        let helpers = above.map(|site| (site, SourceGround::FetchesForUplink));
        let helpers: Vec<_> = helpers.chain(leader.map(|site| (site, SourceGround::FetchesForRegion))).collect();
        for (site, basis) in helpers.into_iter().filter(|_| may_order && is_large) {
            match self.order(search, site, basis).await {
                Ordered::Found(found) => return Some(*found),
                Ordered::Declined => {}
                Ordered::Failed => break,
            }
        }
        None
    }

    /// A site that fetches an upstream's blob for this one, or else any that has it.
    pub(super) async fn through_fetcher(&self, search: &Search<'_>, may_order: bool) -> Result<Found, SourceError> {
        for site in self.fetchers.iter().flatten().filter(|site| may_order && self.may_ask(site, search.wanted)) {
            if let Ordered::Found(found) = self.order(search, *site, SourceGround::FetchesUpstream).await {
                return Ok(*found);
            }
        }
        self.search(search, false).await
    }

    /// Fetches through one of the sites that responded but lack the blob. Authorities go first, since most sites reach
    /// them, and leaves last.
    pub(super) async fn through_site_between(&self, search: &Search<'_>, lacking: &[NodeKey]) -> Option<Found> {
        let trust = self.fetch.0.parts.store.meta().trust();
        let is_fit = |site: &NodeKey| !self.fetch.is_metered(site) && self.may_ask(site, search.wanted);
        let mut sites: Vec<NodeKey> = lacking.iter().copied().filter(is_fit).collect();
        let neighbours = self.member.neighbours().await;
        let is_leaf = |site: &NodeKey| matches!(neighbours.get(site), Some((_, Role::Leaf)));
        sites.sort_by_key(|site| (is_leaf(site), !is_authority(&trust, site)));
        let deadline = self.now() + SEARCHING / 2;
        for site in sites.into_iter().take(MAX_BETWEEN).take_while(|_| self.now() < deadline) {
            if let Ordered::Found(found) = self.order(search, site, SourceGround::Between).await {
                return Some(*found);
            }
        }
        None
    }

    pub(super) async fn order(&self, search: &Search<'_>, site: NodeKey, basis: SourceGround) -> Ordered {
        let (Search { wanted, trail, .. }, clock) = (search, &self.fetch.0.parts.clock);
        if self.passed.len() + 1 >= MAX_HOPS || self.history().failed_helpers.contains(&site) {
            return Ordered::Declined;
        }
        let order =
            FetchOrder { repository: wanted.repository.clone(), image: wanted.image, passed: self.passed.clone() };
        let source = self.source(site, Supply::Fetch(Box::new(order)));
        self.fetch.0.helpers.lock().insert((wanted.digest, site));
        let (helper, deadline) = (AwaitedHelper(self.fetch.clone(), (wanted.digest, site)), self.now() + SEARCHING);
        trail.explain(&source.name, basis);
        // A circuit to a neighbour crosses the uplink twice.
        if basis == SourceGround::FetchesForUplink && (source.connect().await.is_err() || source.is_relayed()) {
            trail.replied(&source.name, SourceReply::failed(&"it has no direct link"));
            return Ordered::Declined;
        }
        let (reply, outcome) = loop {
            let offer = match source.ask(&search.poll()).await {
                Ok((_, PeerBlobAnswer::Here(stream))) => stream.offer(),
                Ok((_, PeerBlobAnswer::Busy(offer, _))) => offer,
                Ok((_, PeerBlobAnswer::Searching)) if self.now() < deadline => {
                    clock.sleep(ASK_AGAIN).await;
                    continue;
                }
                Ok((_, PeerBlobAnswer::Searching | PeerBlobAnswer::NotHere)) => {
                    break (SourceReply::FoundNoSource, Ordered::Failed);
                }
                Ok(_) => break (SourceReply::Declined, Ordered::Declined),
                Err(error) => break (SourceReply::failed(&SourceError::from(error)), Ordered::Declined),
            };
            // Only an upstream's blob comes without proofs.
            if offer.root.is_none() && !matches!(wanted.basis, FetchBasis::Upstream(_)) {
                break (SourceReply::Declined, Ordered::Declined);
            }
            let found = Found { helper: Some(helper), ..Found::new(source.clone(), offer) };
            break (SourceReply::Sends, Ordered::Found(Box::new(found)));
        };
        trail.replied(&source.name, reply);
        outcome
    }
}

impl Search<'_> {
    /// The request without its range.
    fn poll(&self) -> PeerBlobRequest {
        PeerBlobRequest { length: 0, ..self.request.clone() }
    }
}
