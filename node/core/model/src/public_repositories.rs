//! The repositories that everybody may read.
//!
//! In a public project these are all of them, unless it is a proxy cache. A cache may hold what only its upstream's login
//! opens, so there a repository is public only after the cache has found it to be. The snapshot holds the result, so that
//! a permission check needs no further lock.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::RepositoryName;
use protocol::record::ScopeId;

use crate::{Model, ModelSnapshot, ProjectEntry};

/// The paths of a cache's public repositories, below its project.
pub type PublicPaths = Arc<BTreeSet<Arc<str>>>;

impl ModelSnapshot {
    /// Whether a project is a public cache, in which each repository has to be found public by itself.
    #[must_use]
    pub fn is_partly_public(&self, project: &ProjectEntry) -> bool {
        let publishes_all = |id: &u32| self.upstreams().get(*id).is_some_and(|upstream| upstream.publishes_all);
        project.settings.public && project.proxied.as_ref().is_some_and(|it| !it.upstreams.iter().all(publishes_all))
    }

    /// Whether everybody may read a repository of this project.
    #[must_use]
    pub fn is_public_in(&self, project: &ProjectEntry, repository: &RepositoryName) -> bool {
        project.settings.public && (!self.is_partly_public(project) || self.is_found_public(&project.scope, repository))
    }

    /// Whether a cache has found a repository to be public at its source, whatever the visibility of its project.
    #[must_use]
    pub fn is_found_public(&self, project: &ScopeId, repository: &RepositoryName) -> bool {
        self.public_paths.get(project).is_some_and(|paths| paths.contains(repository.path()))
    }

    /// The repositories that a cache has found to be public.
    #[must_use]
    pub fn public_paths(&self, project: &ScopeId) -> PublicPaths {
        self.public_paths.get(project).cloned().unwrap_or_default()
    }

    /// The paths under which a repository is cached.
    fn paths_of(&self, repository: &RepositoryName) -> Vec<Arc<str>> {
        let names = self.both_names(repository).map_or_else(|| vec![repository.clone()], Vec::from);
        names.iter().map(|name| name.path().into()).collect()
    }

    /// See [`Model::set_found_public`].
    pub fn set_found_public(&mut self, project: ScopeId, repository: &RepositoryName, is_public: bool) {
        let changed = self.paths_of(repository);
        let paths = Arc::make_mut(self.public_paths.entry(project).or_default());
        for path in changed {
            if is_public {
                paths.insert(path);
            } else {
                paths.remove(&path);
            }
        }
    }
}

impl Model {
    /// Sets whether a repository of a cache is public at its source. Returns whether that is a change.
    pub fn set_found_public(&self, project: ScopeId, repository: &RepositoryName, is_public: bool) -> bool {
        let is_change = self.snapshot.get().is_found_public(&project, repository) != is_public;
        if is_change {
            self.snapshot.update(|snapshot| snapshot.set_found_public(project, repository, is_public));
        }
        is_change
    }

    /// Replaces the public repositories of all caches.
    pub fn replace_found_public(&self, repositories: &[(ScopeId, RepositoryName)]) {
        let current = self.snapshot.get();
        let mut all = BTreeMap::<ScopeId, PublicPaths>::new();
        for (project, repository) in repositories {
            Arc::make_mut(all.entry(*project).or_default()).extend(current.paths_of(repository));
        }
        let is_change = all != current.public_paths;
        drop(current);
        if is_change {
            self.snapshot.update(|snapshot| snapshot.public_paths = all);
        }
    }
}
