//! Polls the sites that send no reports to this one: those whose reports are overdue, or all if this site is no authority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::sites::SiteOverview;
use base::workers::report;
use base::workers::slot_pools::without_slot;
use protocol::roster::Roster as _;

use crate::Placement;
use crate::sync::sites::Asked;

/// The minimum time between two routine rounds. In a large mesh it is one second per site.
const ROUTINE: Duration = Duration::from_secs(30);

/// The minimum time between two rounds that requests cause, and the time that a request waits for one.
const PAUSE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(2);

/// The interval at which a waiting or failing site is polled: in routine rounds, and while somebody watches.
const ASK_AGAIN: Duration = Duration::from_secs(600);
const ASK_AGAIN_WATCHED: Duration = Duration::from_secs(5);

/// The version of this site.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version in a site's own status. The first status after a start may have none.
fn stated_version(site: &SiteOverview) -> Option<String> {
    site.status.as_ref().map(|status| status.version.clone()).filter(|version| !version.is_empty())
}

/// The same, if the status is recent.
fn current_version(site: &SiteOverview) -> Option<String> {
    stated_version(site).filter(|_| site.fresh && !site.here)
}

/// The last known version of each site, by node, and the nodes whose report may be ahead of their status.
#[derive(Debug)]
pub(crate) struct SiteVersions(BTreeMap<String, String>, BTreeSet<String>);

impl SiteVersions {
    pub(crate) fn of(&self, site: &SiteOverview) -> Option<String> {
        current_version(site)
            .filter(|_| !self.1.contains(&site.node))
            .or_else(|| self.0.get(&site.node).cloned())
            .or_else(|| stated_version(site))
    }
}

impl Placement {
    /// Polls at an authority always, so that a site that goes offline has figures, and elsewhere on request. No report is
    /// asked for while all sites are complete.
    pub(super) async fn poll_sites(&self) {
        loop {
            let wait = ROUTINE.max(Duration::from_secs(self.site.records().present().count() as u64));
            let is_watched = self.clock.within(wait, self.reports.poll.notified()).await.is_some();
            let (is_authority, policies) = (self.site.administers(), self.policies_named(None, None));
            if (is_watched || is_authority) && !policies.is_empty() && self.has_sites_to_poll() {
                let again = if is_watched { ASK_AGAIN_WATCHED } else { ASK_AGAIN };
                self.ask_sites(policies, None, Asked::Outdated(again), None).await;
            }
            report("the stored reports can't be reviewed", self.review_reports().await);
            self.reports.polled.send_replace(Some(self.clock.monotonic()));
            self.clock.sleep(PAUSE).await;
        }
    }

    fn has_sites_to_poll(&self) -> bool {
        let (roster, received) = (self.site.records().present(), self.received_reports());
        roster.keys().iter().any(|site| *site != roster.me() && received.get(site).is_none_or(|it| it.is_overdue))
    }

    /// Orders a round, and waits a moment for it unless one has just ended. All requests share the rounds.
    pub(crate) async fn refresh_reports(&self) {
        if !self.has_sites_to_poll() {
            return;
        }
        let mut polled = self.reports.polled.subscribe();
        let is_recent = polled.borrow().is_some_and(|at| self.clock.monotonic() < at + PAUSE);
        self.reports.poll.notify_one();
        if !is_recent {
            let _ = without_slot(async { self.clock.within(PATIENCE, polled.changed()).await.is_some() }).await;
        }
    }

    pub(crate) fn site_versions(&self) -> SiteVersions {
        let mut versions = BTreeMap::new();
        let (mut recent, now) = (BTreeSet::new(), self.clock.monotonic());
        for (site, report) in self.received_reports() {
            let is_recent = report.arrived.as_ref().is_some_and(|(at, _)| now < *at + super::STATUS_DELAY);
            recent.extend((is_recent && !report.is_overdue).then(|| site.to_string()));
            versions.insert(site.to_string(), report.node.version.clone());
        }
        versions.insert(self.store.meta().author().to_string(), self.confirmed_version());
        SiteVersions(versions, recent)
    }
}
