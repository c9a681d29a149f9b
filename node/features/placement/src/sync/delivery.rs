//! Delivery of site reports: a site sends its progress on each policy to the authorities when that changes.
//!
//! The call passes through the site's hub, which can't read it. A site without policies sends nothing.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base::backoff::Backoff;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use serde_json::json;
use site::rpc::{Callers, FanOut, Message, PeerProtocol, Route};
use wiring::Registrations;

use super::PolicyKey;
use super::compare::fingerprint;
use super::last_known::LastReport;
use super::sites::Report;
use crate::Placement;

/// The reply lists the reports that were stored. Others were made from other records than the authority has.
const REPORT: PeerProtocol<Vec<(PolicyKey, Report)>, Vec<PolicyKey>> = PeerProtocol {
    head: "report/1",
    callers: Callers::Members,
    request: Message::<Vec<_>>::json(BATCH * 16 * 1024).checked(|reports| reports.len() <= BATCH),
    reply: Message::json(4096),
    route: Route::Routine,
    timeout: Duration::from_secs(20),
};

/// The most reports in a request.
const BATCH: usize = 15;

/// The delay after a change, so that a short download is reported once: at an ordinary site, and at a metered one.
const DELAY: Duration = Duration::from_secs(2);
const METERED_DELAY: Duration = Duration::from_secs(10);

const RETRY: Backoff = Backoff::seconds(4, 600);
const METERED_RETRY: Backoff = Backoff { factor: 4, ..Backoff::seconds(5, 6 * 3600) };

/// The interval of checks whether an absent authority is back.
const RECHECK: Duration = Duration::from_secs(10);

const ROUND: FanOut = FanOut { concurrency: 8, round: Duration::MAX };

/// The state of the delivery to one authority.
#[derive(Clone, Debug, Default)]
struct Delivery {
    /// The [`Report::essence`] of each report that it has stored.
    stored: BTreeMap<PolicyKey, u64>,
    failures: u32,
    due: Duration,
}

impl Report {
    /// A hash of the parts whose change is worth a request. Bytes and times are not, nor are pushes that the policy
    /// does not select.
    fn essence(&self) -> u64 {
        let figures = &self.figures;
        let lagging = Vec::from_iter(figures.lagging.iter().map(|it| (it.digest, it.error.is_some())));
        fingerprint(&json!([figures.state, figures.wanted, figures.held, lagging, self.stored]))
    }
}

impl Placement {
    pub(crate) fn register_delivery(self: &Arc<Self>, node: &mut Registrations) {
        node.protocols.add(&REPORT, self, async |this, peer, reports| this.receive_reports(peer, reports).await);
        node.worker("delivery of reports", self, async |this| this.deliver_reports().await);
    }

    async fn deliver_reports(&self) {
        let (mut deliveries, mut is_pending) = (BTreeMap::<NodeKey, Delivery>::new(), false);
        loop {
            tokio::select! {
                () = self.sync.progressed.notified() => {}
                () = self.clock.sleep(RECHECK), if is_pending => {}
            }
            self.clock.sleep(if self.site.is_metered_here() { METERED_DELAY } else { DELAY }).await;
            let roster = self.site.records().present();
            let authorities = roster.keys().iter().filter(|it| **it != roster.me() && roster.administers(it));
            let round = ROUND.call_many(&*self.clock, authorities.copied().collect(), |site| {
                let mut delivery = deliveries.get(&site).cloned().unwrap_or_default();
                Box::pin(async move { Ok((self.deliver_to(site, &mut delivery).await, delivery)) })
            });
            let outcomes = Vec::from_iter(round.await.into_iter().filter_map(|(site, it)| Some((site, it.ok()?))));
            is_pending = outcomes.iter().any(|(_, (is_done, _))| !is_done);
            deliveries = outcomes.into_iter().map(|(site, (_, delivery))| (site, delivery)).collect();
        }
    }

    /// The reports that an authority lacks, each with its essence. They cover only the projects that it may hold.
    fn changed_reports(&self, site: &NodeKey, delivery: &mut Delivery) -> Vec<(PolicyKey, Report, u64)> {
        let (roster, me) = (self.site.records().present(), self.content.own_site());
        let is_shown = |scope: &ScopeId| roster.may_hold(site, scope);
        let mut policies = self.policies_named(None, None);
        policies.retain(|(key, _, rule)| rule.selects_site(&me) && key.0.as_ref().is_none_or(is_shown));
        delivery.stored.retain(|key, _| policies.iter().any(|(other, ..)| other == key));
        let (work_queue, times) = (self.work_queue(), (self.clock.monotonic(), self.clock.now()));
        let changed = policies.iter().filter_map(|(key, ..)| {
            let work = work_queue.policies.get(key)?;
            let report = work_queue.report(work, &is_shown, times);
            let essence = report.essence() ^ work.policy().updated.0;
            (report.basis.is_some() && delivery.stored.get(key) != Some(&essence)).then_some((*key, report, essence))
        });
        changed.collect()
    }

    /// Returns whether the authority has all reports now.
    async fn deliver_to(&self, site: NodeKey, delivery: &mut Delivery) -> bool {
        let changed = self.changed_reports(&site, delivery);
        if changed.is_empty() {
            return true;
        } else if self.site.waits_for_link().await || self.reachable(vec![site]).await.is_empty() {
            // An outage is no reason to wait once it is over.
            (delivery.failures, delivery.due) = (0, Duration::ZERO);
            return false;
        } else if self.clock.monotonic() < delivery.due || self.site.background_paused_until().is_some() {
            return false;
        }
        let mut left = changed.len();
        for batch in changed.chunks(BATCH) {
            let request = batch.iter().map(|(key, report, _)| (*key, report.clone())).collect();
            let Ok(stored) = self.site.call(&REPORT, site, &request).await else { break };
            for (key, _, essence) in batch.iter().filter(|(key, ..)| stored.contains(key)) {
                delivery.stored.insert(*key, *essence);
                left -= 1;
            }
        }
        let retry = if self.site.is_metered_here() || self.site.is_metered(&site) { METERED_RETRY } else { RETRY };
        delivery.failures = if left == 0 { 0 } else { delivery.failures.saturating_add(1) };
        delivery.due = if left == 0 { Duration::ZERO } else { self.clock.monotonic() + retry.delay(delivery.failures) };
        left == 0
    }

    /// Stores those of a site's reports that cover all images and policies that this site knows.
    async fn receive_reports(&self, site: NodeKey, reports: Vec<(PolicyKey, Report)>) -> io::Result<Vec<PolicyKey>> {
        let received = self.clock.now();
        if !self.site.administers() {
            return Err(io::ErrorKind::PermissionDenied.into());
        } else if !self.catch_up().await {
            return Ok(Vec::new());
        }
        let (view, roster) = (self.content.placement_view().await, self.site.records().present());
        let mut policies = self.policies_named(None, None);
        policies.retain(|(key, ..)| key.0.is_none_or(|scope| roster.may_hold(&site, &scope)));
        let bases = self.bases(&policies, &[site], &|site, scope| roster.may_hold(site, scope));
        let (mut last, mut stored) = (self.last_reports(vec![site]).await, Vec::new());
        for (key, report) in reports {
            let Some((.., rule)) = policies.iter().find(|(other, ..)| *other == key) else { continue };
            let report = LastReport::new(rule.policy(), received, &report.bounded());
            if let Some(report) = report.filter(|it| bases.get(&(site, key)) == Some(&it.basis)) {
                last.insert(site, key, report);
                stored.push(key);
            }
        }
        Ok(if self.save_reports(&view, &last).await { stored } else { Vec::new() })
    }
}
