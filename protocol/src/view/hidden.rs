//! Repair of the view after a machine reverted to a snapshot or ran twice.
//!
//! Such a machine reuses its positions, and a later position covers earlier ones even if its author had forgotten them.
//! When the author receives its forgotten records, it signs each hidden version again in an incarnation of its own. The
//! copy is an ordinary record, so sites of every version show the conflict.
//!
//! A reused position can also close a cycle, on which overwritten versions are heads again. The author then signs the
//! cycle's last version again in the same way, and the copy covers the whole cycle.

use std::collections::BTreeSet;

use super::topic::versions;
use super::{Topic, VersionState, View, ViewStore};
use crate::identity::{NodeKey, NodeSecret};
use crate::record::{Incarnation, Position, RecordDraft, RecordId, RecordKind, RecordLookup, ScopeId, StoredRecord};

impl<K: ViewStore> View<K> {
    /// Returns the records that the holder of `secret` must add after ingesting `fresh`. They depend only on the hidden
    /// versions, so two machines with one key write the same ones.
    #[must_use]
    pub fn rewrite_hidden(
        &self,
        records: &impl RecordLookup,
        secret: &NodeSecret,
        fresh: &[RecordId],
    ) -> Vec<StoredRecord> {
        let (author, trust) = (secret.key(), ScopeId::trust(&self.mesh));
        // Another author's record matters only if it closes a gap in a history.
        let matters =
            |held: &StoredRecord| held.record.author() == author || !records.followers(&held.record.id()).is_empty();
        let fresh = fresh.iter().filter_map(|id| records.get(id)).filter(matters);
        let mut topics: BTreeSet<Topic> = fresh.filter_map(|held| Topic::of(&held.record)).collect();
        // Acts of trust count whether they are covered or not, and an upstream is asked again.
        topics.retain(|topic| {
            topic.scope != trust && !matches!(topic.kind, RecordKind::ENDORSEMENT | RecordKind::UPSTREAM_TAG)
        });
        let hidden = topics.iter().flat_map(|topic| self.hidden(records, topic, author));
        hidden.filter_map(|held| rewrite_record(&held, secret)).collect()
    }

    /// Returns an author's valid versions that are covered or on a cycle, although no version names them. Empty while a
    /// predecessor is missing, because it may name them.
    fn hidden(&self, records: &impl RecordLookup, topic: &Topic, author: NodeKey) -> Vec<StoredRecord> {
        let mut held = versions(records, topic);
        let here: BTreeSet<RecordId> = held.iter().map(|held| held.record.id()).collect();
        let named: BTreeSet<RecordId> =
            held.iter().filter_map(|held| held.record.body()).flat_map(|body| body.prev.iter().copied()).collect();
        if named.difference(&here).any(|id| !records.is_dropped(&topic.scope, id)) {
            return Vec::new();
        }
        // The closing of a project counts whether it is covered or not.
        let is_hidden = |state: VersionState| {
            state.void.is_none()
                && (!state.head || state.circular)
                && (!state.deletes || topic.kind != RecordKind::PROJECT)
        };
        held.retain(|held| {
            let id = held.record.id();
            held.record.author() == author && !named.contains(&id) && self.kept.version(&id).is_some_and(is_hidden)
        });
        // A copy would bring back for good what a cut has taken.
        held.retain(|held| !records.is_anchor(&held.record) && !records.is_followed_aside(&held.record.id()));
        held
    }
}

/// A copy that follows the version. It keeps its time, so the later push stays live. `None` if the value is not here.
fn rewrite_record(held: &StoredRecord, secret: &NodeSecret) -> Option<StoredRecord> {
    let (record, body) = (&held.record, held.record.body()?);
    record.check_value(held.value.as_deref()).ok()?;
    let seed = blake3::derive_key("portolan restated record 1", &record.id().0);
    let draft = RecordDraft {
        scope: record.scope(),
        time: record.time(),
        kind: body.kind,
        key: body.key.clone(),
        value: held.value.as_deref(),
        position: Position { incarnation: Incarnation(u64::from_le_bytes(*seed.first_chunk()?)), seq: 1 },
        grant: body.grant,
        actor: &body.actor,
        prev: vec![record.id()],
    };
    Some(StoredRecord { record: draft.sign(secret).ok()?, value: held.value.clone() })
}
