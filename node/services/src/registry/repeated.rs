//! What was said in one project, said again in the one that its name means. Decides, signs, and keeps nothing.
//!
//! Manifests and tags become records of this node, with the times and the people of before, and without predecessors: nobody in the
//! other project had seen them. So of a tag that both have, the later push counts, and both are kept and shown. An immutable
//! tag of the other project stays as it is. What was said again once is not said a second time, also when somebody has deleted it since.

use std::sync::Arc;

use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::record::value::{ManifestValue, TagMode, TagValue, Value};
use protocol::record::{HybridTime, Incarnation, Position, RecordDraft, RecordKind, StoredRecord, ValueLayout as _};
use protocol::view::{ImmutableTags, Topic};

use crate::directory::ProjectEntry;
use storage::meta::{MetaError, MetaStore, TagVersion, pushed_as};

/// Versions of a tag looked through for one that is there.
const HISTORY: usize = 1000;

/// Who says it again, and where it was said.
pub(super) struct Voice<'a> {
    /// Where it was said.
    pub(super) from: &'a dyn MetaStore,
    /// Where it is said again.
    pub(super) into: &'a dyn MetaStore,
    /// What this node signs with.
    pub(super) secret: &'a NodeSecret,
    /// Now: nothing is said of later.
    pub(super) now: Timestamp,
    /// The rules of the project in which it is said again.
    pub(super) immutable: ImmutableTags,
}

impl Voice<'_> {
    /// What these records of one project say in another, as far as it counts and is not said there; `actor` names who said it.
    pub(super) async fn repeat(
        &self,
        project: &ProjectEntry,
        records: &[&StoredRecord],
        actor: impl Fn(&str) -> String,
    ) -> Result<Vec<StoredRecord>, MetaError> {
        let Some(first) = records.first() else { return Ok(Vec::new()) };
        let grant = self.into.membership().grant;
        // A life of its own for these records, and another each time: less may be left to say after a crash.
        let mut seed = [first.record.id().0, grant.0, project.scope.0].concat();
        seed.extend(self.now.0.to_le_bytes());
        let [a, b, c, d, e, f, g, h, ..] = blake3::derive_key("portolan said again 1", &seed);
        let incarnation = Incarnation(u64::from_le_bytes([a, b, c, d, e, f, g, h]));
        let mut said: Vec<StoredRecord> = Vec::new();
        for held in records {
            let Some((topic, value)) = self.anew(project, held).await? else { continue };
            let Some(body) = held.record.body() else { continue };
            let draft = RecordDraft {
                scope: topic.scope,
                time: held.record.time().min(self.latest_time(&topic).await?),
                kind: topic.kind,
                key: topic.key,
                value: Some(&value),
                position: Position { incarnation, seq: said.len() as u64 + 1 },
                grant,
                actor: &actor(&body.actor),
                prev: Vec::new(),
            };
            let record = draft.sign(self.secret);
            let record =
                record.map_err(|error| MetaError::Damaged(format!("a record can't be signed again: {error}")))?;
            said.push(StoredRecord { record, value: Some(Arc::from(value)) });
        }
        Ok(said)
    }

    /// The latest time that a record may have: now, or just before the version of an immutable tag, which then stays in force.
    async fn latest_time(&self, topic: &Topic) -> Result<HybridTime, MetaError> {
        let (now, tag) = (HybridTime::at(self.now), topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG));
        if tag.is_none_or(|(repository, tag)| self.immutable.rule_for(&repository, tag.as_str()).is_none()) {
            return Ok(now);
        }
        let heads = self.into.heads(topic).await?;
        let live = heads.first().filter(|head| TagVersion::read(head).is_ok_and(|head| head.digest.is_some()));
        Ok(live.map_or(now, |live| now.min(HybridTime(live.record.time().0.saturating_sub(1)))))
    }

    /// What a record says in another project; `None`: nothing that is not said there, or what counts no more.
    async fn anew(&self, project: &ProjectEntry, held: &StoredRecord) -> Result<Option<(Topic, Vec<u8>)>, MetaError> {
        let Some(old) = Topic::of(&held.record) else { return Ok(None) };
        if !matches!(old.kind, RecordKind::MANIFEST | RecordKind::TAG) {
            return Ok(None);
        }
        let heads = self.from.heads(&old).await?;
        let is_live = heads.first().is_some_and(|live| live.record.id() == held.record.id());
        let Some(value) = held.value.as_deref().filter(|_| is_live) else { return Ok(None) };
        let topic = Topic { scope: project.scope, ..old };
        let there = self.into.heads(&topic).await?;
        match Value::read(topic.kind, value) {
            Ok(Value::Pushed(_)) if pushed_as(held).is_some() => {
                let is_there = there.iter().any(|head| pushed_as(head).is_some());
                let reads_fields = self.into.trust().levels(self.secret.key()).keeps_unknown_fields();
                let value = ManifestValue::undated(value).filter(|_| !reads_fields).unwrap_or_else(|| value.to_vec());
                Ok((!is_there && !self.was_said(&there, held).await?).then_some((topic, value)))
            }
            Ok(Value::Tagged(TagValue { digest: Some(digest), .. })) => {
                let Some((repository, tag)) = topic.key.as_tag() else { return Ok(None) };
                let names_one = there.iter().any(|head| TagVersion::read(head).is_ok_and(|head| head.digest.is_some()));
                if !there.is_empty() {
                    let (at, history) =
                        (held.record.time().moment(), self.into.tag_history(&repository, &tag, HISTORY).await?);
                    // Where they went on from the same image, they went on; and what was said again once, was said.
                    if history.iter().any(|was| was.digest == Some(digest) && (names_one || was.at == at)) {
                        return Ok(None);
                    }
                }
                let home = matches!(project.settings.mode, TagMode::Home(_));
                let tagged = TagValue::new(Some(digest), project.settings.epoch, home);
                Ok(Some((topic, tagged.to_bytes())))
            }
            _ => Ok(None),
        }
    }

    /// Whether this node said a record again before, and somebody deleted what it said: these are the heads.
    async fn was_said(&self, heads: &[StoredRecord], held: &StoredRecord) -> Result<bool, MetaError> {
        let deleted = heads.iter().filter_map(|head| head.record.body()).flat_map(|body| body.prev.clone()).collect();
        let (me, time) = (self.secret.key(), held.record.time());
        let is_it = |was: &StoredRecord| was.record.author() == me && was.record.time() == time;
        Ok(self.into.held_records(deleted).await?.iter().any(is_it))
    }
}
