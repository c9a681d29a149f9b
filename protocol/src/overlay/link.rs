//! The state of the link to one peer, connected or connecting. The overlay owns its links.

use std::time::Duration;

use super::message::{LeafOffer, Why};
use super::slots::{Kind, Shares};

/// A neighbour: both sides agreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Neighbour {
    /// The peer's kind relative to this site.
    pub kind: Kind,
    /// The side that requested the link.
    pub origin: Origin,
    /// The time it became a neighbour, on the caller's clock.
    pub since: Duration,
}

/// The side that requested a link, which determines the slots it uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Origin {
    /// This site chose the peer.
    Chosen,
    /// The peer requested it.
    Asked,
    /// This site requested it for an audience.
    Audience,
    /// The peer requested it for an audience, and no ordinary slot was free.
    AskedForAudience,
    /// The peer is this site's leaf, outside the slots.
    Leaf,
    /// The peer is this site's hub, outside the slots.
    Hub,
}

/// A neighbour's relation to this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// An equal.
    Peer,
    /// It depends on this site, and is never dialled.
    Leaf,
    /// This site is its leaf.
    Hub,
}

/// Whether this site can dial a connected peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Untested,
    Testing,
    Dialable,
    Undialable,
}

/// The purpose of an outbound request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    Slot,
    /// To replace another neighbour of its kind.
    Improve,
    /// To enter the mesh.
    Hub,
    Audience,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum State {
    Dialling(Aim),
    /// This site sent a request and awaits the response.
    Asking(Aim),
    /// Connected, but the peer has sent no request yet or was rejected.
    Waiting,
    Neighbour(Neighbour),
}

#[derive(Debug)]
pub(super) struct Link {
    pub(super) kind: Kind,
    pub(super) is_metered: bool,
    pub(super) state: State,
    pub(super) since: Duration,
    pub(super) budget: Budget,
    /// The number of unanswered shuffles. A response may arrive after the next shuffle was sent.
    pub(super) shuffles: u32,
    /// Whether the peer is on this site's LAN.
    pub(super) is_local: bool,
    pub(super) reach: Reach,
    /// Whether the pending dial took one of the credits for hole punching.
    pub(super) took_credit: bool,
    /// The origin that a leaf or hub had while it held a slot.
    pub(super) slot: Option<Origin>,
    /// A request that waits for the dial-back.
    pub(super) deferred: Option<Why>,
    /// The last offer to the peer as a leaf, and the time at which it last held.
    pub(super) sent_offer: Option<(Duration, LeafOffer)>,
    pub(super) received_offer: Option<LeafOffer>,
    pub(super) is_offer_new: bool,
}

impl Link {
    pub(super) const fn new(kind: Kind, is_metered: bool, is_local: bool, state: State, now: Duration) -> Self {
        Self {
            kind,
            is_metered,
            state,
            since: now,
            budget: Budget { left: Budget::MOST, at: now },
            shuffles: 0,
            is_local,
            reach: Reach::Untested,
            took_credit: false,
            deferred: None,
            slot: None,
            sent_offer: None,
            received_offer: None,
            is_offer_new: false,
        }
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        Some(self.neighbour()?.origin)
    }

    pub(super) const fn set_origin(&mut self, origin: Origin) {
        if let State::Neighbour(neighbour) = &mut self.state {
            if !matches!(neighbour.origin, Origin::Leaf | Origin::Hub) {
                self.slot = Some(neighbour.origin);
            }
            neighbour.origin = origin;
        }
    }

    pub(super) fn role(&self) -> Option<Role> {
        Some(match self.origin()? {
            Origin::Leaf => Role::Leaf,
            Origin::Hub => Role::Hub,
            Origin::Chosen | Origin::Asked | Origin::Audience | Origin::AskedForAudience => Role::Peer,
        })
    }

    pub(super) fn is_uplink(&self) -> bool {
        !self.is_local && matches!(self.role(), Some(Role::Peer | Role::Hub))
    }

    /// Whether the peer is a hub, and no dial-back can still show that it is behind a NAT itself.
    pub(super) fn is_confirmed_hub(&self) -> bool {
        self.role() == Some(Role::Hub) && matches!(self.reach, Reach::Dialable | Reach::Untested)
    }

    /// Whether the peer has said that this site needs a hub.
    pub(super) fn has_permanent_offer(&self) -> bool {
        self.received_offer.as_ref().is_some_and(|offer| offer.is_permanent)
    }

    pub(super) const fn neighbour(&self) -> Option<&Neighbour> {
        match &self.state {
            State::Neighbour(neighbour) => Some(neighbour),
            State::Dialling(_) | State::Asking(_) | State::Waiting => None,
        }
    }

    /// The purpose of the pending dial or request, if any.
    pub(super) const fn aim(&self) -> Option<Aim> {
        match self.state {
            State::Dialling(aim) | State::Asking(aim) => Some(aim),
            State::Waiting | State::Neighbour(_) => None,
        }
    }
}

/// The message budget of a peer. Honest peers send at most five messages a minute.
#[derive(Debug)]
pub(super) struct Budget {
    left: u64,
    at: Duration,
}

impl Budget {
    const MOST: u64 = 8;
    /// The seconds it takes to regain one message.
    const EVERY: u64 = 10;

    /// A new connection earns one message: a site that keeps crashing asks to be a neighbour at each start.
    pub(super) fn for_next_connection(self) -> Self {
        Self { left: (self.left + 1).min(Self::MOST), ..self }
    }

    pub(super) fn take(&mut self, now: Duration) -> bool {
        let earned = now.saturating_sub(self.at).as_secs() / Self::EVERY;
        if earned > 0 {
            self.left = (self.left + earned).min(Self::MOST);
            self.at = now;
        }
        let has = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has
    }
}

/// Link counts by slot type, indexed by [`Kind::index`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) own: [usize; 4],
    pub(super) asked: [usize; 4],
    /// Outbound audience links.
    pub(super) audience: [usize; 4],
    /// Inbound audience links.
    pub(super) asked_audience: usize,
    /// Pending links for ordinary slots.
    pub(super) pending: [usize; 4],
    pub(super) pending_audience: usize,
    /// All pending dials and requests.
    pub(super) open: usize,
}

impl Tally {
    pub(super) fn of<'a>(links: impl Iterator<Item = &'a Link>) -> Self {
        let mut tally = Self::default();
        for link in links {
            let kind = link.kind.index();
            if let Some(neighbour) = link.neighbour() {
                match neighbour.origin {
                    Origin::Chosen => tally.own[kind] += 1,
                    Origin::Asked => tally.asked[kind] += 1,
                    Origin::Audience => tally.audience[kind] += 1,
                    Origin::AskedForAudience => tally.asked_audience += 1,
                    Origin::Leaf | Origin::Hub => {}
                }
            }
            match link.aim() {
                Some(Aim::Slot | Aim::Hub) => tally.pending[kind] += 1,
                Some(Aim::Audience) => tally.pending_audience += 1,
                Some(Aim::Improve) | None => {}
            }
            tally.open += usize::from(link.aim().is_some());
        }
        tally
    }

    /// Returns the slots of a kind that audience links occupy. They never take the slots reserved for this site's own
    /// choice, so one audience cannot supply all of a site's neighbours.
    fn lodgers(&self, kind: usize, shares: &Shares) -> usize {
        self.audience[kind].min(shares.plan[kind] - shares.own[kind])
    }

    pub(super) fn of_kind(&self, kind: usize, shares: &Shares) -> usize {
        self.own[kind] + self.asked[kind] + self.lodgers(kind, shares)
    }

    /// The number of links in ordinary slots.
    pub(super) fn ordinary(&self, shares: &Shares) -> usize {
        (0..4).map(|kind| self.of_kind(kind, shares)).sum()
    }

    /// The number of outbound audience links in extra slots.
    pub(super) fn extra(&self, shares: &Shares) -> usize {
        (0..4).map(|kind| self.audience[kind] - self.lodgers(kind, shares)).sum()
    }

    /// Whether a slot reserved for the kind is to be filled.
    pub(super) fn wants(&self, kind: usize, shares: &Shares) -> bool {
        let pending = self.pending[kind];
        self.own[kind] + pending < shares.own[kind]
            || shares.is_guarded && self.of_kind(kind, shares) + pending < shares.plan[kind]
    }

    /// Whether more neighbours are wanted, of whatever kind.
    pub(super) fn wants_any(&self, shares: &Shares) -> bool {
        let pending: usize = self.pending.iter().sum();
        self.own.iter().sum::<usize>() + pending < shares.all_own() || self.ordinary(shares) + pending < shares.total
    }
}
