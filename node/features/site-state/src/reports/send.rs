//! Sends this site's report to each authority: when it changes, and otherwise at long intervals.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use protocol::identity::NodeKey;
use protocol::overlay::Role;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use serde_json::json;
use site::rpc::CallError;

use super::{MAX_IN_PROJECT, MAX_IN_USE, MAX_PARTS, NodeReport, REPORT, Request, Section, repeat_interval};
use crate::in_use::Announced;
use crate::{LocalTags, SiteStates, fingerprint};

/// The delay after a change, so that a short download is reported once: at an ordinary site, and at a metered one.
const DELAY: Duration = Duration::from_secs(2);
const METERED_DELAY: Duration = Duration::from_secs(8);

const RETRY: Backoff = Backoff::seconds(4, 600);
const METERED_RETRY: Backoff = Backoff { factor: 4, ..Backoff::seconds(5, 6 * 3600) };

/// The interval of checks without a signal: while a delivery is pending, and otherwise.
const RECHECK: Duration = Duration::from_secs(3);
const ROUTINE: Duration = Duration::from_secs(30);

/// The most bytes of policies and sections in one request.
const MAX_BODIES: usize = 180 * 1024;

/// Hashes of a report's contents, by the haste that their change deserves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Contents {
    urgent: u64,
    /// Also the hubs, the disk, and the records from which the policies' progress follows.
    all: u64,
    counters: u64,
}

/// The state of the delivery to one authority.
#[derive(Clone, Debug, Default)]
struct Delivery {
    /// The contents and the time of the last complete delivery.
    last: Option<(Contents, Duration)>,
    /// The hashes of the parts that it has stored.
    stored: BTreeSet<u64>,
    announced: Announced,
    failures: u32,
    due: Duration,
    /// The contents that it has answered and not stored. Newer ones need not wait for `due`.
    declined: Option<u64>,
}

impl Delivery {
    /// The time at which a request is due. Lesser changes reach an authority a few times a second at most, whatever the
    /// number of sites, and cause no request on a metered line.
    fn next(&self, contents: Contents, sites: usize, is_metered: bool) -> Duration {
        let per_site = |millis: u64| Duration::from_millis(millis * sites as u64);
        match self.last {
            _ if self.failures > 0 && self.declined.is_none_or(|it| it == contents.all) => self.due,
            Some((last, at)) if self.failures == 0 && last.urgent == contents.urgent => match is_metered {
                false if last.all != contents.all => at + per_site(200),
                false if last.counters != contents.counters => at + per_site(1000).max(ROUTINE),
                true | false => at + repeat_interval(sites, is_metered),
            },
            Some(_) | None => Duration::ZERO,
        }
    }
}

/// This site's tags as they were last evaluated. All authorities and views share them.
#[derive(Debug)]
pub(super) struct OwnTags {
    tags: Arc<LocalTags>,
    /// The count of changes before the evaluation.
    changes: u64,
    /// The time from which they are evaluated again without a change.
    expires: Duration,
}

impl SiteStates {
    pub(crate) async fn own_tags(&self) -> Arc<LocalTags> {
        let mut last = self.state.own_tags.lock().await;
        let changes = *self.state.changed.borrow();
        let now = self.clock.monotonic();
        if let Some(own) = last.as_ref().filter(|it| it.changes == changes && now < it.expires) {
            return Arc::clone(&own.tags);
        }
        let tags = Arc::new(self.local.served_tags().await);
        *last = Some(OwnTags { tags: Arc::clone(&tags), changes, expires: now + ROUTINE });
        tags
    }

    /// Runs a delivery for each authority, so that a silent one delays no other.
    pub(super) async fn send_reports(&self) {
        let (mut running, mut served, mut known) = (FuturesUnordered::new(), BTreeSet::new(), None);
        let mut updates = self.site.records().updates();
        loop {
            let roster = self.site.records().present();
            if !known.as_ref().is_some_and(|known| Arc::ptr_eq(known, &roster)) {
                let authorities = roster.keys().iter().filter(|it| **it != roster.me() && roster.administers(it));
                running.extend(authorities.filter(|it| served.insert(**it)).map(|it| self.send_reports_to(*it)));
                known = Some(roster);
            }
            let next_update = async {
                self.clock.sleep(DELAY).await;
                let _ = updates.changed().await;
            };
            tokio::select! {
                Some(site) = running.next() => {
                    served.remove(&site);
                    known = None;
                }
                () = next_update => {}
            }
        }
    }

    /// Returns once the site is no authority.
    async fn send_reports_to(&self, site: NodeKey) -> NodeKey {
        let (mut delivery, mut changes) = (Delivery::default(), self.state.changed.subscribe());
        while self.site.records().present().administers(&site) {
            self.clock.sleep(if self.site.is_metered_here() { METERED_DELAY } else { DELAY }).await;
            changes.mark_unchanged();
            let next = self.deliver(site, &mut delivery).await;
            let pause = next.saturating_sub(self.clock.monotonic()).clamp(RECHECK, ROUTINE);
            self.clock.within(pause, changes.changed()).await;
        }
        site
    }

    /// The report for an authority of all projects, without the policies. `None`: the sections can't be read.
    #[base::boxed]
    async fn own_report(&self) -> (NodeReport, Option<Vec<Section>>) {
        let picture = match self.site.member() {
            Some(member) => member.online().await,
            None => None,
        };
        let hubs = picture.iter().flat_map(|it| &it.sites).filter(|it| it.role == Some(Role::Hub));
        let (hubs, health) = (hubs.map(|it| it.key.to_string()).collect(), self.state.health.lock().clone());
        let mut node = NodeReport { version: self.local.version(), health, hubs, ..NodeReport::default() };
        node.is_paused = self.site.background_paused_until().is_some();
        let blocks = self.blocks_hash();
        let Ok(used) = self.local.used_images(&BTreeSet::new()).await else { return (node, None) };
        node.sets = used.figures;
        node.has_unplaced = used.digests.contains_key(&None);
        node.has_unknown = used.has_unknown;
        node.blocks = node.sets.map_or(0, |_| blocks);
        let (mut sections, mut room) = (Vec::new(), MAX_IN_USE);
        for (scope, digests) in used.digests {
            let count = if sections.len() < MAX_PARTS / 2 { digests.len().min(MAX_IN_PROJECT).min(room) } else { 0 };
            (node.is_use_truncated, room) = (node.is_use_truncated || count < digests.len(), room - count);
            sections.extend((count > 0).then(|| Section::InUse(scope, digests.into_iter().take(count).collect())));
        }
        let own = self.own_tags().await;
        node.are_tags_truncated = own.is_truncated;
        let tags = own.tags.iter().cloned().map(|(scope, name, tag, served)| Section::Tag(scope, name, tag, served));
        (node, Some(sections.into_iter().chain(tags).collect()))
    }

    /// The whole report for one authority, of the projects that both sites may hold.
    fn request_for(
        &self,
        site: &NodeKey,
        (node, sections): &(NodeReport, Option<Vec<Section>>),
    ) -> (Request, Contents) {
        let roster = self.site.records().present();
        let is_shared = |scope: &ScopeId| roster.may_hold(site, scope) && roster.may_hold(&roster.me(), scope);
        let is_shown = |section: &&Section| match section {
            Section::InUse(scope, _) => scope.as_ref().map_or(roster.holds_all(site), is_shared),
            Section::Tag(scope, name, ..) => is_shared(scope) && self.projects.check_region_of(site, name).is_ok(),
        };
        let mut node = node.clone();
        node.health.iter_mut().filter(|_| !roster.holds_all(site)).for_each(|it| it.problems.clear());
        let bodies = Vec::from_iter(sections.iter().flatten().filter(is_shown).map(|it| (fingerprint(it), json!(it))));
        let section_hashes = sections.as_ref().map(|_| bodies.iter().map(|(hash, _)| *hash).collect());
        let reports = self.local.progress_for(site);
        let essences = Vec::from_iter(reports.iter().map(|(essence, ..)| *essence));
        // Every push changes the basis, also one that the policy does not select.
        let hashed = reports.into_iter().take(MAX_PARTS);
        let policies = Vec::from_iter(hashed.map(|(essence, key, it)| (essence ^ it.basis.unwrap_or(0), key, it)));
        let policy_hashes = policies.iter().map(|(hash, ..)| *hash).collect();
        let (counters, urgent) =
            (self.state.counters.lock().clone(), fingerprint(&json!([node.urgent_hash(), essences, section_hashes])));
        let all = fingerprint(&json!([urgent, node.hash(), policy_hashes]));
        let contents = Contents { urgent, all, counters: counters.values.iter().fold(0, |a, b| b.wrapping_add(a)) };
        (Request { node, counters, policy_hashes, section_hashes, policies, sections: bodies }, contents)
    }

    /// Makes a request if one is due. Returns the time of the next.
    #[base::boxed]
    async fn deliver(&self, site: NodeKey, delivery: &mut Delivery) -> Duration {
        self.announce_kept(site, &mut delivery.announced).await;
        let is_metered = self.site.is_metered_here() || self.site.is_metered(&site);
        let ((request, mut contents), sites) =
            (self.request_for(&site, &self.own_report().await), self.site.records().present().count());
        // Retention must learn that the site has sets, whatever the allowance.
        if request.node.is_paused {
            contents.urgent = fingerprint(&request.node.sets);
        }
        let (now, next) = (self.clock.monotonic(), delivery.next(contents, sites, is_metered));
        if now < next && delivery.failures == 0 {
            return next;
        } else if !self.can_call(site).await {
            // An outage is no reason to wait once it is over.
            delivery.due = Duration::ZERO;
            return now + 3 * RECHECK;
        } else if now < next {
            return next;
        }
        let outcome = self.send_parts(site, request, &mut delivery.stored).await;
        let now = self.clock.monotonic();
        if matches!(outcome, Ok(true)) {
            (delivery.last, delivery.failures) = (Some((contents, now)), 0);
        } else {
            delivery.failures = delivery.failures.saturating_add(1);
            delivery.due = now + if is_metered { METERED_RETRY } else { RETRY }.delay(delivery.failures);
            delivery.declined = outcome.is_ok().then_some(contents.all);
        }
        delivery.next(contents, sites, is_metered)
    }

    /// Whether a routine call to a site is worth a dial.
    pub(crate) async fn can_call(&self, site: NodeKey) -> bool {
        !self.site.waits_for_link().await && !self.reachable(vec![site]).await.is_empty()
    }

    /// Sends each part that is not `stored` once. Returns whether the authority has all now.
    async fn send_parts(
        &self,
        site: NodeKey,
        mut request: Request,
        stored: &mut BTreeSet<u64>,
    ) -> Result<bool, CallError> {
        let (policies, sections) = (std::mem::take(&mut request.policies), std::mem::take(&mut request.sections));
        let all = &request.policy_hashes | &request.section_hashes.clone().unwrap_or_default();
        let mut sent = BTreeSet::new();
        loop {
            let mut room = MAX_BODIES;
            let mut fits = |hash: u64, bytes: &dyn Fn() -> usize| {
                let is_due = !stored.contains(&hash) && !sent.contains(&hash);
                let left = is_due.then(|| room.checked_sub(bytes())).flatten();
                left.inspect(|left| room = *left).is_some() && sent.insert(hash)
            };
            request.sections =
                sections.iter().filter(|it| fits(it.0, &|| json!(it).to_string().len())).cloned().collect();
            request.policies =
                policies.iter().filter(|it| fits(it.0, &|| json!(it).to_string().len())).cloned().collect();
            let is_empty = request.sections.is_empty() && request.policies.is_empty();
            let mut call = self.site.open_call(&REPORT, site).await?;
            call.send(&request, true).await?;
            let lacking = call.reply().await?;
            let has_lost_parts = !stored.is_disjoint(&lacking);
            *stored = &all - &lacking;
            if (&lacking & &all).is_subset(&sent) || is_empty && !has_lost_parts {
                return Ok(lacking.is_empty());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_due_by_the_kind_of_change() {
        let (same, seconds) = (Contents::default(), Duration::from_secs);
        let delivered = Delivery { last: Some((same, seconds(0))), ..Delivery::default() };
        let failed = Delivery { failures: 1, due: seconds(4), ..delivered.clone() };
        let declined = Delivery { declined: Some(0), ..failed.clone() };
        let [urgent, lesser, counted] =
            [(1, 1, 0), (0, 1, 0), (0, 0, 1)].map(|(urgent, all, counters)| Contents { urgent, all, counters });
        // The seconds for 10 sites, for 5,000, and on a metered line.
        for (delivery, contents, expected) in [
            (&Delivery::default(), same, [0, 0, 0]),
            (&delivered, urgent, [0, 0, 0]),
            (&delivered, lesser, [2, 1000, 43_200]),
            (&delivered, counted, [30, 5000, 43_200]),
            (&delivered, same, [600, 5000, 43_200]),
            (&failed, urgent, [4, 4, 4]),
            (&declined, same, [4, 4, 4]),
            (&declined, urgent, [0, 0, 0]),
        ] {
            let next = [(10, false), (5000, false), (10, true)].map(|it| delivery.next(contents, it.0, it.1).as_secs());
            assert_eq!(next, expected, "{delivery:?}, {contents:?}");
        }
    }
}
