//! The access rules, evaluated on the snapshot alone.
//!
//! An account may do what one of its memberships allows, or what everyone may do in a public project. In a public cache
//! that covers only the repositories that are public at their upstream. A membership allows what **each** of its roles
//! does; one that is limited to some repositories does not apply to the project itself. A robot has its listed
//! permissions, and a project's robot has none outside it.

use std::sync::Arc;

use model::permission::{Permission, Resource, VIEW_FLEET};
use model::{ModelSnapshot, ProjectEntry, RobotEntry};
use protocol::record::governed::{Entity, Member, MemberKey};
use protocol::{ProjectName, RepositoryName};

use super::roles::{PROJECT_ADMIN, PROJECT_VOCABULARY, PUBLIC_PROJECT, role_name, role_permissions};
use crate::PrincipalKind;

pub use protocol::pattern::matches;

/// The target of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessTarget<'a> {
    /// The whole system.
    System,
    /// A project.
    Project(&'a ProjectName),
    /// A repository of a project.
    Repository(&'a RepositoryName),
}

impl AccessTarget<'_> {
    /// The project that the target lies in.
    pub fn project(self) -> Option<ProjectName> {
        match self {
            Self::System => None,
            Self::Project(name) => Some(name.clone()),
            Self::Repository(name) => Some(name.project()),
        }
    }

    fn project_in(self, snapshot: &ModelSnapshot) -> Option<&Arc<ProjectEntry>> {
        match self {
            Self::System => None,
            Self::Project(name) => snapshot.project(name),
            Self::Repository(name) => snapshot.project_of_repository(name),
        }
    }
}

/// The reason that an action is allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Because {
    /// The machine's own operator.
    Operator,
    /// An administrator of the system.
    Administrator,
    /// Everyone may, in a public project.
    Public,
    /// By this membership.
    Member(MemberKey),
    /// By this permission of a robot.
    Robot(String),
}

/// The namespace of permissions over the system.
pub const SYSTEM: &str = "/";
/// The namespace of permissions in all projects.
pub const EVERYWHERE: &str = "*";

/// A permission of a robot as its record has it.
#[must_use]
pub fn robot_permission(namespace: &str, permission: Permission) -> String {
    format!("{namespace} {permission}")
}

/// Returns the reason that `who` may do this; `None` if they may not.
#[must_use]
pub fn because(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Option<Because> {
    if is_shut_out(snapshot, who) {
        return None;
    }
    if is_administrator(snapshot, who) {
        return Some(if who == PrincipalKind::Operator { Because::Operator } else { Because::Administrator });
    }
    let is_open = |project: &&Arc<ProjectEntry>| is_open_to_all(snapshot, project, permission, on);
    let public = on.project_in(snapshot).filter(is_open);
    public.map(|_| Because::Public).or_else(|| own(snapshot, who, permission, on))
}

/// As [`because`]. A cached image of Docker Hub has two names, and a right on either is one on the repository.
#[must_use]
pub fn because_of_any_name(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Option<Because> {
    because(snapshot, who, permission, on).or_else(|| {
        let AccessTarget::Repository(name) = on else { return None };
        snapshot
            .both_names(name)?
            .iter()
            .find_map(|name| because(snapshot, who, permission, AccessTarget::Repository(name)))
    })
}

/// Returns the reason that `who` may do this by a right of their own, ignoring public access.
#[must_use]
pub fn own(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Option<Because> {
    if is_shut_out(snapshot, who) {
        return None;
    }
    match who {
        PrincipalKind::Operator => Some(Because::Operator),
        PrincipalKind::Anonymous => None,
        PrincipalKind::User(_) if is_administrator(snapshot, who) => Some(Because::Administrator),
        PrincipalKind::User(_) | PrincipalKind::Robot(_)
            if on.project_in(snapshot).is_some_and(|it| snapshot.is_behind(it)) =>
        {
            None
        }
        PrincipalKind::User(id) => by_membership(snapshot, id, on.project_in(snapshot)?, permission, on),
        PrincipalKind::Robot(id) => by_robot(snapshot, snapshot.robot_by_id(id)?, permission, on),
    }
}

/// Whether the account is missing or locked out.
pub(super) fn is_shut_out(snapshot: &ModelSnapshot, who: PrincipalKind) -> bool {
    match who {
        PrincipalKind::User(id) => snapshot.user_by_id(id).is_none_or(|user| snapshot.is_shut_out(&user.is)),
        PrincipalKind::Robot(id) => snapshot.robot_by_id(id).is_none_or(|robot| robot.is.is.disabled),
        PrincipalKind::Anonymous | PrincipalKind::Operator => false,
    }
}

/// Whether `who` may grant a robot a permission over a namespace of its record. Callers may grant only their own
/// rights, which excludes public access.
#[must_use]
pub fn may_hand_on(snapshot: &ModelSnapshot, who: PrincipalKind, permission: Permission, namespace: &str) -> bool {
    const READ_METADATA: Permission = Permission::new(Resource::Metadata, super::Verb::Read);
    const LIST_METADATA: Permission = Permission::new(Resource::Metadata, super::Verb::List);
    if is_administrator(snapshot, who) {
        return true;
    }
    if namespace == SYSTEM {
        return own(snapshot, who, permission, AccessTarget::System).is_some();
    }
    if let PrincipalKind::Robot(id) = who
        && namespace == EVERYWHERE
    {
        let everywhere = robot_permission(EVERYWHERE, permission);
        let robot = snapshot.robot_by_id(id).filter(|robot| robot.scope.is_none() && !is_shut_out(snapshot, who));
        return robot.is_some_and(|robot| robot.is.is.permissions.binary_search(&everywhere).is_ok());
    }
    let Ok(project) = namespace.parse::<ProjectName>() else { return false };
    let has = |permission| own(snapshot, who, permission, AccessTarget::Project(&project)).is_some();
    // Roles have no list permission for metadata that they may read item by item.
    has(permission) || (permission == LIST_METADATA && matches!(who, PrincipalKind::User(_)) && has(READ_METADATA))
}

/// Whether `who` may do this.
#[must_use]
pub fn allows(snapshot: &ModelSnapshot, who: PrincipalKind, permission: Permission, on: AccessTarget<'_>) -> bool {
    because(snapshot, who, permission, on).is_some()
}

/// Whether `who` administers the system.
#[must_use]
pub fn is_administrator(snapshot: &ModelSnapshot, who: PrincipalKind) -> bool {
    match who {
        PrincipalKind::Operator => true,
        PrincipalKind::User(id) => {
            snapshot.user_by_id(id).is_some_and(|user| user.is.administrator && !snapshot.is_shut_out(&user.is))
        }
        PrincipalKind::Anonymous | PrincipalKind::Robot(_) => false,
    }
}

/// Whether `who` may read the state of the fleet: as an administrator, or as a fleet viewer.
#[must_use]
pub fn views_fleet(snapshot: &ModelSnapshot, who: PrincipalKind) -> bool {
    let by_role = |id| {
        let mut entities = std::iter::once(Entity::User(id)).chain(snapshot.groups_of(id).map(Entity::Group));
        !is_shut_out(snapshot, who) && entities.any(|entity| snapshot.is_fleet_viewer(entity))
    };
    allows(snapshot, who, VIEW_FLEET, AccessTarget::System) || matches!(who, PrincipalKind::User(id) if by_role(id))
}

fn is_open_to_all(
    snapshot: &ModelSnapshot,
    project: &ProjectEntry,
    permission: Permission,
    on: AccessTarget<'_>,
) -> bool {
    if !project.settings.public || !PUBLIC_PROJECT.contains(&permission) || snapshot.is_behind(project) {
        return false;
    }
    match on {
        _ if !is_of_content(permission) => true,
        AccessTarget::Repository(name) => snapshot.is_public_in(project, name),
        AccessTarget::Project(_) | AccessTarget::System => !snapshot.is_partly_public(project),
    }
}

/// Whether everybody has a permission in those repositories of a cache that are public at their upstream.
#[must_use]
pub fn is_open_in_part(snapshot: &ModelSnapshot, project: &ProjectEntry, permission: Permission) -> bool {
    snapshot.is_partly_public(project) && PUBLIC_PROJECT.contains(&permission) && !snapshot.is_behind(project)
}

/// Whether a repository is in a public cache, so that everybody may pull from it if its upstream gives it to everybody.
#[must_use]
pub fn is_in_public_cache(snapshot: &ModelSnapshot, repository: &RepositoryName) -> bool {
    snapshot.project_of_repository(repository).is_some_and(|project| is_open_in_part(snapshot, project, super::PULL))
}

fn by_membership(
    snapshot: &ModelSnapshot,
    user: u32,
    project: &Arc<ProjectEntry>,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Option<Because> {
    const SEE: Permission = Permission::new(Resource::Project, super::Verb::Read);
    let gives = |(key, member): &(&MemberKey, &Arc<Member>)| {
        covers(key, permission, on) && permits(snapshot, member, permission)
    };
    // One request may ask for every permission in a project, and a user may have thousands of grants there.
    let (key, _) = if matches!(on, AccessTarget::Project(_)) && permission != SEE {
        snapshot.whole_memberships(&project.scope, user).find(gives)?
    } else {
        snapshot.memberships(&project.scope, user).find(gives)?
    };
    Some(Because::Member(key.clone()))
}

/// Whether a membership applies to this permission and target.
pub(super) fn covers(key: &MemberKey, permission: Permission, on: AccessTarget<'_>) -> bool {
    let Some(pattern) = &key.repositories else { return true };
    match on {
        AccessTarget::System => false,
        // A member of part of a project may know that it exists, and nothing else about it.
        AccessTarget::Project(_) => permission == Permission::new(Resource::Project, super::Verb::Read),
        AccessTarget::Repository(name) => is_of_content(permission) && matches(pattern, name.path()),
    }
}

/// Whether a permission concerns the content of a repository.
pub(super) const fn is_of_content(permission: Permission) -> bool {
    matches!(
        permission.resource,
        Resource::Repository
            | Resource::Artifact
            | Resource::Tag
            | Resource::Accessory
            | Resource::ArtifactAddition
            | Resource::ArtifactLabel
            | Resource::Release
            | Resource::Scan
            | Resource::Sbom
    )
}

/// Whether each role of a membership allows it. One without a role, or whose role was deleted, allows nothing.
pub(super) fn permits(snapshot: &ModelSnapshot, member: &Member, permission: Permission) -> bool {
    !member.roles.is_empty() && member.roles.iter().all(|role| role_allows(snapshot, *role, permission))
}

/// Whether a built-in or custom role allows it.
#[must_use]
pub fn role_allows(snapshot: &ModelSnapshot, role: u32, permission: Permission) -> bool {
    if role_name(role).is_some() {
        return role_permissions(role).contains(&permission);
    }
    snapshot.role_by_id(role).is_some_and(|custom| custom.is.permissions.contains(&permission.to_string()))
}

/// Whether `who` may assign this role in a project. Its administrators may assign any role, others only rights that
/// they hold. For permissions that no robot can hold, a robot needs the closest equivalent (`has_in_kind`).
#[must_use]
pub fn may_appoint(snapshot: &ModelSnapshot, who: PrincipalKind, role: u32, project: &ProjectName) -> bool {
    // Public access does not count: the role stays when the project becomes private.
    let holds = |permission| own(snapshot, who, permission, AccessTarget::Project(project)).is_some();
    has_all_of(snapshot, role, |permission| {
        holds(permission) || (matches!(who, PrincipalKind::Robot(_)) && has_in_kind(permission, &holds))
    })
}

/// Whether a robot holds the closest equivalent of a permission that no robot can hold. Reading takes no more than
/// membership of the project; a push creates repositories; the configuration equals the project itself; anything else
/// takes all robot permissions on the same resource.
fn has_in_kind(permission: Permission, holds: &impl Fn(Permission) -> bool) -> bool {
    use super::Verb;
    if PROJECT_VOCABULARY.contains(&permission) {
        return false;
    }
    if matches!(permission.action, Verb::Read | Verb::List) {
        return true;
    }
    if permission == Permission::new(Resource::Repository, Verb::Create) {
        return holds(Permission::new(Resource::Repository, Verb::Push));
    }
    if permission.resource == Resource::Configuration {
        return holds(Permission::new(Resource::Project, Verb::Update));
    }
    let mut beside = PROJECT_VOCABULARY.iter().filter(|known| known.resource == permission.resource).peekable();
    beside.peek().is_some() && beside.all(|known| holds(*known))
}

/// Whether `who` may add users to a group. They must be able to add them to every project in which the group has a
/// role, with that role, and to view the fleet if the group does.
#[must_use]
pub fn may_fill(snapshot: &ModelSnapshot, who: PrincipalKind, group: u32) -> bool {
    const ADD: Permission = Permission::new(Resource::Member, super::Verb::Create);
    let everywhere = |permission| may_hand_on(snapshot, who, permission, EVERYWHERE);
    let appoints_everywhere = |role: &u32| {
        has_all_of(snapshot, *role, |permission| everywhere(permission) || has_in_kind(permission, &everywhere))
    };
    if snapshot.is_fleet_viewer(Entity::Group(group)) && !views_fleet(snapshot, who) {
        return false;
    }
    is_administrator(snapshot, who)
        || snapshot.memberships_of_group(group).all(|(scope, member)| match snapshot.project_of(scope) {
            Some(project) => {
                allows(snapshot, who, ADD, AccessTarget::Project(&project.name))
                    && member.roles.iter().all(|role| may_appoint(snapshot, who, *role, &project.name))
            }
            // The role returns when the project is restored.
            None => everywhere(ADD) && member.roles.iter().all(appoints_everywhere),
        })
}

/// Whether `who` may know that a project exists: they may see it, or have any right in it.
#[must_use]
pub fn knows_of(snapshot: &ModelSnapshot, who: PrincipalKind, project: &ProjectEntry) -> bool {
    let see = Permission::new(Resource::Project, super::Verb::Read);
    let has_any = || match who {
        PrincipalKind::Anonymous | PrincipalKind::Operator => false,
        PrincipalKind::User(id) => snapshot.memberships(&project.scope, id).any(|(_, member)| !member.roles.is_empty()),
        PrincipalKind::Robot(id) => {
            snapshot.robot_by_id(id).is_some_and(|robot| is_given_in(snapshot, robot, &project.name))
        }
    };
    allows(snapshot, who, see, AccessTarget::Project(&project.name)) || (!is_shut_out(snapshot, who) && has_any())
}

/// Whether a robot belongs to a project, or has a permission there.
#[must_use]
pub fn is_given_in(snapshot: &ModelSnapshot, robot: &RobotEntry, project: &ProjectName) -> bool {
    match robot.scope {
        Some(scope) => snapshot.project_of(&scope).is_some_and(|own| own.name == *project),
        None => {
            let mut places = robot.is.is.permissions.iter().filter_map(|held| held.split_once(' '));
            places.any(|(place, _)| place == EVERYWHERE || place == project.as_str())
        }
    }
}

/// Whether `who` may change or remove this role of a member in a project. As [`may_appoint`], but a robot does not need
/// the permissions that no robot can hold.
#[must_use]
pub fn may_unseat(snapshot: &ModelSnapshot, who: PrincipalKind, role: u32, project: &ProjectName) -> bool {
    let is_beyond = |permission| matches!(who, PrincipalKind::Robot(_)) && !PROJECT_VOCABULARY.contains(&permission);
    has_all_of(snapshot, role, |permission| {
        is_beyond(permission) || allows(snapshot, who, permission, AccessTarget::Project(project))
    })
}

/// Whether `may` accepts all permissions of a role, or all those of a project administrator.
fn has_all_of(snapshot: &ModelSnapshot, role: u32, may: impl Fn(Permission) -> bool) -> bool {
    // Harbor's permissions of a project administrator are enough: robots and roles were set up with only those.
    if role_permissions(PROJECT_ADMIN).iter().all(|it| *it == model::permission::RELEASE || may(*it)) {
        return true;
    }
    if role_name(role).is_some() {
        return role_permissions(role).iter().all(|permission| may(*permission));
    }
    let read = |text: &String| text.split_once(':').and_then(|(what, verb)| Permission::from_words(what, verb));
    let held = |text: &String| read(text).is_some_and(&may);
    snapshot.role_by_id(role).is_some_and(|custom| custom.is.permissions.iter().all(held))
}

fn by_robot(
    snapshot: &ModelSnapshot,
    robot: &RobotEntry,
    permission: Permission,
    on: AccessTarget<'_>,
) -> Option<Because> {
    let project = on.project();
    // A project's robot has no rights elsewhere, whatever its record says.
    if let Some(scope) = robot.scope {
        let own = snapshot.project_of(&scope)?;
        if project.as_ref() != Some(&own.name) {
            return None;
        }
    }
    let held = |namespace: &str| {
        let permission = robot_permission(namespace, permission);
        robot.is.is.permissions.binary_search(&permission).is_ok().then_some(Because::Robot(permission))
    };
    match &project {
        None => held(SYSTEM),
        Some(name) => {
            snapshot.project(name)?;
            held(name.as_str()).or_else(|| held(EVERYWHERE).filter(|_| robot.scope.is_none()))
        }
    }
}
