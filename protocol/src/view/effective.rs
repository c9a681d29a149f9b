//! What is in force while heads contradict each other: in what guards access, the stricter.

use super::{Rank, Topic, View, ViewStore};
use crate::record::value::Value;
use crate::record::{RecordId, RecordKind, RecordLookup};

/// What a head says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Said {
    /// By what it competes.
    pub rank: Rank,
    /// Its value; `None`: a delete.
    pub value: Option<Value>,
}

/// What the heads of a topic come to, by the rules of their kind ([`crate::record::KindValue`]); `None`: nothing, or deleted.
#[must_use]
pub fn effective(kind: RecordKind, mut heads: Vec<Said>) -> Option<Value> {
    heads.sort_by_key(|head| head.rank);
    kind.settle(heads.into_iter().map(|head| head.value).collect())
}

impl<K: ViewStore> View<K> {
    /// What is in force for a topic. A head whose value is not here says nothing; none of the kinds where the stricter
    /// counts may lack it.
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

/// The value of a record, as far as it is here.
pub(super) fn value_of(records: &impl RecordLookup, kind: RecordKind, id: &RecordId) -> Option<Value> {
    Value::read(kind, records.get(id)?.value.as_deref()?).ok()
}
