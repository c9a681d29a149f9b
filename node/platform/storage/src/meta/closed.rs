//! Deleted projects: their listing, and the records that restore or discard one.

use std::collections::BTreeSet;

use protocol::record::value::{ProjectLife, ProjectSettings, ProjectValue, Value};
use protocol::record::{RecordId, RecordKind, RecordLookup, ScopeId};
use protocol::view::{Topic, View, ViewStore};
use protocol::{ProjectName, RepositoryName, Tag, Timestamp};

use super::Write;

/// A deleted project.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedProject {
    /// Its name, which another project may have now.
    pub name: ProjectName,
    /// Its scope.
    pub scope: ScopeId,
    /// The deletes that have not been undone.
    pub closings: Vec<RecordId>,
    /// Whether its content differs from what each deleting site had seen.
    pub unseen: bool,
    /// With `unseen`: its newest tags.
    pub tags: BTreeSet<(Timestamp, RepositoryName, Tag)>,
}

impl ClosedProject {
    /// Adds a tag, and keeps the `most` newest.
    pub(super) fn add_tag(&mut self, tag: (Timestamp, RepositoryName, Tag), most: usize) {
        self.tags.insert(tag);
        if self.tags.len() > most {
            self.tags.pop_first();
        }
    }
}

/// Returns the versions that apply a write to a deleted project. Returns `None` if there is no such project, or if the
/// name of a project to restore is taken.
pub(super) fn versions_for<K: ViewStore>(
    view: &View<K>,
    records: &impl RecordLookup,
    write: &Write,
) -> Option<Vec<(Topic, Option<Vec<u8>>)>> {
    let closed_at = |scope: &ScopeId| {
        let facts = view.facts(scope);
        facts.closings().filter_map(|id| Some((records.get(&id)?.record.time(), id))).max()
    };
    let scope = match write {
        Write::Reopen(name) => view.named(name).closed.into_iter().max_by_key(closed_at)?,
        Write::ReopenScope(scope) | Write::Discard(scope) => *scope,
        Write::Put(..) | Write::Delete(_) | Write::Close { .. } => return None,
    };
    let facts = view.facts(&scope);
    let (project, settings) = last_open(view, records, scope).filter(|_| facts.is_closed())?;
    let version =
        |life| (Topic::project(scope), Some(Value::Project(ProjectValue { life, ..project.clone() }).encode()));
    if matches!(write, Write::Discard(_)) {
        let census = view.census(&scope);
        return Some(vec![version(ProjectLife::Closed { seen: census.seen, fingerprint: census.fingerprint })]);
    }
    // A record undoes one delete, and several sites may have deleted the project.
    let undo = |closing| version(ProjectLife::Open(ProjectSettings { reopens: Some(closing), ..settings.clone() }));
    view.named(&project.name).open.is_empty().then(|| facts.closings().map(undo).collect())
}

/// The last valid version of a project that left it open.
fn last_open<K: ViewStore>(
    view: &View<K>,
    records: &impl RecordLookup,
    scope: ScopeId,
) -> Option<(ProjectValue, ProjectSettings)> {
    let mut versions = view.versions(records, &Topic::project(scope));
    versions.retain(|version| version.void.is_none());
    versions.sort_by_key(|version| version.rank);
    versions.iter().rev().find_map(|version| {
        let value = Value::read(RecordKind::PROJECT, records.get(&version.rank.id)?.value.as_deref()?);
        let Ok(Value::Project(project)) = value else { return None };
        let ProjectLife::Open(settings) = project.life.clone() else { return None };
        Some((project, settings))
    })
}
