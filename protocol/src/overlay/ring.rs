//! Links for narrow audiences, which connect the members so that member-only data can reach them all. State lives in
//! [`Overlay`].

use std::collections::BTreeSet;
use std::time::Duration;

use super::link::{Aim, Link, Origin, Reach, Role};
use super::machine::{Overlay, OverlayEffect};
use super::slots::Kind;
use super::{AUDIENCE_EVERY, AUDIENCE_STAY, AUDIENCE_VISIT, MAX_PENDING};
use crate::identity::NodeKey;
use crate::roster::{Audience, Roster};

impl Overlay {
    /// Links this site with its successors; when there are more than fit, audiences take turns.
    pub(super) fn keep_audiences(&mut self, now: Duration, roster: &dyn Roster, effects: &mut Vec<OverlayEffect>) {
        if now < self.audiences_at {
            return;
        }
        self.audiences_at = now + AUDIENCE_EVERY;
        let audiences = roster.audiences();
        if let Some((turn, at)) = self.next_turn
            && now >= at
        {
            (self.turn, self.next_turn) = (turn, None);
        }
        let tally = self.tally();
        let room = self.shares.audience.saturating_sub(tally.asked_audience);
        let (mut held, mut spent, mut fitting) = (BTreeSet::new(), 0, 0);
        for at in 0..audiences.len() {
            let number = (self.turn + at) % audiences.len();
            let Some(audience) = audiences.get(number) else { break };
            let needs = self.hub_in(audience).map_or_else(|| self.ring(audience, roster, now), |hub| vec![hub]);
            let extra = needs.iter().filter(|key| !held.contains(*key) && !self.is_ordinary(key)).count();
            if spent + extra > room && at > 0 {
                if self.next_turn.is_none_or(|(_, at)| now >= at) {
                    self.next_turn = Some((number, now + AUDIENCE_STAY));
                } else {
                    self.next_turn = self.next_turn.map(|(_, at)| (number, at));
                }
                break;
            }
            spent += extra;
            fitting += 1;
            held.extend(needs);
        }
        let is_full = fitting < audiences.len();
        if !is_full {
            self.next_turn = None;
        }
        let over: Vec<NodeKey> = self
            .neighbours()
            .filter(|(key, link)| link.origin == Origin::Audience && !held.contains(*key))
            .filter(|(_, link)| is_full || now >= link.since + AUDIENCE_STAY)
            .map(|(key, _)| *key)
            .collect();
        over.iter().for_each(|key| self.leave(key, effects));
        let mut dials = Vec::from_iter(&held);
        dials.sort_by_cached_key(|key| self.dial_rank(key, roster, now));
        for key in dials {
            let is_free = self.is_unlinked(key);
            if is_free && self.tally().open < MAX_PENDING && self.rate.is_ready(now) {
                self.approach(*key, Aim::Audience, now, roster, effects);
                if !self.links.contains_key(key) {
                    // A member that is not admitted.
                    self.is_silent(*key, now);
                }
            }
        }
        self.held = held;
        if self.held.iter().any(|key| !self.links.contains_key(key)) {
            self.audiences_at = now;
        }
    }

    /// A hub of this site that is a member. Its links serve the audience, so this site stays off the ring.
    pub(super) fn hub_in(&self, audience: &Audience) -> Option<NodeKey> {
        let is_hub = |link: &Link| {
            let is_permanent = link.is_confirmed_hub() && self.depends_on_hubs();
            is_permanent || self.plan.is_metered && !link.is_metered && link.reach != Reach::Undialable
        };
        let hubs = self.uplinks().filter(|(peer, link)| is_hub(link) && audience.members.binary_search(peer).is_ok());
        hubs.min_by_key(|(_, link)| (link.kind != Kind::Authority, link.since)).map(|(peer, _)| *peer)
    }

    /// The members that this site links with on the ring.
    fn ring(&self, audience: &Audience, roster: &dyn Roster, now: Duration) -> Vec<NodeKey> {
        // A leaf looks for a hub first, which is usually a member.
        let is_leaf = self.hubs.is_leaf || self.plan.is_metered;
        if is_leaf && self.is_isolated() {
            return Vec::new();
        }
        let me = roster.me();
        let may_try = |key: &&NodeKey| match self.role(key) {
            Some(role) => {
                role == Role::Peer || role == Role::Hub && self.links.get(*key).is_some_and(|it| !it.is_metered)
            }
            // Leaves and metered sites dial out by themselves, so only another leaf has a reason to try them.
            None => {
                **key != me
                    && self.away.may_try_for_audience(key, now)
                    && (is_leaf && self.has_hub() || !self.dials_out(key, roster, now))
            }
        };
        let mut needs = self.needs(audience, &may_try, roster, now);
        needs.extend(self.visit(audience, me, &may_try, now).filter(|key| !needs.contains(key)));
        needs
    }

    fn dials_out(&self, site: &NodeKey, roster: &dyn Roster, now: Duration) -> bool {
        self.is_known_leaf(site, now) || roster.place(site).is_some_and(|it| it.is_metered)
    }

    /// The order of dials to members, lowest first. Back-offs end faster than the dial rate gets through many
    /// unreachable members, so in ring order alone the first few would be dialled for ever.
    fn dial_rank(&self, site: &NodeKey, roster: &dyn Roster, now: Duration) -> (bool, u32, bool) {
        let is_hub = || self.hubs.preferred.contains(site) || roster.place(site).is_some_and(|it| it.is_authority);
        let is_possible_hub = (self.hubs.is_leaf || self.plan.is_metered) && is_hub();
        (!is_possible_hub, self.away.failures(site), self.dials_out(site, roster, now))
    }

    /// Returns the next reachable member, and a second one if no other member is a neighbour.
    fn needs(
        &self,
        audience: &Audience,
        may_try: &dyn Fn(&&NodeKey) -> bool,
        roster: &dyn Roster,
        now: Duration,
    ) -> Vec<NodeKey> {
        let (members, me) = (&audience.members, roster.me());
        let after = members.partition_point(|member| *member <= me);
        let (before, behind) = members.split_at(after);
        let mut ring = behind.iter().chain(before).filter(may_try).peekable();
        // Any member before the first neighbour on the ring is a closer successor.
        let mut closer = Vec::from_iter(std::iter::from_fn(|| ring.next_if(|key| self.role(key).is_none())));
        closer.sort_by_cached_key(|key| self.dial_rank(key, roster, now));
        let mut ring = closer.into_iter().chain(ring);
        let Some(next) = ring.next() else { return Vec::new() };
        let mut own = None;
        for (key, link) in self.neighbours().filter(|(key, link)| *key != next && link.origin != Origin::Leaf) {
            if members.binary_search(key).is_ok() {
                if link.origin != Origin::Audience {
                    return vec![*next];
                }
                own = Some(*key);
            }
        }
        [*next].into_iter().chain(own.or_else(|| ring.next().copied())).collect()
    }

    /// Returns a third member, a different one in each period. Two members that forward nothing would split the ring,
    /// and visits to others recover what they withheld.
    fn visit(
        &self,
        audience: &Audience,
        me: NodeKey,
        may_try: &dyn Fn(&&NodeKey) -> bool,
        now: Duration,
    ) -> Option<NodeKey> {
        let every = if self.plan.is_metered { AUDIENCE_VISIT * 3 } else { AUDIENCE_VISIT };
        let period = now.as_secs() / every.as_secs();
        let mut hasher = blake3::Hasher::new();
        hasher.update(&me.0).update(&period.to_le_bytes());
        audience.members.first().map(|first| hasher.update(&first.0));
        let hash = hasher.finalize();
        let start = hash.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
        let count = audience.members.len();
        let start = usize::try_from(start % count.max(1) as u64).unwrap_or(0);
        let (before, behind) = audience.members.split_at(start);
        behind.iter().chain(before).find(may_try).copied()
    }

    fn is_ordinary(&self, key: &NodeKey) -> bool {
        let link = self.links.get(key).and_then(|link| link.neighbour());
        link.is_some_and(|link| matches!(link.origin, Origin::Chosen | Origin::Asked | Origin::Hub))
    }
}
