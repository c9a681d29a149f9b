//! Lost sites, and the sites that are cut off with them. State lives in [`Presence`].
//!
//! Only a neighbour can report a loss, so nobody reports the sites behind a lost one. Four rules find them:
//!
//! - A hub names its leaves to its neighbours, which report those as lost when they lose the leaves' last hub.
//! - The loss of a site that is no leaf starts a `headcount`, which is quick, but needs every site to take part.
//! - After such a loss every site also signs a status: a *roll call*. Older proofs then expire early.
//! - A site that had no neighbour, or lost its last hub, has missed reports, and has its stored statuses confirmed.

use std::collections::BTreeSet;
use std::time::Duration;

use super::link::WANTS;
use super::message::Entry;
use super::status::Ills;
use super::{FRESH_PERIODS, MAX_STATUSES, Presence};
use crate::identity::NodeKey;
use crate::overlay::Role;

/// The time after an outage in which stored statuses still count, besides the time that their transfer takes.
const CONFIRMATION: Duration = Duration::from_secs(90);

impl Presence {
    /// Sets a neighbour's role. Returns whether it changed.
    pub fn set_role(&mut self, peer: NodeKey, role: Role) -> bool {
        let Some(link) = self.links.get_mut(&peer).filter(|link| link.role != Some(role)) else { return false };
        link.role = Some(role);
        if role != Role::Leaf && !link.is_metered {
            let leaves = self.known.iter().filter(|(site, about)| about.is_own_leaf && **site != peer);
            link.leaf_news.extend(leaves.map(|(site, _)| *site));
        }
        if role == Role::Hub && self.last_hub.take().is_some() {
            self.wants = (WANTS, Duration::ZERO);
        }
        self.known.entry(peer).or_default().is_leaf = role == Role::Leaf;
        self.set_own_leaf(peer, role == Role::Leaf);
        true
    }

    /// Whether a site that is no leaf is lost, or was never heard of.
    #[must_use]
    pub fn is_missing(&self, site: &NodeKey) -> bool {
        self.known.get(site).is_none_or(|about| about.is_lost() && !about.is_leaf)
    }

    /// Takes the sites that neighbours have newly reported as their leaves; in each summary interval, all of them.
    pub fn take_reported_leaves(&mut self, now: Duration) -> BTreeSet<NodeKey> {
        if now >= self.next_leaf_report {
            self.next_leaf_report = now + self.plan.summary;
            let attached =
                self.known.iter().filter(|(_, about)| about.hubs.iter().any(|hub| self.links.contains_key(hub)));
            self.reported_leaves.extend(attached.map(|(site, _)| *site));
        }
        std::mem::take(&mut self.reported_leaves)
    }

    /// Marks a site as unreachable after its link ended and reconnecting failed, and notifies the neighbours.
    pub fn lost(&mut self, site: &NodeKey, now: Duration) {
        if self.links.contains_key(site) {
            return;
        }
        if self.known.get(site).is_some_and(|about| !about.is_leaf && !about.is_lost_to_us()) {
            self.headcount.plan(now);
        }
        let is_last_hub =
            self.last_hub == Some(*site) && !self.known.get(site).is_some_and(super::Known::is_lost_to_us);
        let is_linked = |other: &NodeKey| self.links.contains_key(other);
        let leaves = self
            .known
            .iter()
            .filter(|(leaf, about)| about.hubs.contains(site) && !is_linked(leaf) && !about.hubs.iter().any(is_linked));
        for site in leaves.map(|(leaf, _)| *leaf).chain([*site]).collect::<Vec<_>>() {
            let was_fresh = self.is_fresh(&site, now);
            if self.known.get_mut(&site).is_some_and(|about| about.is_gone(None, now)) {
                self.changed(site, None, was_fresh, now);
            }
        }
        if is_last_hub {
            // The remaining neighbours may share the dead uplink. They get the time to notice that.
            self.wants = (WANTS, now + CONFIRMATION / 2);
            self.return_from_outage(now);
        }
    }

    /// Tells the neighbours that are no leaves that a leaf has come or gone.
    pub(super) fn set_own_leaf(&mut self, site: NodeKey, is_own_leaf: bool) {
        let Some(about) = self.known.get_mut(&site).filter(|about| about.is_own_leaf != is_own_leaf) else { return };
        about.is_own_leaf = is_own_leaf;
        for (peer, link) in &mut self.links {
            if *peer != site && !link.is_metered && matches!(link.role, Some(Role::Peer | Role::Hub)) {
                link.leaf_news.insert(site);
            }
        }
    }

    /// Stores a neighbour's report about a third site.
    pub(super) fn take_report(&mut self, entry: &Entry, by: NodeKey, now: Duration) {
        let (is_lost, is_leaf) = (entry.ills.has(Ills::LOST), entry.ills.has(Ills::LEAF));
        let was_fresh = is_lost && self.is_fresh(&entry.site, now);
        let about = self.known.entry(entry.site).or_default();
        let ills = about.ills();
        about.hubs.retain(|hub| *hub != by && (!is_leaf || self.links.contains_key(hub)));
        about.is_leaf |= is_leaf;
        if is_leaf && !is_lost && entry.depth == 0 {
            about.hubs.push(by);
            self.reported_leaves.insert(entry.site);
        }
        let is_from_hub = about.hubs.contains(&by);
        if about.told(entry, by, now) {
            self.changed(entry.site, Some(by), was_fresh, now);
        }
        if is_from_hub {
            self.spread_ills(entry.site, ills, by);
        } else if self.has_caught_up(&entry.site, ills) {
            self.spread_catching_up(entry.site, by, |_| true);
        }
    }

    /// Queues a leaf's problems for the unmetered neighbours, if they have changed from `before`.
    pub(super) fn spread_ills(&mut self, leaf: NodeKey, before: Ills, by: NodeKey) {
        if self.known.get(&leaf).is_some_and(|about| !about.is_lost() && about.ills().differs_noticeably(before)) {
            for (_, link) in self.links.iter_mut().filter(|(peer, link)| ![leaf, by].contains(peer) && !link.is_metered)
            {
                link.leaf_news.insert(leaf);
            }
        }
    }

    /// Answers a report that a neighbour is lost, if a leaf is involved: a leaf that changes its hub causes two such.
    pub(super) fn refute(&mut self, site: NodeKey, reporter: NodeKey) {
        let about = self.known.entry(site).or_default();
        let link = self.links.get_mut(&reporter).filter(|link| about.is_own_leaf || link.role == Some(Role::Leaf));
        if let Some(link) = link {
            link.announce(site, about.is_own_leaf);
        }
    }

    /// Spreads that a site was lost or is back, and starts a roll call if others may have depended on it.
    fn changed(&mut self, site: NodeKey, by: Option<NodeKey>, was_fresh: bool, now: Duration) {
        if self.known.get(&site).is_some_and(|about| about.is_lost() && !about.is_leaf) {
            self.join_roll_call(now);
            self.known.values_mut().for_each(|about| about.reporter_lost(site, now));
            // Otherwise this may be old news, whose roll call is over.
            self.losses.extend(was_fresh.then_some((site, now)));
        }
        self.spread(site, by);
    }

    /// Plans a status for a time at which all sites will have heard of the loss.
    fn join_roll_call(&mut self, now: Duration) {
        let due = now + self.plan.quick + self.draw.up_to(self.period());
        (self.last_loss, self.roll_call) = (now, self.roll_call.or(Some(due)));
    }

    /// Starts the time in which the stored statuses must be confirmed.
    pub(super) fn return_from_outage(&mut self, now: Duration) {
        self.returned = now;
        // Its own losses were those of its uplink, which started no roll call elsewhere; but it may have missed one.
        self.losses.clear();
        if self.seq > 1 {
            self.join_roll_call(now);
        }
        self.known.values_mut().for_each(super::Known::forget_report);
        self.known.entry(self.me).and_modify(|own| own.confirmed = now);
    }

    /// Whether a site should have shown by now that it outlived a loss, or this site's outage.
    pub(super) fn is_overdue(&self, site: &NodeKey, now: Duration) -> bool {
        let about = self.known.get(site).filter(|_| *site != self.me && !self.links.contains_key(site));
        let Some(confirmed) = about.map(|about| about.confirmed) else { return false };
        let transfer = self.plan.batch * u32::try_from(2 * self.census.held() / MAX_STATUSES).unwrap_or(u32::MAX);
        confirmed < self.returned && now > self.returned + CONFIRMATION + transfer
            || self.losses.values().any(|since| confirmed < *since && now > *since + self.period() * FRESH_PERIODS)
    }
}
