//! The actor's part that reconciles: with whom, when, and what the sides say. Owns nothing but its rules.

use std::sync::Arc;
use std::time::Duration;

use protocol::draw::SeededRandom;
use protocol::identity::NodeKey;
use protocol::reconcile::ExchangeInitiator;
use protocol::record::ScopeId;
use tokio::sync::mpsc;

use super::Which;
use super::actor::Actor;
use super::conn::Out;
use super::meeting::{Do, Meeting};
use super::shelf::Omitted;
use super::wire::Part;
use crate::guard::Guard;

/// How often a site meets a random neighbour, about.
const MEET: Duration = Duration::from_secs(45);

/// The same of a metered one.
const MEET_METERED: Duration = Duration::from_secs(600);

/// A meeting in which nothing was said for so long is over.
const SILENT: Duration = Duration::from_secs(30);

/// When a site that had no time for a meeting tries again, at the soonest.
const AGAIN: Duration = Duration::from_secs(5);

/// A reconciliation that is on.
#[derive(Debug)]
pub(super) struct On {
    which: Which,
    meeting: Meeting,
    omitted: Omitted,
    out: mpsc::Sender<Out>,
    /// When anything last came of it.
    heard: Duration,
}

/// When the first meeting of a site's life is due.
pub(super) fn first(draw: &mut SeededRandom) -> Duration {
    draw.up_to(MEET)
}

const fn side(began: bool) -> ExchangeInitiator {
    if began { ExchangeInitiator::Here } else { ExchangeInitiator::There }
}

impl Actor {
    pub(super) fn tick_meetings(&mut self, now: Duration) {
        let silent: Vec<(NodeKey, bool)> =
            self.meetings.iter().filter(|(_, on)| on.heard + SILENT <= now).map(|(which, _)| *which).collect();
        for (peer, began) in silent {
            self.meet_ends(peer, began);
        }
        self.meet_others(now);
        if let Some(peer) = self.turns.due(now) {
            self.meet(peer, now);
        }
        if now < self.next_meet {
            return;
        }
        let is_metered = |peer: &NodeKey| self.roster.place(peer).is_some_and(|place| place.is_metered);
        let metered = is_metered(&self.me);
        let peers: Vec<NodeKey> = self.overlay.neighbours().map(|(peer, _)| *peer).collect();
        let usual = if metered { MEET_METERED } else { MEET };
        let peer = self.draw.one(&peers).copied();
        self.next_meet = now + usual * 2 / 3 + self.draw.up_to(usual * 2 / 3);
        // A metered site says when it meets; the other comes to know by then.
        if let Some(peer) =
            peer.filter(|peer| metered || !self.roster.place(peer).is_some_and(|place| place.is_metered))
        {
            self.meet(peer, now);
        }
    }

    /// Scopes both this site and the peer may hold.
    fn may_both(&self, peer: NodeKey) -> impl Fn(&ScopeId) -> bool + use<> {
        let (roster, me, asks) = (Arc::clone(&self.roster), self.me, self.carrier.guards.has(Guard::Rights));
        move |scope| !asks || (roster.may_hold(&peer, scope) && roster.may_hold(&me, scope))
    }

    fn seed(&mut self) -> [u8; 32] {
        let mut seed = [0; 32];
        for part in seed.chunks_mut(8) {
            part.copy_from_slice(&self.draw.bits().to_le_bytes());
        }
        seed
    }

    /// Whether this one is on, and on the connection there is.
    pub(super) fn is_on(&self, which: &Which) -> bool {
        self.meetings.get(&(which.peer, which.began)).is_some_and(|on| on.which == *which)
    }

    /// Begins a reconciliation, unless it is not the time.
    pub(super) fn meet(&mut self, peer: NodeKey, now: Duration) {
        let Some(conn) = self.conns.get(&peer) else { return };
        if self.unkept.rests(&peer, now) || !self.turns.begin(peer, now) {
            return self.come_back(peer, now);
        }
        self.begun += 1;
        let which = Which { conn: conn.id, peer, began: true, number: self.begun };
        let out = self.carrier.meet(conn, which);
        let (seed, may, omitted) = (self.seed(), self.may_both(peer), self.omitted(&peer, true));
        let roots = self.shelf.without(&omitted, &*self.roster).roots(may);
        let (meeting, part) = Meeting::begin(self.mesh, seed, roots, Arc::clone(&self.waiting));
        // A new queue has room.
        if !omitted.accounts.is_empty() {
            drop(out.try_send(Out::Part(Part::Omit(omitted.accounts.clone()))));
        }
        drop(out.try_send(Out::Part(part)));
        self.meetings.insert((peer, true), On { which, meeting, omitted, out, heard: now });
    }

    fn come_back(&mut self, peer: NodeKey, now: Duration) {
        let wait = AGAIN + self.draw.up_to(AGAIN);
        self.turns.put_off(peer, wait, now);
    }

    /// The peer begins one.
    pub(super) fn meet_asked(&mut self, which: Which, out: mpsc::Sender<Out>) {
        let (peer, now) = (which.peer, self.now());
        let is_busy = self.meetings.contains_key(&(peer, false)) || self.unkept.rests(&peer, now);
        if is_busy || !self.turns.answer(peer, self.me, now) {
            drop(out.try_send(Out::Part(Part::Busy)));
            return;
        }
        if !self.turns.is_on(peer, ExchangeInitiator::Here) {
            self.meetings.remove(&(peer, true));
        }
        let may = self.may_both(peer);
        let (seed, omitted) = (self.seed(), self.omitted(&peer, false));
        let allowed = self.shelf.scopes().iter().filter(|scope| may(scope)).copied().collect();
        let meeting = Meeting::answer(self.mesh, seed, Arc::clone(&self.waiting), allowed);
        self.meetings.insert((peer, false), On { which, meeting, omitted, out, heard: now });
    }

    /// A word of one, anything but records.
    pub(super) fn meet_heard(&mut self, peer: NodeKey, began: bool, part: &Part, now: Duration) {
        if began && *part == Part::Busy {
            if self.meetings.remove(&(peer, true)).is_some() {
                self.turns.refused(peer);
                self.come_back(peer, now);
            }
            return;
        }
        let may = self.may_both(peer);
        let Some(on) = self.meetings.get_mut(&(peer, began)) else { return };
        on.heard = now;
        if let Part::Omit(accounts) = part
            && on.meeting.is_unasked()
        {
            return on.omitted.accounts.clone_from(accounts);
        }
        let done = on.meeting.hear(part, &mut self.shelf.without(&on.omitted, &*self.roster), &may);
        self.on_meeting(peer, began, done, now);
    }

    /// Records came; the keeper has them.
    pub(super) fn meet_records(&mut self, peer: NodeKey, began: bool, now: Duration) {
        if let Some(on) = self.meetings.get_mut(&(peer, began)) {
            on.heard = now;
        }
    }

    /// Its stream is gone.
    pub(super) fn meet_gone(&mut self, peer: NodeKey, began: bool) {
        self.meet_ends(peer, began);
    }

    fn meet_ends(&mut self, peer: NodeKey, began: bool) {
        if self.meetings.remove(&(peer, began)).is_some() {
            self.turns.over(peer, side(began));
        }
    }

    /// The peer is gone, or no neighbour any more.
    pub(super) fn meetings_end(&mut self, peer: &NodeKey) {
        self.meetings.retain(|(other, _), _| other != peer);
        self.turns.down(peer);
    }

    /// The records of a lane have left.
    pub(super) fn lane_sent(&mut self, peer: NodeKey, began: bool, lane: u8, now: Duration) {
        let Some(on) = self.meetings.get_mut(&(peer, began)) else { return };
        // What it gives is progress too.
        on.heard = now;
        let done = on.meeting.sent(lane);
        self.on_meeting(peer, began, done, now);
    }

    fn on_meeting(&mut self, peer: NodeKey, began: bool, done: Vec<Do>, now: Duration) {
        for step in done {
            match step {
                Do::Say(part) => self.say(peer, began, Out::Part(part)),
                Do::Send(lane, scope, mut items) => {
                    self.drop_declined(&peer, &scope, &mut items);
                    self.turns.gave(peer, side(began), now);
                    self.say(peer, began, Out::Records(lane, scope, items));
                }
                Do::Over(tally) => {
                    self.meet_ends(peer, began);
                    self.cast.met(&peer);
                    if !tally.partial {
                        self.agrees(now);
                    }
                }
                Do::Failed(why) => {
                    self.meet_ends(peer, began);
                    self.blame(peer, why);
                }
            }
        }
    }

    /// Much has come that nobody was told of, and no more does: the other neighbours may lack it, as where two halves of a mesh
    /// meet again.
    fn meet_others(&mut self, now: Duration) {
        let Some((from, _)) = self.untold.take_if(|(_, last)| *last + AGAIN <= now) else { return };
        let others: Vec<NodeKey> = self.overlay.neighbours().map(|(peer, _)| *peer).collect();
        for peer in others.into_iter().filter(|peer| *peer != from) {
            let wait = self.draw.up_to(AGAIN);
            self.turns.want(peer, wait, now);
        }
    }

    fn say(&mut self, peer: NodeKey, began: bool, out: Out) {
        // Sessions bound what they have to say at a time: a queue without room is of a peer that reads nothing.
        let is_said = self.meetings.get(&(peer, began)).is_none_or(|on| on.out.try_send(out).is_ok());
        if !is_said {
            self.meet_ends(peer, began);
        }
    }
}
