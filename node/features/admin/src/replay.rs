//! Replays the records of a duplicate project into the project that won the name. It selects and signs, and stores
//! nothing.
//!
//! Manifests and tags become records of this node, with their original times and actors, and without predecessors,
//! because nobody in the other project had seen them. So for a tag in both projects the later push wins, and both are
//! kept and shown. An immutable tag of the other project is unchanged. A record is replayed only once, even if it has
//! been deleted since.

use std::sync::Arc;

use model::ProjectEntry;
use protocol::Timestamp;
use protocol::identity::NodeSecret;
use protocol::record::value::{TagMode, TagValue, Value};
use protocol::record::{HybridTime, Incarnation, Position, RecordDraft, RecordKind, StoredRecord, ValueLayout as _};
use protocol::view::{ImmutableTags, Topic};
use storage::meta::{MetaError, MetaStore, TagVersion, pushed_as};

/// Most versions of a tag that are searched for an existing one.
const HISTORY: usize = 1000;

/// The source, target and signer of a replay.
pub(super) struct ReplaySource<'a> {
    /// The source store.
    pub(super) from: &'a MetaStore,
    /// The target store.
    pub(super) into: &'a MetaStore,
    /// This node's signing key.
    pub(super) secret: &'a NodeSecret,
    /// The current time. No replayed record is dated later.
    pub(super) now: Timestamp,
    /// The immutability rules of the target project.
    pub(super) immutable: ImmutableTags,
}

impl ReplaySource<'_> {
    /// Replays these records into `project`, skipping those that are obsolete or already there. `actor` maps the
    /// original actor's name.
    pub(super) fn repeat(
        &self,
        project: &ProjectEntry,
        records: &[&StoredRecord],
        actor: impl Fn(&str) -> String,
    ) -> Result<Vec<StoredRecord>, MetaError> {
        let Some(first) = records.first() else { return Ok(Vec::new()) };
        let grant = self.into.membership().grant;
        // These records get their own life, a new one on each attempt: fewer may be left to replay after a crash.
        let mut seed = [first.record.id().0, grant.0, project.scope.0].concat();
        seed.extend(self.now.0.to_le_bytes());
        let [a, b, c, d, e, f, g, h, ..] = blake3::derive_key("portolan said again 1", &seed);
        let incarnation = Incarnation(u64::from_le_bytes([a, b, c, d, e, f, g, h]));
        let mut said: Vec<StoredRecord> = Vec::new();
        for held in records {
            let Some((topic, value)) = self.anew(project, held)? else { continue };
            let Some(body) = held.record.body() else { continue };
            let draft = RecordDraft {
                scope: topic.scope,
                time: held.record.time().min(self.latest_time(&topic)?),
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
    fn latest_time(&self, topic: &Topic) -> Result<HybridTime, MetaError> {
        let (now, tag) = (HybridTime::at(self.now), topic.key.as_tag().filter(|_| topic.kind == RecordKind::TAG));
        if tag.is_none_or(|(repository, tag)| self.immutable.rule_for(&repository, tag.as_str()).is_none()) {
            return Ok(now);
        }
        let heads = self.into.heads(topic)?;
        let live = heads.first().filter(|head| TagVersion::read(head).is_ok_and(|head| head.digest.is_some()));
        Ok(live.map_or(now, |live| now.min(HybridTime(live.record.time().0.saturating_sub(1)))))
    }

    /// Translates a record for another project; `None` if it is already there or obsolete.
    fn anew(&self, project: &ProjectEntry, held: &StoredRecord) -> Result<Option<(Topic, Vec<u8>)>, MetaError> {
        let Some(old) = Topic::of(&held.record) else { return Ok(None) };
        if !matches!(old.kind, RecordKind::MANIFEST | RecordKind::TAG) {
            return Ok(None);
        }
        let heads = self.from.heads(&old)?;
        let is_live = heads.first().is_some_and(|live| live.record.id() == held.record.id());
        let Some(value) = held.value.as_deref().filter(|_| is_live) else { return Ok(None) };
        let topic = Topic { scope: project.scope, ..old };
        let there = self.into.heads(&topic)?;
        match Value::read(topic.kind, value) {
            Ok(Value::Pushed(_)) if pushed_as(held).is_some() => {
                let is_there = there.iter().any(|head| pushed_as(head).is_some());
                Ok((!is_there && !self.was_said(&there, held)?).then(|| (topic, value.to_vec())))
            }
            Ok(Value::Tagged(TagValue { digest: Some(digest), restored, .. })) => {
                let Some((repository, tag)) = topic.key.as_tag() else { return Ok(None) };
                let names_one = there.iter().any(|head| TagVersion::read(head).is_ok_and(|head| head.digest.is_some()));
                if !there.is_empty() {
                    let (at, history) =
                        (held.record.time().moment(), self.into.tag_history(&repository, &tag, HISTORY)?);
                    // Skip if the target has moved on from the same image, or the record was already replayed.
                    if history.iter().any(|was| was.digest == Some(digest) && (names_one || was.at == at)) {
                        return Ok(None);
                    }
                }
                let home = matches!(project.settings.mode, TagMode::Home(_));
                let tagged = TagValue { restored, ..TagValue::new(Some(digest), project.settings.epoch, home) };
                Ok(Some((topic, tagged.to_bytes())))
            }
            _ => Ok(None),
        }
    }

    /// Whether this node replayed a record before and `heads` are the deletion of that replay.
    fn was_said(&self, heads: &[StoredRecord], held: &StoredRecord) -> Result<bool, MetaError> {
        let deleted = heads.iter().filter_map(|head| head.record.body()).flat_map(|body| body.prev.clone()).collect();
        let (me, time) = (self.secret.key(), held.record.time());
        let is_it = |was: &StoredRecord| was.record.author() == me && was.record.time() == time;
        Ok(self.into.held_records(deleted)?.iter().any(is_it))
    }
}
