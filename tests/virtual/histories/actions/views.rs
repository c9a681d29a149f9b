//! The situations in which the views are read.
//!
//! Each begins in a fleet that agrees, and ends what it has arranged. So the model and the other oracles need not know
//! of new names, quotas or read-only mode.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tests::oracles::views::responses::text;
use tests::oracles::{convergence, items, read};
use tests::push;
use virtual_fleet::advance;

use super::rules::id_of;
use super::{Action, content, faults};
use crate::images::Image;
use crate::names::{Key, Project, Site, Tag};
use crate::oracles::views::{self, Situation, predictions};
use crate::oracles::{converge, retry};
use crate::reply::Reply;
use crate::world::{PASSWORD, PERSON, World};

/// The time in which a site fetches what it was sent, and reports that.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// The time in which a site learns of a change at the first authority, also a metered one.
const SPREAD: Duration = Duration::from_secs(11 * 60);

/// A rule that refuses requests which the account has the right to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Obstacle {
    /// Each project with images is over its quota.
    Quota,
    ReadOnly,
    /// All tags are immutable.
    Immutable,
}

pub(super) fn read_views(world: &mut World, at: Site) -> Reply {
    if !at.is_authority() {
        return Reply::skipped("only authorities get reports");
    }
    converge(world);
    views::report(views::check_in(world, &Situation::at(at)));
    Reply::done()
}

/// The site shuts down, so that the others know at once, and starts again without its line.
pub(super) fn stay_away(world: &mut World, site: Site, during: &[Action]) -> Reply {
    if site == Site::Hq || !world.members.contains_key(&site) {
        return Reply::skipped("it is the viewer, or no member");
    }
    converge(world);
    advance(REPORT_DELAY);
    world.member(site).node.stop();
    faults::cut(world, site);
    world.member(site).node.restart();
    // The views can't know of a change at the site that is away.
    for action in during.iter().filter(|action| action.place().is_none_or(|at| at == Site::Hq)) {
        super::perform(world, action);
    }
    if world.members.get(&site).is_some_and(|member| member.faults.is_cut) {
        views::report(views::check_in(world, &Situation { away: Some(site), ..Situation::at(Site::Hq) }));
        faults::mend(world, site);
    }
    Reply::done()
}

/// The site keeps its overrides and its history under a new name. It then gets the old one back.
pub(super) fn rename(world: &mut World, site: Site) -> Reply {
    const NEW_NAME: &str = "renamed";
    if site.is_authority() || !world.members.contains_key(&site) {
        return Reply::skipped("it is no ordinary member");
    }
    converge(world);
    advance(REPORT_DELAY);
    let overridden = served_overrides(world, site);
    let history = ended_problems(world, site.name());
    let reply = set_name(world, site, site.name(), NEW_NAME);
    if !reply.is_done() {
        return reply;
    }
    advance(REPORT_DELAY);
    let mut violations = Vec::new();
    for (project, tag, digest) in overridden {
        let served = served_version(world, site, project, &tag);
        if served != digest {
            violations.push(format!("a renamed site serves {served} for {tag}, and no more its override {digest}"));
        }
    }
    let later = ended_problems(world, NEW_NAME);
    if later < history {
        violations.push(format!("the history of a renamed site has {later} of its {history} problems"));
    }
    let situation = Situation { renamed: Some((site, NEW_NAME)), ..Situation::at(Site::Hq) };
    violations.extend(views::check_in(world, &situation).err());
    views::report(views::join(&violations));
    set_name(world, site, NEW_NAME, site.name()).expect_done()
}

/// Renames a site, and waits until it knows.
fn set_name(world: &World, site: Site, old: &str, new: &str) -> Reply {
    let reply = world.send(Site::Hq, "POST", "mesh/site-name", &json!({ "site": old, "name": new, "force": true }));
    if reply.is_done() {
        advance(Duration::from_secs(1));
        views::report(retry(SPREAD, || {
            let own = read(&world.admin(site), "mesh/sites")?["site"].take();
            if own == new { Ok(()) } else { Err(format!("{new} still calls itself {own}")) }
        }));
    }
    reply
}

/// The projects, tags and digests of the overrides that a site follows.
fn served_overrides(world: &World, site: Site) -> Vec<(Project, String, String)> {
    let mut served = Vec::new();
    for project in Project::ALL {
        let list = world.get(Site::Hq, &format!("mesh/projects/{}/tag-overrides", project.name())).json();
        let own = items(&list).iter().filter(|item| item["sites"] == site.name());
        served.extend(own.map(|item| (project, text(&item["tag"]).to_owned(), text(&item["digest"]).to_owned())));
    }
    served.retain(|(project, tag, digest)| served_version(world, site, *project, tag) == *digest);
    served
}

fn served_version(world: &World, site: Site, project: Project, tag: &str) -> String {
    let response =
        world.probe(site).try_send("HEAD", &format!("/v2/{}/manifests/{tag}", project.repository()), &[], &[]);
    response.map(|response| response.header("Docker-Content-Digest").to_owned()).unwrap_or_default()
}

fn ended_problems(world: &World, name: &str) -> usize {
    items(&world.get(Site::Hq, &format!("mesh/problem-history?site={name}")).json()["problems"]).len()
}

/// The site's machines run the image of a tag while the views are read.
pub(super) fn use_image(world: &mut World, at: Site, project: Project, tag: Tag) -> Reply {
    if !world.model.surely_carries(at, project) {
        return Reply::skipped("the site may not carry the project");
    }
    converge(world);
    let repository = project.repository();
    let tagged = convergence::tag_digest(&(Site::Hq.name(), world.admin(Site::Hq)), repository, tag.name());
    let Ok(Value::String(digest)) = tagged else { return Reply::skipped("there is no such tag") };
    let route = format!("mesh/node/image-sets/{}", Situation::SET);
    let host = "registry.shop.example";
    let set = json!({ "hosts": [host], "images": [{ "image": format!("{host}/{repository}@{digest}") }] });
    let reply = world.send(at, "PUT", &route, &set);
    if !reply.is_done() {
        return reply;
    }
    advance(REPORT_DELAY);
    views::report(views::check_in(
        world,
        &Situation { in_use: Some((at, project, digest)), ..Situation::at(Site::Hq) },
    ));
    world.send(at, "DELETE", &route, &Value::Null).expect_done()
}

pub(super) fn predict(world: &mut World, obstacle: Option<Obstacle>, action: &Action) -> Reply {
    converge(world);
    if let Some(obstacle) = obstacle {
        set_obstacle(world, obstacle, true);
        converge(world);
    }
    let reply = predictions::perform(world, action);
    if let Some(obstacle) = obstacle {
        set_obstacle(world, obstacle, false);
        converge(world);
    }
    reply
}

fn set_obstacle(world: &World, obstacle: Obstacle, is_on: bool) {
    let send = |method, route: &str, body| world.send(Site::Hq, method, route, &body).expect_done().json();
    if obstacle == Obstacle::ReadOnly {
        send("PUT", "configurations", json!({ "read_only": is_on }));
        return;
    }
    for project in Project::ALL {
        let rules = format!("projects/{}/immutable-rules", project.name());
        if obstacle == Obstacle::Quota {
            let id = id_of(world, Site::Hq, project);
            let quota = send("GET", &format!("quotas?reference=project&reference_id={id}"), Value::Null)[0].take();
            // No explanation can know whether an image fits into an empty project.
            let limit = if is_on && quota["used"]["storage"] != 0 { 1 } else { -1 };
            send("PUT", &format!("quotas/{}", quota["id"]), json!({ "hard": { "storage": limit } }));
        } else if is_on {
            // A project with overrides refuses it.
            world.send(Site::Hq, "POST", &rules, &json!({ "name": "all" }));
        } else {
            for rule in items(&send("GET", &rules, Value::Null)) {
                send("DELETE", &format!("{rules}/{}", rule["id"]), Value::Null);
            }
        }
    }
}

pub(super) fn test_upstream(world: &World) -> Reply {
    let id = world.get(Site::Hq, "registries").json()[0]["id"].take();
    let reply = world.send(Site::Hq, "POST", "registries/ping", &json!({ "id": id }));
    if reply.status.is_some() {
        views::report(views::check_tested_upstream(world, reply.is_done()));
    }
    reply
}

/// A user of a directory has an account while the directory is disabled. No server is needed for that.
pub(super) fn disable_directory(world: &mut World) -> Reply {
    converge(world);
    let command = |line: &str| world.command(Site::Hq, line).expect_done();
    let user = json!({ "username": PERSON, "email": "lena@shop.example", "realname": PERSON, "password": PASSWORD });
    world.send(Site::Hq, "POST", "users", &user).expect_done();
    command("identity directory create staff --url ldaps://directory.invalid --base-dn dc=shop");
    command(&format!("identity link {PERSON} --to ldap/staff --id 4711"));
    command("identity directory disable staff");
    views::report(views::check_accounts(world));
    command(&format!("user delete {PERSON}"));
    command("identity directory delete staff")
}

pub(super) fn sign_with(world: &World, at: Site, project: Project, image: u8, key: Key) -> Reply {
    let signer = json!({
        "name": "ci", "scope": "p", "project_id": id_of(world, Site::Hq, project), "material": Key::Ci.pair().public_pem(),
    });
    // It exists from the second time on.
    world.send(Site::Hq, "POST", "mesh/trust-entries", &signer);
    let signature = Image::new(project.repository(), image).signature_by(key);
    content::upload(&world.admin(at), project.repository(), &signature.digest, &signature)
}

/// The second collection finds nothing, as most of the scheduled ones do.
pub(super) fn leave_garbage(world: &mut World, at: Site) -> Reply {
    converge(world);
    let layer = format!("garbage at {:?}", virtual_fleet::elapsed()).repeat(1000).into_bytes();
    let digest = push::blob(&world.admin(at), Project::Library.repository(), &layer);
    let reply = faults::skip(world, 25);
    if reply.is_done() {
        for _ in 0..2 {
            super::rules::collect_garbage(world, at, false).expect_done();
        }
        views::report(views::check_collection(world, at, &digest, layer.len() as u64));
    }
    reply
}

/// The cache serves a tag for so long, and then checks it in the background.
pub(super) fn cache_for(world: &World, at: Site, seconds: u64) -> Reply {
    let metadata = json!({ "proxy_cache_freshness": format!("ttl={seconds}s") });
    world.send(at, "PUT", "projects/cache", &json!({ "metadata": metadata }))
}

/// Lets an image pass the gates without a signature, for longer than a history lasts.
pub(super) fn except(world: &World, at: Site, project: Project, image: u8) -> Reply {
    let exception = json!({
        "name": format!("image-{image}"), "rule": "unsigned", "repository": "app", "until": "80d", "reason": "it is urgent",
        "digest": Image::new(project.repository(), image).digest,
    });
    world.send(at, "POST", &format!("mesh/projects/{}/exceptions", project.name()), &exception)
}
