//! The standing of the sites with the policies that select them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api_types::replication_status::{PolicyAtSite, PolicyStatus, ReplicationStatus};
use auth::policy::{AdminPermit, FleetPermit};
use base::workers::slots::WorkSlot;
use content::PlacementView;
use protocol::identity::NodeKey;
use protocol::pattern::matches;
use protocol::placement::{PlacedSite, PlacementRule};
use protocol::record::ScopeId;
use protocol::roster::Roster as _;
use protocol::{RepositoryName, Timestamp};
use serde_json::json;
use site::roster::SiteRoster;
use site_state::standing::{self, PolicyFacts, PolicyStanding, Shortfall, TagFault};
use site_state::{Known, PolicyKey, PolicyQuery, Reach, Survey};
use storage::audit::{AuditEvent, AuditResource};
use storage::meta::Operation;

use super::shortfall::OutdatedSites;
use crate::Placement;
use crate::release::faults::TagFaults;

/// A policy with the name of its project.
pub(crate) type NamedPolicy = (PolicyKey, Option<String>, PlacementRule);

/// The policies that a status covers, and the sites to poll.
#[derive(Clone, Copy, Debug, Default)]
pub struct StatusQuery<'a> {
    /// Only policies of this name.
    pub policy: Option<&'a str>,
    /// Only the policies of this project.
    pub project: Option<&'a str>,
    /// The sites that are asked.
    pub reach: Reach,
}

/// The relation of a policy to a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    /// It does not select the site, or residency keeps all its images from there.
    Unselected,
    Selected,
    /// It names the site, and a project that the site does not carry.
    LeftOut,
}

/// The facts from which the sites of one policy follow.
pub(crate) struct PolicySites<'a> {
    scope: Option<ScopeId>,
    rule: &'a PlacementRule,
    /// The rules whose allowed regions bind all its repositories.
    confining: Vec<&'a PlacementRule>,
    /// For each project or pattern that it names for named sites, the matching projects. A site must carry one of each.
    named: Vec<Vec<ScopeId>>,
    roster: Arc<SiteRoster>,
}

impl PolicySites<'_> {
    fn may_hold(&self, site: &NodeKey, scope: &ScopeId) -> bool {
        *site == self.roster.me() || self.roster.may_hold(site, scope)
    }

    /// The projects that it names for named sites.
    pub(crate) fn named_projects(self) -> impl Iterator<Item = ScopeId> + use<> {
        self.named.into_iter().flatten()
    }

    /// The named projects of which a site carries none.
    fn lacking(&self, site: &NodeKey) -> impl Iterator<Item = &ScopeId> {
        let carries = move |scope: &ScopeId| self.may_hold(site, scope) && !self.roster.is_withdrawn(site, scope);
        self.named.iter().filter(move |scopes| !scopes.iter().any(carries)).flatten()
    }

    /// Whether the policy selects a site for a project that the site is meant to carry, and does not.
    pub(crate) fn leaves_out(&self, site: &PlacedSite, project: ScopeId) -> bool {
        self.selection(site) == Selection::LeftOut && self.lacking(&site.key).any(|it| *it == project)
    }

    pub(crate) fn selection(&self, site: &PlacedSite) -> Selection {
        let is_allowed = self.confining.iter().all(|it| it.policy().allowed_regions.contains(site.region()));
        if !is_allowed || !self.rule.selects_site(site) {
            Selection::Unselected
        } else if self.lacking(&site.key).next().is_some() {
            Selection::LeftOut
        } else if self.scope.is_none_or(|scope| self.may_hold(&site.key, &scope)) {
            Selection::Selected
        } else {
            Selection::Unselected
        }
    }

    /// Whether a site has any progress on the policy. One that lacks a named project may carry another.
    fn is_surveyed(&self, site: &PlacedSite) -> bool {
        match self.selection(site) {
            Selection::Unselected => false,
            Selection::Selected => true,
            Selection::LeftOut => self.named.iter().flatten().any(|scope| self.may_hold(&site.key, scope)),
        }
    }
}

fn selects_repository((_, project, rule): &NamedPolicy, name: &RepositoryName) -> bool {
    project.as_deref().is_none_or(|it| it == name.project_str())
        && rule.covers_project(name.project_str())
        && rule.covers_repository(name.path())
}

fn selects_tag(policy: &NamedPolicy, fault: &TagFault) -> bool {
    selects_repository(policy, &fault.name) && policy.2.counts(fault.tag.as_str())
}

/// The manner in which the sites of some policies are surveyed.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) reach: Reach,
    /// If set, the sites start the policies for the images that were pushed up to this time.
    pub(super) start: Option<Timestamp>,
    /// Held until all sites have responded.
    pub(super) turn: Option<WorkSlot>,
}

impl Placement {
    /// The policies with this name and project, each with the name of its project.
    pub(crate) fn policies_named(&self, name: Option<&str>, project: Option<&str>) -> Vec<NamedPolicy> {
        self.model.read(|snapshot| {
            let all =
                snapshot.placement_rules().all().filter(|(_, rule)| name.is_none_or(|it| it == rule.policy().name));
            let found = all.filter_map(|(scope, rule)| {
                let of = scope.and_then(|scope| snapshot.project_of(&scope)).map(|project| project.name.to_string());
                let is_meant = scope.is_some() == of.is_some() && (project.is_none() || project == of.as_deref());
                is_meant.then(|| ((scope, rule.policy().id), of, rule.clone()))
            });
            found.collect()
        })
    }

    /// Returns the progress of the sites; `None` if the query names a policy that does not exist. `turn` is held until
    /// all have responded.
    pub async fn replication_status(
        &self,
        _permit: &FleetPermit,
        query: StatusQuery<'_>,
        turn: WorkSlot,
    ) -> Option<ReplicationStatus> {
        let policies = self.policies_named(query.policy, query.project);
        if query.policy.is_some() && policies.is_empty() {
            return None;
        }
        Some(self.status_of(policies, Round { reach: query.reach, start: None, turn: Some(turn) }).await)
    }

    /// Starts a policy now: at all its responding sites if this site is an authority, else only here. `None`: no such
    /// policy.
    pub async fn run_policy(
        &self,
        permit: &AdminPermit,
        (name, project): (&str, Option<&str>),
        request: &Arc<str>,
        turn: WorkSlot,
    ) -> Option<ReplicationStatus> {
        let mut policies = self.policies_named(Some(name), project);
        policies.retain(|(_, of, _)| of.as_deref() == project);
        policies.first()?;
        let event = AuditEvent::done(Operation::Update, AuditResource::Configuration, "job/replicate".to_owned());
        let details = json!({ "action": "run", "parameters": { "policy": name, "project": project } });
        self.audit.record(permit.actor(), request, AuditEvent { after: Some(details), ..event });
        Some(
            self.status_of(policies, Round { reach: Reach::All, start: Some(self.clock.now()), turn: Some(turn) })
                .await,
        )
    }

    #[base::boxed]
    async fn status_of(&self, mut policies: Vec<NamedPolicy>, round: Round) -> ReplicationStatus {
        policies.sort_by(|one, other| (&one.1, &one.2.policy().name).cmp(&(&other.1, &other.2.policy().name)));
        let view = self.content.placement_view().await;
        let survey = self.states().survey(&view).await;
        let is_selected = |name: &RepositoryName| policies.iter().any(|policy| selects_repository(policy, name));
        let faults = self.tag_faults(&survey, &is_selected, round.reach).await;
        let standings = self.policy_standings(&survey, &policies, faults.as_ref().ok(), round).await;
        let status = |((_, project, rule), sites): (NamedPolicy, Vec<(&PlacedSite, PolicyStanding)>)| {
            let policy = rule.policy();
            let row = |(site, standing): (&PlacedSite, PolicyStanding)| PolicyAtSite {
                site: site.name.clone(),
                region: site.region().to_owned(),
                ..standing.row
            };
            PolicyStatus {
                id: policy.id,
                name: policy.name.clone(),
                project,
                monthly_bytes: Some(policy.monthly_bytes).filter(|bytes| *bytes > 0),
                summary: standing::counts(sites.iter().map(|(_, it)| it.share.state)),
                sites: sites.into_iter().map(row).collect(),
            }
        };
        ReplicationStatus { policies: policies.into_iter().zip(standings).map(status).collect() }
    }

    /// For each policy, its sites with their standings. `faults` is `None` if the tags can't be read.
    pub(super) async fn policy_standings<'v>(
        &self,
        survey: &Survey<'v>,
        policies: &[NamedPolicy],
        faults: Option<&TagFaults>,
        round: Round,
    ) -> Vec<Vec<(&'v PlacedSite, PolicyStanding)>> {
        let view = survey.view();
        let audiences = Vec::from_iter(policies.iter().map(|(key, _, rule)| self.policy_sites(view, key.0, rule)));
        let mut queries = Vec::new();
        for site in view.sites() {
            let own = policies.iter().zip(&audiences).filter(|(_, it)| it.is_surveyed(site));
            queries.push(PolicyQuery { site: site.key, policies: own.map(|((key, _, it), _)| (*key, it)).collect() });
        }
        let progress = survey.policies(&queries, round.reach, round.start, round.turn).await;

        // The list of sites shows no figures without a report, and counts an image of several policies once.
        let is_for_list = round.reach == Reach::Here;
        let mut outdated = OutdatedSites::new();
        for ((site, _), known) in &progress {
            let is_outdated = match known {
                Known::Live(_) => false,
                Known::Reported { value, .. } => !value.is_current(),
                Known::Unknown(_) => !is_for_list,
            };
            if is_outdated || is_for_list && policies.len() > 1 && known.last().is_some_and(|it| it.is_behind()) {
                outdated.insert(*site, survey.overviews().get(site).and_then(|it| it.absence.as_ref()?.since));
            }
        }
        let shortfalls = self.shortfalls_in_time(view, &outdated, &progress).await;
        let nothing_wanted = Shortfall::default();
        let now = self.clock.now();
        let mut all = Vec::new();
        for (policy, audience) in policies.iter().zip(&audiences) {
            let (key, _, rule) = policy;
            let mut sites = Vec::new();
            for site in view.sites() {
                let selection = audience.selection(site);
                if selection == Selection::Unselected {
                    continue;
                }
                let own = faults.and_then(|all| all.get(&site.key)).into_iter().flatten();
                let shortfalls = shortfalls.as_ref().filter(|_| outdated.contains_key(&site.key));
                let facts = PolicyFacts {
                    known: progress.get(&(site.key, *key)),
                    is_left_out: selection == Selection::LeftOut,
                    is_disabled: rule.policy().disabled,
                    depends_on_pulls: rule.depends_on_pulls(),
                    shortfall: shortfalls.map(|all| all.get(&(site.key, *key)).unwrap_or(&nothing_wanted)),
                    faults: &Vec::from_iter(own.filter(|fault| selects_tag(policy, fault))),
                    are_tags_known: faults.is_some(),
                    now,
                };
                sites.push((site, standing::with_policy(&facts)));
            }
            all.push(sites);
        }
        all
    }

    /// The sites of a policy that is stored in `scope`. A rule for all projects, or for all sites, means at each site only
    /// what that may hold.
    pub(crate) fn policy_sites<'a>(
        &self,
        view: &'a PlacementView,
        scope: Option<ScopeId>,
        rule: &'a PlacementRule,
    ) -> PolicySites<'a> {
        let policy = rule.policy();
        let project = scope.and_then(|scope| self.model.read(|snapshot| snapshot.project_of(&scope).cloned()));
        let covers = |wider: &BTreeSet<String>, own: &BTreeSet<String>| {
            wider.is_empty() || !own.is_empty() && own.is_subset(wider)
        };
        let binds = |other: &&PlacementRule| {
            let covers_projects = match &project {
                Some(project) => other.covers_project(project.name.as_str()),
                None => covers(&other.policy().projects, &policy.projects),
            };
            !other.policy().allowed_regions.is_empty()
                && covers_projects
                && covers(&other.policy().repositories, &policy.repositories)
        };
        let others =
            project.as_ref().map_or_else(|| view.rules().in_scope(None).collect(), |it| view.rules().of_project(it));
        let mut named: Vec<Vec<ScopeId>> = match scope {
            _ if policy.sites.is_empty() || policy.min_copies > 0 || !rule.is_active() => Vec::new(),
            Some(scope) => vec![vec![scope]],
            None => self.model.read(|snapshot| {
                let matching = |pattern: &String| {
                    snapshot.projects().filter(|it| matches(pattern, it.name.as_str())).map(|it| it.scope).collect()
                };
                policy.projects.iter().map(matching).collect()
            }),
        };
        named.retain(|scopes| !scopes.is_empty());
        let confining = others.into_iter().filter(binds).collect();
        PolicySites { scope, rule, confining, named, roster: self.site.records().present() }
    }

    /// For each site, the names of the policies that select it for a project that it does not carry.
    pub(crate) fn left_out_sites(&self, view: &PlacementView) -> BTreeMap<NodeKey, Vec<String>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for (key, _, rule) in &self.policies_named(None, None) {
            let audience = self.policy_sites(view, key.0, rule);
            let sites = if audience.named.is_empty() { &[][..] } else { view.sites() };
            for site in sites.iter().filter(|site| audience.selection(site) == Selection::LeftOut) {
                all.entry(site.key).or_default().push(rule.policy().name.clone());
            }
        }
        all
    }
}
