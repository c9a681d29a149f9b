//! A reference implementation of the view, straight from its definition and independent of the code under test. Both
//! ways of computing the view are compared with it.

use std::collections::{BTreeMap, BTreeSet};

use super::super::{Rank, Topic, TopicView};
use super::{Fake, MESH};
use crate::canonical;
use crate::record::value::{ManifestValue, ProjectLife, ProjectValue, TagMode, TagValue, Value};
use crate::record::{
    GrantAction, KindValue as _, RecordId, RecordKind, RecordLookup, RecordSet, ScopeId, StoredRecord,
};
use crate::trust::{Judge, VoidReason};

/// One version: why it is void, whether it is a head.
pub(super) type Versions = BTreeMap<RecordId, (Option<VoidReason>, bool)>;

fn held(set: &RecordSet, topic: &Topic) -> Vec<StoredRecord> {
    set.iter().filter(|held| Topic::of(&held.record).as_ref() == Some(topic)).cloned().collect()
}

fn project(held: &StoredRecord) -> Option<ProjectValue> {
    canonical::decode(held.value.as_deref()?).ok()
}

fn tagged(held: &StoredRecord) -> Option<TagValue> {
    TagValue::from_bytes(held.value.as_deref().filter(|_| held.record.body().unwrap().kind == RecordKind::TAG)?).ok()
}

fn withdraws(topic: &Topic, held: &StoredRecord) -> bool {
    let manifest = held.value.as_deref().filter(|_| topic.kind == RecordKind::MANIFEST);
    manifest.is_some_and(|bytes| ManifestValue::from_bytes(bytes).is_ok_and(|manifest| manifest.withdrawn))
        || tagged(held).is_some_and(|tag| tag.withdrawn && tag.digest.is_none())
}

/// Whether a delete may remove a version.
fn may_remove(topic: &Topic, delete: &StoredRecord, version: &StoredRecord) -> bool {
    !withdraws(topic, delete)
        || delete.record.author() == version.record.author()
        || tagged(delete).zip(tagged(version)).is_some_and(|(delete, tag)| delete.home && tag.epoch <= delete.epoch)
}

fn opens(scope: &ScopeId, project: &ProjectValue) -> bool {
    ScopeId::project(&MESH, &project.name, &project.nonce) == *scope
}

fn deletes(topic: &Topic, held: &StoredRecord) -> bool {
    match topic.kind {
        RecordKind::TAG => tagged(held).is_some_and(|tagged| tagged.digest.is_none()),
        RecordKind::PROJECT => project(held).is_some_and(|project| matches!(project.life, ProjectLife::Closed { .. })),
        _ => held.record.value().is_none() || withdraws(topic, held),
    }
}

fn reads(topic: &Topic, held: &StoredRecord) -> bool {
    match (&held.value, held.record.value()) {
        (Some(value), _) => Value::read(topic.kind, value).is_ok(),
        (None, None) => !matches!(topic.kind, RecordKind::TAG | RecordKind::PROJECT),
        (None, Some(named)) => topic.kind == RecordKind::MANIFEST && named.len > 1024,
    }
}

fn void(set: &RecordSet, evaluate: &Fake, topic: &Topic, held: &StoredRecord) -> Option<VoidReason> {
    let body = held.record.body().unwrap();
    let of_project = self::held(set, &Topic::project(topic.scope));
    if !reads(topic, held) {
        return Some(VoidReason::Value);
    }
    let strays = |id: &RecordId| set.get(id).is_some_and(|prev| Topic::of(&prev.record).as_ref() != Some(topic));
    if body.prev.iter().any(strays) {
        return Some(VoidReason::Prev);
    }
    if topic.kind == RecordKind::PROJECT && !opens(&topic.scope, &project(held).unwrap()) {
        return Some(VoidReason::Scope);
    }
    let shown = of_project.iter().filter_map(project).find(|project| opens(&topic.scope, project));
    let is_removal = matches!(topic.kind, RecordKind::TAG | RecordKind::MANIFEST) && deletes(topic, held);
    let action = if is_removal && !withdraws(topic, held) { Some(GrantAction::Delete) } else { topic.kind.action() };
    if let Err(void) = evaluate.evaluate(&held.record, action, shown.as_ref().map(|project| &project.name)) {
        return Some(void);
    }
    if topic.kind != RecordKind::TAG {
        return None;
    }
    let said = tagged(held).unwrap();
    let valid = of_project.iter().filter(|held| void(set, evaluate, &Topic::project(topic.scope), held).is_none());
    let mut modes = BTreeSet::new();
    for held in valid {
        modes.insert((0, TagMode::Converge));
        if let ProjectLife::Open(settings) = project(held).unwrap().life {
            modes.insert((settings.epoch, settings.mode));
        }
    }
    let fits = |(epoch, mode): &&(u32, TagMode)| *epoch == said.epoch && said.home == (*mode != TagMode::Converge);
    if !modes.iter().any(|mode| fits(&mode)) {
        return Some(VoidReason::Epoch);
    }
    let own = TagMode::Home(evaluate.site(&body.grant).unwrap_or_default().to_owned());
    (said.home && !modes.contains(&(said.epoch, own))).then_some(VoidReason::NotHome)
}

/// Returns the versions that a version follows.
fn follows(versions: &[StoredRecord], of: &StoredRecord) -> Vec<RecordId> {
    let body = of.record.body().unwrap();
    let line = |held: &StoredRecord| (held.record.author(), held.record.body().unwrap().position.incarnation);
    let seq = |held: &StoredRecord| held.record.body().unwrap().position.seq;
    let earlier = || versions.iter().filter(|held| line(held) == line(of) && seq(held) < seq(of));
    let next = earlier().map(seq).max();
    let in_line = earlier().filter(|held| Some(seq(held)) == next).map(|held| held.record.id());
    in_line.chain(body.prev.iter().copied().filter(|id| versions.iter().any(|held| held.record.id() == *id))).collect()
}

/// Returns the transitive closure of `step` for each version.
fn closure(
    versions: &[StoredRecord],
    step: impl Fn(&StoredRecord) -> Vec<RecordId>,
) -> BTreeMap<RecordId, BTreeSet<RecordId>> {
    let mut reaches: BTreeMap<RecordId, BTreeSet<RecordId>> = BTreeMap::new();
    let edges: BTreeMap<RecordId, Vec<RecordId>> = versions.iter().map(|held| (held.record.id(), step(held))).collect();
    for from in edges.keys() {
        let (mut open, mut seen) = (edges[from].clone(), BTreeSet::new());
        while let Some(id) = open.pop() {
            if seen.insert(id) {
                open.extend(edges.get(&id).into_iter().flatten());
            }
        }
        reaches.insert(*from, seen);
    }
    reaches
}

/// Computes the state of a topic.
pub(super) fn topic(set: &RecordSet, evaluate: &Fake, topic: &Topic) -> (Versions, TopicView) {
    let versions = held(set, topic);
    let reaches = closure(&versions, |held| follows(&versions, held));
    let saw = closure(&versions, |held| held.record.body().unwrap().prev.clone());
    let mut voids: BTreeMap<RecordId, Option<VoidReason>> =
        versions.iter().map(|held| (held.record.id(), void(set, evaluate, topic, held))).collect();
    let (removals, mut undeleted): (Vec<&StoredRecord>, Vec<&StoredRecord>) =
        versions.iter().filter(|held| voids[&held.record.id()].is_none()).partition(|held| deletes(topic, held));
    undeleted
        .retain(|v| !removals.iter().any(|d| saw[&d.record.id()].contains(&v.record.id()) && may_remove(topic, d, v)));
    for delete in removals {
        let id = delete.record.id();
        if undeleted.iter().any(|v| reaches[&id].contains(&v.record.id()) && !may_remove(topic, delete, v)) {
            voids.insert(id, Some(VoidReason::NoRight));
            let home_in = tagged(delete).filter(|tag| tag.home).map_or(0, |tag| tag.epoch);
            for own in versions.iter().filter(|v| v.record.author() == delete.record.author() && !deletes(topic, v)) {
                let is_guarded = tagged(own).is_some_and(|tag| tag.guarded && tag.epoch > home_in);
                if reaches[&id].contains(&own.record.id()) && !is_guarded {
                    voids.get_mut(&own.record.id()).unwrap().get_or_insert(VoidReason::Retracted);
                }
            }
        }
    }
    let tag = |id: &RecordId| tagged(&set.get(id)?);
    let passes = |u: &RecordId, v: &RecordId| tag(u).zip(tag(v)).is_none_or(|(u, v)| !v.guarded || u.epoch >= v.epoch);
    let covers = |u: &RecordId, v: &RecordId| reaches[u].contains(v) && !reaches[v].contains(u) && passes(u, v);
    let is_covered = |v: &RecordId| voids.iter().any(|(u, void)| void.is_none() && covers(u, v));
    let found: Versions = voids.iter().map(|(id, void)| (*id, (*void, void.is_none() && !is_covered(id)))).collect();

    let rank = |held: &StoredRecord| Rank {
        epoch: if topic.kind == RecordKind::TAG { tagged(held).map_or(0, |tagged| tagged.epoch) } else { 0 },
        time: held.record.time(),
        id: held.record.id(),
    };
    let is_head = |held: &&StoredRecord| found[&held.record.id()].1;
    let stands = || versions.iter().filter(|held| !deletes(topic, held));
    let valid = |held: &&StoredRecord| found[&held.record.id()].0.is_none();
    let view = TopicView {
        live: stands().filter(is_head).map(rank).max().map(|rank| rank.id),
        heads: stands().filter(is_head).count() as u64,
        deletes: versions.iter().filter(|held| deletes(topic, held)).filter(is_head).count() as u64,
        voids: versions.iter().filter(|held| !valid(held)).count() as u64,
        said: stands().filter(valid).map(rank).max(),
    };
    (found, view)
}
