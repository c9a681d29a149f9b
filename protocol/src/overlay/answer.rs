//! Handling of peer messages and admission of neighbour requests. State lives in [`Overlay`].

use std::time::Duration;

use super::backoff::Did;
use super::link::{Aim, Origin, Reach, State, Tally};
use super::machine::{Fault, Overlay, OverlayEffect};
use super::message::{Message, Why};
use super::passive::{Entry, Source};
use super::slots::Kind;
use super::{MAX_LEAF_UPLINKS, MAX_OTHERS, MAX_SHUFFLE};
use crate::identity::NodeKey;
use crate::roster::Roster;

impl Overlay {
    pub(super) fn take(
        &mut self,
        peer: NodeKey,
        message: Message,
        now: Duration,
        roster: &dyn Roster,
        effects: &mut Vec<OverlayEffect>,
    ) -> Result<(), Fault> {
        let Some(link) = self.links.get_mut(&peer) else { return Ok(()) };
        let (is_lan, is_metered) = (link.is_local, link.is_metered);
        match (message, link.state) {
            (Message::Ask(_), State::Neighbour(_)) => effects.push(OverlayEffect::Send(peer, Message::Yes.encode())),
            // Simultaneous requests: both sides want the link, so a request counts as acceptance.
            (Message::Ask(_), State::Asking(aim)) | (Message::Yes, State::Asking(aim)) => {
                self.won(peer, aim, now, effects);
            }
            (Message::Ask(why), State::Waiting) => self.asked(peer, why, now, roster, effects),
            (Message::Leaf(offer), State::Asking(_)) => {
                self.accept(peer, Origin::Hub, now, effects);
                self.offered(peer, offer);
            }
            (Message::Leaf(offer), State::Neighbour(_)) => self.offered(peer, offer),
            (Message::Full(others), State::Asking(_)) => {
                // The connection stays until it expires, so that the other hubs can be located over it.
                link.state = State::Waiting;
                self.refused_as_full(peer, &others, now, roster, effects);
            }
            // It is also sent when requests crossed while one connection replaced another.
            (Message::Yes, State::Neighbour(_)) => self.accepted_again(&peer),
            (Message::No(others), State::Asking(aim)) => {
                self.leave(&peer, effects);
                self.punches = self.punches.saturating_sub(u32::from(self.depends_on_hubs()));
                // Peers behind one uplink are few, so they back off from each other only briefly.
                let is_soon = aim == Aim::Audience || is_lan;
                let did = if is_soon {
                    Did::RefusedAudience
                } else if is_metered || self.has_hub() {
                    Did::Surplus
                } else {
                    Did::Refused
                };
                self.away.failed(peer, did, now, &mut self.draw);
                self.audiences_at = Duration::ZERO;
                self.hear(peer, others, roster);
            }
            (Message::No(_) | Message::Full(_), State::Neighbour(_)) => {
                self.leave(&peer, effects);
                self.away.failed(peer, Did::Refused, now, &mut self.draw);
            }
            (Message::Shuffle(keys), State::Neighbour(_)) => {
                let own = self.sample(MAX_SHUFFLE / 2, &peer);
                effects.push(OverlayEffect::Send(peer, Message::Shuffled(own).encode()));
                self.hear(peer, keys, roster);
            }
            (Message::Shuffled(keys), State::Neighbour(_)) if link.shuffles > 0 => {
                link.shuffles -= 1;
                self.hear(peer, keys, roster);
            }
            (_, _) => return Err(Fault::OutOfOrder),
        }
        Ok(())
    }

    /// Adds the peers that `from` named to the passive view.
    fn hear(&mut self, from: NodeKey, keys: Vec<NodeKey>, roster: &dyn Roster) {
        for key in keys {
            if let Some((kind, is_metered)) = self.evaluate(&key, roster).filter(|_| !self.links.contains_key(&key)) {
                let entry = Entry { kind, is_metered, source: Source::Heard(from) };
                self.passive.add(key, entry, &mut self.draw);
            }
        }
    }

    /// Makes a neighbour of a peer that accepted this site's request.
    fn won(&mut self, peer: NodeKey, aim: Aim, now: Duration, effects: &mut Vec<OverlayEffect>) {
        let origin = match aim {
            Aim::Slot | Aim::Improve | Aim::Hub => Origin::Chosen,
            Aim::Audience => Origin::Audience,
        };
        self.accept(peer, origin, now, effects);
        if aim == Aim::Improve {
            let kind = self.links.get(&peer).map(|link| link.kind);
            let others: Vec<NodeKey> = self
                .neighbours()
                .filter(|(key, held)| **key != peer && Some(held.kind) == kind && held.origin == Origin::Chosen)
                .map(|(key, _)| *key)
                .collect();
            if let Some(out) = self.draw.one(&others).copied() {
                self.displace(&out, effects);
            }
        }
        // Over the slot limit: reclaim lent slots.
        for _ in 0..self.links.len() {
            let tally = self.tally();
            if tally.ordinary(&self.shares) <= self.shares.most {
                return;
            }
            let Some(out) = self.spare(&peer, &tally, now) else { return };
            self.turn_out(out, now, effects);
        }
    }

    /// Picks a neighbour to displace: an inbound one in a lent slot, then a chosen one in a lent slot, then any inbound
    /// one.
    fn spare(&mut self, newest: &NodeKey, tally: &Tally, now: Duration) -> Option<NodeKey> {
        let shares = self.shares;
        let lent_asked = |kind: usize| tally.asked[kind] > shares.asked[kind];
        let lent_chosen =
            |kind: usize| tally.own[kind] > shares.own[kind] && tally.of_kind(kind, &shares) > shares.plan[kind];
        let pick = |origin: Origin, from: &dyn Fn(usize) -> bool| -> Vec<NodeKey> {
            self.neighbours()
                .filter(|(key, held)| *key != newest && held.origin == origin && from(held.kind.index()))
                .map(|(key, _)| *key)
                .collect()
        };
        let last = |from: &dyn Fn(usize) -> bool| self.admission.last(pick(Origin::Asked, from).into_iter(), now);
        if let Some(lent) = last(&lent_asked) {
            return Some(lent);
        }
        let chosen = pick(Origin::Chosen, &lent_chosen);
        if chosen.is_empty() { last(&|_| true) } else { self.draw.one(&chosen).copied() }
    }

    /// Displaces a neighbour that is inbound or in a lent slot, and blocks its return for a while.
    fn turn_out(&mut self, peer: NodeKey, now: Duration, effects: &mut Vec<OverlayEffect>) {
        self.admission.turn_away(peer, now);
        self.displace(&peer, effects);
    }

    /// Frees a neighbour's slot. A neighbour that an audience needs stays as an audience link.
    fn displace(&mut self, peer: &NodeKey, effects: &mut Vec<OverlayEffect>) {
        if self.held.contains(peer)
            && let Some(link) = self.links.get_mut(peer)
            && let State::Neighbour(held) = &mut link.state
        {
            held.origin = Origin::Audience;
            return;
        }
        self.leave(peer, effects);
    }

    /// Handles a neighbour request.
    fn asked(&mut self, peer: NodeKey, why: Why, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        // The peer was rejected recently. A slot freed since then goes to others first.
        let is_early = self.admission.is_turned_away(&peer, now);
        let is_full = is_early || self.tally().ordinary(&self.shares) >= self.shares.most;
        // The dial-back decides between a slot and a leaf. Nobody is displaced or refused before that.
        if let Some(link) = self.links.get_mut(&peer).filter(|link| is_full && link.reach == Reach::Testing) {
            link.deferred = Some(why);
            return;
        }
        let Some(link) = self.links.get(&peer) else { return };
        // A site that dials a metered one depends on it, unless it is an authority that comes to be its hub.
        let is_costly =
            self.plan.is_metered && !link.is_local && (link.kind != Kind::Authority || self.uplinks().next().is_some());
        if why == Why::Slot && !link.is_local && self.depends_on_hubs() && self.uplinks().count() >= MAX_LEAF_UPLINKS {
            return effects.push(OverlayEffect::Send(peer, Message::No(Vec::new()).encode()));
        }
        let origin = if !is_early && !is_costly && !self.needs_hub(link) && self.room_for(&peer, why, now, effects) {
            Some(Origin::Asked)
        } else if self.admit_leaf(peer, why, now, effects) {
            return;
        } else {
            (why == Why::Audience && self.has_room_for_member(&peer, roster)).then_some(Origin::AskedForAudience)
        };
        let answer = match origin {
            Some(_) => Message::Yes,
            None if is_early => Message::No(Vec::new()),
            None => Message::No(self.sample(MAX_OTHERS, &peer)),
        };
        let is_lan = self.links.get(&peer).is_some_and(|link| link.is_local);
        if origin.is_none() && !is_lan {
            self.admission.turn_away(peer, now);
        }
        effects.push(OverlayEffect::Send(peer, answer.encode()));
        if let Some(origin) = origin {
            self.accept(peer, origin, now, effects);
        }
    }

    /// Finds an ordinary slot for a requesting peer, displacing another neighbour if needed. Returns whether there is
    /// one.
    fn room_for(&mut self, peer: &NodeKey, why: Why, now: Duration, effects: &mut Vec<OverlayEffect>) -> bool {
        let Some(kind) = self.links.get(peer).map(|link| link.kind.index()) else { return false };
        let (tally, shares) = (self.tally(), self.shares);
        if tally.ordinary(&shares) < shares.most {
            return true;
        }
        if why == Why::Audience {
            return false;
        }
        let has_share = tally.asked[kind] < shares.asked[kind]
            || shares.is_guarded && tally.of_kind(kind, &shares) < shares.plan[kind];
        // Candidates are those over their kind's share, and also those of the peer's kind if it has its full share.
        let slots: Vec<NodeKey> = self
            .neighbours()
            .filter(|(_, held)| {
                let of = held.kind.index();
                let is_lent = tally.asked[of] > shares.asked[of];
                held.origin == Origin::Asked && (is_lent || !has_share && of == kind)
            })
            .map(|(key, _)| *key)
            .collect();
        let last = self.admission.last(slots.into_iter(), now);
        let out = last.filter(|last| has_share || self.admission.precedes(peer, last, now));
        let Some(out) = out else { return false };
        self.turn_out(out, now, effects);
        true
    }

    fn has_room_for_member(&self, peer: &NodeKey, roster: &dyn Roster) -> bool {
        let tally = self.tally();
        let room = self.shares.audience;
        tally.asked_audience < room / 2
            && tally.asked_audience + tally.extra(&self.shares) < room
            && roster.audiences().iter().any(|audience| audience.members.binary_search(peer).is_ok())
    }
}
