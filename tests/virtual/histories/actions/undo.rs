//! Deletes that are undone at once, restores from the list of the recycle bin, and the labels that must come back.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tests::oracles::{convergence, items};
use virtual_fleet::advance;

use super::{removers, rules};
use crate::answers::{self, Answers};
use crate::images::Image;
use crate::names::{Project, Site, Tag};
use crate::oracles;
use crate::reply::Reply;
use crate::world::World;

/// The time in which the sites fetch what a policy wants, and report it.
const QUIET: Duration = Duration::from_secs(15);

/// The time between the delete and the restore, in which the other sites carry out the delete.
const REGRET: Duration = Duration::from_secs(3);

/// The reach of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Extent {
    Tag,
    Image,
    Repository,
}

pub(super) fn add_label(world: &World, at: Site, project: Project, image: u8) -> Reply {
    let id = rules::id_of(world, at, project);
    world.send(at, "POST", "labels", &json!({ "name": "tested", "scope": "p", "project_id": id }));
    let label = world.get(at, &format!("labels?scope=p&project_id={id}")).json()[0]["id"].clone();
    let digest = Image::new(project.repository(), image).digest;
    world.send(at, "POST", &format!("{}/labels", artifact(project, &digest)), &json!({ "id": label }))
}

pub(super) fn restore_listed(world: &mut World, at: Site, project: Project, image: u8) -> Reply {
    let reply = restore_with_tags(world, at, project, &Image::new(project.repository(), image).digest);
    for tag in [Tag::Prod, Tag::V1, Tag::V2] {
        world.model.note_tag_change(project, tag, reply.effect);
    }
    reply
}

/// Restores an image, and each tag that the recycle bin lists with it.
fn restore_with_tags(world: &World, at: Site, project: Project, digest: &str) -> Reply {
    let repository = project.repository();
    let bin = world.get(at, &format!("mesh/node/deleted?project={}", project.name())).json();
    let reply = world.send(at, "POST", "mesh/node/undelete", &json!({ "repository": repository, "digest": digest }));
    let listed = items(&bin["images"]).iter().filter(|image| reply.is_done() && image["digest"] == digest);
    for tag in listed.flat_map(|image| items(&image["tags"])) {
        world.send(at, "POST", "mesh/node/undelete", &json!({ "repository": repository, "tag": tag }));
    }
    reply
}

/// Deletes a tag, its image or its repository, and restores that. The site and one other must then answer as before.
pub(super) fn delete_and_restore(world: &mut World, at: Site, project: Project, tag: Tag, extent: Extent) -> Reply {
    if world.model.past.has_future_records {
        return Reply::skipped("the sites do not have the same records");
    }
    removers::add_retention_rule(world, project);
    oracles::converge(world);
    let repository = project.repository();
    let named = convergence::tag_digest(&(at.name(), world.admin(at)), repository, tag.name()).unwrap_or_default();
    let Some(digest) = named.as_str() else { return Reply::skipped("there is no such tag") };
    if !items(&world.get(at, "mesh/node/conflicts").json()).is_empty() {
        return Reply::skipped("a delete settles a conflict, and its restore does not open that again");
    }
    if !items(&world.get(at, &format!("mesh/projects/{}/held-tags", project.name())).json()).is_empty() {
        return Reply::skipped("a delete ends a pending tag, and its restore does not begin that again");
    }
    let sites = [at, if at == Site::Hq { Site::Standby } else { Site::Hq }];
    // A list fetches the manifests that a site lacks, which would change other answers.
    for site in sites {
        world.get(site, &format!("projects/{}/repositories/app/artifacts?with_accessory=true", project.name()));
    }
    advance(QUIET);
    let has_stale_tags = |site| {
        let listed = world.get(site, "mesh/problems").json();
        items(&listed["problems"]).iter().any(|problem| problem["kind"] == "stale_tags")
    };
    if sites.into_iter().any(has_stale_tags) {
        return Reply::skipped("a delete ends the staleness of a tag, and only a failed pull begins that again");
    }
    let requests = answers::requests(project, digest, &[tag]);
    let before = sites.map(|site| Answers::read(world, site, &requests));

    let route = match extent {
        Extent::Tag => format!("{}/tags/{}", artifact(project, digest), tag.name()),
        Extent::Image => artifact(project, digest),
        Extent::Repository => format!("projects/{}/repositories/app", project.name()),
    };
    let deleted = world.send(at, "DELETE", &route, &Value::Null);
    if !deleted.is_done() {
        return deleted;
    }
    advance(REGRET);
    let restore = |target: Value| world.send(at, "POST", "mesh/node/undelete", &target);
    let restored = match extent {
        Extent::Tag => restore(json!({ "repository": repository, "tag": tag.name() })),
        Extent::Image => restore_with_tags(world, at, project, digest),
        Extent::Repository => restore(json!({ "repository": repository })),
    };
    if !restored.is_done() {
        oracles::report([format!("undo: at {}, the restore after DELETE {route} gets {restored}", at.name())]);
    }
    if world.model.planted == Some(super::PlantedFault::MeddledRestore) {
        let description = json!({ "description": format!("restored after {:?}", virtual_fleet::elapsed()) });
        world.send(at, "PUT", &format!("projects/{}/repositories/app", project.name()), &description);
    }
    oracles::undo::check(world, before.into());
    restored
}

pub(super) fn artifact(project: Project, digest: &str) -> String {
    format!("projects/{}/repositories/app/artifacts/{digest}", project.name())
}
