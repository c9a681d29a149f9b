//! Checks up front that the users, groups and roles that a plan needs exist.

use std::collections::BTreeSet;

use serde_json::Value;

use super::node::{parts, texts};
use super::plan::{Act, Desired, Fields, Key, Kind, Step};
use crate::connection::Connection;
use crate::failure::{Code, Failure};
use crate::{group, role, user};

/// Rejects a plan that refers to anything that neither exists nor is created by it.
///
/// # Errors
/// [`Code::NotFound`], listing all that are missing.
pub(super) fn check(node: &Connection, desired: &Desired, steps: &[Step]) -> Result<(), Failure> {
    let needed: BTreeSet<(Kind, String)> = steps.iter().flat_map(needs).collect();
    let is_made =
        |kind: Kind, name: &str| desired.things.contains_key(&Key { kind, project: None, name: name.to_owned() });
    let mut missing = Vec::new();
    for (kind, name) in needed.into_iter().filter(|(kind, name)| !is_made(*kind, name)) {
        let (what, found) = if kind == Kind::Group {
            ("group", group::find(node, &name).map(drop))
        } else if kind == Kind::ROLE {
            ("role", role::id(node, &name).map(drop))
        } else {
            ("user", user::find(node, &name).map(drop))
        };
        // If the caller may not read it, the node reports that when the step runs.
        if found.is_err_and(|failure| failure.code == Code::NotFound) {
            missing.push(format!("there is no {what} {name:?}"));
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    let cause = "the file names what is not there, so nothing was done";
    Err(Failure { details: missing, ..Failure::new(Code::NotFound, cause) }
        .next("name them under users, groups or roles, too"))
}

fn needs(step: &Step) -> Vec<(Kind, String)> {
    let fields: Fields = match &step.act {
        Act::Create(fields) => fields.clone(),
        Act::Change(changes) => changes.iter().map(|change| (change.field.clone(), change.to.clone())).collect(),
        Act::Leave | Act::Delete => return Vec::new(),
    };
    match step.key.kind {
        Kind::Group => texts(&fields, "members").into_iter().map(|name| (Kind::User, name)).collect(),
        Kind::Member | Kind::Grant => {
            let (who, is_group, _) = parts(&step.key.name);
            let role = fields.get("role").and_then(Value::as_str).map(|role| (Kind::ROLE, role.to_owned()));
            [(if is_group { Kind::Group } else { Kind::User }, who.to_owned())].into_iter().chain(role).collect()
        }
        Kind::Settings
        | Kind::RightsItem(_)
        | Kind::User
        | Kind::SystemItem(_)
        | Kind::RobotItem(_)
        | Kind::Project
        | Kind::ProjectItem(_)
        | Kind::Robot => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::file::{Written, read};
    use super::super::plan::{State, plan};
    use super::*;
    use crate::connection::tests::canned;

    #[test]
    fn whoever_is_not_there_is_told_before_anything_is_done() {
        let text = "users: [{name: bob}]\n\
                    projects: [{name: team, members: [{user: eve, role: guest}, {user: bob, role: captain}]}]";
        let desired = read(text, Written::Yaml).unwrap();
        let steps = plan(&State::new(), &desired, false);
        let roles = r#"[{"id":3,"name":"guest"}]"#;
        let (node, client) = canned(&[(200, roles), (200, roles), (200, "[]")]);
        let refused = check(&node, &desired, &steps).unwrap_err();
        assert_eq!(refused.details, [r#"there is no role "captain""#, r#"there is no user "eve""#]);
        assert_eq!(client.asked.lock().len(), 3, "bob is made by the file");
        let (node, _) = canned(&[(403, "{}"), (403, "{}"), (403, "{}")]);
        check(&node, &desired, &steps).unwrap();
    }
}
