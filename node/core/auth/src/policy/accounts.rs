//! Permits for managing the accounts of users and robots.

use std::sync::Arc;

use model::permission::{Permission, Resource, Verb};
use model::{ModelSnapshot, ProjectEntry, RobotEntry};

use super::authorizer::{AccessDenial, Authorizer, denied};
use super::rights::AccessTarget;
use super::{CreateUser, ProjectKey, RobotPermit, UserPermit, rights};
use crate::{Principal, PrincipalKind};

const CREATE_USER: Permission = Permission::new(Resource::User, Verb::Create);
const UPDATE_USER: Permission = Permission::new(Resource::User, Verb::Update);
const DELETE_USER: Permission = Permission::new(Resource::User, Verb::Delete);

impl Authorizer {
    /// Issues a permit to create users: to holders of the permission, and to anonymous callers if self-registration is
    /// on.
    pub fn permit_create_user(&self, principal: &Principal) -> Result<CreateUser, AccessDenial> {
        let registers =
            || self.model.read(|snapshot| snapshot.configured_flag("self_registration").unwrap_or_default());
        let may = match principal.kind() {
            PrincipalKind::Anonymous => registers(),
            PrincipalKind::User(_) | PrincipalKind::Robot(_) | PrincipalKind::Operator => {
                self.may(principal, CREATE_USER, AccessTarget::System)
            }
        };
        if may && principal.scope_allows_administration() {
            return Ok(CreateUser { actor: principal.actor() });
        }
        Err(denied(principal))
    }

    /// Issues a permit for the account `user`: to its owner, to administrators, and, unless the account is an
    /// administrator's, to holders of the system-wide `permission`. Actions that would let the holder become that user
    /// pass no `permission`, so only the first two get it.
    ///
    /// # Errors
    /// [`AccessDenial`], the same whether the account exists or not.
    pub fn permit_user(
        &self,
        principal: &Principal,
        user: u32,
        permission: Option<Permission>,
    ) -> Result<UserPermit, AccessDenial> {
        if principal.is_anonymous() || !principal.scope_allows_administration() {
            return Err(AccessDenial::Challenge);
        }
        let own = principal.kind() == PrincipalKind::User(user);
        let holds = || permission.is_some_and(|permission| self.may(principal, permission, AccessTarget::System));
        // Otherwise a robot that manages accounts could take over an administrator's, or enable one again.
        let account = self.model.read(|snapshot| snapshot.user_by_id(user).cloned());
        let external = account.as_ref().and_then(|account| account.is.outside.as_ref());
        let is_above =
            account.as_ref().is_some_and(|it| it.is.administrator) || external.is_some_and(|it| it.administrator);
        // A source's user gets a new account at the next log-in, so deleting theirs lifts its restrictions.
        let renewed = account.as_ref().filter(|_| permission == Some(DELETE_USER) && external.is_some());
        let is_above =
            is_above || renewed.is_some_and(|it| self.model.read(|snapshot| snapshot.login_at(it).is_some()));
        let enables = renewed.is_some_and(|it| it.is.disabled);
        let may_enable = || self.may(principal, UPDATE_USER, AccessTarget::System);
        if own || self.is_administrator(principal) || (holds() && !is_above && (!enables || may_enable())) {
            return Ok(UserPermit { actor: principal.actor(), holder: principal.kind(), user, own });
        }
        Err(AccessDenial::Forbidden)
    }

    /// Issues a permit for an action on the robots of a project, or of the system.
    ///
    /// # Errors
    /// As [`Authorizer::permit_project`], [`Authorizer::permit_system`].
    pub fn permit_robots(
        &self,
        principal: &Principal,
        action: Verb,
        project: Option<&ProjectKey>,
    ) -> Result<RobotPermit, AccessDenial> {
        self.permit_robots_of(
            principal,
            action,
            project.map(|key| move |snapshot: &ModelSnapshot| key.find(snapshot).cloned()),
        )
    }

    /// Returns a robot, with a permit for an action on it.
    ///
    /// # Errors
    /// [`AccessDenial::Absent`] when there is no such robot or the caller may not see it; else as
    /// [`Authorizer::permit_robots`].
    pub fn permit_robot(
        &self,
        principal: &Principal,
        action: Verb,
        id: u32,
    ) -> Result<(RobotPermit, RobotEntry), AccessDenial> {
        let robot = self.model.read(|snapshot| snapshot.robot_by_id(id).cloned()).ok_or(AccessDenial::Absent)?;
        let find = robot.scope.map(|scope| move |snapshot: &ModelSnapshot| snapshot.project_of(&scope).cloned());
        match self.permit_robots_of(principal, action, find) {
            Err(AccessDenial::Forbidden) if self.permit_robots_of(principal, Verb::Read, find).is_err() => {
                Err(AccessDenial::Absent)
            }
            permit => Ok((permit?, robot)),
        }
    }

    fn permit_robots_of(
        &self,
        principal: &Principal,
        action: Verb,
        find: Option<impl FnOnce(&ModelSnapshot) -> Option<Arc<ProjectEntry>>>,
    ) -> Result<RobotPermit, AccessDenial> {
        let permission = Permission::new(Resource::Robot, action);
        let holder = principal.kind();
        match find {
            None => {
                let permit = self.permit_system(principal, permission)?;
                Ok(RobotPermit { actor: permit.actor, holder, within: None })
            }
            Some(find) => {
                let permit = self.permit_found_project(principal, permission, find)?;
                Ok(RobotPermit { actor: permit.actor.clone(), holder, within: Some(permit) })
            }
        }
    }

    /// Whether the account may create robots of the system, and of any project.
    #[must_use]
    pub fn makes_robots(&self, principal: &Principal) -> (bool, bool) {
        const CREATE: Permission = Permission::new(Resource::Robot, Verb::Create);
        let kind = principal.kind();
        self.model.read(|snapshot| {
            let of_system = rights::allows(snapshot, kind, CREATE, AccessTarget::System);
            let of_any = || {
                snapshot
                    .projects()
                    .any(|project| rights::allows(snapshot, kind, CREATE, AccessTarget::Project(&project.name)))
            };
            (of_system, of_system || of_any())
        })
    }
}
