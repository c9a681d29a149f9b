//! What is known of one site: its own word, kept apart from what others say of it.

use std::time::Duration;

use super::UNIT;
use super::message::Entry;
use super::status::{Ills, PresenceStatus};
use crate::identity::NodeKey;
use crate::signed::SignedStatement;

/// Most tellers between this site's teller and the source: across regions few are needed, and what goes round longer is
/// of no use.
pub const MAX_DEPTH: u8 = 6;

/// A past moment: how old it was when this site learned of it.
#[derive(Clone, Copy, Debug)]
struct Moment {
    learned: Duration,
    age: Duration,
}

impl Moment {
    fn ago(self, now: Duration) -> Duration {
        now.saturating_sub(self.learned) + self.age
    }
}

#[derive(Clone, Copy, Debug)]
struct Told {
    at: Moment,
    by: NodeKey,
    ills: Ills,
    depth: u8,
}

/// What another site says of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hearsay {
    /// How long ago the site was seen, by this account.
    pub ago: Duration,
    /// Who told this site. Not who saw it: only the last teller is sure.
    pub by: NodeKey,
    /// What ailed it, by this account.
    pub ills: Ills,
}

/// How it is known that a site was there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// It spoke to this site over its own connection.
    FirstHand,
    /// Its signature came through others.
    Signed,
    /// This site says so.
    Hearsay(NodeKey),
}

/// When a site was seen, by each kind of evidence there is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteSightings {
    /// How long ago it spoke to this site.
    pub first_hand: Option<Duration>,
    /// How long ago it signed the newest status that came through others.
    pub signed: Option<Duration>,
    /// What is said of it.
    pub hearsay: Option<Hearsay>,
}

impl SiteSightings {
    /// The latest evidence that needs no trust in others.
    #[must_use]
    pub fn proven(&self) -> Option<Duration> {
        self.first_hand.into_iter().chain(self.signed).min()
    }

    /// The latest of all, and how it is known: what needs less trust wins when it is no older.
    #[must_use]
    pub fn latest(&self) -> Option<(Duration, How)> {
        let first_hand = self.first_hand.map(|ago| (ago, How::FirstHand));
        let signed = self.signed.map(|ago| (ago, How::Signed));
        let hearsay = self.hearsay.map(|told| (told.ago, How::Hearsay(told.by)));
        first_hand.into_iter().chain(signed).chain(hearsay).min_by_key(|(ago, _)| *ago)
    }
}

/// A site that can't be reached any more.
#[derive(Clone, Copy, Debug)]
struct Lost {
    /// Since when, as far as this site knows.
    since: Duration,
    /// Who says so; `None`: this site found out by itself.
    by: Option<NodeKey>,
}

/// What is known of one site.
#[derive(Debug, Default)]
pub(super) struct Known {
    status: Option<Box<SignedStatement<PresenceStatus>>>,
    first_hand: Option<Moment>,
    signed: Option<Moment>,
    told: Option<Told>,
    lost: Option<Lost>,
    /// From when on its newest status may be handed on: a site that says too much is not amplified.
    pub(super) relay_from: Option<Duration>,
    /// When something new was last learned.
    pub(super) changed: Duration,
    /// It is of another region: what it signs is for its neighbours alone.
    pub(super) is_beyond: bool,
}

impl Known {
    pub(super) fn status(&self) -> Option<&SignedStatement<PresenceStatus>> {
        self.status.as_deref()
    }

    /// It is there; whether it was lost until now.
    pub(super) fn spoke(&mut self, now: Duration) -> bool {
        self.first_hand = Some(Moment { learned: now, age: Duration::ZERO });
        self.changed = now;
        self.lost.take().is_some()
    }

    /// It can't be reached any more, as `by` says or this site found out; whether that is news.
    pub(super) fn is_gone(&mut self, by: Option<NodeKey>, now: Duration) -> bool {
        let is_news = self.lost.is_none();
        if is_news || by.is_none() {
            self.lost = Some(Lost { since: self.lost.map_or(now, |lost| lost.since), by });
            self.changed = now;
        }
        is_news
    }

    /// Whether it is lost, by anybody's word.
    pub(super) const fn is_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Whether it is lost, and nobody had to tell this site.
    pub(super) fn is_lost_to_us(&self) -> bool {
        self.lost.is_some_and(|lost| lost.by.is_none())
    }

    /// Takes a status that is newer than the one held; `age` is how old it is already. Whether the site was lost until now.
    pub(super) fn signs(&mut self, status: SignedStatement<PresenceStatus>, now: Duration, age: Duration) -> bool {
        self.status = Some(Box::new(status));
        // A newer statement is later than an older one, whatever a clock says between the two.
        let age = self.signed.map_or(age, |at| age.min(at.ago(now)));
        self.signed = Some(Moment { learned: now, age });
        self.changed = now;
        self.lost.take().is_some()
    }

    /// Takes hearsay; whether the site is lost by it and was not, or the other way round.
    pub(super) fn told(&mut self, entry: &Entry, by: NodeKey, now: Duration) -> bool {
        self.hears(entry, by, now);
        if entry.ills.has(Ills::LOST) {
            return self.is_gone(Some(by), now);
        }
        // Who said that it is lost takes it back, or somebody saw it since.
        let is_back = |lost: &mut Lost| lost.by == Some(by) || entry.ago() < now.saturating_sub(lost.since);
        let is_found = self.lost.take_if(is_back).is_some();
        self.changed = if is_found { now } else { self.changed };
        is_found
    }

    fn hears(&mut self, entry: &Entry, by: NodeKey, now: Duration) {
        let at = Moment { learned: now, age: entry.ago() };
        let is_better = self.told.is_none_or(|old| {
            let (old_ago, new_ago) = (old.at.ago(now), at.ago(now));
            // The coarse age must not let an account that is further from the source win by rounding.
            old.by == by
                || new_ago < old_ago.saturating_sub(UNIT)
                || (new_ago <= old_ago + UNIT && entry.depth < old.depth)
        });
        if is_better {
            let is_news = self.told.is_none_or(|old| old.ills != entry.ills || old.at.ago(now) > entry.ago() + UNIT);
            self.told = Some(Told { at, by, ills: entry.ills, depth: entry.depth });
            self.changed = if is_news { now } else { self.changed };
        }
    }

    pub(super) fn seen(&self, now: Duration) -> SiteSightings {
        SiteSightings {
            first_hand: self.first_hand.map(|at| at.ago(now)),
            signed: self.signed.map(|at| at.ago(now)),
            hearsay: self.told.map(|told| Hearsay { ago: told.at.ago(now), by: told.by, ills: told.ills }),
        }
    }

    /// What to tell others of it, in a word, unless it is told by `to` itself.
    pub(super) fn entry(&self, site: NodeKey, to: NodeKey, now: Duration) -> Option<Entry> {
        let told = self.told.filter(|told| told.by != to && told.depth < MAX_DEPTH);
        let proven = self.seen(now).proven();
        let ills = self.status().map_or(Ills::default(), |status| status.said.ills());
        match (proven, told) {
            (Some(ago), told) if told.is_none_or(|told| ago <= told.at.ago(now) + UNIT) => {
                let ills = if self.status.is_some() { ills } else { self.told.map_or(ills, |told| told.ills) };
                Some(Entry { site, age: Entry::units(ago), ills: ills.lost(self.is_lost()), depth: 0 })
            }
            (_, Some(told)) => {
                let (age, ills) = (Entry::units(told.at.ago(now)), told.ills.lost(self.is_lost()));
                Some(Entry { site, age, ills, depth: told.depth + 1 })
            }
            (_, None) => None,
        }
    }
}
