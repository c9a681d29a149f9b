//! The policies' part of this site's report and answers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{RepositoryName, Tag, Timestamp};
use serde_json::json;
use site_state::{PolicyKey, PolicyReport, StoredImages, fingerprint};

use super::work_queue::{PolicyWork, WorkQueue};
use crate::Placement;

/// The number and interval of checks for a policy that a site should start but has not received yet.
const LOOKS: usize = 15;
const LOOK: Duration = Duration::from_millis(200);

impl WorkQueue {
    fn report(
        &self,
        work: &PolicyWork,
        is_shown: &dyn Fn(&ScopeId) -> bool,
        times: (Duration, Timestamp),
    ) -> PolicyReport {
        let shares = work.shares.iter().filter(|(_, share)| is_shown(&share.scope));
        let held = shares.flat_map(|(name, share)| {
            share.held.iter().map(move |(digest, at)| (*at, name, digest, share.withheld.contains(digest)))
        });
        let basis = (!self.is_stale).then(|| self.basis(work, is_shown));
        PolicyReport::new(basis, self.figures(work, is_shown, times), Some(StoredImages::newest(held.collect())))
    }
}

impl Placement {
    pub(crate) fn policy_report(&self, key: &PolicyKey, is_shown: &dyn Fn(&ScopeId) -> bool) -> Option<PolicyReport> {
        let work_queue = self.work_queue();
        Some(work_queue.report(work_queue.policies.get(key)?, is_shown, (self.clock.monotonic(), self.clock.now())))
    }

    /// The progress on each policy, in the projects that a site may hold. Each has a hash of the parts whose change is
    /// worth a request: bytes and times are not.
    pub(crate) fn policy_reports(&self, site: &NodeKey) -> Vec<(u64, PolicyKey, PolicyReport)> {
        let (roster, me) = (self.site.records().present(), self.content.own_site());
        let is_shown = |scope: &ScopeId| roster.may_hold(site, scope);
        let mut policies = self.policies_named(None, None);
        policies.retain(|(key, _, rule)| rule.selects_site(&me) && key.0.as_ref().is_none_or(is_shown));
        let (work_queue, times) = (self.work_queue(), (self.clock.monotonic(), self.clock.now()));
        let reports = policies.iter().filter_map(|(key, ..)| {
            let work = work_queue.policies.get(key)?;
            let report = Some(work_queue.report(work, &is_shown, times)).filter(|it| it.basis.is_some())?;
            let PolicyReport { figures, stored, .. } = &report;
            let lagging = Vec::from_iter(figures.lagging.iter().map(|it| (it.digest, it.error.is_some())));
            // A report from before an image got a tag does not count for that tag.
            let shares = work.shares.values().filter(|share| is_shown(&share.scope));
            let tagged = shares.filter_map(|share| share.held.values().max()).max();
            // A long download is reported once its rate is known, and whenever its time left has halved or doubled.
            let eta = figures.eta_seconds.and_then(|seconds| (seconds / 30).checked_ilog2());
            let progress = json!([figures.state, figures.wanted, figures.held, lagging, stored, tagged, eta]);
            Some((fingerprint(&json!([key, work.policy().updated, progress])), *key, report))
        });
        reports.collect()
    }

    /// The tags of the newest images that policies want here, the newest first.
    pub(crate) fn wanted_tags(&self) -> Vec<(RepositoryName, Tag)> {
        let work_queue = self.work_queue();
        let shares = work_queue.policies.values().flat_map(|work| &work.shares);
        let mut all =
            Vec::from_iter(shares.flat_map(|(name, it)| it.tags.iter().map(move |(at, tag)| (at, name, tag))));
        all.sort_unstable_by(|one, other| other.cmp(one));
        all.dedup();
        all.into_iter().map(|(_, name, tag)| (name.clone(), tag.clone())).collect()
    }

    /// The fingerprints that sites have if they are in sync with this one. Sites with the same scopes share them.
    pub(crate) fn policy_bases(&self, sites: &[NodeKey]) -> BTreeMap<(NodeKey, PolicyKey), u64> {
        let roster = self.site.records().present();
        let may_hold = |site: &NodeKey, scope: &ScopeId| *site == roster.me() || roster.may_hold(site, scope);
        let work_queue = self.work_queue();
        let mut bases = BTreeMap::new();
        for (key, work) in &work_queue.policies {
            let scopes: BTreeSet<ScopeId> = work.shares.values().map(|share| share.scope).collect();
            let mut known = BTreeMap::<BTreeSet<ScopeId>, u64>::new();
            for site in sites {
                let shared = known.entry(scopes.iter().copied().filter(|scope| may_hold(site, scope)).collect());
                let basis = shared.or_insert_with_key(|shared| work_queue.basis(work, &|scope| shared.contains(scope)));
                bases.insert((*site, *key), *basis);
            }
        }
        bases
    }

    /// Starts policies, after a short wait for those whose given version has not arrived.
    pub(crate) async fn start_once_known(&self, policies: &[(PolicyKey, Timestamp)], at: Timestamp) {
        let knows = |(key, version): &(PolicyKey, Timestamp)| {
            self.work_queue().policies.get(key).is_some_and(|work| work.policy().updated >= *version)
        };
        for _ in 0..LOOKS {
            if policies.iter().all(knows) {
                break;
            }
            self.sync.wake.notify_one();
            self.clock.sleep(LOOK).await;
        }
        for (key, _) in policies {
            self.start_policy(key, at).await;
        }
    }
}
