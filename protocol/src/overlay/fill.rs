//! Selection of outbound neighbours. State lives in [`Overlay`].

use std::time::Duration;

use super::guard::Guard;
use super::link::{Aim, Origin, Tally};
use super::machine::{Overlay, OverlayEffect};
use super::passive::{Entry, Source};
use super::slots::Kind;
use super::{IMPROVE_EVERY, LOOKS_A_TICK, MAX_LEAF_UPLINKS, MAX_PENDING};
use crate::identity::NodeKey;
use crate::roster::Roster;

impl Overlay {
    /// Dials for slots that are empty.
    pub(super) fn fill(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        let mut looks = LOOKS_A_TICK;
        loop {
            let tally = self.tally();
            if tally.open >= MAX_PENDING || !self.rate.is_ready(now) {
                return;
            }
            let Some(peer) = self.candidate(&tally, &mut looks, now, roster) else { return };
            self.approach(peer, Aim::Slot, now, roster, effects);
        }
    }

    /// Returns the next peer to try. `None` if no slot needs filling or no candidate is known.
    fn candidate(&mut self, tally: &Tally, looks: &mut usize, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        // A leaf is told about other hubs. It reaches the remaining sites only by hole punching.
        let is_leaf = self.depends_on_hubs();
        let may_punch = is_leaf && self.punches > 0 && self.uplinks().count() + tally.open + 1 < MAX_LEAF_UPLINKS;
        let may_fill = |kind: Kind| !is_leaf || kind == Kind::Lan || may_punch && kind != Kind::Authority;
        let wanted = Kind::ALL.map(|kind| may_fill(kind) && tally.wants(kind.index(), &self.shares));
        let wants_any = may_fill(Kind::Near) && tally.wants_any(&self.shares);
        let is_guarded = self.shares.is_guarded;
        let wants = |kind: Kind| wanted[kind.index()] || !is_guarded && wants_any;
        let reserved = Kind::ALL.iter().any(|kind| wants(*kind));
        if !reserved && !wants_any {
            return None;
        }
        self.search.wake(now, roster, &mut self.draw);
        // Peers may name candidates maliciously, so every second one is drawn from the roster.
        let by_roster = self.guards.has(Guard::Roster) && self.is_named_before;
        if by_roster {
            // Try only once: most draws miss a kind that is rare in the roster.
            self.is_named_before = false;
            if let Some(peer) = self.drawn(&wanted, looks, now, roster) {
                return Some(peer);
            }
        }
        for kind in Kind::ALL.into_iter().filter(|kind| wants(*kind)) {
            if let Some(peer) = self.named(|held| held.kind == kind && !held.is_metered, now) {
                self.is_named_before = true;
                return Some(peer);
            }
        }
        while *looks > 0 {
            *looks -= 1;
            let Some(key) = self.search.next(now, roster) else { break };
            let Some((kind, is_metered)) = self.evaluate(&key, roster) else { continue };
            if self.may_try(&key, kind, now) && !is_metered && reserved && wanted[kind.index()] {
                return Some(key);
            }
            if !self.links.contains_key(&key) && self.away.may_try(&key, now) {
                self.passive.add(key, Entry { kind, is_metered, source: Source::Roster }, &mut self.draw);
            }
        }
        // No peer of the missing kinds is known to be up, so lend their slots.
        if wants_any && self.search.is_through { self.any(&wanted, looks, now, roster) } else { None }
    }

    /// Draws a peer of a wanted kind uniformly from the roster.
    fn drawn(&mut self, wanted: &[bool; 4], looks: &mut usize, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        for _ in 0..LOOKS_A_TICK / 2 {
            *looks = looks.checked_sub(1)?;
            let Some(key) = roster.nth(self.draw.below(roster.count())) else { continue };
            let Some((kind, is_metered)) = self.evaluate(&key, roster) else { continue };
            if wanted[kind.index()] && !is_metered && self.may_try(&key, kind, now) {
                return Some(key);
            }
        }
        None
    }

    /// Draws any peer, preferably of a wanted kind. A metered peer is the last resort.
    fn any(&mut self, wanted: &[bool; 4], looks: &mut usize, now: Duration, roster: &dyn Roster) -> Option<NodeKey> {
        let (mut metered, mut other) = (None, None);
        let may_be_metered = self.uplinks().next().is_none() && self.tally().open == 0;
        for _ in 0..8.min(*looks) {
            let Some(key) = roster.nth(self.draw.below(roster.count())) else { continue };
            let Some((kind, is_metered)) =
                self.evaluate(&key, roster).filter(|(kind, _)| self.may_try(&key, *kind, now))
            else {
                continue;
            };
            if is_metered {
                metered = Some(key).filter(|_| may_be_metered);
            } else if wanted[kind.index()] {
                return Some(key);
            } else {
                other = Some(key);
            }
        }
        if other.is_some() {
            return other;
        }
        *looks = looks.saturating_sub(8);
        self.named(|held| !held.is_metered, now).or(metered).or_else(|| self.named(|_| may_be_metered, now))
    }

    /// Draws a peer from the passive view.
    fn named(&mut self, is_wanted: impl Fn(&Entry) -> bool, now: Duration) -> Option<NodeKey> {
        let fits = |(key, held): &(&NodeKey, &Entry)| {
            is_wanted(held) && !self.links.contains_key(key) && self.may_try(key, held.kind, now)
        };
        let peers: Vec<NodeKey> = self.passive.iter().filter(fits).map(|(key, _)| *key).collect();
        self.draw.one(&peers).copied()
    }

    /// Periodically replaces an outbound neighbour, so that partitions of the mesh reconnect and no neighbour stays
    /// forever. The old one is dropped once the new one has accepted.
    pub(super) fn improve(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        if now < self.improve_at || self.depends_on_hubs() {
            return;
        }
        self.improve_at = now + self.draw.about(IMPROVE_EVERY);
        let mut chosen: Vec<Kind> = self
            .neighbours()
            .filter(|(_, held)| held.origin == Origin::Chosen && matches!(held.kind, Kind::Far | Kind::Near))
            .map(|(_, held)| held.kind)
            .collect();
        self.draw.shuffle(&mut chosen, 1);
        let Some(kind) = chosen.first().copied().filter(|_| self.rate.is_ready(now)) else { return };
        for _ in 0..LOOKS_A_TICK {
            let Some(key) = roster.nth(self.draw.below(roster.count())) else { continue };
            // Also a reported leaf, so that false reports hide no site for good.
            if self.is_unlinked(&key)
                && self.away.may_try(&key, now)
                && self.evaluate(&key, roster) == Some((kind, false))
            {
                self.approach(key, Aim::Improve, now, roster, effects);
                return;
            }
        }
    }
}
