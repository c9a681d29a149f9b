//! Entries in the in-memory engine. After each change all are recomputed and compared with the previous ones.

use std::collections::{BTreeMap, BTreeSet};

use protocol::record::value::Value;
use protocol::view::Topic;

use super::State;
use crate::meta::MetaError;
use crate::meta::closed::versions_for;
use crate::meta::entry::{AmendOutcome, Amendment, TopicEntry, Write, has_entry, key};

/// All entries, and the number of the last change.
#[derive(Debug, Default)]
pub(super) struct Entries {
    last: u64,
    rows: BTreeMap<Vec<u8>, TopicEntry>,
}

impl Entries {
    pub(super) fn since(&self, after: u64, limit: usize) -> Vec<TopicEntry> {
        let mut entries: Vec<TopicEntry> = self.rows.values().filter(|entry| entry.at > after).cloned().collect();
        entries.sort_by_key(|entry| entry.at);
        entries.truncate(limit);
        entries
    }

    fn put(&mut self, topic: Topic, value: Option<Value>) {
        let key = key(&topic);
        if self.rows.get(&key).and_then(|entry| entry.value.as_ref()) == value.as_ref() {
            return;
        }
        self.last += 1;
        self.rows.insert(key, TopicEntry { at: self.last, topic, value });
    }
}

impl State {
    /// Recomputes the entries and records those that changed.
    pub(super) fn note_entries(&mut self) {
        let governed = self.records.iter().filter_map(|held| Topic::of(&held.record));
        let mut topics: BTreeSet<Topic> = governed.filter(|topic| has_entry(topic.kind)).collect();
        let meant: BTreeSet<Topic> =
            self.project_names().iter().filter_map(|name| self.scope(name)).map(Topic::project).collect();
        let known = self.entries.rows.values().map(|entry| entry.topic.clone());
        let gone: Vec<Topic> = known.filter(|topic| !has_entry(topic.kind) && !meant.contains(topic)).collect();
        topics.extend(meant);
        for topic in gone {
            self.entries.put(topic, None);
        }
        for topic in topics {
            let value = self.view.in_force(&self.records, &topic);
            self.entries.put(topic, value);
        }
    }

    pub(super) fn amend(&mut self, amend: Amendment) -> Result<AmendOutcome, MetaError> {
        if self.entries.last != amend.at {
            return Ok(AmendOutcome::Stale);
        }
        let mut says = Vec::new();
        for write in &amend.writes {
            let version = match write {
                Write::Put(topic, value) => (topic.clone(), Some(value.clone())),
                Write::Delete(topic) => (topic.clone(), None),
                Write::Close { project, full } => {
                    let repositories = self.known_names().iter().filter(|name| name.project() == *project).count();
                    let Some(scope) = self.scope(project) else { return Ok(AmendOutcome::Unknown) };
                    if repositories > 0 && !full {
                        return Ok(AmendOutcome::Full(repositories as u64));
                    }
                    let Some(project) = self.view.closing(&self.records, &scope) else {
                        return Ok(AmendOutcome::Unknown);
                    };
                    (Topic::project(scope), Some(Value::Project(project).encode()))
                }
                Write::Reopen(_) | Write::ReopenScope(_) | Write::Discard(_) => {
                    let Some(versions) = versions_for(&self.view, &self.records, write) else {
                        return Ok(AmendOutcome::Unknown);
                    };
                    says.extend(versions);
                    continue;
                }
            };
            says.push(version);
        }
        let before: Vec<_> = amend.tell.iter().map(|what| self.scope_told(what)).collect();
        for (topic, value) in says {
            self.say(topic, value.as_deref(), amend.due, &amend.act)?;
        }
        for (what, before) in amend.tell.into_iter().zip(before) {
            let scope = before.or_else(|| self.scope_told(&what));
            self.tell_in(scope, &amend.act, what);
        }
        self.put_locals(amend.local);
        Ok(AmendOutcome::Done)
    }

    pub(super) fn put_locals(&mut self, values: Vec<(String, Option<Vec<u8>>)>) {
        for (name, value) in values {
            match value {
                Some(value) => drop(self.local.insert(name, value)),
                None => drop(self.local.remove(&name)),
            }
        }
    }
}
