//! A change under construction: its topic writes, audit events and allocated ids. Reads the snapshot and changes
//! nothing.

use std::collections::BTreeMap;

use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, ScopeId};
use protocol::view::Topic;
use protocol::{ProjectName, Timestamp};
use serde::Serialize;
use storage::local_table;
use storage::meta::LocalRow;
use storage::meta::{
    Amendment, AuditContext, EventDetail, GovernedChange, GovernedKind, Operation, Write, is_governed,
};

use crate::ModelError;
use crate::snapshot::ModelSnapshot;

/// A kind of item with ids. Each kind has its own counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each is named as what it is")]
pub enum IdOf {
    Project,
    User,
    Group,
    Member,
    Robot,
    /// An item of a governed kind.
    Item(RecordKind),
}

local_table!(pub(super) LAST_IDS: u32 = "last-id.", POSTCARD, Fail);

impl IdOf {
    /// Every kind that may have ids.
    pub(super) fn all() -> impl Iterator<Item = Self> {
        let own = [Self::Project, Self::User, Self::Group, Self::Member, Self::Robot];
        let is_item = move |kind: &RecordKind| is_governed(*kind) && own.iter().all(|of| of.kind() != *kind);
        own.into_iter().chain(RecordKind::ALL.iter().copied().filter(is_item).map(Self::Item))
    }

    /// The name of the local value that holds the last id this node allocated.
    pub(super) fn local(self) -> String {
        self.kind().to_string()
    }

    /// The kind of the records that have these ids.
    #[must_use]
    pub const fn kind(self) -> RecordKind {
        match self {
            Self::Project => RecordKind::PROJECT,
            Self::User => RecordKind::USER,
            Self::Group => RecordKind::GROUP,
            Self::Member => RecordKind::MEMBER,
            Self::Robot => RecordKind::ROBOT,
            Self::Item(kind) => kind,
        }
    }

    /// Ids up to this one are built in.
    fn floor(self) -> u32 {
        match self.kind() {
            RecordKind::ROLE => crate::BUILT_IN,
            RecordKind::SCANNER => crate::BUILT_IN_SCANNER,
            _ => 0,
        }
    }
}

/// A change under construction.
#[derive(Debug)]
pub struct ModelTransaction<'b> {
    /// The current state.
    pub snapshot: &'b ModelSnapshot,
    /// The current time.
    pub now: Timestamp,
    writes: Vec<Write>,
    local: BTreeMap<String, Option<Vec<u8>>>,
    given: BTreeMap<IdOf, u32>,
    /// The number of ids that the change allocates.
    pub(super) ids_taken: u32,
    tell: Vec<EventDetail>,
}

/// An item's state before and after a change, for the audit log.
#[derive(Debug)]
pub(super) struct Told<'a, T> {
    pub(super) kind: GovernedKind,
    pub(super) name: &'a str,
    pub(super) project: Option<&'a ProjectName>,
    pub(super) before: Option<&'a T>,
    pub(super) after: Option<&'a T>,
}

impl<'b> ModelTransaction<'b> {
    pub(super) const fn new(snapshot: &'b ModelSnapshot, now: Timestamp) -> Self {
        Self {
            snapshot,
            now,
            writes: Vec::new(),
            local: BTreeMap::new(),
            given: BTreeMap::new(),
            ids_taken: 0,
            tell: Vec::new(),
        }
    }

    /// Returns the change to commit; `None` if it is empty.
    pub(super) fn amend(self, due: Timestamp, act: AuditContext) -> Option<Amendment> {
        if self.writes.is_empty() && self.local.is_empty() {
            return None;
        }
        let mut local: Vec<_> = self.local.into_iter().collect();
        let ids = self.given.iter().map(|(of, last)| LAST_IDS.row(of.local(), last));
        local.extend(ids);
        Some(Amendment { at: self.snapshot.last(), writes: self.writes, local, emit: self.tell, due, act })
    }

    /// Allocates an id from this site's block. Each site has its own block, so no two allocate the same id.
    pub(super) fn id(&mut self, of: IdOf) -> Result<u32, ModelError> {
        let block = self.snapshot.block();
        let last = self.given.get(&of).copied().or_else(|| self.snapshot.last_id(of));
        let next = last.map_or(Some(block.first), |last| last.checked_add(1)).map(|next| next.max(of.floor() + 1));
        let none = || ModelError::Refused("this site has used up its ids for this kind of object".into());
        let id = next.filter(|id| block.contains(*id)).ok_or_else(none)?;
        self.given.insert(of, id);
        self.ids_taken += 1;
        Ok(id)
    }

    /// A topic of the whole mesh.
    pub(super) fn mesh_wide(&self, kind: RecordKind, name: &str) -> Topic {
        Self::topic(self.snapshot.mesh_wide(), kind, name)
    }

    pub(super) fn topic(scope: ScopeId, kind: RecordKind, name: &str) -> Topic {
        Topic { scope, kind, key: RecordKey::named(name) }
    }

    /// Writes a topic's value. An account is split into its parts.
    pub(super) fn put(&mut self, topic: Topic, value: &Value) {
        let value = self.say_apart(&topic, value);
        self.writes.push(Write::Put(topic, value.encode()));
    }

    /// Deletes a topic, and all parts if it is an account.
    pub(super) fn delete(&mut self, topic: Topic) {
        self.forget_apart(&topic);
        self.writes.push(Write::Delete(topic));
    }

    /// Closes or opens a project.
    pub(super) fn write(&mut self, write: Write) {
        self.writes.push(write);
    }

    /// Stores or removes a node-local value.
    pub(super) fn keep(&mut self, (name, value): LocalRow) {
        self.local.insert(name, value);
    }

    /// Adds an audit event with the old and new state as JSON, without secrets.
    pub(super) fn tell<T: Serialize>(&mut self, told: &Told<'_, T>) {
        let operation = match (told.before, told.after) {
            (None, _) => Operation::Create,
            (Some(_), Some(_)) => Operation::Update,
            (Some(_), None) => Operation::Delete,
        };
        self.tell.push(EventDetail::Governed(Box::new(GovernedChange {
            kind: told.kind,
            operation,
            name: told.name.to_owned(),
            project: told.project.cloned(),
            before: told.before.and_then(shown),
            after: told.after.and_then(shown),
        })));
    }
}

/// The maximum length of the old or new state in an audit event.
const MAX_SHOWN: usize = 4096;

/// Serializes a value as JSON, without secrets. If it is too long, its longest parts are replaced by a marker with
/// their length.
fn shown<T: Serialize>(value: &T) -> Option<String> {
    let mut value = serde_json::to_value(value).ok()?;
    if let Some(fields) = value.as_object_mut() {
        for secret in ["secret", "nonce"] {
            fields.remove(secret);
        }
    }
    loop {
        let text = value.to_string();
        if text.len() <= MAX_SHOWN {
            return Some(text);
        }
        let mark = |length: usize| serde_json::json!({ "left_out_bytes": length });
        let lengths = value.as_object_mut().into_iter().flatten().map(|(_, part)| (part.to_string().len(), part));
        match lengths.max_by_key(|(length, _)| *length) {
            Some((length, part)) if length > mark(length).to_string().len() => *part = mark(length),
            Some(_) | None => return Some(mark(text.len()).to_string()),
        }
    }
}
