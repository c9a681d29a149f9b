//! The stored view, as rows that let the next record be applied with a few lookups.
//!
//! [`ViewStore`] is the store. The node implements it on its database, in the transaction that ingests the records.
//! [`MemoryViewStore`] serves simulations, tests, and computing a view from scratch. Every row is small and keyed for
//! range queries. No row grows with the number of versions of its topic.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{ProjectFacts, Topic};
use crate::ProjectName;
use crate::identity::NodeKey;
use crate::record::{HybridTime, Incarnation, RecordId, RecordKey, RecordKind, ScopeId};
use crate::trust::VoidReason;

/// The rank of a head: the greater wins. Only tags have an epoch other than 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// The epoch of the tag mode it was written under.
    pub epoch: u32,
    /// The time, as claimed by its author.
    pub time: HybridTime,
    /// The record id.
    pub id: RecordId,
}

/// The evaluated state of one version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionState {
    /// The reason it is void. `None` if it is valid.
    pub void: Option<VoidReason>,
    /// Its rank among the heads.
    pub rank: Rank,
    /// Whether it is a delete, which never competes.
    pub deletes: bool,
    /// Whether it is a head.
    pub head: bool,
    /// Whether it lies on a cycle of versions, which only a lying or rolled-back author can cause.
    pub circular: bool,
}

/// The evaluated state of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicView {
    /// The version that is live.
    pub live: Option<RecordId>,
    /// The number of heads that are not deletes.
    pub heads: u64,
    /// The number of heads that are deletes.
    pub deletes: u64,
    /// The number of void versions.
    pub voids: u64,
    /// The highest-ranked valid version that is not a delete, whether a head or covered. An undelete restores it, and
    /// it describes a manifest that only others keep alive. Its value is never trimmed.
    pub said: Option<Rank>,
}

impl TopicView {
    /// Whether the topic is in conflict: two or more heads are not deletes.
    #[must_use]
    pub const fn is_conflict(&self) -> bool {
        self.heads > 1
    }

    /// Whether it is deleted: it has valid versions, and all heads are deletes.
    #[must_use]
    pub const fn is_deleted(&self) -> bool {
        self.heads == 0 && self.deletes > 0
    }
}

/// One incarnation of an author on a topic. Its versions there cover each other in the order of their positions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AuthorLine {
    /// The topic.
    pub topic: Topic,
    /// The author.
    pub author: NodeKey,
    /// The author's incarnation.
    pub incarnation: Incarnation,
}

/// A store for the view. A missing row was never written, or went with its record.
pub trait ViewStore {
    /// Returns the state of a topic.
    fn topic(&self, topic: &Topic) -> Option<TopicView>;

    /// Stores the state of a topic.
    fn put_topic(&mut self, topic: &Topic, view: TopicView);

    /// The topics of a kind in a scope whose key starts with these bytes, ascending.
    fn topics(&self, scope: &ScopeId, kind: RecordKind, prefix: &[u8]) -> Vec<(RecordKey, TopicView)>;

    /// Returns the state of a version.
    fn version(&self, id: &RecordId) -> Option<VersionState>;

    /// Stores the state of a version.
    fn put_version(&mut self, id: &RecordId, standing: VersionState);

    /// Returns a topic's heads, either the deletes or the others, highest rank first.
    fn heads(&self, topic: &Topic, deletes: bool, most: usize) -> Vec<Rank>;

    /// Adds or removes a head.
    fn put_head(&mut self, topic: &Topic, deletes: bool, rank: Rank, is_head: bool);

    /// Returns the highest position of a line below `seq`.
    fn place_below(&self, line: &AuthorLine, seq: u64) -> Option<u64>;

    /// Whether a line has a position above `seq`.
    fn is_followed(&self, line: &AuthorLine, seq: u64) -> bool;

    /// Adds a position. Several versions may share one.
    fn put_place(&mut self, line: &AuthorLine, seq: u64);

    /// Removes the state of a topic that has no versions left.
    fn remove_topic(&mut self, topic: &Topic);

    /// Removes the state of a version, unless the store removed it with the record.
    fn remove_version(&mut self, _id: &RecordId) {}

    /// Removes a position that no version has any more, unless the store removed it with the record.
    fn remove_place(&mut self, _line: &AuthorLine, _seq: u64) {}

    /// Returns the combined facts of a scope's project records.
    fn project(&self, scope: &ScopeId) -> Option<ProjectFacts>;

    /// Stores a scope's project facts, and indexes the scope under the name in them.
    fn put_project(&mut self, scope: &ScopeId, facts: ProjectFacts);

    /// The scopes bound to a name, ascending.
    fn named(&self, name: &ProjectName) -> Vec<ScopeId>;
}

/// An in-memory view store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemoryViewStore {
    topics: BTreeMap<Topic, TopicView>,
    versions: BTreeMap<RecordId, VersionState>,
    heads: BTreeMap<(Topic, bool), BTreeSet<Rank>>,
    lines: BTreeMap<AuthorLine, BTreeSet<u64>>,
    projects: BTreeMap<ScopeId, ProjectFacts>,
    names: BTreeSet<(ProjectName, ScopeId)>,
}

impl ViewStore for MemoryViewStore {
    fn topic(&self, topic: &Topic) -> Option<TopicView> {
        self.topics.get(topic).cloned()
    }

    fn put_topic(&mut self, topic: &Topic, view: TopicView) {
        self.topics.insert(topic.clone(), view);
    }

    fn topics(&self, scope: &ScopeId, kind: RecordKind, prefix: &[u8]) -> Vec<(RecordKey, TopicView)> {
        let Some(key) = RecordKey::from_bytes(prefix.to_vec()) else { return Vec::new() };
        let first = Topic { scope: *scope, kind, key };
        let below = |(topic, _): &(&Topic, _)| {
            topic.scope == *scope && topic.kind == kind && topic.key.as_bytes().starts_with(prefix)
        };
        let rows = self.topics.range(first..).take_while(below);
        rows.map(|(topic, view)| (topic.key.clone(), view.clone())).collect()
    }

    fn version(&self, id: &RecordId) -> Option<VersionState> {
        self.versions.get(id).copied()
    }

    fn put_version(&mut self, id: &RecordId, standing: VersionState) {
        self.versions.insert(*id, standing);
    }

    fn heads(&self, topic: &Topic, deletes: bool, most: usize) -> Vec<Rank> {
        let heads = self.heads.get(&(topic.clone(), deletes));
        heads.into_iter().flat_map(|heads| heads.iter().rev()).take(most).copied().collect()
    }

    fn put_head(&mut self, topic: &Topic, deletes: bool, rank: Rank, is_head: bool) {
        let place = (topic.clone(), deletes);
        if is_head {
            self.heads.entry(place).or_default().insert(rank);
        } else if let Some(heads) = self.heads.get_mut(&place) {
            heads.remove(&rank);
            // No empty sets: two views are equal when their rows are.
            if heads.is_empty() {
                self.heads.remove(&place);
            }
        }
    }

    fn place_below(&self, line: &AuthorLine, seq: u64) -> Option<u64> {
        self.lines.get(line)?.range(..seq).next_back().copied()
    }

    fn is_followed(&self, line: &AuthorLine, seq: u64) -> bool {
        self.lines.get(line).is_some_and(|places| places.last().is_some_and(|last| *last > seq))
    }

    fn put_place(&mut self, line: &AuthorLine, seq: u64) {
        self.lines.entry(line.clone()).or_default().insert(seq);
    }

    fn remove_topic(&mut self, topic: &Topic) {
        self.topics.remove(topic);
    }

    fn remove_version(&mut self, id: &RecordId) {
        self.versions.remove(id);
    }

    fn remove_place(&mut self, line: &AuthorLine, seq: u64) {
        if self.lines.get_mut(line).is_some_and(|places| places.remove(&seq) && places.is_empty()) {
            self.lines.remove(line);
        }
    }

    fn project(&self, scope: &ScopeId) -> Option<ProjectFacts> {
        self.projects.get(scope).cloned()
    }

    fn put_project(&mut self, scope: &ScopeId, facts: ProjectFacts) {
        if let Some(name) = &facts.name {
            self.names.insert((name.clone(), *scope));
        }
        self.projects.insert(*scope, facts);
    }

    fn named(&self, name: &ProjectName) -> Vec<ScopeId> {
        let first = (name.clone(), ScopeId([0; 32]));
        self.names.range(first..).take_while(|(other, _)| other == name).map(|(_, scope)| *scope).collect()
    }
}
