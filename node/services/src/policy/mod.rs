//! From a [`Principal`] and an intent to a [`Permit`].
//!
//! A permit is the proof that someone was allowed something; [`crate::registry`] takes nothing else, and nothing but
//! [`Gate`] makes one. Which right it proves is in its type, so a handler can't use a permit to pull for a push.

mod accounts;
mod gate;
mod keys;
pub mod permission;
pub mod rights;
pub mod roles;
mod sight;
mod visible;
pub mod why;

use std::marker::PhantomData;
use std::sync::Arc;

use protocol::record::ScopeId;
use protocol::{ProjectName, RepositoryName};

use crate::auth::{Actor, Principal, PrincipalKind, RepositoryAction};
use crate::directory::{DirectorySnapshot, ProjectEntry};

pub use gate::{AccessDenial, Gate, MAX_SCOPES, permission_of};
pub use keys::KeyPermit;
pub use permission::{Permission, Resource, Verb};
pub use rights::{AccessTarget, Because};
pub use sight::{Parts, Sight, VisibleRepositories};
pub use visible::{ProjectKey, VisibleDirectory};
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
    right: PhantomData<fn() -> R>,
}

impl<R: RepositoryRight> Permit<R> {
    fn new(principal: &Principal, repository: &RepositoryName, project: Option<ScopeId>) -> Self {
        let (actor, holder, is_for_push) = (principal.actor(), principal.kind(), principal.has_push_token(repository));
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
            right: PhantomData,
        }
    }

    /// The same permit, with another name in records and the audit log.
    pub(crate) fn shown_as(self, actor: Actor) -> Self {
        Self { actor, ..self }
    }

    /// Whether its pulls do not count as a use of the image.
    #[must_use]
    pub const fn ignores_pulls(&self) -> bool {
        self.ignores_pulls
    }

    /// Whether it was obtained with a token for a push.
    pub(crate) const fn is_for_push(&self) -> bool {
        self.is_for_push
    }

    /// The same permit for a client's request of a manifest. Any client may be a runtime, except a signing tool and one
    /// that checks with `HEAD` before its push.
    #[must_use]
    pub fn for_manifest(self, is_signer: bool, is_head: bool) -> Self {
        let is_to_write = is_signer || (is_head && self.is_for_push);
        Self { may_be_to_run: !is_to_write, ..self }
    }

    /// Returns true if a runtime may be reading a manifest with it.
    pub(crate) const fn may_be_to_run(&self) -> bool {
        self.may_be_to_run
    }

    /// The account that holds it.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// The account whose exemptions from gates it has. A key that can't push has none of its person's.
    pub(crate) const fn exempt_as(&self) -> PrincipalKind {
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

    /// Who holds it.
    #[must_use]
    pub const fn actor(&self) -> &Actor {
        &self.actor
    }
}

/// Permits that say who holds them.
macro_rules! held {
    ($($permit:ident)+) => {
        $(impl $permit {
            /// Who holds it.
            #[must_use]
            pub const fn actor(&self) -> &Actor {
                &self.actor
            }
        })+
    };
}

held! { AdminPermit CreateProject SystemPermit ProjectPermit CreateUser PersonPermit RobotPermit }

/// Proof that someone may read the catalog; it shows only what they may pull.
#[derive(Debug)]
pub struct CatalogPermit {
    sight: Sight,
}

impl CatalogPermit {
    /// What its holder may see.
    #[must_use]
    pub const fn sight(&self) -> &Sight {
        &self.sight
    }
}

/// Proof that someone may administer this node: its garbage, its disks, its records.
#[derive(Debug)]
pub struct AdminPermit {
    actor: Actor,
    holder: PrincipalKind,
}

impl AdminPermit {
    /// Whether what it proves is so by another book.
    #[must_use]
    pub fn holds_in(&self, book: &DirectorySnapshot) -> bool {
        rights::is_administrator(book, self.holder)
    }
}

/// Proof that someone may make projects.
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

    /// The person who will own what is made; `None`: a program makes it.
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
    /// Whether its holder may also pull from every project there is or will be, and with `writes` push to it.
    #[must_use]
    pub fn covers_all_projects(&self, book: &DirectorySnapshot, writes: bool) -> bool {
        let may = |action| rights::may_hand_on(book, self.holder, permission_of(action), rights::EVERYWHERE);
        may(RepositoryAction::Pull) && (!writes || may(RepositoryAction::Push))
    }

    /// The account that holds it.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// Which permission.
    #[must_use]
    pub const fn permission(&self) -> Permission {
        self.permission
    }
}

/// Proof that someone holds a permission in a project that is there.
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

    /// Which permission.
    #[must_use]
    pub const fn permission(&self) -> Permission {
        self.permission
    }

    /// Whether it proves just this, for this repository of the project.
    #[must_use]
    pub fn covers(&self, permission: Permission, repository: &RepositoryName) -> bool {
        self.permission == permission
            && self.project.name.as_str() == repository.project_str()
            && self.within.as_ref().is_none_or(|within| within == repository)
    }

    /// Whether what it proves is so by another book: the project is still there, which one made later under its name is
    /// not, and the holder may still do this in it.
    #[must_use]
    pub fn holds_in(&self, book: &DirectorySnapshot) -> bool {
        let on = self.within.as_ref().map_or(AccessTarget::Project(&self.project.name), AccessTarget::Repository);
        self.is_of_open(book) && rights::allows(book, self.holder, self.permission, on)
    }

    /// Whether its project is still there.
    #[must_use]
    pub fn is_of_open(&self, book: &DirectorySnapshot) -> bool {
        book.project_of(&self.project.scope).is_some()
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

/// Proof that someone may make accounts of people, none of them an administrator's.
#[derive(Debug)]
pub struct CreateUser {
    actor: Actor,
}

/// Proof that someone may do something with one person's account: it is their own, or theirs to administer.
#[derive(Debug)]
pub struct PersonPermit {
    actor: Actor,
    holder: PrincipalKind,
    user: u32,
    own: bool,
}

impl PersonPermit {
    /// The account that holds it.
    pub(crate) const fn holder(&self) -> PrincipalKind {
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
    /// What kind of being holds it: what it gives to robots must be its own.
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
