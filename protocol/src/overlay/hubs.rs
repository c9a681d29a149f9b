//! A site's way into the mesh: the hubs that it keeps, and its search for one while it lacks them.
//!
//! An *uplink* is a neighbour outside this LAN that is not this site's leaf. A site with too few probes the hubs that it
//! had or was told about, at a fixed interval and for ever, since nobody else may be able to dial it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::backoff::Did;
use super::link::{Aim, Link, Origin, Reach, Role};
use super::machine::{FEW_UPLINKS, Overlay, OverlayEffect};
use super::message::LeafOffer;
use super::slots::Kind;
use super::{MAX_PENDING, PROBE_EVERY, TURNED_AWAY};
use crate::identity::NodeKey;
use crate::roster::Roster;

/// The most preferred hubs.
const MAX_PREFERRED: usize = 8;

/// The most sites that are tried after those.
const MAX_FALLBACKS: usize = 64;

/// The number of failures for which every preferred hub is retried as often as the first.
const EAGER_ATTEMPTS: u32 = 5;

/// The head start of one attempt over the next, so that a site does not pay for two handshakes.
const HEAD_START: Duration = Duration::from_secs(2);

/// The sites through which this one can enter the mesh.
#[derive(Debug, Default)]
pub(super) struct Hubs {
    /// Past and present uplinks, and the hubs that they named. The first is the latest uplink.
    pub(super) preferred: Vec<NodeKey>,
    /// Other sites with a known address, and authorities.
    fallbacks: Vec<NodeKey>,
    /// The sites of this LAN that announced themselves by a beacon. Bounded by the roster.
    pub(super) nearby: BTreeSet<NodeKey>,
    /// At a metered site, those with the same label `uplink`.
    labelled: Vec<NodeKey>,
    /// The hubs that refused this site as full, with the time by which it will have asked again.
    full: BTreeMap<NodeKey, Duration>,
    /// Whether a hub has taken this site as a permanent leaf.
    pub(super) is_leaf: bool,
    /// The time of the next probe of a site other than the first.
    next_turn: Duration,
    /// The time of the next [`Overlay::seek_missing`].
    next_seek: Duration,
}

impl Hubs {
    fn add_fallback(&mut self, site: NodeKey, is_first: bool) {
        self.fallbacks.retain(|other| *other != site);
        self.fallbacks.insert(if is_first { 0 } else { self.fallbacks.len() }, site);
        self.fallbacks.truncate(MAX_FALLBACKS);
    }

    fn prefer(&mut self, site: NodeKey, rank: usize) {
        self.preferred.retain(|other| *other != site);
        self.preferred.insert(rank.min(self.preferred.len()), site);
        self.preferred.truncate(MAX_PREFERRED);
    }
}

impl Overlay {
    /// Notes a new address of a site, which ends its back-off. `is_nearby`: it announced itself on this LAN, which
    /// counts only the first time.
    pub fn located(&mut self, site: NodeKey, is_nearby: bool, now: Duration, roster: &dyn Roster) {
        self.start(now, roster);
        let Some((kind, _)) = self.evaluate(&site, roster) else { return };
        if !is_nearby {
            self.hubs.add_fallback(site, kind == Kind::Authority);
        } else if !self.hubs.nearby.insert(site) {
            return;
        } else if let Some(link) = self.links.get_mut(&site) {
            link.is_local = true;
        }
        self.away.came(&site);
    }

    /// The hubs that refused this site lately because they are full, while it has no uplink.
    pub fn full_hubs(&self) -> impl Iterator<Item = NodeKey> {
        self.hubs.full.keys().copied()
    }

    /// Whether to dial a site that a neighbour introduces. A metered site pays for that dial, which mostly fails.
    #[must_use]
    pub fn follows_introduction(&self, site: &NodeKey, roster: &dyn Roster) -> bool {
        !self.plan.is_metered || self.shares_audience_without_hub(site, roster)
    }

    /// Whether a site may hold records that none of this site's hubs may.
    pub(crate) fn shares_audience_without_hub(&self, site: &NodeKey, roster: &dyn Roster) -> bool {
        let mut shared = roster.audiences().iter().filter(|audience| audience.members.binary_search(site).is_ok());
        shared.any(|audience| self.hub_in(audience).is_none())
    }

    pub(super) fn uplinks(&self) -> impl Iterator<Item = (&NodeKey, &Link)> + Clone {
        self.links.iter().filter(|(_, link)| link.is_uplink())
    }

    /// Whether this site has a hub, and no equal whose link shows that it could have more. So a captured hub alone
    /// can't keep a site from choosing neighbours.
    pub(crate) fn depends_on_hubs(&self) -> bool {
        let is_equal = |(_, link): (&NodeKey, &Link)| link.role() == Some(Role::Peer) && link.reach == Reach::Dialable;
        self.hubs.is_leaf && self.has_hub() && !self.uplinks().any(is_equal)
    }

    pub(super) fn has_hub(&self) -> bool {
        self.links.values().any(|link| link.role() == Some(Role::Hub))
    }

    pub(super) fn is_first_hub(&self, site: &NodeKey) -> bool {
        self.hubs.preferred.first().or(self.hubs.fallbacks.first()) == Some(site)
    }

    const fn wanted_hubs(&self) -> usize {
        if self.plan.is_metered { 1 } else { 2 }
    }

    /// Follows a change of the roster. A metered site does not search the roster later, so it does that here.
    pub(super) fn review_hubs(&mut self, roster: &dyn Roster) {
        let is_admitted = |site: &NodeKey| roster.place(site).is_some();
        self.hubs.preferred.retain(is_admitted);
        self.hubs.fallbacks.retain(is_admitted);
        self.hubs.nearby.retain(is_admitted);
        // An offer may overtake the grant of a hub that it names, and is not sent again.
        for link in self.links.values_mut() {
            let mut named = link.received_offer.iter().flat_map(|offer| &offer.hubs);
            link.is_offer_new |= named.any(|hub| is_admitted(hub) && !self.hubs.preferred.contains(hub));
        }
        self.hubs.labelled.clear();
        let count = if self.plan.is_metered { roster.count() } else { 0 };
        for site in (0..count).filter_map(|number| roster.nth(number)) {
            match self.evaluate(&site, roster) {
                Some((Kind::Lan, _)) => self.hubs.labelled.push(site),
                Some((Kind::Authority, _)) if !self.hubs.fallbacks.contains(&site) => {
                    self.hubs.add_fallback(site, false)
                }
                Some(_) | None => {}
            }
        }
    }

    /// Handles a neighbour's offer to be this site's hub.
    pub(super) fn offered(&mut self, peer: NodeKey, offer: LeafOffer) {
        let has_slot = self.has_free_slot();
        let Some(link) = self.links.get_mut(&peer) else { return };
        let is_inbound = matches!(link.origin(), Some(Origin::Asked | Origin::AskedForAudience));
        if link.sent_offer.is_some() {
            // Two sites that each take the other for a leaf are equals.
            link.slot.filter(|_| has_slot).inspect(|slot| link.set_origin(*slot));
        } else if !is_inbound || self.plan.is_metered || link.kind == Kind::Authority {
            // No other site can appoint itself.
            link.set_origin(Origin::Hub);
        }
        let was_permanent = link.has_permanent_offer();
        (link.received_offer, link.is_offer_new) = (Some(offer), true);
        if was_permanent && !self.links.values().any(Link::has_permanent_offer) {
            self.hubs.is_leaf = false;
        }
    }

    /// Handles a further acceptance from a neighbour. A hub sends one when it has given this site a slot.
    pub(super) fn accepted_again(&mut self, peer: &NodeKey) {
        let has_slot = self.has_free_slot();
        let Some(link) = self.links.get_mut(peer) else { return };
        if has_slot && link.role() == Some(Role::Hub) && !link.has_permanent_offer() {
            link.set_origin(link.slot.unwrap_or(Origin::Chosen));
            link.received_offer = None;
        }
    }

    /// Handles the refusal of a full hub.
    pub(super) fn refused_as_full(
        &mut self,
        peer: NodeKey,
        others: &[NodeKey],
        now: Duration,
        roster: &dyn Roster,
        effects: &mut Vec<OverlayEffect>,
    ) {
        self.hubs.full.insert(peer, now + 2 * TURNED_AWAY);
        self.away.failed(peer, Did::Refused, now, &mut self.draw);
        self.learn_hubs(others, roster, effects);
    }

    fn learn_hubs(&mut self, hubs: &[NodeKey], roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        for hub in hubs.iter().rev() {
            if self.evaluate(hub, roster).is_some() {
                self.hubs.prefer(*hub, 1);
                self.leaves.known.remove(hub);
                self.away.came(hub);
                effects.extend(self.role(hub).is_none().then_some(OverlayEffect::Locate(*hub)));
            }
        }
    }

    /// Keeps as many uplinks as this site needs.
    pub(super) fn keep_hubs(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        let mut offers = Vec::new();
        for (peer, link) in self.links.iter_mut().filter(|(_, link)| link.is_confirmed_hub() && link.is_offer_new) {
            self.hubs.add_fallback(*peer, true);
            link.is_offer_new = false;
            offers.extend(link.received_offer.clone());
        }
        for offer in offers {
            if offer.is_permanent && !std::mem::replace(&mut self.hubs.is_leaf, true) {
                // Its other neighbours may be behind the same NAT.
                self.hubs.preferred.clear();
            }
            self.learn_hubs(&offer.hubs, roster, effects);
        }
        for peer in self.surplus(roster) {
            self.leave(&peer, effects);
            self.away.failed(peer, Did::Surplus, now, &mut self.draw);
        }
        let counts = |(peer, link): &(&NodeKey, &Link)| {
            let is_known = self.hubs.preferred.contains(peer) && link.reach != Reach::Undialable;
            let is_dialable = !self.hubs.is_leaf && link.reach == Reach::Dialable;
            (!link.is_metered || link.kind == Kind::Authority)
                && (self.plan.is_metered || is_known || is_dialable || link.is_confirmed_hub())
        };
        let linked: Vec<NodeKey> =
            self.uplinks().filter(counts).map(|(key, _)| *key).take(self.wanted_hubs()).collect();
        for peer in &linked {
            self.hubs.prefer(*peer, 0);
            // No offer can displace it from there.
            self.hubs.add_fallback(*peer, true);
        }
        self.hubs.full.retain(|_, expiry| linked.is_empty() && now < *expiry);
        if linked.len() < self.wanted_hubs()
            && let Some(hub) = self.next_hub(linked.is_empty(), now, roster)
        {
            self.approach(hub, Aim::Hub, now, roster, effects);
        } else if let Some(hub) = self.missing_home_hub(now, roster) {
            self.approach(hub, Aim::Hub, now, roster, effects);
        }
    }

    /// Whether an unmetered site is of this site's region, which has a name.
    fn is_at_home(&self, site: &NodeKey, roster: &dyn Roster) -> bool {
        let region = self.here.as_ref().map(|here| &here.region).filter(|region| !region.is_empty());
        region.is_some() && roster.place(site).is_some_and(|it| Some(&it.region) == region && !it.is_metered)
    }

    /// The hub of its own region that a leaf should try now, while all its hubs are abroad. Otherwise the images of its
    /// region would cross to another one and back.
    fn missing_home_hub(&self, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        if !self.hubs.is_leaf || !self.has_hub() || self.links.values().any(|link| link.aim() == Some(Aim::Hub)) {
            return None;
        }
        if self.uplinks().any(|(peer, _)| self.is_at_home(peer, roster)) {
            return None;
        }
        let is_due = |site: &&NodeKey| {
            let is_eager = !self.plan.is_metered && self.away.failures(site) < EAGER_ATTEMPTS;
            self.is_at_home(site, roster)
                && self.evaluate(site, roster).is_some_and(|(kind, _)| {
                    let is_known = kind == Kind::Authority || self.hubs.preferred.contains(site);
                    is_known && !self.is_local(site, kind) && !self.is_known_leaf(site, now)
                })
                && self.is_unlinked(site)
                && if is_eager { self.away.may_probe(site, now) } else { self.away.may_try(site, now) }
        };
        self.hubs.preferred.iter().chain(&self.hubs.fallbacks).find(is_due).copied()
    }

    /// The uplinks that this site does not need.
    fn surplus(&self, roster: &dyn Roster) -> Vec<NodeKey> {
        let is_limited = |link: &Link| self.plan.is_metered && link.origin() != Some(Origin::AskedForAudience);
        let mut hubs: Vec<_> = self.uplinks().filter(|(_, link)| link.is_confirmed_hub() || is_limited(link)).collect();
        hubs.sort_by_key(|(peer, link)| {
            let is_proven = link.is_confirmed_hub() || link.reach == Reach::Dialable;
            (link.is_metered, !is_proven, !self.held.contains(peer), link.kind != Kind::Authority, link.since)
        });
        // The best hub of this site's region stays, whatever its age.
        if let Some(home) =
            hubs.iter().position(|(peer, link)| link.is_confirmed_hub() && self.is_at_home(peer, roster))
        {
            hubs[..=home].rotate_right(1);
        }
        let named = |(peer, link): &(&NodeKey, &Link)| -> Vec<NodeKey> {
            link.received_offer.iter().flat_map(|offer| &offer.hubs).chain([*peer]).copied().collect()
        };
        let of_kept: Vec<NodeKey> = hubs.iter().take(self.wanted_hubs()).flat_map(named).collect();
        let is_surplus = |rank: usize, peer: &NodeKey, link: &Link| {
            let Some(offer) = link.received_offer.as_ref().filter(|_| !self.plan.is_metered) else {
                return rank >= self.wanted_hubs();
            };
            let chosen = self.uplinks().filter(|(_, other)| other.origin() == Some(Origin::Chosen));
            let has_slots = chosen.clone().count() >= FEW_UPLINKS
                && (link.kind != Kind::Far || chosen.clone().any(|(_, other)| other.kind == Kind::Far));
            // A hub that has no known link with the others may have no way to them but this site.
            rank >= self.wanted_hubs() && named(&(peer, link)).iter().any(|hub| of_kept.contains(hub))
                || has_slots && !offer.is_permanent && !offer.hubs.is_empty()
                || link.is_metered && self.uplinks().any(|(_, other)| !other.is_metered)
        };
        let surplus = hubs.into_iter().enumerate().filter(|(rank, (peer, link))| is_surplus(*rank, peer, link));
        surplus.map(|(_, (peer, _))| *peer).filter(|peer| !self.held.contains(peer)).collect()
    }

    /// The hub to try now. The first gets a probe in every interval, and all others share a second one.
    fn next_hub(&mut self, has_none: bool, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        let mut pending = self.links.values().filter(|link| link.aim() == Some(Aim::Hub));
        if pending.any(|link| now < link.since + HEAD_START) {
            return None;
        }
        let is_isolated = self.is_isolated();
        let searches_all = is_isolated || has_none && self.plan.is_metered;
        let is_authority =
            |site: &NodeKey| self.evaluate(site, roster).is_some_and(|(kind, _)| kind == Kind::Authority);
        let is_fallback = |site: &&NodeKey| !self.hubs.preferred.contains(site) && (searches_all || is_authority(site));
        let fallbacks = self.hubs.fallbacks.iter().filter(is_fallback);
        let is_usable = |site: &NodeKey| {
            let is_free = |is_metered: bool| {
                let is_leaf = self.is_known_leaf(site, now) && !self.hubs.preferred.contains(site);
                is_isolated || has_none && is_authority(site) || !is_metered && !is_leaf
            };
            let place = self.evaluate(site, roster).filter(|_| self.role(site).is_none());
            place.is_some_and(|(kind, is_metered)| !self.is_local(site, kind) && is_free(is_metered))
        };
        // A second hub is not urgent, and the one that was named may be out of this site's reach.
        let is_due = |site: &NodeKey| {
            let is_urgent = has_none || self.away.failures(site) < EAGER_ATTEMPTS;
            self.is_unlinked(site)
                && if is_urgent { self.away.may_probe(site, now) } else { self.away.may_try(site, now) }
        };
        let sites: Vec<NodeKey> = self.hubs.preferred.iter().chain(fallbacks).copied().filter(is_usable).collect();
        let is_eager = |rank: usize, site: &NodeKey| {
            let attempts = if self.hubs.preferred.contains(site) { EAGER_ATTEMPTS } else { 1 };
            rank == 0 || self.away.failures(site) < attempts
        };
        if let Some((_, site)) = sites.iter().enumerate().find(|(rank, site)| is_eager(*rank, site) && is_due(site)) {
            return Some(*site);
        }
        if now < self.hubs.next_turn {
            return None;
        }
        let others: Vec<NodeKey> = sites.into_iter().filter(is_due).collect();
        let turn = usize::try_from(now.as_secs() / PROBE_EVERY.as_secs()).unwrap_or(0);
        let any =
            roster.nth(turn % roster.count().max(1)).filter(|site| searches_all && is_usable(site) && is_due(site));
        self.hubs.next_turn = now + PROBE_EVERY;
        // The smaller of two draws favours the better candidates.
        others.get(self.draw.below(others.len() + 1).min(self.draw.below(others.len() + 1))).copied().or(any)
    }

    /// Probes a possible hub that the rest of the mesh has lost, although this leaf has its hubs: the two may reach each
    /// other only this way. A metered site does so only for authorities.
    pub fn seek_missing(
        &mut self,
        is_missing: &dyn Fn(&NodeKey) -> bool,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        if !self.hubs.is_leaf || now < self.hubs.next_seek || !self.has_hub() {
            return effects;
        }
        self.hubs.next_seek = now + PROBE_EVERY;
        let fits = |site: &&NodeKey| {
            self.evaluate(site, roster).is_some_and(|(kind, is_metered)| {
                !is_metered && (!self.plan.is_metered || kind == Kind::Authority) && self.may_try(site, kind, now)
            })
        };
        if let Some(site) = self.hubs.fallbacks.iter().filter(|site| is_missing(site)).find(fits).copied() {
            self.approach(site, Aim::Hub, now, roster, &mut effects);
        }
        effects
    }

    /// Links a site that fills no slots with some sites of its LAN, which costs nothing.
    pub(super) fn keep_lan(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        let linked = self.links.values().filter(|link| link.is_local && link.origin() != Some(Origin::Asked)).count();
        if linked >= usize::from(self.plan.lan) || self.tally().open >= MAX_PENDING {
            return;
        }
        let sites = self.hubs.labelled.iter().chain(&self.hubs.nearby).copied();
        let free: Vec<NodeKey> = sites.filter(|site| self.is_unlinked(site) && self.away.may_try(site, now)).collect();
        if let Some(site) = self.draw.one(&free).copied() {
            self.approach(site, Aim::Slot, now, roster, effects);
        }
    }
}
