//! The model as one caller may see it. The HTTP server can't read the model in any other way: `Directory::read`
//! is private to this crate. Each lookup here is filtered by the caller's [`Visibility`], or takes a permit.

use std::collections::BTreeSet;
use std::sync::Arc;

use api_types::live::SessionUser;
use model::{GroupEntry, ModelSnapshot, ProjectEntry, RobotEntry, USER_ADMIN, UserEntry};
use protocol::{Digest, ProjectName, RepositoryName};

use super::rights::AccessTarget;
use super::{
    AdminPermit, Authorizer, CreateProject, Permission, Resource, RobotPermit, SystemPermit, UserPermit, Verb,
    Visibility, VisibleRepositories, rights,
};
use crate::{Principal, PrincipalKind};

/// A project as a request names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProjectKey {
    /// By number.
    Id(i64),
    /// By name, not yet checked.
    Name(String),
}

impl ProjectKey {
    /// Looks up the project, whoever may see it.
    pub fn find<'b>(&self, snapshot: &'b ModelSnapshot) -> Option<&'b Arc<ProjectEntry>> {
        match self {
            Self::Id(id) => snapshot.project_by_id(u32::try_from(*id).ok()?),
            Self::Name(name) => snapshot.project(&name.parse().ok()?),
        }
    }
}

/// The model, filtered for one caller.
#[derive(Clone, Copy)]
pub struct VisibleModel<'b> {
    pub(super) snapshot: &'b ModelSnapshot,
    pub(super) visibility: Visibility,
}

impl Authorizer {
    /// Reads the model for a caller. `read` must not block.
    pub fn visible<T>(&self, principal: &Principal, read: impl FnOnce(VisibleModel<'_>) -> T) -> T {
        let visibility = self.visibility(principal);
        self.model.read(|snapshot| read(VisibleModel { snapshot, visibility }))
    }
}

impl<'b> VisibleModel<'b> {
    /// Limits a snapshot to what one caller may see.
    #[must_use]
    pub const fn new(snapshot: &'b ModelSnapshot, visibility: Visibility) -> Self {
        Self { snapshot, visibility }
    }

    /// Whether the caller has a permission in a whole project.
    pub fn may(self, permission: Permission, project: &ProjectName) -> bool {
        self.visibility.has(self.snapshot, permission, project)
    }

    /// A project in which the caller has any right.
    pub fn project(self, name: &ProjectName) -> Option<&'b Arc<ProjectEntry>> {
        self.snapshot.project(name).filter(|project| rights::knows_of(self.snapshot, self.visibility.holder(), project))
    }

    /// As [`Self::project`], by id.
    pub fn project_by_id(self, id: u32) -> Option<&'b Arc<ProjectEntry>> {
        self.project(&self.snapshot.project_by_id(id)?.name)
    }

    /// Whether a project of this name exists. A caller who may create projects would find that out by trying.
    pub fn is_name_taken(self, name: &ProjectName, permit: Option<&CreateProject>) -> bool {
        (permit.is_some() || self.visibility.sees(self.snapshot, name)) && self.snapshot.project(name).is_some()
    }

    /// The id of a project's owner.
    pub fn owner_id(self, project: &ProjectEntry) -> Option<u32> {
        self.snapshot.owner_of(project).map(|owner| owner.is.id)
    }

    /// The repositories of a project in which the caller has a permission.
    pub fn repositories(self, permission: Permission, project: &ProjectName) -> VisibleRepositories {
        self.visibility.repositories(self.snapshot, permission, Some(project))
    }

    /// The ids of the labels on an artifact, if the caller has `permission` in its repository.
    pub fn label_ids(self, permission: Permission, repository: &RepositoryName, digest: &Digest) -> Vec<u32> {
        let may =
            rights::allows(self.snapshot, self.visibility.holder(), permission, AccessTarget::Repository(repository));
        self.snapshot.labels_on(repository, digest).filter(|_| may).map(|label| label.is.id).collect()
    }

    /// The caller's own account. The machine's operator acts as the first administrator.
    pub fn own_account(self) -> Option<&'b UserEntry> {
        match self.visibility.holder() {
            PrincipalKind::User(id) => self.snapshot.user_by_id(id),
            PrincipalKind::Operator => self.snapshot.user_by_id(USER_ADMIN),
            PrincipalKind::Anonymous | PrincipalKind::Robot(_) => None,
        }
    }

    /// The account that a permit is for.
    pub fn account(self, permit: &UserPermit) -> Option<&'b UserEntry> {
        self.snapshot.user_by_id(permit.user())
    }

    /// All accounts.
    pub fn users(self, _: &SystemPermit) -> impl Iterator<Item = &'b UserEntry> {
        self.snapshot.users()
    }

    /// The id and name of each account. Every account may see these, to add members to a project.
    pub fn user_names(self) -> impl Iterator<Item = (u32, &'b Arc<str>)> {
        self.snapshot.users().take_while(move |_| self.is_account()).map(|user| (user.is.id, &user.name))
    }

    /// The sites that were set for an account's log-ins.
    pub fn login_at(self, user: &UserEntry) -> Option<&'b BTreeSet<String>> {
        self.snapshot.login_at(user)
    }

    /// Whether an account or group was given the role of fleet viewer.
    pub fn is_fleet_viewer(self, entity: protocol::record::governed::Entity) -> bool {
        self.snapshot.is_fleet_viewer(entity)
    }

    /// All groups. Every account may search them, to add members to a project.
    pub fn groups(self) -> impl Iterator<Item = &'b GroupEntry> {
        self.snapshot.groups().take_while(move |_| self.is_account())
    }

    /// One group.
    pub fn group(self, _: &SystemPermit, id: u32) -> Option<&'b GroupEntry> {
        self.snapshot.group_by_id(id)
    }

    /// A source's display name.
    #[must_use]
    pub fn source_label(self, source: protocol::record::governed::SourceId) -> String {
        self.snapshot.source_label(source)
    }

    /// The link between a visible account and its source.
    #[must_use]
    pub fn identity(self, user: &UserEntry) -> Option<api_types::identity::UserIdentity> {
        let external = user.is.outside.as_ref()?;
        let time = |at: protocol::Timestamp| api_types::Time::at(std::time::Duration::from_millis(at.0));
        Some(api_types::identity::UserIdentity {
            source: self.snapshot.source_label(external.source),
            name: external.login.clone(),
            id: external.subject.clone(),
            refused: match external.refused {
                None if !self.snapshot.is_source_open(external.source) => "source_closed".to_owned(),
                refused => serde_json::json!(refused).as_str().unwrap_or_default().to_owned(),
            },
            groups: self.snapshot.external_groups_of(&user.is).map(|group| group.name.to_string()).collect(),
            confirmation_time: self.snapshot.confirmation(user).map(|at| time(at.person)),
            password_kept_until: self.snapshot.password_kept_until(user).map(time),
        })
    }

    /// Harbor's form of [`Self::identity`] for a user of a provider. It never has the CLI secret.
    pub fn oidc_user(self, user: &UserEntry) -> Option<api_types::users::OidcUserInfo> {
        let external = user.is.outside.as_ref()?;
        let protocol::record::governed::SourceId::Oidc(provider) = external.source else { return None };
        Some(api_types::users::OidcUserInfo {
            id: user.is.id.into(),
            user_id: user.is.id.into(),
            subiss: format!("{}{}", external.subject, self.snapshot.oidc_provider(provider)?.issuer),
            secret: String::new(),
            creation_time: api_types::time(user.is.created),
            update_time: api_types::time(user.is.updated),
        })
    }

    /// The names of those whom a source puts in a group.
    pub fn external_member_names(self, _: &SystemPermit, group: &GroupEntry) -> Vec<String> {
        let Some(of) = group.is.outside else { return Vec::new() };
        let is_in = |user: &&UserEntry| user.is.outside.as_ref().is_some_and(|it| it.groups.contains(&of.key));
        let names: BTreeSet<_> =
            self.snapshot.users_of(of.source).filter(is_in).map(|user| user.name.to_string()).collect();
        names.into_iter().collect()
    }

    /// The names of a group's members.
    pub fn member_names(self, _: &SystemPermit, group: &GroupEntry) -> Vec<String> {
        group
            .is
            .members
            .iter()
            .filter_map(|id| self.snapshot.user_by_id(*id))
            .map(|user| user.name.to_string())
            .collect()
    }

    /// The robots of the project, or of the system, that a permit is for.
    pub fn robots(self, permit: &RobotPermit) -> impl Iterator<Item = &'b RobotEntry> {
        let scope = permit.project().map(|project| project.scope);
        self.snapshot.robots().filter(move |robot| robot.scope == scope)
    }

    /// The robots of the system and of all projects, each with the name of its project.
    pub fn all_robots(self, _: &AdminPermit) -> impl Iterator<Item = (&'b RobotEntry, Option<&'b ProjectName>)> {
        let project = move |robot: &RobotEntry| Some(&self.snapshot.project_of(robot.scope.as_ref()?)?.name);
        self.snapshot.robots().map(move |robot| (robot, project(robot)))
    }

    /// One of [`Self::robots`].
    pub fn robot(self, permit: &RobotPermit, id: u32) -> Option<&'b RobotEntry> {
        self.snapshot.robot_by_id(id).filter(|robot| robot.scope == permit.project().map(|project| project.scope))
    }

    /// The name by which a robot logs in.
    pub fn robot_name(self, robot: &RobotEntry) -> String {
        crate::full_name(self.snapshot, robot)
    }

    /// The prefix of all robots' names.
    pub fn robot_prefix(self) -> String {
        self.snapshot.robot_prefix()
    }

    /// Whether the caller may do anything at all with the content of a repository.
    #[must_use]
    pub fn has_rights_in(self, repository: &RepositoryName) -> bool {
        let all = Resource::ALL.iter().flat_map(|what| Verb::ALL.iter().map(|verb| Permission::new(*what, *verb)));
        all.filter(|it| rights::is_of_content(*it))
            .any(|it| self.repositories(it, &repository.project()).has(repository))
    }

    /// The name and id of each upstream that the caller may name for a project: all with a permit, else those that the
    /// project has already.
    pub fn upstream_ids(self, permit: Option<&SystemPermit>, present: &[u32]) -> Vec<(String, u32)> {
        let all = self.snapshot.upstreams().all().map(|upstream| (upstream.name.clone(), upstream.id));
        all.filter(|(_, id)| permit.is_some() || present.contains(id)).collect()
    }

    fn is_account(self) -> bool {
        self.visibility.holder() != PrincipalKind::Anonymous
    }
}

impl VisibleModel<'_> {
    /// The caller, if it is a user or the machine's operator.
    pub fn session_user(self) -> Option<SessionUser> {
        let admin = self.visibility.sees_all(self.snapshot);
        let views_fleet = rights::views_fleet(self.snapshot, self.visibility.holder());
        self.own_account().map(|user| SessionUser { id: user.is.id, name: user.name.to_string(), admin, views_fleet })
    }
}
