//! The list of sites with their versions and replication, and its filters and orders.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use api_types::fleet::{LastSiteReport, ListedSite, SiteList, SiteReplicationState};
use api_types::sites::{SiteOverview, SiteState};
use auth::policy::FleetPermit;
use protocol::pattern::matches;
use serde::Deserialize;
use site::SiteFilter;
use site_state::{Known, NodeState, standing};

use crate::Placement;

/// The filters and the order of a list of sites.
#[derive(Clone, Debug, Default)]
pub struct SiteQuery<'a> {
    /// Names and labels.
    pub sites: Option<SiteFilter>,
    /// The state of the site.
    pub state: Option<SiteState>,
    /// A pattern of versions, or with a leading `!` all others, unknown ones included.
    pub version: Option<&'a str>,
    /// The state of its replication.
    pub replication: Option<SiteReplicationState>,
    /// The sort key.
    pub order: SiteOrder,
    /// Whether the largest comes first.
    pub descending: bool,
}

/// The sort key of a list of sites.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SiteOrder {
    /// The name.
    #[default]
    Name,
    /// The state, online first.
    State,
    /// The version.
    Version,
    /// The last contact.
    #[serde(alias = "last-contact")]
    LastContact,
    /// The number of missing images; an unknown one is the largest.
    Missing,
    /// The share of the disk that is used.
    Disk,
}

/// A sort key in which `shop-2` precedes `shop-10`.
pub(crate) fn natural(text: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = text.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    runs.map(|run| (if run.iter().all(u8::is_ascii_digit) { run.len() } else { usize::MAX }, run.to_vec())).collect()
}

/// A site's version. Its status may be hours older than its report, and the first one after a start may have none.
fn version(site: &SiteOverview, known: Option<&Known<NodeState>>) -> Option<String> {
    let stated = site.status.as_ref().map(|status| &status.version);
    let reported = known.and_then(Known::last).map(|it| &it.version);
    let present = known.and_then(Known::present).map(|it| &it.version);
    [present, stated.filter(|_| site.fresh), reported, stated].into_iter().flatten().find(|it| !it.is_empty()).cloned()
}

impl SiteQuery<'_> {
    fn includes(&self, site: &ListedSite) -> bool {
        let runs = |pattern: &str| site.version.as_ref().is_some_and(|version| matches(pattern, version));
        self.sites.as_ref().is_none_or(|filter| filter.selects(&site.overview.site, &site.overview.labels))
            && self.state.is_none_or(|state| state == site.state)
            && self.replication.is_none_or(|state| state == site.replication.state)
            && self.version.is_none_or(|pattern| {
                site.state != SiteState::Removed
                    && pattern.strip_prefix('!').map_or_else(|| runs(pattern), |it| !runs(it))
            })
    }

    fn compare(&self, one: &ListedSite, other: &ListedSite) -> Ordering {
        let key = |site: &ListedSite| match self.order {
            SiteOrder::Name => (None, natural(&site.overview.site)),
            SiteOrder::Version => (None, natural(site.version.as_deref().unwrap_or_default())),
            SiteOrder::State => (Some(site.state as u64), Vec::new()),
            SiteOrder::LastContact => (site.overview.last_contact.map(|at| at.0), Vec::new()),
            SiteOrder::Missing => (site.replication.missing_images.or(Some(u64::MAX)), Vec::new()),
            SiteOrder::Disk => {
                (site.disk().and_then(|(used, total)| used.saturating_mul(1000).checked_div(total)), Vec::new())
            }
        };
        if self.descending { key(other).cmp(&key(one)) } else { key(one).cmp(&key(other)) }
    }
}

impl Placement {
    /// All sites that ever joined, by name. No site is asked.
    pub async fn site_list(&self) -> Vec<ListedSite> {
        let totals = self.site_totals().await;
        let shown = self.site.shown().await.sites;
        let in_use = self.states().in_use_at(&shown).unwrap_or_default();
        let nodes = self.reports.nodes();
        let names = BTreeMap::from_iter(shown.iter().map(|it| (it.node.clone(), it.site.clone())));
        let mut sites: Vec<_> = shown.into_iter().map(ListedSite::from).collect();
        for site in &mut sites {
            site.in_use = in_use.get(&site.overview.node).copied();
            let key = site.overview.node.parse().ok();
            let known = key.and_then(|it| nodes.get(&it));
            site.version =
                if site.overview.here { Some(self.confirmed_version()) } else { version(&site.overview, known) };
            site.replication = key.and_then(|it| totals.get(&it).copied()).unwrap_or_default();
            site.report = known.and_then(|known| {
                let node = known.last()?;
                let health = node.health.as_ref();
                Some(LastSiteReport {
                    as_of: known.as_of()?,
                    overdue: known.doubt().is_some(),
                    truncated: node.is_truncated,
                    hubs: node.hubs.iter().filter_map(|hub| names.get(hub).cloned()).collect(),
                    disk_used: health.map(|it| it.disk_used),
                    disk_total: health.map(|it| it.disk_total),
                    last_error: health.map(|it| it.last_error.clone()).unwrap_or_default(),
                })
            });
            if site.state == SiteState::Removed {
                site.replication.state = SiteReplicationState::None;
            }
        }
        sites.sort_by_cached_key(|site| natural(&site.overview.site));
        sites
    }

    /// The sites that match a query.
    pub async fn find_sites(&self, _permit: &FleetPermit, query: &SiteQuery<'_>) -> SiteList {
        self.reports.refresh().await;
        let mut sites = self.site_list().await;
        let total = sites.len() as u64;
        let replication = standing::counts(sites.iter().map(|site| site.replication.state));
        sites.retain(|site| query.includes(site));
        if query.descending || !matches!(query.order, SiteOrder::Name) {
            sites.sort_by(|one, other| query.compare(one, other));
        }
        SiteList { total, replication, sites }
    }
}
