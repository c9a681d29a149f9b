//! The content and timing of presence messages to a neighbour.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use super::known::Known;
use super::message::{Entry, Message};
use super::status::Ills;
use super::{MAX_STATUSES, MAX_SUMMARY, Presence, PresencePlan};
use crate::canonical;
use crate::identity::NodeKey;
use crate::overlay::Role;
use crate::rng::SeededRandom;
use crate::roster::{Roster, SitePlacement};

/// The number of neighbours that a newly connected site asks for all statuses of the region.
pub(super) const WANTS: u8 = 3;

/// The largest region in which a site requests statuses while any is missing. In a larger one, it does so while half
/// are missing.
const SMALL_REGION: usize = 64;

/// The interval between two such requests. `ANSWER_AFTER` is the interval between responses to one neighbour.
const WANT_AFTER: Duration = Duration::from_secs(60);
const ANSWER_AFTER: Duration = Duration::from_secs(600);

/// The largest size of a summary entry, in bytes.
const ENTRY: usize = 37;

/// The number of sites examined per summary entry. Most are unchanged when little happens.
const LOOK: usize = 4;

/// The number of summary rounds after which unchanged sites are sent again, since messages get lost.
const WHOLE_ROUNDS: u32 = 8;

/// The most entries that a metered site gets unasked: in a routine summary, or when it connects.
const METERED_ENTRIES: usize = 12;

/// The data that a link carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goes {
    /// All statuses of the region, both ways.
    Statuses,
    /// Within the region, to or from a metered site: only the metered end's own status.
    Own { here: bool },
    /// Across regions: summaries, and each end's own status.
    Summaries,
}

/// A neighbour.
#[derive(Debug)]
pub(super) struct Link {
    goes: Goes,
    /// `None` until the overlay has settled it.
    pub(super) role: Option<Role>,
    /// Whether the neighbour gets the region's statuses from a hub of its own.
    pub(super) has_hub: bool,
    /// The same about this site, as last sent to the neighbour.
    announced_hub: bool,
    /// Whether either end is metered.
    pub(super) is_metered: bool,
    /// Statuses to relay. Each version is queued once, so it is sent once.
    pub(super) pending: BTreeSet<NodeKey>,
    /// Sites that were lost, recovered or discovered since the last message to this neighbour.
    pub(super) news: BTreeSet<NodeKey>,
    /// The same for leaves. They are outside the budget, since hundreds come and go with one hub.
    pub(super) leaf_news: BTreeSet<NodeKey>,
    /// The number of sites that may still be introduced to it. This leaves half of a summary for losses.
    introductions: usize,
    /// Whether another site reports this neighbour as lost.
    pub(super) is_doubted: bool,
    /// Whether it has not been sent this site's status yet.
    is_new: bool,
    next_batch: Duration,
    next_summary: Duration,
    /// The most entries in a summary, counting the news sent since the last one.
    limit: usize,
    /// The number of these already sent as news.
    told: usize,
    /// The site the last summary ended with.
    cursor: Option<NodeKey>,
    /// The number of the current round over all sites, and the start of the previous one, after which changes count as
    /// new.
    round: (u32, Duration),
    since: Duration,
    /// The earliest time to serve this neighbour's request for all statuses.
    grants_from: Duration,
    /// The number of messages that still belong to the response. It holds back no status.
    responses: usize,
    /// Whether the next message requests all statuses.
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
            role: None,
            has_hub: false,
            announced_hub: false,
            is_metered: here.is_metered || there.is_metered,
            leaf_news: BTreeSet::new(),
            pending: BTreeSet::new(),
            news: BTreeSet::new(),
            introductions: if here.is_metered {
                0
            } else if there.is_metered {
                METERED_ENTRIES
            } else {
                limit / 2
            },
            is_doubted: false,
            is_new: true,
            told: 0,
            // Stagger the neighbours: a status that one sends meanwhile need not be sent to it.
            next_batch: now + draw.up_to(plan.batch),
            next_summary: now + draw.up_to(plan.summary),
            limit,
            cursor: Some(NodeKey(cursor)),
            round: (0, now),
            since: Duration::ZERO,
            grants_from: Duration::ZERO,
            responses: 0,
            wants: false,
        }
    }

    /// Queues the news that a site was lost or is back.
    pub(super) fn announce(&mut self, site: NodeKey, is_leaf: bool) {
        if is_leaf && !self.is_metered { &mut self.leaf_news } else { &mut self.news }.insert(site);
    }

    /// Queues the news that a site has caught up. Half of the budget stays for losses.
    pub(super) fn announce_catching_up(&mut self, site: NodeKey) {
        if !self.is_metered && self.told + self.news.len() < self.limit / 2 {
            self.news.insert(site);
        }
    }

    /// Queues this site's new status. A hub gets it at once, and so does every unmetered neighbour if it ends a lag.
    pub(super) fn queue_own(&mut self, me: NodeKey, has_caught_up: bool) {
        self.pending.insert(me);
        self.is_new |= self.role == Some(Role::Hub) || has_caught_up && !self.is_metered;
    }

    pub(super) fn takes_statuses(&self) -> bool {
        self.goes == Goes::Statuses
    }

    /// Whether the neighbour has lately requested all statuses.
    pub(super) fn has_requested(&self, now: Duration) -> bool {
        now < self.grants_from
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
        let has_news = is_awaited
            || self.is_doubted
            || !self.leaf_news.is_empty()
            || (!self.news.is_empty() && self.told < self.limit);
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
        let limit =
            self.limit.saturating_sub(self.told).min(if self.is_metered { METERED_ENTRIES } else { MAX_SUMMARY });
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

    /// Takes the entries of sites lost or recovered since the last message, up to the limit.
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
        for _ in self.limit + 1..MAX_SUMMARY {
            let Some(site) = self.leaf_news.pop_first() else { break };
            entries.extend(known.get(&site).and_then(|about| about.entry(site, peer, now)));
        }
        entries
    }
}

impl Presence {
    /// Announces a running site to some neighbours before the next summary, unless they receive its statuses.
    pub(super) fn introduce(
        &mut self,
        site: NodeKey,
        is_for: impl Fn(&NodeKey) -> bool,
        now: Duration,
        roster: &dyn Roster,
    ) {
        let (Some(here), Some(there)) = (roster.place(&self.me), roster.place(&site)) else { return };
        // A site that was cut off has lost all others, and must not spread that when it returns.
        let Some(about) = self.known.get(&site).filter(|about| site != self.me && !about.is_lost()) else { return };
        let is_flooded = there.region == here.region && !there.is_metered && !about.is_known_by_report(now);
        for (peer, link) in &mut self.links {
            let is_due = link.introductions > 0 && *peer != site && !(is_flooded && link.takes_statuses());
            if is_due && is_for(peer) && link.news.insert(site) {
                link.introductions -= 1;
            }
        }
    }

    /// Builds the message that is due for a neighbour.
    pub(super) fn serve(&mut self, peer: NodeKey, now: Duration, roster: &dyn Roster) -> Option<Message> {
        let plan = self.plan;
        let link = self.links.get(&peer).filter(|link| now >= link.next())?;
        let has_hub = link.role == Some(Role::Peer) && link.takes_statuses() && self.regional_hubs().next().is_some();
        if link.role == Some(Role::Leaf) {
            // Only a sighting later than its own loss convinces a leaf.
            for site in link.news.iter().take(link.limit).filter(|site| self.links.contains_key(site)) {
                self.known.entry(*site).or_default().spoke(now);
            }
        }
        let link = self.links.get_mut(&peer)?;
        // A link counts as alive until the transport reports otherwise.
        let place = roster.place(&peer)?;
        self.known.entry(peer).or_default().spoke(now);
        let mut news = link.take_news(&self.known, peer, now);
        if news.is_empty() && std::mem::replace(&mut link.announced_hub, has_hub) != has_hub {
            news.push(Entry { site: self.me, age: 0, ills: Ills::default().with(Ills::LEAF, has_hub), depth: 0 });
        }
        let mut message = Message { statuses: Vec::new(), summary: Vec::new(), wants: link.wants };
        link.wants = false;
        let is_summary_due = now >= link.next_summary;
        if is_summary_due {
            let speaks_here = |site: &NodeKey| {
                roster.place(site).is_some_and(|other| other.region == place.region && !other.is_metered)
                    && !self.known.get(site).is_some_and(|about| about.is_known_by_report(now))
            };
            let statuses_go = link.takes_statuses();
            // Leave out sites whose statuses are flooded anyway.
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
                        // Send a lost site's last status first, or its late arrival would make the site seem to be
                        // back.
                        if about.relay_from.is_some_and(|from| from > now) && !about.is_lost() && link.responses == 0
                            || message.statuses.len() >= MAX_STATUSES =>
                    {
                        link.pending.insert(site);
                    }
                    Some(about) => {
                        let status = about.status().cloned();
                        // Across regions, a status counts against the summary's entry limit.
                        let beyond = status.iter().filter(|_| link.goes == Goes::Summaries);
                        link.told += beyond.map(|status| canonical::encode(status).len()).sum::<usize>() / ENTRY;
                        message.statuses.extend(status);
                    }
                    None => {}
                }
            }
        }
        link.responses = link.responses.saturating_sub(1);
        link.next_batch = now + self.draw.about(plan.batch);
        let is_empty = message.statuses.is_empty() && message.summary.is_empty() && !message.wants;
        (!is_empty).then_some(message)
    }

    /// The hubs that send this site the statuses of its region.
    fn regional_hubs(&self) -> impl Iterator<Item = NodeKey> {
        let hubs = self.links.iter().filter(|(_, link)| link.role == Some(Role::Hub) && link.takes_statuses());
        hubs.map(|(hub, _)| *hub)
    }

    /// Requests all statuses from one more neighbour while too few are known. A site without a status counts as
    /// offline.
    pub(super) fn want_when_due(&mut self, now: Duration) {
        let (left, from) = self.wants;
        let speakers = self.census.speakers();
        let is_current =
            |about: &&Known| about.status().is_some() && !about.is_beyond && about.confirmed >= self.returned;
        let of_region = || self.known.values().filter(is_current).count();
        // After an outage, the first answer confirms which of the stored statuses still hold.
        let is_unconfirmed = left == WANTS
            && self
                .known
                .values()
                .any(|about| about.status().is_some() && !about.is_beyond && about.confirmed < self.returned);
        let has_enough = || !is_unconfirmed && of_region() * if speakers <= SMALL_REGION { 1 } else { 2 } >= speakers;
        if left == 0 || now < from || has_enough() {
            return;
        }
        let mut peers: Vec<NodeKey> = self.regional_hubs().filter(|_| left == WANTS).collect();
        if peers.is_empty() {
            peers.extend(self.links.iter().filter(|(_, link)| link.takes_statuses()).map(|(peer, _)| *peer));
        }
        if let Some(link) = self.draw.one(&peers).and_then(|peer| self.links.get_mut(peer)) {
            link.wants = true;
            self.wants = (left - 1, now + WANT_AFTER);
        }
    }

    /// Serves a new neighbour's request for all statuses.
    pub(super) fn grant_update(&mut self, peer: &NodeKey, now: Duration) {
        if self.links.get(peer).is_some_and(|link| link.takes_statuses() && now >= link.grants_from) {
            // The last status of a lost site would make it seem online to a neighbour that has just restarted.
            let is_told =
                |about: &Known| about.status().is_some() && !about.is_beyond && !about.is_lost() && !about.is_cut_off;
            let held = self.known.iter().filter(|(site, about)| *site != peer && is_told(about));
            // Sites that were cut off together must not confirm each other's old statuses.
            let held = held.filter(|(site, about)| about.confirmed >= self.returned || self.links.contains_key(site));
            let held: Vec<NodeKey> = held.map(|(site, _)| *site).filter(|site| self.is_fresh(site, now)).collect();
            let Some(link) = self.links.get_mut(peer) else { return };
            link.grants_from = now + ANSWER_AFTER;
            link.pending.extend(held);
            link.responses = link.pending.len().div_ceil(MAX_STATUSES);
        }
    }
}
