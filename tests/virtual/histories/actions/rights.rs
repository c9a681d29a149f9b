//! What administrators do with the rights to the project `team`.

use serde_json::{Value, json};
use tests::oracles::items;

use super::rules::id_of;
use crate::names::{Project, Right, Site};
use crate::reply::{Effect, Reply};
use crate::world::{MEMBER, World, login_of, pulling_robot};

const PROJECT: &str = "projects/team";
const MEMBERS: &str = "projects/team/members";

/// Harbor's numbers of two roles.
const DEVELOPER: u8 = 2;
const GUEST: u8 = 3;

pub(super) fn grant(world: &mut World, at: Site, right: Right) -> Reply {
    let reply = match right {
        Right::Public => set_public(world, at, true),
        Right::Member => {
            world.send(at, "POST", MEMBERS, &json!({ "role_id": GUEST, "member_user": { "username": MEMBER } }))
        }
        Right::Robot => world.send(at, "POST", "robots", &pulling_robot("till", "project", "team")),
    };
    if reply.effect != Effect::Refused {
        world.model.rights.note_grant(at, right);
    }
    if right == Right::Robot && reply.is_done() {
        world.model.rights.robot = Some(login_of(&reply.json()));
    }
    reply
}

pub(super) fn end(world: &mut World, at: Site, right: Right) -> Reply {
    let reply = match right {
        Right::Public => set_public(world, at, false),
        Right::Member | Right::Robot => {
            // Two authorities that were apart may each have created one.
            let holders = holders(world, at, right);
            let mut reply = Reply::skipped("nobody has the right");
            for (route, _) in holders {
                reply = world.send(at, "DELETE", &route, &Value::Null);
                if !reply.is_done() {
                    break;
                }
            }
            reply
        }
    };
    if reply.is_done() {
        world.model.rights.note_end(at, right);
    }
    reply
}

pub(super) fn edit(world: &World, at: Site, right: Right) -> Reply {
    if right == Right::Public {
        return world.send(at, "PUT", PROJECT, &json!({ "metadata": { "auto_scan": "true" } }));
    }
    let Some((route, mut holder)) = holders(world, at, right).pop() else {
        return Reply::skipped("nobody has the right");
    };
    if right == Right::Member {
        holder = json!({ "role_id": if holder["role_id"] == GUEST { DEVELOPER } else { GUEST } });
    } else {
        holder["description"] = json!(format!("edited at {}", at.name()));
    }
    world.send(at, "PUT", &route, &holder)
}

pub(super) fn set_public(world: &World, at: Site, is_public: bool) -> Reply {
    world.send(at, "PUT", PROJECT, &json!({ "metadata": { "public": is_public.to_string() } }))
}

/// The memberships of the user, or the robots of the project, with their routes.
fn holders(world: &World, at: Site, right: Right) -> Vec<(String, Value)> {
    let (route, query) = match right {
        Right::Member => (MEMBERS, format!("entityname={MEMBER}")),
        Right::Public | Right::Robot => {
            ("robots", format!("q=Level%3Dproject,ProjectID%3D{}", id_of(world, at, Project::Team)))
        }
    };
    let list = world.get(at, &format!("{route}?{query}")).json();
    items(&list).iter().map(|holder| (format!("{route}/{}", holder["id"]), holder.clone())).collect()
}
