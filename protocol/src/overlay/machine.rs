//! The overlay of one site. [`Overlay`] owns its links, its views and its timers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::admission::Admission;
use super::backoff::{Away, DialRate, Did};
use super::guard::{Guard, Guards};
use super::hubs::Hubs;
use super::leaves::{LEAF_MEMORY, Leaves};
use super::link::{Aim, Link, Neighbour, Origin, Reach, Role, State, Tally};
use super::message::{Message, Why};
use super::passive::{Entry, Passive, RememberedPeer, Source};
use super::search::Search;
use super::slots::{Kind, Shares, Slots};
use super::{
    ALONE_RETRY, ANSWER_WITHIN, DIAL_WITHIN, IMPROVE_EVERY, MAX_PASSIVE, MAX_SHUFFLE, MAX_WAITING, REMEMBER_EVERY,
    REMEMBER_PASSIVE_EVERY, SHUFFLE_EVERY,
};
use crate::identity::NodeKey;
use crate::rng::SeededRandom;
use crate::roster::{Roster, SitePlacement};

/// The number of dials that may fail while a neighbour could introduce the peer. Each costs both sites tens of kilobytes,
/// so later attempts are probes. A site that was isolated gets half of them back, since its NAT may have changed.
const PUNCHES: u32 = 4;

/// The number of uplinks below which a site counts as alone: a few sites may be cut off together.
pub(super) const FEW_UPLINKS: usize = 3;

/// An action for the caller to perform, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverlayEffect {
    /// Connect to this site; [`Overlay::connected`] or [`Overlay::dial_failed`] follows.
    Dial(NodeKey),
    /// Like [`Self::Dial`], but only if the site answers a probe of a few bytes.
    Probe(NodeKey),
    /// Test whether a connected peer can be dialled; [`Overlay::dialled_back`] follows.
    DialBack(NodeKey),
    /// Ask a connected peer for this site's addresses, and store them.
    Locate(NodeKey),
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
    pub(super) leaves: Leaves,
    pub(super) hubs: Hubs,
    /// The peers that have been connected since the start. Bounded by the roster.
    met: BTreeSet<NodeKey>,
    /// The remaining [`PUNCHES`].
    pub(super) punches: u32,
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
            rate: DialRate::new(),
            is_named_before: false,
            recalled: Vec::new(),
            remembered: Vec::new(),
            remembered_at: Duration::ZERO,
            links_changed: false,
            shuffle_at: Duration::ZERO,
            improve_at: Duration::ZERO,
            admission,
            leaves: Leaves::default(),
            hubs: Hubs::default(),
            met: BTreeSet::new(),
            punches: PUNCHES,
            held: BTreeSet::new(),
            audiences_at: Duration::ZERO,
            turn: 0,
            next_turn: None,
        }
    }

    /// Restores the peers persisted by [`OverlayEffect::Remember`]. Call it before anything else.
    pub fn recall(&mut self, passive: Vec<RememberedPeer>) {
        self.recalled = passive;
        // The most that are ever persisted. Hubs and neighbours come first.
        self.recalled.truncate(2 * MAX_PASSIVE);
    }

    /// Advances time. Call it about once a second. The first call starts the site.
    pub fn tick(&mut self, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        self.expire(now, &mut effects);
        if self.here.is_some() {
            self.away.alone = (self.is_isolated() && !self.plan.is_metered).then_some(ALONE_RETRY);
            let chosen = self.neighbours().filter(|(_, held)| held.origin == Origin::Chosen).count();
            self.away.is_well_linked = chosen >= self.shares.all_own();
            self.keep_leaves(now, &mut effects);
            self.keep_audiences(now, roster, &mut effects);
            self.keep_hubs(now, roster, &mut effects);
            if self.plan.is_metered || self.hubs.is_leaf {
                self.keep_lan(now, roster, &mut effects);
            }
            if !self.plan.is_metered {
                self.shuffle(now, roster, &mut effects);
                self.fill(now, roster, &mut effects);
                self.improve(now, roster, &mut effects);
            }
            self.remember(now, &mut effects);
        }
        effects
    }

    /// Handles a new authenticated connection. `initiated` is whether this site dialled. [`Self::test_reach`] follows.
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
        self.met.insert(peer);
        let alone = self.is_alone(&peer, kind, is_metered);
        let mut new = Link::new(kind, is_metered, self.is_local(&peer, kind), State::Waiting, now);
        new.reach = if initiated { Reach::Dialable } else { Reach::Untested };
        let Some(link) = self.links.get_mut(&peer) else {
            self.make_room(now, &mut effects);
            self.links.insert(peer, new);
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
                    Origin::Hub => Some(Aim::Hub),
                    Origin::Asked | Origin::AskedForAudience | Origin::Leaf => None,
                }
            }
        };
        self.punches += u32::from(link.took_credit);
        link.budget = std::mem::replace(link, new).budget.for_next_connection();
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

    /// Handles a dial that was answered, but whose handshake failed.
    pub fn dial_rejected(&mut self, peer: NodeKey, now: Duration) {
        if self.links.get(&peer).is_some_and(|link| matches!(link.state, State::Dialling(_))) {
            self.links.remove(&peer);
            self.rate.failed();
            self.away.failed(peer, Did::Rejected, now, &mut self.draw);
        }
    }

    /// Handles a connection closed by the peer or the network.
    pub fn closed(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) -> Vec<OverlayEffect> {
        let mut effects = Vec::new();
        self.start(now, roster);
        if let Some(link) = self.drop_link(&peer, &mut effects)
            && !matches!(link.state, State::Waiting)
        {
            if link.role() == Some(Role::Hub) {
                self.away.forget(Did::Surplus);
            }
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
        if let Some(here) = self.here.as_ref().filter(|here| here.is_metered != self.plan.is_metered) {
            self.plan = if here.is_metered { Slots::metered() } else { Slots::usual() };
            (self.shares, self.hubs.is_leaf) = (Shares::new(self.plan, self.shares.is_guarded), false);
            self.links.values_mut().for_each(|link| link.is_offer_new = link.received_offer.is_some());
            self.away.forget(Did::Surplus);
        }
        self.review_hubs(roster);
        self.met.retain(|site| roster.place(site).is_some());
        self.leaves.known.retain(|site, _| roster.place(site).is_some());
        let peers: Vec<NodeKey> = self.links.keys().copied().collect();
        for peer in peers {
            match self.evaluate(&peer, roster) {
                None => self.leave(&peer, &mut effects),
                Some((kind, is_metered)) => {
                    let is_local = self.is_local(&peer, kind);
                    if let Some(link) = self.links.get_mut(&peer) {
                        if link.is_metered && !is_metered && !is_local {
                            effects.push(OverlayEffect::DialBack(peer));
                        }
                        (link.kind, link.is_metered, link.is_local) = (kind, is_metered, is_local);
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

    /// The neighbours other than this site's leaves.
    pub fn peers(&self) -> impl Iterator<Item = NodeKey> {
        self.neighbours().filter(|(_, held)| held.origin != Origin::Leaf).map(|(key, _)| *key)
    }

    pub(super) fn start(&mut self, now: Duration, roster: &dyn Roster) {
        if self.started {
            return;
        }
        self.started = true;
        self.here = roster.place(&roster.me());
        self.shuffle_at = now + self.draw.up_to(SHUFFLE_EVERY);
        self.improve_at = now + self.draw.about(IMPROVE_EVERY);
        self.remembered_at = now;
        self.hubs.preferred = self.recalled.iter().take(2).filter(|known| known.met).map(|known| known.key).collect();
        self.review_hubs(roster);
        for known in std::mem::take(&mut self.recalled) {
            if let Some((kind, is_metered)) = self.evaluate(&known.key, roster) {
                let source = if known.met { Source::Met } else { Source::Heard(known.key) };
                self.passive.add(known.key, Entry { kind, is_metered, source }, &mut self.draw);
            }
        }
    }

    /// Returns a peer's kind and whether it is metered. `None` if it is not admitted or is this site.
    pub(super) fn evaluate(&self, peer: &NodeKey, roster: &dyn Roster) -> Option<(Kind, bool)> {
        evaluate(self.here.as_ref()?, peer, roster)
    }

    /// Whether this site needs a peer so much that it would be its leaf: it has no hub, and few uplinks or none to
    /// another region. A metered or local peer is needed only by a site without an unmetered uplink.
    fn is_alone(&self, peer: &NodeKey, kind: Kind, is_metered: bool) -> bool {
        let mut others = self.uplinks().filter(|(key, _)| *key != peer).map(|(_, link)| link);
        if is_metered || self.is_local(peer, kind) {
            return others.all(|link| link.is_metered);
        }
        let has_few = self.hubs.is_leaf || others.clone().count() < FEW_UPLINKS;
        others.clone().all(|link| link.role() != Some(Role::Hub))
            && (has_few || kind == Kind::Far && others.all(|link| link.kind != Kind::Far))
    }

    /// Whether this site has no neighbour outside its LAN.
    #[must_use]
    pub fn is_isolated(&self) -> bool {
        self.links.values().all(|link| link.is_local || link.neighbour().is_none())
    }

    pub(super) fn is_local(&self, peer: &NodeKey, kind: Kind) -> bool {
        kind == Kind::Lan || self.hubs.nearby.contains(peer)
    }

    /// Whether a peer is neither a neighbour nor being asked.
    pub(super) fn is_unlinked(&self, peer: &NodeKey) -> bool {
        self.links.get(peer).is_none_or(|link| matches!(link.state, State::Waiting))
    }

    pub(super) fn tally(&self) -> Tally {
        Tally::of(self.links.values())
    }

    /// Whether a connection may be made to a peer for a slot.
    pub(super) fn may_try(&self, peer: &NodeKey, kind: Kind, now: Duration) -> bool {
        let is_hopeless = self.is_known_leaf(peer, now) && !self.is_local(peer, kind);
        !is_hopeless && self.is_unlinked(peer) && self.away.may_try(peer, now)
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
        let alone = self.is_alone(&peer, kind, is_metered);
        if let Some(link) = self.links.get_mut(&peer) {
            (link.state, link.since) = (State::Asking(aim), now);
            effects.push(ask(peer, aim, alone));
        } else {
            let mut link = Link::new(kind, is_metered, self.is_local(&peer, kind), State::Dialling(aim), now);
            let failures = self.away.failures(&peer);
            let is_dial = match aim {
                _ if link.is_local => true,
                Aim::Hub if !self.is_isolated() => false,
                // Only a dial shows that a hub refuses this site, or that its answers to probes are lost.
                Aim::Hub if !self.met.contains(&peer) && self.is_first_hub(&peer) => {
                    failures.is_power_of_two() || failures.is_multiple_of(if self.plan.is_metered { 64 } else { 4 })
                }
                Aim::Hub => failures > 0 && failures.is_multiple_of(if self.plan.is_metered { 256 } else { 16 }),
                Aim::Audience => !self.plan.is_metered && failures == 0 || failures.is_power_of_two(),
                Aim::Slot | Aim::Improve if is_metered || self.is_known_leaf(&peer, now) => false,
                Aim::Slot | Aim::Improve if self.is_isolated() => failures == 0,
                Aim::Slot | Aim::Improve => {
                    link.took_credit = self.punches > 0;
                    link.took_credit
                }
            };
            self.punches -= u32::from(link.took_credit);
            self.links.insert(peer, link);
            self.rate.dialled();
            effects.push(if is_dial { OverlayEffect::Dial(peer) } else { OverlayEffect::Probe(peer) });
        }
    }

    /// Removes a link. A former neighbour moves to the passive view.
    pub(super) fn drop_link(&mut self, peer: &NodeKey, effects: &mut Vec<OverlayEffect>) -> Option<Link> {
        let link = self.links.remove(peer)?;
        if link.neighbour().is_some() {
            effects.push(OverlayEffect::Down(*peer));
            if link.role() == Some(Role::Leaf) && link.reach != Reach::Dialable {
                let last = link.sent_offer.as_ref().map_or(link.since, |(checked, _)| *checked);
                self.leaves.known.insert(*peer, last + LEAF_MEMORY);
                return Some(link);
            }
            let entry = Entry { kind: link.kind, is_metered: link.is_metered, source: Source::Met };
            self.passive.add(*peer, entry, &mut self.draw);
            if link.is_uplink() && self.uplinks().next().is_none() {
                // Those that had no slot accept a site that is alone.
                self.away.forget(Did::Refused);
                self.away.forget(Did::Surplus);
                self.punches = self.punches.max(PUNCHES / 2);
            }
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
        let mut up: Vec<NodeKey> = self.peers().filter(|key| key != except).collect();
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

    /// Sends a sample of peers to a random neighbour that is an equal, and not metered.
    fn shuffle(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        if now < self.shuffle_at || roster.count() <= 2 {
            return;
        }
        self.shuffle_at = now + self.draw.about(SHUFFLE_EVERY);
        let peers = self.links.iter().filter(|(_, link)| link.role() == Some(Role::Peer) && !link.is_metered);
        let with: Vec<NodeKey> = peers.map(|(key, _)| *key).collect();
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
        let up = self.hubs.preferred.iter().copied().chain(self.peers()).map(|key| RememberedPeer { key, met: true });
        let mut listed = BTreeSet::new();
        let known = self
            .passive
            .iter()
            .filter(|(_, held)| held.source != Source::Roster)
            .map(|(key, held)| RememberedPeer { key: *key, met: held.source == Source::Met });
        let all: Vec<RememberedPeer> =
            up.chain(known).filter(|peer| listed.insert(peer.key)).take(2 * MAX_PASSIVE).collect();
        if all != self.remembered {
            self.remembered.clone_from(&all);
            effects.push(OverlayEffect::Remember(all));
        }
    }
}

pub(super) fn ask(peer: NodeKey, aim: Aim, alone: bool) -> OverlayEffect {
    let why = match aim {
        Aim::Audience => Why::Audience,
        Aim::Slot | Aim::Improve | Aim::Hub => {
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
