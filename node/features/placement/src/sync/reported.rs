//! The policies' part of a site report, at the sender and at an authority.

use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{RepositoryName, Tag};
use serde_json::json;

use super::last_known::LastReport;
use super::sites::Report;
use super::{PolicyKey, fingerprint};
use crate::Placement;

impl Placement {
    /// The progress on each policy, in the projects that a site may hold. Each has a hash of the parts whose change is
    /// worth a request: bytes and times are not.
    pub(crate) fn policy_reports(&self, site: &NodeKey) -> Vec<(u64, PolicyKey, Report)> {
        let (roster, me) = (self.site.records().present(), self.content.own_site());
        let is_shown = |scope: &ScopeId| roster.may_hold(site, scope);
        let mut policies = self.policies_named(None, None);
        policies.retain(|(key, _, rule)| rule.selects_site(&me) && key.0.as_ref().is_none_or(is_shown));
        let (work_queue, times) = (self.work_queue(), (self.clock.monotonic(), self.clock.now()));
        let reports = policies.iter().filter_map(|(key, ..)| {
            let work = work_queue.policies.get(key)?;
            let report = Some(work_queue.report(work, &is_shown, times)).filter(|it| it.basis.is_some())?;
            let Report { figures, stored, .. } = &report;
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

    /// Stores those of a site's reports that cover all images and policies that this site knows. Returns their hashes.
    pub(crate) async fn store_policy_reports(&self, site: NodeKey, reports: Vec<(u64, PolicyKey, Report)>) -> Vec<u64> {
        let received = self.clock.now();
        if reports.is_empty() || !self.catch_up().await {
            return Vec::new();
        }
        let (view, roster) = (self.content.placement_view().await, self.site.records().present());
        let mut policies = self.policies_named(None, None);
        policies.retain(|(key, ..)| key.0.is_none_or(|scope| roster.may_hold(&site, &scope)));
        let bases = self.bases(&policies, &[site], &|site, scope| roster.may_hold(site, scope));
        let (mut last, mut stored) = (self.last_reports(vec![site]).await, Vec::new());
        for (hash, key, report) in reports {
            let Some((.., rule)) = policies.iter().find(|(other, ..)| *other == key) else { continue };
            let report = LastReport::new(rule.policy(), received, &report.bounded());
            if let Some(report) = report.filter(|it| bases.get(&(site, key)) == Some(&it.basis)) {
                last.replace(site, key, report);
                stored.push(hash);
            }
        }
        if self.save_reports(&view, &last).await { stored } else { Vec::new() }
    }
}
