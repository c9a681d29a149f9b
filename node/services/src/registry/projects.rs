//! Projects, created by permitted users or by an administrator's push.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::ProjectName;
use protocol::record::governed::{Metadata, Quota};

use super::{InternalFault, Registry, members};
use crate::auth::PrincipalKind;
use crate::directory::{self, DirectoryError, DirectorySnapshot, ProjectEntry, ProxySettings};
use crate::policy::{AdminPermit, CreateProject, ProjectPermit, Sight, VisibleDirectory, rights};
use storage::meta::Act;

/// Most projects that a user other than a system administrator may own.
const MAX_OWNED: usize = 1000;

/// A request to create a project.
#[derive(Clone, Debug)]
pub struct NewProject {
    /// Its name.
    pub name: ProjectName,
    /// Whether anyone may pull.
    pub public: bool,
    /// Whether a manifest may name content that is not here.
    pub sparse: bool,
    /// Further settings.
    pub metadata: Metadata,
    /// The quota in bytes. `Some(None)`: unlimited; `None`: the system default.
    pub quota: Option<Option<u64>>,
}

/// Information about a project beyond its settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProjectDetails {
    /// The id of its owner, if the account still exists.
    pub owner: Option<u32>,
    /// The caller's roles, strongest first.
    pub roles: Vec<u32>,
    /// The number of repositories.
    pub repositories: u64,
    /// Its upstreams by id and name, in priority order.
    pub upstreams: Vec<(u32, String)>,
    /// The URL of the first upstream, if anyone may pull its content through the project. Used to configure runtimes.
    pub mirror_of: Option<String>,
    /// Whether it is a proxy cache that enforces a gate.
    pub is_gated: bool,
    /// Whether it has retention rules or a schedule for them.
    pub has_retention: bool,
    /// Whether the caller sees all of its repositories, and not only those of a grant.
    pub is_seen_whole: bool,
    /// Whether the caller is authenticated. Site names are hidden from everyone else.
    pub is_for_account: bool,
}

/// Checks the permit again before writing: rights may have changed while the client sent the body.
pub(super) fn still(book: &DirectorySnapshot, permit: &ProjectPermit) -> Result<(), DirectoryError> {
    if permit.holds_in(book) {
        Ok(())
    } else if permit.is_of_open(book) {
        Err(not_any_more())
    } else {
        Err(DirectoryError::Absent("project"))
    }
}

/// Like [`still`], for a system administrator.
pub(super) fn still_administers(book: &DirectorySnapshot, permit: &AdminPermit) -> Result<(), DirectoryError> {
    if permit.holds_in(book) { Ok(()) } else { Err(not_any_more()) }
}

/// Checks that a user may own one more project.
fn has_room(book: &DirectorySnapshot, owner: Option<u32>) -> Result<(), DirectoryError> {
    let owner = owner.filter(|id| !rights::is_administrator(book, PrincipalKind::User(*id)));
    let Some(owner) = owner.and_then(|id| book.user_by_id(id)) else { return Ok(()) };
    let is_theirs = |project: &&Arc<ProjectEntry>| book.owner_of(project).is_some_and(|is| is.is.id == owner.is.id);
    if book.projects().filter(is_theirs).count() < MAX_OWNED {
        return Ok(());
    }
    Err(DirectoryError::Refused(format!(
        "this account has reached its limit of {MAX_OWNED} projects: delete some, or ask an administrator of the \
         system to create this one"
    )))
}

fn not_any_more() -> DirectoryError {
    DirectoryError::Refused("this account may not do this any more".into())
}

impl NewProject {
    /// A private project, as a push creates it.
    #[must_use]
    pub const fn named(name: ProjectName) -> Self {
        Self { name, public: false, sparse: false, metadata: Metadata::new(), quota: None }
    }
}

impl Registry {
    /// Creates a project without checking permissions. The caller must have authorized the owner, or act as the node
    /// itself.
    pub(super) async fn make_project(
        &self,
        act: &Act,
        new: NewProject,
        owner: Option<u32>,
    ) -> Result<Arc<ProjectEntry>, DirectoryError> {
        let mut nonce = [0; 16];
        self.entropy.fill(&mut nonce);
        let quota = new.quota.map(|bytes| Quota { bytes, ..Quota::default() });
        let NewProject { name, public, sparse, metadata, .. } = new;
        let asked = directory::NewProjectEntry { name: name.clone(), public, sparse, metadata, owner, quota, nonce };
        let make = self.directory.change(act, |draft| {
            has_room(draft.book, owner)?;
            draft.create_project(&asked)
        });
        make.await?;
        let made = self.directory.read(|book| book.project(&name).cloned());
        made.ok_or(DirectoryError::Absent("project"))
    }

    /// Creates a project for a permitted caller. A user becomes its administrator.
    pub async fn create_project(
        &self,
        permit: &CreateProject,
        mut new: NewProject,
        request: &Arc<str>,
    ) -> Result<Arc<ProjectEntry>, DirectoryError> {
        let act = self.act(permit.actor(), request);
        if permit.is_robot() {
            new.metadata.insert(directory::MADE_BY_ROBOT.into(), "true".into());
        }
        self.make_project(&act, new, permit.owner()).await
    }

    /// Deletes a project that has no repositories.
    pub async fn delete_project(&self, permit: &ProjectPermit, request: &Arc<str>) -> Result<(), DirectoryError> {
        self.store.make_room();
        let act = self.act(permit.actor(), request);
        let delete = self.directory.change(&act, |draft| {
            still(draft.book, permit)?;
            draft.delete_project(permit.name(), false)
        });
        delete.await
    }

    /// Deletes a project with all its content. It can be undone until its bytes are collected.
    pub async fn delete_full_project(
        &self,
        permit: &AdminPermit,
        name: &ProjectName,
        request: &Arc<str>,
    ) -> Result<(), DirectoryError> {
        self.store.make_room();
        let act = self.act(permit.actor(), request);
        let delete = self.directory.change(&act, |draft| {
            still_administers(draft.book, permit)?;
            draft.delete_project(name, true)
        });
        delete.await
    }

    /// Returns the visible projects that match `wants`, by name. The filter runs first because it is cheaper than the
    /// visibility check.
    #[must_use]
    pub fn seen_projects(
        &self,
        sight: &Sight,
        wants: impl Fn(VisibleDirectory<'_>, &ProjectEntry) -> bool,
    ) -> Vec<Arc<ProjectEntry>> {
        self.directory.read(|book| {
            let seen = book.projects().filter(|project| sight.sees(book, &project.name));
            seen.filter(|project| wants(VisibleDirectory { book, sight: *sight }, project)).cloned().collect()
        })
    }

    /// Returns information about a project beyond its settings.
    pub async fn about_project(&self, sight: &Sight, project: &ProjectEntry) -> Result<ProjectDetails, InternalFault> {
        let repositories = self.count_repositories(sight, project).await?;
        Ok(self.directory.read(|book| ProjectDetails {
            owner: book.owner_of(project).map(|owner| owner.is.id),
            roles: match sight.holder() {
                PrincipalKind::User(id) => members::roles_of(book, &project.scope, id),
                PrincipalKind::Anonymous | PrincipalKind::Robot(_) | PrincipalKind::Operator => Vec::new(),
            },
            repositories,
            upstreams: ProxySettings::upstreams_of(&project.settings)
                .into_iter()
                .filter_map(|id| Some((id, book.upstreams().get(id)?.name.clone())))
                .collect(),
            is_seen_whole: sight.sees_whole(book, project),
            is_for_account: sight.holder() != PrincipalKind::Anonymous,
            has_retention: super::retention::has_policy(book, project),
            is_gated: project.proxied.is_some() && super::security::enforces_gates(book, project),
            mirror_of: ProxySettings::upstreams_of(&project.settings)
                .first()
                .and_then(|id| book.upstreams().get(*id))
                .filter(|upstream| upstream.open && project.settings.public)
                .map(|upstream| upstream.url.clone()),
        }))
    }

    /// Counts the members of a project for each built-in role.
    #[must_use]
    pub fn count_members(&self, permit: &ProjectPermit) -> BTreeMap<u32, u32> {
        self.directory.read(|book| {
            let whole = book.members(&permit.project().scope).filter(|(key, _)| key.repositories.is_none());
            let mut counts = BTreeMap::new();
            for role in whole.filter_map(|(_, member)| members::weakest(member)) {
                *counts.entry(role).or_default() += 1;
            }
            counts
        })
    }
}
