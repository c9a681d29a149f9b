//! A project as lists show it, with facts from the features that concern it.

use auth::PrincipalKind;
use auth::policy::visibility::Visibility;
use model::entry::ProjectEntry;
use model::proxied::ProxySettings;
use storage::error::InternalError;

use crate::Admin;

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

impl Admin {
    /// Returns information about a project beyond its settings.
    pub async fn about_project(
        &self,
        visibility: &Visibility,
        project: &ProjectEntry,
    ) -> Result<ProjectDetails, InternalError> {
        let repositories = self.artifacts.count_repositories(visibility, project).await?;
        Ok(self.model.read(|snapshot| ProjectDetails {
            owner: snapshot.owner_of(project).map(|owner| owner.is.id),
            roles: match visibility.holder() {
                PrincipalKind::User(id) => auth::policy::roles::roles_of(snapshot, &project.scope, id),
                PrincipalKind::Anonymous | PrincipalKind::Robot(_) | PrincipalKind::Operator => Vec::new(),
            },
            repositories,
            upstreams: ProxySettings::upstreams_of(&project.settings)
                .into_iter()
                .filter_map(|id| Some((id, snapshot.upstreams().get(id)?.name.clone())))
                .collect(),
            is_seen_whole: visibility.sees_whole(snapshot, project),
            is_for_account: visibility.holder() != PrincipalKind::Anonymous,
            has_retention: lifecycle::has_policy(snapshot, project),
            is_gated: project.proxied.is_some() && gates::enforces_gates(snapshot, project),
            mirror_of: ProxySettings::upstreams_of(&project.settings)
                .first()
                .and_then(|id| snapshot.upstreams().get(*id))
                .filter(|upstream| upstream.open && project.settings.public)
                .map(|upstream| upstream.url.clone()),
        }))
    }
}
