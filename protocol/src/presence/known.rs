//! The presence state of one site. Its own statements are kept apart from the reports of others.

use std::time::Duration;

use super::UNIT;
use super::message::Entry;
use super::status::{Ills, PresenceStatus};
use crate::identity::NodeKey;
use crate::signed::SignedStatement;

/// The most hops between the reporting neighbour and the source. Few are needed across regions, and a report that
/// travels further is useless.
pub const MAX_DEPTH: u8 = 6;

/// A past moment, stored as its age when this site learned of it.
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
    /// The time from which it counts no more, because its reporter is lost.
    expiry: Option<Duration>,
    /// Whether the link to its reporter has ended, so that no later report of that site will replace it.
    is_final: bool,
}

/// An unverified report about a site from another site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReportedStatus {
    /// The reported time since the site was seen.
    pub ago: Duration,
    /// The neighbour that sent the report. It may not be the observer: only the last hop is known.
    pub by: NodeKey,
    /// The site's reported problems.
    pub ills: Ills,
}

/// The kind of evidence that a site was online.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// It contacted this site over its own connection.
    FirstHand,
    /// Its signed status was relayed by others.
    Signed,
    /// The given site reported it.
    Hearsay(NodeKey),
}

/// The time since a site was seen, for each kind of evidence.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteSightings {
    /// The time since it contacted this site.
    pub first_hand: Option<Duration>,
    /// The time since it signed its newest relayed status.
    pub signed: Option<Duration>,
    /// The report from another site.
    pub reported: Option<ReportedStatus>,
}

impl SiteSightings {
    /// The latest evidence that needs no trust in others.
    #[must_use]
    pub fn proven(&self) -> Option<Duration> {
        self.first_hand.into_iter().chain(self.signed).min()
    }

    /// Returns the latest evidence and its kind. In a tie, the kind that needs less trust wins.
    #[must_use]
    pub fn latest(&self) -> Option<(Duration, How)> {
        let first_hand = self.first_hand.map(|ago| (ago, How::FirstHand));
        let signed = self.signed.map(|ago| (ago, How::Signed));
        let reported = self.reported.map(|told| (told.ago, How::Hearsay(told.by)));
        first_hand.into_iter().chain(signed).chain(reported).min_by_key(|(ago, _)| *ago)
    }
}

/// The state of an unreachable site.
#[derive(Clone, Copy, Debug)]
struct Lost {
    /// The time since which it is known to be lost.
    since: Duration,
    /// The reporting site. `None` if this site detected the loss itself.
    by: Option<NodeKey>,
}

/// The presence state of one site.
#[derive(Debug, Default)]
pub(super) struct Known {
    status: Option<Box<SignedStatement<PresenceStatus>>>,
    first_hand: Option<Moment>,
    signed: Option<Moment>,
    told: Option<Told>,
    lost: Option<Lost>,
    /// Whether the last headcount missed it, and nothing was heard of it since. It is not passed on.
    pub(super) is_cut_off: bool,
    /// The earliest time to relay its newest status, so that a site that sends too often is not amplified.
    pub(super) relay_from: Option<Duration>,
    /// The time of the last change.
    pub(super) changed: Duration,
    /// Whether it is in another region, so that its statuses are not relayed.
    pub(super) is_beyond: bool,
    /// Whether its status came over a link to another region that has ended, so that only reports can follow it.
    pub(super) is_status_final: bool,
    /// The time of the last contact, or at which its newest status last arrived.
    pub(super) confirmed: Duration,
    /// The time at which a status of it was last queued for other sites.
    pub(super) relayed: Option<Duration>,
    /// Whether it was a leaf when it was last reported or linked.
    pub(super) is_leaf: bool,
    /// Whether it is linked to this site as a leaf.
    pub(super) is_own_leaf: bool,
    /// The neighbours that report it as their leaf.
    pub(super) hubs: Vec<NodeKey>,
}

impl Known {
    pub(super) fn status(&self) -> Option<&SignedStatement<PresenceStatus>> {
        self.status.as_deref()
    }

    /// Records direct contact. Returns whether the site was lost until now.
    pub(super) fn spoke(&mut self, now: Duration) -> bool {
        self.first_hand = Some(Moment { learned: now, age: Duration::ZERO });
        (self.changed, self.confirmed) = (now, now);
        self.lost.take().is_some() | std::mem::take(&mut self.is_cut_off)
    }

    /// Marks the site as lost, as reported by `by` or detected locally. Returns whether it was not lost before.
    pub(super) fn is_gone(&mut self, by: Option<NodeKey>, now: Duration) -> bool {
        let is_news = self.lost.is_none();
        if is_news || by.is_none() {
            self.lost = Some(Lost { since: self.lost.map_or(now, |lost| lost.since), by });
            self.changed = now;
        }
        is_news
    }

    /// Whether the site is lost, according to any source.
    pub(super) const fn is_lost(&self) -> bool {
        self.lost.is_some()
    }

    /// Whether this site detected the loss itself.
    pub(super) fn is_lost_to_us(&self) -> bool {
        self.lost.is_some_and(|lost| lost.by.is_none())
    }

    /// Stores a newer status that is already `age` old. Returns whether the site was lost until now.
    pub(super) fn signs(&mut self, status: SignedStatement<PresenceStatus>, now: Duration, age: Duration) -> bool {
        self.status = Some(Box::new(status));
        self.is_status_final = false;
        // A newer status is later than an older one, whatever the clock did in between.
        let age = self.signed.map_or(age, |at| age.min(at.ago(now)));
        self.signed = Some(Moment { learned: now, age });
        (self.changed, self.confirmed) = (now, now);
        self.lost.take().is_some() | std::mem::take(&mut self.is_cut_off)
    }

    /// Stores a report. Returns whether it changed the site from present to lost, or back.
    pub(super) fn told(&mut self, entry: &Entry, by: NodeKey, now: Duration) -> bool {
        self.receives(entry, by, now);
        let was_cut_off = std::mem::take(&mut self.is_cut_off);
        if entry.ills.has(Ills::LOST) {
            return self.is_gone(Some(by), now);
        }
        // The reporter of the loss retracts it, or the site was seen since.
        let is_back = |lost: &mut Lost| lost.by == Some(by) || entry.ago() < now.saturating_sub(lost.since);
        let is_found = self.lost.take_if(is_back).is_some() || was_cut_off;
        self.changed = if is_found { now } else { self.changed };
        is_found
    }

    fn receives(&mut self, entry: &Entry, by: NodeKey, now: Duration) {
        let at = Moment { learned: now, age: entry.ago() };
        let is_better = self.told.is_none_or(|old| {
            let (old_ago, new_ago) = (old.at.ago(now), at.ago(now));
            // Rounding of the age must not favour a report that is further from the source.
            old.by == by
                || self.hubs.contains(&by)
                || old.expiry.is_some()
                || (old.is_final && new_ago <= old_ago + UNIT)
                || new_ago < old_ago.saturating_sub(UNIT)
                || (new_ago <= old_ago + UNIT && entry.depth < old.depth)
        });
        if is_better {
            let is_news = self.told.is_none_or(|old| old.ills != entry.ills || old.at.ago(now) > entry.ago() + UNIT);
            self.told = Some(Told { at, by, ills: entry.ills, depth: entry.depth, expiry: None, is_final: false });
            self.changed = if is_news { now } else { self.changed };
        }
    }

    /// Lets a report of any other neighbour replace that of a former one.
    pub(super) fn reporter_left(&mut self, reporter: NodeKey) {
        if let Some(told) = self.told.as_mut().filter(|told| told.by == reporter) {
            told.is_final = true;
        }
    }

    /// Gives other neighbours one summary's time to replace a report by a lost site.
    pub(super) fn reporter_lost(&mut self, reporter: NodeKey, now: Duration) {
        if let Some(told) = self.told.as_mut().filter(|told| told.by == reporter) {
            told.expiry.get_or_insert(now + UNIT * 3 / 2);
        }
    }

    fn report(&self, now: Duration) -> Option<Told> {
        self.told.filter(|told| self.is_lost() || told.expiry.is_none_or(|expiry| now < expiry))
    }

    /// Whether a report is the latest evidence that the site runs.
    pub(super) fn is_known_by_report(&self, now: Duration) -> bool {
        !self.is_lost() && matches!(self.seen(now).latest(), Some((_, How::Hearsay(_))))
    }

    /// The problems that were reported since its stored status, if they differ from that. Only its hub's word counts,
    /// unless no further status will arrive.
    pub(super) fn correction(&self) -> Option<Ills> {
        let told =
            self.told.filter(|told| !self.is_own_leaf && (self.is_status_final || self.hubs.contains(&told.by)))?;
        let is_later = self.signed.is_none_or(|signed| signed.learned < told.at.learned);
        let stated = self.status().map_or(Ills::default(), |status| status.said.ills());
        (is_later && told.ills.differs_noticeably(stated)).then_some(told.ills)
    }

    /// The site's problems, by its hub, its own status or any report.
    pub(super) fn ills(&self) -> Ills {
        let stated = || self.status().map(|status| status.said.ills());
        self.correction().or_else(stated).or(self.told.map(|told| told.ills)).unwrap_or_default()
    }

    /// Drops the report that the site is running, and the result of the last headcount.
    pub(super) fn forget_report(&mut self) {
        self.is_cut_off = false;
        self.told = self.told.filter(|_| self.is_lost());
    }

    pub(super) fn seen(&self, now: Duration) -> SiteSightings {
        SiteSightings {
            first_hand: self.first_hand.map(|at| at.ago(now)),
            signed: self.signed.map(|at| at.ago(now)),
            reported: self.report(now).map(|told| ReportedStatus {
                ago: told.at.ago(now),
                by: told.by,
                ills: told.ills,
            }),
        }
    }

    /// Returns the summary entry to send to `to`. A report that came from `to` is not used.
    pub(super) fn entry(&self, site: NodeKey, to: NodeKey, now: Duration) -> Option<Entry> {
        if self.is_cut_off && !self.is_lost() {
            return None;
        }
        let told = self.report(now).filter(|told| told.by != to && told.depth < MAX_DEPTH);
        let proven = if self.is_own_leaf { Some(Duration::ZERO) } else { self.seen(now).proven() };
        let is_leaf = self.is_own_leaf || self.is_leaf && self.is_lost();
        let flagged = |ills: Ills| ills.with(Ills::LOST, self.is_lost()).with(Ills::LEAF, is_leaf);
        match (proven, told) {
            (Some(ago), told) if told.is_none_or(|told| ago <= told.at.ago(now) + UNIT) => {
                Some(Entry { site, age: Entry::units(ago), ills: flagged(self.ills()), depth: 0 })
            }
            (_, Some(told)) => {
                let (age, ills) = (Entry::units(told.at.ago(now)), flagged(told.ills));
                Some(Entry { site, age, ills, depth: told.depth + 1 })
            }
            (_, None) => None,
        }
    }
}
