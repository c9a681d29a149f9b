//! The merge of concurrent grants of one site: it carries the projects that no side has taken from it. Pure.

use std::collections::BTreeSet;

use protocol::ProjectName;
use protocol::identity::NodeKey;
use protocol::record::{GrantAction, RecordKind, ScopeId};
use protocol::trust::{Grant, GrantRight, RightExtent};
use protocol::view::Topic;

use super::history::{History, Origin, Version};
use super::sides::Sides;

/// A scope that no project has. A site that is left without projects carries it, because a grant knows its actions only
/// from its rights, and needs them when a project is added again.
const NOTHING: RightExtent = RightExtent::Scope(ScopeId([0xff; 32]));

/// Looks up the name of a project.
pub(super) type ProjectNames<'a> = &'a dyn Fn(&ScopeId) -> Option<ProjectName>;

/// The node that a topic of grants is about.
pub(super) fn node_of(topic: &Topic) -> Option<NodeKey> {
    topic.key.as_bytes().try_into().ok().filter(|_| topic.kind == RecordKind::GRANT).map(NodeKey)
}

/// The parts of a grant that administrators change. Renewals have the labels and the term, and add up by themselves.
#[derive(Debug)]
pub(super) struct SiteTerms {
    name: String,
    carried: BTreeSet<RightExtent>,
    may_delete: bool,
    /// The projects whose hand-over is unfinished. `None` adds none, and lets all that the site loses be handed over.
    leaving: Option<BTreeSet<RightExtent>>,
}

impl SiteTerms {
    pub(super) fn of(grant: &Grant) -> Self {
        Self { name: grant.site.clone(), carried: grant.carried(), may_delete: may_delete(grant), leaving: None }
    }

    /// The terms on which the last changes of a site agree.
    pub(super) fn merged(history: &History, names: ProjectNames<'_>) -> Option<Self> {
        let changes = history.sides(&history.last_changes(), Version::grant);
        let latest = changes.values().next_back()?;
        let name = changes.successor(latest, |grant| grant.site.clone()).unwrap_or(latest).site.clone();
        let carried = changes.part(|grant| Some(grant.carried()));
        let mut carried = remaining(&carried, carried.values().flatten(), names);
        carried.remove(&NOTHING);
        if carried.is_empty() {
            carried.insert(NOTHING);
        }
        // A hand-over that has ended on one side does not begin again, or the site would get the project's new records.
        let held = |grant: &Grant| &grant.carried() | &grant.leaving();
        let issued = history.sides(&history.last_of(&[Origin::Change, Origin::Routine]), |it| it.grant().map(held));
        let at_heads = Vec::from_iter(history.heads().into_iter().filter_map(Version::grant).flat_map(held));
        let leaving = remaining(&issued, issued.values().flatten().chain(&at_heads), names);
        let may_delete = changes.values().all(|grant| may_delete(grant));
        Some(Self { name, carried, may_delete, leaving: Some(leaving) })
    }

    pub(super) fn are_met_by(&self, grant: &Grant) -> bool {
        grant.site == self.name && grant.carried() == self.carried && (self.may_delete || !may_delete(grant))
    }

    pub(super) fn applied_to(&self, grant: Grant) -> Grant {
        let mut grant = Grant { site: self.name.clone(), ..grant.carrying(&self.carried) };
        grant.rights.retain(|right| self.may_delete || right.action != GrantAction::Delete);
        if let Some(leaving) = &self.leaving {
            grant = grant.handed_over();
            let only_held = leaving.difference(&self.carried).cloned();
            grant.rights.extend(only_held.map(|over| GrantRight { action: GrantAction::Hold, over }));
            grant.rights.sort();
        }
        grant
    }
}

fn may_delete(grant: &Grant) -> bool {
    grant.rights.iter().any(|right| right.action == GrantAction::Delete)
}

/// Those of some extents that include no project which a side has lost. A prefix that one side added is thus dropped if it
/// would bring back a project that another side took away.
fn remaining<'a>(
    sides: &Sides<BTreeSet<RightExtent>>,
    extents: impl Iterator<Item = &'a RightExtent>,
    names: ProjectNames<'_>,
) -> BTreeSet<RightExtent> {
    let is_lost = |part: &RightExtent| sides.have_ended(|all| all.iter().any(|it| includes(it, part, names)));
    let earlier = BTreeSet::from_iter(sides.0.iter().flat_map(|side| side.before.iter().flatten()));
    let lost = Vec::from_iter(earlier.into_iter().filter(|extent| is_lost(extent)));
    let stays = |extent: &&RightExtent| !is_lost(extent) && !lost.iter().any(|part| includes(extent, part, names));
    extents.filter(stays).cloned().collect()
}

/// Whether an extent has every project of another.
fn includes(outer: &RightExtent, inner: &RightExtent, names: ProjectNames<'_>) -> bool {
    match (outer, inner) {
        (RightExtent::Everything, _) => true,
        (_, RightExtent::Scope(scope)) => outer.covers(scope, names(scope).as_ref()),
        (RightExtent::Projects(outer), RightExtent::Projects(inner)) => {
            crate::membership::projects::includes(outer, inner)
        }
        // A grant names a project by its scope once it is private, and an earlier one may have its name.
        (RightExtent::Scope(scope), RightExtent::Projects(name)) => names(scope).is_some_and(|it| it.as_str() == name),
        (RightExtent::Projects(_) | RightExtent::Scope(_), RightExtent::Everything) => false,
    }
}
