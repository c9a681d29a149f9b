//! The replication policies, parsed once when their records arrive. Copies of the book share them.

use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::RepositoryName;
use protocol::placement::{PlacementRule, Residency};
use protocol::record::ScopeId;
use protocol::record::governed::PlacementPolicy;
use protocol::record::value::Value;

use super::{DirectorySnapshot, ProjectEntry};

/// The rules of all scopes. A scope of `None` is the whole mesh. Cheap to clone.
///
/// The rules of a deleted project stay with its scope: they apply again if it is undeleted, and never to a new project
/// of the same name.
#[derive(Clone, Debug, Default)]
pub struct PlacementRules(Arc<BTreeMap<(Option<ScopeId>, u32), Arc<PlacementRule>>>);

impl PlacementRules {
    /// Takes in the value that is in force under a key. A value that claims another id than its key is ignored.
    pub(super) fn take(&mut self, scope: Option<ScopeId>, key: &str, value: Option<&Value>) {
        let Some(id) = key.parse::<u32>().ok().filter(|id| id.to_string() == key) else { return };
        match value {
            Some(Value::Placement(policy)) if policy.id == id => self.set(scope, policy),
            _ => drop(Arc::make_mut(&mut self.0).remove(&(scope, id))),
        }
    }

    /// Adds a policy to this copy, or replaces the one with its id.
    pub fn set(&mut self, scope: Option<ScopeId>, policy: &PlacementPolicy) {
        Arc::make_mut(&mut self.0).insert((scope, policy.id), Arc::new(PlacementRule::of_record(policy)));
    }

    /// Whether there is no policy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether no policy has changed between this copy and another.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// All rules with their scopes, also those of deleted projects.
    pub fn all(&self) -> impl Iterator<Item = (Option<ScopeId>, &PlacementRule)> {
        self.0.iter().map(|((scope, _), rule)| (*scope, &**rule))
    }

    /// The rules that are stored in one scope, by id.
    pub fn in_scope(&self, scope: Option<ScopeId>) -> impl Iterator<Item = &PlacementRule> {
        self.0.range((scope, 0)..=(scope, u32::MAX)).map(|(_, rule)| &**rule)
    }

    /// The rules that apply to a project: those of the mesh that cover it, then its own. A proxy cache has none.
    pub fn of_project<'a>(&'a self, project: &ProjectEntry) -> Vec<&'a PlacementRule> {
        let rules = self.in_scope(None).chain(self.in_scope(Some(project.scope)));
        rules.filter(|rule| project.proxied.is_none() && rule.covers_project(project.name.as_str())).collect()
    }
}

impl DirectorySnapshot {
    /// The regions in which the bytes of a repository may be.
    #[must_use]
    pub fn residency(&self, repository: &RepositoryName) -> Residency<'_> {
        let rules = self.placement_rules();
        let project = (!rules.is_empty()).then(|| self.project(&repository.project())).flatten();
        let of = |project: &Arc<ProjectEntry>| {
            Residency::of(project.name.as_str(), repository.path(), rules.of_project(project))
        };
        project.map(of).unwrap_or_default()
    }
}
