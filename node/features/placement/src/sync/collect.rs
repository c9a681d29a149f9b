//! Collects the reports and versions of other sites in the background, so that lists need not ask them.
//!
//! State: one local value with the last known version of each site.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::live::ChangeTopic;
use api_types::sites::SiteOverview;
use base::workers::slot_pools::without_slot;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use storage::local_table;

use super::sites::Asked;
use crate::Placement;

/// The minimum time between two routine rounds. In a large mesh it is one second per site.
const ROUTINE: Duration = Duration::from_secs(30);

/// The minimum time between two rounds that requests cause, and the time that a request waits for one.
const PAUSE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(2);

/// The interval at which a waiting or failing site is polled: in routine rounds, and while somebody watches.
const ASK_AGAIN: Duration = Duration::from_secs(600);
const ASK_AGAIN_WATCHED: Duration = Duration::from_secs(5);

/// The interval at which a distant site is asked for its version: if that is this site's, and otherwise.
const SAME_VERSION: Duration = Duration::from_secs(3600);
const OTHER_VERSION: Duration = Duration::from_secs(60);

local_table!(VERSIONS: BTreeMap<String, String> = "placement.versions", JSON, Discard);

/// The version of this site.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version in a site's own status. The first status after a start may have none.
fn stated_version(site: &SiteOverview) -> Option<String> {
    site.status.as_ref().map(|status| status.version.clone()).filter(|version| !version.is_empty())
}

/// The same, if the status is recent.
fn current_version(site: &SiteOverview) -> Option<String> {
    if site.here { Some(VERSION.to_owned()) } else { stated_version(site).filter(|_| site.fresh) }
}

/// The last known version of each site, by node.
#[derive(Debug)]
pub(crate) struct SiteVersions(BTreeMap<String, String>);

impl SiteVersions {
    pub(crate) fn of(&self, site: &SiteOverview) -> Option<String> {
        current_version(site).or_else(|| self.0.get(&site.node).cloned()).or_else(|| stated_version(site))
    }
}

impl Placement {
    /// Keeps the sites' last reports current: at an authority always, so that a site that goes offline has figures, and
    /// elsewhere on request. No report is asked for while all sites are complete.
    pub(crate) async fn collect_site_reports(&self) {
        let mut asked = BTreeMap::new();
        loop {
            let sites = self.site.records().present().count();
            let wait = ROUTINE.max(Duration::from_secs(sites as u64));
            let is_watched = self.clock.within(wait, self.sync.collect.notified()).await.is_some();
            let (roster, policies) = (self.site.records().present(), self.policies_named(None, None));
            let is_authority = roster.administers(&self.store.meta().author());
            if (is_watched || is_authority && roster.count() > 1) && !policies.is_empty() {
                let again = if is_watched { ASK_AGAIN_WATCHED } else { ASK_AGAIN };
                self.ask_sites(policies, None, Asked::Outdated(again), None).await;
            }
            if is_authority && roster.count() > 1 {
                self.collect_versions(&mut asked, is_watched).await;
            }
            self.sync.collected.send_replace(Some(self.clock.monotonic()));
            self.clock.sleep(PAUSE).await;
        }
    }

    /// Orders a round, and waits a moment for it unless one has just ended. All requests share the rounds.
    pub(crate) async fn refresh_reports(&self) {
        let mut collected = self.sync.collected.subscribe();
        let is_recent = collected.borrow().is_some_and(|at| self.clock.monotonic() < at + PAUSE);
        self.sync.collect.notify_one();
        if !is_recent && self.site.records().present().count() > 1 {
            let round = async {
                self.clock.within(PATIENCE, collected.changed()).await;
            };
            let _ = without_slot(round).await;
        }
    }

    pub(crate) fn site_versions(&self) -> SiteVersions {
        SiteVersions(VERSIONS.get(self.store.meta(), "").ok().flatten().unwrap_or_default())
    }

    /// Stores the versions of all sites. Those without a recent status are asked; `asked` has the times.
    async fn collect_versions(&self, asked: &mut BTreeMap<NodeKey, Duration>, is_watched: bool) {
        let (sites, before, now) = (self.site.shown().await.sites, self.site_versions(), self.clock.monotonic());
        let mut versions: BTreeMap<_, _> =
            sites.iter().filter_map(|it| Some((it.node.clone(), before.of(it)?))).collect();
        let is_metered_here = sites.iter().any(|site| site.here && site.metered);
        let mut due = Vec::new();
        for site in sites.iter().filter(|site| site.is_online() && current_version(site).is_none()) {
            let is_same = versions.get(&site.node).is_some_and(|version| version == VERSION);
            let is_metered = site.metered || is_metered_here;
            if is_metered && (is_same || !is_watched) {
                continue;
            }
            let pause = if is_same { SAME_VERSION } else { OTHER_VERSION };
            due.extend(
                site.node.parse::<NodeKey>().ok().filter(|it| asked.get(it).is_none_or(|at| now >= *at + pause)),
            );
        }
        due.sort_by_key(|site| asked.get(site).copied());
        for (site, version) in self.ask_versions(due).await {
            asked.insert(site, now);
            versions.extend(version.map(|version| (site.to_string(), version)));
        }
        if versions != before.0 {
            let row = VERSIONS.row("", &versions);
            if let Err(error) = self.store.meta().put_locals(vec![row]).await {
                return tracing::debug!(%error, "the versions of other sites could not be stored");
            }
            if sites.iter().any(|site| before.of(site).as_ref() != versions.get(&site.node)) {
                self.audit.announce(ChangeTopic::Mesh);
            }
        }
    }
}
