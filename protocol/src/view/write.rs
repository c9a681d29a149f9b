//! The predecessors and fields that a new record needs to supersede the versions its author saw.

use super::{Rank, Topic, View, ViewStore};
use crate::record::{MAX_PREV, RecordId, RecordKind, RecordLookup};
use crate::trust::LevelRefusal;

/// The data needed to restore a deleted topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undelete {
    /// The predecessors of the new record.
    pub prev: Vec<RecordId>,
    /// The version whose value it repeats.
    pub repeats: Option<RecordId>,
    /// For a project: the closing records, each to be undone by a record of its own; the project is open after the
    /// last.
    pub reopens: Vec<RecordId>,
}

impl<K: ViewStore> View<K> {
    /// The predecessors of a new record that settles a topic: all heads, deletes too, at most [`MAX_PREV`], the
    /// greatest. If more are left ([`View::is_settled_by`]), the next record names them and this one.
    #[must_use]
    pub fn resolve(&self, topic: &Topic) -> Vec<RecordId> {
        let of = |deletes| self.kept().heads(topic, deletes, MAX_PREV);
        let mut heads: Vec<Rank> = of(false).into_iter().chain(of(true)).collect();
        heads.sort_unstable_by(|a, b| b.cmp(a));
        let mut prev: Vec<RecordId> = heads.iter().take(MAX_PREV).map(|rank| rank.id).collect();
        prev.sort_unstable();
        prev
    }

    /// An edited value with the fields of the topic's heads that this version does not know; `None` when there are none.
    /// Where heads disagree on a field, the greatest head decides.
    ///
    /// # Errors
    /// [`LevelRefusal::NewerValue`] when such a field is critical, or the value would be too large.
    pub fn keep_unknown_fields(
        &self,
        records: &impl RecordLookup,
        topic: &Topic,
        edit: &[u8],
    ) -> Result<Option<Vec<u8>>, LevelRefusal> {
        let heads = [false, true].into_iter().flat_map(|deletes| self.kept().heads(topic, deletes, MAX_PREV));
        let values = heads.filter_map(|rank| records.get(&rank.id)?.value);
        topic
            .kind
            .carry_over(edit, &mut values.map(|value| value[..].to_vec()))
            .map_err(|_| LevelRefusal::NewerValue(topic.kind))
    }

    /// Whether `prev` is long enough to name all heads.
    #[must_use]
    pub fn is_settled_by(&self, topic: &Topic, prev: &[RecordId]) -> bool {
        let view = self.topic(topic);
        view.heads + view.deletes <= prev.len() as u64
    }

    /// Returns the data needed to restore a deleted topic. Nothing is restored automatically.
    #[must_use]
    pub fn undelete(&self, topic: &Topic) -> Undelete {
        let closings = || self.facts(&topic.scope).closings().collect();
        Undelete {
            prev: self.resolve(topic),
            repeats: self.topic(topic).said.map(|rank| rank.id),
            reopens: if topic.kind == RecordKind::PROJECT { closings() } else { Vec::new() },
        }
    }
}
