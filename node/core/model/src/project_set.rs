//! Sets of projects in the terms of grants, so that they can include projects that this site does not know yet.

use std::collections::{BTreeMap, BTreeSet};

use protocol::ProjectName;
use protocol::record::ScopeId;
use protocol::trust::RightExtent::{self, Everything, Projects, Scope};
use serde::{Deserialize, Serialize};

/// A set of projects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectSet(pub BTreeSet<RightExtent>);

impl ProjectSet {
    /// All projects.
    #[must_use]
    pub fn all() -> Self {
        Self([Everything].into())
    }

    /// Scopes sort last.
    fn patterns(&self) -> impl Iterator<Item = &RightExtent> {
        self.0.iter().take_while(|it| !matches!(it, Scope(_)))
    }

    /// Whether it has a project.
    #[must_use]
    pub fn covers(&self, scope: &ScopeId, name: &ProjectName) -> bool {
        self.patterns().any(|it| it.covers(scope, Some(name))) || self.0.contains(&Scope(*scope))
    }

    /// The projects of both sets. A scope matches a pattern only if its name is known.
    #[must_use]
    pub fn intersection(&self, other: &Self, names: &BTreeMap<ScopeId, ProjectName>) -> Self {
        let includes = |wide: &RightExtent, part: &RightExtent| match (wide, part) {
            (_, Scope(scope)) => wide.covers(scope, names.get(scope)),
            (Projects(wide), Projects(part)) => wide.strip_suffix('*').is_some_and(|it| part.starts_with(it)),
            _ => *wide == Everything,
        };
        let has = |set: &Self, part: &RightExtent| set.0.contains(part) || set.patterns().any(|it| includes(it, part));
        Self(self.0.union(&other.0).filter(|part| has(self, part) && has(other, part)).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_intersection_keeps_the_narrower_terms() {
        let set = |text: &str| {
            let extent = |word: &str| match word.parse() {
                Ok(number) => Scope(ScopeId([number; 32])),
                Err(_) if word == "all" => Everything,
                Err(_) => Projects(word.into()),
            };
            ProjectSet(text.split_whitespace().map(extent).collect())
        };
        let (scope, name) = (ScopeId([1; 32]), "shop-a".parse::<ProjectName>().unwrap());
        let names = [(scope, name.clone())].into();
        for (one, other, both, is_covered) in [
            ("all", "all", "all", true),
            ("all", "", "", false),
            ("all", "app 2", "app 2", false),
            ("shop*", "shop-* app", "shop-*", true),
            ("shop", "shop*", "shop", false),
            ("shop*", "1 2", "1", true),
            ("app", "1", "", false),
        ] {
            assert_eq!(set(one).intersection(&set(other), &names), set(both), "{one}, {other}");
            assert_eq!(set(other).intersection(&set(one), &names), set(both), "{other}, {one}");
            assert_eq!(set(both).covers(&scope, &name), is_covered, "{both}");
        }
    }
}
