//! Undoes the deletes that an authority made for a site that turns out to be stolen. No state.
//!
//! The authority signed them, so no verdict voids them. Their actor names the site, and new records restore what they deleted.

use std::collections::BTreeSet;

use protocol::Timestamp;
use protocol::delete_hold::ForwardingSite;
use protocol::identity::NodeKey;
use protocol::record::value::Value;
use protocol::record::{HybridTime, RecordId, RecordKind, StoredRecord};
use protocol::view::Topic;
use wire::membership::{AffectedItem, RemovalPreview};

use super::Registry;
use crate::mesh::MeshError;
use ground::workers::breathe;
use storage::meta::{Act, Choice, DecideTag, DecideTagOutcome, MetaError, RecordAt, called};

/// Records read at once.
const PAGE: usize = 256;

/// Most earlier versions of a tag or manifest that are searched for the one before the theft.
const MOST_VERSIONS: usize = 1024;

/// Most items in a list of a preview.
const PREVIEWED: usize = 100;

/// A delete that is in force, and the version that it took away.
struct ForwardedDelete {
    topic: Topic,
    delete: RecordId,
    before: StoredRecord,
}

impl Registry {
    /// Adds to a preview what [`Registry::undo_forwarded_deletes`] would restore.
    pub(super) async fn preview_forwarded_deletes(
        &self,
        site: &str,
        preview: &mut RemovalPreview,
    ) -> Result<(), MeshError> {
        let Some((node, since)) = self.mesh.key_of(site).zip(preview.since) else { return Ok(()) };
        for ForwardedDelete { topic, .. } in self.forwarded_deletes(node, Timestamp(since)).await? {
            preview.returns.total += 1;
            if preview.returns.items.len() < PREVIEWED {
                let (kind, name, digest) = match topic.key.as_manifest().filter(|_| topic.kind == RecordKind::MANIFEST)
                {
                    Some((repository, digest)) => ("image", repository.to_string(), Some(digest.to_string())),
                    None => ("tag", called(&topic), None),
                };
                preview.returns.items.push(AffectedItem { kind: kind.into(), name, digest });
            }
        }
        Ok(())
    }

    /// Restores what was deleted through a site since it was compromised. A second call finishes an interrupted one.
    pub(super) async fn undo_forwarded_deletes(&self, site: &str, act: &Act) -> Result<(), MeshError> {
        let meta = self.store.meta();
        let stolen = self.mesh.key_of(site).and_then(|node| Some((node, meta.trust().compromised_since(&node)?)));
        let Some((node, since)) = stolen else { return Ok(()) };
        let mut deletes = self.forwarded_deletes(node, since).await?;
        // A tag needs its manifest.
        deletes.sort_by_key(|delete| delete.topic.kind == RecordKind::TAG);
        for ForwardedDelete { topic, delete, before } in deletes {
            let (name, due, act) = (called(&topic), self.store.due(), act.clone());
            if let Some((repository, tag)) = topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG) {
                let outcome = meta.decide_tag(DecideTag { repository, tag, choice: Choice::Last, due, act }).await?;
                if !matches!(outcome, DecideTagOutcome::Done(_) | DecideTagOutcome::Settled) {
                    tracing::warn!(name, ?outcome, "a tag that was deleted through a stolen site was not restored");
                }
            } else {
                meta.restate(topic, before.value.map(|value| value.to_vec()), vec![delete], due, act).await?;
            }
        }
        Ok(())
    }

    async fn forwarded_deletes(&self, node: NodeKey, since: Timestamp) -> Result<Vec<ForwardedDelete>, MetaError> {
        let (meta, mut found) = (self.store.meta(), Vec::new());
        let (trust, suffix) = (meta.trust(), ForwardingSite::of(&node).actor_suffix());
        let is_late = |stored: &StoredRecord| stored.record.time().moment() >= since;
        let is_forwarded = |stored: &StoredRecord| {
            is_late(stored) && stored.record.body().is_some_and(|body| body.actor.ends_with(&suffix))
        };
        let is_of_thief = |stored: &StoredRecord| {
            let is_void = trust.ruling(&stored.record) == Some(false);
            is_void || is_forwarded(stored) || (stored.record.author() == node && is_late(stored))
        };
        for (name, scope) in meta.scopes().await? {
            let first = RecordAt { scope, time: HybridTime::default(), id: RecordId([0; 32]) };
            let mut after = (meta.scope(&name).await? == Some(scope)).then_some(first);
            while after.is_some() {
                let page = meta.records(after, PAGE).await?;
                after = page.items.last().map(RecordAt::of).filter(|last| page.more && last.scope == scope);
                for stored in &page.items {
                    let is_meant = stored.record.scope() == scope && is_forwarded(stored) && !names_content(stored);
                    let Some(topic) = Topic::of(&stored.record).filter(|_| is_meant) else { continue };
                    let (heads, delete) = (meta.heads(&topic).await?, stored.record.id());
                    if heads.first().is_some_and(|head| head.record.id() == delete)
                        && heads.iter().all(is_forwarded)
                        && let Some(before) = self.version_before(delete, &is_of_thief).await?.filter(names_content)
                    {
                        found.push(ForwardedDelete { topic, delete, before });
                    }
                }
                breathe().await;
            }
        }
        Ok(found)
    }

    /// The newest version that a record follows, apart from those that `skips` accepts.
    async fn version_before(
        &self,
        record: RecordId,
        skips: &(dyn Fn(&StoredRecord) -> bool + Sync),
    ) -> Result<Option<StoredRecord>, MetaError> {
        let (mut open, mut seen, mut found) = (vec![record], BTreeSet::new(), Vec::new());
        let mut topic = None;
        while !open.is_empty() && seen.len() < MOST_VERSIONS {
            for stored in self.store.meta().held_records(std::mem::take(&mut open)).await? {
                let about = Topic::of(&stored.record);
                if about != *topic.get_or_insert_with(|| about.clone()) {
                    continue;
                }
                match stored.record.body() {
                    Some(body) if skips(&stored) => open.extend(body.prev.iter().filter(|id| seen.insert(**id))),
                    Some(_) | None => found.push(stored),
                }
            }
        }
        Ok(found.into_iter().max_by_key(|stored| stored.record.time()))
    }
}

/// Whether a record is a version of a tag or manifest, and no delete.
fn names_content(stored: &StoredRecord) -> bool {
    match stored.record.body().zip(stored.value.as_deref()).map(|(body, value)| Value::read(body.kind, value)) {
        Some(Ok(Value::Tagged(tag))) => tag.digest.is_some(),
        Some(Ok(Value::Pushed(pushed))) => !pushed.withdrawn,
        _ => false,
    }
}
