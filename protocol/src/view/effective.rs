//! The value in force while heads conflict. For anything that guards access, it is the stricter one.

use super::{Rank, Topic, View, ViewStore};
use crate::record::value::Value;
use crate::record::{RecordId, RecordKind, RecordLookup};

/// The rank and value of a head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// Its rank among the heads.
    pub rank: Rank,
    /// Its value; `None`: a delete.
    pub value: Option<Value>,
}

/// Merges the heads of a topic by the rules of their kind ([`crate::record::KindValue`]). `None` if there is no value
/// or it is deleted.
#[must_use]
pub fn effective(kind: RecordKind, mut heads: Vec<Said>) -> Option<Value> {
    heads.sort_by_key(|head| head.rank);
    kind.settle(heads.into_iter().map(|head| head.value).collect())
}

impl<K: ViewStore> View<K> {
    /// Returns the value in force for a topic. A head whose value is missing is ignored. Kinds where the stricter value
    /// wins may never lack it.
    #[must_use]
    pub fn in_force(&self, records: &impl RecordLookup, topic: &Topic) -> Option<Value> {
        let deletes = self.kept().heads(topic, true, usize::MAX);
        let deletes = deletes.into_iter().map(|rank| Said { rank, value: None });
        let others = self.kept().heads(topic, false, usize::MAX).into_iter();
        let others =
            others.filter_map(|rank| Some(Said { rank, value: Some(value_of(records, topic.kind, &rank.id)?) }));
        effective(topic.kind, deletes.chain(others).collect())
    }
}

/// Returns the decoded value of a record, if it is stored.
pub(super) fn value_of(records: &impl RecordLookup, kind: RecordKind, id: &RecordId) -> Option<Value> {
    Value::read(kind, records.get(id)?.value.as_deref()?).ok()
}
