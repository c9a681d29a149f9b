//! Evaluation of one version: its validity and its rank.

use super::cover::Epochs;
use super::withdrawal::is_withdrawal;
use super::{ProjectFacts, Rank, Topic, VersionState};
use crate::record::value::{ProjectValue, TagMode, Value};
use crate::record::{
    GrantAction, MeshId, Record, RecordId, RecordKey, RecordKind, RecordLookup, ScopeId, StoredRecord,
};
use crate::trust::{Judge, VoidReason};
use crate::{Digest, RepositoryName, Tag};

/// The largest value, in bytes, that is never trimmed.
pub const TRIMMABLE: u32 = 1024;

/// The availability of a version's value.
#[expect(clippy::large_enum_variant, reason = "nearly every reading is a value")]
pub(super) enum Reading {
    /// It has no value, so it is a delete.
    Absent,
    /// The decoded value.
    Value(Value),
    /// It is well formed but was trimmed.
    Trimmed,
    /// It is invalid for its kind, or is missing although required.
    Bad,
}

/// An evaluated version with its value.
pub(super) struct Judged {
    pub(super) standing: VersionState,
    pub(super) reading: Reading,
    pub(super) is_anchor: bool,
}

impl Judged {
    /// The version as an anchor. A void one loses its epoch, so that it passes no guard.
    pub(super) const fn anchored(&self) -> Self {
        let epoch = if self.standing.void.is_none() { self.standing.rank.epoch } else { 0 };
        let standing =
            VersionState { void: None, rank: Rank { epoch, ..self.standing.rank }, deletes: true, ..self.standing };
        Self { standing, reading: Reading::Absent, is_anchor: true }
    }

    /// Its epochs, if it is valid.
    pub(super) fn epochs(&self) -> Option<Epochs> {
        self.standing.void.is_none().then(|| Epochs { own: self.standing.rank.epoch, guard: self.reading.guard() })
    }
}

/// Whether records of a kind are versions of topics. Cuts are not: they are large, and all of them stay.
pub(super) fn has_topics(kind: RecordKind) -> bool {
    kind.is_known() && kind != RecordKind::CUT
}

/// The context in which the versions of one scope are evaluated.
pub(super) struct Circumstances<'a, R, J> {
    pub(super) mesh: &'a MeshId,
    pub(super) records: &'a R,
    pub(super) evaluate: &'a J,
    /// The facts of the scope. Only the name matters for evaluating a project record.
    pub(super) facts: &'a ProjectFacts,
}

impl Topic {
    /// The topic of a record; `None` for a cut, and when this version can't interpret it.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let body = record.body().filter(|body| has_topics(body.kind))?;
        Some(Self { scope: record.scope(), kind: body.kind, key: body.key.clone() })
    }

    /// The topic of a scope's project.
    #[must_use]
    pub const fn project(scope: ScopeId) -> Self {
        Self { scope, kind: RecordKind::PROJECT, key: RecordKey::single() }
    }

    /// The topic of a tag, within the scope of its project.
    #[must_use]
    pub fn tag(scope: ScopeId, repository: &RepositoryName, tag: &Tag) -> Self {
        Self { scope, kind: RecordKind::TAG, key: RecordKey::tag(repository, tag) }
    }

    /// The topic of a manifest, within the scope of its project.
    #[must_use]
    pub fn manifest(scope: ScopeId, repository: &RepositoryName, digest: &Digest) -> Self {
        Self { scope, kind: RecordKind::MANIFEST, key: RecordKey::manifest(repository, digest) }
    }

    fn has_sound_key(&self) -> bool {
        match self.kind {
            RecordKind::PROJECT => self.key == RecordKey::single(),
            RecordKind::TAG => self.key.as_tag().is_some(),
            RecordKind::MANIFEST => self.key.as_manifest().is_some(),
            _ => true,
        }
    }
}

impl Reading {
    /// Decodes a version's value. `memory` is its previous evaluation, perhaps from when the value was present.
    pub(super) fn of(kind: RecordKind, held: &StoredRecord, memory: Option<&VersionState>) -> Self {
        let Some(named) = held.record.value() else {
            // Their deletes are values: a tag's must name its mode, and a project's the records its author saw.
            let needs_value = matches!(kind, RecordKind::TAG | RecordKind::PROJECT);
            return if needs_value { Self::Bad } else { Self::Absent };
        };
        match &held.value {
            Some(bytes) => Value::read(kind, bytes).map_or(Self::Bad, Self::Value),
            None if memory.is_some_and(|standing| standing.void == Some(VoidReason::Value)) => Self::Bad,
            None if kind.is_trimmable() && named.len > TRIMMABLE => Self::Trimmed,
            None => Self::Bad,
        }
    }

    /// The project value, if it is one.
    pub(super) const fn project(&self) -> Option<&ProjectValue> {
        if let Self::Value(Value::Project(project)) = self { Some(project) } else { None }
    }

    /// Whether it is a delete.
    pub(super) fn deletes(&self) -> bool {
        match self {
            Self::Absent => true,
            Self::Value(value) => value.deletes(),
            Self::Trimmed | Self::Bad => false,
        }
    }

    pub(super) const fn value(&self) -> Option<&Value> {
        if let Self::Value(value) = self { Some(value) } else { None }
    }

    pub(super) fn is_withdrawal(&self) -> bool {
        self.value().is_some_and(is_withdrawal)
    }

    /// The least epoch from which it can be covered.
    pub(super) const fn guard(&self) -> u32 {
        if matches!(self, Self::Value(Value::Tagged(tag)) if tag.guarded) { self.epoch() } else { 0 }
    }

    const fn epoch(&self) -> u32 {
        if let Self::Value(Value::Tagged(tagged)) = self { tagged.epoch } else { 0 }
    }
}

/// Whether a record was written as a delete of a tag or manifest. The strictest reading of a tag also names nothing, but
/// its author needed no right to delete.
fn removes_content(kind: RecordKind, held: &StoredRecord, reading: &Reading) -> bool {
    let as_written = |bytes: &[u8]| Value::decode(kind, bytes).is_ok_and(|(value, _)| value.deletes());
    matches!(kind, RecordKind::TAG | RecordKind::MANIFEST)
        && reading.deletes()
        && held.value.as_deref().is_none_or(as_written)
}

/// Whether a project record has the name that its scope binds. This does not depend on any rights.
pub(super) fn opens_binding(mesh: &MeshId, scope: &ScopeId, project: &ProjectValue) -> bool {
    ScopeId::project(mesh, &project.name, &project.nonce) == *scope
}

impl<R: RecordLookup, J: Judge> Circumstances<'_, R, J> {
    /// Evaluates a version. It is not yet known whether it is a head, or whether a withdrawal reaches too far.
    pub(super) fn evaluate(&self, topic: &Topic, held: &StoredRecord, memory: Option<&VersionState>) -> Judged {
        let record = &held.record;
        let reading = Reading::of(topic.kind, held, memory);
        let rank = Rank { epoch: reading.epoch(), time: record.time(), id: record.id() };
        let void = self.void(topic, held, &reading).err();
        let deletes = reading.deletes();
        let standing = VersionState { void, rank, deletes, head: false, circular: false };
        let version = Judged { standing, reading, is_anchor: false };
        if topic.kind.ends() && self.records.is_anchor(record) { version.anchored() } else { version }
    }

    fn void(&self, topic: &Topic, held: &StoredRecord, reading: &Reading) -> Result<(), VoidReason> {
        let record = &held.record;
        let body = record.body().ok_or(VoidReason::Format)?;
        // Check this first, so that the void reason records the value's validity, which must outlast a trimmed value.
        if matches!(reading, Reading::Bad) {
            return Err(VoidReason::Value);
        }
        if !topic.has_sound_key() {
            return Err(VoidReason::Key);
        }
        if body.prev.iter().any(|prev| self.is_elsewhere(topic, prev)) {
            return Err(VoidReason::Prev);
        }
        if reading.project().is_some_and(|project| !opens_binding(self.mesh, &topic.scope, project)) {
            return Err(VoidReason::Scope);
        }
        let takes_away = removes_content(topic.kind, held, reading) && !reading.is_withdrawal();
        let action = if takes_away { Some(GrantAction::Delete) } else { topic.kind.action() };
        self.evaluate.evaluate(record, action, self.facts.name.as_ref())?;
        match reading {
            Reading::Value(Value::Tagged(tagged)) => self.mode(&body.grant, tagged.epoch, tagged.home),
            Reading::Value(_) | Reading::Absent | Reading::Trimmed | Reading::Bad => Ok(()),
        }
    }

    /// Whether a predecessor is stored and is not a version of this topic. One of an unknown format may be a version.
    fn is_elsewhere(&self, topic: &Topic, prev: &RecordId) -> bool {
        let Some(held) = self.records.get(prev) else { return false };
        let other_body = |kind: RecordKind, key: &RecordKey| kind != topic.kind || *key != topic.key;
        let body = held.record.body();
        held.record.scope() != topic.scope || body.is_some_and(|body| other_body(body.kind, &body.key))
    }

    /// Whether the project ever had this mode in this epoch, and the author's site was allowed by it.
    fn mode(&self, grant: &RecordId, epoch: u32, home: bool) -> Result<(), VoidReason> {
        if !home {
            let had = self.facts.modes(epoch).any(|mode| *mode == TagMode::Converge);
            return if had { Ok(()) } else { Err(VoidReason::Epoch) };
        }
        let mut homes = self.facts.modes(epoch).filter_map(|mode| match mode {
            TagMode::Home(site) => Some(site.as_str()),
            TagMode::Converge => None,
        });
        let Some(first) = homes.next() else { return Err(VoidReason::Epoch) };
        let site = self.evaluate.site(grant).ok_or(VoidReason::NotHome)?;
        if first == site || homes.any(|home| home == site) { Ok(()) } else { Err(VoidReason::NotHome) }
    }
}
