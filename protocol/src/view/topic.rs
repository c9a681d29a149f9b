//! Computation of a topic from all its versions. The stored view must equal the result.

use std::collections::BTreeMap;

use super::cover::{Covered, Epochs};
use super::evaluation::{Circumstances, Judged, Reading};
use super::withdrawal::void_overreaching;
use super::{AuthorLine, ProjectFacts, Rank, Topic, TopicView, VersionState, cover};
use crate::record::{MeshId, Record, RecordId, RecordLookup, StoredRecord};
use crate::trust::Judge;

/// The result of computing a topic.
pub(super) struct Computed {
    pub(super) view: TopicView,
    pub(super) standings: Vec<(Record, VersionState)>,
    /// The combined facts, for a project's topic.
    pub(super) facts: Option<ProjectFacts>,
}

/// Computes a topic. `facts` are those of its scope, and `memory` gives the previous state of each version.
pub(super) fn compute<R: RecordLookup, J: Judge>(
    topic: &Topic,
    by: &Circumstances<'_, R, J>,
    memory: impl Fn(&RecordId) -> Option<VersionState>,
) -> Computed {
    let held = versions(by.records, topic);
    let mut facts = (*topic == Topic::project(topic.scope)).then(|| name(by.mesh, topic, &held, by.facts));
    let by = Circumstances { facts: facts.as_ref().unwrap_or(by.facts), ..*by };
    let evaluate = |held: &StoredRecord| by.evaluate(topic, held, memory(&held.record.id()).as_ref());
    let mut evaluated: Vec<Judged> = held.iter().map(evaluate).collect();
    if let Some(facts) = &mut facts {
        evaluated.iter().for_each(|version| facts.learn(version));
    }
    let standings = states(topic, &held, &mut evaluated);
    let view = summary(&standings);
    let standings = held.into_iter().map(|held| held.record).zip(standings).collect();
    Computed { view, standings, facts }
}

/// The states of evaluated versions among each other: overreaching withdrawals are voided, and the heads found.
pub(super) fn states(topic: &Topic, held: &[StoredRecord], evaluated: &mut [Judged]) -> Vec<VersionState> {
    let edges = edges(topic, held);
    void_overreaching(held, &edges, evaluated);
    let mut valid: Vec<Option<Epochs>> = evaluated.iter().map(Judged::epochs).collect();
    valid.resize(edges.len(), None);
    let stand = |(version, covered): (&Judged, Covered)| VersionState {
        head: covered.head && !version.is_anchor,
        circular: covered.circular,
        ..version.standing
    };
    evaluated.iter().zip(cover::heads(&edges, &valid)).map(stand).collect()
}

/// The facts of a project before any of its versions is judged: the name, which depends on nobody's rights.
fn name(mesh: &MeshId, topic: &Topic, held: &[StoredRecord], before: &ProjectFacts) -> ProjectFacts {
    let mut facts = ProjectFacts::of_name(before.name.clone());
    for held in held {
        if let Some(project) = Reading::of(topic.kind, held, None).project() {
            facts.learn_name(mesh, &topic.scope, project);
        }
    }
    facts
}

/// All versions of a topic.
pub(super) fn versions(records: &impl RecordLookup, topic: &Topic) -> Vec<StoredRecord> {
    records.versions(&topic.scope, topic.kind, &topic.key).iter().filter_map(|id| records.get(id)).collect()
}

/// Returns the edges from each version to the predecessors it names.
pub(super) fn named_edges(held: &[StoredRecord]) -> Vec<Vec<usize>> {
    let places: BTreeMap<RecordId, usize> = held.iter().enumerate().map(|(at, held)| (held.record.id(), at)).collect();
    let named = |held: &StoredRecord| -> Vec<usize> {
        let prev = held.record.body().into_iter().flat_map(|body| &body.prev);
        prev.filter_map(|id| places.get(id).copied()).collect()
    };
    held.iter().map(named).collect()
}

/// Returns the edges from each version to those it follows. Extra nodes after the versions connect groups, so that many
/// versions by one author at one position do not need an edge for each pair.
pub(super) fn edges(topic: &Topic, held: &[StoredRecord]) -> Vec<Vec<usize>> {
    let mut edges = named_edges(held);
    let mut lines: BTreeMap<AuthorLine, BTreeMap<u64, Vec<usize>>> = BTreeMap::new();
    for (at, held) in held.iter().enumerate() {
        let Some(body) = held.record.body() else { continue };
        let line = AuthorLine::of(topic, &held.record, body.position.incarnation);
        lines.entry(line).or_default().entry(body.position.seq).or_default().push(at);
    }
    for line in lines.into_values() {
        let mut before: Vec<usize> = Vec::new();
        for group in line.into_values() {
            if group.len() > 1 && before.len() > 1 {
                edges.push(before);
                before = vec![edges.len() - 1];
            }
            for &at in &group {
                edges[at].extend(&before);
            }
            before = group;
        }
    }
    edges
}

fn summary(standings: &[VersionState]) -> TopicView {
    let count =
        |which: &dyn Fn(&VersionState) -> bool| standings.iter().filter(|version| which(version)).count() as u64;
    let greatest = |which: &dyn Fn(&VersionState) -> bool| -> Option<Rank> {
        standings.iter().filter(|version| which(version)).map(|version| version.rank).max()
    };
    TopicView {
        live: greatest(&|version| version.head && !version.deletes).map(|rank| rank.id),
        heads: count(&|version| version.head && !version.deletes),
        deletes: count(&|version| version.head && version.deletes),
        voids: count(&|version| version.void.is_some()),
        said: greatest(&|version| version.void.is_none() && !version.deletes),
    }
}
