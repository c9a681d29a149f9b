//! Handling of messages from neighbours.

use std::time::Duration;

use super::message::{Fault, Message};
use super::status::{Ills, PresenceStatus, ProcessLife, is_genuine};
use super::{Presence, PresenceEffect, RIVALS_TIME, SKEW};
use crate::identity::NodeKey;
use crate::overlay::Role;
use crate::roster::{Roster, SitePlacement};
use crate::signed::SignedStatement;

impl Presence {
    /// Handles a message from a neighbour that the transport has authenticated. Ignores peers not added with
    /// [`Presence::up`].
    pub fn receive(&mut self, peer: NodeKey, bytes: &[u8], now: Duration, roster: &dyn Roster) -> Vec<PresenceEffect> {
        let mut effects = Vec::new();
        let (Some(here), Some(_)) = (roster.place(&self.me), roster.place(&peer)) else { return effects };
        if !self.links.contains_key(&peer) {
            return effects;
        }
        if let [super::headcount::TAG, body @ ..] = bytes
            && bytes.len() <= super::MAX_MESSAGE
        {
            return Vec::from_iter(self.receive_headcount(peer, body, now, roster));
        }
        let mut message = match Message::decode(bytes) {
            Ok(message) => message,
            Err(fault) => return vec![PresenceEffect::Failed(peer, fault)],
        };
        self.receives(peer, now);
        self.set_aside_early(peer, &mut message, now, roster);
        let named = message.statuses.iter().map(|it| it.said.site).chain(message.summary.iter().map(|it| it.site));
        let unheard: Vec<NodeKey> = named.filter(|site| !self.known.contains_key(site)).collect();
        for status in message.statuses {
            match self.take(status, peer, &here, now, roster) {
                Ok(answer) => effects.extend(answer.map(|answer| PresenceEffect::Send(peer, answer.encode()))),
                Err(fault) => {
                    effects.push(PresenceEffect::Failed(peer, fault));
                    return effects;
                }
            }
        }
        for entry in &message.summary {
            let is_lost = entry.ills.has(Ills::LOST);
            if entry.site == self.me {
                // The only report about itself that matters to a site. Its next status refutes it.
                self.is_said_lost |= is_lost;
            } else if let Some(link) = self.links.get_mut(&peer).filter(|it| entry.site == peer && it.takes_statuses())
            {
                link.has_hub = entry.ills.has(Ills::LEAF);
            } else if let Some(link) = self.links.get_mut(&entry.site).filter(|_| is_lost) {
                // It is connected, so notify it of the report.
                link.is_doubted = true;
                self.refute(entry.site, peer);
            } else {
                self.take_report(entry, peer, now);
            }
        }
        for site in unheard {
            self.introduce(site, |to| *to != peer, now, roster);
        }
        if message.wants {
            self.grant_update(&peer, now);
        }
        effects
    }

    /// Stores a status and relays it if it is new. Returns the response, if any.
    fn take(
        &mut self,
        status: SignedStatement<PresenceStatus>,
        peer: NodeKey,
        here: &SitePlacement,
        now: Duration,
        roster: &dyn Roster,
    ) -> Result<Option<Message>, Fault> {
        let site = status.said.site;
        let is_link_for_it = self.links.get(&peer).is_some_and(|link| link.brings_status_of(&site, &peer));
        if site == self.me {
            self.receive_about_itself(&status, now);
            return Ok(None);
        }
        // Not a violation: labels may have changed while it was in transit.
        let is_of_region = roster.place(&site).is_some_and(|place| place.region == here.region);
        if !is_link_for_it || !(is_of_region || site == peer) {
            return Ok(None);
        }
        let held = self.known.get(&site).and_then(|about| about.status());
        if let Some(held) = held
            && held.said.order() >= status.said.order()
        {
            if held.said.order() == status.said.order() {
                let about = self.known.entry(site).or_default();
                if std::mem::replace(&mut about.confirmed, now) < self.returned && is_of_region && !about.is_lost() {
                    // It was left out of the responses so far.
                    for link in self.links.values_mut().filter(|link| link.has_requested(now)) {
                        link.pending.insert(site);
                    }
                }
                // The peer already has the status that was queued for it.
                self.links.get_mut(&peer).map(|link| link.pending.remove(&site));
                return Ok(None);
            }
            // The site is behind its own stored status: its clock was further ahead in an earlier life.
            let answer = (site == peer && held.said.life > status.said.life).then(|| Message {
                statuses: vec![held.clone()],
                summary: Vec::new(),
                wants: false,
            });
            return Ok(answer);
        }
        if self.judges_signatures() && !is_genuine(&status) {
            return Err(Fault::Signature);
        }
        let age = if site == peer { Duration::ZERO } else { self.age(&status.said, now) };
        let is_unchanged = held.is_some_and(|held| {
            held.said.seq > 1
                && held.said.life == status.said.life
                && !status.said.fields.differs_noticeably(&held.said.fields)
        });
        let is_routine = is_unchanged && site == peer && self.is_relayed_lately(&site, now);
        self.census.holds(&status, held);
        let hold = self.plan.quick.max(self.census.floor(&self.plan)) / 2;
        let about = self.known.entry(site).or_default();
        let ills = about.ills();
        let is_found = about.signs(status, now, age);
        about.is_beyond = !is_of_region;
        if about.is_own_leaf {
            self.spread_ills(site, ills, peer);
        } else if self.has_caught_up(&site, ills) {
            // The neighbours in its own region get the status itself.
            self.spread_catching_up(site, peer, |link| !(is_of_region && link.takes_statuses()));
        }
        if is_routine && !is_found {
            return Ok(None);
        }
        let about = self.known.entry(site).or_default();
        about.relayed = Some(now);
        if about.relay_from.is_none_or(|from| from <= now) {
            about.relay_from = Some(about.relay_from.map_or(now, |from| now.max(from + hold)));
        }
        // Leaves need not tell each other what their hubs know.
        let hubs_have_it = self.links.get(&peer).is_some_and(|link| link.role == Some(Role::Hub) || link.has_hub);
        for (other, link) in &mut self.links {
            if *other == peer || *other == site {
                link.pending.remove(&site);
            } else if link.takes_statuses() && is_of_region && !(link.has_hub && hubs_have_it) {
                link.pending.insert(site);
            }
        }
        if is_found {
            self.spread(site, Some(peer));
        }
        Ok(None)
    }

    /// Whether the region can do without a metered neighbour's next status. Such a site does not know the region's
    /// period, so its hub keeps to that.
    fn is_relayed_lately(&self, site: &NodeKey, now: Duration) -> bool {
        let relayed = self.known.get(site).and_then(|about| about.relayed);
        self.links.get(site).is_some_and(|link| link.is_metered)
            && relayed.is_some_and(|at| {
                at >= self.last_loss && now + self.plan.metered < at + self.census.idle_period(&self.plan)
            })
    }

    /// Handles a status that this site signed in a previous life. The current life must sort later, or peers would
    /// ignore it. If this keeps happening, another machine with this key is doing the same.
    fn receive_about_itself(&mut self, status: &SignedStatement<PresenceStatus>, now: Duration) {
        let received = status.said.life;
        if self.life.is_some_and(|life| received > life) && is_genuine(status) {
            self.life = Some(ProcessLife::after(received, self.draw.bits()));
            let (lives, last) = self.rivals;
            let earlier = if now.saturating_sub(last) < RIVALS_TIME { lives } else { 0 };
            self.rivals = (earlier.saturating_add(1), now);
        }
    }

    /// Returns the age of a relayed status, which a peer may have delayed. An age within the clock tolerance counts as
    /// zero.
    fn age(&self, status: &PresenceStatus, now: Duration) -> Duration {
        let age = self.wall(now).map_or(Duration::ZERO, |wall| wall.since(status.wall));
        if age > SKEW { age } else { Duration::ZERO }
    }

    #[cfg(not(test))]
    #[expect(clippy::unused_self, reason = "a knob of the tests")]
    const fn judges_signatures(&self) -> bool {
        true
    }

    #[cfg(test)]
    const fn judges_signatures(&self) -> bool {
        !self.believes_anyone
    }
}
