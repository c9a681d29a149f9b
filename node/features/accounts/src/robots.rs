//! Robot accounts and the delegation of permissions to them.
//!
//! A caller can give a robot only permissions that it holds itself, so a robot can't be used to escalate privileges
//! (CVE-2019-16919). The same holds for a secret, which carries all permissions of its robot.

use std::sync::Arc;

use auth::policy::rights::{AccessTarget, EVERYWHERE, SYSTEM, allows, may_hand_on, robot_permission};
use auth::policy::roles::{PROJECT_VOCABULARY, SYSTEM_VOCABULARY};
use auth::policy::{Permission, Resource, RobotPermit, Verb, Visibility, recheck_permit};
use auth::{Authenticator, ClientSecret, PrincipalKind, full_name};
use model::{ModelError, ModelSnapshot, RobotChange, RobotEntry};
use protocol::ProjectName;
use protocol::record::ScopeId;

use crate::Accounts;

/// A permission requested for a robot, in a namespace of its record: `/`, `*`, or a project's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestedPermission {
    /// The namespace.
    pub namespace: String,
    /// The permission.
    pub permission: Permission,
}

/// A request to create a robot.
#[derive(Clone, Debug)]
pub struct NewRobot {
    /// Its name, without prefix and project.
    pub name: String,
    /// The requested permissions.
    pub permissions: Vec<RequestedPermission>,
    /// The lifetime in days; `None`: unlimited.
    pub days: Option<u32>,
    /// Free text.
    pub description: String,
    /// Whether it is created disabled.
    pub disabled: bool,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: bool,
}

/// A request to change a robot.
#[derive(Clone, Debug, Default)]
pub struct RobotUpdate {
    /// The new permissions; `None`: unchanged.
    pub permissions: Option<Vec<RequestedPermission>>,
    /// The lifetime in days.
    pub days: Option<Option<u32>>,
    /// Free text.
    pub description: Option<String>,
    /// Whether it is disabled.
    pub disabled: Option<bool>,
    /// Whether its pulls do not count as a use of the image.
    pub ignore_pulls: Option<bool>,
}

/// Encodes a robot's creator for its record, by id, because ids are never reused.
fn creator_word(kind: PrincipalKind) -> String {
    match kind {
        PrincipalKind::User(id) => format!("u{id}"),
        PrincipalKind::Robot(id) => format!("r{id}"),
        // The operator acts as the administrator; anonymous clients never create robots.
        PrincipalKind::Operator | PrincipalKind::Anonymous => format!("u{}", model::USER_ADMIN),
    }
}

/// Decodes the account that created a robot from a letter for its kind and its id.
#[must_use]
pub fn creator(robot: &RobotEntry) -> Option<PrincipalKind> {
    let (kind, id) = robot.is.is.creator.split_at_checked(1)?;
    let id = id.parse().ok()?;
    match kind {
        "u" => Some(PrincipalKind::User(id)),
        "r" => Some(PrincipalKind::Robot(id)),
        _ => None,
    }
}

/// Checks that these permissions are valid for a robot of `project`, or of the system.
fn check_permissions(project: Option<&ProjectName>, permissions: &[RequestedPermission]) -> Result<(), ModelError> {
    let invalid = |text: String| Err(ModelError::Invalid(text));
    for RequestedPermission { namespace, permission } in permissions {
        let vocabulary = if namespace == SYSTEM { SYSTEM_VOCABULARY } else { PROJECT_VOCABULARY };
        if !vocabulary.contains(permission) {
            return invalid(format!(
                "a robot can't be given {permission} at that level: GET /api/v2.0/permissions lists what it can"
            ));
        }
        if project.is_some_and(|own| own.as_str() != namespace) {
            return invalid("a project robot can have permissions only in its own project".into());
        }
    }
    Ok(())
}

/// Checks that `giver` may delegate all these permissions, and that each project exists.
fn check_giver<'g>(
    snapshot: &ModelSnapshot,
    giver: PrincipalKind,
    permissions: impl IntoIterator<Item = &'g RequestedPermission>,
) -> Result<(), ModelError> {
    // A body can repeat one permission a thousand times, and all other changes wait for this check.
    let mut seen = std::collections::BTreeSet::new();
    for RequestedPermission { namespace, permission } in permissions.into_iter().filter(|gift| seen.insert(*gift)) {
        if !may_hand_on(snapshot, giver, *permission, namespace) {
            return Err(ModelError::Refused(format!(
                "this account can't grant {permission} in {namespace}, because it does not hold that permission itself"
            )));
        }
        if namespace != SYSTEM && namespace != EVERYWHERE {
            let name = namespace.parse::<ProjectName>().ok();
            name.and_then(|name| snapshot.project(&name)).ok_or(ModelError::Absent("project"))?;
        }
    }
    Ok(())
}

/// Reads a robot's permissions from its record. Unreadable entries grant nothing.
#[must_use]
pub fn permissions_of(robot: &RobotEntry) -> Vec<RequestedPermission> {
    let read = |text: &String| {
        let (namespace, permission) = text.split_once(' ')?;
        let (resource, action) = permission.split_once(':')?;
        let permission = Permission::from_words(resource, action)?;
        Some(RequestedPermission { namespace: namespace.to_owned(), permission })
    };
    robot.is.is.permissions.iter().filter_map(read).collect()
}

fn record(permissions: &[RequestedPermission]) -> Vec<String> {
    permissions.iter().map(|gift| robot_permission(&gift.namespace, gift.permission)).collect()
}

/// Looks up a robot by id, if it belongs to the permit's project or to the system as the permit does.
fn robot_of<'b>(snapshot: &'b ModelSnapshot, permit: &RobotPermit, id: u32) -> Result<&'b RobotEntry, ModelError> {
    permit.within().map_or(Ok(()), |within| recheck_permit(snapshot, within))?;
    let scope = permit.project().map(|project| project.scope);
    snapshot.robot_by_id(id).filter(|robot| robot.scope == scope).ok_or(ModelError::Absent("robot"))
}

/// Whether the caller may see a robot in a list.
fn is_listed(snapshot: &ModelSnapshot, visibility: &Visibility, robot: &RobotEntry) -> bool {
    const LIST: Permission = Permission::new(Resource::Robot, Verb::List);
    match robot.scope {
        None => allows(snapshot, visibility.holder(), LIST, AccessTarget::System),
        Some(scope) => snapshot.project_of(&scope).is_some_and(|project| visibility.has(snapshot, LIST, &project.name)),
    }
}

impl Accounts {
    /// Returns the full names of the visible robots that keep working after an account is deleted: those it created,
    /// directly or through other robots. `wants` filters them by scope.
    #[must_use]
    pub fn robots_made_by(
        &self,
        visibility: &Visibility,
        maker: PrincipalKind,
        wants: impl Fn(Option<&ScopeId>) -> bool,
    ) -> Vec<String> {
        self.model.read(|snapshot| {
            let (mut robots, mut by_maker) = (Vec::new(), std::collections::BTreeMap::<u32, Vec<_>>::new());
            for robot in snapshot.robots() {
                match creator(robot) {
                    Some(by) if by == maker => robots.push(robot),
                    Some(PrincipalKind::Robot(id)) => by_maker.entry(id).or_default().push(robot),
                    _ => {}
                }
            }
            // Each site has its own block of ids, so a robot's id may be below its maker's.
            let mut next = 0;
            while let Some(id) = robots.get(next).map(|robot| robot.is.is.id) {
                robots.extend(by_maker.remove(&id).unwrap_or_default());
                next += 1;
            }
            robots.sort_unstable_by_key(|robot| robot.is.is.id);
            let left = robots
                .into_iter()
                .filter(|robot| wants(robot.scope.as_ref()) && is_listed(snapshot, visibility, robot));
            left.map(|robot| full_name(snapshot, robot)).collect()
        })
    }

    /// Creates a robot. Returns its id and its secret, which is revealed only this once.
    pub async fn create_robot(
        &self,
        permit: &RobotPermit,
        auth: &Authenticator,
        new: NewRobot,
        request: &Arc<str>,
    ) -> Result<(u32, ClientSecret), ModelError> {
        let project = permit.project().map(|project| project.name.clone());
        let NewRobot { name, permissions: gifts, days, description, disabled, ignore_pulls } = new;
        check_permissions(project.as_ref(), &gifts)?;
        let (secret, kept) = auth.new_robot_secret();
        let permissions = record(&gifts);
        let creator = creator_word(permit.holder());
        let asked = model::NewRobotEntry {
            name,
            project,
            permissions,
            days,
            description,
            disabled,
            ignore_pulls,
            creator,
            secret: kept,
        };
        let act = self.audit.act(permit.actor(), request);
        let make = self.model.change(&act, |draft| {
            permit.within().map_or(Ok(()), |within| recheck_permit(draft.snapshot, within))?;
            check_giver(draft.snapshot, permit.holder(), &gifts)?;
            draft.create_robot(&asked)
        });
        Ok((make.await?, secret))
    }

    /// Changes a robot. The caller must be allowed to delegate any new permission.
    pub async fn change_robot(
        &self,
        permit: &RobotPermit,
        id: u32,
        update: &RobotUpdate,
        request: &Arc<str>,
    ) -> Result<(), ModelError> {
        let project = permit.project().map(|project| &project.name);
        let permissions = update.permissions.as_deref();
        permissions.map_or(Ok(()), |permissions| check_permissions(project, permissions))?;
        let RobotUpdate { days, description, disabled, ignore_pulls, .. } = update.clone();
        let change = RobotChange {
            permissions: permissions.map(record),
            days,
            description,
            disabled,
            ignore_pulls,
            secret: None,
        };
        let act = self.audit.act(permit.actor(), request);
        let change = self.model.change(&act, |draft| {
            let robot = robot_of(draft.snapshot, permit, id)?;
            let (held, was) = (permissions_of(robot), &robot.is.is);
            // Enabling a robot or extending its lifetime counts as granting all its permissions again.
            let lives_longer = days.is_some_and(|days| days.unwrap_or(u32::MAX) > was.days.unwrap_or(u32::MAX));
            let is_revived = lives_longer || (was.disabled && disabled == Some(false));
            let new = permissions.unwrap_or(&held).iter().filter(|gift| is_revived || !held.contains(gift));
            check_giver(draft.snapshot, permit.holder(), new)?;
            draft.change_robot(id, &change)
        });
        change.await
    }

    /// Replaces a robot's secret, either with a chosen one in the form from `Authenticator::keep_robot_secret`, or
    /// with a generated one that is returned.
    ///
    /// # Errors
    /// [`ModelError`]; `ModelError::Refused` if the caller has fewer permissions than the robot.
    pub async fn refresh_robot(
        &self,
        permit: &RobotPermit,
        auth: &Authenticator,
        (id, chosen): (u32, Option<[u8; 32]>),
        request: &Arc<str>,
    ) -> Result<Option<ClientSecret>, ModelError> {
        let (made, kept) = match chosen {
            Some(kept) => (None, kept),
            None => {
                let (secret, kept) = auth.new_robot_secret();
                (Some(secret), kept)
            }
        };
        let change = RobotChange { secret: Some(kept), ..RobotChange::default() };
        let act = self.audit.act(permit.actor(), request);
        let refresh = self.model.change(&act, |draft| {
            let robot = robot_of(draft.snapshot, permit, id)?;
            // Anyone with the secret can act as the robot.
            let permissions = permissions_of(robot);
            permissions.iter().try_for_each(|RequestedPermission { namespace, permission }| {
                let may = may_hand_on(draft.snapshot, permit.holder(), *permission, namespace);
                let why = || ModelError::Refused("this robot has permissions that this account lacks".into());
                if may { Ok(()) } else { Err(why()) }
            })?;
            draft.change_robot(id, &change)
        });
        refresh.await?;
        Ok(made)
    }

    /// Deletes a robot.
    pub async fn delete_robot(&self, permit: &RobotPermit, id: u32, request: &Arc<str>) -> Result<(), ModelError> {
        let act = self.audit.act(permit.actor(), request);
        let delete = self.model.change(&act, |draft| {
            robot_of(draft.snapshot, permit, id)?;
            draft.delete_robot(id)
        });
        delete.await
    }
}
