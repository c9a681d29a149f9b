//! What a neighbour is told, and when.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use super::known::Known;
use super::message::{Entry, Message};
use super::status::Ills;
use super::{MAX_STATUSES, MAX_SUMMARY, Presence, PresencePlan};
use crate::canonical;
use crate::draw::SeededRandom;
use crate::identity::NodeKey;
use crate::roster::{Roster, SitePlacement};

/// How many neighbours a site that has just come asks for all statuses of the region.
pub(super) const WANTS: u8 = 3;

/// In a region of up to so many sites it asks while any status is missing; in a larger one while half of them are.
const SMALL_REGION: usize = 64;

/// Between two such questions, and between two answers to the same neighbour.
const WANT_AFTER: Duration = Duration::from_secs(60);
const ANSWER_AFTER: Duration = Duration::from_secs(600);

/// Bytes of an entry of a summary, at most.
const ENTRY: usize = 37;

/// How many more entries are looked at than a summary has room for: most have nothing new when little happens.
const LOOK: usize = 4;

/// Each so many times a summary goes round all sites, also those without news are told again: messages get lost.
const WHOLE_ROUNDS: u32 = 8;

/// What goes over a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goes {
    /// All statuses of the region, both ways.
    Statuses,
    /// Within the region, to or from a metered site: of each end its own status, when that end is metered.
    Own { here: bool },
    /// Beyond the region; of each end its own status, too.
    Summaries,
}

/// A neighbour.
#[derive(Debug)]
pub(super) struct Link {
    goes: Goes,
    /// Statuses to hand on. Each version enters once, so it is sent once.
    pub(super) pending: BTreeSet<NodeKey>,
    /// Sites that were lost, found again or first heard of since this neighbour was told.
    pub(super) news: BTreeSet<NodeKey>,
    /// How many more sites may be introduced to it. That leaves half of a summary's room for news of losses.
    introductions: usize,
    /// Somebody says that this neighbour is lost.
    pub(super) is_doubted: bool,
    /// It has not been told yet how this site is doing.
    is_new: bool,
    next_batch: Duration,
    next_summary: Duration,
    /// Entries of a summary, those of news since the last one among them.
    limit: usize,
    /// How many of these went as news.
    told: usize,
    /// The site the last summary ended with.
    cursor: Option<NodeKey>,
    /// When this round over all sites began, and what is new since: when the one before began.
    round: (u32, Duration),
    since: Duration,
    /// From when on this neighbour's wish for all statuses is granted.
    grants_from: Duration,
    /// This site's wish goes with the next message.
    wants: bool,
}

impl Link {
    pub(super) fn new(
        here: &SitePlacement,
        there: &SitePlacement,
        now: Duration,
        plan: &PresencePlan,
        draw: &mut SeededRandom,
    ) -> Self {
        let goes = match (here.region == there.region, here.is_metered || there.is_metered) {
            (false, _) => Goes::Summaries,
            (true, true) => Goes::Own { here: here.is_metered },
            (true, false) => Goes::Statuses,
        };
        let (budget, links) = if there.is_metered {
            (plan.metered_budget, plan.metered_links)
        } else {
            (plan.summary_budget, plan.links)
        };
        let bytes = u64::from(budget) * plan.summary.as_secs() / u64::from(links.max(1));
        let limit = usize::try_from(bytes / ENTRY as u64).unwrap_or(MAX_SUMMARY).min(MAX_SUMMARY - 1);
        let mut cursor = [0; 32];
        cursor[..8].copy_from_slice(&draw.bits().to_be_bytes());
        Self {
            goes,
            pending: BTreeSet::new(),
            news: BTreeSet::new(),
            introductions: if here.is_metered || there.is_metered { 0 } else { limit / 2 },
            is_doubted: false,
            is_new: true,
            told: 0,
            // Neighbours are served one after the other: what one of them has told meanwhile need not be told to it.
            next_batch: now + draw.up_to(plan.batch),
            next_summary: now + draw.up_to(plan.summary),
            limit,
            cursor: Some(NodeKey(cursor)),
            round: (0, now),
            since: Duration::ZERO,
            grants_from: Duration::ZERO,
            wants: false,
        }
    }

    pub(super) fn takes_statuses(&self) -> bool {
        self.goes == Goes::Statuses
    }

    /// Whether this site's own status is for the neighbour.
    pub(super) fn takes_status_of_sender(&self) -> bool {
        matches!(self.goes, Goes::Statuses | Goes::Own { here: true } | Goes::Summaries)
    }

    /// Whether a status of `site` may come from `peer` over this link.
    pub(super) fn brings_status_of(&self, site: &NodeKey, peer: &NodeKey) -> bool {
        match self.goes {
            Goes::Statuses => true,
            Goes::Own { here } => !here && site == peer,
            Goes::Summaries => site == peer,
        }
    }

    pub(super) fn next(&self) -> Duration {
        let is_awaited = self.is_new && !self.pending.is_empty();
        let has_news = is_awaited || self.is_doubted || (!self.news.is_empty() && self.told < self.limit);
        if self.goes == Goes::Statuses || has_news { self.next_batch.min(self.next_summary) } else { self.next_summary }
    }

    /// The next entries of the round over all sites.
    fn summary(
        &mut self,
        known: &BTreeMap<NodeKey, Known>,
        is_told: impl Fn(&NodeKey) -> bool,
        peer: NodeKey,
        now: Duration,
    ) -> Vec<Entry> {
        let mut entries = Vec::new();
        let mut wrapped = false;
        let limit = self.limit.saturating_sub(self.told);
        for _ in 0..limit * LOOK {
            let from = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
            let Some((site, about)) = known.range((from, Bound::Unbounded)).next() else {
                if std::mem::replace(&mut wrapped, true) {
                    break;
                }
                self.cursor = None;
                self.since = self.round.1;
                self.round = (self.round.0.wrapping_add(1), now);
                continue;
            };
            self.cursor = Some(*site);
            let is_new = about.changed >= self.since || self.round.0.is_multiple_of(WHOLE_ROUNDS);
            if *site != peer && is_new && is_told(site) {
                entries.extend(about.entry(*site, peer, now));
            }
            if entries.len() >= limit {
                break;
            }
        }
        self.told = 0;
        entries
    }

    /// Who was lost or found since the neighbour was told, as far as there is room.
    fn take_news(&mut self, known: &BTreeMap<NodeKey, Known>, peer: NodeKey, now: Duration) -> Vec<Entry> {
        let mut entries = Vec::new();
        if std::mem::take(&mut self.is_doubted) {
            entries.push(Entry { site: peer, age: 0, ills: Ills::LOST, depth: 0 });
        }
        while self.told < self.limit
            && let Some(site) = self.news.pop_first()
        {
            self.told += 1;
            entries.extend(known.get(&site).and_then(|about| about.entry(site, peer, now)));
        }
        entries
    }
}

impl Presence {
    /// Tells some neighbours of a running site without waiting for the next summary, unless they get its statuses.
    pub(super) fn introduce(&mut self, site: NodeKey, is_for: impl Fn(&NodeKey) -> bool, roster: &dyn Roster) {
        let (Some(here), Some(there)) = (roster.place(&self.me), roster.place(&site)) else { return };
        // A site that was cut off has lost all others, and must not spread that when it returns.
        if site == self.me || self.known.get(&site).is_none_or(Known::is_lost) {
            return;
        }
        let is_flooded = there.region == here.region && !there.is_metered;
        for (peer, link) in &mut self.links {
            let is_due = link.introductions > 0 && *peer != site && !(is_flooded && link.takes_statuses());
            if is_due && is_for(peer) && link.news.insert(site) {
                link.introductions -= 1;
            }
        }
    }

    /// What is due to a neighbour.
    pub(super) fn serve(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) -> Option<Message> {
        let plan = self.plan;
        let link = self.links.get_mut(&peer)?;
        if now < link.next() {
            return None;
        }
        // A link is there: the transport says when it is not.
        let place = roster.place(&peer)?;
        self.known.entry(peer).or_default().spoke(now);
        let news = link.take_news(&self.known, peer, now);
        let mut message = Message { statuses: Vec::new(), summary: Vec::new(), wants: link.wants };
        link.wants = false;
        let is_summary_due = now >= link.next_summary;
        if is_summary_due {
            let speaks_here = |site: &NodeKey| {
                roster.place(site).is_some_and(|other| other.region == place.region && !other.is_metered)
            };
            let statuses_go = link.takes_statuses();
            // What is flooded anyway is not said again.
            let is_told = |site: &NodeKey| !statuses_go || !speaks_here(site);
            message.summary = link.summary(&self.known, is_told, peer, now);
            link.next_summary = now + plan.summary - plan.summary / 20 + self.draw.up_to(plan.summary / 10);
        }
        message.summary.extend(&news);
        message.summary.sort_by_key(|entry| entry.site);
        message.summary.dedup_by_key(|entry| entry.site);
        if link.takes_statuses() || is_summary_due || link.is_new {
            link.is_new &= link.pending.is_empty();
            for site in std::mem::take(&mut link.pending) {
                match self.known.get(&site) {
                    Some(about)
                        // The last word of who was lost goes first, or it would seem to be back when that comes.
                        if about.relay_from.is_some_and(|from| from > now) && !about.is_lost()
                            || message.statuses.len() >= MAX_STATUSES =>
                    {
                        link.pending.insert(site);
                    }
                    Some(about) => {
                        let status = about.status().cloned();
                        // Beyond the region it takes the room of entries.
                        let beyond = status.iter().filter(|_| link.goes == Goes::Summaries);
                        link.told += beyond.map(|status| canonical::encode(status).len()).sum::<usize>() / ENTRY;
                        message.statuses.extend(status);
                    }
                    None => {}
                }
            }
        }
        link.next_batch = now + self.draw.about(plan.batch);
        let is_empty = message.statuses.is_empty() && message.summary.is_empty() && !message.wants;
        (!is_empty).then_some(message)
    }

    /// Asks one more neighbour for all statuses while too few are here: a site without one counts as offline.
    pub(super) fn want_when_due(&mut self, now: Duration) {
        let (left, from) = self.wants;
        let speakers = self.census.speakers();
        let of_region = || self.known.values().filter(|about| about.status().is_some() && !about.is_beyond).count();
        let has_enough =
            || if speakers <= SMALL_REGION { of_region() >= speakers } else { self.census.held() * 2 >= speakers };
        if left == 0 || now < from || has_enough() {
            return;
        }
        let peers: Vec<NodeKey> =
            self.links.iter().filter(|(_, link)| link.takes_statuses()).map(|(peer, _)| *peer).collect();
        if let Some(link) = self.draw.one(&peers).and_then(|peer| self.links.get_mut(peer)) {
            link.wants = true;
            self.wants = (left - 1, now + WANT_AFTER);
        }
    }

    /// The neighbour has just come and asks for all statuses.
    pub(super) fn grant_wish(&mut self, peer: &NodeKey, now: Duration) {
        let Some(link) = self.links.get_mut(peer) else { return };
        if link.takes_statuses() && now >= link.grants_from {
            link.grants_from = now + ANSWER_AFTER;
            let is_told = |about: &Known| about.status().is_some() && !about.is_beyond;
            let held = self.known.iter().filter(|(site, about)| *site != peer && is_told(about));
            link.pending.extend(held.map(|(site, _)| *site));
        }
    }
}
