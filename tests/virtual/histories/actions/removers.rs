//! The rules that keep images, and the runs of removers that are checked against them.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tests::image::digest_of;
use tests::replay;
use virtual_fleet::{advance, elapsed};

use super::undo::artifact;
use super::{PlantedFault, faults, rules};
use crate::images::{INDEX, Image, LAYER_SIZE};
use crate::names::{Origin, Project, Site, Tag};
use crate::oracles::kept::Kept;
use crate::reply::{Effect, Reply};
use crate::world::World;
use crate::{oracles, upstream};

/// The name of each site's set of images in use.
pub(crate) const SET: &str = "tills";

/// The name by which the machines of a set reach their site.
pub(crate) const HOST: &str = "registry.test";

/// The age from which untagged images are deleted. A pull just before the run lies within it.
const UNTAGGED_AGE: Duration = Duration::from_secs(10);

/// The time in which a site notes a pull.
const PULL_DELAY: Duration = Duration::from_secs(4);

/// The time in which a site makes room on a full disk.
const EVICTION_DELAY: Duration = Duration::from_secs(20);

/// A mechanism that removes content without being told which.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Remover {
    Retention,
    Untagged,
    Pruning,
    /// A full disk evicts copies and cached images.
    Eviction,
    Quota,
}

/// Reports a tag as in use on amd64, and the upstream's public tag with it.
pub(super) fn report_in_use(world: &mut World, at: Site, project: Project, tag: Tag) -> Reply {
    let images = [(project.repository().to_owned(), tag), (Origin::Public.cached(), upstream::TAG)];
    let images = images.map(|(repository, tag)| json!({ "image": format!("{HOST}/{repository}:{}", tag.name()) }));
    world.model.sets.insert(at);
    let set = json!({ "images": images, "platforms": ["linux/amd64"], "hosts": [HOST] });
    world.send(at, "PUT", &format!("mesh/node/image-sets/{SET}"), &set)
}

pub(super) fn keep_untagged(world: &World, at: Site, project: Project) -> Reply {
    let rule = json!({ "name": "untagged", "untagged": true, "newest": 3 });
    world.send(at, "POST", &format!("projects/{}/retention-rules", project.name()), &rule)
}

/// Gives the project the rule of the action `retention`, unless it has it. A dry run without a rule says nothing.
pub(super) fn add_retention_rule(world: &World, project: Project) {
    let rule = json!({ "name": "last", "newest": 2 });
    world.send(Site::Hq, "POST", &format!("projects/{}/retention-rules", project.name()), &rule);
}

/// Runs a remover once the sites agree, just after a pull by digest. All that any rule keeps must stay.
pub(super) fn clean_up(world: &mut World, at: Site, project: Project, remover: Remover, pulled: u8) -> Reply {
    if !world.model.surely_carries(at, project) || world.model.past.has_future_records {
        return Reply::skipped("the site may lack records");
    }
    add_retention_rule(world, project);
    oracles::converge(world);
    advance(UNTAGGED_AGE);
    let digest = Image::new(project.repository(), pulled).digest;
    let is_listed = world.get(at, &artifact(project, &digest)).is_done();
    let was_pulled = is_listed && replay::pull(&world.admin(at), project.repository(), &digest, "amd64").is_ok();
    advance(PULL_DELAY);
    let mut kept = Kept::read(world, project);
    kept.images.extend(was_pulled.then(|| (digest, "it was pulled by its digest seconds ago".to_owned())));

    let reply = match remover {
        Remover::Retention => rules::run_retention(world, at, project, 2),
        Remover::Untagged => delete_untagged(world, at, project),
        Remover::Pruning => rules::prune(world, at),
        Remover::Eviction => evict(world, at),
        Remover::Quota => cross_quota(world, project),
    };
    if world.model.planted == Some(PlantedFault::GreedyRemover)
        && let Some((digest, _)) = kept.images.first()
    {
        world.send(at, "DELETE", &artifact(project, digest), &Value::Null);
    }
    kept.check(world, at);
    reply
}

fn delete_untagged(world: &mut World, at: Site, project: Project) -> Reply {
    let parameters = json!({ "project": project.name(), "older_than": format!("{}s", UNTAGGED_AGE.as_secs()) });
    let reply = world.run_job(at, "delete-untagged", &parameters);
    for image in 1..=INDEX {
        let is_there = world.get(at, &artifact(project, &Image::new(project.repository(), image).digest)).is_done();
        if !is_there || reply.effect == Effect::Unknown {
            world.model.note_delete(project, image, reply.effect);
        }
    }
    reply
}

fn evict(world: &mut World, at: Site) -> Reply {
    faults::fill_disk(world, at, 200);
    advance(EVICTION_DELAY);
    faults::mend(world, at);
    Reply::done()
}

/// Pushes upload more layers than the quota has room for. Each layer that was acknowledged must stay.
fn cross_quota(world: &World, project: Project) -> Reply {
    let id = rules::id_of(world, Site::Hq, project);
    let quota = world.get(Site::Hq, &format!("quotas?reference=project&reference_id={id}")).json()[0].clone();
    let set_limit = |bytes: i64| {
        world.send(Site::Hq, "PUT", &format!("quotas/{}", quota["id"]), &json!({ "hard": { "storage": bytes } }))
    };
    let limit = quota["used"]["storage"].as_i64().unwrap_or_default() + LAYER_SIZE as i64 * 3 / 2;
    let reply = set_limit(limit);
    let admin = world.admin(Site::Hq);
    let blobs = format!("/v2/{}/blobs", project.repository());
    let upload = |number: i64| {
        let mut layer = format!("{number} at {:?}", elapsed()).into_bytes();
        layer.resize(LAYER_SIZE, 0);
        let digest = digest_of(&layer);
        let headers = [("Content-Type", "application/octet-stream")];
        let response = admin.try_send("POST", &format!("{blobs}/uploads/?digest={digest}"), &headers, &layer);
        Reply::of_response(response).is_done().then_some(digest)
    };
    // A site lets layers without a manifest exceed the limit by 256 KiB.
    let uploaded = Vec::from_iter((0..12).filter_map(upload));
    for digest in uploaded {
        let found = Reply::of_response(admin.try_send("HEAD", &format!("{blobs}/{digest}"), &[], &[]));
        if !found.is_done() {
            oracles::report([format!("kept: the quota has evicted the layer {digest} of a running push: {found}")]);
        }
    }
    set_limit(-1);
    reply
}
