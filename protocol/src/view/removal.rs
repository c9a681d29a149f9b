//! Removal of versions from the stored view.
//!
//! The common case takes the oldest versions of a long topic. Nothing lies below them, so no other version changes, and
//! the topic is not read. All other cases recompute it.

use std::collections::BTreeSet;

use super::{AuthorLine, Topic, VersionState, View, ViewChanges, ViewStore};
use crate::record::{Record, RecordId, RecordLookup};
use crate::trust::Judge;

impl<K: ViewStore> View<K> {
    /// Applies the removal of records from the set. Each comes with the state that it had.
    pub fn remove_all(
        &mut self,
        records: &impl RecordLookup,
        evaluate: &impl Judge,
        removed: &[(Record, Option<VersionState>)],
    ) -> ViewChanges {
        let topic_of = |id: RecordId| Topic::of(&records.get(&id)?.record);
        let versions = || removed.iter().filter_map(|(record, state)| Some((Topic::of(record)?, record, *state)));
        let mut dirty = BTreeSet::new();
        for (topic, record, state) in versions() {
            if let Some(state) = state.filter(|state| state.head) {
                self.kept.put_head(&topic, state.deletes, state.rank, false);
            }
            self.kept.remove_version(&record.id());
            if let Some(position) = record.body().map(|body| body.position)
                && records.at(&record.author(), position).into_iter().filter_map(topic_of).all(|other| other != topic)
            {
                self.kept.remove_place(&AuthorLine::of(&topic, record, position.incarnation), position.seq);
            }
            // A follower in another topic was void only while this record was here.
            dirty.extend(
                records.followers(&record.id()).into_iter().filter_map(topic_of).filter(|other| *other != topic),
            );
        }
        for (topic, record, state) in versions() {
            if !dirty.contains(&topic)
                && !state.is_some_and(|state| self.had_no_effect(records, &topic, record, &state))
            {
                dirty.insert(topic);
            }
        }
        let mut changed = self.settle(records, evaluate, Vec::new(), dirty);
        changed.topics.extend(versions().map(|(topic, ..)| topic));
        changed
    }

    fn had_no_effect(&self, records: &impl RecordLookup, topic: &Topic, record: &Record, state: &VersionState) -> bool {
        let view = self.topic(topic);
        // Without this version, a void withdrawal may count.
        let is_plain = view.live.is_some() && view.voids == 0;
        is_plain && !state.head && view.said != Some(state.rank) && self.followed(records, topic, record).is_empty()
    }
}
