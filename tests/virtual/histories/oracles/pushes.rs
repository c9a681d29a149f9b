//! Acknowledged pushes are served.

use std::time::Duration;

use tests::oracles::{convergence, pushes};

use crate::clients;
use crate::images::{self, Image};
use crate::names::{Project, Site};
use crate::world::World;

/// The site serves what it has acknowledged, by itself, and a tag names its last push.
pub(super) fn check_own(world: &World, site: Site) -> Result<(), String> {
    let model = &world.model;
    for push in model.pushes.iter().filter(|push| model.home_of(push) == Some(site)) {
        check_served(world, site, push.project, push.image)?;
    }
    for ((project, tag), (pusher, image)) in &model.tags {
        if *pusher != site || !model.surely_carries(site, *project) {
            continue;
        }
        let repository = project.repository();
        let found = convergence::tag_digest(&(site.name(), world.admin(site)), repository, tag.name())?;
        if found != Image::new(repository, *image).digest {
            return Err(format!("image {image} was the last push of {repository}:{}, which names {found}", tag.name()));
        }
    }
    Ok(())
}

/// What a site may have left to others is still somewhere: the first site can fetch it.
pub(super) fn check_handed_over(world: &World) -> Result<(), String> {
    let mut pushes = world.model.pushes.iter().filter(|push| world.model.home_of(push).is_none());
    pushes.try_for_each(|push| {
        super::retry(Duration::from_secs(120), || check_served(world, Site::Hq, push.project, push.image))
    })
}

pub(crate) fn check_served(world: &World, site: Site, project: Project, image: u8) -> Result<(), String> {
    let repository = project.repository();
    let digest = Image::new(repository, image).digest;
    let probe = world.probe(site);
    for architecture in images::architectures(image) {
        let pulled = clients::pull_in_all_ways(&probe, repository, &digest, architecture);
        pushes::check_pull(&digest, world.model.admission(project), &pulled)
            .map_err(|violation| format!("image {image} of {repository}: {violation}"))?;
    }
    Ok(())
}
