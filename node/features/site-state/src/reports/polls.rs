//! Polls the sites that send no reports to this one: those whose reports are overdue, or all if this site is no authority.

use std::time::Duration;

use base::workers::report;
use base::workers::slot_pools::without_slot;
use protocol::roster::Roster as _;

use crate::{PolicyQuery, Reach, ReportStore, SiteStates};

/// The minimum time between two routine rounds. In a large mesh it is one second per site.
const ROUTINE: Duration = Duration::from_secs(30);

/// The minimum time between two rounds that requests cause, and the time that a request waits for one.
const PAUSE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(2);

/// The interval at which a waiting or failing site is polled: in routine rounds, and while somebody watches.
const ASK_AGAIN: Duration = Duration::from_secs(600);
const ASK_AGAIN_WATCHED: Duration = Duration::from_secs(5);

impl SiteStates {
    /// Polls at an authority always, so that a site that goes offline has figures, and elsewhere on request. No report is
    /// asked for while all sites are complete.
    pub(super) async fn poll_sites(&self) {
        loop {
            let wait = ROUTINE.max(Duration::from_secs(self.site.records().present().count() as u64));
            let is_watched = self.clock.within(wait, self.state.poll.notified()).await.is_some();
            let has_policies = !self.model.placement_rules().is_empty();
            if (is_watched || self.site.administers()) && has_policies && self.has_sites_to_poll() {
                self.poll_round(if is_watched { ASK_AGAIN_WATCHED } else { ASK_AGAIN }).await;
            }
            report("the stored reports can't be reviewed", self.review_reports().await);
            self.state.polled.send_replace(Some(self.clock.monotonic()));
            self.clock.sleep(PAUSE).await;
        }
    }

    /// Surveys the online sites without reports whose last answer is out of date, or is `again` old and not final.
    #[base::boxed]
    async fn poll_round(&self, again: Duration) {
        let view = self.content.placement_view().await;
        let survey = self.survey(&view).await;
        let last = survey.last_reports().await;
        let roster = self.site.records().present();
        let mut queries = Vec::new();
        for site in view.sites() {
            let is_online = survey.overviews().get(&site.key).is_some_and(|it| !it.here && it.is_online());
            if !is_online || survey.contact(&site.key).is_reporting {
                continue;
            }
            let mut policies = Vec::from_iter(view.rules().all().map(|(scope, it)| ((scope, it.policy().id), it)));
            policies
                .retain(|(key, it)| it.selects_site(site) && key.0.is_none_or(|it| roster.may_hold(&site.key, &it)));
            let is_known = policies.iter().all(|(key, rule)| {
                last.get(&site.key, key, rule).is_some_and(|it| it.is_current && it.report.is_recent(last.at, again))
            });
            queries.extend((!is_known).then_some(PolicyQuery { site: site.key, policies }));
        }
        survey.policies(&queries, Reach::Unmetered, None, None).await;
    }
}

impl ReportStore {
    fn has_sites_to_poll(&self) -> bool {
        let (roster, received) = (self.site.records().present(), self.received_reports());
        roster.keys().iter().any(|site| *site != roster.me() && received.get(site).is_none_or(|it| it.is_overdue))
    }

    /// At a site that gets no reports, orders a round and waits a moment for it, unless one has just ended. All requests
    /// share the rounds.
    pub async fn refresh(&self) {
        if self.collects_reports() || !self.has_sites_to_poll() {
            return;
        }
        let mut polled = self.state.polled.subscribe();
        let is_recent = polled.borrow().is_some_and(|at| self.clock.monotonic() < at + PAUSE);
        self.state.poll.notify_one();
        if !is_recent {
            let _ = without_slot(async { self.clock.within(PATIENCE, polled.changed()).await.is_some() }).await;
        }
    }
}
