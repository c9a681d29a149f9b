//! The combined facts of a scope's project records (name, tag modes, open or closed), and the resolution of names to
//! scopes. The facts are a row of the stored view.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::evaluation::{Judged, opens_binding};
use super::{Topic, View, ViewStore, fingerprint};
use crate::record::value::{ProjectLife, ProjectValue, TagMode, Value};
use crate::record::{HybridTime, MeshId, RecordId, RecordKind, RecordLookup, ScopeId};
use crate::{ProjectName, Timestamp};

/// The combined facts of all valid project records of a scope, heads or not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectFacts {
    /// The name its scope binds, once any record proves it, valid or not.
    pub name: Option<ProjectName>,
    /// The first record that left it open, and the creation time which that record states.
    pub first: Option<(HybridTime, RecordId, Timestamp)>,
    /// Whether it has any valid record.
    exists: bool,
    /// The tag modes it ever had, by epoch; several in one epoch when two sites changed it at once.
    modes: BTreeMap<u32, BTreeSet<TagMode>>,
    /// Records that closed it.
    closings: BTreeSet<RecordId>,
    /// The closing records that were undone.
    reopened: BTreeSet<RecordId>,
}

impl ProjectFacts {
    /// The modes of an epoch. Epoch 0 was `converge`, whatever else it was.
    pub fn modes(&self, epoch: u32) -> impl Iterator<Item = &TagMode> {
        let always = (epoch == 0 && self.exists).then_some(&TagMode::Converge);
        always.into_iter().chain(self.modes.get(&epoch).into_iter().flatten())
    }

    /// Epochs in which two valid records name different modes, to be shown as a conflict.
    pub fn contested(&self) -> impl Iterator<Item = u32> {
        self.modes.iter().filter(|(_, modes)| modes.len() > 1).map(|(epoch, _)| *epoch)
    }

    /// The closing records that nobody undid.
    pub fn closings(&self) -> impl Iterator<Item = RecordId> {
        self.closings.difference(&self.reopened).copied()
    }

    /// Whether it has a valid record and is not closed.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.exists && self.closings().next().is_none()
    }

    /// Whether a record closed it and nobody undid that.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closings().next().is_some()
    }

    /// Creates facts with only a name.
    pub(super) fn of_name(name: Option<ProjectName>) -> Self {
        Self { name, ..Self::default() }
    }

    /// Whether both evaluate tags identically.
    pub(super) fn judges_tags_like(&self, other: &Self) -> bool {
        self.exists == other.exists && self.modes == other.modes
    }

    /// Takes the name from a record that proves it.
    pub(super) fn learn_name(&mut self, mesh: &MeshId, scope: &ScopeId, project: &ProjectValue) {
        if self.name.is_none() && opens_binding(mesh, scope, project) {
            self.name = Some(project.name.clone());
        }
    }

    /// Adds a version to the facts.
    pub(super) fn learn(&mut self, version: &Judged) {
        let Some(project) = version.reading.project().filter(|_| version.standing.void.is_none()) else { return };
        self.exists = true;
        let rank = version.standing.rank;
        match &project.life {
            ProjectLife::Closed { .. } => {
                self.closings.insert(rank.id);
            }
            ProjectLife::Open(settings) => {
                self.modes.entry(settings.epoch).or_default().insert(settings.mode.clone());
                self.reopened.extend(settings.reopens);
                let this = (rank.time, rank.id, settings.created);
                self.first = Some(self.first.map_or(this, |first| first.min(this)));
            }
        }
    }
}

/// A project as a site shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProjectView {
    /// Its scope.
    pub scope: ScopeId,
    /// Its name.
    pub name: ProjectName,
    /// Records that closed it and that nobody undid; none: it is open.
    pub closings: Vec<RecordId>,
    /// Whether it is closed although no closer saw what is live here. Someone should review it before data is deleted.
    pub unseen: bool,
    /// Epochs of the tag mode that two sites changed at once.
    pub contested: Vec<u32>,
}

/// The projects that have a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Named {
    /// The open projects of that name, starting with the one it resolves to. More than one is a conflict, to be shown.
    pub open: Vec<ScopeId>,
    /// The closed ones.
    pub closed: Vec<ScopeId>,
}

impl Named {
    /// The project that the name resolves to.
    #[must_use]
    pub fn meant(&self) -> Option<ScopeId> {
        self.open.first().copied()
    }
}

/// A count of the live tags and manifests of a scope. A closing record states it as what its author saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Census {
    /// The number of live tags and manifests.
    pub seen: u64,
    /// Their fingerprint.
    pub fingerprint: [u8; 32],
}

impl<K: ViewStore> View<K> {
    /// The facts of a scope.
    #[must_use]
    pub fn facts(&self, scope: &ScopeId) -> ProjectFacts {
        self.kept().project(scope).unwrap_or_default()
    }

    /// Counts the live tags and manifests of a scope.
    #[must_use]
    pub fn census(&self, scope: &ScopeId) -> Census {
        let of = |kind| self.kept().topics(scope, kind, &[]).into_iter().filter_map(|(_, view)| view.live);
        let live: Vec<RecordId> = of(RecordKind::TAG).chain(of(RecordKind::MANIFEST)).collect();
        Census { seen: live.len() as u64, fingerprint: fingerprint(&live) }
    }

    /// Returns the project of a scope, or `None` if it has no valid project record here.
    #[must_use]
    pub fn project(&self, records: &impl RecordLookup, scope: &ScopeId) -> Option<ProjectView> {
        let facts = self.facts(scope);
        let name = facts.name.clone().filter(|_| facts.exists)?;
        let closings: Vec<RecordId> = facts.closings().collect();
        let census = (!closings.is_empty()).then(|| self.census(scope));
        let saw_all = |id: &RecordId| closed_at(records, id).is_some_and(|seen| Some(seen) == census);
        let unseen = census.is_some_and(|census| census.seen > 0) && !closings.iter().any(saw_all);
        Some(ProjectView { scope: *scope, name, unseen, contested: facts.contested().collect(), closings })
    }

    /// Returns the scopes of a name whose content is retained: all except those closed by someone who saw their live
    /// content. That includes a scope whose project is void, because pushes to it were acknowledged.
    #[must_use]
    pub fn held_under(&self, records: &impl RecordLookup, name: &ProjectName) -> Vec<ScopeId> {
        self.kept().named(name).into_iter().filter(|scope| !self.is_let_go(records, scope)).collect()
    }

    /// Whether a scope was closed by someone who saw its live content. For a closed scope, this counts all live
    /// content.
    #[must_use]
    pub fn is_let_go(&self, records: &impl RecordLookup, scope: &ScopeId) -> bool {
        let project = self.project(records, scope);
        project.is_some_and(|project| !project.closings.is_empty() && !project.unseen)
    }

    /// Returns a scope's tag mode and the epoch to write tags under. `None` if its project is not open.
    #[must_use]
    pub fn tag_mode(&self, records: &impl RecordLookup, scope: &ScopeId) -> Option<(TagMode, u32)> {
        let Value::Project(project) = self.in_force(records, &Topic::project(*scope))? else { return None };
        let ProjectLife::Open(settings) = project.life else { return None };
        Some((settings.mode, settings.epoch))
    }

    /// Returns the value that closes a project, with a census of the local content. `None` if no project is in force.
    #[must_use]
    pub fn closing(&self, records: &impl RecordLookup, scope: &ScopeId) -> Option<ProjectValue> {
        let Value::Project(project) = self.in_force(records, &Topic::project(*scope))? else { return None };
        let Census { seen, fingerprint } = self.census(scope);
        Some(ProjectValue { life: ProjectLife::Closed { seen, fingerprint }, ..project })
    }

    /// Returns the projects of a name. The name resolves to the oldest open one.
    #[must_use]
    pub fn named(&self, name: &ProjectName) -> Named {
        let scopes = self.kept().named(name);
        let closed = scopes.iter().copied().filter(|scope| self.facts(scope).is_closed()).collect();
        Named { open: self.open_among(&scopes), closed }
    }

    /// Returns the open projects among the scopes of one name, starting with the one it resolves to.
    #[must_use]
    pub fn open_among(&self, scopes: &[ScopeId]) -> Vec<ScopeId> {
        let made = |scope: &ScopeId| {
            let facts = self.facts(scope);
            facts.is_open().then_some((facts.first.map(|(_, _, created)| created), *scope))
        };
        let mut open: Vec<_> = scopes.iter().filter_map(made).collect();
        open.sort_unstable();
        open.into_iter().map(|(_, scope)| scope).collect()
    }
}

/// Returns the census in a closing record.
fn closed_at(records: &impl RecordLookup, id: &RecordId) -> Option<Census> {
    let held = records.get(id)?;
    let topic = Topic::of(&held.record)?;
    let Ok(Value::Project(project)) = Value::read(topic.kind, held.value.as_deref()?) else { return None };
    match project.life {
        ProjectLife::Closed { seen, fingerprint } => Some(Census { seen, fingerprint }),
        ProjectLife::Open(_) => None,
    }
}
