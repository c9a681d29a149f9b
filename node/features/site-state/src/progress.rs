//! The last report of each site on each policy.
//!
//! State: one local value per site. Only an up-to-date report is stored, so it covers all images pushed before it. It
//! names the newest stored images and a few missing ones; another counts as stored only while the report is current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use api_types::live::ChangeTopic;
use api_types::replication_status::{LaggingImage, PolicyAtSite, ReplicationState as State};
use content::PlacementView;
use protocol::identity::NodeKey;
use protocol::placement::PlacementRule;
use protocol::record::ScopeId;
use protocol::record::governed::PlacementPolicy;
use protocol::roster::Roster as _;
use protocol::{Digest, RepositoryName, Timestamp};
use serde::{Deserialize, Serialize};
use storage::local_table;

use crate::{PolicyReport, ReportStore, SiteStates, Survey};

/// The scope of a policy (`None`: the whole mesh) and its id.
pub type PolicyKey = (Option<ScopeId>, u32);

/// A report with the same figures replaces the stored one after this time.
const RENEW: Duration = Duration::from_secs(60);

/// The most stored images that a report names.
pub const MAX_NAMED: usize = 128;

/// The most missing images that a report names.
pub const MAX_LAGGING: usize = 5;

/// The key of a rule of the view that covers a project.
pub fn policy_key(view: &PlacementView, project: ScopeId, rule: &PlacementRule) -> PolicyKey {
    let is_own = view.rules().in_scope(Some(project)).any(|own| std::ptr::eq(own, rule));
    (is_own.then_some(project), rule.policy().id)
}

/// Whether a state passes by itself, and soon.
pub(crate) const fn is_moving(state: State) -> bool {
    matches!(state, State::Copying | State::Queued | State::WaitingForRegion | State::CatchingUp)
}

/// The newest images that a site stores for a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredImages {
    hashes: Vec<u64>,
    /// Those of them that did not pass its gates and blocks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    refused: Vec<u64>,
    /// The push of the newest image that is left out.
    cut_at: Option<Timestamp>,
}

impl StoredImages {
    /// Names the newest of these images. Each has the time of its push, and whether it is refused.
    pub fn newest(mut all: Vec<(Timestamp, &RepositoryName, &Digest, bool)>) -> Self {
        all.sort_unstable_by(|one, other| other.cmp(one));
        let named = || all.iter().take(MAX_NAMED);
        let hashes = named().map(|(_, name, digest, _)| Self::hash(name, digest)).collect();
        let refused = named().filter(|(.., is_refused)| *is_refused);
        let refused = refused.map(|(_, name, digest, _)| Self::hash(name, digest)).collect();
        Self { hashes, refused, cut_at: all.get(MAX_NAMED).map(|(at, ..)| *at) }
    }

    /// Content is stored by project.
    fn hash(name: &RepositoryName, digest: &Digest) -> u64 {
        let hash = blake3::hash(format!("{}@{digest}", name.project()).as_bytes());
        hash.as_bytes().first_chunk().map_or(0, |word| u64::from_le_bytes(*word))
    }
}

/// An image that is looked up in the reports of many sites.
#[derive(Debug)]
pub struct SoughtImage {
    pub(crate) scope: ScopeId,
    pub(crate) name: RepositoryName,
    pub(crate) digest: Digest,
    /// The time of its last push or tag.
    pushed: Timestamp,
    hash: u64,
}

impl SoughtImage {
    /// `pushed` is the time of its last push or tag.
    pub fn new(scope: ScopeId, name: &RepositoryName, digest: Digest, pushed: Timestamp) -> Self {
        Self { scope, name: name.clone(), digest, pushed, hash: StoredImages::hash(name, &digest) }
    }
}

/// The part of a report that concerns one image.
#[derive(Clone, Debug, Default)]
pub struct ImageReport {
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
pub(crate) struct LastReport {
    /// The times the policy was created and last edited.
    created: Timestamp,
    updated: Timestamp,
    pub(crate) at: Timestamp,
    pub(crate) basis: u64,
    pub(crate) figures: PolicyAtSite,
    /// `None` in a stored report of a site that ran version 0.3.
    stored: Option<StoredImages>,
}

impl LastReport {
    pub(crate) fn new(policy: &PlacementPolicy, at: Timestamp, report: PolicyReport) -> Self {
        let PolicyReport { basis, figures, stored, .. } = report;
        Self { created: policy.created, updated: policy.updated, at, basis: basis.unwrap_or_default(), figures, stored }
    }

    /// Whether a poll would probably return nothing new. A waiting site is polled after `again`.
    pub(crate) fn is_recent(&self, now: Timestamp, again: Duration) -> bool {
        let state = self.figures.state;
        matches!(state, State::Complete | State::Disabled) || !is_moving(state) && now < self.at.plus(again)
    }

    fn lagging(&self, sought: &SoughtImage) -> Option<&LaggingImage> {
        self.figures.lagging.iter().find(|it| it.digest == sought.digest && it.repository == sought.name)
    }

    /// `None` for an image that may have been left out.
    fn names(&self, sought: &SoughtImage) -> Option<bool> {
        let stored = self.stored.as_ref()?;
        let is_named = stored.hashes.contains(&sought.hash);
        (is_named || Some(sought.pushed) > stored.cut_at).then_some(is_named)
    }
}

/// A site's progress on one policy.
#[derive(Clone, Debug)]
pub struct Progress {
    pub(crate) report: Arc<LastReport>,
    /// Whether it covers all policies, sites and images that this site knows now.
    pub(crate) is_current: bool,
    /// Whether it is about the present version of the policy.
    pub(crate) is_for_rule: bool,
}

impl Progress {
    /// Whether it covers all policies, sites and images that this site knows now.
    pub const fn is_current(&self) -> bool {
        self.is_current
    }

    /// Whether it is about the present version of the policy.
    pub const fn is_for_rule(&self) -> bool {
        self.is_for_rule
    }

    /// Whether the site lacked any image.
    pub fn is_behind(&self) -> bool {
        self.report.figures.held < self.report.figures.wanted
    }

    /// Whether the site is known to have lacked a wanted image, or can't have reported on it.
    pub fn lacks(&self, sought: &SoughtImage) -> bool {
        let report = &self.report;
        report.lagging(sought).is_some() || !report.names(sought).unwrap_or(sought.pushed <= report.at)
    }

    /// Whether the site may not know a tag that was set at this time.
    pub fn predates(&self, tagged: Timestamp) -> bool {
        !self.is_current && self.report.at < tagged
    }

    pub(crate) fn names_all_stored(&self) -> bool {
        self.report.stored.as_ref().is_some_and(|stored| stored.cut_at.is_none())
    }

    pub(crate) fn names_as_stored(&self, sought: &SoughtImage) -> bool {
        self.report.names(sought) == Some(true)
    }

    /// The part that concerns an image which the rule wants at the site.
    pub(crate) fn image(&self, rule: &PlacementRule, sought: &SoughtImage) -> ImageReport {
        let last = &self.report;
        let figures = &last.figures;
        let names_all_missing = figures.held.saturating_add(figures.lagging.len() as u64) == figures.wanted;
        // Such rules can start to select old images while the report stays current.
        let is_shifting = rule.policy().min_copies > 0 || rule.depends_on_pulls();
        let covers_all = names_all_missing && !is_shifting && self.is_current;
        let lagging = last.lagging(sought);
        let is_held = !self.lacks(sought);
        let is_certain = !is_held || last.names(sought).is_some() || covers_all;
        let is_queued = lagging.is_some() || !is_held && !names_all_missing && sought.pushed <= last.at;
        ImageReport {
            at: last.at,
            is_current: self.is_current,
            is_stored: is_certain.then_some(is_held),
            is_refused: last.stored.as_ref().is_some_and(|it| it.refused.contains(&sought.hash)),
            activity: is_queued.then_some(figures.state),
            until: figures.until,
            pending_bytes: lagging.map(|it| it.pending_bytes).filter(|bytes| *bytes > 0),
            bytes_per_second: figures.eta_seconds.and_then(|eta| figures.pending_bytes.checked_div(eta)),
            error: lagging.and_then(|it| it.error.clone()),
        }
    }
}

/// The stored reports of some sites, and the fingerprints that make them current.
#[derive(Debug)]
pub(crate) struct LastReports {
    sites: BTreeMap<NodeKey, BTreeMap<PolicyKey, Arc<LastReport>>>,
    /// Empty if this site has not evaluated its own latest changes.
    bases: BTreeMap<(NodeKey, PolicyKey), u64>,
    /// A time before the fingerprints were taken.
    pub(crate) at: Timestamp,
    pub(crate) is_caught_up: bool,
}

impl LastReports {
    pub(crate) fn is_current(&self, site: &NodeKey, key: &PolicyKey, basis: Option<u64>) -> bool {
        basis.is_some() && self.bases.get(&(*site, *key)) == basis.as_ref()
    }

    /// A site's last report on any version of a rule.
    pub(crate) fn get(&self, site: &NodeKey, key: &PolicyKey, rule: &PlacementRule) -> Option<Progress> {
        let report = self.sites.get(site)?.get(key).filter(|it| it.created == rule.policy().created)?;
        Some(Progress {
            is_current: self.is_current(site, key, Some(report.basis)),
            is_for_rule: report.updated == rule.policy().updated,
            report: Arc::clone(report),
        })
    }

    /// Whether an answer is worth a write.
    pub(crate) fn is_news(&self, site: &NodeKey, key: &PolicyKey, report: &LastReport) -> bool {
        let essence = |LastReport { basis, figures, stored, .. }: &LastReport| {
            (*basis, figures.state, figures.held, figures.wanted, figures.pending_bytes, stored.clone())
        };
        let old = self.sites.get(site).and_then(|all| all.get(key));
        old.is_none_or(|old| essence(old) != essence(report) || report.at > old.at.plus(RENEW))
    }
}

local_table!(REPORTS: Vec<(PolicyKey, LastReport)> = "placement.reported.", JSON, Discard);

impl ReportStore {
    /// A row that can't be read counts as no report.
    fn stored_progress(&self, site: &NodeKey) -> Vec<(PolicyKey, LastReport)> {
        REPORTS.get(self.store.meta(), &site.to_string()).ok().flatten().unwrap_or_default()
    }

    /// The share of a site's replication that deltas have saved, by its last reports.
    pub fn saved_percent(&self, site: &NodeKey) -> Option<u64> {
        let reports = self.stored_progress(site);
        let saved: u128 = reports.iter().map(|(_, it)| u128::from(it.figures.month_saved_bytes)).sum();
        let moved: u128 = reports.iter().map(|(_, it)| u128::from(it.figures.month_bytes)).sum();
        (saved > 0).then(|| (saved * 100 / (saved + moved)) as u64)
    }

    /// Stores reports, and drops those on deleted policies. Returns whether that worked.
    pub(crate) async fn save_progress(&self, reports: BTreeMap<NodeKey, Vec<(PolicyKey, LastReport)>>) -> bool {
        if reports.is_empty() {
            return true;
        }
        let alive = BTreeSet::from_iter(self.model.placement_rules().all().map(|(scope, it)| (scope, it.policy().id)));
        let now = self.clock.now();
        let mut rows = Vec::new();
        for (site, new) in reports {
            let mut all = BTreeMap::from_iter(self.stored_progress(&site));
            for (key, report) in new {
                // The site may have sent a newer report during a poll.
                if all.get(&key).is_none_or(|old| old.at <= report.at || old.at > now) {
                    all.insert(key, report);
                }
            }
            all.retain(|key, _| alive.contains(key));
            rows.push(REPORTS.row(site, &Vec::from_iter(all)));
        }
        if let Err(error) = self.store.meta().put_locals(rows).await {
            tracing::debug!(%error, "the reports of other sites could not be stored");
            return false;
        }
        self.audit.announce(ChangeTopic::Replication);
        true
    }
}

impl SiteStates {
    /// Stores those of a site's reports that cover all images and policies that this site knows. Returns their hashes.
    pub(crate) async fn store_policy_reports(
        &self,
        site: NodeKey,
        reports: Vec<(u64, PolicyKey, PolicyReport)>,
    ) -> Vec<u64> {
        let received = self.clock.now();
        if reports.is_empty() || !self.local.await_routine_comparison().await {
            return Vec::new();
        }
        let rules = self.model.placement_rules();
        let roster = self.site.records().present();
        let bases = self.local.bases(&[site]);
        let mut hashes = Vec::new();
        let mut current = BTreeMap::<_, Vec<_>>::new();
        for (hash, key, report) in reports {
            if let Some(rule) = rules.in_scope(key.0).find(|rule| rule.policy().id == key.1)
                && key.0.is_none_or(|scope| roster.may_hold(&site, &scope))
                && report.basis.is_some_and(|basis| bases.get(&(site, key)) == Some(&basis))
            {
                current
                    .entry(site)
                    .or_default()
                    .push((key, LastReport::new(rule.policy(), received, report.bounded())));
                hashes.push(hash);
            }
        }
        if self.save_progress(current).await { hashes } else { Vec::new() }
    }

    /// The stored reports of the other sites of a view, and this site's present ones.
    #[base::boxed]
    async fn read_progress(&self, view: &PlacementView) -> LastReports {
        let at = self.clock.now();
        let mut sites = BTreeMap::new();
        if view.is_empty() {
            return LastReports { sites, bases: BTreeMap::new(), at, is_caught_up: true };
        }
        let is_caught_up = self.local.await_comparison().await;
        let keys = Vec::from_iter(view.sites().iter().map(|site| site.key));
        let bases = if is_caught_up { self.local.bases(&keys) } else { BTreeMap::new() };
        let mut own = BTreeMap::new();
        for (scope, rule) in view.rules().all() {
            let key = (scope, rule.policy().id);
            let report = self.local.progress(&key, &|_| true).filter(|it| it.basis.is_some());
            own.extend(report.map(|it| (key, Arc::new(LastReport::new(rule.policy(), at, it)))));
        }
        for site in keys {
            let mut reports = BTreeMap::new();
            reports.extend(self.stored_progress(&site).into_iter().map(|(key, it)| (key, Arc::new(it))));
            sites.insert(site, reports);
            tokio::task::coop::consume_budget().await;
        }
        sites.insert(*view.me(), own);
        LastReports { sites, bases, at, is_caught_up }
    }
}

impl Survey<'_> {
    pub(crate) async fn last_reports(&self) -> &LastReports {
        self.progress.get_or_init(|| self.states.read_progress(self.view)).await
    }
}
