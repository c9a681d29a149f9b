//! The actor's part that carries out what overlay, broadcast, presence and holdings decide. Owns nothing.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protocol::broadcast::RecordArrival;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::{Digest, broadcast, holdings, overlay, presence};

use super::actor::Actor;
use super::keeper::Job;
use super::wire::{self, Topic};
use super::{CandidateGround, Event, Stream};
use crate::link::CloseCode;

/// Most sites that are lost and asked for a blob all the same, after all others.
const MAX_LOST: usize = 4;

impl Actor {
    pub(super) fn tick_gossip(&mut self, now: Duration) {
        let roster = Arc::clone(&self.roster);
        let presence = self.presence.tick(now, &*roster);
        let holdings = self.holdings.tick(now, &*roster);
        let overlay = self.overlay.tick(now, &*roster);
        self.on_presence(presence);
        self.on_holdings(holdings);
        self.on_overlay(overlay, now);
        self.tick_cast(now);
    }

    pub(super) fn tick_cast(&mut self, now: Duration) {
        let effects = self.cast.tick(&self.shelf, now, &*Arc::clone(&self.roster));
        self.on_cast(effects, now);
    }

    /// A frame of one of a peer's three streams.
    pub(super) fn heard(&mut self, peer: NodeKey, stream: Stream, frame: &Bytes, now: Duration) {
        let roster = Arc::clone(&self.roster);
        match stream {
            Stream::Talk => match wire::read_talk(frame) {
                Some((Topic::Overlay, bytes)) => {
                    let effects = self.overlay.receive(peer, &bytes, now, &*roster);
                    self.on_overlay(effects, now);
                }
                Some((Topic::Presence, bytes)) => {
                    let effects = self.presence.receive(peer, &bytes, now, &*roster);
                    self.on_presence(effects);
                }
                Some((Topic::Holdings, bytes)) => {
                    let effects = self.holdings.receive(peer, &bytes, now, &*roster);
                    self.on_holdings(effects);
                }
                None => self.blame(peer, "an unreadable message"),
            },
            Stream::Cast | Stream::Urgent => {
                let effects = self.cast.receive(peer, frame, &self.shelf, now, &*roster);
                self.on_cast(effects, now);
            }
        }
    }

    pub(super) fn on_presence(&mut self, effects: Vec<presence::PresenceEffect>) {
        for effect in effects {
            match effect {
                presence::PresenceEffect::Send(to, bytes) => self.talk(&to, Topic::Presence, &bytes),
                presence::PresenceEffect::Failed(peer, _) => self.blame(peer, "an invalid presence message"),
            }
        }
    }

    pub(super) fn on_holdings(&mut self, effects: Vec<holdings::HoldingsEffect>) {
        for effect in effects {
            match effect {
                holdings::HoldingsEffect::Send(to, bytes) => self.talk(&to, Topic::Holdings, &bytes),
                holdings::HoldingsEffect::Failed(peer, _) => self.blame(peer, "an invalid holdings message"),
                holdings::HoldingsEffect::Asked { peer, id, scope, digests } => self.asked(peer, id, scope, digests),
                // The transfer asks over its own streams; the machine notes what came of it.
                holdings::HoldingsEffect::Answered { .. } | holdings::HoldingsEffect::Unanswered { .. } => {}
            }
        }
    }

    fn asked(&self, peer: NodeKey, id: u32, scope: ScopeId, digests: Vec<Digest>) {
        let (services, events) = (Arc::clone(&self.carrier.services), self.carrier.events.clone());
        let may = self.roster.may_hold(&peer, &scope);
        self.carrier.tasks.spawn("question of a peer", async move {
            let had = if may { services.has(&scope, &digests).await.unwrap_or_default() } else { Vec::new() };
            let had = if had.len() == digests.len() { had } else { vec![false; digests.len()] };
            drop(events.send(Event::Answer { peer, id, had }).await);
        });
    }

    fn talk(&self, peer: &NodeKey, topic: Topic, bytes: &[u8]) {
        // What finds no room is soft state, or asked again.
        self.queue(peer, |conn| &conn.talk, wire::talk(topic, bytes));
    }

    pub(super) fn on_overlay(&mut self, effects: Vec<overlay::OverlayEffect>, now: Duration) {
        let roster = Arc::clone(&self.roster);
        for effect in effects {
            match effect {
                overlay::OverlayEffect::Dial(peer) => self.dial(peer),
                overlay::OverlayEffect::Close(peer) => self.close(&peer, CloseCode::DONE),
                overlay::OverlayEffect::Send(to, bytes) => self.talk(&to, Topic::Overlay, &bytes),
                overlay::OverlayEffect::Remember(passive) => self.remember_peers(passive),
                overlay::OverlayEffect::Failed(peer, _) => self.blame(peer, "an invalid overlay message"),
                overlay::OverlayEffect::Up(peer) => {
                    self.cast.up(peer, now, &*roster);
                    self.presence.up(peer, now, &*roster);
                    self.holdings.up(peer, now, &*roster);
                    // One of the two begins.
                    if self.me < peer {
                        self.meet(peer, now);
                    }
                }
                overlay::OverlayEffect::Down(peer) => {
                    self.cast.down(&peer);
                    self.presence.down(&peer);
                    self.holdings.down(&peer);
                    self.meetings_end(&peer);
                }
            }
        }
    }

    pub(super) fn on_cast(&mut self, effects: Vec<broadcast::BroadcastEffect>, now: Duration) {
        for effect in effects {
            match effect {
                broadcast::BroadcastEffect::Push { to, records, urgent } => {
                    if let Some(conn) = self.conns.get(&to) {
                        self.carrier.push(conn, records, urgent);
                        if !urgent && conn.cast.capacity() < conn.cast.max_capacity() / 2 {
                            // What follows waits where it can be dropped, and not in memory beside the queue.
                            self.cast.hold(&to, now + Duration::from_secs(1));
                        }
                    }
                }
                broadcast::BroadcastEffect::Send { to, bytes } => {
                    if !self.queue(&to, |conn| &conn.cast, bytes.into()) {
                        // It takes nothing: what it misses it gets by reconciliation.
                        self.cast.hold(&to, now + Duration::from_secs(1));
                    }
                }
                broadcast::BroadcastEffect::Deliver { from, parcels } => self.deliver(from, parcels, now),
                broadcast::BroadcastEffect::Pause { peer, until } => {
                    if let Some(conn) = self.conns.get(&peer) {
                        conn.pause.send_modify(|paused| *paused = until.max(*paused));
                    }
                }
                broadcast::BroadcastEffect::Meet(peer) => self.meet(peer, now),
                broadcast::BroadcastEffect::Failed(peer, _) => {
                    self.blame(peer, "an invalid broadcast message");
                }
            }
        }
    }

    fn deliver(
        &mut self,
        from: NodeKey,
        parcels: Vec<(protocol::record::UnverifiedRecord, Option<Vec<u8>>)>,
        now: Duration,
    ) {
        let ids: Vec<_> = parcels.iter().map(|(parcel, _)| parcel.id()).collect();
        let place = self.conns.get(&from).and_then(|conn| Arc::clone(&conn.pushed).try_acquire_owned().ok());
        let job = place.map(|_place| Job { from, came: RecordArrival::Pushed(from), parcels, _place });
        match job.and_then(|job| self.carrier.keeper.try_send(job).ok()) {
            Some(()) => self.arriving.extend(ids),
            None => {
                // The disk does not keep up: these come again by reconciliation.
                ids.iter().for_each(|id| self.cast.refused(id));
                let wait = self.draw.about(Duration::from_secs(10));
                self.turns.put_off(from, wait, now);
            }
        }
    }

    /// Who is said to have any of these, best first; then neighbours that may hold the scope.
    pub(super) fn candidates(
        &self,
        scope: ScopeId,
        digests: &[Digest],
        now: Duration,
    ) -> Vec<(NodeKey, CandidateGround)> {
        let roster = &*self.roster;
        let fresh = |site: &NodeKey| self.conns.contains_key(site) || self.presence.is_fresh(site, now);
        let hinted = self.holdings.candidates(scope, digests, now, roster, &fresh);
        let mut best: Vec<_> = hinted.into_iter().map(|peer| (peer, CandidateGround::Hint)).collect();
        let mut add = |peer: NodeKey, ground| {
            if peer != self.me && roster.may_hold(&peer, &scope) && best.iter().all(|(known, _)| *known != peer) {
                best.push((peer, ground));
            }
        };
        self.conns.keys().for_each(|peer| add(*peer, CandidateGround::Connected));
        // Of small meshes every site that is there, whether anything is heard of its holdings or not.
        let few = roster.count().min(64);
        let present = (0..few).filter_map(|number| roster.nth(number)).filter(|peer| fresh(peer));
        present.for_each(|peer| add(peer, CandidateGround::Present));
        // Some that were lost may be back, and have not said so yet.
        let lost = (0..few).filter_map(|number| roster.nth(number)).filter(|peer| self.presence.is_lost(peer));
        lost.take(MAX_LOST).for_each(|peer| add(peer, CandidateGround::Lost));
        best
    }
}
