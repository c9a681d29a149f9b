//! The overlay of one site. [`Overlay`] owns its links, its views and its timers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::admission::Admission;
use super::backoff::{Away, DialRate, Did};
use super::guard::{Guard, Guards};
use super::link::{Aim, Link, Neighbour, Origin, State, Tally};
use super::message::{Message, Why};
use super::passive::{Entry, Passive, RememberedPeer, Source};
use super::search::Search;
use super::slots::{Kind, Shares, Slots};
use super::{
    ALONE_RETRY, ANSWER_WITHIN, DIAL_WITHIN, IMPROVE_EVERY, MAX_PASSIVE, MAX_SHUFFLE, MAX_WAITING, METERED_SLOWER,
    REMEMBER_EVERY, REMEMBER_PASSIVE_EVERY, SHUFFLE_EVERY,
};
use crate::identity::NodeKey;
use crate::rng::SeededRandom;
use crate::roster::{Roster, SitePlacement};

/// An action for the caller to perform, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverlayEffect {
    /// Connect to this site; [`Overlay::connected`] or [`Overlay::dial_failed`] follows.
    Dial(NodeKey),
    /// Close the connection or cancel the dial. The peer sees it closed, but the close is not reported back to this
    /// side.
    Close(NodeKey),
    /// Send these bytes to the peer, in order.
    Send(NodeKey, Vec<u8>),
    /// The peer became a neighbour, with the agreement of both sides.
    Up(NodeKey),
    /// The peer is no longer a neighbour.
    Down(NodeKey),
    /// Persist these peers, replacing the previous list. Pass them to [`Overlay::recall`] after a restart.
    Remember(Vec<RememberedPeer>),
    /// The peer violated the protocol. It is disconnected and blocked for a while.
    Failed(NodeKey, Fault),
}

/// A protocol violation by a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A message that is malformed or too long.
    #[error("an unreadable overlay message")]
    Encoding,
    /// An unsolicited response, or a message that only neighbours may send.
    #[error("an unexpected overlay message")]
    OutOfOrder,
    /// Many times the messages an honest site sends.
    #[error("too many overlay messages")]
    Flood,
}

/// The state machine that selects the neighbours of one site.
#[derive(Debug)]
pub struct Overlay {
    pub(super) guards: Guards,
    pub(super) plan: Slots,
    pub(super) shares: Shares,
    pub(super) draw: SeededRandom,
    /// This site's placement. `None` before the first call, or if the site is not admitted.
    pub(super) here: Option<SitePlacement>,
    started: bool,
    pub(super) links: BTreeMap<NodeKey, Link>,
    pub(super) passive: Passive,
    pub(super) away: Away,
    pub(super) search: Search,
    pub(super) rate: DialRate,
    /// Whether the last peer tried was named by other peers.
    pub(super) is_named_before: bool,
    recalled: Vec<RememberedPeer>,
    remembered: Vec<RememberedPeer>,
    remembered_at: Duration,
    links_changed: bool,
    shuffle_at: Duration,
    pub(super) improve_at: Duration,
    pub(super) admission: Admission,
    /// Members this site wants links with now, for its audiences.
    pub(super) held: BTreeSet<NodeKey>,
    pub(super) audiences_at: Duration,
    /// The audience that is served first.
    pub(super) turn: usize,
    /// The next audience to serve first, and when, if not all fit.
    pub(super) next_turn: Option<(usize, Duration)>,
}

impl Overlay {
    /// Creates an overlay without connections. The seed must be random, secret and used for nothing else.
    #[must_use]
    pub fn new(plan: Slots, seed: [u8; 32]) -> Self {
        Self::guarded(plan, seed, Guards::default())
    }

    pub(super) fn guarded(plan: Slots, seed: [u8; 32], guards: Guards) -> Self {
        let mut draw = SeededRandom::new(seed);
        let admission = Admission::new(&mut draw, guards.has(Guard::Lots));
        let shares = Shares::new(plan, guards.has(Guard::Shares));
        Self {
            guards,
            plan,
            shares,
            draw,
            here: None,
            started: false,
            links: BTreeMap::new(),
            passive: Passive::new(shares.is_guarded),
            away: Away::default(),
            search: Search::new(),
            rate: DialRate::new(plan.is_metered),
            is_named_before: false,
            recalled: Vec::new(),
            remembered: Vec::new(),
            remembered_at: Duration::ZERO,
            links_changed: false,
            shuffle_at: Duration::ZERO,
            improve_at: Duration::ZERO,
            admission,
            held: BTreeSet::new(),
            audiences_at: Duration::ZERO,
            turn: 0,
            next_turn: None,
        }
    }

    /// Restores the peers persisted by [`OverlayEffect::Remember`]. Call it before anything else.
    pub fn recall(&mut self, passive: Vec<RememberedPeer>) {
        self.recalled = passive;
        // The most that are ever persisted. Neighbours come first.
        self.recalled.truncate(2 * MAX_PASSIVE);
    }

    /// Advances time. Call it about once a second. The first call starts the site.
    pub fn tick(&mut self, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        self.expire(now, &mut effects);
        if self.here.is_some() {
            self.shuffle(now, roster, &mut effects);
            self.keep_audiences(now, roster, &mut effects);
            let is_alone = self.neighbours().next().is_none();
            let wait = if self.plan.is_metered { 3 * ALONE_RETRY } else { ALONE_RETRY };
            self.away.alone = is_alone.then_some(wait);
            self.fill(now, roster, &mut effects);
            self.improve(now, roster, &mut effects);
            self.remember(now, &mut effects);
        }
        effects
    }

    /// Handles a new authenticated connection. `initiated` is whether this site dialled.
    pub fn connected(
        &mut self,
        peer: NodeKey,
        initiated: bool,
        now: Duration,
        roster: &dyn Roster,
    ) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        if initiated {
            self.rate.succeeded();
        }
        let Some((kind, is_metered)) = self.evaluate(&peer, roster).filter(|_| !self.away.is_shut_out(&peer, now))
        else {
            self.drop_link(&peer, &mut effects);
            effects.push(OverlayEffect::Close(peer));
            return effects;
        };
        self.away.came(&peer);
        let alone = self.is_alone(kind);
        let Some(link) = self.links.get_mut(&peer) else {
            self.make_room(now, &mut effects);
            self.links.insert(peer, Link::new(kind, is_metered, State::Waiting, now));
            return effects;
        };
        let aim = match link.state {
            State::Dialling(aim) | State::Asking(aim) => Some(aim),
            State::Waiting => None,
            // The connection was replaced, so messages on the old one may be lost. The side that wanted the link
            // requests it again.
            State::Neighbour(neighbour) => {
                effects.push(OverlayEffect::Down(peer));
                match neighbour.origin {
                    Origin::Chosen => Some(Aim::Slot),
                    Origin::Audience => Some(Aim::Audience),
                    Origin::Asked | Origin::AskedForAudience => None,
                }
            }
        };
        (link.since, link.shuffles) = (now, 0);
        link.state = aim.map_or(State::Waiting, State::Asking);
        if let Some(aim) = aim {
            effects.push(ask(peer, aim, alone));
        }
        effects
    }

    /// Handles a failed dial.
    pub fn dial_failed(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        self.start(now, roster);
        // The peer may have connected to this site meanwhile.
        if self.links.get(&peer).is_some_and(|link| matches!(link.state, State::Dialling(_))) {
            self.links.remove(&peer);
            self.rate.failed();
            self.is_silent(peer, now);
        }
        Vec::new()
    }

    /// Handles a connection closed by the peer or the network.
    pub fn closed(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        if let Some(link) = self.drop_link(&peer, &mut effects)
            && !matches!(link.state, State::Waiting)
        {
            self.is_silent(peer, now);
        }
        effects
    }

    /// Handles a message from a peer.
    pub fn receive(&mut self, peer: NodeKey, bytes: &[u8], now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        // Messages from a peer that was just dropped may still arrive.
        let Some(link) = self.links.get_mut(&peer) else { return effects };
        let taken = if link.budget.take(now) {
            match Message::decode(bytes) {
                Some(message) => self.take(peer, message, now, roster, &mut effects),
                None => Err(Fault::Encoding),
            }
        } else {
            Err(Fault::Flood)
        };
        if let Err(fault) = taken {
            effects.push(OverlayEffect::Failed(peer, fault));
            self.leave(&peer, &mut effects);
            self.passive.remove(&peer);
            self.away.failed(peer, Did::Fault, now, &mut self.draw);
        }
        effects
    }

    /// Handles a change of grants or audiences. Neighbours that are no longer admitted are dropped at once.
    pub fn roster_changed(&mut self, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        self.here = roster.place(&roster.me());
        let peers: Vec<NodeKey> = self.links.keys().copied().collect();
        for peer in peers {
            match self.evaluate(&peer, roster) {
                None => self.leave(&peer, &mut effects),
                Some((kind, is_metered)) => {
                    if let Some(link) = self.links.get_mut(&peer) {
                        (link.kind, link.is_metered) = (kind, is_metered);
                        if let State::Neighbour(neighbour) = &mut link.state {
                            neighbour.kind = kind;
                        }
                    }
                }
            }
        }
        let here = self.here.clone();
        self.passive.rejudge(|key| evaluate(here.as_ref()?, key, roster));
        self.search.reset();
        self.audiences_at = now;
        effects
    }

    /// Returns the neighbours, ascending by key.
    pub fn neighbours(&self) -> impl Iterator<Item = (&NodeKey, &Neighbour)> {
        self.links.iter().filter_map(|(key, link)| Some((key, link.neighbour()?)))
    }

    fn start(&mut self, now: Duration, roster: &dyn Roster) {
        if self.started {
            return;
        }
        self.started = true;
        self.here = roster.place(&roster.me());
        self.shuffle_at = now + self.draw.up_to(self.pace(SHUFFLE_EVERY));
        self.improve_at = now + self.draw.about(self.pace(IMPROVE_EVERY));
        self.remembered_at = now;
        for known in std::mem::take(&mut self.recalled) {
            if let Some((kind, is_metered)) = self.evaluate(&known.key, roster) {
                let source = if known.met { Source::Met } else { Source::Heard(known.key) };
                self.passive.add(known.key, Entry { kind, is_metered, source }, &mut self.draw);
            }
        }
    }

    pub(super) const fn pace(&self, usual: Duration) -> Duration {
        if self.plan.is_metered { usual.saturating_mul(METERED_SLOWER) } else { usual }
    }

    /// Returns a peer's kind and whether it is metered. `None` if it is not admitted or is this site.
    pub(super) fn evaluate(&self, peer: &NodeKey, roster: &dyn Roster) -> Option<(Kind, bool)> {
        evaluate(self.here.as_ref()?, peer, roster)
    }

    /// Whether this site is isolated in a way that a peer of this kind can fix: it has no neighbour, or none in another
    /// region.
    fn is_alone(&self, kind: Kind) -> bool {
        self.neighbours().all(|(_, held)| kind == Kind::Far && held.kind != Kind::Far)
    }

    pub(super) fn tally(&self) -> Tally {
        Tally::of(self.links.values())
    }

    /// Whether a connection may be made to a peer for a slot.
    pub(super) fn may_try(&self, peer: &NodeKey, now: Duration) -> bool {
        self.links.get(peer).is_none_or(|link| matches!(link.state, State::Waiting)) && self.away.may_try(peer, now)
    }

    /// Dials a peer, or sends the request if it is already connected.
    pub(super) fn approach(
        &mut self,
        peer: NodeKey,
        aim: Aim,
        now: Duration,
        roster: &dyn Roster,
        effects: &mut Vec<OverlayEffect>,
    ) {
        let Some((kind, is_metered)) = self.evaluate(&peer, roster) else {
            self.passive.remove(&peer);
            return;
        };
        let alone = self.is_alone(kind);
        if let Some(link) = self.links.get_mut(&peer) {
            (link.state, link.since) = (State::Asking(aim), now);
            effects.push(ask(peer, aim, alone));
        } else {
            self.links.insert(peer, Link::new(kind, is_metered, State::Dialling(aim), now));
            self.rate.dialled();
            effects.push(OverlayEffect::Dial(peer));
        }
    }

    /// Removes a link. A former neighbour moves to the passive view.
    pub(super) fn drop_link(&mut self, peer: &NodeKey, effects: &mut Vec<OverlayEffect>) -> Option<Link> {
        let link = self.links.remove(peer)?;
        if link.neighbour().is_some() {
            effects.push(OverlayEffect::Down(*peer));
            let entry = Entry { kind: link.kind, is_metered: link.is_metered, source: Source::Met };
            self.passive.add(*peer, entry, &mut self.draw);
            self.links_changed = true;
            self.audiences_at = Duration::ZERO;
        }
        Some(link)
    }

    /// Removes a link and closes its connection.
    pub(super) fn leave(&mut self, peer: &NodeKey, effects: &mut Vec<OverlayEffect>) {
        if self.drop_link(peer, effects).is_some() {
            effects.push(OverlayEffect::Close(*peer));
        }
    }

    /// Makes the peer a neighbour, after both sides agreed.
    pub(super) fn accept(&mut self, peer: NodeKey, origin: Origin, now: Duration, effects: &mut Vec<OverlayEffect>) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.state = State::Neighbour(Neighbour { kind: link.kind, origin, since: now });
            link.since = now;
            self.passive.remove(&peer);
            self.away.accepted(&peer);
            self.links_changed = true;
            self.audiences_at = Duration::ZERO;
            effects.push(OverlayEffect::Up(peer));
        }
    }

    pub(super) fn is_silent(&mut self, peer: NodeKey, now: Duration) {
        let times = self.away.failed(peer, Did::Silent, now, &mut self.draw);
        self.passive.failed(&peer, times);
        self.audiences_at = Duration::ZERO;
    }

    /// Samples peers that are up or were reported to be.
    pub(super) fn sample(&mut self, count: usize, except: &NodeKey) -> Vec<NodeKey> {
        let mut up: Vec<NodeKey> = self.neighbours().map(|(key, _)| *key).filter(|key| key != except).collect();
        let mut known: Vec<NodeKey> = self
            .passive
            .iter()
            .filter(|(key, held)| held.source != Source::Roster && *key != except)
            .map(|(key, _)| *key)
            .collect();
        self.draw.shuffle(&mut up, count / 2);
        up.truncate(count / 2);
        let rest = count - up.len();
        self.draw.shuffle(&mut known, rest);
        up.extend(known.into_iter().take(rest));
        up
    }

    /// Drops links that timed out.
    fn expire(&mut self, now: Duration, effects: &mut Vec<OverlayEffect>) {
        let late = |link: &Link| match link.state {
            State::Dialling(_) => now > link.since + DIAL_WITHIN,
            State::Asking(_) | State::Waiting => now > link.since + ANSWER_WITHIN,
            State::Neighbour(_) => false,
        };
        let late: Vec<NodeKey> = self.links.iter().filter(|(_, link)| late(link)).map(|(key, _)| *key).collect();
        for peer in late {
            let wanted = self.links.get(&peer).is_some_and(|link| link.aim().is_some());
            self.leave(&peer, effects);
            if wanted {
                self.rate.failed();
                self.is_silent(peer, now);
            }
        }
    }

    /// Evicts a waiting connection when at the limit: the oldest rejected one, or else the oldest of the most common
    /// kind.
    fn make_room(&mut self, now: Duration, effects: &mut Vec<OverlayEffect>) {
        let waiting = || self.links.iter().filter(|(_, link)| matches!(link.state, State::Waiting));
        if waiting().count() < MAX_WAITING {
            return;
        }
        let mut counts = [0_usize; 4];
        waiting().for_each(|(_, link)| counts[link.kind.index()] += 1);
        let most = counts.iter().max().copied().unwrap_or(0);
        let out = waiting()
            .filter(|(key, link)| self.admission.is_turned_away(key, now) || counts[link.kind.index()] == most)
            .min_by_key(|(key, link)| (!self.admission.is_turned_away(key, now), link.since))
            .map(|(key, _)| *key);
        if let Some(out) = out {
            self.leave(&out, effects);
        }
    }

    /// Sends a sample of peers to a random neighbour, preferably not a metered one.
    fn shuffle(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        if now < self.shuffle_at || roster.count() <= 2 {
            return;
        }
        self.shuffle_at = now + self.draw.about(self.pace(SHUFFLE_EVERY));
        let up = || self.links.iter().filter(|(_, link)| link.neighbour().is_some());
        let mut with: Vec<NodeKey> = up().filter(|(_, link)| !link.is_metered).map(|(key, _)| *key).collect();
        if with.is_empty() {
            with = up().map(|(key, _)| *key).collect();
        }
        let Some(with) = self.draw.one(&with).copied() else { return };
        let keys = self.sample(MAX_SHUFFLE / 2, &with);
        if let Some(link) = self.links.get_mut(&with) {
            link.shuffles = link.shuffles.saturating_add(1);
        }
        effects.push(OverlayEffect::Send(with, Message::Shuffle(keys).encode()));
    }

    /// Emits the peers to persist, if they changed.
    fn remember(&mut self, now: Duration, effects: &mut Vec<OverlayEffect>) {
        let every = if self.links_changed { REMEMBER_EVERY } else { REMEMBER_PASSIVE_EVERY };
        if now < self.remembered_at + every {
            return;
        }
        (self.remembered_at, self.links_changed) = (now, false);
        let up = self.neighbours().map(|(key, _)| RememberedPeer { key: *key, met: true });
        let known = self
            .passive
            .iter()
            .filter(|(_, held)| held.source != Source::Roster)
            .map(|(key, held)| RememberedPeer { key: *key, met: held.source == Source::Met });
        let all: Vec<RememberedPeer> = up.chain(known).take(2 * MAX_PASSIVE).collect();
        if all != self.remembered {
            self.remembered.clone_from(&all);
            effects.push(OverlayEffect::Remember(all));
        }
    }
}

pub(super) fn ask(peer: NodeKey, aim: Aim, alone: bool) -> OverlayEffect {
    let why = match aim {
        Aim::Audience => Why::Audience,
        Aim::Slot | Aim::Improve => {
            if alone {
                Why::Alone
            } else {
                Why::Slot
            }
        }
    };
    OverlayEffect::Send(peer, Message::Ask(why).encode())
}

fn evaluate(here: &SitePlacement, peer: &NodeKey, roster: &dyn Roster) -> Option<(Kind, bool)> {
    let there = roster.place(peer).filter(|_| *peer != roster.me())?;
    Some((Kind::of(here, &there), there.is_metered))
}
