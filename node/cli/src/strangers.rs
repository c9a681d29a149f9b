//! Keeps commands that find projects by name from adopting one that a stranger has taken first.
//!
//! A stranger is an ordinary account other than the caller. Its project is adopted only if the input names that account
//! as a member, or accounts for everybody who could read what is pushed there.

use std::collections::{BTreeMap, BTreeSet};

use model::USER_ADMIN;
use serde_json::Value;

use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::plain::line;
use crate::read_ahead::{NAME, PROJECT_ID, Read};
use crate::transport::{self, API, raw};
use crate::{member, robot};

/// The holder of access to a public project.
pub(crate) const VISITORS: &str = "visitors";

/// The holders of access to one project that a command accounts for, in the forms `member user:eve`,
/// `grant group:ops app/**`, `robot ci`, `webhook chat` and [`VISITORS`].
#[derive(Debug, Default)]
pub(crate) struct Expected {
    /// The holders that the input names.
    pub(crate) named: BTreeSet<String>,
    /// The holders that the command removes.
    pub(crate) removed: BTreeSet<String>,
}

/// Like [`check`], for an input that says nothing about access.
pub(crate) fn check_names(
    node: &Connection,
    projects: impl IntoIterator<Item = String>,
) -> Result<Vec<String>, Failure> {
    check(node, &projects.into_iter().map(|name| (name, Expected::default())).collect())
}

/// Checks the projects with these names. Returns a warning for each that the caller lacks the rights to check.
///
/// # Errors
/// [`Code::Conflict`] if any is a stranger's.
pub(crate) fn check(node: &Connection, projects: &BTreeMap<String, Expected>) -> Result<Vec<String>, Failure> {
    let mut doubtful = Vec::new();
    let listed = if projects.is_empty() { Vec::new() } else { node.list(&format!("{API}/projects"))? };
    for project in listed {
        let Some(expected) = projects.get(&raw(&project, "/name")) else { continue };
        // A project whose creator was deleted has the owner 0.
        let has_other_owner = project["owner_id"].as_u64().is_some_and(|id| id > USER_ADMIN.into());
        if has_other_owner && !expected.named.contains(&format!("member user:{}", raw(&project, "/owner_name"))) {
            doubtful.push((project, expected));
        }
    }
    if doubtful.is_empty() {
        return Ok(Vec::new());
    }
    let caller = unless_denied(node.get::<Value>(&format!("{API}/users/current")))?.unwrap_or_default();
    let accounts = unless_denied(node.list(&format!("{API}/users")))?;
    let administrators = accounts.iter().flatten().filter(|user| is_administrator(user));
    let trusted: BTreeSet<String> = administrators.chain([&caller]).map(|user| raw(user, "/username")).collect();
    doubtful.retain(|(project, _)| !trusted.contains(&raw(project, "/owner_name")));
    let names: Vec<_> = doubtful.iter().map(|(project, _)| raw(project, "/name")).collect();
    let needs_holders = accounts.is_some() && !names.is_empty();
    let read = needs_holders.then(|| Read::projects().for_each(reads_of_holders()).only(&names));
    let node = &node.read_ahead(read.as_slice())?;
    let mut warnings = Vec::new();
    let mut details = Vec::new();
    for (project, expected) in doubtful {
        let name = raw(&project, "/name");
        let owner = raw(&project, "/owner_name");
        let holders = if accounts.is_some() { unless_denied(holders(node, &project, &trusted))? } else { None };
        let Some(mut holders) = holders else {
            warnings.push(format!("the project {name} was created by {owner}, who may read what is pushed there"));
            continue;
        };
        holders.retain(|holder| !expected.named.contains(holder) && !expected.removed.contains(holder));
        if !holders.is_empty() {
            let text = format!("{name} was created by {owner}, and is open to: {}", holders.join(", "));
            details.push(line(&text).into_owned());
        }
    }
    if details.is_empty() {
        return Ok(warnings);
    }
    let cause = "an ordinary account has taken the name of a project, and would get its content. Nothing was changed";
    let next = "if the project is the one you mean, list its creator among its members in the input; otherwise end \
                that access, or delete the project";
    Err(Failure { details, ..Failure::new(Code::Conflict, cause).next(next) })
}

fn is_administrator(user: &Value) -> bool {
    user["sysadmin_flag"] == true || user["admin_role_in_auth"] == true
}

fn webhooks_path(project: &str) -> String {
    format!("{}/webhook/policies", transport::project(project))
}

/// The paths that [`holders`] reads.
fn reads_of_holders() -> [String; 5] {
    let robots = robot::path_of_project(PROJECT_ID);
    [member::members_path(NAME), member::grants_path(NAME), transport::project(NAME), robots, webhooks_path(NAME)]
}

/// Lists everybody with access to a project, except the trusted users.
fn holders(node: &Connection, project: &Value, trusted: &BTreeSet<String>) -> Result<Vec<String>, Failure> {
    let name = raw(project, "/name");
    let subject = |entity: &Value| {
        let entity_name = raw(entity, "/entity_name");
        if entity["entity_type"] == "g" {
            return Some(format!("group:{entity_name}"));
        }
        (!trusted.contains(&entity_name)).then(|| format!("user:{entity_name}"))
    };
    let mut found = Vec::new();
    for member in member::list(node, &name)? {
        found.extend(subject(&member).map(|subject| format!("member {subject}")));
    }
    for grant in member::list_grants(node, &name)? {
        found.extend(subject(&grant).map(|subject| format!("grant {subject} {}", raw(&grant, "/repository"))));
    }
    for robot in robot::of_project(node, &name)? {
        let full_name = raw(&robot, "/name");
        found.push(format!("robot {}", full_name.rsplit('+').next().unwrap_or_default()));
    }
    // A webhook hears the names and tags of what is pushed.
    for webhook in node.list(&webhooks_path(&name))? {
        found.push(format!("webhook {}", raw(&webhook, "/name")));
    }
    if project["metadata"]["public"] == "true" {
        found.push(VISITORS.to_owned());
    }
    Ok(found)
}

/// Turns a refusal into `None`. A robot has no account of its own, and only some callers may list accounts.
fn unless_denied<T>(answer: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match answer {
        Err(failure) if matches!(failure.code, Code::Denied | Code::Refused) => Ok(None),
        answer => answer.map(Some),
    }
}
