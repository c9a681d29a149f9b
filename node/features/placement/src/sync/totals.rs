//! The replication of each site, summed over its policies from the stored reports. State: the last result.

use std::collections::BTreeMap;
use std::time::Duration;

use api_types::fleet::{SiteReplication, SiteReplicationState as Summary};
use api_types::replication_status::ReplicationState as State;
use protocol::identity::NodeKey;
use protocol::record::ScopeId;
use protocol::roster::Roster as _;

use super::last_known::{LastReport, SilentSites, Tally};
use crate::Placement;

/// A result is reused for this many times as long as it took.
const REST: u32 = 2;

/// The last result, and the time until which it is reused.
pub(super) type CachedTotals = (BTreeMap<NodeKey, SiteReplication>, Duration);

/// The figures of one policy at one site. `tally` updates a report that is out of date. `shared` are the
/// missing images and bytes that another policy counts. A site that `is_reporting` would tell of an older image that it lacks.
fn of_policy(report: &LastReport, tally: Option<&Tally>, shared: (u64, u64), is_reporting: bool) -> SiteReplication {
    let figures = &report.figures;
    let (wanted, missing, bytes) = match tally {
        Some(tally) => (tally.wanted, tally.missing.max(tally.wanted.saturating_sub(figures.held)), tally.bytes),
        None => (figures.wanted, figures.wanted.saturating_sub(figures.held), figures.pending_bytes),
    };
    let state = if figures.state.is_failure() {
        Summary::Failing
    } else if missing > 0 {
        Summary::Behind
    } else if figures.state == State::CatchingUp || tally.is_some() && !is_reporting && !report.names_all_stored() {
        Summary::Unknown
    } else {
        Summary::Complete
    };
    let (missing, bytes) = (missing.saturating_sub(shared.0), bytes.saturating_sub(shared.1));
    let (copying, as_of) = (figures.state == State::Copying, Some(report.at));
    SiteReplication { state, wanted, missing_images: Some(missing), missing_bytes: Some(bytes), copying, as_of }
}

/// Zero is a result only if every policy is complete.
fn sum(policies: &[SiteReplication]) -> SiteReplication {
    let state = policies.iter().map(|it| it.state).min().unwrap_or(Summary::None);
    let total = |part: fn(&SiteReplication) -> Option<u64>| {
        let total = policies.iter().filter_map(part).fold(0, u64::saturating_add);
        (total > 0 || state >= Summary::Complete).then_some(total)
    };
    SiteReplication {
        state,
        wanted: total(|it| Some(it.wanted)).unwrap_or(0),
        missing_images: total(|it| it.missing_images),
        missing_bytes: total(|it| it.missing_bytes),
        copying: policies.iter().any(|it| it.copying),
        as_of: policies.iter().filter_map(|it| it.as_of).min(),
    }
}

impl Placement {
    /// The replication of each site of the roster. No site is asked.
    pub(crate) async fn site_totals(&self) -> BTreeMap<NodeKey, SiteReplication> {
        let mut cached = self.sync.totals.lock().await;
        let began = self.clock.monotonic();
        if began >= cached.1 {
            let (totals, now) = (self.sum_reports().await, self.clock.monotonic());
            *cached = (totals, now + now.saturating_sub(began) * REST);
        }
        cached.0.clone()
    }

    async fn sum_reports(&self) -> BTreeMap<NodeKey, SiteReplication> {
        let (view, roster) = (self.content.placement_view().await, self.site.records().present());
        let mut policies = self.policies_named(None, None);
        policies.retain(|(_, _, rule)| !rule.policy().disabled);
        let may_hold = |site: &NodeKey, scope: &ScopeId| site == view.me() || roster.may_hold(site, scope);
        let sites: Vec<_> = view.sites().iter().map(|site| site.key).collect();
        let (reports, mut outdated, mut rows) = (self.known_reports(&view).await, SilentSites::new(), Vec::new());
        for site in view.sites() {
            for (key, _, rule) in &policies {
                if rule.selects_site(site) && key.0.is_none_or(|scope| may_hold(&site.key, &scope)) {
                    let report = reports.on(&site.key, key, rule);
                    let is_outdated = report.is_some() && !reports.current.contains(&(site.key, *key));
                    // Only the site itself knows its pulls.
                    let needs_tally = is_outdated && !rule.depends_on_pulls();
                    let is_behind = report.is_some_and(|it| it.figures.held < it.figures.wanted);
                    outdated.extend((needs_tally || is_behind && policies.len() > 1).then_some((site.key, None)));
                    rows.push(((site.key, *key), report, needs_tally));
                }
            }
        }
        let tallies = self.tally_in_time(&view, &outdated, &reports).await;
        let mut all: BTreeMap<_, _> = sites.into_iter().map(|site| (site, Vec::new())).collect();
        let received = self.received_reports();
        for (key, report, needs_tally) in rows {
            let is_reporting = received.get(&key.0).is_some_and(|it| it.is_reporting());
            let shared = tallies.as_ref().and_then(|all| all.get(&key)).map_or((0, 0), |tally| tally.shared);
            all.entry(key.0).or_default().push(match (report, &tallies) {
                (Some(report), _) if !needs_tally => of_policy(report, None, shared, is_reporting),
                (Some(report), Some(all)) => {
                    of_policy(report, Some(all.get(&key).unwrap_or(&Tally::default())), shared, is_reporting)
                }
                (None, _) | (_, None) => SiteReplication::default(),
            });
        }
        all.into_iter().map(|(site, policies)| (site, sum(&policies))).collect()
    }
}
