//! The state of the mesh for administrators: its problems, its links, and what a site lacks.
//!
//! Problems are found by pure functions over facts that are gathered first: `here` for this node, `sites` for the
//! mesh, `copies` for images, and `work` for jobs, upstreams and open decisions. Rules that the command line applies too are in
//! [`api_types::overview::rules`].

pub(crate) mod acknowledgements;
mod copies;
mod expiry;
mod here;
mod history;
mod in_use;
mod leaves;
mod missing;
mod newest;
mod problem;
mod recovered;
pub(crate) mod report;
mod residency;
mod sites;
#[cfg(test)]
mod tests;
mod unserved;
mod watch;
mod work;

use std::collections::BTreeMap;

use api_types::fleet::ListedSite;
use api_types::node::NodeStatus as Status;
use api_types::overview::acknowledgements::ClosedSite;
use api_types::overview::{MeshLinks, MeshProblem, MeshProblems, SiteProjects};
use api_types::sites::MeshOverview;
use auth::policy::FleetPermit;
use model::ModelSnapshot;
use protocol::identity::NodeKey;
use protocol::roster::Roster as _;
use site::{MeshError, taken_out};
use storage::error::InternalError;

pub use self::acknowledgements::AcknowledgeError;
use self::acknowledgements::Acknowledgements;
use crate::Admin;

/// All problems, unsorted, with the state of the mesh in which they were found.
#[derive(Debug, Default)]
pub(crate) struct FoundProblems {
    pub(crate) problems: Vec<MeshProblem>,
    pub(crate) closed_sites: Vec<ClosedSite>,
    expiries: Vec<api_types::overview::Expiry>,
    mesh: MeshOverview,
    has_counted_copies: bool,
}

impl Admin {
    /// Lists the problems, the most serious first. Queries no other site.
    #[base::boxed]
    pub async fn problems(&self, _permit: &FleetPermit) -> Result<MeshProblems, InternalError> {
        let FoundProblems { problems, closed_sites, expiries, .. } = self.find_problems().await?;
        Ok(MeshProblems { closed_sites, expiries, ..problem::ranked(problems) })
    }

    /// Gives each of the sites its condition. Queries no other site.
    #[base::boxed]
    pub async fn add_conditions(&self, _permit: &FleetPermit, sites: &mut [ListedSite]) -> Result<(), InternalError> {
        let FoundProblems { problems, closed_sites, .. } = self.find_problems().await?;
        let mut by_site = BTreeMap::<&str, Vec<&MeshProblem>>::new();
        for problem in &problems {
            if let Some(site) = &problem.site {
                by_site.entry(site).or_default().push(problem);
            }
        }
        let closed = BTreeMap::from_iter(closed_sites.iter().map(|it| (it.site.as_str(), &it.acknowledged)));
        for site in sites {
            let name = site.overview.site.as_str();
            let problems = by_site.get(name).map_or(&[][..], Vec::as_slice);
            site.condition = Some(site_state::standing::condition(site, problems, closed.get(name).copied()));
        }
        Ok(())
    }

    pub(crate) async fn find_problems(&self) -> Result<FoundProblems, InternalError> {
        let (mesh, now) = (self.site.shown().await, self.clock.now());
        // A follower knows only of its own machine, the database and the bucket.
        if self.store.meta().is_follower() {
            let status = Status { gc: None, scrub: None, ..self.quick_status().await? };
            let problems = self.identify_problems(here::problems(&status, &mesh, now), &[]);
            return Ok(FoundProblems { problems, mesh, ..FoundProblems::default() });
        }
        let status = Status {
            out_of_mesh: self.site.kept_out().or_else(|| taken_out(&mesh)),
            contested_ids: self.model.read(ModelSnapshot::contested).iter().map(ToString::to_string).collect(),
            made_twice: self.duplicates.waiting(),
            catching_up: self.site.is_catching_up(),
            outage: self.registry.outage_status(),
            deleted_unseen: self.lifecycle.deleted_unseen()?,
            ..self.local_status().await?
        };
        let (machines, keys) = match self.site.pending() {
            Ok(pending) => (pending.machines, pending.keys),
            Err(MeshError::Meta(error)) => return Err(error.into()),
            Err(_) => Default::default(),
        };
        let links = self.site.own_links(&mesh).await;
        let closed = self.model.read(Acknowledgements::read).closed_sites(&mesh, now);
        let states = self.placement.states();
        let nodes = states.nodes();
        let reports: BTreeMap<_, _> =
            nodes.iter().filter_map(|(node, it)| Some((node.to_string(), it.present()?.health.clone()))).collect();
        let mut found = here::problems(&status, &mesh, now);
        found.extend(sites::problems(&sites::SiteFacts {
            mesh: &mesh,
            status: &status,
            links: &links,
            closed: &closed,
            reports: &reports,
            now,
        }));
        let mut local = self.service_problems(&mesh.site, &status).await?;
        local.extend(work::pending_joins(&machines));
        found.extend(local.into_iter().map(|problem| problem.at(&mesh.site)));
        found.extend(self.site.conflict_summary().await?.as_ref().map(work::conflicts));
        found.extend(status.deleted_unseen.iter().map(|project| work::unseen_pushes(project)));
        if let Some(own) = self.placement.images_in_use().await? {
            found.extend(in_use::problems(&mesh.site, own.figures, &own.sets));
        }
        let received = states.in_use_at(&mesh.sites)?;
        // An offline site has a problem of its own.
        for site in mesh.sites.iter().filter(|site| !site.here && site.is_online()) {
            found.extend(
                received.get(&site.node).into_iter().flat_map(|it| in_use::problems(&site.site, it.figures, &[])),
            );
        }
        if status.out_of_mesh.is_none() {
            found.extend(unserved::problems(&mesh, self.placement.unserved().await));
        }
        let (trust, escrow, intermediate) =
            (self.site.records().trust(), self.site.ca_escrow()?, self.site.certificates().authority());
        let is_member = mesh.sites.iter().any(|site| site.here && site.is_member()) && status.out_of_mesh.is_none();
        let expiries = self.model.read(|snapshot| {
            let facts = expiry::ExpiryFacts {
                mesh: &mesh,
                trust: (is_member && mesh.has_other_sites()).then_some(&trust),
                model: self.model.may_govern().then_some(snapshot),
                // A new site may have its certificate before the record of the escrow.
                intermediate: intermediate.as_deref().filter(|_| is_member && !status.catching_up),
                escrow: escrow.as_ref(),
                enrolment_keys: &keys,
                now,
            };
            facts.list()
        });
        found.extend(expiries.iter().filter_map(|entry| entry.problem(now)));
        let expiries = expiry::most_urgent(expiries, now);
        let counts = self.placement.copy_counts();
        found.extend(counts.iter().flat_map(copies::problems));
        let problems = self.identify_problems(found, &closed);
        Ok(FoundProblems { problems, closed_sites: closed, expiries, mesh, has_counted_copies: counts.is_some() })
    }

    /// The problems of this site's jobs and services, which its status does not show.
    async fn service_problems(&self, site: &str, status: &Status) -> Result<Vec<problem::Problem>, InternalError> {
        let now = self.clock.now();
        let mut local = work::failed_jobs(&self.jobs.list(None).unwrap_or_default(), status, now);
        for (upstream, _) in self.cache.standings() {
            if self.model.read(|snapshot| snapshot.upstreams().get(upstream.id) == Some(&upstream)) {
                let health = self.cache.health(&upstream);
                local.extend(work::upstream(&upstream.name, &health, self.cache.is_bridged(&upstream)));
            }
        }
        for (project, count) in self.cache.unsettled_audiences() {
            local.push(work::unsettled_audiences(project.as_str(), count));
        }
        local.extend(self.model.read(|snapshot| {
            let behind = snapshot.projects().filter(|it| !status.catching_up && snapshot.is_behind(it));
            Vec::from_iter(behind.map(|project| here::behind(site, project.name.as_str())))
        }));
        local.extend(here::lost_pushes(site, self.registry.healing()?));
        // Any other site gets all changes of access back from the authorities.
        let gap = self.store.meta().journal_gap()?.filter(|_| self.model.may_govern());
        local.extend(gap.and_then(|gap| recovered::lost_access_changes(site, gap, now)));
        local.extend(recovered::undone_deletes(site, &self.registry.undone_deletes()?));
        local.extend(residency::problems(site, &self.placement.confined_bytes()));
        local.extend(work::deleted_upstream(&self.cache.kept_after_deletion()));
        local.extend(self.last_backups()?.failed.map(|failure| work::backup(site, failure)));
        local.extend(self.accounts.source_states().iter().filter_map(|it| work::identity_source(site, it)));
        local.extend(self.scanning.database_in_use().and_then(|made| work::scanner_database(site, made, now)));
        local.extend(self.webhooks.backlogs()?.iter().filter_map(|backlog| work::webhook(backlog, now)));
        if let Some(member) = self.site.member()
            && let Some(picture) = member.online().await
        {
            let hubs: Vec<_> = picture.full_hubs.iter().map(|hub| self.site.name_of(hub)).collect();
            local.extend(leaves::problems(site, picture.refused_leaves, &hubs));
        }
        Ok(local)
    }

    /// Gives each problem its ID and its acknowledgement.
    fn identify_problems(&self, found: Vec<problem::Problem>, closed: &[ClosedSite]) -> Vec<MeshProblem> {
        let (acknowledgements, now) = (self.model.read(Acknowledgements::read), self.clock.now());
        let mut problems: Vec<_> = found.into_iter().map(|problem| problem.identified(&self.problem_salt)).collect();
        for problem in &mut problems {
            problem.acknowledged = acknowledgements.covering(problem, closed, now);
        }
        problems
    }

    /// The projects that a site receives.
    pub fn projects_at(&self, _permit: &FleetPermit, node: &NodeKey) -> SiteProjects {
        let roster = self.site.records().present();
        if roster.holds_all(node) {
            return SiteProjects { all: true, projects: Vec::new() };
        }
        let projects = self.model.read(|snapshot| {
            let held = snapshot.projects().filter(|project| roster.may_hold(node, &project.scope));
            held.map(|project| project.name.to_string()).collect()
        });
        SiteProjects { all: false, projects }
    }

    /// The links between all sites.
    pub async fn links(&self, _permit: &FleetPermit) -> MeshLinks {
        self.site.links(&self.scope).await
    }
}
