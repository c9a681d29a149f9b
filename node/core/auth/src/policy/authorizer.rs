//! The single point of authorization: [`super::rights`] evaluates the rules, and the authorizer issues the permit.

use std::sync::Arc;

use model::permission::{Permission, Resource, VIEW_FLEET, Verb};
use model::{Model, ModelError, ModelSnapshot, ProjectEntry};
use protocol::{ProjectName, RepositoryName};

use super::rights::AccessTarget;
use super::{
    AdminPermit, CatalogPermit, CreateProject, FleetPermit, Permit, ProjectPermit, RepositoryRight, SystemPermit,
    Visibility, rights,
};
use crate::{Actor, Principal, PrincipalKind, RepositoryAction, TokenScope};

/// The reason that a permit was denied.
///
/// For registry clients it does not reveal whether something exists: without read access, absent and forbidden look the
/// same. The administration API returns [`AccessDenial::Absent`] for both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessDenial {
    /// Another credential may help: none was presented, or a token without this scope.
    #[error("log in with an account that may do this")]
    Challenge,
    /// The account lacks the right, and may know that.
    #[error("this account may not do this")]
    Forbidden,
    /// It does not exist, or this account may not know of it.
    #[error("there is no such project, or this account may not see it")]
    Absent,
}

/// The most scopes in one token. Further requested ones are not granted.
pub const MAX_SCOPES: usize = 64;

/// The permission that an action of a registry client stands for.
#[must_use]
pub const fn permission_of(action: RepositoryAction) -> Permission {
    match action {
        RepositoryAction::Pull => Permission::new(Resource::Repository, Verb::Pull),
        RepositoryAction::Push => Permission::new(Resource::Repository, Verb::Push),
        RepositoryAction::Delete => Permission::new(Resource::Artifact, Verb::Delete),
    }
}

/// Whether an account is marked as one whose pulls are no use of the image.
fn ignores_pulls(snapshot: &ModelSnapshot, account: PrincipalKind) -> bool {
    match account {
        PrincipalKind::User(id) => snapshot.user_by_id(id).is_some_and(|user| user.is.ignore_pulls),
        PrincipalKind::Robot(id) => snapshot.robot_by_id(id).is_some_and(|robot| robot.is.is.ignore_pulls),
        PrincipalKind::Anonymous | PrincipalKind::Operator => false,
    }
}

/// The reason why nobody may do something in a project, whatever their rights.
fn closure(snapshot: &ModelSnapshot, project: &ProjectEntry, action: RepositoryAction) -> Option<&'static str> {
    if snapshot.is_behind(project) {
        Some("this site has not caught up on the project")
    } else if action == RepositoryAction::Push && project.proxied.is_some() {
        Some("the project is a proxy cache, to which nobody can push")
    } else {
        None
    }
}

fn allows(snapshot: &ModelSnapshot, principal: &Principal, action: RepositoryAction, name: &RepositoryName) -> bool {
    let (project, on) = (|| snapshot.project_of_repository(name), AccessTarget::Repository(name));
    principal.key_allows(action, || project().map(|project| project.scope))
        && project().is_none_or(|project| closure(snapshot, project, action).is_none())
        && rights::because_of_any_name(snapshot, principal.kind(), permission_of(action), on).is_some()
}

impl<R: RepositoryRight> Permit<R> {
    /// Whether it comes from [`Authorizer::permit_fill`].
    #[must_use]
    pub const fn fills_cache(&self) -> bool {
        self.fills_cache
    }
}

/// The authorizer, which issues permits.
#[derive(Clone, Debug)]
pub struct Authorizer {
    pub(super) model: Arc<Model>,
}

impl Authorizer {
    /// Creates an authorizer over the snapshot of `model`.
    #[must_use]
    pub const fn new(model: Arc<Model>) -> Self {
        Self { model }
    }

    /// A permit for `R` in `repository`.
    ///
    /// # Errors
    /// [`AccessDenial`], the same whether the repository exists or not.
    pub fn permit<R: RepositoryRight>(
        &self,
        principal: &Principal,
        repository: &RepositoryName,
    ) -> Result<Permit<R>, AccessDenial> {
        self.model.read(|snapshot| {
            let project = snapshot.project_of_repository(repository).map(|project| project.scope);
            let has_overrides =
                project.is_some_and(|it| !snapshot.tag_overrides().of(&it, repository.path()).is_empty());
            let permit = Permit { has_overrides, ..Permit::<R>::new(principal, repository, project) };
            if allows(snapshot, principal, R::ACTION, repository) && principal.scope_allows(R::ACTION, repository) {
                return Ok(Permit { ignores_pulls: ignores_pulls(snapshot, principal.kind()), ..permit });
            }
            if R::ACTION == RepositoryAction::Pull && project.is_some_and(|scope| principal.scans(scope, repository)) {
                // A scanner pulls for the node itself.
                let ignores_pulls = snapshot.configured_flag("scanner_skip_update_pulltime") == Some(true);
                return Ok(Permit { holder: PrincipalKind::Operator, ignores_pulls, ..permit });
            }
            Err(denied(principal))
        })
    }

    /// Whether this site has yet to catch up on a repository's project, and the caller may be told so.
    #[must_use]
    pub fn awaits_records(&self, principal: &Principal, repository: &RepositoryName) -> bool {
        self.model.may_be_behind()
            && self.model.read(|snapshot| {
                let project = snapshot.project_of_repository(repository).filter(|it| snapshot.is_behind(it));
                project.is_some_and(|it| it.settings.public || rights::knows_of(snapshot, principal.kind(), it))
            })
    }

    /// A permit to fill a proxy cache from a file. Its images pass for the upstream's, so only an administrator may.
    pub fn permit_fill<R: RepositoryRight>(
        &self,
        principal: &Principal,
        repository: &RepositoryName,
    ) -> Option<Permit<R>> {
        let cache = self.model.read(|snapshot| {
            snapshot.project_of_repository(repository).filter(|it| it.proxied.is_some()).map(|it| it.scope)
        })?;
        let may = R::ACTION == RepositoryAction::Push
            && self.is_administrator(principal)
            && principal.scope_allows(R::ACTION, repository)
            && principal.key_allows(R::ACTION, || Some(cache));
        may.then(|| Permit { fills_cache: true, ..Permit::new(principal, repository, Some(cache)) })
    }

    /// Issues the permit of a replication rule, whose author had rights in all projects. It has no holder, so it gets
    /// none of the gate exemptions of pushers and scanners. `project` is the one that the rule began with.
    pub fn permit_of_rule<R: RepositoryRight>(
        &self,
        actor: Actor,
        repository: &RepositoryName,
        project: Option<protocol::record::ScopeId>,
    ) -> Permit<R> {
        let project = project.or_else(|| {
            self.model.read(|snapshot| snapshot.project(&repository.project()).map(|project| project.scope))
        });
        let (holder, repository) = (PrincipalKind::Anonymous, repository.clone());
        let right = std::marker::PhantomData;
        Permit {
            actor,
            holder,
            repository,
            project,
            ignores_pulls: false,
            is_of_pull_key: false,
            is_for_push: false,
            may_be_to_run: false,
            is_to_run: false,
            fills_cache: false,
            has_overrides: false,
            right,
        }
    }

    /// Whether the account behind `principal` has the right, within the limits of its access key, regardless of the
    /// token presented. The token service checks this, so that a token never holds a right that its bearer lacked.
    #[must_use]
    pub fn allows(&self, principal: &Principal, action: RepositoryAction, repository: &RepositoryName) -> bool {
        self.model.read(|snapshot| allows(snapshot, principal, action, repository))
    }

    /// The reason why nobody may do something in a repository. Only those who have the right may be told.
    #[must_use]
    pub fn closure(&self, action: RepositoryAction, repository: &RepositoryName) -> Option<&'static str> {
        self.model.read(|snapshot| closure(snapshot, snapshot.project_of_repository(repository)?, action))
    }

    /// Whether a repository is in a public cache, where `principal` may pull it if the upstream gives it to everybody.
    #[must_use]
    pub fn may_visit(&self, principal: &Principal, repository: &RepositoryName) -> bool {
        self.model.read(|snapshot| {
            let scope = || snapshot.project_of_repository(repository).map(|project| project.scope);
            rights::is_in_public_cache(snapshot, repository) && principal.key_allows(RepositoryAction::Pull, scope)
        })
    }

    /// Whether the account behind `principal` has a permission, regardless of the credential presented.
    #[must_use]
    pub fn may(&self, principal: &Principal, permission: Permission, on: AccessTarget<'_>) -> bool {
        self.model.read(|snapshot| rights::because_of_any_name(snapshot, principal.kind(), permission, on).is_some())
    }

    /// Returns the caller's visibility. A registry token sees only what an anonymous client does.
    #[must_use]
    pub fn visibility(&self, principal: &Principal) -> Visibility {
        let all = principal.scope_allows_administration();
        Visibility::of(if all { principal.kind() } else { PrincipalKind::Anonymous })
    }

    /// Whether the account behind `principal` administers the system, and presents a credential that allows
    /// administration.
    #[must_use]
    pub fn is_administrator(&self, principal: &Principal) -> bool {
        principal.scope_allows_administration()
            && self.model.read(|snapshot| rights::is_administrator(snapshot, principal.kind()))
    }

    /// Returns the scopes for a token: the parts of `asked` that the account behind `principal` has a right to. Every
    /// requested repository is listed, even with no action.
    #[must_use]
    pub fn grant(&self, principal: &Principal, asked: &[TokenScope]) -> Vec<TokenScope> {
        let mut granted = Vec::new();
        for scope in asked.iter().take(MAX_SCOPES) {
            match scope {
                TokenScope::Catalog => granted.extend(self.permit_catalog(principal).ok().map(|_| TokenScope::Catalog)),
                TokenScope::Repository { name, actions } => {
                    // A cache asks its upstream only when the pull arrives, and the permit for that pull decides.
                    let is_left_open = |action| action == RepositoryAction::Pull && self.may_visit(principal, name);
                    let is_granted = |action| self.allows(principal, action, name) || is_left_open(action);
                    let allowed = actions.iter().copied().filter(|action| is_granted(*action));
                    // Even with no action left: the token then shows that this was requested and refused.
                    granted.push(TokenScope::Repository { name: name.clone(), actions: allowed.collect() });
                }
            }
        }
        granted
    }

    /// A permit to read the catalog: anyone who logged in, limited to what they may pull.
    ///
    /// # Errors
    /// [`AccessDenial::Challenge`] for the anonymous and for tokens without the scope.
    pub fn permit_catalog(&self, principal: &Principal) -> Result<CatalogPermit, AccessDenial> {
        match principal.kind() {
            PrincipalKind::User(_) | PrincipalKind::Robot(_) | PrincipalKind::Operator
                if principal.scope_allows_catalog() =>
            {
                Ok(CatalogPermit { visibility: Visibility::of(principal.kind()) })
            }
            PrincipalKind::User(_) | PrincipalKind::Robot(_) | PrincipalKind::Operator | PrincipalKind::Anonymous => {
                Err(denied(principal))
            }
        }
    }

    /// A permit to administer this node.
    ///
    /// # Errors
    /// [`AccessDenial`] for everyone but administrators, and for tokens.
    pub fn permit_administration(&self, principal: &Principal) -> Result<AdminPermit, AccessDenial> {
        if self.is_administrator(principal) {
            return Ok(AdminPermit { actor: principal.actor(), holder: principal.kind() });
        }
        Err(denied(principal))
    }

    /// Issues a permit to create projects: to administrators, to robots with the permission, and to users if everyone
    /// may.
    pub fn permit_create_project(&self, principal: &Principal) -> Result<CreateProject, AccessDenial> {
        const CREATE: Permission = Permission::new(Resource::Project, Verb::Create);
        let everyone = || {
            let set = self.model.read(|snapshot| snapshot.configured_text("project_creation_restriction"));
            set.is_none_or(|set| set == "everyone")
        };
        let (may, owner) = match principal.kind() {
            PrincipalKind::User(id) => (self.is_administrator(principal) || everyone(), Some(id)),
            PrincipalKind::Robot(_) | PrincipalKind::Operator => {
                (self.may(principal, CREATE, AccessTarget::System), None)
            }
            PrincipalKind::Anonymous => (false, None),
        };
        if may && principal.scope_allows_administration() {
            return Ok(CreateProject {
                actor: principal.actor(),
                owner,
                is_robot: matches!(principal.kind(), PrincipalKind::Robot(_)),
            });
        }
        Err(denied(principal))
    }

    /// Issues a permit for a system-wide permission.
    ///
    /// # Errors
    /// [`AccessDenial`] for those who lack it, and for tokens of registry clients.
    pub fn permit_system(&self, principal: &Principal, permission: Permission) -> Result<SystemPermit, AccessDenial> {
        let may = self.model.read(|snapshot| match permission {
            VIEW_FLEET => rights::views_fleet(snapshot, principal.kind()),
            _ => rights::allows(snapshot, principal.kind(), permission, AccessTarget::System),
        });
        if may && principal.scope_allows_administration() {
            return Ok(SystemPermit { actor: principal.actor(), holder: principal.kind(), permission });
        }
        Err(denied(principal))
    }

    /// A permit to read the state of the fleet, for fleet viewers and administrators.
    pub fn permit_fleet(&self, principal: &Principal) -> Option<FleetPermit> {
        self.permit_system(principal, VIEW_FLEET).ok()?.fleet().copied()
    }

    /// A fleet viewer's permit in the project of a repository. It proves [`VIEW_FLEET`] there, and no right to content.
    pub fn permit_fleet_in(&self, principal: &Principal, repository: &RepositoryName) -> Option<ProjectPermit> {
        let SystemPermit { actor, holder, permission } = self.permit_system(principal, VIEW_FLEET).ok()?;
        let project = self.model.read(|snapshot| snapshot.project_of_repository(repository).cloned())?;
        Some(ProjectPermit { actor, holder, permission, project, within: Some(repository.clone()) })
    }

    /// A permit for something in a project.
    ///
    /// # Errors
    /// [`AccessDenial::Absent`]: no such project, or this user may not see it. [`AccessDenial::Challenge`]: the same
    /// for anonymous callers. [`AccessDenial::Forbidden`]: the project is visible, but the action is not permitted.
    pub fn permit_project(
        &self,
        principal: &Principal,
        permission: Permission,
        key: &super::ProjectKey,
    ) -> Result<ProjectPermit, AccessDenial> {
        self.permit_found_project(principal, permission, |snapshot| key.find(snapshot).cloned())
    }

    pub(crate) fn permit_found_project(
        &self,
        principal: &Principal,
        permission: Permission,
        find: impl FnOnce(&ModelSnapshot) -> Option<Arc<ProjectEntry>>,
    ) -> Result<ProjectPermit, AccessDenial> {
        if !principal.scope_allows_administration() {
            return Err(AccessDenial::Challenge);
        }
        self.model.read(|snapshot| {
            let may = |permission, name: &ProjectName| {
                rights::allows(snapshot, principal.kind(), permission, AccessTarget::Project(name))
            };
            match find(snapshot) {
                Some(project) if may(permission, &project.name) => {
                    let (actor, holder) = (principal.actor(), principal.kind());
                    Ok(ProjectPermit { actor, holder, permission, project, within: None })
                }
                _ if principal.is_anonymous() => Err(AccessDenial::Challenge),
                Some(project) if rights::knows_of(snapshot, principal.kind(), &project) => Err(AccessDenial::Forbidden),
                Some(_) | None => Err(AccessDenial::Absent),
            }
        })
    }

    /// As [`Authorizer::permit_project`], for an action in one of its repositories. Callers whose right covers only that
    /// repository get it too.
    ///
    /// # Errors
    /// As [`Authorizer::permit_project`].
    pub fn permit_in_repository(
        &self,
        principal: &Principal,
        permission: Permission,
        repository: &RepositoryName,
    ) -> Result<ProjectPermit, AccessDenial> {
        if principal.scope_allows_administration()
            && self.may(principal, permission, AccessTarget::Repository(repository))
        {
            let project = self.model.read(|snapshot| snapshot.project(&repository.project()).cloned());
            let (actor, holder) = (principal.actor(), principal.kind());
            let within = Some(repository.clone());
            let permit = |project| ProjectPermit { actor, holder, permission, project, within };
            return project.map(permit).ok_or(AccessDenial::Absent);
        }
        self.permit_found_project(principal, permission, |snapshot| snapshot.project(&repository.project()).cloned())
    }
}

pub(super) fn denied(principal: &Principal) -> AccessDenial {
    match principal.kind() {
        PrincipalKind::Anonymous => AccessDenial::Challenge,
        // A token that lacks the scope: the client should ask for another.
        PrincipalKind::User(_) | PrincipalKind::Robot(_) | PrincipalKind::Operator if !principal.is_interactive() => {
            AccessDenial::Challenge
        }
        PrincipalKind::User(_) | PrincipalKind::Robot(_) | PrincipalKind::Operator => AccessDenial::Forbidden,
    }
}

/// Checks the permit again before writing: rights may have changed while the client sent the body.
pub fn recheck_permit(snapshot: &ModelSnapshot, permit: &ProjectPermit) -> Result<(), ModelError> {
    if permit.holds_in(snapshot) {
        Ok(())
    } else if permit.is_of_open(snapshot) {
        Err(not_any_more())
    } else {
        Err(ModelError::Absent("project"))
    }
}

/// Refuses a holder who may not delete the project's images. Whoever changes or runs its retention decides what is
/// deleted, so the permissions for retention alone are not enough.
pub fn check_may_delete(snapshot: &ModelSnapshot, permit: &ProjectPermit) -> Result<(), ModelError> {
    let needed = permission_of(RepositoryAction::Delete);
    if rights::allows(snapshot, permit.holder(), needed, AccessTarget::Project(permit.name())) {
        return Ok(());
    }
    Err(ModelError::Refused(format!(
        "retention deletes images, so changing or running it also needs the permission {needed}"
    )))
}

/// Like [`recheck_permit`], for a system administrator.
pub fn recheck_admin_permit(snapshot: &ModelSnapshot, permit: &AdminPermit) -> Result<(), ModelError> {
    if permit.holds_in(snapshot) { Ok(()) } else { Err(not_any_more()) }
}

fn not_any_more() -> ModelError {
    ModelError::Refused("this account may not do this any more".into())
}
