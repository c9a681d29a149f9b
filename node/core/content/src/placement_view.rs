//! A snapshot of the rules and the roster. State: the list of sites, and the time since which each unseen site has been missing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::cost::Mutex;
use model::settings::REPLICATION_GRACE;
use model::{PlacementRules, ProjectEntry};
use protocol::identity::NodeKey;
use protocol::placement::{PlacedSite, PlacementRule, ProjectPlacement};
use protocol::record::RecordId;
use protocol::roster::Roster as _;
use site::roster::SiteRoster;

use crate::Content;

/// The name of a node that is in no mesh.
const LONE_SITE: &str = "local";

/// The sites not seen since this node started, each with the time at which it was first found missing.
#[derive(Debug, Default)]
pub(crate) struct UnseenSites(Mutex<BTreeMap<NodeKey, Duration>>);

/// The last list of sites, which is updated from roster to roster.
#[derive(Debug, Default)]
pub(crate) struct SiteList(Mutex<(Weak<SiteRoster>, Arc<Vec<PlacedSite>>)>);

impl SiteList {
    fn of(&self, roster: &Arc<SiteRoster>) -> Arc<Vec<PlacedSite>> {
        let (known, list) = &mut *self.0.lock();
        let changed = std::mem::replace(known, Arc::downgrade(roster)).upgrade().map(|known| known.differences(roster));
        if changed.as_ref().is_none_or(|changed| !changed.is_empty()) {
            let kept = list.iter().filter(|site| changed.as_ref().is_some_and(|changed| !changed.contains(&site.key)));
            let new = roster.keys().iter().filter(|key| changed.as_ref().is_none_or(|changed| changed.contains(key)));
            // Most sites have the labels of many others.
            let mut shared = BTreeMap::new();
            let new = new.filter_map(|key| roster.grant_of(key)).map(|it| PlacedSite {
                key: it.node,
                name: it.site.clone(),
                labels: Arc::clone(shared.entry(&it.labels).or_insert_with(|| Arc::new(it.labels.clone()))),
                absent: false,
                ranks_last: roster.place(&it.node).is_some_and(|place| place.is_metered),
            });
            let mut sites = Vec::from_iter(kept.cloned().chain(new));
            sites.sort_by(|one, other| (&one.name, &one.key).cmp(&(&other.name, &other.key)));
            *list = Arc::new(sites);
        }
        Arc::clone(list)
    }
}

/// The replication policies and the sites, as this node knows them at one moment.
#[derive(Clone, Debug)]
pub struct PlacementView {
    rules: PlacementRules,
    sites: Arc<Vec<PlacedSite>>,
    me: NodeKey,
    /// `None` on a node that is in no mesh.
    roster: Option<Arc<SiteRoster>>,
}

impl PlacementView {
    /// Whether there is no policy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The key of this node.
    #[must_use]
    pub const fn me(&self) -> &NodeKey {
        &self.me
    }

    /// The rules.
    #[must_use]
    pub const fn rules(&self) -> &PlacementRules {
        &self.rules
    }

    /// The sites of the mesh, by name. This one is missing if its grant has ended.
    #[must_use]
    pub fn sites(&self) -> &[PlacedSite] {
        &self.sites
    }

    /// Looks up a site by key.
    #[must_use]
    pub fn site(&self, key: &NodeKey) -> Option<&PlacedSite> {
        self.sites.iter().find(|site| site.key == *key)
    }

    /// The sites whose grant allows holding a project.
    pub fn sites_for<'a>(&'a self, project: &'a ProjectEntry) -> impl Iterator<Item = &'a PlacedSite> {
        let may_hold = |site: &&PlacedSite| {
            self.roster.as_ref().is_none_or(|roster| {
                roster.may_hold(&site.key, &project.scope) && !roster.is_withdrawn(&site.key, &project.scope)
            })
        };
        self.sites.iter().filter(may_hold)
    }

    /// The enabled rules that cover a repository and select a site.
    pub fn rules_at(&self, site: &NodeKey, project: &ProjectEntry, path: &str) -> Vec<&PlacementRule> {
        let Some(site) = self.site(site) else { return Vec::new() };
        let mut rules = self.rules.of_project(project);
        rules.retain(|rule| rule.is_active() && rule.covers_repository(path) && rule.selects_site(site));
        rules
    }

    /// The platforms to which these rules limit the repository at the site; none means all.
    #[must_use]
    pub fn platforms_at(&self, site: &NodeKey, project: &ProjectEntry, path: &str) -> BTreeSet<String> {
        platforms_of(self.rules_at(site, project, path).iter().map(|rule| &rule.policy().platforms))
    }

    /// The placement of a project. It costs a pass over all sites for each rule, so reuse it for all repositories.
    #[must_use]
    pub fn for_project<'a>(&'a self, project: &'a ProjectEntry) -> ProjectPlacement<'a> {
        ProjectPlacement::new(project.name.as_str(), self.rules.of_project(project), self.sites_for(project))
    }
}

/// Returns the union of the platforms of several rules; empty means all.
pub fn platforms_of<'a>(each: impl IntoIterator<Item = &'a BTreeSet<String>>) -> BTreeSet<String> {
    let each: Vec<_> = each.into_iter().collect();
    if each.iter().any(|platforms| platforms.is_empty()) {
        return BTreeSet::new();
    }
    each.into_iter().flatten().cloned().collect()
}

impl Content {
    /// This site as selectors see it, also after its grant has expired.
    #[must_use]
    pub fn own_site(&self) -> PlacedSite {
        let (meta, trust) = (self.store.meta(), self.site.records().trust());
        let grant = trust.grant(&trust.lasting(&meta.author()).unwrap_or_else(|| meta.membership().grant));
        let (name, labels) =
            grant.map_or_else(|| (LONE_SITE.to_owned(), BTreeMap::new()), |it| (it.site.clone(), it.labels.clone()));
        PlacedSite { key: meta.author(), name, labels: labels.into(), absent: false, ranks_last: false }
    }

    /// The saved policies and the sites.
    pub async fn placement_view(&self) -> PlacementView {
        self.placement_view_of(self.model.placement_rules()).await
    }

    /// Builds a view with the given rules, for a dry run.
    pub async fn placement_view_of(&self, rules: PlacementRules) -> PlacementView {
        let roster = self.site.records().present();
        let me = roster.me();
        if self.store.meta().membership().grant == RecordId::NONE {
            let site = PlacedSite {
                key: me,
                name: LONE_SITE.to_owned(),
                labels: Arc::default(),
                absent: false,
                ranks_last: false,
            };
            return PlacementView { rules, sites: vec![site].into(), me, roster: None };
        }
        let counts_copies = rules.all().any(|(_, rule)| rule.policy().min_copies > 0);
        let absent = if counts_copies { self.absent_sites(&me).await } else { BTreeSet::new() };
        let mut sites = self.site_list.of(&roster);
        if !absent.is_empty() {
            Arc::make_mut(&mut sites).iter_mut().for_each(|site| site.absent = absent.contains(&site.key));
        }
        PlacementView { rules, sites, me, roster: Some(roster) }
    }

    /// The sites that have been away for longer than the setting `replication_grace_seconds`.
    async fn absent_sites(&self, me: &NodeKey) -> BTreeSet<NodeKey> {
        let Some(member) = self.site.member() else { return BTreeSet::new() };
        let Some(picture) = member.picture().await else { return BTreeSet::new() };
        let seconds = self.model.read(|snapshot| snapshot.configured_number("replication_grace_seconds"));
        let grace = Duration::from_secs(seconds.unwrap_or(REPLICATION_GRACE).unsigned_abs());
        let (now, roster) = (self.clock.monotonic(), self.site.records().present());
        let mut unseen = self.unseen_sites.0.lock();
        let (before, mut absent) = (std::mem::take(&mut *unseen), BTreeSet::new());
        for site in picture.sites.iter().filter(|site| site.key != *me && !site.liveness.is_online()) {
            let away = match site.seen.and_then(|seen| seen.latest()) {
                Some((ago, _)) => ago,
                None => {
                    let since = before.get(&site.key).copied().unwrap_or(now);
                    unseen.insert(site.key, since);
                    now.saturating_sub(since)
                }
            };
            absent.extend((away >= grace || roster.is_expired(&site.key)).then_some(site.key));
        }
        absent
    }
}
