//! What administrators do with policies, retention, gates and blocks, and the clean-ups that they start.

use serde_json::{Value, json};
use tests::oracles::{convergence, items};

use crate::images::{INDEX, Image};
use crate::names::{Demand, Project, Site, Tag};
use crate::reply::{Effect, Reply};
use crate::world::World;

pub(super) fn set_policy(
    world: &mut World,
    at: Site,
    project: Project,
    to: &str,
    newest: Option<u8>,
    prunes: bool,
) -> Reply {
    if prunes {
        world.model.past.pruned.insert(project);
    }
    let mut policy = json!({ "sites": [to], "newest": newest.unwrap_or(0), "prune": prunes });
    if let Some(existing) = find_policy(world, at, project) {
        return world.send(at, "PUT", &format!("mesh/policies/{}", existing["id"]), &policy);
    }
    policy["name"] = json!(project.name());
    policy["scope"] = json!("p");
    policy["project_id"] = id_of(world, at, project);
    world.send(at, "POST", "mesh/policies", &policy)
}

pub(super) fn delete_policy(world: &World, at: Site, project: Project) -> Reply {
    match find_policy(world, at, project) {
        Some(policy) => world.send(at, "DELETE", &format!("mesh/policies/{}", policy["id"]), &Value::Null),
        None => Reply::skipped("there is no policy"),
    }
}

pub(crate) fn find_policy(world: &World, at: Site, project: Project) -> Option<Value> {
    let policies = world.get(at, &format!("mesh/policies?scope=p&project_id={}", id_of(world, at, project))).json();
    items(&policies).first().cloned()
}

/// Sets whether only the first site contacts the upstream. The others have no login.
pub(super) fn limit_fetching(world: &World, at: Site, is_limited: bool) -> Reply {
    let id = world.get(at, "registries").json()[0]["id"].clone();
    let sites = Vec::from_iter(is_limited.then_some(Site::Hq.name()));
    world.send(at, "PUT", &format!("registries/{id}"), &json!({ "fetched_by": sites }))
}

pub(super) fn run_retention(world: &mut World, at: Site, project: Project, newest: u8) -> Reply {
    let rule = json!({ "name": "last", "newest": newest });
    world.send(at, "POST", &format!("projects/{}/retention-rules", project.name()), &rule);
    let reply = world.run_job(at, "retention", &json!({ "project": project.name() }));

    // The model does not repeat the rules. It takes as deleted what has no tag there after the run.
    let tags = convergence::tags(&(at.name(), world.admin(at)), project.repository()).unwrap_or_default();
    let has_tag = |image| tags.values().any(|digest| *digest == Image::new(project.repository(), image).digest);
    for image in (1..=INDEX).filter(|image| !reply.is_done() || !has_tag(*image)) {
        world.model.note_delete(project, image, reply.effect);
    }
    reply
}

pub(super) fn prune(world: &World, at: Site) -> Reply {
    world.run_job(at, "prune", &json!({ "unused_for": "0s" }))
}

pub(super) fn collect_garbage(world: &World, at: Site, is_now: bool) -> Reply {
    world.send(at, "POST", &format!("mesh/node/gc?now={is_now}"), &Value::Null)
}

pub(super) fn add_gate(world: &mut World, at: Site, project: Project, demand: Demand) -> Reply {
    world.model.past.guarded.insert(project);
    if demand == Demand::Signature {
        return demand_signatures(world, at, project, true);
    }
    let has_pending_tags = demand == Demand::ScanBeforeTag;
    if has_pending_tags {
        for tag in [Tag::Prod, Tag::V1, Tag::V2] {
            world.model.doubt_tag(project, tag);
        }
    }
    let gate = json!({
        "name": "scanned", "scope": "p", "project_id": id_of(world, at, project), "mode": "enforce",
        "severity": "high", "wait": "0", "hold": has_pending_tags,
    });
    world.send(at, "POST", "mesh/gates", &gate)
}

pub(crate) fn remove_gates(world: &World, at: Site, project: Project) -> Reply {
    let gates = world.get(at, &format!("mesh/gates?scope=p&project_id={}", id_of(world, at, project))).json();
    for gate in items(&gates) {
        let reply = world.send(at, "DELETE", &format!("mesh/gates/{}", gate["id"]), &Value::Null);
        if !reply.is_done() {
            return reply;
        }
    }
    demand_signatures(world, at, project, false)
}

fn demand_signatures(world: &World, at: Site, project: Project, is_on: bool) -> Reply {
    let change = json!({ "metadata": { "enable_content_trust_cosign": is_on.to_string() } });
    world.send(at, "PUT", &format!("projects/{}", project.name()), &change)
}

pub(super) fn id_of(world: &World, at: Site, project: Project) -> Value {
    world.get(at, &format!("projects/{}", project.name())).json()["project_id"].clone()
}

pub(super) fn block(world: &mut World, at: Site, project: Project, image: u8) -> Reply {
    let reply = world.send(at, "PUT", &block_route(project, image), &json!({ "reason": "it crashes" }));
    if reply.effect != Effect::Refused {
        world.model.past.guarded.insert(project);
        world.model.past.blocked.insert((project, image));
    }
    reply
}

pub(crate) fn unblock(world: &World, at: Site, project: Project, image: u8) -> Reply {
    world.send(at, "DELETE", &block_route(project, image), &Value::Null)
}

fn block_route(project: Project, image: u8) -> String {
    format!("mesh/denials/{}", Image::new(project.repository(), image).digest)
}
