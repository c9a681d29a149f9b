//! The versions of one topic, and the concurrent changes among them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::Value;
use protocol::record::{HybridTime, Record, RecordId, RecordKind, StoredRecord};
use protocol::trust::Grant;
use protocol::view::{Rank, Said};

use super::sides::{Side, Sides};

/// The actor of merges. No account has a `/` in its name.
pub(super) const MERGE_ACTOR: &str = "portolan/merge";

/// The actor of a node's other records.
const NODE_ACTOR: &str = "portolan";

/// The reason that a version was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// Somebody changed the value.
    Change,
    /// An authority issued a grant by itself, as after a hand-over. That decides no conflict.
    Routine,
    /// An authority merged concurrent changes.
    Merge,
    /// The version does not count.
    Void,
}

impl Origin {
    /// The origin of a valid record.
    pub(super) fn of(record: &Record) -> Self {
        match record.body() {
            Some(body) if body.actor == MERGE_ACTOR => Self::Merge,
            Some(body) if body.actor == NODE_ACTOR && body.kind == RecordKind::GRANT => Self::Routine,
            Some(_) => Self::Change,
            None => Self::Void,
        }
    }
}

/// One version of a topic.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) id: RecordId,
    pub(super) time: HybridTime,
    pub(super) prev: Vec<RecordId>,
    pub(super) origin: Origin,
    /// `None` is a delete.
    pub(super) value: Option<Value>,
}

impl Version {
    pub(super) fn read(kind: RecordKind, stored: &StoredRecord, is_authorised: bool) -> Self {
        let record = &stored.record;
        let value = stored.value.as_deref().and_then(|bytes| Value::read(kind, bytes).ok());
        let is_valid = is_authorised && value.is_some() == record.value().is_some();
        Self {
            id: record.id(),
            time: record.time(),
            prev: record.body().map(|body| body.prev.clone()).unwrap_or_default(),
            origin: if is_valid { Origin::of(record) } else { Origin::Void },
            value,
        }
    }

    pub(super) const fn grant(&self) -> Option<&Grant> {
        if let Some(Value::Grant(grant)) = &self.value { Some(grant) } else { None }
    }

    /// The version as the rules of the view take it.
    pub(super) fn said(&self) -> Said {
        Said { rank: Rank { epoch: 0, time: self.time, id: self.id }, value: self.value.clone() }
    }
}

/// The heads of a topic, and the versions that they follow. All lists of versions begin with the earliest.
#[derive(Debug)]
pub(super) struct History {
    heads: Vec<RecordId>,
    versions: BTreeMap<RecordId, Version>,
}

impl History {
    pub(super) fn new(heads: Vec<RecordId>, versions: Vec<Version>) -> Self {
        let mut history = Self { heads, versions: versions.into_iter().map(|it| (it.id, it)).collect() };
        let changes = history.versions.values().filter(|it| it.origin == Origin::Routine && !history.is_repetition(it));
        for id in Vec::from_iter(changes.map(|it| it.id)) {
            history.versions.entry(id).and_modify(|it| it.origin = Origin::Change);
        }
        history
    }

    /// Whether a grant has the name and the projects of one that it follows. A site's first grant does not.
    fn is_repetition(&self, version: &Version) -> bool {
        let terms = |version: &Version| version.grant().map(|grant| (grant.site.clone(), grant.carried()));
        version.prev.iter().filter_map(|id| self.get(id)).any(|earlier| terms(earlier) == terms(version))
    }

    pub(super) fn get(&self, id: &RecordId) -> Option<&Version> {
        self.versions.get(id)
    }

    pub(super) fn heads(&self) -> Vec<&Version> {
        self.in_order(self.heads.iter().copied())
    }

    /// The changes that no other change follows. Several of them are a conflict, also if a merge follows them.
    pub(super) fn last_changes(&self) -> Vec<&Version> {
        self.last_of(&[Origin::Change])
    }

    /// The versions of these origins that no other of them follows.
    pub(super) fn last_of(&self, origins: &[Origin]) -> Vec<&Version> {
        self.latest(self.versions.values().filter(|it| origins.contains(&it.origin)).map(|it| it.id).collect())
    }

    /// The number of merges that none of these versions follows.
    pub(super) fn merges_after(&self, versions: &[&Version]) -> usize {
        let earlier = self.ancestors(versions.iter().map(|it| it.id));
        self.versions.values().filter(|it| it.origin == Origin::Merge && !earlier.contains(&it.id)).count()
    }

    /// Gives each of these concurrent versions the values that it has replaced since they parted.
    pub(super) fn sides<'a, T>(
        &'a self,
        versions: &[&'a Version],
        read: impl Fn(&'a Version) -> Option<T>,
    ) -> Sides<T> {
        let is_valid = |id: &RecordId| self.get(id).is_some_and(|it| it.origin != Origin::Void);
        let past = |version: &&Version| BTreeSet::from_iter(self.ancestors([version.id]).into_iter().filter(is_valid));
        let pasts = Vec::from_iter(versions.iter().map(past));
        let common = pasts.iter().cloned().reduce(|common, past| &common & &past).unwrap_or_default();
        let bases = self.latest(common.clone());
        let side = |(version, past): (&&'a Version, &BTreeSet<RecordId>)| {
            let own = self.in_order(past.difference(&common).copied());
            let before = bases.iter().copied().chain(own).filter_map(&read).collect();
            Some(Side { now: read(version)?, before })
        };
        Sides(versions.iter().zip(&pasts).filter_map(side).collect())
    }

    /// Those of some versions that no other of them follows.
    fn latest(&self, ids: BTreeSet<RecordId>) -> Vec<&Version> {
        let followed = self.ancestors(ids.iter().copied());
        self.in_order(ids.difference(&followed).copied())
    }

    /// All versions that these follow.
    fn ancestors(&self, ids: impl IntoIterator<Item = RecordId>) -> BTreeSet<RecordId> {
        let mut found = BTreeSet::new();
        let mut open = Vec::from_iter(ids);
        while let Some(id) = open.pop() {
            let prev = self.get(&id).into_iter().flat_map(|version| &version.prev);
            open.extend(prev.filter(|earlier| found.insert(**earlier)));
        }
        found
    }

    fn in_order(&self, ids: impl Iterator<Item = RecordId>) -> Vec<&Version> {
        let mut versions = Vec::from_iter(ids.filter_map(|id| self.get(&id)));
        versions.sort_by_key(|version| (version.time, version.id));
        versions
    }
}
