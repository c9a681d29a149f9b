//! A site that serves a deployment can serve its images while it is cut off, unless it has no other version that is whole.

use std::collections::BTreeSet;
use std::time::Duration;

use tests::oracles::views::responses::text;
use tests::oracles::{items, read, stored};

use super::retry;
use crate::actions::deployments::TAG;
use crate::clients::pull_in_all_ways;
use crate::images::{self, Image};
use crate::names::{Project, Site};
use crate::world::World;

/// The time in which a change that arrives between two pulls of the oracle takes effect.
const SECOND_TRY: Duration = Duration::from_secs(3);

/// The time in which a site reports a change to the authorities, also a metered one.
const REPORT_DELAY: Duration = Duration::from_secs(10);

pub(super) fn check_served(world: &World, site: Site) -> Result<(), String> {
    projects(world).into_iter().try_for_each(|project| retry(SECOND_TRY, || check_project(world, site, project)))
}

/// Each site that the first authority's `rollout` counts for a deployment has its images.
pub(super) fn check_rollouts(world: &World) -> Result<(), String> {
    for project in projects(world) {
        virtual_fleet::advance(REPORT_DELAY);
        let route = format!("mesh/projects/{}/rollout?image={}:{}", project.name(), project.deployments(), TAG.name());
        // Retention may have deleted the tag.
        let Ok(rollout) = read(&world.admin(Site::Hq), &route) else { continue };
        for site in world.sites().into_iter().filter(|site| stored::is_counted(&rollout, site.name())) {
            let pulled = world.with_lines_cut(|| pull_images(world, site, project, text(&rollout["digest"])));
            pulled.map_err(|request| format!("a rollout counts {}, but {request}", site.name()))?;
        }
    }
    Ok(())
}

fn projects(world: &World) -> BTreeSet<Project> {
    world.model.deployments.keys().map(|(project, _)| *project).collect()
}

fn check_project(world: &World, site: Site, project: Project) -> Result<(), String> {
    let Ok(served) = world.probe_pull(site, project.deployments(), TAG.name()) else { return Ok(()) };
    let Err(request) = pull_images(world, site, project, &served) else { return Ok(()) };
    let route = format!("mesh/projects/{}/repositories/deploy/tags/{}/history", project.name(), TAG.name());
    let history = read(&world.admin(site), &route)?;
    // No tag goes back past its own delete.
    let versions = items(&history).iter().filter(|it| it["void"] != true).map_while(|it| it["digest"].as_str());
    for other in BTreeSet::from_iter(versions).into_iter().filter(|other| *other != served) {
        if world.probe_pull(site, project.deployments(), other).is_ok()
            && pull_images(world, site, project, other).is_ok()
        {
            return Err(format!("it serves the deployment {served} although {other} is whole, and {request}"));
        }
    }
    Ok(())
}

/// Pulls each platform of each image of a deployment.
fn pull_images(world: &World, site: Site, project: Project, deployment: &str) -> Result<(), String> {
    let repository = project.repository();
    for number in &world.model.deployments[&(project, deployment.to_owned())] {
        for architecture in images::architectures(*number) {
            pull_in_all_ways(&world.probe(site), repository, &Image::new(repository, *number).digest, architecture)?;
        }
    }
    Ok(())
}
