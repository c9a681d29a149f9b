//! The replication policies, parsed once when their records arrive. Copies of the snapshot share them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::RepositoryName;
use protocol::placement::{PlacementRule, Residency};
use protocol::record::ScopeId;
use protocol::record::governed::PlacementPolicy;
use protocol::record::value::Value;

use crate::{ModelSnapshot, ProjectEntry, cache_policy};

/// The rules of all scopes. A scope of `None` is the whole mesh. Cheap to clone.
///
/// The rules of a deleted project stay with its scope: they apply again if it is undeleted, and never to a new project
/// of the same name.
#[derive(Clone, Debug, Default)]
pub struct PlacementRules {
    rules: Arc<BTreeMap<PolicyKey, Arc<PlacementRule>>>,
    /// The policies that were deleted, for their history.
    deleted: Arc<BTreeSet<PolicyKey>>,
}

/// The scope and the id of a policy.
type PolicyKey = (Option<ScopeId>, u32);

impl PlacementRules {
    /// Applies the current value of a key. A value whose id differs from its key is ignored.
    pub(super) fn take(&mut self, scope: Option<ScopeId>, key: &str, value: Option<&Value>) {
        let Some(id) = key.parse::<u32>().ok().filter(|id| id.to_string() == key) else { return };
        match value {
            Some(Value::Placement(policy)) if policy.id == id => {
                self.set(scope, policy);
                Arc::make_mut(&mut self.deleted).remove(&(scope, id));
            }
            _ => {
                Arc::make_mut(&mut self.rules).remove(&(scope, id));
                Arc::make_mut(&mut self.deleted).insert((scope, id));
            }
        }
    }

    /// Adds a policy to this copy, or replaces the one with its id.
    pub fn set(&mut self, scope: Option<ScopeId>, policy: &PlacementPolicy) {
        Arc::make_mut(&mut self.rules).insert((scope, policy.id), Arc::new(PlacementRule::of_record(policy)));
    }

    /// Whether there is no policy.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Whether no policy has changed between this copy and another.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.rules, &other.rules)
    }

    /// All rules with their scopes, also those of deleted projects.
    pub fn all(&self) -> impl Iterator<Item = (Option<ScopeId>, &PlacementRule)> {
        self.rules.iter().map(|((scope, _), rule)| (*scope, &**rule))
    }

    /// The rules that are stored in one scope, by id.
    pub fn in_scope(&self, scope: Option<ScopeId>) -> impl Iterator<Item = &PlacementRule> {
        self.rules.range((scope, 0)..=(scope, u32::MAX)).map(|(_, rule)| &**rule)
    }

    /// The ids of the deleted policies of one scope.
    pub fn deleted_in(&self, scope: Option<ScopeId>) -> impl Iterator<Item = u32> {
        self.deleted.range((scope, 0)..=(scope, u32::MAX)).map(|(_, id)| *id)
    }

    /// The rules that apply to a project: those of the mesh that cover it, then its own. A proxy cache has only
    /// those of its own that name their images. Recovered images have lost their project's residency, so no rule for all projects
    /// spreads them, unless it confines them too.
    pub fn of_project<'a>(&'a self, project: &ProjectEntry) -> Vec<&'a PlacementRule> {
        let is_cache = project.proxied.is_some();
        let own = self.in_scope(Some(project.scope)).filter(|it| !is_cache || cache_policy::check(it.policy()).is_ok());
        let is_recovered = crate::reserved::is_for_recovery(&project.name);
        let applies = |it: &&PlacementRule| {
            !is_recovered
                || it.policy().projects.contains(project.name.as_str())
                || !it.policy().allowed_regions.is_empty()
        };
        let rules = self.in_scope(None).filter(|_| !is_cache).filter(applies).chain(own);
        rules.filter(|rule| rule.covers_project(project.name.as_str())).collect()
    }
}

impl ModelSnapshot {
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
