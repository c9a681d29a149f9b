//! `portolan group`.

use api_types::mesh::GroupMembers;
use api_types::users::{UserGroup, UserGroupReq};
use api_types::{Received, request_body};
use clap::Subcommand;
use serde_json::{Value, json};

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::Failure;
use super::transport::{API, absent, segment};
use super::typed::Field;
use super::user::{Switch, fleet_viewer_changed, set_fleet_viewer};

const COLUMNS: [Field<UserGroup>; 5] = [
    ("NAME", |group| group.group_name.clone()),
    ("TYPE", |group| group.group_type.to_string()),
    ("ID", |group| group.id.to_string()),
    ("SOURCE", |group| group.source.clone().unwrap_or_else(|| model::LOCAL_SOURCE.into())),
    ("EXTERNAL NAME", |group| group.source_group.clone().unwrap_or_default()),
];

/// Harbor's group type for a group that no directory backs, whose members are stored locally.
pub(super) const KEPT_HERE: i64 = 2;

#[derive(Debug, Subcommand)]
pub(super) enum Group {
    /// List groups.
    List,
    /// Create a group.
    Create {
        /// Group name.
        name: String,
        /// The source that says who is in it: ldap/NAME or oidc/NAME. Default: members are added here.
        #[arg(long, value_name = "SOURCE")]
        source: Option<String>,
        /// The group's name at the source. Default: its name here.
        #[arg(long, value_name = "NAME|DN", requires = "source")]
        source_group: Option<String>,
    },
    /// Show a group and its members.
    Show {
        /// Group name.
        name: String,
    },
    /// Rename a group.
    Rename {
        /// Group name.
        name: String,
        /// New name.
        to: String,
    },
    /// Let a group's members see sites, problems, rollouts and findings, without any right to change or pull.
    FleetViewer {
        /// Group name.
        name: String,
        /// Whether its members are fleet viewers.
        switch: Switch,
    },
    /// Change the members of a group.
    #[command(subcommand)]
    Members(Members),
    /// Delete a group and its project memberships.
    Delete {
        /// Group name.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Members {
    /// Replace all members of a group.
    Set {
        /// The group.
        name: String,
        /// User names.
        #[arg(value_name = "USER")]
        users: Vec<String>,
    },
    /// Add users to a group.
    Add {
        /// The group.
        name: String,
        /// User names.
        #[arg(value_name = "USER", required = true)]
        users: Vec<String>,
    },
    /// Remove users from a group.
    Remove {
        /// The group.
        name: String,
        /// User names.
        #[arg(value_name = "USER", required = true)]
        users: Vec<String>,
    },
}

impl Group {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List => session.print_list(&COLUMNS, &node.read_all(&format!("{API}/usergroups"))?),
            Self::Create { name, source, source_group } => {
                create(&node, name, source.clone(), source_group.clone())?;
                session.changed(&format!("created group {name}"), name, &json!({ "name": name }))
            }
            Self::Show { name } => {
                let mut group = named(&node, name)?;
                let members = node.read::<GroupMembers>(&members_path(group.id))?.typed;
                group.json["members"] = json!(members.usernames);
                if group.source.is_some() {
                    group.json["members_from_source"] = json!(members.from_source);
                }
                session.show(&group.json)
            }
            Self::Rename { name, to } => {
                let group = named(&node, name)?;
                node.put(&path(group.id), &request(to, group.group_type))?;
                session.changed(&format!("renamed group {name} to {to}"), to, &json!({ "name": to }))
            }
            Self::FleetViewer { name, switch } => {
                set_fleet_viewer(&node, "usergroups", named(&node, name)?.id, *switch == Switch::On)?;
                fleet_viewer_changed(session, name, *switch == Switch::On)
            }
            Self::Members(change) => {
                let (name, users) = match change {
                    Members::Set { name, users } | Members::Add { name, users } | Members::Remove { name, users } => {
                        (name, users)
                    }
                };
                let id = named(&node, name)?.id;
                let now = if matches!(change, Members::Set { .. }) { Vec::new() } else { members(&node, id)? };
                let members = change.over(now, users);
                set_members(&node, id, &members)?;
                session.done_in_lines(&members, &json!({ "name": name, "members": members }))
            }
            Self::Delete { name } => {
                let id = named(&node, name)?.id;
                session.sure(&format!("Delete the group {name}?"))?;
                node.delete(&path(id))?;
                session.done(&format!("{name} is deleted"), &json!({ "deleted": name }))
            }
        }
    }
}

impl Members {
    fn over(&self, mut now: Vec<String>, users: &[String]) -> Vec<String> {
        match self {
            Self::Set { .. } | Self::Add { .. } => now.extend_from_slice(users),
            Self::Remove { .. } => now.retain(|name| !users.contains(name)),
        }
        now.sort();
        now.dedup();
        now
    }
}

/// The path of a group.
pub(super) fn path(id: i64) -> String {
    format!("{API}/usergroups/{id}")
}

/// A group by its name.
///
/// # Errors
/// [`super::failure::Code::NotFound`].
pub(super) fn named(node: &Connection, name: &str) -> Result<Received<UserGroup>, Failure> {
    let groups = node.read_all::<UserGroup>(&format!("{API}/usergroups?group_name={}", segment(name)))?;
    groups.into_iter().find(|group| group.group_name == name).ok_or_else(|| absent("group", name))
}

/// Looks up a group and returns it as JSON, for `apply`.
pub(super) fn find(node: &Connection, name: &str) -> Result<Value, Failure> {
    Ok(named(node, name)?.json)
}

fn request(name: &str, kind: i64) -> Value {
    request_body(&UserGroupReq { group_name: Some(name.into()), group_type: Some(kind), ..UserGroupReq::default() })
}

/// Creates a group. Without a source, its members are stored locally.
pub(super) fn create(
    node: &Connection,
    name: &str,
    source: Option<String>,
    source_group: Option<String>,
) -> Result<(), Failure> {
    let (group_name, group_type) = (Some(name.into()), Some(KEPT_HERE));
    let request = UserGroupReq { group_name, group_type, source, source_group, ..UserGroupReq::default() };
    node.send(&format!("{API}/usergroups"), &request_body(&request))
}

pub(super) fn members_path(id: impl std::fmt::Display) -> String {
    format!("{API}/mesh/usergroups/{id}/members")
}

/// Returns the names of a group's members.
pub(super) fn members(node: &Connection, id: i64) -> Result<Vec<String>, Failure> {
    Ok(node.read::<GroupMembers>(&members_path(id))?.typed.usernames)
}

/// Replaces a group's members.
pub(super) fn set_members(node: &Connection, id: i64, names: &[String]) -> Result<(), Failure> {
    node.put(&members_path(id), &request_body(&GroupMembers { usernames: names.to_vec(), from_source: Vec::new() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_set_added_and_removed() {
        let names = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let of = |text: &str| ("ops".to_owned(), names(text));
        let (name, users) = of("eve");
        assert_eq!(
            Members::Add { name: name.clone(), users: users.clone() }.over(names("adam eve"), &users),
            names("adam eve")
        );
        assert_eq!(
            Members::Remove { name: name.clone(), users: users.clone() }.over(names("adam eve"), &users),
            names("adam")
        );
        assert_eq!(Members::Set { name, users: users.clone() }.over(Vec::new(), &users), names("eve"));
    }
}
