//! The mesh's settings, site labels and job schedules in `apply`.

use serde_json::{Value, json};

use super::plan::{Desired, Fields, Key, Kind, SITE_PROJECTS, State, fields_in};
use super::projects::{ALLOWLIST, ALLOWLIST_END, allowlist_fields, take_allowlist};
use crate::connection::Connection;
use crate::failure::Failure;
use crate::settings;
use crate::transport::{API, raw, segment};

/// Reads those of them that the file mentions.
pub(super) fn current(node: &Connection, desired: &Desired) -> Result<State, Failure> {
    let mut state = if desired.mentions(Kind::Site, None) { sites(node)? } else { State::new() };
    if desired.is_whole || desired.mentions(Kind::Settings, None) {
        state.insert(Key::settings(), current_settings(node, desired)?);
    }
    if desired.mentions(Kind::Schedule, None) {
        let all: Vec<Value> = node.get(&schedules_path())?;
        for schedule in all.iter().filter(|schedule| schedule["is_default"] != true) {
            let fields = ["when", "parameters"].map(|field| (field.to_owned(), schedule[field].clone()));
            state.insert(Key::new(Kind::Schedule, None, &raw(schedule, "/kind")), fields.into());
        }
    }
    Ok(state)
}

/// The sites of the mesh. The fields of a site are its labels and [`SITE_PROJECTS`].
pub(super) fn sites(node: &Connection) -> Result<State, Failure> {
    let sites = crate::mesh::overview(node)?.typed.sites.into_iter().filter(|site| site.standing != "ended");
    Ok(sites
        .map(|site| (Key::new(Kind::Site, None, &site.site), site_fields(&json!(site.labels), site.projects)))
        .collect())
}

pub(super) fn site_fields(labels: &Value, projects: Option<Vec<String>>) -> Fields {
    let projects = projects.map(|all| (SITE_PROJECTS.to_owned(), json!(site::simplified_projects(all))));
    fields_in(labels).into_iter().chain(projects).collect()
}

fn current_settings(node: &Connection, desired: &Desired) -> Result<Fields, Failure> {
    let is_named = |name: &str| desired.things.get(&Key::settings()).is_some_and(|wanted| wanted.contains_key(name));
    let items: Value = node.get(&format!("{API}{}", settings::PATH))?;
    let mut fields = Fields::new();
    for (name, default) in admin::setting_defaults() {
        // Some settings show a value of this node while they are unset, and are marked as not editable then.
        let is_default = items[name]["editable"] == false && (default.is_boolean() || !is_named(name));
        fields.insert(name.into(), if is_default { default } else { items[name]["value"].clone() });
    }
    if desired.is_whole || is_named(ALLOWLIST) || is_named(ALLOWLIST_END) {
        fields.extend(allowlist_fields(&node.get(&allowlist_path())?));
    }
    Ok(fields)
}

pub(super) fn allowlist_path() -> String {
    format!("{API}/system/CVEAllowlist")
}

pub(super) fn change_settings(node: &Connection, mut fields: Fields) -> Result<(), Failure> {
    let list = take_allowlist(&mut fields, || node.get(&allowlist_path()))?;
    node.put(&format!("{API}{}", settings::PATH), &json!(fields))?;
    list.map_or(Ok(()), |list| node.put(&allowlist_path(), &list))
}

pub(super) fn change_site(node: &Connection, site: &str, mut labels: Fields) -> Result<(), Failure> {
    if let Some(projects) = labels.remove(SITE_PROJECTS) {
        node.send(&format!("{API}/mesh/site-projects"), &json!({ "site": site, "projects": projects }))?;
    }
    if labels.is_empty() {
        return Ok(());
    }
    node.send(&format!("{API}/mesh/labels"), &json!({ "site": site, "labels": labels }))
}

pub(super) fn schedules_path() -> String {
    format!("{API}/mesh/job-schedules")
}

pub(super) fn schedule_path(job: &str) -> String {
    format!("{}/{}", schedules_path(), segment(job))
}

pub(super) fn schedule(node: &Connection, job: &str, fields: &Fields) -> Result<(), Failure> {
    let (path, mut body) = (schedule_path(job), json!(fields));
    if body["when"].is_null() {
        body["when"] = node.get::<Value>(&path)?["when"].clone();
    }
    node.put(&path, &body)
}
