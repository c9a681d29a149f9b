//! Incremental updates of the stored view.
//!
//! The common case is a new version that nothing follows yet. It costs only the lookups of its predecessors, however
//! many versions its topic has: nothing reaches it, so it covers whatever it reaches, and there is no head below a
//! covered valid version. All other cases recompute whole topics: a record that arrives after its followers, a
//! re-evaluated record, the tags of a project whose modes changed, a withdrawal, or a tag of an earlier epoch.

use std::collections::{BTreeMap, BTreeSet};

use super::evaluation::{Circumstances, Judged, Reading, TRIMMABLE, has_topics};
use super::topic::compute;
use super::{
    AuthorLine, MemoryViewStore, ProjectFacts, StaleJudgements, Topic, TopicView, VersionState, View, ViewChanges,
    ViewStore,
};
use crate::identity::NodeKey;
use crate::record::value::Value;
use crate::record::{
    HybridTime, Incarnation, MeshId, Record, RecordId, RecordKind, RecordLookup, RecordSet, ScopeId, StoredRecord,
};
use crate::trust::{Judge, VoidReason};

impl AuthorLine {
    pub(super) fn of(topic: &Topic, record: &Record, incarnation: Incarnation) -> Self {
        Self { topic: topic.clone(), author: record.author(), incarnation }
    }
}

impl View<MemoryViewStore> {
    /// The view of a set, computed from all its records.
    #[must_use]
    pub fn from_scratch(mesh: MeshId, records: &RecordSet, evaluate: &impl Judge) -> Self {
        let mut view = Self::new(mesh, MemoryViewStore::default());
        view.rejudge(
            records,
            evaluate,
            &StaleJudgements { scopes: records.scopes().collect(), ..StaleJudgements::default() },
        );
        view
    }
}

impl<K: ViewStore> View<K> {
    /// Opens the view over a store.
    #[must_use]
    pub const fn new(mesh: MeshId, kept: K) -> Self {
        Self { mesh, kept }
    }

    /// The store.
    #[must_use]
    pub const fn kept(&self) -> &K {
        &self.kept
    }

    /// Applies a record that was added to the set, whose value has arrived, or that became or ceased to be an anchor.
    /// Idempotent.
    pub fn insert(&mut self, records: &impl RecordLookup, evaluate: &impl Judge, id: &RecordId) -> ViewChanges {
        self.insert_all(records, evaluate, std::slice::from_ref(id))
    }

    /// Applies many records, recomputing each topic at most once. Prefer it when records arrive newest first.
    pub fn insert_all(&mut self, records: &impl RecordLookup, evaluate: &impl Judge, ids: &[RecordId]) -> ViewChanges {
        // Order by time, so that most records come after their predecessors.
        let mut fresh: BTreeMap<(HybridTime, RecordId), (Topic, StoredRecord)> = BTreeMap::new();
        let mut dirty = BTreeSet::new();
        for id in ids {
            let Some(held) = records.get(id) else { continue };
            let topic = Topic::of(&held.record);
            let known = self.kept.version(id);
            dirty.extend(self.untold(records, id, topic.as_ref(), known.is_some()));
            match (topic, known) {
                (Some(topic), Some(known)) => {
                    if self.would_differ(records, evaluate, &topic, &held, &known) {
                        dirty.insert(topic);
                    }
                }
                (Some(topic), None) => {
                    fresh.insert((held.record.time(), *id), (topic, held));
                }
                (None, _) => {}
            }
        }
        self.settle(records, evaluate, fresh.into_values().collect(), dirty)
    }

    /// Returns the topics of a record's followers that its arrival may change: it is now reachable, or it reveals that
    /// a follower names a record of another topic. A topic computed before this record was applied may already know it
    /// (`is_known`), but followers in other topics do not.
    fn untold(
        &self,
        records: &impl RecordLookup,
        id: &RecordId,
        topic: Option<&Topic>,
        is_known: bool,
    ) -> BTreeSet<Topic> {
        let followers = records.followers(id).into_iter().filter_map(|id| records.get(&id));
        let topics = followers.filter_map(|held| Some((held.record.id(), Topic::of(&held.record)?)));
        let is_told = |follower: &RecordId, of: &Topic| {
            if topic == Some(of) {
                return is_known;
            }
            self.kept.version(follower).is_some_and(|standing| standing.void == Some(VoidReason::Prev))
        };
        topics.filter(|(follower, of)| !is_told(follower, of)).map(|(_, of)| of).collect()
    }

    /// Re-evaluates the records whose validity may have changed.
    pub fn rejudge(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        stale: &StaleJudgements,
    ) -> ViewChanges {
        let granted = stale.grants.iter().filter_map(|id| granted(records, id));
        let authors: BTreeSet<NodeKey> = stale.authors.iter().copied().chain(granted).collect();
        let written = authors.iter().flat_map(|author| records.written_by(author));
        let mut dirty: BTreeSet<Topic> = written.map(|(scope, kind, key)| Topic { scope, kind, key }).collect();
        for scope in &stale.scopes {
            for kind in RecordKind::ALL {
                dirty.extend(topics(records, *scope, *kind));
            }
        }
        self.settle(records, evaluate, Vec::new(), dirty)
    }

    /// Applies fresh records and recomputes dirty topics. Project topics go first, because the others depend on them.
    pub(super) fn settle(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        fresh: Vec<(Topic, StoredRecord)>,
        mut dirty: BTreeSet<Topic>,
    ) -> ViewChanges {
        let mut changed = ViewChanges::default();
        let (projects, others): (Vec<_>, Vec<_>) =
            fresh.into_iter().partition(|(topic, _)| topic.kind == RecordKind::PROJECT);
        let of_projects = projects
            .iter()
            .map(|(topic, _)| topic)
            .chain(dirty.iter().filter(|topic| topic.kind == RecordKind::PROJECT));
        let before: BTreeMap<ScopeId, ProjectFacts> =
            of_projects.map(|topic| topic.scope).map(|scope| (scope, self.facts(&scope))).collect();
        self.append_or_mark(records, evaluate, &projects, &mut dirty, &mut changed);
        let marked: Vec<Topic> = dirty.extract_if(.., |topic| topic.kind == RecordKind::PROJECT).collect();
        for topic in marked {
            self.recompute(records, evaluate, &topic, &mut changed);
        }
        for (scope, before) in before {
            let after = self.facts(&scope);
            if after != before {
                changed.projects.insert(scope);
            }
            if after.name != before.name {
                let kinds = RecordKind::ALL.iter().filter(|kind| **kind != RecordKind::PROJECT);
                dirty.extend(kinds.flat_map(|kind| topics(records, scope, *kind)));
            } else if !after.judges_tags_like(&before) {
                dirty.extend(topics(records, scope, RecordKind::TAG));
            }
        }
        self.append_or_mark(records, evaluate, &others, &mut dirty, &mut changed);
        for topic in dirty.into_iter().filter(|topic| has_topics(topic.kind)) {
            self.recompute(records, evaluate, &topic, &mut changed);
        }
        changed
    }

    fn append_or_mark(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        fresh: &[(Topic, StoredRecord)],
        dirty: &mut BTreeSet<Topic>,
        changed: &mut ViewChanges,
    ) {
        for (topic, held) in fresh {
            // A record of a dirty topic is in the set, so the recomputation includes it.
            if dirty.contains(topic) {
                continue;
            }
            if self.append(records, evaluate, topic, held).is_some() {
                changed.topics.insert(topic.clone());
            } else {
                dirty.insert(topic.clone());
            }
        }
    }

    /// Applies a version that nothing follows. Returns `None` and does nothing if the topic must be recomputed.
    fn append(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        topic: &Topic,
        held: &StoredRecord,
    ) -> Option<()> {
        let record = &held.record;
        let position = record.body()?.position;
        let line = AuthorLine::of(topic, record, position.incarnation);
        if self.kept.is_followed(&line, position.seq) {
            return None;
        }
        let (evaluated, facts) = self.evaluate(records, evaluate, topic, held, None);
        let is_valid = evaluated.standing.void.is_none();
        let mut view = self.kept.topic(topic).unwrap_or_default();
        // A withdrawal depends on all versions below it, and a delete can make a void withdrawal count.
        if is_valid
            && evaluated.standing.deletes
            && (evaluated.reading.is_withdrawal() || evaluated.is_anchor || view.voids > 0)
        {
            return None;
        }
        let epoch = evaluated.standing.rank.epoch;
        let covered = if is_valid { self.heads_below(records, topic, record, epoch)? } else { Vec::new() };
        for standing in covered {
            let count = if standing.deletes { &mut view.deletes } else { &mut view.heads };
            *count = count.saturating_sub(1);
            self.put_standing(topic, Some(standing), VersionState { head: false, ..standing });
        }
        let standing = VersionState { head: is_valid, ..evaluated.standing };
        self.put_standing(topic, None, standing);
        self.kept.put_place(&line, position.seq);
        match (is_valid, standing.deletes) {
            (false, _) => view.voids += 1,
            (true, true) => view.deletes += 1,
            (true, false) => {
                view.heads += 1;
                view.said = view.said.max(Some(standing.rank));
            }
        }
        view.live = self.kept.heads(topic, false, 1).first().map(|rank| rank.id);
        self.kept.put_topic(topic, view);
        if let Some(mut facts) = facts {
            facts.learn(&evaluated);
            if facts != self.facts(&topic.scope) {
                self.kept.put_project(&topic.scope, facts);
            }
        }
        Some(())
    }

    /// Applies a restored version without reading its topic, if nothing lies below it and only its author's next version
    /// follows it. It then shares that one's fate under every delete and withdrawal. Otherwise returns `false`.
    pub fn insert_oldest(&mut self, records: &impl RecordLookup, evaluate: &impl Judge, held: &StoredRecord) -> bool {
        let (record, id) = (&held.record, held.record.id());
        let Some((topic, body)) = Topic::of(record).zip(record.body()) else { return false };
        let [next] = records.followers(&id)[..] else { return false };
        let Some((above, next)) = self.kept.version(&next).zip(records.get(&next)) else { return false };
        let state = self.evaluate(records, evaluate, &topic, held, None).0.standing;
        let line = AuthorLine::of(&topic, record, body.position.incarnation);
        self.kept.put_place(&line, body.position.seq);
        let is_next = Topic::of(&next.record).zip(next.record.body()).is_some_and(|(of, later)| {
            AuthorLine::of(&of, &next.record, later.position.incarnation) == line
                && self.kept.place_below(&line, later.position.seq) == Some(body.position.seq)
                && records.at(&record.author(), later.position).len() == 1
        });
        let is_covered = is_next
            && [state, above].iter().all(|one| one.void.is_none() && !one.deletes && !one.circular)
            && state.rank.epoch == above.rank.epoch
            && state.rank < above.rank
            && self.followed(records, &topic, record).is_empty();
        if is_covered {
            self.kept.put_version(&id, state);
        }
        is_covered
    }

    /// Evaluates a version by the facts of its scope. Also returns the facts if it is a project record.
    fn evaluate(
        &self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        topic: &Topic,
        held: &StoredRecord,
        memory: Option<&VersionState>,
    ) -> (Judged, Option<ProjectFacts>) {
        let mut facts = self.facts(&topic.scope);
        let is_its_project = *topic == Topic::project(topic.scope);
        if let Some(project) = Reading::of(topic.kind, held, memory).project().filter(|_| is_its_project) {
            facts.learn_name(&self.mesh, &topic.scope, project);
        }
        let evaluated =
            Circumstances { mesh: &self.mesh, records, evaluate, facts: &facts }.evaluate(topic, held, memory);
        (evaluated, is_its_project.then_some(facts))
    }

    /// The heads a version reaches. `None`: a version on the way is not in the view yet, or a guard may be in the way.
    fn heads_below(
        &self,
        records: &impl RecordLookup,
        topic: &Topic,
        record: &Record,
        epoch: u32,
    ) -> Option<Vec<VersionState>> {
        let mut seen = BTreeSet::from([record.id()]);
        let mut open = self.followed(records, topic, record);
        let mut heads = Vec::new();
        let guard = if topic.kind == RecordKind::TAG && !open.is_empty() { self.latest_epoch(topic) } else { 0 };
        while let Some(held) = open.pop() {
            if !seen.insert(held.record.id()) {
                continue;
            }
            let standing = self.kept.version(&held.record.id())?;
            // A guarded head can lie below a version of an earlier epoch, or on a cycle that is otherwise covered.
            if epoch.min(standing.rank.epoch) < guard || (standing.circular && guard > 0) {
                return None;
            }
            if standing.head {
                heads.push(standing);
            }
            // A valid version already covers everything below it, except the others of its cycle.
            if standing.void.is_some() || standing.circular {
                open.extend(self.followed(records, topic, &held.record));
            }
        }
        Some(heads)
    }

    /// The greatest epoch among the heads of a topic.
    fn latest_epoch(&self, topic: &Topic) -> u32 {
        let greatest = [false, true].into_iter().flat_map(|deletes| self.kept.heads(topic, deletes, 1));
        greatest.map(|rank| rank.epoch).max().unwrap_or(0)
    }

    /// Returns the stored versions of its topic that a version follows.
    pub(super) fn followed(&self, records: &impl RecordLookup, topic: &Topic, record: &Record) -> Vec<StoredRecord> {
        let Some(body) = record.body() else { return Vec::new() };
        let mut position = body.position;
        let line = AuthorLine::of(topic, record, position.incarnation);
        let mut ids = body.prev.clone();
        if let Some(below) = self.kept.place_below(&line, position.seq) {
            position.seq = below;
            ids.extend(records.at(&record.author(), position));
        }
        let held = ids.iter().filter_map(|id| records.get(id));
        held.filter(|held| Topic::of(&held.record).as_ref() == Some(topic)).collect()
    }

    /// Whether a version in the view would now evaluate differently.
    fn would_differ(
        &self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        topic: &Topic,
        held: &StoredRecord,
        known: &VersionState,
    ) -> bool {
        let now = self.evaluate(records, evaluate, topic, held, Some(known)).0.standing;
        // The state of a delete does not show whether it was an anchor.
        VersionState { head: known.head, circular: known.circular, ..now } != *known
            || (now.deletes && topic.kind.ends())
    }

    fn recompute(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        topic: &Topic,
        changed: &mut ViewChanges,
    ) {
        let facts = self.facts(&topic.scope);
        let by = Circumstances { mesh: &self.mesh, records, evaluate, facts: &facts };
        let computed = compute(topic, &by, |id| self.kept.version(id));
        if computed.standings.is_empty() {
            return self.kept.remove_topic(topic);
        }
        let mut is_new = false;
        for (record, standing) in computed.standings {
            let before = self.kept.version(&record.id());
            if before != Some(standing) {
                is_new = true;
                self.put_standing(topic, before, standing);
            }
            if let (None, Some(body)) = (before, record.body()) {
                self.kept.put_place(&AuthorLine::of(topic, &record, body.position.incarnation), body.position.seq);
            }
        }
        if self.kept.topic(topic).as_ref() != Some(&computed.view) {
            is_new = true;
            self.kept.put_topic(topic, computed.view);
        }
        if is_new {
            changed.topics.insert(topic.clone());
        }
        if let Some(now) = computed.facts.filter(|now| *now != facts) {
            self.kept.put_project(&topic.scope, now);
        }
    }

    /// Stores a version's state and updates its row among the heads.
    fn put_standing(&mut self, topic: &Topic, before: Option<VersionState>, now: VersionState) {
        if let Some(before) = before.filter(|before| before.head) {
            self.kept.put_head(topic, before.deletes, before.rank, false);
        }
        if now.head {
            self.kept.put_head(topic, now.deletes, now.rank, true);
        }
        self.kept.put_version(&now.rank.id, now);
    }

    /// Returns the state of a topic.
    #[must_use]
    pub fn topic(&self, topic: &Topic) -> TopicView {
        self.kept.topic(topic).unwrap_or_default()
    }

    /// Returns the states of all versions of a topic.
    #[must_use]
    pub fn versions(&self, records: &impl RecordLookup, topic: &Topic) -> Vec<VersionState> {
        let ids = records.versions(&topic.scope, topic.kind, &topic.key);
        ids.iter().filter_map(|id| self.kept.version(id)).collect()
    }

    /// The void versions of a topic, each with its reason.
    #[must_use]
    pub fn voids(&self, records: &impl RecordLookup, topic: &Topic) -> Vec<(RecordId, VoidReason)> {
        let versions = self.versions(records, topic).into_iter();
        versions.filter_map(|version| Some((version.rank.id, version.void?))).collect()
    }

    /// Whether a site may drop the value of a record, when it is old enough.
    #[must_use]
    pub fn may_trim(&self, record: &Record) -> bool {
        let (Some(topic), Some(value), Some(standing)) =
            (Topic::of(record), record.value(), self.kept.version(&record.id()))
        else {
            return false;
        };
        let is_covered = standing.void.is_none() && !standing.head && !standing.deletes;
        let describes = || self.topic(&topic).said == Some(standing.rank);
        topic.kind.is_trimmable() && value.len > TRIMMABLE && is_covered && !describes()
    }
}

fn topics(records: &impl RecordLookup, scope: ScopeId, kind: RecordKind) -> impl Iterator<Item = Topic> {
    records.keys(&scope, kind).into_iter().map(move |key| Topic { scope, kind, key })
}

/// Returns the holder of a grant, the only node that writes under it.
fn granted(records: &impl RecordLookup, id: &RecordId) -> Option<NodeKey> {
    let held = records.get(id)?;
    let topic = Topic::of(&held.record)?;
    match Value::read(topic.kind, held.value.as_deref()?) {
        Ok(Value::Grant(grant)) => Some(grant.node),
        _ => None,
    }
}
