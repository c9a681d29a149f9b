//! The contacts and reports as one request sees them. Each subject adds its query in its own module.

use std::collections::BTreeMap;

use api_types::sites::SiteOverview;
use content::PlacementView;
use protocol::identity::NodeKey;
use tokio::sync::OnceCell;

use crate::known::{Contact, Stored};
use crate::progress::LastReports;
use crate::reports::ReceivedReports;
use crate::{Known, Reach, ReportStore, SiteStates};

/// The source of the sites' states for one request.
#[derive(Debug)]
pub struct Survey<'a> {
    pub(crate) states: SiteStates,
    pub(crate) view: &'a PlacementView,
    overviews: BTreeMap<NodeKey, SiteOverview>,
    pub(crate) received: ReceivedReports,
    /// Read at the first query that needs them.
    pub(crate) progress: OnceCell<LastReports>,
}

impl SiteStates {
    /// Begins a survey of the sites of a view.
    pub async fn survey<'a>(&self, view: &'a PlacementView) -> Survey<'a> {
        let sites = self.site.site_states().await.sites.into_iter();
        let overviews = sites.filter_map(|it| Some((it.node.parse().ok()?, it))).collect();
        Survey { states: self.clone(), view, overviews, received: self.received_reports(), progress: OnceCell::new() }
    }
}

impl ReportStore {
    /// Those of the other sites that are not known to be offline: first the connected ones, then those recently seen.
    pub async fn reachable(&self, mut sites: Vec<NodeKey>) -> Vec<NodeKey> {
        let me = self.store.meta().author();
        sites.retain(|site| *site != me);
        let shown = if sites.is_empty() { Vec::new() } else { self.site.site_states().await.sites };
        let reachable = shown.into_iter().filter(|site| !site.here && site.may_answer());
        let ranks = BTreeMap::from_iter(reachable.map(|site| (site.node, (site.path.is_none(), !site.fresh))));
        sites.retain(|site| ranks.contains_key(&site.to_string()));
        sites.sort_by_cached_key(|site| ranks.get(&site.to_string()).copied());
        sites
    }
}

impl<'a> Survey<'a> {
    /// The policies and sites that it is about.
    pub const fn view(&self) -> &'a PlacementView {
        self.view
    }

    /// The presence of each site, by node. A node that is in no mesh has none of itself.
    pub const fn overviews(&self) -> &BTreeMap<NodeKey, SiteOverview> {
        &self.overviews
    }

    pub(crate) fn contact(&self, site: &NodeKey) -> Contact {
        self.overviews.get(site).map_or_else(Contact::default, |it| Contact {
            may_answer: it.may_answer(),
            is_reporting: it.is_online() && self.received.get(site).is_some_and(|report| report.is_reporting()),
            is_metered: it.metered,
        })
    }

    /// The knowledge of a site without a request, and whether it is asked. This site always is, at no cost.
    pub(crate) fn recall<T>(&self, site: &NodeKey, reach: Reach, stored: Option<Stored<T>>) -> (Known<T>, bool) {
        let (known, is_asked) = self.contact(site).recall(reach, stored);
        (known, is_asked || site == self.view.me())
    }
}
