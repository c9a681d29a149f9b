//! The last report of each site on each policy, and the status derived from it for a site that does not respond.
//!
//! State: one local value per site. Only an up-to-date report is stored, so it covers all images pushed before it. It
//! names the newest stored images and a few missing ones; another counts as stored only while the report is current.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api_types::live::ChangeTopic;
use api_types::replication_status::{LaggingImage, PolicyAtSite, ReplicationState as State};
use api_types::sites::SiteOverview;
use content::{ArtifactError, PlacementView};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedImage, PlacementRule};
use protocol::record::ScopeId;
use protocol::record::governed::PlacementPolicy;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::local_table;

use super::PolicyKey;
use super::sites::Report;
use super::status::MAX_LAGGING;
use super::work_queue::PolicyWork;
use crate::Placement;

/// A report with the same figures replaces the stored one after this time.
const RENEW: Duration = Duration::from_secs(60);

/// Most stored images that a report names.
pub(super) const MAX_NAMED: usize = 128;

/// The time limit for a walk over the images. After it, the figures are shown as they were reported.
const WALK: Duration = Duration::from_secs(3);

/// Whether a state passes by itself, and soon.
pub(crate) const fn is_moving(state: State) -> bool {
    matches!(state, State::Copying | State::Queued | State::WaitingForRegion | State::CatchingUp)
}

/// The newest images that a site stores for a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredImages {
    hashes: Vec<u64>,
    /// Those of them that did not pass its gates and blocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    refused: Vec<u64>,
    /// The push of the newest image that is left out.
    cut_at: Option<Timestamp>,
}

impl StoredImages {
    pub(super) fn of(work: &PolicyWork, is_shown: &dyn Fn(&ScopeId) -> bool) -> Self {
        let shares = work.shares.iter().filter(|(_, share)| is_shown(&share.scope));
        let mut all: Vec<_> =
            shares.flat_map(|(name, share)| share.held.iter().map(move |(digest, at)| (*at, name, digest))).collect();

        all.sort_unstable_by(|one, other| other.cmp(one));
        let hashes = all.iter().take(MAX_NAMED).map(|(_, name, digest)| Self::hash(name, digest)).collect();
        let refused =
            all.iter().take(MAX_NAMED).filter(|(_, name, digest)| work.shares[*name].withheld.contains(digest));
        let refused = refused.map(|(_, name, digest)| Self::hash(name, digest)).collect();
        Self { hashes, refused, cut_at: all.get(MAX_NAMED).map(|(at, ..)| *at) }
    }

    /// Content is stored by project.
    fn hash(name: &RepositoryName, digest: &Digest) -> u64 {
        let hash = blake3::hash(format!("{}@{digest}", name.project()).as_bytes());
        hash.as_bytes().first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
    }
}

/// An image that is looked up in the reports of many sites.
pub(crate) struct SoughtImage<'a> {
    name: &'a RepositoryName,
    image: &'a PlacedImage,
    hash: u64,
}

impl<'a> SoughtImage<'a> {
    pub(crate) fn new(name: &'a RepositoryName, image: &'a PlacedImage) -> Self {
        Self { name, image, hash: StoredImages::hash(name, &image.digest) }
    }
}

/// The part of a report that concerns one image.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImageReport {
    pub(crate) at: Timestamp,
    /// Whether the site had the same images and tags as this one.
    pub(crate) is_current: bool,
    /// `None` if the report does not determine it.
    pub(crate) is_stored: Option<bool>,
    pub(crate) is_refused: bool,
    /// The state of the policy, if the site knew that the image was missing.
    pub(crate) activity: Option<State>,
    pub(crate) until: Option<Timestamp>,
    pub(crate) pending_bytes: Option<u64>,
    pub(crate) bytes_per_second: Option<u64>,
    pub(crate) error: Option<String>,
}

/// One site's report on one policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct LastReport {
    /// The times the policy was created and last edited.
    created: Timestamp,
    updated: Timestamp,
    pub(super) at: Timestamp,
    pub(super) basis: u64,
    pub(super) figures: PolicyAtSite,
    /// `None` in a stored report of a site that ran version 0.3.
    stored: Option<StoredImages>,
}

impl LastReport {
    /// `None` for a report of a site that was catching up.
    pub(super) fn new(policy: &PlacementPolicy, at: Timestamp, report: &Report) -> Option<Self> {
        let Report { basis, figures, stored, .. } = report.clone();
        Some(Self { created: policy.created, updated: policy.updated, at, basis: basis?, figures, stored })
    }

    /// The figures of a site that would have reported any progress: only its lag has grown.
    pub(super) fn figures_at(&self, now: Timestamp) -> PolicyAtSite {
        let mut figures = PolicyAtSite { as_of: Some(self.at), ..self.figures.clone() };
        let own = (figures.held < figures.wanted).then_some(&mut figures.lag_seconds);
        for lag in figures.lagging.iter_mut().map(|it| &mut it.lag_seconds).chain(own) {
            *lag = lag.saturating_add(now.since(self.at).as_secs());
        }
        figures
    }

    /// Whether a poll would probably return nothing new. A waiting site is polled after `again`.
    pub(super) fn is_recent(&self, now: Timestamp, again: Duration) -> bool {
        let state = self.figures.state;
        matches!(state, State::Complete | State::Disabled) || !is_moving(state) && now < self.at.plus(again)
    }

    pub(super) fn names_all_stored(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.cut_at.is_none())
    }

    fn lagging(&self, SoughtImage { name, image, .. }: &SoughtImage<'_>) -> Option<&LaggingImage> {
        self.figures.lagging.iter().find(|it| it.digest == image.digest && it.repository == **name)
    }

    /// `None` for an image that may have been left out.
    fn names(&self, sought: &SoughtImage<'_>) -> Option<bool> {
        let stored = self.stored.as_ref()?;
        let is_named = stored.hashes.contains(&sought.hash);
        (is_named || Some(sought.image.pushed) > stored.cut_at).then_some(is_named)
    }

    /// Whether the site is known to have lacked the image, or can't have reported on it.
    fn lacks(&self, sought: &SoughtImage<'_>) -> bool {
        self.lagging(sought).is_some() || !self.names(sought).unwrap_or(sought.image.pushed <= self.at)
    }
}

/// The stored reports of some sites.
#[derive(Debug, Default)]
pub(crate) struct LastReports {
    sites: BTreeMap<NodeKey, BTreeMap<PolicyKey, LastReport>>,
    changed: BTreeSet<NodeKey>,
    /// The reports that cover all policies, sites and images that this site knows now.
    pub(super) current: BTreeSet<(NodeKey, PolicyKey)>,
    /// The other sites that are online, and report each change.
    live: BTreeSet<NodeKey>,
}

impl LastReports {
    pub(super) fn get(&self, site: &NodeKey, key: &PolicyKey) -> Option<&LastReport> {
        self.sites.get(site)?.get(key)
    }

    /// The share of a site's replication that deltas have saved, if any.
    pub(crate) fn saved_percent(&self, site: &NodeKey) -> Option<u64> {
        let figures = self.sites.get(site)?.values().map(|report| &report.figures);
        let saved: u128 = figures.clone().map(|it| u128::from(it.month_saved_bytes)).sum();
        let moved: u128 = figures.map(|it| u128::from(it.month_bytes)).sum();
        (saved > 0).then(|| (saved * 100 / (saved + moved)) as u64)
    }

    /// The report on the present version of a rule.
    pub(super) fn on(&self, site: &NodeKey, key: &PolicyKey, rule: &PlacementRule) -> Option<&LastReport> {
        self.get(site, key).filter(|last| last.updated == rule.policy().updated)
    }

    pub(super) fn insert(&mut self, site: NodeKey, key: PolicyKey, report: LastReport) {
        let essence = |it: &LastReport| {
            (
                it.basis,
                it.figures.state,
                it.figures.held,
                it.figures.wanted,
                it.figures.pending_bytes,
                it.stored.clone(),
            )
        };
        if self.get(&site, &key).is_none_or(|old| essence(old) != essence(&report) || report.at > old.at.plus(RENEW)) {
            self.replace(site, key, report);
        }
    }

    pub(super) fn replace(&mut self, site: NodeKey, key: PolicyKey, report: LastReport) {
        self.sites.entry(site).or_default().insert(key, report);
        self.changed.insert(site);
    }

    /// Whether a site need not be asked for an image: its current reports on all these rules name it as stored.
    pub(crate) fn confirms(
        &self,
        site: &NodeKey,
        (view, project, rules): (&PlacementView, ScopeId, &[&PlacementRule]),
        (name, digest): (&RepositoryName, &Digest),
    ) -> bool {
        let hash = StoredImages::hash(name, digest);
        let names = |rule: &&PlacementRule| {
            let key = (scope_of(view, project, rule), rule.policy().id);
            let last = self.on(site, &key, rule).filter(|_| self.current.contains(&(*site, key)));
            last.and_then(|it| it.stored.as_ref())
                .is_some_and(|it| it.hashes.contains(&hash) && !it.refused.contains(&hash))
        };
        self.live.contains(site) && !rules.is_empty() && rules.iter().all(names)
    }

    /// A site's last report on a rule, as far as it concerns an image that the rule wants there.
    pub(crate) fn image(
        &self,
        site: &NodeKey,
        (view, project, rule): (&PlacementView, ScopeId, &PlacementRule),
        sought: &SoughtImage<'_>,
    ) -> Option<ImageReport> {
        let (policy, image) = (rule.policy(), sought.image);
        let key = (scope_of(view, project, rule), policy.id);
        let last = self.on(site, &key, rule)?;
        let names_all_missing =
            last.figures.held.saturating_add(last.figures.lagging.len() as u64) == last.figures.wanted;
        // Such rules can start to select old images while the report stays current.
        let is_shifting = policy.min_copies > 0 || rule.depends_on_pulls();
        let is_current = self.current.contains(&(*site, key));
        let covers_all = names_all_missing && !is_shifting && is_current;
        let (lagging, named) = (last.lagging(sought), last.names(sought));
        let held = lagging.is_none() && named.unwrap_or(image.pushed <= last.at);
        let is_certain = !held || named.is_some() || covers_all;
        let is_queued = lagging.is_some() || !held && !names_all_missing && image.pushed <= last.at;
        Some(ImageReport {
            at: last.at,
            is_current,
            is_stored: is_certain.then_some(held),
            is_refused: last.stored.as_ref().is_some_and(|it| it.refused.contains(&sought.hash)),
            activity: is_queued.then_some(last.figures.state),
            until: last.figures.until,
            pending_bytes: lagging.map(|it| it.pending_bytes).filter(|bytes| *bytes > 0),
            bytes_per_second: last.figures.eta_seconds.and_then(|eta| last.figures.pending_bytes.checked_div(eta)),
            error: lagging.and_then(|it| it.error.clone()),
        })
    }
}

/// The images that one policy currently wants at one unresponsive site.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) wanted: u64,
    pub(super) missing: u64,
    pub(super) bytes: u64,
    /// The missing images that another policy of the site counts already, and their bytes.
    pub(super) shared: (u64, u64),
    lag_seconds: u64,
    lagging: Vec<LaggingImage>,
}

/// Unresponsive sites, each with the time it was lost, if known.
pub(super) type SilentSites = BTreeMap<NodeKey, Option<Timestamp>>;

/// The scope of a rule of the view that covers a project; `None` for a rule of the whole mesh.
fn scope_of(view: &PlacementView, project: ScopeId, rule: &PlacementRule) -> Option<ScopeId> {
    view.rules().in_scope(Some(project)).any(|own| std::ptr::eq(own, rule)).then_some(project)
}

local_table!(REPORTS: Vec<(PolicyKey, LastReport)> = "placement.reported.", JSON, Discard);

impl Placement {
    /// A row that can't be read counts as no report.
    pub(crate) async fn last_reports(&self, sites: Vec<NodeKey>) -> LastReports {
        let mut reports = LastReports::default();
        for site in sites {
            let row = REPORTS.get(self.store.meta(), &site.to_string()).ok().flatten();
            reports.sites.extend(row.map(|row| (site, row.into_iter().collect())));
            tokio::task::coop::consume_budget().await;
        }
        reports
    }

    /// The stored reports of all other sites, and this site's present ones.
    pub(crate) async fn known_reports(&self, view: &PlacementView) -> LastReports {
        if view.is_empty() {
            return LastReports::default();
        }
        let sites: Vec<_> = view.sites().iter().map(|site| site.key).collect();
        let (is_caught_up, mut reports) = (self.catch_up().await, self.last_reports(sites.clone()).await);
        let roster = self.site.records().present();
        let may_hold = |site: &NodeKey, scope: &ScopeId| site == view.me() || roster.may_hold(site, scope);
        let mut bases = self.bases(&self.policies_named(None, None), &sites, &may_hold);
        let (work_queue, times) = (self.work_queue(), (self.clock.monotonic(), self.clock.now()));
        let own = work_queue.policies.iter().filter_map(|(key, work)| {
            Some((*key, LastReport::new(&work.policy(), times.1, &work_queue.report(work, &|_| true, times))?))
        });
        reports.sites.insert(*view.me(), own.collect());
        bases.retain(|(site, key), basis| is_caught_up && reports.get(site, key).is_some_and(|it| it.basis == *basis));
        reports.current = bases.into_keys().collect();
        reports
    }

    /// The same, ready for [`LastReports::confirms`].
    pub(crate) async fn live_reports(
        &self,
        view: &PlacementView,
        sites: &BTreeMap<NodeKey, SiteOverview>,
    ) -> LastReports {
        let (reports, received) = (self.known_reports(view).await, self.received_reports());
        let is_live = |key: &&NodeKey| sites.get(key).is_some_and(|it| !it.here && it.is_online());
        let reporting = received.iter().filter_map(|(key, report)| report.is_reporting().then_some(key));
        LastReports { live: reporting.filter(is_live).copied().collect(), ..reports }
    }

    /// Stores the reports that have changed, without those on deleted policies. Returns whether that worked.
    pub(super) async fn save_reports(&self, view: &PlacementView, reports: &LastReports) -> bool {
        if reports.changed.is_empty() {
            return true;
        }
        let alive: BTreeSet<PolicyKey> = view.rules().all().map(|(scope, rule)| (scope, rule.policy().id)).collect();
        let (mut rows, now) = (Vec::new(), self.clock.now());
        for (site, all) in reports.sites.iter().filter(|(site, _)| reports.changed.contains(*site)) {
            // The site may have sent a newer report during a poll.
            let stored = REPORTS.get(self.store.meta(), &site.to_string()).ok().flatten().unwrap_or_default();
            let mut kept = all.clone();
            let is_newer = |(key, it): &(_, LastReport)| it.at <= now && all.get(key).is_none_or(|own| own.at < it.at);
            kept.extend(stored.into_iter().filter(is_newer));
            kept.retain(|key, _| alive.contains(key));
            rows.push(REPORTS.row(site, &Vec::from_iter(kept)));
        }
        if let Err(error) = self.store.meta().put_locals(rows).await {
            tracing::debug!(%error, "the reports of other sites could not be stored");
            return false;
        }
        self.audit.announce(ChangeTopic::Replication);
        true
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
        let mut tallies = self.tally_in_time(view, silent, reports).await;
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

    /// Compares the reports of sites with the images that policies want now; `None` if that takes too long.
    pub(super) async fn tally_in_time(
        &self,
        view: &PlacementView,
        silent: &SilentSites,
        reports: &LastReports,
    ) -> Option<BTreeMap<(NodeKey, PolicyKey), Tally>> {
        if silent.is_empty() {
            return Some(BTreeMap::new());
        }
        self.clock.within(WALK, Box::pin(self.tally_silent_sites(view, silent, reports))).await?.ok()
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
                let inventory = self.wanted_inventory(view.rules(), name, &[]).await?;
                let placement = view.for_project(project);
                for (site, lost) in silent {
                    let mut counted = BTreeSet::new();
                    for to in placement.at_site(site, name.path(), &inventory.images, now) {
                        let Some(image) = inventory.images.get(to.image) else { continue };
                        let key = (scope_of(view, project.scope, to.rule), to.rule.policy().id);
                        let is_missing = match reports.get(site, &key) {
                            Some(last) if last.created == to.rule.policy().created => {
                                last.lacks(&SoughtImage::new(name, image))
                            }
                            _ => lost.is_some_and(|lost| image.pushed > lost),
                        };
                        let tally = tallies.entry((*site, key)).or_default();
                        tally.wanted += 1;
                        if is_missing {
                            let pending_bytes = match inventory.details.get(to.image) {
                                Some(details) => details.total,
                                None => {
                                    let parts =
                                        self.content.image_parts(name, image.digest, &to.rule.policy().platforms);
                                    parts.await?.parts.iter().map(|part| part.size).fold(0, u64::saturating_add)
                                }
                            };
                            let is_summed = !to.rule.depends_on_pulls() && reports.on(site, &key, to.rule).is_some();
                            if is_summed && !counted.insert(to.image) {
                                tally.shared = (tally.shared.0 + 1, tally.shared.1.saturating_add(pending_bytes));
                            }
                            tally.add_missing(LaggingImage {
                                repository: name.clone(),
                                tag: image.tags.first().cloned(),
                                digest: image.digest,
                                pending_bytes,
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
