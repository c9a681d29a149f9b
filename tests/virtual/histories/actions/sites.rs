//! Sites that join and go, and that lose and gain projects.

use serde_json::{Value, json};
use tests::oracles::{items, read};

use crate::names::Site;
use crate::reply::Reply;
use crate::world::{Faults, World};

pub(super) fn take_projects(world: &mut World, at: Site, site: Site) -> Reply {
    world.model.past.narrowed.insert(site);
    set_projects(world, at, site, "library")
}

pub(super) fn give_projects(world: &World, at: Site, site: Site) -> Reply {
    set_projects(world, at, site, "*")
}

fn set_projects(world: &World, at: Site, site: Site, projects: &str) -> Reply {
    world.send(at, "POST", "mesh/site-projects", &json!({ "site": site.name(), "projects": [projects] }))
}

/// A new machine joins. It may take the name of a site that has gone.
pub(super) fn join(world: &mut World, at: Site, site: Site) -> Reply {
    if world.members.contains_key(&site) {
        return Reply::skipped("it is a member");
    }
    if world.members[&at].faults != Faults::default() {
        return Reply::skipped("the machine would wait for its authority");
    }
    world.join(site, at)
}

/// The command hands over the images that only the site has, or refuses. Then the machine is switched off.
pub(super) fn remove(world: &mut World, at: Site, site: Site) -> Reply {
    let reply = end_membership(world, at, site, "remove");
    if reply.is_done() {
        world.model.note_removal(site);
    }
    reply
}

pub(super) fn revoke(world: &mut World, at: Site, site: Site) -> Reply {
    let reply = end_membership(world, at, site, "revoke");
    if reply.is_done() {
        world.model.note_revocation(site);
    }
    reply
}

fn end_membership(world: &mut World, at: Site, site: Site, verb: &str) -> Reply {
    if !world.members.contains_key(&site) {
        return Reply::skipped("it is no member");
    }
    // At an authority that has missed a replacement, the name is still that of the former machine.
    let own_key = key_of(world, site, |row| row["here"] == true);
    if key_of(world, at, |row| row["site"] == site.name() && row["standing"] == "in") != own_key {
        return Reply::skipped("this authority does not know the machine");
    }
    let reply = world.command(at, &format!("mesh {verb} {}", site.name()));
    if reply.is_done() {
        world.members.remove(&site);
    }
    reply
}

/// The key of a site in the list that another one shows.
fn key_of(world: &World, asked: Site, is_meant: impl Fn(&Value) -> bool) -> Option<Value> {
    let mesh = read(&world.admin(asked), "mesh/sites").ok()?;
    items(&mesh["sites"]).iter().find(|row| is_meant(row)).map(|row| row["node"].clone())
}
