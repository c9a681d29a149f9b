//! `portolan member` and `portolan grant`: permissions within a project.

use api_types::mesh::{Grant, GrantReq, Role};
use api_types::project::{MemberGroup, MemberUser, ProjectMember, ProjectMemberEntity, RoleRequest};
use api_types::request_body;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::Session;
use super::connection::Connection;
use super::exit::Exit;
use super::failure::{Code, Failure};
use super::readable::entity_kind;
use super::transport::{API, meant, project, segment};
use super::typed::Field;
use super::user::going_on;

const MEMBERS: [Field<ProjectMemberEntity>; 4] = [
    ("NAME", |member| member.entity_name.clone()),
    ("TYPE", |member| entity_kind(&member.entity_type)),
    ("ROLE", |member| member.role_name.clone()),
    ("ID", |member| member.id.to_string()),
];

const GRANTS: [Field<Grant>; 4] = [
    ("NAME", |grant| grant.entity_name.clone()),
    ("TYPE", |grant| entity_kind(&grant.entity_type)),
    ("REPOSITORIES", |grant| grant.repository.clone()),
    ("ROLE", |grant| grant.role_name.clone()),
];

/// Somebody in a project.
#[derive(Debug, Args)]
pub(super) struct Whom {
    /// The project.
    #[arg(long)]
    project: String,
    /// The user, or the group with --group.
    name: String,
    /// NAME is a group.
    #[arg(long)]
    group: bool,
}

#[derive(Debug, Subcommand)]
pub(super) enum Members {
    /// List the members of a project.
    List {
        /// The project.
        #[arg(long)]
        project: String,
    },
    /// Add a user or group to a project.
    Add {
        /// The user or group.
        #[command(flatten)]
        whom: Whom,
        /// The role: projectAdmin, maintainer, developer, guest, limitedGuest, or one of your own.
        #[arg(long, value_name = "ROLE")]
        role: String,
    },
    /// Change the role of a member.
    Edit {
        /// The user or group.
        #[command(flatten)]
        whom: Whom,
        /// The role.
        #[arg(long, value_name = "ROLE")]
        role: String,
    },
    /// Remove a member from a project.
    Remove {
        /// The user or group.
        #[command(flatten)]
        whom: Whom,
    },
}

#[derive(Debug, Subcommand)]
pub(super) enum Grants {
    /// List the repository grants of a project.
    List {
        /// The project.
        #[arg(long)]
        project: String,
    },
    /// Grant a user or group a role in some repositories.
    Add {
        /// The user or group.
        #[command(flatten)]
        whom: Whom,
        /// Pattern of repository names, without the project: app/**.
        pattern: String,
        /// The role. Only its permissions on repositories apply.
        role: String,
    },
    /// Remove a repository grant.
    Remove {
        /// The user or group.
        #[command(flatten)]
        whom: Whom,
        /// The pattern of the grant, as listed.
        pattern: String,
    },
}

/// Returns the API's entity type for a user or a group.
pub(super) fn kind(group: bool) -> &'static str {
    if group { "g" } else { "u" }
}

impl Members {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { project } => session.print_list(&MEMBERS, &node.read_all(&members_path(project))?),
            Self::Add { whom: Whom { project, name, group }, role } => {
                add(&node, project, name, *group, role)?;
                session.done(&format!("{name} is {role} in {project}"), &json!({ "name": name, "role": role }))
            }
            Self::Edit { whom: Whom { project, name, group }, role } => {
                set_role(&node, project, &find(&node, project, name, *group)?, role)?;
                session.done(&format!("{name} is {role} in {project}"), &json!({ "name": name, "role": role }))
            }
            Self::Remove { whom: Whom { project, name, group } } => {
                let member = find(&node, project, name, *group)?;
                session.sure(&format!("Remove {name} from {project}?"))?;
                let robots = remove(&node, project, &member)?;
                let told = format!("{name} is no longer a member of {project}{}", going_on(&robots));
                session.done(&told, &json!({ "removed": name, "robots": robots }))
            }
        }
    }
}

impl Grants {
    pub(super) fn run(&self, session: &mut Session<'_>) -> Result<Exit, Failure> {
        let node = session.connection()?;
        match self {
            Self::List { project } => session.print_list(&GRANTS, &node.read_all(&grants_path(project))?),
            Self::Add { whom: Whom { project, name, group }, pattern, role } => {
                grant(&node, project, name, *group, pattern, role)?;
                let said = format!("{name} is {role} of {project}/{pattern}");
                session.done(&said, &json!({ "name": name, "role": role }))
            }
            Self::Remove { whom: Whom { project, name, group }, pattern } => {
                let found = find_grant(&node, project, name, *group, pattern)?;
                session.sure(&format!("Remove the grant of {name} for {project}/{pattern}?"))?;
                revoke(&node, project, &found)?;
                session.done(&format!("the grant of {name} is removed"), &json!({ "removed": name }))
            }
        }
    }
}

/// Looks up a role's ID by name, ignoring case.
fn role_id(node: &Connection, name: &str) -> Result<i64, Failure> {
    let roles = node.read_all::<Role>(&format!("{API}/mesh/roles"))?;
    Ok(meant(&roles, |role| &role.name, name, "role")?.id)
}

pub(super) fn members_path(of: &str) -> String {
    format!("{}/members", project(of))
}

/// The members of a project.
pub(super) fn list(node: &Connection, of: &str) -> Result<Vec<Value>, Failure> {
    node.list(&members_path(of))
}

fn find(node: &Connection, of: &str, name: &str, group: bool) -> Result<ProjectMemberEntity, Failure> {
    let is = |member: &ProjectMemberEntity| member.entity_name == name && member.entity_type == kind(group);
    node.read_all(&members_path(of))?.into_iter().map(|member| member.typed).find(is).ok_or_else(|| {
        let cause = format!("{name:?} is not a member of {of}");
        Failure::new(Code::NotFound, cause).next(format!("portolan member list --project {of}"))
    })
}

/// Adds a member.
pub(super) fn add(node: &Connection, of: &str, name: &str, group: bool, role: &str) -> Result<(), Failure> {
    let mut request = ProjectMember { role_id: Some(role_id(node, role)?), ..ProjectMember::default() };
    if group {
        let id = Some(super::group::named(node, name)?.id);
        request.member_group = Some(MemberGroup { id, ..MemberGroup::default() });
    } else {
        request.member_user = Some(MemberUser { user_id: None, username: Some(name.into()) });
    }
    node.send(&members_path(of), &request_body(&request))
}

/// Sets the role of a user or group, adding it as a member if necessary.
pub(super) fn put(node: &Connection, of: &str, name: &str, group: bool, role: &str) -> Result<(), Failure> {
    match find(node, of, name, group) {
        Ok(member) => set_role(node, of, &member, role),
        Err(failure) if failure.code == Code::NotFound => add(node, of, name, group, role),
        Err(failure) => Err(failure),
    }
}

fn set_role(node: &Connection, of: &str, member: &ProjectMemberEntity, role: &str) -> Result<(), Failure> {
    let request = RoleRequest { role_id: Some(role_id(node, role)?), ..RoleRequest::default() };
    node.put(&format!("{}/{}", members_path(of), member.id), &request_body(&request))
}

/// Removes a member by name.
pub(super) fn remove_named(node: &Connection, of: &str, name: &str, group: bool) -> Result<(), Failure> {
    remove(node, of, &find(node, of, name, group)?).map(drop)
}

fn remove(node: &Connection, of: &str, member: &ProjectMemberEntity) -> Result<Vec<String>, Failure> {
    node.delete_maker(&format!("{}/{}", members_path(of), member.id))
}

pub(super) fn grants_path(of: &str) -> String {
    format!("{API}/mesh/projects/{}/grants", segment(of))
}

/// Lists a project's repository grants.
pub(super) fn list_grants(node: &Connection, of: &str) -> Result<Vec<Value>, Failure> {
    node.list(&grants_path(of))
}

/// Finds a repository grant by subject and pattern.
///
/// # Errors
/// [`Code::NotFound`].
pub(super) fn find_grant(
    node: &Connection,
    of: &str,
    name: &str,
    group: bool,
    pattern: &str,
) -> Result<Grant, Failure> {
    let is =
        |grant: &Grant| grant.entity_name == name && grant.entity_type == kind(group) && grant.repository == pattern;
    node.read_all(&grants_path(of))?.into_iter().map(|grant| grant.typed).find(is).ok_or_else(|| {
        let cause = format!("{name:?} has no grant for {of}/{pattern}");
        Failure::new(Code::NotFound, cause).next(format!("portolan grant list --project {of}"))
    })
}

/// Grants a role on some repositories.
pub(super) fn grant(
    node: &Connection,
    of: &str,
    name: &str,
    group: bool,
    pattern: &str,
    role: &str,
) -> Result<(), Failure> {
    let request = GrantReq {
        repository: pattern.into(),
        entity_type: kind(group).into(),
        entity_name: name.into(),
        role_id: role_id(node, role)?,
    };
    node.send(&grants_path(of), &request_body(&request))
}

/// Revokes a repository grant.
pub(super) fn revoke(node: &Connection, of: &str, grant: &Grant) -> Result<(), Failure> {
    node.delete(&format!("{}/{}", grants_path(of), grant.id))
}

#[cfg(test)]
mod tests {
    use super::super::connection::tests::canned;
    use super::*;

    const ROLES: &str = r#"[{"id":2,"name":"developer","permissions":[
        {"resource":"repository","action":"push"},{"resource":"member","action":"list"}]}]"#;

    #[test]
    fn a_member_is_added_by_the_name_of_its_role() {
        let (node, client) = canned(&[(200, ROLES), (201, "")]);
        add(&node, "team", "eve", false, "Developer").unwrap();
        let asked = client.asked.lock().clone();
        assert_eq!(asked[1], r#"POST /api/v2.0/projects/team/members {"member_user":{"username":"eve"},"role_id":2}"#);
    }

    #[test]
    fn who_is_a_member_already_gets_the_role() {
        let members =
            r#"[{"id":5,"entity_name":"eve","entity_type":"g"},{"id":6,"entity_name":"eve","entity_type":"u"}]"#;
        let (node, client) = canned(&[(200, members), (200, ROLES), (200, "")]);
        put(&node, "team", "eve", false, "developer").unwrap();
        assert_eq!(client.asked.lock()[2], r#"PUT /api/v2.0/projects/team/members/6 {"role_id":2}"#);
    }

    #[test]
    fn a_right_over_some_repositories_is_given_by_the_name_of_a_role() {
        let (node, client) = canned(&[(200, ROLES), (201, "")]);
        grant(&node, "team", "eve", true, "web/**", "developer").unwrap();
        let said = r#"{"entity_name":"eve","entity_type":"g","repository":"web/**","role_id":2}"#;
        assert_eq!(client.asked.lock()[1], format!("POST /api/v2.0/mesh/projects/team/grants {said}"));
    }
}
