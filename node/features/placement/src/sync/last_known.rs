//! The last report of each site on each policy, and the status derived from it for a site that does not respond.
//!
//! State: one local value per site. Only an up-to-date report is stored, so it covers all images pushed before it. It
//! names few of them; the others are classified by their push time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::placement::LastKnownCopy;
use api_types::replication_status::{LaggingImage, PolicyAtSite, ReplicationState as State};
use content::{ArtifactError, PlacementView};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::record::ScopeId;
use protocol::record::governed::PlacementPolicy;
use protocol::{RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};

use super::PolicyKey;
use super::status::MAX_LAGGING;
use crate::Placement;

/// A report with the same figures replaces the stored one after this time.
const RENEW: Duration = Duration::from_secs(60);

/// The interval at which an authority polls a waiting or failing site.
const ASK_AGAIN: Duration = Duration::from_secs(600);

/// The time limit for a walk over the images. After it, the figures are shown as they were reported.
const WALK: Duration = Duration::from_secs(3);

/// One site's report on one policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LastReport {
    /// The times the policy was created and last edited.
    created: Timestamp,
    updated: Timestamp,
    at: Timestamp,
    basis: u64,
    figures: PolicyAtSite,
}

impl LastReport {
    pub(super) fn new(policy: &PlacementPolicy, at: Timestamp, basis: u64, figures: &PolicyAtSite) -> Self {
        Self { created: policy.created, updated: policy.updated, at, basis, figures: figures.clone() }
    }

    /// Whether the site is known to have lacked the image, or can't have reported on it.
    fn lacks(&self, name: &RepositoryName, image: &PlacedImage) -> bool {
        image.pushed > self.at
            || self.figures.lagging.iter().any(|it| it.digest == image.digest && it.repository == *name)
    }
}

/// The stored reports of some sites.
#[derive(Debug, Default)]
pub(crate) struct LastReports {
    sites: BTreeMap<NodeKey, BTreeMap<PolicyKey, LastReport>>,
    changed: BTreeSet<NodeKey>,
}

impl LastReports {
    fn get(&self, site: &NodeKey, key: &PolicyKey) -> Option<&LastReport> {
        self.sites.get(site)?.get(key)
    }

    pub(super) fn insert(&mut self, site: NodeKey, key: PolicyKey, report: LastReport) {
        let essence = |it: &LastReport| (it.basis, it.figures.state, it.figures.held, it.figures.wanted);
        if self.get(&site, &key).is_none_or(|old| essence(old) != essence(&report) || report.at > old.at.plus(RENEW)) {
            self.sites.entry(site).or_default().insert(key, report);
            self.changed.insert(site);
        }
    }

    /// Whether polling the site again would probably return nothing new.
    pub(super) fn is_up_to_date(&self, site: &NodeKey, key: &PolicyKey, basis: Option<&u64>, now: Timestamp) -> bool {
        self.get(site, key).filter(|last| Some(&last.basis) == basis).is_some_and(|last| {
            let is_final = matches!(last.figures.state, State::Complete | State::Disabled);
            let is_moving = matches!(last.figures.state, State::Copying | State::Queued | State::WaitingForRegion);
            is_final || (!is_moving && now < last.at.plus(ASK_AGAIN))
        })
    }

    /// Returns the state of an image that a rule wants at a site, if the site's last report on that rule determines it.
    pub(crate) fn copy(
        &self,
        site: &NodeKey,
        (view, project, rule): (&PlacementView, ScopeId, &PlacementRule),
        name: &RepositoryName,
        image: &PlacedImage,
    ) -> Option<LastKnownCopy> {
        let policy = rule.policy();
        let last = self
            .get(site, &(scope_of(view, project, rule), policy.id))
            .filter(|last| last.updated == policy.updated)?;
        let names_all_missing =
            last.figures.held.saturating_add(last.figures.lagging.len() as u64) == last.figures.wanted;
        // Such rules can start to select old images without an edit.
        let is_shifting = policy.min_copies > 0 || !policy.labels.is_empty() || rule.depends_on_pulls();
        let held = !last.lacks(name, image);
        (!held || names_all_missing && !is_shifting).then_some(LastKnownCopy { held, as_of: last.at })
    }
}

/// The images that one policy currently wants at one unresponsive site.
#[derive(Debug, Default)]
struct Tally {
    wanted: u64,
    missing: u64,
    bytes: u64,
    lag_seconds: u64,
    lagging: Vec<LaggingImage>,
}

/// Unresponsive sites, each with the time it was lost, if known.
type SilentSites = BTreeMap<NodeKey, Option<Timestamp>>;

/// The scope of a rule of the view that covers a project; `None` for a rule of the whole mesh.
fn scope_of(view: &PlacementView, project: ScopeId, rule: &PlacementRule) -> Option<ScopeId> {
    view.rules().in_scope(Some(project)).any(|own| std::ptr::eq(own, rule)).then_some(project)
}

fn row_name(site: &NodeKey) -> String {
    format!("placement.reported.{site}")
}

impl Placement {
    /// A row that can't be read counts as no report.
    pub(crate) async fn last_reports(&self, sites: Vec<NodeKey>) -> LastReports {
        let mut reports = LastReports::default();
        for site in sites {
            let row = self.store.meta().local(row_name(&site)).await.ok().flatten();
            let row = row.and_then(|row| serde_json::from_slice::<Vec<(PolicyKey, LastReport)>>(&row).ok());
            reports.sites.extend(row.map(|row| (site, row.into_iter().collect())));
        }
        reports
    }

    /// Stores the reports that have changed, without those on deleted policies.
    pub(super) async fn save_reports(&self, view: &PlacementView, reports: &LastReports) {
        if reports.changed.is_empty() {
            return;
        }
        let alive: BTreeSet<PolicyKey> = view.rules().all().map(|(scope, rule)| (scope, rule.policy().id)).collect();
        let mut rows = Vec::new();
        for (site, all) in reports.sites.iter().filter(|(site, _)| reports.changed.contains(*site)) {
            let kept: Vec<_> = all.iter().filter(|(key, _)| alive.contains(*key)).collect();
            rows.push((row_name(site), serde_json::to_vec(&kept).ok()));
        }
        if let Err(error) = self.store.meta().put_locals(rows).await {
            tracing::debug!(%error, "the reports of other sites could not be stored");
        }
    }

    /// Returns the figures of unresponsive sites: their last reports, plus the images pushed for them since.
    pub(super) async fn last_known_figures(
        &self,
        view: &PlacementView,
        policies: &[(PolicyKey, Option<String>, PlacementRule)],
        silent: &SilentSites,
        reports: &LastReports,
    ) -> BTreeMap<(NodeKey, PolicyKey), PolicyAtSite> {
        let mut all = BTreeMap::new();
        if silent.is_empty() {
            return all;
        }
        let mut tallies = tokio::select! {
            tallies = Box::pin(self.tally_silent_sites(view, silent, reports)) => tallies.ok(),
            () = self.clock.sleep(WALK) => None,
        };
        for site in silent.keys() {
            for (key, _, rule) in policies {
                let last = reports.get(site, key).filter(|last| last.created == rule.policy().created);
                let mut figures = last.map_or_else(PolicyAtSite::default, |last| {
                    let PolicyAtSite { wanted, held, pending_bytes, month_bytes, lagging, .. } = last.figures.clone();
                    let as_of = Some(last.at);
                    PolicyAtSite { as_of, wanted, held, pending_bytes, month_bytes, lagging, ..PolicyAtSite::default() }
                });
                // Only the site itself knows its pulls.
                if let Some(tallies) = tallies.as_mut().filter(|_| !rule.depends_on_pulls()) {
                    let tally = tallies.remove(&(*site, *key)).unwrap_or_default();
                    (figures.wanted, figures.held) = (tally.wanted, figures.held.min(tally.wanted - tally.missing));
                    (figures.pending_bytes, figures.lag_seconds) = (tally.bytes, tally.lag_seconds);
                    figures.lagging = tally.lagging;
                }
                all.insert((*site, *key), figures);
            }
        }
        all
    }

    async fn tally_silent_sites(
        &self,
        view: &PlacementView,
        silent: &SilentSites,
        reports: &LastReports,
    ) -> Result<BTreeMap<(NodeKey, PolicyKey), Tally>, ArtifactError> {
        let (mut tallies, mut after, now) = (BTreeMap::<_, Tally>::new(), None, self.clock.now());
        loop {
            let page = self.covered_repositories(view, after.as_ref()).await?;
            for (project, name) in &page.items {
                let inventory = self.inventory(view.rules(), name).await?;
                let placement = view.for_project(project);
                for (site, lost) in silent {
                    for to in placement.at_site(site, name.path(), &inventory.images, now) {
                        let found = inventory.images.get(to.image).zip(inventory.views.get(to.image));
                        let Some((image, shown)) = found else { continue };
                        let key = (scope_of(view, project.scope, to.rule), to.rule.policy().id);
                        let is_missing = match reports.get(site, &key) {
                            Some(last) if last.created == to.rule.policy().created => last.lacks(name, image),
                            _ => lost.is_some_and(|lost| image.pushed > lost),
                        };
                        let tally = tallies.entry((*site, key)).or_default();
                        tally.wanted += 1;
                        if is_missing {
                            tally.add_missing(LaggingImage {
                                repository: name.clone(),
                                tag: image.tags.first().cloned(),
                                digest: image.digest,
                                pending_bytes: shown.total,
                                lag_seconds: now.since(image.pushed).as_secs(),
                                error: None,
                            });
                        }
                    }
                    tokio::task::yield_now().await;
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(tallies);
            }
        }
    }
}

impl Tally {
    fn add_missing(&mut self, image: LaggingImage) {
        self.missing += 1;
        self.bytes = self.bytes.saturating_add(image.pending_bytes);
        self.lag_seconds = self.lag_seconds.max(image.lag_seconds);
        if self.lagging.len() < MAX_LAGGING {
            self.lagging.push(image);
        }
    }
}
