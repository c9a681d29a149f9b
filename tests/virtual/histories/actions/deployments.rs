//! The actions of pipelines and clusters on the one tag of a project's deployments.

use serde_json::json;
use tests::replay;

use super::content::upload;
use crate::images::Image;
use crate::names::{Project, Site, Tag};
use crate::reply::{Effect, Reply};
use crate::world::World;

pub(crate) const TAG: Tag = Tag::Prod;

pub(super) fn deploy(world: &mut World, at: Site, project: Project, images: &[u8]) -> Reply {
    let deployment = Image::deployment(project.repository(), images);
    let reply = upload(&world.admin(at), project.deployments(), TAG.name(), &deployment);
    if reply.effect != Effect::Refused {
        world.model.deployments.insert((project, deployment.digest), images.to_vec());
    }
    reply
}

/// Reads the deployment, as Flux does. The machines may pull its images much later.
pub(super) fn follow(world: &World, at: Site, project: Project) -> Reply {
    let pulled = replay::pull(&world.admin(at), project.deployments(), TAG.name(), "amd64");
    pulled.map_or_else(|request| Reply::skipped(&request), |_| Reply::done())
}

pub(super) fn roll_back(world: &World, at: Site, project: Project) -> Reply {
    let route = format!("mesh/projects/{}/repositories/deploy/tags/{}/rollback", project.name(), TAG.name());
    world.send(at, "POST", &route, &json!({}))
}
