//! A caller's visibility. All code that lists, counts, searches, sorts or names items checks a [`Visibility`], which only
//! the authorizer or a permit creates.
//!
//! Repository visibility is computed once for a whole list, not for each row: [`VisibleRepositories`] holds the result
//! while the list is built. Seeing nothing is a separate variant there, so that no list can mistake it for unrestricted
//! access.

use std::collections::{BTreeSet, HashMap};

use model::permission::{Permission, Resource, Verb};
use model::{ModelSnapshot, ProjectEntry, PublicPaths};
use protocol::{ProjectName, RepositoryName};
use storage::meta::RepositoryFilter;

use super::rights;
use super::rights::{AccessTarget, Because};
use crate::PrincipalKind;

/// The permission to know of a project.
const SEE_PROJECT: Permission = Permission::new(Resource::Project, Verb::Read);

/// The visibility of one caller.
#[derive(Clone, Copy, Debug)]
pub struct Visibility {
    holder: PrincipalKind,
}

impl Visibility {
    pub(super) const fn of(holder: PrincipalKind) -> Self {
        Self { holder }
    }

    /// The account that it belongs to.
    #[must_use]
    pub const fn holder(&self) -> PrincipalKind {
        self.holder
    }

    /// Whether everything is visible.
    #[must_use]
    pub fn sees_all(&self, snapshot: &ModelSnapshot) -> bool {
        rights::is_administrator(snapshot, self.holder)
    }

    /// Whether a project is visible.
    #[must_use]
    pub fn sees(&self, snapshot: &ModelSnapshot, project: &ProjectName) -> bool {
        self.has(snapshot, SEE_PROJECT, project)
    }

    /// Whether the holder has this permission on a whole project.
    #[must_use]
    pub fn has(&self, snapshot: &ModelSnapshot, permission: Permission, project: &ProjectName) -> bool {
        rights::allows(snapshot, self.holder, permission, AccessTarget::Project(project))
    }

    /// Whether a project is visible as a whole, including its totals. A right over some of its repositories is not
    /// enough.
    #[must_use]
    pub fn sees_whole(&self, snapshot: &ModelSnapshot, project: &ProjectEntry) -> bool {
        // The totals of a public cache include the repositories that only its members see.
        let reason = if snapshot.is_partly_public(project) { rights::own } else { rights::because };
        match (reason(snapshot, self.holder, SEE_PROJECT, AccessTarget::Project(&project.name)), self.holder) {
            (None, _) => false,
            (Some(Because::Member(_)), PrincipalKind::User(id)) => snapshot
                .memberships(&project.scope, id)
                .any(|(key, member)| key.repositories.is_none() && rights::permits(snapshot, member, SEE_PROJECT)),
            (Some(_), _) => true,
        }
    }

    /// The repositories, of one project or of all, that may be seen by `permission`.
    #[must_use]
    pub fn repositories(
        &self,
        snapshot: &ModelSnapshot,
        permission: Permission,
        project: Option<&ProjectName>,
    ) -> VisibleRepositories {
        if project.is_none() && self.sees_all(snapshot) {
            return VisibleRepositories::Everything;
        }
        let mut parts = HashMap::new();
        let mut look = |name: &ProjectName| {
            let part = if self.has(snapshot, permission, name) {
                Part::Whole
            } else {
                let patterns = patterns(snapshot, self.holder, permission, name);
                let public = public_paths(snapshot, self.holder, permission, name);
                let is_behind = snapshot.project(name).is_some_and(|it| snapshot.is_behind(it));
                if (patterns.is_empty() && public.is_none()) || is_behind {
                    return;
                }
                Part::Matching { patterns, has_two_names: snapshot.is_only_hub(name), public }
            };
            parts.insert(name.clone(), part);
        };
        match project {
            Some(name) => look(name),
            None => snapshot.projects().for_each(|project| look(&project.name)),
        }
        if parts.is_empty() { VisibleRepositories::Nothing } else { VisibleRepositories::Parts(Parts(parts)) }
    }
}

/// The repositories for which a caller has a permission, according to [`rights::allows`].
#[derive(Clone, Debug)]
pub enum VisibleRepositories {
    /// No repository.
    Nothing,
    /// Those of some projects.
    Parts(Parts),
    /// All repositories.
    Everything,
}

/// The visible parts of one or more projects.
#[derive(Clone, Debug)]
pub struct Parts(HashMap<ProjectName, Part>);

/// The visible part of one project.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Whole,
    /// Repositories whose path meets one of the patterns; in a cache of Docker Hub, by either name.
    Matching {
        patterns: Vec<String>,
        has_two_names: bool,
        /// In a public cache, the repositories that everybody sees besides those.
        public: Option<PublicPaths>,
    },
}

impl VisibleRepositories {
    /// Whether no repository can be visible.
    #[must_use]
    pub const fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }

    /// Whether every repository of a project is visible.
    #[must_use]
    pub fn has_all_of(&self, project: &ProjectName) -> bool {
        match self {
            Self::Nothing => false,
            Self::Parts(parts) => parts.0.get(project) == Some(&Part::Whole),
            Self::Everything => true,
        }
    }

    /// Whether a repository is visible.
    #[must_use]
    pub fn has(&self, repository: &RepositoryName) -> bool {
        match self {
            Self::Nothing => false,
            Self::Parts(parts) => parts.has(repository),
            Self::Everything => true,
        }
    }
}

impl Parts {
    /// The projects that are at least partly visible.
    #[must_use]
    pub fn projects(&self) -> BTreeSet<ProjectName> {
        self.0.keys().cloned().collect()
    }

    /// Whether some project is only partly visible, so that each name has to be checked.
    #[must_use]
    pub fn is_parted(&self) -> bool {
        self.0.values().any(|part| *part != Part::Whole)
    }

    fn has(&self, repository: &RepositoryName) -> bool {
        self.0.get(&repository.project()).is_some_and(|part| match part {
            Part::Whole => true,
            Part::Matching { public: Some(public), .. } if public.contains(repository.path()) => true,
            Part::Matching { patterns, has_two_names, .. } => {
                let short = model::short_hub_path(repository.path()).filter(|_| *has_two_names);
                let mut paths = std::iter::once(repository.path()).chain(short);
                paths.any(|path| patterns.iter().any(|pattern| rights::matches(pattern, path)))
            }
        })
    }
}

impl RepositoryFilter for VisibleRepositories {
    fn wants(&self, repository: &str) -> bool {
        match self {
            Self::Nothing => false,
            Self::Parts(parts) => repository.parse().is_ok_and(|name| parts.has(&name)),
            Self::Everything => true,
        }
    }
}

/// The repositories of a public cache in which everybody has a permission. `None` for any other project.
fn public_paths(
    snapshot: &ModelSnapshot,
    who: PrincipalKind,
    permission: Permission,
    name: &ProjectName,
) -> Option<PublicPaths> {
    let project = snapshot.project(name).filter(|it| rights::is_open_in_part(snapshot, it, permission))?;
    (!rights::is_shut_out(snapshot, who)).then(|| snapshot.public_paths(&project.scope))
}

/// The parts of a project in which a user has a permission.
fn patterns(snapshot: &ModelSnapshot, who: PrincipalKind, permission: Permission, name: &ProjectName) -> Vec<String> {
    let (PrincipalKind::User(id), Some(project)) = (who, snapshot.project(name)) else { return Vec::new() };
    if !rights::is_of_content(permission) || snapshot.user_by_id(id).is_none_or(|user| snapshot.is_shut_out(&user.is)) {
        return Vec::new();
    }
    let memberships = snapshot.memberships(&project.scope, id);
    let held = memberships.filter(|(_, member)| rights::permits(snapshot, member, permission));
    held.filter_map(|(key, _)| key.repositories.clone()).collect()
}
