//! Derives an event-based rule's work from arriving records, of this site and of all others.

use std::collections::BTreeSet;

use model::replication_selection::RuleSelection;
use protocol::record::governed::{LabelAssignmentKey, ReplicationRule};
use protocol::record::value::Value;
use protocol::record::{RecordKey, RecordKind, StoredRecord};
use protocol::selection::subject_of;
use protocol::{Digest, Reference, RepositoryName};
use storage::meta::MetaError;

use crate::Replication;
use crate::ledger::Change;

/// The number of newest records searched for a rule's own.
const MAX_SEARCHED: u64 = 200_000;

/// The most manifests that are followed from a referrer to the tags it belongs to, and the most tags of each.
const MAX_CLIMBED: usize = 256;
const MAX_TAGS: usize = 1000;

/// An event-based rule, prepared to evaluate records.
pub(super) struct Watcher<'a> {
    pub(super) replication: &'a Replication,
    pub(super) rule: &'a ReplicationRule,
    pub(super) selection: RuleSelection,
    /// The origin of content pulled from the rule's own upstream.
    pub(super) upstream: Option<String>,
}

/// The work that new records require.
#[derive(Default)]
pub(super) struct News {
    pub(super) changes: BTreeSet<Change>,
    /// Repositories with a new verdict, after which a gate may let an image out.
    pub(super) evaluated: BTreeSet<String>,
}

impl Watcher<'_> {
    pub(super) fn read(&self, held: &StoredRecord, news: &mut News) -> Result<(), MetaError> {
        let Some(body) = held.record.body() else { return Ok(()) };
        let named = match body.kind {
            RecordKind::TAG => body.key.as_tag().map(|(name, tag)| (name, Reference::Tag(tag))),
            RecordKind::MANIFEST | RecordKind::VERDICT => {
                body.key.as_manifest().map(|(name, digest)| (name, Reference::Digest(digest)))
            }
            RecordKind::LABELLED if self.selection.needs_labels() => {
                LabelAssignmentKey::read(&body.key).map(|key| (key.repository, Reference::Digest(key.digest)))
            }
            _ => None,
        };
        let Some((name, reference)) = named else { return Ok(()) };
        let first = registry::of_actor(&body.actor);
        if !self.selection.takes_repository(name.as_str())
            || (first.is_some() && first == self.upstream)
            || self.replication.cache.proxied(&name).is_some()
        {
            return Ok(());
        }
        let present = self.replication.store.meta().artifact(&name, &reference)?;
        let mut change = Change { repository: name.to_string(), reference: reference.to_string(), origin: None };
        match (reference, present) {
            _ if body.kind == RecordKind::VERDICT => drop(news.evaluated.insert(change.repository)),
            (Reference::Digest(digest), Some(_)) => self.add_tags_above(&name, digest, news)?,
            (Reference::Digest(_), None) => {
                if self.rule.deletes && self.selection.takes_whole_repositories() && is_deleted_manifest(held) {
                    change.origin = first;
                    news.changes.insert(change);
                }
            }
            (Reference::Tag(tag), Some(view)) => match subject_of(&tag) {
                Some(subject) => self.add_tags_above(&name, subject, news)?,
                None if self.selection.takes_tag(&tag) && self.takes_labels(&name, &view.digest) => {
                    news.changes.insert(change);
                }
                None => {}
            },
            (Reference::Tag(tag), None) => {
                if self.rule.deletes && (self.selection.takes_tag(&tag) || subject_of(&tag).is_some()) {
                    news.changes.insert(change);
                }
            }
        }
        Ok(())
    }

    fn takes_labels(&self, name: &RepositoryName, digest: &Digest) -> bool {
        !self.selection.needs_labels() || self.selection.takes_labels(&self.replication.label_names(name, digest))
    }

    /// Adds the selected tags that a manifest is copied with: its own, and those of its indexes and subjects.
    fn add_tags_above(&self, name: &RepositoryName, start: Digest, news: &mut News) -> Result<(), MetaError> {
        let (meta, mut open, mut seen) = (self.replication.store.meta(), vec![start], BTreeSet::new());
        while let Some(digest) = open.pop() {
            if seen.len() >= MAX_CLIMBED || !seen.insert(digest) {
                continue;
            }
            for tag in meta.tags_of(name, &digest, MAX_TAGS)? {
                open.extend(subject_of(&tag.name));
                if self.selection.takes_tag(&tag.name) && self.takes_labels(name, &digest) {
                    news.changes.insert(Change {
                        repository: name.to_string(),
                        reference: tag.name.to_string(),
                        origin: None,
                    });
                }
            }
            open.extend(meta.parents_of(name, &digest, MAX_CLIMBED)?);
            open.extend(meta.artifact(name, &Reference::Digest(digest))?.and_then(|view| view.subject));
        }
        Ok(())
    }
}

fn is_deleted_manifest(held: &StoredRecord) -> bool {
    let value = held.value.as_deref().and_then(|bytes| Value::read(RecordKind::MANIFEST, bytes).ok());
    held.record.body().is_some_and(|body| body.kind == RecordKind::MANIFEST)
        && (held.record.value().is_none() || matches!(value, Some(Value::Pushed(pushed)) if pushed.withdrawn))
}

impl Replication {
    pub(super) fn label_names(&self, name: &RepositoryName, digest: &Digest) -> Vec<String> {
        self.model.read(|snapshot| snapshot.labels_on(name, digest).map(|label| label.is.name.clone()).collect())
    }

    /// Returns the sequence number from which a rule follows the records: just before its own newest one, so that it
    /// misses no push made after it was saved.
    pub(super) async fn place_of_rule(&self, id: u32) -> Result<u64, MetaError> {
        let key = RecordKey::named(&id.to_string());
        let is_own = |held: &StoredRecord| {
            held.record.body().is_some_and(|body| body.kind == RecordKind::REPLICATION_RULE && body.key == key)
        };
        self.store.meta().recent_cursor(MAX_SEARCHED, &is_own).await
    }
}
