//! Authorization: turns a [`Principal`] and a requested action into a [`Permit`].
//!
//! A permit proves that an action was allowed. `registry` accepts nothing else, and only [`Authorizer`] creates one.
//! The right that it proves is in its type, so a handler can't use a pull permit for a push.

mod accounts;
pub mod authorizer;
mod keys;
pub mod rights;
pub mod visibility;
mod visible;
pub mod why;

use std::marker::PhantomData;
use std::sync::Arc;

use model::{ModelSnapshot, ProjectEntry};
use protocol::record::ScopeId;
use protocol::{ProjectName, RepositoryName};

use crate::{Actor, Principal, PrincipalKind, RepositoryAction};

pub use authorizer::{
    AccessDenial, Authorizer, MAX_SCOPES, check_may_delete, permission_of, recheck_admin_permit, recheck_permit,
};
pub use keys::KeyPermit;
pub use model::permission::{LIST_ARTIFACTS, PULL, Permission, Resource, VIEW_FLEET, Verb};
pub use model::roles;
pub use rights::{AccessTarget, Because};
pub use visibility::{Parts, Visibility, VisibleRepositories};
pub use visible::{ProjectKey, VisibleModel};
pub use why::{Explanation, Step};

/// A right a permit can prove over a repository.
pub trait RepositoryRight: Send + Sync + 'static {
    /// The action it stands for.
    const ACTION: RepositoryAction;
}

/// The right to pull.
#[derive(Debug)]
pub struct PullRight;
/// The right to push.
#[derive(Debug)]
pub struct PushRight;
/// The right to delete.
#[derive(Debug)]
pub struct DeleteRight;

impl RepositoryRight for PullRight {
    const ACTION: RepositoryAction = RepositoryAction::Pull;
}
impl RepositoryRight for PushRight {
    const ACTION: RepositoryAction = RepositoryAction::Push;
}
impl RepositoryRight for DeleteRight {
    const ACTION: RepositoryAction = RepositoryAction::Delete;
}

/// Proof that someone may do `R` in `repository`.
#[derive(Debug)]
pub struct Permit<R> {
    actor: Actor,
    holder: PrincipalKind,
    repository: RepositoryName,
    project: Option<ScopeId>,
    ignores_pulls: bool,
    /// It was obtained with an access key that can't push here, or with a token for such a key.
    is_of_pull_key: bool,
    is_for_push: bool,
    may_be_to_run: bool,
    is_to_run: bool,
    fills_cache: bool,
    has_overrides: bool,
    right: PhantomData<fn() -> R>,
}

impl<R: RepositoryRight> Permit<R> {
    fn new(principal: &Principal, repository: &RepositoryName, project: Option<ScopeId>) -> Self {
        let actor = principal.actor();
        let holder = principal.kind();
        let is_for_push = principal.is_pushing(repository);
        let (repository, is_of_pull_key) =
            (repository.clone(), !principal.key_allows(RepositoryAction::Push, || project));
        Self {
            actor,
            holder,
            repository,
            project,
            ignores_pulls: false,
            is_of_pull_key,
            is_for_push,
            may_be_to_run: false,
            is_to_run: false,
            fills_cache: false,
            has_overrides: false,
            right: PhantomData,
        }
    }

    /// The same permit, with another name in records and the audit log.
    pub fn shown_as(self, actor: Actor) -> Self {
        Self { actor, ..self }
    }

    /// Whether its pulls do not count as a use of the image.
    #[must_use]
    pub const fn ignores_pulls(&self) -> bool {
        self.ignores_pulls
    }

    /// Whether a tag of the repository differs by site. It is read with the rights, which saves each pull a lock.
    pub const fn has_overrides(&self) -> bool {
        self.has_overrides
    }

    /// Whether it was obtained for a push.
    pub const fn is_for_push(&self) -> bool {
        self.is_for_push
    }

    /// The same permit for a client's request of a manifest. Any client may be a runtime, except a signing tool and one
    /// that checks with `HEAD` before its push. `is_engine` tells that the client names itself as a container engine.
    #[must_use]
    pub fn for_manifest(self, is_signer: bool, is_engine: bool, is_head: bool) -> Self {
        let is_to_write = is_signer || (is_head && self.is_for_push);
        Self { may_be_to_run: !is_to_write, is_to_run: is_engine && !self.is_for_push, ..self }
    }

    /// Returns true if a container engine reads a manifest with it, and not for a push.
    pub const fn is_to_run(&self) -> bool {
        self.is_to_run
    }

    /// Returns true if a runtime may be reading a manifest with it.
    pub const fn may_be_to_run(&self) -> bool {
        self.may_be_to_run
    }

    /// The account that holds it.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The account whose exemptions from gates it has. A key that can't push has none of its user's.
    pub const fn exempt_as(&self) -> PrincipalKind {
        if self.is_of_pull_key { PrincipalKind::Anonymous } else { self.holder }
    }

    /// The scope of the project in which the right was found; `None`: there is no such project yet.
    #[must_use]
    pub const fn project(&self) -> Option<ScopeId> {
        self.project
    }

    /// The repository it is for.
    #[must_use]
    pub const fn repository(&self) -> &RepositoryName {
        &self.repository
    }

    /// The holder.
    #[must_use]
    pub const fn actor(&self) -> &Actor {
        &self.actor
    }
}

/// Implements the getter for a permit's holder.
macro_rules! held {
    ($($permit:ident)+) => {
        $(impl $permit {
            /// The holder.
            #[must_use]
            pub const fn actor(&self) -> &Actor {
                &self.actor
            }
        })+
    };
}

held! { AdminPermit CreateProject SystemPermit ProjectPermit CreateUser UserPermit RobotPermit }

/// Proof that someone may read the catalog; it shows only what they may pull.
#[derive(Debug)]
pub struct CatalogPermit {
    visibility: Visibility,
}

impl CatalogPermit {
    /// The holder's visibility.
    #[must_use]
    pub const fn visibility(&self) -> &Visibility {
        &self.visibility
    }
}

/// Proof that someone may administer this node: its garbage, its disks, its records.
#[derive(Debug)]
pub struct AdminPermit {
    actor: Actor,
    holder: PrincipalKind,
}

impl AdminPermit {
    /// Whether the permit is still valid in another snapshot.
    #[must_use]
    pub fn holds_in(&self, snapshot: &ModelSnapshot) -> bool {
        rights::is_administrator(snapshot, self.holder)
    }
}

/// Proof that someone may read the state of the fleet. Operations that take it change nothing and reveal no secret.
#[derive(Clone, Copy, Debug)]
pub struct FleetPermit(());

/// An administrator may do all that a fleet viewer may.
impl std::ops::Deref for AdminPermit {
    type Target = FleetPermit;

    fn deref(&self) -> &FleetPermit {
        &FleetPermit(())
    }
}

/// Proof that someone may create projects.
#[derive(Debug)]
pub struct CreateProject {
    actor: Actor,
    owner: Option<u32>,
    is_robot: bool,
}

impl CreateProject {
    /// Whether its holder is a robot.
    #[must_use]
    pub const fn is_robot(&self) -> bool {
        self.is_robot
    }

    /// The user who will own the new project; `None` if a program creates it.
    #[must_use]
    pub const fn owner(&self) -> Option<u32> {
        self.owner
    }
}

/// Proof that someone holds a permission over the whole system.
#[derive(Debug)]
pub struct SystemPermit {
    actor: Actor,
    holder: PrincipalKind,
    permission: Permission,
}

impl SystemPermit {
    /// The permit to read the state of the fleet, if that is its permission.
    #[must_use]
    pub fn fleet(&self) -> Option<&FleetPermit> {
        (self.permission == VIEW_FLEET).then_some(&FleetPermit(()))
    }

    /// Whether its holder may also pull from every project there is or will be, and with `writes` push to it.
    #[must_use]
    pub fn covers_all_projects(&self, snapshot: &ModelSnapshot, writes: bool) -> bool {
        let may = |action| rights::may_hand_on(snapshot, self.holder, permission_of(action), rights::EVERYWHERE);
        may(RepositoryAction::Pull) && (!writes || may(RepositoryAction::Push))
    }

    /// The account that holds it.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The permission that it proves.
    #[must_use]
    pub const fn permission(&self) -> Permission {
        self.permission
    }
}

/// Proof that someone holds a permission in an existing project.
#[derive(Debug)]
pub struct ProjectPermit {
    actor: Actor,
    holder: PrincipalKind,
    permission: Permission,
    project: Arc<ProjectEntry>,
    within: Option<RepositoryName>,
}

impl ProjectPermit {
    /// The account that holds it.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The permission that it proves.
    #[must_use]
    pub const fn permission(&self) -> Permission {
        self.permission
    }

    /// Whether it proves exactly this permission for this repository of the project.
    #[must_use]
    pub fn covers(&self, permission: Permission, repository: &RepositoryName) -> bool {
        self.permission == permission
            && self.project.name.as_str() == repository.project_str()
            && self.within.as_ref().is_none_or(|within| within == repository)
    }

    /// Whether the permit is still valid in another snapshot: the project still exists (a later one with its name does
    /// not count), and the holder still has the permission in it.
    #[must_use]
    pub fn holds_in(&self, snapshot: &ModelSnapshot) -> bool {
        let on = self.within.as_ref().map_or(AccessTarget::Project(&self.project.name), AccessTarget::Repository);
        self.is_of_open(snapshot) && rights::allows(snapshot, self.holder, self.permission, on)
    }

    /// Whether its project still exists.
    #[must_use]
    pub fn is_of_open(&self, snapshot: &ModelSnapshot) -> bool {
        snapshot.project_of(&self.project.scope).is_some()
    }

    /// The project, as it was when the permit was made.
    #[must_use]
    pub const fn project(&self) -> &Arc<ProjectEntry> {
        &self.project
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &ProjectName {
        &self.project.name
    }
}

/// Proof that someone may create users who are not administrators.
#[derive(Debug)]
pub struct CreateUser {
    actor: Actor,
}

/// Proof that someone may act on one user's account: it is their own, or theirs to administer.
#[derive(Debug)]
pub struct UserPermit {
    actor: Actor,
    holder: PrincipalKind,
    user: u32,
    own: bool,
}

impl UserPermit {
    /// The account that holds it.
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The id of the account, which may be absent.
    #[must_use]
    pub const fn user(&self) -> u32 {
        self.user
    }

    /// Whether it is the holder's own account.
    #[must_use]
    pub const fn is_own(&self) -> bool {
        self.own
    }
}

/// Proof that someone may do something with the robots of a project, or of the system.
#[derive(Debug)]
pub struct RobotPermit {
    actor: Actor,
    holder: PrincipalKind,
    within: Option<ProjectPermit>,
}

impl RobotPermit {
    /// The account that holds it, which may grant robots only its own rights.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The project; `None`: the system.
    #[must_use]
    pub fn project(&self) -> Option<&Arc<ProjectEntry>> {
        self.within.as_ref().map(ProjectPermit::project)
    }

    /// The permit in the project; `None`: it is over the system.
    #[must_use]
    pub const fn within(&self) -> Option<&ProjectPermit> {
        self.within.as_ref()
    }
}
