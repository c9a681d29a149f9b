//! Entries: the effective governed state, derived from records and stored by the engines.
//!
//! An engine keeps one entry for each topic of a governed kind, and one for each project that its name resolves to.
//! Every change is numbered, so a reader that caches all entries can fetch only newer changes. An [`Amendment`] is
//! based on a change number and applies only if that is still the latest, so no lock has to span the read and the
//! write.

use protocol::record::value::Value;
use protocol::record::{GrantAction, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{ProjectName, Timestamp};

use super::{AuditContext, EventDetail};

/// The effective value of a topic, as of its last change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicEntry {
    /// The change number. Starts at 1 and increments with each change to any topic.
    pub at: u64,
    /// The topic. For a project, [`Topic::project`] of the scope that its name resolves to.
    pub topic: Topic,
    /// The effective value. `None` if there is none any more.
    pub value: Option<Value>,
}

/// One write of an [`Amendment`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Writes a value for a topic.
    Put(Topic, Vec<u8>),
    /// Deletes a topic.
    Delete(Topic),
    /// Closes the project of this name, and with it everything in it.
    Close {
        /// The project's name.
        project: ProjectName,
        /// Whether to close it even if it has repositories.
        full: bool,
    },
    /// Reopens the most recently closed project of this name.
    Reopen(ProjectName),
    /// Reopens this closed project.
    ReopenScope(ScopeId),
    /// Closes a closed project once more, with the pushes that its delete had not seen.
    Discard(ScopeId),
}

/// Intent: change the governed state atomically.
#[derive(Clone, Debug)]
pub struct Amendment {
    /// The number of the last change its author knew of.
    pub at: u64,
    /// The writes to apply.
    pub writes: Vec<Write>,
    /// Local values to store by name in the same transaction, such as password verifiers and the last allocated id.
    /// `None` removes a value.
    pub local: Vec<(String, Option<Vec<u8>>)>,
    /// The events to emit.
    pub emit: Vec<EventDetail>,
    /// As in [`super::PublishManifest`].
    pub due: Timestamp,
    /// The actor and time.
    pub act: AuditContext,
}

/// The outcome of an [`Amendment`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AmendOutcome {
    /// Done.
    Done,
    /// Something changed since; read again and decide again. Nothing was written.
    Stale,
    /// The project still has this many repositories. Nothing was written.
    Full(u64),
    /// No such project is open, or was ever closed. Nothing was written.
    Unknown,
}

/// Whether a topic of this kind has an entry. Projects have entries by name instead.
#[must_use]
pub fn has_entry(kind: RecordKind) -> bool {
    is_governed(kind) || matches!(kind, RecordKind::DENIAL | RecordKind::HELD_TAG | RecordKind::SCAN_EPOCH)
}

/// Whether administrators keep items of this kind, and this version can read their values.
#[must_use]
pub fn is_governed(kind: RecordKind) -> bool {
    kind.action() == Some(GrantAction::Administer)
        && !matches!(kind, RecordKind::PROJECT | RecordKind::SITE | RecordKind::DENIAL | RecordKind::POLICY)
        && !matches!(Value::read(kind, &[]), Ok(Value::Opaque(_)))
}

/// Encodes the key of an entry, which sorts by kind, scope and key.
#[must_use]
pub(super) fn key(topic: &Topic) -> Vec<u8> {
    [&topic.kind.0.to_be_bytes()[..], &topic.scope.0, topic.key.as_bytes()].concat()
}

/// Reads what [`key`] wrote.
#[must_use]
pub(super) fn read_key(key: &[u8]) -> Option<Topic> {
    let (kind, rest) = key.split_first_chunk::<2>()?;
    let (scope, key) = rest.split_first_chunk::<32>()?;
    let key = protocol::record::RecordKey::from_bytes(key.to_vec())?;
    Some(Topic { scope: ScopeId(*scope), kind: RecordKind(u16::from_be_bytes(*kind)), key })
}
