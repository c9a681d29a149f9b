//! Roles: the built-in ones, and custom sets of permissions. The name of a role is the key of its record.

use api_types::mesh::{PairReq, RoleReq};
use api_types::users::PermissionPair;
use auth::policy::Permission;
use auth::policy::roles::{PROJECT_VOCABULARY, ROLES, role_name, role_permissions};
use model::{ModelError, ModelSnapshot, NamedValue, TextRules};
use protocol::record::RecordKind;
use protocol::record::governed::CustomRole;
use resources::FieldInput::{Permissions, Text};
use resources::{
    FieldSpec, GovernedResource, ItemProperty, KindAccess, KindCommands, KindRoutes, KindSpec, SecretRules, invalid,
};

use crate::Accounts;

/// Roles.
#[derive(Debug)]
pub struct RoleKind;

type NamedRole = NamedValue<CustomRole>;

impl GovernedResource for RoleKind {
    const SPEC: &'static KindSpec = &KindSpec {
        record: RecordKind::ROLE,
        noun: "role",
        access: KindAccess::Administrator,
        limit: 1000,
        routes: KindRoutes {
            path: "/mesh/roles/{role_id}",
            tag: "mesh",
            filters: &[],
            list: ("listRoles", "List built-in and custom roles."),
            create: Some(("createRole", "Create a role.")),
            get: ("getRole", "Show a role and its permissions."),
            update: ("updateRole", "Change a role."),
            delete: Some(("deleteRole", "Delete a role that no member has.")),
        },
        commands: Some(KindCommands {
            word: "role",
            section: "roles",
            about: "Manage roles: what the members of a project may do",
            columns: &[("NAME", "/name"), ("BUILT IN", "/built_in"), ("ID", "/id"), ("DESCRIPTION", "/description")],
            fields: &[
                FieldSpec::new("permissions", Permissions, "All permissions of the role, such as repository:pull")
                    .flag("permission")
                    .required(),
                FieldSpec::new("description", Text("TEXT"), "Description"),
            ],
            sends_whole: true,
            presets: None,
            ping: None,
        }),
        example: r#"{"name": "example-role", "permissions": [{"resource": "tag", "action": "list"}]}"#,
    };
    const REACHES_ALL_PROJECTS: bool = false;
    const SECRET: Option<SecretRules<Self>> = None;

    type Service = Accounts;
    type Item = NamedRole;
    type Create = RoleReq;
    type Update = RoleReq;
    type Change = RoleReq;
    type Answer = api_types::mesh::Role;

    fn apply(change: &RoleReq, role: &mut NamedRole) -> Result<(), ModelError> {
        match change.name.as_deref() {
            Some(name) if role.is.id == 0 => role.name = name.into(),
            Some(name) if *name != *role.name => return Err(invalid("a role can't be renamed")),
            Some(_) | None => {}
        }
        role.is.description = change.description.clone().unwrap_or_default();
        role.is.permissions = change.permissions.iter().flatten().map(permission).collect::<Result<_, _>>()?;
        let good: fn(char) -> bool = |c| c.is_ascii_alphanumeric() || "._- ".contains(c);
        let has = "letters, digits, spaces, . _ -";
        TextRules { good, has, ..TextRules::name("a role's name", 128) }.check(&role.name)?;
        TextRules::text("a role's description", 1024).check(&role.is.description)?;
        if ROLES.into_iter().filter_map(role_name).any(|name| Self::same_name(name, &role.name)) {
            return Err(invalid(format!("{} is the name of a built-in role", role.name)));
        }
        if role.is.permissions.is_empty() {
            return Err(invalid("a role needs at least one permission"));
        }
        Ok(())
    }

    fn in_use(snapshot: &ModelSnapshot, role: &NamedRole) -> Option<String> {
        // The message has no count, since a site that forwards the request may hold only some projects.
        let mut members = snapshot.projects().flat_map(|project| snapshot.members(&project.scope));
        let is_held = members.any(|(_, member)| member.roles.contains(&role.is.id));
        is_held.then(|| "some member has this role: give them another role first".to_owned())
    }

    async fn show(_: &Accounts, role: &NamedRole, _: Option<u32>) -> Result<Self::Answer, ModelError> {
        let built_in = role_name(role.is.id).is_some();
        let words = role.is.permissions.iter().filter_map(|word| word.split_once(':'));
        let custom = words.filter_map(|(resource, action)| Permission::from_words(resource, action));
        let pair =
            |one: Permission| PermissionPair { resource: one.resource.to_string(), action: one.action.to_string() };
        let time = |at| if built_in { api_types::Time::NEVER } else { api_types::time(at) };
        Ok(api_types::mesh::Role {
            id: role.is.id.into(),
            name: role.name.to_string(),
            description: role.is.description.clone(),
            built_in,
            permissions: role_permissions(role.is.id).iter().copied().chain(custom).map(pair).collect(),
            creation_time: time(role.is.created),
            update_time: time(role.is.updated),
        })
    }

    fn property<'a>(role: &'a NamedRole, key: &str) -> Option<ItemProperty<'a>> {
        (key == "built_in").then(|| ItemProperty::Flag(role_name(role.is.id).is_some()))
    }

    fn same_name(one: &str, other: &str) -> bool {
        one.eq_ignore_ascii_case(other)
    }

    fn built_in(id: u32) -> Option<&'static str> {
        role_name(id)
    }
}

/// A permission as it is stored. A role may have those of project robots and of the built-in roles.
fn permission(PairReq { resource, action }: &PairReq) -> Result<String, ModelError> {
    let mut allowed = PROJECT_VOCABULARY.iter().chain(ROLES.into_iter().flat_map(role_permissions));
    match Permission::from_words(resource, action) {
        Some(permission) if allowed.any(|known| *known == permission) => Ok(permission.to_string()),
        Some(permission) => Err(invalid(format!("a role can't have {permission}: it is not a project permission"))),
        None => Err(invalid(format!("there is no permission {resource}:{action}"))),
    }
}
