//! Reads a node's [`State`], and executes the steps of a plan on it.

use std::collections::BTreeMap;

use api_types::users::{RobotCreate, RobotReq};
use model::LOCAL_SOURCE;
use serde_json::{Value, json};

use super::plan::{Act, BUILT_IN, Desired, Fields, Key, Kind, State, Step};
use super::{items, mesh, projects, reads};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::identity::link::link_group;
use crate::identity::means_source;
use crate::login::Secret;
use crate::strangers::{self, Expected};
use crate::transport::{API, number, project, raw};
use crate::{group, member, robot, settings, user};

/// A secret that is shown once.
#[derive(Debug)]
pub(super) struct Shown {
    /// The item that it belongs to.
    pub(super) key: Key,
    /// The secret.
    pub(super) secret: Secret,
}

/// Reads the node's state for the kinds that the file mentions.
pub(super) fn current(node: &Connection, desired: &Desired) -> Result<State, Failure> {
    let node = &node.read_ahead(&reads::of(desired))?;
    let mut state = items::current(node, desired, None)?;
    state.extend(mesh::current(node, desired)?);
    let speaks = |kind: Kind, of: Option<&str>| desired.mentions(kind, of);
    let mut put = |kind: Kind, of: Option<&str>, name: String, fields: Fields| {
        state.insert(Key { kind, project: of.map(str::to_owned), name }, fields);
    };
    let named = |kind: Kind, name: &str| {
        desired.things.keys().any(|key| key.kind == kind && key.project.is_none() && key.name == name)
    };
    if speaks(Kind::User, None) {
        for one in node.list(&format!("{API}/users"))? {
            let name = raw(&one, "/username");
            // The first account can't be pruned, and a file does not list users from an identity source.
            let is_ordinary = one["user_id"] != 1 && one["identity"].is_null();
            if is_ordinary || named(Kind::User, &name) {
                let admin = json!(one["sysadmin_flag"] == true || one["admin_role_in_auth"] == true);
                let (disabled, login_at) =
                    (json!(one["disabled"] == true), json!(one["login_at"].as_array().cloned().unwrap_or_default()));
                let more = [
                    ("admin", admin),
                    ("disabled", disabled),
                    ("login_at", login_at),
                    ignore_pulls(&one),
                    fleet_viewer(&one),
                ];
                let mut fields = of(&one, &["email", "realname", "comment"], more);
                fields.extend((!is_ordinary).then(|| (BUILT_IN.to_owned(), json!(true))));
                put(Kind::User, None, name, fields);
            }
        }
    }
    if speaks(Kind::Group, None) {
        for one in node.list(&format!("{API}/usergroups"))? {
            let mut members = group::members(node, number(&one, "/id")?)?;
            members.sort();
            let key = Key { kind: Kind::Group, project: None, name: raw(&one, "/group_name") };
            let [source, theirs] = mapping(&one, desired.things.get(&key));
            put(
                Kind::Group,
                None,
                key.name,
                of(&one, &[], [("members", json!(members)), source, theirs, fleet_viewer(&one)]),
            );
        }
    }
    let prefix = if desired.things.keys().any(|key| key.kind == Kind::Robot)
        || desired.covers.iter().any(|(kind, _)| *kind == Kind::Robot)
    {
        prefix(node)
    } else {
        String::new()
    };
    if speaks(Kind::Robot, None) {
        for one in node.list(&format!("{API}/robots"))? {
            put(Kind::Robot, None, short(&raw(&one, "/name"), &prefix), of_robot(&one));
        }
    }
    if speaks(Kind::Project, None) {
        let quotas = projects::quotas(node, desired);
        for one in node.list(&format!("{API}/projects"))? {
            let name = raw(&one, "/name");
            let within = Some(name.as_str());
            let wanted = Key { kind: Kind::Project, project: None, name: name.clone() };
            let Some(wanted) = desired.things.get(&wanted) else {
                put(Kind::Project, None, name, Fields::new());
                continue;
            };
            let fields = projects::current(node, &one, &quotas, wanted, desired.is_whole)?;
            for (key, item) in items::current(node, desired, within)? {
                put(key.kind, within, key.name, item);
            }
            if speaks(Kind::Member, within) {
                for member in member::list(node, &name)? {
                    put(Kind::Member, within, who(&member), of(&member, &[], [("role", member["role_name"].clone())]));
                }
            }
            if speaks(Kind::Grant, within) {
                for grant in member::list_grants(node, &name)? {
                    let key = format!("{} {}", who(&grant), raw(&grant, "/repository"));
                    put(Kind::Grant, within, key, of(&grant, &[], [("role", grant["role_name"].clone())]));
                }
            }
            if speaks(Kind::Robot, within) {
                for robot in robot::of_project(node, &name)? {
                    put(Kind::Robot, within, short(&raw(&robot, "/name"), &prefix), of_robot(&robot));
                }
            }
            put(Kind::Project, None, name.clone(), fields);
        }
    }
    // A role is found in any letter case.
    for (key, fields) in state.iter_mut().filter(|(key, _)| matches!(key.kind, Kind::Member | Kind::Grant)) {
        let typed = desired.things.get(key).and_then(|wanted| text(wanted, "role"));
        let same = typed.filter(|typed| text(fields, "role").is_some_and(|role| role.eq_ignore_ascii_case(typed)));
        fields.extend(same.map(|typed| ("role".to_owned(), json!(typed))));
    }
    Ok(state)
}

/// Refuses to adopt a project that a stranger has taken first. Returns a warning for each that can't be checked.
pub(super) fn check_owners(node: &Connection, desired: &Desired, steps: &[Step]) -> Result<Vec<String>, Failure> {
    let holder = |key: &Key| format!("{} {}", key.kind.word(), key.name);
    let mut projects = BTreeMap::<String, Expected>::new();
    for (key, fields) in &desired.things {
        if key.kind == Kind::Project {
            let visitors = fields.contains_key("public").then(|| strangers::VISITORS.to_owned());
            projects.entry(key.name.clone()).or_default().named.extend(visitors);
        } else if let Some(project) = &key.project {
            projects.entry(project.clone()).or_default().named.insert(holder(key));
        }
    }
    for step in steps.iter().filter(|step| step.act == Act::Delete) {
        if let Some(expected) = step.key.project.as_ref().and_then(|project| projects.get_mut(project)) {
            expected.removed.insert(holder(&step.key));
        }
    }
    strangers::check(node, &projects)
}

fn of<const N: usize>(object: &Value, texts: &[&str], more: [(&str, Value); N]) -> Fields {
    let texts = texts.iter().map(|field| ((*field).to_owned(), json!(raw(object, &format!("/{field}")))));
    texts.chain(more.map(|(field, value)| (field.to_owned(), value))).collect()
}

fn ignore_pulls(account: &Value) -> (&'static str, Value) {
    ("ignore_pulls", json!(account["ignore_pulls"] == true))
}

fn fleet_viewer(account: &Value) -> (&'static str, Value) {
    ("fleet_viewer", json!(account["fleet_viewer"] == true))
}

fn of_robot(robot: &Value) -> Fields {
    let days = robot["duration"].as_i64().filter(|days| *days > 0).unwrap_or_default();
    let more = [
        ("days", json!(days)),
        ("disabled", json!(robot["disable"] == true)),
        ("rights", json!(robot::rights_of(robot))),
        ignore_pulls(robot),
    ];
    of(robot, &["description"], more)
}

/// Formats the subject of a membership or grant: `user:eve`, `group:ops`.
fn who(entity: &Value) -> String {
    let kind = if entity["entity_type"] == "g" { "group" } else { "user" };
    format!("{kind}:{}", raw(entity, "/entity_name"))
}

/// The prefix of robot names. Falls back to Harbor's default if the settings can't be read.
pub(super) fn prefix(node: &Connection) -> String {
    let items = node.get::<Value>(&format!("{API}{}", settings::PATH));
    let prefix = items.map(|items| raw(&items, "/robot_name_prefix/value")).unwrap_or_default();
    if prefix.is_empty() { "robot$".into() } else { prefix }
}

/// A robot's own name: without the prefix, and without its project.
fn short(full: &str, prefix: &str) -> String {
    let name = full.strip_prefix(prefix).unwrap_or(full);
    name.split_once('+').map_or(name, |(_, name)| name).to_owned()
}

/// Executes one step. Any new secret is added to `shown` at once.
pub(super) fn carry_out(node: &Connection, step: &Step, shown: &mut Vec<Shown>) -> Result<(), Failure> {
    match &step.act {
        Act::Leave => Ok(()),
        Act::Delete => delete(node, &step.key),
        Act::Create(fields) => create(node, &step.key, fields, shown),
        Act::Change(changes) => {
            let fields = changes.iter().map(|change| (change.field.clone(), change.to.clone())).collect();
            change(node, &step.key, &fields)
        }
    }
}

/// Returns the project of a project-scoped item.
fn within(key: &Key) -> &str {
    key.project.as_deref().unwrap_or_default()
}

/// Splits the key of a member or grant into name, whether it is a group, and repository pattern.
pub(super) fn parts(key: &Key) -> (&str, bool, &str) {
    // The name of a group may have spaces, and a pattern has none.
    let (who, pattern) = key.name.rsplit_once(' ').filter(|_| key.kind == Kind::Grant).unwrap_or((&key.name, ""));
    match who.split_once(':') {
        Some(("group", name)) => (name, true, pattern),
        Some((_, name)) => (name, false, pattern),
        None => (who, false, pattern),
    }
}

/// The source of a group and its name there, in the file's spelling where that means the same.
fn mapping(group: &Value, wanted: Option<&Fields>) -> [(&'static str, Value); 2] {
    let typed = |field: &str| wanted.and_then(|fields| fields.get(field)?.as_str());
    let source = group["source"].as_str().unwrap_or(LOCAL_SOURCE);
    let theirs = raw(group, "/source_group");
    let is_same = |typed: &&str| {
        let short = theirs.split(',').next().and_then(|part| part.split_once('=')).map(|(_, name)| name);
        group["group_type"] == 1 && short.is_some_and(|short| short.eq_ignore_ascii_case(typed))
    };
    [
        ("source", json!(typed("source").filter(|typed| means_source(typed, source)).unwrap_or(source))),
        ("source_group", json!(typed("source_group").filter(is_same).unwrap_or(&theirs))),
    ]
}

pub(super) fn text(fields: &Fields, field: &str) -> Option<String> {
    fields.get(field).map(|value| raw(value, ""))
}

pub(super) fn texts(fields: &Fields, field: &str) -> Vec<String> {
    let list = fields.get(field).and_then(Value::as_array);
    list.into_iter().flatten().map(|item| raw(item, "")).collect()
}

fn create(node: &Connection, key: &Key, fields: &Fields, shown: &mut Vec<Shown>) -> Result<(), Failure> {
    let name = key.name.as_str();
    match key.kind {
        Kind::Settings | Kind::Site | Kind::Schedule => change(node, key, fields),
        Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
            items::create(node, spec, key, fields)
        }
        Kind::User => {
            let secret = user::generated();
            user::create(node, name, &about(fields), &secret)?;
            shown.push(Shown { key: key.clone(), secret });
            // A new one starts with none of these set.
            let said = fields
                .iter()
                .filter(|(field, value)| **value == json!(true) || (*field == "login_at" && **value != json!([])));
            change(node, key, &said.map(|(field, value)| (field.clone(), value.clone())).collect())
        }
        Kind::Group => {
            group::create(node, name, text(fields, "source"), text(fields, "source_group"))?;
            let rest = fields.clone().into_iter().filter(|(field, value)| field == "members" || *value == true);
            change(node, key, &rest.collect())
        }
        Kind::Project => projects::create(node, name, fields),
        Kind::Member => change(node, key, fields),
        Kind::Grant => {
            let (who, group, pattern) = parts(key);
            let role = fields.get("role").map(|role| raw(role, "")).unwrap_or_default();
            member::grant(node, within(key), who, group, pattern, &role)
        }
        Kind::Robot => {
            let RobotReq { description, disable, ignore_pulls, duration, permissions, .. } = robot_changes(fields)?;
            let request =
                RobotCreate { description, disable, ignore_pulls, duration, permissions, ..RobotCreate::default() };
            let made = robot::create(node, (key.project.is_some(), name), request)?;
            shown.push(Shown { key: key.clone(), secret: Secret::from(made.typed.secret) });
            // Some servers create every robot enabled.
            if disable == Some(true) {
                change(node, key, &Fields::from([("disabled".to_owned(), json!(true))]))
            } else {
                Ok(())
            }
        }
    }
}

fn about(fields: &Fields) -> user::About {
    user::About { email: text(fields, "email"), real_name: text(fields, "realname"), comment: text(fields, "comment") }
}

fn robot_changes(fields: &Fields) -> Result<RobotReq, Failure> {
    let permit = |(place, words): (&String, &Value)| {
        robot::permit(place, &Vec::from_iter(words.as_array().into_iter().flatten().map(|word| raw(word, ""))))
    };
    let (rights, days) = (fields.get("rights").and_then(Value::as_object), fields.get("days").and_then(Value::as_u64));
    Ok(RobotReq {
        permissions: rights.map(|rights| rights.iter().map(permit).collect()).transpose()?,
        duration: days.map(|days| robot::duration(u32::try_from(days).unwrap_or(u32::MAX))),
        description: text(fields, "description"),
        disable: fields.get("disabled").and_then(Value::as_bool),
        ignore_pulls: fields.get("ignore_pulls").and_then(Value::as_bool),
        ..RobotReq::default()
    })
}

fn find_robot(node: &Connection, key: &Key) -> Result<Value, Failure> {
    let robots = match &key.project {
        Some(name) => robot::of_project(node, name)?,
        None => node.list(&format!("{API}/robots"))?,
    };
    let prefix = prefix(node);
    let found = robots.into_iter().find(|robot| short(&raw(robot, "/name"), &prefix) == key.name);
    found.ok_or_else(|| Failure::new(Code::NotFound, format!("there is no {key}")))
}

fn change(node: &Connection, key: &Key, fields: &Fields) -> Result<(), Failure> {
    if fields.is_empty() {
        return Ok(());
    }
    let name = key.name.as_str();
    match key.kind {
        Kind::Settings => mesh::change_settings(node, fields.clone()),
        Kind::Site => mesh::change_site(node, name, fields.clone()),
        Kind::Schedule => mesh::schedule(node, name, fields),
        Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
            items::change(node, spec, key, fields)
        }
        Kind::User => {
            let id = user::find(node, name)?;
            if ["email", "realname", "comment"].iter().any(|field| fields.contains_key(*field)) {
                user::edit(node, id, &about(fields), None)?;
            }
            if let Some(admin) = fields.get("admin") {
                user::set_admin(node, id, *admin == json!(true))?;
            }
            if let Some(viewer) = fields.get("fleet_viewer") {
                user::set_fleet_viewer(node, "users", id, *viewer == true)?;
            }
            if let Some(ignore) = fields.get("ignore_pulls") {
                user::set_ignore_pulls(node, id, *ignore == json!(true))?;
            }
            if let Some(sites) = fields.get("login_at") {
                user::set_login_at(node, id, sites)?;
            }
            fields.get("disabled").map_or(Ok(()), |off| user::set_disabled(node, id, *off == json!(true)))
        }
        Kind::Group => {
            let now = group::named(node, name)?;
            if fields.contains_key("source") || fields.contains_key("source_group") {
                let source = text(fields, "source").or(now.source.clone()).unwrap_or_default();
                link_group(node, now.id, &source, text(fields, "source_group").or(now.source_group.clone()))?;
            }
            if let Some(viewer) = fields.get("fleet_viewer") {
                user::set_fleet_viewer(node, "usergroups", now.id, *viewer == true)?;
            }
            fields.get("members").map_or(Ok(()), |_| group::set_members(node, now.id, &texts(fields, "members")))
        }
        Kind::Project => projects::change(node, name, fields.clone()),
        Kind::Member => {
            let (who, group, _) = parts(key);
            let role = fields.get("role").map(|role| raw(role, "")).unwrap_or_default();
            member::put(node, within(key), who, group, &role)
        }
        // A grant can't be changed in place. Its subject briefly has fewer rights, never more.
        Kind::Grant => {
            delete(node, key)?;
            create(node, key, fields, &mut Vec::new())
        }
        Kind::Robot => robot::change(node, &find_robot(node, key)?, &robot_changes(fields)?),
    }
}

fn delete(node: &Connection, key: &Key) -> Result<(), Failure> {
    let name = key.name.as_str();
    match key.kind {
        Kind::Settings | Kind::Site => Ok(()),
        Kind::Schedule => node.delete(&mesh::schedule_path(name)),
        Kind::RightsItem(spec) | Kind::SystemItem(spec) | Kind::LateItem(spec) | Kind::ProjectItem(spec) => {
            items::delete(node, spec, key)
        }
        Kind::User => node.delete(&user::path(user::find(node, name)?)),
        Kind::Group => node.delete(&group::path(number(&group::find(node, name)?, "/id")?)),
        Kind::Project => node.delete(&project(name)),
        Kind::Member => {
            let (who, group, _) = parts(key);
            member::remove_named(node, within(key), who, group)
        }
        Kind::Grant => {
            let (who, group, pattern) = parts(key);
            let grant = member::find_grant(node, within(key), who, group, pattern)?;
            member::revoke(node, within(key), &grant)
        }
        Kind::Robot => node.delete(&robot::path(number(&find_robot(node, key)?, "/id")?)),
    }
}

#[cfg(test)]
#[path = "node_tests.rs"]
mod tests;
