//! The hub's side of a leaf link: admission outside the slots, and the other hubs that a leaf is told about.
//!
//! A neighbour is a leaf if this site can't dial it back, if it is metered, or if it is isolated and no slot is free.
//! Leaves take no slot, so any number of captured ones displaces no other neighbour.

use std::collections::BTreeMap;
use std::time::Duration;

use super::guard::Guard;
use super::link::{Link, Origin, Reach, Role};
use super::machine::{Overlay, OverlayEffect};
use super::message::{LeafOffer, Message, Why};
use super::slots::Kind;
use super::{MAX_LEAVES, MAX_OTHER_HUBS, TURNED_AWAY};
use crate::identity::NodeKey;
use crate::roster::Roster;

/// The shortest interval between two offers to a leaf, which must stay within the leaf's message budget.
const OFFER_INTERVAL: Duration = Duration::from_secs(12);

/// The age from which a neighbour is named as a hub. Its status, with its addresses, has arrived by then.
const HUB_AGE: Duration = Duration::from_secs(8);

/// The time after which a leaf that can be dialled is reported as one. Most find a slot elsewhere sooner.
const SETTLED: Duration = Duration::from_secs(60);

/// The time for which a site is not dialled after it was last this site's leaf.
pub(super) const LEAF_MEMORY: Duration = Duration::from_secs(7 * 24 * 3600);

/// The same for the leaf of a neighbour, which may be lying.
const REPORT_MEMORY: Duration = Duration::from_secs(15 * 60);

/// The state about leaves that are not linked to this site. Bounded by the roster.
#[derive(Debug, Default)]
pub(super) struct Leaves {
    /// The leaves of this and other hubs, with the expiry of that knowledge.
    pub(super) known: BTreeMap<NodeKey, Duration>,
    /// The isolated sites that were refused at [`MAX_LEAVES`], with the time by which they will have asked again.
    pub(super) refused: BTreeMap<NodeKey, Duration>,
}

impl Overlay {
    /// Starts the test whether the peer of a new connection can be dialled.
    pub fn test_reach(&mut self, peer: NodeKey) -> Vec<OverlayEffect> {
        let Some(link) = self.links.get_mut(&peer) else { return Vec::new() };
        if link.is_local || link.is_metered || self.plan.is_metered {
            return Vec::new();
        }
        link.reach = Reach::Testing;
        vec![OverlayEffect::DialBack(peer)]
    }

    /// Handles the result of [`OverlayEffect::DialBack`]. A later result replaces an earlier one.
    pub fn dialled_back(
        &mut self,
        peer: NodeKey,
        is_reached: bool,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        let Some(link) = self.links.get_mut(&peer) else { return effects };
        link.reach = if is_reached { Reach::Dialable } else { Reach::Undialable };
        if is_reached {
            self.leaves.known.remove(&peer);
        }
        if let Some(why) = link.deferred.take() {
            // A request is valid in every state of a connection.
            let _ = self.take(peer, Message::Ask(why), now, roster, &mut effects);
        }
        effects
    }

    /// Notes that a site is a neighbour's leaf. It dials out by itself, so this site stops dialling it.
    pub fn note_leaf(&mut self, site: NodeKey, now: Duration) {
        let expiry = self.leaves.known.entry(site).or_default();
        *expiry = (now + REPORT_MEMORY).max(*expiry);
    }

    /// A neighbour's role.
    #[must_use]
    pub fn role(&self, peer: &NodeKey) -> Option<Role> {
        self.links.get(peer)?.role()
    }

    /// The neighbours whose roles are no longer expected to change.
    pub fn settled_roles(&self, now: Duration) -> impl Iterator<Item = (NodeKey, Role)> {
        self.links.iter().filter_map(move |(peer, link)| {
            let role = link.role().filter(|_| link.reach != Reach::Testing)?;
            (role != Role::Leaf || self.needs_hub(link) || now >= link.since + SETTLED).then_some((*peer, role))
        })
    }

    /// The number of leaves.
    #[must_use]
    pub fn leaf_count(&self) -> usize {
        self.links.values().filter(|link| link.role() == Some(Role::Leaf)).count()
    }

    /// The number of isolated sites that were refused lately, because this site has [`MAX_LEAVES`] leaves.
    #[must_use]
    pub fn refused_leaves(&self) -> usize {
        self.leaves.refused.len()
    }

    pub(super) fn is_known_leaf(&self, site: &NodeKey, now: Duration) -> bool {
        self.leaves.known.get(site).is_some_and(|expiry| now < *expiry)
    }

    /// Whether a peer is a leaf even if a slot is free.
    pub(super) fn needs_hub(&self, link: &Link) -> bool {
        !link.is_local && (link.reach == Reach::Undialable || link.is_metered && !self.plan.is_metered)
    }

    /// Answers a request that gets no slot. Returns `false` if it is left to an ordinary refusal.
    pub(super) fn admit_leaf(
        &mut self,
        peer: NodeKey,
        why: Why,
        now: Duration,
        effects: &mut Vec<OverlayEffect>,
    ) -> bool {
        let needs_hub = self.links.get(&peer).is_some_and(|link| self.needs_hub(link));
        if !self.guards.has(Guard::Alone) || !needs_hub && why != Why::Alone {
            return false;
        }
        // Half of the capacity is reserved for sites that have no other hub.
        let limit = if why == Why::Slot { MAX_LEAVES / 2 } else { MAX_LEAVES };
        let hubs = self.other_hubs(now);
        if self.leaf_count() < limit {
            let offer = self.offer(&peer, &hubs, now);
            effects.push(OverlayEffect::Send(peer, offer.unwrap_or(Message::Yes).encode()));
            self.leaves.refused.remove(&peer);
            self.accept(peer, Origin::Leaf, now, effects);
            return true;
        }
        if why == Why::Slot {
            return false;
        }
        self.leaves.refused.insert(peer, now + 2 * TURNED_AWAY);
        let hubs = self.pick_hubs(&hubs, &peer);
        effects.push(OverlayEffect::Send(peer, Message::Full(hubs).encode()));
        true
    }

    /// Moves the neighbours that turned out to be leaves out of their slots, gives a slot to a leaf that turned out to
    /// be dialable, and keeps each leaf's offer current.
    pub(super) fn keep_leaves(&mut self, now: Duration, effects: &mut Vec<OverlayEffect>) {
        self.leaves.refused.retain(|_, expiry| now < *expiry);
        let is_candidate = |link: &Link| match link.role() {
            Some(Role::Leaf) => link.sent_offer.as_ref().is_none_or(|(at, _)| now >= *at + OFFER_INTERVAL),
            Some(Role::Peer) => link.sent_offer.is_none() && self.needs_hub(link),
            Some(Role::Hub) => link.reach == Reach::Undialable,
            None => false,
        };
        let peers: Vec<NodeKey> =
            self.links.iter().filter(|(_, link)| is_candidate(link)).map(|(key, _)| *key).collect();
        if peers.is_empty() {
            return;
        }
        let (hubs, mut count) = (self.other_hubs(now), self.leaf_count());
        for peer in peers {
            let Some(link) = self.links.get_mut(&peer) else { continue };
            match link.role() {
                // Neither can dial the other: they met by an introduction, and are equals.
                Some(Role::Hub) => link.set_origin(link.slot.unwrap_or(Origin::Chosen)),
                Some(Role::Peer) if link.received_offer.is_some() => {}
                Some(Role::Peer) if count >= MAX_LEAVES => continue,
                Some(Role::Peer) => {
                    link.set_origin(Origin::Leaf);
                    count += 1;
                }
                Some(Role::Leaf) | None => {}
            }
            let was_permanent = link.sent_offer.as_ref().is_some_and(|(_, sent)| sent.is_permanent);
            if let Some(offer) = self.offer(&peer, &hubs, now) {
                effects.push(OverlayEffect::Send(peer, offer.encode()));
            }
            if was_permanent && self.promote_leaf(&peer) {
                effects.push(OverlayEffect::Send(peer, Message::Yes.encode()));
                count -= 1;
            }
        }
    }

    /// Gives a free slot to a leaf that needs no hub any more. Returns whether it did. The first dial-back misses a site
    /// that listens only on TCP, because its addresses arrive later.
    fn promote_leaf(&mut self, peer: &NodeKey) -> bool {
        let is_able = self.links.get(peer).is_some_and(|link| link.role() == Some(Role::Leaf) && !self.needs_hub(link));
        let is_due = is_able && self.has_free_slot();
        let Some(link) = self.links.get_mut(peer).filter(|_| is_due) else { return false };
        link.set_origin(link.slot.unwrap_or(Origin::Asked));
        link.sent_offer = None;
        true
    }

    pub(super) fn has_free_slot(&self) -> bool {
        self.tally().ordinary(&self.shares) < self.shares.most
    }

    /// Builds a leaf's offer, unless its last one still holds.
    fn offer(&mut self, peer: &NodeKey, hubs: &[NodeKey], now: Duration) -> Option<Message> {
        let is_permanent = self.needs_hub(self.links.get(peer)?);
        if let Some((checked, sent)) = &mut self.links.get_mut(peer)?.sent_offer {
            *checked = now;
            let available = hubs.iter().filter(|hub| *hub != peer).count();
            let valid = sent.hubs.iter().filter(|hub| hubs.contains(hub)).count();
            if valid >= available.min(2) && sent.is_permanent == is_permanent {
                return None;
            }
        }
        let offer = LeafOffer { is_permanent, hubs: self.pick_hubs(hubs, peer) };
        self.links.get_mut(peer)?.sent_offer = Some((now, offer.clone()));
        Some(Message::Leaf(offer))
    }

    /// The neighbours that could take this site's leaves.
    fn other_hubs(&self, now: Duration) -> Vec<NodeKey> {
        let fits = |link: &Link| {
            let is_dialable = link.reach == Reach::Dialable || link.is_local;
            link.role().is_some() && is_dialable && !link.is_metered && now >= link.since + HUB_AGE
        };
        self.links.iter().filter(|(_, link)| fits(link)).map(|(key, _)| *key).collect()
    }

    /// Draws some hubs for a leaf, so that the leaves spread out. Authorities come first, and other regions last.
    fn pick_hubs(&mut self, hubs: &[NodeKey], leaf: &NodeKey) -> Vec<NodeKey> {
        let mut picked: Vec<NodeKey> = hubs.iter().filter(|hub| *hub != leaf).copied().collect();
        let count = picked.len();
        self.draw.shuffle(&mut picked, count);
        picked
            .sort_by_key(|hub| self.links.get(hub).map(|link| (link.kind != Kind::Authority, link.kind == Kind::Far)));
        picked.truncate(MAX_OTHER_HUBS);
        picked
    }
}
